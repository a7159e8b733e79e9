//! `bench --isp-mix`: the CPU time that an LNS needs for the traffic of an ISP, in which some downloads are
//! at their rate limit.
//!
//! A download at its limit cannot go faster, so the load grows by adding downloads, and mixed traffic in
//! proportion. Each server gets the load that keeps its core about equally busy, because a server that is
//! nearly idle cannot work in batches.

mod generator;
mod instruction_count;
mod kernel_comparison;
mod kernel_lns;
mod report;
mod traffic;

use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use holdfast_lab::node_config::Settings;

use self::generator::Generator;
pub(crate) use self::kernel_comparison::kernel_l2tp;
use self::report::{TrafficMixMeasurement, TrafficMixResult};
use self::traffic::{DOWNLOAD_BYTES, DOWNLOADS_MAX, MIXED_PER_DOWNLOAD, StreamFrames};
use super::cores::{self, CpuCoreAssignment};
use super::fast_path;
use super::frame_loop::NapiThreads;
use super::run::LINK_PREFIXES;
use super::server::{Server, ServerKind};
use super::sessions::{EstablishedSessions, SessionLayout};
use super::topology::{BenchTopology, LACS};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const SUBSCRIBERS: u32 = 2_000;
const TUNNELS: u32 = 100;
/// Every Nth subscriber uses IPv6.
const IPV6_EVERY: usize = 3;
/// The downstream rate limit of each subscriber, in bit/s.
const RATE: f64 = 50e6;
/// The burst is 10 ms for every server, so that the downloads soon reach their limit.
const POLICY: &str =
    "policy = 'line'\n[[policy]]\nname = 'line'\nrate_down = '50M'\nrate_up = '20M'\nburst_down = 62500\n";
/// An aggregate (a rate limit on the sum of all sessions) that the load never reaches.
const AGGREGATE: &str = "[[aggregate]]\nname = 'all'\nrate_down = '100G'\nrate_up = '100G'\n";
/// A rate-limited download sends at this multiple of its limit, until its window is full.
const OVERLOAD_FACTOR: f64 = 1.15;
/// The load is raised until the server's core is this busy.
const BUSY_PERCENT: f64 = 80.0;
/// The fast path can outrun the generator, so the load stays below this fraction of the highest delivered
/// load.
const HEADROOM: f64 = 0.9;
const CALIBRATION_STEPS: u32 = 6;
const CALIBRATION: Duration = Duration::from_millis(400);
/// The time in which the downloads reach their limit.
const SETTLE: Duration = Duration::from_millis(300);
/// The generator runs this long past a measurement, and then pauses for the same time.
const SLACK: Duration = Duration::from_millis(50);
const MEASURED: Duration = Duration::from_secs(3);

/// The server and configuration under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
enum ServerVariant {
    Limited,
    /// With `rate_mode = "police"`.
    Policed,
    Unlimited,
    /// Without rate limits and IPv6.
    L2tpns,
    /// The `--baseline` binary, with the same configuration.
    BaselineLimited,
    BaselinePoliced,
    BaselineUnlimited,
}

impl ServerVariant {
    fn is_limited(self) -> bool {
        matches!(self, Self::Limited | Self::Policed | Self::BaselineLimited | Self::BaselinePoliced)
    }

    /// Returns the workloads whose case name contains one of the patterns.
    fn workloads(self, patterns: &[String]) -> Vec<Workload> {
        let mode = match self {
            Self::Limited | Self::BaselineLimited => "shaped",
            Self::Policed | Self::BaselinePoliced => "policed",
            Self::Unlimited | Self::BaselineUnlimited => "unlimited",
            Self::L2tpns => "l2tpns",
        };
        let is_wanted = |workload: &Workload| {
            let name = format!("{workload:?}/{mode}").to_lowercase();
            patterns.iter().any(|pattern| name.contains(pattern))
        };
        let all = [Some(Workload::Mix), self.is_limited().then_some(Workload::Downloads)];
        all.into_iter().flatten().filter(is_wanted).collect()
    }
}

/// The traffic: the full mix, or only downloads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
enum Workload {
    Mix,
    Downloads,
}

/// Measures each server once per round. `baseline` is another `holdfast` program to compare with.
pub(crate) fn isp_mix(
    program: &Path,
    baseline: Option<&Path>,
    rounds: usize,
    patterns: &[String],
) -> Result<TrafficMixResult> {
    let mut subjects = subjects(program, baseline, patterns);
    if subjects.is_empty() {
        return Err("no case matches --only; a name looks like mix/shaped".into());
    }
    let cores = CpuCoreAssignment::divide(&cores::allowed()?, 1);
    cores::pin(&cores.others)?;
    let bed = BenchTopology::build(1)?;
    bed.enable_ipv6()?;
    let threads = NapiThreads::pin(&bed, &cores)?;
    threads.preempt_processes()?;
    generator::prepare(&bed, &cores)?;
    let mut result = TrafficMixResult::default();
    for _ in 0..rounds {
        for (subject, program) in &subjects {
            let (server, _sessions, generator) = start(&bed, &cores, *subject, program)?;
            let mut fixture = TrafficMixFixture { subject: *subject, server, generator, threads: &threads };
            for workload in subject.workloads(patterns) {
                let measured = fixture.measure(workload)?;
                eprintln!("{measured}");
                result.add(measured);
            }
        }
        subjects.reverse();
    }
    Ok(result)
}

