//! Sends and handles the probes (heartbeats) between members, and the acknowledgements that carry leases.
//!
//! Each message may arrive twice, over UDP and over TLS. The first copy is used. Duplicates and older
//! messages are ignored.

use std::time::Duration;

use prost::Message;

use super::{Liveness, Output, ProbeError};
use crate::datagrams::datagram::Body;
use crate::datagrams::{Datagram, Probe, ProbeAck, ReportedHealth, Standing};
use crate::failure_timeout_and_lease::Timers;
use crate::ids::NodeId;
use crate::limits::{NO_QUORUM_MS, PROBE_INTERVAL_MS};

impl Liveness {
    /// Extends all members' deadlines by the time that this node's own timer is overdue, so that a local
    /// stall does not make others appear down. Runs first on every input, because after a stall a message may
    /// be handled before the timer.
    pub(super) fn compensate_for_local_stall(&mut self, now: Duration) {
        let Some(lateness) = now.checked_sub(self.next_round) else {
            return;
        };
        self.peers.values_mut().for_each(|peer| peer.extend_deadlines(lateness));
        // A clock that has jumped looks like a stall, but no time has passed for the other members' leases.
        self.failover.extend_lease_waits(lateness);
        self.follower_lease.extend_lease_waits(lateness);
        self.tuning.applied += lateness;
        self.removed.values_mut().for_each(|expiry| *expiry += lateness);
        // Extend this deadline only while connected. A node that is already cut off must demote its routes to
        // last resort on time, however slow it is. Otherwise it would still attract traffic when it begins to
        // acknowledge and discard control messages (ride-through), and would lose calls that the majority can
        // take.
        if self.has_leader_and_quorum() {
            self.connected_at += lateness;
        }
        self.next_round = now;
    }

    fn has_leader_and_quorum(&self) -> bool {
        self.is_alive(self.view.leader) && self.members.is_quorum(|node| self.is_alive(node))
    }

    /// Starts a probe round: sends the same probe to every other member.
    pub(super) fn send_probes(&mut self, now: Duration) {
        let sequence = self.next_sequence;
        self.next_sequence += 1;
        self.next_round = now + Duration::from_millis(PROBE_INTERVAL_MS);
        while self.rounds.pop_front_if(|(_, sent)| *sent + Timers::TIMEOUT_MAX <= now).is_some() {}
        self.rounds.push_back((sequence, now));
        let probe = Body::Probe(Probe { sequence, boot: self.boot, standing: Some(self.own_status(now)) });
        for node in self.peers.keys() {
            self.outputs.push_back(send(*node, probe));
        }
    }

    pub(super) fn handle_probe(
        &mut self,
        now: Duration,
        from: NodeId,
        probe: &Probe,
    ) -> Result<(), ProbeError> {
        let status = probe.standing.as_ref().ok_or(ProbeError::UnknownKind)?;
        let left = if self.is_leader() {
            self.leader_lease_expiry().saturating_sub(now).min(self.timers.lease())
        } else {
            Duration::ZERO
        };
        self.isolation.raise_horizon(status.horizon);
        let peer = self.peers.get_mut(&from).ok_or(ProbeError::Stranger(from))?;
        if !peer.probes.accept_if_newer(probe.boot, probe.sequence) {
            return Ok(());
        }
        peer.record_status(now, status, self.view.applied);
        let leaves = self.failover.is_losing_groups(from);
        let lease = if !left.is_zero() && !leaves && peer.try_grant_lease(now, status.applied, self.timers) {
            left
        } else {
            Duration::ZERO
        };
        if self.view.leader == from {
            self.follower_lease.record_ack_to_leader(now);
        }
        let ack = Body::Ack(ProbeAck {
            sequence: probe.sequence,
            boot: probe.boot,
            standing: Some(self.own_status(now)),
            lease_ms: u32::try_from(lease.as_millis()).unwrap_or(u32::MAX),
            other_support_ms: milliseconds(now.saturating_sub(self.follower_lease.of_others)),
        });
        self.outputs.push_back(send(from, ack));
        Ok(())
    }

