//! Invariant: no two sessions in a session table have the same address. A released address goes to another
//! user only after every member that announces routes has applied the release, so that no packet reaches the
//! wrong user. The lines of one customer do share an address, and each node must forward to the best of them.
//!
//! The cluster stops waiting for an unreachable member after `isolation_limit`, but no simulated fault lasts
//! that long.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use holdfast_cluster::records::SessionRow;
use holdfast_cluster::{Effect, Table};
use holdfast_dataplane::vrf::VrfId;
use holdfast_lns::rows::is_ncp_open;
use holdfast_ppp::Ncp;
use holdfast_protocol::SessionIds;

use super::Invariant;
use crate::sim::configuration::{shared_address, user_number, vrf_of};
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
    holders: BTreeMap<(VrfId, Ipv4Addr), AddressHolder>,
    /// The assignments already checked, as (address, session, start time).
    seen: BTreeSet<(Ipv4Addr, SessionIds, u64)>,
    /// The shared addresses whose lines have changed, by node.
    unchecked: BTreeMap<u64, BTreeSet<Ipv4Addr>>,
}

impl Invariant for AddressReuseInvariant {
    const NAME: &'static str = "addresses";

    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        if let ObservedEvent::Effect {
            node,
            effect: Effect::SessionChanged { row, .. } | Effect::SessionRemoved { row, .. },
        } = event
            && let Some(shared) = row.grant.ipv4_address().filter(|_| is_line(row))
        {
            self.unchecked.entry(*node).or_default().insert(shared);
        }
        if let ObservedEvent::TableStep { node } = event
            && world.process(*node).is_some_and(|process| !process.is_in_round())
        {
            for shared in self.unchecked.remove(node).unwrap_or_default() {
                check_active_line(world, *node, shared)?;
            }
        }
        let ObservedEvent::Effect { node, effect: Effect::SessionChanged { tunnel, session, row, .. } } =
            event
        else {
            return Ok(());
        };
        let (Some(address), Some(process)) = (row.grant.ipv4_address(), world.process(*node)) else {
            return Ok(());
        };
        let key = (*tunnel, *session);
        if is_line(row) {
            return Ok(());
        }
        if let Some(other) = other_holder(world, process.replica().table(), key, address) {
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
        let holder =
            AddressHolder { key, created_ms: row.created_ms, user: row.user().unwrap_or_default().to_vec() };
        let Some(before) = self.holders.insert((vrf_of_row(world, row), address), holder) else {
            return Ok(());
        };
        if before.user == row.user().unwrap_or_default() {
            return Ok(());
        }
        for process in world.machines().filter_map(|machine| machine.process()) {
            let theirs = process.replica().table().session(before.key.0, before.key.1);
            let has = theirs.is_some_and(|theirs| {
                theirs.created_ms == before.created_ms && theirs.grant.ipv4_address() == Some(address)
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

/// The VRF that the configuration gives this session's user.
pub(super) fn vrf_of_row(world: &World, row: &SessionRow) -> VrfId {
    row.user().and_then(user_number).map_or(VrfId::DEFAULT, |user| vrf_of(&world.setup, user))
}

/// Whether the configuration lets this session's user share the address that the session has.
fn is_line(row: &SessionRow) -> bool {
    let user = row.user().and_then(|name| str::from_utf8(name).ok()?.parse::<usize>().ok());
    user.is_some_and(|user| user & 0xff == 0 && row.grant.ipv4_address() == Some(shared_address(user >> 8)))
}

fn check_active_line(world: &World, node: u64, shared: Ipv4Addr) -> Result<(), String> {
    let Some(process) = world.process(node) else {
        return Ok(());
    };
    let mut ranks = Vec::new();
    for (tunnel, found) in process.replica().table().tunnels() {
        for (session, row) in found.sessions() {
            if row.grant.ipv4_address() == Some(shared) && is_ncp_open(row, Ncp::Ipcp) {
                let metric = row.grant.multi_line.as_ref().map(|line| line.metric);
                let opened = Reverse(row.ppp.as_ref().map(|ppp| ppp.opened.unwrap_or_default().table_ms));
                ranks.push((row.marks.silent_since_unix_s.is_some(), metric, opened, (tunnel, session)));
            }
        }
    }
    match (ranks.iter().min(), process.use_of(shared)) {
        (Some(&(.., best)), found) if found != (Some(best), true) => {
            Err(format!("node {node} has {found:?} for {shared}, but its lines are {ranks:?}"))
        }
        _ => Ok(()),
    }
}

fn other_holder(world: &World, table: &Table, key: SessionIds, wanted: Ipv4Addr) -> Option<SessionIds> {
    // The address may have moved to another session within the same step.
    let vrf = vrf_of_row(
        world,
        table.session(key.0, key.1).filter(|row| row.grant.ipv4_address() == Some(wanted))?,
    );
    let sessions = table
        .tunnels()
        .flat_map(|(tunnel, found)| found.sessions().map(move |(session, row)| ((tunnel, session), row)));
    let mut others =
        sessions.filter(|(other, row)| *other != key && row.grant.ipv4_address() == Some(wanted));
    others.find(|(_, row)| vrf_of_row(world, row) == vrf).map(|(other, _)| other)
}
