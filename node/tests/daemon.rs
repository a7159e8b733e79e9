//! Tests of a standalone daemon through its subcommands: start, reload, a second start, and shutdown.
//!
//! The daemon runs without a TUN interface, so the tests need no privileges.

use std::fs;
use std::net::UdpSocket;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use holdfast_host::port::unused_port;
use holdfast_host::process::{Process, WAIT_TIMEOUT};
use holdfast_host::wait::until;
use holdfast_lab::node_config;
use nix::sys::signal::Signal;
use serde_json::Value;

/// How long the daemon is suspended, well above the stall threshold of 200 ms.
const STALL: Duration = Duration::from_secs(1);

/// A directory with a configuration file, and an unused port.
struct TestNode {
    dir: tempfile::TempDir,
    port: u16,
}

impl TestNode {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let node = Self { dir, port: unused_port().expect("a free port") };
        node.configure("h", "");
        node
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes `NAME.toml` for the data in `NAME`, with `more` at its end.
    fn configure(&self, name: &str, more: &str) {
        let (dir, port) = (self.dir.path().display(), self.port);
        let text = format!(
            "[node]\ndata_dir = \"{dir}/{name}\"\nlisten = [\"127.0.0.1:{port}\"]\nshards = 1\n\
             [tun]\nenabled = \"never\"\n[api]\nsocket = \"{dir}/{name}.sock\"\n\
             [[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n[[lac]]\nname = \"any\"\nhost_name = \"*\"\n{more}"
        );
        let file = self.path(&format!("{name}.toml"));
        node_config::write(&file, &text).expect("written");
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
        command.current_dir(self.dir.path()).env_clear().env("HOME", self.dir.path()).args(args);
        command
    }

    fn holdfast(&self, args: &[&str]) -> Output {
        holdfast_host::wait::show_log(&self.path("log"));
        holdfast_host::command::output(&mut self.command(args)).expect("the program runs")
    }

    fn start(&self) -> Process {
        let mut command = self.command(&["run", "--config", "h.toml"]);
        let log = fs::File::create(self.path("log")).expect("a log");
        let daemon = Process::start(command.stdout(Stdio::null()).stderr(log));
        until("it answers", || self.holdfast(&["status", "--config", "h.toml"]).status.success());
        daemon
    }

    /// Starts a daemon with 64 shards, and with these soft and hard limits of open files.
    fn start_large(&self, limits: &str) -> Process {
        let log = fs::File::create(self.path("log")).expect("a log");
        Process::start(
            Command::new("prlimit")
                .arg(format!("--nofile={limits}"))
                .args([env!("CARGO_BIN_EXE_holdfast"), "run", "--config"])
                .arg(self.path("h.toml"))
                .env("HOLDFAST_NODE__SHARDS", "64")
                .stderr(log),
        )
    }

    fn status(&self) -> Value {
        let output = self.holdfast(&["status", "--counters", "--json", "--config", "h.toml"]);
        serde_json::from_slice(&output.stdout).expect("JSON")
    }

    fn counter(&self, name: &str) -> u64 {
        self.counter_where(name, |_| true)
    }

    /// Packets that the one shard has dropped for this reason.
    fn drops(&self, reason: &str) -> u64 {
        self.counter_where("shard_drops_total", |row| row["labels"]["reason"] == reason)
    }

    fn counter_where(&self, name: &str, wanted: impl Fn(&Value) -> bool) -> u64 {
        let status = self.status();
        let mut rows = status["counters"].as_array().expect("counters").iter();
        let row = rows.find(|row| row["name"] == name && wanted(row)).expect("the counter");
        row["value"].as_u64().expect("a number")
    }
}

fn text(octets: &[u8]) -> String {
    String::from_utf8_lossy(octets).into_owned()
}

