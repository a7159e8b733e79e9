//! Management requests between members, which let any node answer for the whole cluster. Each member reports
//! its problems to the others, and handles the requests that only it can answer.
//!
//! A message consists of one byte for its kind, the request ID, and JSON. A member of an older release
//! ignores it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_api::{ApiBackend, ApiError, ClusterOperation, ErrorCode, RequestOptions, WorstLine};
use holdfast_cluster::NodeId;
use holdfast_io::clock;
use holdfast_members::peers::Frame;
use holdfast_members::pending_replies::PendingReplies;
use holdfast_members::topics::{Topic, TopicHandler};
use holdfast_telemetry::logging::EscapedText;
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::redaction::PersonalData;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::commands::reload;
use crate::queries::{quality, status_warnings, why};
use crate::{NodeBackend, support_facts};

const KIND_PROBLEMS: u8 = 1;
const KIND_REQUEST: u8 = 2;
const KIND_REPLY_CHUNK: u8 = 3;
const KIND_REPLY_END: u8 = 4;

/// How often a member reports its problems.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// The maximum number of problems in one report, so that it fits into a frame.
const REPORTED_MAX: usize = 64;
/// The size of one chunk of a reply, and the maximum number of queued chunks.
const CHUNK_BYTES: usize = 60_000;
const QUEUED_CHUNKS_MAX: usize = 64;
/// The maximum number of concurrent requests from other members. Further ones are dropped and counted in
/// `orders_dropped_total`.
const CONCURRENT_REQUESTS_MAX: usize = 16;
/// How long a member may take to answer a query, and to carry out a command.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(20);
/// Both steps of a reload must fit into the 30 s that a client waits.
const RELOAD_STEP_TIMEOUT: Duration = Duration::from_secs(14);
/// Delays a shutdown, so that the reply is sent before the process exits.
const SHUTDOWN_DELAY: Duration = Duration::from_millis(300);

/// A request to this node or to another member. `operator` is the account name, which the member logs.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberRequest {
    Status { counters: bool },
    WorstLines { lac: String },
    Finalization,
    SupportFacts(PersonalData),
    Reload { operator: String },
    ValidateFile,
    ApplyFile(reload::Fingerprint),
    AwaitsAnnouncement,
    Clock,
    Verify,
    VerifyWith(Vec<std::net::IpAddr>),
    ProbeReplies,
    Intercepts,
    InterceptLog(Option<u32>),
    Shutdown { operator: String, disconnect: bool, in_turn: bool },
}

/// Sends management requests to any member, including this node, and handles those from other members.
#[derive(Debug)]
pub struct MemberRpc {
    pub(crate) backend: Arc<NodeBackend>,
    runtime: Handle,
    answering: Arc<Semaphore>,
    /// This node's requests that are waiting for reply chunks, by request ID.
    open: PendingReplies<ReplyChunk>,
}

/// Boxed, because the handler of a request may send requests itself.
type Replies<T> = std::pin::Pin<Box<dyn Future<Output = BTreeMap<NodeId, Result<T, ApiError>>> + Send>>;

/// One chunk of a reply: whether it is the last one, and its bytes.
type ReplyChunk = (bool, Vec<u8>);

impl MemberRpc {
    /// Starts handling requests from the other members. Must be called inside a tokio runtime.
    pub fn start(backend: Arc<NodeBackend>) -> Arc<Self> {
        let all = Arc::new(Self {
            backend,
            runtime: Handle::current(),
            answering: Arc::new(Semaphore::new(CONCURRENT_REQUESTS_MAX)),
            open: PendingReplies::default(),
        });
        if let Some(members) = &all.backend.shared.members {
            members.topics().listen(Topic::Management, all.clone());
        }
        all
    }

    /// Periodically refreshes the start times of this node's problems, and reports the problems to the other
    /// members. Spawn it as a task.
    pub(crate) async fn keep_reporting(self: Arc<Self>) {
        let NodeBackend { shared, process, .. } = &*self.backend;
        loop {
            let (_, mut own) = status_warnings::node_conditions(shared, process);
            if let Some(members) = &shared.members {
                own.retain(|cond| cond.node != 0);
                own.truncate(REPORTED_MAX);
                members.peers().broadcast(&message(KIND_PROBLEMS, 0, json!(own).to_string().as_bytes()));
            }
            sleep(REPORT_INTERVAL).await;
        }
    }

    /// Sends a request to a member and waits for the reply. `None` selects this node.
    pub async fn ask<T: DeserializeOwned>(
        &self,
        node: Option<NodeId>,
        question: MemberRequest,
    ) -> Result<T, ApiError> {
        self.ask_with(node, question, RequestOptions::default()).await
    }

