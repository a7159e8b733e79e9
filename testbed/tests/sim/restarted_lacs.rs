//! Scripts in which LACs restart. About half of them then use their tunnel ID again.

use holdfast_cluster::records::TunnelState;
use holdfast_lab::vendor_profiles::VendorProfile;
use holdfast_testbed::sim::*;

use crate::script::{Outcome, Script, plain};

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
