//! Situations that the simulation reaches by a script. Unlike a seed, a script keeps its meaning when the code changes.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::limits::{COMMAND_VERSION, MINIMUM_VERSION};
use holdfast_cluster::records::{SessionRow, SessionState, TunnelState};
use holdfast_cluster::{AddressRefusal, Refusal};
use holdfast_cluster::{Effect, Timers};
use holdfast_lab::caller::data_message;
use holdfast_lab::vendor_profiles::VendorProfile;
use holdfast_lns::rows::terminating;
use holdfast_protocol::header::ControlHeader;
use holdfast_protocol::message::Message;
use holdfast_telemetry::metrics::Counter;
use holdfast_testbed::invariants::{AUDIT_DURATION, service};
use holdfast_testbed::sim::*;

use super::script::{Outcome, Script, assert_finds, ms, paths_of, plain};

fn power_off_each_node(bug: Option<Bug>) -> Outcome {
    let mut script = Script::start(plain(bug)).expect("the bug needs a failover");
    (1..=3).try_for_each(|node| {
        script.power_off(node, 6_000);
        script.wait(10_000)
    })
}

#[test]
fn a_failover_of_five_seconds_is_found() {
    assert_finds(Bug::SlowFailover, "failover", power_off_each_node);
}

#[test]
fn a_new_owner_that_refuses_calls_is_found() {
    assert_finds(Bug::NewOwnerRefusesCalls, "call-setup", power_off_each_node);
}

#[test]
fn a_tunnel_that_is_dropped_at_a_rehash_is_found() {
    assert_finds(Bug::TunnelDroppedAtRehash, "session-survival", |bug| {
        let mut script =
            Script::start(SimulationParams { sites: 0, ..plain(bug) }).expect("the bug needs a rehash");
        (0..3).try_for_each(|_| script.fault(Fault::EcmpRehash, 7_000))
    });
}

#[test]
fn a_node_that_dies_again_right_after_it_has_registered_loses_its_groups() -> Outcome {
    let mut script = Script::start(plain(None))?;
    let leader = script.leader();
    let node = leader % 3 + 1;
    script.power_off(node, 60_000);
    script
        .world
        .propose(leader, holdfast_cluster::commands::Take { groups: Vec::new(), node, incarnation: 100 });
    script.wait(5_000)?;
    assert_eq!(script.groups_of(node), 0);
    Ok(())
}

/// The restart needs a commit, which takes longer here than the message's way from the LAC.
#[test]
fn a_message_that_arrives_while_its_tunnel_restarts_needs_no_second_copy() -> Outcome {
    let setup = plain(None);
    let inside = NetworkConditions { least: ms(20), most: ms(21), ..setup.inside };
    let mut script = Script::start(SimulationParams { sites: 0, inside, ..setup })?;
    let mut copies = BTreeMap::new();
    script.watch(40_000, |world, event| {
        if let ObservedEvent::PeerSent { peer: Peer::Lac(_), tunnel: Some(tunnel), ns, .. } = event {
            let (first, count) = copies.entry(tunnel).or_insert_with(|| {
                world.panic_tunnel(tunnel);
                (ns, 0)
            });
            *count += u32::from(ns == *first);
        }
    })?;
    assert!(copies.len() >= 4 && copies.values().all(|(_, count)| *count == 1), "{copies:?}");
    Ok(())
}

/// The subscribers' hang-ups wait for the quorum. A core that was restored from the open row would not end its call.
#[test]
fn a_session_that_panics_while_its_change_is_pending_follows_that_change() -> Outcome {
    let mut script = Script::start(SimulationParams { lacs: 8, sites: 0, echoes: false, ..plain(None) })?;
    let sessions_of = |world: &World, is_wanted: fn(&SessionRow) -> bool| {
        let tunnels = world.process(1).expect("it runs").replica().table().tunnels();
        let rows = tunnels.flat_map(|(id, it)| it.sessions().map(move |(session, row)| ((id, session), row)));
        Vec::from_iter(rows.filter(|(_, row)| is_wanted(row)).map(|(ids, _)| ids))
    };
    let is_terminating = |row: &SessionRow| terminating::cause(row).is_some();
    [2, 3].into_iter().for_each(|node| script.power_off(node, 90_000));
    script.wait(89_900)?;
    sessions_of(&script.world, SessionRow::is_open)
        .into_iter()
        .for_each(|it| script.world.panic_session(1, it));
    script.world.end_faults();
    let mut terminated = false;
    script.watch(10_000, |world, _| terminated |= !sessions_of(world, is_terminating).is_empty())?;
    assert!(terminated, "no hang-up was pending");
    assert_eq!(sessions_of(&script.world, is_terminating), []);
    Ok(())
}

