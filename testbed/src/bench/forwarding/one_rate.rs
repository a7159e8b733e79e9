//! `bench --one-rate` and the suite `rates`: whether three members together hold a subscriber's TCP downloads to one
//! rate limit.

mod downloads;

use std::ops::{Range, RangeInclusive};
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fmt, thread};

use holdfast_lab::node_api;
use serde::Serialize;

use self::downloads::{HOSTS, Host, NEIGHBOUR, NETWORKS, Subscribers};
use super::anchored::lac;
use super::anchored::topology::{ClusterOptions, ClusterTopology};
use super::cores;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The rate that the subscriber should get in every case, in Mbit/s.
const RATE: f64 = 10.0;
/// Accepted averages, in percent of that rate.
const AT_RATE: RangeInclusive<f64> = 95.0..=105.0;
const UP_TO_RATE: RangeInclusive<f64> = 0.0..=105.0;
/// A single flow loses some of the rate to its slow start and after each loss, also on a standalone node.
const ONE_FLOW: RangeInclusive<f64> = 85.0..=110.0;
/// The seconds after an event that count.
const SETTLED: Range<u64> = 2..10;
/// The members forget the last downloads within this time.
const PAUSE: Duration = Duration::from_secs(2);

const SLOW_PATH: &str = "slow-path";
/// The name of each case, the subscriber's policy, and the rate of an aggregate that a second subscriber fills.
const CASES: [(&str, &str, Option<&str>); 5] = [
    ("shaped", "rate_down = '10M'", None),
    ("policed", "rate_down = '10M'\nrate_mode = 'police'", None),
    (SLOW_PATH, "rate_down = '10M'", None),
    ("aggregate-own-rate", "rate_down = '10M'", Some("25M")),
    ("aggregate-share", "rate_down = '100M'", Some("20M")),
];

/// Result of [`one_rate`].
#[derive(Debug, Serialize)]
pub(crate) struct OneRateResult {
    case: &'static str,
    rows: Vec<PhaseResult>,
}

#[derive(Debug, Serialize)]
struct PhaseResult {
    phase: &'static str,
    average_percent: f64,
    percent_by_second: Vec<f64>,
    /// From the event to the start of the first half second in which the traffic was within 5 % of the rate.
    settled_ms: Option<u64>,
    is_as_expected: bool,
}

/// Runs the cases whose name contains `filter`, each on a new cluster.
pub(crate) fn one_rate(
    program: &Path,
    filter: &str,
) -> impl Iterator<Item = (&'static str, Result<OneRateResult>)> {
    let run = move |case, policy, aggregate: Option<&str>| {
        let options = ClusterOptions { has_ipv6: true, has_fast_path: case != SLOW_PATH };
        let cores = cores::CpuCoreAssignment { server: cores::allowed()?, others: Vec::new() };
        let bed = ClusterTopology::build(3, program, &cores, configuration(policy, aggregate), options)?;
        let mut run = Run { subscribers: Subscribers::connect(&bed)?, bed, rows: Vec::new() };
        let _neighbour = run.subscribers.download(&run.bed, aggregate.map(|_| NEIGHBOUR).as_slice())?;
        run.healthy(options.has_fast_path).and_then(|()| run.failures())?;
        Ok(OneRateResult { case, rows: run.rows })
    };
    let wanted = CASES.into_iter().filter(move |(case, ..)| case.contains(filter));
    wanted.map(move |(case, policy, aggregate)| (case, run(case, policy, aggregate)))
}

fn configuration(policy: &str, aggregate: Option<&str>) -> String {
    // The LAC names its subscribers from 257 on.
    let users = lac::users()
        .replace("\"257\"\n", &format!("'257'\npolicy = 'limited'\n{}", NETWORKS[0]))
        .replace("\"258\"\n", &format!("'258'\n{}", NETWORKS[1]));
    let aggregate = aggregate.map(|rate| format!("[[aggregate]]\nname = 'all'\nrate_down = '{rate}'\n"));
    format!("{users}[[policy]]\nname = 'limited'\n{policy}\n{}", aggregate.unwrap_or_default())
}

