//! Tests the peer transport when the network drops all packets, in its own network namespace. Needs root.

mod namespace;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_config::{ClusterConfig, MemberConfig};
use holdfast_host::wait::wait_until;
use holdfast_members::peers::certificate_authority::{CertificateAuthority, Validity};
use holdfast_members::peers::{
    Frame, Hello, PeerEventHandler, PeerTransport, PeersConfig, PeersHandle, StoredMembership,
};
use holdfast_telemetry::metrics::Metrics;

use namespace::{enter_new_namespace, ip};

const CLUSTER: &str = "c-1";

/// The `refused` flag of each `on_down` call.
#[derive(Clone, Default)]
struct PeerDownEvents(Arc<Mutex<Vec<bool>>>);

impl PeerEventHandler for PeerDownEvents {
    fn on_frame(&self, _from: NodeId, _frame: Frame) {}
    fn on_datagram(&self, _from: NodeId, _octets: Vec<u8>) {}
    fn on_up(&self, _node: NodeId, _hello: Hello) {}
    fn on_superseded(&self, _node: NodeId) {}

    fn on_down(&self, _node: NodeId, refused: bool) {
        let mut downs = self.0.lock().expect("the lock is not poisoned");
        downs.push(refused);
    }
}

fn start(
    dir: &Path,
    authority: &CertificateAuthority,
    members: &[MemberConfig],
    node: u64,
) -> (PeersHandle, PeerDownEvents) {
    let path = |name: &str| dir.join(format!("{node}-{name}"));
    let validity = Validity::starting_at(time::OffsetDateTime::now_utc());
    let issued = authority.issue(NodeId::new(node), validity).expect("a certificate");
    let cluster = ClusterConfig {
        id: CLUSTER.to_owned(),
        listen: SocketAddr::from(([127, 0, 0, node as u8], 1710)),
        automatic: false,
        ca: path("ca.pem"),
        certificate: path("node.pem"),
        key: path("node.key"),
        join: false,
        isolation_limit: std::time::Duration::from_secs(600),
        ride_through: true,
        failure_timeout: holdfast_cluster::Timers::TIMEOUT_MIN,
    };
    std::fs::write(&cluster.ca, authority.issued().certificate).expect("written");
    std::fs::write(&cluster.certificate, issued.certificate).expect("written");
    std::fs::write(&cluster.key, issued.key.as_bytes()).expect("written");
    let downs = PeerDownEvents::default();
    let config = PeersConfig {
        node: NodeId::new(node),
        cluster,
        members: members.to_vec(),
        hello: Hello {
            cluster_id: CLUSTER.to_owned(),
            node: NodeId::new(node),
            program: "test".to_owned(),
            oldest_version: 1,
            newest_version: 1,
            configuration: Vec::new(),
            boot: 1,
            lineage: holdfast_cluster::replica::Lineage::default(),
            past: StoredMembership::default(),
        },
        metrics: Arc::new(Metrics::default()),
        revoked: path("revoked"),
    };
    (PeerTransport::start(config, downs.clone()).expect("started"), downs)
}

/// Without a FIN or a reset, the connection times out, is not reported as refused, and is later
/// re-established.
#[test]
#[ignore = "needs root: run by the test command"]
fn connection_times_out_and_recovers_after_a_network_outage() {
    let test = thread::spawn(|| {
        let _guard = enter_new_namespace();
        let dir = tempfile::tempdir().expect("a temporary directory");
        let validity = Validity::starting_at(time::OffsetDateTime::now_utc());
        let authority = CertificateAuthority::new(CLUSTER, validity).expect("a CA");
        let member = |id: u8| MemberConfig {
            id: NodeId::new(id.into()),
            address: SocketAddr::from(([127, 0, 0, id], 1710)).into(),
            witness: false,
            name: None,
            neighbours: Vec::new(),
            lac_neighbours: Vec::new(),
            core_neighbours: Vec::new(),
        };
        let members = [member(1), member(2)];
        let (first, downs) = start(dir.path(), &authority, &members, 1);
        let (second, _) = start(dir.path(), &authority, &members, 2);
        let up = || first.connected() == [NodeId::new(2)] && second.connected() == [NodeId::new(1)];
        until("up", up);
        downs.0.lock().expect("the lock is not poisoned").clear();
        ip("link set lo down");
        until("noticed", || first.connected().is_empty() && second.connected().is_empty());
        assert!(downs.0.lock().expect("the lock is not poisoned").iter().all(|refused| !refused));
        ip("link set lo up");
        until("up again", up);
        first.stop();
        second.stop();
    });
    test.join().expect("no failure");
}

/// The limit is below the daemon's slower ways to notice a fault, so that those cannot make a test pass.
#[track_caller]
fn until(what: &str, mut holds: impl FnMut() -> bool) {
    wait_until::<holdfast_host::Error>(what, Duration::from_secs(30), || Ok(holds()))
        .unwrap_or_else(|error| panic!("{error}"));
}
