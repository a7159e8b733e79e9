//! Tests of the output and exit codes of `holdfast call` against a real daemon.
//!
//! The daemon runs without a TUN interface, so the tests need no privileges.

use std::io::{BufRead, BufReader, Read};
use std::process::{Command, Output, Stdio};

use holdfast_host::port::unused_port;
use holdfast_host::process::Process;
use holdfast_host::wait;
use holdfast_lab::node_config;
use nix::sys::signal::Signal;
use serde_json::Value;

const PASSWORD: &str = "demo";

/// A daemon with its own directory and port.
struct Lns {
    dir: tempfile::TempDir,
    port: u16,
    _daemon: Process,
}

fn command(dir: &tempfile::TempDir, args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    command
        .current_dir(dir.path())
        .env_clear()
        .env("HOME", dir.path())
        .env("HOLDFAST_TUN__ENABLED", "never")
        .stdin(Stdio::null())
        .args(args);
    command
}

impl Lns {
    /// Starts the daemon with `args`, which must put the control socket at `socket`.
    fn start(dir: tempfile::TempDir, port: u16, args: &[&str]) -> Self {
        let daemon = Process::start(command(&dir, args).stdout(Stdio::null()).stderr(Stdio::null()));
        let lns = Self { _daemon: daemon, dir, port };
        lns.wait_until("it answers", |lns| lns.query_json("status").is_some());
        lns
    }

    fn dev() -> Self {
        let port = unused_port().expect("a free port");
        let args = ["run", "--dev", "--data", "data", "--socket", "socket", "--port"];
        let dir = tempfile::tempdir().expect("a temporary directory");
        Self::start(dir, port, &[&args[..], &[&port.to_string()]].concat())
    }

    /// Starts a daemon that requires a tunnel secret.
    fn with_secret() -> Self {
        let (dir, port) =
            (tempfile::tempdir().expect("a temporary directory"), unused_port().expect("a free port"));
        let path = dir.path().display();
        let text = format!(
            "[node]\ndata_dir = \"{path}/data\"\nlisten = [\"127.0.0.1:{port}\"]\n[api]\nsocket = \"{path}/socket\"\n\
             [[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n[[lac]]\nname = \"any\"\nhost_name = \"*\"\n\
             secret = \"tunnel-secret\"\n[[user]]\nname = \"demo\"\npassword = \"{PASSWORD}\"\n"
        );
        let file = dir.path().join("h.toml");
        node_config::write(&file, &text).expect("written");
        Self::start(dir, port, &["run", "--config", "h.toml"])
    }

    /// Runs an operator command, and returns its JSON output if it succeeds.
    fn query_json(&self, subcommand: &str) -> Option<Value> {
        let output = command(&self.dir, &[subcommand, "--json", "--socket", "socket"]).output();
        let output = output.expect("the program runs");
        output.status.success().then(|| serde_json::from_slice(&output.stdout).expect("JSON"))
    }

    fn has_no_sessions(&self) -> bool {
        self.query_json("sessions") == Some(Value::Array(Vec::new()))
    }

    fn wait_until(&self, what: &str, done: impl Fn(&Self) -> bool) {
        wait::until(what, || done(self));
    }

    fn call(&self, password: &str, secret: &str, more: &[&str]) -> Command {
        let lns = format!("127.0.0.1:{}", self.port);
        // The timeout is long because the machine may be busy.
        let args = ["call", &lns, "--user", "demo", "--timeout", "2m"];
        let mut command = command(&self.dir, &[&args[..], more].concat());
        command.env("HOLDFAST_CALL_PASSWORD", password).env("HOLDFAST_CALL_SECRET", secret);
        command
    }
}

/// Returns the exit code, standard output and standard error.
fn outcome(output: Output) -> (Option<i32>, String, String) {
    let text = |octets| String::from_utf8(octets).expect("text");
    (output.status.code(), text(output.stdout), text(output.stderr))
}

fn run(mut command: Command) -> (Option<i32>, String, String) {
    outcome(command.output().expect("the program runs"))
}

/// Asserts that the call fails with a one-line error that contains all of `expected`.
fn assert_fails(command: Command, expected: &[&str]) {
    let (code, _, output) = run(command);
    assert_eq!(code, Some(1), "{output}");
    for part in expected {
        assert!(output.contains(part), "{output}");
    }
    assert_eq!(output.lines().count(), 1, "one sentence: {output}");
}

