//! The faults through which labelled traffic must stay in its VRF.

use std::path::Path;

use holdfast_api::VrfStatus;
use holdfast_host::{Error, Result};
use holdfast_lab::error::expect_that;

use super::host_faults;
use super::topology::{HOST, NETWORKS, VrfTopology, add_addresses, shell, vrf_sections};
use super::traffic::{ALL_FLOWS, FAST_FLOWS, LOSSLESS_FLOWS, Traffic};
use crate::suites::keeper::wait_for;
use crate::suites::nics::member::Member;

/// The number of VRFs in the cluster. Only node 1 has the devices of those after red and blue.
const VRFS: u16 = 256;

pub(crate) struct Scenario {
    pub name: &'static str,
    pub is_long: bool,
    pub extra: Option<Extra>,
    nodes: u8,
    steps: fn(&mut VrfTopology, &Traffic) -> Result<()>,
}

/// A further program that a scenario needs in the emulated machine.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extra {
    NextRelease,
    FreeRadius,
}

#[rustfmt::skip]
pub(crate) const ALL: [Scenario; 6] = [
    Scenario { name: "isolation", is_long: false, extra: None, nodes: 1, steps: isolation },
    Scenario { name: "standalone", is_long: true, extra: None, nodes: 1, steps: standalone },
    Scenario { name: "host-faults", is_long: true, extra: None, nodes: 1, steps: host_faults::run },
    Scenario { name: "cluster", is_long: true, extra: None, nodes: 3, steps: cluster },
    Scenario { name: "upgrade", is_long: true, extra: Some(Extra::NextRelease), nodes: 3, steps: upgrade },
    Scenario { name: "business", is_long: true, extra: Some(Extra::FreeRadius), nodes: 3, steps: super::business::run },
];

pub(super) fn run(program: &Path, name: &str) -> Result<()> {
    let scenario = ALL.iter().find(|scenario| scenario.name == name);
    let scenario = scenario.ok_or_else(|| Error::unmet(format!("unknown scenario {name}")))?;
    let mut bed = VrfTopology::build(program, scenario.nodes)?;
    let result = start(&mut bed).and_then(|traffic| (scenario.steps)(&mut bed, &traffic));
    result.map_err(|error| bed.explain(&error))
}

/// Starts the nodes without VRFs, adds these with a reload, and sets up the hosts as `holdfast check` says.
fn start(bed: &mut VrfTopology) -> Result<Traffic> {
    bed.members.iter_mut().try_for_each(|member| member.node.spawn())?;
    for member in &bed.members {
        wait_for("the node", || member.is_announced())?;
        member.node.reload(|config| config + &vrf_sections(member.id))?;
        wait_for_red(member, "without a device", |red| red.faults.concat().contains("ip link add name red"))?;
        connect_vrfs(member, &NETWORKS[1..])?;
        bed.start_bird(&member.namespace, &member.cli("anycast bird-config")?)?;
    }
    for member in &bed.members {
        wait_for_red(member, "up", |red| red.faults.is_empty())?;
    }
    let traffic = Traffic::start(bed)?;
    for member in &bed.members {
        wait_for("the fast path", || {
            Ok(member.fast_path().interfaces.len() == 2 && member.fast_path().linger_s > 0)
        })?;
    }
    traffic.expect("start", &NETWORKS, ALL_FLOWS).map(|()| traffic)
}

