//! `bench --scale` and `bench --redial`: three nodes behind real routers, with many dual-stack subscribers
//! whose addresses are fixed by RADIUS.
//!
//! The bulk simulator (the field `bulk`) provides the load. A small second simulator, that of the chaos
//! fixture, measures traffic gaps, so that the bulk simulator's own backlog does not appear as a gap.

mod many_sessions;
mod redial;

use std::fmt;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use holdfast_lab::cluster::{self, ANYCAST, ChaosFixture, ChaosLab};
use holdfast_lab::load_generator::{LoadGeneratorConfig, OutageReport, Simulator};
use holdfast_web::credentials;
use serde::Serialize;

use super::BenchParams;
use super::radius::{self, FIXED_BLOCKS, FIXED_USER, MockRadiusServer};
use crate::chaos;

pub(super) use self::many_sessions::hold;
pub(super) use self::redial::redial;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const FIRST_LAC: Ipv4Addr = Ipv4Addr::new(10, 10, 4, 1);
const LACS: u16 = 100;
const WEB_PORT: u16 = 9702;
/// Session capacity that the nodes need in addition to the bulk sessions.
const SPARE_SESSIONS: u32 = 1_000;
const STEP_TIMEOUT: Duration = Duration::from_secs(1_200);
/// Longer than a LAC waits for an acknowledgement.
const HELLO_TIMEOUT: Duration = Duration::from_secs(40);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const DEMOTION: &str = "standing=\"last resort\"";

/// Result of one run.
#[derive(Debug, Default, Serialize)]
pub(crate) struct ScaleResult {
    pub sessions: u32,
    pub tunnels: u32,
    pub figures: Vec<Measurement>,
    /// Failures that a slow machine does not excuse.
    pub violations: Vec<String>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Measurement {
    pub name: String,
    pub value: f64,
    pub unit: &'static str,
}

impl fmt::Display for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let decimals = if self.value < 100.0 && self.value.fract() != 0.0 { 2 } else { 0 };
        write!(f, "  {:<64}{:>9.decimals$} {}", self.name, self.value, self.unit)
    }
}

impl fmt::Display for ScaleResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} sessions in {} tunnels on three nodes", self.sessions, self.tunnels)?;
        self.figures.iter().try_for_each(|metric| write!(f, "\n{metric}"))?;
        self.violations.iter().try_for_each(|text| write!(f, "\n  FAILED: {text}"))
    }
}

/// The cluster with its subscribers. The fields are dropped in this order.
struct ScaleFixture {
    bulk: Simulator,
    _radius: Vec<MockRadiusServer>,
    fixture: ChaosFixture,
    token: String,
    /// How far each node's log has been checked for withdrawals.
    log_ends: Vec<usize>,
    result: ScaleResult,
}

impl ScaleFixture {
    /// Starts the cluster and both simulators. `capacity` is the maximum number of simultaneous bulk sessions.
    fn start(
        setting: &BenchParams,
        (sessions, tunnels): (u32, u32),
        capacity: u32,
        has_blocks: bool,
    ) -> Result<Self> {
        chaos::prepare()?;
        let token = credentials::new_token();
        let bed = ChaosLab::build(&cluster::ChaosLabSettings {
            program: setting.program.clone(),
            nodes: 3,
            // Use a long BFD interval, because the routers share the overloaded cores. A killed daemon's
            // routes are withdrawn without BFD anyway.
            bfd_ms: 1_000,
            ipv6: true,
            sessions: capacity + SPARE_SESSIONS,
            sections: sections(&token, has_blocks),
            ..Default::default()
        })?;
        bed.bypass_mesh()?;
        // The lab lifts the limits on new tunnels, but here their defaults are under test.
        let is_kept = |line: &&str| !line.starts_with("half_open") && !line.starts_with("sccrq_rate");
        for node in bed.nodes.values() {
            node.reconfigure(|text| text.split_inclusive('\n').filter(is_kept).collect())?;
        }
        let servers = bed.nodes.values().map(|node| MockRadiusServer::start_in(&node.namespace, None));
        let servers = servers.collect::<std::result::Result<_, _>>()?;
        bed.lac.ip(&format!("route add local {}/24 dev lo", Ipv4Addr::from(FIRST_LAC.to_bits() - 1)))?;
        let plan = LoadGeneratorConfig {
            lacs: LACS,
            source: FIRST_LAC.into(),
            host_name: "crowd%".into(),
            user: FIXED_USER.into(),
            ipv6: true,
            tunnels,
            sessions,
            ..bed.plan()
        };
        let watched = cluster::ScenarioParams {
            sessions: 60,
            tunnels: 20,
            seed: 1,
            sabotage: false,
            sequencing: false,
        };
        // Real LACs and CPEs have their own CPUs. One thread simulates them all, so it gets priority over the
        // nodes' threads.
        let mut bulk = bed.lac.command(std::path::Path::new("nice"));
        bulk.args(["-n", "-15"]).arg(&setting.testbed);
        Ok(Self {
            bulk: Simulator::spawn_by(bulk, &plan)?,
            _radius: servers,
            log_ends: bed.log_ends(),
            fixture: ChaosFixture::open(bed, watched, None)?,
            token,
            result: ScaleResult { sessions, tunnels, ..Default::default() },
        })
    }

