//! Publishes and logs the accounting records that a server group does not acknowledge.

use std::time::Duration;

use holdfast_io::clock;
use holdfast_telemetry::logging::EscapedText;

use super::AccountingDeliveryTask;

const PUBLISH_INTERVAL: Duration = Duration::from_millis(500);

impl AccountingDeliveryTask {
    pub(super) fn publish_unanswered_records(&self) {
        let (now, shared) = (clock::since_boot(), &self.common.table.published().accounting.delivery);
        if now < shared.lock().unanswered_at + PUBLISH_INTERVAL {
            return;
        }
        let (before, found) =
            (shared.unanswered_records(), Vec::from_iter(self.outbox.sender.unanswered_records(now)));
        for records in
            found.iter().filter(|new| before.iter().all(|old| old.oldest.sequence != new.oldest.sequence))
        {
            let session = &records.oldest.session;
            tracing::warn!(
                session = %session.acct_session_id,
                user = %EscapedText(session.user().unwrap_or_default()),
                calling = %EscapedText(&session.calling_number),
                group = %records.group,
                kind = ?records.oldest.kind,
                "an accounting record gets no reply, and is retried; search the server's log for this session"
            );
        }
        let mut state = shared.lock();
        (state.unanswered, state.unanswered_at) = (found, now);
        state.stalled_groups = self.outbox.sender.stalled_groups().cloned().collect();
    }
}
