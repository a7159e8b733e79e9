//! Tests of a single failure detector: its probes, its lease, and which members it declares down.

mod full_disk;
mod isolation;
mod lost_routes;
mod sick;

use std::assert_matches;
use std::time::Duration;

use proptest::prelude::*;
use prost::Message;

use super::{Liveness, Members, Output, ProbeError, View};
use crate::datagrams::ReportedRoute;
use crate::datagrams::{Datagram, Probe, ProbeAck, Standing, datagram::Body};
use crate::ids::{Epoch, NodeId};
use crate::limits::{NO_QUORUM_MS, PROBE_OCTETS_MAX};
use crate::reachability::{Reachability, RouteState};
use crate::table::Ownership;
use crate::testing::by_node;

const T0: Duration = Duration::from_secs(1_000);
const BOOT: u64 = 77;

fn at(milliseconds: u64) -> Duration {
    T0 + Duration::from_millis(milliseconds)
}

fn view(leader: u64) -> View {
    View { leader: NodeId::new(leader), term: 3, applied: 10, last: 10, incarnation: 1 }
}

fn status_with_leader(leader: u64) -> Standing {
    Standing {
        term: 3,
        leader,
        applied: 10,
        incarnation: 5,
        lacs: ReportedRoute::There.into(),
        core: ReportedRoute::There.into(),
        wanted_timeout_ms: 300,
        ..Standing::default()
    }
}

/// Returns the detector of node 1 in a cluster of three, started at `T0` with the given leader.
fn one_of_three(leader: u64) -> Liveness {
    let mut liveness =
        Liveness::new(NodeId::new(1), BOOT, Members::voting(NodeId::each::<Vec<_>>(1..=3)), T0);
    liveness.set_view(T0, view(leader));
    liveness.set_reachability(Reachability { lacs: RouteState::There, core: RouteState::There });
    liveness
}

/// Returns three tunnel groups, one owned by each of nodes 1 to 3. Node 1 is the node under test.
fn groups() -> [Ownership; 3] {
    [(1, 1), (2, 5), (3, 5)].map(|(owner, incarnation)| Ownership {
        owner: NodeId::new(owner),
        epoch: Epoch::new(1),
        incarnation,
    })
}

fn drain(liveness: &mut Liveness) -> Vec<Output> {
    std::iter::from_fn(|| liveness.poll_output()).collect()
}

fn sent_messages(outputs: &[Output]) -> Vec<(u64, Body)> {
    let sent = outputs.iter().filter_map(|output| match output {
        Output::Send { to, octets } => Some((to.get(), Datagram::decode(octets.as_slice()).ok()?.body?)),
        Output::Down(_) | Output::Back(_) | Output::LacksQuorum(_) => None,
    });
    sent.collect()
}

fn deliver_message(liveness: &mut Liveness, now: Duration, from: u64, body: Body) {
    let octets = Datagram { body: Some(body) }.encode_to_vec();
    liveness.handle_message(now, NodeId::new(from), &octets).expect("well formed");
}

fn ack(sequence: u64, leader: u64, lease_ms: u32) -> Body {
    ack_with_status(sequence, status_with_leader(leader), lease_ms)
}

fn ack_with_status(sequence: u64, status: Standing, lease_ms: u32) -> Body {
    Body::Ack(ProbeAck { sequence, boot: BOOT, standing: Some(status), lease_ms, other_support_ms: 10_000 })
}

/// Runs a probe round that nodes 2 and 3 acknowledge with these statuses, and without a lease.
fn run_round_with(liveness: &mut Liveness, now: u64, statuses: [Standing; 2]) {
    liveness.handle_timeout(at(now));
    let sequence = liveness.next_sequence - 1;
    for (node, status) in (2..).zip(statuses) {
        deliver_message(liveness, at(now), node, ack_with_status(sequence, status, 0));
    }
    drain(liveness);
}

