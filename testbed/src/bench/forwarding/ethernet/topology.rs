//! Network topology for `bench --ethernet`: a frame loop through one server.
//!
//! ```text
//!   peer --- trunk ------------ host 1 --+
//!    | +---- 10.72.1.0/24 ------ |       | 10.72.9.0/24, MTU 1500; only in a cluster
//!    +------ 10.72.2.0/24 ----- host 2 --+
//! ```
//!
//! Host 2 has no trunk, so host 1 owns the pseudowire.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use holdfast_lab::capture::retry;
use holdfast_lab::cleanup;
use holdfast_lab::cluster::membership;
use holdfast_lab::error::expect_that;
use holdfast_lab::ethernet::{VlanPort, frame, start_qemu};
use holdfast_lab::namespace::Namespace;
use holdfast_lab::node_config::{NodeUnderTest, Settings};
use holdfast_lab::process::ProcessGroup;
use holdfast_lab::topology::Veth;
use serde::Serialize;

use super::super::cores::CpuCoreAssignment;
use super::super::counter::InterfaceCounterReader;
use super::super::frame_loop::NapiThreads;
use super::super::topology::quiet_router;
use super::{EthernetBenchCase, Result};

const LNS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
const PEER: Ipv4Addr = Ipv4Addr::new(10, 72, 0, 2);

/// Frames in the loop. An interface queues up to 256.
const FRAMES: u32 = 192;
const SETTLE: Duration = Duration::from_millis(200);
const TIME: Duration = Duration::from_secs(1);

/// The implementation that terminates the pseudowire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum PseudowireImplementation {
    Qemu,
    Fast,
    Slow,
    Cluster,
}

/// One measurement, in frames per second.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FrameRateMeasurement {
    pub rate: f64,
    pub per_core: f64,
}

pub(crate) struct PseudowireTopology {
    /// The first node is the peer.
    nodes: Vec<NodeUnderTest>,
    qemu: Option<ProcessGroup>,
    threads: NapiThreads,
    peer: Namespace,
    hosts: Vec<Namespace>,
    program: PathBuf,
    certificates: tempfile::TempDir,
}

impl PseudowireImplementation {
    pub(crate) const ALL: [Self; 4] = [Self::Qemu, Self::Fast, Self::Slow, Self::Cluster];
}

impl PseudowireTopology {
    pub(crate) fn build(
        program: &Path,
        server: PseudowireImplementation,
        cores: &CpuCoreAssignment,
    ) -> Result<Self> {
        let create = |name: &str, address| -> Result<Namespace> {
            let namespace = quiet_router(&format!("{name}{}", server as u8))?;
            namespace.ip(&format!("addr add {address}/32 dev lo"))?;
            Ok(namespace)
        };
        let names = &["one", "two"][..1 + usize::from(server == PseudowireImplementation::Cluster)];
        let (peer, hosts) = (create("peer", PEER)?, names.iter().map(|name| create(name, LNS)));
        let hosts = hosts.collect::<Result<Vec<_>>>()?;
        let mut bed = Self {
            nodes: Vec::new(),
            qemu: None,
            threads: connect(&peer, &hosts, cores)?,
            peer,
            hosts,
            program: program.to_owned(),
            certificates: cleanup::temporary_dir("holdfast-testbed-")?,
        };
        let listed =
            if bed.hosts.len() > 1 { "['trunk', 'access1', 'access2']" } else { "['trunk', 'access1']" };
        bed.nodes.push(bed.spawn(&bed.peer, (PEER, LNS), listed, Settings::default(), &cores.others)?);
        match server {
            PseudowireImplementation::Qemu => bed.start_qemu(cores)?,
            PseudowireImplementation::Cluster => bed.start_cluster(cores)?,
            PseudowireImplementation::Fast | PseudowireImplementation::Slow => {
                let listed =
                    if server == PseudowireImplementation::Fast { "['trunk', 'access1']" } else { "[]" };
                bed.nodes.push(bed.spawn(
                    &bed.hosts[0],
                    (LNS, PEER),
                    listed,
                    Settings::default(),
                    &cores.server,
                )?);
            }
        }
        for at in 0..bed.nodes.len() {
            bed.nodes[at].daemon.wait_listening()?;
            bed.wait_for_output(at, "pseudowires", " up ")?;
            if at == 0 || server == PseudowireImplementation::Fast {
                bed.wait_for_output(at, "status", "fast path  trunk, ")?;
            }
        }
        Ok(bed)
    }

