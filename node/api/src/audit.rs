//! The audit log, which records the Unix user who requested a subscriber's data or changed something through
//! the control socket.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use holdfast_telemetry::logging::EscapedText;
use holdfast_telemetry::redaction::PersonalData;
use nix::unistd::{Uid, User};
use tokio::net::UnixStream;

use super::types::Request;
use super::{ApiBackend, ClusterOperation, QualityQueryTarget, Reply, ShowsSubscribers};

const LOG_TARGET: &str = "holdfast::api::audit";

/// The value of `/proc/PID/loginuid` for a process outside any login session.
const UNSET_LOGIN_UID: u32 = u32::MAX;

/// How long a command waits for a directory service to name its operator.
const NAME_TIMEOUT: Duration = Duration::from_secs(1);

/// The user and process at the other end of a control socket connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OperatorIdentity {
    uid: u32,
    process: Option<i32>,
}

impl OperatorIdentity {
    /// Reads the peer credentials of the socket from the kernel.
    pub(super) fn of(stream: &UnixStream) -> Option<Self> {
        let peer = stream.peer_cred().ok()?;
        Some(Self { uid: peer.uid(), process: peer.pid() })
    }

    /// Returns the operator's login name, even after `sudo` or `su`. May block on a directory service.
    fn name(self) -> String {
        let logged_in = self.process.and_then(|pid| {
            let uid = fs::read_to_string(format!("/proc/{pid}/loginuid")).ok()?;
            uid.trim().parse().ok().filter(|uid| *uid != UNSET_LOGIN_UID)
        });
        let uid = logged_in.unwrap_or(self.uid);
        match User::from_uid(Uid::from_raw(uid)) {
            Ok(Some(user)) => user.name,
            _ => format!("uid {uid}"),
        }
    }
}

/// Returns the operator's login name, or the user ID if a directory service is slow.
pub(crate) async fn operator_name(operator: Option<OperatorIdentity>) -> String {
    let Some(operator) = operator else {
        return "unknown".to_owned();
    };
    match tokio::time::timeout(NAME_TIMEOUT, tokio::task::spawn_blocking(move || operator.name())).await {
        Ok(Ok(name)) => name,
        _ => format!("uid {}", operator.uid),
    }
}

/// Collects the subscribers that one request reaches. It logs them when it is dropped, so also if the client
/// disconnects early. The limits of a search and of a trace bound their number.
pub(crate) struct AccessedSubscribers {
    operator: Option<OperatorIdentity>,
    names: BTreeSet<String>,
}

impl AccessedSubscribers {
    /// Returns `None` for the list of all sessions, which would flood the log.
    pub(super) fn of(
        operator: Option<OperatorIdentity>,
        request: &Request,
        backend: &impl ApiBackend,
    ) -> Option<Self> {
        let user = match request {
            Request::Rank { list, .. } => return Self::of(operator, list, backend),
            Request::Sessions { user: None } => return None,
            // Only a network can single a subscriber out. Any other selection is logged like the whole list.
            Request::Select { selection } if selection.prefix.is_none() => return None,
            Request::Disconnect { id, .. } | Request::Series { of: QualityQueryTarget::Session(id), .. } => {
                backend.user_of(*id)
            }
            _ => None,
        };
        let names = BTreeSet::from_iter(user);
        Some(Self { operator, names })
    }

    pub(super) fn add(&mut self, reply: &Reply) {
        self.names.extend(reply.subscriber_names().into_iter().map(str::to_owned));
    }
}

impl Drop for AccessedSubscribers {
    fn drop(&mut self) {
        let (operator, names) = (self.operator, Vec::from_iter(std::mem::take(&mut self.names)));
        if !names.is_empty()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn_blocking(move || {
                let operator = operator.map_or_else(|| "unknown".to_owned(), OperatorIdentity::name);
                for subscribers in names.audit_lines() {
                    tracing::info!(target: LOG_TARGET, operator, subscribers, "an operator accessed subscribers");
                }
            });
        }
    }
}

/// Logs a request that concerns a subscriber or changes something.
pub(crate) fn log_request(operator: Option<OperatorIdentity>, request: &Request) {
    let (what, who) = match request {
        Request::Rank { list, .. } => return log_request(operator, list),
        Request::Why { who, all: false } => {
            ("asked why a subscriber is offline or has problems", who.clone())
        }
        Request::Why { who, all: true } => ("exported the data of a user", who.clone()),
        Request::Holder { address, at_unix_s } | Request::HolderInVrf { address, at_unix_s, .. } => {
            ("asked which subscriber had an address", format!("{address} at {at_unix_s}"))
        }
        Request::Series { of: QualityQueryTarget::Session(id), .. } => {
            ("looked at the graph of a line", id.to_string())
        }
        Request::Series { of: QualityQueryTarget::Line { user, .. }, .. } => {
            ("looked at the graph of a line", user.clone())
        }
        Request::SupportFacts { node, personal_data: PersonalData::Included } => (
            "collected a support bundle with personal data",
            node.map(|node| format!("node {node}")).unwrap_or_default(),
        ),
        Request::Select { selection } => ("searched for sessions", selection.to_string()),
        Request::Find { who } => ("searched for sessions", who.clone()),
        Request::Trace { who, packets, .. } if packets.is_empty() => ("started a trace", who.clone()),
        Request::Trace { who, .. } => ("started a trace with data packets", who.clone()),
        Request::Forget { user } => ("deleted the call history of a user", user.clone()),
        Request::Sessions { user: Some(user) } => ("searched for sessions", user.clone()),
        Request::Disconnect { id, .. } => ("disconnected a session or tunnel", id.to_string()),
        Request::Sessions { user: None } => ("listed all sessions", String::new()),
        Request::Reload => ("reloaded the configuration", String::new()),
        Request::Configuration { operation: super::ConfigOperation::Reload(options) } if !options.dry_run => {
            ("reloaded the configuration", if options.all { "all members" } else { "" }.to_owned())
        }
        Request::Configuration { operation: super::ConfigOperation::ApplyRates } => {
            ("gave online sessions the rates of their policies", String::new())
        }
        Request::Finalize => ("asked to finalize the upgrade", String::new()),
        Request::Dismiss { subject, .. } => ("asked to dismiss a problem", subject.clone()),
        Request::Blackholes => ("listed the blackholes", String::new()),
        Request::Blackhole { address, seconds: 0 } => ("asked to end a blackhole", address.to_string()),
        Request::Blackhole { address, seconds } => {
            ("asked for a blackhole", format!("{address} for {seconds} s"))
        }
        Request::Shutdown { .. } => ("stopped the node", String::new()),
        Request::Revoke { certificate, .. } => ("revoked a certificate", certificate.clone()),
        // `TakeTurn` is not logged, because a node repeats it while it waits for the restart lock.
        Request::Cluster { operation }
            if !matches!(
                operation,
                ClusterOperation::Show
                    | ClusterOperation::TakeTurn { .. }
                    | ClusterOperation::Promote { force: false }
            ) =>
        {
            ("changed the cluster", serde_json::json!(operation).to_string())
        }
        _ => return,
    };
    let reason = match request {
        Request::Trace { packets, .. } if !packets.is_empty() => Some(packets.clone()),
        _ => None,
    };
    tokio::task::spawn_blocking(move || {
        let operator = operator.map_or_else(|| "unknown".to_owned(), OperatorIdentity::name);
        let reason = reason.map(|reason| EscapedText(reason.as_bytes()).to_string());
        tracing::info!(target: LOG_TARGET, operator, reason, who = %EscapedText(who.as_bytes()), "an operator {what}");
    });
}
