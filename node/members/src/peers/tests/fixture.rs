//! The test fixture: members on separate loopback addresses, and an impostor that can present any certificate.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{fs, io};

use holdfast_cluster::NodeId;
use holdfast_config::{ClusterConfig, MemberAddress, MemberConfig};
use holdfast_telemetry::metrics::{Counter, Metrics};
use rand::RngExt;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tempfile::TempDir;
use time::OffsetDateTime;
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::client::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::super::certificate_authority::{CertificateAuthority, IssuedCertificate, Validity};
use super::super::revocation::RevocationList;
use super::super::tls::{Credentials, ExpectedPeer, TrustStore};
use super::super::{
    CertificateIdentity, Frame, Hello, PeerEventHandler, PeerTransport, PeersConfig, PeersHandle,
    StoredMembership,
};

pub(super) const CLUSTER: &str = "c-1";
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);

/// A recorded call of [`PeerEventHandler`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RecordedPeerEvent {
    Frame(u64, Frame),
    Datagram(u64, Vec<u8>),
    /// The node ID and the boot ID.
    Up(u64, u64),
    Down(u64, bool),
    Superseded(u64),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct EventLog(Arc<Mutex<Vec<RecordedPeerEvent>>>);

impl PeerEventHandler for EventLog {
    fn on_frame(&self, from: NodeId, frame: Frame) {
        self.push(RecordedPeerEvent::Frame(from.get(), frame));
    }

    fn on_datagram(&self, from: NodeId, octets: Vec<u8>) {
        self.push(RecordedPeerEvent::Datagram(from.get(), octets));
    }

    fn on_up(&self, node: NodeId, hello: Hello) {
        assert_eq!((hello.node, hello.cluster_id.as_str()), (node, CLUSTER));
        self.push(RecordedPeerEvent::Up(node.get(), hello.boot));
    }

    fn on_superseded(&self, node: NodeId) {
        self.push(RecordedPeerEvent::Superseded(node.get()));
    }

    fn on_down(&self, node: NodeId, refused: bool) {
        self.push(RecordedPeerEvent::Down(node.get(), refused));
    }
}

impl EventLog {
    fn push(&self, event: RecordedPeerEvent) {
        self.0.lock().expect("the lock is not poisoned").push(event);
    }

    pub(super) fn events(&self) -> Vec<RecordedPeerEvent> {
        self.0.lock().expect("the lock is not poisoned").clone()
    }

    pub(super) fn clear(&self) {
        self.0.lock().expect("the lock is not poisoned").clear();
    }

    pub(super) fn has(&self, event: &RecordedPeerEvent) -> bool {
        self.events().contains(event)
    }
}

pub(crate) struct RunningMember {
    pub handle: PeersHandle,
    pub events: EventLog,
    pub metrics: Arc<Metrics>,
}

impl RunningMember {
    /// Returns the members to which this member can send.
    pub(super) fn connected(&self) -> Vec<u64> {
        self.handle.connected().into_iter().map(NodeId::get).collect()
    }

    pub(super) fn count(&self, counter: Counter) -> u64 {
        self.metrics.get(counter)
    }
}

impl Drop for RunningMember {
    fn drop(&mut self) {
        self.handle.stop();
    }
}

pub(super) struct TestCluster {
    dir: TempDir,
    pub authority: CertificateAuthority,
    pub members: Vec<MemberConfig>,
}

