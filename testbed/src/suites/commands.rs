//! Suites that run testbed subcommands as a user would: `demo`, `sim`, `restart`, `chaos` and `faults`.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use holdfast_host::command::current_executable;

use super::cargo::run_captured;
use super::{SuiteOutcome, TestRunContext};

const DEMO_TIMEOUT: Duration = Duration::from_secs(120);
const SIM_TIMEOUT: Duration = Duration::from_secs(1200);
const RESTART_TIMEOUT: Duration = Duration::from_secs(600);
const CHAOS_TIMEOUT: Duration = Duration::from_secs(1200);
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
const DEFAULT_CHAOS: &[&str] = &["chaos", "kill-owner", "power", "partition-owner"];
const CI_CHAOS: &[&str] = &[
    "burst-kill",
    "lost-limit",
    "core-link",
    "radius-kill",
    "no-quorum",
    "ipsec",
    "mppe",
    "ethernet",
    "host-link",
    "verify",
];
/// No check depends on the resolution of the data gaps, and a ping every millisecond would keep a core busy.
const LIGHT_LOAD: &[&str] = &["--sessions", "200", "--ping-ms", "10"];
/// The fault scenario with 60,000 tunnels, which needs more CPU time than all others together.
const LONG_FAULT: &str = "redial";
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

/// Runs fixed seeds that the unit tests do not, or with `--long` new ones, and prints the excuses that they used.
pub fn sim(context: &TestRunContext) -> SuiteOutcome {
    let seeds = if context.long { ["--seeds=10000", "--seconds=900"] } else { ["--seeds=3", "--seed=6"] };
    let (passed, transcript) =
        run_captured(Command::new(current_executable()).arg("sim").args(seeds), SIM_TIMEOUT);
    transcript.lines().for_each(|line| println!("    {line}"));
    SuiteOutcome::single("sim", passed.ok_or(transcript))
}

/// Runs the restart storm in parallel with the timed kills, because both mostly wait for timers.
pub fn restart(context: &TestRunContext) -> SuiteOutcome {
    let others = ["unacknowledged", "hello", "burst", "held", "opened"];
    context.with_node(|node| {
        let play = |scenario| scenarios(context, node, &["restart", "--scenario", scenario], RESTART_TIMEOUT);
        std::thread::scope(|scope| {
            let storm = scope.spawn(|| play("storm"));
            let mut outcome = SuiteOutcome::default();
            others.iter().for_each(|moment| outcome.merge(play(moment)));
            outcome.merge(storm.join().expect("a failing scenario returns an error instead of panicking"));
            outcome
        })
    })
}

/// By default: a kill, a power cut and a partition. CI adds a lost link, a lost quorum, and one scenario each for
/// RADIUS, IPsec, MPPE and Ethernet.
pub(crate) fn chaos(context: &TestRunContext) -> SuiteOutcome {
    if context.long {
        return context.with_node(|node| {
            let play = |arguments: &[&str]| {
                context
                    .progress
                    .step(&arguments.join(" "), || scenarios(context, node, arguments, LONG_CHAOS_TIMEOUT))
            };
            let soak = || {
                context
                    .progress
                    .step("chaos soak", || scenarios(context, node, &["chaos", "soak"], SOAK_TIMEOUT))
            };
            let each = crate::chaos::scenario_names().map(|name| play(&["chaos", name]));
            each.chain([WITH_FRR, WITH_L2TPV3, NO_QUORUM_OF_FIVE, NO_QUORUM_L2TPV3].into_iter().map(play))
                .chain(std::iter::once_with(|| refused_calls_are_found(node)))
                .chain(std::iter::once_with(soak))
                .collect()
        });
    }
    let arguments = [DEFAULT_CHAOS, if context.ci { CI_CHAOS } else { &[] }, LIGHT_LOAD].concat();
    context.with_node(|node| {
        let mut outcome = scenarios(context, node, &arguments, CHAOS_TIMEOUT);
        if context.ci {
            outcome.merge(refused_calls_are_found(node));
        }
        outcome
    })
}

/// `kill-owner` must fail if the cluster keeps its sessions, but refuses calls until the killed node is back.
fn refused_calls_are_found(node: &Path) -> SuiteOutcome {
    let arguments = ["chaos", "kill-owner", "--sabotage", "--without-client", "--tunnels=20", "--seed=1"];
    let (passed, transcript) =
        run_captured(testbed_command(node, &arguments).args(LIGHT_LOAD), CHAOS_TIMEOUT);
    let expected = ["lost 0,", " 20 tunnels took no new call", " 40 calls failed"];
    let is_found = !passed && expected.iter().all(|text| transcript.contains(text));
    let error = || format!("the scenario should have failed with {expected:?}:\n{transcript}");
    SuiteOutcome::single("refused calls fail kill-owner", is_found.ok_or_else(error))
}

pub(crate) fn faults(context: &TestRunContext) -> SuiteOutcome {
    let names = crate::faults::scenario_names().filter(|name| context.long || *name != LONG_FAULT);
    let arguments = Vec::from_iter(["faults"].into_iter().chain(names.flat_map(|name| ["--scenario", name])));
    context.with_node(|node| scenarios(context, node, &arguments, FAULTS_TIMEOUT))
}

/// Returns a testbed command with `arguments` that tests the `holdfast` binary `node`.
pub(crate) fn testbed_command(node: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(current_executable());
    command.args(arguments).arg("--program").arg(node);
    command
}

/// Runs a testbed command, and collects the `ok NAME: ...` or `FAIL NAME: ...` line of each scenario.
fn scenarios(context: &TestRunContext, node: &Path, arguments: &[&str], limit: Duration) -> SuiteOutcome {
    let (succeeded, transcript) =
        run_captured(testbed_command(node, arguments).args(["--seed", &context.seed.to_string()]), limit);
    let mut outcome = SuiteOutcome::default();
    for (at, line) in transcript.lines().enumerate() {
        if line.starts_with("ok  ") {
            outcome.add(line.trim(), Ok(()));
        } else if line.starts_with("skip ") || line.trim_start().starts_with("excused ") {
            println!("    {}", line.trim());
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
pub(crate) fn succeed(command: &mut Command, limit: Duration) -> Result<(), String> {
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
