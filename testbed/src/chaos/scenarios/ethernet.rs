//! Scenario: the owner of Ethernet pseudowires fails while test frames cross them in both directions.
//!
//! Every node has a trunk to one switch. One pseudowire is static and sequenced, and the test itself is its
//! peer. The cluster dials the other one to a node in the LAC namespace.

mod traffic;

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};

use holdfast_api::EthernetInfo;
use holdfast_host::Error;
use holdfast_lab::capture::retry;
use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::topology::{ANYCAST, ChaosLab};
use holdfast_lab::error::expect_that;
use holdfast_lab::ethernet::{VlanPort, cable};
use holdfast_lab::namespace::Namespace;
use holdfast_lab::node_config::{NodeUnderTest, Settings};
use nix::sys::signal::Signal;

use self::traffic::{PseudowireEndpoint, TrafficThread};
use super::restart::{drain_node, undrain_node};
use super::steps::{isolate, reconfigure_all};

const PEER: Ipv4Addr = Ipv4Addr::new(10, 10, 1, 201);

type ScenarioStepFn = fn(&mut ChaosLab, &Namespace, u8) -> Result<()>;

/// The name of each fault, the step that causes it, and the step that undoes it. The last step is empty where
/// [`ChaosFixture::restore`] undoes the fault, for example by restarting a killed node.
const FAULTS: [(&str, ScenarioStepFn, ScenarioStepFn); 5] = [
    ("kill -9", |bed, _, node| bed.node(node)?.kill(), |_, _, _| Ok(())),
    (
        "SIGSTOP",
        |bed, _, node| bed.node(node)?.signal(Signal::SIGSTOP),
        |bed, _, node| bed.node(node)?.signal(Signal::SIGCONT),
    ),
    (
        "partition",
        |bed, _, node| isolate(bed, node),
        |bed, _, _| {
            bed.mesh.heal();
            Ok(())
        },
    ),
    (
        "pulled trunk",
        |_, switch, node| set_link(switch, node, "down"),
        |_, switch, node| set_link(switch, node, "up"),
    ),
    ("drain", |bed, _, node| drain_node(bed, node), |bed, _, node| undrain_node(bed, node)),
];

pub(crate) fn fail_owner(fixture: &mut ChaosFixture) -> Result<()> {
    with_traffic(fixture, inject_faults)
}

/// Runs another scenario while the pseudowires carry traffic. `play` receives a function that checks that
/// they still forward, in their original sessions.
pub(super) fn with_pseudowires(
    fixture: &mut ChaosFixture,
    play: impl FnOnce(&mut ChaosFixture, &dyn Fn(&ChaosLab) -> Result<()>) -> Result<()>,
) -> Result<()> {
    with_traffic(fixture, |fixture, _, traffic| {
        let before = sessions(&fixture.bed)?;
        play(fixture, &|bed| {
            traffic.wait_for_all()?;
            expect_sessions(bed, &before)
        })
    })
}

fn with_traffic(
    fixture: &mut ChaosFixture,
    play: impl FnOnce(&mut ChaosFixture, &Namespace, &TrafficThread) -> Result<()>,
) -> Result<()> {
    let switch = build_switch(&fixture.bed)?;
    let _far = start_remote_peer(&fixture.bed, &switch)?;
    let sections = format!(
        "\n[[pseudowire]]\nname = 'static'\ntrunk = 'trunk'\nvlan = 100\nsignalling = 'static'\npeer = '{PEER}'\npeer_port = 1702\n\
         send_session_id = 1\nreceive_session_id = 1\nsequencing = true\nbroadcast_rate = 100000\n\n\
         [[pseudowire]]\nname = 'dialled'\ntrunk = 'trunk'\nvlan = 101\nsignalling = 'dial'\npeer = '{PEER}'\nlac = 'others'\nbroadcast_rate = 100000\n"
    );
    reconfigure_all(&fixture.bed, |text| text + &sections)?;
    let peer = fixture.bed.lac.enter(|| UdpSocket::bind((PEER, 1702)))??;
    peer.connect((ANYCAST, 1701))?;
    peer.set_nonblocking(true)?;
    let traffic = TrafficThread::start([
        [
            PseudowireEndpoint::Port(VlanPort::open(&switch, "host", Some(100))?),
            PseudowireEndpoint::static_peer(peer),
        ],
        [
            PseudowireEndpoint::Port(VlanPort::open(&switch, "host", Some(101))?),
            PseudowireEndpoint::Port(VlanPort::open(&switch, "far", Some(5))?),
        ],
    ]);
    let result = play(fixture, &switch, &traffic);
    traffic.stop().into_iter().for_each(|fault| fixture.violation(fault));
    result?;
    reconfigure_all(&fixture.bed, |text| text.replace(&sections, ""))?;
    Ok(retry(|| {
        let sessions = fixture.bed.nodes[&1].sessions().map_err(Error::unmet)?;
        expect_that(!sessions.iter().any(|session| session.user.starts_with("pseudowire:")), || {
            "removed pseudowires stay".to_owned()
        })
    })?)
}

