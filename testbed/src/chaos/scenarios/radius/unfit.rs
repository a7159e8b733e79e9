//! Scenarios in which one member lacks RADIUS replies, RADIUS servers or a filter, while the others have
//! them.

use std::net::SocketAddrV4;
use std::time::{Duration, Instant};

use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::radius_relay::{BlockedPorts, ReplyKind};
use holdfast_lab::cluster::topology::{ANYCAST, CORE, FIRST_LAC, LACS, POOL};
use holdfast_lab::freeradius::SECRET;
use holdfast_lab::load_generator::Command;

use super::{check_accounting, wait_until};

/// Longer than a node needs to find out whether its RADIUS requests fail while those of other members
/// succeed.
const OUTAGE: Duration = Duration::from_secs(15);

/// Lowers the HELLO rate. The default rate would only waste CPU time here.
const FEW_HELLOS: Command = Command::Probe {
    interval_ms: 500,
    repeat_ms: 0,
};

/// A change of the configuration: the text before and after.
type ConfigEdit<'a> = [&'a str; 2];

const USE_FILTER: ConfigEdit<'_> = [
    "[aaa]\n",
    "[[filter]]\nname = \"tariff\"\nrules = [\"permit both ip from any to any\"]\n\
     [[policy]]\nname = \"filtered\"\nfilters = [\"tariff\"]\n[aaa]\ndefault_policy = \"filtered\"\n",
];
const UNCHANGED: ConfigEdit<'_> = ["", ""];
/// Placeholder for a removed section, so that it can be put back.
const REMOVED: &str = "# removed\n";

/// One node gets no replies: first for accounting only, and then none at all.
pub fn unreachable(stage: &mut ChaosFixture) -> Result<()> {
    let victim = busiest(stage, |_| true)?;
    for ports in [BlockedPorts::Accounting, BlockedPorts::Both] {
        let (before, begun) = (shares(stage)?, Instant::now());
        stage.bed.relay()?.drop_replies(victim, ports);
        place_calls(stage)?;
        let logins = begun.elapsed();
        check_accounting(stage, "while one node gets no replies")?;
        stage.note(format!(
            "{ports:?} cut off: logins after {logins:.1?}, records after {:.1?}",
            begun.elapsed()
        ));
        until_all_report(stage, "radius_unreachable", &[victim])?;
        stage.measure_event(|_| Ok(()))?;
        check_accounting(stage, "after the calls have ended")?;
        if ports == BlockedPorts::Accounting {
            expect_shares(stage, &before)?;
        }
        stage.bed.relay()?.reconnect();
        until_all_report(stage, "radius_unreachable", &[])?;
    }
    wait_with_groups(stage, victim)?;
    stage.expect_no_failures()
}

/// The server answers no node. Then it answers Status-Server but no login, like a proxy whose target is dead.
pub fn down_for_all(stage: &mut ChaosFixture) -> Result<()> {
    stage.simulator.request(&FEW_HELLOS)?;
    let unfit = |stage: &ChaosFixture| stage.bed.sum_counters(|name| name == "unfit_total");
    let (before, unfit_before) = (shares(stage)?, unfit(stage)?);
    for is_proxy in [false, true] {
        stage.measure_event_for(OUTAGE, |bed| {
            let relay = bed.relay()?;
            match is_proxy {
                true => relay.hold(ReplyKind::Access),
                false => bed
                    .nodes
                    .keys()
                    .for_each(|node| relay.drop_replies(*node, BlockedPorts::Both)),
            }
            Ok(())
        })?;
        stage.bed.relay()?.reconnect();
        stage.bed.relay()?.release();
        stage.finish_calls()?;
        check_accounting(stage, "after the outage")?;
    }
    if unfit(stage)? != unfit_before {
        stage.violation("a node has declared itself unfit".into());
    }
    expect_shares(stage, &before)
}

