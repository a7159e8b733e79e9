//! The packet rates of anchored sessions in a cluster, compared with plain sessions in the same run. A
//! session with sequence numbers or MPPE is anchored: only the node that owns it can send its packets, so
//! other nodes pass them to that node.
//!
//! MPPE cannot be measured by overloading the node, because a session does not survive the loss of thousands
//! of packets in a row. The generator therefore keeps a fixed number of packets in flight.

pub(super) mod lac;
pub(super) mod topology;

use std::fmt;
use std::net::{SocketAddrV4, UdpSocket};
use std::path::Path;
use std::time::{Duration, Instant};

use serde::Serialize;

use self::lac::Lac;
use self::topology::{CORE, ClusterOptions, ClusterTopology, LNS};
use super::load::{Message, SocketWithMessages, UdpLoad};
use super::results::MinMedianMax;
use super::table::format_si;
use super::topology::SINK;
use super::{cores, packet};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Bytes of the IP packets: small ones, and the largest that MPPE carries over PPPoE.
const SIZES: [usize; 2] = [64, 1_488];

/// Packets per measurement.
const PACKETS: u64 = 100_000;

/// Maximum packets in flight. They all fit in a TUN queue.
const WINDOW: u64 = 384;

/// Packets that have not arrived after this time without progress count as lost.
const STALL: Duration = Duration::from_millis(200);

/// A run fails if a case loses more than this fraction of its packets.
const LOSS_MAX: f64 = 0.05;

/// What kind of session a case uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum BenchSessionKind {
    Plain,
    Sequenced,
    Mppe,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
struct SessionBenchCase {
    sessions: BenchSessionKind,
    upstream: bool,
    /// Whether the packets arrive at the member that does not own the sessions.
    passed: bool,
    bytes: usize,
}

/// One measurement of a case.
#[derive(Clone, Copy, Debug)]
struct CaseMeasurement {
    rate: f64,
    lost: u64,
    /// Nanoseconds of CPU time per packet, on the owner and on the other member.
    cpu: [f64; 2],
}

#[derive(Debug, Serialize)]
struct CaseResult {
    #[serde(flatten)]
    case: SessionBenchCase,
    packets_per_second: MinMedianMax,
    /// Packet rate relative to plain sessions of the same round, direction and size.
    ratio: MinMedianMax,
    owner_cpu_ns: f64,
    other_cpu_ns: f64,
    loss: f64,
}

/// Result of [`anchored`].
#[derive(Debug, Serialize)]
pub(crate) struct SequencedAndMppeResult {
    rows: Vec<CaseResult>,
}

/// Measures every case `rounds` times, alternately.
pub(crate) fn anchored(program: &Path, rounds: usize) -> Result<SequencedAndMppeResult> {
    let cores = cores::CpuCoreAssignment::divide(&cores::allowed()?, 1);
    let bed = ClusterTopology::build(2, program, &cores, lac::users(), ClusterOptions::default())?;
    let lacs = [BenchSessionKind::Plain, BenchSessionKind::Sequenced, BenchSessionKind::Mppe]
        .map(|kind| Lac::dial(&bed, kind));
    let mut lacs = lacs.into_iter().collect::<Result<Vec<_>>>()?;
    let core = bed.bind(CORE)?;
    bed.discard_arrivals()?;
    cores::pin(&cores.others)?;
    let cases = cases();
    let mut readings = vec![Vec::new(); cases.len()];
    for _ in 0..rounds {
        for (case, readings) in cases.iter().zip(&mut readings) {
            readings.push(measure(&bed, &mut lacs[case.sessions as usize], &core, *case)?);
        }
    }
    let mut plain = &readings[0];
    let rows = cases.iter().zip(&readings).map(|(case, readings)| {
        if case.sessions == BenchSessionKind::Plain {
            plain = readings;
        }
        CaseResult::new(*case, readings, plain)
    });
    Ok(SequencedAndMppeResult { rows: rows.collect() })
}

/// Lists the cases, with the plain one first in each direction and size. Sequenced sessions are measured only
/// downstream, because any node can forward their upstream packets.
fn cases() -> Vec<SessionBenchCase> {
    let anchored = |kind| [(kind, false), (kind, true)];
    let mut cases = Vec::new();
    for (bytes, upstream) in SIZES.into_iter().flat_map(|bytes| [(bytes, false), (bytes, true)]) {
        let sequenced = anchored(BenchSessionKind::Sequenced).into_iter().filter(|_| !upstream);
        let all = [(BenchSessionKind::Plain, false)]
            .into_iter()
            .chain(sequenced)
            .chain(anchored(BenchSessionKind::Mppe));
        cases.extend(all.map(|(sessions, passed)| SessionBenchCase { sessions, upstream, passed, bytes }));
    }
    cases
}

