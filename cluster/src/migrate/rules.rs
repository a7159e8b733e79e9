//! How `apply` differs at each earlier table version. Old logs must replay as they did when they were written.

use prost::Message;

use super::{session, snapshots, tunnel};
use crate::commands::command::Kind;
use crate::commands::{Command, Tick};
use crate::limits::OUTBOX_MAX;
use crate::records::{Grant, SessionRow, TunnelRow};
use crate::snapshot::TableSnapshot;
use crate::table::{PendingRecord, Refusal};

/// The limit for a row, and for the values of its extensions.
pub(super) const BYTES_MAX: usize = 16 * 1024;

/// The rules of one table version.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    version: u32,
    /// Only the owner may change a tunnel.
    pub(crate) checks_proposer: bool,
    /// A session may replace that of another user.
    pub(crate) replaces_any_user: bool,
    /// A full outbox drops from the line with the most records, and not the oldest record.
    pub(crate) evicts_fairly: bool,
    /// `Assign` spreads groups evenly, and not by rendezvous hashing.
    pub(crate) has_even_shares: bool,
    /// The outbox has its full size, and a released address can be reused although the list of them is full.
    pub(crate) fits_mass_redial: bool,
    pub(super) has_extensions: bool,
    pub(crate) shares_addresses: bool,
    pub(super) has_vrfs: bool,
    /// The log and snapshots have the old encoding, whose size limits apply.
    pub(crate) has_v17_rows: bool,
}

impl Rules {
    pub(crate) fn of(version: u32) -> Self {
        Self {
            version,
            checks_proposer: version >= 3,
            replaces_any_user: version >= 4,
            evicts_fairly: version >= 7,
            has_even_shares: version >= 11,
            fits_mass_redial: version >= 11,
            has_extensions: version >= 12,
            shares_addresses: version >= 14,
            has_vrfs: version >= 15,
            has_v17_rows: version <= 17,
        }
    }

    /// Refuses a command that this version does not have.
    pub(crate) fn check(self, command: &Command) -> Result<(), Refusal> {
        let since = match command.kind {
            Some(Kind::CreateTunnelV17(_) | Kind::ChangeTunnelV17(_))
                if !command.extensions_v17.is_empty() =>
            {
                12
            }
            _ if !command.extensions_v17.is_empty() => {
                return Err(Refusal::Malformed("this command takes no extensions"));
            }
            Some(Kind::Finalize(_)) => 4,
            Some(Kind::SetTimers(_)) => 10,
            Some(Kind::FinalizeBackdated(_)) => 12,
            Some(Kind::ChangeSharedNetworks(_)) => 13,
            Some(Kind::SetBlackhole(_)) => crate::limits::BLACKHOLE_VERSION,
            Some(Kind::SetIntercept(_)) => crate::limits::INTERCEPT_VERSION,
            Some(Kind::SetMaintenance(_)) => crate::limits::MAINTENANCE_VERSION,
            _ => 0,
        };
        self.require(since)
    }

    pub(crate) fn check_new_tunnel(self, row: &TunnelRow) -> Result<(), Refusal> {
        self.require(if row.dialled { 8 } else { 0 }).and(self.require(if row.v3.is_some() { 10 } else { 0 }))
    }

    fn require(self, version: u32) -> Result<(), Refusal> {
        (self.version >= version).ok_or(Refusal::Malformed("this needs a newer session table version"))
    }

    /// The size of the row in the old encoding and its limit, if that applies.
    pub(crate) fn tunnel_size(self, row: &TunnelRow) -> Option<(usize, usize)> {
        self.has_v17_rows.then(|| (tunnel::stored(row.clone()).0.encoded_len(), BYTES_MAX))
    }

    /// The time without a leader before this tick, if this version does not correct it.
    pub(crate) fn missed_ms(self, tick: &Tick) -> Option<u64> {
        match self.version {
            ..6 => Some(0),
            6..12 => Some(tick.missed_ms),
            12.. => None,
        }
    }

    pub(crate) fn outbox_max(self) -> usize {
        if self.fits_mass_redial { OUTBOX_MAX } else { 262_144 }
    }

    /// The row of a session that a newer one has replaced. It keeps what the session's end still needs.
    pub(crate) fn replaced_row(self, row: &SessionRow) -> SessionRow {
        if self.has_v17_rows {
            let (old, list) = session::stored(row.clone());
            return session::upgrade(super::v17::SessionRow { ppp: None, ..old }, &list);
        }
        let mut row = SessionRow { ppp: None, original: None, ..row.clone() };
        let Grant { vrf, multi_line, quota, unverified, .. } = row.grant;
        row.grant = Grant { vrf, multi_line, quota, unverified, ..Grant::default() };
        row
    }

    /// Removes what a snapshot of this version would lose, so that all members have the same record.
    pub(crate) fn stored_record(self, mut record: PendingRecord) -> PendingRecord {
        if self.has_v17_rows {
            let (row, list) = session::stored(SessionRow::clone(&record.session));
            let has_extensions = self.version == 17;
            record.session = session::upgrade(row, &list.of_record(has_extensions)).into();
            record.nas.take_if(|_| !has_extensions);
            record.local.take_if(|_| self.version < 4);
            record.event_elapsed_ms *= u64::from(self.version >= 6);
        }
        record
    }

    /// Converts a chunk of a snapshot to this version's encoding.
    pub(crate) fn stored_chunk(self, chunk: TableSnapshot) -> TableSnapshot {
        if self.has_v17_rows { snapshots::downgrade_chunk(chunk) } else { chunk }
    }
}