    /// Measures a case, and repeats a failed measurement once. In a cluster, all looping frames are sometimes
    /// lost. The suspected but unproven cause is that the owner's lease (its time-limited right to use the
    /// trunk) expires.
    pub(crate) fn measure(&self, case: EthernetBenchCase) -> Result<FrameRateMeasurement> {
        self.measure_once(case).or_else(|error| {
            eprintln!("repeating {case:?}: {error}");
            self.measure_once(case)
        })
    }

    fn measure_once(&self, case: EthernetBenchCase) -> Result<FrameRateMeasurement> {
        // Frames are put on the trunk at the end that has just decapsulated them, and counted at the other one.
        let (first, second, to) = match case.to_trunk {
            true => (&self.hosts[0], &self.peer, LNS),
            false => (&self.peer, &self.hosts[0], PEER),
        };
        let via = 1 + u8::from(case.passed);
        let route = format!("route replace {to} via 10.72.{via}.{}", if case.to_trunk { 1 } else { 2 });
        second.ip(&route)?;
        self.wait_for_output(1, "pseudowires", " up ")?;
        let arrivals = InterfaceCounterReader::open(second, "trunk")?;
        // A first frame resolves the next hops and confirms the members' inter-node forwarding path.
        for count in [1, FRAMES - 1] {
            let port = VlanPort::open(first, "trunk", None)?;
            (0..count).for_each(|number| {
                port.send(&frame([2, 0, 0, 0, 0, 1], [2, 0, 0, 0, 0, 2], number, case.bytes))
            });
            drop(port);
            sleep(SETTLE);
        }
        let processes =
            || self.nodes[1..].iter().filter_map(|node| node.daemon.pid()).chain(self.qemu.as_ref().map(pid));
        let (before, used, start) =
            (arrivals.read()?, self.threads.cpu_times(processes())?[0], Instant::now());
        sleep(TIME);
        let frames = arrivals.read()?.since(before).packets as f64;
        let (used, wall) = (self.threads.cpu_times(processes())?[0] - used, start.elapsed());
        second.ip(&format!("route replace blackhole {to}"))?;
        sleep(SETTLE);
        second.ip(&route)?;
        expect_that(frames > 0.0, || format!("no frame circulates\n{}", self.drops()))?;
        Ok(FrameRateMeasurement { rate: frames / wall.as_secs_f64(), per_core: frames / used.as_secs_f64() })
    }

    /// The nodes' drop counters that are not zero.
    fn drops(&self) -> String {
        let counters: String =
            self.nodes.iter().filter_map(|node| node.ask(&["status", "--counters"]).ok()).collect();
        let has_dropped =
            |line: &&str| line.contains("drops_total") && !line.split_whitespace().any(|word| word == "0");
        counters.lines().filter(has_dropped).collect::<Vec<_>>().join("\n")
    }

    /// Waits until `command` prints `text` on the node with index `node`. Does nothing if QEMU takes that
    /// node's place.
    fn wait_for_output(&self, node: usize, command: &str, text: &str) -> Result<()> {
        let Some(node) = self.nodes.get(node) else {
            return Ok(());
        };
        Ok(retry(|| {
            let output = node.ask(&[command])?;
            expect_that(output.contains(text), || output.clone())
        })?)
    }

