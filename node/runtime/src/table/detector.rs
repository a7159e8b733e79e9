//! The failure detector, which runs on the table thread. If this node is the leader, the detector reassigns the groups
//! of dead nodes.

pub mod rules;

use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, Release};
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_cluster::commands::Assign;
use holdfast_cluster::liveness::{self, Health, Liveness, Reassign};
use holdfast_cluster::replica::{self, Lineage};
use holdfast_cluster::table::Ownership;
use holdfast_cluster::{NodeId, Replica, Timers};
use holdfast_protocol::Group;

use self::rules::{WitnessLeadership, voting};
use super::isolation::Isolation;
use crate::io::clock;
use crate::members::{FromPeer, Members, Timing};
use crate::metrics::{Counter, Limit, Metrics};
use crate::peers::Past;

const LOG_TARGET: &str = "holdfast::table::detector";

/// The state of this process that it reports to the other members.
#[derive(Clone, Copy, Debug)]
pub struct Own {
    /// Under which it has taken its groups.
    pub incarnation: u64,
    /// The last log entry that the whole node knows of. The leader grants a lease only to a node that knows which groups it has lost.
    pub applied: u64,
    /// Of its threads.
    pub health: Health,
}

/// What a look at the members came to, where this node leads.
#[derive(Debug, Default)]
pub struct Judged {
    /// Groups that are to go to others.
    pub assigns: Vec<Assign>,
    /// The next step towards the timers that the members need.
    pub timers: Option<Timers>,
    /// Who is to lead in place of this node, which steps aside.
    pub next_leader: Option<NodeId>,
    /// Until when this node may forward user data, whether it leads or not.
    pub forward_until: Duration,
    /// Until when this node knows which addresses nobody has.
    pub knows_until: Duration,
}

/// The part that the table's thread runs.
#[derive(Debug)]
pub struct Membership {
    node: NodeId,
    witness_leadership: WitnessLeadership,
    members: Arc<Members>,
    liveness: Liveness,
    /// As the others are told.
    lineage: Lineage,
    metrics: Arc<Metrics>,
    isolation: Isolation,
    /// As last said to the others.
    past: Past,
}

impl Membership {
    /// A failure detector that probes at once. `boot` is another number for each process.
    pub fn new(
        node: NodeId,
        boot: u64,
        members: Arc<Members>,
        group: replica::Members,
        lineage: Lineage,
        metrics: Arc<Metrics>,
    ) -> Self {
        let now = clock::since_boot();
        let mut liveness = Liveness::new(node, boot, voting(&group), now);
        liveness.set_isolation_limit(members.isolation_limit);
        metrics.set_limit(Limit::Isolation, members.isolation_limit.as_secs());
        members.group.store(Arc::new(group));
        Self {
            node,
            witness_leadership: WitnessLeadership::default(),
            liveness,
            lineage,
            isolation: Isolation::new(members.clone(), metrics.clone()),
            members,
            metrics,
            past: Past::default(),
        }
    }

    /// What this node knows about the members.
    pub fn view(&self) -> &dyn crate::members::ClusterView {
        &*self.members
    }

    pub(super) fn members(&self) -> &Arc<Members> {
        &self.members
    }

    /// A witness leads only while nobody else can. To be called once a tick of Raft.
    pub fn pass_leadership_on(&mut self, replica: &mut Replica) {
        let leads_as_witness = self.members.is_witness(self.node) && replica.leadership().is_self;
        if self.witness_leadership.tick(leads_as_witness)
            && let Some(to) = replica.pass_leadership_at_once(&self.members.unwilling_leaders())
        {
            tracing::info!(target: LOG_TARGET, to = to.get(), "this node is a witness; transferring leadership");
        }
    }

    /// The Raft group has other members.
    pub fn set_group(&mut self, now: Duration, group: replica::Members) {
        self.liveness.set_members(now, voting(&group));
        self.members.group.store(Arc::new(group));
        self.carry_out();
    }

    /// Takes what came from another member; Raft's messages are the replica's.
    pub fn handle(&mut self, now: Duration, from: FromPeer) {
        match from {
            // Of the replica and of the table's thread.
            FromPeer::Raft(_) | FromPeer::Superseded(_) => {}
            FromPeer::Probe(node, octets) => {
                if self.liveness.handle_message(now, node, &octets).is_err() {
                    self.metrics.count(Counter::ProbesMalformed);
                }
            }
            FromPeer::Gone(node) => self.liveness.handle_closed(now, node),
        }
        self.carry_out();
    }

    /// Probes who is due, and says which groups must go to somebody else, and whether the lead must.
    pub fn judge(&mut self, now: Duration, replica: &mut Replica, own: Own) -> Judged {
        let leadership = replica.leadership();
        self.tell_detector(now, replica, own);
        self.liveness.handle_timeout(now);
        self.carry_out();
        self.publish();
        let timers = self.tune(now, replica);
        let forward_until = self.isolation.look(now, self.liveness.forward_until());
        let knows_until = self.isolation.knows_until(forward_until);
        if self.lineage != replica.lineage() {
            // The table came from the cluster that adds this node.
            self.lineage = replica.lineage();
            self.members.peers.set_lineage(self.lineage);
        }
        self.remember(past(replica));
        if !leadership.is_self {
            return Judged {
                forward_until,
                knows_until,
                ..Judged::default()
            };
        }
        let groups: Vec<Ownership> = Group::all()
            .map(|group| replica.table().ownership(group))
            .collect();
        let due = self
            .liveness
            .reassign(now, &groups, &self.members.witnesses.load());
        let assign = |reassign| self.assign(reassign, leadership.term);
        Judged {
            assigns: due.into_iter().map(assign).collect(),
            timers,
            next_leader: self.next_leader(now, &groups, replica),
            forward_until,
            knows_until,
        }
    }

