//! Test fixture that runs several replicas in one process in virtual time. A seeded transport drops,
//! duplicates and delays messages, and the logs survive restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::{Members, Output, Replica, ReplicaConfig, Transport};
use crate::ids::NodeId;
use crate::log::{LogStore, MemoryLog, SimulatedDisk};
use crate::testing::Random;

/// The sender, the receiver and the encoded message.
type SentMessage = (u64, u64, Vec<u8>);

/// Sent messages that have not been scheduled for delivery yet.
#[derive(Clone, Debug, Default)]
struct SendQueue(Arc<Mutex<Vec<SentMessage>>>);

#[derive(Debug)]
struct TestTransport {
    from: u64,
    wire: SendQueue,
}

impl Transport for TestTransport {
    fn send(&mut self, to: NodeId, message: Vec<u8>) {
        self.wire.0.lock().expect("not poisoned").push((self.from, to.get(), message));
    }
}

/// A cluster that runs in virtual time, in steps of 1 ms.
#[derive(Default)]
pub(super) struct TestCluster {
    nodes: BTreeMap<u64, Replica>,
    logs: BTreeMap<u64, SimulatedDisk>,
    wire: SendQueue,
    /// Messages in flight, keyed by arrival time.
    arriving: BTreeMap<(u64, u64), SentMessage>,
    /// Nodes that run but are partitioned from all others.
    pub(super) cut: BTreeSet<u64>,
    /// Nodes that run Raft, but are too busy to apply any entry.
    pub(super) overloaded: BTreeSet<u64>,
    random: Random,
    /// Percentage of messages that are lost. The same percentage is duplicated.
    pub(super) lost: u64,
    /// The maximum delay of a slow message. One message in ten is slow, and the others take 1 ms.
    pub(super) delay_ms: u64,
    /// Size of the largest message so far, in bytes.
    pub(super) largest: usize,
    /// How many messages were sent to each node.
    pub(super) sent_to: BTreeMap<u64, u64>,
    /// See [`Self::hold_messages`].
    held_until: BTreeMap<u64, u64>,
    ms: u64,
    sent: u64,
    boots: u64,
    accepted: BTreeSet<u64>,
    unanswered: BTreeSet<u64>,
    replaced: BTreeSet<u64>,
    /// The leader of each term, to check that there is only one.
    leaders: BTreeMap<u64, u64>,
    /// The node that is expected to fail. `ended` stores its error.
    tolerated: Option<u64>,
    ended: Option<String>,
}

impl TestCluster {
    pub(super) fn new(seed: u64, members: &[u64]) -> Self {
        let mut net = Self { random: Random(seed), delay_ms: 1, ..Self::default() };
        for id in members {
            net.start(*id, members);
        }
        net
    }

    /// Starts nodes 1 to 3, and runs until they have a leader.
    pub(super) fn of_three(seed: u64) -> Self {
        let mut net = Self::new(seed, &[1, 2, 3]);
        net.wait_for_leader();
        net
    }

    /// Like [`Self::of_three`], on a network that loses, duplicates and delays messages.
    pub(super) fn of_three_with_faults(seed: u64) -> Self {
        let mut net = Self { lost: 5, delay_ms: 60, ..Self::new(seed, &[1, 2, 3]) };
        net.wait_for_leader();
        net
    }

    /// Starts a node, reusing its log if it has run before.
    pub(super) fn start(&mut self, id: u64, members: &[u64]) {
        self.boots += 1;
        let log = self.logs.entry(id).or_insert_with(|| SimulatedDisk::new(30));
        let config = ReplicaConfig {
            node_id: NodeId::new(id),
            members: NodeId::each(members.iter().copied()),
            boot: self.boots,
        };
        let wire = self.wire.clone();
        let (replica, _) =
            Replica::open_with(config, log.open(), TestTransport { from: id, wire }).expect("opens");
        self.nodes.insert(id, replica);
    }