/// A follower freezes just before it learns that the table has accepted its new tunnel, but not of the failover.
#[test]
fn a_former_owner_that_wakes_up_sends_no_old_sccrp() -> Outcome {
    let mut script = Script::start(SimulationParams { lacs: 1, sites: 0, ..plain(None) })?;
    let (leader, mut frozen, mut applied, mut sent) = (script.leader(), None, 0, 0);
    while frozen.is_none() {
        script.world.add_lac();
        script.watch(12_000, |world, event| match event {
            ObservedEvent::Effect { node, effect: Effect::TunnelChanged { tunnel, row } }
                if row.state() == TunnelState::HalfOpen =>
            {
                applied += u32::from(frozen == Some((node, tunnel)));
                let node = world.furthest_table().expect("a node runs").ownership(tunnel.group()).owner.get();
                if frozen.is_none() && node != leader {
                    world.inject_fault(Fault::Pause { node, duration: ms(5_000) });
                    world.inject_fault(Fault::Partition { paths: paths_of(node), duration: ms(6_000) });
                    frozen = Some((node, tunnel));
                }
            }
            ObservedEvent::Control { node, tunnel, .. } => sent += u32::from(frozen == Some((node, tunnel))),
            _ => {}
        })?;
    }
    assert!(applied > 0 && sent == 0, "{applied} {sent}");
    script.finish()
}

/// Node 1 discards messages until the others return. The LACs then only send HELLOs.
fn ride_through(bug: Option<Bug>) -> Outcome<Script> {
    ride_through_in(plain(bug))
}

fn ride_through_in(setup: SimulationParams) -> Outcome<Script> {
    let mut script = Script::start(setup)?;
    [2, 3].into_iter().for_each(|node| script.power_off(node, 25_000));
    script.wait(24_900)?;
    assert!(!script.world.discarded().is_empty());
    Ok(script)
}

/// The routers may send the majority's calls to this node right after that decision.
#[test]
fn no_message_is_discarded_after_the_decision_that_ends_ride_through() -> Outcome {
    let mut world = ride_through(None)?.world;
    let discards = |world: &mut World| {
        let before = world.metrics.get(Counter::RideThroughDiscarded);
        for lac in 0..world.lacs().len() {
            let tunnel = world.lacs()[lac].tunnel();
            let stored = world.furthest_table().zip(tunnel).and_then(|(table, id)| table.tunnel(id));
            if let Some((ns, nr)) = stored.map(|it| (it.row().nr as u16, it.row().ns as u16)) {
                world.deliver(
                    lac,
                    1,
                    Message::Hello.encode(ControlHeader { tunnel, session: None, ns, nr }, None),
                );
            }
        }
        world.metrics.get(Counter::RideThroughDiscarded) - before
    };
    assert!(discards(&mut world) > 0);
    world.end_ride_through(1);
    assert_eq!(discards(&mut world), 0);
    Ok(())
}

#[test]
fn the_first_message_after_a_ride_through_is_answered() {
    assert_finds(Bug::DiscardsNotReported, "session-survival", |bug| {
        let mut script = ride_through(bug)?;
        script.world.end_faults();
        script.wait(25_000)
    });
}

#[test]
fn changes_of_the_owner_do_not_delay_the_skip_after_the_survivor_has_died() {
    assert_finds(Bug::GapCopiesNotStored, "session-survival", |bug| {
        let mut script = ride_through(bug)?;
        script.power_off(1, 60_000);
        // Its bound allows for one handover in a call, and here each call meets several.
        script.exempt = Some("call-setup");
        for node in [2, 3].repeat(12) {
            script.fault(Fault::Command { node, request: OperatorCommand::Drain(node) }, 1_300)?;
        }
        Ok(())
    });
}

