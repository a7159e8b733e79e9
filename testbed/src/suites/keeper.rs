//! Tests the keeper, the process that keeps the XDP fast path forwarding while the daemon is down. The tests
//! use numbered packets and per-session counters.

mod billing;
mod fixture;
mod member;
mod packet_stream;
mod session_changes;
mod standalone;

pub(super) use self::fixture::{build_topology, wait_for, wait_within};

use holdfast_host::{Error, Result};
use holdfast_lab::node_program;

use super::{SuiteOutcome, TestRunContext};

/// Number of sessions in tests where scale does not matter.
const FEW_SESSIONS: u32 = 100;

pub(super) fn run(context: &TestRunContext) -> SuiteOutcome {
    context.with_node(|node| {
        let restarts = || match context.long {
            true => standalone::restarts(
                node,
                &node_program::build_next().map_err(Error::unmet)?,
                100_000,
                context.seed,
            ),
            false => standalone::restarts(node, node, 1000, context.seed),
        };
        let all: [(&str, &dyn Fn() -> Result<()>); 9] = [
            ("kills and upgrades under load", &restarts),
            ("accounting stays correct across restarts", &|| billing::stops_match_traffic(node)),
            ("sessions change under load", &|| session_changes::under_load(node)),
            ("protected addresses stay protected across a restart", &|| {
                standalone::protection_survives_restart(node)
            }),
            ("a restart withdraws only stale routes", &|| standalone::routes_stay_announced(node)),
            ("forwarding ends if the daemon does not come back", &|| standalone::linger_expires(node)),
            ("commands and configuration changes release the keeper's resources", &|| {
                standalone::resources_are_released(node)
            }),
            ("a killed cluster member keeps forwarding", &|| member::forwards_after_kill(node)),
            ("a removed member leaves no fast path behind", &|| member::removed(node)),
        ];
        let rollback = || {
            let previous = node_program::build_release(node_program::PREVIOUS_RELEASE);
            standalone::upgrade_and_rollback(&previous.map_err(Error::unmet)?, node)
        };
        let long: (&str, &dyn Fn() -> Result<()>) =
            ("upgrade from the previous release, and rollback", &rollback);
        let all = all.into_iter().chain(context.long.then_some(long));
        let mut outcome = SuiteOutcome::default();
        for (name, test) in all.filter(|(name, _)| name.contains(&context.filter)) {
            outcome.add(name, test().map_err(|error| error.to_string()));
        }
        outcome
    })
}
