//! Collects a node's part of a support bundle. Nothing here needs a quorum, and each file can fail alone.

mod deadline;

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use holdfast_api::{ApiError, ErrorCode, SupportFacts, SupportFile};
use holdfast_cluster::NodeId;
use holdfast_config::{LenientConfig, ReloadDiff};
use holdfast_io::{clock, host_facts};
use holdfast_monitoring::http::MonitoringSource;
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::redaction::PersonalData;
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use crate::cluster::member_rpc::MemberRequest;
use crate::queries::why;
use crate::{NodeBackend, NodeHealth};
pub use deadline::Jobs;

/// The source commit of this program, which only its `main` knows.
pub static COMMIT: OnceLock<String> = OnceLock::new();

pub const STATUS_FILE: &str = "status.json";
pub const CONFIG_FILE: &str = "config.toml";

/// How long a node waits for its files, and for those of another member.
pub const FILE_TIMEOUT: Duration = Duration::from_secs(8);
pub(crate) const MEMBER_TIMEOUT: Duration = Duration::from_secs(10);
/// The size of one node's files, which must fit into a member's reply.
const FACTS_BYTES_MAX: usize = 3 << 20;
/// The collections that may run at a time. One with a hung file keeps its place, which bounds the hung threads.
const COLLECTIONS_MAX: usize = 4;
static COLLECTIONS: Semaphore = Semaphore::const_new(COLLECTIONS_MAX);

