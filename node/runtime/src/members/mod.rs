//! The other members of the cluster, as this node sees them.
//!
//! Any thread may read [`Members`]. The table thread writes it, and its failure detector ([`crate::table::detector`])
//! decides which members are alive. Most submodules define messages between members, such as `agreement`,
//! `leader_orders`, `handover`, `remote_orders` and `relayed`. [`Heard`] stores the received state that several threads
//! need.

pub mod agreement;
mod counters;
pub mod fitness;
pub mod frozen;
pub mod handover;
mod heard;
pub mod history;
pub mod hosts;
pub mod inquiries;
pub mod joining;
pub mod leader_orders;
mod observation;
pub mod placement;
mod probe_ways;
pub mod reclaim;
pub mod relayed;
pub mod remote_orders;
pub mod settings;
mod stand_ins;
pub mod topics;
pub mod traces;
mod transport;
pub mod trunks;
mod turns;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_cluster::liveness::{Health, Service, most_able, without_sick};
use holdfast_cluster::ways::{Extent, Ways};
use holdfast_cluster::{NodeId, Timers, replica};
use tokio::sync::mpsc;

use self::agreement::{Agreement, Agreements};
use self::handover::HandOver;
pub use self::heard::{FromPeer, Heard};
use self::hosts::Hosts;
use self::joining::Knock;
use self::leader_orders::LeaderOrders;
use self::remote_orders::RemoteOrders;
pub use self::stand_ins::StandIns;
pub use self::transport::PeersTransport;
use self::turns::Voter;
pub use self::view::ClusterView;
use crate::config::{Config, MemberConfig};
use crate::io::{Entrance, clock};
use crate::peers::{Frame, PeersHandle};
use crate::traffic::Reports;

/// Log entries that a member may lack and still count as caught up: what comes in between two of its reports.
const BEHIND_MAX: u64 = 10_000;

/// What everybody may know of the members.
#[derive(Debug)]
pub struct Members {
    pub(crate) peers: PeersHandle,
    pub(crate) witnesses: ArcSwap<BTreeSet<NodeId>>,
    pub(crate) heard: Arc<Heard>,
    /// The Raft group as last decided; the configuration may say otherwise.
    pub(crate) group: ArcSwap<replica::Members>,
    pub(crate) alive: ArcSwap<BTreeSet<NodeId>>,
    /// The last log entry that each has applied, as it last said.
    pub(crate) applied: ArcSwap<BTreeMap<NodeId, u64>>,
    /// Milliseconds of CLOCK_BOOTTIME until which this node is known to be no stale owner.
    pub(crate) fresh_until_ms: AtomicU64,
    pub(crate) lonely: AtomicBool,
    /// How long this node may forward without following the group.
    pub(crate) isolation_limit: Duration,
    /// Milliseconds since boot until which this node may forward. A deadline also passes while the table's thread hangs.
    pub(crate) forward_until_ms: AtomicU64,
    /// Every node that still forwards has applied this log entry.
    pub(crate) horizon: AtomicU64,
    /// This node's ways to the LACs and to the core, for the others.
    pub(crate) own_ways: ArcSwap<Ways>,
    /// What those who live say of theirs, this node among them.
    pub(crate) ways: ArcSwap<BTreeMap<NodeId, Ways>>,
    /// How much of their work they can do: groups go to those who can do most.
    pub(crate) services: ArcSwap<BTreeMap<NodeId, Service>>,
    /// Those who live and whose disks are full.
    pub(crate) full: ArcSwap<BTreeSet<NodeId>>,
    /// The health of the living members, including this node.
    pub(crate) health: ArcSwap<BTreeMap<NodeId, Health>>,
    pub(crate) timing: ArcSwap<Timing>,
    /// `[cluster] failure_timeout`.
    pub(crate) shortest_timeout: ArcSwap<Duration>,
}

/// The cluster's timers, and the measurements that they follow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Timing {
    /// In force.
    pub timers: Timers,
    /// The longest failure timeout that any member needs.
    pub needed_timeout: Duration,
    /// From this node to the others.
    pub round_trips: BTreeMap<NodeId, Duration>,
}

