//! Paces the start of session actors and new tunnels, so that a burst cannot overload a shard's control
//! thread.
//!
//! * **After a failover,** starting the actors of all open sessions at once would delay the tunnels' replies
//!   for seconds. A few start in each 10 ms turn instead.
//! * **In a mass redial,** PPP negotiations that all run at once become slower than the CPEs' timers, and the
//!   retransmissions then use up the CPU. Only a limited set of calls (the window) is set up. Further calls
//!   [wait unanswered](crate::engine::overload). A connected call without a slot, as after a failover, waits here.
//! * **Without a lease,** the first frame of a call would be dropped, and repeated only after a second. Calls wait
//!   for the lease instead.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::limits::BATCH_COMMANDS_MAX;
use holdfast_cluster::records::SessionRow;
use holdfast_lns::rows::mppe;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_protocol::SessionIds;
use holdfast_protocol::message::Proxy;

use super::setup_window::{INITIAL_WINDOW, LoadSample, SetupWindow};
use crate::engine::ShardEngine;

/// From this many calls in the window, the limits for tunnels adapt to the speed of the host.
const ADAPTIVE_THRESHOLD: usize = 64;
/// A call leaves the window after this multiple of the session table's commit latency, because by then it
/// must be waiting for its CPE or for RADIUS.
const WINDOW_TIMEOUT_COMMITS: u32 = 16;
const WINDOW_TIMEOUT_MIN: Duration = Duration::from_millis(250);
const WINDOW_TIMEOUT_MAX: Duration = Duration::from_secs(10);
/// The range of [`ConcurrentSetupLimits::new_tunnels`].
const NEW_TUNNELS_MIN: usize = 8;
const NEW_TUNNELS_MAX: usize = 32;
/// The longest admission period, in which at most [`ConcurrentSetupLimits::new_tunnels`] tunnels are opened. The period
/// follows the commit latency, but a commit that a Raft election has delayed does not predict later commits.
const TUNNEL_PERIOD_MAX: Duration = Duration::from_millis(400);
/// The shortest admission period after the window was full. A LAC may place its calls long after the table
/// has accepted its tunnel.
const TUNNEL_PERIOD_BUSY: Duration = Duration::from_millis(200);
/// How long a full window or a slow commit affects the limits. Individual commits can be quick even on a busy
/// node.
const BUSY_HOLD_TIME: Duration = Duration::from_secs(2);
/// How long queued calls may delay new tunnels, so that one LAC's calls cannot block all other LACs.
const TUNNEL_DELAY_MAX: Duration = Duration::from_secs(1);
/// Open sessions that start in one turn of 10 ms. This also spreads their first LCP echoes.
const OPEN_PER_TURN: usize = 128;

/// The parameters of a session actor's start; see [`crate::engine::SessionInput::Restore`].
#[derive(Debug)]
pub(in crate::engine) struct SessionStartParams {
    pub(in crate::engine) row: Arc<SessionRow>,
    pub(in crate::engine) proxy: Option<Box<Proxy>>,
    pub(in crate::engine) is_new: bool,
}

/// One shard's limits on concurrent setups.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) struct ConcurrentSetupLimits {
    /// Calls that negotiate at the same time.
    pub(in crate::engine) negotiations: usize,
    /// Tunnels that are opened per commit latency. Their calls reach the window only four commits later.
    pub(in crate::engine) new_tunnels: usize,
    /// No tunnel is opened while more changes than this wait for the table.
    pub(in crate::engine) table_waiting: usize,
}

impl ConcurrentSetupLimits {
    /// Derives the limits from the number of changes per log entry, so that a slower host starts fewer
    /// setups.
    fn of(entry_capacity: usize) -> Self {
        Self {
            negotiations: INITIAL_WINDOW,
            new_tunnels: (NEW_TUNNELS_MAX * entry_capacity / BATCH_COMMANDS_MAX).max(NEW_TUNNELS_MIN),
            table_waiting: (2 * entry_capacity).min(BATCH_COMMANDS_MAX),
        }
    }
}

impl Default for ConcurrentSetupLimits {
    fn default() -> Self {
        Self::of(BATCH_COMMANDS_MAX)
    }
}

