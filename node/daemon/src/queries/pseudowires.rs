//! Reports the Ethernet pseudowires. Any node can answer, from the session table and the members' reports.

use holdfast_accounting::CounterCheckpoint;
use holdfast_api::EthernetInfo;
use holdfast_api::support::disconnect_reasons;
use holdfast_cluster::NodeId;
use holdfast_cluster::records::{Reason, Why};
use holdfast_config::{Config, PseudowireConfig, Signalling};
use holdfast_control::actors::context::NodeHandles;
use holdfast_control::engine::pseudowires::{blocking_reason, carrying_tunnel};
use holdfast_members::traffic::TrafficTotals;
use holdfast_protocol::SessionIds;
use holdfast_table::indexes::directory::SessionIndexEntry;
use holdfast_table::indexes::pseudowires::{PseudowireState, TrunkFaults};
use holdfast_telemetry::names;

/// Returns the status of all pseudowires, in the order of the configuration.
pub(crate) fn all(
    shared: &NodeHandles,
    checkpoint: &CounterCheckpoint,
    elapsed_ms: u64,
) -> Vec<EthernetInfo> {
    let config = shared.config.load();
    config.pseudowires.iter().map(|wire| info(shared, checkpoint, &config, wire, elapsed_ms)).collect()
}

/// Returns a warning for `holdfast status` about each trunk (a pseudowire's local interface) that this node
/// cannot use.
pub(crate) fn warnings(shared: &NodeHandles) -> Vec<String> {
    let view = shared.directory.circuits().trunks().unwrap_or_default();
    let faults = view.own.0.iter().filter_map(|(name, faults)| Some((name, faults.first_key_value()?)));
    let text = |(name, (vlan, why)): (_, (&u16, _))| match *vlan {
        TrunkFaults::ALL => format!("the trunk {name} {why}"),
        vlan => format!("VLAN {vlan} of the trunk {name} {why}"),
    };
    faults.map(text).collect()
}

/// Returns the status of one pseudowire.
pub(crate) fn info(
    shared: &NodeHandles,
    checkpoint: &CounterCheckpoint,
    config: &Config,
    wire: &PseudowireConfig,
    elapsed_ms: u64,
) -> EthernetInfo {
    let status = shared.directory.circuits().get(&wire.name);
    let sessions = status
        .sessions
        .iter()
        .rev()
        .filter_map(|(_, ids)| Some((*ids, shared.directory.session(ids.0, ids.1)?)));
    let open = { sessions }.find(|(_, facts)| facts.row.is_open());
    let reason = match &open {
        _ if shared.members.as_ref().is_some_and(|members| members.lacks_quorum()) => {
            Some("this node is not part of a quorum".to_owned())
        }
        Some((ids, facts)) => why_not_forwarding(shared, wire, *ids, facts),
        None => Some(why_closed(shared, config, wire, &status)),
    };
    let mut info = EthernetInfo {
        name: wire.name.clone(),
        state: if reason.is_none() { "up" } else { "down" }.to_owned(),
        reason: reason.unwrap_or_default(),
        signalling: wire.signalling.name().to_owned(),
        trunk: wire.trunk.clone(),
        vlan: wire.vlan,
        peer: wire.peer.map_or_else(String::new, |peer| peer.to_string()),
        addresses: status.stations.map_or(0, |stations| stations.from(0).count() as u64),
        ..EthernetInfo::default()
    };
    if let Some(((tunnel, session), facts)) = open {
        (info.tunnel_id, info.session_id) = (tunnel.get(), session.get());
        info.owner = shared.table.published().owner(tunnel.group());
        info.peer = shared.directory.tunnel(tunnel).map_or(info.peer, |facts| facts.peer.ip().to_string());
        info.age_seconds = facts.row.ppp.as_ref().map_or(0, |ppp| ppp.lasted(elapsed_ms).as_secs());
        set_counters(&mut info, checkpoint.totals(&facts.row.acct_session_id));
    }
    info
}

pub(crate) fn set_counters(info: &mut EthernetInfo, totals: TrafficTotals) {
    (info.rx_frames, info.rx_bytes) = (totals.rx_packets, totals.rx_octets);
    (info.tx_frames, info.tx_bytes, info.drops) = (totals.tx_packets, totals.tx_octets, totals.drops);
}

/// Returns the reason why an open session carries no frames, or `None` if it works.
fn why_not_forwarding(
    shared: &NodeHandles,
    wire: &PseudowireConfig,
    (tunnel, _): SessionIds,
    facts: &SessionIndexEntry,
) -> Option<String> {
    let owner = shared.table.published().owner(tunnel.group());
    let of_peer = || {
        (!facts.encapsulation.is_active())
            .then(|| "the peer reports its circuit as down or in standby".to_owned())
    };
    trunk_fault(shared, wire, owner).or_else(of_peer)
}

fn trunk_fault(shared: &NodeHandles, wire: &PseudowireConfig, node: NodeId) -> Option<String> {
    let (view, attachment) = (shared.directory.circuits().trunks()?, wire.attachment());
    let faults = if node == shared.table.published().me() { &view.own } else { view.others.get(&node)? };
    let location = shared.members.as_ref().map_or_else(String::new, |_| format!("on node {node}, "));
    Some(format!("{location}{attachment} {}", faults.of(&attachment)?))
}

/// Why a pseudowire has no open session.
fn why_closed(
    shared: &NodeHandles,
    config: &Config,
    wire: &PseudowireConfig,
    status: &PseudowireState,
) -> String {
    if let Some(why) = blocking_reason(&shared.engine, config, wire) {
        return why.to_owned();
    }
    let unreached = wire.peer.and_then(|peer| shared.directory.circuits().unreached(peer));
    let (now, last) = match wire.signalling {
        _ if !status.sessions.is_empty() => ("the call is being set up", None),
        Signalling::Answer => ("waiting for the peer to call", status.last_end.clone()),
        Signalling::Static | Signalling::Keyed => ("the session is being created", None),
        Signalling::Dial if unreached.is_some() => ("no control connection", unreached),
        Signalling::Dial if carrying_tunnel(&shared.engine, config, wire).is_none() => {
            ("no control connection", status.last_end.clone())
        }
        Signalling::Dial => ("dialling", status.last_end.clone()),
    };
    let causes = [("last failure", &last), ("a request that matched no pseudowire", &status.unmatched)];
    let causes = causes
        .into_iter()
        .filter_map(|(what, reason)| Some(format!("; {what}: {}", cause(reason.as_ref()?))));
    std::iter::once(now.to_owned()).chain(causes).collect()
}

/// Describes a reason for a pseudowire. The standard texts refer to LACs, sites and subscribers instead of
/// the peer.
fn cause(reason: &Reason) -> String {
    let text = match reason.why() {
        Why::SiteCleared | Why::LacCleared | Why::SiteRefused => "the peer ended or refused the session",
        Why::LacClosedTunnel => "the peer closed the control connection",
        Why::SiteSilent | Why::LacSilent => "the peer does not respond, or has another secret",
        Why::CallRefused => "refused by this LNS",
        Why::LacSecret => "the peer has another secret",
        why => return disconnect_reasons::cause(why, &reason.detail),
    };
    match names::text(&reason.detail).as_str() {
        "" => text.to_owned(),
        detail => format!("{text} ({detail})"),
    }
}
