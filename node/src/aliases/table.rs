//! The paths under `holdfast::table` in earlier releases.

pub use crate::table::online as online_log;
pub use holdfast_runtime::table::{
    ProposalReplyTarget, ProposalReplyTarget as ReplyTo, RuntimeHandles, RuntimeHandles as Common,
    TableHandle,
};
pub mod accounting_notes {
    pub use holdfast_runtime::table::accounting_notifications::{
        AccountingSchedule, AccountingSchedule as AccountingNotes,
    };
}
pub mod accounting_notifications {
    pub use holdfast_runtime::table::accounting_notifications::AccountingSchedule;
}
pub mod aggregates {
    pub use holdfast_runtime::table::indexes::aggregate_membership::{AggregateState, is_policed};
}
pub mod census {
    pub use holdfast_runtime::table::indexes::session_counts::{
        SessionCounts, SessionCounts as Census, state,
    };
}
pub mod circuits {
    pub use holdfast_runtime::table::indexes::pseudowires::{
        ClusterTrunkFaults, ClusterTrunkFaults as TrunkView, PseudowireIndex,
        PseudowireIndex as CircuitIndex, PseudowireState, PseudowireState as CircuitStatus, TrunkFaults,
    };
}
pub mod detector {
    pub use holdfast_runtime::table::thread::failure_detector::{
        FailureDetector, FailureDetector as Membership, FailureDetectorOutput,
        FailureDetectorOutput as Judged, LocalStatus, LocalStatus as Own, stored_membership,
        stored_membership as past,
    };
    pub mod rules {
        pub use holdfast_runtime::table::thread::failure_detector::rules::{
            WitnessAsLeaderTicks, adapt_timers, assign_command, to_liveness_members, update_view,
        };
    }
}
pub mod directory {
    pub use holdfast_runtime::table::indexes::directory::{
        PrefetchedSession, PrefetchedSession as Visited, SessionIndexEntry,
        SessionIndexEntry as SessionFacts, TunnelIndexEntry, TunnelIndexEntry as TunnelFacts,
        TunnelReservation, TunnelReservation as Place, TunnelSessionIndex, TunnelSessionIndex as Directory,
    };
}
pub mod ended {
    pub use holdfast_runtime::table::line_quality_queue::{
        EndedSessionBatch, EndedSessionBatch as Ended, EndedSessionQueue, EndedSessionQueue as EndedSessions,
    };
}
pub mod ended_calls {
    pub use holdfast_runtime::table::ended_calls::{
        EndedCall, HistoryEvent, HistoryQueue, RefusedTunnelOrCall, WAITING_MAX,
    };
}
pub mod engine {
    pub use holdfast_runtime::table::engine::{EngineStepResult, EngineStepResult as Step, TableEngine};
}
pub mod filter_sets {
    pub use holdfast_runtime::table::forwarding::filter_sets::{
        COMBINATIONS_MAX, FilterCombination, FilterCombination as Combination, FilterCombinations,
        FilterCombinations as Combinations,
    };
}
pub mod forwarding {
    pub use crate::table::ipsec_holder as ipsec_transport_node;
    pub use holdfast_runtime::table::forwarding::{
        AddressPools, AddressPools as Stocks, ForwardingUpdater, ForwardingUpdater as Forwarding, address,
        limits,
    };
    pub mod filter_sets {
        pub use holdfast_runtime::table::forwarding::filter_sets::{
            COMBINATIONS_MAX, FilterCombination, FilterCombinations,
        };
    }
    pub mod inter_node {
        pub use holdfast_runtime::table::forwarding::inter_node::TransportToGroupOwner;
    }
    pub mod packet_path {
        pub use holdfast_runtime::table::forwarding::packet_path::{DataplaneControl, ThreadedDataplane};
    }
    pub mod path_mtu_lookup {
        pub use holdfast_runtime::table::forwarding::path_mtu_lookup::{PathKey, PathMtuLookup};
    }
    pub mod route_sync {
        pub use holdfast_runtime::table::forwarding::route_sync::{
            PoolNetworks, RouteSync, framed_routes, net,
        };
    }
}
pub mod handle {
    pub use holdfast_runtime::table::handle::{
        ProposalReplyTarget, ProposalReplyTarget as ReplyTo, REQUESTS_MAX, ReplicaOperation,
        ReplicaOperation as Steer, TAKE_TIMEOUT, TableHandle, TableQuery, TableQuery as Query, TableReceiver,
        TableReceiver as TableEnd, TableRequest, TableRequest as Request, channel, is_taken, take_command,
    };
}
pub mod identity {
    pub use holdfast_runtime::table::indexes::search_fields::of_session;
}
pub mod incoming {
    pub use holdfast_runtime::table::thread::incoming::{PeerDispatcher, PeerDispatcher as Incoming};
}
pub mod indexes {
    pub use crate::table::{aggregates as aggregate_membership, identity as search_fields};
    pub mod customer_lines {
        pub use holdfast_runtime::table::indexes::customer_lines::{CustomerLines, Line, Network, Rank};
    }
    pub mod directory {
        pub use holdfast_runtime::table::indexes::directory::{
            PrefetchedSession, SessionIndexEntry, TunnelIndexEntry, TunnelReservation, TunnelSessionIndex,
        };
    }
    pub mod pseudowires {
        pub use holdfast_runtime::table::indexes::pseudowires::{
            ClusterTrunkFaults, PseudowireIndex, PseudowireState, TrunkFaults,
        };
    }
    pub mod quotas {
        pub use holdfast_runtime::table::indexes::quotas::QuotaIndex;
    }
    pub mod session_counts {
        pub use holdfast_runtime::table::indexes::session_counts::{SessionCounts, state};
    }
    pub mod shared_network_detection {
        pub use holdfast_runtime::table::indexes::shared_network_detection::{NetmaskIndex, key};
    }
    pub mod undecodable {
        pub use holdfast_runtime::table::indexes::undecodable::{RowId, UndecodableRows};
    }
    pub mod vrfs {
        pub use holdfast_runtime::table::indexes::vrfs::VrfIndex;
    }
}
pub mod ipsec_holder {
    pub use holdfast_runtime::table::forwarding::ipsec_transport_node::{HOLDER_GROUP, tiers};
}
pub mod line_quality_queue {
    pub use holdfast_runtime::table::line_quality_queue::{EndedSessionBatch, EndedSessionQueue};
}
pub mod lines {
    pub use holdfast_runtime::table::site_status::{
        LastDisconnect, LastDisconnect as LastEnd, SiteStatus, SiteStatus as Line, SiteStatuses,
        SiteStatuses as Lines,
    };
}
pub mod online {
    pub use holdfast_runtime::table::online_log::log_online;
}
pub mod over {
    pub use holdfast_runtime::table::ended_calls::{
        EndedCall, EndedCall as Over, HistoryEvent, HistoryEvent as Event, HistoryQueue,
        HistoryQueue as CallsOver, RefusedTunnelOrCall, RefusedTunnelOrCall as TurnedAway, WAITING_MAX,
    };
}
pub mod packet_path {
    pub use holdfast_runtime::table::forwarding::packet_path::{
        DataplaneControl, DataplaneControl as PacketPath, ThreadedDataplane,
        ThreadedDataplane as PacketThreads,
    };
}
pub mod passage {
    pub use holdfast_runtime::table::forwarding::inter_node::{
        TransportToGroupOwner, TransportToGroupOwner as ToOwner,
    };
}
pub mod passes {
    pub use holdfast_runtime::table::switching_loops::{
        SwitchingLoopDetector, SwitchingLoopDetector as Passes,
    };
}
pub mod path_mtu {
    pub use holdfast_runtime::table::forwarding::path_mtu_lookup::{
        PathKey, PathKey as Way, PathMtuLookup, PathMtuLookup as Paths,
    };
}
pub mod published {
    pub use holdfast_runtime::table::published::{PublishedTableState, PublishedTableState as Published};
}
pub mod reach {
    pub use holdfast_runtime::table::forwarding::route_sync::{
        PoolNetworks, RouteSync, RouteSync as Reach, framed_routes, framed_routes as framed, net,
    };
}
pub mod ride_through {
    pub use holdfast_runtime::table::ride_through::SharedRideThroughState;
}
pub mod signs {
    pub use holdfast_runtime::table::stale_session_echo_results::{
        PendingEchoChecks, PendingEchoChecks as SignsOfLife,
    };
}
pub mod site_status {
    pub use holdfast_runtime::table::site_status::{LastDisconnect, SiteStatus, SiteStatuses};
}
pub mod stale_session_echo_results {
    pub use holdfast_runtime::table::stale_session_echo_results::PendingEchoChecks;
}
pub mod stop_backdating {
    pub use holdfast_runtime::table::stop_backdating::{AccountingStopTimes, encode};
}
pub mod switching_loops {
    pub use holdfast_runtime::table::switching_loops::SwitchingLoopDetector;
}
pub mod thread {
    pub use holdfast_runtime::table::thread::{HANG_TIMEOUT, TableThread};
    pub mod failure_detector {
        pub use crate::table::detector::rules;
        pub use holdfast_runtime::table::thread::failure_detector::{
            FailureDetector, FailureDetectorOutput, LocalStatus, stored_membership,
        };
    }
    pub mod incoming {
        pub use holdfast_runtime::table::thread::incoming::PeerDispatcher;
    }
    pub mod trunk_moves {
        pub use holdfast_runtime::table::thread::trunk_moves::groups_to_move;
    }
}
pub mod trunk_moves {
    pub use holdfast_runtime::table::thread::trunk_moves::{groups_to_move, groups_to_move as due};
}
