//! Negotiates MPPE with CCP, after authentication and before the network protocols.
//!
//! The network protocols start only when CCP has succeeded or failed. When the link is first committed to the
//! session table, it is therefore already known whether it is encrypted. No IP packet can pass before that,
//! and CCP needs no commit of its own. The result holds until LCP is renegotiated. A second CCP negotiation
//! would reuse the key stream, so it ends the link.

use std::time::Duration;

use super::phases::PhaseStateMachine;
use super::{BaseLinkState, Counter, Link, LinkConfig};
use crate::auth::Supplicant;
use crate::automaton::State;
use crate::ccp::{MPPE_FAILURE_CAUSE, MppeOptions};
use crate::iana::{code, protocol};
use crate::mppe::{Keys, Mode, Status};
use crate::ncp::{Ncp, NcpConfig};
use crate::negotiator::{
    MAX_RESTART_PERIOD, NegotiationContext, NegotiationError, Negotiator, NegotiatorOutput, OptionHandling,
};
use crate::packet::{Packet, encode_options};

/// Restart periods without a CCP packet after which a link with optional MPPE continues without it.
const SILENT_PERIODS_MAX: u8 = 3;

/// The MPPE state of a link. Only links that use MPPE have it.
#[derive(Debug, Default)]
pub(super) struct MppeState {
    mode: Mode,
    keys: Option<Keys>,
    status: Status,
    /// Until this time, a Configure-Request may be a delayed duplicate from the negotiation.
    copies_until: Duration,
}

/// A running CCP negotiation.
#[derive(Debug)]
pub(super) struct CcpNegotiation {
    negotiator: Negotiator,
    /// The network protocols that start afterwards.
    ncps: Vec<NcpConfig>,
    /// The peer's latest Configure-Request for each network protocol, replayed after CCP. Otherwise setup
    /// would wait for the peer's retransmission.
    early: Vec<(Ncp, Vec<u8>)>,
    ccp_received: bool,
    /// Restart periods that have ended since the peer's last CCP packet.
    idle_periods: u8,
}

impl Link {
    /// Makes the link negotiate MPPE after the next [`Self::verdict`] that accepts the peer. A link in the
    /// client role derives the keys from its own MS-CHAPv2 Response and ignores `keys`.
    pub fn request_mppe(&mut self, mode: Mode, keys: Option<Keys>) {
        let supplicant = self.machine.as_ref().and_then(|machine| machine.supplicant.as_ref());
        let keys = supplicant.map_or(keys, Supplicant::mppe_keys);
        self.shared.encryption =
            (mode != Mode::Off).then(|| Box::new(MppeState { mode, keys, ..MppeState::default() }));
    }

    /// Marks a link from [`Self::resume`] as having negotiated MPPE.
    pub fn resume_mppe(&mut self) {
        self.shared.encryption.get_or_insert_default().status = Status::On;
    }

    /// Returns the status of the MPPE negotiation.
    pub fn mppe_status(&self) -> Status {
        self.shared.mppe_status()
    }

    /// The keys, if this link has negotiated MPPE. A resumed link does not have them.
    pub fn mppe_keys(&self) -> Option<&Keys> {
        let encryption = self.shared.encryption.as_ref()?;
        encryption.keys.as_ref().filter(|_| encryption.status == Status::On)
    }
}

impl BaseLinkState {
    pub(super) fn mppe_status(&self) -> Status {
        self.encryption.as_ref().map_or(Status::Off, |encryption| encryption.status)
    }

    fn requires_mppe(&self) -> bool {
        self.encryption.as_ref().is_some_and(|encryption| encryption.mode == Mode::Required)
    }

    fn set_mppe_status(&mut self, status: Status) {
        if let Some(encryption) = &mut self.encryption {
            encryption.status = status;
        }
    }
}

impl CcpNegotiation {
    pub(super) fn deadline(&self) -> Option<Duration> {
        self.negotiator.deadline()
    }

