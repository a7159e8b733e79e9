//! The Ethernet pseudowires in one packet thread's forwarding table, and the rules for their frames.
//!
//! A pseudowire ends on a local Ethernet interface, its trunk. It is "attached" on the one node that may use
//! the trunk for it.

use std::collections::hash_map::{Entry, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use holdfast_protocol::{SessionIds, v3};

use super::frame::{self, ADDRESSES, HEADER, MIN_FRAME_LEN, TAG, Tag};
use super::{EthernetPseudowireEntry, Vlan};
use crate::routes::TrustedKeyMap;
use crate::{DropReason, header};

/// Number of slots per trunk: one for each VLAN ID, and slot 0 for the whole port.
const SLOTS: usize = 4_096;

/// Interval at which an unanswered request for sequence numbers is repeated.
const SEQUENCE_REQUEST_RETRY_INTERVAL: Duration = Duration::from_millis(200);

type SessionsByVlan = Box<[Option<SessionIds>]>;

/// The lookup key for data messages of a static pseudowire. The operator chooses its Session ID, so the ID
/// does not encode a tunnel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StaticPseudowireKey {
    /// The peer's address and the Session ID (V-48).
    Id(SocketAddr, u32),
    /// The peer's address and the local address (RFC 8159).
    Keyed(IpAddr, IpAddr),
}

/// The forwarding state of one Ethernet pseudowire.
#[derive(Clone, Debug)]
pub struct EthernetPseudowire {
    /// The pseudowire's settings.
    pub entry: EthernetPseudowireEntry,
    /// The value of [`EthernetPseudowireTable::attached`] when the pseudowire was attached, or `None` if this
    /// node may not use the trunk for it.
    attached: Option<u64>,
    /// The current one-second window, and the number of broadcasts to and from the trunk in that window.
    broadcasts: (u64, [u32; 2]),
    requested_at: Duration,
}

/// All Ethernet pseudowires of a shard, indexed by session, by static key and by VLAN.
#[derive(Clone, Debug, Default)]
pub struct EthernetPseudowireTable {
    by_session: TrustedKeyMap<u32, EthernetPseudowire>,
    /// Static pseudowires by key. A key has several sessions only until the duplicates are closed.
    fixed: HashMap<StaticPseudowireKey, Vec<SessionIds>>,
    /// The attached pseudowires of each trunk. A node has few trunks.
    trunks: Vec<(Arc<str>, SessionsByVlan)>,
    attached: u64,
}

impl EthernetPseudowire {
    /// Creates a pseudowire that is not attached yet.
    pub fn new(entry: EthernetPseudowireEntry) -> Self {
        Self { entry, attached: None, broadcasts: Default::default(), requested_at: Duration::ZERO }
    }

    /// Returns whether this node may use the trunk for the pseudowire, provided that it holds a lease (the
    /// cluster leader's time-limited permission to send).
    pub fn is_attached(&self) -> bool {
        self.attached.is_some()
    }

    /// Returns whether the pseudowire was already attached when [`EthernetPseudowireTable::attached`]
    /// returned `attached`.
    pub fn was_attached(&self, attached: u64) -> bool {
        self.attached.is_some_and(|since| since <= attached)
    }

    /// Writes a frame from the peer to `out` as it must appear on the trunk, and returns its length. Tags in
    /// the frame cannot select another VLAN (V-44).
    ///
    /// # Errors
    /// The reason to drop the frame.
    pub fn to_trunk(&mut self, now: Duration, frame: &[u8], out: &mut [u8]) -> Result<usize, DropReason> {
        self.admit(now, frame, 0)?;
        let (tag, rest) = match self.entry.attachment.vlan {
            None => (None, ADDRESSES),
            Some(vlan) if self.entry.carries_tag => {
                let theirs = Tag::first(frame).ok_or(DropReason::MalformedFrame)?;
                (Some(Tag::of(vlan, Some(theirs))), ADDRESSES + TAG)
            }
            Some(vlan) => (Some(Tag::of(vlan, None)), ADDRESSES),
        };
        let length = frame::retag(frame, rest..frame.len(), tag, out).ok_or(DropReason::TooBig)?;
        // The frame must still have the minimum size if the switch removes the tag.
        let padded = length.max(MIN_FRAME_LEN + tag.map_or(0, |_| TAG));
        out[length..padded].fill(0);
        Ok(padded)
    }

    /// Checks a frame that arrived on the trunk with the outer tag `tag`. Returns the tag to send to the
    /// peer, if any.
    ///
    /// # Errors
    /// The reason to drop the frame.
    pub fn to_peer(
        &mut self,
        now: Duration,
        frame: &[u8],
        tag: Option<Tag>,
    ) -> Result<Option<Tag>, DropReason> {
        self.admit(now, frame, 1)?;
        self.entry.stations.forget(frame::source(frame));
        Ok(tag.filter(|_| self.entry.carries_tag || self.entry.attachment.vlan.is_none()))
    }

