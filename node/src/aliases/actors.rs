//! The paths under `holdfast::actors` in earlier releases.

pub mod accept {
    pub use holdfast_control::engine::accept::{
        CONTROL_WAITING_MAX, evict_half_open, evict_half_open as make_room, link_config, on_established,
        on_sccrq, record_refusal, record_refusal as turned_away, serve_waiting, settings,
    };
}
pub mod attributes {
    pub use holdfast_control::engine::login::ignored_attribute_log::{count_unknown_name, report};
}
pub mod claims {
    pub use holdfast_control::engine::login::profile_and_network_checks::check;
    pub use holdfast_control::engine::login::sessions_per_user::{count_rejection, denial, other_sessions};
}
pub mod context {
    pub use holdfast_control::actors::context::{NodeHandles, NodeHandles as Shared, SystemClock};
    pub use holdfast_control::engine::{
        AdmissionState as Gate, ShardContext, TimerKey, UsersPoliciesAndPools as Subscribers,
        admission_limits,
    };
}
pub mod goodbye {
    pub use holdfast_control::engine::lcp_terminate::{
        TunnelTeardown, TunnelTeardown as Goodbye, send_terminate_request, send_terminate_request as to,
    };
}
pub mod prefixes {
    pub use holdfast_control::engine::login::ipv6_prefixes::{
        AssignedPrefixes, AssignedPrefixes as Assigned, assign, counter, refused, release, reused_prefixes,
        reused_prefixes as inherited,
    };
}
pub mod redial {
    pub use holdfast_control::engine::login::stale_session_and_stop_wait::{
        broadcast_liveness, broadcast_liveness as tell_all, throttle_login, throttle_login as turn,
    };
}
pub mod session {
    pub use holdfast_control::actors::session::SessionActor;
}
pub mod shard {
    pub use holdfast_control::actors::shard::{Inbox, ShardActor, inbox};
}
pub mod sites {
    pub use holdfast_control::engine::sites::{
        OutgoingCallTunnels, OutgoingCallTunnels as CallableTunnels, SiteDialState, SiteDialState as Sites,
        grant, is_called_by_peer, link_config, log_up, poll, poll as look, why_not_dialled,
        why_not_dialled as not_dialled,
    };
}
pub mod subscriber {
    pub use holdfast_control::engine::login::authorization::{
        address_refused, allocation_request, allocation_request as seat, authenticate_local,
        authenticate_local as decide, grant, release,
    };
}
pub mod supervision {
    pub use holdfast_control::engine::panic_recovery::{
        FAILED_RESTORES_MAX, FAILED_RESTORES_MAX as BIRTHS_MAX, PANIC_WINDOW, PANICS_MAX, PanicHistory,
        catch_panic, catch_panic as contain,
    };
}
pub mod traced {
    pub use holdfast_control::engine::trace_events::{
        SessionEvent, SessionEvent as Said, TraceBuffer, TraceBuffer as Traced, report_missed_packets,
        report_missed_packets as note_missed, trace_control, trace_control as note_control,
        trace_initial_message, trace_initial_message as note_first, trace_packet,
        trace_packet as note_packet,
    };
}
pub mod tunnel {
    pub use holdfast_control::actors::tunnel::TunnelActor;
}
