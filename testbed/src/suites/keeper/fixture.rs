//! Test fixture for the keeper (the process that keeps the XDP fast path running while the daemon is down): a
//! node between LACs and a core network, with its fast path attached and its keeper running.

use std::collections::HashMap;
use std::fs;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::Path;
use std::thread::scope;
use std::time::{Duration, Instant};

use holdfast_host::command::run;
use holdfast_host::wait;
use holdfast_host::{Error, Result};
use holdfast_lab::error::expect_that;
use holdfast_lab::node_api;
use holdfast_lab::node_config::{NodeUnderTest, Settings};
use nix::unistd::Pid;

use super::packet_stream::{PORT, PacketStream};
use crate::bench::forwarding::sessions::{EstablishedSessions, SessionLayout};
use crate::bench::forwarding::topology::{BenchTopology, CORE, LACS, SERVER};

/// A destination near a router's address, so that the fast path passes its packets to the daemon.
pub(crate) const SLOW_PATH_TARGET: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(203, 0, 113, 50), PORT);
/// Queues per interface. Real NICs have several too.
const QUEUES: u8 = 4;
/// Shorter than the time for which the fast path outlives the daemon, so that a test that expects an explicit
/// release cannot pass because that time ran out.
const TIMEOUT: Duration = Duration::from_secs(45);

/// Controls and inspects a daemon in the server namespace.
#[derive(Debug)]
pub(super) struct Node<'a> {
    pub inner: NodeUnderTest,
    pub bed: &'a BenchTopology,
}

#[derive(Debug)]
pub(crate) struct KeeperFixture<'a> {
    pub node: Node<'a>,
    pub stream: PacketStream,
    sessions: EstablishedSessions,
}

/// Builds the namespaces. GRO makes the veth peers use NAPI polling, as real NICs do.
pub(crate) fn build_topology() -> Result<BenchTopology> {
    let bed = BenchTopology::build(QUEUES)?;
    for far in [&bed.lac, &bed.core] {
        far.offload("eth0", "gro on")?;
    }
    bed.core.ip(&format!("addr add {}/32 dev lo", SLOW_PATH_TARGET.ip()))?;
    bed.server.ip(&format!("route add default via {CORE}"))?;
    Ok(bed)
}

/// Returns the settings of the node that the LACs dial.
pub(super) fn settings() -> Settings {
    Settings { shards: 2, tun: "always", listen: Some(SERVER.into()), ..Settings::default() }
}

pub(crate) fn wait_for(what: &str, condition: impl FnMut() -> Result<bool>) -> Result<()> {
    wait_within(TIMEOUT, what, condition)
}

pub(crate) fn wait_within(
    limit: Duration,
    what: &str,
    condition: impl FnMut() -> Result<bool>,
) -> Result<()> {
    wait::wait_until(what, limit, condition)
}

impl<'a> Node<'a> {
    pub(super) fn new(bed: &'a BenchTopology, program: &Path, settings: Settings) -> Result<Self> {
        let launcher = bed.server.launcher();
        let own = NodeUnderTest::with(program, &Settings { launcher, ..settings });
        let mut node = Self { inner: own.map_err(|source| Error::io("configuration", source))?, bed };
        node.inner.spawn().map(|()| node)
    }

    /// Starts the node and waits until the keeper holds its fast path.
    pub(super) fn start(&mut self) -> Result<()> {
        self.inner.spawn()?;
        self.wait_for_keeper()
    }

    pub(crate) fn wait_for_keeper(&self) -> Result<()> {
        wait_for("two NICs and a keeper", || {
            let fast = self.inner.status().ok().and_then(|status| status.fast_path);
            Ok(fast.is_some_and(|fast| fast.interfaces.len() == 2 && fast.linger_s > 0))
        })
    }

    pub(super) fn configure(&self, before: &str, after: &str) -> Result<()> {
        let failed = |source| Error::io(self.inner.config_file(), source);
        let text = fs::read_to_string(self.inner.config_file()).map_err(failed)?;
        expect_that(text.contains(before), || format!("the configuration has no {before}"))?;
        fs::write(self.inner.config_file(), text.replace(before, after)).map_err(failed)
    }

    /// Runs a `holdfast` command with this node's configuration.
    pub(crate) fn command_with_config(&self, words: &str) -> Result<String> {
        self.command(&format!("{words} --config {}", self.inner.config_file().display()))
    }

    pub(super) fn command(&self, words: &str) -> Result<String> {
        run(self.bed.server.command(&self.inner.program).args(words.split(' ')))
    }

    pub(crate) fn keeper(&self) -> Result<Option<Pid>> {
        let pids = self.bed.server.ip(&format!("netns pids {}", self.bed.server.name()))?;
        let is_keeper =
            |pid: &&str| fs::read(format!("/proc/{pid}/comm")).is_ok_and(|name| name == b"lns-keeper\n");
        Ok(pids.lines().find(is_keeper).and_then(|pid| pid.parse().ok()).map(Pid::from_raw))
    }

    /// Waits until the keeper, the XDP programs, the TUN interface and the sockets are gone.
    pub(crate) fn wait_until_gone(&self) -> Result<()> {
        wait_for("the keeper, XDP programs, TUN and sockets to disappear", || {
            let links = self.bed.server.ip("link")?;
            let is_free = self.bed.server.enter(|| std::net::UdpSocket::bind(SERVER).is_ok())?;
            Ok(self.keeper()?.is_none() && is_free && !links.contains("xdp") && !links.contains("holdfast0"))
        })
    }

