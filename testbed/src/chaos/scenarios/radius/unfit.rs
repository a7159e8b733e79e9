//! Scenarios in which one member lacks RADIUS replies, RADIUS servers or a filter, while the others have
//! them.

use std::time::{Duration, Instant};

use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::excuses::Excuse;
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::radius_relay::{BlockedPorts, ReplyKind};
use holdfast_lab::cluster::topology::{ANYCAST, CORE, POOL};
use holdfast_lab::freeradius::SECRET;
use holdfast_lab::load_generator::Command;

use super::{check_accounting, wait_until};
use crate::chaos::scenarios::steps::node_ids;

/// Longer than a node needs to find out whether its RADIUS requests fail while those of other members
/// succeed.
const OUTAGE: Duration = Duration::from_secs(15);

/// Lowers the HELLO rate. The default rate would only waste CPU time here.
const FEW_HELLOS: Command = Command::Probe { interval_ms: 500, repeat_ms: 0 };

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
pub(crate) fn unreachable(fixture: &mut ChaosFixture) -> Result<()> {
    let victim = fixture.busiest()?;
    for ports in [BlockedPorts::Accounting, BlockedPorts::Both] {
        let (before, start) = (shares(fixture)?, Instant::now());
        fixture.bed.relay()?.drop_replies(victim, ports);
        place_calls(fixture)?;
        let logins = start.elapsed();
        check_accounting(fixture, "while one node gets no replies")?;
        fixture.note(format!(
            "{ports:?} cut off: logins after {logins:.1?}, records after {:.1?}",
            start.elapsed()
        ));
        until_all_report(fixture, "radius_unreachable", &[victim])?;
        fixture.measure_event(|_| Ok(()))?;
        check_accounting(fixture, "after the calls have ended")?;
        if ports == BlockedPorts::Accounting {
            expect_shares(fixture, &before)?;
        }
        fixture.bed.relay()?.reconnect();
        until_all_report(fixture, "radius_unreachable", &[])?;
    }
    wait_with_groups(fixture, victim)
}

/// The server answers no node. Then it answers Status-Server but no login, like a proxy whose target is dead.
pub(crate) fn down_for_all(fixture: &mut ChaosFixture) -> Result<()> {
    fixture.simulator.request(&FEW_HELLOS)?;
    let unfit = |fixture: &ChaosFixture| fixture.bed.sum_counters(|name| name == "unfit_total");
    let (before, unfit_before) = (shares(fixture)?, unfit(fixture)?);
    for is_proxy in [false, true] {
        fixture.begin_excuse(Excuse::NoPathToRadius)?;
        fixture.measure_event_for(OUTAGE, |bed| {
            let relay = bed.relay()?;
            match is_proxy {
                true => relay.hold(ReplyKind::Access),
                false => bed.nodes.keys().for_each(|node| relay.drop_replies(*node, BlockedPorts::Both)),
            }
            Ok(())
        })?;
        fixture.bed.relay()?.reconnect();
        fixture.bed.relay()?.release();
        fixture.wait_for_calls()?;
        fixture.end_excuse()?;
        fixture.finish_calls()?;
        check_accounting(fixture, "after the outage")?;
    }
    if unfit(fixture)? != unfit_before {
        fixture.violation("a node has declared itself unfit".into());
    }
    expect_shares(fixture, &before)
}

/// A member starts without `[[radius]]`.
pub(crate) fn without_servers(fixture: &mut ChaosFixture) -> Result<()> {
    let (victim, servers) = (fixture.busiest()?, servers());
    place_calls(fixture)?;
    restart_with(fixture, victim, [&servers, REMOVED])?;
    fixture.hang_up_spare_calls()?;
    until_all_report(fixture, "radius_missing", &[victim])?;
    wait_without_groups(fixture, victim)?;
    fixture.measure_event(|_| Ok(()))?;
    check_accounting(fixture, "while one node has no servers")?;
    reload(fixture, &[victim], [REMOVED, &servers])?;
    undrain(fixture, victim)
}

/// Sessions begin to use a filter that one member lacks, and that member then starts without it.
pub(crate) fn without_filter(fixture: &mut ChaosFixture) -> Result<()> {
    let victim = fixture.busiest()?;
    lose_filter(fixture, victim, |fixture| until_all_report(fixture, "filter_missing", &[victim]))
}

/// The first upgraded member lacks a filter, and then `[[radius]]`. The others, including the leader, run
/// the previous release.
pub(crate) fn among_previous_release(fixture: &mut ChaosFixture) -> Result<()> {
    let leader = fixture.leader()?;
    let ([previous, new], victim, servers) =
        (fixture.bed.programs()?, fixture.busiest_among(|node| node != leader)?, servers());
    fixture.bed.node(victim)?.set_program(&new);
    restart_with(fixture, victim, UNCHANGED)?;
    undrain(fixture, victim)?;
    lose_filter(fixture, victim, |_| Ok(()))?;
    wait_until(fixture, "equal configurations agree across releases", |fixture| {
        all_report(fixture, "member_disagrees", &[])
    })?;
    place_calls(fixture)?;
    check_accounting(fixture, "in a mixed cluster")?;
    reload(fixture, &[victim], [&servers, REMOVED])?;
    fixture.hang_up_spare_calls()?;
    check_accounting(fixture, "while the upgraded node has no servers")?;
    fixture.bed.node(victim)?.set_program(&previous);
    restart_with(fixture, victim, [REMOVED, &servers])?;
    fixture.restore()?;
    undrain(fixture, victim)
}

