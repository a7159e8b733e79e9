//! Runs the cases of `bench --bonding`, and requires that each result is in its accepted range.

use super::{SuiteOutcome, TestRunContext};
use crate::bench::forwarding::bonding;

pub(super) fn run(context: &TestRunContext) -> SuiteOutcome {
    context.with_node(|node| {
        let mut outcome = SuiteOutcome::default();
        for (case, result) in bonding(node, &context.filter) {
            let checked = result.map_err(|error| error.to_string()).and_then(|result| {
                println!("{result}");
                result.is_as_expected.ok_or_else(|| result.to_string())
            });
            outcome.add(&case, checked);
        }
        outcome
    })
}
