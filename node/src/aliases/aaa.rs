//! The paths under `holdfast::aaa` in earlier releases.

pub use holdfast_aaa::{
    AllocationError, AllocationError as PickError, AllocationRequest, AllocationRequest as Seat,
    AttributeCounts, Filters, FixedAddressClaim, FixedAddressClaim as Claim, LocalUsers, Policies, Pools,
    PrefixAllocator, PrefixAllocator as Prefixes, Rejection, UnknownPolicyCounts,
    UnknownPolicyCounts as UnknownNames,
};
pub mod accounting {
    pub use holdfast_aaa::accounting::{
        FinalCounterTracker, FinalCounterTracker as Closing, InterimScheduler, InterimScheduler as Interims,
        InterimSnapshot, InterimSnapshot as Interim, NasAccountingSettings, NasAccountingSettings as Nas,
        Request, RequestKey, RequestKey as Key, Sender, server_group,
    };
    pub mod closing {
        pub use holdfast_aaa::accounting::stop_delay::{
            FinalCounterTracker, FinalCounterTracker as Closing, MEMBER_REPORT_TIMEOUT,
            MEMBER_REPORT_TIMEOUT as PATIENCE, PACKET_DRAIN_TIME, PACKET_DRAIN_TIME as LAST_PACKETS,
        };
    }
    pub mod interim {
        pub use holdfast_aaa::accounting::interim_schedule::{
            INTERVAL_MIN_S, InterimScheduler, InterimScheduler as Interims, ScheduleParams,
            ScheduleParams as Session,
        };
    }
    pub mod interim_schedule {
        pub use holdfast_aaa::accounting::interim_schedule::{
            INTERVAL_MIN_S, InterimScheduler, ScheduleParams,
        };
    }
    pub mod record {
        pub use holdfast_aaa::accounting::record::{
            NasAccountingSettings, NasAccountingSettings as Nas, build_accounting_request,
            build_accounting_request as content, is_tunnel_link,
        };
    }
    pub mod sender {
        pub use holdfast_aaa::accounting::sender::{
            Command, DeliveryCounts, DeliveryCounts as Tally, IGNORED_RECORD_TIMEOUT,
            IGNORED_RECORD_TIMEOUT as LEFT_OUT_MAX, INTERIMS_MAX, IgnoredRecordWarning,
            IgnoredRecordWarning as Notice, InterimSnapshot, InterimSnapshot as Interim, Request, RequestKey,
            RequestKey as Key, Sender, WINDOW,
        };
    }
    pub mod stop_delay {
        pub use holdfast_aaa::accounting::stop_delay::{
            FinalCounterTracker, MEMBER_REPORT_TIMEOUT, PACKET_DRAIN_TIME,
        };
    }
}
pub mod address_conflict {
    pub use holdfast_aaa::address_conflict::{DisplacedSession, FixedAddressClaim, UserNameMatcher};
}
pub mod bonding {
    pub use holdfast_aaa::bonding::check;
}
pub mod coa {
    pub use holdfast_aaa::coa::{
        CoaAction, CoaAction as Arrival, CoaDropReason, CoaDropReason as Dropped, ErrorCause, NakReason,
        NakReason as Refusal, Request, Server, SessionSelector, SessionSelector as Wanted,
    };
    pub mod ack_nak {
        pub use holdfast_aaa::coa::ack_nak::{ErrorCause, NakReason, encode};
    }
    pub mod acl_merge {
        pub use holdfast_aaa::coa::acl_merge::ReplacedFilterScopes;
    }
    pub mod answer {
        pub use holdfast_aaa::coa::ack_nak::{ErrorCause, NakReason, NakReason as Refusal, encode};
    }
    pub mod change {
        pub use holdfast_aaa::coa::change::{
            ParsedRequest, ParsedRequest as Reading, parse_coa, parse_coa as of_coa, parse_disconnect,
            parse_disconnect as of_disconnect,
        };
    }
    pub mod identify {
        pub use holdfast_aaa::coa::session_match::{
            IdentifierHash, IdentifierHash as Name, SessionSelector, SessionSelector as Wanted,
            identifier_hashes, identifier_hashes as names, is_identification_attribute,
            is_identification_attribute as identifies, parse_selector, parse_selector as wanted,
        };
    }
    pub mod immutable_attributes {
        pub use holdfast_aaa::coa::immutable_attributes::{check, is_constant, is_repeatable};
    }
    pub mod remainder {
        pub use holdfast_aaa::coa::acl_merge::{ReplacedFilterScopes, ReplacedFilterScopes as Replaced};
    }
    pub mod server {
        pub use holdfast_aaa::coa::server::{
            CoaAction, CoaAction as Arrival, CoaDropReason, CoaDropReason as Dropped, DUPLICATE_CACHE_MAX,
            DUPLICATE_CACHE_MAX as REMEMBERED_MAX, Request, Server,
        };
    }
    pub mod session_match {
        pub use holdfast_aaa::coa::session_match::{
            IdentifierHash, SessionSelector, identifier_hashes, is_identification_attribute, parse_selector,
        };
    }
}
pub mod conflict {
    pub use holdfast_aaa::address_conflict::{
        DisplacedSession, DisplacedSession as Displaced, FixedAddressClaim, FixedAddressClaim as Claim,
        UserNameMatcher, UserNameMatcher as SameUser,
    };
}
pub mod default_pools_and_families {
    pub use holdfast_aaa::default_pools_and_families::{NoAddressReason, apply_defaults};
}
pub mod filter_names {
    pub use holdfast_aaa::filter_names::{FilterScope, Filters};
}
pub mod filters {
    pub use holdfast_aaa::filter_names::{FilterScope, FilterScope as Scope, Filters};
}
pub mod local {
    pub use holdfast_aaa::local_users::{
        LocalUsers, Rejection, check_session_limit, check_session_limit as within_limit,
    };
}
pub mod local_users {
    pub use holdfast_aaa::local_users::{LocalUsers, Rejection, check_session_limit};
}
pub mod login {
    pub use holdfast_aaa::default_pools_and_families::{
        NoAddressReason, NoAddressReason as NoAddress, apply_defaults, apply_defaults as complete,
    };
}
pub mod policy {
    pub use holdfast_aaa::policy::{Policies, UnknownPolicy};
}
pub mod pool {
    pub use holdfast_aaa::pool::{
        AllocationError, AllocationError as PickError, AllocationRequest, AllocationRequest as Seat,
        HOLD_DOWN_TIME, HOLD_DOWN_TIME as REST, Pools, RESERVATION_TIMEOUT,
        RESERVATION_TIMEOUT as RESERVATION_LIFE,
    };
}
pub mod pool_slices {
    pub use holdfast_config::pool_slices::{
        PoolPartition, PoolPartition as Part, SLICE_BITS, ipv6_slice_containing,
        ipv6_slice_containing as slice_of_units, ipv6_slices, ipv6_slices as slices_of_units, slice, slices,
    };
}
pub mod prefixes {
    pub use holdfast_aaa::prefixes::{
        PrefixAllocator, PrefixAllocator as Prefixes, PrefixError, PrefixKind, PrefixKind as Use,
        SessionPrefixes, SessionPrefixes as Pair, prefixes_of_row, prefixes_of_row as of_row,
    };
}
pub mod radius {
    pub use crate::attributes::dictionary;
    pub use holdfast_aaa::radius::{
        Attribute, AttributeTooLong, AttributeTooLong as TooLong, AttributeValueError,
        AttributeValueError as WrongValue, Builder, Code, Packet, PacketParseError,
        PacketParseError as Malformed, VerifyError, VerifyError as Unverified, verify_reply, verify_request,
    };
    pub mod access_line {
        pub use holdfast_aaa::radius::access_line::{append_attributes, append_attributes as attributes};
    }
    pub mod attribute_results {
        pub use holdfast_aaa::radius::attribute_results::{AttributeResult, Outcome};
    }
    pub mod attributes {
        pub use holdfast_aaa::radius::Builder;
        pub use holdfast_aaa::radius::attributes::{
            Attribute, MAX_VALUE_LEN, MAX_VALUE_LEN as LONGEST_VALUE,
        };
    }
    pub mod authenticator {
        pub use holdfast_aaa::radius::authenticator::{
            MAX_PASSWORD_LEN, MAX_PASSWORD_LEN as LONGEST_PASSWORD, has_message_authenticator, hide_password,
            hide_tunnel_password, message_authenticator, reveal_password, reveal_salted,
            reveal_tunnel_password, signature, verify_reply, verify_request,
        };
    }
    pub mod classification {
        pub use holdfast_aaa::radius::classification::{ClassifiedAttribute, items};
    }
    pub mod client {
        pub use holdfast_aaa::radius::client::{
            AuthOrAccounting, AuthOrAccounting as Purpose, Client, DiscardedReply,
            DiscardedReply as Discarded, EXCHANGES_MAX, EndpointId, EndpointSettings, Health, Output,
            RadiusRequest, RadiusRequest as Ask, Random, SOCKETS_MAX, ServerCounters,
            ServerCounters as Counts, ServerState, Settings, SubmitError, SubmitError as AskError,
        };
        pub mod reachability_checks {
            pub use holdfast_aaa::radius::client::reachability_checks::{
                GAP_MAX, REPLY_TIMEOUT, ServerGroupService, ServiceReachability,
            };
        }
    }
    pub mod dry_run {
        pub use holdfast_aaa::radius::radius_test_report::{
            AttributeReport, AttributeReport as Line, GrantedSettings, GrantedSettings as Granted, Report,
            Verdict, report,
        };
    }
    pub mod error {
        pub use holdfast_aaa::radius::error::{
            AttributeTooLong, AttributeTooLong as TooLong, AttributeValueError,
            AttributeValueError as WrongValue, PacketParseError, PacketParseError as Malformed, VerifyError,
            VerifyError as Unverified, name,
        };
    }
    pub mod findings {
        pub use holdfast_aaa::radius::attribute_results::{
            AttributeResult, AttributeResult as Finding, Outcome,
        };
    }
    pub mod items {
        pub use holdfast_aaa::radius::classification::{
            ClassifiedAttribute, ClassifiedAttribute as Item, items,
        };
    }
    pub mod packet {
        pub use holdfast_aaa::radius::packet::{
            ATTRIBUTE_HEADER, HEADER, MAX_PACKET_LEN, MAX_PACKET_LEN as LONGEST, Packet,
        };
    }
    pub mod quota {
        pub use holdfast_aaa::radius::quota::{QuotaCollector, if_available, is_unreadable, report};
    }
    pub mod radius_test_report {
        pub use holdfast_aaa::radius::radius_test_report::{
            AttributeReport, GrantedSettings, Report, Verdict, report,
        };
    }
    pub mod rates_and_filters {
        pub use holdfast_aaa::radius::rates_and_filters::{
            AttributeContext, RateAndFilterCollector, RequestedRatesAndFilters,
        };
    }
    pub mod reply {
        pub use holdfast_aaa::radius::reply::{
            AccessRejectReason, AccessRejectReason as Refusal, AccessRequestInfo, AccessRequestInfo as Asked,
            LoginDecision, LoginDecision as Decision, ParsedReply, ParsedReply as Reading, interim_interval,
            merge_expiry, merge_timeout, merge_timeout as shorten, read,
        };
        pub mod routes {
            pub use holdfast_aaa::radius::reply::routes::{ROUTES_MAX, route4, route6, tag};
        }
    }
    pub mod request {
        pub use holdfast_aaa::radius::request::{
            AccessRequestError, AccessRequestError as Unaskable, CHECK_USER, NasIdentity,
            ReportedSessionInfo, ReportedSessionInfo as SessionFacts, RequestContent,
            RequestContent as Content, nas_attributes, session_attributes,
        };
    }
    pub mod service {
        pub use holdfast_aaa::radius::rates_and_filters::{
            AttributeContext, AttributeContext as Context, RateAndFilterCollector,
            RateAndFilterCollector as Draft, RequestedRatesAndFilters, RequestedRatesAndFilters as Wanted,
        };
    }
    pub mod vrf_names {
        pub use holdfast_aaa::radius::vrf_names::read;
    }
}
pub mod unknown_names {
    pub use holdfast_aaa::unknown_policy_counts::{UnknownPolicyCounts, UnknownPolicyCounts as UnknownNames};
}
pub mod unknown_policy_counts {
    pub use holdfast_aaa::unknown_policy_counts::UnknownPolicyCounts;
}
pub mod vrf {
    pub use holdfast_aaa::vrf::{VrfError, configure_pools, select};
}