    /// Kills a node's process, and keeps its log.
    pub(super) fn kill(&mut self, id: u64) {
        self.nodes.remove(&id).expect("node is running");
    }

    /// Kills a node's process, and returns its log for a recovery.
    pub(super) fn kill_for_recovery(&mut self, id: u64) -> impl LogStore + use<> {
        self.kill(id);
        self.logs[&id].open()
    }

    /// The messages for a node queue up for this long, and then arrive together.
    pub(super) fn hold_messages(&mut self, id: u64, ms: u64) {
        self.held_until.insert(id, self.ms + ms);
    }

    pub(super) fn node(&mut self, id: u64) -> &mut Replica {
        self.nodes.get_mut(&id).expect("node is running")
    }

    pub(super) fn run(&mut self, ms: u64) {
        for _ in 0..ms {
            self.step();
        }
    }

    /// Runs until the condition holds. Returns the elapsed milliseconds.
    pub(super) fn run_until(&mut self, what: &str, done: impl Fn(&Self) -> bool) -> u64 {
        let from = self.ms;
        while !done(self) {
            assert!(self.ms - from < 20_000, "not within 20 s: {what}");
            self.step();
        }
        self.ms - from
    }

    fn step(&mut self) {
        self.ms += 1;
        let now = Duration::from_millis(self.ms);
        while let Some(entry) = self.arriving.first_entry().filter(|entry| entry.key().0 <= self.ms) {
            let (from, to, message) = entry.remove();
            let cut = self.cut.contains(&from) || self.cut.contains(&to);
            if let Some(node) = self.nodes.get_mut(&to).filter(|_| !cut) {
                match node.receive(&message) {
                    Ok(()) => {}
                    Err(error) if self.tolerated == Some(to) => {
                        self.nodes.remove(&to);
                        self.ended = Some(error.to_string());
                    }
                    Err(error) => panic!("node {to}: {error}"),
                }
            }
        }
        for (id, node) in &mut self.nodes {
            // Each node ticks at a different offset.
            if (self.ms + id * 3).is_multiple_of(10) {
                node.tick(now, Duration::ZERO).expect("ticks");
            }
            match self.overloaded.contains(id) {
                true => node.exchange().expect("exchanges"),
                false => node.advance().expect("advances"),
            }
            let leadership = node.leadership();
            if leadership.is_self {
                let leader = *self.leaders.entry(leadership.term).or_insert(*id);
                assert_eq!(leader, *id, "two leaders in term {}", leadership.term);
            }
            while let Some(output) = node.poll_output() {
                match output {
                    Output::Applied { token, result } if result.is_accepted() => {
                        self.accepted.insert(token);
                    }
                    Output::Unanswered { token } => {
                        self.unanswered.insert(token);
                    }
                    Output::Effect(crate::Effect::TableReplaced) => {
                        self.replaced.insert(*id);
                    }
                    _ => {}
                }
            }
        }
        self.transmit();
    }

    fn transmit(&mut self) {
        let sent = std::mem::take(&mut *self.wire.0.lock().expect("not poisoned"));
        for message in sent {
            self.largest = self.largest.max(message.2.len());
            *self.sent_to.entry(message.1).or_default() += 1;
            let earliest = self.held_until.get(&message.1).copied().unwrap_or(0);
            let roll = self.random.below(100);
            let copies = match roll {
                roll if roll < self.lost => 0,
                roll if roll < 2 * self.lost => 2,
                _ => 1,
            };
            for _ in 0..copies {
                let late = self.random.below(10) == 0;
                let delay = if late { 1 + self.random.below(self.delay_ms) } else { 1 };
                self.sent += 1;
                self.arriving.insert((earliest.max(self.ms + delay), self.sent), message.clone());
            }
        }
    }

    /// Returns the leader, if all running, connected nodes agree on it.
    pub(super) fn leader(&self) -> Option<u64> {
        let mut reached = self.nodes.iter().filter(|(id, _)| !self.cut.contains(id));
        let leader = reached.clone().find(|(_, node)| node.leadership().is_self)?;
        let followed = reached.all(|(_, node)| node.leadership().leader == Some(NodeId::new(*leader.0)));
        followed.then_some(*leader.0)
    }

