//! Scenario: `holdfast verify` passes in a working network, and names what a subscriber or the bill would lack.

use std::collections::BTreeSet;

use holdfast_api::{VerifiedItem, VerifyResult};
use holdfast_host::apt::install_missing;
use holdfast_host::command::run;
use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::topology::{CORE, CORE6, POOL};

/// Answers one ICMP error per second, for all members together.
const RATE_LIMIT: &str = "add table ip slow; add chain ip slow out { type filter hook output priority 0; }; \
    add rule ip slow out icmp type destination-unreachable limit rate over 1/second burst 1 packets drop";
const NO_ACCOUNTING: &str = "add table inet closed; add chain inet closed out { type filter hook output priority 0; }; \
    add rule inet closed out udp dport 1813 drop";

pub(crate) fn finds_faults(fixture: &mut ChaosFixture) -> Result<()> {
    install_missing(&[("nft", "nftables")])?;
    for (id, node) in &fixture.bed.nodes {
        node.namespace.ip("link set r1 mtu 1600")?;
        fixture.bed.router(1).namespace.ip(&format!("link set n{id} mtu 1600"))?;
    }
    let healthy = verify(fixture)?;
    expect(fixture, &healthy, "pools", VerifyResult::Passed, POOL);
    expect(fixture, &healthy, "radius", VerifyResult::Passed, ":1813");
    expect(fixture, &healthy, "mtu", VerifyResult::Passed, "router 10.1.");

    run(fixture.bed.router(1).namespace.command("nft").arg(RATE_LIMIT))?;
    let limited = verify(fixture)?;
    let [before, after] = [&healthy, &limited].map(|all| probe_results(all));
    if before != after {
        let [gone, new] = [&before - &after, &after - &before];
        fixture.violation(format!("a router's ICMP rate limit changes {gone:?} to {new:?}"));
    }

    fixture.measure_event(|bed| {
        bed.router(2).namespace.ip(&format!("rule add to {POOL} blackhole"))?;
        bed.nodes
            .values()
            .try_for_each(|node| run(node.namespace.command("nft").arg(NO_ACCOUNTING)).map(drop))?;
        Ok(())
    })?;
    let broken = verify(fixture)?;
    fixture.measure_event(|bed| {
        bed.router(2).namespace.ip(&format!("rule del to {POOL} blackhole"))?;
        bed.nodes.values().try_for_each(|node| {
            run(node.namespace.command("nft").arg("delete table inet closed")).map(drop)
        })?;
        Ok(())
    })?;
    expect(fixture, &broken, "pools", VerifyResult::Failed, POOL);
    expect(fixture, &broken, "radius", VerifyResult::Failed, ":1813");
    fixture.restore()
}

/// The results of the checks that a router's ICMP errors can reach. Others, such as the current problems, change by
/// themselves on a busy host.
fn probe_results(all: &[VerifiedItem]) -> BTreeSet<(u64, VerifyResult, String)> {
    let probes = all.iter().filter(|it| ["mtu", "pools"].contains(&&it.check[..]));
    probes.map(|it| (it.node, it.result, it.text.clone())).collect()
}

fn verify(fixture: &ChaosFixture) -> Result<Vec<VerifiedItem>> {
    let hosts = [format!("--host={CORE}"), format!("--host={CORE6}")];
    let output =
        fixture.bed.nodes[&1].command(&["verify", "--json", "--wait=0", &hosts[0], &hosts[1]]).output()?;
    serde_json::from_slice(&output.stdout).map_err(|_| Error::Unmet(format!("verify: {output:?}")))
}

/// Every member must have such an item.
fn expect(fixture: &mut ChaosFixture, all: &[VerifiedItem], check: &str, result: VerifyResult, text: &str) {
    let found = Vec::from_iter(all.iter().filter(|it| it.check == check && it.text.contains(text)));
    let has = |node: &u8| found.iter().any(|it| it.node == u64::from(*node) && it.result == result);
    if !fixture.bed.nodes.keys().all(has) {
        fixture.violation(format!("{check} of {text} is not {result:?} on every member: {found:?}"));
    }
}