#[test]
fn restarts_of_a_tunnel_do_not_delay_the_skip() -> Outcome {
    let mut script = ride_through_in(SimulationParams {
        fault_phase: ms(100_000_000),
        panics_and_coa: false,
        ..plain(None)
    })?;
    script.power_off(1, 60_000);
    let mut sent = BTreeMap::new();
    for _ in 0..150 {
        let mut due = Vec::new();
        script.watch(200, |world, event| {
            if let ObservedEvent::PeerSent { tunnel: Some(tunnel), ns, .. } = event {
                let copies = sent.entry((tunnel, ns)).or_insert(0);
                *copies += 1;
                due.extend((*copies >= 2 && world.discarded().contains_key(&tunnel)).then_some(tunnel));
            }
        })?;
        script.wait(50)?;
        due.into_iter().for_each(|tunnel| script.world.panic_tunnel(tunnel));
    }
    assert!(
        [Counter::TunnelActorRestarts, Counter::TunnelsResynchronized].iter().all(|it| script
            .world
            .metrics
            .get(*it)
            > 0)
    );
    Ok(())
}

/// Without keepalives, only the audit finds a subscriber who has hung up during the outage and does not redial.
#[test]
fn the_audit_ends_the_sessions_whose_cdn_was_discarded() -> Outcome {
    let mut script = Script::start(SimulationParams { echoes: false, lacs: 8, ..plain(None) })?;
    [2, 3].into_iter().for_each(|node| script.power_off(node, 40_000));
    script.wait(40_000)?;
    script.world.end_faults();
    script.wait(AUDIT_DURATION.as_millis() as u64)?;
    script.finish()?;
    assert!(script.world.metrics.get(Counter::SessionsAuditCleared) > 0);
    service::rows_match_subscribers(&script.world)
}

/// Each lost segment stalls the only path of the heartbeats for as long as the shortest lease lasts.
#[test]
fn leases_do_not_lapse_while_udp_is_blocked_and_tcp_loses_packets() -> Outcome {
    for blocks_leader in [true, false] {
        let setup = plain(None);
        let inside = NetworkConditions { loss: 50, ..setup.inside };
        let mut script = Script::start(SimulationParams { inside, ..setup })?;
        let node = if blocks_leader { script.leader() } else { script.leader() % 3 + 1 };
        script.fault(Fault::BlockDatagrams { paths: paths_of(node), duration: ms(60_000) }, 3_000)?;
        script.watch(50_000, |world, _| {
            let lacking = (1..=3).find(|node| !world.process(*node).expect("it runs").has_lease());
            assert_eq!(lacking, None, "at {:?}, with node {node} blocked", world.now());
        })?;
        script.wait(45_000)?;
        assert_eq!(script.world.furthest_table().map(|it| it.timers().timeout()), Some(Timers::TIMEOUT_MIN));
    }
    Ok(())
}

#[test]
fn packet_loss_between_the_nodes_causes_no_election() {
    let elections = |bug| {
        let setup = plain(bug);
        let mut world =
            World::new(SimulationParams { inside: NetworkConditions { loss: 50, ..setup.inside }, ..setup });
        while world.step(ms(3_000)).is_some() {}
        // Without a third voter, the quorum depends on one connection.
        world.retire(3);
        let [before, after] = [6_000, 66_000].map(|end| {
            while world.step(ms(end)).is_some() {}
            world.process(1).expect("it runs").replica().leadership().term
        });
        after - before
    };
    assert_eq!(elections(None), 0);
    assert!(elections(Some(Bug::RaftOnlyOverTcp)) > 0);
}

#[test]
fn a_leader_that_has_only_udp_is_replaced() -> Outcome {
    let mut script = Script::start(plain(None))?;
    let leader = script.leader();
    script.fault(Fault::BlockStreams { paths: paths_of(leader), duration: ms(10_000) }, 1_000)?;
    assert_ne!(script.leader(), leader);
    Ok(())
}

#[test]
fn a_call_that_arrives_during_a_change_of_the_leader_gets_its_first_frame_at_once() -> Outcome {
    let longest_wait = |bug| -> Outcome<Duration> {
        let mut script = Script::start(plain(bug))?;
        let (mut answered, mut longest) = (BTreeMap::new(), Duration::ZERO);
        script
            .watch(30_000, |world, event| match (event, world.leader()) {
                (ObservedEvent::CallAnswered { serial }, Some(node)) => {
                    answered.insert(serial, world.now());
                    world.inject_fault(Fault::Command { node, request: OperatorCommand::PassLead });
                }
                (ObservedEvent::FrameAtLac { serial, .. }, _) => {
                    longest = answered.remove(&serial).map_or(longest, |at| longest.max(world.now() - at))
                }
                _ => {}
            })
            .or_else(|found| bug.map(drop).ok_or(found))?;
        Ok(longest)
    };
    let waits = [longest_wait(None)?, longest_wait(Some(Bug::CallsStartWithoutLease))?];
    assert!(waits[0] < ms(500) && waits[1] > ms(1_000), "{waits:?}");
    Ok(())
}

