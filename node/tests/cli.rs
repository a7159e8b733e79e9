//! Tests of the `holdfast` command line: its output, error messages and exit codes.

use std::ffi::OsStr;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;

/// The warning of `check` for a file without `[ppp] dns`, which `init` cannot fill in.
const NO_DNS: &str = "holdfast: [ppp] dns is not set: subscribers get no DNS server for IPv4; set it to your resolvers, such as \
                      dns = [\"192.0.2.53\"]";

struct CommandOutput {
    code: Option<i32>,
    out: String,
    err: String,
}

/// Runs the binary in `dir` with a clean environment.
fn holdfast<S: AsRef<OsStr>>(dir: &Path, args: impl IntoIterator<Item = S>) -> CommandOutput {
    let output = command(dir).args(args).output().expect("the program runs");
    let text = |octets: Vec<u8>| String::from_utf8(octets).expect("text");
    CommandOutput { code: output.status.code(), out: text(output.stdout), err: text(output.stderr) }
}

fn warnings(check: &CommandOutput) -> Vec<&str> {
    check.err.lines().collect()
}

fn command(dir: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    command.current_dir(dir).env_clear().env("HOME", dir);
    command
}

fn temp_dir() -> tempfile::TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

/// Starts a mock control socket that answers one request with `lines`. The thread returns the request.
fn mock_daemon(path: &Path, lines: Vec<String>) -> thread::JoinHandle<String> {
    let listener = UnixListener::bind(path).expect("bound");
    thread::spawn(move || {
        let (mut stream, _) = listener.accept().expect("a connection");
        let mut request = String::new();
        BufReader::new(&stream).read_line(&mut request).expect("a request");
        for line in lines {
            // The client may close the connection early.
            if writeln!(stream, "{line}").is_err() {
                break;
            }
        }
        request
    })
}

fn session(index: usize) -> String {
    format!(
        "{{\"session\":{{\"tunnel_id\":256,\"session_id\":{index},\"user\":\"user{index}\",\"address\":\"100.64.0.9\",\
         \"state\":\"open\",\"connected_seconds\":7500,\"rx_octets\":1536}}}}"
    )
}

#[test]
fn no_arguments_prints_how_to_get_started() {
    let dir = temp_dir();
    let outcome = holdfast::<&str>(dir.path(), []);
    assert_eq!(outcome.code, Some(0));
    assert!(
        outcome.out.contains("holdfast run --dev") && outcome.out.contains("holdfast init"),
        "{}",
        outcome.out
    );
    let help = holdfast(dir.path(), ["--help"]);
    assert_eq!(help.code, Some(0));
    assert!(help.out.contains("holdfast run --dev"));
}

#[test]
fn init_writes_a_valid_file_and_never_overwrites() {
    let dir = temp_dir();
    let file = dir.path().join("h.toml");
    assert_eq!(holdfast(dir.path(), ["init", "h.toml"]).code, Some(0));
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    let text = fs::read_to_string(&file).unwrap();
    assert!(!text.contains('@'), "placeholders are filled in");
    let check = holdfast(dir.path(), ["check", "--config", "h.toml"]);
    assert_eq!((check.code, warnings(&check)), (Some(0), vec![NO_DNS]));
    assert!(check.out.contains("no errors"));

    let again = holdfast(dir.path(), ["init", "h.toml"]);
    assert_eq!(again.code, Some(1));
    assert!(again.err.contains("h.toml already exists"), "{}", again.err);
    assert_eq!(fs::read_to_string(&file).unwrap(), text);

    holdfast(dir.path(), ["init", "other.toml"]);
    assert_ne!(fs::read_to_string(dir.path().join("other.toml")).unwrap(), text, "secrets differ");
}

