//! The paths under `holdfast::lns` in earlier releases.

pub use holdfast_lns::*;
pub use holdfast_lns::{session_timeouts as timeouts, timer_table as timers};
pub mod acceptor {
    pub use holdfast_lns::admission::sccrq_validation::*;
    pub use holdfast_lns::admission::sccrq_validation::{
        CapacityRefusal as NoRoom, InitialMessage as First, SccrqRejection as Rejection,
        ValidatedSccrq as Candidate, parse_initial_message as read,
    };
}
pub mod access_line {
    pub use holdfast_lns::access_line::from_icrq as of_icrq;
    pub use holdfast_lns::access_line::*;
}
pub mod admission {
    pub use holdfast_lns::admission::*;
    pub use holdfast_lns::admission::{
        AdmissionDecision as Judgement, ExceededLimit as OverCap, TunnelAdmission as Admission,
    };
}
pub mod change {
    pub use holdfast_lns::session_change::SessionSettingsChange as Change;
    pub use holdfast_lns::session_change::*;
}
pub mod early_frames {
    pub use holdfast_lns::early_frames::*;
    pub use holdfast_lns::early_frames::{
        EARLY_FRAME_MAX_AGE_MS as EARLY_FRAME_MS, EARLY_FRAMES_PER_SESSION as EARLY_FRAMES_OF_SESSION,
    };
}
pub mod ending {
    pub use holdfast_lns::rows::terminating::mark_not_open as leave_open;
    pub use holdfast_lns::rows::terminating::*;
}
pub mod endpoint {
    pub use holdfast_lns::dialling::endpoint::*;
    pub use holdfast_lns::dialling::endpoint::{
        LnsAddressOrHostname as Endpoint, ParseEndpointError as BadEndpoint,
    };
}
pub mod endpoints {
    pub use holdfast_lns::dialling::lns_health_and_hold_down::*;
    pub use holdfast_lns::dialling::lns_health_and_hold_down::{
        EndpointHealth as Endpoints, TunnelCredentials as Offer, TunnelDestination as Destination,
    };
}
pub mod entropy {
    pub use holdfast_lns::entropy::SeededRng as Entropy;
    pub use holdfast_lns::entropy::*;
}
pub mod ethernet {
    pub use holdfast_lns::rows::ethernet::*;
    pub use holdfast_lns::rows::ethernet::{PseudowireSettings as Circuit, display_name as listed_as};
}
pub mod granted {
    pub use holdfast_lns::rows::grant_row::copy_previous as keep;
    pub use holdfast_lns::rows::grant_row::*;
}
pub mod handover {
    pub use holdfast_lns::handover_timing::*;
    pub use holdfast_lns::handover_timing::{
        CALL_HOLD_TIME as HOLD, FINISH_TIMEOUT as FINISH, HandoverPhase as Phase,
        HandoverProgress as Handover, TRANSFER_TIMEOUT as LEAVE,
    };
}
pub mod inherited {
    pub use holdfast_lns::hold_down_transfer::ReusedPrefix as Inherited;
    pub use holdfast_lns::hold_down_transfer::*;
}
pub mod ipsec {
    pub use holdfast_lns::rows::ipsec::store_mode as note_mode;
    pub use holdfast_lns::rows::ipsec::*;
}
pub mod ipv6 {
    pub use holdfast_lns::ipv6::*;
    pub use holdfast_lns::ipv6::{
        Ipv6Counter as Counter, Ipv6Output as Answer, Ipv6Services as Services,
        PrefixDelegationClient as Delegation, to_ipv6_net as net,
    };
    pub mod dhcp6 {
        pub use holdfast_lns::ipv6::dhcp6::*;
        pub use holdfast_lns::ipv6::dhcp6::{
            DiscardReason as Discard, REPLY_BYTES_MAX as ANSWER_MAX, build_reply as answer,
        };
    }
    pub mod ra {
        pub use holdfast_lns::ipv6::ra::*;
        pub use holdfast_lns::ipv6::ra::{
            AdvertisementTimer as Schedule, PREFERRED_LIFETIME_S as PREFERRED_S, VALID_LIFETIME_S as VALID_S,
        };
    }
}
pub mod kind {
    pub use holdfast_lns::rows::session_kind::SwitchedCallLeg as Leg;
    pub use holdfast_lns::rows::session_kind::*;
}
pub mod line_rate {
    pub use holdfast_lns::line_percent_and_overhead::LineRatePolicy as LineRate;
    pub use holdfast_lns::line_percent_and_overhead::*;
}
pub mod mppe {
    pub use holdfast_lns::rows::mppe::*;
    pub use holdfast_lns::rows::mppe::{
        KeyDesyncDetector as Complaints, REJECT_SWITCHED as SWITCHED, REJECT_WITHOUT_KEYS as WITHOUT_KEYS,
        is_decryption_error as is_complaint, refusal_cause as refused,
    };
}
pub mod names {
    pub use holdfast_lns::dialling::dns_cache::*;
    pub use holdfast_lns::dialling::dns_cache::{
        CachedAddresses as Answer, DnsCache as Names, DnsLookupDecision as Lookup,
    };
}
pub mod onward {
    pub use holdfast_lns::switching::next_lns_attempts::*;
    pub use holdfast_lns::switching::next_lns_attempts::{
        LnsSelection as PassedOn, SwitchingAttempt as Attempt, superseded_call as outdated,
    };
}
pub mod ordered {
    pub use holdfast_lns::applied_coa_requests::*;
    pub use holdfast_lns::applied_coa_requests::{
        CoaRequestId as Mark, REPLAY_HISTORY_MAX as ORDERS_REMEMBERED, ReplayCheck as Standing,
        check_replay as standing, record_applied as note,
    };
}
pub mod pace {
    pub use holdfast_lns::token_bucket::TokenBucket as Pace;
    pub use holdfast_lns::token_bucket::*;
}
pub mod passing {
    pub use holdfast_lns::switching::relayed_avps::*;
    pub use holdfast_lns::switching::relayed_avps::{
        RelayOptions as Told, SwitchedSessionSettings as Terms, SwitchedTraffic as Moved,
        build_outbound_call as dial, build_proxy_avps as proxy, cdn_for_lac as cdn,
        describe_tunnel_close as tunnel_end, session_end as end, switched_row as row,
    };
}
pub mod patience {
    pub use holdfast_lns::dialling::site_redial_backoff::RedialBackoff as Patience;
    pub use holdfast_lns::dialling::site_redial_backoff::*;
}
pub mod profile {
    pub use holdfast_lns::subscriber_profile::*;
    pub use holdfast_lns::subscriber_profile::{
        AddressAssignment as Assignment, LnsPriority as Priority, RadiusIdentity as Identity,
        ServiceSettings as Service, SubscriberProfile as Profile,
    };
}
pub mod proposals {
    pub use holdfast_lns::proposals::*;
    pub use holdfast_lns::proposals::{InFlightProposal as InFlight, PendingProposals as Proposals};
}
pub mod reason {
    pub use holdfast_lns::reason::*;
    pub use holdfast_lns::reason::{
        REDUNDANT_LINK_TEXT as SPARE, SessionEndCause as End, of_site_call as of_own_call,
        of_site_link as of_own_link, of_unopened_tunnel as of_unopened, with_user as of_user,
    };
}
pub mod redials {
    pub use holdfast_lns::admission::redial_throttle::*;
    pub use holdfast_lns::admission::redial_throttle::{
        ActiveCallGuard as Call, LOGIN_BURST as CALLS_AT_ONCE, LOGIN_INTERVAL as CALL_INTERVAL,
        LoginThrottle as Redials,
    };
}
pub mod repeats {
    pub use holdfast_lns::admission::sccrq_duplicates::*;
    pub use holdfast_lns::admission::sccrq_duplicates::{
        ExistingPeerTunnel as Known, PeerAddressAndTunnelId as PeerKey, RepeatedSccrq as Repeat,
    };
}
pub mod rows {
    pub use holdfast_lns::rows::*;
    pub use holdfast_lns::rows::{
        dns_servers as name_servers, ipv4_addresses as ends, is_ncp_open as has_open, prefetch as fetch,
    };
}
pub mod session {
    pub use holdfast_lns::session::*;
    pub use holdfast_lns::session::{
        AuthorizedLogin as Grant, CallSetupPhase as Phase, CallSetupProgress as Progress,
        LIVENESS_TIMEOUT as SILENCE, LoginDenial as Denial,
    };
}
pub mod tunnel {
    pub use holdfast_lns::tunnel::*;
    pub use holdfast_lns::tunnel::{
        CalledNumberFilter as NumberPolicy, OutboundCall as Bring, PseudowireLookup as CircuitPolicy,
        RefusedSessionChange as RefusedSession, RestoreParams as Birth, SessionRowReader as StoredRows,
        TunnelCounter as Occurrence, store_dialled_endpoint as note_endpoint,
    };
}
pub mod v3 {
    pub use holdfast_lns::rows::v3::DialSettings as Dialling;
    pub use holdfast_lns::rows::v3::*;
}
pub mod waiting {
    pub use holdfast_lns::admission::sccrq_queue::*;
    pub use holdfast_lns::admission::sccrq_queue::{
        PendingSccrq as Waiter, QUEUE_TIMEOUT as WAITING_TIME, SccrqQueue as Waiting,
        WAITING_BYTES_MAX as WAITING_OCTETS_MAX,
    };
}
