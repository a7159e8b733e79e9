//! Describes an operator's command for the timeline, in the same way for the control socket and for HTTP.

use std::time::{Duration, UNIX_EPOCH};

use holdfast_cluster::NodeId;

use super::{
    ApiBackend, ApiError, ClusterOperation, ErrorCode, EventKind, Request, TimelineEvent, TunnelOrSessionId,
};

/// A command that changes something.
#[derive(Clone, Debug)]
pub struct OperatorAction {
    event: TimelineEvent,
    /// When the command arrived, since 1970.
    pub began: Duration,
}

impl OperatorAction {
    /// The code of a successful disconnect of one session.
    pub const DISCONNECT_SESSION: &str = "disconnect_session";

    /// Returns `None` for a query. Call it before the command runs, while its session still exists.
    pub fn of(request: &Request, backend: &impl ApiBackend) -> Option<Self> {
        Some(match request {
            Request::Disconnect { id: id @ TunnelOrSessionId::Session(..), .. } => {
                Self::new(Self::DISCONNECT_SESSION, "disconnected a session")
                    .about(id)
                    .of_user(&backend.user_of(*id).unwrap_or_default())
            }
            Request::Disconnect { id, .. } => Self::new("disconnect_tunnel", "closed a tunnel").about(id),
            // The event must not keep the name that is being erased.
            Request::Forget { .. } => Self::new("forget", "deleted the data of a user"),
            Request::Reload => Self::new("reload", "asked for a reload"),
            Request::Configuration { operation: super::ConfigOperation::Reload(options) }
                if !options.dry_run =>
            {
                Self::new(
                    "reload",
                    if options.all { "asked all members for a reload" } else { "asked for a reload" },
                )
            }
            Request::Configuration { operation: super::ConfigOperation::ApplyRates } => {
                Self::new("apply_rates", "gave online sessions the rates of their policies")
            }
            Request::Shutdown { disconnect: false } => Self::new("shutdown", "stopped the node"),
            Request::Shutdown { disconnect: true } => {
                Self::new("shutdown", "stopped the node and disconnected its sessions")
            }
            Request::Finalize => Self::new("finalize", "asked to finalize the upgrade"),
            Request::Dismiss { subject, .. } => Self::new("dismiss", "dismissed a problem").about(subject),
            // The audit log has the address, which is personal data.
            Request::Blackhole { seconds: 0, .. } => Self::new("end_blackhole", "ended a blackhole"),
            Request::Blackhole { seconds, .. } => Self::new(
                "blackhole",
                &format!("blackholed an address for {}", super::frontend::human::duration(*seconds)),
            ),
            Request::Revoke { certificate, node } => {
                Self::new("revoke", "revoked a certificate").about(certificate).on(*node)
            }
            Request::Cluster { operation } => return Self::of_cluster(*operation),
            _ => return None,
        })
    }

    pub fn disconnect_user(user: &str) -> Self {
        Self::new("disconnect_user", "disconnected all sessions").of_user(user)
    }

    pub fn disconnect_lac(lac: &str) -> Self {
        Self::new("disconnect_lac", "began to disconnect a LAC").about(lac)
    }

    pub fn disconnect_selection(selection: &super::SessionSelection) -> Self {
        // A network may be that of one subscriber, and only `user` can be erased.
        let selection = super::SessionSelection { prefix: None, ..selection.clone() };
        Self::new("disconnect_selection", "began to disconnect selected sessions").about(selection)
    }

    pub fn by(mut self, operator: &str) -> Self {
        operator.clone_into(&mut self.event.operator);
        self
    }

    /// Names the node that carries out the command, if the command concerns only that node. The first call wins.
    pub fn run_by(self, node: NodeId) -> Self {
        match self.event.code.as_str() {
            "reload" | "shutdown" | "promote" if self.event.node == 0 => self.on(node),
            _ => self,
        }
    }

    /// Returns the event, or `None` if the command was rejected without an effect. `failure` is the command's error.
    pub fn finish(self, failure: Option<&ApiError>) -> Option<TimelineEvent> {
        let event = self.event;
        match failure.map(|error| error.code) {
            None => Some(event),
            // Such a command may have taken effect in part.
            Some(ErrorCode::Configuration | ErrorCode::Unavailable | ErrorCode::Internal) => {
                Some(TimelineEvent {
                    text: format!("ran the command {}, which failed", event.code),
                    code: format!("{}_failed", event.code),
                    ..event
                })
            }
            Some(_) => None,
        }
    }

    fn of_cluster(operation: ClusterOperation) -> Option<Self> {
        let on = |code, verb: &str, node| Self::new(code, &format!("{verb} node {node}")).on(node);
        Some(match operation {
            ClusterOperation::Drain { node } => on("drain", "drained", node),
            ClusterOperation::Undrain { node } => on("undrain", "undrained", node),
            ClusterOperation::BeginMaintenance { node } => {
                on("begin_maintenance", "began the maintenance of", node)
            }
            ClusterOperation::EndMaintenance { node } => {
                on("end_maintenance", "ended the maintenance of", node)
            }
            ClusterOperation::Add { node } => on("add", "added", node),
            ClusterOperation::Remove { node } => on("remove", "removed", node),
            ClusterOperation::Rebalance => Self::new("rebalance", "rebalanced the tunnel groups"),
            ClusterOperation::Promote { force: true } => {
                Self::new("promote", "promoted the node to a one-member cluster")
            }
            ClusterOperation::Show
            | ClusterOperation::TakeTurn { .. }
            | ClusterOperation::Promote { force: false } => return None,
        })
    }

    fn new(code: &str, text: &str) -> Self {
        Self {
            event: EventKind::OperatorAction.event(code, text),
            began: UNIX_EPOCH.elapsed().unwrap_or_default(),
        }
    }

    fn about(mut self, subject: impl ToString) -> Self {
        self.event.subject = subject.to_string();
        self
    }

    fn of_user(mut self, user: &str) -> Self {
        user.clone_into(&mut self.event.user);
        self
    }

    fn on(mut self, node: NodeId) -> Self {
        self.event.node = node.get();
        self
    }
}
