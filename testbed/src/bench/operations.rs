//! `bench --operations`: the CPU time and memory of each command, API route and console page, at two sizes.

use std::fmt::{self, Write};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{fs, io, thread};

use holdfast_lab::node_config::NodeUnderTest;
use serde::Serialize;

use super::BenchParams;
use super::console::{ConsoleNode, Flood, PAGES};
use super::forwarding::cpu;
use crate::restart::Error;

/// They run in the node's directory, and get its control socket unless they name its file.
const COMMANDS: [&str; 34] = [
    "status",
    "status --counters",
    "cluster status",
    "problems",
    "events",
    "verify --wait 0",
    "tunnels",
    "lacs",
    "lac any",
    "sites",
    "pseudowires",
    "pools",
    "blackhole",
    "sessions",
    "sessions --csv",
    "sessions --user user7@isp.example",
    "sessions --find ser777",
    "sessions --sort rate",
    "sessions --prefix 100.64.0.0/24",
    "session user7@isp.example",
    "why user7@isp.example",
    "why nobody",
    "export user7@isp.example",
    "forget --yes user8@isp.example",
    "disconnect --user nobody@isp.example",
    "disconnect --realm nowhere.example --dry-run",
    "intercept list",
    "intercept log",
    "support-bundle -o -",
    "check --config holdfast.toml",
    "reload --dry-run",
    "reload",
    "reload --apply-rates",
    "radius audit --radreply radreply.csv --config holdfast.toml",
];
const ROUTES: [&str; 17] = [
    "/account",
    "/problems",
    "/status",
    "/sessions",
    "/sessions?find=isp.example",
    "/sessions?user=user7@isp.example",
    "/sessions?sort=rate",
    "/sessions?realm=nowhere.example",
    "/tunnels",
    "/lacs",
    "/worst-lines?lac=any",
    "/why?who=user7@isp.example",
    "/holder?address=100.64.0.7&at_unix_s=1",
    "/graph/json?user=user7@isp.example",
    "/timeline",
    "/export?user=user7@isp.example",
    "/blackholes",
];
/// The cheapest round counts, because the node's periodic work falls into some.
const ROUNDS: usize = 3;
/// These threads probe the lines and keep the sessions alive. They are always busy, and serve no request.
const BUSY_THREADS: [&str; 3] = ["packets-", "quality", "actix-rt"];

#[derive(Debug, Serialize)]
pub(crate) struct OperationCosts {
    sizes: [u32; 2],
    operations: Vec<(String, [Cost; 2])>,
    /// At the larger size.
    pub flood: Flood,
}

/// The sum for the node and the command.
#[derive(Clone, Copy, Debug, Serialize)]
struct Cost {
    cpu_ms: f64,
    /// For the node, this is the growth above what it had before.
    peak_mib: f64,
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>6.0} ms{:>5.0} MiB", self.cpu_ms, self.peak_mib)
    }
}

impl fmt::Display for OperationCosts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [few, many] = self.sizes;
        writeln!(f, "{:48}{few:>12} lines{many:>12} lines", "CPU time and peak memory")?;
        for (name, [few, many]) in &self.operations {
            writeln!(f, "{name:48}{few}{many}")?;
        }
        write!(f, "{}", self.flood)
    }
}

/// Measures a node with a tenth of the lines, and one with all. The most expensive operation comes first.
pub(super) fn run(setting: &BenchParams, sessions: u32) -> Result<OperationCosts, Error> {
    let sizes = [sessions / 10, sessions];
    let few = measure_all(&ConsoleNode::start(setting, sizes[0])?, sizes[0])?;
    let mut bed = ConsoleNode::start(setting, sessions)?;
    let both = few.into_iter().zip(measure_all(&bed, sessions)?);
    let mut operations = Vec::from_iter(both.map(|((name, few), (_, many))| (name, [few, many])));
    operations.sort_by(|a, b| b.1[1].cpu_ms.total_cmp(&a.1[1].cpu_ms));
    Ok(OperationCosts { sizes, operations, flood: bed.flood()? })
}

