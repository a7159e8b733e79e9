//! Follows the extensions of sessions that are one of a customer's lines, and keeps their shared addresses in use.

use holdfast_aaa::prefixes::prefixes_of_row;
use holdfast_cluster::extensions::Extensions;
use holdfast_cluster::records::SessionRow;
use holdfast_dataplane::vrf::VrfId;
use holdfast_lns::rows::multi_line::LineState;
use holdfast_protocol::SessionIds;

use super::ForwardingUpdater;

impl ForwardingUpdater {
    /// Reads a session's state before its row is applied. Returns whether the state has changed.
    pub(super) fn read_line_state(&mut self, ids: SessionIds, list: &Extensions) -> bool {
        let state = LineState::of(list);
        match state == LineState::default() {
            true => self.line_states.remove(&ids).is_some(),
            false => self.line_states.insert(ids, state.clone()) != Some(state),
        }
    }

    pub(super) fn line_state(&self, ids: SessionIds) -> LineState {
        self.line_states.get(&ids).cloned().unwrap_or_default()
    }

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
                let prefixes = prefixes_of_row(&facts.row);
                self.update_addresses(other, None, facts.address, &facts.row);
                self.update_prefixes(other, prefixes, prefixes, facts.row.user().unwrap_or_default());
            }
        }
    }
}
