use holdfast_protocol::{SessionId, TunnelId};

use super::*;

const ME: NodeId = NodeId::new(1);
const OTHER: NodeId = NodeId::new(2);
const LEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// A session in this group.
fn ids(group: u16) -> SessionIds {
    TunnelId::new(group << 8 | 1).zip(SessionId::new(1)).expect("not zero")
}

fn at(index: u64) -> AppliedLogPosition {
    AppliedLogPosition { index, at: Duration::from_secs(index) }
}

fn vlan(id: u16) -> TrunkAttachment {
    TrunkAttachment { trunk: "trunk".into(), vlan: Vlan::new(id) }
}

/// This node owns the groups 1 and 3, and the other node group 2.
fn holders() -> TrunkOwnership {
    let mut holders = TrunkOwnership::new(ME);
    for (group, owner) in [(1, ME), (2, OTHER), (3, ME)] {
        holders.set_owner(at(1), Group::new(group), owner);
        holders.set_anchored(Group::new(group), true);
    }
    holders
}

/// Returns the sessions that attach at the time of entry `index`, if the other node has applied entry
/// `applied`.
fn attached(holders: &mut TrunkOwnership, index: u64, applied: u64) -> Vec<SessionIds> {
    holders.take_attached(at(index).at, LEASE_TIMEOUT, |_, wanted| applied >= wanted)
}

/// Returns a state in which group 2 moved to this node in entry 5.
fn taken_over() -> TrunkOwnership {
    let mut holders = holders();
    holders.put(at(2), ids(2), vlan(7), 1);
    holders.set_owner(at(5), Group::new(2), ME);
    assert_eq!(attached(&mut holders, 5, 4), []);
    holders
}

#[test]
fn new_owner_attaches_only_after_the_former_owner_has_detached() {
    assert_eq!(attached(&mut taken_over(), 5, 5), [ids(2)]);
    assert_eq!(attached(&mut taken_over(), 6, 4), [ids(2)]);
    let mut holders = taken_over();
    holders.note_fenced(NodeId::new(3));
    assert_eq!(attached(&mut holders, 5, 4), []);
    holders.note_fenced(OTHER);
    assert_eq!(attached(&mut holders, 5, 4), [ids(2)]);
}

#[test]
fn a_newer_session_takes_the_vlan() {
    let mut holders = holders();
    holders.put(at(2), ids(1), vlan(7), 1);
    assert_eq!(attached(&mut holders, 2, 0), [ids(1)]);
    holders.put(at(3), ids(2), vlan(7), 2);
    assert_eq!((holders.take_detached(), attached(&mut holders, 3, 3)), (vec![ids(1)], vec![]));
    holders.put(at(4), ids(3), vlan(7), 3);
    assert_eq!(attached(&mut holders, 4, 3), []);
    assert_eq!(attached(&mut holders, 4, 4), [ids(3)]);
}

#[test]
fn vlan_is_reused_only_after_the_previous_sessions_node_has_detached() {
    let mut holders = holders();
    holders.put(at(2), ids(2), vlan(7), 1);
    holders.remove(at(3), ids(2));
    holders.put(at(3), ids(1), vlan(7), 2);
    assert_eq!(attached(&mut holders, 3, 2), []);
    assert_eq!(attached(&mut holders, 3, 3), [ids(1)]);
}

#[test]
fn vlan_pseudowire_takes_precedence_over_a_whole_port() {
    let mut holders = holders();
    holders.put(at(2), ids(1), vlan(0), 2);
    assert_eq!(attached(&mut holders, 2, 0), [ids(1)]);
    holders.put(at(3), ids(3), vlan(7), 1);
    assert_eq!((holders.take_detached(), attached(&mut holders, 3, 0)), (vec![ids(1)], vec![ids(3)]));
    holders.remove(at(4), ids(3));
    assert_eq!((holders.take_detached(), attached(&mut holders, 4, 0)), (vec![ids(3)], vec![ids(1)]));
}

#[test]
fn node_attaches_a_vlan_only_after_activating_its_tunnel_group() {
    let mut holders = holders();
    holders.set_anchored(Group::new(1), false);
    holders.put(at(2), ids(1), vlan(7), 1);
    assert_eq!(attached(&mut holders, 9, 9), []);
    holders.set_anchored(Group::new(1), true);
    assert_eq!(attached(&mut holders, 9, 9), [ids(1)]);
}

#[test]
fn failover_waits_for_one_lease_that_a_clock_jump_does_not_shorten() {
    const POLL: Duration = Duration::from_millis(10);
    for (jump, expected) in [(Duration::ZERO, 22), (Duration::from_secs(5), 21)] {
        let mut holders = taken_over();
        holders.note_fenced(OTHER);
        let first_attached = (0..100).find(|polls| {
            let now = at(5).at + POLL * *polls + jump * u32::from(*polls > 3);
            holders.advance_clock(now, 22 * POLL);
            !holders.take_attached(now, LEASE_TIMEOUT, |_, _| false).is_empty()
        });
        assert_eq!(first_attached, Some(expected));
    }
}
