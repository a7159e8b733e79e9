//! Finds the reasons to refuse a valid file: what it would break in the running cluster.

use std::collections::HashSet;

use holdfast_aaa::filter_names::FilterScope;
use holdfast_cluster::NodeId;
use holdfast_cluster::records::SessionRow;
use holdfast_config::{Config, MemberConfig};
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::netlink::Netlink;
use holdfast_telemetry::logging::EscapedText;

pub(super) fn find(shared: &NodeHandles, config: &Config) -> Vec<String> {
    let of_members = shared.members.as_ref().and_then(|members| {
        let (own, group) = (config.node.id, members.group());
        let is_member = |node| !config.is_automatic() && group.contains(node) && !members.is_removed(own);
        member_list_error(own, &shared.config.load().members, &config.members, is_member)
    });
    let mut errors = config.service_errors(shared.directory.tunnels() > 0);
    // A node that has started with such an error must still be able to renew its certificate or its members.
    let known = shared.config.load().service_errors(false);
    errors.retain(|error| !known.contains(error));
    errors.extend(
        [of_members, filter_in_use(shared, config), vrf_in_use(shared, config)].into_iter().flatten(),
    );
    errors.extend(config.peers_cut_off(&shared.config.load(), |peer| {
        Some(Netlink::open().ok()?.find_route(None, peer).ok()??.prefix)
    }));
    errors
}

/// Returns an error if the reload would change the name, ID, device or table of a VRF that has sessions.
fn vrf_in_use(shared: &NodeHandles, config: &Config) -> Option<String> {
    let running = shared.config.load();
    shared.directory.vrfs().in_use().into_keys().find_map(|(id, name)| {
        let [before, after] = [&running, config].map(|config| config.space(id)?.vrf);
        let kept = match (before, after) {
            (Some(old), Some(new)) if old.name == new.name => {
                let has_moved = old.name == name && (&old.device, old.table) != (&new.device, new.table);
                has_moved.then(|| format!("device = \"{}\" and table = {}", old.device, old.table))?
            }
            (_, Some(new)) if new.name == name => return None,
            (old, None) if old.is_none_or(|old| old.name != name) => return None,
            _ => "its name and its id".to_owned(),
        };
        Some(format!(
            "vrf: sessions still use the VRF \"{name}\" with id = {id}: keep {kept}, or disconnect them first"
        ))
    })
}

/// Returns an error message if `config` removes a filter that sessions still use. All traffic of those
/// sessions would be dropped.
fn filter_in_use(shared: &NodeHandles, config: &Config) -> Option<String> {
    let running = shared.config.load();
    let known: HashSet<&str> = running.filters.iter().map(|filter| filter.name.as_str()).collect();
    let mut removed = known.clone();
    for filter in &config.filters {
        removed.remove(filter.name.as_str());
    }
    if removed.is_empty() {
        return None;
    }
    let removed_of = |row: &SessionRow| {
        let service = &row.grant.service;
        let mut names =
            service.filters.iter().filter_map(|name| FilterScope::resolve(name, |name| known.contains(name)));
        names.find(|(name, _)| removed.contains(name)).map(|(name, _)| name.to_owned())
    };
    let (_, row) = shared.directory.select(1, |_, facts| removed_of(&facts.row).is_some()).pop()?;
    let name = removed_of(&row)?;
    Some(format!(
        "filter: [[filter]] \"{name}\" was removed, but sessions still use it, for example that of user \
         \"{}\": keep the filter until no session uses it (rules = [] permits everything)",
        EscapedText(row.user().unwrap_or_default())
    ))
}

/// Returns an error message if the new member list is invalid. `own` is this node. A node for which `is_member`
/// is true is still in the Raft group, and must stay in the list.
fn member_list_error(
    own: NodeId,
    running: &[MemberConfig],
    members: &[MemberConfig],
    is_member: impl Fn(NodeId) -> bool,
) -> Option<String> {
    let is_listed = |id: NodeId| members.iter().any(|member| member.id == id);
    let missing = running.iter().find(|member| !is_listed(member.id) && is_member(member.id));
    if let Some(MemberConfig { id, address, .. }) = missing {
        return Some(format!(
            "member: the file has no [[member]] with id = {id} ({address}), but node {id} is still a member \
             of the cluster: restore the section, or run \"holdfast cluster remove {id}\" first"
        ));
    }
    // The addresses in the file are distinct, but this node keeps its old address until it restarts.
    let of_own = &members.iter().find(|member| member.id == own)?.address;
    let taken = members.iter().find(|member| member.id != own && member.address == *of_own)?;
    Some(format!(
        "member: {of_own} is this node's address until this node restarts, so node {} cannot use it yet",
        taken.id
    ))
}

#[cfg(test)]
mod tests {
    use holdfast_config::MemberAddress;

    use super::*;

    fn member(id: u64, host: u8) -> MemberConfig {
        MemberConfig {
            id: NodeId::new(id),
            address: MemberAddress::At(([10, 0, 0, host], 1710).into()),
            witness: false,
            name: None,
            neighbours: Vec::new(),
            lac_neighbours: Vec::new(),
            core_neighbours: Vec::new(),
        }
    }

    #[test]
    fn reload_cannot_drop_a_current_member_from_the_list() {
        let running = [member(1, 1), member(2, 2), member(3, 3)];
        let mistyped = [member(1, 1), member(2, 2), member(33, 3)];
        let why =
            member_list_error(NodeId::new(1), &running, &mistyped, |id| id.get() <= 3).expect("a mistake");
        assert!(why.contains("no [[member]] with id = 3 (10.0.0.3:1710)"), "{why}");
        assert!(why.contains("holdfast cluster remove 3"), "{why}");
        assert_eq!(member_list_error(NodeId::new(1), &running, &mistyped, |id| id.get() < 3), None);
        let grown = [member(1, 1), member(2, 2), member(3, 9), member(4, 4)];
        assert_eq!(member_list_error(NodeId::new(1), &running, &grown, |id| id.get() <= 3), None);
    }

    #[test]
    fn reload_cannot_give_this_nodes_address_to_another_member() {
        let running = [member(1, 1), member(2, 2)];
        let swapped = [member(1, 1), member(2, 1)];
        let why = member_list_error(NodeId::new(1), &running, &swapped, |_| true).expect("a mistake");
        assert!(why.contains("10.0.0.1:1710 is this node's address"), "{why}");
    }
}