/// Returns the reassignments that are due, as (old owner, candidates).
fn due_moves(liveness: &mut Liveness, now: u64) -> Vec<(u64, Vec<u64>)> {
    let due = liveness.reassign(at(now), &groups(), &[].into());
    due.iter().map(|due| (due.from.get(), due.alive.iter().map(|node| node.get()).collect())).collect()
}

/// Runs a probe round every 20 ms from `from` to `to`. The `answering` nodes acknowledge immediately.
fn run_probe_rounds(
    liveness: &mut Liveness,
    from: u64,
    to: u64,
    answering: &[u64],
    leader: u64,
) -> Vec<Output> {
    let mut outputs = Vec::new();
    for time in (from..to).step_by(20) {
        liveness.handle_timeout(at(time));
        let sequence = liveness.next_sequence - 1;
        for node in answering {
            deliver_message(liveness, at(time), *node, ack(sequence, leader, 200));
        }
        outputs.extend(drain(liveness).into_iter().filter(|output| !matches!(output, Output::Send { .. })));
    }
    outputs
}

#[test]
fn all_members_are_probed_every_20_ms() {
    let mut liveness = one_of_three(2);
    assert_eq!(liveness.poll_timeout(), T0);
    liveness.handle_timeout(T0);
    let status = Standing { incarnation: 1, ..status_with_leader(2) };
    let probe = Body::Probe(Probe { sequence: 1, boot: BOOT, standing: Some(status) });
    assert_eq!(sent_messages(&drain(&mut liveness)), [(2, probe), (3, probe)]);
    assert_eq!(liveness.poll_timeout(), at(20));
    liveness.handle_timeout(at(19));
    assert_eq!(drain(&mut liveness), []);
}

#[test]
fn a_probe_is_acknowledged() {
    let mut liveness = one_of_three(2);
    let probe = Probe { sequence: 9, boot: 4, standing: Some(status_with_leader(2)) };
    deliver_message(&mut liveness, at(0), 3, Body::Probe(probe));
    let expected = ProbeAck {
        sequence: 9,
        boot: 4,
        standing: Some(Standing { incarnation: 1, ..status_with_leader(2) }),
        lease_ms: 0,
        other_support_ms: 0,
    };
    assert_eq!(sent_messages(&drain(&mut liveness)), [(3, Body::Ack(expected))]);
}

#[test]
fn follower_lease_lasts_200_ms_from_sending_the_probe() {
    let mut liveness = one_of_three(2);
    assert_eq!(liveness.fresh_until(), Some(Duration::ZERO));
    liveness.handle_timeout(at(0));
    deliver_message(&mut liveness, at(30), 3, ack(1, 2, 200));
    assert_eq!(liveness.fresh_until(), Some(Duration::ZERO), "not from the leader");
    deliver_message(&mut liveness, at(40), 2, ack(1, 2, u32::MAX));
    assert_eq!(liveness.fresh_until(), Some(at(200)));
    liveness.set_view(at(50), View { leader: NodeId::new(3), term: 4, ..view(2) });
    assert_eq!(liveness.fresh_until(), Some(Duration::ZERO), "another leader");
}

#[test]
fn follower_lease_does_not_outlast_the_leader_lease() {
    let mut liveness = one_of_three(2);
    liveness.handle_timeout(at(0));
    deliver_message(&mut liveness, at(10), 2, ack(1, 2, 60));
    assert_eq!(liveness.fresh_until(), Some(at(60)));
}

#[test]
fn leader_lease_comes_from_a_quorum_and_caps_follower_leases() {
    let mut liveness = one_of_three(1);
    liveness.handle_timeout(at(0));
    assert_eq!(liveness.fresh_until(), Some(Duration::ZERO));
    deliver_message(&mut liveness, at(5), 2, ack(1, 1, 0));
    assert_eq!(liveness.fresh_until(), Some(at(200)));
    drain(&mut liveness);
    let probe = Body::Probe(Probe { sequence: 1, boot: 1, standing: Some(status_with_leader(1)) });
    deliver_message(&mut liveness, at(8), 2, probe);
    deliver_message(&mut liveness, at(8), 3, probe);
    let leases: Vec<u32> = sent_messages(&drain(&mut liveness))
        .iter()
        .filter_map(|(_, body)| match body {
            Body::Ack(ack) => Some(ack.lease_ms),
            Body::Probe(_) => None,
        })
        .collect();
    assert_eq!(leases, [192, 0], "node 3 never sent an ack");
}

