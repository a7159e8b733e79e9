//! Shared types of the support commands: subscriber search, disconnect reasons, PPP and L2TP decoding, and live traces.

mod drop_times;
mod l2tp;
mod lookup;
mod packet;
mod ppp;
pub mod restriction;
mod trace_event;
mod tracer;
mod who;
pub mod words;

pub use drop_times::DropTimes;
pub use l2tp::{Call, data_message};
pub use lookup::{BlockTerms, BlockTermsBuilder, CallTerms, Lookup, Sieve, Term};
pub use ppp::{without_secrets as frame_without_secrets, words as frame_in_words};
pub use trace_event::TraceEvent;
pub use tracer::{Subject, Tracer, WATCHES_MAX};
pub use who::{Identity, Key, LineIds, Match, Who, is_same_user};

pub use crate::names::shown;