fn measure(
    bed: &ClusterTopology,
    lac: &mut Lac,
    core: &UdpSocket,
    case: SessionBenchCase,
) -> Result<CaseMeasurement> {
    let [owner, other] = bed.owner_and_other(lac.name())?;
    bed.route_to(if case.passed { other } else { owner })?;
    let mut load = |packets| load(lac, core, case, packets);
    // Warm-up packet, during which the members confirm their inter-node forwarding path.
    drop(payload_of_one(bed, &load(1)?));
    let payload = payload_of_one(bed, &load(1)?)?;
    let load = load(PACKETS)?;
    let cpu = || -> Result<_> { Ok([owner.cpu_time()?, other.cpu_time()?]) };
    let (before, cpu_before, start) = (bed.arrived()?, cpu()?, Instant::now());
    let arrived = load.run_in_window(PACKETS, WINDOW, STALL, || Ok((bed.arrived()? - before) / payload))?;
    let (seconds, cpu_after) = (start.elapsed().as_secs_f64(), cpu()?);
    Ok(CaseMeasurement {
        rate: arrived as f64 / seconds,
        lost: PACKETS.saturating_sub(arrived),
        cpu: [0, 1].map(|at| (cpu_after[at] - cpu_before[at]).as_nanos() as f64 / arrived.max(1) as f64),
    })
}

/// The bytes by which [`ClusterTopology::arrived`] grows for one packet of this load.
fn payload_of_one(bed: &ClusterTopology, load: &UdpLoad) -> Result<u64> {
    let before = bed.arrived()?;
    load.run_in_window(1, 1, 10 * STALL, || Ok(u64::from(bed.arrived()? > before)))?;
    std::thread::sleep(Duration::from_millis(20));
    match bed.arrived()? - before {
        0 => Err("a single packet was not forwarded".into()),
        bytes => Ok(bytes),
    }
}

/// Builds a load of single datagrams, round-robin over the LAC's sessions.
fn load(lac: &mut Lac, core: &UdpSocket, case: SessionBenchCase, packets: u64) -> Result<UdpLoad> {
    let (socket, messages) = if case.upstream {
        let packet = |own| packet::udp(SocketAddrV4::new(own, SINK.port()), SINK, 0, case.bytes, &[]);
        let messages = lac.data_messages(packets as usize, packet).into_iter();
        (lac.socket(), messages.map(|octets| Message { octets, to: LNS }).collect())
    } else {
        let message = |address| Message {
            octets: vec![0; case.bytes - packet::HEADERS],
            to: SocketAddrV4::new(address, SINK.port()),
        };
        (core, lac.addresses().map(message).collect())
    };
    Ok(UdpLoad {
        lanes: vec![SocketWithMessages { socket: socket.try_clone()?, messages }],
        segment: None,
        datagrams: 1,
    })
}

impl CaseResult {
    fn new(case: SessionBenchCase, readings: &[CaseMeasurement], plain: &[CaseMeasurement]) -> Self {
        let range = |value: &dyn Fn(&CaseMeasurement, &CaseMeasurement) -> f64| {
            let values = readings.iter().zip(plain).map(|(own, plain)| value(own, plain));
            MinMedianMax::of(&values.collect::<Vec<_>>()).unwrap_or_default()
        };
        Self {
            case,
            packets_per_second: range(&|own, _| own.rate),
            ratio: range(&|own, plain| own.rate / plain.rate),
            owner_cpu_ns: range(&|own, _| own.cpu[0]).median,
            other_cpu_ns: range(&|own, _| own.cpu[1]).median,
            loss: range(&|own, _| own.lost as f64 / PACKETS as f64).maximum,
        }
    }
}

impl SequencedAndMppeResult {
    /// Whether every case has forwarded its packets.
    pub(crate) fn is_complete(&self) -> bool {
        self.rows.iter().all(|row| row.loss <= LOSS_MAX)
    }
}

impl fmt::Display for SequencedAndMppeResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "two members that share one core, {} sessions, cluster MTU 1500", lac::SESSIONS)?;
        writeln!(
            f,
            "sessions   direction  bytes  arrives at  packets/s  Mbit/s  ratio to plain       CPU ns: owner  other    lost"
        )?;
        for row in &self.rows {
            let (SessionBenchCase { sessions, bytes, .. }, rate) = (row.case, row.packets_per_second.median);
            let MinMedianMax { minimum, median, maximum } = row.ratio;
            writeln!(
                f,
                "{:<10} {:<10} {bytes:>5}  {:<10} {:>10} {:>7.0}  {median:.2} ({minimum:.2} to {maximum:.2}) {:>14.0} {:>6.0} {:>5.1} %",
                format!("{sessions:?}").to_lowercase(),
                if row.case.upstream { "up" } else { "down" },
                if row.case.passed { "other node" } else { "owner" },
                format_si(rate),
                rate * bytes as f64 * 8.0 / 1e6,
                row.owner_cpu_ns,
                row.other_cpu_ns,
                row.loss * 100.0,
            )?;
        }
        Ok(())
    }
}
