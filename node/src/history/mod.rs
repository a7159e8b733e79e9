//! The history of ended calls, for subscriber support. It is stored on this node's disk, and can be searched by user
//! name, calling number, address or LAC.
//!
//! ```text
//!   table's thread, actors --Event--> HistoryWriter (a thread) --Record--> log line, Disk
//!   "holdfast why" --> searches the Disk and the current sessions
//! ```
//!
//! Every node learns of every session's end through the session table, so each has the whole history since it joined or
//! last lost its disk. Attempts that never became a session, such as those of a LAC that no profile allows, are sent to
//! the other members separately.

mod backups;
mod compaction;
mod disk;
mod keeper;
mod lines;
mod record;
mod search;

pub use keeper::{CallEvent, History, expire, look};
pub use record::Record;
pub use search::Found;
