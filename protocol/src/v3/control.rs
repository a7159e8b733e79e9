//! The L2TPv3-specific state of a control connection, and the signing and verification of its messages.

use std::net::Ipv4Addr;

use super::digest::{self, Algorithm, DigestError, DigestFormat, Nonces, Secrets};
use super::iana::attribute::*;
use super::iana::{ACK, VENDOR_CISCO, VERSION};
use super::nonzero_id;
use crate::avp::{Avp, Avps, Context, Fault, ValidatedAvps, message_type};
use crate::header::{self, CONTROL_HEADER_LEN, ControlHeader, HeaderError, Packet};
use crate::iana::attribute::{ASSIGNED_TUNNEL_ID, HOST_NAME, MESSAGE_TYPE, PROTOCOL_VERSION};
use crate::iana::{MessageType, VENDOR_IETF};
use crate::ids::{SessionId, TunnelId};
use crate::message::Message;
use crate::secret::Secret;

/// The placeholder for the peer's 32-bit Control Connection ID where the L2TPv2 API needs a tunnel ID.
pub(crate) const PEER_HANDLE: TunnelId = TunnelId::new(1).expect("not zero");

/// Maximum number of pseudowire types stored per peer. IANA has assigned fewer.
const TYPES_MAX: usize = 64;

/// This side's values for a new control connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Local {
    /// The Router ID, which identifies this system.
    pub router_id: u32,
    /// The lower half of the Control Connection ID. Must be random.
    pub id_suffix: u16,
    /// The nonce for message digests. Must be random.
    pub nonce: [u8; 16],
}

/// The options with which this side opens a control connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offer {
    /// The algorithm for message digests, or `None` to send none. With a secret, the digests authenticate
    /// both sides; without one, they are checksums. If there is a secret and no digest, the L2TPv2 challenge
    /// is used.
    pub digest: Option<Algorithm>,
    /// Whether the peer may answer in version 2 (RFC 3931 §4.7.3). This works only over UDP.
    pub fallback: bool,
}

/// The state of a version 3 control connection that must survive a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Control {
    /// See [`Local::router_id`].
    pub router_id: u32,
    /// See [`Local::id_suffix`].
    pub id_suffix: u16,
    /// The peer's Control Connection ID; 0 until its SCCRP has arrived.
    pub peer_id: u32,
    /// Set if every message has a digest.
    pub digest: Option<Algorithm>,
    /// This side's nonce. If it is empty, digests are only checksums.
    pub nonce: Vec<u8>,
    /// The connection was opened with a secret, so digests with the empty secret must never be accepted.
    pub has_secret: bool,
    /// The peer's nonce, once it is known.
    pub peer_nonce: Vec<u8>,
    /// The peer uses Cisco's pre-standard AVPs, so they are sent in addition to the standard ones.
    pub is_cisco: bool,
    /// The peer uses Cisco's AVPs for the digest and the nonce, so they are sent instead of the standard
    /// ones.
    pub has_cisco_digest: bool,
    /// The peer has not answered yet, and may do so in version 2.
    pub may_fall_back: bool,
    /// The pseudowire types that the peer has listed.
    pub peer_types: Vec<u16>,
}

/// A control message of either version.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AnyVersionHeader<'a> {
    pub(crate) version: u16,
    /// The receiver's Control Connection ID. In version 2, its tunnel ID and session ID.
    pub(crate) id: u32,
    pub(crate) ns: u16,
    pub(crate) nr: u16,
    /// The header and the AVPs, without any bytes beyond the Length field's value.
    pub(crate) message: &'a [u8],
}

impl<'a> AnyVersionHeader<'a> {
    /// Decodes a control header of either version; both have the same layout. Returns `None` for a data
    /// message.
    pub(crate) fn decode(datagram: &'a [u8]) -> Result<Option<Self>, HeaderError> {
        let version = datagram.get(1).map_or(0, |byte| u16::from(byte & 0x0f));
        let as_version = if version == VERSION { VERSION } else { header::VERSION };
        let Packet::Control(packet) = header::decode_version(datagram, as_version)? else {
            return Ok(None);
        };
        let ControlHeader { tunnel, session, ns, nr } = packet.header;
        Ok(Some(Self {
            version,
            id: u32::from(tunnel.map_or(0, TunnelId::get)) << u16::BITS
                | u32::from(session.map_or(0, SessionId::get)),
            ns,
            nr,
            message: &datagram[..CONTROL_HEADER_LEN + packet.body.len()],
        }))
    }

