//! The history of ended calls, for subscriber support. It is stored on this node's disk, and can be searched by user
//! name, calling number, address or LAC.
//!
//! ```text
//!   table's thread, actors --HistoryEvent--> HistoryWriter (a thread) --Record--> log line, HistoryFiles
//!   "holdfast why" --> Reader --> Index --> the blocks of the HistoryFiles that may match
//! ```
//!
//! Every node learns of every session's end through the session table, so each has the whole history since it joined or
//! last lost its disk. Attempts that never became a session, such as those of a LAC that no profile allows, are sent to
//! the other members separately.

mod disk;
mod index;
mod offline_log;
pub mod outages;
mod record;
mod refusal_deduplication;
mod replay;
mod search;
mod table_backup_search;
mod table_erasure;
mod writer;

pub use disk::HistoryFiles;
pub use record::{CallOrder, CallRecord};
pub use replay::EndedCalls;
pub use search::{HistoryReader, MatchingCalls};
pub(crate) use writer::prune_periodically;
pub use writer::{CallEvent, CallHistory, expire};
