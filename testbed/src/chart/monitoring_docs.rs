//! Generates `docs/metrics.md` from the daemon's code, and `docs/alerts.md` from the chart's alert rules.
//!
//! No single node exports every metric, so the names and help texts come from the sources. The suite `monitoring`
//! compares the result with a real scrape.

use std::collections::BTreeSet;
use std::{fs, io};

use holdfast_host::toolchain::workspace;
use holdfast_telemetry::metrics::{Counter, Limit};

use crate::sources::{crate_sources, is_tests, string_literals, without_tests};

const GENERATED: &str = "`cargo testbed chart-schema` generates this page.";

/// The labels of the metrics that are not a [`Counter`], by the start of their name. The first match applies.
const LABELS: &[(&[&str], &str)] = &[
    (&["aggregate_"], "aggregate, direction"),
    (&["build_info"], "id, node, version"),
    (&["fast_path_total"], "outcome"),
    (&["filter_denied_"], "direction, filter"),
    (&["filter_"], "filter"),
    (&["finalization_waiting"], "feature"),
    (&["calls_waiting", "hindered", "ipv6_withheld_sessions", "lacking", "unverified_sessions"], "reason"),
    (&["lac_bytes_", "lac_packets_", "lac_rate_"], "direction, lac"),
    (&["lac_", "sessions", "tunnels"], "lac"),
    (&["limit"], "limit, unit"),
    (&["member_"], "member"),
    (&["policy_", "realm_"], "name"),
    (&["pool_prefixes"], "pool, use"),
    (&["pool_"], "pool"),
    (&["problem"], "code"),
    (&["pseudowire_bytes_", "pseudowire_frames_"], "direction, pseudowire"),
    (&["pseudowire_"], "pseudowire"),
    (&["vrf_up", "vrf_sessions"], "id, vrf"),
    (&["radius_attribute_"], "attribute"),
    (&["radius_"], "group, purpose, server"),
    (&["shard_drops_"], "reason, shard"),
    (&["shard_"], "shard"),
    (&["site_"], "site"),
];

/// Returns the path and the current text of both pages.
pub(crate) fn pages() -> io::Result<[(&'static str, String); 2]> {
    Ok([("docs/metrics.md", metrics_page()?), ("docs/alerts.md", alerts_page()?)])
}

/// Checks that the reference has every series of a scrape, with the same labels.
pub(crate) fn check_scrape(scrape: &str) -> Result<(), String> {
    let page = metrics_page().map_err(|error| error.to_string())?;
    for series in scrape.lines().filter_map(|line| line.strip_prefix("holdfast_")) {
        let (name, rest) = series.split_once(['{', ' ']).unwrap_or_default();
        let mut labels: Vec<_> = rest.split("\",").filter_map(|pair| Some(pair.split_once('=')?.0)).collect();
        labels.sort_unstable();
        if !page.contains(&format!("| `{name}` | {} |", labels.join(", "))) {
            return Err(format!("docs/metrics.md lacks {series}; see {}", file!()));
        }
    }
    Ok(())
}

fn metrics_page() -> io::Result<String> {
    let row = |name: &str, labels: &str, help: &str| format!("| `{name}` | {labels} | {help} |\n");
    let mut rows: BTreeSet<_> =
        Counter::ALL.iter().map(|counter| row(counter.name(), "", counter.help())).collect();
    for path in crate_sources(workspace(), "node").iter().filter(|path| !is_tests(path)) {
        let source = without_tests(&fs::read_to_string(path)?);
        if ![".gauge(", ".counter(", "CounterRow::new("].iter().any(|call| source.contains(call)) {
            continue;
        }
        for (name, help) in source.match_indices('(').filter_map(|(at, _)| metric_at(&source, at)) {
            let labels = LABELS.iter().find(|(starts, _)| starts.iter().any(|start| name.starts_with(start)));
            rows.insert(row(name, labels.map_or("", |(_, labels)| labels), &help));
        }
    }
    let (counters, gauges): (String, String) = rows.into_iter().partition(|row| row.contains("_total` |"));
    let limits: String =
        Limit::ALL.iter().map(|limit| row(limit.name(), limit.unit(), limit.help())).collect();
    let header = "| Name | Labels | Meaning |\n|---|---|---|";
    Ok(format!(
        "# Metrics\n\n\
         In Prometheus, each gauge and counter has the prefix `holdfast_`. A metric of an unused feature may be absent.\n\
         [Monitoring](monitoring.md) explains how to scrape and combine them. {GENERATED}\n\n\
         ## Gauges\n\n{header}\n{gauges}\n## Counters\n\n{header}\n{counters}\n\
         ## Limits\n\nThese are the values of the label `limit`.\n\n| Limit | Unit | Meaning |\n|---|---|---|\n{limits}"
    ))
}

/// Returns the name and help text of a metric, if the arguments or the tuple at `open` describe one.
///
/// The name comes first. The help text is a later element: a literal sentence, or a variable or constant that
/// holds one.
fn metric_at(source: &str, open: usize) -> Option<(&str, String)> {
    let (name, rest) = source[open + 1..].trim_start().strip_prefix('"')?.split_once("\",")?;
    if !name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_') {
        return None;
    }
    let mut depth = 0;
    let end = rest.find(|c| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        depth < 0
    })?;
    let sentence = |code| string_literals(code).into_iter().find(|text| text.ends_with(".\""));
    let definition = |word: &str| {
        let forms = [format!("let {word} ="), format!(" {word}) ="), format!("const {word}:")];
        let at = forms.iter().filter_map(|form| source[..open].rfind(form)).max()?;
        sentence(source[at..open].split_once(";\n")?.0)
    };
    let help =
        sentence(&rest[..end]).or_else(|| rest[..end].split(',').map(str::trim).find_map(definition))?;
    let help: String = help[1..help.len() - 1].split("\\\n").map(str::trim_start).collect();
    Some((name, help.replace("\\\"", "\"")))
}

