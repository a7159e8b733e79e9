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
const FEW: u32 = 100;

pub fn run(context: &Context) -> Outcome {
    context.with_node(|node| {
        let restarts = || match context.long {
            true => standalone::restarts(node, &node_program::build_next().map_err(Error::unmet)?, 100_000),
            false => standalone::restarts(node, node, 1000),
        };
        let all: [(&str, &dyn Fn() -> Result<()>); 9] = [
            ("killed and upgraded under load", &restarts),
            ("the bills are right", &|| billing::exact(node)),
            ("sessions change under load", &|| {
                session_changes::under_load(node)
            }),
            ("what is protected stays so", &|| standalone::protected(node)),
            ("the routers hear nothing of a restart", &|| {
                standalone::announced(node)
            }),
            ("a node that does not come back", &|| standalone::runs_out(node)),
            ("orders to end", &|| standalone::ended(node)),
            ("a member of a cluster", &|| member::stragglers(node)),
            ("a member that is removed", &|| member::removed(node)),
        ];
        let mut outcome = Outcome::default();
        for (name, test) in all.into_iter().filter(|(name, _)| name.contains(&context.filter)) {
            outcome.add(name, test().map_err(|error| error.to_string()));
        }
        outcome
    })
}