    pub(crate) fn body(&self) -> &'a [u8] {
        &self.message[CONTROL_HEADER_LEN..]
    }

    pub(crate) fn message_type(&self) -> Option<u16> {
        message_type(self.body()).ok().map(|(wire, _)| wire)
    }

    /// Returns the value of this AVP or, if it is absent, of Cisco's equivalent AVP. Hidden AVPs are skipped.
    pub(crate) fn peek(&self, attribute: u16) -> Option<&'a [u8]> {
        let find = |wanted: (u16, u16)| {
            let mut avps = Avps::new(self.body()).map_while(Result::ok);
            avps.find(|avp| (avp.vendor, avp.attribute) == wanted && !avp.hidden).map(|avp| avp.value)
        };
        find((VENDOR_IETF, attribute))
            .or_else(|| find((VENDOR_CISCO, super::iana::cisco::from_standard(attribute)?)))
    }

    /// Rewrites the header of an encoded control message as L2TPv3, with this Control Connection ID.
    pub(crate) fn patch_id(message: &mut [u8], id: u32) {
        message[1] = VERSION as u8;
        message[4..8].copy_from_slice(&id.to_be_bytes());
    }

    pub(crate) fn patch_length(message: &mut [u8]) {
        let length = u16::try_from(message.len()).expect("a control message fits a datagram");
        message[2..4].copy_from_slice(&length.to_be_bytes());
    }
}

impl Control {
    /// The state of a connection that this side opens.
    pub(crate) fn offering(local: Local, offer: Offer, has_secret: bool) -> Self {
        Self {
            router_id: local.router_id,
            id_suffix: local.id_suffix,
            digest: offer.digest,
            nonce: if has_secret && offer.digest.is_some() { local.nonce.to_vec() } else { Vec::new() },
            has_secret: has_secret && offer.digest.is_some(),
            may_fall_back: offer.fallback,
            ..Self::default()
        }
    }

    /// This side's Control Connection ID.
    pub(crate) const fn local_id(&self, tunnel: TunnelId) -> u32 {
        (tunnel.get() as u32) << u16::BITS | self.id_suffix as u32
    }

    /// Returns whether the digests authenticate the sender, instead of being only checksums.
    pub fn is_authenticated(&self) -> bool {
        !self.nonce.is_empty()
    }

    /// Stores the parameters from the peer's SCCRQ or SCCRP.
    pub(crate) fn store_peer_parameters(&mut self, attributes: &ValidatedAvps<'_>) {
        self.peer_id = nonzero_id(attributes, ASSIGNED_CONNECTION_ID).unwrap_or(0);
        self.peer_nonce = attributes.octets(NONCE).unwrap_or_default();
        self.is_cisco = attributes.has_cisco();
        let types = attributes.get(PSEUDOWIRE_CAPABILITIES).unwrap_or_default().as_chunks().0;
        self.peer_types = types.iter().take(TYPES_MAX).copied().map(u16::from_be_bytes).collect();
    }

