//! The standing checks: invariants for billing, logins and cleanup that are verified during every scenario
//! with RADIUS.
//!
//! 1. Each session is billed the bytes that were forwarded, its counters never decrease, and each Start has
//!    its Stop.
//! 2. Logins succeed within 30 seconds while there is a healthy quorum and RADIUS answers.
//! 3. Line quality graphs show no loss that did not happen.
//! 4. After the last session has ended, no tunnel, address or pending accounting record is left.
//!
//! [`recorder`], [`canaries`] (background subscribers that no scenario touches) and this file collect the
//! data. [`forwarding`] is a separate check, which needs no RADIUS. The other modules do no I/O.

pub mod billing;
mod canaries;
pub mod forwarding;
pub mod meter;
mod recorder;
mod service_checks;
#[cfg(test)]
mod tests;
pub mod timeline;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use holdfast_api::{QualityQueryTarget, Reply, Request, TunnelInfo};

use self::billing::BillingComparison;
use self::canaries::CanarySubscribers;
use self::service_checks::{LOGIN_LIMIT, NodeSnapshot};
use super::error::{Error, Result};
use super::node::Node;
use super::topology::{ChaosLab, FIRST_LAC, LACS};
use crate::load_generator::{Command, Simulator};
use crate::node_api;

pub(crate) use self::canaries::CANARY;
pub(crate) use self::recorder::{FaultRegistry, LabRecorder};

/// How long the nodes may take to release everything. Covers the longest pause between two attempts to
/// deliver an accounting record, and a tunnel's retransmissions.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(75);
const POLL: Duration = Duration::from_millis(500);
/// The longest period that a graph shows at full resolution.
const GRAPH_SECONDS: u64 = 24 * 3600;
/// Number of LAC addresses after those of the fixture. A scenario that uses them must close their tunnels.
const FURTHER_LACS: u16 = 16;
/// Maximum violations listed per check and review.
const LISTED_MAX: usize = 6;

/// The checks of one scenario.
#[derive(Debug)]
pub struct InvariantChecks {
    /// Whether the cleanup check waits until closed tunnels are deleted. They are kept for 31 seconds to
    /// acknowledge retransmissions (RFC 2661 §5.7), so short scenarios do not wait.
    pub waits_for_closed_tunnels: bool,
    canaries: CanarySubscribers,
    /// The Acct-Session-Ids whose Stop has been checked.
    checked: BTreeSet<String>,
    balances: Vec<BillingComparison>,
    login_delays: Vec<Duration>,
    /// For each user, the number of LCP echoes in the line quality graph, and the number of its time
    /// intervals already reported as wrong.
    graphs: BTreeMap<String, (u64, usize)>,
}

impl InvariantChecks {
    pub fn begin(bed: &ChaosLab) -> Result<Self> {
        let (origin, records) = (bed.recorder()?.origin, bed.radius()?.accounting());
        let earlier =
            billing::by_session(&records).into_iter().filter(|(_, bill)| bill.record("Stop").is_some());
        Ok(Self {
            canaries: CanarySubscribers::start(bed, origin, origin.elapsed().as_secs())?,
            checked: earlier.map(|(id, _)| id.to_owned()).collect(),
            waits_for_closed_tunnels: false,
            balances: Vec::new(),
            login_delays: Vec::new(),
            graphs: BTreeMap::new(),
        })
    }

    /// The violations of checks 1 to 3 since the last call.
    pub fn review(&mut self, bed: &ChaosLab) -> Result<Vec<String>> {
        Ok([self.check_bills(bed)?, self.check_logins(bed)?, self.check_graphs(bed)?].concat())
    }

    /// Closes the tunnels of the canaries and of `simulator`, and returns the remaining violations of all checks.
    pub fn finish(&mut self, bed: &ChaosLab, simulator: &mut Simulator) -> Result<Vec<String>> {
        let mut lacs = self.canaries.stop()?;
        let mut found = self.review(bed)?;
        lacs.request(&Command::Close)?;
        simulator.request(&Command::Close)?;
        found.extend(wait_until_empty(|| leftovers(bed, self.waits_for_closed_tunnels))?);
        found.extend(self.check_bills(bed)?);
        let (report, records) = (lacs.report()?, bed.radius()?.accounting());
        let recording = bed.recorder()?.recording();
        let own = billing::by_session(&records)
            .into_values()
            .filter(|bill| bill.user().starts_with(&self.canaries.prefix));
        let metered =
            own.filter(|bill| bill.label().is_some_and(|label| recording.meter.calls.contains_key(&label)));
        let (billed, opened) = (metered.count() as u64, report.sessions_established);
        if billed < opened {
            found.push(format!(
                "bills: only {billed} of the canaries' {opened} sessions have records and traffic"
            ));
        }
        found.extend(
            report
                .losses
                .iter()
                .map(|(reason, count)| format!("{count} canaries lost their session: {reason}")),
        );
        Ok(found)
    }

    /// Returns a one-line summary of what has been checked.
    pub fn summary(&self) -> String {
        let sum = |bytes: fn(&BillingComparison) -> u64| self.balances.iter().map(bytes).sum::<u64>();
        format!(
            "standing checks: {} bills lack {} of {} forwarded bytes ({} allowed); {} logins, the slowest in {:.1} s; {} probes",
            self.balances.len() / 2,
            sum(|it| it.forwarded.saturating_sub(it.billed)),
            sum(|it| it.forwarded),
            sum(|it| it.exempt),
            self.login_delays.len(),
            self.login_delays.iter().max().map_or(0.0, Duration::as_secs_f64),
            self.graphs.values().map(|(probes, _)| probes).sum::<u64>(),
        )
    }

