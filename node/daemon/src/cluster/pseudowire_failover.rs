//! Failover of Ethernet pseudowires. A member reports the MAC addresses behind its pseudowires to the others,
//! and hands the pseudowires over if its trunk (their local Ethernet interface) fails.

use std::sync::Arc;
use std::time::Duration;

use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_members::{Members, trunk_reports};
use holdfast_table::indexes::pseudowires::PseudowireState;
use holdfast_table::thread::trunk_moves;
use holdfast_telemetry::metrics::Counter;
use tokio::time::sleep;

use super::handover;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Everything is reported again after this long, for a member that has missed a report.
const FULL_REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Reports this node's trunk state and learned MAC addresses, and applies those that other members report.
/// Spawn it as a task.
pub(crate) async fn report(shared: Arc<NodeHandles>) {
    let (mut reported, mut repeat_at) = (Default::default(), Duration::ZERO);
    loop {
        sleep(POLL_INTERVAL).await;
        let (circuits, now) = (shared.directory.circuits(), clock::since_boot());
        let Some(view) = circuits.trunks().filter(|view| !view.own.0.is_empty()) else {
            continue;
        };
        let members = shared.members.as_deref();
        let state = (view.own.clone(), members.map(Members::alive));
        let is_full = now >= repeat_at || state != reported;
        let is_here = |status: &PseudowireState| {
            status.sessions.last().is_some_and(|(_, ids)| shared.table.published().owns(ids.0))
        };
        let (mut heard, mut hosts) =
            (members.map(|members| members.trunks().take_hosts()).unwrap_or_default(), Vec::new());
        for (name, status) in circuits.all() {
            let Some(stations) = &status.stations else {
                continue;
            };
            match heard.remove(&name) {
                // Merge instead of replacing: this node owns the pseudowire now, and the former owner's last
                // report can arrive after the handover.
                Some(macs) if is_here(&status) => {
                    macs.into_iter().for_each(|mac| _ = stations.learn(mac, now))
                }
                Some(macs) => stations.replace(macs.into_iter(), now),
                None if is_full => stations.expire(now),
                None => {}
            }
            if is_here(&status) && (stations.take_changed() || is_full) {
                hosts.push((name, stations.from(0).map(|(_, mac)| mac).collect()));
            }
        }
        if let Some(members) = members.filter(|_| is_full || !hosts.is_empty()) {
            trunk_reports::encode(&view.own, hosts)
                .iter()
                .for_each(|message| members.peers().broadcast(message));
        }
        if is_full {
            (reported, repeat_at) = (state, now + FULL_REPORT_INTERVAL);
        }
    }
}

/// Hands over the groups whose pseudowires another member can serve better. Spawn it as a task.
pub(crate) async fn hand_over(shared: Arc<NodeHandles>) {
    let Some(members) = &shared.members else { return };
    loop {
        sleep(POLL_INTERVAL).await;
        let view = shared.directory.circuits().trunks();
        let Some(view) = view.filter(|view| view.own.0.values().any(|faults| !faults.is_empty())) else {
            continue;
        };
        // A member that is less healthy than this one would have to hand the groups back immediately.
        let me = shared.table.published().me();
        let fit = members.fit(view.others.keys().copied().chain([me]).collect());
        let moves = trunk_moves::groups_to_move(&shared.directory, shared.table.published(), &view, &fit);
        if !moves.is_empty() {
            tracing::warn!("this node cannot use a trunk; handing its pseudowires over to members that can");
            shared.metrics.count(Counter::TrunkHandovers);
            if let Err(error) = handover::transfer_groups(&shared, members, moves, None, None).await {
                tracing::warn!(%error, "cannot hand over the pseudowires");
            }
        }
    }
}
