//! Holds a rolling restart until the routers have the routes of the member that has just started. Before that, the
//! member votes but carries no traffic.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::watchers::readiness::NotAnnouncedReason;
use holdfast_api::{ApiError, ErrorCode};
use holdfast_io::anycast::AnnouncementLevel;

use super::member_rpc::{MemberRequest, MemberRpc};
use crate::NodeBackend;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Whether this process has yet to be announced. Later faults are left to the rules of the restart lock.
pub(crate) fn is_awaited(backend: &NodeBackend) -> bool {
    let config = backend.shared.config.load();
    let is_done = config.anycast.is_none() || config.is_witness() || is_announced(backend);
    !(backend.process.was_announced.fetch_or(is_done, Relaxed) || is_done)
}

/// Notices the announcement even if no member asks. Spawn it as a task.
pub(crate) async fn watch(backend: Arc<NodeBackend>) {
    while is_awaited(&backend) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    std::future::pending().await
}

/// Fails while this node carries traffic that another member cannot take yet.
pub(crate) async fn check_others(rpc: Option<Arc<MemberRpc>>) -> Result<(), ApiError> {
    let rpc = rpc.filter(|rpc| is_announced(&rpc.backend));
    let Some((rpc, members)) = rpc.as_ref().and_then(|rpc| Some((rpc, rpc.backend.shared.members.as_ref()?)))
    else {
        return Ok(());
    };
    let mut others = members.peers().status();
    others.retain(|peer| {
        peer.hello.is_some() && members.is_alive(peer.member.id) && members.group().contains(peer.member.id)
    });
    let answers = rpc
        .ask_each::<bool>(others.into_iter().map(|peer| (peer.member.id, MemberRequest::AwaitsAnnouncement)));
    for (node, answer) in answers.await {
        if answer.unwrap_or_else(|error| error.code == ErrorCode::Unavailable) {
            let text =
                format!("node {node} has started, but is not announced to the routers yet; see its status");
            return Err(ApiError::new(ErrorCode::NotYet, text));
        }
    }
    Ok(())
}

fn is_announced(NodeBackend { shared, process, .. }: &NodeBackend) -> bool {
    let facts = process.sources(shared).facts();
    shared.config.load().anycast.is_some()
        && facts.standing() == AnnouncementLevel::Ready
        && matches!(facts.silence, None | Some(NotAnnouncedReason::Unknown))
}
