//! Asks the members whether lines answer their probes now. Only the node that probes a line knows that.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_control::actors::context::NodeHandles;
use holdfast_dataplane::probe::ProbeStreak;
use holdfast_members::diagnostic_queries::{DiagnosticQuery, ProbeStreakReport, SessionDiagnostics};
use holdfast_monitoring::quality::verdict::sample::LINES_MAX;
use holdfast_protocol::SessionIds;

use crate::queries::diagnosis::query_all_nodes;
use crate::queries::local_diagnosis::{pack_session_ids, unpack_ids};

/// Returns the streaks of the sessions that a member probes.
pub(crate) async fn of_cluster(
    shared: &Arc<NodeHandles>,
    sessions: Vec<SessionIds>,
) -> BTreeMap<SessionIds, ProbeStreak> {
    let question = DiagnosticQuery {
        streaks: sessions.into_iter().map(pack_session_ids).collect(),
        ..DiagnosticQuery::default()
    };
    let mut reports = query_all_nodes(shared, &question).await.observations;
    // While probing moves to another node, both report. The one that gets replies comes last, and is kept.
    reports.sort_by_key(|report| report.streak.map(|streak| !streak.is_lost));
    let entry = |report: SessionDiagnostics| {
        let ProbeStreakReport { is_lost, probes, seconds, has_answered } = report.streak?;
        Some((unpack_ids(report.session)?, ProbeStreak { is_lost, probes, seconds, has_answered }))
    };
    reports.into_iter().filter_map(entry).collect()
}

/// Returns the streaks of those sessions that this node probes.
pub(crate) fn local(shared: &NodeHandles, sessions: &[u32]) -> Vec<SessionDiagnostics> {
    let report = |packed: &u32| {
        let (tunnel, session) = unpack_ids(*packed)?;
        let plan = shared.directory.read_tunnel(tunnel, |facts| facts.shared.plan())?;
        let facts = shared.directory.session(tunnel, session)?;
        let is_prober = match facts.row.sequencing_required {
            true => facts.shared.sequence.is_here(),
            false => plan.is_prober,
        };
        let ProbeStreak { is_lost, probes, seconds, has_answered } = facts.shared.meter.streak();
        (is_prober && plan.interval_s > 0 && probes > 0).then(|| SessionDiagnostics {
            session: *packed,
            streak: Some(ProbeStreakReport { is_lost, probes, seconds, has_answered }),
            ..SessionDiagnostics::default()
        })
    };
    sessions.iter().take(LINES_MAX).filter_map(report).collect()
}
