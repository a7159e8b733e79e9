//! Takes a point-in-time image of the table, and encodes it as a snapshot while the table keeps changing.
//!
//! Taking an image copies only references to rows. Any thread can encode the image, in chunks (parts) of
//! bounded size. The concatenated chunks form one encoded `TableSnapshot`.

use std::borrow::Borrow;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use holdfast_protocol::{SessionId, TunnelId};
use prost::Message;

use super::accounting_outbox::PendingRecord;
use super::address_index::ReleasedRange;
use super::{Ownership, Session, Table, Tunnel};
use crate::failure_timeout_and_lease::Timers;
use crate::limits::SNAPSHOT_VERSION;
use crate::migrate::Rules;
use crate::records::{RestingId, SessionRow, TunnelRow};
use crate::snapshot;

/// A chunk is complete once it holds this many bytes of rows.
const PART_BYTES: usize = 256 * 1024;

/// The snapshot version without a cluster generation, which older binaries can read.
const SNAPSHOT_VERSION_PLAIN: u32 = 1;

/// A point-in-time copy of the table, which shares its rows.
#[derive(Clone, Debug)]
pub struct TableImage {
    head: snapshot::TableSnapshot,
    tunnels: BTreeMap<TunnelId, Arc<Tunnel>>,
    releases: Vec<Arc<ReleasedRange>>,
    outbox: Vec<Arc<PendingRecord>>,
}

impl Table {
    /// Takes an image of the current table.
    pub fn image(&self) -> TableImage {
        let head = snapshot::TableSnapshot {
            version: match self.recovery_id {
                0 => SNAPSHOT_VERSION_PLAIN,
                _ => SNAPSHOT_VERSION,
            },
            applied: self.applied,
            now_ms: self.now_ms,
            unix_s: self.unix_s,
            missed_ms: self.missed_ms,
            table_version: self.version,
            recovery_id: self.recovery_id,
            timers: (self.timers != Timers::default()).then(|| self.timers.to_row()),
            shared_networks: super::shared_networks::encode(self.shared_networks.iter().copied()),
            maintenance: self.maintenance.iter().map(|node| node.get()).collect(),
            call_ends: self.call_ends,
            blackholes: self.blackhole_rows(),
            intercepts: self.intercepts.values().cloned().collect(),
            next_accounting: self.outbox.next,
            accounting_dropped: self.outbox.dropped,
            groups: (0..).zip(&self.groups).map(|(number, group)| group_record(number, group)).collect(),
            incarnations: self
                .incarnations
                .iter()
                .map(|(&node, &incarnation)| snapshot::Incarnation { node: node.get(), incarnation })
                .collect(),
            resting_tunnels: self
                .hold_down
                .iter()
                .map(|(id, since)| hold_down_record(id.get(), *since))
                .collect(),
            ..snapshot::TableSnapshot::default()
        };
        TableImage {
            head,
            tunnels: self.tunnels.clone(),
            releases: clone_all(&self.addresses.releases_by_address()),
            outbox: clone_all(&Vec::from_iter(self.outbox())),
        }
    }
}

impl TableImage {
    /// Returns the last log index that the image includes.
    pub fn applied(&self) -> u64 {
        self.head.applied
    }

    /// Encodes the image and calls `emit` for each chunk in order. Stops at the first error.
    pub fn encode<E>(&self, mut emit: impl FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
        ImageParts::new(self).try_for_each(|part| emit(&part))
    }

    /// Encodes the tunnels that follow `after`, until a chunk is full. Returns the last encoded tunnel.
    fn encode_tunnels(&self, after: Option<TunnelId>, parts: &mut VecDeque<Vec<u8>>) -> Option<TunnelId> {
        let behind = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let mut part = SnapshotChunkBuilder::new(self, parts);
        let mut last = None;
        for (id, tunnel) in self.tunnels.range(behind) {
            part.tunnel(tunnel);
            last = Some(*id);
            if !part.parts.is_empty() {
                break;
            }
        }
        part.close();
        last
    }

    /// Encodes one chunk of released addresses and accounting records ([`EncodePosition::Rest`]). Returns the
    /// next position, or `None` at the end.
    fn encode_releases_and_outbox(&self, from: usize, parts: &mut VecDeque<Vec<u8>>) -> Option<usize> {
        let mut part = SnapshotChunkBuilder::new(self, parts);
        for at in from..self.releases.len() + self.outbox.len() {
            if !part.parts.is_empty() {
                return Some(at);
            }
            if let Some(release) = self.releases.get(at) {
                let release = snapshot::Release {
                    prefix: Some(release.span.to_prefix()),
                    since_ms: release.since_ms,
                    user: release.user.to_vec(),
                    vrf: release.vrf,
                };
                part.add(release.encoded_len(), |snapshot| snapshot.releases.push(release));
            } else {
                let record = self.outbox[at - self.releases.len()].to_record();
                part.add(record.encoded_len(), |snapshot| snapshot.outbox.push(record));
            }
        }
        part.close();
        None
    }
}

