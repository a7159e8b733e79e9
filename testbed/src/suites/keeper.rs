//! Tests that the fast path keeps forwarding while the daemon is down, using numbered packets and per-session
//! counters.

mod billing;
mod fixture;
mod member;
mod packet_stream;
mod session_changes;
mod standalone;

pub(super) use self::fixture::{wait_for, wait_within};

use holdfast_host::{Error, Result};
use holdfast_lab::node_program;

use super::{Context, Outcome};

/// Number of sessions in tests where scale does not matter.
const FEW_SESSIONS: u32 = 100;

pub fn run(context: &Context) -> Outcome {
    context.with_node(|node| {
        let restarts = || match context.long {
            true => standalone::restarts(node, &node_program::build_next().map_err(Error::unmet)?, 100_000),
            false => standalone::restarts(node, node, 1000),
        };
        let all: [(&str, &dyn Fn() -> Result<()>); 9] = [
            ("killed and upgraded under load", &restarts),
            ("the bills are right", &|| billing::stops_match_traffic(node)),
            ("sessions change under load", &|| {
                session_changes::under_load(node)
            }),
            ("what is protected stays so", &|| {
                standalone::protection_survives_restart(node)
            }),
            ("the routers hear nothing of a restart", &|| {
                standalone::routes_stay_announced(node)
            }),
            ("a node that does not come back", &|| {
                standalone::linger_expires(node)
            }),
            ("orders to end", &|| standalone::resources_are_released(node)),
            ("a member of a cluster", &|| member::forwards_after_kill(node)),
            ("a member that is removed", &|| member::removed(node)),
        ];
        let mut outcome = Outcome::default();
        for (name, test) in all.into_iter().filter(|(name, _)| name.contains(&context.filter)) {
            outcome.add(name, test().map_err(|error| error.to_string()));
        }
        outcome
    })
}