// This test is long because each step uses the files of the previous step.
#[test]
fn cluster_init_writes_valid_files_and_never_overwrites() {
    let directory = temp_dir();
    let dir = directory.path().join("c");
    let install = directory.path().join("c").display().to_string();
    let args = |more: &[&'static str]| {
        let members = ["--member", "1=10.0.0.1:1710", "--member", "2=10.0.0.2:1710"];
        let mut args: Vec<String> = ["cluster", "init", "c", "--install", &install].map(str::to_owned).into();
        args.extend(members.iter().chain(more).map(|arg| (*arg).to_owned()));
        args
    };
    for (more, message) in [
        (&["--witness", "3"][..], "needs a matching --member 3="),
        (&["--member", "1=10.0.0.3:1710"], "--member 1 is given twice"),
        (&["--member", "3=10.0.0.1:1710"], "two members have the same address"),
        (&["--id", "a/b"], "--id must consist of"),
        (&["--member", "3"], "must be ID=ADDRESS:PORT"),
    ] {
        let outcome = holdfast(directory.path(), args(more));
        assert_eq!(outcome.code, Some(2), "{}", outcome.err);
        assert!(outcome.err.contains(message), "{}", outcome.err);
        assert!(!dir.exists());
    }
    let third = ["--member", "3=[2001:db8::3]:1710", "--witness", "3"];
    let outcome = holdfast(directory.path(), args(&third));
    assert_eq!(outcome.code, Some(0), "{}", outcome.err);
    assert!(
        outcome.out.contains("node 3 ([2001:db8::3]:1710): ca.pem node-3.pem node-3.key"),
        "{}",
        outcome.out
    );
    for key in ["ca.key", "node-1.key", "node-3.key"] {
        let mode = fs::metadata(dir.join(key)).expect("written").permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{key}");
    }
    let again = holdfast(directory.path(), args(&third));
    assert_eq!(again.code, Some(1));
    assert!(again.err.contains("ca.pem already exists, so nothing was written"), "{}", again.err);
    let config = |node: u8, sections: u8| {
        let base = "[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n[[lac]]\nname = \"any\"\nhost_name = \"*\"\n\
                    secret = \"s\"\n[[user]]\nname = \"u\"\npassword = \"p\"\n";
        let sections = fs::read_to_string(dir.join(format!("node-{sections}.toml"))).expect("written");
        let file = directory.path().join("h.toml");
        fs::write(&file, format!("{base}[node]\nid = {node}\n{sections}")).expect("written");
        fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).expect("set");
        holdfast(directory.path(), ["check", "--config", "h.toml"])
    };
    for node in 1..=3 {
        let outcome = config(node, node);
        // Node 3 is a witness: it only votes and serves no subscribers, so it needs no DNS servers.
        let expected = if node == 3 { vec![] } else { vec![NO_DNS] };
        assert_eq!((outcome.code, warnings(&outcome)), (Some(0), expected));
        assert!(outcome.out.contains("3 members"), "{}", outcome.out);
    }
    let outcome = config(2, 1);
    assert_eq!(outcome.code, Some(2));
    assert!(
        outcome.err.contains("cluster.certificate: ")
            && outcome.err.contains("is for node 1, not for node 2"),
        "{}",
        outcome.err
    );
    fs::remove_file(dir.join("node-1.key")).expect("removed");
    let outcome = config(1, 1);
    assert!(outcome.err.contains("h.toml:19: cluster.key: cannot read"), "{}", outcome.err);
}

#[test]
fn check_reports_every_configuration_error() {
    let dir = temp_dir();
    fs::write(dir.path().join("h.toml"), "[ppp]\nmru = \"x\"\nmtv = 1\n").unwrap();
    let outcome = holdfast(dir.path(), ["check", "--config", "h.toml"]);
    assert_eq!((outcome.code, outcome.out.as_str()), (Some(2), ""));
    for expected in [
        "h.toml: pool: at least one [[pool]] is required",
        "h.toml:2: ppp.mru: must be",
        "h.toml:3: ppp.mtv: unknown key",
    ] {
        assert!(outcome.err.contains(expected), "{}", outcome.err);
    }
    let json = holdfast(dir.path(), ["check", "--json", "--config", "h.toml"]);
    let value: serde_json::Value = serde_json::from_str(&json.out).expect("JSON");
    let errors = value["mistakes"].as_array().expect("a list");
    assert!(errors.iter().any(|mistake| mistake["line"] == 2 && mistake["key"] == "ppp.mru"));

    let run = holdfast(dir.path(), ["run", "--config", "h.toml"]);
    assert_eq!(run.code, Some(2));
    assert!(run.err.contains("h.toml:2: ppp.mru"), "{}", run.err);

    let missing = holdfast(dir.path(), ["run", "--config", "none.toml"]);
    assert_eq!(missing.code, Some(2));
    assert!(missing.err.contains("holdfast init none.toml"), "{}", missing.err);
}

#[test]
fn error_in_an_environment_variable_names_the_variable() {
    let dir = temp_dir();
    holdfast(dir.path(), ["init", "h.toml"]);
    let args = ["check", "--config", "h.toml"];
    let output =
        command(dir.path()).args(args).env("HOLDFAST_PPP__MRU", "9").output().expect("the program runs");
    assert_eq!(output.status.code(), Some(2));
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("HOLDFAST_PPP__MRU: ppp.mru: 9 is out of range")
    );
}

