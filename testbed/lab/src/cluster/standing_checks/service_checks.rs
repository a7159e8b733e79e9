//! Checks login delays, false loss in line quality graphs, and leaked resources.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_api::{Measurement, SessionInfo, StatusReport, TunnelInfo};

use super::timeline::{LabSnapshot, TimeSpan, Timeline};

pub(crate) const LOGIN_LIMIT: Duration = Duration::from_secs(30);

/// Returns the longest part of a subscriber's wait during which the cluster had a healthy quorum and RADIUS.
pub(crate) fn login_delay(wait: &TimeSpan, timeline: &Timeline) -> Duration {
    let spans = timeline.spans(Duration::ZERO, LabSnapshot::must_accept_logins);
    let overlap = |span: &TimeSpan| span.end.min(wait.end).saturating_sub(span.start.max(wait.start));
    spans.iter().map(overlap).max().unwrap_or_default()
}

/// Lists the time intervals of a graph that report loss or echo anomalies, although the line has answered
/// every LCP echo.
pub(crate) fn false_loss(bins: &[Measurement]) -> Vec<String> {
    let spurious = bins.iter().filter(|bin| bin.lost > 0 || bin.echoes.is_some());
    let describe = |bin: &Measurement| {
        let (lost, probes, from) = (bin.lost, bin.probes, bin.from_unix_s);
        let quirk = bin.echoes.map(|quirk| format!(", and echoes count as {quirk:?}")).unwrap_or_default();
        format!("{lost} of {probes} probes count as lost in the bin from Unix time {from}{quirk}")
    };
    spurious.map(describe).collect()
}

/// The tunnels, sessions and status of one node.
#[derive(Debug, Default)]
pub(crate) struct NodeSnapshot {
    pub tunnels: Vec<TunnelInfo>,
    pub sessions: Vec<SessionInfo>,
    pub status: StatusReport,
}

/// Lists the resources that a node should have released. `has_left` returns whether a tunnel's LAC has closed
/// it; the site-to-site tunnels and the xl2tpd client stay connected.
pub(super) fn leftovers(held: &NodeSnapshot, has_left: impl Fn(&TunnelInfo) -> bool) -> Vec<String> {
    let (staying, left): (Vec<_>, Vec<_>) =
        held.tunnels.iter().partition(|tunnel| !has_left(tunnel) && tunnel.state != "half_open");
    let staying: BTreeSet<u16> = staying.iter().map(|tunnel| tunnel.tunnel_id).collect();
    let (online, ended): (Vec<_>, Vec<_>) =
        held.sessions.iter().partition(|session| staying.contains(&session.tunnel_id));
    // A site-to-site session gets its address from the remote LNS, not from a local pool.
    let is_site = |id| held.tunnels.iter().any(|tunnel| tunnel.tunnel_id == id && tunnel.dialled);
    let online = online.iter().filter(|session| !is_site(session.tunnel_id));
    let needed =
        online.flat_map(|it| [&it.address, &it.link_prefix, &it.delegated_prefix]).flatten().count() as u64;
    let StatusReport { pools, prefix_pools, outside_pools, limits, .. } = &held.status;
    let in_use = pools.iter().map(|pool| pool.in_use).chain(prefix_pools.iter().map(|pool| pool.in_use));
    let outbox = limits.iter().filter(|limit| limit.name == "accounting_outbox");
    let counts = [
        (ended.len() as u64, "sessions"),
        ((in_use.sum::<u64>() + outside_pools).saturating_sub(needed), "addresses or prefixes"),
        (outbox.filter_map(|limit| limit.current).sum(), "pending accounting records"),
    ];
    let counts = counts.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{count} {what}"));
    counts
        .chain(left.iter().map(|it| format!("tunnel {} of {} ({})", it.tunnel_id, it.peer, it.state)))
        .collect()
}
