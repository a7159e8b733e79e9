//! The paths under `holdfast::watchers` in earlier releases.

pub mod certificate {
    pub use holdfast_monitoring::watchers::certificate_log::{run, run as keep};
}
pub mod certificate_log {
    pub use holdfast_monitoring::watchers::certificate_log::run;
}
pub mod disk_space {
    pub use holdfast_monitoring::watchers::disk_space::{
        DiskSpace, FREE_SPACE_MIN_MIB, free_bytes, run, run as keep,
    };
}
pub mod fitness_poll {
    pub use holdfast_monitoring::watchers::fitness_poll::{conditions, lacks, run, send_config_digests};
}
pub mod frozen_member_poll {
    pub use holdfast_monitoring::watchers::frozen_member_poll::{run_until_exit, text};
}
pub mod health {
    pub use holdfast_monitoring::watchers::thread_health::{
        HealthMonitor, missing_watch_warning, missing_watch_warning as unwatched,
    };
}
pub mod ipsec {
    pub use holdfast_monitoring::watchers::ipsec_channels::{run, run as keep};
}
pub mod ipsec_channels {
    pub use holdfast_monitoring::watchers::ipsec_channels::run;
}
pub mod own_files {
    pub use holdfast_monitoring::watchers::reload_on_change::{FileWatcher, FileWatcher as Seen};
}
pub mod path_mtu {
    pub use holdfast_monitoring::watchers::path_mtu_poll_and_warning::{
        max_packet_size, max_packet_size as carried, run, run as keep,
    };
}
pub mod path_mtu_poll_and_warning {
    pub use holdfast_monitoring::watchers::path_mtu_poll_and_warning::{max_packet_size, run};
}
pub mod protect {
    pub use holdfast_monitoring::watchers::protected_addresses::{
        install_initial, install_initial as before_sessions, start,
    };
}
pub mod protected_addresses {
    pub use holdfast_monitoring::watchers::protected_addresses::{install_initial, start};
}
pub mod quota_poll {
    pub use holdfast_monitoring::watchers::quota_poll::run;
}
pub mod reachability {
    pub use holdfast_monitoring::watchers::reachability::{
        BirdStatus, LacSampler, RoutingStatus, TunState, check_core, run,
    };
}
pub mod readiness {
    pub use holdfast_monitoring::watchers::readiness::{
        BIRD_PERMISSION_WARNING, NotAnnouncedReason, ReadinessInputs, ReadinessSources, ServiceProblem,
        log_problems,
    };
}
pub mod reload_on_change {
    pub use holdfast_monitoring::watchers::reload_on_change::FileWatcher;
}
pub mod removed {
    pub use holdfast_monitoring::watchers::removed_members::{removed_text, run, run as keep};
}
pub mod removed_members {
    pub use holdfast_monitoring::watchers::removed_members::{removed_text, run};
}
pub mod ride_through_status {
    pub use holdfast_monitoring::watchers::ride_through_status::{condition, remaining};
}
pub mod serving {
    pub use holdfast_monitoring::watchers::readiness::{
        BIRD_PERMISSION_WARNING, BIRD_PERMISSION_WARNING as FORBIDDEN, NotAnnouncedReason,
        NotAnnouncedReason as Silence, ReadinessInputs, ReadinessInputs as Facts, ReadinessSources,
        ReadinessSources as Sources, ServiceProblem, ServiceProblem as Hindrance, log_problems,
        log_problems as keep,
    };
}
pub mod thread_health {
    pub use holdfast_monitoring::watchers::thread_health::{HealthMonitor, missing_watch_warning};
}
pub mod too_early {
    pub use holdfast_monitoring::watchers::unsupported_sections::{
        check_after_startup, check_after_startup as look, warn,
    };
}
pub mod trunks {
    pub use holdfast_monitoring::watchers::trunks::{run, run as keep};
}
pub mod unsupported_sections {
    pub use holdfast_monitoring::watchers::unsupported_sections::{check_after_startup, warn};
}
pub mod ways {
    pub use holdfast_monitoring::watchers::reachability::{
        BirdStatus, BirdStatus as SpeakerSays, LacSampler, RoutingStatus, RoutingStatus as Outlook, TunState,
        TunState as Device, check_core, run, run as keep,
    };
}