fn alerts_page() -> io::Result<String> {
    let rules = fs::read_to_string(workspace().join("helm/monitoring/alerts.yml"))?;
    let mut page = format!(
        "# Alerts\n\nThese are the rules of `helm/monitoring/alerts.yml`. [Monitoring](monitoring.md#alerts-and-dashboard) \
         explains how to install them.\n{GENERATED}\n"
    );
    for rule in rules.split("- alert: ").skip(1) {
        let name = rule.lines().next().unwrap_or_default();
        let [expression, delay, labels, summary, remedy] =
            ["expr", "for", "labels", "summary", "description"].map(|key| field(rule, key));
        let severity = labels.trim_matches(['{', '}']);
        let delay = if delay.is_empty() { "at once".to_owned() } else { format!("after {delay}") };
        page += &format!(
            "\n## {name}\n\n{summary} ({severity}, fires {delay}).\n{remedy}\n\n```text\n{expression}\n```\n"
        );
    }
    Ok(page
        .replace("{{ $labels.", "*")
        .replace("{{ $", "*")
        .replace(" | humanizeDuration", "")
        .replace(" | humanizePercentage", "")
        .replace(" }}", "*"))
}

/// Returns a plain, quoted or folded YAML value of one rule, or an empty string if the rule lacks the key.
fn field(rule: &str, key: &str) -> String {
    let (_, rest) = rule.split_once(&format!("  {key}: ")).unwrap_or_default();
    let mut lines = rest.lines();
    match lines.next().unwrap_or_default() {
        ">-" => lines.map_while(|line| line.strip_prefix("          ")).collect::<Vec<_>>().join("\n"),
        value => serde_json::from_str(value).unwrap_or_else(|_| value.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metric_and_alert_reference_pages_are_up_to_date() {
        for (path, text) in pages().expect("the sources are readable") {
            let written = fs::read_to_string(workspace().join(path)).expect("the page exists");
            assert!(written == text, "regenerate {path}: cargo testbed chart-schema");
        }
    }

    #[test]
    fn a_scrape_with_an_undocumented_metric_or_label_fails() {
        assert_eq!(check_scrape("holdfast_ready 1\nholdfast_limit{unit=\"s\",limit=\"a\"} 1"), Ok(()));
        assert!(check_scrape("holdfast_unknown 1").is_err());
        assert!(check_scrape("holdfast_ready{lac=\"a\"} 1").is_err());
    }
}
