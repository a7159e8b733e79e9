//! Checks that each session is billed the bytes that were forwarded, and that its counters never decrease.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::meter::{CallTraffic, ForwardedBytes, OneWayTraffic};
use super::timeline::{TimeSpan, Timeline};
use crate::freeradius::AccountingRecord;
use crate::load_generator::CallAccountingKey;

/// How late a counter report or a fault sample may be on a busy machine.
const SLACK: Duration = Duration::from_secs(2);
/// How often the nodes of a small cluster report their traffic counters to each other, plus [`SLACK`].
const INTERVAL: Duration = Duration::from_secs(5).saturating_add(SLACK);
/// Time from the end of a fault until the node has started, connected and caught up.
const REJOIN: Duration = Duration::from_secs(10);
/// The most that PPP adds to the pings of a switched session, averaged over all its frames.
const SWITCHED_OVERHEAD_BYTES: u64 = 20;

/// The records of one session, in the order in which the server wrote them.
#[derive(Debug, Default)]
pub struct SessionAccountingRecords<'a>(Vec<&'a AccountingRecord>);

/// Groups the accounting records by Acct-Session-Id.
pub fn by_session(records: &[AccountingRecord]) -> BTreeMap<&str, SessionAccountingRecords<'_>> {
    let mut bills = BTreeMap::<_, SessionAccountingRecords<'_>>::new();
    for record in records.iter().filter(|record| record.contains_key("User-Name")) {
        bills.entry(record["Acct-Session-Id"].as_str()).or_default().0.push(record);
    }
    bills
}

impl SessionAccountingRecords<'_> {
    pub(crate) fn user(&self) -> &str {
        &self.0[0]["User-Name"]
    }

    pub(crate) fn label(&self) -> Option<CallAccountingKey> {
        Some(CallAccountingKey {
            nas_port: self.0[0].get("NAS-Port")?.parse().ok()?,
            serial: self.0[0].get("Acct-Tunnel-Connection")?.parse().ok()?,
        })
    }

    pub fn record(&self, status: &str) -> Option<&AccountingRecord> {
        self.0.iter().copied().find(|record| record["Acct-Status-Type"] == status)
    }

    /// Lists a missing Start and decreasing counters.
    pub fn inconsistencies(&self) -> Vec<String> {
        let lacks_start = self.record("Start").is_none() && !self.0.iter().all(|it| is_failed_login(it));
        let mut found = Vec::from_iter(lacks_start.then(|| "no Start".to_owned()));
        for name in ["Input-Octets", "Output-Octets", "Input-Packets", "Output-Packets"] {
            let values = self.counter_values(name);
            if !values.is_sorted() {
                found.push(format!("Acct-{name} decreases: {values:?}"));
            }
        }
        found
    }

    /// Lists a counter once per record, without retransmissions. After a stall, the server's threads work off the
    /// queued copies in parallel, and can write one of them after the next record.
    fn counter_values(&self, name: &str) -> Vec<u64> {
        let mut seen = BTreeSet::new();
        let values = self.0.iter().filter_map(|record| {
            let (status, value) = (&record["Acct-Status-Type"], counter(record, name));
            let is_new = seen.insert((status, record.get("Acct-Session-Time"), value));
            (status != "Start" && is_new).then_some(value)
        });
        values.collect()
    }
}

/// Whether this is the Stop of a call that was accepted but never went online, which has no Start.
pub fn is_failed_login(record: &AccountingRecord) -> bool {
    record.get("Acct-Terminate-Cause").is_some_and(|cause| cause == "Service-Unavailable")
        && ["Session-Time", "Input-Octets", "Output-Octets"].iter().all(|name| counter(record, name) == 0)
}

fn counter(record: &AccountingRecord, name: &str) -> u64 {
    let number =
        |name: &str| record.get(&format!("Acct-{name}")).and_then(|value| value.parse().ok()).unwrap_or(0u64);
    let high = name.strip_suffix("Octets").map_or(0, |direction| number(&format!("{direction}Gigawords")));
    high << 32 | number(name)
}

/// Billed and forwarded bytes of one direction of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BillingComparison {
    direction: &'static str,
    pub billed: u64,
    pub forwarded: u64,
    /// The part of `forwarded` that may be unbilled because of a node failure.
    pub exempt: u64,
    offered: u64,
}

impl BillingComparison {
    pub fn violation(self) -> Option<String> {
        let Self { direction, billed, forwarded, exempt, offered } = self;
        (!(forwarded - exempt..=offered).contains(&billed)).then(|| {
            format!(
                "{billed} bytes billed {direction}, but the nodes received {offered} and forwarded {forwarded}; failures \
                 excuse {exempt}"
            )
        })
    }
}

/// Compares a Stop with the traffic of its session.
pub fn balances(
    stop: &AccountingRecord,
    traffic: &CallTraffic,
    timeline: &Timeline,
) -> [BillingComparison; 2] {
    let last = |flow: &OneWayTraffic| flow.forwarded.last().map(|it| it.at);
    let ended = last(&traffic.up).max(last(&traffic.down)).unwrap_or_default();
    // A session that is relayed to another LNS is billed for whole PPP frames, including control frames, but
    // the packet capture counts only pings.
    let overhead = |packets| match stop.contains_key("Tunnel-Server-Endpoint:1") {
        true => counter(stop, packets) * SWITCHED_OVERHEAD_BYTES,
        false => 0,
    };
    let mut by_node = BTreeMap::new();
    let mut is_exempt = |it: &&ForwardedBytes| {
        let spans = by_node.entry(it.node).or_insert_with(|| unbilled_periods(timeline, it.node, ended));
        spans.iter().any(|span| span.contains(&it.at))
    };
    [
        ("upstream", "Input-Octets", "Input-Packets", &traffic.up),
        ("downstream", "Output-Octets", "Output-Packets", &traffic.down),
    ]
    .map(|(direction, name, packets, flow)| BillingComparison {
        direction,
        billed: counter(stop, name),
        forwarded: flow.forwarded.iter().map(|it| it.bytes).sum(),
        exempt: flow.forwarded.iter().filter(&mut is_exempt).map(|it| it.bytes).sum(),
        offered: flow.offered + overhead(packets),
    })
}

/// The periods whose traffic through `node` may be missing from the bill of a session that ended at `ended`.
fn unbilled_periods(timeline: &Timeline, node: u8, ended: Duration) -> Vec<TimeSpan> {
    let with_interval = |span: &TimeSpan| span.start.saturating_sub(INTERVAL)..span.end;
    let (failures, faulty) =
        (timeline.failures(node), timeline.spans(REJOIN, |state| state.faulty.contains(&node)));
    let is_faulty = |at: &Duration| faulty.iter().any(|span| with_interval(span).contains(at));
    // A node that can neither reach the cluster nor write to disk has its counters only in memory, so a crash
    // loses them.
    let is_forgotten = |span: &TimeSpan| failures.iter().any(|at| span.contains(at) && is_faulty(at));
    let absences = timeline.spans(REJOIN, |state| state.cannot_report(node));
    let absences =
        absences.iter().map(with_interval).filter(|span| span.contains(&ended) || is_forgotten(span));
    // A Stop does not wait for the last report of a node that the cluster considers dead.
    let unreported = failures.iter().copied().chain(is_faulty(&ended).then_some(ended));
    unreported.map(|at| with_interval(&(at..at + SLACK))).chain(absences).collect()
}
