//! Rebuilds a table from the chunks of a snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_protocol::TunnelId;
use prost::Message;

use super::address_index::{AddressIndexBuilder, AddressRange, OwningSession, ReleasedRange};
use super::apply::peer_key;
use super::vrf_addresses::{VrfAddresses, vrf_id};
use super::{Ownership, Session, Table, Tunnel};
use crate::failure_timeout_and_lease::Timers;
use crate::ids::{Epoch, Initiator, NodeId, session_id, tunnel_id};
use crate::limits::{COMMAND_VERSION, SNAPSHOT_VERSION};
use crate::records::{RestingId, TunnelState};
use crate::{migrate, snapshot};

/// Why a table cannot be restored from a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The snapshot cannot be decoded.
    #[error("cannot decode the snapshot: {0}")]
    Decode(#[from] prost::DecodeError),
    /// The snapshot's format is newer than this binary supports.
    #[error(
        "the snapshot has format version {found}, but this Holdfast supports versions up to \
         {SNAPSHOT_VERSION}"
    )]
    Version {
        /// The snapshot's format version.
        found: u32,
    },
    /// The table version is newer than this binary supports.
    #[error(
        "the cluster uses version {found} of the session table, but this Holdfast supports versions up to \
         {COMMAND_VERSION}; upgrade this node to a release that supports version {found}"
    )]
    TableVersion {
        /// The table version in the snapshot.
        found: u32,
    },
    /// The snapshot can be decoded, but its contents are inconsistent.
    #[error("the snapshot is inconsistent: {0}")]
    Inconsistent(&'static str),
}

/// Rebuilds a table from snapshot chunks, which must be added in their original order.
#[derive(Debug, Default)]
pub struct Restore {
    table: Table,
    /// By VRF ID.
    spans: BTreeMap<u32, AddressIndexBuilder>,
    version: u32,
    /// The tunnel that a chunk continues if it starts without a tunnel row.
    last_tunnel: Option<TunnelId>,
}

impl Restore {
    /// Adds one chunk, or several concatenated ones.
    pub fn part(&mut self, octets: &[u8]) -> Result<(), RestoreError> {
        let mut part = snapshot::TableSnapshot::decode(octets)?;
        if part.version > SNAPSHOT_VERSION {
            return Err(RestoreError::Version { found: part.version });
        }
        if part.version != 0 {
            self.head(&part)?;
        }
        migrate::upgrade_chunk(&mut part)
            .map_err(|_| RestoreError::Inconsistent("invalid extension list"))?;
        for tunnel in part.tunnels {
            self.tunnel(tunnel)?;
        }
        for release in part.releases {
            self.release(release)?;
        }
        for record in part.outbox {
            self.table
                .outbox
                .restore(record)
                .ok_or(RestoreError::Inconsistent("invalid accounting record"))?;
        }
        Ok(())
    }

    /// Returns the complete table.
    pub fn finish(self) -> Result<Table, RestoreError> {
        let line = |of: OwningSession| self.table.session(of.tunnel, of.session)?.grant.multi_line.as_deref();
        let may_share = |span: AddressRange, [one, other]: [OwningSession; 2]| {
            let lines = line(one).zip(line(other));
            one != other && lines.is_some_and(|(one, other)| one.may_share(other, &span.to_prefix()))
        };
        let mut addresses = VrfAddresses::default();
        for (vrf, spans) in self.spans {
            addresses.insert(vrf, spans.sort(may_share).map_err(RestoreError::Inconsistent)?);
        }
        match self.version {
            0 => Err(RestoreError::Inconsistent("no version")),
            _ => Ok(Table { addresses, ..self.table }),
        }
    }