    fn tell_detector(&mut self, now: Duration, replica: &Replica, own: Own) {
        rules::update_view(&mut self.liveness, now, replica, own);
        self.liveness
            .set_shortest_timeout(**self.members.shortest_timeout.load());
        self.liveness.set_ways(**self.members.own_ways.load());
        self.liveness.set_full(replica.reserve_in_use());
        self.liveness.set_health(own.health);
        self.liveness.set_unfit_members(self.members.fitness().unfit());
    }

    /// Publishes the timers and the round-trip times. Returns the step that this node has to propose as the leader.
    fn tune(&mut self, now: Duration, replica: &mut Replica) -> Option<Timers> {
        let timing = Timing {
            timers: replica.table().timers(),
            needed_timeout: self.liveness.needed_timeout(now),
            round_trips: self.liveness.round_trips(now),
        };
        if timing.timers.timeout() != self.members.timing().timers.timeout() {
            self.metrics.count(Counter::TimeoutChanges);
            let timeout_ms = timing.timers.timeout().as_millis() as u64;
            tracing::info!(target: LOG_TARGET, timeout_ms, "the failure timeout of the cluster has changed");
        }
        note(&self.members.timing, timing);
        rules::adapt_timers(&mut self.liveness, now, replica)
    }

    fn next_leader(&mut self, now: Duration, groups: &[Ownership], replica: &Replica) -> Option<NodeId> {
        let voters = replica.members().voters;
        let mut progress = replica.progress();
        progress.retain(|member| voters.contains(&member.id));
        let serves = |node| !self.members.is_witness(node);
        progress.sort_by_key(|member| {
            std::cmp::Reverse((serves(member.id), member.recently_active, member.matched))
        });
        let best: Vec<NodeId> = progress.into_iter().map(|member| member.id).collect();
        let next = self.liveness.pass_lead_to(now, groups, &best)?;
        let why = match replica.reserve_in_use() {
            true => "the disk is full",
            false => "this node is stalling",
        };
        tracing::warn!(target: LOG_TARGET, to = next.get(), "{why}; transferring leadership to another node");
        Some(next)
    }

    fn assign(&self, reassign: Reassign, term: u64) -> Assign {
        let from = reassign.from;
        if from != NodeId::NONE {
            self.metrics.count(Counter::Takeovers);
            let why = match () {
                () if !reassign.steps_aside => "is down",
                () if self.members.health(from) == Health::Hung => "has a hung thread",
                () if self.members.health(from) == Health::Stalling => "is stalling",
                () if self.liveness.full().contains(&from) => "has a full disk",
                () if self.members.is_unfit(from) => "lacks a filter or RADIUS",
                () if self.members.ways(from).lacs.is_missed() => "has no route to the LACs",
                () => "has no route to the core",
            };
            tracing::warn!(
                target: LOG_TARGET,
                node = from.get(),
                to = %super::listed(&reassign.alive),
                "the groups of a node that {why} are reassigned to other nodes (failover)"
            );
        }
        rules::assign_command(reassign, term)
    }

    /// An Assign was judged or lost. `applied` is the last log index that was applied then.
    pub fn assign_judged(&mut self, from: NodeId, applied: u64) {
        self.liveness.handle_verdict(from, applied);
    }

    fn carry_out(&mut self) {
        while let Some(output) = self.liveness.poll_output() {
            match output {
                liveness::Output::Send { to, octets } => self.members.peers.send_probe(to, octets),
                liveness::Output::Down(node) => {
                    tracing::warn!(target: LOG_TARGET, node = node.get(), "a member is unresponsive")
                }
                liveness::Output::Back(node) => {
                    tracing::info!(target: LOG_TARGET, node = node.get(), "a member is responding")
                }
                liveness::Output::Lonely(lonely) => {
                    self.members.lonely.store(lonely, Relaxed);
                    log_lonely(lonely);
                }
            }
        }
    }

    /// Tells those who connect from now on.
    fn remember(&mut self, past: Past) {
        if self.past != past {
            self.past.clone_from(&past);
            self.members.peers.set_past(past);
        }
    }

    fn publish(&self) {
        let fresh = self.liveness.fresh_until().unwrap_or(Duration::MAX);
        let fresh = u64::try_from(fresh.as_millis()).unwrap_or(u64::MAX);
        // Whoever sees this also sees which groups have gone to others.
        self.members.fresh_until_ms.store(fresh, Release);
        self.members.applied.store(Arc::new(self.liveness.applied()));
        self.members.horizon.store(self.liveness.horizon(), Relaxed);
        note(&self.members.alive, self.liveness.alive().into_keys().collect());
        note(&self.members.ways, self.liveness.ways());
        note(&self.members.services, self.liveness.services());
        note(&self.members.full, self.liveness.full());
        note(&self.members.health, self.liveness.health());
    }
}

/// What a replica remembers.
pub fn past(replica: &Replica) -> Past {
    let members = replica.members();
    Past {
        group: members.all().into_iter().collect(),
        known: replica.table().known_nodes().collect(),
        learners: members.learners,
    }
}

/// Puts it in place of what was known, if that was something else.
fn note<T: PartialEq>(known: &ArcSwap<T>, now: T) {
    if **known.load() != now {
        known.store(Arc::new(now));
    }
}

fn log_lonely(lonely: bool) {
    if lonely {
        tracing::error!(
            target: LOG_TARGET,
            "there is no quorum of the cluster: established sessions continue, but no tunnel or session can \
             be set up or closed"
        );
    } else {
        tracing::info!(target: LOG_TARGET, "the cluster has a quorum again");
    }
}
