//! The interface between accounting and the RADIUS client: accounting submits a request, and receives its outcome.

use std::pin::Pin;
use std::sync::Arc;

use holdfast_aaa::accounting::Request;
use holdfast_aaa::radius::AttributeTooLong;
use holdfast_aaa::radius::request::AttemptLog;
use holdfast_cluster::table::PendingRecord;

/// The result of an accounting request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccountingOutcome {
    /// A server of the group has acknowledged the request.
    Confirmed,
    /// No server has answered any retransmission.
    Unanswered,
    /// The request is no longer needed.
    Cancelled,
    /// The request is too long for a RADIUS packet, so a retry cannot help.
    Impossible(AttributeTooLong),
    /// No node has a server for the record's group.
    NoServer,
    /// The record needs no server: it has moved to a file, or its group has no accounting.
    Discarded,
}

/// A future that resolves to the outcome of a request.
pub(crate) type AccountingFuture = Pin<Box<dyn Future<Output = AccountingOutcome> + Send>>;

/// The RADIUS client as used by accounting. All methods reflect the current configuration.
pub trait AccountingClient: Send + Sync + 'static {
    /// Returns the server groups that have accounting servers.
    fn groups(&self) -> Vec<String>;
    /// Returns whether the sessions of this server group get accounting records.
    fn accounts(&self, group: &str) -> bool;
    /// Whether an earlier process was waiting for a server to confirm this record. It must not vanish silently if
    /// accounting has been switched off since.
    fn is_backlog(&self, _: &PendingRecord) -> bool {
        false
    }
    /// Returns the default seconds between Interim-Updates, or 0 for none.
    fn interim_interval_s(&self) -> u32;
    /// Sends a request to a server group, with retransmissions and failover between its servers, and records the
    /// attempts in `log`.
    fn deliver(&self, group: &str, request: Request, log: Arc<AttemptLog>) -> AccountingFuture;
}