fn inject_faults(fixture: &mut ChaosFixture, switch: &Namespace, traffic: &TrafficThread) -> Result<()> {
    traffic.silence_far_hosts()?;
    let before = sessions(&fixture.bed)?;
    for (round, (name, inflict, repair)) in FAULTS.into_iter().enumerate() {
        let owner = wait_for_pseudowires(&fixture.bed)?[round % 2].owner.get() as u8;
        fixture.measure_event(|bed| {
            traffic.take_longest_gap();
            inflict(bed, switch, owner)
        })?;
        // The switch remembers a MAC address's port for five minutes, so frames reach the silent host only if
        // the new owner announces that address.
        traffic.wait_for_all()?;
        fixture.note(format!("{name}: {} ms to a silent host", traffic.take_longest_gap().as_millis()));
        repair(&mut fixture.bed, switch, owner)?;
        fixture.restore()?;
        traffic.wait_for_all()?;
    }
    expect_sessions(&fixture.bed, &before)
}

/// The tunnel and session ID of each pseudowire.
fn sessions(bed: &ChaosLab) -> Result<Vec<(u16, u16)>> {
    Ok(wait_for_pseudowires(bed)?.iter().map(|wire| (wire.tunnel_id, wire.session_id)).collect())
}

fn expect_sessions(bed: &ChaosLab, before: &[(u16, u16)]) -> Result<()> {
    let after = sessions(bed)?;
    Ok(expect_that(before == after, || {
        format!("the pseudowires' sessions {before:?} have become {after:?}")
    })?)
}

/// Waits until both pseudowires are up and node 1 has learned both remote MAC addresses of each.
fn wait_for_pseudowires(bed: &ChaosLab) -> Result<Vec<EthernetInfo>> {
    Ok(retry(|| {
        let answer = bed.nodes[&1].run_cli(&["pseudowires"]).map_err(Error::unmet)?;
        let wires: Vec<EthernetInfo> = serde_json::from_value(answer).map_err(Error::unmet)?;
        expect_that(wires.iter().all(|wire| wire.is_up() && wire.addresses == 2), || format!("{wires:?}"))?;
        Ok(wires)
    })?)
}

/// Creates a bridge with one port per node, and one port that leads to the interface `host`.
fn build_switch(bed: &ChaosLab) -> Result<Namespace> {
    let switch = Namespace::create("switch")?;
    switch.ip("link add bridge type bridge mcast_snooping 0")?;
    switch.ip("link set bridge addrgenmode none")?;
    switch.ip("link set bridge up")?;
    cable(&switch, &switch, "host", "n0")?;
    for (id, node) in &bed.nodes {
        cable(&node.namespace, &switch, "trunk", &format!("n{id}"))?;
    }
    for id in bed.nodes.keys().chain(&[0]) {
        switch.ip(&format!("link set n{id} master bridge"))?;
    }
    Ok(switch)
}

fn start_remote_peer(bed: &ChaosLab, switch: &Namespace) -> Result<NodeUnderTest> {
    bed.lac.ip(&format!("addr add {PEER}/32 dev lo"))?;
    cable(&bed.lac, switch, "trunk", "far")?;
    let settings = Settings {
        shards: 1,
        tun: "never",
        listen: Some(SocketAddr::from((PEER, 1701))),
        launcher: bed.lac.launcher(),
        lac: "host_name = '*'\nversions = [3]",
        sections: "[[pseudowire]]\nname = 'dialled'\ntrunk = 'trunk'\nvlan = 5\nlac = 'any'\nbroadcast_rate = 100000\n".to_owned(),
        ..Settings::default()
    };
    let mut node = NodeUnderTest::with(bed.program(), &settings)?;
    node.daemon.start()?;
    Ok(node)
}

fn set_link(switch: &Namespace, node: u8, state: &str) -> Result<()> {
    Ok(switch.ip(&format!("link set n{node} {state}")).map(drop)?)
}