    /// Like [`Self::ask`], with options.
    pub async fn ask_with<T: DeserializeOwned>(
        &self,
        node: Option<NodeId>,
        question: MemberRequest,
        options: RequestOptions,
    ) -> Result<T, ApiError> {
        let answer = match node.filter(|node| *node != self.backend.shared.config.load().node.id) {
            // Run it on the node's own runtime, so that it completes even if the client disconnects.
            None => self
                .runtime
                .spawn(handle_request(self.backend.clone(), question, options))
                .await
                .map_err(internal)??,
            Some(node) => self.request_remote(node, &question, options).await?,
        };
        serde_json::from_value(answer).map_err(internal)
    }

    /// This node and the members of its cluster.
    pub(crate) fn all_members(&self) -> BTreeSet<NodeId> {
        let shared = &self.backend.shared;
        shared
            .members
            .iter()
            .flat_map(|members| members.group().all())
            .chain([shared.config.load().node.id])
            .collect()
    }

    /// Sends the requests at the same time, and waits for all replies.
    pub(crate) fn ask_each<T: DeserializeOwned + Send + 'static>(
        self: &Arc<Self>,
        requests: impl IntoIterator<Item = (NodeId, MemberRequest)>,
    ) -> Replies<T> {
        let mut replies = JoinSet::new();
        for (node, request) in requests {
            let rpc = self.clone();
            replies.spawn(async move { (node, rpc.ask(Some(node), request).await) });
        }
        Box::pin(async { BTreeMap::from_iter(replies.join_all().await) })
    }

    /// The lines of a LAC with the highest loss, and then the highest latency.
    pub async fn worst_lines(self: &Arc<Self>, lac: &str) -> Result<Vec<WorstLine>, ApiError> {
        let NodeBackend { shared, process, .. } = &*self.backend;
        let question = MemberRequest::WorstLines { lac: self.backend.qualify_gone_lac(lac.to_owned()) };
        let mut others = JoinSet::new();
        for node in shared.members.iter().flat_map(|members| members.peers().connected()) {
            let (all, question) = (self.clone(), question.clone());
            others.spawn(
                async move { all.ask::<Vec<quality::SessionQualityRank>>(Some(node), question).await },
            );
        }
        let mut named: Vec<quality::SessionQualityRank> = self.ask(None, question).await?;
        named.extend(others.join_all().await.into_iter().flatten().flatten());
        Ok(quality::worst(shared, &process.quality, named).await)
    }

    async fn request_remote(
        &self,
        node: NodeId,
        question: &MemberRequest,
        options: RequestOptions,
    ) -> Result<Value, ApiError> {
        let shared = &self.backend.shared;
        let members = shared.members.as_ref().filter(|_| shared.config.load().has_member(node));
        let members = members.ok_or_else(|| ApiError::not_found(format!("node {node} is not a member")))?;
        let number = rand::random();
        let mut pieces = self.open.expect(number, QUEUED_CHUNKS_MAX);
        let request = message(KIND_REQUEST, number, &encode_request(question, options));
        let answer = async {
            members.peers().send(node, Frame::Message(request)).then_some(())?;
            let mut bytes = Vec::new();
            loop {
                let (is_last, piece) = pieces.recv().await?;
                bytes.extend(piece);
                if is_last {
                    return serde_json::from_slice(&bytes).ok();
                }
            }
        };
        let time = match question {
            MemberRequest::Status { .. }
            | MemberRequest::WorstLines { .. }
            | MemberRequest::Finalization
            | MemberRequest::AwaitsAnnouncement
            | MemberRequest::ProbeReplies
            | MemberRequest::Intercepts
            | MemberRequest::InterceptLog(_)
            | MemberRequest::Clock => QUERY_TIMEOUT,
            MemberRequest::ValidateFile | MemberRequest::ApplyFile(_) => RELOAD_STEP_TIMEOUT,
            MemberRequest::Reload { .. }
            | MemberRequest::Shutdown { .. }
            | MemberRequest::Verify
            | MemberRequest::VerifyWith(_) => COMMAND_TIMEOUT,
            MemberRequest::SupportFacts(_) => support_facts::MEMBER_TIMEOUT,
        };
        timeout(time, answer).await.ok().flatten().unwrap_or_else(|| {
            let text =
                format!("node {node} did not answer; it is down, is starting, or runs an older release");
            Err(ApiError::unavailable(text))
        })
    }

    /// Spawns the handler for another member's request. Returns `None` if too many requests are in progress.
    fn spawn_request_handler(&self, from: NodeId, number: u64, question: &[u8]) -> Option<()> {
        let (permit, backend) = (self.answering.clone().try_acquire_owned().ok()?, self.backend.clone());
        let options = decode_options(question).unwrap_or_default();
        let question = serde_json::from_slice(question).map_err(internal);
        self.runtime.spawn(async move {
            if let Ok(MemberRequest::Reload { operator } | MemberRequest::Shutdown { operator, .. }) = &question {
                let operator = EscapedText(operator.as_bytes());
                tracing::info!(%operator, through = from.get(), "an operator sent a command through another member");
            }
            let answer = json!(async { handle_request(backend.clone(), question?, options).await }.await).to_string();
            let mut pieces = answer.as_bytes().chunks(CHUNK_BYTES).peekable();
            while let Some((piece, members)) = pieces.next().zip(backend.shared.members.as_ref()) {
                let kind = if pieces.peek().is_some() { KIND_REPLY_CHUNK } else { KIND_REPLY_END };
                members.peers().send(from, Frame::Message(message(kind, number, piece)));
            }
            drop(permit);
        });
        Some(())
    }
}

