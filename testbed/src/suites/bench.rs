//! Smoke test of the benchmarks, without performance thresholds. It checks that Holdfast, l2tpns and the fast
//! path forward packets, that the JSON output has the documented format, and that all sessions recover from a
//! small outage.

use std::fs;
use std::path::Path;
use std::time::Duration;

use holdfast_host::toolchain::current_profile;

use super::cargo::run_captured;
use super::commands::testbed_command;
use super::{SuiteOutcome, TestRunContext};
use crate::bench::forwarding::results::{FORMAT, JsonReport};
use crate::bench::{FAST_PATH_SHARE, ServerKind, quick_case_names};

/// Allows for two minutes of measurements on a slow machine.
const TIMEOUT: Duration = Duration::from_secs(600);

/// Number of sessions that reconnect at once.
const OUTAGE_SESSIONS: &str = "500";

pub(crate) fn run(context: &TestRunContext) -> SuiteOutcome {
    context.with_node(measure)
}

fn measure(node: &Path) -> SuiteOutcome {
    let Ok(dir) = tempfile::tempdir() else {
        return SuiteOutcome::single("bench --quick", Err("cannot create a temporary directory".into()));
    };
    let file = dir.path().join("bench.json");
    let mut command = testbed_command(node, &["bench", "--quick"]);
    command.arg("--json").arg(&file);
    let (succeeded, transcript) = run_captured(&mut command, TIMEOUT);
    if !succeeded {
        return SuiteOutcome::single("bench --quick", Err(transcript));
    }
    if current_profile() != "release" {
        println!("built for tests; to measure: cargo run --release -p holdfast-testbed -- bench");
    }
    println!("{transcript}");
    let text = fs::read_to_string(&file).unwrap_or_default();
    let mut outcome = SuiteOutcome::single("bench --quick", Ok(()));
    outcome.add("its JSON", check_results(&text));
    outcome.add("bench --outage", succeeds(node, &["bench", "--outage", OUTAGE_SESSIONS]));
    outcome.add("bench --scale", succeeds(node, &["bench", "--scale", "10000", "--without-blocks"]));
    outcome.add("bench --redial", succeeds(node, &["bench", "--redial", "10000"]));
    outcome.add("bench --aggregate", succeeds(node, &["bench", "--aggregate"]));
    outcome.add("bench --isp-mix", succeeds(node, &["bench", "--isp-mix", "1"]));
    outcome.add("bench --threads", succeeds(node, &["bench", "--threads", "1"]));
    outcome.add("bench --kernel-l2tp", succeeds(node, &["bench", "--kernel-l2tp"]));
    outcome.add("bench --anchored", succeeds(node, &["bench", "--anchored", "1"]));
    outcome.add("bench --shaping", succeeds(node, &["bench", "--shaping", "10M-up-8-cubic"]));
    outcome
}

/// Runs a benchmark. It exits successfully if its sessions came up, stayed up and forwarded their packets.
fn succeeds(node: &Path, arguments: &[&str]) -> Result<(), String> {
    let mut command = testbed_command(node, arguments);
    let (succeeded, transcript) = run_captured(&mut command, TIMEOUT);
    println!("{transcript}");
    if succeeded { Ok(()) } else { Err(transcript) }
}

/// Minimum percentage of packets on the fast path. The first packets may miss it because their neighbour is
/// not resolved yet.
const MIN_FAST_PATH_PERCENT: f64 = 90.0;

/// Checks that the results have the documented format, that each server forwarded packets in every case, and
/// that the fast path cases used the fast path.
fn check_results(text: &str) -> Result<(), String> {
    let document: JsonReport = serde_json::from_str(text).map_err(|error| format!("{error}: {text}"))?;
    if document.format != FORMAT {
        return Err(format!("format {} instead of {FORMAT}", document.format));
    }
    let median = |cell: &str, server| {
        let row = document.rows.iter().find(|row| row.cell == cell);
        let row = row.ok_or_else(|| format!("no row {cell}"))?;
        Ok::<_, String>(row.of(server).map_or(0.0, |values| values.range.median))
    };
    let [both, fast] = quick_case_names();
    for cell in both {
        for server in [ServerKind::Holdfast, ServerKind::L2tpns] {
            if median(&cell, server)? <= 0.0 {
                return Err(format!("{server} forwards nothing in {cell}"));
            }
        }
    }
    for cell in fast {
        let part = median(&format!("{cell} {FAST_PATH_SHARE}"), ServerKind::Fast)?;
        if part < MIN_FAST_PATH_PERCENT {
            return Err(format!("{part:.1} % of the packets of {cell} took the fast path"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds results in which every case has the rate `ours` for Holdfast and `theirs` for l2tpns, with
    /// `fast` percent on the fast path.
    fn document(ours: f64, theirs: f64, fast: f64) -> String {
        let values = |server: &str, value: f64| {
            serde_json::json!({
                "server": server,
                "values": [value],
                "range": {"minimum": value, "median": value, "maximum": value},
            })
        };
        let row = |cell: String, servers: Vec<serde_json::Value>| {
            serde_json::json!({
                "cell": cell,
                "unit": "packets/s",
                "better": "higher",
                "servers": servers,
            })
        };
        let [both, in_kernel] = quick_case_names();
        let both =
            both.into_iter().map(|cell| row(cell, vec![values("holdfast", ours), values("l2tpns", theirs)]));
        let in_kernel =
            in_kernel.into_iter().map(|cell| row(format!("{cell} by-kernel"), vec![values("fast", fast)]));
        let rows: Vec<_> = both.chain(in_kernel).collect();
        serde_json::json!({
            "format": FORMAT,
            "time": 0,
            "machine": {"processor": "", "cores": 4, "kernel": ""},
            "versions": [["holdfast", "1"], ["l2tpns", "2"]],
            "settings": [],
            "rows": rows,
            "comparisons": [],
        })
        .to_string()
    }

    #[test]
    fn slow_server_passes_but_zero_throughput_fails() {
        assert_eq!(check_results(&document(1.0, 1e9, 100.0)), Ok(()));
        let silent = check_results(&document(0.0, 1.0, 100.0)).unwrap_err();
        assert!(silent.contains("holdfast forwards nothing"), "{silent}");
    }

    #[test]
    fn benchmark_fails_if_too_few_packets_take_the_fast_path() {
        let slow = check_results(&document(1.0, 1.0, 12.0)).unwrap_err();
        assert!(slow.starts_with("12.0 % of the packets of fast/"), "{slow}");
    }

    #[test]
    fn malformed_results_are_rejected() {
        assert!(check_results("").is_err());
        assert!(check_results(&document(1.0, 1.0, 100.0).replace("tcp-up-f1", "tcp")).is_err());
        assert!(check_results(&document(1.0, 1.0, 100.0).replace("l2tpns", "other")).is_err());
    }
}
