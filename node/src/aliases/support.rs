//! The paths under `holdfast::support` in earlier releases.

pub use crate::support::restriction as walled_garden;
pub use holdfast_management::support::{
    ACTIVE_TRACES_MAX, ACTIVE_TRACES_MAX as WATCHES_MAX, AccessLineIds, AccessLineIds as LineIds,
    BlockBloomFilters, BlockBloomFilters as BlockTerms, BlockBloomFiltersBuilder,
    BlockBloomFiltersBuilder as BlockTermsBuilder, CallBloomFilters, CallBloomFilters as CallTerms,
    IndexQuery, IndexQuery as Lookup, MatchQuality, MatchQuality as Match, RealmFilter, RecordPrefilter,
    RecordPrefilter as Sieve, SearchTermHash, SearchTermHash as Term, SearchableCallFields,
    SearchableCallFields as Identity, SessionDropSamples, SessionDropSamples as DropTimes, SubscriberKey,
    SubscriberKey as Key, SubscriberQuery, SubscriberQuery as Who, TraceEvent, TraceEvent as Line,
    TraceSubject, TraceSubject as Subject, TracedControlMessage, TracedControlMessage as Call, Tracer,
    data_message, escape_for_display, escape_for_display as shown, frame_in_words, frame_without_secrets,
    is_same_user, split_vrf, stored_vrf_name,
};
pub mod disconnect_reasons {
    pub use holdfast_management::support::disconnect_reasons::{
        FaultLocation, QUOTA_REMEDY, QUOTA_USED_UP, ReasonDescription, cause, describe_reason,
        describe_result_code, describe_tunnel_close, fault_location_text, is_mppe_failure, key, remedy,
    };
}
pub mod restriction {
    pub use holdfast_management::support::walled_garden::denies_by_default;
}
pub mod words {
    pub use holdfast_management::support::disconnect_reasons::{
        FaultLocation, FaultLocation as Side, QUOTA_REMEDY, QUOTA_USED_UP, ReasonDescription,
        ReasonDescription as Words, cause, describe_reason, describe_reason as words, describe_result_code,
        describe_result_code as result, describe_tunnel_close, describe_tunnel_close as tunnel_end,
        fault_location_text, fault_location_text as place, is_mppe_failure, is_mppe_failure as is_of_mppe,
        key, remedy,
    };
}
