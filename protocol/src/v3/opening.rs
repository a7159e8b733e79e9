//! A peer's first message, before a control connection exists for it.

use std::net::Ipv4Addr;

use super::digest::{self, DigestError, Secrets};
use super::iana::VERSION;
use super::iana::attribute::*;
use super::{Control, Encoder, Header, Local, read_opening};
use crate::avp::{Attributes, Context, Reaction, ResultCode};
use crate::connection::Refusal;
use crate::iana::MessageType;
use crate::iana::attribute::HOST_NAME;
use crate::ids::TunnelId;
use crate::message::{Message, Sccrq, StopCcn};

/// A control message without a Control Connection ID that asks for version 3, or offers it.
#[derive(Clone, Copy, Debug)]
pub struct Opening<'a> {
    header: Header<'a>,
}

/// What such a message turns out to be.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum First {
    /// An SCCRQ, for [`Connection::respond_v3`](crate::Connection::respond_v3).
    Request(Box<Request>),
    /// A StopCCN from a peer that has not learned the local ID, with the ID that it has assigned. It is not authenticated
    /// yet: pass it to that connection.
    Stop(u32),
}

/// Why such a message is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rejection {
    /// It is not the first message of a connection, or does not say where an answer would go.
    Unreadable,
    /// It must not be answered.
    Digest(DigestError),
    /// It is faulty.
    Refused(Refusal),
}

/// An SCCRQ whose digest, if it has one, is right. It can still be a replay: only the SCCCN proves the peer.
#[derive(Clone, Debug)]
pub struct Request {
    /// The message. Its tunnel ID is only a handle.
    pub sccrq: Sccrq,
    control: Control,
}

impl<'a> Opening<'a> {
    /// `None` for any other datagram, including an SCCRQ that offers only version 2.
    pub fn of(datagram: &'a [u8]) -> Option<Self> {
        let header = Header::decode(datagram).ok()?.filter(|header| header.id == 0)?;
        let is_offer = header.message_type() == Some(MessageType::Sccrq.wire())
            && header.peek(ASSIGNED_CONNECTION_ID).is_some();
        (header.version == VERSION || is_offer).then_some(Self { header })
    }

    /// Whether the message has a version 2 header, so that it may be answered in either version (RFC 3931 §4.7.3).
    pub fn allows_fallback(&self) -> bool {
        self.header.version != VERSION
    }

    /// The name by which the peer's secret is found: its Host Name, or else its Router ID in dotted form.
    pub fn host_name(&self) -> Option<Vec<u8>> {
        let router = || {
            Some(
                Ipv4Addr::from(*self.header.peek(ROUTER_ID)?.first_chunk()?)
                    .to_string()
                    .into_bytes(),
            )
        };
        self.header
            .peek(HOST_NAME)
            .filter(|name| !name.is_empty())
            .map(<[u8]>::to_vec)
            .or_else(router)
    }

    /// Checks the digest, and reads the message. `local` is any tunnel ID, to be named in a refusal.
    pub fn read(&self, local: TunnelId, secrets: &Secrets, permissive: bool) -> Result<First, Rejection> {
        match self.header.message_type().and_then(MessageType::from_wire) {
            Some(MessageType::StopCcn) => {
                let id = self.claimed().peer_id;
                return (id != 0).then_some(First::Stop(id)).ok_or(Rejection::Unreadable);
            }
            Some(MessageType::Sccrq) if self.header.ns == 0 => {}
            _ => return Err(Rejection::Unreadable),
        }
        let mut control = self.claimed();
        if control.digest.is_none()
            && (control.is_authenticated() || self.header.peek(MESSAGE_DIGEST).is_some())
        {
            return Err(Rejection::Digest(DigestError::Missing));
        }
        let key = control
            .verify(&self.header, secrets, false)
            .map_err(Rejection::Digest)?;
        let context = Context {
            secret: key.as_ref(),
            permissive,
        };
        match read_opening(MessageType::Sccrq, self.header.body(), &context, &mut control) {
            Ok(Message::Sccrq(sccrq)) => Ok(First::Request(Box::new(Request { sccrq, control }))),
            Ok(_) => Err(Rejection::Unreadable),
            Err(fault) => match fault.reaction() {
                Reaction::StopTunnel(result) => {
                    Err(Rejection::Refused(refusal(&control, local, secrets, result)))
                }
                _ => Err(Rejection::Unreadable),
            },
        }
    }

    /// Refuses an SCCRQ without checking it. `None` for another message, or if no answer can be addressed.
    pub fn refuse(&self, local: TunnelId, secrets: &Secrets, result: ResultCode) -> Option<Refusal> {
        let control = self.claimed();
        let is_answerable =
            self.header.message_type() == Some(MessageType::Sccrq.wire()) && control.peer_id != 0;
        is_answerable.then(|| refusal(&control, local, secrets, result))
    }

    /// What the message says of its sender without a secret. The peer's nonce stands in for the local one.
    fn claimed(&self) -> Control {
        let style = digest::style(self.header.message);
        let mut control = Control {
            digest: style.map(|style| style.algorithm),
            has_cisco_digest: style.is_some_and(|style| style.is_cisco),
            ..Control::default()
        };
        control.learn(&Attributes::collect_v3(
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

    /// Whether it has a nonce, so that all messages of the connection are authenticated.
    pub fn is_authenticated(&self) -> bool {
        self.control.is_authenticated()
    }

    /// The StopCCN that refuses the connection. `local` is any tunnel ID.
    pub fn refuse(&self, local: TunnelId, secrets: &Secrets, result: ResultCode) -> Refusal {
        refusal(&self.control, local, secrets, result)
    }

    pub(crate) fn control(&self, local: Local) -> Control {
        Control {
            router_id: local.router_id,
            id_suffix: local.id_suffix,
            nonce: if self.control.is_authenticated() {
                local.nonce.to_vec()
            } else {
                Vec::new()
            },
            ..self.control.clone()
        }
    }
}

/// The peer gets no nonce, so the digest uses neither.
fn refusal(control: &Control, local: TunnelId, secrets: &Secrets, result: ResultCode) -> Refusal {
    let control = Control {
        peer_nonce: Vec::new(),
        ..control.clone()
    };
    let stop = Message::StopCcn(StopCcn {
        assigned_tunnel_id: Some(local),
        result: result.clone(),
    });
    let mut message = Encoder::new(&control, local).encode(0, &stop, None, None);
    crate::header::ControlHeader::patch_nr(&mut message, 1);
    Refusal {
        result,
        octets: control.seal(message, secrets),
    }
}
