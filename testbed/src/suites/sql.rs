//! Tests billing with Debian's FreeRADIUS and MariaDB, with the stock schema and queries. The tests compare the rows of
//! `radacct` with what the subscribers did.

mod audit;
mod delivery;
mod fixture;
mod identity;
mod late_updates;
mod share;
mod subscribers;
mod unverified;

use std::panic::catch_unwind;
use std::path::Path;
use std::sync::Arc;

use holdfast_host::{Error, Result};
use holdfast_lab::freeradius::FreeRadius;
use holdfast_lab::image::Image;
use holdfast_lab::mariadb::MariaDb;
use holdfast_lab::namespace::Namespace;

use self::fixture::{Isp, Setup};
use super::{SuiteOutcome, TestRunContext};

/// A test with its own servers and nodes. It fails with an error or a panic.
struct Test {
    name: &'static str,
    setup: Setup,
    run: fn(&mut Isp) -> Result<()>,
}

const LONG_TESTS: &[&[Test]] = &[
    audit::LONG_TESTS,
    delivery::LONG_TESTS,
    identity::LONG_TESTS,
    late_updates::LONG_TESTS,
    share::LONG_TESTS,
    unverified::LONG_TESTS,
];

/// Runs all tests whose name contains the filter, one after the other.
pub(super) fn run(context: &TestRunContext) -> SuiteOutcome {
    context.with_node(|program| {
        let mut outcome = SuiteOutcome::default();
        let long = LONG_TESTS.iter().copied().flatten().filter(|_| context.long);
        for test in delivery::TESTS.iter().chain(long).filter(|test| test.name.contains(&context.filter)) {
            outcome.run_timed(test.name, || run_in_namespace(program, test));
        }
        outcome
    })
}

fn run_in_namespace(program: &Path, test: &Test) -> Result<()> {
    MariaDb::fetch()?;
    FreeRadius::fetch_with_mysql()?;
    if test.setup.has_real_client {
        Image::prepare()?;
    }
    let namespace = Arc::new(Namespace::create("sql")?);
    let run = || catch_unwind(|| (test.run)(&mut Isp::start(program, &test.setup, namespace.clone())?));
    namespace.enter(run)?.unwrap_or_else(|_| Err(Error::unmet("the test panicked")))
}
