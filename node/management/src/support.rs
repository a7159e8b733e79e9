//! Shared types of the support commands: subscriber search, disconnect reasons, PPP and L2TP decoding, and live traces.

pub mod disconnect_reasons;
mod drop_times;
mod search_index;
mod subscriber_match;
mod trace_event;
mod trace_ip;
mod trace_l2tp;
mod trace_ppp;
mod tracer;
pub mod walled_garden;

pub use drop_times::DropTimes;
pub use search_index::{BlockTerms, BlockTermsBuilder, CallTerms, Lookup, Sieve, Term};
pub use subscriber_match::{Identity, Key, LineIds, Match, Who, is_same_user};
pub use trace_event::TraceEvent;
pub use trace_l2tp::{Call, data_message};
pub use trace_ppp::{without_secrets as frame_without_secrets, words as frame_in_words};
pub use tracer::{Subject, Tracer, WATCHES_MAX};

pub use holdfast_telemetry::names::shown;
