//! Injects slowness: CPU throttling, stalled disks, high latency between members, and failure timeouts that
//! change during partitions.

use std::time::Duration;

use holdfast_cluster::Timers;

use super::{ScheduledEvent, World};
use crate::sim::faults::{Fault, draw_partition};
use crate::sim::rng::SimRng;

/// A fault that slows nodes down or changes their timers.
#[derive(Clone, Debug)]
pub enum TimingFault {
    /// The processes alternate between paused and running, as under a CPU quota.
    Throttled { nodes: Vec<u64>, cycle: ThrottleCycle },
    /// Disk syncs block on all nodes until the fault ends.
    StalledDisks,
    /// All members have this round-trip time to each other.
    HighLatency { round_trip: Duration },
    /// An operator reloads a node with another failure timeout, and reverts it when the fault ends.
    Timeout { node: u64, timeout: Duration },
}

/// For how long a throttled process is stopped, and for how long it runs.
#[derive(Clone, Copy, Debug)]
pub struct ThrottleCycle {
    pub stopped: Duration,
    pub running: Duration,
}

/// A scheduled step of a timing fault.
#[derive(Debug)]
pub(super) enum TimingFaultStep {
    /// Chooses the next timing fault.
    Draw(SimRng),
    Stop {
        node: u64,
        cycle: ThrottleCycle,
        until: Duration,
    },
    /// A partition, while the timers change.
    Cut(Fault),
    End(TimingFault),
}

impl World {
    /// Injects a timing fault for the duration `duration`.
    pub fn inject_timing_fault(&mut self, fault: TimingFault, duration: Duration) {
        self.note(&format!("{fault:?} for {duration:?}"));
        let until = self.now + duration;
        match &fault {
            TimingFault::Throttled { nodes, cycle } => {
                self.record_disturbance(duration + cycle.stopped);
                for node in nodes.iter().copied() {
                    let first = self.now + self.rng.between(Duration::ZERO, cycle.stopped);
                    let cycle = *cycle;
                    self.queue.schedule(
                        first,
                        ScheduledEvent::TimingFault(TimingFaultStep::Stop { node, cycle, until }),
                    );
                }
            }
            TimingFault::StalledDisks => {
                self.record_disturbance(duration);
                self.machines.values_mut().for_each(|machine| machine.stall_disk(self.now, until));
                Vec::from_iter(self.machines.keys().copied())
                    .into_iter()
                    .for_each(|node| self.note_stall(node, duration));
            }
            TimingFault::HighLatency { round_trip } => {
                self.record_disturbance(duration);
                self.note_slowness(duration);
                self.network.set_distance(*round_trip / 2);
            }
            TimingFault::Timeout { node, timeout } => self.set_shortest_timeout(*node, *timeout),
        }
        self.queue.schedule(until, ScheduledEvent::TimingFault(TimingFaultStep::End(fault)));
    }

    pub(super) fn continue_timing_fault(&mut self, step: TimingFaultStep) {
        match step {
            TimingFaultStep::Draw(rng) if self.faults_active => self.draw_timing_fault(rng),
            TimingFaultStep::Stop { node, cycle, until } if self.faults_active && self.now < until => {
                self.stop(node, cycle.stopped);
                let next = self.now + cycle.stopped + cycle.running;
                self.queue.schedule(
                    next,
                    ScheduledEvent::TimingFault(TimingFaultStep::Stop { node, cycle, until }),
                );
            }
            TimingFaultStep::Cut(fault) if self.faults_active => self.inject_fault(fault),
            TimingFaultStep::End(TimingFault::HighLatency { .. }) => {
                self.network.set_distance(Duration::ZERO)
            }
            TimingFaultStep::End(TimingFault::Timeout { node, .. }) => {
                self.set_shortest_timeout(node, Timers::TIMEOUT_MIN)
            }
            TimingFaultStep::Draw(_)
            | TimingFaultStep::Stop { .. }
            | TimingFaultStep::Cut(_)
            | TimingFaultStep::End(_) => {}
        }
    }

    fn set_shortest_timeout(&mut self, node: u64, timeout: Duration) {
        let machine = self.machines.get_mut(&node).expect("a node that exists");
        machine.set_shortest_timeout(timeout);
    }

    fn draw_timing_fault(&mut self, mut rng: SimRng) {
        let nodes: Vec<u64> = self.machines.keys().copied().collect();
        let node = rng.pick(&nodes).expect("there are nodes");
        let duration = rng.millis(2_000, 15_000);
        let fault = match rng.below(8) {
            kind @ 0..3 => TimingFault::Throttled {
                nodes: if kind == 0 { nodes } else { vec![node] },
                cycle: ThrottleCycle { stopped: rng.millis(80, 600), running: rng.millis(10, 100) },
            },
            3 => TimingFault::StalledDisks,
            4..6 => TimingFault::HighLatency { round_trip: rng.millis(40, 200) },
            _ => {
                // The timers lengthen now, and shorten a fixed time after the fault is over.
                let hold = Duration::from_millis(holdfast_cluster::limits::TIMERS_HOLD_MS);
                for change in [Duration::ZERO, duration + hold] {
                    let victim = self.leader().filter(|_| rng.happens(700)).unwrap_or(node);
                    let cut = Fault::Partition {
                        paths: draw_partition(&mut rng, victim, &nodes),
                        duration: rng.millis(200, 5_000),
                    };
                    let at = self.now + change + rng.millis(0, 60);
                    self.queue.schedule(at, ScheduledEvent::TimingFault(TimingFaultStep::Cut(cut)));
                }
                let timeout = rng.between(Timers::TIMEOUT_MIN, Timers::TIMEOUT_MAX);
                TimingFault::Timeout { node, timeout }
            }
        };
        self.inject_timing_fault(fault, duration);
        let next = self.now + duration + rng.millis(5_000, 50_000);
        self.queue.schedule(next, ScheduledEvent::TimingFault(TimingFaultStep::Draw(rng)));
    }
}
