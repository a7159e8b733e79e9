//! Failure detection and ownership leases between cluster members.
//!
//! Every node sends probes (heartbeats) to every other node, and acknowledges theirs. A member is alive if it
//! has acknowledged a probe within [`SILENCE_MS`] *and* keeps applying committed entries. Every node tracks
//! this for every member, so a new leader need not wait for another timeout. Only the leader acts on the
//! result, through [`Liveness::judgement`].
//!
//! # Why a former owner cannot send after a failover
//!
//! A node sends messages that need no commit only while it holds a lease, that is, until
//! [`Liveness::fresh_until`]. A member *supports* a leader when it acknowledges that leader's probe as its
//! follower. Let `q` be the time at which the leader sent the newest probes that a quorum acknowledged in
//! this manner.
//!
//! 1. The leader's own lease lasts until `q + 200 ms` ([`LEASE_MS`]).
//! 2. Suppose that a member sends a probe at `s`, and the leader acknowledges it at `r >= s`. The member's
//!    lease ends at `s + 200 ms` or with the leader's own lease, whichever is earlier. The acknowledgement
//!    carries the remaining time of the leader's lease.
//! 3. *Failover by the same leader.* The leader stops renewing a member's lease 100 ms before the member
//!    would time out ([`LEASE_DOUBT_MS`]). It declares the member down no earlier than 220 ms after the last
//!    renewal. If that renewal was at `r`, the lease has expired by `r + 200 ms`.
//! 4. *Failover by a new leader.* Each follower reports how long ago it last supported any other leader. The
//!    quorum that supports the new leader shares a member with the quorum of step 1. That member supported
//!    the old leader at `q` or later, and has stopped since. All leases from earlier leaders have therefore
//!    expired 220 ms after the latest time that the new quorum reports, and the new leader starts no failover
//!    before then. After a leader crash this adds no delay, because the election takes longer.
//!
//! ## Members that come back
//!
//! A returning member may not have applied the entry that reassigned its groups. A leader therefore grants a
//! lease, also to itself, only to a node that has applied every reassignment that can be in a log:
//!
//! * Reassignments by earlier leaders: the node must have applied the log up to the index at which this
//!   leader took office.
//! * This leader's reassignments of that node's groups: there is no lease while one is pending. Afterwards,
//!   the node must have applied the log up to the index of the result.
//!
//! ## Degraded members
//!
//! A live member that has *lost its routes to the LACs or to the core* reports this, and its groups move to
//! more capable members. The new owner may apply that move before the old owner does. The leader therefore
//! stops renewing the old owner's lease as soon as it receives the report (or gives up its own lease, if it
//! is that owner). It proposes the move only after the 220 ms of step 3, so the argument above holds for this
//! owner too. The old owner gets no new lease until it has applied the move.
//!
//! The same procedure applies to a member whose *disk is full* ([`degraded`]), and to one whose threads stall or
//! hang ([`Health`]).
//!
//! ## Assumptions
//!
//! The times above are the defaults. All of them grow in proportion to the cluster's failure timeout, and
//! [`Timers`] explains why the argument holds while that timeout changes.
//!
//! The extra 20 ms ([`LEASE_MARGIN_MS`]) cover differences in clock rate. Clock readings of different nodes
//! are never compared, and nothing depends on when Raft's state reaches this module. Every wait for another
//! node's lease excludes local stalls, which may be jumps of the clock. A node's own lease includes them.
//!
//! If a member's connection is closed and a new one is refused, the leader does not wait, because the member's
//! process has almost certainly exited. A firewall's TCP reset looks the same, so anything that two nodes must never
//! do together, such as bridging a VLAN, also waits for one lease after the failover.
//!
//! This module has no sockets or clocks. `now` is the time since boot (CLOCK_BOOTTIME, which includes time in
//! suspend), and the transport has authenticated all incoming messages.

mod adaptive_timeout;
mod degraded;
mod failover;
mod follower_lease;
mod heartbeats;
pub mod isolation;
mod peer;
mod quorum;
mod stall_detection;

#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use prost::Message;

use holdfast_planted_bugs::{Bug, is_planted};

use crate::ids::NodeId;

pub use degraded::{Service, most_able};
pub use failover::{Judgement, Reassign};
pub use quorum::Members;
pub use stall_detection::{Health, Monitor, Report, without_sick};

use self::adaptive_timeout::AdaptiveTimeoutState;
use self::degraded::LeaderStepDown;
use self::failover::{FailoverContext, FailoverPlanner};
use self::follower_lease::FollowerLease;
use self::isolation::IsolationDetector;
use self::peer::{Peer, State};
use crate::datagrams::Datagram;
use crate::datagrams::datagram::Body;
use crate::failure_timeout_and_lease::Timers;
use crate::limits::{
    LEASE_DOUBT_MS, LEASE_MARGIN_MS, LEASE_MS, NO_QUORUM_MS, PROBE_OCTETS_MAX, SILENCE_MS, START_GRACE_MS,
};
use crate::reachability::{self, Reachability};
use crate::table::Ownership;