    fn check_bills(&mut self, bed: &ChaosLab) -> Result<Vec<String>> {
        let (records, mut found) = (bed.radius()?.accounting(), Vec::new());
        for (id, bill) in billing::by_session(&records) {
            let Some(stop) = bill.record("Stop").filter(|_| self.checked.insert(id.to_owned())) else {
                continue;
            };
            let (mut wrong, recording) = (bill.inconsistencies(), bed.recorder()?.recording());
            if let Some(traffic) = bill.label().and_then(|label| recording.meter.calls.get(&label)) {
                let balances = billing::balances(stop, traffic, &recording.timeline);
                wrong.extend(balances.into_iter().filter_map(BillingComparison::violation));
                self.balances.extend(balances);
            }
            let ended = stop.get("Event-Timestamp").map_or("", String::as_str);
            found.extend(
                wrong.iter().map(|what| format!("session {id} of {}, ended {ended}: {what}", bill.user())),
            );
        }
        Ok(format_violations("bills", found))
    }

    fn check_logins(&mut self, bed: &ChaosLab) -> Result<Vec<String>> {
        let (timeline, mut found) = (bed.recorder()?.recording().timeline.clone(), Vec::new());
        for (subscriber, wait) in self.canaries.logins.try_iter() {
            let delay = service_checks::login_delay(&wait, &timeline);
            self.login_delays.push(delay);
            if delay > LOGIN_LIMIT {
                let prefix = &self.canaries.prefix;
                found.push(format!("{prefix}{subscriber} could not log in during {wait:.0?}, for {delay:.0?} with a quorum and RADIUS"));
            }
        }
        Ok(format_violations("logins", found))
    }

    fn check_graphs(&mut self, bed: &ChaosLab) -> Result<Vec<String>> {
        let node = running(bed).next().ok_or_else(|| Error::Unmet("no node runs".into()))?;
        let mut found = Vec::new();
        for user in self.canaries.steady_users() {
            let of = QualityQueryTarget::Line { user: user.clone(), line: None };
            let replies =
                node_api::send_request(&node.socket(), Request::Series { of, seconds: GRAPH_SECONDS })?;
            let Some(Reply::Series(series)) = replies.first() else {
                return Err(Error::Unmet(format!("{user} has no graph: {replies:?}")));
            };
            let spurious = service_checks::false_loss(&series.bins);
            let seen = (series.bins.iter().map(|bin| bin.probes).sum(), spurious.len());
            let (_, reported) = self.graphs.insert(user.clone(), seen).unwrap_or_default();
            found.extend(
                spurious.iter().skip(reported).map(|what| format!("{user} answered every probe, but {what}")),
            );
        }
        Ok(format_violations("graphs", found))
    }
}

fn leftovers(bed: &ChaosLab, with_closed_tunnels: bool) -> Result<Vec<String>> {
    let (mut found, mut online) = (Vec::new(), BTreeSet::new());
    for node in running(bed) {
        let socket = node.socket();
        let mut tunnels = node_api::tunnels(&socket)?;
        tunnels.retain(|tunnel| with_closed_tunnels || tunnel.state != "closed");
        let held = NodeSnapshot {
            tunnels,
            sessions: node_api::sessions(&socket)?,
            status: node_api::status(&socket)?,
        };
        found.extend(
            service_checks::leftovers(&held, must_be_closed)
                .iter()
                .map(|what| format!("node {} still has {what}", node.id)),
        );
        online.extend(held.sessions.into_iter().map(|session| session.acct_session_id));
    }
    let records = bed.radius()?.accounting();
    let open = billing::by_session(&records)
        .into_iter()
        .filter(|(id, bill)| bill.record("Stop").is_none() && !online.contains(*id));
    let open = open.map(|(id, bill)| format!("session {id} of {} has no Stop", bill.user()));
    Ok([format_violations("leftovers", found), format_violations("bills", open.collect())].concat())
}

/// Whether a tunnel belongs to a LAC that must have closed it by the end of [`InvariantChecks::finish`].
fn must_be_closed(tunnel: &TunnelInfo) -> bool {
    is_among(tunnel, FIRST_LAC, LACS + FURTHER_LACS) || is_canary_tunnel(tunnel)
}

/// Whether a tunnel belongs to the canaries. Matches by address, because L2TPv3 LACs use different host
/// names.
pub fn is_canary_tunnel(tunnel: &TunnelInfo) -> bool {
    is_among(tunnel, canaries::FIRST_LAC, canaries::LACS)
}

fn is_among(tunnel: &TunnelInfo, first: Ipv4Addr, count: u16) -> bool {
    let address = tunnel.peer.split(':').next().and_then(|address| address.parse::<Ipv4Addr>().ok());
    address.is_some_and(|it| it.to_bits().wrapping_sub(first.to_bits()) < count.into())
}

fn running(bed: &ChaosLab) -> impl Iterator<Item = &Node> {
    bed.nodes.values().filter(|node| node.pid().is_some())
}

fn wait_until_empty(find: impl Fn() -> Result<Vec<String>>) -> Result<Vec<String>> {
    let deadline = Instant::now() + CLEANUP_TIMEOUT;
    loop {
        std::thread::sleep(POLL);
        let found = find();
        if found.as_ref().is_ok_and(Vec::is_empty) || Instant::now() > deadline {
            return found;
        }
    }
}

fn format_violations(check: &str, mut found: Vec<String>) -> Vec<String> {
    let more = found.len().saturating_sub(LISTED_MAX);
    found.truncate(LISTED_MAX);
    found.extend((more > 0).then(|| format!("{more} more violations")));
    found.iter().map(|what| format!("{check}: {what}")).collect()
}
