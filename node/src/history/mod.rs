//! What became of each call, for support: kept on this node's disk, and found again by name, number, address or LAC.
//!
//! ```text
//!   table's thread, actors --Event--> HistoryWriter (a thread) --Record--> log line, Disk
//!   "holdfast why" --> search over the Disk, and the sessions that are there
//! ```
//!
//! Every node hears of every session's end through the table, so each has the whole history since it last joined or lost its disk. What never became a
//! session, such as a LAC that no section allows, is told to the other members.

mod backups;
mod compaction;
mod disk;
mod keeper;
mod lines;
mod record;
mod search;

pub use keeper::{History, expire, look};
pub use record::Record;
pub use search::Found;
