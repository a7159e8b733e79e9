//! Site-to-site tunnels: which node dials, when, and which address. A site is a remote network that Holdfast
//! connects to as an L2TP client.
//!
//! A site's name is hashed to a tunnel group (a range of tunnel IDs). The node that owns that group is
//! responsible for the site, and opens a tunnel if the site has none. The tunnel places the call, and the
//! session is the far end's PPP client. Tunnel and session are restored from the session table, so a new
//! owner does not dial again. The owner of a tunnel closes it when it is no longer needed.

mod behind_lac;
mod both_ends_dial;
mod ppp_settings;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use holdfast_cluster::records::Site;
use holdfast_config::SiteConfig;
use holdfast_lns::dialling::endpoint::LnsAddressOrHostname;
use holdfast_lns::dialling::site_redial_backoff::RedialBackoff;
use holdfast_lns::tunnel::Tunnel;
use holdfast_lns::{Now, fnv1a};
use holdfast_protocol::{Group, TunnelId};
use holdfast_table::messages::TunnelCommand;
use holdfast_telemetry::metrics::Counter;

use super::dialler::{self, TargetLns};
use super::{ControlPlaneState, ShardContext};
pub use behind_lac::OutgoingCallTunnels;
pub use both_ends_dial::is_called_by_peer;
use both_ends_dial::{is_surplus, open_session, yields_to_peer};
pub use ppp_settings::grant;
pub(crate) use ppp_settings::link_config;

/// How often the sites are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The dial attempts for the sites that a shard is responsible for. This state is not replicated, so a new owner starts
/// without it.
#[derive(Debug, Default)]
pub(crate) struct SiteDialState {
    next_poll: Duration,
    attempts: BTreeMap<String, SiteDialBackoff>,
}

#[derive(Debug, Default)]
struct SiteDialBackoff {
    backoff: RedialBackoff,
    /// The address of the last attempt.
    endpoint: Option<SocketAddr>,
}

/// If a check is due, dials the sites that this shard is responsible for, and closes surplus tunnels.
pub fn poll(shard: &ShardContext) {
    let (shared, now) = (&shard.shared, shard.now().monotonic);
    let mut sites = shard.sites.borrow_mut();
    if now < sites.next_poll {
        return;
    }
    sites.next_poll = now + POLL_INTERVAL;
    let config = shared.config.load();
    let callable = OutgoingCallTunnels::default();
    for site in &config.sites {
        let tunnels = shared.directory.dialled_for(&site.name);
        let sessions = shared.directory.lines().get(&site.name).sessions;
        if tunnels.is_empty() && sessions.is_empty() {
            sites.dial(shard, site, &callable);
        } else if let Some(attempts) = sites.attempts.get_mut(&site.name)
            && open_session(shared, &site.name).is_some()
        {
            attempts.backoff.note_up(now);
        }
        behind_lac::clear_surplus(shard, site, sessions.into_iter());
        for (tunnel, _) in &tunnels {
            if is_surplus(shared, site, *tunnel, &tunnels) {
                close(shard, *tunnel);
            }
        }
    }
    let names: BTreeSet<&str> = config.sites.iter().map(|site| site.name.as_str()).collect();
    let is_known = |name: &str| names.contains(name);
    sites.attempts.retain(|name, _| is_known(name));
    for ids in shared.directory.orphaned_lines(is_known) {
        behind_lac::end(shard, ids);
    }
}

impl SiteDialState {
    /// Dials a site that has neither a tunnel nor a session, if this shard is responsible for it.
    fn dial(&mut self, shard: &ShardContext, site: &SiteConfig, callable: &OutgoingCallTunnels) {
        let all = &mut self.attempts;
        match &site.lac {
            Some(lac) => {
                if let Some(tunnel) = callable.current(&shard.shared, lac) {
                    behind_lac::call(shard, site, tunnel, all.entry(site.name.clone()).or_default());
                }
            }
            None if is_responsible_for(shard, &site.name) => {
                dial_if_due(shard, site, all.entry(site.name.clone()).or_default())
            }
            None => {}
        }
    }
}

/// Whether this shard owns the group into which the name hashes.
pub(super) fn is_responsible_for(shard: &ShardContext, name: &str) -> bool {
    let shared = &shard.shared;
    let group = group_of_name(name);
    let is_ours = shared.table.published().own_epoch(group).is_some();
    is_ours && !shared.gate.departures.is_going(group) && group.index() % shared.shards.len() == shard.index
}

fn group_of_name(name: &str) -> Group {
    Group::new((fnv1a(name) >> 24) as u8)
}

/// Dials the site if the backoff has expired and the far end has not dialled in.
fn dial_if_due(shard: &ShardContext, site: &SiteConfig, attempts: &mut SiteDialBackoff) {
    let shared = &shard.shared;
    let now = shard.now().monotonic;
    if blocking_reason(shared).is_some() || is_called_by_peer(shared, site) {
        return;
    }
    let Some(targets) = targets(shard, site) else {
        return;
    };
    let addresses: Vec<_> = targets.iter().filter_map(|target| target.address).collect();
    let next = next_endpoint(&addresses, attempts.endpoint);
    let Some(target) = targets.iter().find(|target| target.address == next) else {
        return;
    };
    if !attempts.backoff.dials(now, shard.entropy.borrow_mut().next_u16()) {
        return;
    }
    attempts.endpoint = next;
    shared.metrics.count(Counter::SitesDialled);
    dialler::dial(shard, target);
}

