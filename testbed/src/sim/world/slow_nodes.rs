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
    FarApart { round_trip: Duration },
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
    /// Injects a timing fault for the duration `lasts`.
    pub fn inject_timing_fault(&mut self, sickness: TimingFault, lasts: Duration) {
        self.note(&format!("{sickness:?} for {lasts:?}"));
        let until = self.now + lasts;
        match &sickness {
            TimingFault::Throttled { nodes, cycle } => {
                self.record_disturbance(lasts + cycle.stopped);
                for node in nodes.iter().copied() {
                    let first = self.now + self.dice.between(Duration::ZERO, cycle.stopped);
                    let cycle = *cycle;
                    self.agenda.schedule(
                        first,
                        ScheduledEvent::Sickness(TimingFaultStep::Stop { node, cycle, until }),
                    );
                }
            }
            TimingFault::StalledDisks => {
                self.record_disturbance(lasts);
                self.machines
                    .values_mut()
                    .for_each(|machine| machine.stall_disk(until));
            }
            TimingFault::FarApart { round_trip } => {
                self.record_disturbance(lasts);
                self.network.set_distance(*round_trip / 2);
            }
            TimingFault::Timeout { node, timeout } => self.set_shortest_timeout(*node, *timeout),
        }
        self.agenda
            .schedule(until, ScheduledEvent::Sickness(TimingFaultStep::End(sickness)));
    }

    pub(super) fn continue_timing_fault(&mut self, step: TimingFaultStep) {
        match step {
            TimingFaultStep::Draw(dice) if self.troubled => self.draw_timing_fault(dice),
            TimingFaultStep::Stop { node, cycle, until } if self.troubled && self.now < until => {
                self.stop(node, cycle.stopped);
                let next = self.now + cycle.stopped + cycle.running;
                self.agenda.schedule(
                    next,
                    ScheduledEvent::Sickness(TimingFaultStep::Stop { node, cycle, until }),
                );
            }
            TimingFaultStep::Cut(fault) if self.troubled => self.inject_fault(fault),
            TimingFaultStep::End(TimingFault::FarApart { .. }) => self.network.set_distance(Duration::ZERO),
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

    fn draw_timing_fault(&mut self, mut dice: SimRng) {
        let nodes: Vec<u64> = self.machines.keys().copied().collect();
        let node = dice.pick(&nodes).expect("there are nodes");
        let lasts = dice.millis(2_000, 15_000);
        let sickness = match dice.below(8) {
            kind @ 0..3 => TimingFault::Throttled {
                nodes: if kind == 0 { nodes } else { vec![node] },
                cycle: ThrottleCycle {
                    stopped: dice.millis(80, 600),
                    running: dice.millis(10, 100),
                },
            },
            3 => TimingFault::StalledDisks,
            4..6 => TimingFault::FarApart {
                round_trip: dice.millis(40, 200),
            },
            _ => {
                // The timers lengthen now, and shorten a fixed time after the fault is over.
                let hold = Duration::from_millis(holdfast_cluster::limits::TIMERS_HOLD_MS);
                for change in [Duration::ZERO, lasts + hold] {
                    let victim = self.leader().filter(|_| dice.happens(700)).unwrap_or(node);
                    let cut = Fault::Cut {
                        ways: draw_partition(&mut dice, victim, &nodes),
                        lasts: dice.millis(200, 5_000),
                    };
                    let at = self.now + change + dice.millis(0, 60);
                    self.agenda
                        .schedule(at, ScheduledEvent::Sickness(TimingFaultStep::Cut(cut)));
                }
                let timeout = dice.between(Timers::TIMEOUT_MIN, Timers::TIMEOUT_MAX);
                TimingFault::Timeout { node, timeout }
            }
        };
        self.inject_timing_fault(sickness, lasts);
        let next = self.now + lasts + dice.millis(5_000, 50_000);
        self.agenda
            .schedule(next, ScheduledEvent::Sickness(TimingFaultStep::Draw(dice)));
    }
}
