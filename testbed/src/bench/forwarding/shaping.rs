//! `bench --shaping`: how a transfer at the rate limit affects the same subscriber's voice calls.
//!
//! The kernel's TCP and 16 thin flows share one session, over a line with a round-trip time of 20 ms.

mod cake;
mod line;
mod voice_flows;

use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use std::{fmt, thread};

use holdfast_host::command::run;
use holdfast_lab::node_config::Settings;
use holdfast_lab::process::ProcessGroup;
use nix::sys::socket::{setsockopt, sockopt};
use serde::Serialize;
use tun_rs::DeviceBuilder;

use self::line::EmulatedSubscriberLine;
use self::voice_flows::VoiceFlows;
use super::cases::Direction;
use super::cores::{self, CpuCoreAssignment};
use super::packet::data_header;
use super::server::{self, Server, ServerKind};
use super::sessions::{EstablishedSessions, SessionLayout};
use super::tcp;
use super::topology::{BenchTopology, PROBE_TARGET};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const DEVICE: &str = "line0";
/// With this MTU, TCP goodput is at most 96.5 % of the rate limit.
const MTU: u16 = 1_492;
/// The start of a transfer. Only the cases with a DSLAM report results from this period.
const WARM_UP: Duration = Duration::from_secs(2);
const MEASURED: Duration = Duration::from_secs(10);
/// How long the voice calls are measured on the idle line before each transfer.
const IDLE: Duration = Duration::from_millis(500);

/// The mechanism that enforces the rate limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ShaperKind {
    Fast,
    Slow,
    Cake,
    /// The fast path with `rate_mode = "police"`.
    Police,
    /// An aggregate (a rate limit on the sum of sessions) with only this session, on the fast path. The
    /// session has a high weight, so the aggregate must converge on the right rate per unit of weight.
    Aggregate,
}

#[derive(Clone, Copy, Debug)]
struct ShapingCase {
    shaper: ShaperKind,
    /// In Mbit/s, in both directions.
    rate: u32,
    direction: Direction,
    flows: u32,
    congestion_control: &'static str,
    has_ecn: bool,
    /// Whether the line syncs only 2.5 % above the rate limit, behind a FIFO.
    has_dslam: bool,
}

#[derive(Debug, Serialize)]
struct CaseResult {
    case: String,
    /// TCP goodput in percent of the rate limit minus the voice traffic.
    goodput_percent: f64,
    retransmissions: u64,
    /// Median round-trip time of the voice calls, minus their median on the idle line.
    added_median_ms: f64,
    added_p99_ms: f64,
    call_loss_percent: f64,
}

/// Result of [`shaping`].
#[derive(Debug, Serialize)]
pub(crate) struct ShapingResult {
    rows: Vec<CaseResult>,
}

/// Measures the cases whose name contains one of the comma-separated patterns.
pub(crate) fn shaping(program: &Path, patterns: &str) -> Result<ShapingResult> {
    let is_wanted =
        |case: &ShapingCase| patterns.split(',').any(|pattern| case.to_string().contains(pattern));
    let cases = Vec::from_iter(cases().into_iter().filter(is_wanted));
    if cases.is_empty() {
        return Err(format!("no case matches \"{patterns}\"; a name looks like fast/10M-down-8-cubic").into());
    }
    let cores = CpuCoreAssignment::divide(&cores::allowed()?, 1);
    cores::pin(&cores.others)?;
    let mut rows = Vec::new();
    for cases in cases.chunk_by(|one, next| (one.shaper, one.rate) == (next.shaper, next.rate)) {
        rows.extend(measure_all(program, &cores, cases)?);
    }
    Ok(ShapingResult { rows })
}

fn cases() -> Vec<ShapingCase> {
    let mut cases = Vec::new();
    for (shaper, rate) in [
        (ShaperKind::Cake, 10),
        (ShaperKind::Slow, 10),
        (ShaperKind::Fast, 10),
        (ShaperKind::Fast, 50),
        (ShaperKind::Fast, 200),
        (ShaperKind::Police, 10),
        (ShaperKind::Police, 50),
        (ShaperKind::Police, 200),
        (ShaperKind::Aggregate, 50),
    ] {
        for direction in [Direction::Down, Direction::Up] {
            let case = |flows, congestion_control| ShapingCase {
                shaper,
                rate,
                direction,
                flows,
                congestion_control,
                has_ecn: false,
                has_dslam: false,
            };
            cases.extend([1, 8, 32].into_iter().flat_map(|flows| [case(flows, "cubic"), case(flows, "bbr")]));
            if rate == 50 {
                cases.push(ShapingCase { has_ecn: true, ..case(8, "cubic") });
                cases.extend(
                    (direction == Direction::Down)
                        .then_some(ShapingCase { has_dslam: true, ..case(8, "cubic") }),
                );
            }
        }
    }
    cases
}