impl TopicHandler for MemberRpc {
    fn handle(&self, from: NodeId, message: &[u8]) -> Option<()> {
        let ([kind, number @ ..], body) = message.split_first_chunk::<9>()?;
        let number = u64::from_be_bytes(*number);
        let has_room = match *kind {
            KIND_PROBLEMS => {
                let problems = serde_json::from_slice(body).ok()?;
                self.backend.process.problems.note_report(clock::since_boot(), from, problems);
                true
            }
            KIND_REQUEST => self.spawn_request_handler(from, number, body).is_some(),
            KIND_REPLY_CHUNK | KIND_REPLY_END => {
                self.open.deliver(number, (*kind == KIND_REPLY_END, body.to_vec()))
            }
            _ => return None,
        };
        self.backend.shared.metrics.add(Counter::CommandsDropped, u64::from(!has_room));
        Some(())
    }
}

async fn handle_request(
    backend: Arc<NodeBackend>,
    question: MemberRequest,
    options: RequestOptions,
) -> Result<Value, ApiError> {
    match question {
        MemberRequest::Status { counters } => Ok(json!(backend.status(counters).await?)),
        MemberRequest::WorstLines { lac } => {
            Ok(json!(why::blocking(move || quality::worst_local_lines(&backend.shared, &lac)).await?))
        }
        MemberRequest::SupportFacts(personal) => {
            Ok(json!(support_facts::of_this_node(&backend, personal).await?))
        }
        MemberRequest::Finalization => Ok(json!(backend.process.finalization.report(&backend.shared).await)),
        MemberRequest::Reload { .. } => Ok(json!(backend.reload_on_request().await?)),
        MemberRequest::ValidateFile => Ok(json!(reload::validate(&backend).await?)),
        MemberRequest::ApplyFile(file) => Ok(json!(backend.reload_validated(Some(file)).await?)),
        MemberRequest::AwaitsAnnouncement => Ok(json!(super::first_announcement::is_awaited(&backend))),
        MemberRequest::Clock => Ok(json!(clock::unix())),
        MemberRequest::Verify => Ok(json!(crate::verify::member(&backend, &[]).await?)),
        MemberRequest::VerifyWith(hosts) => Ok(json!(crate::verify::member(&backend, &hosts).await?)),
        MemberRequest::ProbeReplies => Ok(json!(backend.shared.dataplane.pool_probes().answered())),
        MemberRequest::Intercepts => Ok(json!(backend.own_intercepts())),
        MemberRequest::InterceptLog(id) => Ok(json!(backend.own_intercept_log(id).await?)),
        MemberRequest::Shutdown { disconnect, in_turn, .. } => {
            if in_turn && backend.shared.members.is_some() {
                let node = backend.shared.config.load().node.id;
                backend.cluster(ClusterOperation::TakeTurn { node }).await?;
            }
            if !disconnect && !options.force {
                backend.check_shutdown().await?;
            }
            tokio::spawn(async move {
                sleep(SHUTDOWN_DELAY).await;
                // The only error is that the node is stopping already.
                let _ = backend.shutdown(disconnect).await;
            });
            Ok(Value::Null)
        }
    }
}

/// The options are a field of the request that uses them, which an earlier release ignores.
fn encode_request(request: &MemberRequest, options: RequestOptions) -> Vec<u8> {
    let mut request = json!(request);
    if let Some(fields) = request.get_mut("shutdown") {
        fields["options"] = json!(options);
    }
    request.to_string().into_bytes()
}

fn decode_options(request: &[u8]) -> Option<RequestOptions> {
    let request: Value = serde_json::from_slice(request).ok()?;
    RequestOptions::deserialize(&request["shutdown"]["options"]).ok()
}

fn message(kind: u8, number: u64, body: &[u8]) -> Vec<u8> {
    Topic::Management.encode(&[&[kind], &number.to_be_bytes()[..], body].concat())
}

fn internal(error: impl ToString) -> ApiError {
    ApiError::new(ErrorCode::Internal, error.to_string())
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn options_reach_the_member_and_leave_the_request_readable() {
        let request = MemberRequest::Shutdown { operator: "ada".into(), disconnect: false, in_turn: false };
        let forced = encode_request(&request, RequestOptions { force: true });
        assert_eq!(decode_options(&forced), Some(RequestOptions { force: true }));
        assert_matches!(serde_json::from_slice(&forced), Ok(MemberRequest::Shutdown { .. }));
        assert_eq!(decode_options(json!(request).to_string().as_bytes()), None);
    }
}
