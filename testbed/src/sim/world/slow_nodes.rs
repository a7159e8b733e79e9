//! Injects slowness: CPU throttling, stalled disks, high latency between members, and failure timeouts that
//! change during partitions.

use std::time::Duration;

use holdfast_cluster::Timers;

use super::{Happening, World};
use crate::sim::faults::{Fault, cut_off};
use crate::sim::rng::Dice;

/// A fault that slows nodes down or changes their timers.
#[derive(Clone, Debug)]
pub enum Sickness {
    /// The processes alternate between paused and running, as under a CPU quota.
    Throttled { nodes: Vec<u64>, cycle: Cycle },
    /// Disk syncs block on all nodes until the fault ends.
    StalledDisks,
    /// All members have this round-trip time to each other.
    FarApart { round_trip: Duration },
    /// An operator reloads a node with another failure timeout, and reverts it when the fault ends.
    Timeout { node: u64, timeout: Duration },
}

/// For how long a throttled process is stopped, and for how long it runs.
#[derive(Clone, Copy, Debug)]
pub struct Cycle {
    pub stopped: Duration,
    pub running: Duration,
}

/// A scheduled step of a timing fault.
#[derive(Debug)]
pub(super) enum Step {
    /// Chooses the next timing fault.
    Draw(Dice),
    Stop {
        node: u64,
        cycle: Cycle,
        until: Duration,
    },
    /// A partition, while the timers change.
    Cut(Fault),
    End(Sickness),
}

impl World {
    /// Injects a timing fault for the duration `lasts`.
    pub fn sicken(&mut self, sickness: Sickness, lasts: Duration) {
        self.note(&format!("{sickness:?} for {lasts:?}"));
        let until = self.now + lasts;
        match &sickness {
            Sickness::Throttled { nodes, cycle } => {
                self.disturb(lasts + cycle.stopped);
                for node in nodes.iter().copied() {
                    let first = self.now + self.dice.between(Duration::ZERO, cycle.stopped);
                    let cycle = *cycle;
                    self.agenda
                        .at(first, Happening::Sickness(Step::Stop { node, cycle, until }));
                }
            }
            Sickness::StalledDisks => {
                self.disturb(lasts);
                self.machines
                    .values_mut()
                    .for_each(|machine| machine.stall_disk(until));
            }
            Sickness::FarApart { round_trip } => {
                self.disturb(lasts);
                self.network.set_distance(*round_trip / 2);
            }
            Sickness::Timeout { node, timeout } => self.set_shortest_timeout(*node, *timeout),
        }
        self.agenda.at(until, Happening::Sickness(Step::End(sickness)));
    }

    pub(super) fn take_step(&mut self, step: Step) {
        match step {
            Step::Draw(dice) if self.troubled => self.draw_sickness(dice),
            Step::Stop { node, cycle, until } if self.troubled && self.now < until => {
                self.stop(node, cycle.stopped);
                let next = self.now + cycle.stopped + cycle.running;
                self.agenda
                    .at(next, Happening::Sickness(Step::Stop { node, cycle, until }));
            }
            Step::Cut(fault) if self.troubled => self.inflict(fault),
            Step::End(Sickness::FarApart { .. }) => self.network.set_distance(Duration::ZERO),
            Step::End(Sickness::Timeout { node, .. }) => self.set_shortest_timeout(node, Timers::TIMEOUT_MIN),
            Step::Draw(_) | Step::Stop { .. } | Step::Cut(_) | Step::End(_) => {}
        }
    }

    fn set_shortest_timeout(&mut self, node: u64, timeout: Duration) {
        let machine = self.machines.get_mut(&node).expect("a node that exists");
        machine.set_shortest_timeout(timeout);
    }

    fn draw_sickness(&mut self, mut dice: Dice) {
        let nodes: Vec<u64> = self.machines.keys().copied().collect();
        let node = dice.pick(&nodes).expect("there are nodes");
        let lasts = dice.millis(2_000, 15_000);
        let sickness = match dice.below(8) {
            kind @ 0..3 => Sickness::Throttled {
                nodes: if kind == 0 { nodes } else { vec![node] },
                cycle: Cycle {
                    stopped: dice.millis(80, 600),
                    running: dice.millis(10, 100),
                },
            },
            3 => Sickness::StalledDisks,
            4..6 => Sickness::FarApart {
                round_trip: dice.millis(40, 200),
            },
            _ => {
                // The timers lengthen now, and shorten a fixed time after the fault is over.
                let hold = Duration::from_millis(holdfast_cluster::limits::TIMERS_HOLD_MS);
                for change in [Duration::ZERO, lasts + hold] {
                    let victim = self.leader().filter(|_| dice.happens(700)).unwrap_or(node);
                    let cut = Fault::Cut {
                        ways: cut_off(&mut dice, victim, &nodes),
                        lasts: dice.millis(200, 5_000),
                    };
                    let at = self.now + change + dice.millis(0, 60);
                    self.agenda.at(at, Happening::Sickness(Step::Cut(cut)));
                }
                let timeout = dice.between(Timers::TIMEOUT_MIN, Timers::TIMEOUT_MAX);
                Sickness::Timeout { node, timeout }
            }
        };
        self.sicken(sickness, lasts);
        let next = self.now + lasts + dice.millis(5_000, 50_000);
        self.agenda.at(next, Happening::Sickness(Step::Draw(dice)));
    }
}
