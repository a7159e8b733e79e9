//! Tests of `holdfast support-bundle`, with secrets and personal data planted in real daemons.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;

use holdfast_host::process::{Process, WAIT_TIMEOUT};
use holdfast_web::credentials::{ITERATIONS_IF_RANDOM, hash_password, hash_token};
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::fixture::{SECRET, TestCluster, text};
use crate::test_lac::open_tunnel;

/// Every planted secret contains [`SECRET`], and all planted personal data contains one of these.
const PERSONAL: [&str; 2] = ["private-", "198.51.100."];

/// The files of a bundle, by path.
struct Bundle(BTreeMap<String, String>);

impl Bundle {
    /// Runs the command on node 1, and asserts that the bundle has nothing that it must not have.
    fn take(cluster: &TestCluster, flags: &[&str]) -> Self {
        let output =
            cluster.holdfast(&[&["support-bundle", "--config", "1.toml", "--output", "-"], flags].concat());
        assert!(output.status.success(), "{}", text(&output.stderr));
        let mut files = BTreeMap::from([("stderr".to_owned(), text(&output.stderr))]);
        for entry in tar::Archive::new(flate2::read::GzDecoder::new(&output.stdout[..])).entries().unwrap() {
            let (mut entry, mut content) = (entry.unwrap(), String::new());
            entry.read_to_string(&mut content).unwrap();
            files.insert(text(&entry.path_bytes()).split_once('/').unwrap().1.to_owned(), content);
        }
        let (token, password) = (hash_token(SECRET), fs::read_to_string(cluster.path("hash")).unwrap());
        let mut forbidden =
            vec![SECRET, "PRIVATE KEY", &token[token.len() - 20..], &password[password.len() - 20..]];
        forbidden.extend(PERSONAL.iter().filter(|_| flags.is_empty()));
        for (path, content) in &files {
            let leak = content.lines().find(|line| forbidden.iter().any(|value| line.contains(value)));
            assert_eq!(leak, None, "{path}");
        }
        Self(files)
    }

    #[track_caller]
    fn has(&self, path: &str, part: &str) {
        let content = self.0.get(path).unwrap_or_else(|| panic!("no {path}: {}", self.0["stderr"]));
        assert!(content.contains(part), "{path} lacks {part}: {content}");
    }

    #[track_caller]
    fn lacks(&self, path: &str, reason: &str) {
        let manifest: Value = serde_json::from_str(&self.0["manifest.json"]).unwrap();
        assert!(manifest["missing"][path].to_string().contains(reason), "{manifest:#}");
    }
}

fn start_with_planted_values(cluster: &TestCluster, nodes: &[u8]) -> Vec<Process> {
    let (password, token) = (hash_password(SECRET.as_bytes(), ITERATIONS_IF_RANDOM), hash_token(SECRET));
    fs::write(cluster.path("hash"), &password).unwrap();
    fs::write(cluster.path("secret"), format!("{SECRET}-file")).unwrap();
    let unused = cluster.address(4);
    let planted = format!(
        "[[user]] # private-note\nname = 'private-ada'\npassword = 'pw'\naddress = '198.51.100.7'\n\
         [[user]]\nname = 'private-bob'\npassword = '{SECRET}-user'\n# password = '{SECRET}-old'\n\
         [[user]]\nname = 'private-eve'\npassword_file = 'secret'\n\
         [[account]]\nname = 'private-staff'\nrole = 'read'\npassword_hash = '{password}'\ntoken_hash = '{token}'\n\
         [[site]]\nname = 'private-site'\nendpoints = ['{unused}:1701']\nuser = 'private-login'\n\
         password = '{SECRET}-site'\n\
         [[filter]]\nname = 'garden'\nrules = ['deny in ip from 198.51.100.7 to any']\n\
         portal = 'http://portal.example/?key={SECRET}'\n"
    );
    let start = |node: &u8| {
        let web =
            format!("[web]\nlisten = ['{}:9702']\ntrusted_proxies = ['{unused}']\n", cluster.address(*node));
        cluster.rewrite(*node, |file| file + &planted + &web);
        let mut command = cluster.command_on(*node, &["run"]);
        command.env("HOLDFAST_WEB__SSO_SECRET", SECRET.repeat(5)).env("TOKEN", SECRET);
        Process::start(command.stderr(File::create(cluster.path(&format!("{node}.log"))).unwrap()))
    };
    nodes.iter().map(start).collect()
}

