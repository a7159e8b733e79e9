//! Opens tunnels to other LNSs, for tunnel switching and for site-to-site tunnels ("sites").
//!
//! Both take the same steps: they list their [`TargetLns`]s, [`resolve`] them to addresses, and [`dial`] one.
//! The caller (`session/next_lns_search.rs` or [`super::sites`]) decides which address to try next, and when.

use std::net::{IpAddr, SocketAddr};

use holdfast_cluster::records::{Reason, TunnelState, Why};
use holdfast_config::Config;
use holdfast_lns::dialling::lns_health_and_hold_down::{
    EndpointHealth, TunnelCredentials, TunnelDestination,
};
use holdfast_lns::reason;
use holdfast_lns::rows::ethernet::static_tunnel;
use holdfast_lns::rows::ipsec::store_mode;
use holdfast_lns::switching::relayed_avps;
use holdfast_lns::tunnel::first_row;
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::stop_result;
use holdfast_protocol::v3::Transport;
use holdfast_protocol::{CloseReason, NOT_IN_TIME, Settings, TunnelId};
use holdfast_telemetry::logging::EscapedText;
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::throttled;
use parking_lot::MutexGuard;

use super::{ControlPlaneState, ShardContext, accept, l2tpv3_settings};
pub use dns::handle_lookup;
pub(crate) use dns::{cached, resolve};
pub(crate) use target::TargetLns;
use target::TunnelSharing;

mod dns;
mod target;

/// The result of [`dial`].
#[derive(Debug)]
pub(crate) enum DialOutcome {
    /// A tunnel that can take one more call.
    Tunnel(TunnelId),
    /// A tunnel is being opened: ask again in a moment.
    Opening,
    /// The LNS has just refused a tunnel, and is not dialled again yet.
    Refused(Reason),
    /// The target's DNS name must be resolved first.
    Unresolved,
}

/// Finds a tunnel for one more call to the target, and opens one if there is none.
pub(super) fn dial(shard: &ShardContext, target: &TargetLns) -> DialOutcome {
    let Some(address) = target.address else {
        return DialOutcome::Unresolved;
    };
    match target.sharing {
        TunnelSharing::Shared => shared_tunnel(shard, target, address),
        TunnelSharing::Dedicated { needs_tie_breaker } => {
            let mut known = endpoints(&shard.shared);
            if let Some(host) = target.endpoint.host() {
                // Expire the cached DNS answer: the name is looked up again only after this tunnel fails, and
                // the answer must then be fresh.
                known.names.expire(host);
            }
            open(
                shard,
                &mut known,
                (target, address),
                needs_tie_breaker.then(|| shard.entropy.borrow_mut().next_u64()),
            );
            DialOutcome::Opening
        }
    }
}

fn shared_tunnel(shard: &ShardContext, target: &TargetLns, address: SocketAddr) -> DialOutcome {
    let (shared, now) = (&shard.shared, shard.now().monotonic);
    let most = shared.config.load().l2tp.max_sessions_per_tunnel;
    let destination = TunnelDestination::new(&target.name, address, &target.offer);
    // The lock is held until the new tunnel is recorded, so that two shards do not open one each.
    let mut known = endpoints(shared);
    let is_usable = |tunnel: TunnelId| {
        // RADIUS may name one LNS with different credentials, and a reload may change the secret that hides the proxy
        // authentication. Only the process that opened a tunnel knows which ones it used.
        let needs_credentials = Config::is_requested_by_radius(&target.name) || target.offer.0.is_some();
        let fits = !needs_credentials || known.was_opened_for(tunnel, &destination);
        let is_ours =
            shared.table.published().owns(tunnel) && !shared.gate.departures.is_going(tunnel.group());
        fits && is_ours && !known.is_stalled(now, tunnel)
    };
    if let Some(tunnel) = shared.directory.dialled(&target.name, address, is_usable, most) {
        return DialOutcome::Tunnel(tunnel);
    }
    if let Some(reason) = known.refusal(now, &destination) {
        shared.metrics.count(Counter::LnsHeldDown);
        return DialOutcome::Refused(reason.clone());
    }
    // A tunnel that was just opened is waited for, unless it is established and full already.
    let is_full = |tunnel: TunnelId| {
        let facts = shared.directory.tunnel(tunnel);
        let available = shared.directory.dialled(&target.name, address, |id| id == tunnel, most);
        facts.is_some_and(|facts| facts.state == TunnelState::Established) && available.is_none()
    };
    if known.opening(now, &destination).is_none_or(is_full) {
        open(shard, &mut known, (target, address), None);
    }
    DialOutcome::Opening
}

/// Locks this process's health records of remote LNSs.
pub(super) fn endpoints(shared: &ControlPlaneState) -> MutexGuard<'_, EndpointHealth> {
    shared.endpoints.lock()
}

fn open(
    shard: &ShardContext,
    known: &mut EndpointHealth,
    (target, address): (&TargetLns, SocketAddr),
    tie_breaker: Option<u64>,
) {
    let (shared, now) = (&shard.shared, shard.now());
    let config = shared.config.load();
    let mode = config.ipsec_mode_of_peer(&target.name);
    // The reservation is released on return. The table thread counts the tunnel once its row exists, and rejects an ID
    // that is in use by then.
    let mut reservation = shared.directory.place();
    let Some(local) = accept::draw_tunnel_id(shard, &mut reservation, mode) else {
        return;
    };
    let destination = TunnelDestination::new(&target.name, address, &target.offer);
    known.note_opening(now.monotonic, local, destination, target.offer.clone());
    let settings =
        Settings { tie_breaker, ..settings(&config, target.offer.clone(), Some(shard.random_block())) };
    let transport = target.v3.map_or(Transport::Udp, |(_, transport)| transport);
    let ends = tunnel_addresses(&config, target.source, address, transport);
    let offer = target.v3.map(|(offer, _)| (l2tpv3_settings::new_local_params(shard, &config), offer));
    let mut row = first_row(now, settings, local, &target.name, ends, offer);
    row.dialled_endpoint = target.endpoint.to_string();
    store_mode(&mut row, mode);
    accept::propose_tunnel(shared, local, row, None);
}

