//! Tests Holdfast's RADIUS client against Debian's FreeRADIUS, and against a scripted server that misbehaves.

mod accounting;
mod address_conflicts;
mod attributes;
mod bulk_coa;
mod coa;
mod fixture;
mod freeradius;
mod l2tpns_migration;
mod login_storm;
mod mock_server;
mod quotas;
mod redial;
mod server_faults;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use holdfast_host::{Error, Result};

use super::{SuiteOutcome, TestRunContext};

/// A named test, which takes the path of the `holdfast` binary.
struct Test {
    name: &'static str,
    run: fn(&Path) -> Result<()>,
}

/// Runs all tests whose name contains the filter, one after the other.
pub fn run(context: &TestRunContext) -> SuiteOutcome {
    context.with_node(|program| run_all(program, context))
}

fn run_all(program: &Path, context: &TestRunContext) -> SuiteOutcome {
    let mut outcome = SuiteOutcome::default();
    let tests = freeradius::TESTS
        .iter()
        .chain(accounting::TESTS)
        .chain(attributes::TESTS)
        .chain(coa::TESTS)
        .chain(quotas::TESTS)
        .chain(server_faults::TESTS)
        .chain(login_storm::TESTS)
        .chain(redial::TESTS)
        .chain(address_conflicts::TESTS)
        .chain(l2tpns_migration::TESTS)
        .chain(bulk_coa::TESTS)
        .chain(if context.long { bulk_coa::LONG_TESTS } else { &[] });
    for test in tests.filter(|test| test.name.contains(&context.filter)) {
        outcome.run_timed(test.name, || {
            let result = catch_unwind(AssertUnwindSafe(|| (test.run)(program)));
            result.unwrap_or_else(|_| Err(Error::unmet("the test panicked")))
        });
    }
    outcome
}
