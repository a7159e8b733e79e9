//! `bench --overload`: the lines of up to nine LACs dial faster than a bottleneck allows, and redial until they are
//! online. Each tunnel already has one session. A tenth LAC places two calls per second meanwhile.

mod cases;
mod cpu_quota;
mod plot;
mod server;
mod slow_radius;

use std::fmt;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use holdfast_lab::cluster::FIRST_LAC;
use holdfast_lab::cluster::standing_checks::InvariantChecks;
use holdfast_lab::load_generator::{Command, LoadGeneratorConfig, Simulator};
use serde::Serialize;

use self::cases::{CASES, Case, Load};
use self::server::ServerUnderTest;
use super::BenchParams;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const REDIALLING_LACS: u16 = 9;
const QUIET_TUNNELS: u32 = 10;
const QUIET_CALLS_PER_SECOND: f64 = 2.0;
const QUIET_SETUP_MAX: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The progress is recorded at this interval. After two, the problems are read and the leader may be killed.
const STEP: Duration = Duration::from_secs(5);
const WARM_UP_TIMEOUT: Duration = Duration::from_secs(60);

/// Times count from the end of the RADIUS server's stall.
#[derive(Debug, Default, Serialize)]
pub(crate) struct OverloadResult {
    case: &'static str,
    load: String,
    lines: u32,
    online: u64,
    seconds: f64,
    logins_per_second: f64,
    capacity_per_second: f64,
    online_every_5_s: Vec<u64>,
    calls_failed: u64,
    failures: std::collections::BTreeMap<String, u64>,
    quiet_calls: u64,
    quiet_calls_in_time: usize,
    /// The setup time of each of these calls, if it got online.
    quiet_setups_ms: Vec<Option<u32>>,
    sessions_and_tunnels_lost: u64,
    peak_memory_mb: u64,
    problems: Vec<String>,
    /// Withdrawn routes, failovers, and violations of the standing checks.
    faults: Vec<String>,
}

/// Runs what `filter` selects: a list of texts that are matched against `CASE/LOAD`. Returns whether Holdfast has kept
/// all established service.
pub(super) fn run(
    setting: &BenchParams,
    filter: &str,
    print: impl Fn(&OverloadResult) -> Result<()>,
) -> Result<bool> {
    let is_selected =
        |case: &Case, load| filter.split(',').any(|text| format!("{}/{load}", case.name).contains(text));
    let (mut results, mut passed) = (Vec::new(), true);
    for case in CASES.iter().filter(|case| case.loads.iter().any(|load| is_selected(case, *load))) {
        let first = results.len();
        for &load in case.loads.iter().filter(|load| **load == Load::Paced || is_selected(case, **load)) {
            let paced: Option<&OverloadResult> = results.get(first);
            let mut result =
                Run::prepare(case, setting)?.measure(load, paced.map_or(0.0, |it| it.logins_per_second))?;
            result.capacity_per_second = paced.unwrap_or(&result).rate_until(result.online);
            passed &=
                case.nodes.is_none() || (result.sessions_and_tunnels_lost == 0 && result.faults.is_empty());
            print(&result)?;
            results.push(result);
        }
    }
    if let Some(svg) = plot::draw(&results) {
        let file = setting.testbed.with_file_name("overload.svg");
        std::fs::write(&file, svg)?;
        eprintln!("The plot is in {}", file.display());
    }
    match results.is_empty() {
        true => {
            Err(format!("no case matches {filter:?}; the cases are {:?}", CASES.map(|case| case.name)).into())
        }
        false => Ok(passed),
    }
}

/// The LACs must be dropped before the lab.
struct Run<'a> {
    case: &'a Case,
    storm: Simulator,
    quiet: Simulator,
    server: ServerUnderTest,
}

