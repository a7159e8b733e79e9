//! The paths under `holdfast::lns` in earlier releases.

pub use crate::lns::{session_timeouts as timeouts, timer_table as timers};
pub use holdfast_lns::{Now, fnv1a};
pub mod acceptor {
    pub use holdfast_lns::admission::sccrq_validation::{
        CapacityRefusal, CapacityRefusal as NoRoom, InitialMessage, InitialMessage as First, LacProfile,
        SccrqRejection, SccrqRejection as Rejection, ValidatedSccrq, ValidatedSccrq as Candidate, first_row,
        parse_initial_message, parse_initial_message as read, refuse,
    };
}
pub mod access_line {
    pub use holdfast_lns::access_line::{
        actual_rates, from_icrq, from_icrq as of_icrq, is_plausible, speeds,
    };
}
pub mod admission {
    pub use holdfast_lns::admission::{
        AdmissionDecision, AdmissionDecision as Judgement, AdmissionLimits, ExceededLimit,
        ExceededLimit as OverCap, MAX_TRACKED_SOURCES, TunnelAdmission, TunnelAdmission as Admission,
    };
    pub mod redial_throttle {
        pub use holdfast_lns::admission::redial_throttle::{
            ActiveCallGuard, LINES_MAX, LOGIN_BURST, LOGIN_INTERVAL, LoginThrottle,
        };
    }
    pub mod sccrq_duplicates {
        pub use holdfast_lns::admission::sccrq_duplicates::{
            ExistingPeerTunnel, PeerAddressAndTunnelId, RepeatedSccrq,
        };
    }
    pub mod sccrq_queue {
        pub use holdfast_lns::admission::sccrq_queue::{
            PendingSccrq, QUEUE_TIMEOUT, SccrqQueue, WAITING_BYTES_MAX, WAITING_MAX, WAITING_PER_SOURCE_MAX,
        };
    }
    pub mod sccrq_validation {
        pub use holdfast_lns::admission::sccrq_validation::{
            CapacityRefusal, InitialMessage, LacProfile, SccrqRejection, ValidatedSccrq, first_row,
            parse_initial_message, refuse,
        };
    }
}
pub mod applied_coa_requests {
    pub use holdfast_lns::applied_coa_requests::{
        CoaRequestId, REPLAY_HISTORY_MAX, ReplayCheck, check_replay, record_applied,
    };
}
pub mod bonding {
    pub use holdfast_lns::bonding::{BondObstacle, LineDelay, UNEQUAL_ABOVE_MS, are_delays_unequal};
}
pub mod change {
    pub use holdfast_lns::session_change::{SessionSettingsChange, SessionSettingsChange as Change};
}
pub mod dialling {
    pub mod dns_cache {
        pub use holdfast_lns::dialling::dns_cache::{
            CachedAddresses, DnsCache, DnsLookupDecision, LOOKUPS_MAX,
        };
    }
    pub mod endpoint {
        pub use holdfast_lns::dialling::endpoint::{
            LnsAddressOrHostname, ParseEndpointError, is_host_name, is_unicast,
        };
    }
    pub mod lns_health_and_hold_down {
        pub use holdfast_lns::dialling::lns_health_and_hold_down::{
            EndpointHealth, TunnelCredentials, TunnelDestination,
        };
    }
    pub mod site_redial_backoff {
        pub use holdfast_lns::dialling::site_redial_backoff::RedialBackoff;
    }
}
pub mod early_frames {
    pub use holdfast_lns::early_frames::{
        EARLY_FRAME_MAX_AGE_MS, EARLY_FRAME_MAX_AGE_MS as EARLY_FRAME_MS, EARLY_FRAMES_PER_SESSION,
        EARLY_FRAMES_PER_SESSION as EARLY_FRAMES_OF_SESSION, EARLY_SESSIONS_MAX, EarlyFrames,
    };
}
pub mod ending {
    pub use holdfast_lns::rows::terminating::{
        cause, mark_not_open, mark_not_open as leave_open, terminate_cause,
    };
}
pub mod endpoint {
    pub use holdfast_lns::dialling::endpoint::{
        LnsAddressOrHostname, LnsAddressOrHostname as Endpoint, ParseEndpointError,
        ParseEndpointError as BadEndpoint, is_host_name, is_unicast,
    };
}
pub mod endpoints {
    pub use holdfast_lns::dialling::lns_health_and_hold_down::{
        EndpointHealth, EndpointHealth as Endpoints, TunnelCredentials, TunnelCredentials as Offer,
        TunnelDestination, TunnelDestination as Destination,
    };
}
pub mod entropy {
    pub use holdfast_lns::entropy::{SeededRng, SeededRng as Entropy};
}
pub mod ethernet {
    pub use holdfast_lns::rows::ethernet::{
        PREFIX, PseudowireSettings, PseudowireSettings as Circuit, STATIC_PREFIX, attachment, display_name,
        display_name as listed_as, is_static, static_tunnel,
    };
}
pub mod granted {
    pub use holdfast_lns::rows::grant_row::{
        copy_previous, copy_previous as keep, prefix, service, service_row, write,
    };
}
pub mod handover {
    pub use holdfast_lns::handover_timing::{
        CALL_HOLD_TIME, CALL_HOLD_TIME as HOLD, FINISH_TIMEOUT, FINISH_TIMEOUT as FINISH, HandoverPhase,
        HandoverPhase as Phase, HandoverProgress, HandoverProgress as Handover, TRANSFER_TIMEOUT,
        TRANSFER_TIMEOUT as LEAVE,
    };
}
pub mod handover_timing {
    pub use holdfast_lns::handover_timing::{
        CALL_HOLD_TIME, FINISH_TIMEOUT, HandoverPhase, HandoverProgress, TRANSFER_TIMEOUT,
    };
}
pub mod hold_down_transfer {
    pub use holdfast_lns::hold_down_transfer::ReusedPrefix;
}
pub mod inherited {
    pub use holdfast_lns::hold_down_transfer::{ReusedPrefix, ReusedPrefix as Inherited};
}
pub mod ipsec {
    pub use holdfast_lns::rows::ipsec::{mode, store_mode, store_mode as note_mode};
}
pub mod ipv6 {
    pub use holdfast_lns::ipv6::{
        Ipv6Counter, Ipv6Counter as Counter, Ipv6Output, Ipv6Output as Answer, Ipv6Services,
        Ipv6Services as Services, MIN_MTU, PrefixDelegationClient, PrefixDelegationClient as Delegation,
        interface_id, to_ipv6_net, to_ipv6_net as net,
    };
    pub mod dhcp6 {
        pub use holdfast_lns::ipv6::dhcp6::{
            Client, DiscardReason, DiscardReason as Discard, Duid, REPLY_BYTES_MAX,
            REPLY_BYTES_MAX as ANSWER_MAX, Server, build_reply, build_reply as answer,
        };
    }
    pub mod ra {
        pub use holdfast_lns::ipv6::ra::{
            Advertisement, AdvertisementTimer, AdvertisementTimer as Schedule, PREFERRED_LIFETIME_S,
            PREFERRED_LIFETIME_S as PREFERRED_S, VALID_LIFETIME_S, VALID_LIFETIME_S as VALID_S,
        };
    }
}
pub mod kind {
    pub use holdfast_lns::rows::session_kind::{
        L2tpCall, PppRole, SessionKind, SwitchedCallLeg, SwitchedCallLeg as Leg, is_connecting,
        may_be_switched,
    };
}
pub mod line_percent_and_overhead {
    pub use holdfast_lns::line_percent_and_overhead::{LineRatePolicy, LineType, limits};
}
pub mod line_rate {
    pub use holdfast_lns::line_percent_and_overhead::{
        LineRatePolicy, LineRatePolicy as LineRate, LineType, limits,
    };
}
pub mod line_silence {
    pub use holdfast_lns::line_silence::{LineChange, Observation, SilenceDetector};
}
pub mod mppe {
    pub use holdfast_lns::rows::mppe::{
        KeyDesyncDetector, KeyDesyncDetector as Complaints, REJECT_SWITCHED, REJECT_SWITCHED as SWITCHED,
        REJECT_WITHOUT_KEYS, REJECT_WITHOUT_KEYS as WITHOUT_KEYS, checkpoint, is_decryption_error,
        is_decryption_error as is_complaint, is_on, lacks_keys, overhead, refusal_cause,
        refusal_cause as refused, store,
    };
}
pub mod names {
    pub use holdfast_lns::dialling::dns_cache::{
        CachedAddresses, CachedAddresses as Answer, DnsCache, DnsCache as Names, DnsLookupDecision,
        DnsLookupDecision as Lookup, LOOKUPS_MAX,
    };
}
pub mod onward {
    pub use holdfast_lns::switching::next_lns_attempts::{
        Command, LnsSelection, LnsSelection as PassedOn, SwitchingAttempt, SwitchingAttempt as Attempt,
        superseded_call, superseded_call as outdated,
    };
}
pub mod ordered {
    pub use holdfast_lns::applied_coa_requests::{
        CoaRequestId, CoaRequestId as Mark, REPLAY_HISTORY_MAX, REPLAY_HISTORY_MAX as ORDERS_REMEMBERED,
        ReplayCheck, ReplayCheck as Standing, check_replay, check_replay as standing, record_applied,
        record_applied as note,
    };
}
pub mod pace {
    pub use holdfast_lns::token_bucket::{TokenBucket, TokenBucket as Pace};
}
pub mod passing {
    pub use holdfast_lns::switching::relayed_avps::{
        RelayOptions, RelayOptions as Told, SwitchedSessionSettings, SwitchedSessionSettings as Terms,
        SwitchedTraffic, SwitchedTraffic as Moved, build_outbound_call, build_outbound_call as dial,
        build_proxy_avps, build_proxy_avps as proxy, can_apply, cdn_for_lac, cdn_for_lac as cdn,
        describe_tunnel_close, describe_tunnel_close as tunnel_end, session_end, session_end as end,
        switched_row, switched_row as row,
    };
}
pub mod patience {
    pub use holdfast_lns::dialling::site_redial_backoff::{RedialBackoff, RedialBackoff as Patience};
}
pub mod profile {
    pub use holdfast_lns::subscriber_profile::{
        AddressAssignment, AddressAssignment as Assignment, LnsPriority, LnsPriority as Priority, NextLns,
        PrefixAssignment, RadiusIdentity, RadiusIdentity as Identity, Route, ServiceSettings,
        ServiceSettings as Service, SubscriberProfile, SubscriberProfile as Profile,
    };
}
pub mod proposals {
    pub use holdfast_lns::proposals::{
        InFlightProposal, InFlightProposal as InFlight, PendingProposals, PendingProposals as Proposals,
        RESUBMIT_AFTER, RESUBMIT_CAP,
    };
}
pub mod reason {
    pub use holdfast_lns::reason::{
        DETAIL_MAX, REDUNDANT_LINK_TEXT, REDUNDANT_LINK_TEXT as SPARE, SessionEndCause,
        SessionEndCause as End, TUNNEL_SETUP_FAILED, join_non_empty, of, of_call, of_link,
        of_refused_pseudowire, of_refused_tunnel, of_site_call, of_site_call as of_own_call, of_site_link,
        of_site_link as of_own_link, of_tunnel, of_unanswered_call, of_unopened_tunnel,
        of_unopened_tunnel as of_unopened, with_text, with_user, with_user as of_user,
    };
}
pub mod redials {
    pub use holdfast_lns::admission::redial_throttle::{
        ActiveCallGuard, ActiveCallGuard as Call, LINES_MAX, LOGIN_BURST, LOGIN_BURST as CALLS_AT_ONCE,
        LOGIN_INTERVAL, LOGIN_INTERVAL as CALL_INTERVAL, LoginThrottle, LoginThrottle as Redials,
    };
}
pub mod repeats {
    pub use holdfast_lns::admission::sccrq_duplicates::{
        ExistingPeerTunnel, ExistingPeerTunnel as Known, PeerAddressAndTunnelId,
        PeerAddressAndTunnelId as PeerKey, RepeatedSccrq, RepeatedSccrq as Repeat,
    };
}
pub mod ride_through {
    pub mod decision {
        pub use holdfast_lns::ride_through::decision::{
            DELAY, DURATION_MAX, ForwardedPacketCounts, NoRideThroughReason, RideThroughDecider,
            RideThroughDecision, RideThroughInputs, RideThroughMode, UPSTREAM_ONLY_MAX,
        };
    }
    pub mod liveness_audit {
        pub use holdfast_lns::ride_through::liveness_audit::{
            Action, SessionLivenessAudit, SubscriberActivity, gets_echoes, has_outlived, merge,
        };
    }
    pub mod responder {
        pub use holdfast_lns::ride_through::responder::{
            DISCARDED_MAX, NoAckReason, OutageAckResponder, progress,
        };
    }
    pub mod sequence_gap {
        pub use holdfast_lns::ride_through::sequence_gap::{DOUBT_TIMEOUT, SequenceGapDetector};
    }
}
pub mod rows {
    pub use holdfast_lns::rows::{
        add_iccn, auth_method, cdn, close_reason, dns_servers, dns_servers as name_servers, first_tunnel_row,
        ipv4_addresses, ipv4_addresses as ends, is_ncp_open, is_ncp_open as has_open, link_mtu, open_link,
        peer, ppp_proxy, ppp_row, prefetch, prefetch as fetch, session_from_icrq, snapshot, tunnel_state,
    };
    pub mod ethernet {
        pub use holdfast_lns::rows::ethernet::{
            PREFIX, PseudowireSettings, STATIC_PREFIX, attachment, display_name, is_static, static_tunnel,
        };
    }
    pub mod expiry {
        pub use holdfast_lns::rows::expiry::{as_timeout, reason, time_until_recheck};
    }
    pub mod extension_changes {
        pub use holdfast_lns::rows::extension_changes::{EntryChange, ExtensionChanges};
    }
    pub mod grant_row {
        pub use holdfast_lns::rows::grant_row::{copy_previous, prefix, service, service_row, write};
    }
    pub mod ipsec {
        pub use holdfast_lns::rows::ipsec::{mode, store_mode};
    }
    pub mod mppe {
        pub use holdfast_lns::rows::mppe::{
            KeyDesyncDetector, REJECT_SWITCHED, REJECT_WITHOUT_KEYS, checkpoint, is_decryption_error, is_on,
            lacks_keys, overhead, refusal_cause, store,
        };
    }
    pub mod multi_line {
        pub use holdfast_lns::rows::multi_line::{
            LinePreference, LineSettings, LineState, METRIC_MAX, configured_bond,
        };
    }
    pub mod netmask {
        pub use holdfast_lns::rows::netmask::{is_wide, wide_route};
    }
    pub mod quota {
        pub use holdfast_lns::rows::quota::{
            Balance, QuotaLimits, Usage, apply, balances, is_throttled, unthrottled, used_up,
        };
    }
    pub mod session_kind {
        pub use holdfast_lns::rows::session_kind::{
            L2tpCall, PppRole, SessionKind, SwitchedCallLeg, is_connecting, may_be_switched,
        };
    }
    pub mod terminating {
        pub use holdfast_lns::rows::terminating::{cause, mark_not_open, terminate_cause};
    }
    pub mod v3 {
        pub use holdfast_lns::rows::v3::{
            CookieLength, DialSettings, control, encapsulation, mirror, pseudowire, remote_end_id,
            remote_end_text,
        };
    }
    pub mod vrf {
        pub use holdfast_lns::rows::vrf::{VrfSettings, id};
    }
}
pub mod session {
    pub use holdfast_lns::session::{
        AuthorizedLogin, AuthorizedLogin as Grant, CallSetupPhase, CallSetupPhase as Phase,
        CallSetupProgress, CallSetupProgress as Progress, Command, LIVENESS_TIMEOUT,
        LIVENESS_TIMEOUT as SILENCE, LoginDenial, LoginDenial as Denial, SEQUENCE_BLOCK, Session,
        preferring_ms_chap,
    };
}
pub mod session_change {
    pub use holdfast_lns::session_change::SessionSettingsChange;
}
pub mod session_timeouts {
    pub use holdfast_lns::session_timeouts::Timeouts;
}
pub mod subscriber_profile {
    pub use holdfast_lns::subscriber_profile::{
        AddressAssignment, LnsPriority, NextLns, PrefixAssignment, RadiusIdentity, Route, ServiceSettings,
        SubscriberProfile,
    };
}
pub mod switching {
    pub mod next_lns_attempts {
        pub use holdfast_lns::switching::next_lns_attempts::{
            Command, LnsSelection, SwitchingAttempt, superseded_call,
        };
    }
    pub mod relayed_avps {
        pub use holdfast_lns::switching::relayed_avps::{
            RelayOptions, SwitchedSessionSettings, SwitchedTraffic, build_outbound_call, build_proxy_avps,
            can_apply, cdn_for_lac, describe_tunnel_close, session_end, switched_row,
        };
    }
}
pub mod terminate_cause {
    pub use holdfast_lns::terminate_cause::{
        ADMIN_RESET, IDLE_TIMEOUT, LOST_CARRIER, LOST_SERVICE, NAS_ERROR, NAS_REBOOT, PORT_ERROR,
        SERVICE_UNAVAILABLE, SESSION_TIMEOUT, USER_ERROR, USER_REQUEST, of_call, of_tunnel,
    };
}
pub mod timer_table {
    pub use holdfast_lns::timer_table::TimerTable;
}
pub mod token_bucket {
    pub use holdfast_lns::token_bucket::TokenBucket;
}
pub mod tunnel {
    pub use holdfast_lns::tunnel::{
        CallRefusal, CalledNumberFilter, CalledNumberFilter as NumberPolicy, Command, ExtensionLists,
        OutboundCall, OutboundCall as Bring, PseudowireLookup, PseudowireLookup as CircuitPolicy,
        RefusedSessionChange, RefusedSessionChange as RefusedSession, RestoreParams, RestoreParams as Birth,
        SessionRequest, SessionRowReader, SessionRowReader as StoredRows, Tunnel, TunnelCounter,
        TunnelCounter as Occurrence, V3Settings, dialled_endpoint, first_row, store_dialled_endpoint,
        store_dialled_endpoint as note_endpoint, tie_breaker,
    };
}
pub mod v3 {
    pub use holdfast_lns::rows::v3::{
        CookieLength, DialSettings, DialSettings as Dialling, control, encapsulation, mirror, pseudowire,
        remote_end_id, remote_end_text,
    };
}
pub mod waiting {
    pub use holdfast_lns::admission::sccrq_queue::{
        PendingSccrq, PendingSccrq as Waiter, QUEUE_TIMEOUT, QUEUE_TIMEOUT as WAITING_TIME, SccrqQueue,
        SccrqQueue as Waiting, WAITING_BYTES_MAX, WAITING_BYTES_MAX as WAITING_OCTETS_MAX, WAITING_MAX,
        WAITING_PER_SOURCE_MAX,
    };
}
