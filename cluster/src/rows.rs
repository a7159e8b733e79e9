//! What the fields of a row mean together, and which values are valid.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use holdfast_protocol::v3::{Algorithm, Cookie};
use prost::Message;

use crate::migrate;
use crate::records::{
    Grant, IpsecMode, LineMarks, MppeKeys, MultiLine, NcpRow, Original, PppRow, Prefix, Reason, Service,
    SessionRow, TunnelRow, UnansweredCalls, Unverified, Why, Withheld, WithheldCause,
};

const VLAN_MAX: u32 = 4094;
const LINE_TYPE_MAX: u32 = 3;
const MPPE_KEYS_BYTES: usize = 40;

/// Stored state that this release cannot decode. A node must not serve such a row, but can list, bill and remove it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Undecodable {
    /// The named value is invalid.
    #[error("{0}")]
    Field(&'static str),
    /// The row comes from table version 17, where it had an unknown or invalid entry with this tag.
    #[error("mandatory extension {0}")]
    Extension(u32),
}

pub(crate) fn require(is_valid: bool, what: &'static str) -> Result<(), Undecodable> {
    is_valid.ok_or(Undecodable::Field(what))
}

impl TunnelRow {
    /// The IPsec mode in which the tunnel was opened, or `None` for clear text.
    pub fn ipsec_mode(&self) -> Option<IpsecMode> {
        self.ipsec.map(|_| self.ipsec())
    }

    /// Whether the tunnel uses L2TPv3, or has offered it and has no answer yet.
    pub fn is_v3(&self) -> bool {
        self.v3.is_some()
    }

    /// The destination of messages to the peer.
    pub fn peer_address(&self) -> Option<SocketAddr> {
        let mut peer = self.peer.as_ref()?.to_std()?;
        if self.dialled && self.reply_port != 0 {
            peer.set_port(self.reply_port as u16);
        }
        Some(peer)
    }

    /// Fails if the row must not be served.
    pub fn check_encoding(&self) -> Result<(), Undecodable> {
        migrate::check_tunnel(self)?;
        let is_digest = |kind| u8::try_from(kind).ok().and_then(Algorithm::from_wire).is_some();
        require(self.v3.as_ref().and_then(|v3| v3.digest).is_none_or(is_digest), "L2TPv3 control state")?;
        require(self.ipsec.is_none_or(IpsecMode::is_valid), "IPsec mode")
    }
}

impl SessionRow {
    /// Whether user data may flow.
    pub fn is_open(&self) -> bool {
        self.ppp.as_ref().is_some_and(PppRow::is_open)
    }

    /// Returns whether no PPP negotiation is pending locally: the session is open, or is the outbound leg of
    /// a switched session.
    pub fn is_settled(&self) -> bool {
        self.is_open() || self.caller.is_some()
    }

    /// Returns the authenticated user name, or `None` if there was no authentication.
    pub fn user(&self) -> Option<&[u8]> {
        self.ppp.as_ref().map(|ppp| ppp.user.as_slice()).filter(|user| !user.is_empty())
    }

    /// Whether the session is one of a customer's lines, or still has the marks of one.
    pub fn is_line(&self) -> bool {
        self.grant.multi_line.is_some() || self.marks != LineMarks::default()
    }

    /// Whether the session carries Ethernet frames instead of PPP.
    pub fn is_ethernet(&self) -> bool {
        self.ethernet.is_some()
    }

    /// The value of one access line AVP.
    pub fn line_attribute(&self, number: u32) -> Option<&[u8]> {
        self.line.iter().find(|entry| entry.number == number).map(|entry| entry.value.as_slice())
    }

    /// Marks every protocol as not open, and keeps what was negotiated. With an Acct-Terminate-Cause, the session is
    /// also marked as ending.
    pub fn close(&mut self, ending_cause: Option<u32>) {
        let Some(ppp) = &mut self.ppp else { return };
        [&mut ppp.ipcp, &mut ppp.ipv6cp].into_iter().flatten().for_each(|ncp| ncp.open = false);
        (ppp.passes_frames, ppp.ending_cause) = (false, ending_cause.or(ppp.ending_cause));
    }