#[test]
fn successful_call_reports_each_step_and_closes_its_tunnel() {
    let lns = Lns::dev();
    let (code, output, stderr) = run(lns.call(PASSWORD, "", &[]));
    assert_eq!((code, stderr.as_str()), (Some(0), ""), "{output}");
    for part in [
        "tunnel          established with \"",
        "session         ",
        "authentication  accepted with CHAP-MD5",
        "address         100.64.0.",
        "gateway 100.64.0.1",
        "100.64.0.1 answered 3 of 3",
        "The call works.",
    ] {
        assert!(output.contains(part), "{output}");
    }
    lns.wait_until("the session and the tunnel are over", |lns| {
        // A closed tunnel stays listed for a while, in case its LAC retransmits.
        let tunnels = lns.query_json("tunnels").expect("tunnels");
        let mut tunnels = tunnels.as_array().expect("a list").iter();
        lns.has_no_sessions() && tunnels.all(|tunnel| tunnel["state"] == "closed")
    });

    let (code, output, _) = run(lns.call(PASSWORD, "", &["--json", "--ping", "100.64.0.1"]));
    let value: Value = serde_json::from_str(&output).expect("one object");
    assert_eq!((code, &value["ok"]), (Some(0), &Value::Bool(true)), "{output}");
    let mut steps = value["steps"].as_array().expect("steps").iter();
    assert!(steps.any(|step| step["step"] == "ping" && step["answered"] == 3), "{output}");
}

#[test]
fn wrong_password_is_diagnosed_and_never_printed() {
    let lns = Lns::dev();
    let expected = ["authentication failed: the LNS rejected the login", "check the user name and password"];
    assert_fails(lns.call("hunter2", "", &[]), &expected);
    let (code, output, stderr) = run(lns.call("hunter2", "", &["--json"]));
    let value: Value = serde_json::from_str(&output).expect("one object");
    assert_eq!((code, &value["failure"]["step"]), (Some(1), &"authentication".into()));
    assert!(!output.contains("hunter2") && !stderr.contains("hunter2"));
}

#[test]
fn wrong_or_missing_tunnel_secret_fails_the_call() {
    let lns = Lns::with_secret();
    let (code, output, stderr) = run(lns.call(PASSWORD, "tunnel-secret", &[]));
    assert_eq!(code, Some(0), "{output}{stderr}");
    let wrong = [
        "tunnel failed: the LNS did not prove that it knows the tunnel secret",
        "check that the tunnel secret matches",
    ];
    assert_fails(lns.call(PASSWORD, "another", &[]), &wrong);
    let none = ["tunnel failed: the LNS requires a tunnel secret, but none was given"];
    assert_fails(lns.call(PASSWORD, "", &[]), &none);
}

#[test]
fn sigterm_hangs_up_the_call() {
    let lns = Lns::dev();
    let mut command = lns.call(PASSWORD, "", &["--ping", "198.51.100.1"]);
    let mut call = Process::start(command.stdout(Stdio::piped()).stderr(Stdio::piped()));
    let lines = BufReader::new(call.child.stdout.take().expect("piped")).lines();
    let mut lines = lines.map(|line| line.expect("text"));
    assert!(lines.any(|line| line.starts_with("address")), "the call connects");
    let mut stderr = call.child.stderr.take().expect("piped");
    assert_eq!(call.stop(Signal::SIGTERM), Some(1));
    let mut output = String::new();
    stderr.read_to_string(&mut output).expect("text");
    assert!(output.contains("ping failed: interrupted"), "{output}");
    lns.wait_until("the session is gone", Lns::has_no_sessions);
}

#[test]
fn call_to_a_closed_port_reports_that_nothing_is_listening() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let lns = format!("127.0.0.1:{}", unused_port().expect("a free port"));
    let mut call = command(&dir, &["call", &lns, "--user", "demo"]);
    call.env("HOLDFAST_CALL_PASSWORD", PASSWORD);
    let expected = format!("tunnel failed: nothing is listening on UDP {lns}");
    assert_fails(call, &[&expected, "check that the LNS is running"]);
}

#[test]
fn usage_errors_exit_with_code_2() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let many = ["--ping", "198.51.100.1"].repeat(17);
    for (more, expected) in [
        (&[][..], "no password given"),
        (&["--password-file", "none"], "none: No such file"),
        (&["--timeout", "30"], "must be a duration"),
        (&["--password", "x"], "unexpected argument"),
        (&many[..], "at most 16 times"),
    ] {
        let args = ["call", "127.0.0.1", "--user", "demo"];
        let (code, _, output) = run(command(&dir, &[&args[..], more].concat()));
        assert_eq!(code, Some(2), "{output}");
        assert!(output.contains(expected), "{output}");
    }
}
