//! Polls the path MTU to each LAC once per second, and passes it to the packet threads.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use holdfast_cluster::records::SessionRow;
use holdfast_dataplane::{TableUpdate, inner_mtu};
use holdfast_protocol::TunnelId;
use holdfast_table::RuntimeHandles;
use holdfast_table::forwarding::path_mtu_lookup::{PathKey, PathMtuLookup};
use holdfast_table::indexes::directory::TunnelIndexEntry;
use tokio::time::MissedTickBehavior;

/// A decrease of the path MTU is noticed when the kernel rejects a packet. Polling finds an increase, or a
/// route whose MTU is below its interface's. A poll takes a few microseconds per LAC.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum number of distinct MTUs that are logged. A network rarely has more.
const MAX_LOGGED_MTUS: usize = 16;

/// Polls the path MTUs periodically. Spawn it as a task.
pub async fn run(common: RuntimeHandles) {
    let mut paths = PathMtuLookup::new(common.config.clone());
    let mut logged = BTreeSet::new();
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        poll_path_mtus(&common, &mut paths, &mut logged);
    }
}

fn poll_path_mtus(common: &RuntimeHandles, paths: &mut PathMtuLookup, logged: &mut BTreeSet<u16>) {
    let mut known: HashMap<PathKey, Option<u16>> = HashMap::new();
    for id in common.directory.all_tunnels() {
        let Some(tunnel) = common.directory.tunnel(id) else {
            continue;
        };
        let path = known.entry(PathMtuLookup::key(&tunnel));
        if let Some(mtu) = *path.or_insert_with(|| paths.mtu(&tunnel)) {
            tunnel.shared.set_path_mtu(mtu);
            log_small_mtu(&tunnel, mtu, common.config.load().ppp.mtu, logged);
        }
        // The change may be that of a packet thread, which cannot update the fast path.
        if tunnel.shared.take_path_change() && common.dataplane.update(TableUpdate::Path(id)).is_err() {
            return;
        }
    }
}

/// Returns the size in bytes of the largest packet that a session's owner can send to the subscriber, based
/// on the last known path MTU.
pub fn max_packet_size(common: &RuntimeHandles, tunnel: TunnelId, row: &SessionRow) -> u16 {
    let Some(facts) = common.directory.tunnel(tunnel) else {
        return inner_mtu::UNLIMITED;
    };
    let owner = common.table.published().owner(tunnel.group());
    let members = common.members.as_ref().filter(|_| !common.table.published().owns(tunnel));
    let reported = members.and_then(|members| members.reports().path_mtu_of(owner, facts.peer.ip()));
    let encapsulation = holdfast_lns::rows::v3::encapsulation(&facts.peer, facts.peer_tunnel, row);
    let overhead = encapsulation.map_or(inner_mtu::overhead(&facts.peer), |known| {
        known.overhead(&facts.peer, row.sequencing_required)
    });
    inner_mtu::inner_mtu(reported.unwrap_or_else(|| facts.shared.path_mtu()), overhead)
}

/// Logs that the path limits packets to less than `[ppp] mtu`, once for each distinct size.
fn log_small_mtu(tunnel: &TunnelIndexEntry, mtu: u16, wanted: u16, logged: &mut BTreeSet<u16>) {
    let overhead = inner_mtu::overhead(&tunnel.peer);
    let inner_mtu = inner_mtu::inner_mtu(mtu, overhead);
    if inner_mtu >= wanted || logged.len() >= MAX_LOGGED_MTUS || !logged.insert(inner_mtu) {
        return;
    }
    tracing::info!(
        lac = %tunnel.peer.ip(),
        path_mtu = mtu,
        "the path to this LAC limits subscriber packets to {inner_mtu} bytes, less than [ppp] mtu = {wanted}: \
         larger packets are fragmented, or their sender gets an ICMP error; a path MTU of {} would avoid \
         this",
        u32::from(wanted) + u32::from(overhead + PathMtuLookup::esp_overhead(tunnel))
    );
}