// The safety argument in the module documentation depends on these relations.
const _: () = assert!(LEASE_MS + LEASE_MARGIN_MS <= SILENCE_MS);
const _: () =
    assert!(LEASE_DOUBT_MS < SILENCE_MS && SILENCE_MS < START_GRACE_MS && NO_QUORUM_MS > SILENCE_MS);

/// The Raft state of this node's replica. A view with a lower term than an earlier one is ignored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// The leader of the term, or 0 if unknown.
    pub leader: NodeId,
    /// Raft's term.
    pub term: u64,
    /// The last log index that was applied.
    pub applied: u64,
    /// The last index in the log, applied or not. On a new leader, this must be at least the index of its
    /// term's first entry.
    pub last: u64,
    /// The incarnation (process start count) with which this process has registered in the session table
    /// (command `Take`), or 0 before that.
    pub incarnation: u64,
}

/// A datagram to send, or an event from the failure detector. Handle outputs in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a probe or an acknowledgement to a member.
    Send {
        /// The destination member.
        to: NodeId,
        /// The encoded datagram, at most [`PROBE_OCTETS_MAX`] bytes.
        octets: Vec<u8>,
    },
    /// This node now considers the member down.
    Down(NodeId),
    /// The member answered for the first time, or is alive again.
    Back(NodeId),
    /// `true`: this node has had no leader or no quorum for [`NO_QUORUM_MS`]. `false`: it has both again.
    LacksQuorum(bool),
}

/// Why a datagram was dropped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProbeError {
    /// The sender is not a member.
    #[error("node {0} is not a member")]
    Stranger(NodeId),
    /// The datagram is too long.
    #[error("a probe of {0} bytes exceeds the limit of {PROBE_OCTETS_MAX}")]
    TooLong(usize),
    /// The datagram cannot be decoded.
    #[error("cannot decode a probe: {0}")]
    Malformed(#[from] prost::DecodeError),
    /// The datagram is neither a probe nor an acknowledgement, or lacks the sender's status.
    #[error("unknown probe type")]
    UnknownKind,
}

/// The failure detector of one node.
#[derive(Debug)]
pub struct Liveness {
    me: NodeId,
    boot: u64,
    members: Members,
    peers: BTreeMap<NodeId, Peer>,
    /// Removed members, each with the expiry of the last lease that this node granted to it.
    removed: BTreeMap<NodeId, Duration>,
    view: View,
    /// On the leader: the last log index when it took office. All ownership changes that earlier leaders
    /// proposed are at or below this index.
    inherited: u64,
    /// On the leader: the number of pending proposals to reassign its own groups.
    replacing_self: u32,
    follower_lease: FollowerLease,
    failover: FailoverPlanner,
    reachability: Reachability,
    /// This node's disk is full.
    disk_full: bool,
    ineligible: BTreeSet<NodeId>,
    health: Health,
    step_down: LeaderStepDown,
    isolation: IsolationDetector,
    timers: Timers,
    tuning: AdaptiveTimeoutState,
    /// Recent probes with their sending times. An acknowledgement that takes longer than the failure timeout
    /// only measures the round trip.
    rounds: VecDeque<(u64, Duration)>,
    next_sequence: u64,
    next_round: Duration,
    /// When this node last had both a leader and a quorum.
    connected_at: Duration,
    isolated: bool,
    outputs: VecDeque<Output>,
}

impl Liveness {
    /// Creates a detector whose first probes are due immediately. `boot` must differ from the value of every
    /// earlier process of this node.
    pub fn new(me: NodeId, boot: u64, members: Members, now: Duration) -> Self {
        let mut liveness = Self {
            me,
            boot,
            members: Members::default(),
            peers: BTreeMap::new(),
            removed: BTreeMap::new(),
            view: View::default(),
            inherited: 0,
            replacing_self: 0,
            follower_lease: FollowerLease::new(now),
            failover: FailoverPlanner::default(),
            reachability: Reachability::default(),
            disk_full: false,
            ineligible: BTreeSet::new(),
            health: Health::Well,
            timers: Timers::default(),
            tuning: AdaptiveTimeoutState::default(),
            step_down: LeaderStepDown::default(),
            isolation: IsolationDetector::new(now),
            rounds: VecDeque::new(),
            next_sequence: 1,
            next_round: now,
            connected_at: now,
            isolated: false,
            outputs: VecDeque::new(),
        };
        liveness.set_members(now, members);
        liveness
    }

