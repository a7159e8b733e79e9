//! Keeps the addresses that a customer's lines share in use until the last line has ended.

use holdfast_cluster::records::SessionRow;
use holdfast_dataplane::vrf::VrfId;
use holdfast_protocol::SessionIds;

use super::ForwardingUpdater;

impl ForwardingUpdater {
    /// Must be called before a session's addresses are released. The pools know only one holder of each address and
    /// prefix, and free it when that session releases it. This makes another line the holder.
    pub(super) fn pass_on_shared_addresses(&self, ids: SessionIds, vrf: VrfId, old_row: &SessionRow) {
        let others = {
            let mut lines = self.directory.customer_lines();
            lines.note_release(self.now, ids);
            lines.other_holders(ids, vrf, old_row)
        };
        for other in others {
            if let Some(facts) = self.directory.session(other.0, other.1) {
                self.update_addresses(other, None, facts.address, &facts.row);
                self.update_prefixes(other, Some(&facts.row.grant), Some(&facts.row));
            }
        }
    }
}
