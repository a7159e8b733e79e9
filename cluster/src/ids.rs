//! Typed IDs for nodes, epochs and tunnel generations, and typed accessors for the IDs and addresses in rows.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::num::ParseIntError;
use std::str::FromStr;

use holdfast_protocol::{SessionId, SessionIds, TunnelId};
use serde::{Deserialize, Serialize};

use crate::commands::{PutSession, RemoveSession, SessionChange, SessionKey, session_change};
use crate::limits::{COMMAND_OCTETS_MAX, ROW_OCTETS_MAX, SESSION_CHANGES_MAX};
use crate::records::{Caller, Prefix, SessionRow, SocketAddress, TunnelRow};

/// Converts a stored tunnel ID. Returns `None` if it is 0 or exceeds 16 bits.
pub(crate) fn tunnel_id(value: u32) -> Option<TunnelId> {
    TunnelId::new(u16::try_from(value).ok()?)
}

/// Converts a stored session ID. Returns `None` if it is 0 or exceeds 16 bits.
pub(crate) fn session_id(value: u32) -> Option<SessionId> {
    SessionId::new(u16::try_from(value).ok()?)
}

/// The ID of a node, as set by `[node] id`. 0 means no node, such as no owner or no known leader.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NodeId(u64);

/// A tunnel group's counter of ownership changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Epoch(u32);

/// The generation of a tunnel's actor, used as a fencing token. Each restart of the actor begins a new one.
/// The upper 32 bits are the epoch of the tunnel's group, so all generations under an earlier owner are
/// lower.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Generation(u64);

/// The side that opened a tunnel or requested a call. This is independent of which side is the LNS or
/// terminates PPP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Initiator {
    /// The other side.
    Peer,
    /// This cluster.
    Local,
}

impl NodeId {
    pub const NONE: Self = Self(0);

    /// Wraps a raw ID from a row or the configuration.
    pub const fn new(value: u64) -> Self {
        Self(value)
    }

    /// Returns the raw ID, as stored in rows.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Converts raw IDs into a collection of node IDs.
    pub fn each<C: FromIterator<Self>>(ids: impl IntoIterator<Item = u64>) -> C {
        ids.into_iter().map(Self).collect()
    }
}

impl Epoch {
    /// Wraps a raw epoch from a row.
    pub const fn new(value: u32) -> Self {
        Self(value)
    }

    /// Returns the raw epoch, as stored in rows.
    pub const fn get(self) -> u32 {
        self.0
    }

    /// Returns the epoch after the next change of owner.
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl Generation {
    /// Wraps a raw generation from a row.
    pub const fn new(value: u64) -> Self {
        Self(value)
    }

    /// Returns the raw generation, as stored in rows.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Returns the generation with which a group's tunnels start in `epoch`.
    pub const fn first_of(epoch: Epoch) -> Self {
        Self::within(epoch, 0)
    }

    /// Returns the generation with the given number within `epoch`.
    pub const fn within(epoch: Epoch, number: u32) -> Self {
        Self((epoch.0 as u64) << 32 | number as u64)
    }

    /// Returns the epoch in which this generation began.
    pub const fn epoch(self) -> Epoch {
        Epoch((self.0 >> 32) as u32)
    }

    /// Returns the next generation.
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl FromStr for NodeId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        text.parse().map(Self)
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Prints only the number, because log lines format lists of nodes with `Debug`.
impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Prints in hexadecimal, so that the epoch is visible in the upper digits.
impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}

impl TunnelRow {
    /// Returns the local tunnel ID. Never `None` for a row in the table.
    pub fn id(&self) -> Option<TunnelId> {
        tunnel_id(self.tunnel_id)
    }

    /// Returns the side that sent the SCCRQ.
    pub fn initiator(&self) -> Initiator {
        match self.dialled {
            true => Initiator::Local,
            false => Initiator::Peer,
        }
    }
}

impl Caller {
    /// Returns the tunnel and session ID of the switched session's inbound leg.
    pub fn ids(&self) -> Option<SessionIds> {
        Some((tunnel_id(self.tunnel_id)?, session_id(self.session_id)?))
    }
}

impl SessionRow {
    /// Returns the local session ID. Never `None` for a row in the table.
    pub fn id(&self) -> Option<SessionId> {
        session_id(self.session_id)
    }

