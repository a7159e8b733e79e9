//! Shared types of the support commands: subscriber search, disconnect reasons, PPP and L2TP decoding, and live traces.

pub mod disconnect_reasons;
mod drop_times;
mod floods;
mod realm_filter;
mod search_index;
mod subscriber_match;
mod trace_event;
mod trace_ip;
mod trace_l2tp;
mod trace_ppp;
mod trace_target;
mod traced_calls;
mod tracer;

pub use drop_times::SessionDropSamples;
pub use floods::FloodDetector;
pub use realm_filter::RealmFilter;
pub use search_index::{
    BlockBloomFilters, BlockBloomFiltersBuilder, CallBloomFilters, RecordPrefilter, SearchTermHash,
};
pub use subscriber_match::{
    AccessLineIds, MatchQuality, SearchableCallFields, SubscriberKey, SubscriberQuery, is_same_user,
    split_vrf, stored_vrf_name,
};
pub use trace_event::TraceEvent;
pub use trace_l2tp::{TracedControlMessage, data_message};
pub use trace_ppp::{describe_frame as frame_in_words, without_secrets as frame_without_secrets};
pub use trace_target::TraceTarget;
pub use traced_calls::TracedCallId;
pub use tracer::{ACTIVE_TRACES_MAX, TraceSubject, Tracer};

pub use holdfast_telemetry::names::escape_for_display;
