//! Tracks the call setups that a handover would interrupt, and delays new calls during a handover.
//!
//! A delayed call is stored in the table with its ICRP as an unacknowledged message, and only the first
//! transmission is suppressed. The LAC gets the ICRP from the retransmission a second later, or from the next
//! owner, which immediately sends all unacknowledged messages. Unlike leaving the ICRQ unprocessed, this does
//! not block later messages in the control channel.

use std::collections::BTreeSet;

use holdfast_cluster::Initiator;
use holdfast_cluster::records::{SessionRow, SessionState};
use holdfast_protocol::SessionId;
use holdfast_protocol::avp::Avps;
use holdfast_protocol::header::CONTROL_HEADER_LEN;
use holdfast_protocol::iana::attribute::ASSIGNED_SESSION_ID;
use holdfast_protocol::iana::{MessageType, VENDOR_IETF};
use holdfast_protocol::v3::iana::attribute::LOCAL_SESSION_ID;

use super::Tunnel;
use crate::rows::session_kind::{self, L2tpCall};

/// The calls of a tunnel that are being set up.
#[derive(Debug, Default)]
pub(super) struct PendingCallSetups {
    /// Whether the ICRPs of new calls are held back.
    holds_calls: bool,
    /// Calls whose ICRP has been sent and whose ICCN has not arrived.
    answered: BTreeSet<SessionId>,
    /// Calls that are connected while PPP is not open.
    negotiating: BTreeSet<SessionId>,
}

impl PendingCallSetups {
    /// Tracks a restored call. A call that waits for its ICCN is treated as answered, because its ICRP is
    /// sent now at the latest.
    pub(super) fn adopt(&mut self, session: SessionId, row: &SessionRow) {
        match (row.state(), L2tpCall::of(row).initiator) {
            (SessionState::WaitConnect, Initiator::Peer) => _ = self.answered.insert(session),
            (SessionState::WaitConnect, Initiator::Local) => {}
            (SessionState::Connected, _) => self.put(session, row),
        }
    }

    /// Updates the tracking from a connected session's newest row.
    pub(super) fn put(&mut self, session: SessionId, row: &SessionRow) {
        self.answered.remove(&session);
        if session_kind::is_connecting(row) {
            self.negotiating.insert(session);
        } else {
            self.negotiating.remove(&session);
        }
    }

    pub(super) fn forget(&mut self, session: SessionId) {
        self.answered.remove(&session);
        self.negotiating.remove(&session);
    }

    pub(super) fn forget_all(&mut self) {
        self.answered.clear();
        self.negotiating.clear();
    }
}

impl Tunnel {
    /// Sets whether the ICRPs of new calls are held back. Call it before each input.
    pub fn hold_calls(&mut self, holds: bool) {
        self.call_setups.holds_calls = holds;
    }

    /// Returns whether a proposal, a call setup or a PPP negotiation is in progress that a new owner would
    /// have to restart.
    pub fn has_under_way(&self) -> bool {
        let PendingCallSetups { answered, negotiating, .. } = &self.call_setups;
        !self.proposals.is_empty()
            || !answered.is_empty()
            || !negotiating.is_empty()
            || self.unanswered.is_some()
    }

    pub(super) fn is_being_handed_over(&self) -> bool {
        self.call_setups.holds_calls
    }

    /// Returns whether to suppress an outgoing message. `repeated` is true if it was already sent or
    /// suppressed once.
    pub(super) fn is_held_back(&mut self, datagram: &[u8], repeated: bool) -> bool {
        let Some(session) = self.call_answered_by(datagram) else {
            return false;
        };
        if self.call_setups.holds_calls && !repeated {
            return true;
        }
        self.call_setups.answered.insert(session);
        false
    }

    /// Returns the call that `datagram` answers, if it is an ICRP.
    fn call_answered_by(&self, datagram: &[u8]) -> Option<SessionId> {
        if super::message_type(datagram) != Some(MessageType::Icrp.wire()) {
            return None;
        }
        // In both versions, the last two bytes of this AVP are our session ID.
        let ours = [(VENDOR_IETF, ASSIGNED_SESSION_ID), (VENDOR_IETF, LOCAL_SESSION_ID)];
        let mut avps = Avps::new(&datagram[CONTROL_HEADER_LEN..]).map_while(Result::ok);
        let id = avps.find(|avp| ours.contains(&(avp.vendor, avp.attribute)))?.value;
        SessionId::new(u16::from_be_bytes(*id.last_chunk()?))
            .filter(|session| self.waiting.contains_key(session))
    }
}
