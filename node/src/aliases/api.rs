//! The paths under `holdfast::api` in earlier releases.

pub use crate::api::why as why_report;
pub use holdfast_management::api::{
    AggregateStatus, AggregateUse, ApiBackend, ApiBackend as Backend, ApiError, AttributeCount, BindError,
    BondState, CallOutage, Client, ClientError, ClusterOperation, ClusterOperation as ClusterOrder,
    ClusterStatus, Condition, ConditionCode, CustomerLine, Diagnosis, DropCount, EchoQuirk, ErrorCode,
    EthernetInfo, EventKind, FastPathStatus, FaultParty, Finalized, HolderReport, InjectedFault,
    InjectedFault as Fault, IpsecStatus, LacInfo, LineLimit, LineQuality, LineRole, LineSymptom, LineVerdict,
    Listener, Measurement, NodeStatus, OperatorAction, Page, PastCall, PendingFinalization, PoolStatus,
    PrefixPoolStatus, Problem, QualityQueryTarget, QualityQueryTarget as Subject, QuotaBalance, RadiusStatus,
    ReloadReport, Reply, ReportedSessionKind, ReportedSessionKind as ReportedKind, Request,
    RevokedCertificate, SeriesReport, SessionAggregate, SessionInfo, SessionQuota, ShardStatus,
    ShowsSubscribers, SiteInfo, StateCount, StatusReport, Subscriber, SupportFacts, SupportFile,
    TableFailure, TableStatus, Tenure, TimelineEvent, TimelineQuery, TimelineReport, TimelineSample,
    TraceLine, Trouble, TunStatus, TunnelInfo, TunnelIpsec, TunnelOrSessionId, TunnelOrSessionId as Target,
    Unserved, VERSION, VersionedRequest, VersionedRequest as Envelope, VrfStatus, WhyReport, WorstLine,
    serve,
};
pub mod client {
    pub use holdfast_management::api::client::{Client, ClientError};
}
pub mod cluster {
    pub use holdfast_management::api::cluster::{
        ClusterOperation, ClusterOperation as ClusterOrder, ClusterStatus, NodeStatus, RevokedCertificate,
    };
}
pub mod listener {
    pub use holdfast_management::api::listener::{BindError, Listener, group_id};
}
pub mod server {
    pub use holdfast_management::api::server::{
        ApiBackend, ApiBackend as Backend, ITEMS_PER_PAGE, ITEMS_PER_PAGE as PAGE, MAX_CONNECTIONS,
        MAX_REQUEST, serve,
    };
}
pub mod types {
    pub use holdfast_management::api::types::{
        ApiError, ErrorCode, FastPathStatus, InjectedFault, InjectedFault as Fault, IpsecStatus, LineLimit,
        Page, PoolStatus, PrefixPoolStatus, PseudowireInfo, RadiusStatus, ReloadReport, Reply,
        ReportedSessionKind, ReportedSessionKind as ReportedKind, Request, SessionInfo, ShardStatus,
        StateCount, StatusReport, TableStatus, TunStatus, TunnelInfo, TunnelIpsec, TunnelOrSessionId,
        TunnelOrSessionId as Target, VERSION, VersionedRequest, VersionedRequest as Envelope,
    };
}
pub mod why {
    pub use holdfast_management::api::why_report::{
        Diagnosis, DropCount, PastCall, Problem, Subscriber, TraceLine, Unserved, WhyReport,
    };
}
