//! Decides once per second which tunnels the packet threads probe with LCP echoes, and how often.
//!
//! Members coordinate by exchanging *claims*: which tunnels each receives packets from, and which it probes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_cluster::Initiator;
use holdfast_cluster::liveness::Health;
use holdfast_dataplane::probe::ProbeSettings;
use holdfast_members::Members;
use holdfast_protocol::TunnelId;
use holdfast_table::indexes::directory::TunnelIndexEntry;
use holdfast_telemetry::metrics::Limit;

use super::LineQualityHandle;
use super::cpu_budget::{CpuBudget, PROBE_RATE_AFTER_STALL, probe_rate};
use super::fault_monitor::FaultMonitor;
use super::messages::Message;
use super::prober_election::{self, ProberCandidate, ProberClaim};

/// This node receives a tunnel's traffic if a packet has arrived within this time.
const RECEIVING_WINDOW: Duration = Duration::from_secs(3);
/// The probe interval of a node without a quorum, for tunnels whose packets it does not receive. Another
/// member probably probes them too, and a CPE that rate-limits echoes would drop that member's probes.
const SEARCH_INTERVAL: Duration = Duration::from_secs(10);

/// This many additional sessions within a second indicate a mass redial. Probing then pauses for
/// [`REDIAL_PAUSE`], to leave CPU time and socket buffers to the calls.
const REDIAL_SESSIONS: usize = 100;
const REDIAL_PAUSE: Duration = Duration::from_secs(5);
const REDIAL_SAMPLE_PERIOD_S: u64 = 30;

/// The state of probing, for `holdfast status`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ProbingStatus {
    pub slowdown: u16,
    /// Whether the cause of the slowdown is a member that has stalled.
    pub is_backing_off: bool,
}

/// Computes the probe plan of each tunnel.
#[derive(Debug, Default)]
pub(crate) struct ProbePlanner {
    budget: CpuBudget,
    monitor: FaultMonitor,
    /// When the budget was last updated, and the time that probing had taken by then.
    measured: Option<(Duration, Duration)>,
    probed: BTreeSet<TunnelId>,
    /// Whether every live member has sent claims. Until then, the prober of a tunnel is not known.
    has_started: bool,
    /// The number of sessions a second ago.
    sessions: Option<usize>,
    redial_until: Duration,
}

impl ProbePlanner {
    /// Updates the probe plan of each established tunnel in `tunnels`, and sends this node's claims to the
    /// other members.
    pub(super) fn plan(
        &mut self,
        quality: &LineQualityHandle,
        now: Duration,
        tunnels: &BTreeMap<TunnelId, TunnelIndexEntry>,
    ) {
        let (common, config) = (&quality.common, quality.common.config.load());
        let (published, members) = (common.table.published(), common.members.as_deref());
        let status = ProbingStatus {
            slowdown: self.slowdown(quality, now),
            is_backing_off: self.budget.is_backing_off(),
        };
        *quality.status.lock() = status;
        self.has_started = self.has_started
            || members.is_none_or(|members| {
                let senders = BTreeSet::from_iter(quality.claims.lock().senders(now).chain([published.me()]));
                members.alive().is_subset(&senders)
            });
        let mut claims = self.claims(now, tunnels);
        let candidates = members.map(|members| candidates(quality, members, now, &claims));
        self.monitor.update(quality, now, tunnels, candidates.as_deref().unwrap_or_default());
        let is_isolated = members.is_some_and(Members::lacks_quorum);
        let keepalive_s = (config.ppp.echo_interval.as_secs_f64() * 2.0 / 3.0).ceil() as u8;
        if published.mass_redial.current().is_some() || !published.mass_redial.needed_timeout(now).is_zero() {
            self.redial_until = now + REDIAL_PAUSE;
        }
        let may_probe = !self.is_mass_redial(now, common.directory.sessions()) && self.has_started;
        let mut intervals = BTreeMap::new();
        self.probed.clear();
        for (id, facts) in tunnels {
            let owner = published.owner(id.group());
            let is_prober = candidates
                .as_ref()
                .is_none_or(|all| prober_election::prober(all, *id, owner) == Some(published.me()));
            let profile = (facts.initiator == Initiator::Peer).then_some(&*facts.profile);
            let interval = *intervals.entry(profile).or_insert_with(|| config.probe_interval(profile));
            let is_searching = is_isolated && !claims[id].hears && !interval.is_zero();
            let interval = if is_searching { interval.max(SEARCH_INTERVAL) } else { interval };
            facts.shared.set_plan(ProbeSettings {
                node: published.me().get() as u32,
                interval_s: if may_probe { interval.as_secs() as u16 * status.slowdown } else { 0 },
                is_prober,
                keepalive_s: if published.owns(*id) { 0 } else { keepalive_s },
            });
            claims.entry(*id).or_default().probes = is_prober;
            self.probed.extend(is_prober.then_some(*id));
        }
        quality.send_to_all(&Message::Claims(prober_election::encode(&claims)));
    }

