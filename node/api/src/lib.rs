//! What a node tells its operators, and what they can ask of it: the requests, the reports and their text.
//!
//! The control socket is a Unix socket whose file permissions are the access control.
//! Both directions carry one JSON object per line. The server turns each request into a call to a
//! [`ApiBackend`], and the `holdfast` subcommands use the client.

mod address_history;
mod aggregate;
mod attacks;
mod audit;
mod audited_subscribers;
pub mod client;
pub mod cluster;
mod configuration;
mod customer_line;
mod finalization;
pub mod frontend;
mod intercepts;
mod ipv6_diagnosis;
mod line_quality;
pub mod listener;
mod operator_actions;
mod problem_codes;
mod pseudowire;
mod quota;
mod radius_attributes;
mod request_options;
pub mod server;
mod service;
mod service_sources;
mod session_order;
mod session_reports;
mod session_selection;
mod site;
mod status_report;
pub mod support;
mod support_facts;
mod table_failure;
#[cfg(test)]
mod tests;
mod timeline;
pub mod types;
mod unverified;
mod vrf;
mod why_report;

pub use address_history::{HolderReport, Tenure};
pub use aggregate::{AggregateStatus, AggregateUse, SessionAggregate};
pub use attacks::{BlackholeInfo, Flood};
pub use audited_subscribers::ShowsSubscribers;
pub use client::{Client, ClientError};
pub use cluster::{ClusterOperation, ClusterStatus, NodeStatus, RevokedCertificate};
pub use configuration::{
    AppliedRates, ClusterReloadReport, ConfigOperation, MemberReload, ReloadOptions, ReloadResult,
    VerifiedItem, VerifyResult,
};
pub use customer_line::{BondState, CustomerLine, LineRole};
pub use finalization::{Finalized, PendingFinalization};
pub use intercepts::{InterceptEvent, InterceptLogEntry, InterceptOperation, InterceptOrder, NewIntercept};
pub use ipv6_diagnosis::{Ipv6Diagnosis, WithheldValue};
pub use line_quality::{
    EchoQuirk, FaultParty, LacInfo, LineQuality, LineSymptom, LineVerdict, Measurement, QualityQueryTarget,
    SeriesReport, Trouble, WorstLine,
};
pub use listener::{BindError, Listener};
pub use operator_actions::OperatorAction;
pub use problem_codes::{Condition, ConditionCode};
pub use pseudowire::EthernetInfo;
pub use quota::{QuotaBalance, SessionQuota};
pub use radius_attributes::AttributeCount;
pub use request_options::RequestOptions;
pub use server::{Answer, ApiBackend, serve};
pub use service::Service;
pub use service_sources::{SessionSources, SettingOrigin, SettingSource};
pub use session_order::Order;
pub use session_selection::SessionSelection;
pub use site::SiteInfo;
pub use support_facts::{SupportFacts, SupportFile};
pub use table_failure::TableFailure;
pub use timeline::{CallOutage, EventKind, TimelineEvent, TimelineQuery, TimelineReport, TimelineSample};
pub use types::{
    ApiError, ErrorCode, FastPathStatus, InjectedFault, IpsecStatus, LineLimit, Page, PoolStatus,
    PrefixPoolStatus, RadiusStatus, ReloadReport, Reply, ReportedSessionKind, Request, SessionInfo,
    ShardStatus, StateCount, StatusReport, TableStatus, TunStatus, TunnelInfo, TunnelIpsec,
    TunnelOrSessionId, VERSION,
};
pub use unverified::UnverifiedLogin;
pub use vrf::VrfStatus;
pub use why_report::{Diagnosis, DropCount, PastCall, Problem, Subscriber, TraceLine, Unserved, WhyReport};
