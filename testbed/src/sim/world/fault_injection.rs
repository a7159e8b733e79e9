//! Applies faults to the simulation: crashes, pauses, partitions, slow disks and clock jumps.

use std::time::Duration;

use super::{ScheduledEvent, TICK, World};
use crate::sim::faults::Fault;
use crate::sim::network::{NetworkHost, STREAM_TIMEOUT};
use crate::sim::node::{CrashKind, NodeMessage, ProcessInput};
use crate::sim::obstacles::{Excuse, Scope};

/// Time allowed after a fault for elections, failovers and retransmissions.
const RECOVERY_TIME: Duration = Duration::from_secs(3);

impl World {
    pub(super) fn start(&mut self, node: u64) {
        let machine = self.machines.get_mut(&node).expect("the node exists");
        if machine.is_dead() && !machine.is_retired() {
            let boot = machine.start(self.now, &self.setup);
            self.down_since.remove(&node);
            self.note_start();
            let phase = self.rng.between(Duration::ZERO, TICK);
            self.queue.schedule(self.now + phase, ScheduledEvent::Tick { node, boot });
            self.note(&format!("node {node} starts"));
            self.network.shuffle();
        }
    }

    pub(super) fn resume(&mut self, node: u64) {
        self.update_routes(node);
        let machine = self.machines.get_mut(&node).expect("the node exists");
        if machine.is_stopped() {
            let out = machine.resume(self.now);
            if self.now < machine.start_ends() {
                self.note_start();
            }
            if self.down_since.remove(&node).is_some_and(|since| since + STREAM_TIMEOUT <= self.now) {
                // The others have closed its silent connections.
                self.reset_streams.extend(self.others(node).into_iter().map(|other| (node, other)));
            }
            self.send_all(node, out);
            self.note(&format!("node {node} resumes"));
            self.network.shuffle();
        }
    }

    pub(super) fn record_disturbance(&mut self, duration: Duration) {
        let end = self.now + duration + RECOVERY_TIME;
        match self.disturbances.last_mut() {
            Some((_, last)) if *last >= self.now => *last = end.max(*last),
            _ => self.disturbances.push((self.now, end)),
        }
    }

    pub(super) fn stop(&mut self, node: u64, duration: Duration) {
        self.machines.get_mut(&node).expect("the node exists").stop(self.now);
        self.note_stall(node, duration);
        self.down_since.insert(node, self.now);
        self.queue.schedule(self.now + duration, ScheduledEvent::Resume(node));
    }

    pub(super) fn die(&mut self, node: u64, death: CrashKind, back_after: Duration) {
        let machine = self.machines.get_mut(&node).expect("the node exists");
        if !machine.is_dead() {
            machine.die(self.now, death);
            self.down_since.insert(node, self.now);
            self.queue.schedule(self.now + back_after, ScheduledEvent::Start(node));
            self.note_failure();
            if death == CrashKind::Killed {
                self.others(node).into_iter().for_each(|other| self.refuse_connection(node, other));
            }
        }
    }

    fn others(&self, node: u64) -> Vec<u64> {
        self.machines.keys().copied().filter(|other| *other != node).collect()
    }

    fn refuse_connection(&mut self, from: u64, node: u64) {
        if self.network.connects(self.now, from, node) && self.machines[&node].running().is_some() {
            let arrival = ProcessInput::Wire { from, wire: NodeMessage::Refused };
            self.queue.schedule(self.now + self.rng.millis(1, 15), ScheduledEvent::AtNode { node, arrival });
        }
    }

    fn reset_connections(&mut self, node: u64, until: Duration) {
        let paths: Vec<_> =
            self.others(node).into_iter().flat_map(|other| [(node, other), (other, node)]).collect();
        paths.iter().for_each(|(from, to)| self.refuse_connection(*from, *to));
        self.reset_streams.extend(&paths);
        paths
            .into_iter()
            .for_each(|(from, to)| self.network.cut(NetworkHost::Node(from), NetworkHost::Node(to), until));
    }

