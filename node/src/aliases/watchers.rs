//! The paths under `holdfast::watchers` in earlier releases.

pub use holdfast_monitoring::watchers::*;
pub mod certificate {
    pub use holdfast_monitoring::watchers::certificate_log::run as keep;
    pub use holdfast_monitoring::watchers::certificate_log::*;
}
pub mod disk_space {
    pub use holdfast_monitoring::watchers::disk_space::run as keep;
    pub use holdfast_monitoring::watchers::disk_space::*;
}
pub mod health {
    pub use holdfast_monitoring::watchers::thread_health::missing_watch_warning as unwatched;
    pub use holdfast_monitoring::watchers::thread_health::*;
}
pub mod ipsec {
    pub use holdfast_monitoring::watchers::ipsec_channels::run as keep;
    pub use holdfast_monitoring::watchers::ipsec_channels::*;
}
pub mod own_files {
    pub use holdfast_monitoring::watchers::reload_on_change::FileWatcher as Seen;
    pub use holdfast_monitoring::watchers::reload_on_change::*;
}
pub mod path_mtu {
    pub use holdfast_monitoring::watchers::path_mtu_poll_and_warning::*;
    pub use holdfast_monitoring::watchers::path_mtu_poll_and_warning::{
        max_packet_size as carried, run as keep,
    };
}
pub mod protect {
    pub use holdfast_monitoring::watchers::protected_addresses::install_initial as before_sessions;
    pub use holdfast_monitoring::watchers::protected_addresses::*;
}
pub mod removed {
    pub use holdfast_monitoring::watchers::removed_members::run as keep;
    pub use holdfast_monitoring::watchers::removed_members::*;
}
pub mod serving {
    pub use holdfast_monitoring::watchers::readiness::*;
    pub use holdfast_monitoring::watchers::readiness::{
        BIRD_PERMISSION_WARNING as FORBIDDEN, NotAnnouncedReason as Silence, ReadinessInputs as Facts,
        ReadinessSources as Sources, ServiceProblem as Hindrance, log_problems as keep,
    };
}
pub mod too_early {
    pub use holdfast_monitoring::watchers::unsupported_sections::check_after_startup as look;
    pub use holdfast_monitoring::watchers::unsupported_sections::*;
}
pub mod trunks {
    pub use holdfast_monitoring::watchers::trunks::run as keep;
    pub use holdfast_monitoring::watchers::trunks::*;
}
pub mod ways {
    pub use holdfast_monitoring::watchers::reachability::*;
    pub use holdfast_monitoring::watchers::reachability::{
        BirdStatus as SpeakerSays, RoutingStatus as Outlook, TunState as Device, run as keep,
    };
}