impl Members {
    /// Nobody is known to live yet.
    pub fn new(
        peers: PeersHandle,
        witnesses: BTreeSet<NodeId>,
        isolation_limit: Duration,
        heard: Arc<Heard>,
    ) -> Self {
        let _ = heard.counters.peers.set(peers.clone());
        Self {
            peers,
            witnesses: ArcSwap::from_pointee(witnesses),
            heard,
            group: ArcSwap::default(),
            alive: ArcSwap::default(),
            applied: ArcSwap::default(),
            fresh_until_ms: AtomicU64::new(0),
            lonely: AtomicBool::new(false),
            isolation_limit,
            forward_until_ms: AtomicU64::new(0),
            horizon: AtomicU64::new(0),
            own_ways: ArcSwap::default(),
            ways: ArcSwap::default(),
            services: ArcSwap::default(),
            full: ArcSwap::default(),
            health: ArcSwap::default(),
            timing: ArcSwap::default(),
            shortest_timeout: ArcSwap::default(),
        }
    }

    /// The connections.
    pub fn peers(&self) -> &PeersHandle {
        &self.peers
    }

    /// What other nodes pass here goes to these packet threads. Heard once.
    pub fn open(&self, entrance: Entrance) {
        let _ = self.heard.entrance.set(entrance);
    }

    /// What the members have alike, and what not.
    pub fn agreements(&self) -> &Agreements {
        &self.heard.agreements
    }

    /// This node has another configuration: who is new in it is dialled, who is gone hung up on, and the others are told.
    pub fn reconfigure(&self, config: &Config) {
        self.witnesses.store(Arc::new(witnesses(&config.members)));
        self.set_shortest_timeout(config);
        self.connect(config);
        let agreement = Agreement::of(config);
        self.heard.agreements.reconfigure(agreement);
        self.peers.set_configuration(agreement.encode());
        // Who does not hear it now hears it with the next Hello.
        self.peers.order_all(&agreement.encode());
    }

    /// Takes `[cluster] failure_timeout` from the configuration.
    pub fn set_shortest_timeout(&self, config: &Config) {
        let timeout = config.cluster.as_ref().map(|cluster| cluster.failure_timeout);
        self.shortest_timeout.store(Arc::new(timeout.unwrap_or_default()));
    }

    /// The cluster's timers, and the measurements that they follow.
    pub fn timing(&self) -> Arc<Timing> {
        self.timing.load_full()
    }

    /// What a living member reports about its threads.
    pub fn health(&self, node: NodeId) -> Health {
        self.health.load().get(&node).copied().unwrap_or_default()
    }

    /// What the best other node that serves subscribers and is not sick can surely do; `None` if there is none.
    pub fn best_stand_in(&self) -> Option<Extent> {
        let serves = |node| !self.is_witness(node) && !self.drops_sessions(node);
        self.heard.stand_ins.best(clock::since_boot(), serves)
    }

    /// Whether a member that still runs has begun to stop.
    pub fn is_any_stopping(&self) -> bool {
        self.heard.stopping.load().iter().any(|node| self.is_alive(*node))
    }

    /// Whether this node can forward, and every other node is sick, down or has worse routes.
    pub fn is_indispensable(&self) -> bool {
        !self.is_isolated() && self.best_stand_in() < Some(self.own_ways.load().now())
    }

    /// Tells a member that an operator has drained it.
    pub fn tell_drained(&self, node: NodeId, me: NodeId) {
        if node == me {
            self.heard.drained.store(true, Relaxed);
        } else {
            self.peers
                .send(node, Frame::Order(handover::Notice::Drained.encode()));
        }
    }

    /// Whether an operator has drained this node since the last call.
    pub fn take_drained(&self) -> bool {
        self.heard.drained.swap(false, Relaxed)
    }

    /// While this is set, the node does not ask for groups.
    pub fn set_resetting_links(&self, is_so: bool) {
        self.heard.resets_links.store(is_so, Relaxed);
    }

    /// See [`Self::set_resetting_links`].
    pub fn is_resetting_links(&self) -> bool {
        self.heard.resets_links.load(Relaxed)
    }

    /// To the members of the file, and to those who are in the file no more and still belong to the group: they have to be taken out first.
    fn connect(&self, config: &Config) {
        let group = self.group();
        let peers = self.peers.status().into_iter().map(|peer| peer.member);
        let leaving = peers.filter(|member| group.contains(member.id) && !config.has_member(member.id));
        let all: Vec<MemberConfig> = config.members.iter().cloned().chain(leaving).collect();
        self.peers.set_members(&all);
    }

    /// Hangs up on those who are neither in the file nor in the group.
    pub fn forget_removed(&self, config: &Config) {
        let group = self.group();
        let is_left = |node| !group.contains(node) && !config.has_member(node);
        if self.peers.status().iter().any(|peer| is_left(peer.member.id)) {
            self.connect(config);
        }
    }

    /// Who belongs to the Raft group, as far as it is known here.
    pub fn group(&self) -> Arc<replica::Members> {
        self.group.load_full()
    }

