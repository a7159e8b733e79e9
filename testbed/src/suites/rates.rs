//! Runs the cases of `bench --one-rate`, and requires that each average is in its accepted range.

use super::{SuiteOutcome, TestRunContext};
use crate::bench::forwarding::one_rate;

pub(super) fn run(context: &TestRunContext) -> SuiteOutcome {
    context.with_node(|node| {
        let mut outcome = SuiteOutcome::default();
        for (case, result) in one_rate(node, &context.filter) {
            let checked = result.map_err(|error| error.to_string()).and_then(|result| {
                println!("{result}");
                result.is_as_expected().ok_or_else(|| result.to_string())
            });
            outcome.add(case, checked);
        }
        outcome
    })
}