/// Lists the servers to measure. Each is next to its baseline, because the machine's speed drifts.
fn subjects<'a>(
    program: &'a Path,
    baseline: Option<&'a Path>,
    patterns: &[String],
) -> Vec<(ServerVariant, &'a Path)> {
    let all = [
        (ServerVariant::BaselineLimited, baseline),
        (ServerVariant::Limited, Some(program)),
        (ServerVariant::L2tpns, Some(program)),
        (ServerVariant::Policed, Some(program)),
        (ServerVariant::BaselinePoliced, baseline),
        (ServerVariant::Unlimited, Some(program)),
        (ServerVariant::BaselineUnlimited, baseline),
    ];
    all.into_iter()
        .filter(|(subject, _)| !subject.workloads(patterns).is_empty())
        .filter_map(|(subject, program)| Some((subject, program?)))
        .collect()
}

fn start(
    bed: &BenchTopology,
    cores: &CpuCoreAssignment,
    subject: ServerVariant,
    program: &Path,
) -> Result<(Server, EstablishedSessions, Generator)> {
    let is_holdfast = subject != ServerVariant::L2tpns;
    let settings = Settings {
        shards: 1,
        pool_lines: LINK_PREFIXES.to_owned(),
        sections: match subject {
            ServerVariant::Limited | ServerVariant::BaselineLimited => [POLICY, AGGREGATE].concat(),
            ServerVariant::Policed | ServerVariant::BaselinePoliced => {
                [POLICY, "rate_mode = 'police'\n", AGGREGATE].concat()
            }
            _ => String::new(),
        },
        ..Settings::default()
    };
    let kind = if is_holdfast { ServerKind::Fast } else { ServerKind::L2tpns };
    let server = Server::start(kind, bed, cores, settings, program)?;
    let layout = SessionLayout {
        lacs: LACS,
        tunnels: TUNNELS,
        sessions: SUBSCRIBERS,
        ipv6: is_holdfast,
        is_v3: false,
    };
    let mut sessions = EstablishedSessions::prepare(bed, layout)?;
    sessions.open_tunnels()?;
    sessions.dial(SUBSCRIBERS)?;
    sessions.expect_forwarding()?;
    let mut members = fast_path::loop_sessions(&sessions.subscribers);
    if let Server::Holdfast(node) = &server {
        fast_path::move_to_ipv6(members.iter_mut().step_by(IPV6_EVERY), node)?;
    }
    // Fails if the fast path is configured but not running.
    fast_path::fast_path_packets(&server)?;
    let generator = Generator::attach(bed, &StreamFrames::of(bed, &members)?)?;
    Ok((server, sessions, generator))
}

struct TrafficMixFixture<'a> {
    subject: ServerVariant,
    server: Server,
    generator: Generator,
    threads: &'a NapiThreads,
}

impl TrafficMixFixture<'_> {
    fn measure(&mut self, workload: Workload) -> Result<TrafficMixMeasurement> {
        let whole = |downloads: f64| (downloads.round() as u32).clamp(1, DOWNLOADS_MAX);
        let (mut wanted, mut most) = (8.0, 0.0_f64);
        for _ in 0..CALIBRATION_STEPS {
            let found = self.run(workload, whole(wanted), CALIBRATION)?;
            let carried = f64::from(found.downloads) * found.delivered_percent / 100.0;
            wanted = carried * (BUSY_PERCENT / found.busy_percent).min(3.0);
            most = most.max(carried);
        }
        self.run(workload, whole(wanted.min(HEADROOM * most)), MEASURED)
    }

    fn run(&mut self, workload: Workload, downloads: u32, time: Duration) -> Result<TrafficMixMeasurement> {
        let at_limit = f64::from(downloads) * RATE / 8.0 / f64::from(DOWNLOAD_BYTES);
        let mixed_rate = match workload {
            Workload::Mix => at_limit * MIXED_PER_DOWNLOAD,
            Workload::Downloads => 0.0,
        };
        let load_factor = if self.subject.is_limited() { OVERLOAD_FACTOR } else { 1.0 };
        self.generator.start(mixed_rate, downloads, at_limit * load_factor, SETTLE + time + SLACK)?;
        sleep(SETTLE);
        let pid = [self.server.pid()];
        let ([cpu_before, _], before, start) =
            (self.threads.cpu_times(pid)?, self.generator.counters()?, Instant::now());
        sleep(time);
        let (seconds, after) = (start.elapsed().as_secs_f64(), self.generator.counters()?);
        let cpu = (self.threads.cpu_times(pid)?[0] - cpu_before).as_secs_f64();
        sleep(2 * SLACK);
        let [mixed, bulk] = [0, 1].map(|stream| after[stream] - before[stream]);
        if bulk.received == 0.0 {
            return Err(format!("{:?} forwards nothing\n{}", self.subject, self.server.log_tail()).into());
        }
        Ok(TrafficMixMeasurement {
            subject: self.subject,
            workload,
            downloads,
            packets_per_cpu_second: (mixed.received + bulk.received) / cpu,
            bits_per_cpu_second: 8.0 * (mixed.received_bytes + bulk.received_bytes) / cpu,
            busy_percent: 100.0 * cpu / seconds,
            delivered_percent: 100.0 * (mixed.received + bulk.received) / seconds / (mixed_rate + at_limit),
            download_share_percent: 100.0 * bulk.received_bytes
                / (mixed.received_bytes + bulk.received_bytes),
            mixed_loss_percent: 100.0 * (mixed.sent - mixed.received).max(0.0) / mixed.sent.max(1.0),
        })
    }
}

#[test]
fn a_pattern_selects_a_case_together_with_its_baseline() {
    let (new, old) = (Path::new("new"), Path::new("old"));
    let patterns = ["mix/policed".to_owned()];
    assert_eq!(
        subjects(new, Some(old), &patterns),
        [(ServerVariant::Policed, new), (ServerVariant::BaselinePoliced, old)]
    );
    assert_eq!(ServerVariant::Policed.workloads(&patterns), [Workload::Mix]);
    assert_eq!(subjects(new, None, &[String::new()]).len(), 4);
}
