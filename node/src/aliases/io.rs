//! The paths under `holdfast::io` in earlier releases.

pub use crate::io::coa as coa_socket;
pub use holdfast_io::{
    BacklogFilter, Dataplane, HealthAssessment, HealthAssessment as Condition, InboundMessage,
    InboundMessage as Inbound, InheritedTun, InheritedTun as LeftTun, InterNodeError,
    InterNodeError as NotPassed, InterNodeTransport, InterNodeTransport as Passage, KernelRoutes,
    MAX_DATAGRAM, PppFrameAddressing, PppFrameAddressing as PppRoute, ProgressReporter,
    ProgressReporter as Pulse, SendError, SocketError, SocketGroup, ThreadProgressRegistry,
    ThreadProgressRegistry as Pulses, TlsPacketSink, TlsPacketSink as Entrance, Tun, TunConfig, TunError,
    TunInterfaceHandle, TunInterfaceHandle as TunLink,
};
pub mod allocator {
    pub use holdfast_io::process::allocator::{Allocator, disable_huge_pages};
}
pub mod anycast {
    pub use crate::anycast::{
        bird as bird_config, bird_client, heartbeat, parent_process, subscriber_routes, watch_process,
        watch_socket, watchdog,
    };
    pub use holdfast_io::anycast::{
        Announcement, AnnouncementLevel, Announcer, AnycastService, NetworksToAnnounce, ParentConnection,
        PoolSliceUsage, RoutePreference, SubscriberRoutes,
    };
    pub mod announcer {
        pub use holdfast_io::anycast::announcer::{
            AnnounceError, Announcement, AnnouncementLevel, Announcer, BirdTableAnnouncer, METRIC_FALLBACK,
            METRIC_LAST_RESORT, METRIC_READY, MetricOffsets, SubscriberRouteChanges,
        };
    }
    pub mod slices {
        pub use holdfast_io::anycast::slices::PoolSliceUsage;
    }
}
pub mod atomic_file {
    pub use holdfast_io::atomic_file::{TEMP_EXTENSION, replace};
}
pub mod clock {
    pub use holdfast_io::clock::{since_boot, unix};
}
pub mod coa {
    pub use holdfast_io::coa_socket::{CoaSocket, Datagram};
}
pub mod fast {
    pub use holdfast_io::xdp::{
        ConfiguredAddresses, ConfiguredAddresses as Expected, FastPath, FastPathConfig,
        FastPathConfig as Place, FastPathError, FastPathError as FastError, FastPathStatus,
        FastPathStatus as Standing, LinksBeforeReset, LinksBeforeReset as Carriers, OUTCOMES, SharedBpfMaps,
        SharedBpfMaps as Maps, UsableTrunk, XdpAttachment, XdpAttachment as Hook, XdpPacketCounters,
        XdpPacketCounters as Counted, XdpRestartState, XdpRestartState as Succession, capacity, dispose_of,
        maps_to_empty, wait_for_packets,
    };
}
pub mod handle {
    pub use holdfast_io::handle::{Dataplane, PppFrameAddressing, PppFrameAddressing as PppRoute, SendError};
}
pub mod helper {
    pub use holdfast_io::process::auxiliary_process::{log_to_stderr, log_to_stderr as say, signals};
}
pub mod host {
    pub use holdfast_io::process::host::{
        forwards_ipv4, forwards_ipv6, missing_fast_path_capabilities,
        missing_fast_path_capabilities as lacks_for_fast_path, raise_capabilities,
        raise_capabilities as take_up_capabilities, raise_descriptor_limit, set_private_umask,
        set_private_umask as keep_files_private,
    };
}
pub mod host_facts {
    pub use holdfast_io::host_facts::{bird, interfaces, kernel, own_process, routes};
}
pub mod inbound {
    pub use holdfast_io::inbound::{
        INBOUND_CAPACITY, InboundMessage, InboundMessage as Inbound, SETUP_MESSAGE_MAX_AGE,
        SETUP_MESSAGE_MAX_AGE as SETUP_LIFE, channels, is_setup_frame, is_terminate_request,
    };
}
pub mod inter_node {
    pub use holdfast_io::inter_node::{
        Destination, InterNodeError, InterNodeTransport, STREAM_PACKETS_PER_SECOND, SenderThreadId,
        TlsPacketSink,
    };
    pub mod wire {
        pub use holdfast_io::inter_node::wire::{KEY_BYTES, Key, MAGIC};
    }
}
pub mod ipsec {
    pub use holdfast_io::ipsec::{IpsecSnapshot, IpsecSnapshot as View, Monitor, has_ike_daemon};
}
pub mod kernel_routes {
    pub use holdfast_io::kernel_routes::KernelRoutes;
}
pub mod local {
    pub use holdfast_io::process::unix_socket::{
        SocketSearchResult, SocketSearchResult as Search, address, find, find_at_once, is_trusted_user,
        is_trusted_user as is_ours, listen, open, peer, receive, send,
    };
}
pub mod mailbox {
    pub use holdfast_io::mailbox::{HAND_OVER_CAPACITY, OUTGOING_CAPACITY, PASSED_CAPACITY, UPDATE_CAPACITY};
}
pub mod memory {
    pub use holdfast_io::shared_memory::{SharedMapping, SharedMapping as Mapping, file};
}
pub mod netlink {
    pub use holdfast_io::netlink::{
        Bond, Hop, HostFirewall, HostFirewall as Filtering, INTERNET, INTERNET6, InterfaceAddress,
        InterfaceAddress as OwnAddress, Link, MatchedRoute, MatchedRoute as Found, Neighbour, Netlink,
        NotrackTable, NotrackTable as Untracked, ROUTE_PROTOCOL, Route, Vlan, guard_ports,
        suppress_port_unreachable,
    };
}
pub mod packet_capture {
    pub use holdfast_io::packet_capture::{CapturedPacket, PacketCapture};
}
pub mod passage {
    pub use crate::io::inter_node::wire;
    pub use holdfast_io::inter_node::{
        Destination, InterNodeError, InterNodeError as NotPassed, InterNodeTransport,
        InterNodeTransport as Passage, STREAM_PACKETS_PER_SECOND, SenderThreadId, SenderThreadId as Lane,
        TlsPacketSink, TlsPacketSink as Entrance,
    };
}
pub mod path {
    pub use holdfast_io::path_mtu_query::{PathMtuQuery, PathMtuQuery as PathProbe, interface_mtu};
}
pub mod path_mtu_query {
    pub use holdfast_io::path_mtu_query::{PathMtuQuery, interface_mtu};
}
pub mod process {
    pub use crate::io::{allocator, supervisor};
    pub mod auxiliary_process {
        pub use holdfast_io::process::auxiliary_process::{log_to_stderr, signals};
    }
    pub mod host {
        pub use holdfast_io::process::host::{
            forwards_ipv4, forwards_ipv6, missing_fast_path_capabilities, raise_capabilities,
            raise_descriptor_limit, set_private_umask,
        };
    }
    pub mod service_manager {
        pub use holdfast_io::process::service_manager::{
            extend_stop_timeout, is_host_shutting_down, notify_ready, notify_status, notify_watchdog,
            watchdog_timeout,
        };
    }
    pub mod unix_socket {
        pub use holdfast_io::process::unix_socket::{
            SocketSearchResult, address, find, find_at_once, is_trusted_user, listen, open, peer, receive,
            send,
        };
    }
}
pub mod radius {
    pub use holdfast_runtime::radius_sockets::{
        OutcomeCallback, OutcomeCallback as Taker, REQUEST_QUEUE_CAPACITY, REQUEST_QUEUE_CAPACITY as QUEUE,
        RadiusFailure, RadiusFailure as NoAnswer, RadiusHandle, RadiusHandle as Radius, RadiusOutcome,
        RadiusOutcome as Answer,
    };
    pub mod tls {
        pub use holdfast_runtime::radius_sockets::tls::config;
    }
}
pub mod resolver {
    pub use holdfast_io::resolver::resolve;
}
pub mod service_manager {
    pub use holdfast_io::process::service_manager::{
        extend_stop_timeout, extend_stop_timeout as stop_waits, is_host_shutting_down,
        is_host_shutting_down as host_stops, notify_ready, notify_ready as started, notify_status,
        notify_status as status, notify_watchdog, notify_watchdog as alive, watchdog_timeout,
        watchdog_timeout as watchdog,
    };
}
pub mod shared_memory {
    pub use holdfast_io::shared_memory::{SharedMapping, file};
}
pub mod socket {
    pub use holdfast_io::socket::{ShardSocket, SocketError, SocketGroup, raw_socket};
}
pub mod supervisor {
    pub use holdfast_io::process::supervisor::is_supervised;
}
pub mod tap {
    pub use holdfast_io::packet_capture::{
        CapturedPacket, CapturedPacket as Tapped, PacketCapture, PacketCapture as Tap,
    };
}
pub mod trunk {
    pub use holdfast_io::trunk::{
        SharedTrunkState, SharedTrunkState as Trunks, Trunk, TrunkSockets, link_address,
    };
}
pub mod tun {
    pub use holdfast_io::tun::{
        EnabledOffloads, EnabledOffloads as Offload, InheritedTun, InheritedTun as LeftTun, MTU_RANGE,
        QUEUES_MAX, Tun, TunConfig, TunError, TunInterfaceHandle, TunInterfaceHandle as TunLink, is_queue_of,
    };
}
pub mod vrf {
    pub use holdfast_io::vrf::{HostVrf, HostVrfs, VrfHost, VrfInterface, VrfRoutes, host_faults};
}
pub mod xdp {
    pub use holdfast_io::xdp::{
        ConfiguredAddresses, FastPath, FastPathConfig, FastPathError, FastPathStatus, LinksBeforeReset,
        OUTCOMES, SharedBpfMaps, UsableTrunk, XdpAttachment, XdpPacketCounters, XdpRestartState, capacity,
        dispose_of, maps_to_empty, wait_for_packets,
    };
}
