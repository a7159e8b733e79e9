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
pub mod credentials;
mod datagram;
mod dial;
mod frame;
mod handle;
pub mod issue;
pub mod limits;
mod pauses;
mod refusal;
pub mod revoked;
mod stream;
#[cfg(test)]
mod tests;
mod thread;
mod tls;
mod whereabouts;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_cluster::replica::Lineage;

use crate::config::{ClusterConfig, Config, MemberConfig};
use crate::metrics::Metrics;

use self::revoked::Fingerprint;

pub use frame::{Frame, Passed, Relay};
pub use handle::{Peers, PeersHandle};
pub use pauses::StreamPauses;
pub use tls::Identity;

/// The messages of proto/peers.proto.
#[allow(missing_docs, clippy::all)]
pub(crate) mod proto {
    include!(concat!(env!("OUT_DIR"), "/holdfast.peers.rs"));
}

/// What the connections need to know.
#[derive(Clone, Debug)]
pub struct PeersConfig {
    /// This node's id.
    pub node: NodeId,
    /// Where and as whom.
    pub cluster: ClusterConfig,
    /// All members; this node's own entry is passed over.
    pub members: Vec<MemberConfig>,
    /// What we say of ourselves.
    pub hello: Hello,
    /// Counts `peers_*_total`.
    pub metrics: Arc<Metrics>,
    /// The file with the certificates that are not taken.
    pub revoked: PathBuf,
}

impl PeersConfig {
    /// From a node's configuration; `None` for a cluster of one.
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
            oldest_version: holdfast_cluster::limits::OLDEST_COMMAND_VERSION,
            newest_version: holdfast_cluster::limits::COMMAND_VERSION,
            configuration,
            boot,
            lineage,
            past: Past::default(),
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

/// What each side says first on a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// As in the certificate.
    pub cluster_id: String,
    /// As in the certificate.
    pub node: NodeId,
    /// Version of the program, for people.
    pub program: String,
    /// Oldest version of commands and records that it can apply.
    pub oldest_version: u32,
    /// Newest version of commands and records that it can apply.
    pub newest_version: u32,
    /// Digest of the part of the configuration that all members must share.
    pub configuration: Vec<u8>,
    /// Random, another one for each process.
    pub boot: u64,
    /// Which cluster it belongs to by its log.
    pub lineage: Lineage,
    /// What its log and its table say.
    pub past: Past,
}

/// What a node remembers of the cluster. Empty where it has no log yet, and from programs that do not tell.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Past {
    /// The members of the Raft group, in order.
    pub group: Vec<NodeId>,
    /// The nodes that have run, in order.
    pub known: Vec<NodeId>,
    /// Those of the group that have no vote yet.
    pub learners: Vec<NodeId>,
}

/// Who hears of what peers do. Called on the peers thread, one call at a time: an implementation must not block.
pub trait PeerEvents: Send + Sync + 'static {
    /// A frame, in the order in which `from` sent them; but a Raft message of more than [`limits::LONG_OCTETS_MIN`] octets may
    /// come later than what was sent after it.
    fn on_frame(&self, from: NodeId, frame: Frame);

    /// A datagram that `from`'s running process sealed; perhaps out of order, never twice.
    fn on_datagram(&self, from: NodeId, octets: Vec<u8>);

    /// From now on frames to the node are sent. A reconnection has the same `boot`, a new process another one.
    fn on_up(&self, node: NodeId, hello: Hello);

    /// Frames to the node are not sent any more (`refused` is false), or nobody listens at its address: its process is
    /// gone (`refused` is true, once until it is up again). The second may follow the first or come alone.
    fn on_down(&self, node: NodeId, refused: bool);

    /// `node` belongs to a later generation of the cluster, which was recovered without us.
    fn on_superseded(&self, node: NodeId);
}

/// A member as `holdfast status` shows it.
#[derive(Clone, Debug)]
pub struct PeerStatus {
    /// As configured.
    pub member: MemberConfig,
    /// What it said of itself when it was last connected.
    pub hello: Option<Hello>,
    /// How long the stream to it has been ready; `None` while it is not.
    pub connected: Option<Duration>,
    /// Whether its stream to us is ready.
    pub heard: bool,
    /// What it showed us.
    pub certificate: Option<Fingerprint>,
    /// Octets waiting to be written.
    pub queued_octets: usize,
    /// Why the last attempt to reach it failed, or the last stream ended.
    pub last_error: Option<String>,
    /// That another process of it was lately refused, and what to do about it.
    pub doubled: Option<String>,
}

impl PeerStatus {
    /// Whether its host answers that no process listens.
    pub fn refuses_connections(&self) -> bool {
        self.connected.is_none() && self.last_error == Some(stream::Ended::Nobody.to_string())
    }
}

/// Why there are no connections at all.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Certificate, key or CA.
    #[error("{0}")]
    Credentials(String),
    /// TCP or UDP.
    #[error(
        "cannot listen for other members on {address} ([cluster] listen): {source}; check that this host has \
         the address and that no other holdfast process uses it"
    )]
    Listen {
        /// As configured.
        address: std::net::SocketAddr,
        /// What the system said.
        source: std::io::Error,
    },
    /// The thread could not be started.
    #[error("cannot start the peers thread: {0}")]
    Thread(std::io::Error),
}
