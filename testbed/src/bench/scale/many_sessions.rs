//! `bench --scale`: memory and CPU cost of many sessions, and the duration of queries, a failover and a
//! restart at that scale.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::{Duration, Instant};

use aya::maps::{MapError, MapInfo};
use holdfast_lab::cluster::{CORE, Node};
use holdfast_lab::daemon::MemoryUsage;
use holdfast_lab::load_generator::Command;

use super::{POLL_INTERVAL, Result, STEP_TIMEOUT, ScaleFixture, ScaleResult, WEB_PORT, longest};
use crate::bench::BenchParams;
use crate::bench::forwarding::cpu;

const SESSIONS_PER_TUNNEL: u32 = 250;
/// Wait for accounting and snapshots to catch up, and also the duration of the idle CPU measurement. It spans
/// one write of the traffic counters.
const SETTLE_TIME: Duration = Duration::from_secs(22);
const IDLE_SAMPLES: u32 = 9;
/// How long the subscribers are watched after a kill, and before it for comparison.
const OBSERVATION_TIME: Duration = Duration::from_secs(4);
/// How long a restarted node may take to empty the maps of its previous process.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(300);
const PINGS_PER_MS: u64 = 10;
const QUERY_ROUNDS: usize = 3;
const USER: &str = "fixed777@isp.example";

/// Memory and cumulative CPU time of all nodes together.
#[derive(Clone, Copy, Default)]
struct ResourceUsage {
    memory_bytes: u64,
    map_bytes: u64,
    cpu: Duration,
}

pub(crate) fn hold(setting: &BenchParams, sessions: u32, has_blocks: bool) -> Result<ScaleResult> {
    let tunnels = (sessions / SESSIONS_PER_TUNNEL).max(setting.tunnels);
    let mut run = ScaleFixture::start(setting, (sessions, tunnels), sessions, has_blocks)?;
    run.fill(setting.concurrency)?;
    run.time_queries()?;
    run.expect_no_withdrawal("before the kills");
    run.kill(run.fixture.leader()?, "leader killed")?;
    // The former leader owns no tunnels now, so the busiest node has half of all sessions.
    run.kill(run.fixture.owner()?, "busiest node killed")?;
    run.finish()
}

impl ScaleFixture {
    fn fill(&mut self, concurrency: u32) -> Result<()> {
        let (sessions, empty) = (self.result.sessions, self.usage()?);
        self.bulk.dial(sessions, Some(concurrency))?;
        let report = self.bulk.wait_until("the end of the setup", STEP_TIMEOUT, |report| {
            report.calls_to_place + report.sessions_pending == 0
        })?;
        self.expect_none(report.sessions_failed, &format!("calls failed: {:?}", report.failures));
        self.record("setup", report.setup_rate, "sessions/s");
        let cpu = self.usage()?.cpu.saturating_sub(empty.cpu);
        let each = |total: f64| total / 3.0 / f64::from(sessions);
        self.record("CPU time of the setup, per session and node", each(cpu.as_micros() as f64), "µs");
        self.ping_all()?;
        std::thread::sleep(SETTLE_TIME);
        let (idle, full) = self.idle_usage()?;
        self.record("idle CPU per node", 100.0 * idle / 3.0, "% of a core");
        for (name, before, after) in
            [("daemon", empty.memory_bytes, full.memory_bytes), ("BPF maps", empty.map_bytes, full.map_bytes)]
        {
            self.record(
                format!("{name}: memory per node without sessions"),
                ((before / 3) >> 20) as f64,
                "MiB",
            );
            self.record(
                format!("{name}: memory per session and node"),
                each(after.saturating_sub(before) as f64) / 1024.0,
                "KiB",
            );
        }
        Ok(())
    }

    /// Returns the nodes' CPU use in cores, and the sample with the median memory. The median hides the brief
    /// peak while the traffic counters are written.
    fn idle_usage(&self) -> Result<(f64, ResourceUsage)> {
        let (first, start, mut samples) = (self.usage()?, Instant::now(), Vec::new());
        for _ in 0..IDLE_SAMPLES {
            std::thread::sleep(SETTLE_TIME / IDLE_SAMPLES);
            samples.push(self.usage()?);
        }
        let cpu = samples.last().map_or(first.cpu, |last| last.cpu) - first.cpu;
        samples.sort_by_key(|usage| usage.memory_bytes);
        Ok((cpu.div_duration_f64(start.elapsed()), samples[samples.len() / 2]))
    }

    /// Shows that the core reaches the fixed addresses, and gives every session counters to store and report.
    fn ping_all(&mut self) -> Result<()> {
        let all = u64::from(self.result.sessions);
        self.bulk.ping_every(all / PINGS_PER_MS, Some(CORE))?;
        self.bulk.wait_until("a ping of each session", STEP_TIMEOUT, |report| report.pings_sent >= all)?;
        self.bulk.ping_every(0, Some(CORE))?;
        std::thread::sleep(Duration::from_secs(1));
        let report = self.bulk.report()?;
        self.record(
            "pings to the core that were answered",
            100.0 * report.pings_answered as f64 / report.pings_sent as f64,
            "%",
        );
        Ok(())
    }