    /// Both ends close a connection that is blocked for long. The next one has no backlog, and no pause behind it.
    fn expire_connections(&mut self, paths: &[(NetworkHost, NetworkHost)], duration: Duration) {
        self.reset_streams.extend(paths.iter().filter_map(|path| match path {
            (NetworkHost::Node(from), NetworkHost::Node(to)) if duration >= STREAM_TIMEOUT => {
                Some((*from, *to))
            }
            _ => None,
        }));
    }

    /// Injects a fault. The function is long because it has one arm per kind of fault.
    pub fn inject_fault(&mut self, fault: Fault) {
        let now = self.now;
        self.note(&format!("{fault:?}"));
        self.record_disturbance(fault.lasts());
        if fault.separates_members() {
            self.note_failure();
        }
        match fault {
            Fault::Crash { node, crash, duration } => self.die(node, crash, duration),
            Fault::CrashAll { crash, duration } => {
                let ids: Vec<u64> = self.machines.keys().copied().collect();
                for node in ids {
                    let back = self.rng.between(duration / 2, duration);
                    self.die(node, crash, back);
                }
            }
            Fault::Pause { node, duration } => self.stop(node, duration),
            Fault::PauseLeader { leader, other, dies_after, duration } => {
                self.stop(leader, duration);
                if other != leader {
                    self.queue.schedule(now + dies_after, ScheduledEvent::Kill(other));
                }
            }
            Fault::LateProposals { leader, other, dies_after, duration } => {
                self.network.cut(NetworkHost::Node(other), NetworkHost::Node(leader), now + duration);
                self.queue.schedule(now + dies_after / 2, ScheduledEvent::LacActivity);
                self.queue.schedule(now + dies_after, ScheduledEvent::Kill(other));
            }
            Fault::Partition { paths, duration } => {
                self.expire_connections(&paths, duration);
                for (from, to) in paths {
                    self.network.cut(from, to, now + duration);
                }
            }
            Fault::BlockDatagrams { paths, duration } => {
                for (from, to) in paths {
                    self.network.cut_datagrams(from, to, now + duration);
                }
            }
            Fault::BlockStreams { paths, duration } => {
                self.expire_connections(&paths, duration);
                for (from, to) in paths {
                    self.network.cut_streams(from, to, now + duration);
                }
            }
            Fault::Links { nodes, side, lost, duration } => self.break_links(&nodes, side, lost, duration),
            Fault::SlowDisk { node, sync, duration } => {
                self.machines[&node].disk().set_sync_time(sync);
                self.note_slowness(duration);
                self.note_sickness(node, duration);
                self.queue.schedule(now + duration, ScheduledEvent::DiskRecovers(node));
            }
            Fault::FullDisk { node, duration } => {
                self.machines[&node].disk().set_full(true);
                self.full_disks.insert(node);
                self.survey();
                self.obstacles.add(Scope::Node(node), Excuse::DiskFull, now..now + duration + RECOVERY_TIME);
                self.queue.schedule(now + duration, ScheduledEvent::DiskRecovers(node));
            }
            Fault::ResetConnections { node, duration } => self.reset_connections(node, now + duration),
            Fault::EcmpRehash => self.network.shuffle(),
            Fault::ClockJump { node, ahead } => {
                self.machines.get_mut(&node).expect("the node exists").jump(now, ahead);
                self.note_stall(node, Duration::ZERO);
            }
            Fault::SetWallClock { node, epoch } => {
                let machine = self.machines.get_mut(&node);
                machine.expect("the node exists").set_wall_clock(epoch);
            }
            Fault::Command { node, request } => {
                self.request(node, request);
                // Make all LACs send messages during the handover.
                for _ in 0..3 {
                    let soon = self.rng.between(Duration::ZERO, Duration::from_millis(5));
                    self.queue.schedule(now + soon, ScheduledEvent::LacActivity);
                }
            }
            Fault::Members { commands } => self.queue_membership_changes(&commands),
            Fault::DiskLost { node, commands } => {
                self.retire(node);
                self.queue_membership_changes(&commands);
            }
            Fault::LacRestart { lac } => {
                self.lacs[lac].restart(now);
                self.flush_lac(lac);
            }
        }
    }
}
