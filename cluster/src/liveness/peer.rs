//! The failure detector's state machine for one other member.
//!
//! ```text
//!            | Answered | Overdue | Closed
//!   ---------+----------+---------+---------
//!   Unheard  | Alive    | Down    | Unheard
//!   Alive    | Alive    | Down    | Down
//!   Down     | Alive    | Down    | Down
//! ```
//! A member that has never answered keeps its grace period even if its port is closed, because it may be
//! about to start.

use std::time::Duration;

use super::adaptive_timeout::MinRoundTripTime;
use super::stall_detection::Health;
use crate::datagrams::Standing;
use crate::failure_timeout_and_lease::Timers;
use crate::limits::START_GRACE_MS;
use crate::reachability::Reachability;

/// A member's state, as seen by this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// The member has not answered yet, and its grace period is running.
    Unknown,
    /// The member answers probes and applies committed entries.
    Alive,
    /// The member has stopped answering probes or applying entries.
    Down,
}

/// An input to a member's state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// The member acknowledged a probe, and has reached the index that this node had applied when contact
    /// resumed.
    Answered,
    /// The member has timed out.
    Overdue,
    /// The member's connection was closed, and a new one was refused.
    Closed,
}

impl State {
    pub(super) fn next(self, event: Event) -> Self {
        match (self, event) {
            (Self::Unknown | Self::Alive | Self::Down, Event::Answered) => Self::Alive,
            (Self::Unknown | Self::Alive | Self::Down, Event::Overdue) => Self::Down,
            (Self::Unknown, Event::Closed) => Self::Unknown,
            (Self::Alive | Self::Down, Event::Closed) => Self::Down,
        }
    }
}

/// Detects duplicate and outdated messages by the sender's boot ID and sequence number.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DuplicateFilter {
    boot: u64,
    sequence: u64,
}

impl DuplicateFilter {
    /// Records a message and returns whether it is newer than all earlier ones. A different `boot` resets the
    /// sequence.
    pub(super) fn accept_if_newer(&mut self, boot: u64, sequence: u64) -> bool {
        let is_newer = boot != self.boot || sequence > self.sequence;
        if is_newer {
            *self = Self { boot, sequence };
        }
        is_newer
    }
}

/// The state and the latest reports of another member.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) state: State,
    /// When this node started to track the member.
    added_at: Duration,
    /// When the member last acknowledged a probe.
    last_ack: Duration,
    /// When the member was last seen to apply an entry or to be up to date.
    progressed: Duration,
    applied: u64,
    /// Duplicate detection for the member's probes. The field `acks` does the same for its acknowledgements.
    pub(super) probes: DuplicateFilter,
    pub(super) acks: DuplicateFilter,
    pub(super) incarnation: u64,
    /// Whether the member has routes to the LACs and the core, as it last reported.
    pub(super) reachability: Reachability,
    /// The member reports a full disk.
    pub(super) disk_full: bool,
    /// The member's reported health.
    pub(super) health: Health,
    pub(super) wanted_timeout: Duration,
    pub(super) reported_at: Duration,
    pub(super) round_trip: MinRoundTripTime,
    /// The index that the member must apply to be considered alive again. `None` while it does not answer.
    catch_up: Option<u64>,
    /// Acknowledgements of probes with a lower sequence number do not prove that the member is alive.
    floor: u64,
    /// The number of pending proposals to reassign the member's groups.
    pub(super) replacing: u32,
    /// The index that the member must apply before this leader grants it a lease.
    must_apply: u64,
    /// When this node, as leader, last granted the member a lease.
    granted: Option<Duration>,
    /// The send time of the newest probe that the member acknowledged as this node's follower in this term.
    pub(super) supported: Option<Duration>,
    /// The latest time at which the member can have acknowledged a probe as the follower of another leader,
    /// or of this node in an earlier term.
    pub(super) other_support: Option<Duration>,
}

impl Peer {
    pub(super) fn new(now: Duration) -> Self {
        Self {
            state: State::Unknown,
            added_at: now,
            last_ack: now,
            progressed: now,
            applied: 0,
            probes: DuplicateFilter::default(),
            acks: DuplicateFilter::default(),
            incarnation: 0,
            reachability: Reachability::default(),
            disk_full: false,
            health: Health::Well,
            wanted_timeout: Duration::ZERO,
            reported_at: now,
            round_trip: MinRoundTripTime::default(),
            catch_up: None,
            floor: 0,
            replacing: 0,
            must_apply: 0,
            granted: None,
            supported: None,
            other_support: None,
        }
    }

    /// Returns the applied index that the member last reported.
    pub(super) fn applied(&self) -> u64 {
        self.applied
    }

    /// Records the status from a probe or an acknowledgement of the member.
    pub(super) fn record_status(&mut self, now: Duration, status: &Standing, our_applied: u64) {
        // Any change is progress, because a restarted process begins at a lower index.
        if status.applied != self.applied || status.applied >= our_applied {
            self.progressed = now;
        }
        self.applied = status.applied;
        self.incarnation = self.incarnation.max(status.incarnation);
        self.reachability = Reachability::from_status(status);
        self.disk_full = status.full;
        self.health = status.health().into();
        self.wanted_timeout = ms(status.wanted_timeout_ms.into());
        self.reported_at = now;
    }

