//! `holdfast export` and `holdfast forget`: collects or deletes the data of one user.

use std::sync::Arc;

use holdfast_api::support::{SearchTermHash, is_same_user};
use holdfast_api::{ApiError, ErrorCode, Reply, WhyReport};
use holdfast_cluster::records::SessionRow;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_members::call_history_messages;
use holdfast_table::ended_calls::HistoryEvent;
use holdfast_telemetry::names;
use tokio::sync::oneshot;

use super::{blocking, past_call, session_info_builder, unreadable};
use crate::backend::ProcessState;
use crate::queries::search::{FOUND_MAX as COUNTED, FoundSession};

/// Returns all stored data about a user.
pub(crate) async fn export(
    shared: &Arc<NodeHandles>,
    process: &Arc<ProcessState>,
    user: &str,
) -> Result<WhyReport, ApiError> {
    let user = names::bytes(user);
    let (series, series_more) = crate::queries::quality::export(&process.quality, &user).await;
    let (shared, mut history, process) = (shared.clone(), process.history.reader().await, process.clone());
    blocking(move || {
        let name = user.as_slice();
        let found = of_user(&shared, name, COUNTED);
        let past = history.of_user(name).map_err(unreadable)?;
        Ok(WhyReport {
            now_unix_s: clock::unix().as_secs(),
            sessions: found.iter().map(session_info_builder(&shared, &process)).collect(),
            sessions_total: found.len() as u64,
            past: past.iter().map(past_call).collect(),
            events: process.history.timeline().of_user(name),
            series,
            series_more,
            ..WhyReport::default()
        })
    })
    .await
}

/// Deletes a user's stored data on all members.
pub(crate) async fn forget(shared: &Arc<NodeHandles>, user: &str) -> Result<Reply, ApiError> {
    let name = &names::bytes(user)[..];
    if name.is_empty() {
        return Err(ApiError::bad_request("the user name is empty"));
    }
    let (report, forgotten) = oneshot::channel();
    let event = HistoryEvent::Forget(name.to_vec(), Some(report));
    shared.table.published().calls_over.note(&shared.metrics, event);
    let missing = shared.members.as_ref().map_or_else(Vec::new, |members| {
        members.peers().broadcast(&call_history_messages::encode_forget(name));
        let (me, connected) = (shared.config.load().node.id, members.peers().connected());
        let all = members.group().all().into_iter();
        all.filter(|node| *node != me && !connected.contains(node)).collect()
    });
    let calls = forgotten.await.map_err(|_| {
        let text = "the call history is busy recording calls; run the command again";
        ApiError::unavailable(text)
    })?;
    let calls = calls.map_err(|text| ApiError::new(ErrorCode::Internal, text))?;
    Ok(Reply::Forgotten { calls, sessions: of_user(shared, name, COUNTED).len() as u64, missing })
}

/// Returns up to `most` sessions of one user.
pub(super) fn of_user(shared: &NodeHandles, name: &[u8], most: usize) -> Vec<FoundSession> {
    let is_match = |row: &SessionRow| row.user().is_some_and(|user| is_same_user(name, user));
    let term = [SearchTermHash::name(name)];
    shared.directory.select(most, |_, facts| facts.terms.may_contain(&term) && is_match(&facts.row))
}