#[test]
fn daemon_reports_its_status_and_shuts_down_on_command() {
    let node = TestNode::new();
    let daemon = node.start();
    let status = node.status();
    assert_eq!(status["listen"][0], format!("127.0.0.1:{}", node.port));
    assert_eq!(status["table"]["role"], "leader");
    assert!(status["table"]["log_octets"].as_u64() > Some(0), "{status}");
    assert_eq!(status["pools"][0]["size"], 253);
    let limits = status["limits"].as_array().expect("limits");
    assert!(limits.iter().any(|limit| limit["name"] == "max_sessions" && limit["value"] == 200_000));
    assert_eq!(node.counter("tunnels_opened_total"), 0);
    let stopped = node.holdfast(&["shutdown", "--config", "h.toml"]);
    assert_eq!((stopped.status.code(), text(&stopped.stderr).as_str()), (Some(0), ""));
    assert_eq!(daemon.end(), Some(0));
    assert!(!node.path("h.sock").exists(), "the socket is removed on exit");
}

#[test]
fn large_node_raises_its_descriptor_limit_and_needs_little_memory() {
    let node = TestNode::new();
    let daemon = node.start_large("128:1024");
    until("it is ready", || fs::read_to_string(node.path("log")).is_ok_and(|log| log.contains("shards=64")));
    let process = PathBuf::from(format!("/proc/{}", daemon.pid()));
    let tasks = fs::read_dir(process.join("task")).expect("it runs").flatten();
    let names: String = tasks.flat_map(|task| fs::read_to_string(task.path().join("comm"))).collect();
    assert_eq!(names.matches("packets-").count(), 64, "{names}");
    assert!((2..=4).contains(&names.matches("actix-rt").count()), "{names}");
    let status = fs::read_to_string(process.join("status")).expect("it runs");
    let mut words = status.split_whitespace().skip_while(|word| *word != "RssAnon:");
    let kibibytes: u64 = words.nth(1).and_then(|size| size.parse().ok()).expect("a size");
    assert!(kibibytes < 200 << 10, "{status}");
}

#[test]
fn large_node_exits_if_the_hard_descriptor_limit_is_too_low() {
    let node = TestNode::new();
    assert_eq!(node.start_large("256:256").end(), Some(1));
    let log = fs::read_to_string(node.path("log")).expect("a log");
    assert!(log.contains("the limit of open files is 256; raise"), "{log}");
}

#[test]
fn reload_reports_changes_and_survives_an_invalid_file() {
    let node = TestNode::new();
    let daemon = node.start();
    node.configure(
        "h",
        "[[user]]\nname = \"ada\"\npassword = \"hunter2\"\n[log]\nlevel = \"debug\"\nformat = \"json\"\n",
    );
    let reload = node.holdfast(&["reload", "--config", "h.toml"]);
    let output = text(&reload.stdout);
    for expected in ["log.level: info -> debug", "user ada: added", "needs a restart:", "log.format: text"] {
        assert!(output.contains(expected), "{output}");
    }
    assert!(!output.contains("hunter2"), "{output}");

    node.configure("h", "[[user]]\nname = \"ada\"\n");
    let reload = node.holdfast(&["reload", "--socket", "h.sock"]);
    assert_eq!(reload.status.code(), Some(1));
    assert!(text(&reload.stderr).contains("user[0].password: is missing"), "{}", text(&reload.stderr));

    node.configure("h", "[[user]]\nname = \"ada\"\npassword = \"changed\"\n");
    let before = node.counter("reloads_total");
    daemon.signal(Signal::SIGHUP).unwrap();
    until("SIGHUP reloads", || node.counter("reloads_total") > before);
    assert_eq!(daemon.stop(Signal::SIGTERM), Some(0));
}

#[test]
fn log_target_names_stay_compatible_with_earlier_releases() {
    let node = TestNode::new();
    node.configure("h", "[log]\nlevel = \"off,holdfast::api=info\"\nformat = \"json\"\n");
    let daemon = node.start();
    node.holdfast(&["why", "ada", "--config", "h.toml"]);
    let read = || fs::read_to_string(node.path("log")).expect("the log");
    until("the request is logged", || read().contains("an operator asked"));
    assert_eq!(daemon.stop(Signal::SIGTERM), Some(0));
    let log = read();
    let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let mut targets: Vec<Value> = lines.map(|line| line["target"].clone()).collect();
    targets.dedup();
    assert_eq!(targets, ["holdfast::api::audit"], "{log}");
}

