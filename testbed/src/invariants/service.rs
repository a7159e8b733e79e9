//! Final checks: after the faults have ended, every subscriber that keeps dialling is online, and the table
//! has no other sessions.

use std::collections::BTreeSet;

use holdfast_cluster::NodeId;
use holdfast_lns::rows::session_kind::SessionKind;

use super::Violation;
use crate::sim::{Machine, World};

/// Checks that a LAC that started dialling when the faults ended has all its calls up.
///
/// # Errors
/// Describes the LAC's state.
pub(crate) fn new_calls(world: &World, lac: usize) -> Result<(), Violation> {
    let lac = &world.lacs()[lac];
    match lac.all_up() {
        true => Ok(()),
        false => Err(Violation {
            invariant: "service",
            what: format!("new calls fail 30 s after the faults ended; {}", lac.describe()),
        }),
    }
}

/// Checks that every subscriber of every LAC is online.
///
/// # Errors
/// Describes the first LAC with an offline subscriber.
pub fn all_online(world: &World) -> Result<(), Violation> {
    match world.lacs().iter().find(|lac| !lac.all_up()) {
        None => Ok(()),
        Some(lac) => Err(Violation {
            invariant: "service",
            what: format!(
                "not all subscribers are online two minutes after the faults ended; {}",
                lac.describe()
            ),
        }),
    }
}

/// Checks that each site-to-site tunnel has exactly one link up.
///
/// # Errors
/// The first site that does not.
pub(crate) fn sites_up(world: &World) -> Result<(), Violation> {
    let mut lines = world.remote_lnss().iter().filter(|far| far.is_site_peer());
    match lines.find(|far| far.links_up() != 1) {
        None => Ok(()),
        Some(far) => Err(Violation {
            invariant: "service",
            what: format!(
                "two minutes after the faults ended, site-to-site tunnel {} is up {} times",
                far.line,
                far.links_up()
            ),
        }),
    }
}

/// Checks that the open rows on every node match the online subscribers.
///
/// # Errors
/// The differences.
pub fn rows_match_subscribers(world: &World) -> Result<(), Violation> {
    let online: BTreeSet<_> = world
        .lacs()
        .iter()
        .flat_map(|lac| lac.online().map(|(tunnel, session, _)| (tunnel, session)))
        .collect();
    let members = world.members();
    let in_group = world.machines().filter(|machine| members.contains(NodeId::new(machine.id())));
    for process in in_group.filter_map(|machine| machine.process()) {
        let table = process.replica().table();
        let open: BTreeSet<_> = table
            .tunnels()
            .flat_map(|(id, tunnel)| tunnel.sessions().map(move |(session, row)| ((id, session), row)))
            .filter(|(_, row)| row.is_open() && SessionKind::of(row).has_subscriber())
            .map(|(key, _)| key)
            .collect();
        if open != online {
            return Err(Violation {
                invariant: "one-sided-sessions",
                what: format!(
                    "two minutes after the faults ended, rows {:?} have no subscriber, and {:?} have no row",
                    open.difference(&online).collect::<Vec<_>>(),
                    online.difference(&open).collect::<Vec<_>>(),
                ),
            });
        }
    }
    Ok(())
}

/// Checks that every CoA and Disconnect request has been carried out, or that its session has ended.
///
/// # Errors
/// A node with a pending request.
pub(crate) fn no_pending_coa(world: &World) -> Result<(), Violation> {
    let waits =
        |machine: &&Machine| machine.process().is_some_and(|process| process.pending_coa_requests() > 0);
    match world.machines().find(waits) {
        None => Ok(()),
        Some(machine) => Err(Violation {
            invariant: "orders",
            what: format!(
                "two minutes after the faults ended, node {} still waits for a request to complete",
                machine.id()
            ),
        }),
    }
}

/// Checks that every open session whose PPP the cluster terminates has a state machine on the node that owns
/// it.
///
/// # Errors
/// A session that has none.
pub(crate) fn sessions_have_engines(world: &World) -> Result<(), Violation> {
    let mut processes = world.machines().filter_map(Machine::process);
    match processes.find_map(|process| process.unattended_session()) {
        None => Ok(()),
        Some((tunnel, session)) => Err(Violation {
            invariant: "engines",
            what: format!(
                "two minutes after the faults ended, session {tunnel}/{session} is open and nothing runs \
                 its PPP"
            ),
        }),
    }
}
