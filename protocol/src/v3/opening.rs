//! Parses, authenticates and refuses an L2TPv3 peer's first message, before a control connection exists.

use std::net::Ipv4Addr;

use super::digest::{self, DigestError, Secrets};
use super::iana::VERSION;
use super::iana::attribute::*;
use super::{AnyVersionHeader, Control, Encoder, Local, read_opening};
use crate::avp::{Context, Reaction, ResultCode, ValidatedAvps};
use crate::connection::Refusal;
use crate::iana::MessageType;
use crate::iana::attribute::HOST_NAME;
use crate::ids::TunnelId;
use crate::message::{Message, Sccrq, StopCcn};

/// A control message that has no Control Connection ID and that requests or offers L2TPv3.
#[derive(Clone, Copy, Debug)]
pub struct Opening<'a> {
    header: AnyVersionHeader<'a>,
}

/// The decoded contents of an [`Opening`].
#[derive(Clone, Debug)]
pub enum First {
    /// An SCCRQ, for [`Connection::respond_v3`](crate::Connection::respond_v3).
    Request(Box<Request>),
    /// A StopCCN from a peer that has not yet received the local ID. The value is the peer's Control
    /// Connection ID. The message is not authenticated yet: pass it to the connection with that peer ID.
    Stop(u32),
}

/// The reason why an [`Opening`] is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The message is not the first of a connection, or lacks the ID that a reply would be addressed to.
    Unreadable,
    /// The Message Digest check failed. The message must not be answered.
    Digest(DigestError),
    /// The SCCRQ is invalid. The value holds the StopCCN to send.
    Refused(Refusal),
}

/// An SCCRQ whose digest, if present, is valid. It may still be a replay: only the SCCCN authenticates the
/// peer.
#[derive(Clone, Debug)]
pub struct Request {
    /// The decoded message. Its 16-bit tunnel ID is only a placeholder, not the peer's Control Connection ID.
    pub sccrq: Sccrq,
    control: Control,
}

impl<'a> Opening<'a> {
    /// Recognizes the first message of an L2TPv3 peer. Returns `None` for any other datagram, including an
    /// SCCRQ that offers only L2TPv2.
    pub fn of(datagram: &'a [u8]) -> Option<Self> {
        let header = AnyVersionHeader::decode(datagram).ok()?.filter(|header| header.id == 0)?;
        let is_offer = header.message_type() == Some(MessageType::Sccrq.wire())
            && header.peek(ASSIGNED_CONNECTION_ID).is_some();
        (header.version == VERSION || is_offer).then_some(Self { header })
    }

    /// Whether the message has a version 2 header, so that it may be answered in either version (RFC 3931 §4.7.3).
    pub fn allows_fallback(&self) -> bool {
        self.header.version != VERSION
    }

    /// Returns the name for looking up the peer's secret: the Host Name, or else the Router ID in dotted
    /// form.
    pub fn host_name(&self) -> Option<Vec<u8>> {
        let router =
            || Some(Ipv4Addr::from(*self.header.peek(ROUTER_ID)?.first_chunk()?).to_string().into_bytes());
        self.header.peek(HOST_NAME).filter(|name| !name.is_empty()).map(<[u8]>::to_vec).or_else(router)
    }

    /// Verifies the digest and decodes the message. `local` is an arbitrary tunnel ID, used only in a
    /// refusal.
    pub fn read(&self, local: TunnelId, secrets: &Secrets, permissive: bool) -> Result<First, Rejection> {
        match self.header.message_type().and_then(MessageType::from_wire) {
            Some(MessageType::StopCcn) => {
                let id = self.unverified_control().peer_id;
                return (id != 0).then_some(First::Stop(id)).ok_or(Rejection::Unreadable);
            }
            Some(MessageType::Sccrq) if self.header.ns == 0 => {}
            _ => return Err(Rejection::Unreadable),
        }
        let mut control = self.unverified_control();
        if control.digest.is_none()
            && (control.is_authenticated() || self.header.peek(MESSAGE_DIGEST).is_some())
        {
            return Err(Rejection::Digest(DigestError::Missing));
        }
        let key = control.verify(&self.header, secrets, false).map_err(Rejection::Digest)?;
        let context = Context { secret: key.as_ref(), permissive };
        match read_opening(MessageType::Sccrq, self.header.body(), &context, &mut control) {
            Ok(Message::Sccrq(sccrq)) => Ok(First::Request(Box::new(Request { sccrq, control }))),
            Ok(_) => Err(Rejection::Unreadable),
            Err(fault) => match fault.reaction() {
                Reaction::StopTunnel(result) => {
                    Err(Rejection::Refused(build_refusal(&control, local, secrets, result)))
                }
                _ => Err(Rejection::Unreadable),
            },
        }
    }

    /// Builds the StopCCN that refuses an SCCRQ, without verifying the SCCRQ. Returns `None` for other
    /// messages, or if the peer's Control Connection ID is missing.
    pub fn refuse(&self, local: TunnelId, secrets: &Secrets, result: ResultCode) -> Option<Refusal> {
        let control = self.unverified_control();
        let is_answerable =
            self.header.message_type() == Some(MessageType::Sccrq.wire()) && control.peer_id != 0;
        is_answerable.then(|| build_refusal(&control, local, secrets, result))
    }

    /// Returns the unverified peer parameters that can be read without a secret. The peer's nonce is also
    /// used as a placeholder for the local nonce.
    fn unverified_control(&self) -> Control {
        let style = digest::digest_format(self.header.message);
        let mut control = Control {
            digest: style.map(|style| style.algorithm),
            has_cisco_digest: style.is_some_and(|style| style.is_cisco),
            ..Control::default()
        };
        control.store_peer_parameters(&ValidatedAvps::collect_v3(
            MessageType::Sccrq,
            self.header.body(),
            &Context::default(),
        ));
        control.nonce.clone_from(&control.peer_nonce);
        control
    }
}

impl Request {
    /// The peer's Control Connection ID.
    pub fn peer_id(&self) -> u32 {
        self.control.peer_id
    }

    /// Returns whether the SCCRQ has a nonce, in which case all messages of the connection are authenticated.
    pub fn is_authenticated(&self) -> bool {
        self.control.is_authenticated()
    }

    /// Builds the StopCCN that refuses the connection. `local` is an arbitrary tunnel ID.
    pub fn refuse(&self, local: TunnelId, secrets: &Secrets, result: ResultCode) -> Refusal {
        build_refusal(&self.control, local, secrets, result)
    }

    pub(crate) fn control(&self, local: Local) -> Control {
        Control {
            router_id: local.router_id,
            id_suffix: local.id_suffix,
            nonce: if self.control.is_authenticated() { local.nonce.to_vec() } else { Vec::new() },
            ..self.control.clone()
        }
    }
}

/// Builds a StopCCN in reply to an SCCRQ. The peer never receives a local nonce, so the digest includes
/// neither nonce.
fn build_refusal(control: &Control, local: TunnelId, secrets: &Secrets, result: ResultCode) -> Refusal {
    let control = Control { peer_nonce: Vec::new(), ..control.clone() };
    let stop = Message::StopCcn(StopCcn { assigned_tunnel_id: Some(local), result: result.clone() });
    let mut message = Encoder::new(&control, local).encode(0, &stop, None, None);
    crate::header::ControlHeader::patch_nr(&mut message, 1);
    Refusal { result, octets: control.seal(message, secrets) }
}
