//! Applies faults to the simulation: crashes, pauses, partitions, slow disks and clock jumps.

use std::time::Duration;

use super::{ScheduledEvent, TICK, World};
use crate::sim::faults::Fault;
use crate::sim::network::NetworkHost;
use crate::sim::node::CrashKind;

/// Time allowed after a fault for elections, failovers and retransmissions.
const RECOVERY_TIME: Duration = Duration::from_secs(3);

impl World {
    pub(super) fn start(&mut self, node: u64) {
        let machine = self.machines.get_mut(&node).expect("the node exists");
        if machine.is_dead() && !machine.is_retired() {
            let boot = machine.start(self.now, &self.setup);
            self.gone.remove(&node);
            let phase = self.dice.between(Duration::ZERO, TICK);
            self.agenda
                .schedule(self.now + phase, ScheduledEvent::Tick { node, boot });
            self.note(&format!("node {node} starts"));
            self.network.shuffle();
        }
    }

    pub(super) fn resume(&mut self, node: u64) {
        self.update_routes(node);
        let machine = self.machines.get_mut(&node).expect("the node exists");
        if machine.is_stopped() {
            let out = machine.resume(self.now);
            self.gone.remove(&node);
            self.send_all(node, out);
            self.note(&format!("node {node} resumes"));
            self.network.shuffle();
        }
    }

    pub(super) fn record_disturbance(&mut self, lasts: Duration) {
        let end = self.now + lasts + RECOVERY_TIME;
        match self.disturbances.last_mut() {
            Some((_, last)) if *last >= self.now => *last = end.max(*last),
            _ => self.disturbances.push((self.now, end)),
        }
    }

    pub(super) fn stop(&mut self, node: u64, lasts: Duration) {
        self.machines
            .get_mut(&node)
            .expect("the node exists")
            .stop(self.now);
        self.gone.insert(node, self.now);
        self.agenda
            .schedule(self.now + lasts, ScheduledEvent::Resume(node));
    }

    pub(super) fn die(&mut self, node: u64, death: CrashKind, back_after: Duration) {
        let machine = self.machines.get_mut(&node).expect("the node exists");
        if !machine.is_dead() {
            machine.die(self.now, death);
            self.gone.insert(node, self.now);
            self.agenda
                .schedule(self.now + back_after, ScheduledEvent::Start(node));
        }
    }

    /// Injects a fault. The function is long because it has one arm per kind of fault.
    pub(super) fn inject_fault(&mut self, fault: Fault) {
        let now = self.now;
        self.note(&format!("{fault:?}"));
        self.record_disturbance(fault.lasts());
        match fault {
            Fault::Die { node, death, lasts } => self.die(node, death, lasts),
            Fault::AllDie { death, lasts } => {
                let ids: Vec<u64> = self.machines.keys().copied().collect();
                for node in ids {
                    let back = self.dice.between(lasts / 2, lasts);
                    self.die(node, death, back);
                }
            }
            Fault::Stop { node, lasts } => self.stop(node, lasts),
            Fault::StopLeader {
                leader,
                other,
                dies_after,
                lasts,
            } => {
                self.stop(leader, lasts);
                if other != leader {
                    self.agenda
                        .schedule(now + dies_after, ScheduledEvent::Kill(other));
                }
            }
            Fault::Overtaken {
                leader,
                other,
                dies_after,
                lasts,
            } => {
                self.network
                    .cut(NetworkHost::Node(other), NetworkHost::Node(leader), now + lasts);
                self.agenda.schedule(now + dies_after / 2, ScheduledEvent::Bustle);
                self.agenda
                    .schedule(now + dies_after, ScheduledEvent::Kill(other));
            }
            Fault::Cut { ways, lasts } => {
                for (from, to) in ways {
                    self.network.cut(from, to, now + lasts);
                }
            }
            Fault::CutDatagrams { ways, lasts } => {
                for (from, to) in ways {
                    self.network.cut_datagrams(from, to, now + lasts);
                }
            }
            Fault::CutStreams { ways, lasts } => {
                for (from, to) in ways {
                    self.network.cut_streams(from, to, now + lasts);
                }
            }
            Fault::Links {
                nodes,
                side,
                lost,
                lasts,
            } => self.break_links(&nodes, side, lost, lasts),
            Fault::SlowDisk { node, sync, lasts } => {
                self.machines[&node].disk().set_sync_time(sync);
                self.agenda
                    .schedule(now + lasts, ScheduledEvent::DiskRecovers(node));
            }
            Fault::Shuffle => self.network.shuffle(),
            Fault::ClockJump { node, ahead } => {
                self.machines
                    .get_mut(&node)
                    .expect("the node exists")
                    .jump(now, ahead);
            }
            Fault::SetWallClock { node, epoch } => {
                let machine = self.machines.get_mut(&node);
                machine.expect("the node exists").set_wall_clock(epoch);
            }
            Fault::Ordered { node, request } => {
                self.request(node, request);
                // Make all LACs send messages during the handover.
                for _ in 0..3 {
                    let soon = self.dice.between(Duration::ZERO, Duration::from_millis(5));
                    self.agenda.schedule(now + soon, ScheduledEvent::Bustle);
                }
            }
            Fault::Members { orders } => self.queue_membership_changes(&orders),
            Fault::DiskLost { node, orders } => {
                self.retire(node);
                self.queue_membership_changes(&orders);
            }
            Fault::LacRestart { lac } => {
                self.lacs[lac].restart(now);
                self.flush_lac(lac);
            }
        }
    }
}
