//! The outbox of pending RADIUS accounting records, which outlive their session and are delivered at least
//! once.
//!
//! Traffic is counted outside the Raft log. Only a session's final counters are stored here, once. They would
//! otherwise be lost if the nodes restarted during a long outage of the RADIUS server.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::TunnelId;

use super::outbox_eviction::EvictionIndex;
use crate::commands::{FinalTraffic, StopTime};
use crate::migrate::Rules;
use crate::records::{
    AccountingKind, NasAttributes, PendingRecordRow, SessionRow, SocketAddress, Traffic, TunnelRow,
};

/// A pending accounting record: a Start or Stop that has not been delivered to the RADIUS server yet.
#[derive(Clone, Debug, PartialEq)]
pub struct PendingRecord {
    /// An increasing number that identifies the record in `Acknowledge`.
    pub sequence: u64,
    /// Start or Stop.
    pub kind: AccountingKind,
    /// Time of the event on the replicated clock, in milliseconds. That clock stops while the cluster has no
    /// leader.
    pub event_ms: u64,
    /// Like `event_ms`, but including all time without a leader; 0 in a record of an early release.
    pub event_elapsed_ms: u64,
    /// Wall clock of the event in seconds since 1970, for Event-Timestamp.
    pub event_unix_s: u64,
    /// The session's tunnel.
    pub tunnel: TunnelId,
    /// The LAC, for Tunnel-Client-Endpoint.
    pub peer: Option<SocketAddress>,
    /// The LAC's Host Name, for Tunnel-Client-Auth-ID.
    pub host_name: Vec<u8>,
    /// Name of the LAC profile.
    pub profile: String,
    /// The session's row at the time of the event.
    pub session: Arc<SessionRow>,
    /// Acct-Terminate-Cause (RFC 2866 §5.10) of a Stop.
    pub terminate_cause: u32,
    /// The local tunnel address, for Tunnel-Server-Endpoint.
    pub local: Option<SocketAddress>,
    /// The final traffic counters of a Stop, once they are known.
    pub traffic: Option<Traffic>,
    /// The NAS attributes with which the call began, if they are stored.
    pub nas: Option<Arc<NasAttributes>>,
}

/// A Start or Stop that enters the outbox if its change is accepted.
#[derive(Debug)]
pub(crate) struct AccountingEvent {
    pub(crate) kind: AccountingKind,
    pub(crate) session: Arc<SessionRow>,
    pub(crate) terminate_cause: u32,
}

/// The time of an event on each of the table's clocks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EventTime {
    pub(crate) now_ms: u64,
    pub(crate) elapsed_ms: u64,
    pub(crate) unix_s: u64,
}

/// The pending accounting records, oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    records: BTreeMap<u64, Arc<PendingRecord>>,
    /// The attributes of the latest record that has any. Nearly all records have the same, and share them.
    nas: Option<Arc<NasAttributes>>,
    eviction: EvictionIndex,
    pub(crate) next: u64,
    pub(crate) dropped: u64,
}

impl Outbox {
    /// Adds a record and returns its sequence number.
    pub(crate) fn push(
        &mut self,
        event: AccountingEvent,
        tunnel: TunnelId,
        row: &TunnelRow,
        now: EventTime,
        rules: Rules,
    ) -> u64 {
        let sequence = self.next;
        self.next += 1;
        let nas = event.session.nas.as_deref().or(row.notes.nas.as_deref());
        let record = PendingRecord {
            nas: nas.map(|nas| self.share(nas)),
            sequence,
            kind: event.kind,
            event_ms: now.now_ms,
            event_elapsed_ms: now.elapsed_ms,
            event_unix_s: now.unix_s,
            tunnel,
            peer: row.peer.clone(),
            host_name: row.host_name.clone(),
            profile: row.profile.clone(),
            session: event.session,
            terminate_cause: event.terminate_cause,
            local: row.local.clone(),
            traffic: None,
        };
        self.insert(rules.stored_record(record));
        sequence
    }

    /// Inserts a record of a snapshot. Returns `None` if it has no session or no tunnel.
    pub(crate) fn restore(&mut self, record: PendingRecordRow) -> Option<()> {
        let record = PendingRecord {
            kind: record.kind(),
            sequence: record.sequence,
            event_ms: record.event_ms,
            event_elapsed_ms: record.event_elapsed_ms,
            event_unix_s: record.event_unix_s,
            tunnel: crate::ids::tunnel_id(record.tunnel_id)?,
            peer: record.peer,
            host_name: record.host_name,
            profile: record.profile,
            session: Arc::new(record.session?),
            terminate_cause: record.terminate_cause,
            local: record.local,
            traffic: record.traffic,
            nas: record.nas.map(|nas| self.share(&nas)),
        };
        self.insert(record);
        Some(())
    }

    fn insert(&mut self, record: PendingRecord) {
        self.eviction.add(&record);
        self.records.insert(record.sequence, Arc::new(record));
    }

    fn share(&mut self, nas: &NasAttributes) -> Arc<NasAttributes> {
        self.nas.take_if(|last| **last != *nas);
        self.nas.get_or_insert_with(|| Arc::new(nas.clone())).clone()
    }

    pub(crate) fn remove(&mut self, sequence: u64) {
        if let Some(record) = self.records.remove(&sequence) {
            self.eviction.remove(&record);
        }
    }

