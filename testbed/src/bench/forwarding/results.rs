//! Collects benchmark results into rows with each server's values and their ratios, and defines the JSON
//! format.

use serde::{Deserialize, Serialize};

use super::server::ServerKind;

/// Version of the file that `--json` writes.
pub(crate) const FORMAT: u32 = 1;

/// Unit of the CPU time per packet on the server's core.
pub(crate) const COST: &str = "ns/packet of the core";

// Like `COST`, these values of `unit` and `against` are part of the JSON format.
// `table::label` has their printed form.
pub(crate) const RATE_EXCESS: &str = "% above the rate";
pub(crate) const MEMORY: &str = "octets";
pub(crate) const SESSION_MEMORY: &str = "octets/session";
pub(crate) const WITHOUT_RATES: &str = "itself without rates";
pub(crate) const WITHOUT_RULES: &str = "itself without rates and filters";
pub(crate) const WITHOUT_SWITCHING: &str = "serving the sessions itself";

/// Name and unit of a measured value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Metric {
    /// Appended to the case's name. Empty for the case's main result.
    pub name: &'static str,
    pub unit: &'static str,
    pub better: BetterDirection,
}

/// Whether higher or lower values are better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum BetterDirection {
    Higher,
    Lower,
}

/// One measured value.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct MeasuredValue {
    pub metric: Metric,
    /// NaN if the measurement gave no result.
    pub value: f64,
    /// A remark that is printed with the value.
    pub note: Option<String>,
}

/// Minimum, median and maximum of some values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct MinMedianMax {
    pub minimum: f64,
    pub median: f64,
    pub maximum: f64,
}

impl MinMedianMax {
    /// Returns `None` if `values` is empty.
    pub(crate) fn of(values: &[f64]) -> Option<Self> {
        let mut sorted = values.to_vec();
        sorted.sort_by(f64::total_cmp);
        let middle = sorted.len() / 2;
        let median = if sorted.len().is_multiple_of(2) && middle > 0 {
            f64::midpoint(sorted[middle - 1], sorted[middle])
        } else {
            *sorted.get(middle)?
        };
        Some(Self { minimum: *sorted.first()?, median, maximum: *sorted.last()? })
    }
}

/// One server's values in a row.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ServerMeasurements {
    pub server: ServerKind,
    /// One value per round. `None` if the round gave no result; a note explains why.
    pub values: Vec<Option<f64>>,
    /// All zero if no round gave a result.
    pub range: MinMedianMax,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// One line of the table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ResultRow {
    pub cell: String,
    pub unit: String,
    pub better: BetterDirection,
    pub servers: Vec<ServerMeasurements>,
    /// Holdfast's value divided by l2tpns's value of the same round.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ratio: Option<MinMedianMax>,
}

impl ResultRow {
    pub(crate) fn of(&self, server: ServerKind) -> Option<&ServerMeasurements> {
        self.servers.iter().find(|values| values.server == server)
    }
}

/// The rows collected so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Results {
    rows: Vec<ResultRow>,
}

impl Results {
    /// Adds a server's readings for one case.
    pub(crate) fn add(&mut self, cell: &str, server: ServerKind, readings: Vec<MeasuredValue>) {
        for reading in readings {
            let name = match reading.metric.name {
                "" => cell.to_owned(),
                metric => format!("{cell} {metric}"),
            };
            let row = self.row(name, reading.metric);
            let values = match row.servers.iter().position(|values| values.server == server) {
                Some(position) => &mut row.servers[position],
                None => row.servers.push_mut(ServerMeasurements {
                    server,
                    values: Vec::new(),
                    range: MinMedianMax::default(),
                    notes: Vec::new(),
                }),
            };
            values.values.push(Some(reading.value).filter(|value| !value.is_nan()));
            let samples: Vec<f64> = values.values.iter().copied().flatten().collect();
            values.range = MinMedianMax::of(&samples).unwrap_or_default();
            values.notes.extend(reading.note.filter(|note| !values.notes.contains(note)));
            row.ratio = ratio(row, ServerKind::Holdfast, row, ServerKind::L2tpns);
        }
    }

    pub(crate) fn rows(&self) -> &[ResultRow] {
        &self.rows
    }

    fn row(&mut self, cell: String, metric: Metric) -> &mut ResultRow {
        match self.rows.iter().position(|row| row.cell == cell) {
            Some(position) => &mut self.rows[position],
            None => self.rows.push_mut(ResultRow {
                cell,
                unit: metric.unit.to_owned(),
                better: metric.better,
                servers: Vec::new(),
                ratio: None,
            }),
        }
    }
}

/// Divides the values of `server` in `row` by those of `other` in `other_row`, round by round.
fn ratio(
    row: &ResultRow,
    server: ServerKind,
    other_row: &ResultRow,
    other: ServerKind,
) -> Option<MinMedianMax> {
    let (ours, theirs) = (row.of(server)?, other_row.of(other)?);
    let pairs = ours.values.iter().zip(&theirs.values);
    let ratios: Vec<f64> = pairs
        .filter_map(|(ours, theirs)| Some((*ours)? / (*theirs)?))
        .filter(|ratio| ratio.is_finite())
        .collect();
    MinMedianMax::of(&ratios)
}

