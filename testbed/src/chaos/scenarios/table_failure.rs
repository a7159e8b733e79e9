//! Scenarios in which the session table fails on every member. The members freeze: they keep forwarding, but
//! accept no changes. The operator then restarts them one by one.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use holdfast_host::process::poll;
use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::excuses::Excuse;
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::node::Node;
use holdfast_lab::cluster::process_faults::ProcessFault;
use holdfast_lab::cluster::topology::{ANYCAST, ChaosLab, FIRST_LAC, LACS};
use holdfast_lab::load_generator::{Command, LoadGeneratorConfig};

use super::sick::{expect_announced, recover};
use super::steps::{node_ids, spawn_lacs};

/// How long the members stay frozen: longer than a LAC's timeout, and longer than the supervising parent
/// process tolerates a dead thread.
const FROZEN: Duration = Duration::from_secs(75);
/// A frozen member exits once a working member forwards. This is longer than the delay before that exit.
const BETWEEN_RESTARTS: Duration = Duration::from_secs(15);
const FREEZE_TIMEOUT: Duration = Duration::from_secs(60);
/// The user whose login triggers the panic. It is not used otherwise, and its password equals its name.
const FATAL_USER: &str = "site";

/// One login makes the session table's `apply` panic on all members.
pub(super) fn panic(fixture: &mut ChaosFixture) -> Result<()> {
    for id in node_ids(&fixture.bed) {
        let node = fixture.bed.node(id)?;
        node.set_table_panic(&format!("apply:{FATAL_USER}"));
        stop_in_turn(node)?;
        fixture.restore()?;
    }
    let plan = LoadGeneratorConfig {
        lacs: 1,
        source: Ipv4Addr::from(u32::from(FIRST_LAC) + u32::from(LACS)).into(),
        tunnels: 1,
        sessions: 1,
        user: FATAL_USER.into(),
        password: FATAL_USER.into(),
        ..fixture.bed.plan()
    };
    let mut fatal = spawn_lacs(&fixture.bed, &fixture.bed.with_version(plan))?;
    fixture.bed.nodes.values_mut().for_each(|node| node.set_table_panic(""));
    stay_frozen(fixture, |_| Ok(fatal.dial(1, None).map(drop)?))?;
    let panics = fixture.take_panics();
    if panics.len() != fixture.bed.nodes.len() {
        fixture.violation(format!("each node should have panicked once: {panics:?}"));
    }
    let counted = packets(&fixture.bed)?;
    restart_all(fixture)?;
    let is_kept = |now: BTreeMap<String, u64>| now.iter().all(|(id, count)| Some(count) >= counted.get(id));
    if !packets(&fixture.bed).is_ok_and(is_kept) {
        fixture.violation("the restarts have lost traffic counters".into());
    }
    fatal.request(&Command::Close)?;
    Ok(())
}

/// Every disk sync fails on all members, as when they share a storage system.
pub(crate) fn disks(fixture: &mut ChaosFixture) -> Result<()> {
    stay_frozen(fixture, |bed| {
        bed.nodes.values().try_for_each(|node| node.inject_fault(ProcessFault::FailingDisk))
    })?;
    fixture.bed.nodes.values().try_for_each(Node::clear_faults)?;
    restart_all(fixture)
}

fn stay_frozen(fixture: &mut ChaosFixture, cause: impl FnOnce(&mut ChaosLab) -> Result<()>) -> Result<()> {
    fixture.begin_excuse(Excuse::NoQuorum)?;
    fixture.outage("all members frozen", FROZEN, |bed| {
        cause(bed)?;
        let all = poll(FREEZE_TIMEOUT, || (frozen(bed) == bed.nodes.len()).then_some(()));
        all.ok_or_else(|| Error::Unmet(format!("not all members are frozen: {:?}", bed.cluster_view())))
    })?;
    expect_announced(fixture)
}

/// Restarts the first node, then requests a restart of all others at once, as a package upgrade would.
fn restart_all(fixture: &mut ChaosFixture) -> Result<()> {
    let counted = packets(&fixture.bed)?;
    fixture.outage("one member restarted", BETWEEN_RESTARTS, |bed| {
        let first = bed.nodes.values_mut().next().expect("a cluster has nodes");
        stop_in_turn(first)?;
        first.spawn()
    })?;
    if frozen(&fixture.bed) + 1 != fixture.bed.nodes.len() {
        fixture.violation("a frozen member exited while another was not forwarding".into());
    }
    if packets(&fixture.bed)? == counted {
        fixture.violation("frozen members do not save their traffic counters".into());
    }
    fixture.end_excuse()?;
    fixture.outage("the other members restarted", BETWEEN_RESTARTS, restart_others)?;
    fixture.hang_up_spare_calls()?;
    recover(fixture)
}

/// Restarts all nodes but the first. Fails if the LACs' router has no route to any node at some moment.
fn restart_others(bed: &mut ChaosLab) -> Result<()> {
    let mut nodes = std::mem::take(&mut bed.nodes);
    let outcome = std::thread::scope(|scope| {
        let restart = |node| scope.spawn(move || stop_in_turn(node).and_then(Node::start));
        let tasks: Vec<_> = nodes.values_mut().skip(1).map(restart).collect();
        while !tasks.iter().all(|task| task.is_finished()) {
            if bed.router(1).nodes_for(&ANYCAST.to_string())?.is_empty() {
                return Err(Error::Unmet("no node was announced during the restarts".into()));
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        tasks.into_iter().try_for_each(|task| task.join().expect("a restart does not panic"))
    });
    bed.nodes = nodes;
    outcome
}

/// Stops a node as the Helm chart's hook does. The package runs the same command without a timeout.
fn stop_in_turn(node: &mut Node) -> Result<&mut Node> {
    node.run_cli(&["shutdown", "--in-turn", "--patience=120s"])?;
    node.reap()?;
    Ok(node)
}

/// The node that is restarted last, and so answers throughout.
fn last(bed: &ChaosLab) -> &Node {
    bed.nodes.values().next_back().expect("a cluster has nodes")
}

fn frozen(bed: &ChaosLab) -> usize {
    let members = last(bed).cluster_view().unwrap_or_default().nodes;
    members.iter().filter(|member| member.state == "frozen").count()
}

/// The upstream packets of each session, by its accounting ID.
fn packets(bed: &ChaosLab) -> Result<BTreeMap<String, u64>> {
    let sessions = last(bed).sessions()?.into_iter();
    Ok(sessions.map(|session| (session.acct_session_id, session.rx_packets)).collect())
}