#[test]
fn leader_has_no_lease_until_it_has_applied_its_log() {
    let mut liveness = one_of_three(2);
    liveness.set_view(at(0), View { leader: NodeId::new(1), term: 4, last: 12, ..view(1) });
    liveness.handle_timeout(at(0));
    let status = Standing { term: 4, ..status_with_leader(1) };
    let ack = ProbeAck { sequence: 1, boot: BOOT, standing: Some(status), ..ProbeAck::default() };
    deliver_message(&mut liveness, at(1), 2, Body::Ack(ack));
    assert_eq!(liveness.fresh_until(), Some(Duration::ZERO));
    liveness.set_view(at(2), View { leader: NodeId::new(1), term: 4, applied: 12, last: 12, incarnation: 1 });
    assert_eq!(liveness.fresh_until(), Some(at(200)));
}

#[test]
fn standalone_node_always_has_a_lease_and_a_quorum() {
    let mut liveness = Liveness::new(NodeId::new(1), BOOT, Members::voting(NodeId::each::<Vec<_>>([1])), T0);
    assert_eq!(liveness.fresh_until(), None);
    liveness.set_view(T0, view(1));
    assert_eq!(run_probe_rounds(&mut liveness, 0, 5_000, &[], 1), []);
    assert!(liveness.judgement(at(5_000)).is_some());
}

#[test]
fn new_leader_waits_for_earlier_leases_to_expire() {
    let mut liveness = one_of_three(2);
    run_probe_rounds(&mut liveness, 0, 1_000, &[2, 3], 2);
    // Node 1 acknowledges the old leader's probes until just before it becomes the leader.
    let probe = Body::Probe(Probe { sequence: 1, boot: 1, standing: Some(status_with_leader(2)) });
    deliver_message(&mut liveness, at(981), 2, probe);
    liveness.set_view(at(1_000), View { term: 3, ..view(1) });
    liveness.handle_closed(at(1_000), NodeId::new(2));
    run_probe_rounds(&mut liveness, 1_000, 1_200, &[3], 1);
    assert_eq!(liveness.judgement(at(1_200)), None);
    run_probe_rounds(&mut liveness, 1_200, 1_220, &[3], 1);
    let assessment = liveness.judgement(at(1_201)).expect("981 + 220");
    assert_eq!(assessment.down, by_node([(2, 5)]));
    assert_eq!(assessment.alive, by_node([(1, 1), (3, 5)]));
}