/// The file that `--json` writes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct JsonReport {
    pub format: u32,
    /// Seconds since 1970.
    pub time: u64,
    pub machine: MachineInfo,
    /// Versions of the servers.
    pub versions: Vec<(ServerKind, String)>,
    /// Host and interface settings, which are the same for all servers.
    pub settings: Vec<String>,
    pub rows: Vec<ResultRow>,
    pub comparisons: Vec<Comparison>,
}

/// The ratio of a Holdfast result to a reference, in addition to the row's own ratio to l2tpns.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Comparison {
    pub cell: String,
    /// Description of the reference.
    pub against: String,
    pub ratio: MinMedianMax,
}

/// Computes the comparisons: TCP against a minimal TUN forwarder ("bare"), several packet threads (shards)
/// against one, the cost of rate limits and tunnel switching, and the XDP fast path.
pub(crate) fn comparisons(all: &[ResultRow]) -> Vec<Comparison> {
    // Secondary metrics have a space in their row name.
    let rows: Vec<&ResultRow> = all.iter().filter(|row| !row.cell.contains(' ')).collect();
    let against_bare = rows.iter().filter_map(|row| {
        let ratio = ratio(row, ServerKind::Holdfast, row, ServerKind::Bare)?;
        Some(Comparison { cell: row.cell.clone(), against: "the bare forwarder".into(), ratio })
    });
    let against_one_shard = rows.iter().filter_map(|row| {
        let (_, cell) = row.cell.split_once("-shards/")?;
        let one = rows.iter().find(|row| row.cell == cell)?;
        Some(Comparison {
            cell: row.cell.clone(),
            against: "one shard on one core".into(),
            ratio: ratio(row, ServerKind::Holdfast, one, ServerKind::Holdfast)?,
        })
    });
    let against_itself = rows.iter().filter_map(|row| {
        let of = |kind| ratio(row, kind, row, ServerKind::Holdfast);
        let without_rates = of(ServerKind::Rated).map(|ratio| (WITHOUT_RATES, ratio));
        let (against, ratio) =
            without_rates.or_else(|| Some((WITHOUT_SWITCHING, of(ServerKind::Forwarding)?)))?;
        Some(Comparison { cell: row.cell.clone(), against: against.into(), ratio })
    });
    let against_baseline = all.iter().filter_map(|row| {
        Some(Comparison {
            cell: row.cell.clone(),
            against: "the baseline".into(),
            ratio: ratio(row, ServerKind::Holdfast, row, ServerKind::Baseline)?,
        })
    });
    against_bare
        .chain(against_baseline)
        .chain(against_one_shard)
        .chain(against_itself)
        .chain(fast_path_comparisons(all))
        .collect()
}

/// Compares the fast path's packet rate, CPU cost and latency with those of the other servers; a ratio above
/// 1 is better. Also compares L2TPv3, filters and IPv6 with the same path without them.
fn fast_path_comparisons(rows: &[ResultRow]) -> Vec<Comparison> {
    let mut found = Vec::new();
    for row in rows {
        let mut add = |server, other_row: &ResultRow, other, against: &str| {
            let ratio = match row.unit.as_str() {
                "packets/s" => ratio(row, server, other_row, other),
                COST | "us" => ratio(other_row, other, row, server),
                _ => None,
            };
            found.extend(ratio.map(|ratio| Comparison {
                cell: row.cell.clone(),
                against: against.into(),
                ratio,
            }));
        };
        add(ServerKind::Fast, row, ServerKind::Holdfast, "its slow path");
        add(ServerKind::Fast, row, ServerKind::L2tpns, "l2tpns");
        add(ServerKind::Fast, row, ServerKind::Kernel, "a kernel that only routes");
        add(ServerKind::V3, row, ServerKind::Holdfast, "L2TPv2 on the slow path");
        add(ServerKind::FastV3, row, ServerKind::Fast, "L2TPv2 on the fast path");
        add(ServerKind::Ruled, row, ServerKind::Fast, WITHOUT_RULES);
        let ipv4 = row.cell.replace("-ipv6", "");
        if let Some(ipv4) = rows.iter().find(|other| other.cell == ipv4 && ipv4 != row.cell) {
            add(ServerKind::Fast, ipv4, ServerKind::Fast, "itself with IPv4");
        }
    }
    found
}

