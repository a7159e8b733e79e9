//! Writes metrics in the Prometheus text format (version 0.0.4).
//!
//! `prometheus-client` is not used. Its `Collector` needs the samples grouped by name and typed by value, which takes
//! more code than writing the lines.

use std::collections::BTreeMap;
use std::fmt::{Display, Write};

use holdfast_telemetry::metrics::CounterRow;

/// The content type of the text format.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The prefix of every metric name.
const PREFIX: &str = "holdfast_";

/// Names and values of labels.
pub type Labels<'a> = &'a [(&'a str, &'a str)];

/// Collects metrics for one scrape. Samples with the same name are grouped, whatever the order in which they
/// were added.
#[derive(Debug, Default)]
pub struct MetricsPageBuilder {
    families: BTreeMap<String, MetricFamily>,
}

#[derive(Debug)]
struct MetricFamily {
    kind: &'static str,
    help: String,
    /// The formatted labels and value of each sample.
    samples: Vec<(String, String)>,
}

impl MetricsPageBuilder {
    /// Adds a gauge. The name must include the unit.
    pub fn gauge(&mut self, name: &str, help: &str, labels: Labels<'_>, value: impl Display) {
        self.add("gauge", name, help, format_labels(labels.iter().copied()), &value);
    }

    /// Adds a counter, which only increases while the process runs. Its name ends in `_total`.
    pub fn counter(&mut self, name: &str, help: &str, labels: Labels<'_>, value: impl Display) {
        self.add("counter", name, help, format_labels(labels.iter().copied()), &value);
    }

    /// Adds a counter from a row of the status report.
    pub fn row(&mut self, row: &CounterRow) {
        let labels = row.labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        self.add("counter", &row.name, &row.help, format_labels(labels), &row.value);
    }

    fn add(&mut self, kind: &'static str, name: &str, help: &str, labels: String, value: &dyn Display) {
        let family = self.families.entry(format!("{PREFIX}{name}"));
        let family = family.or_insert_with(|| MetricFamily {
            kind,
            help: help.replace('\\', "\\\\").replace('\n', "\\n"),
            samples: Vec::new(),
        });
        family.samples.push((labels, value.to_string()));
    }

    /// Renders all metrics as text.
    pub fn text(&self) -> String {
        let mut text = String::with_capacity(64 * 1024);
        for (name, family) in &self.families {
            let (help, kind) = (&family.help, family.kind);
            // Writing to a `String` cannot fail.
            let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}");
            for (labels, value) in &family.samples {
                let _ = writeln!(text, "{name}{labels} {value}");
            }
        }
        text
    }
}

/// Formats labels. The values are escaped, because names of LACs and servers can contain any character.
fn format_labels<'a>(labels: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let one = |(name, value): (&str, &str)| {
        let value = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        format!("{name}=\"{value}\"")
    };
    let all: Vec<String> = labels.map(one).collect();
    match all.is_empty() {
        true => String::new(),
        false => format!("{{{}}}", all.join(",")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_grouped_by_name_and_labels_are_escaped() {
        let mut exposition = MetricsPageBuilder::default();
        exposition.gauge("sessions", "Open.", &[("lac", "a \"b\"\\\nc")], 3);
        exposition.counter("calls_total", "Calls\nso far.", &[], 7);
        exposition.gauge("sessions", "Open.", &[("lac", "d")], 0.5);
        let expected = "# HELP holdfast_calls_total Calls\\nso far.\n\
                        # TYPE holdfast_calls_total counter\n\
                        holdfast_calls_total 7\n\
                        # HELP holdfast_sessions Open.\n\
                        # TYPE holdfast_sessions gauge\n\
                        holdfast_sessions{lac=\"a \\\"b\\\"\\\\\\nc\"} 3\n\
                        holdfast_sessions{lac=\"d\"} 0.5\n";
        assert_eq!(exposition.text(), expected);
    }
}
