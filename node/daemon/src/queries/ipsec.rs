//! Describes the IPsec state of this node and of its tunnels, for `status`, `tunnels` and `why`.

use holdfast_api::{IpsecStatus, TunnelIpsec};
use holdfast_control::actors::context::NodeHandles;
use holdfast_dataplane::ipsec::{Mode, Protection};
use holdfast_io::ipsec::{IpsecSnapshot, has_ike_daemon};
use holdfast_protocol::TunnelId;
use holdfast_table::forwarding::ipsec_transport_node::HOLDER_GROUP;
use holdfast_table::indexes::directory::TunnelIndexEntry;

/// Returns this node's IPsec status, or `None` if neither the configuration nor a tunnel uses IPsec.
pub(crate) fn status(shared: &NodeHandles) -> Option<IpsecStatus> {
    let (config, view) = (shared.config.load(), shared.ipsec.view());
    let tunnels = [Mode::Transport, Mode::Routed].map(|mode| shared.directory.ipsec_tunnels(mode)).concat();
    let states = tunnels.iter().filter_map(|(id, facts)| describe(shared, &view, *id, facts));
    let is_used = config.uses_routed_ipsec() || config.uses_transport_ipsec() || !tunnels.is_empty();
    let has_holder = config.cluster.is_some() && !config.ipsec.addresses.is_empty();
    is_used.then(|| IpsecStatus {
        tunnels: tunnels.len() as u64,
        tunnels_without_sa: states.filter(|state| state.is_missing).count() as u64,
        associations: view.channels.associations().len() as u64,
        interfaces: view.channels.interfaces().iter().map(|(_, name)| name.clone()).collect(),
        holder: has_holder.then(|| shared.table.published().owner(HOLDER_GROUP)),
    })
}

/// Returns the problems that prevent this node from serving peers with IPsec.
pub(crate) fn warnings(shared: &NodeHandles) -> Vec<String> {
    let config = shared.config.load();
    if config.is_witness() {
        return Vec::new();
    }
    let mut warnings = shared.ipsec.view().problems.clone();
    if config.uses_transport_ipsec() && has_ike_daemon() == Some(false) {
        let text = "no IKE daemon listens on UDP port 500, so no client can set up IPsec; start strongSwan";
        warnings.push(text.to_owned());
    }
    warnings
}

/// A tunnel's IPsec state on this node. `None` for a plain tunnel.
pub(crate) fn of_tunnel(shared: &NodeHandles, id: TunnelId) -> Option<TunnelIpsec> {
    describe(shared, &shared.ipsec.view(), id, &shared.directory.tunnel(id)?)
}

fn describe(
    shared: &NodeHandles,
    view: &IpsecSnapshot,
    id: TunnelId,
    tunnel: &TunnelIndexEntry,
) -> Option<TunnelIpsec> {
    let protection = match tunnel.initiator {
        holdfast_cluster::Initiator::Local => tunnel.ipsec.into(),
        holdfast_cluster::Initiator::Peer => view.rules.protection(tunnel.ipsec, tunnel.local, tunnel.peer),
    };
    let (channels, channel) = (&view.channels, tunnel.shared.channel());
    let (mode, found) = match protection {
        Protection::Plain => return None,
        Protection::Conflict => ("conflict", Err("blocked, because the setting has changed")),
        Protection::Ipsec(Mode::Routed) => {
            let interface = channels.interface(channel).map(|(_, name)| format!("through {name}"));
            ("routed", interface.ok_or("no route through an IPsec interface"))
        }
        Protection::Ipsec(Mode::Transport) => {
            let published = shared.table.published();
            let sa = channels.confirmed(channel, tunnel.peer).or_else(|| channels.newest(tunnel.peer));
            let remote_owner =
                || (!published.owns(id)).then(|| format!("on node {}", published.owner(id.group())));
            ("required", sa.map(|sa| sa.description.clone()).or_else(remote_owner).ok_or("no SA"))
        }
    };
    Some(TunnelIpsec {
        mode: mode.to_owned(),
        is_missing: found.is_err(),
        text: found.unwrap_or_else(str::to_owned),
    })
}
