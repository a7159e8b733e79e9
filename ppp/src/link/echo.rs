//! Handles LCP Echo-Request, Echo-Reply and Discard-Request (RFC 1661 §5.8, §5.9). They need only the link's
//! stored state (its row, an [`OpenLink`]), not the negotiation state machine.

use std::time::Duration;

use super::{Counter, Link, OpenLink};
use crate::disconnect_cause::Cause;
use crate::iana::{code, protocol};
use crate::lcp::keepalive::KeepaliveAction;
use crate::lcp::options::LcpParams;
use crate::packet::{HEADER, Packet};

/// Octets of magic number before the data of an echo.
const MAGIC_LEN: usize = 4;

/// A parsed Echo-Request.
struct EchoRequest<'a> {
    id: u8,
    magic: u32,
    data: &'a [u8],
}

impl Link {
    pub(super) fn handle_echo(&mut self, now: Duration, packet: &Packet<'_>) {
        let Some((ours, peer)) = self.lcp_params() else {
            return self.shared.outputs.count(Counter::WrongPhase);
        };
        let Some((magic, data)) = packet.data.split_first_chunk::<MAGIC_LEN>() else {
            return self.shared.outputs.count(Counter::MalformedPacket);
        };
        let magic = u32::from_be_bytes(*magic);
        match packet.code {
            code::ECHO_REQUEST => {
                self.answer_echo(now, EchoRequest { id: packet.id, magic, data }, ours, peer)
            }
            code::ECHO_REPLY => {
                // Any reply shows that the peer is alive. Some routers always reply with a stale, mirrored or
                // arbitrary magic number.
                if magic != 0 && peer.magic != 0 && magic != peer.magic {
                    self.shared.outputs.count(Counter::ForeignMagic);
                }
                self.shared.keepalive.note_received(now);
            }
            _ => self.shared.keepalive.note_received(now),
        }
    }

    /// Replies to an Echo-Request. A request with the local magic number is dropped as looped back. A request
    /// with a nonzero number other than the peer's is dropped as belonging to another link.
    fn answer_echo(&mut self, now: Duration, echo: EchoRequest<'_>, ours: LcpParams, peer: LcpParams) {
        let EchoRequest { id, magic, data } = echo;
        if magic != 0 && magic == ours.magic {
            return self.shared.outputs.count(Counter::LoopedEcho);
        }
        if magic != 0 && peer.magic != 0 && magic != peer.magic {
            return self.shared.outputs.count(Counter::ForeignMagic);
        }
        self.shared.keepalive.note_received(now);
        let max_len = usize::from(peer.mru).saturating_sub(HEADER + MAGIC_LEN);
        let reply = [&ours.magic.to_be_bytes(), &data[..data.len().min(max_len)]].concat();
        let packet = Packet { code: code::ECHO_REPLY, id, data: &reply }.encode();
        self.shared.outputs.send(protocol::LCP, &packet);
    }

    /// Sends an Echo-Request immediately. The link ends if nothing arrives from the peer within the timeout
    /// `timeout`.
    pub fn probe(&mut self, now: Duration, timeout: Duration) {
        if self.lcp_params().is_none() {
            return;
        }
        self.shared.keepalive.probe(now, timeout);
        self.send_echo();
    }

    fn send_echo(&mut self) {
        let magic = self.lcp_params().map_or(0, |(ours, _)| ours.magic);
        self.shared.send_lcp(code::ECHO_REQUEST, &magic.to_be_bytes());
    }

    /// Runs the keepalive timer. If the peer is dead, the link ends at once. It sends no Terminate-Request,
    /// so it need not first wait for a commit to the session table.
    pub(super) fn handle_echo_timeout(&mut self, now: Duration) {
        match self.shared.keepalive.handle_timeout(now, &self.shared.config) {
            KeepaliveAction::Nothing => {}
            KeepaliveAction::SendEcho => self.send_echo(),
            KeepaliveAction::Dead => {
                self.with_machine(now, |machine, shared| machine.abandon(Cause::EchoTimeout, shared))
            }
        }
    }

    /// Returns the local and the peer's LCP parameters, if LCP is open.
    fn lcp_params(&self) -> Option<(LcpParams, LcpParams)> {
        match (&self.machine, &self.shared.row) {
            (Some(machine), _) => machine.lcp_params(),
            (None, Some(row)) if !self.shared.finished => Some(row.lcp_params()),
            (None, Some(_) | None) => None,
        }
    }
}

impl OpenLink {
    /// Returns the local and the peer's LCP parameters.
    pub(super) fn lcp_params(&self) -> (LcpParams, LcpParams) {
        let ours = LcpParams { mru: self.local_mru, magic: self.local_magic, ..LcpParams::default() };
        let peer = LcpParams {
            mru: self.peer_mru,
            magic: self.peer_magic,
            pfc: self.peer_pfc,
            acfc: self.peer_acfc,
            auth: None,
        };
        (ours, peer)
    }
}
