//! Fault scenario: the daemon is frozen together with its supervising parent process, as in a paused
//! container. Only the separate watch process (`holdfast anycast watch`) can withdraw its routes.

use std::net::Ipv4Addr;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, io};

use holdfast_lab::daemon::Daemon;
use holdfast_lab::node_config::Settings;
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::ScenarioRunOptions;
use super::error::{Error, ScenarioOutcome, ensure, ensure_contains};
use super::fixture::{NodeFixture, REACTION_TIMEOUT};

const ANYCAST: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
const DEVICE: &str = "holdfast0";
/// The kernel routing table from which BIRD takes the routes to announce.
const TABLE: &str = "1701";
const ROUNDS: usize = 2;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Freezes and resumes both processes twice, then restarts the daemon, then stops the watch process.
pub(crate) fn with_its_parent(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    if !nix::unistd::geteuid().is_root() {
        return Ok(ScenarioOutcome::Skipped("creating a network namespace needs root"));
    }
    // Only this thread and its child processes use the namespace, which disappears with them.
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            unshare(CloneFlags::CLONE_NEWNET).map_err(io::Error::from)?;
            ip("link set lo up")?;
            run_in_namespace(setting)
        });
        thread.join().expect("a scenario does not panic")
    })
}

fn run_in_namespace(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let settings = Settings {
        tun: "always",
        listen: Some((ANYCAST, 1701).into()),
        pool: "100.64.0.0/16",
        sections: format!("[anycast]\naddresses = [\"{ANYCAST}\"]\n"),
        ..Settings::default()
    };
    let mut fixture = NodeFixture::new(setting, &settings)?;
    let dir = fixture.node().directory().to_owned();
    let config = dir.join("holdfast.toml").display().to_string();
    let arguments = ["anycast", "watch", "--config", &config].map(str::to_owned);
    let mut watch =
        Daemon::new(&setting.program, arguments.into(), (ANYCAST, 1701).into(), dir.join("watch"));
    watch.spawn()?;
    fixture.node().daemon.start()?;
    wait_until(&watch, "the node announces", announces)?;
    wait_until(&watch, "the watch process receives the server's heartbeats", || {
        has_logged(&watch, "receiving heartbeats", 1)
    })?;
    for round in 1..=ROUNDS {
        let processes = processes(&fixture.node().daemon)?;
        // The parent is stopped first, so that it cannot detect its child hanging.
        signal(&processes, Signal::SIGSTOP)?;
        wait_until(&watch, "the link of a frozen server is down", || Ok(!is_up()? && !announces()?))?;
        signal(&processes, Signal::SIGCONT)?;
        wait_until(&watch, "a resumed server announces again", || {
            Ok(is_up()? && announces()? && has_logged(&watch, "heartbeats resumed", round)?)
        })?;
    }
    let [_, server] = processes(&fixture.node().daemon)?;
    signal(&[server], Signal::SIGKILL)?;
    let exited = fixture.node().daemon.wait_gone(REACTION_TIMEOUT);
    ensure(exited, || "the parent process outlives its child".into())?;
    fixture.node().daemon.start()?;
    wait_until(&watch, "the watch process receives the next server's heartbeats", || {
        Ok(announces()? && has_logged(&watch, "receiving heartbeats", 2)?)
    })?;
    let status = watch.terminate()?;
    ensure(status.success(), || format!("the watch process exited with {status} on SIGTERM"))?;
    wait_until(&watch, "a node without a watch process announces", announces)?;
    ensure_contains(&watch.printed()?, &["waiting for heartbeats", "silent for", DEVICE])?;
    Ok(ScenarioOutcome::Held(format!(
        "the link went down and came back {ROUNDS} times; the next server's heartbeats arrived too"
    )))
}

/// Returns the PIDs of the parent process and the daemon.
fn processes(daemon: &Daemon) -> Result<[Pid; 2], Error> {
    let parent = daemon.pid().unwrap_or_default();
    let children = fs::read_to_string(format!("/proc/{parent}/task/{parent}/children"))?;
    let server = children.split_whitespace().find_map(|child| child.parse().ok());
    let server = server.ok_or_else(|| Error::Violation("the parent process has no child".into()))?;
    Ok([Pid::from_raw(parent.cast_signed()), Pid::from_raw(server)])
}

fn signal(processes: &[Pid], signal: Signal) -> Result<(), Error> {
    for process in processes {
        kill(*process, signal).map_err(io::Error::from)?;
    }
    Ok(())
}

/// Whether the anycast route is in the table that BIRD announces.
fn announces() -> Result<bool, Error> {
    // The table does not exist until it has had a route.
    let routes = ip(&format!("route show table {TABLE}")).unwrap_or_default();
    Ok(routes.lines().any(|route| route.starts_with(&ANYCAST.to_string())))
}

fn is_up() -> Result<bool, Error> {
    let link = ip(&format!("-brief link show {DEVICE}"))?;
    Ok(link.contains(",UP") || link.contains("<UP"))
}

/// Whether the watch process has logged `words` at least `times` times.
fn has_logged(watch: &Daemon, words: &str, times: usize) -> Result<bool, Error> {
    Ok(watch.printed()?.matches(words).count() >= times)
}

fn wait_until(watch: &Daemon, what: &str, done: impl Fn() -> Result<bool, Error>) -> Result<(), Error> {
    let deadline = Instant::now() + REACTION_TIMEOUT;
    while !done()? {
        ensure(Instant::now() < deadline, || {
            format!(
                "timed out after {} s: {what}; output of the watch process:\n{}",
                REACTION_TIMEOUT.as_secs(),
                watch.tail()
            )
        })?;
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Runs `ip` in this thread's network namespace. `arguments` are separated by spaces.
fn ip(arguments: &str) -> Result<String, Error> {
    let output = Command::new("ip").args(arguments.split_whitespace()).output()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    ensure(output.status.success(), || {
        format!("ip {arguments}: {}", String::from_utf8_lossy(&output.stderr))
    })?;
    Ok(text)
}
