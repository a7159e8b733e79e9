//! Finds the LACs of which no line answers. Their tunnels time out only a minute or more later, and the average loss
//! would look partial until then.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_api::{Condition, ConditionCode};
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::{clock, tasks};
use holdfast_monitoring::quality::verdict::sample::LINES_MAX;
use holdfast_protocol::{SessionIds, TunnelId};
use holdfast_telemetry::names;

use super::{connected, sessions_by_tunnel, streaks};
use crate::queries::moved_peers;

/// As in the verdict on one line.
const SILENCE: Duration = Duration::from_secs(15);
/// Fewer lines can fail together by chance.
const SILENT_LINES_MIN: usize = 3;
const SAMPLED_LINES: usize = 8;

pub(crate) async fn find(shared: &Arc<NodeHandles>) -> Vec<Condition> {
    let (now, sessions, config) =
        (clock::since_boot(), sessions_by_tunnel(shared), shared.config.load_full());
    let is_heard = |id: &TunnelId| {
        shared
            .directory
            .read_tunnel(*id, |it| it.shared.last_received())
            .flatten()
            .is_some_and(|at| now < at + SILENCE)
    };
    let size = |tunnels: &[TunnelId]| tunnels.iter().filter_map(|id| sessions.get(id)).sum::<u64>();
    // Their packets may arrive at another member, so the probes must decide.
    let mut unheard = Vec::from_iter(connected(shared));
    unheard.retain(|(_, lac)| {
        size(&lac.tunnels) >= SILENT_LINES_MIN as u64
            && !lac.tunnels.iter().any(is_heard)
            && !config.probe_interval(Some(&lac.profile)).is_zero()
    });
    if unheard.is_empty() {
        return Vec::new();
    }
    let lacs =
        unheard.iter().enumerate().flat_map(|(at, (_, lac))| lac.tunnels.iter().map(move |id| (*id, at)));
    let (node, lacs) = (shared.clone(), lacs.collect());
    let (samples, mut streaks) = (tasks::blocking(move || sample(&node, &lacs)).await, BTreeMap::new());
    for lines in Vec::from_iter(samples.values().flatten().map(|(_, ids)| *ids)).chunks(LINES_MAX) {
        streaks.extend(streaks::of_cluster(shared, lines.to_vec()).await);
    }
    let problem = |(at, lines): (usize, Sample)| {
        let mut known = lines.iter().filter_map(|(_, ids)| streaks.get(ids));
        let silent = known.clone().filter(|it| it.has_answered && it.seconds >= SILENCE.as_secs()).count();
        (silent >= SILENT_LINES_MIN && known.all(|it| it.is_lost)).then_some(())?;
        let ((host, address), lac) = &unheard[at];
        let (host, count) = (names::text(host), size(&lac.tunnels));
        let what = match lac.tunnels.iter().find_map(|id| moved_peers::new_source(shared, *id)) {
            Some(source) => format!(
                "now sends from {source}, so the datagrams of its {count} lines are dropped; remove any NAT on the \
                 path, and let the LAC open a new tunnel"
            ),
            None => format!(
                "is silent: its {count} lines have stopped answering; check the path to the LAC in both directions, \
                 and contact the carrier"
            ),
        };
        let text = format!("LAC {} ({address}) {what}", names::printable(&host));
        Some(Condition {
            subscribers: Some(count),
            ..ConditionCode::LacSilent.about(format!("{host}@{address}"), text)
        })
    };
    samples.into_iter().filter_map(problem).collect()
}

/// The lines with the lowest session IDs. Those are random, so all tunnels have the same chance.
type Sample = BTreeSet<(u16, SessionIds)>;

fn sample(shared: &NodeHandles, lacs: &BTreeMap<TunnelId, usize>) -> BTreeMap<usize, Sample> {
    let mut samples = BTreeMap::<_, Sample>::new();
    shared.directory.for_each_session(|ids, facts| {
        let Some(lines) = lacs.get(&ids.0).map(|at| samples.entry(*at).or_default()) else { return };
        let has_place = lines.len() < SAMPLED_LINES || lines.last() > Some(&(ids.1.get(), ids));
        if has_place && !facts.is_connecting && facts.shared.other_leg().is_none() {
            lines.insert((ids.1.get(), ids));
            (lines.len() > SAMPLED_LINES).then(|| lines.pop_last());
        }
    });
    samples
}