#[test]
fn a_request_that_another_node_relays_late_restarts_no_link() {
    const CONFIGURE_REQUEST: [u8; 8] = [0xff, 0x03, 0xc0, 0x21, 1, 1, 0, 4];
    assert_finds(Bug::LateRequestsDelivered, "session-survival", |bug| {
        Script::start(plain(bug))?.watch(15_000, |world, event| {
            if let ObservedEvent::ClientUp { lac, tunnel, session, .. } = event {
                let owner = world.furthest_table().expect("a node runs").ownership(tunnel.group()).owner;
                world.deliver(lac, owner.get() % 3 + 1, data_message(tunnel, session, &CONFIGURE_REQUEST));
            }
        })
    });
}

/// Resets the connections of each follower, and then moves the clocks of the other nodes ahead.
fn reset_pseudowire_owners(bug: Option<Bug>, ahead: Duration) -> Outcome {
    let mut script = Script::start(SimulationParams { pseudowires: 6, ..plain(bug) })?;
    let leader = script.leader();
    for node in (1..=3).filter(|node| *node != leader) {
        script.fault(Fault::ResetConnections { node, duration: ms(2_000) }, 60)?;
        for node in (1..=3).filter(|other| *other != node) {
            script.world.inject_fault(Fault::ClockJump { node, ahead });
        }
        script.wait(4_000)?;
        assert_eq!(script.groups_of(node), 0);
    }
    Ok(())
}

#[test]
fn tcp_resets_do_not_put_two_nodes_on_one_vlan() {
    assert_finds(Bug::TrunkUsedAtFailover, "trunk", |bug| reset_pseudowire_owners(bug, Duration::ZERO));
}

#[test]
fn clock_jumps_during_a_failover_do_not_put_two_nodes_on_one_vlan() {
    assert_finds(Bug::ClockJumpEndsLeases, "trunk", |bug| reset_pseudowire_owners(bug, ms(3_000)));
}

#[test]
fn a_leader_with_a_full_disk_gives_up_its_groups_and_the_leadership() -> Outcome {
    let mut script = Script::start(plain(None))?;
    let node = script.leader();
    script.fault(Fault::FullDisk { node, duration: ms(10_000) }, 1_000)?;
    assert!(script.leader() != node && script.groups_of(node) == 0);
    script.wait(5_000)
}

#[test]
fn a_promoted_node_keeps_the_sessions_of_its_pair() -> Outcome {
    let mut script = Script::start(SimulationParams { nodes: 2, ..plain(None) })?;
    script.world.retire(2);
    script.wait(35_000)?;
    script.world.promote(1);
    script.watch(35_000, |_, event| {
        assert!(!matches!(event, ObservedEvent::ClientDown { loss: LossReason::TimedOut, .. }), "{event:?}")
    })?;
    assert_eq!(script.world.members().voters.len(), 2);
    Ok(())
}

#[test]
fn a_seed_finalizes_an_upgrade() -> Outcome {
    let first_version = Some(MINIMUM_VERSION);
    let mut script = Script::start(SimulationParams {
        first_version,
        fault_phase: ms(40_000),
        panics_and_coa: false,
        ..plain(None)
    })?;
    let version = |script: &Script| script.world.furthest_table().map(|table| table.version());
    assert_eq!(version(&script), first_version);
    script.wait(34_000)?;
    assert_eq!(version(&script), Some(COMMAND_VERSION));
    Ok(())
}

#[test]
fn quotas_and_vrfs_hold_through_a_failover() -> Outcome {
    let setup = SimulationParams { quotas: true, vrfs: true, radius: true, billing: true, ..plain(None) };
    let mut script = Script::start(SimulationParams { fault_phase: ms(40_000), ..setup })?;
    script.power_off(2, 10_000);
    script.wait(33_000)?;
    assert!(script.world.metrics.get(Counter::QuotaEnded) > 0);
    Ok(())
}

