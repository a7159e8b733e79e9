//! The state received from other members that several threads need. The peers thread writes it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock};

use arc_swap::ArcSwap;
use holdfast_cluster::NodeId;
use holdfast_io::Entrance;
use tokio::sync::mpsc;

use super::config_consistency::Agreements;
use super::counters::CounterListener;
use super::diagnostic_queries::Inquiries;
use super::failover_candidates::StandIns;
use super::fitness::Fitness;
use super::frozen::Notes;
use super::handover::HandOver;
use super::heartbeat_transports::ProbeWays;
use super::host_addresses::Hosts;
use super::joining::Knocks;
use super::leader_commands::LeaderOrders;
use super::remote_session_commands::RemoteOrders;
use super::restart_lock::Turns;
use super::topics::{Listeners, Topic};

/// Maximum queued handover requests. Further requests are ignored, and their sender then moves the groups
/// itself.
const HAND_OVERS_MAX: usize = 64;

/// A message or state change of another member, for the table's thread.
#[derive(Debug)]
pub enum FromPeer {
    /// A message of the Raft group.
    Raft(Vec<u8>),
    /// A heartbeat or its reply.
    Probe(NodeId, Vec<u8>),
    /// Nothing listens at the member's address any more, so its process has exited.
    Gone(NodeId),
    /// The member belongs to a cluster that was recovered without this node.
    Superseded(NodeId),
}

/// The state received from other members, shared with [`super::Members`].
#[derive(Debug)]
pub struct Heard {
    pub(crate) agreements: Arc<Agreements>,
    pub(crate) fitness: Arc<Fitness>,
    pub(crate) counters: Arc<CounterListener>,
    pub(crate) leader_orders: LeaderOrders,
    pub(crate) remote_orders: RemoteOrders,
    pub(crate) inquiries: Inquiries,
    pub(crate) probe_ways: ProbeWays,
    pub(crate) stand_ins: StandIns,
    pub(crate) hosts: Hosts,
    pub(crate) knocks: Knocks,
    pub(crate) trunks: super::trunks::TrunkReports,
    pub(crate) topics: Listeners,
    pub(crate) frozen: Arc<Notes>,
    /// Set when a member connects, because it may have missed earlier reports.
    pub(crate) newcomer: AtomicBool,
    /// An operator has drained this node.
    pub(crate) drained: AtomicBool,
    /// Set while this node is out of service to attach the XDP program.
    pub(crate) resets_links: AtomicBool,
    /// Members that are being stopped.
    pub(crate) stopping: ArcSwap<BTreeSet<NodeId>>,
    /// The restart lock. It is used only while this node is the leader.
    pub(crate) turns: Mutex<Turns>,
    /// The boot ID of each member's most recently connected process.
    boots: Mutex<BTreeMap<NodeId, u64>>,
    pub(crate) hand_overs: mpsc::Sender<HandOver>,
    /// The receiver of handover requests, until the server takes it.
    pub(crate) ordered: Mutex<Option<mpsc::Receiver<HandOver>>>,
    /// Set later, because the packet threads start after the peer connections.
    pub(crate) entrance: OnceLock<Entrance>,
}

impl Heard {
    pub fn new(agreements: Agreements) -> Self {
        let (hand_overs, ordered) = mpsc::channel(HAND_OVERS_MAX);
        let (topics, frozen) = (Listeners::default(), Arc::<Notes>::default());
        let (agreements, fitness) = (Arc::new(agreements), Arc::<Fitness>::default());
        topics.listen(Topic::Settings, agreements.clone());
        topics.listen(Topic::Fitness, fitness.clone());
        topics.listen(Topic::Frozen, frozen.clone());
        let counters = Arc::<CounterListener>::default();
        topics.listen(Topic::Counters, counters.clone());
        Self {
            stopping: ArcSwap::default(),
            turns: Mutex::default(),
            boots: Mutex::default(),
            hand_overs,
            ordered: Mutex::new(Some(ordered)),
            agreements,
            fitness,
            counters,
            leader_orders: LeaderOrders::default(),
            remote_orders: RemoteOrders::default(),
            inquiries: Inquiries::default(),
            probe_ways: ProbeWays::default(),
            stand_ins: StandIns::default(),
            hosts: Hosts::default(),
            knocks: Knocks::default(),
            trunks: Default::default(),
            topics,
            frozen,
            newcomer: AtomicBool::new(false),
            drained: AtomicBool::new(false),
            resets_links: AtomicBool::new(false),
            entrance: OnceLock::new(),
        }
    }

    /// Records that a member has connected. Its stopping flag survives reconnects of the same process, and is
    /// cleared for a new process.
    pub(crate) fn came_up(&self, node: NodeId, boot: u64) {
        let mut boots = self.boots.lock().expect("nothing panics with the map locked");
        if boots.insert(node, boot) != Some(boot) {
            self.set_stopping(node, false);
            self.frozen.forget(node);
        }
    }

    /// Returns the boot ID of the member's most recently connected process.
    pub(crate) fn boot(&self, node: NodeId) -> Option<u64> {
        let boots = self.boots.lock().expect("nothing panics with the map locked");
        boots.get(&node).copied()
    }

    pub(crate) fn set_stopping(&self, node: NodeId, is_stopping: bool) {
        self.stopping.rcu(|stopping| {
            let mut stopping = BTreeSet::clone(stopping);
            match is_stopping {
                true => stopping.insert(node),
                false => stopping.remove(&node),
            };
            stopping
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::config_consistency::Agreement;

    #[test]
    fn who_is_being_stopped_stays_so_until_another_process_of_it_comes() {
        let own = Agreement::decode(&[&[1_u8][..], &[0; 48]].concat()).expect("three digests");
        let heard = Heard::new(Agreements::new(own, (1, 1)));
        let is_stopping = |node| heard.stopping.load().contains(&node);
        heard.came_up(NodeId::new(2), 70);
        heard.came_up(NodeId::new(3), 80);
        heard.set_stopping(NodeId::new(2), true);
        heard.came_up(NodeId::new(2), 70);
        heard.came_up(NodeId::new(3), 81);
        assert!(is_stopping(NodeId::new(2)), "its stream alone is another one");
        heard.came_up(NodeId::new(2), 71);
        assert!(!is_stopping(NodeId::new(2)));
        heard.set_stopping(NodeId::new(4), true);
        heard.came_up(NodeId::new(4), 90);
        assert!(!is_stopping(NodeId::new(4)), "nobody knows which process said so");
    }
}
