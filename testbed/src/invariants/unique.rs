//! Invariant: no two online subscribers have the same address in one VRF, unless they are lines of one customer, or
//! the same tunnel and session ID.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use holdfast_dataplane::vrf::VrfId;
use holdfast_protocol::SessionIds;

use super::Invariant;
use crate::sim::configuration::{shared_address, vrf_of};
use crate::sim::{CallNumber, ObservedEvent, World};

#[derive(Debug, Default)]
pub(super) struct UniqueAddressAndIdInvariant {
    vrfs: BTreeMap<CallNumber, VrfId>,
    addresses: BTreeMap<(VrfId, Ipv4Addr), CallNumber>,
    sessions: BTreeMap<SessionIds, CallNumber>,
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
                if let Some(other) = self.addresses.insert((self.vrfs[serial], *address), *serial)
                    && *address != shared_address(*lac)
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
            _ => Ok(()),
        }
    }
}