/// An iterator that encodes the chunks of an image on demand.
#[derive(Debug)]
pub(crate) struct ImageParts<I> {
    image: I,
    stage: EncodePosition,
    ready: VecDeque<Vec<u8>>,
}

/// The section of the snapshot to encode next.
#[derive(Clone, Copy, Debug)]
enum EncodePosition {
    Head,
    /// The tunnels after this ID.
    Tunnels(Option<TunnelId>),
    /// The released addresses and then the accounting records, from this position on.
    Rest(usize),
    Done,
}

impl<I: Borrow<TableImage>> ImageParts<I> {
    /// Creates an iterator that starts at the first chunk.
    pub(crate) fn new(image: I) -> Self {
        Self { image, stage: EncodePosition::Head, ready: VecDeque::new() }
    }
}

impl<I: Borrow<TableImage>> Iterator for ImageParts<I> {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        loop {
            if let Some(part) = self.ready.pop_front() {
                return Some(part);
            }
            let image = self.image.borrow();
            self.stage = match self.stage {
                EncodePosition::Head => {
                    self.ready.push_back(image.head.encode_to_vec());
                    EncodePosition::Tunnels(None)
                }
                EncodePosition::Tunnels(after) => match image.encode_tunnels(after, &mut self.ready) {
                    Some(last) => EncodePosition::Tunnels(Some(last)),
                    None => EncodePosition::Rest(0),
                },
                EncodePosition::Rest(from) => image
                    .encode_releases_and_outbox(from, &mut self.ready)
                    .map_or(EncodePosition::Done, EncodePosition::Rest),
                EncodePosition::Done => return None,
            };
        }
    }
}

/// Collects rows until they fill a chunk.
struct SnapshotChunkBuilder<'a> {
    snapshot: snapshot::TableSnapshot,
    rules: Rules,
    octets: usize,
    parts: &'a mut VecDeque<Vec<u8>>,
}

impl<'a> SnapshotChunkBuilder<'a> {
    fn new(image: &TableImage, parts: &'a mut VecDeque<Vec<u8>>) -> Self {
        let rules = Rules::of(image.head.table_version);
        Self { snapshot: snapshot::TableSnapshot::default(), rules, octets: 0, parts }
    }

    /// Adds a tunnel's row and then its sessions. Sessions that do not fit continue in the next chunk,
    /// without the row.
    fn tunnel(&mut self, tunnel: &Tunnel) {
        let row = TunnelRow::clone(&tunnel.row);
        let octets = row.encoded_len();
        let hold_down =
            tunnel.hold_down.iter().map(|(id, since)| hold_down_record(id.get(), *since)).collect();
        let record = snapshot::Tunnel { row: Some(row), sessions: Vec::new(), resting: hold_down };
        self.add(octets, |snapshot| snapshot.tunnels.push(record));
        for (id, session) in &tunnel.sessions {
            let record = session_record(*id, session);
            self.add(record.encoded_len(), |snapshot| match snapshot.tunnels.last_mut() {
                Some(tunnel) => tunnel.sessions.push(record),
                None => snapshot
                    .tunnels
                    .push(snapshot::Tunnel { sessions: vec![record], ..snapshot::Tunnel::default() }),
            });
        }
    }

    fn add(&mut self, octets: usize, fill: impl FnOnce(&mut snapshot::TableSnapshot)) {
        fill(&mut self.snapshot);
        self.octets += octets;
        if self.octets >= PART_BYTES {
            self.close();
        }
    }

    fn close(&mut self) {
        self.octets = 0;
        let part = self.rules.stored_chunk(std::mem::take(&mut self.snapshot)).encode_to_vec();
        if !part.is_empty() {
            self.parts.push_back(part);
        }
    }
}

/// Clones many `Arc`s, prefetching them in batches. After a mass disconnect there can be a million, and the
/// table is blocked meanwhile. Each clone would wait for its own cache miss, whereas the misses of plain
/// loads overlap.
fn clone_all<T>(items: &[&Arc<T>]) -> Vec<Arc<T>> {
    let mut clones = Vec::with_capacity(items.len());
    for batch in items.chunks(64) {
        batch.iter().for_each(|item| _ = std::hint::black_box(Arc::strong_count(item)));
        clones.extend(batch.iter().copied().cloned());
    }
    clones
}

fn session_record(id: SessionId, session: &Session) -> snapshot::Session {
    debug_assert_eq!(session.row.id(), Some(id), "a session is kept under its id");
    let accounted_row = session.accounted.as_ref().filter(|row| !Arc::ptr_eq(row, &session.row));
    snapshot::Session {
        row: Some(SessionRow::clone(&session.row)),
        accounted: session.accounted.is_some(),
        accounted_row: accounted_row.filter(|row| **row != session.row).map(|row| SessionRow::clone(row)),
        replaced: session.replaced,
    }
}

fn group_record(number: u32, group: &Ownership) -> snapshot::Group {
    let Ownership { owner, epoch, incarnation } = *group;
    snapshot::Group { group: number, owner: owner.get(), epoch: epoch.get(), incarnation }
}

fn hold_down_record(id: u16, since_ms: u64) -> RestingId {
    RestingId { id: u32::from(id), since_ms }
}
