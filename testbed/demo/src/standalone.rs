//! The standalone demo, which needs no privileges: one node is killed with -9 and restarted on the same data
//! directory.

use std::path::Path;
use std::time::{Duration, Instant};

use holdfast_host::port::unused_port;
use holdfast_lab::cleanup;
use holdfast_lab::cluster::Error;
use holdfast_lab::daemon::Daemon;
use holdfast_lab::load_generator::{LivenessResult, LoadGeneratorConfig, Simulator, SimulatorReport};

use super::DemoParams;
use super::screen::TimestampedPrinter;

const PING_INTERVAL: Duration = Duration::from_millis(100);
/// Interval between status lines.
const LINE_INTERVAL: Duration = Duration::from_secs(1);
const DIAL_TIMEOUT: Duration = Duration::from_secs(30);
const CHECK_TIMEOUT: Duration = Duration::from_secs(35);
const LACS: u16 = 2;

/// Default number of subscribers.
const SESSIONS: u32 = 20;

/// The node, its subscribers and the screen.
struct Demo {
    node: Daemon,
    dir: tempfile::TempDir,
    simulator: Simulator,
    screen: TimestampedPrinter,
}

/// Runs the demo. Returns whether the subscribers saw nothing worse than a traffic gap.
pub(crate) fn run_demo(
    setting: &DemoParams,
    program: &Path,
    keep: bool,
    screen: TimestampedPrinter,
) -> Result<bool, Error> {
    let sessions = setting.sessions.unwrap_or(SESSIONS);
    let mut demo = Demo::start(sessions, program, screen)?;
    demo.dial(sessions)?;
    demo.watch(setting.watched)?;
    demo.restart(setting.dead)?;
    demo.watch(setting.watched)?;
    let checked = demo.simulator.check(CHECK_TIMEOUT)?;
    let report = demo.simulator.report()?;
    let unnoticed = demo.conclude(sessions, &report, &checked);
    if keep {
        demo.leave_running()?;
    }
    Ok(unnoticed)
}

impl Demo {
    fn start(sessions: u32, program: &Path, screen: TimestampedPrinter) -> Result<Self, Error> {
        let dir = cleanup::temporary_dir("holdfast-demo-")?;
        let port = unused_port()?;
        let address = std::net::SocketAddr::from(([127, 0, 0, 1], port));
        let data = dir.path().join("data");
        let arguments = ["run", "--dev", "--port", &port.to_string(), "--data", &data.display().to_string()];
        let arguments = arguments.map(str::to_owned).to_vec();
        let mut node = Daemon::new(program, arguments, address, dir.path().join("log"));
        node.start()?;
        screen.print_message(&format!(
            "node started: PID {}, listening on UDP {address}, data directory {}",
            node.pid().unwrap_or_default(),
            data.display()
        ));
        let plan = LoadGeneratorConfig {
            target: address,
            lacs: LACS,
            tunnels: u32::from(LACS),
            sessions,
            ..LoadGeneratorConfig::default()
        };
        let testbed = std::env::current_exe()?;
        let simulator = Simulator::spawn(&testbed, &plan)?;
        Ok(Self { node, dir, simulator, screen })
    }

    fn dial(&mut self, sessions: u32) -> Result<(), Error> {
        self.simulator.dial(sessions, None)?;
        let all = u64::from(sessions);
        let report = self.simulator.wait_until("all sessions up", DIAL_TIMEOUT, |report| {
            report.sessions_open + report.sessions_failed == all
        })?;
        self.screen.print_message(&format!(
            "{} of {sessions} subscribers are online over {} tunnels; median setup time {:.0} ms",
            report.sessions_open, report.tunnels_open, report.setup_p50_ms
        ));
        for (reason, count) in &report.failures {
            self.screen.print_message(&format!("  {count} calls failed: {reason}"));
        }
        let interval_ms = u64::try_from(PING_INTERVAL.as_millis()).expect("short");
        self.simulator.ping_every(interval_ms, None)?;
        self.screen
            .print_message("each subscriber pings the node through its PPP session 10 times per second");
        Ok(())
    }

    /// Prints one status line per second for `time`.
    fn watch(&mut self, time: Duration) -> Result<(), Error> {
        let end = Instant::now() + time;
        let mut next = Instant::now() + LINE_INTERVAL;
        while Instant::now() < end {
            std::thread::sleep(next.min(end).saturating_duration_since(Instant::now()));
            next += LINE_INTERVAL;
            let report = self.simulator.report()?;
            self.screen.print_status(&report);
        }
        Ok(())
    }

    fn restart(&mut self, dead: Duration) -> Result<(), Error> {
        let pid = self.node.pid().unwrap_or_default();
        self.node.kill()?;
        self.screen.print_message(&format!("kill -9 {pid}: the node is down"));
        self.watch(dead)?;
        let start = Instant::now();
        self.node.start()?;
        self.screen.print_message(&format!(
            "node restarted with the same data directory: PID {}, listening after {} ms",
            self.node.pid().unwrap_or_default(),
            start.elapsed().as_millis()
        ));
        Ok(())
    }

    /// Prints the results. Returns whether all sessions survived undisturbed.
    fn conclude(&self, sessions: u32, report: &SimulatorReport, checked: &LivenessResult) -> bool {
        self.screen.summary(sessions, report, checked);
        let up = report.sessions_open == u64::from(sessions);
        let lost = report.sessions_lost + checked.sessions_silent();
        let stuck = checked.control_channels_stuck(report);
        up && lost + stuck + report.sessions_renegotiated + report.addresses_duplicated == 0
    }

    fn leave_running(self) -> Result<(), Error> {
        let printed = self.node.printed()?;
        drop(self.simulator);
        let dir = cleanup::persist_dir(self.dir);
        let pid = self.node.leave_running().unwrap_or_default();
        self.screen.print_message(&format!(
            "the node keeps running: PID {pid}, log file {}",
            dir.join("log").display()
        ));
        self.screen
            .print_message(&format!("to stop the node, run \"kill {pid}\"; then remove {}", dir.display()));
        for line in dial_in_instructions(&printed) {
            self.screen.print_message(line);
        }
        Ok(())
    }
}

/// Returns the dial-in instructions that the node printed at its last start.
fn dial_in_instructions(printed: &str) -> impl Iterator<Item = &str> {
    let start = printed.rfind("Development mode").unwrap_or(printed.len());
    printed[start..].lines().take_while(|line| !line.contains(" INFO ") && !line.contains(" WARN "))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRINTED: &str = "Development mode: for trying out.\n  user          demo, password first\n\
        2026-01-01 INFO holdfast: listening\nDevelopment mode: for trying out.\n  user          demo, password second\n\
        2026-01-01 INFO holdfast: listening\n";

    #[test]
    fn dial_in_instructions_are_taken_from_the_latest_startup_output() {
        assert_eq!(dial_in_instructions(PRINTED).count(), 2);
    }
}
