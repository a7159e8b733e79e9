//! Runs the cases of `bench --one-rate`, and requires that each average is in its accepted range.

use holdfast_lab::node_program::{RELEASE_0_2, build_release};

use super::{SuiteOutcome, TestRunContext};
use crate::bench::forwarding::{MIXED_RELEASES, one_rate};

pub(super) fn run(context: &TestRunContext) -> SuiteOutcome {
    context.with_node(|node| {
        let mut outcome = SuiteOutcome::default();
        let previous = MIXED_RELEASES.contains(&context.filter).then(|| build_release(RELEASE_0_2));
        let previous = previous.transpose().unwrap_or_else(|error| {
            outcome.add(MIXED_RELEASES, Err(error.to_string()));
            None
        });
        for (case, result) in one_rate(node, previous.as_deref(), &context.filter) {
            let checked = result.map_err(|error| error.to_string()).and_then(|result| {
                println!("{result}");
                result.is_as_expected().ok_or_else(|| result.to_string())
            });
            outcome.add(case, checked);
        }
        outcome
    })
}