/// A shard's queues of sessions that wait to start, its negotiation window, and its tunnel admission period.
#[derive(Debug, Default)]
pub(in crate::engine) struct SetupPacer {
    pub(in crate::engine) limits: ConcurrentSetupLimits,
    pub(in crate::engine) lacks_lease: bool,
    is_backlogged: bool,
    open: BTreeMap<SessionIds, SessionStartParams>,
    calls: BTreeMap<SessionIds, SessionStartParams>,
    /// The arrival order of `calls`. It may include calls that have been removed.
    queue: VecDeque<SessionIds>,
    pub(in crate::engine) window: SetupWindow,
    /// The calls in the window.
    slots: BTreeSet<SessionIds>,
    /// When each call entered the window, the earliest first. Some may have left it.
    entered: VecDeque<(Duration, SessionIds)>,
    /// The tunnels that were opened in the period until `period_ends`.
    new_tunnels: usize,
    period_ends: Duration,
    busy_until: Duration,
    /// Until then, new tunnels are expected to bring calls.
    calls_until: Duration,
    /// The highest recent commit latency.
    slowest: Duration,
    slowest_until: Duration,
}

impl SetupPacer {
    /// Queues a session, or returns it if its actor must start now.
    pub(in crate::engine) fn offer(
        &mut self,
        now: Duration,
        ids: SessionIds,
        start: SessionStartParams,
    ) -> Option<SessionStartParams> {
        let row = &start.row;
        // A session with sequence numbers or MPPE cannot wait: its traffic needs the actor, which reserves
        // those numbers and the MPPE keys.
        let is_anchored = row.sequencing_required || row.ppp.as_ref().is_some_and(mppe::is_on);
        match (SessionKind::of(row), row.is_open()) {
            (SessionKind::Switched(_) | SessionKind::Site(_) | SessionKind::Ethernet, _) => Some(start),
            (SessionKind::Terminated, true) if is_anchored => Some(start),
            (SessionKind::Terminated, true) => self.open.insert(ids, start).and(None),
            (SessionKind::Terminated, false) if self.slots.contains(&ids) && !self.lacks_lease => Some(start),
            (SessionKind::Terminated, false) if self.is_full() || self.lacks_lease => {
                // A call that only waits for the lease keeps its slot.
                match self.slots.contains(&ids) {
                    true => self.queue.push_front(ids),
                    false => self.queue.push_back(ids),
                }
                self.calls.insert(ids, start).and(None)
            }
            (SessionKind::Terminated, false) => {
                self.enter(now, ids);
                Some(start)
            }
        }
    }

    /// Adapts the limits to the host's speed, but only while many calls arrive. Tunnels with few calls are
    /// cheap, so lower limits would only make their LACs give up.
    pub(in crate::engine) fn update_limits(
        &mut self,
        now: Duration,
        entry_capacity: usize,
    ) -> ConcurrentSetupLimits {
        if self.slots.len() >= ADAPTIVE_THRESHOLD.min(self.window.size() / 2) {
            self.calls_until = now + BUSY_HOLD_TIME;
        }
        self.limits = match now < self.calls_until {
            true => ConcurrentSetupLimits::of(entry_capacity),
            false => ConcurrentSetupLimits::default(),
        };
        self.limits.negotiations = self.window.size();
        self.limits
    }

    /// Must be called at every turn. `is_backlogged` tells whether unanswered calls wait for a slot.
    pub(in crate::engine) fn update_window(
        &mut self,
        now: Duration,
        sample: LoadSample,
        is_backlogged: bool,
    ) {
        self.is_backlogged = is_backlogged;
        self.window.update(
            now,
            sample,
            self.slots.len(),
            is_backlogged || (self.is_full() && !self.lacks_lease),
        );
    }

    /// The slots that are left for new calls.
    pub(in crate::engine) fn free_slots(&self) -> usize {
        self.window.size().saturating_sub(self.slots.len() + self.calls.len())
    }

    /// The connected calls that wait for a slot.
    pub(in crate::engine) fn queued_calls(&self) -> usize {
        self.calls.len()
    }

    /// Whether a new call would have to wait.
    fn is_full(&self) -> bool {
        !self.calls.is_empty() || self.slots.len() >= self.limits.negotiations
    }

    /// Returns whether new tunnels must wait because the negotiation window is full.
    pub(in crate::engine) fn delays_tunnels(&self, now: Duration) -> bool {
        (self.is_full() || self.is_backlogged) && now < self.period_ends + TUNNEL_DELAY_MAX
    }

