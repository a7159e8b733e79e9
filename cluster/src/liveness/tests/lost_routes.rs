//! Tests of leases and failover for nodes that have lost their routes to the LACs.

use std::collections::BTreeSet;

use super::*;
use crate::liveness::Reassign;

const LACS_UNREACHABLE: Reachability = Reachability { lacs: RouteState::Lost, core: RouteState::There };

/// Returns a member's status, with the LACs unreachable if `no_route` is set.
fn status_with_reachability(no_route: bool) -> Standing {
    let mut status = status_with_leader(1);
    let lacs = if no_route { RouteState::Lost } else { RouteState::There };
    let reachability = Reachability { lacs, core: RouteState::There };
    reachability.write_to_status(&mut status);
    status
}

/// Delivers a probe in which node 3 reports its reachability. Returns the granted lease in milliseconds.
fn request_lease(liveness: &mut Liveness, now: u64, no_route: bool) -> u32 {
    let probe = Probe { sequence: now, boot: 1, standing: Some(status_with_reachability(no_route)) };
    deliver_message(liveness, at(now), 3, Body::Probe(probe));
    let granted = sent_messages(&drain(liveness)).into_iter().find_map(|(_, body)| match body {
        Body::Ack(ack) => Some(ack.lease_ms),
        Body::Probe(_) => None,
    });
    granted.expect("acknowledged")
}

/// Runs a probe round in which node 3 reports its reachability. Returns the reassignments that are then due.
fn run_round_and_reassign(liveness: &mut Liveness, now: u64, no_route: bool) -> Vec<Reassign> {
    run_probe_round(liveness, now, no_route);
    liveness.reassign(at(now), &groups(), &BTreeSet::new())
}

/// Runs a probe round in which node 3 reports its reachability.
fn run_probe_round(liveness: &mut Liveness, now: u64, no_route: bool) {
    run_round_with(liveness, now, [status_with_leader(1), status_with_reachability(no_route)]);
}

#[test]
fn every_probe_and_ack_reports_reachability() {
    let mut liveness = one_of_three(2);
    for (sequence, lacs) in (9..).zip([RouteState::Lost, RouteState::InDoubt, RouteState::There]) {
        let reachability = Reachability { lacs, core: RouteState::There };
        liveness.set_reachability(reachability);
        liveness.handle_timeout(liveness.poll_timeout());
        let probe = Probe { sequence, boot: 4, standing: Some(status_with_leader(2)) };
        deliver_message(&mut liveness, at(0), 3, Body::Probe(probe));
        let reported: Vec<Reachability> = sent_messages(&drain(&mut liveness))
            .iter()
            .map(|(_, body)| match body {
                Body::Probe(probe) => probe.standing,
                Body::Ack(ack) => ack.standing,
            })
            .map(|status| Reachability::from_status(&status.expect("always")))
            .collect();
        assert_eq!(reported, [reachability; 3]);
        assert_eq!(liveness.reachability()[&NodeId::new(1)], reachability);
    }
}

#[test]
fn node_without_routes_loses_its_lease_and_then_its_groups() {
    let mut liveness = one_of_three(1);
    run_probe_rounds(&mut liveness, 0, 1_000, &[2, 3], 1);
    assert_eq!(run_round_and_reassign(&mut liveness, 1_000, false), []);
    assert!(request_lease(&mut liveness, 1_000, false) > 0);
    assert_eq!(run_round_and_reassign(&mut liveness, 1_020, true), []);
    assert_eq!(request_lease(&mut liveness, 1_021, true), 0);
    for now in (1_040..1_240).step_by(20) {
        assert_eq!(run_round_and_reassign(&mut liveness, now, true), [], "{now}");
        assert_eq!(request_lease(&mut liveness, now, true), 0, "{now}");
    }
    let due = run_round_and_reassign(&mut liveness, 1_240, true);
    let expected =
        Reassign { from: NodeId::new(3), incarnation: 5, alive: NodeId::each([1, 2]), steps_aside: true };
    assert_eq!(due, [expected]);
    assert!(liveness.is_alive(NodeId::new(3)), "it votes and forwards");
    assert_eq!(
        request_lease(&mut liveness, 1_241, false),
        0,
        "the node may not know that it lost its groups"
    );
    liveness.handle_result(NodeId::new(3), 10);
    assert_eq!(run_round_and_reassign(&mut liveness, 1_260, false), []);
    assert!(request_lease(&mut liveness, 1_261, false) > 0);
}

#[test]
fn a_jump_of_the_leaders_clock_does_not_end_a_members_lease() {
    let mut liveness = one_of_three(1);
    run_probe_rounds(&mut liveness, 0, 1_000, &[2, 3], 1);
    assert!(request_lease(&mut liveness, 1_000, false) > 0);
    assert_eq!(run_round_and_reassign(&mut liveness, 1_000, true), []);
    for now in (6_020..6_220).step_by(20) {
        assert_eq!(run_round_and_reassign(&mut liveness, now, true), [], "{now}");
    }
    assert_eq!(run_round_and_reassign(&mut liveness, 6_220, true).len(), 1);
}

#[test]
fn leader_without_routes_drops_its_lease_and_reassigns_its_groups() {
    let mut liveness = one_of_three(1);
    run_probe_rounds(&mut liveness, 0, 1_000, &[2, 3], 1);
    assert_eq!(run_round_and_reassign(&mut liveness, 1_000, false), []);
    assert!(liveness.fresh_until() > Some(at(1_000)));
    liveness.set_reachability(LACS_UNREACHABLE);
    for now in (1_020..1_240).step_by(20) {
        assert_eq!(run_round_and_reassign(&mut liveness, now, false), [], "{now}");
        assert_eq!(liveness.fresh_until(), Some(Duration::ZERO), "{now}");
    }
    assert!(request_lease(&mut liveness, 1_239, false) > 0, "the leader still grants leases");
    let expected =
        Reassign { from: NodeId::new(1), incarnation: 1, alive: NodeId::each([2, 3]), steps_aside: true };
    assert_eq!(run_round_and_reassign(&mut liveness, 1_240, false), [expected]);
    let given = groups().map(|group| Ownership { owner: NodeId::new(2), ..group });
    liveness.handle_result(NodeId::new(1), 10);
    assert_eq!(liveness.reassign(at(1_241), &given, &BTreeSet::new()), []);
    assert!(liveness.fresh_until() > Some(at(1_240)), "it owns nothing any more");
}

#[test]
fn leases_continue_if_no_serving_node_has_routes() {
    let mut liveness = one_of_three(1);
    liveness.set_reachability(LACS_UNREACHABLE);
    run_probe_rounds(&mut liveness, 0, 1_000, &[2, 3], 1);
    // Node 2 has routes, but is a witness and serves no LACs.
    for now in (1_000..3_000).step_by(20) {
        run_probe_round(&mut liveness, now, true);
        let due = liveness.reassign(at(now), &groups(), &NodeId::each([2]));
        assert!(due.is_empty(), "{due:?}");
    }
    assert!(request_lease(&mut liveness, 3_000, true) > 0);
}