    /// The shortest time between two reads of all sessions, in seconds. It is longer during a mass redial.
    pub(crate) fn sample_period_min_s(&self, now: Duration) -> u64 {
        if now < self.redial_until { REDIAL_SAMPLE_PERIOD_S } else { 1 }
    }

    fn is_mass_redial(&mut self, now: Duration, sessions: usize) -> bool {
        if self.sessions.replace(sessions).is_some_and(|before| sessions >= before + REDIAL_SESSIONS) {
            self.redial_until = now + REDIAL_PAUSE;
        }
        now < self.redial_until
    }

    fn claims(
        &self,
        now: Duration,
        tunnels: &BTreeMap<TunnelId, TunnelIndexEntry>,
    ) -> BTreeMap<TunnelId, ProberClaim> {
        let claim = |id, facts: &TunnelIndexEntry| ProberClaim {
            hears: facts.shared.last_received().is_some_and(|at| now < at + RECEIVING_WINDOW),
            probes: self.probed.contains(id),
        };
        tunnels.iter().map(|(id, facts)| (*id, claim(id, facts))).collect()
    }

    fn slowdown(&mut self, quality: &LineQualityHandle, now: Duration) -> u16 {
        let (common, percent) = (&quality.common, quality.common.config.load().quality.cpu_percent);
        let used: Duration = common.dataplane.totals().iter().map(|shard| shard.probing).sum();
        let (then, before) = self.measured.replace((now, used)).unwrap_or((now, used));
        if let Some(members) = &common.members
            && members.alive().iter().any(|node| members.health(*node) != Health::Well)
        {
            let (config, directory) = (common.config.load(), &common.directory);
            let lacs = config.lacs.iter();
            let exceptions =
                lacs.filter_map(|lac| Some((directory.sessions_of_profile(&lac.name), lac.probe_interval?)));
            let rate = probe_rate(directory.sessions(), config.quality.probe_interval, exceptions);
            self.budget.note_stall(rate);
        }
        let slowdown = self.budget.update(used - before, now - then, percent);
        common.metrics.set_limit(Limit::ProbeCpu, percent.into());
        common.metrics.set_current(Limit::ProbeCpu, self.budget.percent());
        common.metrics.set_limit(Limit::ProbeRateAfterStall, PROBE_RATE_AFTER_STALL);
        if slowdown > quality.slowdown() {
            common.metrics.hit(match self.budget.is_backing_off() {
                true => Limit::ProbeRateAfterStall,
                false => Limit::ProbeCpu,
            });
        }
        slowdown
    }
}

/// Returns the candidates for probing: this node and the live members that send claims, except witnesses.
fn candidates(
    quality: &LineQualityHandle,
    members: &Members,
    now: Duration,
    own: &BTreeMap<TunnelId, ProberClaim>,
) -> Vec<ProberCandidate> {
    let (me, claims) = (quality.common.table.published().me(), quality.claims.lock());
    let others = claims.senders(now).filter(|node| members.is_alive(*node));
    let candidate = |node| ProberCandidate {
        node,
        has_route: !members.reachability(node).lacs.is_absent(),
        claims: if node == me { own.clone() } else { claims.of(node) },
    };
    others.chain([me]).filter(|node| !members.is_witness(*node)).map(candidate).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_are_read_less_often_during_a_mass_redial() {
        let mut planner = ProbePlanner::default();
        for (second, sessions, period_s) in [(1, 0, 1), (2, 99, 1), (3, 199, 30), (7, 199, 30), (8, 199, 1)] {
            let now = Duration::from_secs(second);
            planner.is_mass_redial(now, sessions);
            assert_eq!(planner.sample_period_min_s(now), period_s, "at {second} s");
        }
    }
}
