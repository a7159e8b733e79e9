//! The paths under `holdfast::io` in earlier releases.

pub use holdfast_io::process::{allocator, supervisor};
pub use holdfast_io::*;
pub use holdfast_io::{
    HealthAssessment as Condition, InboundMessage as Inbound, InheritedTun as LeftTun,
    InterNodeError as NotPassed, InterNodeTransport as Passage, PppFrameAddressing as PppRoute,
    ProgressReporter as Pulse, ThreadProgressRegistry as Pulses, TlsPacketSink as Entrance,
    TunInterfaceHandle as TunLink, coa_socket as coa,
};
pub mod fast {
    pub use holdfast_io::xdp::*;
    pub use holdfast_io::xdp::{
        ConfiguredAddresses as Expected, FastPathConfig as Place, FastPathError as FastError,
        FastPathStatus as Standing, LinksBeforeReset as Carriers, SharedBpfMaps as Maps,
        XdpAttachment as Hook, XdpPacketCounters as Counted, XdpRestartState as Succession,
    };
}
pub mod handle {
    pub use holdfast_io::handle::PppFrameAddressing as PppRoute;
    pub use holdfast_io::handle::*;
}
pub mod helper {
    pub use holdfast_io::process::auxiliary_process::log_to_stderr as say;
    pub use holdfast_io::process::auxiliary_process::*;
}
pub mod host {
    pub use holdfast_io::process::host::*;
    pub use holdfast_io::process::host::{
        missing_fast_path_capabilities as lacks_for_fast_path, raise_capabilities as take_up_capabilities,
        set_private_umask as keep_files_private,
    };
}
pub mod inbound {
    pub use holdfast_io::inbound::*;
    pub use holdfast_io::inbound::{InboundMessage as Inbound, SETUP_MESSAGE_MAX_AGE as SETUP_LIFE};
}
pub mod ipsec {
    pub use holdfast_io::ipsec::IpsecSnapshot as View;
    pub use holdfast_io::ipsec::*;
}
pub mod local {
    pub use holdfast_io::process::unix_socket::*;
    pub use holdfast_io::process::unix_socket::{SocketSearchResult as Search, is_trusted_user as is_ours};
}
pub mod memory {
    pub use holdfast_io::shared_memory::SharedMapping as Mapping;
    pub use holdfast_io::shared_memory::*;
}
pub mod netlink {
    pub use holdfast_io::netlink::*;
    pub use holdfast_io::netlink::{
        HostFirewall as Filtering, InterfaceAddress as OwnAddress, MatchedRoute as Found,
        NotrackTable as Untracked,
    };
}
pub mod passage {
    pub use holdfast_io::inter_node::*;
    pub use holdfast_io::inter_node::{
        InterNodeError as NotPassed, InterNodeTransport as Passage, SenderThreadId as Lane,
        TlsPacketSink as Entrance,
    };
}
pub mod path {
    pub use holdfast_io::path_mtu_query::PathMtuQuery as PathProbe;
    pub use holdfast_io::path_mtu_query::*;
}
pub mod radius {
    pub use holdfast_runtime::radius_sockets::*;
    pub use holdfast_runtime::radius_sockets::{
        OutcomeCallback as Taker, REQUEST_QUEUE_CAPACITY as QUEUE, RadiusFailure as NoAnswer,
        RadiusHandle as Radius, RadiusOutcome as Answer,
    };
}
pub mod service_manager {
    pub use holdfast_io::process::service_manager::*;
    pub use holdfast_io::process::service_manager::{
        extend_stop_timeout as stop_waits, is_host_shutting_down as host_stops, notify_ready as started,
        notify_status as status, notify_watchdog as alive, watchdog_timeout as watchdog,
    };
}
pub mod tap {
    pub use holdfast_io::packet_capture::*;
    pub use holdfast_io::packet_capture::{CapturedPacket as Tapped, PacketCapture as Tap};
}
pub mod trunk {
    pub use holdfast_io::trunk::SharedTrunkState as Trunks;
    pub use holdfast_io::trunk::*;
}
pub mod tun {
    pub use holdfast_io::tun::*;
    pub use holdfast_io::tun::{
        EnabledOffloads as Offload, InheritedTun as LeftTun, TunInterfaceHandle as TunLink,
    };
}