    /// Prepares a message for sending: converts a ZLB to L2TPv3, and adds the digests if they are enabled.
    pub(crate) fn seal(&self, mut message: Vec<u8>, secrets: &Secrets) -> Vec<u8> {
        let is_zlb = message.len() == CONTROL_HEADER_LEN;
        if is_zlb {
            AnyVersionHeader::patch_id(&mut message, self.peer_id);
        }
        // Without digests a ZLB is safer than an ACK, which some peers wrongly treat as consuming an Ns.
        let Some(algorithm) = self.digest else {
            return message;
        };
        if is_zlb {
            let ack = Avp {
                mandatory: true,
                hidden: false,
                reserved: false,
                vendor: VENDOR_IETF,
                attribute: MESSAGE_TYPE,
                value: &ACK.to_be_bytes(),
            };
            ack.encode(&mut message);
        }
        // The nonces enter the digest only when both are known, and never in an SCCRQ.
        let is_sccrq = message_type(&message[CONTROL_HEADER_LEN..])
            .is_ok_and(|(wire, _)| wire == MessageType::Sccrq.wire());
        let nonces: Nonces<'_> = match is_sccrq || self.peer_nonce.is_empty() || self.nonce.is_empty() {
            true => [&[], &[]],
            false => [&self.nonce, &self.peer_nonce],
        };
        let style = DigestFormat { algorithm, is_cisco: self.has_cisco_digest };
        digest::sign(&message, style, self.secrets(secrets), nonces)
    }

    /// Checks the digest of a received message. Returns the key of its hidden AVPs, if it may have any.
    pub(crate) fn verify(
        &self,
        header: &AnyVersionHeader<'_>,
        secrets: &Secrets,
        is_established: bool,
    ) -> Result<Option<Secret>, DigestError> {
        if self.digest.is_none() || (header.body().is_empty() && !self.is_authenticated()) {
            return Ok(None);
        }
        if self.has_secret && secrets.current.is_none() {
            return Err(DigestError::NoSecret);
        }
        let none: Nonces<'_> = [&[], &[]];
        let both: Nonces<'_> = [&self.peer_nonce, &self.nonce];
        let nonces: &[Nonces<'_>] = match header.message_type().and_then(MessageType::from_wire) {
            _ if !self.is_authenticated() => &[none],
            Some(MessageType::Sccrq) => &[none],
            Some(MessageType::Sccrp) if self.peer_id == 0 => {
                &[[header.peek(NONCE).ok_or(DigestError::Wrong)?, &self.nonce]]
            }
            // A peer that aborts the setup may have only one of the two nonces.
            Some(MessageType::StopCcn) if !is_established => &[both, none, [&self.peer_nonce, &[]]],
            _ => &[both],
        };
        let key = digest::verify(header.message, self.secrets(secrets), nonces)?;
        Ok(self.is_authenticated().then_some(key))
    }

    /// Returns the secrets for digests. Digests that are only checksums use the empty secret.
    fn secrets<'a>(&self, configured: &'a Secrets) -> &'a Secrets {
        const EMPTY: &Secrets = &Secrets { current: None, previous: None };
        if self.is_authenticated() { configured } else { EMPTY }
    }
}

/// Decodes an SCCRQ or SCCRP into its L2TPv2 equivalent. The peer's parameters are stored in `control` even
/// if the message is invalid, so that a StopCCN can be addressed.
pub(crate) fn read_opening(
    kind: MessageType,
    body: &[u8],
    context: &Context<'_>,
    control: &mut Control,
) -> Result<Message, Fault> {
    let mut attributes = ValidatedAvps::collect_v3(kind, body, context);
    control.store_peer_parameters(&attributes);
    if control.peer_id == 0 {
        attributes.remove(ASSIGNED_TUNNEL_ID);
        attributes.check()?;
        return Err(attributes.missing(ASSIGNED_CONNECTION_ID));
    }
    attributes.put(ASSIGNED_TUNNEL_ID, PEER_HANDLE.get().to_be_bytes());
    attributes.put(PROTOCOL_VERSION, [1, 0]);
    if let (None, Some(router)) = (attributes.get(HOST_NAME), attributes.u32(ROUTER_ID)) {
        attributes.put(HOST_NAME, Ipv4Addr::from(router).to_string());
    }
    let mut message = Message::from_attributes(kind, &mut attributes)?;
    // Bearer Capabilities would mean that the peer can place outgoing calls, which this crate supports only
    // in L2TPv2.
    match &mut message {
        Message::Sccrq(sccrq) => sccrq.bearer = None,
        Message::Sccrp(sccrp) => sccrp.bearer = None,
        _ => {}
    }
    Ok(message)
}
