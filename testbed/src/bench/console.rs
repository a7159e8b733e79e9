//! A node with many lines for `bench --operations`, and what a flood of requests for the console's pages costs it.

use std::fmt::{self, Write};
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use std::{io, thread};

use holdfast_host::port::unused_port;
use holdfast_lab::load_generator::{LoadGeneratorConfig, Simulator};
use holdfast_lab::node_config::{NodeUnderTest, Settings};
use holdfast_monitoring::history::{CallRecord, HistoryFiles};
use holdfast_web::credentials;
use serde::Serialize;

use super::forwarding::cpu;
use super::session_memory::dial_up_to;
use super::{BenchParams, LACS, open_tunnels};
use crate::restart::Error;

pub(super) const PAGES: [&str; 14] = [
    "/",
    "/search?q=user7@isp.example",
    "/search?q=%2B49+30+5000007",
    "/search?q=100.64.0.7",
    "/search?q=ser7777",
    "/search?q=isp.example",
    "/search?q=nobody",
    "/line?who=user7@isp.example",
    "/line?who=user7@isp.example&last=30d",
    "/timeline?last=30d",
    "/lacs",
    "/lac?name=lac0",
    "/lac?name=any",
    "/lines?lac=any",
];
/// History records per subscriber: two per day for the default retention.
const PAST_CALLS: u64 = 13;
const PAST_CALL_MS: u64 = 12 * 3_600_000;
const FLOOD: Duration = Duration::from_secs(15);
const FLOOD_CLIENTS: usize = 16;

/// What happens while many clients request all pages continuously.
#[derive(Debug, Serialize)]
pub(crate) struct Flood {
    pages_per_second: f64,
    /// CPU use of the whole process in percent of one core, without and with the flood.
    cpu_percent: [f64; 2],
    pub sessions_lost: u64,
}

impl fmt::Display for Flood {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { pages_per_second, cpu_percent: [quiet, flooded], sessions_lost } = self;
        write!(
            f,
            "flood by {FLOOD_CLIENTS} clients: {pages_per_second:.0} pages/s, CPU from {quiet:.0} % to {flooded:.0} % of a core, \
             {sessions_lost} sessions lost"
        )
    }
}

/// A standalone node that measures its lines. Each subscriber is a local user, and has a week of earlier calls.
pub(super) struct ConsoleNode {
    pub node: NodeUnderTest,
    simulator: Simulator,
    sessions: u32,
    client: Client,
}

struct Client {
    agent: ureq::Agent,
    web_port: u16,
    metrics_port: u16,
    token: String,
}

impl Client {
    fn get(&self, path: &str) -> io::Result<()> {
        let port = if path == "/metrics" { self.metrics_port } else { self.web_port };
        let request = self.agent.get(format!("http://127.0.0.1:{port}{path}"));
        let response = request.header("Authorization", format!("Bearer {}", self.token)).call();
        let body = response.and_then(|response| response.into_body().read_to_vec());
        body.map(drop).map_err(|error| io::Error::other(format!("{path}: {error}")))
    }
}

impl ConsoleNode {
    pub(super) fn start(setting: &BenchParams, sessions: u32) -> Result<Self, Error> {
        let (web_port, metrics_port, token) = (unused_port()?, unused_port()?, credentials::new_token());
        let hash = credentials::hash_token(&token);
        let mut sections = format!(
            "[http]\nlisten = ['127.0.0.1:{metrics_port}']\n[web]\nlisten = ['127.0.0.1:{web_port}']\n\
             [[account]]\nname = 'bench'\nrole = 'support'\ntoken_hash = '{hash}'\n"
        );
        (0..sessions).for_each(|number| {
            _ = writeln!(sections, "[[user]]\nname = 'user{number}@isp.example'\npassword = 'pw'")
        });
        let mut node = NodeUnderTest::with(&setting.program, &Settings { sections, ..Settings::default() })?;
        write_history(&node.data_dir().join("history"), sessions)?;
        node.daemon.start()?;
        let plan = LoadGeneratorConfig {
            target: node.daemon.address(),
            lacs: LACS,
            tunnels: setting.tunnels,
            sessions,
            user: "user%@isp.example".into(),
            password: "pw".into(),
            ..LoadGeneratorConfig::default()
        };
        let mut simulator = Simulator::spawn(&setting.testbed, &plan)?;
        open_tunnels(&mut simulator, setting.tunnels)?;
        dial_up_to(&mut simulator, setting, sessions)?;
        let agent = ureq::Agent::config_builder().proxy(None).max_redirects(0).build().into();
        Ok(Self { node, simulator, sessions, client: Client { agent, web_port, metrics_port, token } })
    }

    pub(super) fn get(&self, path: &str) -> io::Result<()> {
        self.client.get(path)
    }

    pub(super) fn flood(&mut self) -> Result<Flood, Error> {
        let (client, pid) = (&self.client, self.node.daemon.pid().unwrap_or_default());
        let cpu_percent = |work: &dyn Fn()| {
            let ran = || cpu::process_cpu_time(pid).map_err(io::Error::other);
            let (before, started) = (ran()?, Instant::now());
            work();
            io::Result::Ok(100.0 * (ran()? - before).as_secs_f64() / started.elapsed().as_secs_f64())
        };
        let quiet = cpu_percent(&|| thread::sleep(FLOOD))?;
        let (answered, until) = (AtomicU64::new(0), Instant::now() + FLOOD);
        let flood = || {
            let paths = PAGES.iter().cycle().take_while(|_| Instant::now() < until);
            answered.fetch_add(paths.filter(|path| client.get(path).is_ok()).count() as u64, Relaxed);
        };
        let flooded =
            cpu_percent(&|| thread::scope(|scope| (0..FLOOD_CLIENTS).for_each(|_| _ = scope.spawn(flood))))?;
        Ok(Flood {
            pages_per_second: answered.into_inner() as f64 / FLOOD.as_secs_f64(),
            cpu_percent: [quiet, flooded],
            sessions_lost: u64::from(self.sessions).saturating_sub(self.simulator.report()?.sessions_open),
        })
    }
}

fn write_history(dir: &Path, subscribers: u32) -> io::Result<()> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_err(io::Error::other)?;
    let mut disk = HistoryFiles::open(dir)?;
    for age in (1..=PAST_CALLS).rev() {
        let start_ms = now.as_millis() as u64 - age * PAST_CALL_MS;
        let call = |number: u32| CallRecord {
            over_ms: start_ms + PAST_CALL_MS * u64::from(number) / u64::from(subscribers),
            lasted_ms: PAST_CALL_MS,
            online_ms: PAST_CALL_MS,
            user: format!("user{number}@isp.example").into(),
            calling_number: format!("030{}", 5_000_000 + number).into(),
            circuit_id: format!("dslam{} eth 1/1/{}:7", number / 500, number % 500).into(),
            lac: format!("lac{}", number % 10).into(),
            lac_address: vec![192, 0, 2, (number % 10) as u8],
            address: (u32::from_be_bytes([100, 64, 0, 0]) + number).to_be_bytes().into(),
            rx_octets: 1 << 28,
            tx_octets: 1 << 32,
            session: format!("{age:08x}{number:08x}"),
            mru: 1492,
            ..CallRecord::default()
        };
        for calls in Vec::from_iter((0..subscribers).map(call)).chunks(1_000) {
            disk.append(calls)?;
        }
    }
    Ok(())
}