#[test]
fn a_node_that_starts_without_routes_does_not_get_all_groups() -> Outcome {
    for side in [UplinkNetwork::Lacs, UplinkNetwork::Core] {
        let mut script = Script::start(plain(None))?;
        script.wait(17_000)?;
        script.power_off(1, 3_000);
        script.wait(1_000)?;
        script.fault(
            Fault::Links { nodes: vec![1, 2, 3], side, lost: LossDirection::Everything, duration: ms(6_000) },
            20_000,
        )?;
        assert_eq!(script.groups_of(1), 0, "{side:?}");
    }
    Ok(())
}

#[test]
fn a_node_that_rejoins_revives_no_session_that_has_moved() -> Outcome {
    let mut script = Script::start(plain(None))?;
    for node in 1..=3 {
        script.fault(Fault::Partition { paths: paths_of(node), duration: ms(4_000) }, 7_000)?;
    }
    script.finish()
}

#[test]
fn a_removal_outlasts_a_power_loss() -> Outcome {
    let mut script = Script::start(SimulationParams { nodes: 4, ..plain(None) })?;
    script.fault(Fault::DiskLost { node: 4, commands: vec![MembershipCommand::Remove(4)] }, 0)?;
    let voters =
        |script: &Script, node| script.world.process(node).expect("it runs").replica().members().voters.len();
    while (1..=3).any(|node| voters(&script, node) == 4) {
        assert!(script.world.now() < ms(20_000), "the member is not removed");
        script.wait(5)?;
    }
    script.wait(5)?;
    script.world.retire(3);
    [1, 2].into_iter().for_each(|node| script.power_off(node, 100));
    script.finish()
}

#[test]
fn a_line_gets_the_address_that_its_customer_has_just_released_while_a_node_is_dead() -> Outcome {
    let mut script = Script::start(SimulationParams { backup_lines: true, lacs: 1, ..plain(None) })?;
    script.power_off(3, 60_000);
    script.wait(3_000)?;
    script.world.dismiss_lacs();
    script.wait(1_000)?;
    script.world.add_lac();
    script.wait(2_000)?;
    assert_eq!(script.world.metrics.get(Counter::AddressResting), 0);
    Ok(())
}

#[test]
fn a_new_member_offers_no_address_that_its_snapshot_holds_down() -> Outcome {
    let setup = SimulationParams { nodes: 1, shared_block: true, snapshot_entries: 5, ..plain(None) };
    let mut script = Script::start(setup)?;
    script.world.dismiss_lacs();
    script.wait(10_000)?;
    script.fault(Fault::Members { commands: vec![MembershipCommand::Add(2)] }, 3_000)?;
    script.fault(Fault::Command { node: 1, request: OperatorCommand::Drain(1) }, 1_000)?;
    assert_eq!(script.groups_of(1), 0);
    script.world.add_lac();
    script.wait(2_000)?;
    assert_eq!(script.world.metrics.get(Counter::AddressRefused), 0);
    Ok(())
}

/// Distant nodes allocate from the same slice, as they do when a mass redial has nearly emptied the pool.
#[test]
fn a_run_of_address_conflicts_does_not_block_a_tunnel() -> Outcome {
    let setup = SimulationParams {
        shared_block: true,
        lacs: 8,
        subscribers: 11,
        vendor: Some(VendorProfile::CISCO),
        ..plain(None)
    };
    let inside = NetworkConditions { least: ms(30), most: ms(31), ..setup.inside };
    let mut script = Script::start_with_one_line(SimulationParams { inside, ..setup })?;
    (0..8).for_each(|lac| script.world.add_subscribers(lac, 10, Duration::ZERO));
    script.wait(10_000)?;
    let conflicts = script.world.metrics.get(Counter::AddressRefused);
    assert!(conflicts >= 20, "{conflicts}");
    Ok(())
}

#[test]
fn long_pauses_of_one_node_do_not_slow_down_the_failovers_of_the_others() -> Outcome {
    let mut script = Script::start(plain(None))?;
    for _ in 0..4 {
        script.fault(Fault::Pause { node: 3, duration: ms(6_000) }, 7_000)?;
        let table = script.world.furthest_table().expect("a node runs");
        assert_eq!(table.timers().timeout(), Timers::TIMEOUT_MIN);
    }
    Ok(())
}

