//! The Ethernet pseudowires in one shard's forwarding table, and the rules for their frames.

use std::collections::hash_map::{Entry, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use holdfast_protocol::{SessionIds, v3};

use super::frame::{self, ADDRESSES, HEADER, PADDED, TAG, Tag};
use super::{CircuitEntry, Vlan};
use crate::routes::AssignedMap;
use crate::{DropReason, header};

/// The slots of a trunk: one for each VLAN ID, and slot 0 for the whole port.
const SLOTS: usize = 4_096;

/// A request for sequence numbers that has not been granted is repeated after this long.
const ASK_AGAIN: Duration = Duration::from_millis(200);

type Slots = Box<[Option<SessionIds>]>;

/// How the data messages of a static pseudowire are recognised. Its Session ID is the operator's choice, and so names no tunnel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StaticKey {
    /// By the peer and the Session ID (V-48).
    Id(SocketAddr, u32),
    /// By the addresses of the peer and of this side (RFC 8159).
    Keyed(IpAddr, IpAddr),
}

/// One pseudowire.
#[derive(Debug)]
pub struct Circuit {
    /// Its settings.
    pub entry: CircuitEntry,
    /// If this node may use the trunk for it: the value of [`Circuits::attached`] from then on.
    attached: Option<u64>,
    /// The second in which broadcasts are counted, and their counts to and from the trunk.
    broadcasts: (u64, [u32; 2]),
    asked: Duration,
}

/// See the module.
#[derive(Debug, Default)]
pub struct Circuits {
    by_session: AssignedMap<u32, Circuit>,
    /// A key has several sessions only until the spare ones are closed.
    fixed: HashMap<StaticKey, Vec<SessionIds>>,
    /// The attached pseudowires of each trunk. A node has few trunks.
    trunks: Vec<(Arc<str>, Slots)>,
    attached: u64,
}

impl Circuit {
    /// One that is not attached.
    pub fn new(entry: CircuitEntry) -> Self {
        Self {
            entry,
            attached: None,
            broadcasts: Default::default(),
            asked: Duration::ZERO,
        }
    }

    /// Whether this node may use the trunk for it, as long as it has a lease.
    pub fn is_attached(&self) -> bool {
        self.attached.is_some()
    }

    /// Whether it was attached when [`Circuits::attached`] had this value.
    pub fn was_attached(&self, attached: u64) -> bool {
        self.attached.is_some_and(|since| since <= attached)
    }

    /// Writes a frame from the peer to `out` as it must appear on the trunk, and returns its length. The frame cannot choose
    /// its VLAN (V-44).
    ///
    /// # Errors
    /// The reason to drop it.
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
        // The switch may remove the tag, and the frame must still be long enough then.
        let padded = length.max(PADDED + tag.map_or(0, |_| TAG));
        out[length..padded].fill(0);
        Ok(padded)
    }

    /// Judges a frame from the trunk, which had the outer tag `tag`. Returns the tag with which it goes to the peer.
    ///
    /// # Errors
    /// The reason to drop it.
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
        let is_due = now >= self.asked + ASK_AGAIN;
        if is_due {
            self.asked = now;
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

impl Circuits {
    /// The pseudowire of a session, if it carries Ethernet.
    #[inline]
    pub fn get(&self, ids: SessionIds) -> Option<&Circuit> {
        self.by_session.get(&v3::session_id(ids))
    }

    /// As [`Self::get`].
    pub fn get_mut(&mut self, ids: SessionIds) -> Option<&mut Circuit> {
        self.by_session.get_mut(&v3::session_id(ids))
    }

    /// How often a pseudowire has been attached.
    pub fn attached(&self) -> u64 {
        self.attached
    }

    /// The attached pseudowire that takes a frame with this outer tag.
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
    pub fn find_static(&self, from: SocketAddr, to: IpAddr, datagram: &[u8]) -> Option<SessionIds> {
        let transport = header::transport(&from);
        let id = transport.session_id(datagram)?;
        // The flow label and the scope are no part of a peer's identity.
        let by_id = self
            .fixed
            .get(&StaticKey::Id(SocketAddr::new(from.ip(), from.port()), id));
        let keyed = || {
            self.fixed
                .get(&StaticKey::Keyed(from.ip(), to))
                .filter(|_| transport == v3::Transport::Ip)
        };
        by_id.or_else(keyed)?.last().copied()
    }

    pub(crate) fn put(&mut self, ids: SessionIds, entry: CircuitEntry) {
        let key = entry.fixed;
        match self.get_mut(ids) {
            Some(known) => {
                let before = std::mem::replace(&mut known.entry, entry).fixed;
                self.forget_key(ids, before);
            }
            None => _ = self.by_session.insert(v3::session_id(ids), Circuit::new(entry)),
        }
        if let Some(key) = key {
            self.fixed.entry(key).or_default().push(ids);
        }
    }

    /// A session keeps its attachment for as long as it exists.
    pub(crate) fn attach(&mut self, ids: SessionIds, is_attached: bool) {
        let Some(circuit) = self.by_session.get_mut(&v3::session_id(ids)) else {
            return;
        };
        self.attached += u64::from(is_attached);
        circuit.attached = is_attached.then_some(self.attached);
        let attachment = &circuit.entry.attachment;
        let known = self.trunks.iter().position(|(name, _)| *name == attachment.trunk);
        let at = known.unwrap_or_else(|| {
            self.trunks
                .push((attachment.trunk.clone(), vec![None; SLOTS].into()));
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
        self.forget_key(ids, removed.and_then(|circuit| circuit.entry.fixed));
    }

    fn forget_key(&mut self, ids: SessionIds, key: Option<StaticKey>) {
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
