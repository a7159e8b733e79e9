//! Invariant: no two online subscribers have the same address in one VRF, unless they are lines of one customer, or
//! the same tunnel and session ID.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use holdfast_cluster::Effect;
use holdfast_dataplane::vrf::VrfId;
use holdfast_protocol::SessionIds;

use super::Invariant;
use crate::sim::configuration::{shared_address, vrf_of};
use crate::sim::{CallNumber, Excuse, ObservedEvent, Peer, Scope, World};

/// An address goes to another user no sooner than this after its session has ended.
const HOLD_DOWN: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct UniqueAddressAndIdInvariant {
    vrfs: BTreeMap<CallNumber, VrfId>,
    addresses: BTreeMap<(VrfId, Ipv4Addr), CallNumber>,
    sessions: BTreeMap<SessionIds, CallNumber>,
    lacs: BTreeMap<CallNumber, Peer>,
    /// When the cluster has ended calls that were still up at their LAC.
    ended: BTreeMap<CallNumber, Duration>,
}

impl UniqueAddressAndIdInvariant {
    /// Whether the call has ended a hold-down ago, and its LAC could not be told.
    fn is_stale(&self, world: &World, call: CallNumber) -> bool {
        let ended = self.ended.get(&call).filter(|at| **at + HOLD_DOWN <= world.now());
        let excuse = ended
            .and_then(|at| world.obstacles.find(&[Scope::Control(self.lacs[&call])], *at..*at + HOLD_DOWN));
        excuse.filter(|it| *it == Excuse::NoPath).inspect(|it| world.obstacles.count(*it)).is_some()
    }
}

impl Invariant for UniqueAddressAndIdInvariant {
    const NAME: &'static str = "unique";

    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        match event {
            ObservedEvent::CallPlaced { serial, user, .. } => {
                self.vrfs.insert(*serial, vrf_of(&world.setup, *user));
                Ok(())
            }
            ObservedEvent::ClientUp { serial, tunnel, session, address, lac, .. } => {
                self.lacs.insert(*serial, Peer::Lac(*lac));
                if let Some(other) = self.addresses.insert((self.vrfs[serial], *address), *serial)
                    && *address != shared_address(*lac)
                    && !self.is_stale(world, other)
                {
                    return Err(format!("calls {other} and {serial} both have {address}"));
                }
                if let Some(other) = self.sessions.insert((*tunnel, *session), *serial) {
                    return Err(format!("calls {other} and {serial} are both session {tunnel}/{session}"));
                }
                Ok(())
            }
            ObservedEvent::ClientDown { serial, .. } => {
                self.addresses.retain(|_, holder| holder != serial);
                self.sessions.retain(|_, holder| holder != serial);
                Ok(())
            }
            ObservedEvent::Effect { effect: Effect::SessionRemoved { tunnel, session, .. }, .. } => {
                if let Some(call) = self.sessions.get(&(*tunnel, *session)) {
                    self.ended.entry(*call).or_insert(world.now());
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}
