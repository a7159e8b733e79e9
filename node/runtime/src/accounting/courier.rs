//! The interface between accounting and the RADIUS client: accounting submits a request, and receives its outcome.

use std::pin::Pin;

use holdfast_cluster::table::Owed;

use crate::aaa::accounting::Request;
use crate::aaa::radius::TooLong;

/// What came of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// A server of the group has it.
    Confirmed,
    /// None has said so, as often as it was sent.
    Unanswered,
    /// It is not wanted any more.
    Cancelled,
    /// It fits no packet, and never will.
    Impossible(TooLong),
    /// No node has a server for it. If that loses a record, the courier has logged and counted it.
    Discarded,
}

/// What becomes of a request.
pub type Delivery = Pin<Box<dyn Future<Output = Outcome> + Send>>;

/// The RADIUS client as accounting sees it; what it knows follows the configuration in force.
pub trait Courier: Send + Sync + 'static {
    /// The groups that have accounting servers.
    fn groups(&self) -> Vec<String>;
    /// Whether sessions of this group are accounted.
    fn accounts(&self, group: &str) -> bool;
    /// Whether an earlier process was waiting for a server to confirm this record. It must not vanish silently if
    /// accounting has been switched off since.
    fn is_backlog(&self, _: &Owed) -> bool {
        false
    }
    /// Seconds between two interims of sessions whose server did not say; 0: none.
    fn interim_interval_s(&self) -> u32;
    /// Sends a request to the servers of a group, repeats it, and tries all of them.
    fn deliver(&self, group: &str, request: Request) -> Delivery;
}
