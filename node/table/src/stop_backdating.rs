//! Backdates the Accounting Stop of sessions that are removed during an audit, so that an outage is not
//! billed. The audit checks which sessions still exist after the cluster had no quorum.
//!
//! Such a session may have been cleared long ago, by a CDN that was discarded. It ended when any node last
//! received a packet from it, but not before the outage began, and not before its last Interim-Update. This
//! holds for every kind of removal: an unanswered echo, a redial, a reused session ID or the end of the
//! tunnel.

use std::collections::HashMap;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_cluster::records::AuditDue;
use holdfast_lns::Now;
use holdfast_lns::ride_through::liveness_audit::has_outlived;
use parking_lot::Mutex;

use holdfast_members::topics::{Topic, TopicHandler};

/// An entry is kept for at least this long, which covers the Stops of a mass disconnect.
const RETENTION: Duration = Duration::from_secs(300);

/// Sessions in one message to the other members.
const SESSIONS_PER_MESSAGE: usize = 1_024;

/// The last activity of each session that was removed during an audit, by Acct-Session-Id.
#[derive(Debug, Default)]
pub struct AccountingStopTimes(Mutex<StopTimesState>);

#[derive(Debug, Default)]
struct StopTimesState {
    sessions: HashMap<String, RemovedSession>,
    expired_at: Duration,
}

#[derive(Debug, Default)]
struct RemovedSession {
    /// `None` while only another member has reported the session.
    audit: Option<AuditDue>,
    /// The time of the last Interim-Update, in elapsed time: the table's replicated clock that includes
    /// outages.
    reported_ms: u64,
    /// When this node last received a packet of the session, since boot. It is converted to elapsed time only
    /// when it is used, because the table's clock lags while this node catches up.
    local_rx: Option<Duration>,
    /// The latest activity that another member has reported, in the table's elapsed time.
    remote_rx_ms: u64,
    is_old: bool,
}

impl AccountingStopTimes {
    /// Records the removal of a session whose tunnel is under audit.
    pub(super) fn record_removal(
        &self,
        name: &str,
        audit: AuditDue,
        reported_ms: u64,
        local_rx: Option<Duration>,
    ) {
        let mut state = self.0.lock();
        let removed = state.sessions.entry(name.to_owned()).or_default();
        if removed.audit.is_none() {
            (removed.audit, removed.reported_ms, removed.local_rx) = (Some(audit), reported_ms, local_rx);
        }
    }

    /// Builds the messages that report to the other members when this node last received packets of these
    /// sessions.
    pub fn reports<'a>(&self, now: Now, names: impl Iterator<Item = &'a str>) -> Vec<Vec<u8>> {
        let state = self.0.lock();
        encode(names.filter_map(|name| Some((name, now.elapsed_ms_at(state.sessions.get(name)?.local_rx?)))))
    }

    /// The table's elapsed time at which a session really ended; `None` if it ended when it was removed.
    pub fn end_ms(&self, now: Now, name: &str) -> Option<u64> {
        let state = self.0.lock();
        let removed = state.sessions.get(name)?;
        let last_rx_ms = removed.local_rx.map_or(0, |at| now.elapsed_ms_at(at)).max(removed.remote_rx_ms);
        let audit = removed.audit.filter(|audit| !has_outlived(*audit, last_rx_ms))?;
        Some(last_rx_ms.max(audit.since_ms).max(removed.reported_ms))
    }

    /// Forgets old entries. Call it regularly.
    pub fn expire(&self, now: Duration) {
        let mut state = self.0.lock();
        if now >= state.expired_at + RETENTION {
            state.expired_at = now;
            state.sessions.retain(|_, removed| !std::mem::replace(&mut removed.is_old, true));
            state.sessions.shrink_to_fit();
        }
    }
}

/// Encodes messages that report that these sessions lasted at least until these elapsed times.
pub fn encode<'a>(sessions: impl Iterator<Item = (&'a str, u64)>) -> Vec<Vec<u8>> {
    let lines: Vec<String> = sessions.map(|(name, elapsed_ms)| format!("{elapsed_ms} {name}\n")).collect();
    let messages = lines.chunks(SESSIONS_PER_MESSAGE);
    messages.map(|lines| Topic::LastHeard.encode(lines.concat().as_bytes())).collect()
}

impl TopicHandler for AccountingStopTimes {
    fn handle(&self, _: NodeId, message: &[u8]) -> Option<()> {
        let (text, mut state) = (String::from_utf8_lossy(message), self.0.lock());
        for line in text.lines() {
            let (last_rx_ms, name) = line.split_once(' ')?;
            let known = &mut state.sessions.entry(name.to_owned()).or_default().remote_rx_ms;
            *known = last_rx_ms.parse().unwrap_or(0).max(*known);
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use holdfast_members::topics::TopicListeners;

    /// The node booted 1,000 seconds before the table began.
    const NOW: Now = Now { monotonic: Duration::from_secs(1_500), table_ms: 200_000, elapsed_ms: 500_000 };

    /// Returns the state of a node that has seen an outage from second 100 to second 400.
    fn node(last_rx_s: Option<u64>, reported_s: u64) -> AccountingStopTimes {
        let (times, last_rx) =
            (AccountingStopTimes::default(), last_rx_s.map(|at| Duration::from_secs(1_000 + at)));
        times.record_removal(
            "a",
            AuditDue { since_ms: 100_000, begun_ms: 400_000 },
            reported_s * 1_000,
            last_rx,
        );
        times
    }

    #[test]
    fn stop_time_is_the_latest_of_last_packet_outage_start_and_last_interim() {
        for (last_rx_s, reported_s, end_ms) in [
            (Some(250), 90, Some(250_000)),
            (Some(50), 90, Some(100_000)),
            (None, 0, Some(100_000)),
            (Some(250), 300, Some(300_000)),
            (Some(410), 90, None),
        ] {
            assert_eq!(node(last_rx_s, reported_s).end_ms(NOW, "a"), end_ms, "{last_rx_s:?}, {reported_s}");
        }
    }

    #[test]
    fn stop_is_not_backdated_before_the_previous_owners_interim_update() {
        let (successor, listeners) = (Arc::new(AccountingStopTimes::default()), TopicListeners::default());
        listeners.listen(Topic::LastHeard, successor.clone());
        assert!(listeners.take(NodeId::new(3), &encode([("a", 420_000)].into_iter())[0]));
        successor.record_removal("a", AuditDue { since_ms: 100_000, begun_ms: 450_000 }, 90_000, None);
        assert_eq!(successor.end_ms(NOW, "a"), Some(420_000));
    }

    #[test]
    fn stop_time_reported_by_another_member_is_used_until_it_expires() {
        let (owner, listeners) = (Arc::new(node(None, 0)), TopicListeners::default());
        listeners.listen(Topic::LastHeard, owner.clone());
        for message in node(Some(250), 0).reports(NOW, ["a", "b"].into_iter()) {
            assert!(listeners.take(NodeId::new(3), &message));
        }
        owner.expire(RETENTION);
        assert_eq!((owner.end_ms(NOW, "a"), owner.end_ms(NOW, "b")), (Some(250_000), None));
        owner.expire(2 * RETENTION);
        assert_eq!(owner.end_ms(NOW, "a"), None);
    }
}