fn lose_filter(
    fixture: &mut ChaosFixture,
    victim: u8,
    check: impl Fn(&mut ChaosFixture) -> Result<()>,
) -> Result<()> {
    let all = node_ids(&fixture.bed);
    let others = Vec::from_iter(all.iter().copied().filter(|node| *node != victim));
    reload(fixture, &others, USE_FILTER)?;
    place_calls(fixture)?;
    wait_without_groups(fixture, victim)?;
    restart_with(fixture, victim, UNCHANGED)?;
    check(fixture)?;
    wait_until(fixture, "the node is the last resort", |fixture| {
        let announced =
            fixture.bed.nodes[&victim].namespace.ip(&format!("route show table 1701 {ANYCAST}"))?;
        let used = [fixture.bed.router(1).nodes_for(&ANYCAST.to_string())?, fixture.bed.nodes_for(POOL)?];
        Ok(announced.contains("metric 200") && !used.concat().contains(&victim))
    })?;
    wait_without_groups(fixture, victim)?;
    reload(fixture, &[victim], USE_FILTER)?;
    undrain(fixture, victim)?;
    // A reload refuses to remove a filter that a session uses, so only the default is undone.
    reload(fixture, &all, ["default_policy = \"filtered\"\n", ""])?;
    fixture.hang_up_spare_calls()?;
    fixture.restore()?;
    check_accounting(fixture, "after the filter is back")
}

fn servers() -> String {
    format!(
        "[aaa]\nlocal = \"first\"\n\n[[radius]]\naddress = \"{CORE}\"\nsecret = \"{SECRET}\"\ntimeout = \"1s\"\n"
    )
}

/// Places one more call in each tunnel.
fn place_calls(fixture: &mut ChaosFixture) -> Result<()> {
    fixture.simulator.request(&FEW_HELLOS)?;
    fixture.simulator.request(&Command::Mark)?;
    let all = u64::from(fixture.params.sessions + fixture.params.tunnels);
    fixture.simulator.dial(fixture.params.tunnels, None)?;
    fixture
        .simulator
        .wait_until("the calls are up", super::WAIT_TIMEOUT, |report| report.sessions_open >= all)?;
    Ok(())
}

fn reload(fixture: &ChaosFixture, nodes: &[u8], [from, to]: ConfigEdit<'_>) -> Result<()> {
    nodes.iter().try_for_each(|node| fixture.bed.nodes[node].reconfigure(|text| text.replace(from, to)))
}

/// Restarts a node with an edited configuration. As in any rolling restart, the node then asks to own tunnel
/// groups again.
fn restart_with(fixture: &mut ChaosFixture, node: u8, [from, to]: ConfigEdit<'_>) -> Result<()> {
    let node = fixture.bed.node(node)?;
    node.wait_for_turn()?;
    node.terminate()?;
    node.edit_configuration(|text| text.replace(from, to))?;
    node.start()
}

fn shares(fixture: &ChaosFixture) -> Result<Vec<(u8, u32)>> {
    Ok(fixture.bed.cluster_view()?.nodes.iter().map(|node| (node.id, node.groups)).collect())
}

fn expect_shares(fixture: &mut ChaosFixture, before: &[(u8, u32)]) -> Result<()> {
    let now = shares(fixture)?;
    if now != before {
        fixture.violation(format!("tunnel groups have moved from {before:?} to {now:?}"));
    }
    Ok(())
}

fn wait_without_groups(fixture: &mut ChaosFixture, node: u8) -> Result<()> {
    wait_until(fixture, "the node has no groups", |fixture| Ok(shares(fixture)?.contains(&(node, 0))))
}

/// Gives a node tunnel groups again with `cluster undrain`. On a busy machine it may have lost them to a
/// stall before its restart, and then does not ask for them back.
fn undrain(fixture: &mut ChaosFixture, node: u8) -> Result<()> {
    wait_until(fixture, "the node accepts its share", |fixture| {
        Ok(fixture.bed.nodes[&node].run_cli(&["cluster", "undrain", &node.to_string()]).is_ok())
    })
}

fn wait_with_groups(fixture: &mut ChaosFixture, node: u8) -> Result<()> {
    wait_until(fixture, "the node takes its share back", |fixture| Ok(!shares(fixture)?.contains(&(node, 0))))
}

fn until_all_report(fixture: &mut ChaosFixture, code: &str, nodes: &[u8]) -> Result<()> {
    wait_until(fixture, &format!("all members report {code} for {nodes:?}"), |fixture| {
        all_report(fixture, code, nodes)
    })
}

/// Whether `cluster status` on every member shows the warning `code` for exactly these nodes.
fn all_report(fixture: &ChaosFixture, code: &str, nodes: &[u8]) -> Result<bool> {
    for node in fixture.bed.nodes.values() {
        let status = node.run_cli(&["cluster", "status"])?;
        let conditions = status["conditions"].as_array().into_iter().flatten();
        let mut named = Vec::from_iter(
            conditions.filter(|entry| entry["code"] == code).map(|entry| entry["node"].clone()),
        );
        named.dedup();
        if named != nodes {
            return Ok(false);
        }
    }
    Ok(true)
}