    /// Whether a member answers, as far as this node can tell.
    pub fn is_alive(&self, node: NodeId) -> bool {
        self.alive.load().contains(&node)
    }

    /// Those who answer, this node among them.
    pub fn alive(&self) -> BTreeSet<NodeId> {
        BTreeSet::clone(&self.alive.load())
    }

    /// The last log entry that each member which was heard has applied.
    pub fn applied(&self) -> Arc<BTreeMap<NodeId, u64>> {
        self.applied.load_full()
    }

    /// Orders that wait.
    pub fn leader_orders(&self) -> &LeaderOrders {
        &self.heard.leader_orders
    }

    /// Questions about sessions, ours and the other members'.
    pub fn inquiries(&self) -> &inquiries::Inquiries {
        &self.heard.inquiries
    }

    /// What RADIUS servers ordered of sessions at other nodes.
    pub fn remote_orders(&self) -> &RemoteOrders {
        &self.heard.remote_orders
    }

    /// What is wrong with the ways between the members, one sentence each.
    pub fn way_warnings(&self) -> Vec<crate::api::Condition> {
        self.heard.probe_ways.warnings()
    }

    /// Whether this node, which is `node`, was removed from the group: it has heard of that, or others say so and it hears no leader.
    pub fn is_removed(&self, node: NodeId) -> bool {
        let group = self.group.load();
        let knows = !group.voters.is_empty() && !group.contains(node);
        knows || (self.is_lonely() && self.heard.leader_orders.no_member_says().is_some())
    }

    /// Until when frames that wait for no commit may be sent.
    pub fn fresh_until(&self) -> Duration {
        Duration::from_millis(self.fresh_until_ms.load(Acquire))
    }

    /// Whether a quorum has recently confirmed what this node owns.
    pub fn has_lease(&self) -> bool {
        crate::io::clock::since_boot() < self.fresh_until()
    }

    /// Traffic that other members have counted.
    pub fn reports(&self) -> &Reports {
        &self.exchange().reports
    }

    /// Whether a member was connected since this was last asked, which may know nothing of earlier reports.
    pub fn has_newcomer(&self) -> bool {
        self.heard.newcomer.swap(false, Relaxed)
    }

    /// Whether there has been no quorum or no leader for a while, so that nothing can be acknowledged here.
    pub fn is_lonely(&self) -> bool {
        self.lonely.load(Relaxed)
    }

    /// Whether this node forwards nothing: it has not followed the group for too long, or not yet.
    pub fn is_isolated(&self) -> bool {
        clock::since_boot() >= Duration::from_millis(self.forward_until_ms.load(Relaxed))
    }

    /// The last log entry that every node has applied which still forwards.
    pub fn horizon(&self) -> u64 {
        self.horizon.load(Relaxed)
    }

    /// Whether a member lives and its disk is full: it takes no new calls, and gets no groups.
    pub fn is_full(&self, node: NodeId) -> bool {
        self.full.load().contains(&node)
    }

    /// What this node knows of its ways: the others are told.
    pub fn set_ways(&self, ways: Ways) {
        self.own_ways.store(Arc::new(ways));
    }

    /// What a member that lives says of its ways, or this node.
    pub fn ways(&self, node: NodeId) -> Ways {
        self.ways.load().get(&node).copied().unwrap_or_default()
    }

    /// What the best of the others who own groups can surely do; `None` if there is none.
    pub fn best_of_others(&self, me: NodeId) -> Option<Extent> {
        placement::best_reachability(&self.ways.load(), me, &self.witnesses.load())
    }

    /// Whether another has, or has had, a way to the core.
    pub fn others_reach_core(&self, me: NodeId) -> bool {
        placement::others_reach_core(&self.ways.load(), me)
    }

    /// What the other members have reported about trunks and pseudowires.
    pub fn trunks(&self) -> &trunks::TrunkReports {
        &self.heard.trunks
    }

    /// The messages that other crates define.
    pub fn topics(&self) -> &topics::Listeners {
        &self.heard.topics
    }

    /// What the others' hosts take themselves.
    pub fn hosts(&self) -> &Hosts {
        &self.heard.hosts
    }

    /// Whether a member could be given groups now.
    pub fn can_own(&self, node: NodeId) -> bool {
        self.is_alive(node) && self.may_own(node)
    }

    /// Those of these nodes who can surely do most of their work.
    pub fn fit(&self, nodes: Vec<NodeId>) -> Vec<NodeId> {
        without_sick(most_able(nodes, &self.services.load()), &self.health.load())
    }