    fn spawn(
        &self,
        namespace: &Namespace,
        (own, other): (Ipv4Addr, Ipv4Addr),
        fast_path: &str,
        base: Settings,
        cores: &[usize],
    ) -> Result<NodeUnderTest> {
        let wire = format!(
            "[[pseudowire]]\nname = 'w'\ntrunk = 'trunk'\nsignalling = 'static'\npeer = '{other}'\nsend_session_id = 1\nreceive_session_id = 1\n"
        );
        let settings = Settings {
            shards: 1,
            tun: "always",
            tun_lines: format!("fast_path = {fast_path}\nlinger = 0\n"),
            listen: Some(SocketAddr::from((own, 1701))),
            sections: wire + &base.sections,
            launcher: namespace.pinned_launcher(&cores[0].to_string()),
            ..base
        };
        let mut node = NodeUnderTest::with(&self.program, &settings)?;
        node.daemon.spawn()?;
        Ok(node)
    }

    fn start_cluster(&mut self, cores: &CpuCoreAssignment) -> Result<()> {
        let addresses = BTreeMap::from([1, 2].map(|id| (id, Ipv4Addr::new(10, 72, 9, id))));
        for (id, sections) in
            membership::sections(&self.program, &self.certificates.path().join("tls"), &addresses, &[])?
        {
            let base = Settings { id: id.into(), sections, ..Settings::default() };
            self.nodes.push(self.spawn(
                &self.hosts[usize::from(id) - 1],
                (LNS, PEER),
                "[]",
                base,
                &cores.server,
            )?);
        }
        Ok(())
    }

    /// Starts QEMU and bridges its TAP interface to the trunk.
    fn start_qemu(&mut self, cores: &CpuCoreAssignment) -> Result<()> {
        let (host, options) = (&self.hosts[0], "udp=on,srcport=1701,dstport=1701,txsession=1,rxsession=1");
        let qemu = start_qemu(host, [LNS.into(), PEER.into()], 0, options)?;
        crate::bench::forwarding::cores::pin_thread(pid(&qemu), &cores.server)?;
        self.qemu = Some(qemu);
        for settings in [
            "link add lan type bridge mcast_snooping 0",
            "link set tap0 master lan",
            "link set trunk master lan",
            "link set lan up",
        ] {
            host.ip(settings)?;
        }
        Ok(())
    }
}

fn pid(group: &ProcessGroup) -> u32 {
    group.pid().as_raw().cast_unsigned()
}

/// Creates the veth pairs and gives each end a NAPI thread.
fn connect(peer: &Namespace, hosts: &[Namespace], cores: &CpuCoreAssignment) -> Result<NapiThreads> {
    let (mut near, mut far) = (Vec::new(), vec![(peer, "trunk")]);
    let cable = |ends: [&Namespace; 2], name: &str, mtu: u16, net: Option<usize>| -> Result<()> {
        let veth = Veth::create(ends.map(|end| (end, name)), &format!("mtu {mtu}"))?;
        match net {
            Some(net) => veth.up([1, 2].map(|host| format!("10.72.{net}.{host}/24")))?,
            None => veth.set("up")?,
        };
        // Without TSO at the sender, a veth hands every frame to the receiving thread.
        Ok(veth.offload("gro on tso off rxvlan off rx-vlan-stag-hw-parse off")?)
    };
    cable([&hosts[0], peer], "trunk", 1500, None)?;
    near.push((&hosts[0], "trunk"));
    for ((net, host), name) in (1..).zip(hosts).zip(["access1", "access2"]) {
        cable([host, peer], name, 1600, Some(net))?;
        host.ip(&format!("route add {PEER} via 10.72.{net}.2"))?;
        near.push((host, name));
        far.push((peer, name));
    }
    peer.ip(&format!("route add {LNS} via 10.72.1.1"))?;
    if let [one, two] = hosts {
        cable([one, two], "mesh", 1500, Some(9))?;
        near.extend([(one, "mesh"), (two, "mesh")]);
    }
    Ok(NapiThreads::of(&near, &far, cores)?)
}
