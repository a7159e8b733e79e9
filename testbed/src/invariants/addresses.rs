//! Invariant: no two sessions in a session table have the same address. A released address goes to another
//! user only after every member that announces routes has applied the release, so that no packet reaches the
//! wrong user.
//!
//! The cluster stops waiting for an unreachable member after `isolation_limit`, but no simulated fault lasts
//! that long.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use holdfast_cluster::records::SessionRow;
use holdfast_cluster::{Effect, Table};
use holdfast_protocol::SessionIds;
use holdfast_runtime::table::forwarding::address;

use super::Invariant;
use crate::sim::{ObservedEvent, World};

/// The current or most recent holder of an address.
#[derive(Debug)]
struct AddressHolder {
    key: SessionIds,
    /// The session's start on the session table's replicated clock. It distinguishes sessions with reused
    /// IDs.
    created_ms: u64,
    user: Vec<u8>,
}

#[derive(Debug, Default)]
pub(super) struct AddressReuseInvariant {
    holders: BTreeMap<Ipv4Addr, AddressHolder>,
    /// The assignments already checked, as (address, session, start time).
    seen: BTreeSet<(Ipv4Addr, SessionIds, u64)>,
}

impl Invariant for AddressReuseInvariant {
    const NAME: &'static str = "addresses";

    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        let ObservedEvent::Effect {
            node,
            effect: Effect::SessionChanged {
                tunnel, session, row, ..
            },
        } = event
        else {
            return Ok(());
        };
        let (Some(address), Some(process)) = (address(row), world.process(*node)) else {
            return Ok(());
        };
        let key = (*tunnel, *session);
        if let Some(other) = other_holder(process.replica().table(), key, address) {
            return Err(format!(
                "sessions {}/{} and {tunnel}/{session} both have {address}",
                other.0, other.1
            ));
        }
        // A node that lags or restarts from an old disk reports the same assignment again.
        match self.seen.insert((address, key, row.created_ms)) {
            true => self.check_assignment(world, key, row, address),
            false => Ok(()),
        }
    }
}

impl AddressReuseInvariant {
    fn check_assignment(
        &mut self,
        world: &World,
        key: SessionIds,
        row: &SessionRow,
        address: Ipv4Addr,
    ) -> Result<(), String> {
        let holder = AddressHolder {
            key,
            created_ms: row.created_ms,
            user: row.user().unwrap_or_default().to_vec(),
        };
        let Some(before) = self.holders.insert(address, holder) else {
            return Ok(());
        };
        if before.user == row.user().unwrap_or_default() {
            return Ok(());
        }
        for process in world.machines().filter_map(|machine| machine.process()) {
            let theirs = process.replica().table().session(before.key.0, before.key.1);
            let has = theirs.is_some_and(|theirs| {
                theirs.created_ms == before.created_ms && self::address(theirs) == Some(address)
            });
            if has && process.route_preference().is_some() {
                return Err(format!(
                    "{address} goes to session {}/{}, while a member still has it at {}/{} of another user",
                    key.0, key.1, before.key.0, before.key.1
                ));
            }
        }
        Ok(())
    }
}

fn other_holder(table: &Table, key: SessionIds, wanted: Ipv4Addr) -> Option<SessionIds> {
    // The address may have moved to another session within the same step.
    if table.session(key.0, key.1).and_then(|row| address(row)) != Some(wanted) {
        return None;
    }
    let sessions = table.tunnels().flat_map(|(tunnel, found)| {
        found
            .sessions()
            .map(move |(session, row)| ((tunnel, session), row))
    });
    let mut others = sessions.filter(|(other, row)| *other != key && address(row) == Some(wanted));
    others.next().map(|(other, _)| other)
}
