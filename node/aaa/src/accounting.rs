//! RADIUS accounting (RFC 2866): the contents of the records, and their reliable delivery. This module does
//! no I/O; the caller passes in the time, the rows and the traffic counters.
//!
//! The session table queues a Start record when a session opens and a Stop record when it ends. The owner of
//! the session's tunnel group delivers them. `sender` decides what is sent when, `record` builds the
//! requests, `interim_schedule` schedules Interim-Updates, and `stop_delay` decides when the counters of
//! an ended session are final.
//!
//! The leader sends **Accounting-On** if the table has never queued a record: the cluster is new, so any
//! session that a server still lists for this NAS has ended. A restart, failover or upgrade sends none,
//! because sessions survive them. **Accounting-Off** is sent when the whole cluster ends its sessions
//! deliberately and no record is pending (`holdfast_accounting::shutdown`).

pub mod failed_login;
pub mod interim_schedule;
pub mod radclient_text;
pub mod record;
pub mod sender;
pub(crate) mod stop_delay;
pub mod stored_nas;

pub use interim_schedule::InterimScheduler;
pub use record::NasAccountingSettings;
pub use sender::{InterimSnapshot, Request, RequestKey, Sender};
pub use stop_delay::FinalCounterTracker;

use holdfast_cluster::records::SessionRow;

/// Returns the RADIUS server group for a session's accounting, which is the group that authenticated it.
/// Returns `None` for local users, which have no accounting.
pub fn server_group(session: &SessionRow) -> Option<&str> {
    Some(session.grant.identity.server_group.as_str()).filter(|group| !group.is_empty())
}