#[test]
fn a_pool_is_drained_grown_and_shrunk_by_reload_and_overlaps_are_refused() {
    let node = TestNode::new();
    let _daemon = node.start();
    let reload = |from: &str, to: &str| {
        let file = node.path("h.toml");
        let text = fs::read_to_string(&file).expect("written");
        assert!(text.contains(from), "{text}");
        fs::write(&file, text.replace(from, to)).expect("written");
        node.holdfast(&["reload", "--socket", "h.sock"])
    };
    let size = || node.status()["pools"][0]["size"].as_u64();
    let grown = "prefixes = [\"100.64.0.0/24\", \"100.65.0.0/24\"]\ndrain = true";
    let output = reload("prefixes = [\"100.64.0.0/24\"]", grown);
    assert!(text(&output.stdout).contains("pool p: prefixes, drain changed"), "{output:?}");
    assert_eq!(size(), Some(253 + 254));
    assert_eq!(node.status()["pools"][0]["draining"], true);
    let shown = text(&node.holdfast(&["status", "--config", "h.toml"]).stdout);
    assert!(shown.contains("draining"), "{shown}");

    let overlapping = "[[lac]]\nname = \"l\"\nhost_name = \"l\"\n[[pool]]\nname = \"q\"\nprefixes = [\"100.65.0.128/25\"]\n[[lac]]";
    let output = reload("[[lac]]", overlapping);
    assert_eq!(output.status.code(), Some(1));
    let output = text(&output.stderr);
    assert!(output.contains("100.65.0.128/25 overlaps 100.65.0.0/24 of the pool \"p\""), "{output}");
    let file = node.path("h.toml");
    let good = fs::read_to_string(&file).expect("written").replace(overlapping, "[[lac]]");
    fs::write(&file, good).expect("written");
    assert_eq!(size(), Some(253 + 254), "nothing has changed");
    reload(grown, "prefixes = [\"100.64.0.0/24\"]");
    assert_eq!(size(), Some(253));
}

#[test]
fn second_daemon_reports_that_the_data_dir_or_port_is_in_use() {
    let node = TestNode::new();
    let daemon = node.start();
    let same_data = node.holdfast(&["run", "--config", "h.toml"]);
    assert_eq!(same_data.status.code(), Some(1));
    let dir = node.path("h").display().to_string();
    let output = text(&same_data.stderr);
    assert!(output.contains(&dir) || output.contains(&format!(":{}", node.port)), "{output}");

    node.configure("other", "");
    let same_port = node.holdfast(&["run", "--config", "other.toml"]);
    assert_eq!(same_port.status.code(), Some(1));
    assert!(
        text(&same_port.stderr).contains(&format!("127.0.0.1:{}", node.port)),
        "{}",
        text(&same_port.stderr)
    );

    assert!(
        node.holdfast(&["status", "--config", "h.toml"]).status.success(),
        "the first daemon keeps running"
    );
    drop(daemon);
}

#[test]
fn restart_after_sigkill_reuses_the_data_and_replaces_the_stale_socket() {
    let node = TestNode::new();
    let daemon = node.start();
    assert_eq!(daemon.stop(Signal::SIGKILL), None);
    assert!(node.path("h.sock").exists());
    let daemon = node.start();
    assert_eq!(daemon.stop(Signal::SIGTERM), Some(0));
}

#[test]
fn packets_queued_during_a_stall_are_dropped_and_counted() {
    const DATAGRAMS: u64 = 100;
    let node = TestNode::new();
    let daemon = node.start();
    let lac = UdpSocket::bind("127.0.0.1:0").expect("a loopback socket");
    // Data for a tunnel that does not exist. If it is processed, it is counted as `unknown_tunnel`.
    let send = || {
        let sent = lac.send_to(&[0, 2, 0x12, 0x34, 0, 1, 0xff, 3], ("127.0.0.1", node.port));
        assert!(sent.is_ok(), "{sent:?}");
    };
    let before = node.drops("backlog");
    daemon.freeze(WAIT_TIMEOUT).expect("the daemon is paused");
    (0..DATAGRAMS).for_each(|_| send());
    std::thread::sleep(STALL);
    daemon.signal(Signal::SIGCONT).unwrap();
    until("the backlog is gone", || node.drops("backlog") == before + DATAGRAMS);
    assert_eq!(node.drops("unknown_tunnel"), 0, "the backlog was not processed");
    assert!(node.counter("shard_stalls_total") > 0);
    until("new packets are processed", || {
        send();
        node.drops("unknown_tunnel") > 0
    });
}