    pub(super) fn wait_for_leader(&mut self) -> u64 {
        self.run_until("a leader", |net| net.leader().is_some());
        self.leader().expect("just seen")
    }

    /// Runs until the nodes `ids` agree on a leader. Other nodes may not have joined yet.
    pub(super) fn wait_for_leader_among(&mut self, ids: &[u64]) -> u64 {
        let leader = |net: &Self| {
            let leaders = ids.iter().map(|id| net.nodes[id].leadership().leader);
            let mut leaders: Vec<_> = leaders.collect();
            leaders.dedup();
            leaders[0].filter(|leader| leaders.len() == 1 && net.nodes[&leader.get()].leadership().is_self)
        };
        self.run_until("a leader", |net| leader(net).is_some());
        leader(self).expect("just seen").get()
    }

    pub(super) fn has_members(&self, id: u64, members: &Members) -> bool {
        self.nodes[&id].members() == *members
    }

    pub(super) fn is_caught_up(&self, id: u64) -> bool {
        self.nodes[&id].is_caught_up()
    }

    pub(super) fn all_use_version(&self, version: u32) -> bool {
        self.nodes.values().all(|node| node.table().version() == version)
    }

    pub(super) fn lose_disk(&mut self, id: u64) {
        self.logs.remove(&id);
    }

    /// Runs until a message causes a fatal error on the node. Returns the error text.
    pub(super) fn run_until_fatal_error(&mut self, id: u64) -> String {
        let from = self.ms;
        self.tolerated = Some(id);
        while self.ended.is_none() {
            assert!(self.ms - from < 20_000, "not finished within 20 s");
            self.step();
        }
        self.ended.clone().expect("just seen")
    }

    pub(super) fn is_accepted(&self, token: u64) -> bool {
        self.accepted.contains(&token)
    }

    pub(super) fn is_unanswered(&self, token: u64) -> bool {
        self.unanswered.contains(&token)
    }

    pub(super) fn has_received_snapshot(&self, id: u64) -> bool {
        self.replaced.contains(&id)
    }

    pub(super) fn all_have_members(&self, members: &Members) -> bool {
        self.nodes.values().all(|node| node.members() == *members)
    }

    /// Returns whether all nodes have the same applied index. If so, asserts that their tables are equal.
    pub(super) fn has_converged(&self) -> bool {
        let applied: BTreeSet<u64> = self.nodes.values().map(|node| node.table().applied()).collect();
        if applied.len() > 1 {
            return false;
        }
        let digests: BTreeSet<u64> = self.nodes.values().map(|node| node.table().digest()).collect();
        assert_eq!(digests.len(), 1, "tables differ at the same index");
        true
    }
}

/// Sends a vote request from node 2, of generation `sender`, to a new node 1 with these initial members.
/// Returns how many messages node 1 drops.
pub(super) fn messages_dropped_by(members: &[u64], sender: super::Lineage) -> u64 {
    use prost::Message as _;
    use raft::eraftpb::{Message, MessageType};
    let config =
        ReplicaConfig { node_id: NodeId::new(1), members: NodeId::each(members.iter().copied()), boot: 1 };
    let opened = Replica::open_with(config, MemoryLog::default(), super::NoTransport);
    let (mut replica, _) = opened.expect("an empty log opens");
    let question = Message {
        msg_type: MessageType::MsgRequestVote as i32,
        from: 2,
        to: 1,
        term: 5,
        ..Message::default()
    };
    let envelope = crate::peer::Envelope {
        from: 2,
        version: crate::limits::COMMAND_VERSION,
        recovery_id: sender.recovery_id,
        fresh: sender.fresh,
        kind: Some(crate::peer::envelope::Kind::Raft(question.encode_to_vec())),
    };
    replica.receive(&envelope.encode_to_vec()).expect("no error");
    replica.messages_dropped()
}
