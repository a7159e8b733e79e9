//! The paths under `holdfast::anycast` in earlier releases.

pub use crate::anycast::bird as bird_config;
pub use holdfast_io::anycast::{
    Announcement, AnnouncementLevel, AnnouncementLevel as Standing, Announcer, AnycastService,
    AnycastService as Presence, NetworksToAnnounce, NetworksToAnnounce as Networks, ParentConnection,
    ParentConnection as Leash, PoolSliceUsage, PoolSliceUsage as Slices, RoutePreference,
    RoutePreference as Rank, SubscriberRoutes, SubscriberRoutes as Outside,
};
pub mod announcer {
    pub use holdfast_io::anycast::announcer::{
        AnnounceError, Announcement, AnnouncementLevel, AnnouncementLevel as Standing, Announcer,
        BirdTableAnnouncer, BirdTableAnnouncer as BirdTable, METRIC_FALLBACK, METRIC_LAST_RESORT,
        METRIC_READY, MetricOffsets, SubscriberRouteChanges, SubscriberRouteChanges as OutsideChanges,
    };
}
pub mod beside_bird {
    pub use holdfast_io::anycast::watch_process::{WatchProcessError, WatchProcessError as WatchError, run};
}
pub mod bird {
    pub use holdfast_io::anycast::bird_config::{BirdConfigError, addresses, configuration};
}
pub mod bird_client {
    pub use holdfast_io::anycast::bird_client::{BgpNeighbourState, BgpNeighbours, BirdClient};
}
pub mod heartbeat {
    pub use holdfast_io::anycast::heartbeat::Heartbeat;
}
pub mod line {
    pub use holdfast_io::anycast::watch_socket::{
        DaemonConnection, DaemonConnection as FromServer, DaemonMessage, DaemonMessage as Word, Listener,
        WatchProcessConnection, WatchProcessConnection as ToWatch, name,
    };
}
pub mod outside {
    pub use holdfast_io::anycast::subscriber_routes::{
        RoutePreference, RoutePreference as Rank, SubscriberRoutes, SubscriberRoutes as Outside,
    };
}
pub mod parent {
    pub use holdfast_io::anycast::parent_process::{
        CHILD_OPTION, ParentConnection, ParentConnection as Leash, ParentError, run,
    };
}
pub mod parent_process {
    pub use holdfast_io::anycast::parent_process::{CHILD_OPTION, ParentConnection, ParentError, run};
}
pub mod slices {
    pub use holdfast_io::anycast::slices::{PoolSliceUsage, PoolSliceUsage as Slices};
}
pub mod speaker {
    pub use holdfast_io::anycast::bird_client::{
        BgpNeighbourState, BgpNeighbourState as Router, BgpNeighbours, BgpNeighbours as Routers, BirdClient,
        BirdClient as Speaker,
    };
}
pub mod subscriber_routes {
    pub use holdfast_io::anycast::subscriber_routes::{RoutePreference, SubscriberRoutes};
}
pub mod watch {
    pub use holdfast_io::anycast::watchdog::{
        Action, HEARTBEAT_INTERVAL, HEARTBEAT_INTERVAL as BEAT, HeartbeatMessage, HeartbeatMessage as Beat,
        HeartbeatWatchdog, HeartbeatWatchdog as Watch, WatchdogTimeouts, WatchdogTimeouts as Patience,
    };
}
pub mod watch_process {
    pub use holdfast_io::anycast::watch_process::{WatchProcessError, run};
}
pub mod watch_socket {
    pub use holdfast_io::anycast::watch_socket::{
        DaemonConnection, DaemonMessage, Listener, WatchProcessConnection, name,
    };
}
pub mod watchdog {
    pub use holdfast_io::anycast::watchdog::{
        Action, HEARTBEAT_INTERVAL, HeartbeatMessage, HeartbeatWatchdog, WatchdogTimeouts,
    };
}