    /// Returns the number of ICMP Destination Unreachable messages that the host has sent.
    pub(crate) fn unreachables_sent(&self) -> Result<String> {
        let counted = run(self.bed.server.command("nstat").args(["-asz", "IcmpOutDestUnreachs"]))?;
        let number = counted.split_whitespace().nth(2).map(str::to_owned);
        number.ok_or_else(|| Error::unmet(format!("unexpected nstat output: {counted}")))
    }

    /// Returns the number of packets that this process has dropped for `reason`.
    pub(crate) fn drops(&self, reason: &str) -> Result<u64> {
        let status = self.inner.status()?;
        Ok(node_api::drops(&status, reason))
    }
}

impl<'a> KeeperFixture<'a> {
    /// Runs `scenario` on a standalone node in a new topology.
    pub(crate) fn run_standalone(
        program: &Path,
        settings: Settings,
        count: u32,
        scenario: impl FnOnce(&mut KeeperFixture<'_>) -> Result<()>,
    ) -> Result<()> {
        let bed = build_topology()?;
        KeeperFixture::run_scenario(Node::new(&bed, program, settings)?, count, scenario)
    }

    /// Connects `count` subscribers and runs `scenario`. Errors include the end of the node's log.
    pub(crate) fn run_scenario(
        node: Node<'a>,
        count: u32,
        scenario: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<()> {
        let with_log =
            |node: &Node<'_>, error| Error::unmet(format!("{error}\n{}", node.inner.daemon.tail()));
        let sessions = dial(&node, count).map_err(|error| with_log(&node, error))?;
        let stream = PacketStream::open(node.bed, &sessions)?;
        let mut fixture = Self { node, stream, sessions };
        let result = fixture.wait_for_packets().and_then(|()| scenario(&mut fixture));
        result.map_err(|error| with_log(&fixture.node, error))
    }

    /// Waits until packets are forwarded. This also fills the kernel's neighbour table.
    pub(crate) fn wait_for_packets(&mut self) -> Result<()> {
        self.node.wait_for_keeper()?;
        wait_for("packets to pass", || Ok(self.stream.round()))?;
        self.stream.take_counts();
        Ok(())
    }

    /// Runs `action` on the node under traffic, and checks that every packet arrives exactly once.
    pub(crate) fn without_loss(
        &mut self,
        what: &str,
        action: impl FnOnce(&mut Node<'_>) -> Result<()> + Send,
    ) -> Result<()> {
        self.stream.take_counts();
        let start = Instant::now();
        let done = self.under_load(|stream| _ = stream.round(), action);
        done.map_err(|error| Error::unmet(format!("{what}: {error}")))?;
        self.stream.round();
        let tally = self.stream.take_counts();
        println!("    {what}: {tally}, in {:.1} s", start.elapsed().as_secs_f32());
        expect_that(tally.is_faultless(), || format!("{what}: {tally}"))
    }

    /// Runs `action` on the node, and calls `send` repeatedly until it has finished.
    pub(crate) fn under_load(
        &mut self,
        send: impl Fn(&mut PacketStream),
        action: impl FnOnce(&mut Node<'_>) -> Result<()> + Send,
    ) -> Result<()> {
        let Self { node, stream, .. } = self;
        scope(|scope| {
            let worker = scope.spawn(|| action(node));
            while !worker.is_finished() {
                send(stream);
            }
            worker.join().expect("a failing step returns an error instead of panicking")
        })
    }

    /// Waits until the node no longer forwards packets.
    pub(crate) fn wait_for_silence(&mut self, after: &str) -> Result<()> {
        wait_for(&format!("the end of forwarding after {after}"), || {
            self.stream.round();
            Ok(self.stream.take_counts().arrived == 0)
        })
    }

    /// Checks that no session was lost, and that each session's counters match the delivered traffic exactly.
    pub(crate) fn expect_exact_counters(&mut self) -> Result<()> {
        let lost = self.sessions.lost()?;
        expect_that(lost == 0, || format!("{lost} sessions were lost"))?;
        let listed = self.node.inner.sessions()?;
        let counted = listed.iter().map(|one| {
            let counts = [one.rx_packets, one.rx_octets, one.tx_packets, one.tx_octets];
            ((one.tunnel_id, one.session_id), counts)
        });
        let counted: HashMap<_, _> = counted.collect();
        let mut all = self.stream.subscribers.iter().zip(&self.stream.moved);
        all.try_for_each(|(subscriber, moved)| {
            let counted = counted.get(&(subscriber.ids.peer_tunnel, subscriber.ids.peer_session));
            expect_that(counted == Some(moved), || {
                format!(
                    "{} has transferred {moved:?}, and the node has counted {counted:?}",
                    subscriber.address
                )
            })
        })
    }
}

fn dial(node: &Node<'_>, count: u32) -> Result<EstablishedSessions> {
    wait_for("the node to start", || Ok(node.inner.sessions().is_ok()))?;
    let layout = SessionLayout { is_v3: false, lacs: LACS, tunnels: 100, sessions: count, ipv6: false };
    let mut sessions = EstablishedSessions::prepare(node.bed, layout)?;
    sessions.dial(count).map(|()| sessions)
}
