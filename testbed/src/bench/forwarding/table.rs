//! Formats the benchmark results as a text table.

use std::fmt::Write as _;

use super::results::{self, Comparison, MinMedianMax, ResultRow};

/// The printed form of a row's `unit` or a comparison's `against`.
pub(crate) fn label(code: &str) -> &str {
    match code {
        results::COST => "ns of CPU time per packet",
        results::RATE_EXCESS => "% above the rate limit",
        results::MEMORY => "bytes",
        results::SESSION_MEMORY => "bytes/session",
        results::WITHOUT_RATES => "itself without rate limits",
        results::WITHOUT_RULES => "itself without rate limits and filters",
        results::WITHOUT_SWITCHING => "itself without tunnel switching",
        other => other,
    }
}

/// Formats one line per row: each server's median, and the median and range of the ratio.
pub(crate) fn render(rows: &[ResultRow]) -> String {
    let width = rows.iter().map(|row| row.cell.len()).max().unwrap_or(0);
    let mut text = String::new();
    for row in rows {
        let _ = write!(text, "{:<width$}", row.cell);
        for values in &row.servers {
            let _ = write!(text, "  {} {:>7}", values.server, format_si(values.range.median));
        }
        let _ = write!(text, " {}", label(&row.unit));
        if let Some(MinMedianMax { minimum, median, maximum }) = row.ratio {
            let _ = write!(text, "  ratio {median:.2} ({minimum:.2} to {maximum:.2})");
        }
        for values in &row.servers {
            for note in &values.notes {
                let _ = write!(text, "  [{}: {note}]", values.server);
            }
        }
        text.push('\n');
    }
    text
}

/// Formats one line per comparison.
pub(crate) fn render_comparisons(comparisons: &[Comparison]) -> String {
    let line = |comparison: &Comparison| {
        let MinMedianMax { minimum, median, maximum } = comparison.ratio;
        format!(
            "{}: holdfast compared with {}: ratio {median:.2} ({minimum:.2} to {maximum:.2})\n",
            comparison.cell,
            label(&comparison.against)
        )
    };
    comparisons.iter().map(line).collect()
}

/// Formats a number with about three significant digits and an SI prefix.
pub(crate) fn format_si(value: f64) -> String {
    let (scaled, prefix) = match value {
        value if value >= 1e9 => (value / 1e9, "G"),
        value if value >= 1e6 => (value / 1e6, "M"),
        value if value >= 1e4 => (value / 1e3, "k"),
        value => (value, ""),
    };
    let decimals = match scaled {
        scaled if scaled >= 100.0 => 0,
        scaled if scaled >= 10.0 => 1,
        _ => 2,
    };
    format!("{scaled:.decimals$}{prefix}")
}

#[cfg(test)]
mod tests {
    use super::super::results::{BetterDirection, MeasuredValue, Metric, Results};
    use super::super::server::ServerKind;
    use super::*;

    #[test]
    fn numbers_are_formatted_with_si_prefixes() {
        let cases = [
            (0.0, "0.00"),
            (12.34, "12.3"),
            (9999.0, "9999"),
            (431_234.0, "431k"),
            (25_525_000.0, "25.5M"),
            (9.87e9, "9.87G"),
        ];
        for (value, expected) in cases {
            assert_eq!(format_si(value), expected);
        }
    }

    #[test]
    fn table_shows_each_servers_result_and_the_ratio_with_its_range() {
        let mut results = Results::default();
        let metric = Metric { name: "", unit: "packets/s", better: BetterDirection::Higher };
        for (server, value) in [(ServerKind::Holdfast, 860_000.0), (ServerKind::L2tpns, 430_000.0)] {
            let note = (server == ServerKind::Holdfast).then(|| "generator at its end".to_owned());
            results.add("udp-up", server, vec![MeasuredValue { metric, value, note }]);
        }
        assert_eq!(
            render(results.rows()),
            "udp-up  holdfast    860k  l2tpns    430k packets/s  ratio 2.00 (2.00 to 2.00)  \
             [holdfast: generator at its end]\n"
        );
    }
}
