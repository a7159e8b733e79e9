//! Sessions with MPPE. A simulated subscriber hangs up, and counts as lost, when it sees clear text, a key
//! that was used before, or a packet that does not decrypt.

use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::topology::{CORE, ChaosLab};
use holdfast_lab::error::expect_that;

use super::kill;
use super::restart::{drain_node, undrain_node};

pub(crate) fn hand_over_and_kill(fixture: &mut ChaosFixture) -> Result<()> {
    let sessions = fixture.bed.node(1)?.sessions()?;
    expect_that(sessions.iter().all(|session| session.mppe), || format!("not all have MPPE: {sessions:?}"))?;
    hand_over_idle_client(fixture)?;
    let [before, by_tls_before] = inter_node_packets(&fixture.bed)?;
    let entry = fixture.least_loaded_follower()?;
    fixture.measure_event(|bed| bed.route_lacs_to("add", entry))?;
    let [after, by_tls] = inter_node_packets(&fixture.bed)?;
    fixture.bed.route_lacs_to("del", entry)?;
    expect_that(after - before > by_tls - by_tls_before, || {
        "the members sent each other no packet by UDP".to_owned()
    })?;
    kill::owner(fixture)
}

/// Moves the idle session of the real client (pppd in a VM) to another node five times, by draining its
/// owner.
fn hand_over_idle_client(fixture: &mut ChaosFixture) -> Result<()> {
    let Ok(address) = fixture.real_client().map(|client| client.address().to_string()) else {
        fixture.note("no real client, so no idle session".to_owned());
        return Ok(());
    };
    for _ in 0..5 {
        let sessions = fixture.bed.node(1)?.sessions()?;
        let session = sessions.iter().find(|session| session.address.as_ref() == Some(&address));
        let owner = session.map_or(0, |session| session.owner.get() as u8);
        drain_node(&mut fixture.bed, owner)?;
        undrain_node(&mut fixture.bed, owner)?;
    }
    let client = fixture.real_client()?;
    client.expect_undisturbed()?;
    // If a full-size packet arrives at a node that does not own the session, passing it to the owner takes
    // two datagrams.
    let full_size = format!("ping -c 3 -i 0.2 -W 2 -M do -s 1368 -I {} {CORE}", client.interface());
    client.guest().check(&full_size)?;
    Ok(())
}

/// Routes all LAC traffic to one node, then blocks that node's UDP to the other members. Packets must pass
/// between them over TLS instead.
pub(crate) fn without_udp(fixture: &mut ChaosFixture) -> Result<()> {
    let victim = fixture.least_loaded_follower()?;
    fixture.measure_event(|bed| bed.route_lacs_to("add", victim))?;
    let [passed_before, by_tls_before] = inter_node_packets(&fixture.bed)?;
    fixture.measure_event(|bed| {
        bed.mesh.block_udp(victim);
        Ok(())
    })?;
    let [passed, by_tls] = inter_node_packets(&fixture.bed)?;
    let (passed, by_tls) = (passed - passed_before, by_tls - by_tls_before);
    fixture.note(format!("{passed} packets were passed, {by_tls} of them over TLS"));
    expect_that(by_tls > 0, || "the members sent each other no packet by TLS".to_owned())?;
    fixture.bed.mesh.heal();
    fixture.bed.route_lacs_to("del", victim)?;
    fixture.restore()
}

fn inter_node_packets(bed: &ChaosLab) -> Result<[u64; 2]> {
    let counted = |name: &str| bed.sum_counters(|counter| counter.contains(name));
    Ok([counted("shard_passed_on_total")?, counted("shard_passed_by_tls_total")?])
}