    /// If the outbox exceeds its limit, drops one record, counts it and returns its sequence number.
    pub(crate) fn evict_if_full(&mut self, rules: Rules) -> Option<u64> {
        if self.records.len() <= rules.outbox_max() {
            return None;
        }
        let oldest = self.records.keys().next().copied();
        let dropped = self.eviction.next_to_evict().filter(|_| rules.evicts_fairly).or(oldest)?;
        self.remove(dropped);
        self.dropped += 1;
        Some(dropped)
    }

    pub(crate) const fn records(&self) -> &BTreeMap<u64, Arc<PendingRecord>> {
        &self.records
    }

    /// Moves a Stop back in time, at most to its session's start. A Stop that already has its final traffic
    /// counters may have been sent, and stays as it is.
    pub(crate) fn backdate(&mut self, time: StopTime) {
        let record = self.records.get_mut(&time.sequence);
        if let Some(record) =
            record.filter(|record| record.kind == AccountingKind::Stop && record.traffic.is_none())
        {
            let record = Arc::make_mut(record);
            let by_ms = record
                .event_elapsed_ms
                .saturating_sub(time.elapsed_ms)
                .min(record.lasted().as_millis() as u64);
            record.event_elapsed_ms -= by_ms;
            record.event_ms = record.event_ms.min(record.event_elapsed_ms);
            record.event_unix_s = record.event_unix_s.saturating_sub(by_ms / 1_000);
        }
    }

    /// Stores the final traffic counters of a Stop. Does nothing if the record was already delivered or
    /// already has its counters.
    pub(crate) fn finalize(&mut self, last: FinalTraffic) {
        let Some(record) = self.records.get_mut(&last.sequence) else {
            return;
        };
        if record.kind == AccountingKind::Stop && (record.traffic.is_none() || is_planted(Bug::StopsDiffer)) {
            Arc::make_mut(record).traffic = last.traffic;
        }
    }
}

impl PendingRecord {
    /// How long the session had been open.
    pub fn lasted(&self) -> Duration {
        let ppp = self.session.ppp.as_ref();
        ppp.map_or(Duration::ZERO, |ppp| ppp.lasted(self.event_elapsed_ms.max(self.event_ms)))
    }

    pub(crate) fn to_record(&self) -> PendingRecordRow {
        PendingRecordRow {
            sequence: self.sequence,
            kind: self.kind as i32,
            event_ms: self.event_ms,
            event_elapsed_ms: self.event_elapsed_ms,
            event_unix_s: self.event_unix_s,
            tunnel_id: u32::from(self.tunnel.get()),
            peer: self.peer.clone(),
            host_name: self.host_name.clone(),
            profile: self.profile.clone(),
            session: Some(SessionRow::clone(&self.session)),
            terminate_cause: self.terminate_cause,
            local: self.local.clone(),
            traffic: self.traffic,
            nas: self.nas.as_deref().cloned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::PppRow;

    /// The smaller limit of table version 7 keeps these tests fast.
    const OUTBOX_MAX: usize = 262_144;

    fn record(sequence: u64, user: &str) -> PendingRecordRow {
        let ppp = PppRow { user: user.into(), ..PppRow::default() };
        let session = SessionRow { ppp: Some(ppp), ..SessionRow::default() };
        PendingRecordRow { sequence, tunnel_id: 1, session: Some(session), ..PendingRecordRow::default() }
    }

    /// Returns an outbox that is one record over its limit. Each user has one record, except for a redialling
    /// user with 101.
    fn overfull_outbox() -> Outbox {
        let mut outbox = Outbox::default();
        for sequence in 0..=OUTBOX_MAX as u64 {
            let user = match sequence {
                1_000..1_100 | 2_000 => "broken".to_owned(),
                _ => format!("user {sequence}"),
            };
            outbox.restore(record(sequence, &user));
        }
        outbox
    }

    #[test]
    fn full_outbox_evicts_from_the_subscriber_with_most_records_first() {
        let mut outbox = overfull_outbox();
        assert_eq!(outbox.evict_if_full(Rules::of(11)), None);
        assert_eq!(outbox.evict_if_full(Rules::of(7)), Some(1_000));
        assert_eq!((outbox.evict_if_full(Rules::of(7)), outbox.dropped), (None, 1));
        let next = OUTBOX_MAX as u64 + 1;
        for more in 0..100 {
            outbox.restore(record(next + more, &format!("new {more}")));
        }
        let lost: Vec<u64> = std::iter::from_fn(|| outbox.evict_if_full(Rules::of(7))).collect();
        let expected: Vec<u64> = (1_001..1_100).chain([0]).collect();
        assert_eq!(lost, expected, "the line's last record is treated like any other");
        assert_eq!(outbox.records.len(), OUTBOX_MAX);
    }

    #[test]
    fn older_table_version_evicts_the_oldest_record() {
        assert_eq!(overfull_outbox().evict_if_full(Rules::of(6)), Some(0));
    }

    #[test]
    fn delivered_records_leave_the_eviction_index() {
        let mut outbox = Outbox::default();
        outbox.restore(record(1, "ann"));
        outbox.restore(record(2, "ann"));
        outbox.restore(record(3, "bob"));
        outbox.remove(1);
        outbox.remove(1);
        outbox.remove(2);
        assert_eq!(outbox.eviction.next_to_evict(), Some(3));
        outbox.remove(3);
        assert_eq!(outbox.eviction.next_to_evict(), None);
    }
}