    /// Updates the membership. New members get [`START_GRACE_MS`] to answer.
    pub fn set_members(&mut self, now: Duration, members: Members) {
        self.compensate_for_local_stall(now);
        let mut all = members.all();
        all.remove(&self.me);
        self.removed.retain(|node, over| *over > now && !all.contains(node));
        for (node, peer) in self.peers.extract_if(.., |node, _| !all.contains(node)) {
            self.isolation.record_removed_member(now, node, peer.applied());
            self.removed.insert(node, peer.lease_expiry(self.timers));
        }
        for node in all {
            self.peers.entry(node).or_insert_with(|| Peer::new(now));
        }
        self.isolation.forget_rejoined_members(&members.all());
        self.members = members;
    }

    /// Updates the Raft state. Call this immediately when the leader or term changes, and before the next
    /// probe round when another field changes.
    pub fn set_view(&mut self, now: Duration, view: View) {
        self.compensate_for_local_stall(now);
        if view.term < self.view.term {
            return;
        }
        if (view.term, view.leader) != (self.view.term, self.view.leader) {
            self.follower_lease.change_view(now, self.view.leader == self.me);
            self.failover = FailoverPlanner::default();
            self.step_down = LeaderStepDown::default();
            self.isolation.change_view(now);
            self.inherited = view.last;
            self.replacing_self = 0;
            self.peers.values_mut().for_each(|peer| peer.change_view(view.last));
        }
        self.view = view;
        self.isolation.record_applied(view.applied);
    }

    /// Sets whether this node has routes to the LACs and to the ISP's core. It reports this in its probes and
    /// acknowledgements.
    pub fn set_reachability(&mut self, reachability: Reachability) {
        self.reachability = reachability;
        if is_planted(Bug::LostRouteUnreported) {
            self.reachability = Reachability::default();
        }
        for route in [&mut self.reachability.lacs, &mut self.reachability.core] {
            if is_planted(Bug::DoubtUnsaid)
                && matches!(
                    route,
                    crate::reachability::RouteState::InDoubt | crate::reachability::RouteState::Returning
                )
            {
                *route = crate::reachability::RouteState::There;
            }
        }
    }

    /// Handles a probe or an acknowledgement from a member.
    ///
    /// # Errors
    /// The datagram is invalid, and is dropped without effect.
    pub fn handle_message(&mut self, now: Duration, from: NodeId, octets: &[u8]) -> Result<(), ProbeError> {
        self.compensate_for_local_stall(now);
        if octets.len() > PROBE_OCTETS_MAX {
            return Err(ProbeError::TooLong(octets.len()));
        }
        if !self.peers.contains_key(&from) {
            return Err(ProbeError::Stranger(from));
        }
        match Datagram::decode(octets)?.body {
            Some(Body::Probe(probe)) => self.handle_probe(now, from, &probe),
            Some(Body::Ack(ack)) => self.handle_ack(now, from, &ack),
            None => Err(ProbeError::UnknownKind),
        }
    }

    /// Marks a member as down because its process has exited: its connection was closed, and a new one was
    /// refused (ECONNREFUSED).
    pub fn handle_closed(&mut self, now: Duration, node: NodeId) {
        self.compensate_for_local_stall(now);
        let floor = self.next_sequence;
        if self.peers.get_mut(&node).is_some_and(|peer| peer.record_process_exit(floor)) {
            self.outputs.push_back(Output::Down(node));
        }
    }

    /// Sends the next probes and marks members that have timed out as down. Does nothing before
    /// [`Self::poll_timeout`].
    pub fn handle_timeout(&mut self, now: Duration) {
        self.compensate_for_local_stall(now);
        if now < self.next_round {
            return;
        }
        self.mark_leader_in_sync(now);
        self.update_horizon(now);
        self.send_probes(now);
        for (node, peer) in &mut self.peers {
            if peer.check_timeout(now, self.timers) {
                self.outputs.push_back(Output::Down(*node));
            }
        }
        self.check_connected(now);
    }

    /// Returns when to call [`Self::handle_timeout`] next. A late call extends all members' deadlines by the
    /// delay.
    pub fn poll_timeout(&self) -> Duration {
        self.next_round
    }

    /// Returns the next output. Drain the outputs after each input.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns when this node's lease expires, on the clock of `now`. Until then, the node may send messages
    /// that need no commit. The time is in the past if the node has no lease. `None` means no expiry, in a
    /// cluster of one.
    pub fn fresh_until(&self) -> Option<Duration> {
        if self.members.is_sole_voter(self.me) {
            return None;
        }
        if !self.is_leader() {
            return Some(self.follower_lease.lease_until);
        }
        match self.failover.is_losing_groups(self.me) || self.replacing_self > 0 {
            true => Some(Duration::ZERO),
            false => Some(self.leader_lease_expiry()),
        }
    }