#[test]
fn check_warns_about_a_world_readable_file() {
    let dir = temp_dir();
    holdfast(dir.path(), ["init", "h.toml"]);
    fs::set_permissions(dir.path().join("h.toml"), fs::Permissions::from_mode(0o644)).unwrap();
    let outcome = holdfast(dir.path(), ["check", "--config", "h.toml"]);
    assert_eq!(outcome.code, Some(0));
    assert!(outcome.err.contains("chmod 0600"), "{}", outcome.err);
}

#[test]
fn usage_errors_exit_with_code_2() {
    let dir = temp_dir();
    let cases: [(&[&str], &str); 7] = [
        (&["run", "--data", "/tmp"], "--dev"),
        (&["run", "--dev", "--config", "h.toml"], "cannot be used with"),
        (&["run", "--config", "h.toml", "--data", "/tmp"], "cannot be used with"),
        (&["run", "--dev", "--listen", "nowhere"], "must be an IP address"),
        (&["run", "--dev", "--port", "0"], "0 is not in"),
        (&["disconnect", "0/7"], "neither TUNNEL nor TUNNEL/SESSION"),
        (&["frobnicate"], "unrecognized subcommand"),
    ];
    for (args, expected) in cases {
        let outcome = holdfast(dir.path(), args);
        assert_eq!(outcome.code, Some(2), "{args:?}");
        assert!(outcome.err.contains(expected), "{args:?}: {}", outcome.err);
    }
}

#[test]
fn import_converts_an_l2tpns_configuration() {
    let dir = temp_dir();
    let old = Path::new(env!("CARGO_MANIFEST_DIR")).join("import/src/samples/l2tpns/startup-config");
    let import = |output: &str| {
        let words = [OsStr::new("import"), OsStr::new("l2tpns"), old.as_os_str()];
        holdfast(dir.path(), words.into_iter().chain([OsStr::new("--output"), OsStr::new(output)]))
    };
    let outcome = import("new/holdfast.toml");
    assert_eq!(outcome.code, Some(0), "{}", outcome.err);
    assert!(outcome.err.contains("startup-config:32: set sheduler_fifo"), "{}", outcome.err);
    let new = dir.path().join("new/holdfast.toml");
    let mode = fs::metadata(&new).expect("written").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let check = holdfast(dir.path(), ["check", "--config", "new/holdfast.toml"]);
    assert_eq!(check.code, Some(0), "{}", check.err);

    let again = import("new/holdfast.toml");
    assert_eq!(again.code, Some(1));
    assert!(again.err.contains("already exists and was not changed"), "{}", again.err);
    let other = holdfast(dir.path(), ["import", "accel-ppp", "new/holdfast.toml"]);
    assert_eq!(other.code, Some(2), "{}", other.err);
    assert!(other.out.is_empty());
}

#[test]
fn commands_fail_with_a_hint_if_no_daemon_runs() {
    let dir = temp_dir();
    for args in [&["status", "--dev"][..], &["sessions", "--dev"], &["shutdown", "--socket", "none.sock"]] {
        let outcome = holdfast(dir.path(), args);
        assert_eq!(outcome.code, Some(1), "{args:?}");
        assert!(outcome.err.contains(".sock") && outcome.err.contains("holdfast run"), "{}", outcome.err);
    }
}