    fn head(&mut self, part: &snapshot::TableSnapshot) -> Result<(), RestoreError> {
        if part.table_version > COMMAND_VERSION {
            return Err(RestoreError::TableVersion { found: part.table_version });
        }
        self.version = part.version;
        let table = &mut self.table;
        table.applied = part.applied;
        table.now_ms = part.now_ms;
        table.unix_s = part.unix_s;
        table.missed_ms = part.missed_ms;
        table.version = part.table_version.max(1);
        table.recovery_id = part.recovery_id;
        table.call_ends = part.call_ends;
        table.restore_blackholes(&part.blackholes);
        table.restore_intercepts(&part.intercepts);
        table.maintenance = part.maintenance.iter().copied().map(crate::NodeId::new).collect();
        if let Some(row) = &part.timers {
            table.timers = Timers::of_row(row).ok_or(RestoreError::Inconsistent("invalid timers"))?;
        }
        if !part.shared_networks.is_empty() {
            table
                .change_shared_networks(&part.shared_networks, &[])
                .map_err(|_| RestoreError::Inconsistent("invalid shared networks"))?;
        }
        table.outbox.next = part.next_accounting;
        table.outbox.dropped = part.accounting_dropped;
        for &snapshot::Group { group, owner, epoch, incarnation } in &part.groups {
            let slot =
                table.groups.get_mut(group as usize).ok_or(RestoreError::Inconsistent("invalid group"))?;
            *slot = Ownership { owner: NodeId::new(owner), epoch: Epoch::new(epoch), incarnation };
        }
        for &snapshot::Incarnation { node, incarnation } in &part.incarnations {
            table.incarnations.insert(NodeId::new(node), incarnation);
        }
        for &RestingId { id, since_ms } in &part.resting_tunnels {
            let id = tunnel_id(id).ok_or(RestoreError::Inconsistent("invalid tunnel ID in hold-down"))?;
            table.hold_down.insert(id, since_ms);
        }
        Ok(())
    }

    fn tunnel(&mut self, record: snapshot::Tunnel) -> Result<(), RestoreError> {
        if let Some(row) = record.row {
            let id = row.id().ok_or(RestoreError::Inconsistent("invalid tunnel ID"))?;
            self.last_tunnel = Some(id);
            if row.state() == TunnelState::HalfOpen && row.initiator() == Initiator::Peer {
                let key = peer_key(&row).ok_or(RestoreError::Inconsistent("invalid tunnel peer"))?;
                self.table.half_open.insert(key, id);
            }
            let tunnel =
                Tunnel { row: Arc::new(row), sessions: Default::default(), hold_down: Default::default() };
            self.table.tunnels.insert(id, Arc::new(tunnel));
        }
        let id = self.last_tunnel.ok_or(RestoreError::Inconsistent("sessions without a tunnel"))?;
        for session in record.sessions {
            self.session(id, session)?;
        }
        let tunnel = self.table.tunnel_mut(id);
        for RestingId { id, since_ms } in record.resting {
            let id = session_id(id).ok_or(RestoreError::Inconsistent("invalid session ID in hold-down"))?;
            tunnel.hold_down.insert(id, since_ms);
        }
        Ok(())
    }

    fn session(&mut self, tunnel: TunnelId, record: snapshot::Session) -> Result<(), RestoreError> {
        let row = record.row.ok_or(RestoreError::Inconsistent("session without a row"))?.into_shared();
        let session = row.id().ok_or(RestoreError::Inconsistent("invalid session ID"))?;
        let holder = OwningSession { tunnel, session };
        let spans = self.spans.entry(vrf_id(&row)).or_default();
        for prefix in &row.grant.addresses {
            let span = AddressRange::of(prefix).ok_or(RestoreError::Inconsistent("invalid address"))?;
            spans.hold(span, holder);
        }
        let accounted = match record.accounted {
            true => Some(record.accounted_row.map_or_else(|| Arc::clone(&row), Arc::new)),
            false => None,
        };
        let value = Session { row, accounted, replaced: record.replaced };
        if self.table.tunnel_mut(tunnel).sessions.insert(session, value).is_some() {
            return Err(RestoreError::Inconsistent("duplicate session"));
        }
        self.table.session_count += 1;
        Ok(())
    }

    fn release(&mut self, record: snapshot::Release) -> Result<(), RestoreError> {
        let span = record.prefix.as_ref().and_then(AddressRange::of);
        let span = span.ok_or(RestoreError::Inconsistent("invalid released address"))?;
        let release =
            ReleasedRange { vrf: record.vrf, span, since_ms: record.since_ms, user: record.user.into() };
        self.spans.entry(record.vrf).or_default().release(release);
        Ok(())
    }
}
