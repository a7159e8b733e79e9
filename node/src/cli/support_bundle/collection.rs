//! Asks the daemon for the files of a bundle. Each request has its own connection, so one that hangs delays no other.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use holdfast_api::{
    Client, ClientError, ClusterOperation, ErrorCode, Reply, Request, SupportFacts, SupportFile,
    TimelineQuery,
};
use holdfast_cluster::NodeId;
use holdfast_daemon::support_facts::{Jobs, STATUS_FILE};
use holdfast_telemetry::redaction::PersonalData;
use serde_json::{Value, json};

use super::local_node::LocalNode;
use crate::cli::CliError;

/// Each file by its path in the archive, or the reason why it is missing.
pub(super) type Files = BTreeMap<String, Result<SupportFile, String>>;
type Response = Result<Vec<Reply>, String>;

/// Longer than the daemon waits for a member.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// The rows of one list, and the events. The manifest names each file that has reached this limit.
const ROWS_MAX: usize = 20_000;

const OWN_FACTS: &str = "facts";
const CLUSTER_FILE: &str = "cluster.json";
const TIMELINE_FILE: &str = "timeline.json";
const OTHER_RELEASE: &str = "the daemon runs another release, which does not support this request";

pub(super) fn collect(local: &LocalNode, personal: PersonalData) -> Files {
    let mut responses = ask_all(local, first_requests(personal));
    let mut take = |name| responses.remove(name).expect("each request has a response");
    let (own, status, cluster) = (facts(take(OWN_FACTS)), take(STATUS_FILE), take(CLUSTER_FILE));
    let (mut files, can_ask_members) = (Files::new(), own.is_ok());
    let timeline = take(TIMELINE_FILE).or_else(|reason| {
        let remark = format!("only the events stored on this node were read: {reason}");
        let stored = local.stored_timeline(whole_timeline())?;
        files.insert(format!("{TIMELINE_FILE} (part)"), Err(remark));
        Ok(vec![Reply::Timeline(Box::new(stored))])
    });
    responses.insert(TIMELINE_FILE, timeline);
    let own = own.unwrap_or_else(|reason| without_daemon(local.facts(personal), status, reason));
    let mut members = BTreeSet::from_iter(own.members.iter().copied());
    if let Ok([Reply::Cluster(cluster)]) = cluster.as_deref() {
        members.extend(cluster.nodes.iter().map(|member| member.id));
    }
    if !members.is_empty() {
        responses.insert(CLUSTER_FILE, cluster);
    }
    members.remove(&own.node);
    add_node(&mut files, own.node, Ok(own));
    let members = members.into_iter();
    let unasked = "only the selected node's daemon can ask this member; run the command on the member too";
    let others = match can_ask_members {
        true => ask_all(local, members.map(|id| (id, facts_request(Some(id), personal))).collect()),
        false => members.map(|id| (id, Err(unasked.to_owned()))).collect(),
    };
    for (node, response) in others {
        add_node(&mut files, node, facts(response));
    }
    for (name, response) in responses {
        add_report(&mut files, name, response);
    }
    files
}

fn first_requests(personal: PersonalData) -> Vec<(&'static str, Request)> {
    let mut requests = vec![
        (OWN_FACTS, facts_request(None, personal)),
        // A daemon of an older release has no facts, but a status.
        (STATUS_FILE, Request::Status { counters: true }),
        (CLUSTER_FILE, Request::Cluster { operation: ClusterOperation::Show }),
        (TIMELINE_FILE, Request::Timeline(whole_timeline())),
        ("problems.json", Request::Problems),
        ("lacs.json", Request::Lacs),
        ("tunnels.json", Request::Tunnels),
        ("sites.json", Request::Sites),
        ("pseudowires.json", Request::Pseudowires),
    ];
    if personal == PersonalData::Included {
        requests.push(("sessions.json", Request::Sessions { user: None }));
    }
    requests
}

fn facts_request(node: Option<NodeId>, personal_data: PersonalData) -> Request {
    Request::SupportFacts { node, personal_data }
}

fn whole_timeline() -> TimelineQuery {
    TimelineQuery { limit: Some(ROWS_MAX), samples: true, ..TimelineQuery::default() }
}

fn without_daemon(mut facts: SupportFacts, status: Response, reason: String) -> SupportFacts {
    if let Ok([Reply::Status(status)]) = status.as_deref() {
        facts.node = status.node_id;
    }
    add_report(&mut facts.files, STATUS_FILE, status);
    facts.files.insert("*".to_owned(), Err(reason));
    facts
}

fn ask_all<K: Ord>(local: &LocalNode, requests: Vec<(K, Request)>) -> BTreeMap<K, Response> {
    let mut jobs = Jobs::begin();
    for (key, request) in requests {
        let socket = local.socket.clone();
        jobs.add(key, move || ask(&socket?, request));
    }
    jobs.finish(REQUEST_TIMEOUT)
}

/// Stops after one reply more than [`ROWS_MAX`].
fn ask(socket: &Path, request: Request) -> Response {
    let (mut client, mut replies) = (Client::connect(socket).map_err(describe)?, Vec::new());
    let result = client.request(request, |reply| {
        replies.push(reply);
        (replies.len() <= ROWS_MAX).ok_or(CliError::OutputClosed)
    });
    match result {
        Err(CliError::Client(error)) => Err(describe(error)),
        _ => Ok(replies),
    }
}

fn describe(error: ClientError) -> String {
    match error {
        ClientError::NoDaemon(socket) => format!("no daemon listens on {}", socket.display()),
        // The parser's message can quote the reply.
        ClientError::Protocol { .. } => "the daemon's reply is incomplete, or of another release".to_owned(),
        ClientError::Refused(error) if error.code == ErrorCode::BadRequest => OTHER_RELEASE.to_owned(),
        ClientError::Refused(error) if error.code == ErrorCode::Internal => {
            "internal error; see the log".to_owned()
        }
        error => error.to_string(),
    }
}

fn facts(response: Response) -> Result<SupportFacts, String> {
    match response?.pop() {
        Some(Reply::SupportFacts(facts)) => Ok(*facts),
        _ => Err(OTHER_RELEASE.to_owned()),
    }
}

fn add_node(files: &mut Files, node: NodeId, facts: Result<SupportFacts, String>) {
    let own = facts.map_or_else(|reason| [("*".to_owned(), Err(reason))].into(), |facts| facts.files);
    files.extend(own.into_iter().map(|(name, file)| (format!("node-{node}/{name}"), file)));
}

fn add_report(files: &mut Files, name: &str, response: Response) {
    // In JSON, a reply is an object with one field.
    let content = |reply: &Reply| json!(reply).as_object_mut()?.values_mut().next().map(Value::take);
    let limited = |is_limited: bool| is_limited.then(|| format!("the file is limited to {ROWS_MAX} rows"));
    let report = response.map(|replies| {
        let (report, gaps) = match replies.as_slice() {
            [Reply::Status(status)] => (json!(status), Vec::new()),
            [Reply::Cluster(cluster)] => (json!(cluster), Vec::new()),
            [Reply::Timeline(timeline)] => {
                let warnings = timeline.warnings.iter().cloned();
                (json!(timeline), warnings.chain(limited(timeline.events_more > 0)).collect())
            }
            rows => (
                rows.iter().take(ROWS_MAX).filter_map(content).collect(),
                Vec::from_iter(limited(rows.len() > ROWS_MAX)),
            ),
        };
        if !gaps.is_empty() {
            files.entry(format!("{name} (part)")).or_insert(Err(gaps.join("; ")));
        }
        SupportFile::Report(report)
    });
    files.insert(name.to_owned(), report);
}