#[test]
fn control_socket_is_found_from_flags_or_the_environment() {
    let dir = temp_dir();
    let data = dir.path().join(".local/share/holdfast-dev");
    fs::create_dir_all(&data).unwrap();
    let reply =
        || vec!["{\"disconnected\":{\"sessions\":2}}".to_owned(), "{\"end\":{\"count\":1}}".to_owned()];
    let query = |args: &[&str], variable: Option<&str>| {
        let mut command = command(dir.path());
        command.args(["disconnect", "256"]).args(args);
        if let Some(socket) = variable {
            command.env("HOLDFAST_API__SOCKET", socket);
        }
        let output = command.output().expect("the program runs");
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    let cases: [(&str, &[&str], Option<&str>); 4] = [
        ("a.sock", &["--socket", "a.sock"], Some("b.sock")),
        ("b.sock", &[], Some("b.sock")),
        (".local/share/holdfast-dev/holdfast.sock", &["--dev"], Some("b.sock")),
        ("holdfast.sock", &["--data", "."], None),
    ];
    for (socket, args, variable) in cases {
        let path = dir.path().join(socket);
        let _ = fs::remove_file(&path);
        let server = mock_daemon(&path, reply());
        let expected = (Some(0), "closing tunnel 256 and disconnecting 2 sessions\n".to_owned());
        assert_eq!(query(args, variable), expected, "{socket}");
        server.join().unwrap();
    }
}

#[test]
fn sessions_command_prints_a_table_or_json() {
    let dir = temp_dir();
    let lines = || vec![session(1), session(2), "{\"end\":{\"count\":2}}".to_owned()];
    let path = dir.path().join("h.sock");
    let server = mock_daemon(&path, lines());
    let table = holdfast(dir.path(), ["sessions", "--user", "ada", "--socket", "h.sock"]);
    assert_eq!(server.join().unwrap(), "{\"version\":1,\"request\":\"sessions\",\"user\":\"ada\"}\n");
    assert_eq!(table.code, Some(0), "{}", table.err);
    let row = table.out.lines().nth(1).expect("a row");
    assert!(row.starts_with("256/1    user1  100.64.0.9  open") && row.contains("2h 05m"), "{}", table.out);
    assert!(table.out.ends_with("2 sessions\n"), "{}", table.out);

    fs::remove_file(&path).unwrap();
    let server = mock_daemon(&path, lines());
    let json = holdfast(dir.path(), ["sessions", "--json", "--socket", "h.sock"]);
    server.join().unwrap();
    let value: serde_json::Value = serde_json::from_str(&json.out).expect("JSON");
    assert_eq!((value[1]["user"].as_str(), value[1]["rx_octets"].as_u64()), (Some("user2"), Some(1536)));
}

#[test]
fn closed_stdout_pipe_is_not_an_error() {
    let dir = temp_dir();
    let mut lines: Vec<String> = (1..=20_000).map(session).collect();
    lines.push("{\"end\":{\"count\":20000}}".to_owned());
    let server = mock_daemon(&dir.path().join("h.sock"), lines);
    let mut child = command(dir.path())
        .args(["sessions", "--socket", "h.sock"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program runs");
    let mut first = String::new();
    BufReader::new(child.stdout.take().expect("piped")).read_line(&mut first).expect("a line");
    assert!(first.starts_with("SESSION"));
    let mut err = String::new();
    child.stderr.take().expect("piped").read_to_string(&mut err).expect("text");
    assert_eq!((child.wait().expect("ended").code(), err.as_str()), (Some(0), ""));
    server.join().unwrap();
}

#[test]
fn daemon_error_is_printed_and_exits_with_code_1() {
    let dir = temp_dir();
    let error = "{\"error\":{\"code\":\"not_found\",\"message\":\"there is no session 256/9\"}}";
    let server = mock_daemon(&dir.path().join("h.sock"), vec![error.to_owned()]);
    let outcome = holdfast(dir.path(), ["disconnect", "256/9", "--socket", "h.sock"]);
    server.join().unwrap();
    assert_eq!((outcome.code, outcome.err.as_str()), (Some(1), "holdfast: there is no session 256/9\n"));
}

#[test]
fn shutdown_waits_until_the_daemon_has_stopped() {
    let dir = temp_dir();
    let lines = vec!["{\"shutting_down\":{\"sessions\":3}}".to_owned(), "{\"end\":{\"count\":1}}".to_owned()];
    let server = mock_daemon(&dir.path().join("h.sock"), lines);
    let outcome = holdfast(dir.path(), ["shutdown", "--socket", "h.sock"]);
    server.join().unwrap();
    assert_eq!(
        (outcome.code, outcome.out.as_str()),
        (Some(0), "stopped; 3 sessions kept for the next start\n")
    );
}

#[test]
fn version_names_the_release_and_the_commit() {
    let git = Command::new("git").args(["rev-parse", "--short=10", "HEAD"]).output();
    let head = git.ok().filter(|git| git.status.success());
    let commit =
        head.map_or("unknown".to_owned(), |git| String::from_utf8_lossy(&git.stdout).trim().to_owned());

    let outcome = holdfast(temp_dir().path(), ["--version"]);

    let expected = format!("holdfast {} (commit {commit})\n", env!("CARGO_PKG_VERSION"));
    assert_eq!(outcome.out.replace("-modified", ""), expected);
    assert_eq!(outcome.code, Some(0));
}