    /// Buffers an NCP Configure-Request until CCP has finished. Returns `false` if the peer may not use that
    /// protocol.
    pub(super) fn buffer_ncp_request(&mut self, ncp: Ncp, packet: &[u8]) -> bool {
        let is_granted = self.ncps.iter().any(|config| config.ncp() == ncp);
        if is_granted && packet.first() == Some(&code::CONFIGURE_REQUEST) {
            self.early.retain(|(known, _)| *known != ncp);
            self.early.push((ncp, packet.to_vec()));
        }
        is_granted
    }
}

impl PhaseStateMachine {
    /// Starts CCP if MPPE is wanted, and otherwise the network protocols.
    pub(super) fn start_encryption(&mut self, now: Duration, ncps: &[NcpConfig], shared: &mut BaseLinkState) {
        self.ccp = Some(CcpNegotiation {
            negotiator: Negotiator::new(0),
            ncps: ncps.to_vec(),
            early: Vec::new(),
            ccp_received: false,
            idle_periods: 0,
        });
        if shared.encryption.as_ref().is_none_or(|encryption| encryption.keys.is_none()) {
            return self.give_up_mppe(now, Status::NoKeys, shared);
        }
        shared.set_mppe_status(Status::Negotiating);
        let id = shared.random.octet();
        self.run_ccp(now, shared, |negotiator, run| {
            *negotiator = Negotiator::new(id);
            negotiator.start(&MppeOptions, run);
            Ok(())
        });
    }

    pub(super) fn handle_ccp(&mut self, now: Duration, octets: &[u8], shared: &mut BaseLinkState) {
        let Ok(packet) = Packet::parse_control(octets) else {
            return shared.outputs.count(Counter::MalformedPacket);
        };
        let Some(ccp) = &mut self.ccp else {
            return self.handle_open_ccp(now, &packet, shared);
        };
        (ccp.ccp_received, ccp.idle_periods) = (true, 0);
        self.run_ccp(now, shared, |negotiator, run| match packet.code {
            // Windows sends a Terminate-Request if it is not allowed to encrypt.
            code::TERMINATE_REQUEST => {
                negotiator.handle_packet(&packet, &mut MppeOptions, run)?;
                Err(NegotiationError::Fatal(MPPE_FAILURE_CAUSE))
            }
            // Fail immediately on a Terminate-Ack (the reply of a closed CCP), a Reject, or an Ack with
            // changed bits. The automaton would retransmit the same request, and get the same reply.
            code::TERMINATE_ACK | code::CONFIGURE_REJECT => Err(NegotiationError::Fatal(MPPE_FAILURE_CAUSE)),
            code::CONFIGURE_ACK if !has_our_options(&packet) => {
                Err(NegotiationError::Fatal(MPPE_FAILURE_CAUSE))
            }
            _ => negotiator.handle_packet(&packet, &mut MppeOptions, run),
        });
    }

    /// Handles the peer's Protocol-Reject for CCP.
    pub(super) fn ccp_rejected(&mut self, now: Duration, shared: &mut BaseLinkState) {
        if self.ccp.is_some() {
            self.give_up_mppe(now, Status::Refused, shared);
        } else if shared.mppe_status() == Status::On {
            self.interrupt_mppe(now, shared);
        }
    }

    pub(super) fn ccp_timeout(&mut self, now: Duration, shared: &mut BaseLinkState) {
        let is_due = |ccp: &&mut CcpNegotiation| ccp.deadline().is_some_and(|deadline| now >= deadline);
        let Some(ccp) = self.ccp.as_mut().filter(is_due) else {
            return;
        };
        ccp.idle_periods = ccp.idle_periods.saturating_add(1);
        // Some CPEs ignore CCP instead of rejecting it. If MPPE is optional, give up early, so that they need
        // not wait for all retransmissions.
        let is_ignored = !ccp.ccp_received && !ccp.early.is_empty();
        if (is_ignored || ccp.idle_periods >= SILENT_PERIODS_MAX) && !shared.requires_mppe() {
            return self.give_up_mppe(now, Status::Refused, shared);
        }
        self.run_ccp(now, shared, |negotiator, run| {
            negotiator.handle_timeout(&MppeOptions, run);
            Ok(())
        });
    }

