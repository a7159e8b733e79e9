//! Invariant: a subscriber whose interface is up has an open session with the same address in the session
//! table, and no session's row there is marked open without a successful login.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use holdfast_cluster::Effect;
use holdfast_cluster::records::SessionRow;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_protocol::SessionIds;

use super::Invariant;
use crate::sim::{ObservedEvent, World};

#[derive(Debug, Default)]
pub(super) struct OpenSessionStoredInvariant {
    /// The address of every row that has been open. IDs are reused only after a hold-down.
    opened: BTreeMap<SessionIds, Ipv4Addr>,
    granted: BTreeSet<(SessionIds, Ipv4Addr)>,
}

impl Invariant for OpenSessionStoredInvariant {
    const NAME: &'static str = "open-rows";

    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        match event {
            ObservedEvent::Granted { tunnel, session, address } => {
                self.granted.insert(((*tunnel, *session), *address));
                Ok(())
            }
            ObservedEvent::Effect {
                effect: Effect::SessionChanged { tunnel, session, row, after_open: true, .. },
                ..
            } => match SessionKind::of(row) {
                SessionKind::Terminated => self.check_open_row((*tunnel, *session), row),
                SessionKind::Switched(_) | SessionKind::Site(_) | SessionKind::Ethernet => Ok(()),
            },
            // A switched session gets its address from the next LNS.
            ObservedEvent::ClientUp { lac, .. } if world.next_lns(*lac).is_some() => Ok(()),
            ObservedEvent::ClientUp { tunnel, session, address, serial, .. } => {
                match self.opened.get(&(*tunnel, *session)) {
                    Some(known) if known == address => Ok(()),
                    known => Err(format!(
                        "call {serial} is up with {address}, its row {tunnel}/{session} was open with {known:?}"
                    )),
                }
            }
            _ => Ok(()),
        }
    }
}

impl OpenSessionStoredInvariant {
    fn check_open_row(&mut self, key: SessionIds, row: &SessionRow) -> Result<(), String> {
        let address = row.grant.addresses.first().and_then(|prefix| {
            let octets: [u8; 4] = prefix.address.as_slice().try_into().ok()?;
            Some(Ipv4Addr::from(octets))
        });
        let Some(address) = address else {
            return Err(format!("row {}/{} is open without an address", key.0, key.1));
        };
        self.opened.insert(key, address);
        self.granted
            .contains(&(key, address))
            .ok_or_else(|| format!("row {}/{} opens with {address}, which was never assigned", key.0, key.1))
    }
}
