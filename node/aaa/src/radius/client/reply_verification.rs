//! Verifies a reply against its request, and applies `require_message_authenticator`.

use std::time::Duration;

use holdfast_config::Requirement;

use super::endpoint::{Endpoint, OutstandingPacket, OutstandingPacketKind};
use super::identifiers::SocketAndIdentifier;
use super::settings::AuthOrAccounting;
use crate::radius::{Code, Packet, VerifyError, authenticator, verify_reply};

impl Endpoint {
    /// Verifies a reply on `socket`. An invalid reply is only counted, and changes no other state (S-150).
    pub(super) fn verify<'a>(
        &mut self,
        now: Duration,
        socket: u16,
        octets: &'a [u8],
    ) -> Result<Option<(SocketAndIdentifier, OutstandingPacket, Packet<'a>)>, VerifyError> {
        let slot = SocketAndIdentifier { socket, id: octets.get(1).copied().unwrap_or_default() };
        let Some(open) = self.open.get(&slot).copied() else {
            if self.tests.is_some() {
                self.note_late_reply(now, slot, octets);
            }
            self.counts.unknown += 1;
            return Ok(None);
        };
        let probe = open.by == OutstandingPacketKind::Probe;
        let is_check = !probe && !matches!(open.by, OutstandingPacketKind::Exchange(_));
        let required = match self.settings.message_authenticator {
            // Accounting packets are signed by their authenticator, and the reply to a probe grants no
            // access.
            _ if probe || is_check || self.settings.purpose == AuthOrAccounting::Accounting => false,
            Requirement::Yes => true,
            Requirement::Auto => self.signs,
            Requirement::No => false,
        };
        let verified = verify_reply(octets, self.settings.secret.expose(), &open.authenticator, required);
        if verified.is_err() && self.note_late_reply(now, slot, octets) {
            self.counts.unknown += 1;
            return Ok(None);
        }
        let verified = verified.and_then(|packet| {
            match is_check || is_valid_reply_code(packet.code(), self.settings.purpose, probe) {
                true => Ok(packet),
                false => Err(VerifyError::Code(packet.code().0)),
            }
        });
        let packet = verified.inspect_err(|_| self.counts.unverified += 1)?;
        self.tests.iter_mut().for_each(|tests| tests.on_reply(now, &open, packet.code()));
        if is_check {
            return Ok(Some((slot, open, packet)));
        }
        self.signs |= authenticator::has_message_authenticator(&packet);
        self.last_reply = Some(now);
        self.discarded = None;
        self.timeouts = 0;
        if !probe {
            self.counts.last_wait = now.saturating_sub(open.sent_at);
            match packet.code() {
                Code::ACCESS_ACCEPT | Code::ACCOUNTING_RESPONSE => self.counts.accepted += 1,
                _ => self.counts.rejected += 1,
            }
        }
        Ok(Some((slot, open, packet)))
    }

    /// Returns whether a reply belongs to an earlier packet with the same identifier. It must suggest neither a wrong
    /// secret nor an outage.
    fn note_late_reply(&mut self, now: Duration, slot: SocketAndIdentifier, octets: &[u8]) -> bool {
        let (current, secret) =
            (self.open.get(&slot).map(|it| it.authenticator), self.settings.secret.expose());
        let mut earlier =
            self.ended.iter().filter(|(of, sent)| *of == slot && Some(sent.authenticator) != current);
        let found = earlier.find_map(|(_, sent)| {
            Some((sent, verify_reply(octets, secret, &sent.authenticator, false).ok()?))
        });
        if let (Some(tests), Some((sent, reply))) = (&mut self.tests, &found) {
            tests.on_reply(now, sent, reply.code());
        }
        found.is_some()
    }
}

/// Returns whether `code` is a valid reply for this purpose. A probe may get either an Access-Accept or an
/// Accounting-Response (RFC 5997 §3).
fn is_valid_reply_code(code: Code, purpose: AuthOrAccounting, probe: bool) -> bool {
    match purpose {
        _ if probe => matches!(code, Code::ACCESS_ACCEPT | Code::ACCOUNTING_RESPONSE),
        AuthOrAccounting::Access => {
            matches!(code, Code::ACCESS_ACCEPT | Code::ACCESS_REJECT | Code::ACCESS_CHALLENGE)
        }
        AuthOrAccounting::Accounting => code == Code::ACCOUNTING_RESPONSE,
    }
}
