//! Checks the Prometheus alerts, the dashboard and the manual's scrape configuration, and that a running node
//! exports the metrics that they use.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use holdfast_host::command::{current_executable, run};
use holdfast_host::port::unused_port;
use holdfast_lab::apt::DebianRelease;
use holdfast_lab::http::get;
use holdfast_lab::load_generator::{LoadGeneratorConfig, Simulator};
use holdfast_lab::node_config::{NodeUnderTest, Settings, USER};

use super::{SuiteOutcome, TestRunContext};

const SESSIONS: u32 = 20;
const TIMEOUT: Duration = Duration::from_secs(20);

/// Metrics that the alerts and the dashboard may use, but that a standalone node does not export.
const CLUSTER_ONLY_METRICS: &[&str] = &[
    "holdfast_promotion_needed",
    "holdfast_ride_through_remaining_seconds",
    "holdfast_member_maintenance",
    "holdfast_member_up",
    "holdfast_member_differs",
    "holdfast_failure_timeout_seconds",
    "holdfast_failure_timeout_needed_seconds",
    "holdfast_certificate_ends_soon",
];
/// Metrics that only a node with RADIUS servers exports.
const RADIUS_ONLY_METRICS: &[&str] =
    &["holdfast_radius_up", "holdfast_radius_untested", "holdfast_radius_response_seconds"];

pub(crate) fn run_all(context: &TestRunContext) -> SuiteOutcome {
    let dir = context.workspace.join("helm/monitoring");
    let package = match DebianRelease::host() {
        DebianRelease::DEBIAN_12 => "prometheus",
        _ => "promtool",
    };
    let promtool = match DebianRelease::host().unpacked(&[package]) {
        Ok(tree) => tree.join("usr/bin/promtool"),
        Err(error) => return SuiteOutcome::single("promtool", Err(error.to_string())),
    };
    let mut outcome = SuiteOutcome::default();
    for (name, arguments) in [
        ("the alert rules are valid", ["check", "rules", "alerts.yml"]),
        ("the alerts fire when they should", ["test", "rules", "alerts-test.yml"]),
    ] {
        let mut command = Command::new(&promtool);
        let done = run(command.args(arguments).current_dir(&dir));
        outcome.add(name, done.map(drop).map_err(|error| error.to_string()));
    }
    let page = context.workspace.join("docs/monitoring.md");
    outcome.add("the scrape configuration in the manual is valid", check_scrape_config(&promtool, &page));
    outcome.merge(context.with_node(|node| {
        SuiteOutcome::single(
            "a node exports every metric that the alerts and the dashboard use",
            check_exported_metrics(node, &promtool, &dir),
        )
    }));
    outcome
}

/// Checks the syntax of the Prometheus configuration in the manual page.
fn check_scrape_config(promtool: &Path, page: &Path) -> Result<(), String> {
    let text = fs::read_to_string(page).map_err(|error| error.to_string())?;
    let fragment = text.split("```yaml\n").nth(1).and_then(|rest| rest.split("```").next());
    let file = tempfile::NamedTempFile::new().map_err(|error| error.to_string())?;
    fs::write(file.path(), fragment.ok_or("fragment not found")?).map_err(|error| error.to_string())?;
    let mut command = Command::new(promtool);
    command.args(["check", "config", "--syntax-only"]).arg(file.path());
    run(&mut command).map(drop).map_err(|error| error.to_string())
}

/// Checks that a node with subscribers is ready, that its metrics are well-formed, and that the alerts and
/// the dashboard use only existing metrics.
fn check_exported_metrics(program: &Path, promtool: &Path, dir: &Path) -> Result<(), String> {
    let text = |error: &dyn std::fmt::Display| error.to_string();
    let port = unused_port().map_err(|error| text(&error))?;
    let settings = Settings {
        sections: format!(
            "[http]\nlisten = [\"127.0.0.1:{port}\"]\n[[aggregate]]\nname = 'all'\nrate_down = '1G'\n\
             [[vrf]]\nname = 'red'\nid = 1\n"
        ),
        ..Settings::default()
    };
    let mut node = NodeUnderTest::with(program, &settings).map_err(|error| text(&error))?;
    node.daemon.start().map_err(|error| text(&error))?;
    let plan = LoadGeneratorConfig {
        target: node.daemon.address(),
        sessions: SESSIONS,
        user: USER.into(),
        password: USER.into(),
        ..LoadGeneratorConfig::default()
    };
    let mut lac = Simulator::spawn(&current_executable(), &plan).map_err(|error| text(&error))?;
    lac.dial(SESSIONS, None).map_err(|error| text(&error))?;
    lac.wait_until("all are online", TIMEOUT, |report| report.sessions_open == u64::from(SESSIONS))
        .map_err(|error| text(&error))?;

    let address = SocketAddr::from(([127, 0, 0, 1], port));
    for page in ["/live", "/ready"] {
        let (status, body) = get(address, page).map_err(|error| text(&error))?;
        if status != 200 {
            return Err(format!("{page} says {status}: {body}"));
        }
    }
    let (_, metrics) = get(address, "/metrics").map_err(|error| text(&error))?;
    lint_metrics(promtool, &metrics)?;
    crate::chart::monitoring_docs::check_scrape(&metrics)?;
    let expected = format!("holdfast_sessions{{lac=\"any\"}} {SESSIONS}\n");
    if !metrics.contains(&expected) {
        return Err(format!("no line {expected:?} in\n{metrics}"));
    }
    let exported: BTreeSet<&str> = metric_names(&metrics).collect();
    for file in ["alerts.yml", "dashboard.json"].map(|name| dir.join(name)) {
        every_name_is_known(&file, &exported)?;
    }
    Ok(())
}

/// Checks the metrics against the Prometheus conventions with `promtool check metrics`.
fn lint_metrics(promtool: &Path, metrics: &str) -> Result<(), String> {
    let child = Command::new(promtool)
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn();
    let mut child = child.map_err(|error| error.to_string())?;
    let mut input = child.stdin.take().expect("stdin is piped");
    input.write_all(metrics.as_bytes()).map_err(|error| error.to_string())?;
    drop(input);
    let output = child.wait_with_output().map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(&output.stderr) + String::from_utf8_lossy(&output.stdout);
    output.status.success().ok_or_else(|| format!("promtool check metrics: {text}"))
}

fn every_name_is_known(file: &PathBuf, exported: &BTreeSet<&str>) -> Result<(), String> {
    let text = fs::read_to_string(file).map_err(|error| error.to_string())?;
    let is_known = |name: &&str| {
        exported.contains(name) || CLUSTER_ONLY_METRICS.contains(name) || RADIUS_ONLY_METRICS.contains(name)
    };
    let unknown: BTreeSet<&str> = metric_names(&text).filter(|name| !is_known(name)).collect();
    unknown
        .is_empty()
        .ok_or_else(|| format!("{} uses metrics that no node exports: {unknown:?}", file.display()))
}

/// Returns the words in `text` that start with `holdfast_`.
fn metric_names(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|ch: char| !ch.is_ascii_alphanumeric() && ch != '_');
    words.filter(|word| word.starts_with("holdfast_"))
}
