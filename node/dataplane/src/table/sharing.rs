//! How several threads use one forwarding table.
//!
//! One table applies the updates, and the tables of the threads install its immutable [versions](TableVersion). State
//! that packets change cannot be shared that way. Each thread has its own, and follows the [`PrivateUpdate`]s.

use std::sync::Arc;

use holdfast_protocol::{Group, SessionIds, TunnelId};

use super::{Entries, ForwardingTable};
use crate::ethernet::{EthernetPseudowireEntry, EthernetPseudowireTable};
use crate::mppe::{Ciphers, KeyCheckpoint};

/// The tunnels, sessions and routes of a table at one moment. Versions share all pages that they have in common.
#[derive(Clone, Debug)]
pub struct TableVersion(Arc<Entries>);

/// What a thread must set up before it handles a packet. A need never ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ThreadNeeds {
    /// Queues for rate limits, in both directions.
    pub rate_queues: bool,
    /// Queues for packets that wait for an MPPE key.
    pub key_queues: bool,
    /// Sockets that report the IPsec mark of each datagram.
    pub ipsec_marks: bool,
}

impl TableVersion {
    pub fn of(table: &ForwardingTable) -> Self {
        Self(table.entries.clone())
    }

    /// Replaces the entries of `table`, which must not add sessions of its own afterwards.
    pub fn install(&self, table: &mut ForwardingTable) {
        table.entries = self.0.clone();
    }

    pub fn is_of(&self, table: &ForwardingTable) -> bool {
        Arc::ptr_eq(&self.0, &table.entries)
    }

    /// Whether a table or a clone of this value has the version too.
    pub fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    pub fn needs(&self) -> ThreadNeeds {
        self.0.needs
    }

    /// All sessions, each with whether its line is probed.
    pub fn sessions(&self) -> impl Iterator<Item = (SessionIds, bool)> {
        let both = self.0.sessions.values().zip(self.0.details.values());
        both.map(|(session, details)| (session.ids(), details.is_probed))
    }
}

/// A change of the state that a thread does not share.
#[derive(Clone, Debug)]
pub enum PrivateUpdate {
    /// Starts or stops the probing of the session at an index. The thread keeps that schedule outside its table.
    Probe(u32, SessionIds, bool),
    /// Stores or removes a session's MPPE keys.
    Cipher(SessionIds, Option<Box<KeyCheckpoint>>),
    /// See [`crate::TableUpdate::Anchor`].
    Anchor(Group, bool),
    /// Stores or removes an Ethernet pseudowire.
    Circuit(SessionIds, Option<Box<EthernetPseudowireEntry>>),
    /// See [`crate::TableUpdate::Attach`].
    Attach(SessionIds, bool),
}

impl PrivateUpdate {
    /// Returns the changes that the table's last update has caused.
    pub fn take_all(table: &mut ForwardingTable) -> Vec<Self> {
        std::mem::take(&mut table.private_updates)
    }

    /// The tunnel whose thread alone needs the change, or `None` if all threads need it.
    pub fn tunnel(&self) -> Option<TunnelId> {
        match self {
            Self::Probe(_, ids, _) | Self::Cipher(ids, _) => Some(ids.0),
            Self::Anchor(..) | Self::Circuit(..) | Self::Attach(..) => None,
        }
    }

    pub fn apply(self, table: &mut ForwardingTable) {
        let PrivateState { ciphers, circuits } = &mut table.private;
        match self {
            Self::Probe(..) => {}
            Self::Cipher(ids, keys) => ciphers.put(ids, keys.as_deref()),
            Self::Anchor(group, is_anchor) => ciphers.set_anchor(group, is_anchor),
            Self::Circuit(ids, Some(entry)) => circuits.put(ids, *entry),
            Self::Circuit(ids, None) => circuits.remove(ids),
            Self::Attach(ids, is_attached) => circuits.attach(ids, is_attached),
        }
    }
}

/// The part of a table that packets change.
#[derive(Debug, Default)]
pub struct PrivateState {
    pub(super) ciphers: Ciphers,
    pub(super) circuits: EthernetPseudowireTable,
}

impl PrivateState {
    /// A copy for a thread that has missed updates. It has no MPPE key that the thread may have used.
    pub fn of(table: &ForwardingTable, is_own: impl Fn(TunnelId) -> bool) -> Self {
        Self {
            ciphers: table.private.ciphers.without_used_keys(is_own),
            circuits: table.private.circuits.clone(),
        }
    }

    pub fn install(self, table: &mut ForwardingTable) {
        table.private = self;
    }
}