    /// For the outbound leg of a switched session, returns the IDs of the inbound leg.
    pub fn caller(&self) -> Option<SessionIds> {
        self.caller.as_ref()?.ids()
    }
}

impl Prefix {
    /// Creates a host prefix (/32 or /128).
    pub fn host(address: IpAddr) -> Self {
        let (address, length) = match address {
            IpAddr::V4(v4) => (v4.octets().to_vec(), 32),
            IpAddr::V6(v6) => (v6.octets().to_vec(), 128),
        };
        Self { address, length }
    }

    /// Returns the address part, or `None` unless it has 4 or 16 bytes.
    pub fn ip(&self) -> Option<IpAddr> {
        ip(&self.address)
    }
}

impl From<SocketAddr> for SocketAddress {
    fn from(address: SocketAddr) -> Self {
        Self { ip: Prefix::host(address.ip()).address, port: u32::from(address.port()) }
    }
}

impl SocketAddress {
    /// Converts to a `SocketAddr`. Returns `None` unless the address has 4 or 16 bytes and the port fits in
    /// 16 bits.
    pub fn to_std(&self) -> Option<SocketAddr> {
        Some(SocketAddr::new(ip(&self.ip)?, u16::try_from(self.port).ok()?))
    }
}

fn ip(octets: &[u8]) -> Option<IpAddr> {
    if let Ok(v4) = <[u8; 4]>::try_from(octets) {
        return Some(IpAddr::from(v4));
    }
    <[u8; 16]>::try_from(octets).ok().map(IpAddr::from)
}

impl SessionKey {
    /// Creates the key of a session.
    pub fn new(tunnel: TunnelId, session: SessionId) -> Self {
        Self { tunnel_id: u32::from(tunnel.get()), session_id: u32::from(session.get()), any_user: false }
    }
}

impl SessionChange {
    /// How many of these changes fit into one command. Half of its size is left for the tunnel's own part.
    pub fn count_fitting<'a>(changes: impl ExactSizeIterator<Item = &'a Self>) -> usize {
        const OCTETS_MAX: usize = COMMAND_OCTETS_MAX / 2;
        const ALWAYS_FIT: usize = OCTETS_MAX / ROW_OCTETS_MAX;
        if changes.len() <= ALWAYS_FIT {
            return changes.len();
        }
        let mut octets = 0;
        let fits = |change: &&Self| {
            octets += prost::Message::encoded_len(*change);
            octets <= OCTETS_MAX
        };
        changes.take(SESSION_CHANGES_MAX).take_while(fits).count().max(1)
    }

    /// The session that this change replaces.
    pub fn replaced(&self) -> Option<&SessionKey> {
        match self.change.as_ref()? {
            session_change::Change::Put(put) => put.replaces.as_ref(),
            session_change::Change::Remove(_) => None,
        }
    }

    /// Returns the ID of the changed session.
    pub fn id(&self) -> Option<SessionId> {
        match self.change.as_ref()? {
            session_change::Change::Put(put) => put.row.as_ref()?.id(),
            session_change::Change::Remove(remove) => session_id(remove.session_id),
        }
    }

    /// Returns whether the change creates or replaces the session's row.
    pub fn is_put(&self) -> bool {
        matches!(self.change, Some(session_change::Change::Put(_)))
    }
}

impl PutSession {
    /// Stores a row that replaces no other session.
    pub fn of(row: impl Into<crate::SharedRow>) -> Self {
        Self { row: Some(row.into()), replaces: None }
    }
}

impl From<PutSession> for SessionChange {
    fn from(put: PutSession) -> Self {
        Self { change: Some(session_change::Change::Put(put)) }
    }
}

impl From<RemoveSession> for SessionChange {
    fn from(remove: RemoveSession) -> Self {
        Self { change: Some(session_change::Change::Remove(remove)) }
    }
}
