//! Tracks the IPsec channel of each protected tunnel: the outgoing interface in routed mode, or the security
//! association (SA) in transport mode.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_control::actors::context::NodeHandles;
use holdfast_dataplane::ipsec::{InterfaceIndex, Mark, Mode, SasAndInterfaces};
use holdfast_io::tasks;
use holdfast_protocol::TunnelId;
use holdfast_table::messages::TunnelCommand;
use tokio::time::MissedTickBehavior;

/// A changed route or SA is noticed within this time.
const INTERVAL: Duration = Duration::from_millis(100);
/// While no SA changes, tunnels in transport mode are checked only every Nth tick. That check covers tunnels
/// that this node has taken over.
const TICKS_PER_CHECK: u32 = 10;

/// Updates the tunnels' IPsec channels periodically. Spawn it as a task.
pub(crate) async fn run(shared: Arc<NodeHandles>) {
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut seen, mut successors) = (Arc::default(), HashMap::new());
    for tick in (0..TICKS_PER_CHECK).cycle() {
        ticks.tick().await;
        let channels = shared.ipsec.view().channels.clone();
        let has_changed = !Arc::ptr_eq(&std::mem::replace(&mut seen, channels.clone()), &channels);
        if has_changed || tick == 0 {
            confirm_associations(&shared, &channels, &mut successors);
        }
        if has_changed || !channels.interfaces().is_empty() {
            let shared = shared.clone();
            // The kernel can be slow while another process changes many routes.
            tasks::blocking(move || update_routed_interfaces(&shared)).await;
        }
    }
}

/// Sends a HELLO on each tunnel that has a new SA, because an SA carries data only after the peer has
/// answered through it.
///
/// After a crash of either IKE daemon, the kernel still has an SA that the peer has replaced. Each tunnel
/// therefore tries a newer SA, but only once, because a peer may prefer the older one. `successors` records
/// these attempts.
fn confirm_associations(
    shared: &NodeHandles,
    channels: &SasAndInterfaces,
    successors: &mut HashMap<TunnelId, Mark>,
) {
    let tried = std::mem::take(successors);
    for (id, tunnel) in shared.directory.ipsec_tunnels(Mode::Transport) {
        let (channel, tried) = (tunnel.shared.channel(), tried.get(&id).copied());
        let is_confirmed = channels.confirmed(channel, tunnel.peer).is_some();
        let successor = match is_confirmed {
            true => channels.successor(channel, tunnel.peer),
            false => tried,
        };
        successors.extend(successor.map(|mark| (id, mark)));
        if is_confirmed && (successor.is_none() || successor == tried) {
            continue;
        }
        // Clear the tunnel's channel, which holds the SA's packet mark, because another client's SA may get
        // the same mark later.
        tunnel.shared.clear_channel(channel);
        if channels.newest(tunnel.peer).is_some() && shared.table.published().owns(id) {
            shared.engine.command_tunnel(id, TunnelCommand::Probe);
        }
    }
}

fn update_routed_interfaces(shared: &NodeHandles) {
    let mut routes = HashMap::new();
    for (_, tunnel) in shared.directory.ipsec_tunnels(Mode::Routed) {
        let (local, peer) = (tunnel.local.map(|local| local.ip()), tunnel.peer.ip());
        let route = routes.entry((local, peer));
        // If the route lookup fails, it is safe to keep the previous interface.
        if let Ok(interface) = route.or_insert_with(|| shared.ipsec.interface_to(local, peer)) {
            tunnel.shared.set_channel(interface.map_or(0, InterfaceIndex::get));
        }
    }
}
