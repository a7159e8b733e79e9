//! Checks and acknowledges the control messages of an established tunnel without running its
//! [`crate::Connection`].
//!
//! This deviates from RFC 2661 §5.8, where an acknowledged message has been delivered. It lets a host that
//! cannot process messages keep the tunnel alive. The connection never sees those messages, so it must later
//! skip their sequence numbers with [`crate::Connection::skip_to`].

use crate::header::{self, ControlHeader};
use crate::iana::MessageType;
use crate::ids::TunnelId;
use crate::v3::iana::{ACK, VERSION};
use crate::v3::{AnyVersionHeader, Control, Secrets};

/// A validated control message that consumes a sequence number, that is, neither a ZLB nor an ACK.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sequenced {
    /// The message's Ns.
    pub ns: u16,
    /// The message's Nr.
    pub nr: u16,
    /// `None` if the message type is unknown.
    pub kind: Option<MessageType>,
}

/// Validates and acknowledges the control messages of one established tunnel, without keeping any state.
#[derive(Clone, Copy, Debug)]
pub struct Acknowledger<'a> {
    pub(crate) local: TunnelId,
    pub(crate) peer: Option<TunnelId>,
    pub(crate) v3: Option<(&'a Control, &'a Secrets)>,
}

impl<'a> Acknowledger<'a> {
    /// Creates an acknowledger for an L2TPv2 tunnel with these tunnel IDs.
    pub const fn v2(local: TunnelId, peer: TunnelId) -> Self {
        Self { local, peer: Some(peer), v3: None }
    }

    /// Creates an acknowledger for an L2TPv3 tunnel.
    pub const fn v3(local: TunnelId, control: &'a Control, secrets: &'a Secrets) -> Self {
        Self { local, peer: None, v3: Some((control, secrets)) }
    }

    /// Checks the version, the tunnel ID and the digest of a datagram. The caller checks its source.
    pub fn read(&self, datagram: &[u8]) -> Option<Sequenced> {
        let header = self.validated_header(datagram)?;
        let kind = header.message_type().filter(|kind| *kind != ACK)?;
        Some(Sequenced { ns: header.ns, nr: header.nr, kind: MessageType::from_wire(kind) })
    }

    /// Returns the header if the datagram is a valid control message of this tunnel, including a ZLB or an
    /// ACK.
    pub(crate) fn validated_header<'d>(&self, datagram: &'d [u8]) -> Option<AnyVersionHeader<'d>> {
        let header = AnyVersionHeader::decode(datagram).ok()??;
        let is_authentic = match self.v3 {
            None => header.version == header::VERSION && header.id >> u16::BITS == self.local.get().into(),
            Some((control, secrets)) => {
                header.version == VERSION
                    && header.id == control.local_id(self.local)
                    && control.verify(&header, secrets, true).is_ok()
            }
        };
        is_authentic.then_some(header)
    }

    /// Builds a ZLB with these sequence numbers, or a signed ACK if the tunnel uses digests.
    pub fn acknowledgement(&self, ns: u16, nr: u16) -> Vec<u8> {
        let (tunnel, session) = (self.peer, None);
        let zlb = ControlHeader { tunnel, session, ns, nr }.encode(0).to_vec();
        match self.v3 {
            Some((control, secrets)) => control.seal(zlb, secrets),
            None => zlb,
        }
    }
}
