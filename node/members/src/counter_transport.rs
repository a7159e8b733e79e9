//! Runs the [exchange of traffic counters](crate::traffic::exchange) over the connections between members.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_io::clock;
use holdfast_telemetry::metrics::{Counter, Metrics};
use tokio::sync::Notify;

use super::Members;
use super::topics::{Topic, TopicHandler};
use crate::peers::{Frame, PeerStatus, PeersHandle};
use crate::traffic::exchange::{
    CounterExchange, CounterExchangePeer, QUERY_TIMEOUT, ReportRecipients, ReportScope,
};
use crate::traffic::member_report_times::report_timeout;
use crate::traffic::{TotalsBySession, counter_store};

/// The pause after each frame of a report, so that Raft's messages never queue behind megabytes of counters.
const FRAME_PAUSE: Duration = Duration::from_micros(500);

/// While a recipient's queue has more than this many bytes, the pause is repeated, up to [`PAUSES_MAX`] times.
const BACKLOG_BYTES: usize = 256 * 1024;
const PAUSES_MAX: usize = 16;

/// Receives counter messages. It listens from the first connection on, because a full report is sent only
/// once.
#[derive(Debug, Default)]
pub struct CounterMessageListener {
    pub exchange: CounterExchange,
    pub peers: OnceLock<PeersHandle>,
    pub metrics: OnceLock<Arc<Metrics>>,
    received: Notify,
}

impl TopicHandler for CounterMessageListener {
    fn handle(&self, from: NodeId, message: &[u8]) -> Option<()> {
        let Some(handled) = self.exchange.handle_message(clock::since_boot(), from, message) else {
            tracing::debug!(from = from.get(), "ignoring a malformed traffic report");
            return None;
        };
        if let Some(metrics) = self.metrics.get() {
            metrics.add(Counter::ReportsRefused, handled.refused);
        }
        if let Some(peers) = self.peers.get() {
            // The last message confirms the reply, so it must not follow one that was dropped.
            let _ = handled.replies.iter().all(|reply| peers.send(from, frame(reply)));
        }
        self.received.notify_waiters();
        Some(())
    }
}

impl Members {
    /// The state of the exchange of traffic counters.
    pub fn exchange(&self) -> &CounterExchange {
        &self.peer_state.counters.exchange
    }

    /// Exchanges the traffic counters of these sessions with the connected members. Returns whether a
    /// majority took part.
    pub async fn query_counters(&self, ids: &[&str]) -> bool {
        let (query, messages) = self.exchange().query(self.counter_peers(), ids.iter().copied());
        for node in query.recipients() {
            for message in &messages {
                self.peers.send(node, frame(message));
            }
        }
        let answered = async {
            loop {
                let received = self.peer_state.counters.received.notified();
                if self.exchange().is_answered(&query) {
                    break;
                }
                received.await;
            }
        };
        let _ = tokio::time::timeout(QUERY_TIMEOUT, answered).await;
        self.exchange().finish(query)
    }

    /// See [`CounterExchange::plan`].
    pub fn plan_report(&self, interval: Duration) -> ReportRecipients {
        let (now, peers) = (clock::since_boot(), self.counter_peers());
        self.exchange().freshness.set_members(now, &peers, report_timeout(self.isolation_limit, interval));
        self.exchange().plan(now, &peers)
    }

    /// Sends a periodic report to each member. This call blocks.
    pub fn send_report(
        &self,
        plan: &ReportRecipients,
        [sums, before]: [&TotalsBySession; 2],
        closed_before: u64,
        mtus: impl IntoIterator<Item = (IpAddr, u16)>,
    ) {
        let mut reached = Vec::new();
        for scope in [ReportScope::Own, ReportScope::Changed, ReportScope::All] {
            let chosen = plan.recipients.iter().filter(|(_, peer_scope)| *peer_scope == scope);
            let nodes = Vec::from_iter(chosen.map(|(peer, _)| peer.node));
            let messages = self.exchange().report(plan, scope, sums, before);
            reached.extend(self.send_paced(nodes, messages.map(|message| frame(&message))));
        }
        let mut last = counter_store::encode_closing(clock::unix(), std::iter::empty(), closed_before);
        last.push(counter_store::encode_path_mtus(clock::unix(), mtus));
        self.send_paced(reached, last.into_iter().map(Frame::Counters));
    }

    /// Sends [`CounterExchange::early_report`] to the connected members. This call blocks.
    pub fn report_early(&self, ids: &[String]) {
        let connected = self.counter_peers().into_iter().filter(|peer| peer.is_connected);
        let frames = self.exchange().early_report(ids).map(|message| frame(&message));
        self.send_paced(connected.map(|peer| peer.node).collect(), frames);
    }

    /// Returns the members for which all frames were queued.
    fn send_paced(&self, mut nodes: Vec<NodeId>, mut frames: impl Iterator<Item = Frame>) -> Vec<NodeId> {
        while !nodes.is_empty()
            && let Some(frame) = frames.next()
        {
            for node in nodes.extract_if(.., |node| !self.peers.send(*node, frame.clone())) {
                self.exchange().resynchronize(node);
            }
            let is_behind =
                |peer: &PeerStatus| peer.queued_octets > BACKLOG_BYTES && nodes.contains(&peer.member.id);
            for _ in 0..PAUSES_MAX {
                std::thread::sleep(FRAME_PAUSE);
                if !self.peers.status().iter().any(is_behind) {
                    break;
                }
            }
        }
        nodes
    }

    fn counter_peers(&self) -> Vec<CounterExchangePeer> {
        let group = self.group();
        let peer = |status: PeerStatus| {
            let node = status.member.id;
            CounterExchangePeer {
                node,
                is_connected: status.connected.is_some(),
                is_heard: status.heard,
                votes: group.voters.contains(&node),
                forwards: group.contains(node) && !self.is_witness(node),
            }
        };
        self.peers.status().into_iter().map(peer).collect()
    }
}

fn frame(message: &[u8]) -> Frame {
    Frame::Message(Topic::Counters.encode(message))
}