    /// Whether [`ConcurrentSetupLimits::new_tunnels`] allows another tunnel.
    pub(in crate::engine) fn admits_tunnel(&self, now: Duration) -> bool {
        self.new_tunnels < self.limits.new_tunnels || now >= self.period_ends
    }

    /// Counts a tunnel that was opened.
    pub(in crate::engine) fn note_tunnel(&mut self, now: Duration, commit_time: Duration) {
        if now >= self.period_ends {
            self.new_tunnels = 0;
            let least = if now < self.busy_until { TUNNEL_PERIOD_BUSY } else { ShardEngine::TURN };
            self.period_ends = now + commit_time.clamp(least, TUNNEL_PERIOD_MAX);
        }
        self.new_tunnels += 1;
    }

    /// Returns whether this call waits for a slot in the window.
    pub(in crate::engine) fn is_queued(&self, ids: SessionIds) -> bool {
        self.calls.contains_key(&ids)
    }

    /// Removes and returns a queued session.
    pub(in crate::engine) fn take(&mut self, ids: SessionIds) -> Option<SessionStartParams> {
        self.open.remove(&ids).or_else(|| self.calls.remove(&ids))
    }

    /// Frees the window slot of a call that is online or has ended.
    pub(in crate::engine) fn finish(&mut self, ids: SessionIds) {
        self.slots.remove(&ids);
    }

    /// Whether any session waits.
    pub(in crate::engine) fn has_waiting(&self) -> bool {
        !self.open.is_empty() || !self.calls.is_empty()
    }

    /// Returns the sessions that start in this turn. `commit_time` is the current commit latency.
    pub(in crate::engine) fn take_due(
        &mut self,
        now: Duration,
        commit_time: Duration,
    ) -> Vec<(SessionIds, SessionStartParams)> {
        let commit_time = commit_time + self.window.inbox_delay(now);
        if commit_time >= self.slowest || now >= self.slowest_until {
            (self.slowest, self.slowest_until) = (commit_time, now + BUSY_HOLD_TIME);
        }
        if self.slots.len() + self.calls.len() >= self.limits.negotiations {
            self.busy_until = now + BUSY_HOLD_TIME;
        }
        let timeout = (self.slowest * WINDOW_TIMEOUT_COMMITS).clamp(WINDOW_TIMEOUT_MIN, WINDOW_TIMEOUT_MAX);
        while let Some((_, ids)) = self.entered.pop_front_if(|(since, _)| *since + timeout <= now) {
            self.finish(ids);
        }
        let mut due: Vec<_> = std::iter::from_fn(|| self.open.pop_first()).take(OPEN_PER_TURN).collect();
        while !self.lacks_lease
            && let Some(ids) = self
                .queue
                .pop_front_if(|ids| self.slots.len() < self.limits.negotiations || self.slots.contains(ids))
        {
            if let Some(start) = self.calls.remove(&ids) {
                self.enter(now, ids);
                due.push((ids, start));
            }
        }
        due
    }

