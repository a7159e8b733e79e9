//! Which groups this process may act for, and what a leader does about those of the dead.

use std::time::Duration;

use holdfast_cluster::commands::{Assign, Take};
use holdfast_cluster::{Effect, Epoch, NodeId};

use holdfast_cluster::table::Ownership;
use holdfast_protocol::{Group, TunnelId};

use super::process::{Out, Process};
use super::table::Reply;
use crate::sim::bugs::Bug;
use crate::sim::facts::Fact;

/// How long a process waits for the answer to its Take.
const PATIENCE: Duration = Duration::from_millis(500);

impl Process {
    /// Derives everything from the table: at the start, and when a snapshot took its place.
    pub(super) fn read_table(&mut self) {
        self.table_ms = self.replica.table().now_ms();
        self.told = self.replica.table().applied();
        self.groups = Group::all()
            .map(|group| self.replica.table().ownership(group))
            .collect();
        self.peers.clear();
        self.read_calls();
        let rows: Vec<_> = self
            .replica
            .table()
            .tunnels()
            .map(|(id, tunnel)| (id, tunnel.row().clone()))
            .collect();
        for (tunnel, row) in rows {
            self.note_peer(tunnel, &row);
            self.tell_sessions(tunnel);
        }
        let gone: Vec<_> = self
            .tunnels
            .keys()
            .copied()
            .filter(|tunnel| !self.owns(tunnel.group()) || self.replica.table().tunnel(*tunnel).is_none())
            .collect();
        for tunnel in gone {
            self.let_go_addresses(tunnel);
            self.drop_tunnel(tunnel);
        }
        self.addresses.replace(self.now, self.replica.table());
        self.find_unborn();
    }

    /// For the invariants: rows that no effect has told of.
    fn tell_sessions(&mut self, tunnel: TunnelId) {
        let rows = self.replica.table().tunnel(tunnel).into_iter();
        let facts = rows
            .flat_map(|found| found.sessions())
            .map(|(session, row)| Fact::Effect {
                node: self.id,
                effect: Effect::SessionChanged {
                    tunnel,
                    session,
                    row: row.clone(),
                    before_open: row.is_open(),
                    after_open: row.is_open(),
                },
            });
        self.out.extend(facts.map(Out::Fact));
    }

    /// A process that starts takes what its node owns, once it knows what that is.
    pub(super) fn register(&mut self) {
        let waits = self.asked_at.is_some_and(|at| self.now < at + PATIENCE);
        if self.registered || waits || !self.replica.is_caught_up() {
            return;
        }
        let table = self.replica.table();
        let mut incarnation = table.next_incarnation(self.node());
        if self.has(Bug::IncarnationKept) {
            incarnation = (incarnation - 1).max(1);
        }
        let own = |group: &Group| table.ownership(*group).owner == self.node();
        let take = Take {
            groups: Group::all()
                .filter(own)
                .map(|group| u32::from(group.get()))
                .collect(),
            node: self.id,
            incarnation,
        };
        self.asked_at = Some(self.now);
        self.incarnation = Some(incarnation);
        self.propose(Reply::Registration, take);
    }

    pub(super) fn on_registered(&mut self, accepted: bool) {
        self.registered = accepted;
        if accepted {
            self.find_unborn();
            for group in Group::all() {
                for (_, relay) in self.hold.release(group, Epoch::new(u32::MAX)) {
                    self.on_released(relay);
                }
            }
        } else {
            (self.incarnation, self.asked_at) = (None, None);
        }
    }

    pub(super) fn on_group_taken(&mut self, group: Group, owner: u64, epoch: Epoch) {
        let before = self.groups[group.index()];
        self.groups[group.index()] = Ownership {
            owner: NodeId::new(owner),
            epoch,
            incarnation: self.replica.table().ownership(group).incarnation,
        };
        if before.owner != NodeId::new(owner) {
            self.taken_over_at.insert(group, self.now);
        }
        let of_group = |tunnel: &&TunnelId| tunnel.group() == group;
        let tunnels: Vec<_> = self.tunnels.keys().filter(of_group).copied().collect();
        for tunnel in tunnels {
            // Silently: its sessions are another's now, or its next core's.
            if !self.has(Bug::EpochUnchecked) || self.owns(group) {
                self.let_go_addresses(tunnel);
                self.drop_tunnel(tunnel);
            }
        }
        if self.owns(group) {
            let unborn = self.replica.table().tunnels_of(group).map(|(id, _)| id);
            self.unborn.extend(unborn);
        }
        for (_, relay) in self.hold.release(group, epoch) {
            self.on_released(relay);
        }
    }

    fn find_unborn(&mut self) {
        let missing: Vec<_> = self
            .replica
            .table()
            .tunnels()
            .map(|(id, _)| id)
            .filter(|id| self.owns(id.group()) && !self.tunnels.contains_key(id))
            .collect();
        self.unborn.extend(missing);
    }

    /// The leader gives the groups of a node that is down to the living, and so those that nobody has.
    pub(super) fn give_away_groups(&mut self) {
        let due = self.liveness.reassign(self.now, &self.groups, &self.witnesses);
        let term = self.replica.leadership().term;
        for reassign in due {
            let health = self.liveness.health();
            if reassign.steps_aside && !health[&reassign.from].is_sick() {
                self.fact(Fact::StepsAside {
                    node: self.id,
                    from: reassign.from.get(),
                    heirs: reassign.alive.iter().map(|heir| heir.get()).collect(),
                });
            }
            let assign = Assign {
                from: reassign.from.get(),
                incarnation: reassign.incarnation,
                alive: reassign.alive.into_iter().map(NodeId::get).collect(),
                term,
            };
            self.propose(Reply::Assignment(reassign.from.get()), assign);
        }
    }
}