impl<'a> Run<'a> {
    fn prepare(case: &'a Case, setting: &BenchParams) -> Result<Self> {
        let server = ServerUnderTest::start(case, &setting.program)?;
        let spawn = |plan: LoadGeneratorConfig| -> Result<Simulator> {
            let plan =
                LoadGeneratorConfig { sessions: plan.tunnels + case.lines, hello_interval: 10, ..plan };
            let mut lacs = Simulator::spawn_by(server.bed.lac.command(&setting.testbed), &plan)?;
            // l2tpns opens only one tunnel of a LAC at a time.
            lacs.dial(plan.tunnels, Some(case.nodes.map_or(1, |_| case.paced_calls)))?;
            let all = u64::from(plan.tunnels);
            lacs.wait_until("a session in each tunnel", WARM_UP_TIMEOUT, |report| {
                report.sessions_open == all
            })?;
            Ok(lacs)
        };
        let storm = spawn(LoadGeneratorConfig {
            user: "line%".into(),
            lacs: REDIALLING_LACS,
            tunnels: case.tunnels,
            receive_window: case.lac_window,
            round_trip_ms: case.round_trip_ms,
            proxy: case.proxy,
            redial: true,
            ..server.plan()
        })?;
        let quiet = spawn(LoadGeneratorConfig {
            user: "other%".into(),
            host_name: "quiet".into(),
            source: Ipv4Addr::from_bits(FIRST_LAC.to_bits() + u32::from(REDIALLING_LACS)).into(),
            lacs: 1,
            tunnels: QUIET_TUNNELS,
            ..server.plan()
        })?;
        for node in server.bed.nodes.values() {
            if node.counter("ppp_proxy_lcp_refused_total")? + node.counter("ppp_proxy_auth_refused_total")?
                > 0
            {
                return Err("the nodes do not accept the proxy authentication of the LACs".into());
            }
        }
        Ok(Self { case, storm, quiet, server })
    }

    fn measure(mut self, load: Load, capacity: f64) -> Result<OverloadResult> {
        let (case, log_ends) = (self.case, self.server.bed.log_ends());
        let checks = case.radius.is_none().then(|| InvariantChecks::begin(&self.server.bed)).transpose()?;
        let failovers = |run: &Self| run.server.bed.sum_counters(|name| name == "takeovers_total");
        let earlier_failovers = failovers(&self)?;
        let mut result = self.offer(load, capacity)?;
        self.storm.dial(0, None)?;
        self.quiet.dial(0, None)?;
        // A call that is still pending afterwards counts as late.
        let _ =
            self.quiet.wait_until("the last calls", QUIET_SETUP_MAX, |report| report.sessions_pending == 0);
        let ends = [self.storm.report()?, self.quiet.report()?];
        let calls = self
            .quiet
            .sessions()?
            .into_iter()
            .take(ends[1].sessions_asked as usize)
            .skip(QUIET_TUNNELS as usize);
        result.quiet_setups_ms = calls.map(|call| call.setup_ms.map(|ms| ms as u32)).collect();
        let setups = result.quiet_setups_ms.iter().flatten();
        result.quiet_calls_in_time =
            setups.filter(|ms| u128::from(**ms) <= QUIET_SETUP_MAX.as_millis()).count();
        result.quiet_calls = result.quiet_setups_ms.len() as u64;
        result.failures = ends[0].failures.clone();
        result.calls_failed = ends[0].sessions_failed;
        result.sessions_and_tunnels_lost = ends.iter().map(|end| end.sessions_lost + end.tunnels_lost).sum();
        result.peak_memory_mb = self.server.peak_memory_mb();
        result.faults = self.server.bed.withdrawals(log_ends);
        if !case.kills_leader && load != Load::Paced && failovers(&self)? > earlier_failovers {
            result.faults.push("a node has lost its tunnels to another one".to_owned());
        }
        if let Some(mut checks) = checks {
            self.server.quotas.clear();
            self.quiet.request(&Command::Close)?;
            result.faults.extend(checks.finish(&self.server.bed, &mut self.storm)?);
        }
        Ok(OverloadResult { case: case.name, load: load.to_string(), lines: case.lines, ..result })
    }

