//! Finds the party for the loss of each LAC, so that the problems agree with the verdicts on its lines.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_api::{FaultParty, LacInfo};
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_monitoring::quality::report::RECENT_S;
use holdfast_monitoring::quality::verdict::lac;
use holdfast_monitoring::quality::{BinWidth, BinWindow, LineQualityHandle, SeriesKey};
use holdfast_protocol::TunnelId;
use tokio::task::spawn_blocking;

/// The number of lines that are read one by one. For further LACs, the sums decide.
const READ_LINES_MAX: u64 = 300;

/// Sets [`LacInfo::loss_party`]. `tunnels` has the tunnels of each LAC.
pub(super) async fn add(
    shared: &NodeHandles,
    quality: &Arc<LineQualityHandle>,
    lacs: &mut [LacInfo],
    tunnels: &[Vec<TunnelId>],
) {
    let (mut doubtful, mut lines) = (BTreeMap::new(), 0);
    for (at, tunnels) in tunnels.iter().enumerate() {
        lacs[at].loss_party = lac::loss_party(lacs, at);
        if lac::may_be_few_lines(&lacs[at]) && lines + lacs[at].sessions <= READ_LINES_MAX {
            lines += lacs[at].sessions;
            doubtful.extend(tunnels.iter().map(|id| (*id, at)));
        }
    }
    if doubtful.is_empty() {
        return;
    }
    let directory = shared.directory.clone();
    let keys = spawn_blocking(move || {
        let mut keys = BTreeMap::<usize, BTreeSet<SeriesKey>>::new();
        for (ids, row) in directory.select(READ_LINES_MAX as usize, |ids, _| doubtful.contains_key(&ids.0)) {
            keys.entry(doubtful[&ids.0]).or_default().insert(SeriesKey::of_session(&row));
        }
        keys
    });
    // A panic has been reported already.
    let (keys, now_s) = (keys.await.unwrap_or_default(), clock::unix().as_secs());
    let window = BinWindow {
        width: BinWidth::Fine,
        starts: BinWidth::Fine.start(now_s.saturating_sub(RECENT_S))..=now_s,
    };
    let all = keys.values().flatten().copied().collect();
    let found = quality.query_keys(&all, &window).await;
    for (at, keys) in keys {
        let lines = keys.iter().filter_map(|key| Some(found.series.get(key)?.sum(..)));
        if found.missing.is_empty() && lac::is_few_lines(lines.collect()) {
            lacs[at].loss_party = Some(FaultParty::Line);
        }
    }
}