    /// Fails if the row must not be served.
    pub fn check_encoding(&self) -> Result<(), Undecodable> {
        migrate::check_session(self)?;
        let is_cookie = |bytes: &[u8]| Cookie::new(bytes).is_some();
        let mut formats = self.pseudowire.iter().flat_map(|wire| [&wire.send, &wire.receive]).flatten();
        require(formats.all(|format| is_cookie(&format.cookie)), "L2TPv3 session state")?;
        let mut circuits = self.ethernet.iter();
        require(
            circuits.all(|it| it.vlan <= VLAN_MAX && is_cookie(&it.previous_cookie)),
            "Ethernet pseudowire",
        )?;
        let mut rates = self.grant.line_up.iter().chain(&self.grant.line_down);
        require(rates.all(|rate| rate.line_type <= LINE_TYPE_MAX), "line rates")?;
        // Only L2TPv3 has session IDs of 32 bits.
        require(
            u16::try_from(self.peer_session_id).is_ok() || self.pseudowire.is_some(),
            "peer's session ID",
        )?;
        let Some(ppp) = &self.ppp else { return Ok(()) };
        let mut keys = ppp.mppe.iter().flat_map(|keys| [&keys.send, &keys.receive]);
        require(keys.all(|key| key.len() == MPPE_KEYS_BYTES), "MPPE keys")?;
        let has_size = |ncp: &Option<Box<NcpRow>>, bytes| {
            ncp.iter().all(|ncp| ncp.local.len() == bytes && ncp.peer.len() == bytes)
        };
        require(has_size(&ppp.ipcp, 4) && has_size(&ppp.ipv6cp, 8), "network protocols")
    }

    /// Forgets the old encoding of a row that has changed since. An undecodable row keeps it, and stays unserved.
    pub(crate) fn drop_original(&mut self) -> Result<(), Undecodable> {
        migrate::check_session(self).map(|()| self.original = None)
    }

    /// Prepares a new row to be shared with the table.
    pub fn into_shared(mut self) -> Arc<Self> {
        self.shrink();
        Arc::new(self)
    }

    /// Frees spare capacity, because the table holds many long-lived rows.
    pub(crate) fn shrink(&mut self) {
        reallocate_exact(&mut self.grant.addresses);
        reallocate_exact(&mut self.grant.routes);
        reallocate_exact(&mut self.grant.classes);
        reallocate_exact(&mut self.grant.sources);
        if let Some(ipcp) = self.ppp.as_mut().and_then(|ppp| ppp.ipcp.as_mut()) {
            reallocate_exact(&mut ipcp.dns);
        }
    }
}

/// Unlike `shrink_to_fit`, this also works with an allocator that keeps a block unless it shrinks by more than half.
fn reallocate_exact<T>(items: &mut Vec<T>) {
    if items.capacity() > items.len() {
        let mut exact = Vec::with_capacity(items.len());
        exact.append(items);
        *items = exact;
    }
}

impl PppRow {
    /// IPCP and IPV6CP, as far as the link has them, open or not.
    pub fn network_protocols(&self) -> impl Iterator<Item = &NcpRow> {
        [&self.ipcp, &self.ipv6cp].into_iter().flatten().map(Box::as_ref)
    }

    /// Counts the open network protocols. A switched session or an Ethernet pseudowire counts as 1 while it is up.
    pub fn open_protocols(&self) -> usize {
        self.network_protocols().filter(|ncp| ncp.open).count() + usize::from(self.passes_frames)
    }

    /// Whether user data may flow.
    pub fn is_open(&self) -> bool {
        self.passes_frames || self.network_protocols().any(|ncp| ncp.open)
    }

    /// Returns how long the session has been open. Pass the current [`crate::Table::elapsed_ms`].
    pub fn lasted(&self, elapsed_ms: u64) -> Duration {
        Duration::from_millis(elapsed_ms.saturating_sub(self.opened.unwrap_or_default().elapsed_ms))
    }
}

