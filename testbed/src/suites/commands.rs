//! Suites that run testbed subcommands as a user would: `demo`, `sim`, `restart`, `chaos` and `faults`.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use holdfast_host::command::current_executable;

use super::cargo::run_captured;
use super::{SuiteOutcome, TestRunContext};

const DEMO_TIMEOUT: Duration = Duration::from_secs(120);
/// The simulation keeps two cores busy for this long.
const SIM_SECONDS: &str = "20";
const SIM_TIMEOUT: Duration = Duration::from_secs(120);
const LONG_SIM_TIMEOUT: Duration = Duration::from_secs(1000);
const RESTART_TIMEOUT: Duration = Duration::from_secs(600);
const CHAOS_TIMEOUT: Duration = Duration::from_secs(900);
/// One scenario with 1,000 sessions, including the build that `upgrade` needs.
const LONG_CHAOS_TIMEOUT: Duration = Duration::from_secs(2400);
const SOAK_TIMEOUT: Duration = Duration::from_secs(4500);
/// One scenario for each lab topology, with FRR as the routers.
const WITH_FRR: &[&str] = &["chaos", "kill-owner", "core-link", "--routers", "frr"];
const WITH_L2TPV3: &[&str] =
    &["chaos", "burst-kill", "stop-owner", "partition-owner", "--l2tpv3", "udp", "--sequencing"];
/// Quorum loss with two survivors of five nodes, and with L2TPv3 message digests.
const NO_QUORUM_OF_FIVE: &[&str] = &["chaos", "no-quorum-long", "--nodes", "5"];
const NO_QUORUM_L2TPV3: &[&str] = &["chaos", "no-quorum", "--l2tpv3", "udp"];
const FAULTS_TIMEOUT: Duration = Duration::from_secs(400);

/// Runs each variant of the demo, whether it needs root or not.
pub fn demo(context: &TestRunContext) -> SuiteOutcome {
    context.with_node(|node| {
        let play = |arguments: &[&str]| succeed(&mut testbed_command(node, arguments), DEMO_TIMEOUT);
        let mut outcome = SuiteOutcome::single("demo --one", play(&["demo", "--one"]));
        outcome.add("demo", play(&["demo", "--outage", "10"]));
        outcome.add("demo --console", play(&["demo", "--console", "--stop-after", "1"]));
        outcome
    })
}

/// Runs the simulation with new random seeds. It prints the first seed, and the command that reproduces a
/// failure.
pub fn sim(context: &TestRunContext) -> SuiteOutcome {
    let (seeds, seconds, limit) =
        if context.long { ("10000", "900", LONG_SIM_TIMEOUT) } else { ("300", SIM_SECONDS, SIM_TIMEOUT) };
    let mut command = Command::new(current_executable());
    command.args(["sim", "--seeds", seeds, "--threads", "2", "--seconds", seconds]);
    SuiteOutcome::single("sim", succeed(&mut command, limit))
}

/// Runs the restart storm in parallel with the timed kills, because both mostly wait for timers.
pub fn restart(context: &TestRunContext) -> SuiteOutcome {
    let others = ["unacknowledged", "hello", "burst", "held", "opened"];
    context.with_node(|node| {
        let play = |scenario| scenarios(node, &["restart", "--scenario", scenario], RESTART_TIMEOUT);
        std::thread::scope(|scope| {
            let storm = scope.spawn(|| play("storm"));
            let mut outcome = SuiteOutcome::default();
            others.iter().for_each(|moment| outcome.merge(play(moment)));
            outcome.merge(storm.join().expect("a failing scenario returns an error instead of panicking"));
            outcome
        })
    })
}

/// By default: kills, a power cut, a partition, a lost link, a lost quorum, and one scenario each for RADIUS,
/// IPsec, MPPE and Ethernet.
pub fn chaos(context: &TestRunContext) -> SuiteOutcome {
    if context.long {
        return context.with_node(|node| {
            let play = |arguments: &[&str]| {
                context.progress.step(&arguments.join(" "), || scenarios(node, arguments, LONG_CHAOS_TIMEOUT))
            };
            let soak =
                || context.progress.step("chaos soak", || scenarios(node, &["chaos", "soak"], SOAK_TIMEOUT));
            let each = crate::chaos::scenario_names().map(|name| play(&["chaos", name]));
            each.chain([WITH_FRR, WITH_L2TPV3, NO_QUORUM_OF_FIVE, NO_QUORUM_L2TPV3].into_iter().map(play))
                .chain(std::iter::once_with(soak))
                .collect()
        });
    }
    let arguments = [
        "chaos",
        "kill-owner",
        "burst-kill",
        "lost-limit",
        "power",
        "partition-owner",
        "core-link",
        "radius-kill",
        "no-quorum",
        "ipsec",
        "mppe",
        "ethernet",
        "--sessions",
        "200",
    ];
    context.with_node(|node| scenarios(node, &arguments, CHAOS_TIMEOUT))
}

pub fn faults(context: &TestRunContext) -> SuiteOutcome {
    context.with_node(|node| scenarios(node, &["faults"], FAULTS_TIMEOUT))
}

/// Returns a testbed command with `arguments` that tests the `holdfast` binary `node`.
pub fn testbed_command(node: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(current_executable());
    command.args(arguments).arg("--program").arg(node);
    command
}

/// Runs a testbed command, and collects the `ok NAME: ...` or `FAIL NAME: ...` line of each scenario.
fn scenarios(node: &Path, arguments: &[&str], limit: Duration) -> SuiteOutcome {
    let (succeeded, transcript) = run_captured(&mut testbed_command(node, arguments), limit);
    let mut outcome = SuiteOutcome::default();
    for (at, line) in transcript.lines().enumerate() {
        if line.starts_with("ok  ") {
            outcome.add(line.trim(), Ok(()));
        } else if let Some(failed) = line.strip_prefix("FAIL ") {
            // Put the scenario's own lines first, because the summary shows the start of the error.
            let details = transcript.lines().skip(at + 1).take_while(|line| line.starts_with(' '));
            let own: Vec<_> = std::iter::once(line).chain(details).collect();
            outcome.add(
                failed.split(':').next().unwrap_or(failed),
                Err(format!("{}\n\n{transcript}", own.join("\n"))),
            );
        }
    }
    if !succeeded && outcome.failures.is_empty() || outcome.passed == 0 {
        outcome.add(&arguments.join(" "), Err(transcript));
    }
    outcome
}

/// Runs a command, and fails with its output if the exit code is not 0.
pub fn succeed(command: &mut Command, limit: Duration) -> Result<(), String> {
    match run_captured(command, limit) {
        (true, transcript) => {
            // The last lines are the command's own summary.
            let lines: Vec<_> = transcript.lines().collect();
            lines[lines.len().saturating_sub(4)..].iter().for_each(|line| println!("    {line}"));
            Ok(())
        }
        (false, transcript) => Err(transcript),
    }
}
