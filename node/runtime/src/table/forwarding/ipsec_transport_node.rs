//! Decides which node serves the clients that use IPsec in transport mode. This module does no I/O.
//!
//! Only one node can hold a client's SA, and that node must own the client's tunnel. Tunnels move between
//! nodes in 256 groups. The owner of one fixed group therefore announces the IPsec addresses, and opens these
//! tunnels in groups that move together with that group.

use holdfast_cluster::NodeId;
use holdfast_cluster::table::preferred_owner;
use holdfast_protocol::Group;

/// The group whose owner announces `[ipsec] addresses`.
pub const HOLDER_GROUP: Group = Group::new(0);

/// Sorts groups into tiers by how many successive failovers leave them on the same node as [`HOLDER_GROUP`].
/// The groups of the first tier are always on that node. This applies before table version 11, where a
/// failover picks new owners by rendezvous hashing.
pub fn tiers(groups: &[Group], members: &[NodeId]) -> Vec<Vec<Group>> {
    let mut tiers = vec![Vec::new(); members.len() + 1];
    for group in groups {
        let mut left = members.to_vec();
        let owner = |group, left: &[NodeId]| preferred_owner(group, left.iter().copied());
        while let Some(holder) = owner(HOLDER_GROUP, &left).filter(|node| owner(*group, &left) == Some(*node))
        {
            left.retain(|node| *node != holder);
        }
        tiers[left.len()].push(*group);
    }
    tiers.retain(|tier| !tier.is_empty());
    tiers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preferred_tunnel_groups_always_belong_to_the_ipsec_node() {
        let groups: Vec<_> = Group::all().collect();
        // The manual gives the capacity that follows from these numbers.
        for (count, size) in [(0, 256), (3, 37), (5, 3)] {
            let members: Vec<_> = (1..=count).map(NodeId::new).collect();
            let tiers = tiers(&groups, &members);
            assert_eq!((tiers[0].len(), tiers.concat().len()), (size, 256), "{count} members");
            for up in 0..1_u64 << count {
                let up = || members.iter().copied().filter(|node| up >> (node.get() - 1) & 1 == 1);
                let holder = preferred_owner(HOLDER_GROUP, up());
                assert!(tiers[0].iter().all(|group| preferred_owner(*group, up()) == holder));
            }
        }
    }
}
