//! `bench --redial`: all LACs close their tunnels and all subscribers dial again at once, while the leader is killed.

use std::time::{Duration, Instant};

use holdfast_lab::load_generator::{Command, SimulatorReport};

use super::{Result, STEP_TIMEOUT, ScaleFixture, ScaleResult, longest};
use crate::bench::BenchParams;

const SESSIONS_PER_TUNNEL: u32 = 10;
const REDIALS: u32 = 2;
/// The HELLOs are measured in periods of at least this length.
const PERIOD: Duration = Duration::from_millis(500);
/// `holdfast status` runs once in this many periods.
const PERIODS_PER_STATUS: usize = 10;
/// A slower answer to a HELLO is printed at once, so that it can be found in the nodes' logs.
const SLOW_HELLO_MS: f64 = 700.0;

/// Response times during one mass dial, in milliseconds.
#[derive(Default)]
struct ResponseTimes {
    /// The slowest HELLO of each period.
    hellos: Vec<f64>,
    status: Vec<f64>,
}

pub(crate) fn redial(setting: &BenchParams, sessions: u32, has_blocks: bool) -> Result<ScaleResult> {
    let mut run =
        ScaleFixture::start(setting, (sessions, sessions / SESSIONS_PER_TUNNEL), 2 * sessions, has_blocks)?;
    run.fixture.begin()?;
    run.stop_pings()?;
    run.dial_all("first dial", false)?;
    for number in 1..=REDIALS {
        run.bulk.request(&Command::Close)?;
        run.dial_all(&format!("redial {number}"), true)?;
    }
    run.finish()
}

impl ScaleFixture {
    /// Dials all sessions. With `kills`, kills the leader when a fifth of them are up.
    fn dial_all(&mut self, name: &str, kills: bool) -> Result<()> {
        let (all, before, start) = (u64::from(self.result.sessions), self.bulk.report()?, Instant::now());
        let mut waits = ResponseTimes::default();
        self.dial_until(all / 5, &mut waits)?;
        let victim = kills.then(|| self.fixture.leader()).transpose()?;
        if let Some(victim) = victim {
            self.fixture.simulator.request(&Command::Mark)?;
            self.fixture.bed.node(victim)?.kill()?;
            let gaps = self.observe(PERIOD)?.control_gaps_ms;
            self.record(
                format!("{name}: longest wait of a HELLO at the kill"),
                longest(gaps.into_iter().flatten()),
                "ms",
            );
        }
        let report = self.dial_until(all, &mut waits)?;
        self.record(format!("{name}: until all sessions are up"), start.elapsed().as_secs_f64(), "s");
        self.record(format!("{name}: longest wait of a HELLO"), longest(waits.hellos), "ms");
        self.record(format!("{name}: slowest \"holdfast status\""), longest(waits.status), "ms");
        for (reason, count) in &report.failures {
            let count = count - before.failures.get(reason).unwrap_or(&0);
            self.record(format!("{name}: dialled again ({reason})"), count as f64, "calls");
        }
        if let Some(victim) = victim {
            self.restart_node(victim, &format!("{name}, former leader"))?;
        }
        self.expect_no_withdrawal(name);
        Ok(())
    }

    /// Dials until `open` sessions are up. Like a CPE, a subscriber redials after a failed call.
    fn dial_until(&mut self, open: u64, waits: &mut ResponseTimes) -> Result<SimulatorReport> {
        let start = Instant::now();
        loop {
            self.bulk.dial(self.result.sessions, None)?;
            self.watch_period(waits)?;
            let report = self.bulk.report()?;
            if report.sessions_open >= open {
                return Ok(report);
            }
            if start.elapsed() > STEP_TIMEOUT {
                return Err(format!("not all calls came up: {report:?}").into());
            }
        }
    }

    fn watch_period(&mut self, waits: &mut ResponseTimes) -> Result<()> {
        self.fixture.simulator.request(&Command::Mark)?;
        let running = self.fixture.bed.nodes.values().filter(|node| node.pid().is_some());
        if waits.hellos.len().is_multiple_of(PERIODS_PER_STATUS)
            && let Some(node) = running.cycle().nth(waits.status.len())
        {
            let start = Instant::now();
            node.run_cli(&["status"])?;
            waits.status.push(start.elapsed().as_secs_f64() * 1e3);
        }
        let wait = longest(self.observe(PERIOD)?.control_gaps_ms.into_iter().flatten());
        if wait > SLOW_HELLO_MS {
            eprintln!("  a HELLO has waited {wait:.0} ms");
        }
        waits.hellos.push(wait);
        Ok(())
    }
}