    /// Whether it is time to repeat the request for sequence numbers, which may have been lost.
    pub fn asks_again(&mut self, now: Duration) -> bool {
        let is_due = now >= self.requested_at + SEQUENCE_REQUEST_RETRY_INTERVAL;
        if is_due {
            self.requested_at = now;
        }
        is_due
    }

    fn admit(&mut self, now: Duration, frame: &[u8], direction: usize) -> Result<(), DropReason> {
        if frame.len() < HEADER
            || matches!(frame::source(frame), source if frame::is_group(&source) || source == [0; 6])
        {
            return Err(DropReason::MalformedFrame);
        }
        if !frame::is_group(frame) {
            return Ok(());
        }
        if frame::is_link_control(frame) && !self.entry.link_control {
            return Err(DropReason::LinkControl);
        }
        if self.broadcasts.0 != now.as_secs() {
            self.broadcasts = (now.as_secs(), [0; 2]);
        }
        let count = &mut self.broadcasts.1[direction];
        if *count >= self.entry.broadcast_rate {
            return Err(DropReason::BroadcastRate);
        }
        *count += 1;
        Ok(())
    }
}

impl EthernetPseudowireTable {
    /// The pseudowire of a session, if it carries Ethernet.
    #[inline]
    pub fn get(&self, ids: SessionIds) -> Option<&EthernetPseudowire> {
        self.by_session.get(&v3::session_id(ids))
    }

    /// Mutable variant of [`Self::get`].
    pub fn get_mut(&mut self, ids: SessionIds) -> Option<&mut EthernetPseudowire> {
        self.by_session.get_mut(&v3::session_id(ids))
    }

    /// Returns a counter that increases each time a pseudowire is attached.
    pub fn attached(&self) -> u64 {
        self.attached
    }

    /// Returns the attached pseudowire that receives frames with this outer tag.
    pub fn on_trunk(&self, trunk: &str, tag: Option<Tag>) -> Option<SessionIds> {
        let (_, slots) = self.trunks.iter().find(|(name, _)| **name == *trunk)?;
        slots[0].or(slots[slot(tag.and_then(Tag::vlan))])
    }

    /// Whether there is a static pseudowire.
    #[inline]
    pub fn has_static(&self) -> bool {
        !self.fixed.is_empty()
    }

    /// The static pseudowire that a datagram belongs to.
    pub(crate) fn find_static(&self, from: SocketAddr, to: IpAddr, datagram: &[u8]) -> Option<SessionIds> {
        let transport = header::transport(&from);
        let id = transport.session_id(datagram)?;
        // The IPv6 flow label and scope ID are not part of the peer's identity.
        let by_id = self.fixed.get(&StaticPseudowireKey::Id(SocketAddr::new(from.ip(), from.port()), id));
        let keyed = || {
            self.fixed
                .get(&StaticPseudowireKey::Keyed(from.ip(), to))
                .filter(|_| transport == v3::Transport::Ip)
        };
        by_id.or_else(keyed)?.last().copied()
    }

    pub(crate) fn put(&mut self, ids: SessionIds, entry: EthernetPseudowireEntry) {
        let key = entry.fixed;
        match self.get_mut(ids) {
            Some(known) => {
                let before = std::mem::replace(&mut known.entry, entry).fixed;
                self.remove_static_key(ids, before);
            }
            None => _ = self.by_session.insert(v3::session_id(ids), EthernetPseudowire::new(entry)),
        }
        if let Some(key) = key {
            self.fixed.entry(key).or_default().push(ids);
        }
    }

    /// Attaches a pseudowire to its trunk, or detaches it. A session's trunk and VLAN never change.
    pub(crate) fn attach(&mut self, ids: SessionIds, is_attached: bool) {
        let Some(circuit) = self.by_session.get_mut(&v3::session_id(ids)) else {
            return;
        };
        self.attached += u64::from(is_attached);
        circuit.attached = is_attached.then_some(self.attached);
        let attachment = &circuit.entry.attachment;
        let known = self.trunks.iter().position(|(name, _)| *name == attachment.trunk);
        let at = known.unwrap_or_else(|| {
            self.trunks.push((attachment.trunk.clone(), vec![None; SLOTS].into()));
            self.trunks.len() - 1
        });
        let slot = &mut self.trunks[at].1[slot(attachment.vlan)];
        if is_attached || *slot == Some(ids) {
            *slot = is_attached.then_some(ids);
        }
    }

    pub(crate) fn remove(&mut self, ids: SessionIds) {
        self.attach(ids, false);
        let removed = self.by_session.remove(&v3::session_id(ids));
        self.remove_static_key(ids, removed.and_then(|circuit| circuit.entry.fixed));
    }

    fn remove_static_key(&mut self, ids: SessionIds, key: Option<StaticPseudowireKey>) {
        if let Some(Entry::Occupied(mut sessions)) = key.map(|key| self.fixed.entry(key)) {
            sessions.get_mut().retain(|known| *known != ids);
            if sessions.get().is_empty() {
                sessions.remove();
            }
        }
    }
}

fn slot(vlan: Option<Vlan>) -> usize {
    vlan.map_or(0, Vlan::get).into()
}
