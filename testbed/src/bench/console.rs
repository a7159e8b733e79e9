//! `bench --console`: how long the console's pages take on a node with many lines, and what a flood of requests costs.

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
use super::{BenchParams, LACS, hang_up_all, open_tunnels};
use crate::restart::Error;

const PAGES: [(&str, &str); 14] = [
    ("overview", "/"),
    ("search, one match", "/search?q=user7@isp.example"),
    ("search, a number", "/search?q=%2B49+30+5000007"),
    ("search, an address", "/search?q=100.64.0.7"),
    ("search, a part of a name", "/search?q=ser7777"),
    ("search, all match", "/search?q=isp.example"),
    ("search, no match", "/search?q=nobody"),
    ("line", "/line?who=user7@isp.example"),
    ("line, 30 days", "/line?who=user7@isp.example&last=30d"),
    ("timeline, 30 days", "/timeline?last=30d"),
    ("all LACs", "/lacs"),
    ("one LAC", "/lac?name=lac0"),
    ("profile with all lines", "/lac?name=any"),
    ("list of all lines", "/lines?lac=any"),
];
const ROUNDS: usize = 21;
/// Long enough for every line's first interval of loss and latency measurements to reach the disk.
const WARM_UP: Duration = Duration::from_secs(105);
/// History records per subscriber: two per day for the default retention.
const PAST_CALLS: u64 = 13;
const PAST_CALL_MS: u64 = 12 * 3_600_000;
const FLOOD: Duration = Duration::from_secs(15);
const FLOOD_CLIENTS: usize = 16;

/// Result for a standalone node that measures its lines with LCP echoes. Each subscriber has a week of
/// earlier calls in the history.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct ConsoleBenchResult {
    pub sessions: u32,
    pub pages: Vec<PageLoadTime>,
    /// Pages served while many clients request all pages continuously.
    pub flood_pages_per_second: f64,
    /// CPU use of the whole process in percent of one core, without and with the flood.
    pub cpu_percent: [f64; 2],
    pub sessions_lost: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct PageLoadTime {
    pub page: &'static str,
    pub median_ms: f64,
    pub longest_ms: f64,
}

impl fmt::Display for ConsoleBenchResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "console: {} lines on one node; median and longest of {ROUNDS} requests", self.sessions)?;
        for PageLoadTime { page, median_ms, longest_ms } in &self.pages {
            writeln!(f, "  {page:<26}{median_ms:>6.0} ms{longest_ms:>6.0} ms")?;
        }
        let [quiet, flooded] = self.cpu_percent;
        write!(
            f,
            "  flood by {FLOOD_CLIENTS} clients: {:.0} pages/s, CPU from {quiet:.0} % to {flooded:.0} % of a core, {} sessions lost",
            self.flood_pages_per_second, self.sessions_lost
        )
    }
}

pub(crate) fn console(setting: &BenchParams, sessions: u32) -> Result<ConsoleBenchResult, Error> {
    let (port, token) = (unused_port()?, credentials::new_token());
    let (node, mut simulator) = start(setting, sessions, port, &token)?;
    let agent = ureq::Agent::from(ureq::Agent::config_builder().proxy(None).max_redirects(0).build());
    let get = |path: &str| {
        let request = agent
            .get(format!("http://127.0.0.1:{port}{path}"))
            .header("Authorization", format!("Bearer {token}"));
        request.call().and_then(|response| response.into_body().read_to_vec()).map_err(io::Error::other)
    };
    let cpu_percent = |work: &dyn Fn()| {
        let ran = || cpu::process_cpu_time(node.daemon.pid().unwrap_or_default()).map_err(io::Error::other);
        let (before, started) = (ran()?, Instant::now());
        work();
        io::Result::Ok(100.0 * (ran()? - before).as_secs_f64() / started.elapsed().as_secs_f64())
    };
    let quiet = cpu_percent(&|| thread::sleep(WARM_UP))?;
    let pages = PAGES.iter().map(|(page, path)| time_page(page, || get(path))).collect::<io::Result<_>>()?;
    let (answered, until) = (AtomicU64::new(0), Instant::now() + FLOOD);
    let flood = || {
        let paths = PAGES.iter().cycle().take_while(|_| Instant::now() < until);
        answered.fetch_add(paths.filter(|(_, path)| get(path).is_ok()).count() as u64, Relaxed);
    };
    let flooded =
        cpu_percent(&|| thread::scope(|scope| (0..FLOOD_CLIENTS).for_each(|_| _ = scope.spawn(flood))))?;
    Ok(ConsoleBenchResult {
        sessions,
        pages,
        flood_pages_per_second: answered.into_inner() as f64 / FLOOD.as_secs_f64(),
        cpu_percent: [quiet, flooded],
        sessions_lost: u64::from(sessions).saturating_sub(simulator.report()?.sessions_open),
    })
}

fn start(
    setting: &BenchParams,
    sessions: u32,
    port: u16,
    token: &str,
) -> Result<(NodeUnderTest, Simulator), Error> {
    let hash = credentials::hash_token(token);
    let mut sections = format!(
        "[web]\nlisten = ['127.0.0.1:{port}']\n[[account]]\nname = 'bench'\nrole = 'support'\ntoken_hash = '{hash}'\n"
    );
    (0..sessions).for_each(|number| {
        _ = writeln!(sections, "[[user]]\nname = 'user{number}@isp.example'\npassword = 'pw'")
    });
    let settings = Settings { sections, ..Settings::default() };
    let mut node = NodeUnderTest::with(&setting.program, &settings)?;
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
    hang_up_all(&mut simulator)?;
    dial_up_to(&mut simulator, setting, sessions)?;
    Ok((node, simulator))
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

fn time_page(page: &'static str, get: impl Fn() -> io::Result<Vec<u8>>) -> io::Result<PageLoadTime> {
    let mut times = Vec::new();
    for _ in 0..ROUNDS {
        let start = Instant::now();
        get()?;
        times.push(start.elapsed().as_secs_f64() * 1e3);
        thread::sleep(Duration::from_millis(100));
    }
    times.sort_by(f64::total_cmp);
    Ok(PageLoadTime { page, median_ms: times[ROUNDS / 2], longest_ms: times[ROUNDS - 1] })
}