    pub(super) fn handle_ack(
        &mut self,
        now: Duration,
        from: NodeId,
        ack: &ProbeAck,
    ) -> Result<(), ProbeError> {
        let status = ack.standing.as_ref().ok_or(ProbeError::UnknownKind)?;
        self.isolation.raise_horizon(status.horizon);
        let peer = self.peers.get_mut(&from).ok_or(ProbeError::Stranger(from))?;
        let round = self.rounds.iter().rfind(|(sequence, _)| *sequence == ack.sequence);
        let Some((sequence, sent)) = round.copied().filter(|_| ack.boot == self.boot) else {
            return Ok(());
        };
        if !peer.acks.accept_if_newer(ack.boot, ack.sequence) {
            return Ok(());
        }
        peer.round_trip.add(now, now.saturating_sub(sent));
        if (self.rounds.back()).is_some_and(|(_, newest)| sent + self.timers.timeout() <= *newest) {
            return Ok(());
        }
        peer.record_status(now, status, self.view.applied);
        if peer.record_ack(now, sequence, self.view.applied) {
            self.outputs.push_back(Output::Back(from));
        }
        if (status.term, status.leader) != (self.view.term, self.view.leader.get()) {
            return Ok(());
        }
        if status.leader == self.me.get() {
            let ago = Duration::from_millis(ack.other_support_ms);
            peer.record_support(sent, now.saturating_sub(ago));
        } else if status.leader == from.get() && ack.lease_ms > 0 {
            let lease = Duration::from_millis(u64::from(ack.lease_ms)).min(self.timers.lease());
            self.follower_lease.lease_until = self.follower_lease.lease_until.max(sent + lease);
            self.isolation.record_leader_ack(sent, status.applied);
            self.isolation.record_applied(self.view.applied);
        }
        Ok(())
    }

    /// Emits `Output::LacksQuorum` when the leader or the quorum has been missing for too long, and when both are
    /// back.
    pub(super) fn check_connected(&mut self, now: Duration) {
        if self.has_leader_and_quorum() {
            self.connected_at = now;
        }
        // With long timers, an election alone takes about one timeout.
        let isolated =
            now >= self.connected_at + Duration::from_millis(NO_QUORUM_MS).max(2 * self.timers.timeout());
        if isolated != self.isolated {
            self.isolated = isolated;
            self.outputs.push_back(Output::LacksQuorum(isolated));
        }
    }

    /// Returns the send time of the newest probes that a quorum acknowledged as followers of this node.
    /// Returns `MAX` if this node is a quorum on its own.
    pub(super) fn quorum_acked_probe_time(&self) -> Option<Duration> {
        self.members.quorum_lower_bound(|node| match node == self.me {
            true => Some(Duration::MAX),
            false => self.peers.get(&node)?.supported,
        })
    }

    /// Returns when this node's lease as leader expires, or zero if it has none.
    pub(super) fn leader_lease_expiry(&self) -> Duration {
        if self.view.applied < self.inherited {
            return Duration::ZERO;
        }
        self.quorum_acked_probe_time().map_or(Duration::ZERO, |sent| sent.saturating_add(self.timers.lease()))
    }

    fn own_status(&self, now: Duration) -> Standing {
        let mut status = Standing {
            term: self.view.term,
            leader: self.view.leader.get(),
            applied: self.view.applied,
            incarnation: self.view.incarnation,
            full: self.disk_full,
            horizon: self.isolation.horizon(),
            health: ReportedHealth::from(self.health).into(),
            wanted_timeout_ms: u32::try_from(self.wanted_timeout(now).as_millis()).unwrap_or(u32::MAX),
            ..Standing::default()
        };
        self.reachability.write_to_status(&mut status);
        status
    }
}

fn send(to: NodeId, body: Body) -> Output {
    let datagram = Datagram { body: Some(body) };
    Output::Send { to, octets: datagram.encode_to_vec() }
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
