//! Scenario: one piece of the host's state after another is damaged, on one member and then on all. Each time, the
//! traffic returns, or a problem names the cause. The cases come from the reconciler's own list.

use std::time::Duration;

use holdfast_api::Condition;
use holdfast_config::Config;
use holdfast_host::apt::install_missing;
use holdfast_host::command::run;
use holdfast_host::wait;
use holdfast_io::TunConfig;
use holdfast_io::host_state::{HostItem, desired};
use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::topology::{ANYCAST, ChaosLab};

use super::degraded::undrain_when_reachable;
use super::steps::node_ids;

/// Long enough for a repair or a failover, and then for several pings of each session.
const OBSERVATION: Duration = Duration::from_secs(8);
const TIMEOUT: Duration = Duration::from_secs(20);
/// Sets `$core` to the interface through which uploads leave.
const PRELUDE: &str = r"set -e; core=$(ip -o route get 198.41.0.4 | sed 's/.* dev \([^ ]*\).*/\1/')";

/// A change of the host, as a shell script.
struct Damage {
    name: String,
    script: String,
    outcome: Outcome,
}

enum Outcome {
    /// The node undoes the change.
    Restored,
    /// The traffic goes on, and the script undoes the change.
    Harmless(String),
    /// A problem has this code and subject until the script undoes the change.
    Reported((&'static str, String), String),
}

pub(crate) fn damage_each(fixture: &mut ChaosFixture) -> Result<()> {
    install_missing(&[("nft", "nftables")])?;
    let config = config(fixture)?;
    let listed =
        desired(&TunConfig::of(&config), &config).into_iter().map(|item| damage_of(item, &config.tun.name));
    for damage in listed.chain(unlisted(&config.tun.name)) {
        let victim = fixture.owner()?;
        play(fixture, &damage, &[victim])?;
        if fixture.bed.cluster_view()?.nodes.iter().any(|member| member.groups == 0) {
            undrain_when_reachable(fixture, victim)?;
        }
        let all = node_ids(&fixture.bed);
        play(fixture, &damage, &all)?;
    }
    without_tun(fixture, &config.tun.name)
}

/// One case of each outcome, which is short enough for CI.
pub(crate) fn damage_some(fixture: &mut ChaosFixture) -> Result<()> {
    let (tun, all) = (config(fixture)?.tun.name, node_ids(&fixture.bed));
    play(fixture, &damage_of(HostItem::Link, &tun), &all)?;
    let victim = fixture.owner()?;
    play(fixture, &damage_of(HostItem::Ipv4Forwarding, &tun), &[victim])
}

fn config(fixture: &mut ChaosFixture) -> Result<Config> {
    Config::load_alone(&fixture.bed.node(1)?.config_file()).map_err(|error| Error::Unmet(error.to_string()))
}

fn damage_of(item: HostItem, tun: &str) -> Damage {
    let ours = |script| Damage { name: item.to_string(), script, outcome: Outcome::Restored };
    let theirs = |script: fn(u8) -> String, [wrong, right]: [u8; 2]| Damage {
        outcome: Outcome::Reported(("host_state", item.to_string()), script(right)),
        ..ours(script(wrong))
    };
    match item {
        HostItem::Link => ours(format!("ip link set {tun} down")),
        HostItem::Mtu => ours(format!("ip link set {tun} mtu 576")),
        HostItem::Setting(setting) => {
            let (path, value) = setting.wanted(tun);
            ours(format!("echo $((1 - {value})) >/proc/sys/{path}"))
        }
        HostItem::Address(address) => ours(format!("ip addr flush dev {tun} to {address}")),
        HostItem::Routes => ours(format!("ip route flush table 1701; ip route flush dev {tun}")),
        HostItem::Pool(net) => ours(format!("ip route del {net} dev {tun}")),
        HostItem::IcmpTable => ours("nft flush ruleset".to_owned()),
        HostItem::Ipv4Forwarding => theirs(|on| format!("echo {on} >/proc/sys/net/ipv4/ip_forward"), [0, 1]),
        HostItem::Ipv6Forwarding => {
            theirs(|on| format!("echo {on} >/proc/sys/net/ipv6/conf/all/forwarding"), [0, 1])
        }
        HostItem::Downloads(net) => {
            let family = if net.addr().is_ipv4() { 4 } else { 6 };
            let rule = |action| format!("ip -{family} rule {action} iif $core to {net} blackhole");
            Damage {
                outcome: Outcome::Reported(("host_state", item.to_string()), rule("del")),
                ..ours(rule("add"))
            }
        }
        HostItem::LooseReversePath => {
            theirs(|mode| format!("echo {mode} >/proc/sys/net/ipv4/conf/all/rp_filter"), [1, 0])
        }
    }
}

fn unlisted(tun: &str) -> [Damage; 4] {
    let damage = |name: &str, script: String, outcome| Damage { name: name.to_owned(), script, outcome };
    let uploads = |action| format!("ip rule {action} iif {tun} blackhole");
    let mtu = "ip link set $core mtu";
    [
        damage("a link flap", format!("ip link set {tun} down; ip link set {tun} up"), Outcome::Restored),
        damage("no addresses", format!("ip addr flush dev {tun}"), Outcome::Restored),
        damage(
            "a small MTU towards the core",
            format!("{mtu} 1400"),
            Outcome::Harmless(format!("{mtu} 1500")),
        ),
        damage(
            "a rule against uploads",
            uploads("add"),
            Outcome::Reported(("no_route_to_core", String::new()), uploads("del")),
        ),
    ]
}

fn play(fixture: &mut ChaosFixture, damage: &Damage, nodes: &[u8]) -> Result<()> {
    let what = format!("{} on {nodes:?}", damage.name);
    let inflict = |bed: &mut ChaosLab| shell(bed, nodes, &damage.script);
    match &damage.outcome {
        Outcome::Restored => {
            let before = repairs(&fixture.bed, nodes)?;
            fixture.outage(&what, OBSERVATION, inflict)?;
            let is_repaired = |now: &Vec<u64>| now.iter().zip(&before).all(|(now, before)| now > before);
            wait::wait_for(&what, TIMEOUT, || repairs(&fixture.bed, nodes), is_repaired)?;
        }
        Outcome::Harmless(undo) => {
            fixture.outage(&what, OBSERVATION, inflict)?;
            shell(&fixture.bed, nodes, undo)?;
        }
        Outcome::Reported((code, subject), undo) => {
            match nodes {
                [_] => fixture.outage(&what, OBSERVATION, inflict)?,
                _ => fixture.measure_event_for(OBSERVATION, inflict)?,
            }
            expect_problems(&fixture.bed, nodes, |all| {
                all.iter().any(|it| it.code == *code && it.subject == *subject)
            })?;
            let announcing = fixture.bed.router(1).nodes_for(&ANYCAST.to_string())?;
            if nodes.len() > 1 && announcing.len() < nodes.len() {
                fixture.violation(format!("{what}: only {announcing:?} announce the anycast address"));
            }
            shell(&fixture.bed, nodes, undo)?;
        }
    }
    expect_problems(&fixture.bed, nodes, |all| {
        // This scenario is such a program.
        let mut others = all.iter().filter(|it| !it.text.starts_with("another program keeps changing"));
        others.all(|it| !["host_state", "no_route_to_core"].contains(&&*it.code))
    })?;
    fixture.finish_calls()?;
    fixture.restore()
}

/// Only a restart brings the interface back.
fn without_tun(fixture: &mut ChaosFixture, tun: &str) -> Result<()> {
    let victim = fixture.owner()?;
    fixture.outage("a deleted interface", OBSERVATION, |bed| {
        shell(bed, &[victim], &format!("ip link del {tun}"))
    })?;
    expect_problems(&fixture.bed, &[victim], |all| {
        all.iter().any(|it| it.text.contains("deleted or renamed"))
    })?;
    fixture.measure_event(|bed| bed.node(victim)?.kill())?;
    fixture.restore()
}

fn shell(bed: &ChaosLab, nodes: &[u8], script: &str) -> Result<()> {
    for node in nodes {
        run(bed.nodes[node].namespace.command("sh").args(["-c", &format!("{PRELUDE}\n{script}")]))?;
    }
    Ok(())
}

fn repairs(bed: &ChaosLab, nodes: &[u8]) -> Result<Vec<u64>> {
    nodes.iter().map(|node| Ok(bed.nodes[node].counter("host_repairs_total")?)).collect()
}

fn expect_problems(bed: &ChaosLab, nodes: &[u8], are_right: impl Fn(&Vec<Condition>) -> bool) -> Result<()> {
    for node in nodes {
        let problems = || Result::Ok(bed.nodes[node].status()?.conditions);
        wait::wait_for(&format!("the problems of node {node}"), TIMEOUT, problems, &are_right)?;
    }
    Ok(())
}