    /// Starts the calls, and watches them for a time that depends on the load.
    fn offer(&mut self, load: Load, capacity: f64) -> Result<OverloadResult> {
        let (case, is_paced) = (self.case, load == Load::Paced);
        // The capacity is that of the nodes that remain.
        if is_paced && case.kills_leader {
            self.server.kill_leader()?;
            std::thread::sleep(STEP);
        }
        let stall = if is_paced { Duration::ZERO } else { case.radius_stall };
        self.server.throttle(case, Instant::now() + stall)?;
        if case.has_slow_disks {
            // The cluster adapts its timers to the disks.
            std::thread::sleep(2 * STEP);
        }
        let steps = match load {
            Load::Paced => self
                .storm
                .dial(case.lines, Some(case.paced_calls))
                .map(|()| case.cpu_percent.map_or(4, |_| 24)),
            Load::Times(factor) => {
                self.storm.dial_paced(case.lines, capacity * f64::from(factor)).map(|()| 9)
            }
            Load::AtOnce => self.storm.dial(case.lines, None).map(|()| 24),
        }?;
        std::thread::sleep(stall);
        self.quiet.dial_paced(case.lines, QUIET_CALLS_PER_SECOND)?;
        self.watch(steps, case.kills_leader && !is_paced)
    }

    fn watch(&mut self, steps: usize, kills_leader: bool) -> Result<OverloadResult> {
        let (start, mut result) = (Instant::now(), OverloadResult::default());
        while result.online < self.case.lines.into() && result.online_every_5_s.len() < steps {
            std::thread::sleep(POLL_INTERVAL);
            result.online = self.storm.report()?.sessions_open.saturating_sub(self.case.tunnels.into());
            result.seconds = start.elapsed().as_secs_f64();
            if start.elapsed() < STEP * (result.online_every_5_s.len() as u32 + 1) {
                continue;
            }
            result.online_every_5_s.push(result.online);
            if result.online_every_5_s.len() == 2 {
                result.problems = self.server.problems()?;
                kills_leader.then(|| self.server.kill_leader()).transpose()?;
            }
        }
        let quiet = self.quiet.report()?.sessions_open.saturating_sub(QUIET_TUNNELS.into());
        Ok(OverloadResult { logins_per_second: (result.online + quiet) as f64 / result.seconds, ..result })
    }
}

impl OverloadResult {
    /// The login rate until so many lines were online. Sessions need CPU time too, so the capacity falls as they grow.
    fn rate_until(&self, online: u64) -> f64 {
        let reached =
            self.online_every_5_s.iter().zip(1..).find(|(lines, _)| (online..self.online).contains(lines));
        reached.map_or(self.logins_per_second, |(lines, steps)| {
            *lines as f64 / (STEP * steps).as_secs_f64() + QUIET_CALLS_PER_SECOND
        })
    }
}

impl fmt::Display for OverloadResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            case, load, lines, online, seconds, calls_failed, quiet_calls, quiet_calls_in_time, ..
        } = self;
        write!(
            f,
            "{case}/{load}: {:.1} logins/s, {:.0} % of the capacity; {online} of {lines} lines online after \
             {seconds:.0} s; {calls_failed} calls failed; {quiet_calls_in_time} of {quiet_calls} calls of the quiet LAC \
             online within {QUIET_SETUP_MAX:?}; {} sessions or tunnels lost; at most {} MB per node\n    \
             online every {STEP:?}: {:?}",
            self.logins_per_second,
            100.0 * self.logins_per_second / self.capacity_per_second,
            self.sessions_and_tunnels_lost,
            self.peak_memory_mb,
            self.online_every_5_s
        )?;
        self.failures.iter().try_for_each(|(reason, calls)| write!(f, "\n    {calls} failed: {reason}"))?;
        self.problems.iter().try_for_each(|text| write!(f, "\n    reported: {text}"))?;
        self.faults.iter().try_for_each(|text| write!(f, "\n    FAILED: {text}"))
    }
}
