//! A switched session has two legs: the call from the LAC and the call to the next LNS. This module notifies
//! the owner of each leg about changes of the other, which another node may own.
//!
//! The rows record which outbound call belongs to which session, so an actor that starts later reads the same
//! state from the table.

use std::sync::Arc;

use holdfast_cluster::Effect;
use holdfast_cluster::records::{Reason, SessionState};
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_protocol::SessionIds;

use super::TableEngine;
use crate::messages::{OutboundCallResult, SessionCommand, ShardInput, TunnelCommand};

impl TableEngine {
    /// Must be called before the effect is applied to the state that is derived from the table.
    pub(super) fn notify_other_leg(&self, effect: &Effect) {
        match effect {
            Effect::SessionChanged { tunnel, session, row, .. } => {
                let Some((caller, attempt)) = SessionKind::of(row).caller() else {
                    return;
                };
                let call = (*tunnel, *session);
                let outdated = self.forwarding.directory().outdated(caller, attempt, call);
                if let Some(outdated) = outdated {
                    // The node that requested the outdated call has failed, or has stopped waiting for it.
                    self.clear_call(outdated, None);
                }
                if self.replica.table().session(caller.0, caller.1).is_none() {
                    // The subscriber hung up while the tunnel was being opened.
                    self.clear_call(call, None);
                } else if row.state() == SessionState::Connected {
                    self.notify_inbound_leg(caller, attempt, Ok(call));
                }
            }
            Effect::SessionRemoved { tunnel, session, row, reason } => match SessionKind::of(row).caller() {
                Some((caller, attempt)) => {
                    let reason = reason.clone().unwrap_or_default();
                    self.notify_inbound_leg(caller, attempt, Err(reason));
                }
                None => {
                    let call = self.forwarding.directory().other_leg((*tunnel, *session));
                    call.into_iter().for_each(|call| self.clear_call(call, reason.clone()));
                }
            },
            _ => {}
        }
    }

    fn notify_inbound_leg(&self, caller: SessionIds, attempt: u32, outcome: Result<SessionIds, Arc<Reason>>) {
        if self.published.owns(caller.0) {
            let command = SessionCommand::OutboundCall(Box::new(OutboundCallResult { attempt, outcome }));
            self.shard_of(caller.0).send(ShardInput::Session {
                tunnel: caller.0,
                session: caller.1,
                command,
            });
        }
    }

    fn clear_call(&self, (tunnel, session): SessionIds, reason: Option<Arc<Reason>>) {
        if self.published.owns(tunnel) {
            let command = TunnelCommand::ClearBrought(session, reason);
            self.shard_of(tunnel).send(ShardInput::Tunnel { tunnel, command });
        }
    }
}
