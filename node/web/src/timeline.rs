//! What the API and the console share about the timeline: recording operators' actions, and the events of a graph.

use holdfast_api::{
    ApiBackend, ApiError, Condition, EventKind, OperatorAction, Request, TimelineEvent, TimelineQuery,
    TunnelOrSessionId,
};
use holdfast_cluster::NodeId;
use holdfast_telemetry::names;

use crate::audit::AuditRecord;
use crate::console::problems::OF_LACS;
use crate::error::Result;
use crate::{WebState, now_unix_s};

impl WebState {
    /// Runs a command, and records it like the same `request` on the control socket.
    pub(crate) async fn recorded<T>(
        &self,
        audit: &AuditRecord,
        request: Request,
        command: impl Future<Output = std::result::Result<T, ApiError>>,
    ) -> Result<T> {
        self.recorded_on(None, audit, request, command).await
    }

    /// As [`Self::recorded`], for a command that another member may carry out.
    pub(crate) async fn recorded_on<T>(
        &self,
        node: Option<NodeId>,
        audit: &AuditRecord,
        request: Request,
        command: impl Future<Output = std::result::Result<T, ApiError>>,
    ) -> Result<T> {
        let (action, outcome) = (OperatorAction::of(&request, &**self.backend()), command.await);
        if let Some(action) = action {
            let action = action.by(&audit.operator).run_by(node.unwrap_or(NodeId::NONE));
            self.backend().record_action(action, outcome.as_ref().err());
        }
        Ok(outcome?)
    }

    pub(crate) async fn disconnect(&self, audit: &AuditRecord, id: TunnelOrSessionId) -> Result<u64> {
        self.recorded(audit, Request::Disconnect { id, acct_session_id: None }, self.backend().disconnect(id))
            .await
    }

    pub(crate) async fn blackhole(
        &self,
        audit: &AuditRecord,
        address: std::net::IpAddr,
        seconds: u64,
    ) -> Result<holdfast_api::BlackholeInfo> {
        let request = Request::Blackhole { address, seconds };
        let blackhole = self.recorded(audit, request, self.backend().blackhole(address, seconds)).await?;
        audit.accessed(&blackhole);
        Ok(blackhole)
    }

    pub(crate) async fn dismiss(
        &self,
        audit: &AuditRecord,
        subject: String,
        code: Option<String>,
    ) -> Result<Vec<Condition>> {
        let request = Request::Dismiss { subject: subject.clone(), code: code.clone() };
        self.recorded(audit, request, self.backend().dismiss(&subject, code.as_deref())).await
    }

    /// Returns the events of the last `seconds` that may explain the graph of a LAC or of one of its lines. They
    /// are not for customers and resellers. `lac` is a profile, a host name, an address or `HOST@ADDRESS`.
    pub(crate) async fn graph_events(&self, seconds: u64, lac: &str) -> Result<Vec<TimelineEvent>> {
        let query = TimelineQuery {
            since_unix_s: now_unix_s().saturating_sub(seconds),
            limit: Some(TimelineQuery::LIMIT_MAX),
            ..TimelineQuery::default()
        };
        let (mut events, config) = (self.backend().timeline(query).await?.events, self.config());
        let includes = |name: &str, full: &str| {
            name == full
                || full.rsplit_once('@').is_some_and(|(host, address)| {
                    let profile = address.parse().ok().and_then(|it| config.lac(&names::bytes(host), it));
                    host.eq_ignore_ascii_case(name)
                        || address == name
                        || profile.is_some_and(|it| it.name == name)
                })
        };
        events.retain(|it| match () {
            () if it.is(EventKind::MassDisconnect) || OF_LACS.iter().any(|code| code.name() == it.code) => {
                !lac.is_empty() && (includes(lac, &it.subject) || includes(&it.subject, lac))
            }
            // The other actions concern single sessions or LACs, and their effects have their own marks.
            () if it.is(EventKind::OperatorAction) => it.node != 0 || it.code == "rebalance",
            // One customer's switch does not explain the graph of another line.
            () if it.is(EventKind::LineSwitch) => it.subscribers > Some(1),
            () => true,
        });
        Ok(events)
    }
}