    /// Records a result, and prints it as progress because a run takes minutes.
    fn record(&mut self, name: impl Into<String>, value: f64, unit: &'static str) {
        let metric = Measurement { name: name.into(), value, unit };
        eprintln!("{metric}");
        self.result.figures.push(metric);
    }

    fn expect_none(&mut self, count: u64, what: &str) {
        self.result.violations.extend((count > 0).then(|| format!("{count} {what}")));
    }

    /// Measures the small simulator's gaps for at least `time`. An unanswered HELLO is a violation.
    fn observe(&mut self, time: Duration) -> Result<OutageReport> {
        let seen = self.fixture.observe(time, HELLO_TIMEOUT)?;
        let unanswered = seen.control_gaps_ms.iter().filter(|gap| gap.is_none()).count();
        self.expect_none(unanswered as u64, "watched tunnels did not answer a HELLO");
        Ok(seen)
    }

    /// Checks the nodes' logs since the previous call. A demotion to last resort is only reported, because it
    /// is the right response of a node that gets too little CPU time.
    fn expect_no_withdrawal(&mut self, event: &str) {
        let log_ends = std::mem::replace(&mut self.log_ends, self.fixture.bed.log_ends());
        let logs = self.fixture.bed.nodes.values().zip(&log_ends);
        let demotions: usize = logs.map(|(node, end)| node.log_since(*end).0.matches(DEMOTION).count()).sum();
        self.record(format!("{event}: routes demoted to last resort"), demotions as f64, "times");
        for withdrawal in self.fixture.bed.withdrawals(log_ends) {
            self.result.violations.push(format!("{event}: {withdrawal}"));
        }
    }

    /// Stops the small simulator's pings, which use a third of a core.
    fn stop_pings(&mut self) -> Result<()> {
        self.fixture.simulator.ping_every(0, None)?;
        Ok(())
    }

    /// Starts a killed node, and measures the time until the router uses it.
    fn restart_node(&mut self, id: u8, event: &str) -> Result<()> {
        // Take the session count from the simulators, to also find sessions that ended without their LAC
        // noticing.
        let open = self.bulk.report()?.sessions_open + self.fixture.simulator.report()?.sessions_open;
        let start = Instant::now();
        self.fixture.bed.node(id)?.spawn()?;
        while !self.fixture.bed.router(1).nodes_for(&ANYCAST.to_string())?.contains(&id) {
            if start.elapsed() > STEP_TIMEOUT {
                return Err(format!("node {id} was not announced again").into());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        self.record(
            format!("{event}: from its restart to its announcement"),
            start.elapsed().as_secs_f64(),
            "s",
        );
        let fast = &self.fixture.bed.node(id)?.run_cli(&["status"])?["fast_path"];
        let offloaded = fast["sessions"].as_u64().filter(|_| fast["on"] == true).unwrap_or(0);
        self.expect_none(
            open.saturating_sub(offloaded),
            "sessions were not on the fast path of an announced node",
        );
        Ok(self.fixture.wait_settled()?)
    }

    fn finish(mut self) -> Result<ScaleResult> {
        let report = self.bulk.report()?;
        self.expect_none(report.sessions_lost, &format!("sessions lost: {:?}", report.losses));
        self.expect_none(report.sessions_renegotiated, "sessions renegotiated");
        self.expect_none(report.addresses_duplicated, "addresses assigned twice");
        let watched = self.fixture.simulator.report()?;
        self.expect_none(watched.sessions_lost + watched.sessions_renegotiated, "watched sessions disturbed");
        Ok(self.result)
    }
}

/// Returns the nodes' extra configuration. Real subscribers send data and so get no LCP echoes. The bulk
/// sessions are idle, so a long echo interval emulates that.
fn sections(token: &str, has_blocks: bool) -> String {
    let (secret, hash) = (radius::SECRET, credentials::hash_token(token));
    let blocks = match has_blocks {
        true => format!("[login]\nfixed_blocks = {FIXED_BLOCKS:?}\n"),
        false => String::new(),
    };
    format!(
        "{blocks}[ppp]\necho_interval = '10m'\n\
         [[radius]]\naddress = '127.0.0.1'\nsecret = '{secret}'\n\
         [web]\nlisten = ['127.0.0.1:{WEB_PORT}']\n[[account]]\nname = 'bench'\nrole = 'support'\ntoken_hash = '{hash}'\n"
    )
}

fn longest(times: impl IntoIterator<Item = f64>) -> f64 {
    times.into_iter().fold(0.0, f64::max)
}
