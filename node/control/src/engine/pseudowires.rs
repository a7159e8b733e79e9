//! Ethernet pseudowires ("circuits"): which node opens them, and how their sessions follow the configuration
//! and the trunk interfaces.
//!
//! All pseudowires of a peer share a control connection, whichever end has opened it. If there is none, the
//! peer's address is hashed to a tunnel group (a range of tunnel IDs), and the node that owns that group
//! dials. The node that owns the connection requests the sessions. A static pseudowire has a tunnel of its
//! own, and a hash of its name selects the node that creates it in the same way.

mod circuit_settings;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use holdfast_cluster::Initiator;
use holdfast_cluster::records::{TunnelState, Why};
use holdfast_config::{Config, PseudowireConfig, Signalling};
use holdfast_dataplane::header;
use holdfast_lns::dialling::site_redial_backoff::RedialBackoff;
use holdfast_lns::rows::ethernet::{self, STATIC_PREFIX};
use holdfast_protocol::{SessionIds, TunnelId};
use holdfast_table::indexes::directory::TunnelIndexEntry;
use holdfast_table::messages::TunnelCommand;

use super::dialler::{self, TargetLns};
use super::sites::{is_responsible_for, runs_on_shard};
use super::{ControlPlaneState, ShardContext};
pub(super) use circuit_settings::ConfiguredPseudowirePolicy;
use circuit_settings::{circuit, lac_of, refusal};

/// How often pseudowires without a session are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Sessions are compared with the configuration after each change, and at this interval in case a command was
/// lost.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(5);

/// One shard's timers and redial backoffs for pseudowires. This state is not replicated, so a new owner
/// starts without it.
#[derive(Debug, Default)]
pub(crate) struct PseudowireDialState {
    next_poll: Duration,
    next_comparison: Duration,
    /// The configuration and the circuit index's change counter at the last comparison.
    compared: (Weak<Config>, u64),
    tunnels: BTreeMap<IpAddr, RedialBackoff>,
    sessions: BTreeMap<String, RedialBackoff>,
}

/// If a check is due, opens the pseudowires that this shard is responsible for, and updates or clears its
/// sessions.
pub fn poll(shard: &ShardContext) {
    let (shared, now) = (&shard.shared, shard.now().monotonic);
    let mut state = shard.pseudowires.borrow_mut();
    if now < state.next_poll {
        return;
    }
    state.next_poll = now + POLL_INTERVAL;
    let (config, circuits) = (shared.config.load_full(), shared.directory.circuits());
    let changes = circuits.changes();
    let is_same = state.compared.1 == changes && Weak::as_ptr(&state.compared.0) == Arc::as_ptr(&config);
    if !is_same || now >= state.next_comparison {
        (state.compared, state.next_comparison) =
            ((Arc::downgrade(&config), changes), now + RECONCILE_INTERVAL);
        state.reconcile(shard, &config);
    }
    let missing = config
        .pseudowires
        .iter()
        .filter(|wire| wire.signalling != Signalling::Answer && !circuits.has_session(&wire.name));
    for wire in missing.filter(|wire| blocking_reason(shared, &config, wire).is_none()) {
        state.open(shard, &config, wire);
    }
}

/// Why this node opens no session for a pseudowire.
pub fn blocking_reason(
    shared: &ControlPlaneState,
    config: &Config,
    wire: &PseudowireConfig,
) -> Option<&'static str> {
    refusal(shared, config, wire).map(|why| why.text())
}

/// The newest tunnel that can carry a pseudowire, or will once it is established.
pub fn carrying_tunnel(
    shared: &ControlPlaneState,
    config: &Config,
    wire: &PseudowireConfig,
) -> Option<(TunnelId, TunnelIndexEntry)> {
    let tunnels = shared.directory.circuits().tunnels(wire.peer?).into_iter();
    let tunnels = tunnels.filter_map(|id| Some((id, shared.directory.tunnel(id)?)));
    // The SCCRQ of a half-open tunnel may be forged.
    let is_proven = |facts: &TunnelIndexEntry| {
        facts.state == TunnelState::Established || facts.initiator == Initiator::Local
    };
    // The peer may have opened its tunnel for something else, such as PPP. Then this side dials its own.
    let has_refused = |id, facts: &TunnelIndexEntry| {
        facts.initiator == Initiator::Peer && shared.directory.circuits().has_refused(id)
    };
    tunnels
        .filter(|(id, facts)| is_proven(facts) && !has_refused(*id, facts))
        .filter(|(_, facts)| can_carry(config, facts, wire) && matches_dial_settings(facts, wire))
        .min_by_key(|(_, facts)| facts.state != TunnelState::Established)
}