fn measure_all(bed: &ConsoleNode, users: u32) -> io::Result<Vec<(String, Cost)>> {
    let mut replies = "username,attribute,op,value\n".to_owned();
    (0..users).for_each(|number| _ = writeln!(replies, "user{number}@isp.example,Session-Timeout,:=,86400"));
    fs::write(bed.node.directory().join("radreply.csv"), replies)?;
    let meter = Meter { pid: bed.node.daemon.pid().unwrap_or_default() };
    let commands = COMMANDS
        .iter()
        .map(|line| Ok((format!("holdfast {line}"), meter.cheapest(|| run_timed(&bed.node, line))?)));
    let paths = ROUTES.iter().map(|route| format!("/api/v1{route}")).chain(PAGES.map(str::to_owned));
    let requests = paths.chain(["/metrics".to_owned()]).map(|path| {
        let cost = meter.cheapest(|| bed.get(&path).map(|()| Cost { cpu_ms: 0.0, peak_mib: 0.0 }))?;
        Ok((path, cost))
    });
    let show = |(name, cost): &(String, Cost)| eprintln!("{users} lines: {name}: {cost}");
    commands.chain(requests).map(|result| result.inspect(show)).collect()
}

/// Runs a command under GNU time, and returns its own cost.
fn run_timed(node: &NodeUnderTest, line: &str) -> io::Result<Cost> {
    let (mut timed, dir) = (Command::new("time"), node.directory());
    timed.args(["--quiet", "--format=%U %S %M", "--output=time"]).arg(&node.program).args(line.split(' '));
    let output =
        timed.env("HOLDFAST_API__SOCKET", node.socket()).current_dir(dir).stdout(Stdio::null()).output()?;
    // With 1, a command reports a finding, such as a subscriber who is offline.
    if !matches!(output.status.code(), Some(0 | 1)) {
        return Err(io::Error::other(format!("{line}: {}", String::from_utf8_lossy(&output.stderr))));
    }
    let text = fs::read_to_string(dir.join("time"))?;
    match Vec::from_iter(text.split_whitespace().map_while(|it| it.parse::<f64>().ok()))[..] {
        [user, system, kib] => Ok(Cost { cpu_ms: 1e3 * (user + system), peak_mib: kib / 1024.0 }),
        _ => Err(io::Error::other(format!("time printed {text:?}"))),
    }
}

/// Measures what a node uses for a request.
struct Meter {
    pid: u32,
}

impl Meter {
    /// `work` returns the cost outside the node. The memory is the highest of all rounds, because the first round
    /// leaves free memory to the others.
    fn cheapest(&self, work: impl Fn() -> io::Result<Cost>) -> io::Result<Cost> {
        let mut cost = Cost { cpu_ms: f64::INFINITY, peak_mib: 0.0 };
        for _ in 0..ROUNDS {
            // Resets the peak to the current size.
            fs::write(format!("/proc/{}/clear_refs", self.pid), "5")?;
            let (cpu_s, mib) = (self.cpu_s()?, self.peak_mib()?);
            let outside = work()?;
            let inside_s = self.cpu_s()? - cpu_s;
            cost.cpu_ms = cost.cpu_ms.min(outside.cpu_ms + 1e3 * inside_s.max(0.0));
            cost.peak_mib = cost.peak_mib.max(outside.peak_mib + self.peak_mib()? - mib);
            thread::sleep(Duration::from_millis(100));
        }
        Ok(cost)
    }

    fn cpu_s(&self) -> io::Result<f64> {
        let busy_ns = |thread: fs::DirEntry| {
            let read = |file| fs::read_to_string(thread.path().join(file)).ok();
            read("comm").filter(|name| BUSY_THREADS.iter().any(|busy| name.starts_with(busy)))?;
            read("schedstat")?.split(' ').next()?.parse::<u64>().ok()
        };
        let busy_ns: u64 =
            fs::read_dir(format!("/proc/{}/task", self.pid))?.flatten().filter_map(busy_ns).sum();
        Ok(cpu::process_cpu_time(self.pid).map_err(io::Error::other)?.as_secs_f64() - busy_ns as f64 / 1e9)
    }

    fn peak_mib(&self) -> io::Result<f64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid))?;
        let kib =
            status.lines().find_map(|it| it.strip_prefix("VmHWM:")?.split_whitespace().next()?.parse().ok());
        kib.map(|kib: f64| kib / 1024.0).ok_or_else(|| io::Error::other("the node has ended"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_that_asks_a_node_is_measured() {
        let others = "run setup install init import call anycast ipsec account keeper dismiss trace shutdown";
        let measured = COMMANDS.map(|line| line.split(' ').next().unwrap());
        for command in holdfast::cli::command().get_subcommands().filter(|it| !it.is_hide_set()) {
            let name = command.get_name();
            assert!(measured.contains(&name) != others.split(' ').any(|it| it == name), "{name}");
        }
        for line in COMMANDS {
            let words = ["holdfast"].into_iter().chain(line.split(' '));
            holdfast::cli::command().try_get_matches_from(words).expect(line);
        }
    }
}
