//! Finds out which of the members that a recovery would remove are still running.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use holdfast_cluster::NodeId;
use holdfast_cluster::replica::Lineage;
use holdfast_config::{Config, MemberAddress};
use holdfast_members::config_consistency::ConfigDigests;
use holdfast_members::frozen::FreezeReport;
use holdfast_members::peers::{Frame, Hello, PeerEventHandler, PeerTransport, PeersConfig};

/// How long a member may take to accept a connection. A lost SYN is retransmitted after a second.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a frozen member (one whose session table has failed) may take to connect to this node and report
/// that.
const FROZEN_REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// Members with their cluster addresses.
pub type MemberAddresses = BTreeMap<NodeId, MemberAddress>;

/// How to treat a member whose host name cannot be resolved because no DNS server answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DnsFailurePolicy {
    /// Assume that the member is running, because there is no other information.
    MayRun,
    /// Ignore the member, because the caller also checks its own connections. The DNS server may have failed
    /// together with the member.
    Ignore,
}

/// Returns the configured addresses of `nodes`.
///
/// # Errors
/// A member is missing from the configuration.
pub fn addresses(config: &Config, nodes: &[NodeId]) -> Result<MemberAddresses, String> {
    let address = |node: &NodeId| {
        let member = config.members.iter().find(|member| member.id == *node);
        let known = member.map(|member| (*node, member.address.clone()));
        known.ok_or_else(|| {
            format!(
                "cannot check whether node {node} is still running: it is a member according to the Raft \
                 log of node {}, but no [[member]] section gives its address; restore that section, and \
                 keep it after the recovery",
                config.node.id
            )
        })
    };
    nodes.iter().map(address).collect()
}

/// Returns the members whose cluster address accepts a connection. Blocks.
pub fn reachable_members(addresses: &MemberAddresses, without_dns: DnsFailurePolicy) -> MemberAddresses {
    let connects = |address: &MemberAddress| match address.to_string().to_socket_addrs() {
        Ok(mut found) => found.any(|address| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).is_ok()),
        Err(error) => {
            without_dns == DnsFailurePolicy::MayRun && error.to_string().contains("Temporary failure")
        }
    };
    thread::scope(|scope| {
        let probe: Vec<_> = addresses
            .iter()
            .map(|(node, address)| (*node, address, scope.spawn(move || connects(address))))
            .collect();
        let answered = probe.into_iter().filter_map(|(node, address, probe)| {
            // A member that could not be checked may be running.
            let answers = probe.join().unwrap_or(true);
            answers.then(|| (node, address.clone()))
        });
        answered.collect()
    })
}

/// Names the members that answer, for an error message.
pub fn describe(answering: &MemberAddresses) -> String {
    let each = |(node, address)| format!("node {node} answers at {address}");
    answering.iter().map(each).collect::<Vec<_>>().join(", ")
}

/// Returns the members that report a failed session table. This node's daemon must be stopped. Blocks.
///
/// # Errors
/// This node's cluster address or certificate cannot be used.
pub fn frozen_members(config: &Config, answering: &MemberAddresses) -> Result<BTreeSet<NodeId>, String> {
    // Connect as a node without data, which neither supersedes a member nor is refused by one.
    let fresh = Lineage { recovery_id: 0, fresh: true };
    let agreement = ConfigDigests::of(config).encode();
    let Some(peers) = PeersConfig::of(config, rand::random(), agreement, fresh, Default::default()) else {
        return Ok(BTreeSet::new());
    };
    let (sender, reports) = mpsc::channel();
    let peers = PeerTransport::start(peers, FrozenMemberListener(sender))
        .map_err(|error| format!("cannot check whether the other members are frozen: {error}"))?;
    let (deadline, mut frozen) = (Instant::now() + FROZEN_REPORT_TIMEOUT, BTreeSet::new());
    while !answering.keys().all(|node| frozen.contains(node))
        && let Ok(node) = reports.recv_timeout(deadline.saturating_duration_since(Instant::now()))
    {
        frozen.insert(node);
    }
    peers.stop();
    Ok(frozen)
}

struct FrozenMemberListener(mpsc::Sender<NodeId>);

impl PeerEventHandler for FrozenMemberListener {
    fn on_frame(&self, from: NodeId, frame: Frame) {
        if let Frame::Message(message) = frame
            && FreezeReport::from_payload(&message).is_some_and(|note| note.failure.is_some())
        {
            // The receiver outlives the peers thread.
            let _ = self.0.send(from);
        }
    }

    fn on_datagram(&self, _from: NodeId, _octets: Vec<u8>) {}

    fn on_up(&self, _node: NodeId, _hello: Hello) {}

    fn on_down(&self, _node: NodeId, _refused: bool) {}

    fn on_superseded(&self, _node: NodeId) {}
}
