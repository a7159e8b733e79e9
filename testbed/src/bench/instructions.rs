//! `bench --instructions`: what one call costs in user space, counted by callgrind. Unlike times, the ratio
//! to a baseline repeats on a busy host.

use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{fmt, fs, io, thread};

use holdfast_host::command::run;
use holdfast_host::process::poll;
use holdfast_lab::node_config::Settings;
use serde::Serialize;

use super::radius::MockRadiusServer;
use super::setup::STOPS_SENT_AFTER;
use super::{BenchParams, open_tunnels, start_node, start_simulator_as};
use crate::restart::Error;

const CALLS: u32 = 2_000;
const SETUP_TIMEOUT: Duration = Duration::from_secs(300);
/// Callgrind makes the node so slow that more calls at once would exceed the patience of logins.
const CALLS_AT_ONCE: u32 = 100;

/// The cost of one call with CHAP, RADIUS and an accounting Start, on a standalone node without a TUN interface.
#[derive(Debug, Default, PartialEq, Serialize)]
pub(crate) struct CallCost {
    is_baseline: bool,
    instructions: u64,
    allocations: u64,
    copies: u64,
    system_calls: u64,
}

impl fmt::Display for CallCost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { is_baseline, instructions, allocations, copies, system_calls } = self;
        let name = if *is_baseline { "baseline" } else { "holdfast" };
        write!(
            f,
            "{name}, per call: {instructions} instructions, {allocations} allocations, {copies} calls of memcpy, \
             {system_calls} system calls"
        )
    }
}

/// Measures the program and then the baseline. The program's profile is copied to `keep`.
pub(super) fn run_all(
    setting: &BenchParams,
    baseline: Option<&Path>,
    keep: Option<&Path>,
) -> Result<Vec<CallCost>, Error> {
    let profile = record(setting, &setting.program)?;
    keep.map(|file| fs::write(file, &profile)).transpose()?;
    let mut costs = vec![CallCost::of(&profile, CALLS.into())?];
    if let Some(program) = baseline {
        costs.push(CallCost { is_baseline: true, ..CallCost::of(&record(setting, program)?, CALLS.into())? });
    }
    Ok(costs)
}

/// Returns callgrind's profile, from the first ICRQ to the last accounting Start.
fn record(setting: &BenchParams, program: &Path) -> Result<String, Error> {
    let (radius, dir) = (MockRadiusServer::start().map_err(io::Error::other)?, tempfile::tempdir()?);
    let launcher = [
        "valgrind",
        "--tool=callgrind",
        "--instr-atstart=no",
        "--collect-systime=yes",
        "--compress-strings=no",
        &format!("--callgrind-out-file={}", dir.path().join("profile").display()),
    ];
    let launcher = launcher.map(str::to_owned).into();
    // A node pauses its line measurements while calls arrive at full speed, but not at callgrind's.
    let sections = radius.section() + super::probes::OFF;
    let settings = Settings { shards: 1, sections, launcher, ..Settings::default() };
    let node = start_node(program, &settings)?;
    let pid = format!("--pid={}", node.daemon.pid().unwrap_or_default());
    let tell = |words: &[&str]| run(Command::new("vgdb").arg(&pid).args(words)).map_err(io::Error::other);

    let mut simulator = start_simulator_as(setting, &node, CALLS, "line%@isp.example")?;
    open_tunnels(&mut simulator, setting.tunnels)?;
    thread::sleep(STOPS_SENT_AFTER);
    let starts = radius.starts() + CALLS as usize;
    tell(&["instrumentation", "on"])?;
    simulator.dial(CALLS, Some(CALLS_AT_ONCE))?;
    simulator.wait_until("all sessions up", SETUP_TIMEOUT, |it| it.sessions_open == u64::from(CALLS))?;
    poll(SETUP_TIMEOUT, || (radius.starts() >= starts).then_some(()))
        .ok_or_else(|| io::Error::other("some accounting Starts did not arrive"))?;
    tell(&["dump"])?;
    Ok(fs::read_to_string(dir.path().join("profile.1"))?)
}

impl CallCost {
    fn of(profile: &str, calls: u64) -> io::Result<Self> {
        let mut totals = profile
            .lines()
            .find_map(|line| line.strip_prefix("totals: "))
            .unwrap_or_default()
            .split(' ')
            .map_while(|number| number.parse::<u64>().ok());
        let (Some(instructions), Some(system_calls)) = (totals.next(), totals.next()) else {
            return Err(io::Error::other("callgrind's profile has no totals"));
        };
        Ok(Self {
            is_baseline: false,
            instructions: instructions / calls,
            allocations: calls_of(profile, is_allocation) / calls,
            copies: calls_of(profile, is_copy) / calls,
            system_calls: system_calls / calls,
        })
    }
}

/// The allocator has many entry points, which also call each other.
fn is_allocation(caller: &str, callee: &str) -> bool {
    let is_allocator = |name: &str| name.trim_start_matches('_').starts_with("mi_");
    is_allocator(callee) && callee.contains("alloc") && !is_allocator(caller)
}

/// glibc appends the name of the processor's variant.
fn is_copy(_caller: &str, callee: &str) -> bool {
    callee.starts_with("__memcpy_") || callee.starts_with("__memmove_")
}

/// Counts the calls whose caller and callee `is_counted` selects.
fn calls_of(profile: &str, is_counted: fn(&str, &str) -> bool) -> u64 {
    let (mut caller, mut callee, mut total) = ("", "", 0);
    for line in profile.lines() {
        match line.split_once('=') {
            Some(("fn", name)) => caller = name,
            Some(("cfn", name)) => callee = name,
            Some(("calls", rest)) if is_counted(caller, callee) => {
                total += rest.split(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0);
            }
            _ => {}
        }
    }
    total
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profile_gives_the_counts_per_call() {
        let profile = "fn=a\ncfn=mi_malloc_aligned\ncalls=6 10\n3 90\ncfn=b\ncalls=100 1\n4 5\n\
            fn=b\ncfn=mi_realloc_aligned\ncalls=2 0\n1 9\ncfn=__memcpy_avx_unaligned_erms\ncalls=20 0\n1 9\n\
            fn=mi_realloc_aligned\ncfn=_mi_malloc_generic\ncalls=2 0\n1 9\n\
            totals: 4000 12 7\n";
        let cost =
            CallCost { is_baseline: false, instructions: 2_000, allocations: 4, copies: 10, system_calls: 6 };
        assert_eq!(CallCost::of(profile, 2).unwrap(), cost);
        assert!(CallCost::of("fn=a\n", 2).is_err());
    }
}