impl PseudowireDialState {
    fn open(&mut self, shard: &ShardContext, config: &Config, wire: &PseudowireConfig) {
        let (shared, now) = (&shard.shared, shard.now().monotonic);
        let is_due = |backoff: &mut RedialBackoff| backoff.dials(now, shard.entropy.borrow_mut().next_u16());
        let Some(peer) = wire.peer else { return };
        match carrying_tunnel(shared, config, wire) {
            Some((tunnel, facts)) => {
                let is_ours =
                    runs_on_shard(shard, tunnel) && !shared.gate.departures.is_going(tunnel.group());
                // For a static pseudowire, the backoff was already applied to its tunnel, and opening the
                // session cannot fail.
                if facts.state == TunnelState::Established
                    && is_ours
                    && (wire.is_static() || is_due(self.sessions.entry(wire.name.clone()).or_default()))
                {
                    shared.command_tunnel(
                        tunnel,
                        TunnelCommand::OpenCircuit(Box::new(circuit(shared, config, wire))),
                    );
                }
            }
            None if wire.is_static() => {
                if is_responsible_for(shard, &wire.name)
                    && is_due(self.sessions.entry(wire.name.clone()).or_default())
                {
                    dialler::open_static(shard, &wire.name, static_addresses(config, wire, peer));
                }
            }
            None => {
                if is_responsible_for(shard, &peer.to_string())
                    && is_due(self.tunnels.entry(peer).or_default())
                {
                    TargetLns::for_pseudowire(config, wire)
                        .iter()
                        .for_each(|target| _ = dialler::dial(shard, target));
                }
            }
        }
    }

    fn reconcile(&mut self, shard: &ShardContext, config: &Config) {
        let (circuits, now) = (shard.shared.directory.circuits(), shard.now().monotonic);
        let wires: BTreeMap<&str, _> =
            config.pseudowires.iter().map(|wire| (wire.name.as_str(), wire)).collect();
        let peers: BTreeSet<_> = config.pseudowires.iter().filter_map(|wire| wire.peer).collect();
        circuits.retain(|name| wires.contains_key(name), |peer| peers.contains(&peer));
        self.sessions.retain(|name, _| wires.contains_key(name.as_str()));
        self.tunnels.retain(|peer, _| peers.contains(peer));
        for (name, status) in circuits.all() {
            let wire = wires.get(name.as_str()).copied();
            let mut is_replaced = false;
            for (_, ids) in status.sessions.iter().rev() {
                let is_open =
                    shard.shared.directory.session(ids.0, ids.1).is_some_and(|facts| facts.row.is_open());
                if runs_on_shard(shard, ids.0)
                    && let Some(command) = reconcile_command(&shard.shared, config, *ids, wire, is_replaced)
                {
                    shard.shared.command_tunnel(ids.0, command);
                }
                is_replaced |= is_open;
            }
            if is_replaced {
                let of_tunnel = wire.and_then(|wire| self.tunnels.get_mut(&wire.peer?));
                self.sessions
                    .get_mut(&name)
                    .into_iter()
                    .chain(of_tunnel)
                    .for_each(|backoff| backoff.note_up(now));
            }
        }
    }
}

/// Returns the tunnel command that makes a session match `wire`. `is_replaced` means that a newer session is
/// open (V-32).
fn reconcile_command(
    shared: &ControlPlaneState,
    config: &Config,
    (tunnel, session): SessionIds,
    wire: Option<&PseudowireConfig>,
    is_replaced: bool,
) -> Option<TunnelCommand> {
    let clear = |why, detail| Some(TunnelCommand::ClearCircuit(session, why, detail));
    let (carrier, facts) = (shared.directory.tunnel(tunnel)?, shared.directory.session(tunnel, session)?);
    let Some(wire) = wire else {
        return clear(Why::Operator, "the [[pseudowire]] was removed from the configuration");
    };
    let (stored, requested) = (facts.row.ethernet.as_deref()?, facts.row.pseudowire.as_deref()?);
    let wanted = circuit(shared, config, wire);
    let is_same = can_carry(config, &carrier, wire)
        && (!stored.is_dialled || matches_dial_settings(&carrier, wire))
        && facts.row.grant.identity.server_group == wanted.accounting
        && ethernet::attachment(stored) == wire.attachment()
        && requested.kind == u32::from(wanted.wire.kind)
        && (wire.is_static() || requested.remote_end_id.is_empty() || wire.has_id(&requested.remote_end_id));
    if !is_same {
        return clear(Why::Operator, "the [[pseudowire]] was changed");
    }
    if is_replaced {
        return clear(Why::Replaced, "");
    }
    let mut row = holdfast_cluster::records::SessionRow::clone(&facts.row);
    wanted.write(&mut row);
    (row != *facts.row).then(|| TunnelCommand::UpdateCircuit(session, Box::new(wanted)))
}

fn can_carry(config: &Config, tunnel: &TunnelIndexEntry, wire: &PseudowireConfig) -> bool {
    match wire.peer.filter(|_| wire.is_static()) {
        Some(peer) => {
            tunnel.profile.strip_prefix(STATIC_PREFIX) == Some(&wire.name)
                && (tunnel.local, tunnel.peer) == static_addresses(config, wire, peer)
        }
        None => lac_of(config, tunnel).is_some_and(|lac| wire.is_for(lac, tunnel.peer.ip())),
    }
}

/// Returns `false` if this side has dialled the tunnel with a different transport, port or source address
/// than the pseudowire specifies.
fn matches_dial_settings(tunnel: &TunnelIndexEntry, wire: &PseudowireConfig) -> bool {
    let has_ends = || {
        header::transport(&tunnel.peer) == wire.transport()
            && tunnel.dialled_address().port() == wire.peer_port
            && wire.source.is_none_or(|source| tunnel.local.is_some_and(|local| local.ip() == source))
    };
    wire.signalling != Signalling::Dial || tunnel.initiator == Initiator::Peer || has_ends()
}

fn static_addresses(
    config: &Config,
    wire: &PseudowireConfig,
    peer: IpAddr,
) -> (Option<SocketAddr>, SocketAddr) {
    dialler::tunnel_addresses(config, wire.source, SocketAddr::new(peer, wire.peer_port), wire.transport())
}