/// Creates the tunnel that holds a static pseudowire.
pub(super) fn open_static(shard: &ShardContext, name: &str, ends: (Option<SocketAddr>, SocketAddr)) {
    let mut reservation = shard.shared.directory.place();
    if let Some(local) = accept::draw_tunnel_id(shard, &mut reservation, None) {
        accept::propose_tunnel(&shard.shared, local, static_tunnel(shard.now(), local, name, ends), None);
    }
}

/// The local and the remote address of a tunnel to `to`. The local one is `source`, or else one that LACs dial. `None`
/// leaves the choice to the kernel.
pub(super) fn tunnel_addresses(
    config: &Config,
    source: Option<IpAddr>,
    to: SocketAddr,
    transport: Transport,
) -> (Option<SocketAddr>, SocketAddr) {
    let is_fit = |own: &IpAddr| own.is_ipv4() == to.is_ipv4() && !own.is_unspecified();
    let listen = config.node.listen.iter().find(|listen| listen.is_ipv4() == to.is_ipv4());
    let others = own_addresses(config).filter(|own| !config.ipsec.addresses.contains(own));
    let own = source.into_iter().chain(others).find(is_fit);
    let end = |ip, port| SocketAddr::new(ip, if transport == Transport::Ip { 0 } else { port });
    (own.zip(listen).map(|(own, listen)| end(own, listen.port())), end(to.ip(), to.port()))
}

/// The addresses that LACs dial.
pub(crate) fn own_addresses(config: &Config) -> impl Iterator<Item = IpAddr> {
    let shared = config.anycast.iter().flat_map(|anycast| &anycast.addresses).copied();
    shared.chain(config.node.listen.iter().map(SocketAddr::ip))
}

/// The settings of an outbound tunnel that is restored from its row. The row contains the challenge.
pub(crate) fn settings_of(shared: &ControlPlaneState, tunnel: TunnelId, name: &str) -> Settings {
    let config = shared.config.load();
    // The file comes first, because a restarted node has nothing else.
    let configured = TargetLns::named(&config, name).pop().map(|target| target.offer);
    let offered = || endpoints(shared).offer_of(tunnel, name);
    settings(&config, configured.or_else(offered).unwrap_or_default(), None)
}

fn settings(
    config: &Config,
    (secret, host_name): TunnelCredentials,
    challenge: Option<[u8; 16]>,
) -> Settings {
    Settings {
        host_name: host_name.unwrap_or_else(|| config.node.host_name.clone()).into_bytes(),
        challenge: challenge.filter(|_| secret.is_some()),
        secret,
        permissive: true,
        bearer: 0,
        ..accept::settings(config, "", None)
    }
}

/// Handles the end of an outbound tunnel: records what it reveals about the LNS, and logs the cause and the remedy.
pub(crate) fn on_closed(
    shared: &ControlPlaneState,
    tunnel: TunnelId,
    name: &str,
    peer: SocketAddr,
    closed: &CloseReason,
) {
    let facts = shared.directory.tunnel(tunnel);
    let is_v3 = facts.as_ref().is_some_and(|facts| facts.is_v3);
    let endpoint = facts.map_or(peer, |facts| facts.dialled_address());
    let cause = relayed_avps::describe_tunnel_close(closed);
    let is_late = |result: &ResultCode| result.text == NOT_IN_TIME.as_bytes();
    let is_deliberate = |result: &ResultCode| {
        [stop_result::GENERAL_REQUEST, stop_result::SHUTTING_DOWN].contains(&result.result)
            && !is_late(result)
    };
    let is_silent = match closed {
        CloseReason::Local(result) => is_late(result),
        other => matches!(other, CloseReason::NoAnswer),
    };
    let is_expected = match closed {
        CloseReason::Local(result) => is_deliberate(result),
        other => matches!(other, CloseReason::TieLost),
    };
    let now = shared.now().monotonic;
    let refusal = (!is_silent && !is_expected).then(|| reason::of(Why::OnwardSilent, &cause));
    endpoints(shared).note_closed(now, tunnel, refusal);
    // After an LNS restarts, its old tunnel times out long after a new one works. That timeout must not mark
    // the LNS as unresponsive.
    let has_successor = || shared.directory.dialled(name, endpoint, |_| true, usize::MAX).is_some();
    if is_silent && !has_successor() {
        endpoints(shared).note_silent(now, endpoint);
    }
    let cause = EscapedText(&cause);
    if is_expected {
        return tracing::info!(name, %endpoint, %cause, "the tunnel to another LNS is closed");
    }
    let remedy = match closed {
        CloseReason::Peer(Some(result)) | CloseReason::Local(result)
            if result.result == stop_result::NOT_AUTHORIZED =>
        {
            ": authorization failed; check that the other LNS has the same secret as the local \
             [[forward]], [[site]] or Tunnel-Password, and that it allows this node's host name"
        }
        _ if is_silent && is_v3 => {
            ": the LNS does not answer; check that it is running, is reachable by this transport and has the same secret"
        }
        _ if is_silent => ": the LNS does not answer; check that it is running and reachable over UDP",
        _ => "",
    };
    throttled!(of Some(endpoint.ip()) => warn, name, %endpoint, %cause, "the tunnel to another LNS is down{remedy}");
}