fn isolation(bed: &mut VrfTopology, traffic: &Traffic) -> Result<()> {
    for stripping in ["on", "off"] {
        bed.set_tag_stripping(1, stripping)?;
        traffic.expect(&format!("tag stripping {stripping}"), &NETWORKS, ALL_FLOWS)?;
    }
    expect_fast_path(&bed.members[0], traffic)?;
    expect_communities(bed)?;
    host_faults::expect_safe_boot_script()?;
    host_faults::expect_icmp_errors_stay_inside(bed)?;
    bed.members[0].namespace.ip(&format!("route add {} via 10.2.1.1 dev to-blue vrf red", HOST[0]))?;
    wait_for("the planted leak", || {
        Ok(traffic.violations().contains(r#"("red", "upload", 4) reached Router of blue"#))
    })
}

/// Waits until the XDP program counts more packets than it could without the downloads of the VRFs.
fn expect_fast_path(member: &Member, traffic: &Traffic) -> Result<()> {
    const ROUNDS: u16 = 5;
    wait_for("the VRFs on the fast path", || {
        let (first, before) = (traffic.rounds(), member.fast_path().packets);
        wait_for("traffic", || Ok(traffic.rounds() >= first + ROUNDS))?;
        let per_round = (member.fast_path().packets - before) / u64::from(traffic.rounds() - first);
        Ok(per_round as usize >= 2 * FAST_FLOWS * NETWORKS.len())
    })
}

/// Only the tagged routes have communities, and they have them from every node.
fn expect_communities(bed: &VrfTopology) -> Result<()> {
    const HAS_BOTH: &str =
        "((65001, 5) ~ bgp_community && bgp_community.len = 1 && (65001, 1, 2) ~ bgp_large_community)";
    for router in &bed.routers {
        let (with, without) =
            (bed.announced(router, HAS_BOTH)?, bed.announced(router, &format!("!{HAS_BOTH}"))?);
        expect_that(with.iter().eq(["10.77.0.0/24", "fd77::/48"]) && with.is_disjoint(&without), || {
            format!("with the communities: {with:?}; without: {without:?}")
        })?;
        let preferred = bed.announced(router, "bgp_path.len < 3")?;
        expect_that(with.is_subset(&preferred), || {
            format!("a tag has made a route the last resort: {preferred:?}")
        })?;
    }
    Ok(())
}

fn standalone(bed: &mut VrfTopology, traffic: &Traffic) -> Result<()> {
    expect_fast_path(&bed.members[0], traffic)?;
    let (member, first) = (&mut bed.members[0], traffic.rounds());
    member.node.kill()?;
    traffic.expect("only the keeper", &NETWORKS, FAST_FLOWS)?;
    member.node.spawn()?;
    traffic.expect("restart", &NETWORKS, ALL_FLOWS)?;
    wait_for("the keeper", || Ok(member.fast_path().linger_s > 0))?;
    traffic.expect_no_loss("kill and restart", first, &NETWORKS, FAST_FLOWS)?;
    member.node.kill()?;
    bed.switch.offload("core1", "txvlan on")?;
    traffic.expect("only the keeper, with tag stripping", &["default"], FAST_FLOWS)?;
    // Without the daemon, only the rules that it has left keep the interfaces out of the default VRF.
    bed.routers[1].ip("route add 100.64.0.10 via 10.2.1.2")?;
    member.namespace.ip("link del red")?;
    traffic.expect("VRF device deleted", &["default"], FAST_FLOWS)?;
    bed.switch.offload("core1", "txvlan off")?;
    traffic.expect("without tag stripping", &["default", "blue"], FAST_FLOWS)?;
    member.node.spawn()?;
    traffic.expect("restart", &["default", "blue"], ALL_FLOWS)?;
    connect_vrfs(member, &["red"])?;
    traffic.expect("VRF device restored", &NETWORKS, ALL_FLOWS)?;
    shell(&member.namespace, "ip link set holdfast0v1 down; ip link set holdfast0v2 nomaster")?;
    traffic.expect("own interfaces changed", &NETWORKS, ALL_FLOWS)
}

fn cluster(bed: &mut VrfTopology, traffic: &Traffic) -> Result<()> {
    bed.set_tag_stripping(2, "on")?;
    let first = traffic.rounds();
    // The node keeps its carrier, so only BFD notices this.
    bed.routers[1].ip("link set node1 down")?;
    traffic.expect("VLAN cut", &NETWORKS, ALL_FLOWS)?;
    wait_for_red(&bed.members[0], "relayed", |red| red.relay.is_some())?;
    add_addresses(&bed.routers[1], "node1", 1, 1)?;
    wait_for_red(&bed.members[0], "up", |red| red.faults.is_empty())?;
    bed.members[0].namespace.ip("link del red")?;
    traffic.expect("VRF device deleted", &NETWORKS, ALL_FLOWS)?;
    traffic.expect_no_loss("the other VRFs", first, &["default", "blue"], LOSSLESS_FLOWS)?;
    wait_for("the advice on tag stripping", || {
        Ok(bed.members[1].fast_path().text.contains("ethtool -K core rxvlan off"))
    })?;
    add_idle_vrfs(bed)?;
    for (id, next) in [(1, 2), (2, 1)] {
        bed.members[id - 1].node.kill()?;
        bed.route_to(next)?;
        traffic.expect(&format!("node {id} killed"), &NETWORKS, ALL_FLOWS)?;
        let member = &mut bed.members[id - 1];
        wait_for("the end of the TUN interface", || Ok(member.namespace.ip("link show holdfast0").is_err()))?;
        member.namespace.ip("link show holdfast0v1")?;
        expect_that(!member.is_announced()?, || format!("node {id} still announces routes"))?;
        restart(member)?;
        traffic.expect(&format!("node {id} restarted"), &NETWORKS, ALL_FLOWS)?;
    }
    expect_communities(bed)
}

/// Upgrades node by node to a simulated later release. Node 2 strips tags.
fn upgrade(bed: &mut VrfTopology, traffic: &Traffic) -> Result<()> {
    bed.set_tag_stripping(2, "on")?;
    for (id, next) in [(1, 2), (2, 3), (3, 1)] {
        bed.route_to(next)?;
        let member = &mut bed.members[id - 1];
        member.node.terminate()?;
        member.node.daemon.set_program(Path::new("/bin/holdfast-next"));
        restart(member)?;
        traffic.expect(&format!("node {id} upgraded"), &NETWORKS, ALL_FLOWS)?;
    }
    bed.members[0].cli("cluster finalize")?;
    traffic.expect("finalized", &NETWORKS, ALL_FLOWS)?;
    expect_communities(bed)
}

/// Starts a stopped member, and waits until it serves.
pub(super) fn restart(member: &mut Member) -> Result<()> {
    member.node.spawn()?;
    wait_until_serving(member)
}

pub(crate) fn wait_until_serving(member: &Member) -> Result<()> {
    wait_for_red(member, "up", |red| red.faults.is_empty())?;
    wait_for("the node's routes", || member.is_announced())
}

/// Also restores the device of red on node 1.
fn add_idle_vrfs(bed: &VrfTopology) -> Result<()> {
    let sections = String::from_iter((3..=VRFS).map(|id| format!("[[vrf]]\nname = 'idle{id}'\nid = {id}\n")));
    let devices = String::from_iter(
        (3..=VRFS).map(|id| format!("link add idle{id} up type vrf table {}\n", 10_000 + id)),
    );
    let first = &bed.members[0];
    shell(&first.namespace, &format!("echo '{devices}' | ip -batch -"))?;
    bed.members.iter().try_for_each(|member| member.node.reload(|config| config + &sections))?;
    connect_vrfs(first, &["red"])?;
    wait_for("all VRFs", || {
        Ok(vrfs(first).iter().filter(|vrf| vrf.faults.is_empty()).count() == usize::from(VRFS))
    })
}

/// Creates the missing VRF devices, and puts the VLANs into them.
fn connect_vrfs(member: &Member, names: &[&str]) -> Result<()> {
    follow_check(member)?;
    for name in names {
        member.namespace.ip(&format!("link set to-{name} master {name}"))?;
    }
    follow_check(member)?;
    names.iter().try_for_each(|name| add_addresses(&member.namespace, &format!("to-{name}"), member.id, 2))
}

/// Runs the commands that `holdfast check` prints.
fn follow_check(member: &Member) -> Result<()> {
    let mut check = member.namespace.command(&member.node.program);
    let output = check.args(["check", "--config"]).arg(member.node.config_file()).output();
    let printed = output.map_err(|source| Error::io("holdfast check", source))?.stderr;
    let printed = String::from_utf8_lossy(&printed);
    let mut commands = printed.lines().filter_map(|line| line.split_once("run: "));
    commands.try_for_each(|(_, command)| shell(&member.namespace, command).map(drop))
}

fn vrfs(member: &Member) -> Vec<VrfStatus> {
    member.node.status().map(|status| status.vrfs).unwrap_or_default()
}

pub(crate) fn wait_for_red(member: &Member, state: &str, has_state: fn(&VrfStatus) -> bool) -> Result<()> {
    wait_for(&format!("red {state} on node {}", member.id), || {
        Ok(vrfs(member).first().is_some_and(has_state))
    })
}
