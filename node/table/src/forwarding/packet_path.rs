//! The destination of forwarding table updates: the packet threads in the daemon, or a plain table in the simulation.

mod loader;

use std::fmt::Debug;
use std::sync::Arc;

use holdfast_dataplane::TableUpdate;
use holdfast_dataplane::ipsec::InterfaceIndex;
use holdfast_io::Dataplane;
use holdfast_io::ipsec::Monitor;

use self::loader::BulkLoader;
use super::path_mtu_lookup::PathMtuLookup;
use crate::indexes::directory::TunnelIndexEntry;

/// The data plane, as [`super::ForwardingUpdater`] sees it.
pub trait DataplaneControl: Debug + Send {
    /// The number of packet threads.
    fn shards(&self) -> usize;

    /// Changes the forwarding table. The change is in effect before the node sends another L2TP message.
    fn update(&self, update: TableUpdate);

    /// Starts a bulk load. Its updates need not take effect before [`Self::finish_load`] returns.
    fn begin_load(&mut self) {}

    /// Waits until all updates since [`Self::begin_load`] are in effect.
    fn finish_load(&mut self) {}

    /// The largest IP packet, in bytes, that reaches the tunnel's peer, if that is known.
    fn path_mtu(&mut self, tunnel: &TunnelIndexEntry) -> Option<u16>;

    /// The IPsec interface that the route to the tunnel's peer uses, if any.
    fn ipsec_interface(&self, tunnel: &TunnelIndexEntry) -> Option<InterfaceIndex>;
}

/// The daemon's packet threads, and the kernel's routes.
#[derive(Debug)]
pub struct ThreadedDataplane {
    dataplane: Arc<Dataplane>,
    paths: PathMtuLookup,
    ipsec: Arc<Monitor>,
    loader: Option<BulkLoader<TableUpdate>>,
}

impl ThreadedDataplane {
    pub fn new(dataplane: Arc<Dataplane>, paths: PathMtuLookup, ipsec: Arc<Monitor>) -> Self {
        Self { dataplane, paths, ipsec, loader: None }
    }
}

impl DataplaneControl for ThreadedDataplane {
    fn shards(&self) -> usize {
        self.dataplane.shards()
    }

    fn update(&self, update: TableUpdate) {
        match &self.loader {
            Some(loader) => loader.push(update),
            None => apply(&self.dataplane, update),
        }
    }

    fn begin_load(&mut self) {
        let dataplane = self.dataplane.clone();
        let batch = dataplane.table().batch();
        // Without the thread, loading only takes longer.
        self.loader = BulkLoader::start(move |update| {
            let _ends_with_the_thread = &batch;
            apply(&dataplane, update);
        })
        .ok();
    }

    fn finish_load(&mut self) {
        if let Some(loader) = self.loader.take() {
            loader.finish();
        }
    }

    fn path_mtu(&mut self, tunnel: &TunnelIndexEntry) -> Option<u16> {
        self.paths.mtu(tunnel)
    }

    fn ipsec_interface(&self, tunnel: &TunnelIndexEntry) -> Option<InterfaceIndex> {
        let local = tunnel.local.map(|local| local.ip());
        self.ipsec.interface_to(local, tunnel.peer.ip()).ok()?
    }
}

fn apply(dataplane: &Dataplane, update: TableUpdate) {
    let is_session = matches!(update, TableUpdate::Session(_));
    // The packet threads end only with the node.
    if dataplane.update(update).is_err() {
        tracing::debug!("the packet threads have exited");
    }
    if is_session {
        dataplane.tap().note_change();
    }
}
