//! The paths under `holdfast::anycast` in earlier releases.

pub use holdfast_io::anycast::*;
pub use holdfast_io::anycast::{
    AnnouncementLevel as Standing, AnycastService as Presence, NetworksToAnnounce as Networks,
    ParentConnection as Leash, PoolSliceUsage as Slices, RoutePreference as Rank,
    SubscriberRoutes as Outside, bird_config as bird,
};
pub mod announcer {
    pub use holdfast_io::anycast::announcer::*;
    pub use holdfast_io::anycast::announcer::{
        AnnouncementLevel as Standing, BirdTableAnnouncer as BirdTable,
        SubscriberRouteChanges as OutsideChanges,
    };
}
pub mod beside_bird {
    pub use holdfast_io::anycast::watch_process::WatchProcessError as WatchError;
    pub use holdfast_io::anycast::watch_process::*;
}
pub mod line {
    pub use holdfast_io::anycast::watch_socket::*;
    pub use holdfast_io::anycast::watch_socket::{
        DaemonConnection as FromServer, DaemonMessage as Word, WatchProcessConnection as ToWatch,
    };
}
pub mod outside {
    pub use holdfast_io::anycast::subscriber_routes::*;
    pub use holdfast_io::anycast::subscriber_routes::{RoutePreference as Rank, SubscriberRoutes as Outside};
}
pub mod parent {
    pub use holdfast_io::anycast::parent_process::ParentConnection as Leash;
    pub use holdfast_io::anycast::parent_process::*;
}
pub mod slices {
    pub use holdfast_io::anycast::slices::PoolSliceUsage as Slices;
    pub use holdfast_io::anycast::slices::*;
}
pub mod speaker {
    pub use holdfast_io::anycast::bird_client::*;
    pub use holdfast_io::anycast::bird_client::{
        BgpNeighbourState as Router, BgpNeighbours as Routers, BirdClient as Speaker,
    };
}
pub mod watch {
    pub use holdfast_io::anycast::watchdog::*;
    pub use holdfast_io::anycast::watchdog::{
        HEARTBEAT_INTERVAL as BEAT, HeartbeatMessage as Beat, HeartbeatWatchdog as Watch,
        WatchdogTimeouts as Patience,
    };
}
