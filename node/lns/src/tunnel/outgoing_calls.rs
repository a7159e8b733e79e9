//! Outgoing calls (RFC 2661 §7.5): those that a LAC requests from us, and those that we request to reach a
//! site.
//!
//! A peer that sends an OCRQ requests a session with this node, so there is no line to dial. The OCRP and the
//! OCCN are committed together, and the session's first row is already connected. The OCCN is sent when the
//! OCRP is acknowledged, and PPP starts at the same time. From then on, the session is the same as that of an
//! incoming call.

use std::fmt::Debug;
use std::sync::Arc;

use holdfast_cluster::records::{Site, TunnelState};
use holdfast_protocol::iana::{bearer, framing};
use holdfast_protocol::message::{Iccn, Icrq, Occn, Ocrq};
use holdfast_protocol::{CallError, SessionId};

use super::outbound::{LocalCallRequest, NOMINAL_SPEED};
use super::{CallRefusal, Command, Tunnel, TunnelCounter, TunnelPurpose};
use crate::{Now, rows};

/// Decides which numbers a tunnel's peer may call.
pub trait CalledNumberFilter: Debug {
    /// Why a call to this number is refused, if it is.
    fn refusal(&self, number: &[u8]) -> Option<CallRefusal>;
}

impl Tunnel {
    /// Sets the filter for called numbers. Without one, the tunnel refuses all outgoing calls.
    pub fn set_number_policy(&mut self, policy: Box<dyn CalledNumberFilter>) {
        self.numbers = Some(policy);
    }

    pub(super) fn on_outgoing_call_requested(&mut self, now: Now, peer: SessionId, ocrq: &Ocrq) {
        self.count(TunnelCounter::CallReceived);
        self.count(TunnelCounter::OutgoingCallReceived);
        let forbidden = match &self.numbers {
            Some(numbers) => numbers.refusal(&ocrq.called_number),
            None => Some(CallRefusal::OutgoingCallsOff),
        };
        let admitted = match forbidden.or_else(|| self.call_refusal()) {
            Some(why) => Err(why),
            None => self.draw_session_id().ok_or(CallRefusal::NoSessionId),
        };
        match admitted.map(|session| self.answer(now, peer, session, ocrq)) {
            Ok(Ok(())) => {}
            Ok(Err(error)) => self.report_unanswerable_call(now, &as_icrq(ocrq), error),
            Err(why) => self.refuse_call(now, &as_icrq(ocrq), why, why.outgoing_result()),
        }
    }

    /// Accepts and connects an outgoing call. If only the OCRP could be queued, the call times out.
    fn answer(
        &mut self,
        now: Now,
        peer: SessionId,
        session: SessionId,
        ocrq: &Ocrq,
    ) -> Result<(), CallError> {
        let occn = build_occn(ocrq);
        self.connection.accept_outgoing_call(now.monotonic, peer, session)?;
        self.connection.connect_outgoing_call(session, occn.clone())?;
        let mut row =
            rows::session_from_icrq(self.id, session, &as_icrq(ocrq), self.accounting_id(), now.table_ms);
        self.add_call(session, &mut row);
        self.waiting.insert(session, row.into());
        // Store no speed, because the OCRQ's Maximum BPS is not the speed of a line.
        let start = self.connect(now, session, &as_iccn(&Occn { tx_speed: 0, ..occn }));
        let ns = self.connection.progress().queued.wrapping_sub(1);
        self.after_occn.extend(start.map(|start| (ns, start)));
        Ok(())
    }

    /// Starts the session whose OCCN has just been sent with this Ns. The peer would drop an earlier
    /// Configure-Request.
    pub(super) fn start_after_occn(&mut self, ns: u16) {
        if let Some(start @ Command::StartSession { session, .. }) = self.after_occn.remove(&ns)
            && self.sessions.contains(&session)
        {
            self.commands.push_back(start);
        }
    }

    /// Calls a site's number, unless the tunnel has a call for that site. A tunnel that we have opened for
    /// the site is closed with the call.
    pub fn call_site(&mut self, now: Now, site: Site, number: &[u8]) {
        let may_call = match self.purpose {
            TunnelPurpose::Access => self.state == TunnelState::Established && self.calls_refused.is_none(),
            TunnelPurpose::Switching | TunnelPurpose::Site => self.sessions.is_empty(),
            TunnelPurpose::Ethernet | TunnelPurpose::Static => false,
        };
        if may_call && self.is_up() && !self.site_calls.values().any(|name| *name == site.name) {
            let ocrq = build_ocrq(self.entropy.next_u64() as u32, number);
            self.place_for_site(now, LocalCallRequest::Outgoing(ocrq), site);
        }
    }

    pub(super) fn on_outgoing_call_connected(
        &mut self,
        now: Now,
        session: SessionId,
        peer: SessionId,
        occn: &Occn,
    ) {
        if let Some(row) = self.waiting.get_mut(&session) {
            rows::add_iccn(Arc::make_mut(row), &as_iccn(occn));
        }
        self.on_call_answered(now, session, peer);
    }
}

/// Builds an OCRQ that accepts any speed, bearer and framing.
fn build_ocrq(call_serial: u32, number: &[u8]) -> Ocrq {
    Ocrq {
        // Set by the connection.
        assigned_session_id: SessionId::new(1).expect("not zero"),
        call_serial,
        minimum_bps: 0,
        maximum_bps: NOMINAL_SPEED,
        bearer_type: bearer::DIGITAL | bearer::ANALOG,
        framing_type: framing::SYNCHRONOUS | framing::ASYNCHRONOUS,
        called_number: number.to_vec(),
        sub_address: None,
    }
}

/// Builds an OCCN with the highest speed that the peer accepts.
fn build_occn(ocrq: &Ocrq) -> Occn {
    Occn {
        tx_speed: ocrq.maximum_bps.max(ocrq.minimum_bps),
        framing_type: match ocrq.framing_type {
            framing::ASYNCHRONOUS => framing::ASYNCHRONOUS,
            _ => framing::SYNCHRONOUS,
        },
        rx_speed: None,
        sequencing_required: false,
    }
}

/// Converts an OCRQ to an ICRQ, from which the session's row is built.
pub(super) fn as_icrq(ocrq: &Ocrq) -> Icrq {
    Icrq {
        bearer_type: Some(ocrq.bearer_type),
        called_number: Some(ocrq.called_number.clone()),
        sub_address: ocrq.sub_address.clone(),
        ..Icrq::new(ocrq.assigned_session_id, ocrq.call_serial)
    }
}

fn as_iccn(occn: &Occn) -> Iccn {
    Iccn {
        tx_speed: occn.tx_speed,
        framing_type: occn.framing_type,
        rx_speed: occn.rx_speed,
        sequencing_required: occn.sequencing_required,
        ..Iccn::default()
    }
}
