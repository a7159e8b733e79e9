//! The paths under `holdfast::engine` in earlier releases.

pub use crate::actors::{
    accept, attributes, claims, goodbye, prefixes, redial, sites, subscriber, supervision, traced,
};
pub use holdfast_control::engine::{
    ActorMessage, ActorMessage as Mail, AdmissionState, AdmissionState as Gate, Clock, ControlPlaneState,
    ControlPlaneState as SharedState, EngineHandles, EngineHandles as Surroundings, Output, RestoreReason,
    RestoreReason as Restore, SessionEngine, SessionInput, ShardContext, ShardEngine, TimerKey, TunnelEngine,
    TunnelInput, UsersPoliciesAndPools, UsersPoliciesAndPools as Subscribers, admission_limits,
    handle_lookup, radius_token, restore_tunnels,
};
pub mod lcp_terminate {
    pub use holdfast_control::engine::lcp_terminate::{TunnelTeardown, send_terminate_request};
}
pub mod login {
    pub use crate::actors::attributes as ignored_attribute_log;
    pub mod authorization {
        pub use holdfast_control::engine::login::authorization::{
            address_refused, allocation_request, authenticate_local, grant, release,
        };
    }
    pub mod ipv6_prefixes {
        pub use holdfast_control::engine::login::ipv6_prefixes::{
            AssignedPrefixes, assign, counter, refused, release, reused_prefixes,
        };
    }
    pub mod profile_and_network_checks {
        pub use holdfast_control::engine::login::profile_and_network_checks::check;
    }
    pub mod sessions_per_user {
        pub use holdfast_control::engine::login::sessions_per_user::{
            count_rejection, denial, other_sessions,
        };
    }
    pub mod stale_session_and_stop_wait {
        pub use holdfast_control::engine::login::stale_session_and_stop_wait::{
            broadcast_liveness, throttle_login,
        };
    }
}
pub mod orders {
    pub use holdfast_control::engine::session_commands::{execute, execute as carry_out, outcome, send};
}
pub mod panic_recovery {
    pub use holdfast_control::engine::panic_recovery::{
        FAILED_RESTORES_MAX, PANIC_WINDOW, PANICS_MAX, PanicHistory, catch_panic,
    };
}
pub mod pseudowires {
    pub use holdfast_control::engine::pseudowires::{
        PseudowireDialState, PseudowireDialState as Pseudowires, blocking_reason,
        blocking_reason as hindrance, carrying_tunnel, carrying_tunnel as carrier, poll, poll as look,
    };
}
pub mod quotas {
    pub use holdfast_control::engine::quotas::{PAUSE_MIN, QuotaCheck, are_storable, check, usage};
}
pub mod session_commands {
    pub use holdfast_control::engine::session_commands::{execute, outcome, send};
}
pub mod trace_events {
    pub use holdfast_control::engine::trace_events::{
        SessionEvent, TraceBuffer, report_missed_packets, trace_control, trace_initial_message, trace_packet,
    };
}