/// Returns a target for each address of the site, or `None` while a DNS lookup is running.
fn targets(shard: &ShardContext, site: &SiteConfig) -> Option<Vec<TargetLns>> {
    let (mut listed, mut is_pending) = (Vec::new(), false);
    for target in TargetLns::for_site(site) {
        let resolved = dialler::resolve(shard, &target.endpoint);
        is_pending |= resolved.is_pending;
        for address in resolved.addresses {
            if is_dialable(&shard.shared, site, address) {
                target.list_at(address, &mut listed);
            }
        }
    }
    (!is_pending).then_some(listed)
}

/// Checks a resolved address as `holdfast check` checks a configured one. That command cannot check a DNS name.
fn is_dialable(shared: &ControlPlaneState, site: &SiteConfig, address: SocketAddr) -> bool {
    let is_routed_into_the_line = site.routes.iter().any(|route| route.net.contains(&address.ip()));
    !is_routed_into_the_line && !shared.config.load().node.listen.contains(&address)
}

/// Why none of the site's DNS names gives an address to dial.
fn unresolved(shared: &ControlPlaneState, site: &SiteConfig) -> Option<String> {
    let why_not = |endpoint: &LnsAddressOrHostname| {
        let resolved = dialler::cached(shared, endpoint);
        let why = match resolved.addresses.as_slice() {
            [] => resolved.error?,
            all if all.iter().any(|address| is_dialable(shared, site, *address)) => return None,
            _ => "the address belongs to this node, or is within the site's routes".to_owned(),
        };
        Some(format!("{endpoint}: {why}"))
    };
    let all: Option<Vec<String>> = site.endpoints.iter().map(why_not).collect();
    all?.into_iter().next()
}

/// The address after the last one that failed, in round-robin order.
fn next_endpoint(all: &[SocketAddr], last: Option<SocketAddr>) -> Option<SocketAddr> {
    let at = last.and_then(|last| all.iter().position(|endpoint| *endpoint == last));
    let next = at.map_or(0, |at| (at + 1) % all.len());
    all.get(next).copied()
}

/// Returns why this node's state prevents dialling a site.
fn blocking_reason(shared: &ControlPlaneState) -> Option<&'static str> {
    let is_closed = shared.all_calls_refused().next().is_some();
    is_closed.then_some("this node does not accept calls; see \"holdfast status\"")
}

/// Why this site is not dialled, if this node is responsible for it.
pub fn why_not_dialled(
    shared: &ControlPlaneState,
    site: &SiteConfig,
    callable: &OutgoingCallTunnels,
) -> Option<String> {
    if let Some(lac) = &site.lac {
        let Some(tunnel) = callable.current(shared, lac) else {
            return Some(format!("no LAC of [[lac]] {lac} has a tunnel and announces Bearer Capabilities"));
        };
        let refused = || shared.calls_refused(tunnel, lac).map(|why| why.text());
        return blocking_reason(shared).or_else(refused).map(str::to_owned);
    }
    shared.table.published().own_epoch(group_of_name(&site.name))?;
    blocking_reason(shared).map(str::to_owned).or_else(|| unresolved(shared, site))
}

/// Closes the tunnel if it belongs to this shard and is not being closed already.
fn close(shard: &ShardContext, tunnel: TunnelId) {
    if runs_on_shard(shard, tunnel) {
        shard.shared.command_tunnel(tunnel, TunnelCommand::CloseSpare);
    }
}

/// Whether this shard runs the tunnel.
pub(super) fn runs_on_shard(shard: &ShardContext, tunnel: TunnelId) -> bool {
    let shared = &shard.shared;
    shared.table.published().owns(tunnel) && tunnel.shard(shared.shards.len()) == shard.index
}

/// Has a tunnel place the call to a site: an outgoing call if the site has a number, and otherwise an incoming call.
pub(super) fn place_call(core: &mut Tunnel, now: Now, site: &SiteConfig) {
    let stored = Site { name: site.name.clone(), wants_prefix: site.prefix, delegated: None };
    match &site.call_number {
        Some(number) => core.call_site(now, stored, number.as_bytes()),
        None => core.dial_out(now, stored, site.v3().as_ref()),
    }
}

/// Logs that a site-to-site tunnel is up. The call history records why it ends.
pub(crate) fn log_up(shared: &ControlPlaneState, tunnel: TunnelId, name: &str) {
    if let Some(tunnel) = shared.directory.tunnel(tunnel) {
        tracing::info!(site = name, endpoint = %tunnel.peer, "site-to-site tunnel is up");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s_213_site_addresses_are_tried_round_robin() {
        let all = [1, 2, 3].map(|last| SocketAddr::from(([192, 0, 2, last], 1701)));
        let mut last = None;
        let tried: Vec<_> = (0..5)
            .map(|_| {
                last = next_endpoint(&all, last);
                last.expect("not empty")
            })
            .collect();
        assert_eq!(tried, [all[0], all[1], all[2], all[0], all[1]]);
        assert_eq!(next_endpoint(&all[1..], Some(all[0])), Some(all[1]), "the last endpoint was removed");
        assert_eq!(next_endpoint(&[], Some(all[0])), None);
    }
}
