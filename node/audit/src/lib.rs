//! `holdfast radius audit`: finds out which users of a FreeRADIUS server would get the same service from Holdfast.
//!
//! `users_file`, `sql_export` and `reply_log` read the server's data into [`Accounts`], and `merge` builds each user's
//! reply as FreeRADIUS 3 does. `encode` turns it into a packet, which `judge` gives to the code of a real login.
//! `whole_set` then compares the users with each other. No module does I/O, and no message quotes a password.

#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod accounts;
mod encode;
mod judge;
mod merge;
mod pair;
mod reply_log;
mod report;
mod sql_export;
mod stubs;
#[cfg(test)]
mod tests;
mod users_file;
mod whole_set;

pub use accounts::{Accounts, BadLine};
pub use judge::{Circumstances, audit};
pub use report::{CauseGroup, Counts, Report, UserRow, Verdict};
pub use sql_export::Table;