#[test]
fn replaced_owner_gets_a_lease_only_after_applying_the_failover() {
    let mut liveness = one_of_three(1);
    run_probe_rounds(&mut liveness, 0, 1_000, &[2, 3], 1);
    let groups = [Ownership { owner: NodeId::new(2), epoch: Epoch::new(1), incarnation: 5 }];
    assert_eq!(liveness.reassign(at(1_000), &groups, &[].into()), []);
    let outputs = run_probe_rounds(&mut liveness, 1_000, 1_400, &[3], 1);
    assert_eq!(outputs, [Output::Down(NodeId::new(2))]);
    let due = liveness.reassign(at(1_390), &groups, &[].into());
    assert_eq!(
        (due.len(), due[0].from, due[0].incarnation, due[0].alive.as_slice()),
        (1, NodeId::new(2), 5, NodeId::each::<Vec<_>>([1, 3]).as_slice())
    );

    assert_eq!(run_probe_rounds(&mut liveness, 1_400, 1_500, &[2, 3], 1), [Output::Back(NodeId::new(2))]);
    let mut sequence = 0;
    let mut lease = |liveness: &mut Liveness, applied| {
        sequence += 1;
        let status = Standing { applied, ..status_with_leader(1) };
        let probe = Probe { sequence, boot: 1, standing: Some(status) };
        deliver_message(liveness, at(1_490), 2, Body::Probe(probe));
        match sent_messages(&drain(liveness)).as_slice() {
            [(2, Body::Ack(ack))] => ack.lease_ms,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(lease(&mut liveness, 50), 0, "a proposal is pending");
    liveness.handle_result(NodeId::new(2), 12);
    assert_eq!(lease(&mut liveness, 11), 0);
    assert!(lease(&mut liveness, 12) > 0);
}

#[test]
fn member_that_refuses_connections_is_down_immediately() {
    let mut liveness = one_of_three(1);
    run_probe_rounds(&mut liveness, 0, 100, &[2, 3], 1);
    liveness.handle_closed(at(90), NodeId::new(3));
    assert_eq!(drain(&mut liveness), [Output::Down(NodeId::new(3))]);
    deliver_message(&mut liveness, at(91), 3, ack(5, 1, 0));
    assert!(!liveness.is_alive(NodeId::new(3)), "a stale ack");
}

#[test]
fn missing_leader_or_quorum_is_reported_after_two_seconds() {
    let mut liveness = one_of_three(2);
    assert_eq!(
        run_probe_rounds(&mut liveness, 0, 1_000, &[2, 3], 2),
        [Output::Back(NodeId::new(2)), Output::Back(NodeId::new(3))]
    );
    liveness.set_view(at(1_000), View { leader: NodeId::NONE, ..view(0) });
    assert_eq!(run_probe_rounds(&mut liveness, 1_000, 980 + NO_QUORUM_MS, &[2, 3], 2), []);
    assert_eq!(
        run_probe_rounds(&mut liveness, 980 + NO_QUORUM_MS, 4_000, &[2, 3], 2),
        [Output::LacksQuorum(true)]
    );
    liveness.set_view(at(4_000), view(2));
    assert_eq!(run_probe_rounds(&mut liveness, 4_000, 4_100, &[2, 3], 2), [Output::LacksQuorum(false)]);
}

#[test]
fn stall_does_not_delay_reporting_an_earlier_quorum_loss() {
    let mut liveness = one_of_three(2);
    run_probe_rounds(&mut liveness, 0, 1_000, &[2, 3], 2);
    assert!(!run_probe_rounds(&mut liveness, 1_000, 1_500, &[], 2).contains(&Output::LacksQuorum(true)));
    let after_stall = run_probe_rounds(&mut liveness, 1_500 + NO_QUORUM_MS, 1_600 + NO_QUORUM_MS, &[], 2);
    assert_eq!(after_stall, [Output::LacksQuorum(true)]);
}

#[test]
fn member_that_never_answered_is_down_after_two_seconds() {
    let mut liveness = one_of_three(1);
    assert_eq!(run_probe_rounds(&mut liveness, 0, 2_000, &[2], 1), [Output::Back(NodeId::new(2))]);
    let assessment = liveness.judgement(at(1_990)).expect("leads");
    assert_eq!(assessment.undecided, NodeId::each([3]));
    assert_eq!(run_probe_rounds(&mut liveness, 2_000, 2_020, &[2], 1), [Output::Down(NodeId::new(3))]);
}

#[test]
fn removed_member_is_not_failed_over_until_its_lease_expires() {
    let mut liveness = one_of_three(1);
    run_probe_rounds(&mut liveness, 0, 1_000, &[2, 3], 1);
    let probe = Body::Probe(Probe { sequence: 1, boot: 1, standing: Some(status_with_leader(1)) });
    deliver_message(&mut liveness, at(985), 3, probe);
    liveness.set_members(at(990), Members::voting(NodeId::each::<Vec<_>>(1..=2)));
    run_probe_rounds(&mut liveness, 1_000, 1_220, &[2], 1);
    assert_eq!(liveness.judgement(at(1_204)).expect("leads").undecided, NodeId::each([3]));
    assert_eq!(liveness.judgement(at(1_205)).expect("leads").undecided, [].into());
    assert_eq!(
        liveness.handle_message(at(1_206), NodeId::new(3), &[]),
        Err(ProbeError::Stranger(NodeId::new(3)))
    );
}

#[test]
fn acks_for_old_rounds_or_an_earlier_process_are_ignored() {
    let mut liveness = one_of_three(1);
    run_probe_rounds(&mut liveness, 0, 400, &[], 1);
    deliver_message(&mut liveness, at(390), 2, ack(1, 1, 0));
    let Body::Ack(of_before) = ack(20, 1, 0) else { unreachable!("expected an ack") };
    deliver_message(&mut liveness, at(390), 2, Body::Ack(ProbeAck { boot: BOOT - 1, ..of_before }));
    assert!(!liveness.is_alive(NodeId::new(2)));
    deliver_message(&mut liveness, at(390), 2, ack(20, 1, 0));
    assert!(liveness.is_alive(NodeId::new(2)));
}

#[test]
fn invalid_datagrams_are_rejected() {
    let mut liveness = one_of_three(1);
    assert_eq!(liveness.handle_message(T0, NodeId::new(2), &[]), Err(ProbeError::UnknownKind));
    let long = vec![0; PROBE_OCTETS_MAX + 1];
    assert_eq!(liveness.handle_message(T0, NodeId::new(2), &long), Err(ProbeError::TooLong(long.len())));
    assert_matches!(liveness.handle_message(T0, NodeId::new(2), &[0xff]), Err(ProbeError::Malformed(_)));
    assert_eq!(liveness.handle_message(T0, NodeId::new(9), &[]), Err(ProbeError::Stranger(NodeId::new(9))));
}

proptest! {
    /// Sends random bytes, and well-formed messages with random fields, at random times. The lease must never
    /// exceed 200 ms.
    #[test]
    fn arbitrary_input_causes_no_panic_and_no_overlong_lease(
        octets in proptest::collection::vec(any::<u8>(), 0..300),
        numbers in any::<[u64; 6]>(),
        lease_ms in any::<u32>(),
        wait in 0u64..100_000,
        leader in 1u64..4,
        full in any::<bool>(),
        [lacs, core] in any::<[i32; 2]>(),
    ) {
        let mut liveness = one_of_three(leader);
        liveness.handle_timeout(T0);
        let _ = liveness.handle_message(at(wait), NodeId::new(2), &octets);
        let [sequence, boot, term, applied, incarnation, other_support_ms] = numbers;
        let wild = Standing { term, leader, applied, incarnation, full, horizon: applied, lacs, core, health: lacs, wanted_timeout_ms: applied as u32 };
        for standing in [wild, status_with_leader(leader)] {
            let standing = Some(standing);
            deliver_message(&mut liveness, at(wait), 2, Body::Probe(Probe { sequence, boot, standing }));
            let ack = ProbeAck { sequence: 1, boot: BOOT, standing, lease_ms, other_support_ms };
            deliver_message(&mut liveness, at(wait), 2, Body::Ack(ack));
        }
        liveness.handle_timeout(at(wait));
        let fresh = liveness.fresh_until().expect("multi-node cluster");
        prop_assert!(fresh <= at(wait + 200));
        let _ = liveness.judgement(at(wait));
        for output in drain(&mut liveness) {
            if let Output::Send { octets, .. } = output {
                prop_assert!(octets.len() <= PROBE_OCTETS_MAX);
            }
        }
    }
}

#[test]
fn a_clock_jump_does_not_end_the_wait_for_the_leases_of_an_earlier_leader() {
    let mut liveness = one_of_three(1);
    run_probe_rounds(&mut liveness, 0, 40, &[2], 1);
    run_probe_rounds(&mut liveness, 5_040, 5_100, &[2], 1);
    assert_eq!(liveness.judgement(at(5_080)), None);
    run_probe_rounds(&mut liveness, 5_100, 5_260, &[2], 1);
    assert!(liveness.judgement(at(5_240)).is_some());
}