/// A member starts without `[[radius]]`.
pub fn without_servers(stage: &mut ChaosFixture) -> Result<()> {
    let (victim, servers) = (busiest(stage, |_| true)?, servers());
    place_calls(stage)?;
    restart_with(stage, victim, [&servers, REMOVED])?;
    stage.hang_up_spare_calls()?;
    until_all_report(stage, "radius_missing", &[victim])?;
    wait_without_groups(stage, victim)?;
    stage.measure_event(|_| Ok(()))?;
    check_accounting(stage, "while one node has no servers")?;
    reload(stage, &[victim], [REMOVED, &servers])?;
    undrain(stage, victim)?;
    stage.expect_no_failures()
}

/// Sessions begin to use a filter that one member lacks, and that member then starts without it.
pub fn without_filter(stage: &mut ChaosFixture) -> Result<()> {
    let victim = busiest(stage, |_| true)?;
    lose_filter(stage, victim, |stage| {
        until_all_report(stage, "filter_missing", &[victim])
    })
}

/// The first upgraded member lacks a filter, and then `[[radius]]`. The others, including the leader, run the
/// previous release.
pub fn among_previous_release(stage: &mut ChaosFixture) -> Result<()> {
    let leader = stage.leader()?;
    let ([previous, new], victim, servers) = (
        stage.bed.programs()?,
        busiest(stage, |node| node != leader)?,
        servers(),
    );
    stage.bed.node(victim)?.set_program(&new);
    restart_with(stage, victim, UNCHANGED)?;
    undrain(stage, victim)?;
    lose_filter(stage, victim, |_| Ok(()))?;
    wait_until(stage, "equal configurations agree across releases", |stage| {
        all_report(stage, "member_disagrees", &[])
    })?;
    place_calls(stage)?;
    check_accounting(stage, "in a mixed cluster")?;
    reload(stage, &[victim], [&servers, REMOVED])?;
    stage.hang_up_spare_calls()?;
    check_accounting(stage, "while the upgraded node has no servers")?;
    stage.bed.node(victim)?.set_program(&previous);
    restart_with(stage, victim, [REMOVED, &servers])?;
    stage.restore()?;
    undrain(stage, victim)
}

fn lose_filter(
    stage: &mut ChaosFixture,
    victim: u8,
    check: impl Fn(&mut ChaosFixture) -> Result<()>,
) -> Result<()> {
    let all = Vec::from_iter(stage.bed.nodes.keys().copied());
    let others = Vec::from_iter(all.iter().copied().filter(|node| *node != victim));
    reload(stage, &others, USE_FILTER)?;
    place_calls(stage)?;
    wait_without_groups(stage, victim)?;
    restart_with(stage, victim, UNCHANGED)?;
    check(stage)?;
    wait_until(stage, "the node is the last resort", |stage| {
        let announced = stage.bed.nodes[&victim]
            .namespace
            .ip(&format!("route show table 1701 {ANYCAST}"))?;
        let used = [
            stage.bed.router(1).nodes_for(&ANYCAST.to_string())?,
            stage.bed.nodes_for(POOL)?,
        ];
        Ok(announced.contains("metric 200") && !used.concat().contains(&victim))
    })?;
    wait_without_groups(stage, victim)?;
    reload(stage, &[victim], USE_FILTER)?;
    undrain(stage, victim)?;
    // A reload refuses to remove a filter that a session uses, so only the default is undone.
    reload(stage, &all, ["default_policy = \"filtered\"\n", ""])?;
    stage.hang_up_spare_calls()?;
    stage.restore()?;
    check_accounting(stage, "after the filter is back")?;
    stage.expect_no_failures()
}

/// The eligible node that owns most of the tunnels in which the scenario places its calls.
fn busiest(stage: &ChaosFixture, is_eligible: impl Fn(u8) -> bool) -> Result<u8> {
    let lacs = FIRST_LAC.to_bits()..FIRST_LAC.to_bits() + u32::from(LACS);
    let mut most = (0, 0);
    for node in stage.bed.nodes.values().filter(|node| is_eligible(node.id)) {
        let peers = node
            .tunnels()?
            .into_iter()
            .filter_map(|it| it.peer.parse::<SocketAddrV4>().ok());
        most = most.max((
            peers.filter(|peer| lacs.contains(&peer.ip().to_bits())).count(),
            node.id,
        ));
    }
    Ok(most.1)
}