#[track_caller]
pub(super) fn wait_until(what: &str, mut done: impl FnMut() -> bool) {
    let began = Instant::now();
    while !done() {
        assert!(began.elapsed() < WAIT_TIMEOUT, "timed out: {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

pub(super) fn valid() -> Validity {
    Validity::starting_at(OffsetDateTime::now_utc())
}

pub(super) fn expired() -> Validity {
    Validity::starting_at(OffsetDateTime::now_utc() - time::Duration::days(4000))
}

impl TestCluster {
    /// Members 1 to `count`, none running yet.
    pub(super) fn new(count: u8) -> Self {
        let mut random = rand::rng();
        let net: [u8; 2] = [random.random_range(1..255), random.random_range(1..255)];
        let member = |id: u8| MemberConfig {
            id: NodeId::new(id.into()),
            address: SocketAddr::from((Ipv4Addr::new(127, net[0], net[1], id), 1710)).into(),
            witness: false,
            name: None,
            neighbours: Vec::new(),
            lac_neighbours: Vec::new(),
            core_neighbours: Vec::new(),
        };
        Self {
            dir: tempfile::tempdir().expect("a temporary directory"),
            authority: CertificateAuthority::new(CLUSTER, valid()).expect("a CA"),
            members: (1..=count).map(member).collect(),
        }
    }

    pub(super) fn address(&self, node: u64) -> SocketAddr {
        let member = self.members.iter().find(|member| member.id == NodeId::new(node));
        match member.expect("a member").address {
            MemberAddress::At(address) => address,
            MemberAddress::Named { .. } => panic!("node {node} has a DNS name"),
        }
    }

    /// Issues a valid certificate for a node.
    pub(super) fn issue(&self, node: u64) -> IssuedCertificate {
        self.authority.issue(NodeId::new(node), valid()).expect("a certificate")
    }

    /// Writes new credentials for a node, and returns its `[cluster]` section.
    pub(super) fn cluster(&self, node: u64) -> ClusterConfig {
        self.cluster_with(node, &self.authority.issued(), &self.issue(node))
    }

    pub(crate) fn cluster_with(
        &self,
        node: u64,
        ca: &IssuedCertificate,
        issued: &IssuedCertificate,
    ) -> ClusterConfig {
        let path = |name: &str| self.dir.path().join(format!("{node}-{name}"));
        let config = ClusterConfig {
            id: CLUSTER.to_owned(),
            listen: self.address(node),
            ca: path("ca.pem"),
            certificate: path("node.pem"),
            key: path("node.key"),
            automatic: false,
            join: false,
            isolation_limit: std::time::Duration::from_secs(600),
            ride_through: true,
            failure_timeout: holdfast_cluster::Timers::TIMEOUT_MIN,
        };
        fs::write(&config.ca, &ca.certificate).expect("written");
        fs::write(&config.certificate, &issued.certificate).expect("written");
        fs::write(&config.key, issued.key.as_bytes()).expect("written");
        config
    }

    /// Starts a member with the boot ID `boot`.
    pub(super) fn start(&self, node: u64, boot: u64) -> RunningMember {
        let metrics = Arc::new(Metrics::default());
        let config = PeersConfig {
            node: NodeId::new(node),
            cluster: self.cluster(node),
            members: self.members.clone(),
            hello: hello(node, boot),
            metrics: metrics.clone(),
            revoked: self.dir.path().join(format!("{node}-revoked")),
        };
        let events = EventLog::default();
        let handle = PeerTransport::start(config, events.clone()).expect("started");
        RunningMember { handle, events, metrics }
    }

    /// Starts all members with boot ID 1, and waits until they are fully connected.
    pub(crate) fn start_all(&self) -> Vec<RunningMember> {
        let running: Vec<_> = self.members.iter().map(|member| self.start(member.id.get(), 1)).collect();
        wait_until("all connected", || {
            running.iter().all(|node| {
                let status = node.handle.status();
                node.connected().len() + 1 == self.members.len() && status.iter().all(|peer| peer.heard)
            })
        });
        running
    }

    /// Returns credentials that trust this cluster's CA and present `issued`.
    pub(crate) fn credentials_with(&self, issued: &IssuedCertificate) -> Credentials {
        let ca = CertificateDer::from_pem_slice(self.authority.issued().certificate.as_bytes()).expect("PEM");
        let anchor = webpki::anchor_from_trusted_cert(&ca).expect("a CA").to_owned();
        Credentials {
            trust: Arc::new(TrustStore::new(vec![anchor])),
            chain: vec![CertificateDer::from_pem_slice(issued.certificate.as_bytes()).expect("PEM")],
            key: PrivateKeyDer::from_pem_slice(issued.key.as_bytes()).expect("PEM"),
        }
    }

    pub(crate) fn none_revoked(&self) -> Arc<RevocationList> {
        Arc::new(RevocationList::open(self.dir.path().join("none")).expect("a missing file is valid"))
    }

    /// Connects to member 1 from the address of member `from`, and presents `issued`.
    pub(super) async fn dial(
        &self,
        from: u64,
        issued: &IssuedCertificate,
    ) -> io::Result<TlsStream<TcpStream>> {
        let expected = ExpectedPeer {
            own: identity(99),
            members: NodeId::each([1]),
            dialled: Some(NodeId::new(1)),
            revoked: self.none_revoked(),
        };
        let config = self.credentials_with(issued).client_config(expected).expect("a configuration");
        let socket = TcpSocket::new_v4()?;
        socket.bind((self.address(from).ip(), 0).into())?;
        let tcp = socket.connect(self.address(1)).await?;
        let name = ServerName::IpAddress(self.address(1).ip().into());
        TlsConnector::from(config).connect(name, tcp).await
    }

    /// Returns a TLS acceptor with which a test plays a member.
    pub(super) fn acceptor(&self, issued: &IssuedCertificate) -> TlsAcceptor {
        let expected = ExpectedPeer {
            own: identity(99),
            members: self.members.iter().map(|member| member.id).collect(),
            dialled: None,
            revoked: self.none_revoked(),
        };
        self.credentials_with(issued).server_config(expected).expect("a configuration").into()
    }
}

pub(super) fn identity(node: u64) -> CertificateIdentity {
    CertificateIdentity { cluster_id: CLUSTER.to_owned(), node: NodeId::new(node) }
}

pub(super) fn hello(node: u64, boot: u64) -> Hello {
    Hello {
        cluster_id: CLUSTER.to_owned(),
        node: NodeId::new(node),
        program: "test".to_owned(),
        oldest_version: 1,
        newest_version: 1,
        configuration: vec![1, 2, 3],
        boot,
        lineage: holdfast_cluster::replica::Lineage::default(),
        past: StoredMembership::default(),
    }
}

pub(super) fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime")
}
