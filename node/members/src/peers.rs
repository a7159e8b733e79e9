//! The transport between the members of a cluster: mutual TLS, and encrypted UDP datagrams.
//!
//! ```text
//!   PeersHandle::send ---> the member's queue ---> dial: outbound TLS connection   (this node writes)
//!   PeersHandle::send_datagram ---> encrypted, UDP ---------------------------->
//!   PeerEvents <--------- accept: inbound TLS connection                           (this node reads)
//!   PeerEvents <--------- datagram: decrypted, UDP <----------------------------
//! ```
//!
//! Each member connects to every other member. A connection carries frames only in the direction in which it was
//! opened, so two members never race to set up the same connection. Both sides present a certificate from the cluster's
//! CA that names the cluster and the node. A datagram is encrypted with a key exported from the sender's connection
//! (RFC 5705), so only that process can have sent it.
//!
//! The transport runs on its own thread, `peers`, so that neither packet threads nor actors delay it. It does not
//! interpret the frames, and it leaves failure detection to `cluster::liveness`.

mod accept;
mod address_resolution;
pub mod certificate_authority;
pub mod credentials;
mod datagram;
mod dial;
mod frame;
mod handle;
pub mod limits;
mod refusal;
pub mod revocation;
mod stale_relays;
mod stream;
pub mod tags;
#[cfg(test)]
mod tests;
mod thread;
mod tls;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_cluster::replica::Lineage;
use holdfast_config::{ClusterConfig, Config, MemberConfig};
use holdfast_telemetry::metrics::Metrics;

use self::revocation::Fingerprint;

pub use frame::{Frame, RelayedControlMessage, TcpForwardedPacket};
pub use handle::{PeerTransport, PeersHandle};
pub use stale_relays::StreamPauseTracker;
pub(crate) use tls::CertificateIdentity;

/// The messages of proto/peers.proto.
#[allow(unreachable_pub, clippy::all)]
pub(crate) mod proto {
    include!(concat!(env!("OUT_DIR"), "/holdfast.peers.rs"));
}

/// The settings of the peer transport.
#[derive(Clone, Debug)]
pub struct PeersConfig {
    /// This node's id.
    pub node: NodeId,
    /// The listen address, the cluster ID and the paths of the credentials.
    pub cluster: ClusterConfig,
    /// All members. This node's own entry is ignored.
    pub members: Vec<MemberConfig>,
    /// The Hello that this node sends.
    pub hello: Hello,
    /// Counts `peers_*_total`.
    pub metrics: Arc<Metrics>,
    /// The file that lists the revoked certificates.
    pub revoked: PathBuf,
}

impl PeersConfig {
    /// Builds the settings from a node's configuration. Returns `None` for a standalone node.
    pub fn of(
        config: &Config,
        boot: u64,
        configuration: Vec<u8>,
        lineage: Lineage,
        metrics: Arc<Metrics>,
    ) -> Option<Self> {
        let cluster = config.cluster.clone()?;
        let hello = Hello {
            cluster_id: cluster.id.clone(),
            node: config.node.id,
            program: env!("CARGO_PKG_VERSION").to_owned(),
            oldest_version: holdfast_cluster::limits::MINIMUM_VERSION,
            newest_version: holdfast_cluster::limits::COMMAND_VERSION,
            configuration,
            boot,
            lineage,
            past: StoredMembership::default(),
        };
        Some(Self {
            node: config.node.id,
            cluster,
            members: config.members.clone(),
            hello,
            metrics,
            revoked: config.node.data_dir.join("revoked"),
        })
    }
}

/// The first message that each side sends on a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// Must match the cluster ID in the certificate.
    pub cluster_id: String,
    /// Must match the node ID in the certificate.
    pub node: NodeId,
    /// The sender's software version, for display only.
    pub program: String,
    /// Oldest version of commands and records that the sender can apply.
    pub oldest_version: u32,
    /// Newest version of commands and records that the sender can apply.
    pub newest_version: u32,
    /// Digest of the part of the configuration that all members must share.
    pub configuration: Vec<u8>,
    /// The boot ID: a random number that identifies the sender's process.
    pub boot: u64,
    /// The recovery ID of the cluster to which the sender's Raft log belongs. Each recovery from a lost quorum
    /// begins a new one.
    pub lineage: Lineage,
    /// The membership according to the sender's log and table.
    pub past: StoredMembership,
}

/// The cluster membership that a node has stored. It is empty if the node has no log yet, or if its release
/// does not send it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredMembership {
    /// The members of the Raft group, sorted.
    pub group: Vec<NodeId>,
    /// The nodes that have run in this cluster, sorted.
    pub known: Vec<NodeId>,
    /// The members that are not voters yet.
    pub learners: Vec<NodeId>,
}

/// Callbacks for peer messages and connection changes. They are called one at a time on the peers thread, and
/// must not block.
pub trait PeerEventHandler: Send + Sync + 'static {
    /// Handles a frame. Frames arrive in the order in which `from` sent them, except that later frames may
    /// overtake a Raft message longer than [`limits::LONG_OCTETS_MIN`].
    fn on_frame(&self, from: NodeId, frame: Frame);

    /// Handles an authenticated datagram from the running process of `from`. Datagrams may be reordered, but
    /// are never duplicated.
    fn on_datagram(&self, from: NodeId, octets: Vec<u8>);

    /// Called when the outbound connection to the node is ready. `hello.boot` is unchanged after a reconnect,
    /// and differs for a new process.
    fn on_up(&self, node: NodeId, hello: Hello);

    /// Called with `refused` false when the outbound connection is lost. Called with `refused` true, once per
    /// outage, when the node's host refuses connections, which means that its process has exited. The second
    /// call can occur without the first.
    fn on_down(&self, node: NodeId, refused: bool);

    /// Called when `node` belongs to a cluster with a higher recovery ID, which was recovered without this
    /// node.
    fn on_superseded(&self, node: NodeId);
}

/// A member as `holdfast status` shows it.
#[derive(Clone, Debug)]
pub struct PeerStatus {
    pub member: MemberConfig,
    /// The Hello of the member's most recent connection.
    pub hello: Option<Hello>,
    /// The uptime of the outbound connection, or `None` while it is down.
    pub connected: Option<Duration>,
    /// Whether the inbound connection from the member is up.
    pub heard: bool,
    /// The certificate that the member presented.
    pub certificate: Option<Fingerprint>,
    /// Bytes waiting to be written.
    pub queued_octets: usize,
    /// Why the last connection attempt failed, or the last connection ended.
    pub last_error: Option<String>,
    /// A warning, with its remedy, if another process with this node ID was recently rejected.
    pub doubled: Option<String>,
}

impl PeerStatus {
    /// Returns whether the last attempt ended with "connection refused".
    pub fn refuses_connections(&self) -> bool {
        self.connected.is_none() && self.last_error == Some(stream::ConnectionError::NotListening.to_string())
    }
}

/// Why the peer transport could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The certificate, the key or the CA is unusable.
    #[error("{0}")]
    Credentials(String),
    /// The TCP or UDP socket could not be bound.
    #[error(
        "cannot listen for other members on {address} ([cluster] listen): {source}; check that this host has \
         the address and that no other holdfast process uses it"
    )]
    Listen {
        /// The configured listen address.
        address: std::net::SocketAddr,
        source: std::io::Error,
    },
    /// The thread could not be started.
    #[error("cannot start the peers thread: {0}")]
    Thread(std::io::Error),
}
