//! Invariant: while a session's row in the session table is marked open, a node sends no LCP frame that ends
//! or restarts the link. It sends the IPCP Configure-Ack that brings up the subscriber only for an open row.
//!
//! An actor that has not yet seen the open row may keep negotiating, because the subscriber cannot be up yet.
//! Its outdated copy must be an earlier version of that row. Other IPCP frames are always allowed: the table
//! may accept the row late, and the subscriber is not up until the Configure-Ack.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_cluster::Effect;
use holdfast_cluster::records::SessionRow;
use holdfast_lns::rows::session_kind::{PppRole, SessionKind};
use holdfast_ppp::frame::Frame;
use holdfast_protocol::SessionIds;

use super::Invariant;
use crate::sim::{ObservedEvent, World};

const LCP: u16 = 0xc021;
const IPCP: u16 = 0x8021;
const CONFIGURE_ACK: u8 = 2;
const TERMINATE_ACK: u8 = 6;

#[derive(Debug, Default)]
pub(super) struct PppNegotiationInvariant {
    /// All versions of each session's row.
    past: BTreeMap<SessionIds, Vec<Arc<SessionRow>>>,
}

impl Invariant for PppNegotiationInvariant {
    const NAME: &'static str = "negotiated";

    fn check(&mut self, _: &World, event: &ObservedEvent) -> Result<(), String> {
        match event {
            ObservedEvent::Effect { effect, .. } => {
                self.record_row(effect);
                Ok(())
            }
            ObservedEvent::Frame { node, tunnel, session, row, known, octets } => {
                let Ok(frame) = Frame::parse(octets) else {
                    return Err(format!("node {node} sent an invalid PPP frame"));
                };
                let code = frame.information.first().copied().unwrap_or_default();
                let right = match frame.protocol {
                    IPCP if code == CONFIGURE_ACK => match SessionKind::of(row).ppp_role() {
                        PppRole::Server | PppRole::Relay => row.is_open(),
                        // Only the PPP server holds its Configure-Ack back until the open row is committed.
                        PppRole::Client => true,
                        PppRole::Absent => false,
                    },
                    LCP if code <= TERMINATE_ACK => self.may_negotiate((*tunnel, *session), row, known),
                    _ => true,
                };
                match right {
                    true => Ok(()),
                    false => Err(format!(
                        "node {node} sends {:#06x} code {code} in {tunnel}/{session}, whose row is {}open",
                        frame.protocol,
                        if row.is_open() { "" } else { "not " }
                    )),
                }
            }
            _ => Ok(()),
        }
    }
}

impl PppNegotiationInvariant {
    fn record_row(&mut self, effect: &Effect) {
        match effect {
            Effect::SessionChanged { tunnel, session, row, .. } => {
                let past = self.past.entry((*tunnel, *session)).or_default();
                if past.last() != Some(row) {
                    past.push(row.clone());
                }
            }
            Effect::SessionRemoved { tunnel, session, .. } => {
                self.past.remove(&(*tunnel, *session));
            }
            _ => {}
        }
    }

    fn may_negotiate(&self, key: SessionIds, row: &SessionRow, known: &Arc<SessionRow>) -> bool {
        let seen_before = || self.past.get(&key).is_some_and(|past| past.contains(known));
        !row.is_open() || !known.is_open() && seen_before()
    }
}
