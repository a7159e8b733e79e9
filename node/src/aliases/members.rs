//! The paths under `holdfast::members` in earlier releases.

pub use crate::members::{call_history_messages as history, trunk_reports as trunks};
pub use holdfast_runtime::members::{
    ClusterTiming, ClusterTiming as Timing, ClusterView, Failover, FailoverCandidates, Members,
    PeerNotification, PeerNotification as FromPeer, PeerRaftTransport, PeerRaftTransport as PeersTransport,
    SharedPeerState, SharedPeerState as Heard, has_applied, witnesses,
};
pub mod agreement {
    pub use holdfast_runtime::members::config_consistency::{
        ConfigConsistencyChecker, ConfigConsistencyChecker as Agreements, ConfigDigests,
        ConfigDigests as Agreement, MemberMismatch, MemberMismatch as Difference, format_rough_duration,
        format_rough_duration as span,
    };
}
pub mod call_history_messages {
    pub use holdfast_runtime::members::call_history_messages::{
        decode, decode_forget, encode, encode_forget,
    };
}
pub mod config_consistency {
    pub use holdfast_runtime::members::config_consistency::{
        ConfigConsistencyChecker, ConfigDigests, MemberMismatch, format_rough_duration,
    };
}
pub mod config_diff {
    pub use holdfast_runtime::members::config_diff::SettingDigests;
}
pub mod diagnostic_queries {
    pub use holdfast_runtime::members::diagnostic_queries::{
        DiagnosticQueries, DiagnosticQuery, DiagnosticReply, DroppedPacketCount, IpsecState,
        ProbeStreakReport, ReceivedQuery, SessionDiagnostics, UnservedSessionReport,
    };
}
pub mod failback_timing {
    pub use holdfast_runtime::members::failback_timing::{NodeState, RebalanceScope, TunnelGroupReclaimer};
}
pub mod fitness {
    pub use holdfast_runtime::members::fitness::{
        AccountingRoute, FitnessAssessor, FitnessInputs, FitnessReport, MissingCapability, OtherMemberState,
        SharedFitnessAssessor,
    };
}
pub mod frozen {
    pub use holdfast_runtime::members::frozen::{
        ExitReason, FREEZE_REPORT_INTERVAL, ForwardingAbility, FreezeReport, FreezeState,
        FrozenRestartInputs, OtherMemberStatus, RestartRequestState,
    };
}
pub mod handover {
    pub use holdfast_runtime::members::pending_handovers::{
        BusyTunnelGuard, BusyTunnelGuard as UnderWayFlag, BusyTunnelGuard as Word, GroupHandovers,
        GroupHandovers as Departures, HandoverMessage, HandoverMessage as Notice, HandoverRequest,
        HandoverRequest as HandOver,
    };
}
pub mod host_addresses {
    pub use holdfast_runtime::members::host_addresses::{
        HOST_NETWORKS_MAX, MemberHostNetworks, decode, encode,
    };
}
pub mod hosts {
    pub use holdfast_runtime::members::host_addresses::{
        HOST_NETWORKS_MAX, MemberHostNetworks, MemberHostNetworks as Hosts, decode, encode,
    };
}
pub mod inquiries {
    pub use holdfast_runtime::members::diagnostic_queries::{
        DiagnosticQueries, DiagnosticQueries as Inquiries, DiagnosticQuery, DiagnosticQuery as Question,
        DiagnosticReply, DiagnosticReply as Answer, DroppedPacketCount, DroppedPacketCount as Drops,
        IpsecState, ProbeStreakReport, ReceivedQuery, ReceivedQuery as Asked, SessionDiagnostics,
        SessionDiagnostics as Observation, UnservedSessionReport,
    };
}
pub mod joining {
    pub use holdfast_runtime::members::joining::{
        JOIN_REQUEST_LIFETIME, JOIN_REQUEST_LIFETIME as KNOCK_COUNTS, JoinRequest, JoinRequest as Knock,
        JoinRequests, JoinRequests as Knocks, MembershipSnapshot, MembershipSnapshot as View,
        NextMembershipChange, NextMembershipChange as Step,
    };
}
pub mod leader_messages {
    pub use holdfast_runtime::members::leader_messages::{
        LeaderCommandOutcome, LeaderCommandQueues, LeaderMessage, LeaderReply, LeaderRequest, LeaderResult,
        QueuedRequest,
    };
}
pub mod leader_orders {
    pub use holdfast_runtime::members::leader_messages::{
        LeaderCommandOutcome, LeaderCommandOutcome as Outcome, LeaderCommandQueues,
        LeaderCommandQueues as LeaderOrders, LeaderMessage, LeaderMessage as Message, LeaderReply,
        LeaderReply as Answered, LeaderRequest, LeaderRequest as Asked, LeaderResult, LeaderResult as Answer,
        QueuedRequest, QueuedRequest as Waiting,
    };
}
pub mod pending_handovers {
    pub use holdfast_runtime::members::pending_handovers::{
        BusyTunnelGuard, GroupHandovers, HandoverMessage, HandoverRequest,
    };
}
pub mod placement {
    pub use holdfast_runtime::members::placement::{
        GroupsByNewOwner, best_reachability, check_removal, fittest, others_reach_core, pass_leadership,
        plan_moves, serving_voters, unwilling_leaders,
    };
}
pub mod relay_codec {
    pub use holdfast_runtime::members::relay_codec::{
        decode_disconnect, encode_disconnect, from_relay, tunnel_of,
    };
}
pub mod relayed {
    pub use holdfast_runtime::members::relay_codec::{
        decode_disconnect, decode_disconnect as disconnect_from, encode_disconnect,
        encode_disconnect as disconnect_order, from_relay, tunnel_of,
    };
}
pub mod remote_orders {
    pub use holdfast_runtime::members::remote_session_commands::{
        EchoReplyNotice, EchoReplyNotice as StillThere, RemoteCommandOutcome,
        RemoteCommandOutcome as Outcome, RemoteCommandQueue, RemoteCommandQueue as RemoteOrders,
        RemoteSessionCommand, RemoteSessionCommand as RemoteOrder,
    };
}
pub mod remote_session_commands {
    pub use holdfast_runtime::members::remote_session_commands::{
        EchoReplyNotice, RemoteCommandOutcome, RemoteCommandQueue, RemoteSessionCommand,
    };
}
pub mod ride_through_inputs {
    pub use holdfast_runtime::members::ride_through_inputs::of_members;
}
pub mod topics {
    pub use holdfast_runtime::members::topics::{
        Topic, TopicListener, TopicListener as Listener, TopicListeners, TopicListeners as Listeners,
    };
}
pub mod trace_messages {
    pub use holdfast_runtime::members::trace_messages::{
        encode_event, encode_packets, encode_trace, handle_message,
    };
}
pub mod traces {
    pub use holdfast_runtime::members::trace_messages::{
        encode_event, encode_event as encode_line, encode_packets, encode_trace, handle_message,
        handle_message as take,
    };
}
pub mod trunk_reports {
    pub use holdfast_runtime::members::trunk_reports::{TrunkFaults, TrunkReports, encode};
}
