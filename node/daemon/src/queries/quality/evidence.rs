//! Collects the evidence for the verdict on a line. Other lines are read only if the line has a symptom, and
//! then only a sample, in short windows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_api::LineQuality;
use holdfast_cluster::records::SessionRow;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_lns::access_line;
use holdfast_monitoring::quality::verdict::sample::{self, LineSample};
use holdfast_monitoring::quality::verdict::{
    BASELINE_S, EXAMINED_S, Evidence, LineRecord, OtherLac, verdict,
};
use holdfast_monitoring::quality::{BinWidth, BinWindow, LineQualityHandle, SeriesKey};
use holdfast_protocol::SessionIds;
use tokio::task::{JoinSet, spawn_blocking};

use super::{ConnectedLac, connected, query_joined_series, sessions_by_tunnel, streaks};
use crate::queries::local_diagnosis::{pack_session_ids, unpack_ids};

/// The sampled sessions of one LAC.
struct SampledLac {
    is_same_profile: bool,
    lines: Vec<(SessionIds, Arc<SessionRow>)>,
}

/// Returns the verdict on the line of a session that is `online_s` old, or `None` if nothing was measured.
pub(crate) async fn line_quality(
    shared: &Arc<NodeHandles>,
    quality: &Arc<LineQualityHandle>,
    ids: SessionIds,
    online_s: u64,
) -> Option<LineQuality> {
    let row = shared.directory.session(ids.0, ids.1)?.row;
    let lac =
        shared.directory.read_tunnel(ids.0, |facts| SeriesKey::of_lac(facts.peer.ip(), &facts.host_name))?;
    let (user, key) = (row.user().unwrap_or_default(), SeriesKey::of_session(&row));
    let ((fine, _), (hourly, _), mut streaks) = tokio::join!(
        query_joined_series(shared, quality, (user, key), BinWidth::Fine, EXAMINED_S),
        query_joined_series(shared, quality, (user, key), BinWidth::Hour, BASELINE_S),
        streaks::of_cluster(shared, vec![ids])
    );
    let (now_s, has_bins) = (clock::unix().as_secs(), !fine.0.is_empty());
    let mut evidence = Evidence {
        now_s,
        online_since_s: now_s.saturating_sub(online_s),
        line: LineRecord { fine, hourly, streak: streaks.remove(&ids), speeds: speeds(&row) },
        ..Evidence::default()
    };
    let windows = evidence.windows();
    if windows.is_empty() {
        return has_bins.then(|| verdict(&evidence));
    }
    let node = shared.clone();
    // A panic has been reported already.
    let lacs = spawn_blocking(move || sample_lacs(&node, ids)).await.ok()?;
    add_other_lines(shared, quality, &mut evidence, &lacs, (key, lac), windows).await;
    Some(verdict(&evidence))
}

async fn add_other_lines(
    shared: &Arc<NodeHandles>,
    quality: &Arc<LineQualityHandle>,
    evidence: &mut Evidence,
    lacs: &[SampledLac],
    (own_line, own_lac): (SeriesKey, SeriesKey),
    windows: Vec<BinWindow>,
) {
    let lines = lacs.iter().flat_map(|lac| &lac.lines);
    let (sessions, mut keys): (Vec<_>, BTreeSet<_>) =
        lines.map(|(ids, row)| (*ids, SeriesKey::of_session(row))).unzip();
    // Sessions with the same user and line ID share a series, which must count only once.
    keys.remove(&own_line);
    keys.insert(own_lac);
    let (mut records, streaks) =
        tokio::join!(read(quality, keys, windows), streaks::of_cluster(shared, sessions));
    evidence.lac = records.remove(&own_lac).unwrap_or_default().fine;
    let mut record = |(ids, row): &(SessionIds, Arc<SessionRow>)| LineRecord {
        streak: streaks.get(ids).copied(),
        speeds: speeds(row),
        ..records.remove(&SeriesKey::of_session(row)).unwrap_or_default()
    };
    let mut lacs = lacs.iter().map(|lac| OtherLac {
        is_same_profile: lac.is_same_profile,
        lines: lac.lines.iter().map(&mut record).collect(),
    });
    evidence.neighbours = lacs.next().map(|own| own.lines).unwrap_or_default();
    evidence.other_lacs = lacs.filter(|lac| !lac.lines.is_empty()).collect();
}

async fn read(
    quality: &Arc<LineQualityHandle>,
    keys: BTreeSet<SeriesKey>,
    windows: Vec<BinWindow>,
) -> BTreeMap<SeriesKey, LineRecord> {
    let (mut reads, mut records) = (JoinSet::new(), BTreeMap::<_, LineRecord>::new());
    for window in windows {
        let (quality, keys) = (quality.clone(), keys.clone());
        reads.spawn(async move { (window.width, quality.query_keys(&keys, &window).await) });
    }
    for (width, found) in reads.join_all().await {
        for (key, series) in found.series {
            records.entry(key).or_default().add(width, series);
        }
    }
    records
}

/// Samples the session's own LAC, which comes first, and other LACs. A site-to-site tunnel has no LAC. Blocks
/// for one scan of the session index.
fn sample_lacs(shared: &NodeHandles, own: SessionIds) -> Vec<SampledLac> {
    let (own_lac, mut others): (Vec<_>, Vec<_>) =
        connected(shared).into_values().partition(|lac| lac.tunnels.contains(&own.0));
    let Some(own_lac) = own_lac.first() else {
        return Vec::new();
    };
    let (sessions, config) = (sessions_by_tunnel(shared), shared.config.load());
    others.retain(|lac| !config.probe_interval(Some(&lac.profile)).is_zero());
    let size = |lac: &ConnectedLac| lac.tunnels.iter().filter_map(|id| sessions.get(id)).sum();
    let others = sample::other_lacs(others.iter().map(|lac| (lac, &lac.profile, size(lac))));
    let mut samples = vec![(own_lac, LineSample::of_own_lac())];
    samples.extend(others.iter().map(|lac| (*lac, LineSample::of_other_lac(others.len()))));
    let mut by_tunnel = BTreeMap::new();
    for (at, (lac, _)) in samples.iter().enumerate() {
        by_tunnel.extend(lac.tunnels.iter().map(|id| (*id, at)));
    }
    shared.directory.for_each_session(|ids, facts| {
        if let Some(at) = by_tunnel.get(&ids.0) {
            let is_measured =
                || facts.is_probed && !facts.is_connecting && facts.shared.other_leg().is_none();
            samples[*at].1.offer(pack_session_ids(ids), || ids != own && is_measured());
        }
    });
    let with_row = |ids: SessionIds| Some((ids, shared.directory.session(ids.0, ids.1)?.row));
    let sampled = |(lac, sample): (&ConnectedLac, LineSample)| SampledLac {
        is_same_profile: lac.profile == own_lac.profile,
        lines: sample.into_ids().filter_map(unpack_ids).filter_map(with_row).collect(),
    };
    samples.into_iter().map(sampled).collect()
}

fn speeds(row: &SessionRow) -> [u64; 2] {
    let speeds = access_line::speeds(row);
    [speeds.tx, speeds.rx]
}
