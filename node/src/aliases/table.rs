//! The paths under `holdfast::table` in earlier releases.

pub use holdfast_runtime::table::forwarding::ipsec_transport_node as ipsec_holder;
pub use holdfast_runtime::table::indexes::{aggregate_membership as aggregates, search_fields as identity};
pub use holdfast_runtime::table::*;
pub use holdfast_runtime::table::{
    ProposalReplyTarget as ReplyTo, RuntimeHandles as Common, online_log as online,
};
pub mod accounting_notes {
    pub use holdfast_runtime::table::accounting_notifications::AccountingSchedule as AccountingNotes;
    pub use holdfast_runtime::table::accounting_notifications::*;
}
pub mod census {
    pub use holdfast_runtime::table::indexes::session_counts::SessionCounts as Census;
    pub use holdfast_runtime::table::indexes::session_counts::*;
}
pub mod circuits {
    pub use holdfast_runtime::table::indexes::pseudowires::*;
    pub use holdfast_runtime::table::indexes::pseudowires::{
        ClusterTrunkFaults as TrunkView, PseudowireIndex as CircuitIndex, PseudowireState as CircuitStatus,
    };
}
pub mod detector {
    pub use holdfast_runtime::table::thread::failure_detector::*;
    pub use holdfast_runtime::table::thread::failure_detector::{
        FailureDetector as Membership, FailureDetectorOutput as Judged, LocalStatus as Own,
        stored_membership as past,
    };
}
pub mod directory {
    pub use holdfast_runtime::table::indexes::directory::*;
    pub use holdfast_runtime::table::indexes::directory::{
        PrefetchedSession as Visited, SessionIndexEntry as SessionFacts, TunnelIndexEntry as TunnelFacts,
        TunnelReservation as Place, TunnelSessionIndex as Directory,
    };
}
pub mod ended {
    pub use holdfast_runtime::table::line_quality_queue::*;
    pub use holdfast_runtime::table::line_quality_queue::{
        EndedSessionBatch as Ended, EndedSessionQueue as EndedSessions,
    };
}
pub mod engine {
    pub use holdfast_runtime::table::engine::EngineStepResult as Step;
    pub use holdfast_runtime::table::engine::*;
}
pub mod filter_sets {
    pub use holdfast_runtime::table::forwarding::filter_sets::*;
    pub use holdfast_runtime::table::forwarding::filter_sets::{
        FilterCombination as Combination, FilterCombinations as Combinations,
    };
}
pub mod forwarding {
    pub use holdfast_runtime::table::forwarding::*;
    pub use holdfast_runtime::table::forwarding::{AddressPools as Stocks, ForwardingUpdater as Forwarding};
}
pub mod handle {
    pub use holdfast_runtime::table::handle::*;
    pub use holdfast_runtime::table::handle::{
        ProposalReplyTarget as ReplyTo, ReplicaOperation as Steer, TableQuery as Query,
        TableReceiver as TableEnd, TableRequest as Request,
    };
}
pub mod incoming {
    pub use holdfast_runtime::table::thread::incoming::PeerDispatcher as Incoming;
    pub use holdfast_runtime::table::thread::incoming::*;
}
pub mod lines {
    pub use holdfast_runtime::table::site_status::*;
    pub use holdfast_runtime::table::site_status::{
        LastDisconnect as LastEnd, SiteStatus as Line, SiteStatuses as Lines,
    };
}
pub mod over {
    pub use holdfast_runtime::table::ended_calls::*;
    pub use holdfast_runtime::table::ended_calls::{
        EndedCall as Over, HistoryEvent as Event, HistoryQueue as CallsOver,
        RefusedTunnelOrCall as TurnedAway,
    };
}
pub mod packet_path {
    pub use holdfast_runtime::table::forwarding::packet_path::*;
    pub use holdfast_runtime::table::forwarding::packet_path::{
        DataplaneControl as PacketPath, ThreadedDataplane as PacketThreads,
    };
}
pub mod passage {
    pub use holdfast_runtime::table::forwarding::inter_node::TransportToGroupOwner as ToOwner;
    pub use holdfast_runtime::table::forwarding::inter_node::*;
}
pub mod passes {
    pub use holdfast_runtime::table::switching_loops::SwitchingLoopDetector as Passes;
    pub use holdfast_runtime::table::switching_loops::*;
}
pub mod path_mtu {
    pub use holdfast_runtime::table::forwarding::path_mtu_lookup::*;
    pub use holdfast_runtime::table::forwarding::path_mtu_lookup::{PathKey as Way, PathMtuLookup as Paths};
}
pub mod published {
    pub use holdfast_runtime::table::published::PublishedTableState as Published;
    pub use holdfast_runtime::table::published::*;
}
pub mod reach {
    pub use holdfast_runtime::table::forwarding::route_sync::*;
    pub use holdfast_runtime::table::forwarding::route_sync::{RouteSync as Reach, framed_routes as framed};
}
pub mod signs {
    pub use holdfast_runtime::table::stale_session_echo_results::PendingEchoChecks as SignsOfLife;
    pub use holdfast_runtime::table::stale_session_echo_results::*;
}
pub mod trunk_moves {
    pub use holdfast_runtime::table::thread::trunk_moves::groups_to_move as due;
    pub use holdfast_runtime::table::thread::trunk_moves::*;
}