/// The name of a file, and the function that produces it.
pub(crate) type FileJob = (&'static str, Box<dyn FnOnce() -> Result<SupportFile, String> + Send>);

pub fn program_version() -> String {
    let commit = COMMIT.get().map_or("unknown", String::as_str);
    format!("holdfast {} (commit {commit}) on {}", env!("CARGO_PKG_VERSION"), std::env::consts::ARCH)
}

/// The files that need no daemon.
pub fn host_files(bird: Option<PathBuf>, personal: PersonalData) -> Vec<FileJob> {
    let mut files = vec![
        text_file("kernel.txt", || Ok(host_facts::kernel())),
        text_file("interfaces.txt", move || host_facts::interfaces(personal)),
        text_file("routes.txt", move || host_facts::routes(personal)),
    ];
    files.extend(bird.map(|socket| text_file("bird.txt", move || host_facts::bird(&socket, personal))));
    files
}

/// Asks another member. A member of an older release may still report its status.
pub(crate) async fn of_member(
    backend: &NodeBackend,
    node: NodeId,
    personal: PersonalData,
) -> Result<SupportFacts, ApiError> {
    let members = backend.member_rpc()?;
    let error = match members.ask(Some(node), MemberRequest::SupportFacts(personal)).await {
        Ok(facts) => return Ok(facts),
        Err(error) if error.code == ErrorCode::Internal => format!("node {node} runs another release"),
        Err(error) => error.message,
    };
    let status: Value = members.ask(Some(node), MemberRequest::Status { counters: true }).await?;
    let files = [
        (STATUS_FILE.to_owned(), Ok(SupportFile::Report(status))),
        ("*".to_owned(), Err(format!("only the status is available: {error}"))),
    ];
    Ok(SupportFacts { node, files: files.into(), ..SupportFacts::default() })
}

pub(crate) async fn of_this_node(
    backend: &NodeBackend,
    personal: PersonalData,
) -> Result<SupportFacts, ApiError> {
    let count_limit = || backend.shared.metrics.count(Counter::SupportBundlesLimited);
    let permit = Arc::new(COLLECTIONS.try_acquire().map_err(|_| {
        count_limit();
        ApiError::unavailable("the node is still collecting earlier support bundles; try again")
    })?);
    let config = backend.shared.config.load_full();
    let bird = config.anycast.as_ref().and_then(|anycast| Some(anycast.speaker()?.to_owned()));
    let mut jobs = Jobs::begin();
    for (name, job) in daemon_files(backend, personal).into_iter().chain(host_files(bird, personal)) {
        let permit = permit.clone();
        jobs.add(name, move || {
            let _permit = permit;
            job()
        });
    }
    let (node, members) = (config.node.id, config.members.iter().map(|member| member.id).collect());
    let (facts, is_limited) = why::blocking(move || {
        let mut facts = SupportFacts { node, members, files: jobs.finish(FILE_TIMEOUT) };
        let is_limited = drop_largest_files(&mut facts, FACTS_BYTES_MAX);
        Ok((facts, is_limited))
    })
    .await?;
    is_limited.then(count_limit);
    Ok(facts)
}

fn daemon_files(backend: &NodeBackend, personal: PersonalData) -> Vec<FileJob> {
    let (runtime, node) = (Handle::current(), backend.clone());
    let status = move || {
        let status = runtime.block_on(node.status(true)).map_err(|error| error.message)?;
        Ok(SupportFile::Report(json!(status)))
    };
    let (runtime, health) =
        (Handle::current(), NodeHealth::new(backend.shared.clone(), backend.process.clone()));
    let metrics = move || Ok(SupportFile::Metrics(runtime.block_on(health.metrics())));
    let (node, now_s) = (backend.clone(), clock::unix().as_secs());
    vec![
        (STATUS_FILE, Box::new(status)),
        ("metrics.txt", Box::new(metrics)),
        (CONFIG_FILE, Box::new(move || configuration(&node, personal).map(SupportFile::Redacted))),
        text_file("version.txt", move || Ok(format!("{}\nclock: {now_s} s since 1970\n", program_version()))),
        text_file("process.txt", || Ok(host_facts::own_process())),
    ]
}

/// Redacts the configuration file, and says whether the daemon runs with it.
fn configuration(backend: &NodeBackend, personal: PersonalData) -> Result<String, String> {
    let Some(file) = &backend.source.file else {
        return Ok(LenientConfig::dev().redacted(personal));
    };
    let text = LenientConfig::load(file)?.redacted(personal);
    let running = backend.shared.config.load_full();
    let state = match (backend.source.read)().map(|new| ReloadDiff::between(&running, &new).sections()) {
        Ok(sections) if sections.is_empty() => "these settings".to_owned(),
        Ok(sections) => format!("other settings in: {}", Vec::from_iter(sections).join(", ")),
        Err(_) => "earlier settings, because this file or a file that it names has errors".to_owned(),
    };
    Ok(format!("# The daemon runs with {state}.\n{text}"))
}

fn text_file(name: &'static str, read: impl FnOnce() -> io::Result<String> + Send + 'static) -> FileJob {
    let describe = |error: io::Error| match error.kind() {
        io::ErrorKind::WouldBlock => "the query has timed out".to_owned(),
        _ => error.to_string(),
    };
    (name, Box::new(move || read().map(SupportFile::Redacted).map_err(describe)))
}

/// Returns whether a file had to be dropped.
fn drop_largest_files(facts: &mut SupportFacts, bytes_max: usize) -> bool {
    let mut files =
        Vec::from_iter(facts.files.values_mut().map(|file| (json!(file).to_string().len(), file)));
    files.sort_by_key(|(bytes, _)| *bytes);
    let mut total = 0;
    for (bytes, file) in files {
        total += bytes;
        if total > bytes_max {
            *file =
                Err(format!("its {bytes} bytes do not fit into the {bytes_max} bytes of one node's files"));
        }
    }
    total > bytes_max
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_file_does_not_displace_the_others() {
        let files = [("a", 900), ("b", 100), ("c", 100)];
        let files =
            files.map(|(name, bytes)| (name.to_owned(), Ok(SupportFile::Redacted("x".repeat(bytes)))));
        let mut facts = SupportFacts { files: files.into(), ..SupportFacts::default() };
        assert!(drop_largest_files(&mut facts, 1_000));
        assert_eq!(Vec::from_iter(facts.files.values().map(Result::is_ok)), [false, true, true]);
    }
}
