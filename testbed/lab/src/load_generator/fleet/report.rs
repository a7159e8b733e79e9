//! Collects the load generator's counters and measurements into reports.

use std::collections::BTreeMap;
use std::time::Duration;

use super::super::json_messages::{CallIds, SessionReport, SimulatorReport};
use super::super::subscriber::Subscriber;
use super::LacFleet;
use super::calls::millis;
use crate::stats::DurationSamples;

/// Maximum number of distinct failure reasons. Further reasons are counted as "other".
const MAX_REASONS: usize = 32;

/// Running totals.
#[derive(Debug, Default)]
pub(crate) struct RunningTotals {
    pub requested: u64,
    pub established: u64,
    pub pending: u64,
    pub hung_up: u64,
    pub abandoned: u64,
    pub renegotiated: u64,
    pub duplicated: u64,
    pub marked_lost: u64,
    pub marked_renegotiated: u64,
    pub tunnels_open: u64,
    pub tunnels_failed: u64,
    pub tunnels_lost: u64,
    pub stuck: u64,
    pub pings_sent: u64,
    pub pings_answered: u64,
    pub sent: u64,
    pub received: u64,
    pub undecodable: u64,
    pub stray: u64,
    pub seq_repeated: u64,
    pub seq_missing: u64,
    /// Retransmissions of tunnels that have ended.
    pub retransmitted: u64,
    pub setups: DurationSamples,
    /// Times of the first SCCRQ, the first ICRQ and the last IPCP completion since the last reset.
    pub first_sccrq: Option<Duration>,
    pub first_icrq: Option<Duration>,
    pub last_opened: Option<Duration>,
    failures: BTreeMap<String, u64>,
    losses: BTreeMap<String, u64>,
}

impl RunningTotals {
    pub(super) fn failed(&mut self, reason: &str) {
        count_reason(&mut self.failures, reason);
    }

    pub(super) fn lost(&mut self, reason: &str) {
        count_reason(&mut self.losses, reason);
    }
}

impl LacFleet {
    /// Returns the current counters and measurements.
    pub fn report(&self, now: Duration) -> SimulatorReport {
        let counts = &self.counts;
        let longest = self.subscribers.iter().map(|subscriber| subscriber.pings(now).2).max();
        let retransmitted: u64 = self.tunnels.iter().map(super::Tunnel::retransmitted).sum();
        let unanswered = self.tunnels.iter().filter_map(super::Tunnel::unanswered_since).min();
        let lost: u64 = counts.losses.values().sum();
        let open = self.subscribers.iter().filter(|subscriber| subscriber.is_open()).count() as u64;
        SimulatorReport {
            at_ms: millis(now),
            sessions_asked: counts.requested,
            sessions_established: counts.established,
            calls_to_place: u64::from(self.dialler.remaining()),
            sessions_pending: counts.pending,
            sessions_open: open,
            sessions_failed: counts.failures.values().sum(),
            failures: counts.failures.clone(),
            sessions_lost: lost,
            losses: counts.losses.clone(),
            sessions_renegotiated: counts.renegotiated,
            sessions_hung_up: counts.hung_up,
            calls_abandoned: counts.abandoned,
            tunnels_open: counts.tunnels_open,
            tunnels_failed: counts.tunnels_failed,
            tunnels_lost: counts.tunnels_lost,
            control_channels_stuck: counts.stuck,
            longest_unacknowledged_ms: millis(unanswered.map_or(Duration::ZERO, |since| now - since)),
            addresses_duplicated: counts.duplicated,
            pings_sent: counts.pings_sent,
            pings_answered: counts.pings_answered,
            longest_gap_ms: millis(longest.unwrap_or_default()),
            setups_measured: counts.setups.len() as u64,
            setup_rate: self.setup_rate(),
            bring_up_ms: self.bring_up().as_secs_f64() * 1000.0,
            setup_p50_ms: counts.setups.percentile_ms(50.0),
            setup_p99_ms: counts.setups.percentile_ms(99.0),
            datagrams_sent: counts.sent,
            datagrams_received: counts.received,
            retransmitted: counts.retransmitted + retransmitted,
            datagrams_dropped: 0,
            datagrams_undecodable: counts.undecodable,
            datagrams_stray: counts.stray,
            data_numbers_repeated: counts.seq_repeated,
            data_numbers_missing: counts.seq_missing,
            marked_lost: counts.marked_lost,
            marked_renegotiated: counts.marked_renegotiated,
            since_mark: self.since_mark(now),
        }
    }

    /// Returns sessions per second, from the first ICRQ to the last IPCP completion.
    fn setup_rate(&self) -> f64 {
        match (self.counts.first_icrq, self.counts.last_opened) {
            (Some(first), Some(last)) if last > first => {
                self.counts.setups.len() as f64 / (last - first).as_secs_f64()
            }
            _ => 0.0,
        }
    }

    /// Returns the time from the first SCCRQ or ICRQ to the last IPCP completion.
    fn bring_up(&self) -> Duration {
        let RunningTotals { first_sccrq, first_icrq, last_opened, .. } = self.counts;
        let first = first_sccrq.into_iter().chain(first_icrq).min();
        first.zip(last_opened).map_or(Duration::ZERO, |(first, last)| last.saturating_sub(first))
    }

    /// Returns the status of each subscriber.
    pub fn sessions(&self, now: Duration) -> Vec<SessionReport> {
        let lines = self.subscribers.iter().enumerate().map(|(index, subscriber)| {
            let (sent, answered, gap) = subscriber.pings(now);
            SessionReport {
                subscriber: index as u32,
                state: subscriber.state,
                address: subscriber.address,
                reason: subscriber.reason.clone(),
                setup_ms: subscriber.setup.map(|setup| setup.as_secs_f64() * 1000.0),
                renegotiated: subscriber.has_renegotiated(),
                lcp_requests: subscriber.lcp_requests(),
                pings_sent: sent,
                pings_answered: answered,
                longest_gap_ms: millis(gap),
                ids: self.call_ids(subscriber),
            }
        });
        lines.collect()
    }

    /// Returns both sides' tunnel and session IDs, if the subscriber's session is open.
    fn call_ids(&self, subscriber: &Subscriber) -> Option<CallIds> {
        let call = subscriber.call.as_ref().filter(|call| call.is_open())?;
        let tunnel = &self.tunnels[subscriber.tunnel as usize];
        Some(CallIds {
            lac: tunnel.lac,
            tunnel: tunnel.local.get(),
            session: call.local.get(),
            peer_tunnel: tunnel.peer()?.get(),
            peer_session: call.peer?.get(),
            is_v3: self.plan.l2tpv3.is_some(),
        })
    }

    /// Resets the setup latencies and ping gaps for a new measurement.
    pub(crate) fn reset_measurements(&mut self) {
        self.counts.setups.clear();
        (self.counts.first_sccrq, self.counts.first_icrq) = (None, None);
        self.counts.last_opened = None;
        for subscriber in &mut self.subscribers {
            subscriber.past = Default::default();
            if let Some(call) = &mut subscriber.call {
                call.ping.restart();
            }
        }
    }
}

fn count_reason(reasons: &mut BTreeMap<String, u64>, reason: &str) {
    let known = reasons.contains_key(reason) || reasons.len() < MAX_REASONS;
    *reasons.entry(if known { reason.to_owned() } else { "other".to_owned() }).or_default() += 1;
}
