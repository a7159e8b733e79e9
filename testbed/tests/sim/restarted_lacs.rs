//! Scripts in which LACs restart. About half of them then use their tunnel ID again.

use std::collections::BTreeSet;

use holdfast_cluster::Effect;
use holdfast_cluster::records::TunnelState;
use holdfast_lab::vendor_profiles::VendorProfile;
use holdfast_testbed::sim::*;

use crate::script::{Outcome, Script, ms, plain};

const LACS: usize = 16;

fn start() -> Outcome<Script> {
    let vendor = Some(VendorProfile::CISCO);
    let mut script = Script::start(SimulationParams { lacs: LACS, subscribers: 1, vendor, ..plain(None) })?;
    script.world.end_faults();
    Ok(script)
}

fn restart_lacs(script: &mut Script, milliseconds: u64) -> Outcome {
    (0..LACS).for_each(|lac| script.world.inject_fault(Fault::LacRestart { lac }));
    script.wait(milliseconds)
}

fn all_have_tunnels(script: &Script) -> bool {
    script.world.lacs().iter().all(|lac| lac.tunnel().is_some())
}

/// A stale tunnel would send its HELLOs into the LAC's new one.
fn assert_only_the_new_tunnels_remain(script: &Script) {
    let table = script.world.furthest_table().expect("a node runs");
    for lac in script.world.lacs() {
        let id = lac.tunnel().expect("the LAC has a tunnel");
        let own = table.tunnel(id).expect("the cluster has kept it").row();
        let with_its_key = table.tunnels().filter(|(_, other)| {
            let row = other.row();
            row.state() == TunnelState::Established
                && (&row.peer, row.peer_tunnel_id) == (&own.peer, own.peer_tunnel_id)
        });
        assert_eq!(Vec::from_iter(with_its_key.map(|(id, _)| id)), [id]);
    }
}

#[test]
fn the_first_sccrq_is_answered() -> Outcome {
    let mut script = start()?;
    script.wait(20_000)?;
    restart_lacs(&mut script, 900)?;
    assert!(all_have_tunnels(&script));
    Ok(())
}

/// While the old tunnel is new, the first copy may be a late duplicate.
#[test]
fn the_second_sccrq_is_answered_at_any_node() -> Outcome {
    let mut script = start()?;
    restart_lacs(&mut script, 400)?;
    assert!(!all_have_tunnels(&script));
    script.world.inject_fault(Fault::EcmpRehash);
    script.fault(Fault::Command { node: 1, request: OperatorCommand::Drain(1) }, 1_500)?;
    assert!(all_have_tunnels(&script));
    Ok(())
}

#[test]
fn a_stale_tunnel_is_dropped_after_its_failover() -> Outcome {
    let mut script = start()?;
    script.wait(20_000)?;
    script.power_off(script.leader() % 3 + 1, 10_000);
    script.wait(50)?;
    restart_lacs(&mut script, 3_000)?;
    assert_only_the_new_tunnels_remain(&script);
    Ok(())
}

/// The table's clock stands still without a quorum.
#[test]
fn two_tunnels_of_the_same_second_keep_their_order() -> Outcome {
    let mut script = start()?;
    script.wait(20_000)?;
    restart_lacs(&mut script, 100)?;
    restart_lacs(&mut script, 20)?;
    (1..=2).for_each(|node| script.power_off(node, 3_500));
    script.wait(9_000)?;
    script.power_off(3, 10_000);
    script.wait(3_000)?;
    assert_only_the_new_tunnels_remain(&script);
    Ok(())
}

/// The members are far apart, so a tunnel's row reaches the followers later than the LAC's SCCCN.
#[test]
fn a_lagging_member_passes_on_the_scccn_but_not_a_strangers_message() -> Outcome {
    let setup = SimulationParams { lacs: LACS, subscribers: 1, ..plain(None) };
    let inside = NetworkConditions { least: ms(70), most: ms(71), ..setup.inside };
    let mut script = Script::start(SimulationParams { inside, ..setup })?;
    script.world.end_faults();
    script.wait(20_000)?;
    restart_lacs(&mut script, 50)?;
    script.world.inject_fault(Fault::EcmpRehash);
    let (mut scccns, mut created) = (0, BTreeSet::new());
    script.watch(5_000, |world, event| match event {
        ObservedEvent::PeerSent { peer: Peer::Lac(_), ns: 1, .. } => scccns += 1,
        ObservedEvent::Effect { effect: Effect::TunnelChanged { tunnel, row }, .. }
            if row.state() == TunnelState::HalfOpen && created.insert(tunnel) =>
        {
            let peer = row.peer.as_ref().and_then(|peer| world.peer_at(peer.to_std()?));
            let stranger = if peer == Some(Peer::Lac(1)) { 2 } else { 1 };
            // This HELLO would take the SCCCN's sequence number.
            let [high, low] = tunnel.get().to_be_bytes();
            let hello = [0xc8, 2, 0, 20, high, low, 0, 0, 0, 1, 0, 1, 0x80, 8, 0, 0, 0, 0, 0, 6];
            (1..=3).for_each(|node| world.deliver(stranger, node, hello.to_vec()));
        }
        _ => {}
    })?;
    assert_eq!(scccns, LACS);
    assert_only_the_new_tunnels_remain(&script);
    Ok(())
}
