//! Finds tunnels whose datagrams come from another address or port than before, as behind a NAT that has lost its
//! mapping. Such a peer would otherwise look silent.

use std::net::SocketAddr;
use std::time::Duration;

use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_protocol::TunnelId;
use holdfast_table::indexes::directory::TunnelIndexEntry;
use holdfast_telemetry::{names, throttled};

/// An older datagram says nothing about the present.
const RECENT: Duration = Duration::from_secs(90);
/// Anyone can send a datagram with a tunnel's ID, so it counts only if the peer has been silent for this long.
const SILENCE: Duration = Duration::from_secs(3);

/// Whether this node has just received a datagram from the peer itself.
pub(crate) fn is_heard(tunnel: &TunnelIndexEntry) -> bool {
    tunnel.shared.last_received().is_some_and(|at| clock::since_boot() < at + SILENCE)
}

/// The source that seems to have replaced the peer, as far as this node can tell.
pub(crate) fn new_source(shared: &NodeHandles, tunnel: TunnelId) -> Option<SocketAddr> {
    shared.directory.read_tunnel(tunnel, source_of).flatten()
}

fn source_of(tunnel: &TunnelIndexEntry) -> Option<SocketAddr> {
    let (source, at) = tunnel.shared.stray_source.last()?;
    let is_latest = tunnel.shared.last_received() < Some(at) && clock::since_boot() < at + RECENT;
    (is_latest && !is_heard(tunnel)).then_some(source)
}

/// Logs these tunnels, because `why` can name the source only until the tunnel has timed out.
pub(crate) fn log(shared: &NodeHandles) {
    shared.directory.for_each_tunnel(|tunnel, facts| {
        if let Some(source) = source_of(facts) {
            let (lac, peer) = (names::escape_for_display(&facts.host_name), facts.peer);
            throttled!(of Some(peer.ip()) => warn, %tunnel, lac, %peer, %source, "a tunnel's datagrams come from another address or port, and are dropped; check for NAT");
        }
    });
}
