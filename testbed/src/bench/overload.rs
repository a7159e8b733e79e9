//! `bench --overload`: all lines of nine LACs dial three nodes at once, and redial until they are online. RADIUS is the
//! bottleneck. A tenth LAC places two calls per second meanwhile.

mod slow_radius;

use std::collections::VecDeque;
use std::fmt;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use holdfast_lab::cluster::{CORE, ChaosLab, ChaosLabSettings, FIRST_LAC};
use holdfast_lab::load_generator::{LoadGeneratorConfig, Simulator, SimulatorReport};
use serde::Serialize;

use self::slow_radius::ServerSpeed;
use super::BenchParams;
use super::radius::SECRET;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const REDIALLING_LACS: u16 = 9;
const RADIUS_PORT: u16 = 1812;
const REDIAL_AFTER: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a run may last after the server has begun to work.
const TIME_LIMIT: Duration = Duration::from_secs(120);
const QUIET_CALLS_PER_SECOND: f64 = 2.0;
const QUIET_SETUP_MAX: Duration = Duration::from_secs(5);

const CASES: [Case; 3] = [
    Case::new("radius-slow", 3_000, (1, 25), 0),
    Case::new("radius-stall", 6_000, (1, 10), 20),
    Case::new("radius-parallel", 6_000, (2_000, 2_000), 0),
];

#[derive(Clone, Copy, Debug)]
pub struct Case {
    name: &'static str,
    lines: u32,
    server: ServerSpeed,
}

/// Times count from the end of the server's stall.
#[derive(Debug, Serialize)]
pub struct OverloadResult {
    case: &'static str,
    lines: u32,
    online: u64,
    seconds: f64,
    logins_per_second: f64,
    capacity_per_second: f64,
    calls_failed: u64,
    quiet_calls: u64,
    quiet_calls_in_time: usize,
    pub sessions_and_tunnels_lost: u64,
}

/// The cases whose name contains `filter`.
pub fn cases(filter: &str) -> Result<Vec<Case>> {
    let found = Vec::from_iter(CASES.into_iter().filter(|case| case.name.contains(filter)));
    match found.is_empty() {
        true => {
            Err(format!("no case matches {filter:?}; the cases are {:?}", CASES.map(|case| case.name)).into())
        }
        false => Ok(found),
    }
}

impl Case {
    const fn new(name: &'static str, lines: u32, (threads, login_ms): (usize, u64), stall_s: u64) -> Self {
        let (per_login, stall) = (Duration::from_millis(login_ms), Duration::from_secs(stall_s));
        Self { name, lines, server: ServerSpeed { threads, per_login, stall } }
    }

    pub fn run(self, setting: &BenchParams) -> Result<OverloadResult> {
        let sections =
            format!("[[radius]]\naddress = '{CORE}'\nacct_port = {RADIUS_PORT}\nsecret = '{SECRET}'\n");
        let program = setting.program.clone();
        let bed = ChaosLab::build(&ChaosLabSettings {
            program,
            nodes: 3,
            bfd_ms: 300,
            sections,
            ..Default::default()
        })?;
        let spawn = |user: &str, first: u16, lacs: u16| {
            let source = Ipv4Addr::from_bits(FIRST_LAC.to_bits() + u32::from(first)).into();
            let (tunnels, sessions) = (3 * u32::from(lacs), self.lines);
            let plan =
                LoadGeneratorConfig { user: user.into(), source, lacs, tunnels, sessions, ..bed.plan() };
            Simulator::spawn_by(bed.lac.command(&setting.testbed), &plan)
        };
        let (mut storm, mut quiet) =
            (spawn("line%", 0, REDIALLING_LACS)?, spawn("quiet%", REDIALLING_LACS, 1)?);
        let _server = self.server.start(bed.core.enter(|| UdpSocket::bind((CORE, RADIUS_PORT)))??)?;
        let (report, seconds) = self.redial(&mut storm, &mut quiet)?;
        quiet.dial(0, None)?;
        let logins = report.sessions_open + quiet.report()?.sessions_open;
        std::thread::sleep(QUIET_SETUP_MAX);
        let setups = quiet.sessions()?.into_iter().filter_map(|session| session.setup_ms);
        let ends = [storm.report()?, quiet.report()?];
        Ok(OverloadResult {
            case: self.name,
            lines: self.lines,
            online: report.sessions_open,
            seconds,
            logins_per_second: logins as f64 / seconds,
            capacity_per_second: self.server.capacity(),
            calls_failed: report.sessions_failed,
            quiet_calls: ends[1].sessions_asked,
            quiet_calls_in_time: setups.filter(|ms| *ms <= QUIET_SETUP_MAX.as_millis() as f64).count(),
            sessions_and_tunnels_lost: ends.iter().map(|end| end.sessions_lost + end.tunnels_lost).sum(),
        })
    }

    /// Returns the report when all lines are online or the time is up, and the seconds until then.
    fn redial(self, storm: &mut Simulator, quiet: &mut Simulator) -> Result<(SimulatorReport, f64)> {
        let works_from = Instant::now() + self.server.stall;
        let (mut failures, mut quiet) = (VecDeque::new(), Some(quiet));
        storm.dial(self.lines, None)?;
        loop {
            std::thread::sleep(POLL_INTERVAL);
            let (report, now) = (storm.report()?, Instant::now());
            if report.sessions_open == u64::from(self.lines) || now > works_from + TIME_LIMIT {
                return Ok((report, works_from.elapsed().as_secs_f64()));
            }
            if let Some(quiet) = quiet.take_if(|_| now >= works_from) {
                quiet.dial_paced(self.lines, QUIET_CALLS_PER_SECOND)?;
            }
            failures.push_back((now + REDIAL_AFTER, report.sessions_failed));
            if let Some((_, failed)) =
                std::iter::from_fn(|| failures.pop_front_if(|(due, _)| *due <= now)).last()
            {
                storm.dial(
                    (u64::from(self.lines) + failed).saturating_sub(report.sessions_asked) as u32,
                    None,
                )?;
            }
        }
    }
}

impl fmt::Display for OverloadResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { case, lines, online, seconds, calls_failed, quiet_calls, quiet_calls_in_time, .. } = self;
        write!(
            f,
            "{case}: {online} of {lines} lines online after {seconds:.1} s; {:.1} logins/s at a capacity of {:.0}; \
             {calls_failed} calls failed; {quiet_calls_in_time} of {quiet_calls} calls of the quiet LAC online within \
             {QUIET_SETUP_MAX:?}; {} sessions or tunnels lost",
            self.logins_per_second, self.capacity_per_second, self.sessions_and_tunnels_lost
        )
    }
}