    fn handle_open_ccp(&mut self, now: Duration, packet: &Packet<'_>, shared: &mut BaseLinkState) {
        let is_recent = shared.encryption.as_ref().is_some_and(|encryption| now < encryption.copies_until);
        let mut answer = |code, data| {
            let answer = Packet { code, id: packet.id, data };
            shared.outputs.send(protocol::CCP, &answer.encode());
        };
        match packet.code {
            // Stateless mode has nothing to reset, because every packet has its own key.
            code::RESET_REQUEST => answer(code::RESET_ACK, &[]),
            // The Configure-Ack was lost, or the network has delivered a copy late.
            code::CONFIGURE_REQUEST if is_recent || (!shared.data_seen && has_our_options(packet)) => {
                if has_our_options(packet) {
                    answer(code::CONFIGURE_ACK, packet.data);
                }
                shared.outputs.count(Counter::RequestRepeated);
            }
            code::CONFIGURE_REQUEST | code::TERMINATE_REQUEST => self.interrupt_mppe(now, shared),
            _ => shared.outputs.count(Counter::Discarded),
        }
    }

    fn interrupt_mppe(&mut self, now: Duration, shared: &mut BaseLinkState) {
        shared.set_mppe_status(Status::Interrupted);
        self.close(now, MPPE_FAILURE_CAUSE, shared);
    }

    /// Ends the link if MPPE is required, and otherwise continues without it.
    fn give_up_mppe(&mut self, now: Duration, why: Status, shared: &mut BaseLinkState) {
        if shared.requires_mppe() {
            self.ccp = None;
            shared.set_mppe_status(why);
            self.close(now, MPPE_FAILURE_CAUSE, shared);
        } else {
            shared.encryption = None;
            self.leave_ccp(now, shared);
        }
    }

    fn leave_ccp(&mut self, now: Duration, shared: &mut BaseLinkState) {
        let Some(ccp) = self.ccp.take() else { return };
        self.start_ncps(now, &ccp.ncps, shared);
        for (ncp, request) in &ccp.early {
            self.handle_ncp(now, *ncp, request, shared);
        }
    }

    fn run_ccp(
        &mut self,
        now: Duration,
        shared: &mut BaseLinkState,
        act: impl FnOnce(&mut Negotiator, &mut NegotiationContext<'_>) -> Result<(), NegotiationError>,
    ) {
        let Some(ccp) = &mut self.ccp else { return };
        // Use the longest restart timer, so that a slow line causes no retransmission: pppd hangs up if a
        // retransmitted request arrives after its CCP has opened.
        let config = LinkConfig { restart: MAX_RESTART_PERIOD, ..LinkConfig::clone(&shared.config) };
        let mut run = NegotiationContext {
            now,
            config: &config,
            peer_mru: self.options.peer().mru,
            effects: Vec::new(),
        };
        let result = act(&mut ccp.negotiator, &mut run);
        let state = ccp.negotiator.state();
        for effect in run.effects {
            if let NegotiatorOutput::Send(packet) = effect {
                if packet.first() == Some(&code::CONFIGURE_REQUEST) {
                    self.resend_auth_reply(shared);
                }
                shared.send_packet(now, protocol::CCP, &packet);
            }
        }
        match (result, state) {
            (Err(NegotiationError::Discard), _) => shared.outputs.count(Counter::Discarded),
            (Ok(()), State::ReqSent | State::AckRcvd | State::AckSent) => {}
            (Ok(()), State::Opened) => {
                let encryption = shared.encryption.get_or_insert_default();
                (encryption.status, encryption.copies_until) = (Status::On, now + MAX_RESTART_PERIOD);
                self.leave_ccp(now, shared);
            }
            (Ok(()) | Err(NegotiationError::Fatal(_)), _) => self.give_up_mppe(now, Status::Refused, shared),
        }
    }
}

fn has_our_options(packet: &Packet<'_>) -> bool {
    packet.data == encode_options(&MppeOptions.request())
}