/// Measures cases with the same shaper and rate on one session.
fn measure_all(program: &Path, cores: &CpuCoreAssignment, cases: &[ShapingCase]) -> Result<Vec<CaseResult>> {
    let (ShapingCase { shaper, rate, .. }, bed, dir) =
        (cases[0], BenchTopology::build(1)?, tempfile::tempdir()?);
    // On a veth, XDP receives only frames without segmentation offload, and frames from XDP are accepted only
    // with GRO on.
    for namespace in [&bed.lac, &bed.core] {
        namespace.offload("eth0", "tx off tso off gso off gro on")?;
    }
    let settings = Settings {
        shards: 1,
        sections: match shaper {
            ShaperKind::Cake => String::new(),
            ShaperKind::Fast | ShaperKind::Slow => server::policy(rate),
            ShaperKind::Police => server::policy(rate) + "rate_mode = 'police'\n",
            ShaperKind::Aggregate => {
                format!(
                    "policy = 'heavy'\n[[policy]]\nname = 'heavy'\nweight = 8\n[[aggregate]]\nname = 'all'\nrate_up = '{rate}M'\nrate_down = '{rate}M'\n"
                )
            }
        },
        ..Settings::default()
    };
    let kind = if matches!(shaper, ShaperKind::Fast | ShaperKind::Police | ShaperKind::Aggregate) {
        ServerKind::Fast
    } else {
        ServerKind::Holdfast
    };
    let server = Server::start(kind, &bed, cores, settings, program)?;
    let layout = SessionLayout { lacs: 1, tunnels: 1, sessions: 1, ipv6: false, is_v3: false };
    let mut sessions = EstablishedSessions::prepare(&bed, layout)?;
    sessions.dial(1)?;
    sessions.expect_forwarding()?;
    let _guest = (shaper == ShaperKind::Cake).then(|| cake::start(&bed, rate, dir.path())).transpose()?;
    let rows = measure_on_line(&bed, &sessions, cases)?;
    // Fails if the fast path is configured but not running.
    if kind == ServerKind::Fast {
        super::fast_path::fast_path_packets(&server)?;
    }
    Ok(rows)
}

fn measure_on_line(
    bed: &BenchTopology,
    sessions: &EstablishedSessions,
    cases: &[ShapingCase],
) -> Result<Vec<CaseResult>> {
    let (subscriber, lac) = (sessions.subscribers[0], &sessions.sockets[0]);
    let device = bed.lac.enter(|| DeviceBuilder::new().name(DEVICE).mtu(MTU).build_sync())??;
    device.set_nonblocking(true)?;
    lac.receive_load()?;
    setsockopt(&lac.load, sockopt::UdpGroSegment, &false)?;
    bed.lac.ip(&format!("addr add {}/32 dev {DEVICE}", subscriber.address))?;
    bed.lac.ip(&format!("link set {DEVICE} txqueuelen 5000 up"))?;
    bed.lac.ip(&format!("route add {PROBE_TARGET} dev {DEVICE} src {}", subscriber.address))?;
    let one = |case: &ShapingCase| {
        let line = EmulatedSubscriberLine {
            device: &device,
            socket: &lac.load,
            header: data_header(&subscriber.ids),
            sync: case.has_dslam.then(|| u64::from(case.rate) * 1_025_000),
        };
        let (stop, calls) = (AtomicBool::new(false), VoiceFlows::open(bed, subscriber.address)?);
        thread::scope(|scope| {
            let line = scope.spawn(|| line.run(&stop));
            let row = measure(bed, &calls, case);
            stop.store(true, Relaxed);
            line.join().expect("the line does not panic")?;
            row
        })
    };
    cases.iter().map(one).collect()
}

fn measure(bed: &BenchTopology, calls: &VoiceFlows, case: &ShapingCase) -> Result<CaseResult> {
    // Otherwise TCP would start with what it learned in the previous case.
    for namespace in [&bed.lac, &bed.core] {
        namespace.sysctl("ipv4/tcp_no_metrics_save", 1)?;
        namespace.sysctl("ipv4/tcp_ecn", u8::from(case.has_ecn))?;
    }
    // The transfer shares a core with the line and the calls, whose timing it must not disturb.
    let mut server = bed.core.command("nice");
    server.args(["-n", "19", "iperf3", "--server", "--one-off"]);
    let _server = ProcessGroup::spawn(server.stdin(Stdio::null()).stdout(Stdio::null()))?;
    let idle = calls.measure(IDLE)?.percentile(50);
    let mut client = bed.lac.command("nice");
    let (warm_up, seconds) = (WARM_UP.as_secs(), MEASURED.as_secs());
    let ShapingCase { flows, congestion_control, .. } = case;
    let arguments = format!(
        "-n 19 timeout 60 iperf3 -J -c {PROBE_TARGET} -O {warm_up} -t {seconds} -P {flows} -C {congestion_control}"
    );
    client.args(arguments.split(' ')).args((case.direction == Direction::Down).then_some("--reverse"));
    let (report, replies) = thread::scope(|scope| {
        let transfer = scope.spawn(|| run(&mut client));
        let start = calls.measure(WARM_UP);
        let replies = calls.measure(MEASURED);
        (transfer.join().expect("no panic"), if case.has_dslam { start } else { replies })
    });
    let (end, replies) = (tcp::IperfReport::parse(&report?)?.end, replies?);
    Ok(CaseResult {
        case: case.to_string(),
        goodput_percent: 100.0 * end.sum_received.bits_per_second
            / (f64::from(case.rate) * 1e6 - voice_flows::RATE),
        retransmissions: end.sum_sent.retransmits,
        added_median_ms: replies.percentile(50) - idle,
        added_p99_ms: replies.percentile(99) - idle,
        call_loss_percent: replies.loss_percent(),
    })
}

impl fmt::Display for ShapingCase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shaper = format!("{:?}", self.shaper).to_lowercase();
        write!(f, "{shaper}/{}M-{}-{}-{}", self.rate, self.direction, self.flows, self.congestion_control)?;
        f.write_str(if self.has_ecn { "-ecn" } else { "" })?;
        f.write_str(if self.has_dslam { "-dslam" } else { "" })
    }
}

impl fmt::Display for ShapingResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:<30}  goodput  retransmitted  calls: added median        p99     loss", "shaping")?;
        self.rows.iter().try_for_each(|row| {
            write!(
                f,
                "\n{:<30} {:>6.1} % {:>14} {:>17.1} ms {:>7.1} ms {:>6.2} %",
                row.case,
                row.goodput_percent,
                row.retransmissions,
                row.added_median_ms,
                row.added_p99_ms,
                row.call_loss_percent
            )
        })
    }
}
