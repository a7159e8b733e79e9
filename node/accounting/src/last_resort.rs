//! Moves a record from the session table to an [`undelivered`] file when retries have become pointless.

use holdfast_aaa::accounting::sender::IGNORED_RECORD_TIMEOUT;
use holdfast_aaa::accounting::{Request, RequestKey};
use holdfast_io::tasks;
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::throttled;

use super::{AccountingDeliveryTask, AccountingFuture, AccountingOutcome, request_content, undelivered};

impl AccountingDeliveryTask {
    /// Like [`Self::deliver`]. A record leaves the table only if a server or the file has it.
    pub(super) fn deliver_or_save(&self, key: RequestKey, group: &str, request: Request) -> AccountingFuture {
        let Request::Pending(record, traffic) = request.clone() else {
            return self.deliver(key, group, request);
        };
        let (common, group, delivery) =
            (self.common.clone(), group.to_owned(), self.deliver(key, group, request));
        let is_last_attempt = self.outbox.sender.is_last_attempt(key);
        Box::pin(async move {
            let age_ms = common.table.published().table_ms().saturating_sub(record.event_ms);
            let is_old = u128::from(age_ms) >= IGNORED_RECORD_TIMEOUT.as_millis();
            let (counter, cause) = match delivery.await {
                AccountingOutcome::Unanswered if is_last_attempt => {
                    (Counter::AccountingGivenUp, "the servers have ignored it for a day")
                }
                AccountingOutcome::NoServer if is_old => {
                    (Counter::AccountingNoServer, "its group has no accounting server")
                }
                AccountingOutcome::Impossible(_) => {
                    (Counter::AccountingImpossible, "it does not fit into a packet")
                }
                outcome => return outcome,
            };
            let config = common.config.load_full();
            let build = |request: &Request| request_content::build(&config, Some(&common.directory), request);
            let text = request_content::as_text(&record, traffic, build);
            let path = undelivered::file(&config.node.data_dir, &group);
            let (file, session) = (path.display().to_string(), &record.session.acct_session_id);
            match tasks::propagate_panic(
                tokio::task::spawn_blocking(move || undelivered::append(&path, &text)).await,
            ) {
                Some(Ok(())) => {
                    common.metrics.count(counter);
                    throttled!(error, %session, %file, "an accounting record has moved to a file, because {cause}");
                    AccountingOutcome::Discarded
                }
                Some(Err(error)) => {
                    throttled!(warn, %session, %file, %error, "cannot move an accounting record to a file; it stays pending");
                    AccountingOutcome::Unanswered
                }
                None => AccountingOutcome::Unanswered,
            }
        })
    }
}