    /// Gives a call a slot.
    pub(in crate::engine) fn enter(&mut self, now: Duration, ids: SessionIds) {
        self.slots.insert(ids);
        self.entered.push_back((now, ids));
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::records::{NcpRow, PppRow, SessionState};
    use holdfast_protocol::{SessionId, TunnelId};

    use super::*;

    const T0: Duration = Duration::ZERO;

    fn ids(number: usize) -> SessionIds {
        TunnelId::new(1).zip(SessionId::new(number as u16)).expect("nonzero ID")
    }

    /// Offers sessions, and returns how many start immediately.
    fn offer(starts: &mut SetupPacer, row: SessionRow, numbers: impl Iterator<Item = usize>) -> usize {
        let row = Arc::new(row);
        let start = || SessionStartParams { row: row.clone(), proxy: None, is_new: true };
        numbers.filter_map(|number| starts.offer(T0, ids(number), start())).count()
    }

    fn due(starts: &mut SetupPacer, now: Duration, commit_time: Duration) -> Vec<SessionIds> {
        starts.take_due(now, commit_time).into_iter().map(|(ids, _)| ids).collect()
    }

    #[test]
    fn calls_beyond_the_window_are_queued_in_fifo_order() {
        let mut starts = SetupPacer::default();
        assert_eq!(offer(&mut starts, SessionRow::default(), (1..=INITIAL_WINDOW + 4).rev()), INITIAL_WINDOW);
        assert!(starts.is_full() && due(&mut starts, T0, T0).is_empty());
        assert!(starts.delays_tunnels(T0) && !starts.delays_tunnels(TUNNEL_DELAY_MAX));
        assert!(starts.take(ids(3)).is_some(), "the caller hangs up");
        [100, 101].into_iter().for_each(|number| starts.finish(ids(number)));
        assert_eq!(offer(&mut starts, SessionRow::default(), 9_000..9_001), 0, "calls start in order");
        assert_eq!(due(&mut starts, T0, T0), [4, 2].map(ids));
    }

    #[test]
    fn slow_host_lowers_the_limits_only_while_many_calls_arrive() {
        let mut starts = SetupPacer::default();
        assert_eq!(starts.update_limits(T0, 1).new_tunnels, NEW_TUNNELS_MAX);
        offer(&mut starts, SessionRow::default(), 1..=ADAPTIVE_THRESHOLD);
        starts.update_limits(T0, 1);
        (0..NEW_TUNNELS_MIN).for_each(|_| starts.note_tunnel(T0, T0));
        assert!(!starts.admits_tunnel(T0));
        starts.update_limits(T0, BATCH_COMMANDS_MAX);
        assert!(starts.admits_tunnel(T0));
        (1..=1_000).for_each(|number| starts.finish(ids(number)));
        assert_eq!(
            [T0, BUSY_HOLD_TIME].map(|now| starts.update_limits(now, 1).new_tunnels),
            [NEW_TUNNELS_MIN, NEW_TUNNELS_MAX]
        );
    }

    #[test]
    fn stuck_calls_free_their_setup_slot_sooner_on_an_idle_node() {
        for (commit_time, timeout) in [(T0, WINDOW_TIMEOUT_MIN), (Duration::from_secs(9), WINDOW_TIMEOUT_MAX)]
        {
            let mut starts = SetupPacer::default();
            offer(&mut starts, SessionRow::default(), 1..=INITIAL_WINDOW + 1);
            assert!(due(&mut starts, timeout / 2, commit_time).is_empty());
            assert_eq!(due(&mut starts, timeout, commit_time).len(), 1);
            assert!(!starts.is_full() && !starts.has_waiting());
        }
    }

    #[test]
    fn one_quick_commit_does_not_relax_the_pacing_of_a_busy_node() {
        let mut starts = SetupPacer::default();
        offer(&mut starts, SessionRow::default(), 1..=INITIAL_WINDOW + 1);
        assert!(
            due(&mut starts, T0, WINDOW_TIMEOUT_MAX).is_empty()
                && due(&mut starts, BUSY_HOLD_TIME / 2, T0).is_empty()
        );
        assert_eq!(due(&mut starts, BUSY_HOLD_TIME, T0).len(), 1);
        (0..NEW_TUNNELS_MAX).for_each(|_| starts.note_tunnel(BUSY_HOLD_TIME, T0));
        assert_eq!(
            [2, 1].map(|part| starts.admits_tunnel(BUSY_HOLD_TIME + TUNNEL_PERIOD_BUSY / part)),
            [false, true]
        );
    }

    #[test]
    fn tunnel_admission_slows_down_as_commit_latency_rises() {
        for (commit_ms, periods) in [(1, 200), (100, 20), (9_000, 5)] {
            let (mut starts, mut opened) = (SetupPacer::default(), 0);
            for now in (0..2_000).map(Duration::from_millis) {
                while starts.admits_tunnel(now) {
                    starts.note_tunnel(now, Duration::from_millis(commit_ms));
                    opened += 1;
                }
            }
            assert_eq!(opened, periods * NEW_TUNNELS_MAX);
        }
    }

    #[test]
    fn open_sessions_are_restored_in_batches_but_sequenced_ones_at_once() {
        let open = |sequencing_required| SessionRow {
            state: SessionState::Connected.into(),
            sequencing_required,
            ppp: Some(PppRow {
                ipcp: Some(Box::new(NcpRow { open: true, ..NcpRow::default() })),
                ..PppRow::default()
            }),
            ..SessionRow::default()
        };
        let mut starts = SetupPacer::default();
        assert_eq!(offer(&mut starts, open(false), 1..=OPEN_PER_TURN + 2), 0);
        assert_eq!(offer(&mut starts, open(true), 9_000..9_001), 1);
        assert!(!starts.is_full() && starts.take(ids(7)).is_some());
        assert_eq!([(); 3].map(|()| due(&mut starts, T0, T0).len()), [OPEN_PER_TURN, 1, 0]);
    }
}
