//! Accessors for the fields of a tunnel's row and of its updates that are overloaded: they also store
//! unrelated values, because the types cannot gain fields.

use std::net::SocketAddr;

use holdfast_protocol::v3::Algorithm;
use prost::Message;

use super::require;
use crate::commands::{TunnelAnswer, TunnelUpdate};
use crate::extensions::Undecodable;
use crate::ids::Initiator;
use crate::records::{ControlRow, TunnelRow};

/// The bits of `protocol_version` and `peer_window` that hold the field's original value.
const LOWER_HALF: u32 = 0xffff;
const IPSEC_ROUTED: u32 = 1 << 17;

/// How IPsec protects a tunnel. The encoding of the stored field must not change, so there will be no further
/// variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IpsecMode {
    /// A transport-mode SA on one node.
    Transport,
    /// A route through an IPsec interface.
    Routed,
}

impl TunnelRow {
    /// The bit of `protocol_version` that marks a tunnel with IPsec in transport mode.
    pub(crate) const IPSEC_TRANSPORT: u32 = 1 << 16;

    /// Whether the tunnel uses L2TPv3, or has offered it and has no answer yet.
    pub fn is_v3(&self) -> bool {
        !self.expected_response.is_empty()
    }

    /// Returns the L2TPv3 control state, or `None` unless [`Self::is_v3`].
    pub fn control(&self) -> Option<ControlRow> {
        self.is_v3().then(|| ControlRow::decode(self.expected_response.as_slice()).unwrap_or_default())
    }

    /// Sets the L2TPv3 control state. `None` makes the tunnel L2TPv2.
    pub fn set_control(&mut self, control: Option<ControlRow>) {
        let encoded = control.map(|control| ControlRow { version: 3, ..control }.encode_to_vec());
        self.expected_response = encoded.unwrap_or_default();
    }

    /// Sets the value of the Protocol Version AVP.
    pub fn set_protocol_version(&mut self, version: u16) {
        self.protocol_version = self.protocol_version & !LOWER_HALF | u32::from(version);
    }

    /// Returns the IPsec mode in which the tunnel was opened, or `None` for clear text.
    pub fn ipsec_mode(&self) -> Option<IpsecMode> {
        let has = |bit: u32| self.protocol_version & bit != 0;
        has(Self::IPSEC_TRANSPORT)
            .then_some(IpsecMode::Transport)
            .or(has(IPSEC_ROUTED).then_some(IpsecMode::Routed))
    }

    /// Records the IPsec mode when the row is created.
    pub fn set_ipsec_mode(&mut self, mode: Option<IpsecMode>) {
        let bit = match mode {
            None => 0,
            Some(IpsecMode::Transport) => Self::IPSEC_TRANSPORT,
            Some(IpsecMode::Routed) => IPSEC_ROUTED,
        };
        self.protocol_version = self.protocol_version & LOWER_HALF | bit;
    }

    /// The peer's Receive Window Size, in messages.
    pub fn receive_window(&self) -> u16 {
        self.peer_window as u16
    }

    /// Sets the peer's Receive Window Size.
    pub fn set_receive_window(&mut self, window: u16) {
        self.peer_window = self.peer_window & !LOWER_HALF | u32::from(window);
    }

    /// Returns the destination of messages to the peer. The peer of an outbound tunnel may answer from a
    /// different port than the one in `peer` (RFC 2661 §8.1). That port is stored separately, because `apply`
    /// refuses to change `peer` in such a row.
    pub fn peer_address(&self) -> Option<SocketAddr> {
        let mut peer = self.peer.as_ref()?.to_std()?;
        let port = (self.peer_window >> u16::BITS) as u16;
        if self.initiator() == Initiator::Local && port != 0 {
            peer.set_port(port);
        }
        Some(peer)
    }

    /// Returns the hash of the peer's SCCRQ, or `None` for an outbound tunnel.
    pub fn request_hash(&self) -> Option<u64> {
        let bytes = self.sccrq_hash.as_slice().try_into().ok()?;
        (self.initiator() == Initiator::Peer).then_some(u64::from_be_bytes(bytes))
    }

    /// Records the SCCRQ's hash when the row of an inbound tunnel is created.
    pub fn set_request_hash(&mut self, hash: u64) {
        self.sccrq_hash = hash.to_be_bytes().to_vec();
    }

    /// The endpoint that this side has dialled, as `HOST:PORT`. Early releases did not record it.
    pub fn dialled_endpoint(&self) -> Option<&str> {
        let text = std::str::from_utf8(&self.sccrq_hash).ok()?;
        (self.initiator() == Initiator::Local && !text.is_empty()).then_some(text)
    }

    /// Records the dialled endpoint when the row of an outbound tunnel is created.
    pub fn set_dialled_endpoint(&mut self, endpoint: String) {
        self.sccrq_hash = endpoint.into_bytes();
    }

    /// Fails if an overloaded field is invalid, so that its accessor would return a default.
    pub fn check_encoding(&self) -> Result<(), Undecodable> {
        let is_digest = |kind| u8::try_from(kind).ok().and_then(Algorithm::from_wire).is_some();
        let is_valid = |control: ControlRow| control.version == 3 && control.digest.is_none_or(is_digest);
        require(self.control().is_none_or(is_valid), "L2TPv3 control state")?;
        let mode = self.protocol_version & !LOWER_HALF;
        require(matches!(mode, 0 | Self::IPSEC_TRANSPORT | IPSEC_ROUTED), "IPsec mode")?;
        require(
            self.initiator() == Initiator::Peer || std::str::from_utf8(&self.sccrq_hash).is_ok(),
            "dialled endpoint",
        )
    }

    /// Whether both rows come from the same SCCRQ, or dial the same endpoint.
    pub(crate) fn has_same_origin(&self, other: &Self) -> bool {
        self.sccrq_hash == other.sccrq_hash
    }

    /// Applies the part of an update that comes from the peer's SCCRP.
    pub(crate) fn apply_sccrp_fields(&mut self, update: &TunnelUpdate) -> Result<(), prost::DecodeError> {
        self.peer_window = update.peer_window.unwrap_or(self.peer_window);
        if self.initiator() == Initiator::Peer {
            return Ok(());
        }
        self.peer_tunnel_id = update.peer_tunnel_id.unwrap_or(self.peer_tunnel_id);
        match &update.host_name {
            Some(encoded) if self.is_v3() => {
                let answer = TunnelAnswer::decode(encoded.as_slice())?;
                self.host_name = answer.host_name;
                self.set_control(answer.control);
            }
            Some(host_name) => self.host_name.clone_from(host_name),
            None => {}
        }
        Ok(())
    }
}

impl TunnelUpdate {
    /// Sets the peer's Receive Window Size, and its port if it has not answered from the dialled one.
    pub fn set_window_and_port(&mut self, window: u16, other_port: Option<u16>) {
        self.peer_window = Some(u32::from(other_port.unwrap_or(0)) << u16::BITS | u32::from(window));
    }

    /// Sets the host name from the peer's SCCRP. Use this if [`TunnelRow::is_v3`] is false.
    pub fn set_v2_answer(&mut self, host_name: Vec<u8>) {
        self.host_name = Some(host_name);
    }

    /// Sets the values from the peer's SCCRP. Use this if [`TunnelRow::is_v3`] is true. Without `control`,
    /// the tunnel falls back to L2TPv2.
    pub fn set_v3_answer(&mut self, host_name: Vec<u8>, control: Option<ControlRow>) {
        self.host_name = Some(TunnelAnswer { host_name, control }.encode_to_vec());
    }
}
