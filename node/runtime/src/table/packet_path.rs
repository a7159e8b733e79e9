//! The destination of forwarding table updates: the packet threads in the daemon, or a plain table in the simulation.

use std::fmt::Debug;
use std::sync::Arc;

use super::directory::TunnelFacts;
use super::path_mtu::Paths;
use crate::dataplane::TableUpdate;
use crate::dataplane::ipsec::Interface;
use crate::io::Dataplane;
use crate::io::ipsec::Monitor;

/// The data plane, as [`super::forwarding::Forwarding`] sees it.
pub trait PacketPath: Debug + Send {
    /// The number of packet threads.
    fn shards(&self) -> usize;

    /// Changes the forwarding table. A datagram that arrives after this call finds the change made.
    fn update(&self, update: TableUpdate);

    /// The largest IP packet, in bytes, that reaches the tunnel's peer, if that is known.
    fn path_mtu(&mut self, tunnel: &TunnelFacts) -> Option<u16>;

    /// The IPsec interface that the route to the tunnel's peer uses, if any.
    fn ipsec_interface(&self, tunnel: &TunnelFacts) -> Option<Interface>;
}

/// The daemon's packet threads, and the kernel's routes.
#[derive(Debug)]
pub struct PacketThreads(pub Arc<Dataplane>, pub Paths, pub Arc<Monitor>);

impl PacketPath for PacketThreads {
    fn shards(&self) -> usize {
        self.0.shards()
    }

    fn update(&self, update: TableUpdate) {
        let is_session = matches!(update, TableUpdate::Session(_));
        // The packet threads end only with the node.
        if self.0.update(update).is_err() {
            tracing::debug!("the packet threads have exited");
        }
        if is_session {
            self.0.tap().note_change();
        }
    }

    fn path_mtu(&mut self, tunnel: &TunnelFacts) -> Option<u16> {
        self.1.mtu(tunnel)
    }

    fn ipsec_interface(&self, tunnel: &TunnelFacts) -> Option<Interface> {
        let local = tunnel.local.map(|local| local.ip());
        self.2.interface_to(local, tunnel.peer.ip()).ok()?
    }
}
