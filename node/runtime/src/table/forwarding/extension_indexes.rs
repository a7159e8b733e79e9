//! Updates the indexes that list sessions by an extension. An extension that is only looked up by its session needs
//! nothing here: read it with [`super::TunnelSessionIndex::extension`].

use holdfast_cluster::extensions::Extensions;
use holdfast_cluster::records::SessionRow;
use holdfast_lns::rows::terminating;
use holdfast_protocol::SessionIds;

use super::ForwardingUpdater;
use super::route_sync::tags::metric_offsets;

impl ForwardingUpdater {
    /// Runs before anything else is derived from a row, because its addresses depend on the VRF.
    pub(super) fn index_extensions(&mut self, ids: SessionIds, row: &SessionRow, list: &Extensions) {
        if let Some(vrf) = list.get() {
            self.directory.vrfs().put(ids, vrf);
        }
        self.directory.nas().put((ids.0, Some(ids.1)), list);
        self.directory.quotas().set(ids, list.get());
        self.directory.unverified().set(ids, list.get());
        if terminating::cause(row).is_some() {
            self.directory.quotas().begin_end(ids, row.user());
        }
        let offsets = |tags| Some(metric_offsets(self.config.load().anycast.as_ref()?, row, &tags));
        self.routes.set_offsets(ids, list.get().and_then(offsets));
    }

    /// Runs after the session's addresses have been released. The quota has ended with the session's entry.
    pub(super) fn unindex_extensions(&mut self, ids: SessionIds) {
        self.directory.vrfs().remove(ids);
        self.directory.unverified().set(ids, None);
        self.directory.nas().remove((ids.0, Some(ids.1)));
        self.routes.set_offsets(ids, None);
    }
}
