//! The local settings of a tunnel, and the parameters that the peer has announced.

use std::time::Duration;

use crate::channel::RetransmitTiming;
use crate::iana::framing;
use crate::ids::TunnelId;
use crate::message::{DEFAULT_RECEIVE_WINDOW, Sccrp, Sccrq};
use crate::secret::Secret;

/// Settings of one tunnel.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The local Host Name. Must not be empty.
    pub host_name: Vec<u8>,
    /// The local Vendor Name. Not sent if empty.
    pub vendor_name: Vec<u8>,
    /// The local Firmware Revision. Not sent if 0.
    pub firmware: u16,
    /// The local Receive Window Size, in messages. Must not be 0.
    pub receive_window: u16,
    /// The secret shared with the peer.
    pub secret: Option<Secret>,
    /// The challenge to send: 16 fresh random octets for each tunnel. Not sent without a secret.
    pub challenge: Option<[u8; 16]>,
    /// The local tie breaker. Needed if both sides may open a tunnel to each other.
    pub tie_breaker: Option<u64>,
    /// The idle time after which a HELLO is sent. 0 disables HELLOs.
    pub hello_interval: Duration,
    /// The delay before the first retransmission. It doubles for each further one.
    pub first_retransmit: Duration,
    /// The maximum retransmission delay. The RFC requires at least 8 s.
    pub retransmit_cap: Duration,
    /// Retransmissions of one message before the peer is considered dead. With the default delays of 1, 2, 4,
    /// 8, 8 and 8 s, that takes 31 s.
    pub max_retransmits: u32,
    /// How long a tunnel may take to come up.
    pub setup_timeout: Duration,
    /// How long a call may take from its request until it is established.
    pub connect_timeout: Duration,
    /// The local Framing Capabilities.
    pub framing: u32,
    /// The local Bearer Capabilities, which announce support for outgoing calls. Not sent if 0.
    pub bearer: u32,
    /// Tolerate unknown mandatory vendor AVPs, missing Framing Capabilities and an incomplete OCRQ. The RFC
    /// requires closing the tunnel or call in these cases.
    pub permissive: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            host_name: b"holdfast".to_vec(),
            vendor_name: b"Holdfast".to_vec(),
            firmware: 1,
            receive_window: 16,
            secret: None,
            challenge: None,
            tie_breaker: None,
            hello_interval: Duration::from_secs(60),
            first_retransmit: Duration::from_secs(1),
            retransmit_cap: Duration::from_secs(8),
            max_retransmits: 5,
            setup_timeout: Duration::from_secs(10),
            connect_timeout: Duration::from_secs(60),
            framing: framing::SYNCHRONOUS | framing::ASYNCHRONOUS,
            bearer: 0,
            permissive: false,
        }
    }
}

impl Settings {
    pub(super) fn timing(&self) -> RetransmitTiming {
        RetransmitTiming {
            first: self.first_retransmit,
            cap: self.retransmit_cap,
            max_retransmits: self.max_retransmits,
        }
    }

    pub(super) fn sccrq(&self, local: TunnelId) -> Sccrq {
        Sccrq {
            framing: self.framing,
            bearer: self.bearer(),
            tie_breaker: self.tie_breaker,
            firmware: (self.firmware != 0).then_some(self.firmware),
            host_name: self.host_name.clone(),
            vendor_name: self.vendor_name(),
            assigned_tunnel_id: local,
            receive_window: self.receive_window.max(1),
            challenge: self.challenge.map(|challenge| challenge.to_vec()),
        }
    }

    /// Builds the SCCRP, without the challenge response.
    pub(super) fn sccrp(&self, local: TunnelId) -> Sccrp {
        Sccrp {
            framing: self.framing,
            bearer: self.bearer(),
            firmware: (self.firmware != 0).then_some(self.firmware),
            host_name: self.host_name.clone(),
            vendor_name: self.vendor_name(),
            assigned_tunnel_id: local,
            receive_window: self.receive_window.max(1),
            response: None,
            challenge: self.challenge.map(|challenge| challenge.to_vec()),
        }
    }

    fn bearer(&self) -> Option<u32> {
        (self.bearer != 0).then_some(self.bearer)
    }

    fn vendor_name(&self) -> Option<Vec<u8>> {
        (!self.vendor_name.is_empty()).then(|| self.vendor_name.clone())
    }
}

/// The parameters from the peer's SCCRQ or SCCRP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The peer's tunnel ID. `None` until its SCCRP arrives.
    pub tunnel: Option<TunnelId>,
    /// The peer's Host Name, which may contain any octets.
    pub host_name: Vec<u8>,
    /// The peer's Vendor Name.
    pub vendor_name: Option<Vec<u8>>,
    /// The peer's Firmware Revision.
    pub firmware: Option<u16>,
    /// The peer's Framing Capabilities.
    pub framing: u32,
    /// The peer's Bearer Capabilities.
    pub bearer: Option<u32>,
    /// The peer's Receive Window Size, in messages.
    pub receive_window: u16,
}

impl Default for Peer {
    fn default() -> Self {
        Self {
            tunnel: None,
            host_name: Vec::new(),
            vendor_name: None,
            firmware: None,
            framing: 0,
            bearer: None,
            receive_window: DEFAULT_RECEIVE_WINDOW,
        }
    }
}

impl From<&Sccrq> for Peer {
    fn from(sccrq: &Sccrq) -> Self {
        Self {
            tunnel: Some(sccrq.assigned_tunnel_id),
            host_name: sccrq.host_name.clone(),
            vendor_name: sccrq.vendor_name.clone(),
            firmware: sccrq.firmware,
            framing: sccrq.framing,
            bearer: sccrq.bearer,
            receive_window: sccrq.receive_window,
        }
    }
}

impl From<&Sccrp> for Peer {
    fn from(sccrp: &Sccrp) -> Self {
        Self {
            tunnel: Some(sccrp.assigned_tunnel_id),
            host_name: sccrp.host_name.clone(),
            vendor_name: sccrp.vendor_name.clone(),
            firmware: sccrp.firmware,
            framing: sccrp.framing,
            bearer: sccrp.bearer,
            receive_window: sccrp.receive_window,
        }
    }
}