/// One node learns of a handover late, and still relays to the former owner.
fn call_during_a_handover(bug: Option<Bug>) -> Outcome {
    let setup = SimulationParams {
        seed: 2,
        lacs: 32,
        subscribers: 2,
        vendor: Some(VendorProfile::CISCO),
        ..plain(bug)
    };
    let mut script = Script::start_with_one_line(setup)?;
    script.world.end_faults();
    script.fault(Fault::EcmpRehash, 10_000)?;
    let leader = script.leader();
    let (drained, late) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let paths = vec![(NetworkHost::Node(leader), NetworkHost::Node(late))];
    script.world.inject_fault(Fault::BlockStreams { paths, duration: ms(250) });
    script.fault(Fault::Command { node: drained, request: OperatorCommand::Drain(drained) }, 100)?;
    assert_eq!(script.groups_of(drained), 0);
    let calls = |script: &Script| script.world.metrics.get(Counter::CallsReceived);
    let before = calls(&script);
    (0..32).for_each(|lac| script.world.add_subscribers(lac, 1, Duration::ZERO));
    script.wait(900)?;
    assert_eq!(calls(&script) - before, 32);
    Ok(())
}

#[test]
fn a_former_owner_passes_on_control_messages_but_no_ppp_frames() {
    assert_finds(Bug::RelayedTwice, "relayed", call_during_a_handover);
}

/// The old subscribers leave just before the quorum is lost. The new ones need more addresses than were never used.
fn addresses_refused_after_an_outage(bug: Option<Bug>) -> Outcome<u64> {
    let pool = vec!["100.64.0.0/28".parse().expect("a prefix")];
    let mut script =
        Script::start(SimulationParams { lacs: 2, sites: 0, pool, small_pool: true, ..plain(bug) })?;
    script.world.dismiss_lacs();
    script.wait(3_000)?;
    let paths = [paths_of(1), paths_of(2)].concat();
    script.fault(Fault::Partition { paths, duration: ms(40_000) }, 45_000)?;
    script.world.add_lac();
    script.exempt = bug.map(|_| "call-setup");
    // Two nodes may also pick the same free address of so small a pool, which is another matter.
    let mut in_hold_down = 0;
    script.watch(40_000, |_, event| {
        let ObservedEvent::Refused { refusal: Refusal::Address { why, .. }, .. } = event else { return };
        in_hold_down += u64::from(why == AddressRefusal::Resting);
    })?;
    Ok(in_hold_down)
}

#[test]
fn the_pools_wait_for_the_hold_downs_of_the_table_after_an_outage() -> Outcome {
    assert_eq!(addresses_refused_after_an_outage(None)?, 0);
    assert!(addresses_refused_after_an_outage(Some(Bug::TablePauseIgnored))? > 0);
    Ok(())
}

/// The restart swallows the request to store the next LNS. Without that entry, the session would never be billed.
#[test]
fn a_session_is_stored_as_switched_although_its_tunnel_restarts_just_after_a_move() -> Outcome {
    let setup = SimulationParams { switching: true, sites: 0, lacs: 1, ..plain(None) };
    let inside = NetworkConditions { least: ms(20), most: ms(21), ..setup.inside };
    let mut script = Script::start_with_one_line(SimulationParams { inside, ..setup })?;
    script.world.end_faults();
    script.wait(5_200)?;
    let tunnel = script.world.lacs()[0].tunnel().expect("the LAC has a tunnel");
    let owner = script.world.furthest_table().expect("a node runs").ownership(tunnel.group()).owner.get();
    // A follower learns of the next LNS's answer after the leader, at which time the tunnel restarts.
    let to = (1..=3).find(|node| ![owner, script.leader()].contains(node)).expect("a third node");
    let groups = vec![tunnel.group().get().into()];
    script.world.propose(script.leader(), holdfast_cluster::commands::Move { groups, to });
    script.wait(100)?;
    script.world.add_subscribers(0, 1, ms(1));
    let mut has_restarted = false;
    script.watch(5_000, |world, event| {
        if let ObservedEvent::Effect { effect: Effect::SessionChanged { row, .. }, .. } = event
            && row.caller.is_some()
            && row.state() == SessionState::Connected
            && !std::mem::replace(&mut has_restarted, true)
        {
            world.panic_tunnel(tunnel);
        }
    })?;
    assert!(has_restarted);
    service::rows_match_subscribers(&script.world)
}
