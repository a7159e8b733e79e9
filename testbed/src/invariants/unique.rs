//! Invariant: no two online subscribers have the same address, unless they are lines of one customer, or the same
//! tunnel and session ID.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use holdfast_protocol::SessionIds;

use super::Invariant;
use crate::sim::configuration::shared_address;
use crate::sim::{CallNumber, ObservedEvent, World};

#[derive(Debug, Default)]
pub(super) struct UniqueAddressAndIdInvariant {
    addresses: BTreeMap<Ipv4Addr, CallNumber>,
    sessions: BTreeMap<SessionIds, CallNumber>,
}

impl Invariant for UniqueAddressAndIdInvariant {
    const NAME: &'static str = "unique";

    fn check(&mut self, _: &World, event: &ObservedEvent) -> Result<(), String> {
        match event {
            ObservedEvent::ClientUp { serial, tunnel, session, address, lac, .. } => {
                if let Some(other) = self.addresses.insert(*address, *serial)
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