    /// The members that lead only if no other can: a witness, and a node that has a full disk, is sick or is being stopped.
    pub fn unwilling_leaders(&self) -> BTreeSet<NodeId> {
        let full = self.full.load();
        let stopping = self.heard.stopping.load();
        let witnesses = self.witnesses.load();
        let unwilling = witnesses.iter().chain(full.iter()).chain(stopping.iter());
        let health = self.health.load();
        let sick = health.iter().filter(|(_, health)| health.is_sick());
        unwilling.chain(sick.map(|(node, _)| node)).copied().collect()
    }

    /// Whether another member is there that could be given groups, now or as soon as it answers.
    pub fn could_take_over(&self) -> bool {
        self.peers.connected().into_iter().any(|node| self.may_own(node))
    }

    fn may_own(&self, node: NodeId) -> bool {
        let is_stopping = self.heard.stopping.load().contains(&node);
        !self.is_witness(node) && !is_stopping && self.group().voters.contains(&node)
    }

    /// The others are told that this node is being stopped.
    pub fn announce_stop(&self) {
        // Who does not hear it finds out when the node is gone.
        self.peers.order_all(&handover::Notice::Stopping.encode());
    }

    /// What other members order to be handed over; to be taken once.
    pub fn hand_overs(&self) -> Option<mpsc::Receiver<HandOver>> {
        let ordered = &self.heard.ordered;
        ordered.lock().expect("nothing panics with it locked").take()
    }

    /// Those who wait to be taken in.
    pub fn knocks(&self) -> BTreeMap<NodeId, Knock> {
        self.heard.knocks.waiting(|node| self.heard.boot(node))
    }

    /// Says to all whom it reaches that this node waits to be taken in.
    pub fn knock(&self) {
        let knock = Knock {
            boot: self.peers.boot(),
            has_lost: false,
        };
        // Said again soon.
        self.peers.order_all(&knock.encode());
    }

    /// Gives a member its turn to be restarted, or says what it has to wait for. To be asked of the leader, of Raft's `term`.
    ///
    /// # Errors
    /// What it has to wait for.
    pub fn take_turn(&self, node: NodeId, term: u64, now: Duration) -> Result<(), String> {
        let group = self.group();
        let voters = group.voters.iter().map(|voter| self.voter(*voter, node));
        let voters: Vec<Voter> = voters.collect();
        let turns = &self.heard.turns;
        let mut turns = turns.lock().expect("nothing panics with the turns locked");
        turns.handle_wish(node, term, &voters, now)
    }

    /// Whether another member could do all the work of `node` now.
    pub fn has_healthy_stand_in(&self, node: NodeId) -> bool {
        let group = self.group();
        let others = group.voters.iter().filter(|voter| **voter != node);
        others
            .map(|voter| self.voter(*voter, node))
            .any(|voter| !voter.is_witness && !voter.is_stopping && voter.lacks.is_none())
    }

    /// What a member lacks that `other` has: where nobody has a way, nobody is needed for it.
    fn voter(&self, node: NodeId, other: NodeId) -> Voter {
        let beside = self.ways(other);
        let applied = self.applied();
        let furthest = applied.values().copied().max().unwrap_or_default();
        let behind = furthest.saturating_sub(applied.get(&node).copied().unwrap_or_default());
        let (is_witness, ways) = (self.is_witness(node), self.ways(node));
        let lacks = match () {
            () if !self.is_alive(node) => Some("does not answer"),
            () if behind > BEHIND_MAX => Some("has not caught up yet"),
            () if self.health(node).is_sick() && !self.health(other).is_sick() => Some("is stalling"),
            () if is_witness => None,
            () if self.is_full(node) && !self.is_full(other) => Some("has a full disk"),
            () if self.is_unfit(node) && !self.is_unfit(other) => Some("lacks a filter or RADIUS"),
            () if beside.lacs.is_sure() && !ways.lacs.is_sure() => Some("has no route to the LACs"),
            () if beside.core.is_sure() && !ways.core.is_sure() => Some("has no route to the core"),
            () => None,
        };
        Voter {
            node,
            boot: self.heard.boot(node),
            is_witness,
            is_stopping: self.heard.stopping.load().contains(&node),
            lacks,
        }
    }

    /// Whether a member owns no groups.
    pub fn is_witness(&self, node: NodeId) -> bool {
        self.witnesses.load().contains(&node)
    }
}

/// Those who own no groups.
pub fn witnesses(members: &[MemberConfig]) -> BTreeSet<NodeId> {
    let witnesses = members.iter().filter(|member| member.witness);
    witnesses.map(|member| member.id).collect()
}
