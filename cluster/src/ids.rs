//! Rows carry bare numbers; these helpers give them their types.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::num::ParseIntError;
use std::str::FromStr;

use holdfast_protocol::{SessionId, SessionIds, TunnelId};
use serde::{Deserialize, Serialize};

use crate::commands::{
    Acknowledge, Assign, ChangeTunnel, CreateTunnel, Finalize, Move, PutSession, Raise, Reclaim,
    RemoveSession, RemoveTunnel, SessionChange, SessionKey, Take, Tick, session_change,
};
use crate::commands::{Command, command::Kind};
use crate::records::{Caller, PppRow, Prefix, SessionRow, SocketAddress, TunnelRow};

/// `None` for zero and for what does not fit in 16 bits.
pub(crate) fn tunnel_id(value: u32) -> Option<TunnelId> {
    TunnelId::new(u16::try_from(value).ok()?)
}

/// `None` for zero and for what does not fit in 16 bits.
pub(crate) fn session_id(value: u32) -> Option<SessionId> {
    SessionId::new(u16::try_from(value).ok()?)
}

/// Names a node of the cluster, as `[node] id` does. 0 stands for none: no owner yet, no leader known.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NodeId(u64);

/// Counts the owners that a group has had.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Epoch(u32);

/// Names one birth of a tunnel's actor. Its high half is the epoch of the tunnel's group, so the lives under an earlier owner are all lower.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Life(u64);

/// Which side has opened a tunnel or requested a call. It says nothing about which side is the LNS, or terminates PPP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Initiator {
    /// The other side.
    Peer,
    /// This cluster.
    Local,
}

impl NodeId {
    pub const NONE: Self = Self(0);

    /// As a record or the configuration has it.
    pub const fn new(value: u64) -> Self {
        Self(value)
    }

    /// For a record.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Several at once.
    pub fn each<C: FromIterator<Self>>(ids: impl IntoIterator<Item = u64>) -> C {
        ids.into_iter().map(Self).collect()
    }
}

impl Epoch {
    /// As a record has it.
    pub const fn new(value: u32) -> Self {
        Self(value)
    }

    /// For a record.
    pub const fn get(self) -> u32 {
        self.0
    }

    /// That of the next owner.
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl Life {
    /// As a record has it.
    pub const fn new(value: u64) -> Self {
        Self(value)
    }

    /// For a record.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// With which the tunnels of a group begin an epoch.
    pub const fn first_of(epoch: Epoch) -> Self {
        Self::within(epoch, 0)
    }

    /// The birth with this number in an epoch.
    pub const fn within(epoch: Epoch, number: u32) -> Self {
        Self((epoch.0 as u64) << 32 | number as u64)
    }

    /// The epoch in which it began.
    pub const fn epoch(self) -> Epoch {
        Epoch((self.0 >> 32) as u32)
    }

    /// The one after it.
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

/// Just the number: lists of nodes stand in log lines so.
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

/// In hexadecimal, so that the epoch can be read off.
impl fmt::Display for Life {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}

impl TunnelRow {
    /// Our id; rows in the table have one.
    pub fn id(&self) -> Option<TunnelId> {
        tunnel_id(self.tunnel_id)
    }

    /// Which side has sent the SCCRQ.
    pub fn initiator(&self) -> Initiator {
        match self.dialled {
            true => Initiator::Local,
            false => Initiator::Peer,
        }
    }
}

impl Caller {
    /// The session that is passed on.
    pub fn ids(&self) -> Option<SessionIds> {
        Some((tunnel_id(self.tunnel_id)?, session_id(self.session_id)?))
    }
}

impl SessionRow {
    /// Our id; rows in the table have one.
    pub fn id(&self) -> Option<SessionId> {
        session_id(self.session_id)
    }

    /// Whether a network protocol is open, so that user data may flow.
    pub fn is_open(&self) -> bool {
        self.ppp.as_ref().is_some_and(PppRow::is_open)
    }

    /// Whether nothing is negotiated for it here any more: it is open, or a call of ours.
    pub fn is_settled(&self) -> bool {
        self.is_open() || self.caller.is_some()
    }

    /// Of a call that we bring to another LNS: the session that is passed on.
    pub fn caller(&self) -> Option<SessionIds> {
        self.caller.as_ref()?.ids()
    }

    /// Gives back the room that decoding left: a table holds many rows for long.
    pub(crate) fn shrink(&mut self) {
        let Some(ppp) = &mut self.ppp else {
            return;
        };
        fit(&mut ppp.addresses);
        fit(&mut ppp.routes);
        fit(&mut ppp.classes);
        ppp.shrink_protocols();
    }

    /// The authenticated user; `None` where nobody authenticated.
    pub fn user(&self) -> Option<&[u8]> {
        self.ppp
            .as_ref()
            .map(|ppp| ppp.user.as_slice())
            .filter(|user| !user.is_empty())
    }
}

/// Unlike `shrink_to_fit`, this also helps with an allocator that keeps a block unless it shrinks by more than half.
pub(crate) fn fit<T>(items: &mut Vec<T>) {
    if items.capacity() > items.len() {
        let mut exact = Vec::with_capacity(items.len());
        exact.append(items);
        *items = exact;
    }
}

impl Prefix {
    /// A single address.
    pub fn host(address: IpAddr) -> Self {
        let (address, length) = match address {
            IpAddr::V4(v4) => (v4.octets().to_vec(), 32),
            IpAddr::V6(v6) => (v6.octets().to_vec(), 128),
        };
        Self { address, length }
    }

    /// The address part; `None` unless it has 4 or 16 octets.
    pub fn ip(&self) -> Option<IpAddr> {
        ip(&self.address)
    }
}

impl From<SocketAddr> for SocketAddress {
    fn from(address: SocketAddr) -> Self {
        Self {
            ip: Prefix::host(address.ip()).address,
            port: u32::from(address.port()),
        }
    }
}

impl SocketAddress {
    /// `None` unless it has 4 or 16 octets and a port of 16 bits.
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
    /// Names a session of a tunnel.
    pub fn new(tunnel: TunnelId, session: SessionId) -> Self {
        Self {
            tunnel_id: u32::from(tunnel.get()),
            session_id: u32::from(session.get()),
            any_user: false,
        }
    }
}

impl SessionChange {
    /// The session that it changes.
    pub fn id(&self) -> Option<SessionId> {
        match self.change.as_ref()? {
            session_change::Change::Put(put) => put.row.as_ref()?.id(),
            session_change::Change::Remove(remove) => session_id(remove.session_id),
        }
    }

    /// Whether it creates or replaces the session's row.
    pub fn is_put(&self) -> bool {
        matches!(self.change, Some(session_change::Change::Put(_)))
    }
}

impl From<PutSession> for SessionChange {
    fn from(put: PutSession) -> Self {
        Self {
            change: Some(session_change::Change::Put(put)),
        }
    }
}

impl From<RemoveSession> for SessionChange {
    fn from(remove: RemoveSession) -> Self {
        Self {
            change: Some(session_change::Change::Remove(remove)),
        }
    }
}

macro_rules! command_from {
    ($($name:ident),*) => {$(
        impl From<$name> for Command {
            fn from(command: $name) -> Self {
                Self { kind: Some(Kind::$name(command)) }
            }
        }
    )*};
}

command_from!(
    Take,
    CreateTunnel,
    ChangeTunnel,
    Reclaim,
    RemoveTunnel,
    Tick,
    Acknowledge,
    Assign,
    Move,
    Raise,
    Finalize
);