struct Run {
    subscribers: Subscribers,
    bed: ClusterTopology,
    rows: Vec<PhaseResult>,
}

impl Run {
    fn healthy(&mut self, has_fast_path: bool) -> Result<()> {
        thread::sleep(PAUSE);
        let one = self.subscribers.download(&self.bed, &[2])?;
        self.measure("one download", &HOSTS, Instant::now(), 0..4, ONE_FLOW);
        drop(one);
        thread::sleep(PAUSE);
        let _nine = self.subscribers.download(&self.bed, &HOSTS.repeat(3))?;
        self.measure("nine downloads", &HOSTS, Instant::now(), SETTLED, AT_RATE);
        let why = self.bed.members[0].node.ask(&["why", "257"])?;
        if !why.contains("Nodes 1, 2 and 3 forward the downstream traffic") {
            return Err(format!("`why` does not name the nodes:\n{why}").into());
        }
        for member in &self.bed.members {
            let status = member.node.status()?;
            let counted =
                ["rates_divided_total", "fast_path_total"].map(|name| node_api::counter(&status, name) > 0);
            if counted != [true, has_fast_path] {
                return Err(
                    format!("a member has divided a rate, and has used the fast path: {counted:?}").into()
                );
            }
        }
        Ok(())
    }

    /// The core keeps its route to the failed member, so only the other members' parts can make up for its traffic.
    fn failures(&mut self) -> Result<()> {
        let nine = self.subscribers.download(&self.bed, &HOSTS.repeat(3))?;
        thread::sleep(PAUSE);
        let start = Instant::now();
        self.bed.partition_third("add")?;
        self.measure("3 is cut off: 1 and 2", &[1, 2], start, SETTLED, AT_RATE);
        self.measure("3 is cut off: 3", &[3], start, 0..SETTLED.end, UP_TO_RATE);
        drop(nine);
        self.bed.partition_third("del")?;
        thread::sleep(PAUSE);
        let _nine = self.subscribers.download(&self.bed, &HOSTS.repeat(3))?;
        self.measure("3 is back", &HOSTS, Instant::now(), SETTLED, AT_RATE);
        let start = Instant::now();
        self.bed.members[2].node.daemon.kill()?;
        self.measure("3 is killed: 1 and 2", &[1, 2], start, SETTLED, AT_RATE);
        Ok(())
    }

    fn measure(
        &mut self,
        phase: &'static str,
        hosts: &[Host],
        start: Instant,
        seconds: Range<u64>,
        expected: RangeInclusive<f64>,
    ) {
        let at = |ms| start + Duration::from_millis(ms);
        let percent = |from, to| 100.0 * self.subscribers.rate(hosts, at(from)..at(to)) / RATE;
        let average_percent = percent(seconds.start * 1_000, seconds.end * 1_000);
        self.rows.push(PhaseResult {
            phase,
            average_percent,
            percent_by_second: (0..seconds.end)
                .map(|second| percent(second * 1_000, (second + 1) * 1_000))
                .collect(),
            settled_ms: (0..seconds.end * 1_000 - 500)
                .step_by(100)
                .find(|ms| AT_RATE.contains(&percent(*ms, ms + 500))),
            is_as_expected: expected.contains(&average_percent),
        });
    }
}

impl OneRateResult {
    /// Whether the average of each phase was in its accepted range.
    pub(crate) fn is_as_expected(&self) -> bool {
        self.rows.iter().all(|row| row.is_as_expected)
    }
}

impl fmt::Display for OneRateResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:<24} of the rate   settled  each second, in %", self.case)?;
        self.rows.iter().try_for_each(|row| {
            let settled = row.settled_ms.map_or("-".to_owned(), |ms| format!("{ms} ms"));
            let remark = if row.is_as_expected { "" } else { "  out of range" };
            write!(
                f,
                "\n  {:<22} {:>9.1} % {settled:>9}  {:.0?}{remark}",
                row.phase, row.average_percent, row.percent_by_second
            )
        })
    }
}