    /// Records that the member acknowledged a probe. Returns whether the member has just become alive.
    pub(super) fn record_ack(&mut self, now: Duration, sequence: u64, our_applied: u64) -> bool {
        if sequence < self.floor {
            return false;
        }
        self.last_ack = now;
        let target = *self.catch_up.get_or_insert(our_applied);
        if self.state != State::Alive && self.applied < target {
            return false;
        }
        self.transition(Event::Answered)
    }

    /// Checks the member's deadline. Returns whether the member has just gone down.
    pub(super) fn check_timeout(&mut self, now: Duration, timers: Timers) -> bool {
        if self.state == State::Down && now >= self.last_ack + timers.timeout() {
            self.catch_up = None;
        }
        now >= self.deadline(timers) && self.transition(Event::Overdue)
    }

    /// Records that the member's process has exited. `floor` is the sequence number of the next probe.
    /// Returns whether the member has just gone down.
    pub(super) fn record_process_exit(&mut self, floor: u64) -> bool {
        self.floor = floor;
        self.transition(Event::Closed)
    }

    /// Extends the deadlines after a local stall, during which this node may have missed the member's
    /// messages. The leases last longer too, because the stall may have been a jump of this node's clock.
    pub(super) fn extend_deadlines(&mut self, lateness: Duration) {
        self.added_at += lateness;
        self.last_ack += lateness;
        self.progressed += lateness;
        // Otherwise this node would see no healthy quorum after a long stall, and lengthen the timers of all members.
        if self.state == State::Alive {
            self.reported_at += lateness;
        }
        self.granted.iter_mut().chain(&mut self.other_support).for_each(|at| *at += lateness);
    }

    /// Grants a lease, unless the member is about to time out or may not have applied a reassignment of its
    /// groups. `applied` is the index in the member's probe.
    pub(super) fn try_grant_lease(&mut self, now: Duration, applied: u64, timers: Timers) -> bool {
        let caught_up = self.replacing == 0 && applied >= self.must_apply;
        let may = self.state == State::Alive
            && caught_up
            && now + timers.lease_renewal_cutoff() < self.timeout_at(timers);
        if may {
            self.granted = Some(now);
        }
        may
    }

    /// Returns when this node last granted the member a lease, or else when it started to track the member.
    pub(super) fn last_lease_granted(&self) -> Duration {
        self.granted.unwrap_or_default().max(self.added_at)
    }

    /// Returns when the last granted lease has certainly expired, allowing for clock drift.
    pub(super) fn lease_expiry(&self, timers: Timers) -> Duration {
        self.granted.map_or(Duration::ZERO, |granted| granted + timers.lease_wait())
    }

    /// Records that the member, as this node's follower, acknowledged the probe sent at `sent`, and has
    /// supported no other leader since `others`.
    pub(super) fn record_support(&mut self, sent: Duration, others: Duration) {
        self.supported = self.supported.max(Some(sent));
        // Each acknowledgement gives an upper bound for the same moment, so the lowest is the most accurate.
        self.other_support = Some(self.other_support.map_or(others, |known| known.min(others)));
    }

    /// Records that a proposal to reassign the member's groups was decided or lost. Its log entry, if any, is
    /// at or below `index`.
    pub(super) fn finish_reassignment(&mut self, index: u64) {
        self.replacing = self.replacing.saturating_sub(1);
        self.must_apply = self.must_apply.max(index);
    }

    /// Resets the state that is valid only for one term and leader. `last` is the last log index.
    pub(super) fn change_view(&mut self, last: u64) {
        self.replacing = 0;
        self.must_apply = last;
        self.supported = None;
        self.other_support = None;
    }

    /// Applies an event. Returns whether the state changed.
    fn transition(&mut self, event: Event) -> bool {
        let before = self.state;
        self.state = before.next(event);
        if self.state == State::Down && before != State::Down {
            self.catch_up = None;
        }
        self.state != before
    }

    fn deadline(&self, timers: Timers) -> Duration {
        match self.state {
            State::Unknown => self.timeout_at(timers),
            State::Alive => self.timeout_at(timers).max(self.lease_expiry(timers)),
            State::Down => Duration::MAX,
        }
    }

    /// Returns when the member times out, ignoring any lease that it holds.
    fn timeout_at(&self, timers: Timers) -> Duration {
        match self.state {
            State::Unknown => self.added_at + ms(START_GRACE_MS),
            State::Alive | State::Down => {
                (self.last_ack + timers.timeout()).min(self.progressed + timers.apply_timeout())
            }
        }
    }
}

fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    const T0: Duration = Duration::from_secs(50);

    #[test]
    fn state_transitions_match_the_table() {
        use Event::{Answered, Closed, Overdue};
        use State::{Alive, Down, Unknown};
        let cells = [
            (Unknown, Answered, Alive),
            (Unknown, Overdue, Down),
            (Unknown, Closed, Unknown),
            (Alive, Answered, Alive),
            (Alive, Overdue, Down),
            (Alive, Closed, Down),
            (Down, Answered, Alive),
            (Down, Overdue, Down),
            (Down, Closed, Down),
        ];
        for (state, event, next) in cells {
            assert_eq!(state.next(event), next, "{state:?}, {event:?}");
        }
    }

    fn status_with_applied(applied: u64) -> Standing {
        Standing { applied, ..Standing::default() }
    }

    /// Returns a member that has been alive since `T0` and, like this node, is at index 10.
    fn live_peer() -> Peer {
        let mut peer = Peer::new(T0);
        peer.record_status(T0, &status_with_applied(10), 10);
        assert!(peer.record_ack(T0, 1, 10));
        peer
    }

    #[test]
    fn duplicate_and_older_messages_are_ignored() {
        let mut newest = DuplicateFilter::default();
        let samples = [(7, 1), (7, 1), (7, 3), (7, 2), (8, 1), (8, 1)];
        let samples = samples.map(|(boot, sequence)| newest.accept_if_newer(boot, sequence));
        assert_eq!(samples, [true, false, true, false, true, false]);
    }

    #[test]
    fn unresponsive_member_is_down_after_300_ms() {
        let mut peer = live_peer();
        assert!(!peer.check_timeout(T0 + ms(299), Timers::default()));
        assert!(peer.check_timeout(T0 + ms(300), Timers::default()));
        assert!(!peer.check_timeout(T0 + ms(400), Timers::default()), "reported once");
    }

    #[test]
    fn member_that_answers_but_applies_no_entries_is_down_after_500_ms() {
        let mut peer = live_peer();
        for after in (20..500).step_by(20) {
            peer.record_status(T0 + ms(after), &status_with_applied(10), 11);
            assert!(
                !peer.record_ack(T0 + ms(after), 1, 11)
                    && !peer.check_timeout(T0 + ms(after), Timers::default())
            );
        }
        assert!(peer.check_timeout(T0 + ms(500), Timers::default()));
        assert!(!peer.record_ack(T0 + ms(500), 1, 11), "the peer has not caught up");
        peer.record_status(T0 + ms(501), &status_with_applied(11), 12);
        assert!(peer.record_ack(T0 + ms(501), 1, 12), "the target is our index at its first new ack");
    }

    #[test]
    fn member_of_an_idle_cluster_is_not_declared_down() {
        let mut peer = live_peer();
        for after in (20..5_000).step_by(20) {
            peer.record_status(T0 + ms(after), &status_with_applied(10), 10);
            assert!(
                !peer.record_ack(T0 + ms(after), 1, 10)
                    && !peer.check_timeout(T0 + ms(after), Timers::default())
            );
        }
    }

    #[test]
    fn member_is_not_down_until_its_lease_has_expired() {
        let mut peer = live_peer();
        assert!(peer.try_grant_lease(T0 + ms(199), 0, Timers::default()));
        assert!(!peer.try_grant_lease(T0 + ms(200), 0, Timers::default()), "it may be down in 100 ms");
        assert!(!peer.check_timeout(T0 + ms(418), Timers::default()));
        assert!(peer.check_timeout(T0 + ms(419), Timers::default()));
        assert!(!peer.try_grant_lease(T0 + ms(419), 0, Timers::default()));
    }

    #[test]
    fn no_lease_until_member_has_applied_its_reassignment() {
        let mut peer = live_peer();
        peer.change_view(10);
        assert!(
            !peer.try_grant_lease(T0, 9, Timers::default())
                && peer.try_grant_lease(T0, 10, Timers::default()),
            "entries from earlier leaders must be applied first"
        );
        peer.replacing = 2;
        assert!(!peer.try_grant_lease(T0, 99, Timers::default()));
        peer.finish_reassignment(12);
        assert!(!peer.try_grant_lease(T0, 99, Timers::default()), "another proposal is pending");
        peer.finish_reassignment(14);
        assert!(
            !peer.try_grant_lease(T0, 13, Timers::default())
                && peer.try_grant_lease(T0, 14, Timers::default())
        );
    }

    #[test]
    fn only_probes_sent_after_a_disconnect_revive_a_member() {
        let mut peer = live_peer();
        assert!(peer.record_process_exit(5));
        assert!(!peer.record_ack(T0 + ms(1), 4, 10));
        assert!(peer.record_ack(T0 + ms(2), 5, 10));
    }

    #[test]
    fn local_stall_extends_the_timeout() {
        let mut peer = live_peer();
        peer.extend_deadlines(ms(30_000));
        assert!(!peer.check_timeout(T0 + ms(30_299), Timers::default()));
        assert!(peer.check_timeout(T0 + ms(30_300), Timers::default()));
    }
}