/// The machine that ran the benchmark.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct MachineInfo {
    pub processor: String,
    pub cores: usize,
    pub kernel: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: Metric = Metric { name: "", unit: "packets/s", better: BetterDirection::Higher };

    fn reading(value: f64) -> Vec<MeasuredValue> {
        vec![MeasuredValue { metric: RATE, value, note: (value > 500.0).then(|| "fast".to_owned()) }]
    }

    #[test]
    fn ratios_pair_values_of_the_same_round() {
        let mut results = Results::default();
        for (ours, theirs) in [(200.0, 100.0), (900.0, 300.0), (600.0, 600.0)] {
            results.add("up", ServerKind::Holdfast, reading(ours));
            results.add("up", ServerKind::L2tpns, reading(theirs));
        }
        let [row] = results.rows() else { panic!("expected one row: {results:?}") };
        let expected = MinMedianMax { minimum: 1.0, median: 2.0, maximum: 3.0 };
        assert_eq!(row.ratio, Some(expected));
        assert_eq!(row.of(ServerKind::Holdfast).unwrap().range.median, 600.0);
        assert_eq!(row.of(ServerKind::Holdfast).unwrap().notes, ["fast"]);
    }

    #[test]
    fn round_without_a_result_is_ignored() {
        let mut results = Results::default();
        for (ours, theirs) in [(200.0, f64::NAN), (300.0, 100.0)] {
            results.add("up", ServerKind::Holdfast, reading(ours));
            results.add("up", ServerKind::L2tpns, reading(theirs));
        }
        let row = &results.rows()[0];
        assert_eq!(row.ratio.map(|ratio| (ratio.minimum, ratio.maximum)), Some((3.0, 3.0)));
        let theirs = row.of(ServerKind::L2tpns).unwrap();
        assert_eq!((&theirs.values[..], theirs.range.median), (&[None, Some(100.0)][..], 100.0));
    }

    #[test]
    fn no_ratio_if_the_reference_is_missing_or_zero() {
        let mut results = Results::default();
        results.add("up", ServerKind::Holdfast, reading(1.0));
        assert_eq!(results.rows()[0].ratio, None);
        results.add("up", ServerKind::L2tpns, reading(0.0));
        assert_eq!(results.rows()[0].ratio, None);
    }

    #[test]
    fn multi_shard_and_tcp_results_are_compared_with_their_baselines() {
        let mut results = Results::default();
        results.add("tcp-up-f1", ServerKind::Holdfast, reading(8.0));
        results.add("tcp-up-f1", ServerKind::Bare, reading(10.0));
        results.add("2-shards/tcp-up-f1", ServerKind::Holdfast, reading(12.0));
        let found: Vec<(String, f64)> = comparisons(results.rows())
            .into_iter()
            .map(|comparison| (comparison.cell, comparison.ratio.median))
            .collect();
        assert_eq!(found, [("tcp-up-f1".to_owned(), 0.8), ("2-shards/tcp-up-f1".to_owned(), 1.5)]);
    }

    #[test]
    fn fast_path_is_compared_by_packet_rate_and_cpu_cost() {
        let mut results = Results::default();
        let cost = Metric { name: "cost", unit: COST, better: BetterDirection::Lower };
        for (server, rate, nanoseconds) in
            [(ServerKind::Fast, 600.0, 200.0), (ServerKind::L2tpns, 100.0, 1800.0)]
        {
            let cost = MeasuredValue { metric: cost, value: nanoseconds, note: None };
            results.add("fast/up", server, [reading(rate), vec![cost]].concat());
        }
        results.add("fast/up-ipv6", ServerKind::Fast, reading(300.0));
        let found: Vec<(String, String, f64)> = comparisons(results.rows())
            .into_iter()
            .map(|comparison| (comparison.cell, comparison.against, comparison.ratio.median))
            .collect();
        let expected = [
            ("fast/up", "l2tpns", 6.0),
            ("fast/up cost", "l2tpns", 9.0),
            ("fast/up-ipv6", "itself with IPv4", 0.5),
        ];
        assert_eq!(found, expected.map(|(cell, against, ratio)| (cell.into(), against.into(), ratio)));
    }

    #[test]
    fn json_rows_have_the_documented_format() {
        let mut results = Results::default();
        results.add("udp-up-plain-64-s1", ServerKind::Holdfast, reading(2.0));
        results.add("udp-up-plain-64-s1", ServerKind::L2tpns, reading(1.0));
        let text = serde_json::to_value(results.rows()).unwrap();
        let expected = serde_json::json!([{
            "cell": "udp-up-plain-64-s1",
            "unit": "packets/s",
            "better": "higher",
            "servers": [
                {"server": "holdfast", "values": [2.0], "range": {"minimum": 2.0, "median": 2.0, "maximum": 2.0}},
                {"server": "l2tpns", "values": [1.0], "range": {"minimum": 1.0, "median": 1.0, "maximum": 1.0}},
            ],
            "ratio": {"minimum": 2.0, "median": 2.0, "maximum": 2.0},
        }]);
        assert_eq!(text, expected);
        let rows: Vec<ResultRow> = serde_json::from_value(expected).unwrap();
        assert_eq!(rows, results.rows());
    }

    #[test]
    fn holdfast_is_compared_with_the_baseline_binary() {
        let mut results = Results::default();
        results.add("setup", ServerKind::Baseline, reading(200.0));
        results.add("setup", ServerKind::Holdfast, reading(300.0));
        let found = comparisons(results.rows());
        assert_eq!((found[0].against.as_str(), found[0].ratio.median), ("the baseline", 1.5));
    }
}
