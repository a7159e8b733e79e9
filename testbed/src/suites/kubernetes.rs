//! Tests the Helm chart on a real Kubernetes cluster.

use holdfast_host::Error;
use holdfast_lab::node_program::{PREVIOUS_RELEASE, build_release};

use super::{SuiteOutcome, TestRunContext};
use crate::kubernetes;

/// The scenarios that run without `--long`.
const SHORT: [&str; 3] = ["call", "image", "pod"];
const SESSIONS: u32 = 200;

pub(super) fn run(context: &TestRunContext) -> SuiteOutcome {
    context.with_node(|node| {
        let names = match context.long {
            true => Vec::new(),
            false => SHORT.map(str::to_owned).to_vec(),
        };
        let previous = context.long.then(|| build_release(PREVIOUS_RELEASE)).transpose();
        let played = previous.map_err(Error::unmet).and_then(|previous| {
            kubernetes::run_scenarios(&context.kubernetes, node, previous.as_deref(), SESSIONS, &names)
        });
        let seen = match played {
            Ok(seen) => seen,
            Err(error) => return SuiteOutcome::single("kubernetes", Err(error.to_string())),
        };
        print!("{}", kubernetes::table(&seen));
        let mut outcome = SuiteOutcome::default();
        for one in &seen {
            let result = one.is_undisturbed().ok_or_else(|| format!("{one:?}"));
            outcome.add(&one.what, result);
        }
        outcome
    })
}