    /// Returns whether this node considers the member alive. Always true for this node itself.
    pub fn is_alive(&self, node: NodeId) -> bool {
        node == self.me || self.peers.get(&node).is_some_and(|peer| peer.state == State::Alive)
    }

    /// Returns the members that this node considers alive, with their incarnations (0 if unknown).
    pub fn alive(&self) -> BTreeMap<NodeId, u64> {
        let peers = self.peers.iter().filter(|(_, peer)| peer.state == State::Alive);
        let mut alive: BTreeMap<NodeId, u64> = peers.map(|(node, peer)| (*node, peer.incarnation)).collect();
        alive.insert(self.me, self.view.incarnation);
        alive
    }

    /// Returns what each live member, including this node, reports about its routes to the LACs and the core.
    pub fn reachability(&self) -> BTreeMap<NodeId, Reachability> {
        let alive = self.peers.iter().filter(|(_, peer)| peer.state == State::Alive);
        let others = alive.map(|(node, peer)| (*node, peer.reachability));
        let mut all = others.chain(std::iter::once((self.me, self.reachability))).collect();
        reachability::mark_unchecked_as_uncertain(&mut all);
        all
    }

    /// Returns the last reported applied index of each member that has ever answered, including this node.
    pub fn applied(&self) -> BTreeMap<NodeId, u64> {
        let seen = self.peers.iter().filter(|(_, peer)| peer.state != State::Unknown);
        let mut applied: BTreeMap<NodeId, u64> = seen.map(|(node, peer)| (*node, peer.applied())).collect();
        applied.insert(self.me, self.view.applied);
        applied
    }

    /// Returns the member states on which the leader may base a failover. Returns `None` if this node is not
    /// the leader, is not sure that it still is, or if leases from an earlier leader may still be valid.
    pub fn judgement(&self, now: Duration) -> Option<Judgement> {
        let fresh = self.members.is_sole_voter(self.me) || now < self.leader_lease_expiry();
        let past = |node| match node == self.me {
            true => Some(self.follower_lease.of_others),
            false => self.peers.get(&node)?.other_support,
        };
        let settled = self.members.quorum_upper_bound(past)? + self.timers.lease_wait();
        if !self.is_leader() || !fresh || now < settled {
            return None;
        }
        let unseen = self.peers.iter().filter(|(_, peer)| peer.state == State::Unknown);
        let leaving = self.removed.iter().filter(|(_, over)| now < **over);
        let down = self.peers.iter().filter(|(_, peer)| peer.state == State::Down);
        Some(Judgement {
            alive: self.alive(),
            services: self.services(),
            down: down.map(|(node, peer)| (*node, peer.incarnation)).collect(),
            undecided: unseen.map(|(node, _)| *node).chain(leaving.map(|(node, _)| *node)).collect(),
        })
    }

    /// Returns the `Assign` commands that this leader must propose now, and marks them as pending. Call this
    /// on each `Down`, on each change of leader, and every
    /// [`REASSIGN_RETRY_MS`](crate::limits::REASSIGN_RETRY_MS).
    ///
    /// Each command must be appended to this node's own log in the view's term, or dropped. Forwarding it to
    /// another leader would bypass that leader's lease rules.
    ///
    /// `groups` is the ownership stored in the table. `witnesses` never get groups.
    pub fn reassign(
        &mut self,
        now: Duration,
        groups: &[Ownership],
        witnesses: &BTreeSet<NodeId>,
    ) -> Vec<Reassign> {
        let Some(assessment) = self.judgement(now) else {
            return Vec::new();
        };
        let context = FailoverContext { witnesses, health: &self.health(), timers: self.timers };
        let due = self.failover.due_reassignments(now, &assessment, groups, context);
        for reassign in &due {
            self.replacing_self += u32::from(reassign.from == self.me);
            if let Some(peer) = self.peers.get_mut(&reassign.from) {
                peer.replacing += 1;
            }
        }
        due
    }

    /// Records that a [`Reassign`] was accepted, refused or lost. `applied` is this node's applied index at
    /// that time. The next attempt is allowed [`REASSIGN_RETRY_MS`](crate::limits::REASSIGN_RETRY_MS) after
    /// the previous one.
    pub fn handle_result(&mut self, from: NodeId, applied: u64) {
        self.failover.handle_result(from);
        self.replacing_self = self.replacing_self.saturating_sub(u32::from(from == self.me));
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.finish_reassignment(applied.max(self.view.last));
        }
    }

    fn is_leader(&self) -> bool {
        self.view.leader == self.me
    }
}