// prost does not derive this for a message with a list of messages.
impl Eq for Grant {}
impl Eq for MultiLine {}

impl Grant {
    /// A grant that only names a policy.
    pub fn of_policy(policy: String) -> Self {
        Self { service: Service { policy, ..Service::default() }, ..Self::default() }
    }

    /// The subscriber's own IPv4 address.
    pub fn ipv4_address(&self) -> Option<Ipv4Addr> {
        self.addresses.iter().find_map(|prefix| match prefix.ip()? {
            IpAddr::V4(address) if prefix.length == 32 => Some(address),
            IpAddr::V4(_) | IpAddr::V6(_) => None,
        })
    }

    /// The IPv6 values of the login that the session does not have.
    pub fn withheld(&self) -> &[Withheld] {
        self.ipv6.as_ref().map_or(&[], |ipv6| &ipv6.withheld)
    }

    /// Takes over the values that are set in `partial`.
    pub fn change(&mut self, partial: &Self) {
        self.merge(partial.encode_to_vec().as_slice()).expect("a message decodes its own encoding");
        // Equal settings must compare as equal, also in a table that cannot tell 0 from none.
        for seconds in [&mut self.session_timeout_s, &mut self.idle_timeout_s, &mut self.interim_interval_s] {
            seconds.take_if(|seconds| *seconds == 0);
        }
    }
}

impl WithheldCause {
    /// The name in JSON.
    pub const fn key(self) -> &'static str {
        match self {
            Self::Invalid => "invalid",
            Self::Limit => "limit",
            Self::UnknownPool => "unknown_pool",
            Self::PoolExhausted => "pool_exhausted",
            Self::InUse => "in_use",
            Self::Mtu => "mtu",
            Self::NoIpv4 => "no_ipv4",
        }
    }
}

impl MultiLine {
    /// Whether both lines belong to the same customer, and may hold this address or prefix at the same time.
    pub fn may_share(&self, other: &Self, network: &Prefix) -> bool {
        (&self.group, self.is_named) == (&other.group, other.is_named)
            && self.shared.contains(network)
            && other.shared.contains(network)
    }
}

impl UnansweredCalls {
    /// It leaves room for the rest of the tunnel's row, and holds 11,500 IDs of L2TPv2, or at least 3,000 of L2TPv3.
    const BYTES_MAX: usize = 12 * 1024;

    /// Creates the list with as many of the peer's session IDs as fit.
    pub fn new(mut ids: Vec<u32>) -> Self {
        ids.sort();
        let (mut last, mut bytes) = (0, 0);
        let steps = ids.into_iter().map(|id| id - std::mem::replace(&mut last, id)).take_while(|step| {
            bytes += prost::length_delimiter_len(*step as usize);
            bytes <= Self::BYTES_MAX
        });
        Self { steps: steps.collect() }
    }

    /// The peer's session IDs.
    pub fn ids(&self) -> impl Iterator<Item = u32> {
        self.steps.iter().scan(0_u32, |id, step| {
            *id = id.checked_add(*step)?;
            Some(*id)
        })
    }
}

impl Unverified {
    /// Creates the mark for a login that has failed for this reason.
    pub fn new(reason: &Reason) -> Self {
        Self { why: reason.why, detail: reason.detail.clone() }
    }

    /// Whether RADIUS was down. Otherwise the login was rejected.
    pub fn is_outage(&self) -> bool {
        self.why() == Why::RadiusSilent
    }

    /// `outage` or `rejected`.
    pub fn kind(&self) -> &'static str {
        if self.is_outage() { "outage" } else { "rejected" }
    }
}

/// No log line or panic message with a row may show its keys.
macro_rules! hide_in_debug {
    ($($name:ty),*) => {$(
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_struct(stringify!($name)).finish_non_exhaustive()
            }
        }
    )*};
}

hide_in_debug!(MppeKeys, Original, migrate::v17::NcpRow);