    fn usage(&self) -> Result<ResourceUsage> {
        let mut usage = ResourceUsage::default();
        for pid in self.fixture.bed.nodes.values().filter_map(Node::pid) {
            usage.memory_bytes += MemoryUsage::of(pid)?.pss;
            usage.map_bytes += bpf_maps(pid)?.values().sum::<u64>();
            usage.cpu += cpu::process_cpu_time(pid)?;
        }
        Ok(usage)
    }

    fn time_queries(&mut self) -> Result<()> {
        for command in [&["sessions", "--find", USER][..], &["why", USER], &["status"]] {
            self.time(&command.join(" "), |node| Ok(node.run_cli(command).map(drop)?))?;
        }
        let (search, line) = (format!("/search?q={USER}"), format!("/line?who={USER}"));
        let pages = ["/", &search, "/search?q=isp.example", &line, "/lacs"].map(|page| (WEB_PORT, page));
        let authorization = format!("Bearer {}", self.token);
        for (port, page) in [(9701, "/metrics")].into_iter().chain(pages) {
            let get = || {
                let agent =
                    ureq::Agent::from(ureq::Agent::config_builder().proxy(None).max_redirects(0).build());
                let request = agent.get(format!("http://127.0.0.1:{port}{page}"));
                request.header("Authorization", &authorization).call()?.into_body().read_to_vec()
            };
            self.time(&format!("GET {page}"), |node| Ok(node.namespace.enter(get)?.map(drop)?))?;
        }
        Ok(())
    }

    fn time(&mut self, name: &str, query: impl Fn(&Node) -> Result<()>) -> Result<()> {
        let mut times = Vec::new();
        for node in self.fixture.bed.nodes.values().cycle().take(QUERY_ROUNDS) {
            let start = Instant::now();
            self.result.violations.extend(query(node).err().map(|error| format!("{name}: {error}")));
            times.push(start.elapsed().as_secs_f64() * 1e3);
        }
        self.record(format!("{name}, longest of {QUERY_ROUNDS}"), longest(times), "ms");
        Ok(())
    }

    fn kill(&mut self, victim: u8, event: &str) -> Result<()> {
        let pid = self.fixture.bed.node(victim)?.pid();
        let old_maps = bpf_maps(pid.ok_or("the node to be killed is not running")?)?;
        self.fixture.begin()?;
        self.fixture.simulator.request(&Command::Mark)?;
        let before = self.observe(OBSERVATION_TIME)?;
        self.record(format!("{event}: longest data gap before"), longest(before.fast_gaps_ms), "ms");
        self.fixture.simulator.request(&Command::Mark)?;
        self.fixture.bed.node(victim)?.kill()?;
        let after = self.observe(OBSERVATION_TIME)?;
        self.record(format!("{event}: longest data gap"), longest(after.fast_gaps_ms), "ms");
        self.record(
            format!("{event}: longest control gap"),
            longest(after.control_gaps_ms.into_iter().flatten()),
            "ms",
        );
        self.stop_pings()?;
        self.restart_node(victim, event)?;
        self.wait_until_freed(old_maps.into_keys(), event)?;
        // The kernel removes a map's ID before it frees the memory.
        std::thread::sleep(OBSERVATION_TIME);
        self.expect_no_withdrawal(event);
        Ok(())
    }

    fn wait_until_freed(&mut self, map_ids: impl Iterator<Item = u64>, event: &str) -> Result<()> {
        let start = Instant::now();
        for id in map_ids {
            while map_exists(id.try_into()?)? {
                if start.elapsed() > CLEANUP_TIMEOUT {
                    self.result.violations.push(format!("{event}: its BPF map {id} was not freed"));
                    return Ok(());
                }
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        self.record(
            format!("{event}: from then until its old maps are gone"),
            start.elapsed().as_secs_f64(),
            "s",
        );
        Ok(())
    }
}

fn map_exists(id: u32) -> Result<bool> {
    match MapInfo::from_id(id) {
        Ok(_) => Ok(true),
        Err(MapError::SyscallError(error)) if error.io_error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// The kernel memory of each of a process's BPF maps in bytes, by map ID.
fn bpf_maps(pid: u32) -> Result<BTreeMap<u64, u64>> {
    let mut maps = BTreeMap::new();
    for entry in std::fs::read_dir(format!("/proc/{pid}/fdinfo"))?.flatten() {
        let text = std::fs::read_to_string(entry.path()).unwrap_or_default();
        let field = |name| text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<u64>().ok());
        maps.extend(field("map_id:").zip(field("memlock:")));
    }
    Ok(maps)
}
