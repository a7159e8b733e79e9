//! The paths under `holdfast::aaa` in earlier releases.

pub use holdfast_aaa::*;
pub use holdfast_aaa::{
    AllocationError as PickError, AllocationRequest as Seat, FixedAddressClaim as Claim,
    PrefixAllocator as Prefixes, UnknownPolicyCounts as UnknownNames,
};
pub mod accounting {
    pub use holdfast_aaa::accounting::*;
    pub use holdfast_aaa::accounting::{
        FinalCounterTracker as Closing, InterimScheduler as Interims, InterimSnapshot as Interim,
        NasAccountingSettings as Nas, RequestKey as Key,
    };
    pub mod closing {
        pub use holdfast_aaa::accounting::stop_delay::*;
        pub use holdfast_aaa::accounting::stop_delay::{
            FinalCounterTracker as Closing, MEMBER_REPORT_TIMEOUT as PATIENCE,
            PACKET_DRAIN_TIME as LAST_PACKETS,
        };
    }
    pub mod interim {
        pub use holdfast_aaa::accounting::interim_schedule::*;
        pub use holdfast_aaa::accounting::interim_schedule::{
            InterimScheduler as Interims, ScheduleParams as Session,
        };
    }
    pub mod record {
        pub use holdfast_aaa::accounting::record::*;
        pub use holdfast_aaa::accounting::record::{
            NasAccountingSettings as Nas, build_accounting_request as content,
        };
    }
    pub mod sender {
        pub use holdfast_aaa::accounting::sender::*;
        pub use holdfast_aaa::accounting::sender::{
            DeliveryCounts as Tally, IGNORED_RECORD_TIMEOUT as LEFT_OUT_MAX, IgnoredRecordWarning as Notice,
            InterimSnapshot as Interim, RequestKey as Key,
        };
    }
}
pub mod coa {
    pub use holdfast_aaa::coa::*;
    pub use holdfast_aaa::coa::{
        CoaAction as Arrival, CoaDropReason as Dropped, NakReason as Refusal, SessionSelector as Wanted,
    };
    pub mod answer {
        pub use holdfast_aaa::coa::ack_nak::NakReason as Refusal;
        pub use holdfast_aaa::coa::ack_nak::*;
    }
    pub mod change {
        pub use holdfast_aaa::coa::change::*;
        pub use holdfast_aaa::coa::change::{
            ParsedRequest as Reading, parse_coa as of_coa, parse_disconnect as of_disconnect,
        };
    }
    pub mod identify {
        pub use holdfast_aaa::coa::session_match::*;
        pub use holdfast_aaa::coa::session_match::{
            IdentifierHash as Name, SessionSelector as Wanted, identifier_hashes as names,
            is_identification_attribute as identifies, parse_selector as wanted,
        };
    }
    pub mod remainder {
        pub use holdfast_aaa::coa::acl_merge::ReplacedFilterScopes as Replaced;
        pub use holdfast_aaa::coa::acl_merge::*;
    }
    pub mod server {
        pub use holdfast_aaa::coa::server::*;
        pub use holdfast_aaa::coa::server::{
            CoaAction as Arrival, CoaDropReason as Dropped, DUPLICATE_CACHE_MAX as REMEMBERED_MAX,
        };
    }
}
pub mod conflict {
    pub use holdfast_aaa::address_conflict::*;
    pub use holdfast_aaa::address_conflict::{
        DisplacedSession as Displaced, FixedAddressClaim as Claim, UserNameMatcher as SameUser,
    };
}
pub mod filters {
    pub use holdfast_aaa::filter_names::FilterScope as Scope;
    pub use holdfast_aaa::filter_names::*;
}
pub mod local {
    pub use holdfast_aaa::local_users::check_session_limit as within_limit;
    pub use holdfast_aaa::local_users::*;
}
pub mod login {
    pub use holdfast_aaa::default_pools_and_families::*;
    pub use holdfast_aaa::default_pools_and_families::{
        NoAddressReason as NoAddress, apply_defaults as complete,
    };
}
pub mod pool {
    pub use holdfast_aaa::pool::*;
    pub use holdfast_aaa::pool::{
        AllocationError as PickError, AllocationRequest as Seat, HOLD_DOWN_TIME as REST,
        RESERVATION_TIMEOUT as RESERVATION_LIFE,
    };
}
pub mod pool_slices {
    pub use holdfast_config::pool_slices::*;
    pub use holdfast_config::pool_slices::{
        PoolPartition as Part, ipv6_slice_containing as slice_of_units, ipv6_slices as slices_of_units,
    };
}
pub mod prefixes {
    pub use holdfast_aaa::prefixes::*;
    pub use holdfast_aaa::prefixes::{
        PrefixAllocator as Prefixes, PrefixKind as Use, SessionPrefixes as Pair, prefixes_of_row as of_row,
    };
}
pub mod radius {
    pub use holdfast_aaa::radius::*;
    pub use holdfast_aaa::radius::{
        AttributeTooLong as TooLong, AttributeValueError as WrongValue, PacketParseError as Malformed,
        VerifyError as Unverified,
    };
    pub mod access_line {
        pub use holdfast_aaa::radius::access_line::append_attributes as attributes;
        pub use holdfast_aaa::radius::access_line::*;
    }
    pub mod attributes {
        pub use holdfast_aaa::radius::attributes::MAX_VALUE_LEN as LONGEST_VALUE;
        pub use holdfast_aaa::radius::attributes::*;
    }
    pub mod authenticator {
        pub use holdfast_aaa::radius::authenticator::MAX_PASSWORD_LEN as LONGEST_PASSWORD;
        pub use holdfast_aaa::radius::authenticator::*;
    }
    pub mod client {
        pub use holdfast_aaa::radius::client::*;
        pub use holdfast_aaa::radius::client::{
            AuthOrAccounting as Purpose, DiscardedReply as Discarded, RadiusRequest as Ask,
            ServerCounters as Counts, SubmitError as AskError,
        };
    }
    pub mod dry_run {
        pub use holdfast_aaa::radius::radius_test_report::*;
        pub use holdfast_aaa::radius::radius_test_report::{
            AttributeReport as Line, GrantedSettings as Granted,
        };
    }
    pub mod error {
        pub use holdfast_aaa::radius::error::*;
        pub use holdfast_aaa::radius::error::{
            AttributeTooLong as TooLong, AttributeValueError as WrongValue, PacketParseError as Malformed,
            VerifyError as Unverified,
        };
    }
    pub mod findings {
        pub use holdfast_aaa::radius::attribute_results::AttributeResult as Finding;
        pub use holdfast_aaa::radius::attribute_results::*;
    }
    pub mod items {
        pub use holdfast_aaa::radius::classification::ClassifiedAttribute as Item;
        pub use holdfast_aaa::radius::classification::*;
    }
    pub mod packet {
        pub use holdfast_aaa::radius::packet::MAX_PACKET_LEN as LONGEST;
        pub use holdfast_aaa::radius::packet::*;
    }
    pub mod reply {
        pub use holdfast_aaa::radius::reply::*;
        pub use holdfast_aaa::radius::reply::{
            AccessRejectReason as Refusal, AccessRequestInfo as Asked, LoginDecision as Decision,
            ParsedReply as Reading, merge_timeout as shorten,
        };
    }
    pub mod request {
        pub use holdfast_aaa::radius::request::*;
        pub use holdfast_aaa::radius::request::{
            AccessRequestError as Unaskable, ReportedSessionInfo as SessionFacts, RequestContent as Content,
        };
    }
    pub mod service {
        pub use holdfast_aaa::radius::rates_and_filters::*;
        pub use holdfast_aaa::radius::rates_and_filters::{
            AttributeContext as Context, RateAndFilterCollector as Draft, RequestedRatesAndFilters as Wanted,
        };
    }
}
pub mod unknown_names {
    pub use holdfast_aaa::unknown_policy_counts::UnknownPolicyCounts as UnknownNames;
    pub use holdfast_aaa::unknown_policy_counts::*;
}