fn servers() -> String {
    format!(
        "[aaa]\nlocal = \"first\"\n\n[[radius]]\naddress = \"{CORE}\"\nsecret = \"{SECRET}\"\ntimeout = \"1s\"\n"
    )
}

/// Places one more call in each tunnel.
fn place_calls(stage: &mut ChaosFixture) -> Result<()> {
    stage.simulator.request(&FEW_HELLOS)?;
    stage.simulator.request(&Command::Mark)?;
    let all = u64::from(stage.setting.sessions + stage.setting.tunnels);
    stage.simulator.dial(stage.setting.tunnels, None)?;
    stage
        .simulator
        .wait_until("the calls are up", super::WAIT_TIMEOUT, |report| {
            report.sessions_open >= all
        })?;
    Ok(())
}

fn reload(stage: &ChaosFixture, nodes: &[u8], [from, to]: ConfigEdit<'_>) -> Result<()> {
    nodes
        .iter()
        .try_for_each(|node| stage.bed.nodes[node].reconfigure(|text| text.replace(from, to)))
}

/// Restarts a node with an edited configuration. As in any rolling restart, the node then asks to own tunnel
/// groups again.
fn restart_with(stage: &mut ChaosFixture, node: u8, [from, to]: ConfigEdit<'_>) -> Result<()> {
    let node = stage.bed.node(node)?;
    node.wait_for_turn()?;
    node.terminate()?;
    node.edit_configuration(|text| text.replace(from, to))?;
    node.start()
}

fn shares(stage: &ChaosFixture) -> Result<Vec<(u8, u32)>> {
    Ok(stage
        .bed
        .cluster_view()?
        .nodes
        .iter()
        .map(|node| (node.id, node.groups))
        .collect())
}

fn expect_shares(stage: &mut ChaosFixture, before: &[(u8, u32)]) -> Result<()> {
    let now = shares(stage)?;
    if now != before {
        stage.violation(format!("tunnel groups have moved from {before:?} to {now:?}"));
    }
    Ok(())
}

fn wait_without_groups(stage: &mut ChaosFixture, node: u8) -> Result<()> {
    wait_until(stage, "the node has no groups", |stage| {
        Ok(shares(stage)?.contains(&(node, 0)))
    })
}

/// Gives a node tunnel groups again with `cluster undrain`. On a busy machine it may have lost them to a
/// stall before its restart, and then does not ask for them back.
fn undrain(stage: &mut ChaosFixture, node: u8) -> Result<()> {
    wait_until(stage, "the node accepts its share", |stage| {
        Ok(stage.bed.nodes[&node]
            .run_cli(&["cluster", "undrain", &node.to_string()])
            .is_ok())
    })
}

fn wait_with_groups(stage: &mut ChaosFixture, node: u8) -> Result<()> {
    wait_until(stage, "the node takes its share back", |stage| {
        Ok(!shares(stage)?.contains(&(node, 0)))
    })
}

fn until_all_report(stage: &mut ChaosFixture, code: &str, nodes: &[u8]) -> Result<()> {
    wait_until(
        stage,
        &format!("all members report {code} for {nodes:?}"),
        |stage| all_report(stage, code, nodes),
    )
}

/// Whether `cluster status` on every member shows the warning `code` for exactly these nodes.
fn all_report(stage: &ChaosFixture, code: &str, nodes: &[u8]) -> Result<bool> {
    for node in stage.bed.nodes.values() {
        let status = node.run_cli(&["cluster", "status"])?;
        let conditions = status["conditions"].as_array().into_iter().flatten();
        let mut named = Vec::from_iter(
            conditions
                .filter(|it| it["code"] == code)
                .map(|it| it["node"].clone()),
        );
        named.dedup();
        if named != nodes {
            return Ok(false);
        }
    }
    Ok(true)
}
