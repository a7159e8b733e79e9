//! The paths under `holdfast::members` in earlier releases.

pub use holdfast_runtime::members::*;
pub use holdfast_runtime::members::{
    ClusterTiming as Timing, PeerNotification as FromPeer, PeerRaftTransport as PeersTransport,
    SharedPeerState as Heard, call_history_messages as history, trunk_reports as trunks,
};
pub mod agreement {
    pub use holdfast_runtime::members::config_consistency::*;
    pub use holdfast_runtime::members::config_consistency::{
        ConfigConsistencyChecker as Agreements, ConfigDigests as Agreement, MemberMismatch as Difference,
        format_rough_duration as span,
    };
}
pub mod handover {
    pub use holdfast_runtime::members::pending_handovers::*;
    pub use holdfast_runtime::members::pending_handovers::{
        BusyTunnelGuard as UnderWayFlag, BusyTunnelGuard as Word, GroupHandovers as Departures,
        HandoverMessage as Notice, HandoverRequest as HandOver,
    };
}
pub mod hosts {
    pub use holdfast_runtime::members::host_addresses::MemberHostNetworks as Hosts;
    pub use holdfast_runtime::members::host_addresses::*;
}
pub mod inquiries {
    pub use holdfast_runtime::members::diagnostic_queries::*;
    pub use holdfast_runtime::members::diagnostic_queries::{
        DiagnosticQueries as Inquiries, DiagnosticQuery as Question, DiagnosticReply as Answer,
        DroppedPacketCount as Drops, ReceivedQuery as Asked, SessionDiagnostics as Observation,
    };
}
pub mod joining {
    pub use holdfast_runtime::members::joining::*;
    pub use holdfast_runtime::members::joining::{
        JOIN_REQUEST_LIFETIME as KNOCK_COUNTS, JoinRequest as Knock, JoinRequests as Knocks,
        MembershipSnapshot as View, NextMembershipChange as Step,
    };
}
pub mod leader_orders {
    pub use holdfast_runtime::members::leader_messages::*;
    pub use holdfast_runtime::members::leader_messages::{
        LeaderCommandOutcome as Outcome, LeaderCommandQueues as LeaderOrders, LeaderMessage as Message,
        LeaderReply as Answered, LeaderRequest as Asked, LeaderResult as Answer, QueuedRequest as Waiting,
    };
}
pub mod relayed {
    pub use holdfast_runtime::members::relay_codec::*;
    pub use holdfast_runtime::members::relay_codec::{
        decode_disconnect as disconnect_from, encode_disconnect as disconnect_order,
    };
}
pub mod remote_orders {
    pub use holdfast_runtime::members::remote_session_commands::*;
    pub use holdfast_runtime::members::remote_session_commands::{
        EchoReplyNotice as StillThere, RemoteCommandOutcome as Outcome, RemoteCommandQueue as RemoteOrders,
        RemoteSessionCommand as RemoteOrder,
    };
}
pub mod topics {
    pub use holdfast_runtime::members::topics::*;
    pub use holdfast_runtime::members::topics::{TopicListener as Listener, TopicListeners as Listeners};
}
pub mod traces {
    pub use holdfast_runtime::members::trace_messages::*;
    pub use holdfast_runtime::members::trace_messages::{
        encode_event as encode_line, handle_message as take,
    };
}
