//! The paths under `holdfast::actors` in earlier releases.

pub use holdfast_control::actors::*;
pub use holdfast_control::engine::login::ignored_attribute_log as attributes;
pub mod accept {
    pub use holdfast_control::engine::accept::*;
    pub use holdfast_control::engine::accept::{evict_half_open as make_room, record_refusal as turned_away};
}
pub mod claims {
    pub use holdfast_control::engine::login::profile_and_network_checks::*;
    pub use holdfast_control::engine::login::sessions_per_user::*;
}
pub mod context {
    pub use holdfast_control::actors::context::NodeHandles as Shared;
    pub use holdfast_control::actors::context::*;
    pub use holdfast_control::engine::{
        AdmissionState as Gate, ShardContext, TimerKey, UsersPoliciesAndPools as Subscribers,
        admission_limits,
    };
}
pub mod goodbye {
    pub use holdfast_control::engine::lcp_terminate::*;
    pub use holdfast_control::engine::lcp_terminate::{
        TunnelTeardown as Goodbye, send_terminate_request as to,
    };
}
pub mod prefixes {
    pub use holdfast_control::engine::login::ipv6_prefixes::*;
    pub use holdfast_control::engine::login::ipv6_prefixes::{
        AssignedPrefixes as Assigned, reused_prefixes as inherited,
    };
}
pub mod redial {
    pub use holdfast_control::engine::login::stale_session_and_stop_wait::*;
    pub use holdfast_control::engine::login::stale_session_and_stop_wait::{
        broadcast_liveness as tell_all, throttle_login as turn,
    };
}
pub mod sites {
    pub use holdfast_control::engine::sites::*;
    pub use holdfast_control::engine::sites::{
        OutgoingCallTunnels as CallableTunnels, SiteDialState as Sites, poll as look,
        why_not_dialled as not_dialled,
    };
}
pub mod subscriber {
    pub use holdfast_control::engine::login::authorization::*;
    pub use holdfast_control::engine::login::authorization::{
        allocation_request as seat, authenticate_local as decide,
    };
}
pub mod supervision {
    pub use holdfast_control::engine::panic_recovery::*;
    pub use holdfast_control::engine::panic_recovery::{
        FAILED_RESTORES_MAX as BIRTHS_MAX, catch_panic as contain,
    };
}
pub mod traced {
    pub use holdfast_control::engine::trace_events::*;
    pub use holdfast_control::engine::trace_events::{
        SessionEvent as Said, TraceBuffer as Traced, report_missed_packets as note_missed,
        trace_control as note_control, trace_initial_message as note_first, trace_packet as note_packet,
    };
}