/// Logs a subscriber in, checks the bundles, and leaves the subscriber's name in the timeline.
fn check_with_a_subscriber(cluster: &TestCluster, nodes: &[u8]) {
    let mut caller = open_tunnel(cluster, 1, 1);
    let id = caller.place_call(1);
    caller.lac.call(id).client.name = b"private-ada".to_vec();
    caller.until("the subscriber is up", |caller| caller.lac.call(id).client.is_up());

    let (plain, full) = (Bundle::take(cluster, &[]), Bundle::take(cluster, &["--personal-data"]));
    for node in nodes {
        let path = |name| format!("node-{node}/{name}");
        plain.has(&path("version.txt"), env!("CARGO_PKG_VERSION"));
        plain.has(&path("config.toml"), "runs with these settings");
        plain.has(&path("config.toml"), "sso_secret = \"<secret>\" # from the environment");
        plain.has(&path("status.json"), "shard_received_total");
        plain.has(&path("metrics.txt"), "holdfast_sessions{lac=\"any\"}");
        plain.has(&path("kernel.txt"), "ostype = Linux");
        plain.has(&path("interfaces.txt"), "address = 127.0.0.1/8");
        plain.has(&path("routes.txt"), "IPv4 table 255");
        full.has(&path("config.toml"), "private-staff");
        for name in ["config.toml", "status.json", "metrics.txt"] {
            let unclassified = full.0[&path(name)].lines().find(|line| line.contains("<withheld>"));
            assert_eq!(unclassified, None, "{name}");
        }
    }
    plain.has("problems.json", "site_down");
    plain.has("tunnels.json", "\"host_name\": \"<alias-");
    plain.has("lacs.json", "\"address\": \"<alias-");
    full.has("problems.json", "private-site");
    full.has("sessions.json", "198.51.100.7");
    cluster.succeed(1, &["disconnect", "--user", "private-ada"]);
}

#[test]
fn standalone_node_that_runs_then_has_an_invalid_file_then_hangs_then_is_down() {
    let cluster = TestCluster::new();
    cluster.make_standalone(1);
    let daemon = start_with_planted_values(&cluster, &[1]).remove(0);
    cluster.until("the node is ready", || cluster.run(1, &["status"]).status.success());
    check_with_a_subscriber(&cluster, &[1]);

    cluster.rewrite(1, |file| file + &format!("{SECRET} = '{SECRET}'\nlogin_duration = '{SECRET}'\n"));
    let reload = cluster.holdfast(&["reload", "--socket", "1.sock"]);
    assert!(text(&reload.stderr).contains(SECRET), "the error quotes the file");
    cluster.rewrite(1, |file| file + &format!("sso_secret = {SECRET}\n"));
    let invalid = Bundle::take(&cluster, &["--personal-data"]);
    invalid.has("node-1/config.toml", "runs with earlier settings");
    invalid.has("node-1/config.toml", "[web] has an unknown key");

    daemon.freeze(WAIT_TIMEOUT).unwrap();
    Bundle::take(&cluster, &[]).lacks("node-1/status.json", "no answer within");
    daemon.signal(Signal::SIGCONT).unwrap();
    daemon.stop(Signal::SIGTERM);
    let down = Bundle::take(&cluster, &[]);
    down.lacks("node-1/status.json", "no daemon listens");
    down.has("node-1/config.toml", "100.64.0.0/24");
    down.has("node-1/kernel.txt", "ostype = Linux");
    down.has("timeline.json", "\"reload\"");
    Bundle::take(&cluster, &["--personal-data"]).has("timeline.json", "private-ada");
}

#[test]
fn cluster_with_all_members_and_then_without_a_quorum() {
    let cluster = TestCluster::new();
    let mut daemons = start_with_planted_values(&cluster, &[1, 2, 3]);
    (1..=3).for_each(|node| cluster.until_all_groups_owned(node, &[1, 2, 3]));
    check_with_a_subscriber(&cluster, &[1, 2, 3]);

    daemons.remove(2).stop(Signal::SIGKILL);
    daemons[1].freeze(WAIT_TIMEOUT).unwrap();
    let alone = Bundle::take(&cluster, &[]);
    alone.has("node-1/status.json", "shard_received_total");
    alone.has("cluster.json", &cluster.address(3));
    alone.lacks("node-2/*", "answer");
    alone.lacks("node-3/*", "answer");
    alone.has("timeline.json", "operator_action");
}

#[test]
fn archive_is_private_and_replaces_no_file() {
    let cluster = TestCluster::new();
    let write = || cluster.holdfast(&["support-bundle", "--config", "absent.toml", "--output", "b.tgz"]);
    assert!(write().status.success());
    let file = cluster.path("b.tgz");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    fs::write(&file, "kept").unwrap();
    assert_eq!(write().status.code(), Some(1));
    assert_eq!(fs::read_to_string(&file).unwrap(), "kept");
}
