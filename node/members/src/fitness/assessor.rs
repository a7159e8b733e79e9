//! Detects what this node is missing (filters, RADIUS servers or RADIUS replies), and decides whether another
//! member should take over its work. This module does no I/O.
//!
//! A node is unfit, and gives up its tunnel groups, only while a healthy member has a strict subset of its
//! deficiencies. Some member therefore always stays fit, and a fault that all members share moves no groups.

mod accounting_relay_decision;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_cluster::NodeId;
use serde::{Deserialize, Serialize};

pub use self::accounting_relay_decision::AccountingRoute;
use holdfast_aaa::radius::client::AuthOrAccounting;
use holdfast_aaa::radius::client::reachability_checks::{
    GAP_MAX, REPLY_TIMEOUT, ServerGroupService, ServiceReachability,
};

use super::MissingCapability;

/// How long a member's fitness report is valid.
const REPORT_LIFETIME: Duration = Duration::from_secs(3);
/// How long this node's RADIUS checks (test requests) must have failed while those of another member
/// succeeded, to prove that the fault is local. It exceeds [`GAP_MAX`], so that an outage for all nodes
/// cannot hide between two replies.
const OUTAGE_PROOF_TIME: Duration = Duration::from_secs(6);
const _: () = assert!(OUTAGE_PROOF_TIME.as_millis() > GAP_MAX.as_millis());
/// A deficiency ends when checks have succeeded for this long, or when no session has used the missing filter
/// for this long.
const RECOVERY_TIME: Duration = Duration::from_secs(10);
/// How long another member must have fewer deficiencies before this node becomes unfit. Members that share a
/// fault report it within this time.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// A node that still has a deficiency requests no groups for this long after it was unfit.
const HOLD_DOWN: Duration = Duration::from_secs(60);

/// A member's report on its own fitness.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FitnessReport {
    pub lacks: BTreeSet<MissingCapability>,
    /// Whether the member should own no tunnel groups.
    pub is_unfit: bool,
    /// Whether the member authenticates subscribers with RADIUS.
    pub has_radius: bool,
    /// The server groups for which the member has an accounting server.
    pub accounts: BTreeSet<String>,
    /// The RADIUS services that the member suspects of an outage, and that all members should check.
    pub doubts: BTreeSet<ServerGroupService>,
    /// The member's results for the services that are being checked.
    pub reach: Vec<(ServerGroupService, ServiceReachability)>,
}

/// The state of another member, apart from its fitness report.
#[derive(Clone, Copy, Debug, Default)]
pub struct OtherMemberState {
    /// Whether the member could take over tunnel groups now.
    pub is_healthy: bool,
    pub is_witness: bool,
}

/// The inputs of one assessment.
#[derive(Clone, Debug, Default)]
pub struct FitnessInputs {
    pub me: NodeId,
    pub is_witness: bool,
    pub is_in_maintenance: bool,
    pub owns_groups: bool,
    /// See [`FitnessReport::has_radius`].
    pub has_radius: bool,
    pub has_local_users: bool,
    /// The configuration was reloaded since the last assessment.
    pub is_reloaded: bool,
    pub missing_filters: BTreeSet<String>,
    /// The reachability of every configured RADIUS service.
    pub reach: BTreeMap<ServerGroupService, ServiceReachability>,
    /// All other members, including those that are down.
    pub peers: BTreeMap<NodeId, OtherMemberState>,
}

/// A RADIUS service (authentication or accounting of one server group) that answers other members but not
/// this node.
#[derive(Clone, Copy, Debug)]
struct LocalServiceOutage {
    since: Duration,
    /// When the next real request tests the service; `None` if checks can do that.
    next_trial: Option<Duration>,
}

/// Decides this node's fitness from its own state and the other members' reports.
#[derive(Debug, Default)]
pub struct FitnessAssessor {
    /// The time and the inputs of the last assessment.
    now: Duration,
    inputs: FitnessInputs,
    started: Option<Duration>,
    own: FitnessReport,
    /// The last report of each member, with its time of arrival.
    reports: BTreeMap<NodeId, (Duration, FitnessReport)>,
    outages: BTreeMap<ServerGroupService, LocalServiceOutage>,
    /// When each missing filter was last in use.
    filters: BTreeMap<String, Duration>,
    had_radius: bool,
    /// The members that were seen without RADIUS servers while this node had none either.
    were_without_radius: BTreeSet<NodeId>,
    routes: accounting_relay_decision::AccountingRoutingState,
    outranked_since: Option<Duration>,
    last_unfit: Option<Duration>,
    has_given_up_groups: bool,
}

impl FitnessAssessor {
    pub(crate) fn handle_report(&mut self, now: Duration, from: NodeId, note: FitnessReport) {
        self.reports.insert(from, (now, note));
    }

    /// Assesses this node and returns its fitness report.
    pub fn assess(&mut self, now: Duration, view: FitnessInputs) -> FitnessReport {
        self.started.get_or_insert(now);
        self.reports.retain(|node, _| view.peers.contains_key(node));
        (self.now, self.inputs) = (now, view);
        self.update_outages();
        self.update_configuration();
        self.update_routes();
        self.own.lacks = if self.inputs.is_witness { BTreeSet::new() } else { self.deficiencies() };
        self.decide_fitness();
        self.update_radius_report();
        self.own.clone()
    }

    /// Returns the unexpired report of a member or of this node.
    pub fn report_of(&self, node: NodeId) -> Option<&FitnessReport> {
        if node == self.inputs.me {
            return Some(&self.own);
        }
        let (at, note) = self.reports.get(&node)?;
        (self.now < *at + REPORT_LIFETIME).then_some(note)
    }

    /// Returns the members that should own no groups, possibly including this node.
    pub fn unfit(&self) -> BTreeSet<NodeId> {
        let all = self.reports.keys().copied().chain([self.inputs.me]);
        all.filter(|node| self.report_of(*node).is_some_and(|note| note.is_unfit)).collect()
    }

    /// Returns the services that this node or another member suspects of an outage.
    pub fn wanted_checks(&self) -> BTreeSet<ServerGroupService> {
        let notes = self.serving_member_reports().map(|(_, note)| note).chain([&self.own]);
        notes.filter(|_| !self.inputs.is_witness).flat_map(|note| note.doubts.iter().cloned()).collect()
    }

    /// Whether traffic should reach this node only as a last resort, because it lacks a filter and drops
    /// packets that a healthy member would forward.
    pub fn is_last_resort(&self) -> bool {
        self.is_outranked(MissingCapability::affects_forwarding)
    }

    /// Returns whether this node must not request groups, because a member with fewer deficiencies is
    /// available or may be absent only briefly.
    pub fn is_held_down(&self) -> bool {
        let was_unfit = self.last_unfit.is_some_and(|at| self.now < at + HOLD_DOWN);
        self.outranked_since.is_some()
            || (was_unfit && self.own.lacks.iter().any(MissingCapability::affects_tunnels))
    }

    /// Whether this node lost its groups by being unfit, rather than by a drain.
    pub fn has_given_up_groups(&self) -> bool {
        self.has_given_up_groups
    }

    /// Records an operator's drain, after which this node must stay without groups.
    pub fn handle_drain(&mut self) {
        self.has_given_up_groups = false;
    }

    /// Returns the unexpired reports of the other members, except witnesses.
    fn serving_member_reports(&self) -> impl Iterator<Item = (NodeId, &FitnessReport)> {
        let peers = self.inputs.peers.iter().filter(|(_, peer)| !peer.is_witness);
        peers.filter_map(|(node, _)| Some((*node, self.report_of(*node)?)))
    }

    fn update_outages(&mut self) {
        let (now, reach) = (self.now, &self.inputs.reach);
        let is_over = |service: &ServerGroupService, outage: &mut LocalServiceOutage| {
            reach.get(service).is_none_or(|reach| {
                let is_recent = |age| outage.since + age < now;
                reach.request_answered.is_some_and(is_recent)
                    || reach
                        .checks_answered
                        .is_some_and(|(first, last)| is_recent(last) && first >= last + RECOVERY_TIME)
            })
        };
        let over: Vec<_> = self.outages.extract_if(.., is_over).map(|(service, _)| service.group).collect();
        // A node without tunnel groups has no accounting records to test the server with, so accounting is
        // assumed to recover together with authentication.
        self.outages.retain(|service, outage| outage.next_trial.is_none() || !over.contains(&service.group));
        let proven = reach.iter().filter(|(service, own)| self.answers_only_others(service, own));
        for service in Vec::from_iter(proven.map(|(service, _)| service.clone())) {
            self.outages.insert(service, LocalServiceOutage { since: now, next_trial: None });
        }
    }

    fn answers_only_others(&self, service: &ServerGroupService, own: &ServiceReachability) -> bool {
        let overlap = |(at, note): &(Duration, FitnessReport)| {
            let (first, last) = note.reachability_of(service)?.checks_answered?;
            let age = |then: Duration| then.saturating_add(self.now.saturating_sub(*at));
            age(first).min(own.silent_since?).checked_sub(age(last).max(REPLY_TIMEOUT))
        };
        self.reports.values().filter_map(overlap).any(|overlap| overlap >= OUTAGE_PROOF_TIME)
    }

    fn update_configuration(&mut self) {
        let (now, view) = (self.now, &self.inputs);
        self.filters.retain(|_, used| !view.is_reloaded && now < *used + RECOVERY_TIME);
        self.filters.extend(view.missing_filters.iter().map(|name| (name.clone(), now)));
        self.had_radius |= view.has_radius;
        let without = Vec::from_iter(
            self.serving_member_reports().filter(|(_, note)| !note.has_radius).map(|(node, _)| node),
        );
        self.were_without_radius.extend(without);
        self.were_without_radius.retain(|node| !view.has_radius && view.peers.contains_key(node));
    }

    /// Returns whether this node is missing the RADIUS servers that other members have. A rolling change from
    /// local users to RADIUS, or back, is not a fault.
    fn lacks_radius(&self) -> bool {
        let is_unexpected = |node| !self.were_without_radius.contains(&node);
        let can_authenticate = self.inputs.has_radius || (self.had_radius && self.inputs.has_local_users);
        !can_authenticate
            && self.serving_member_reports().any(|(node, note)| note.has_radius && is_unexpected(node))
    }

    fn deficiencies(&self) -> BTreeSet<MissingCapability> {
        let filters = self.filters.keys().cloned().map(|name| MissingCapability::Filter { name });
        let replies =
            self.outages.keys().cloned().map(|ServerGroupService { group, purpose }| match purpose {
                AuthOrAccounting::Access => MissingCapability::AccessReplies { group },
                AuthOrAccounting::Accounting => MissingCapability::AccountingReplies { group },
            });
        let servers =
            self.routes.held.iter().cloned().map(|group| MissingCapability::AccountingServers { group });
        filters
            .chain(replies)
            .chain(servers)
            .chain(self.inputs.is_in_maintenance.then_some(MissingCapability::Maintenance))
            .chain(self.lacks_radius().then_some(MissingCapability::Radius))
            .collect()
    }

    fn decide_fitness(&mut self) {
        let now = self.now;
        self.outranked_since = self
            .is_outranked(MissingCapability::affects_tunnels)
            .then(|| self.outranked_since.unwrap_or(now));
        self.own.is_unfit = self.outranked_since.is_some_and(|since| now >= since + SETTLE_TIME);
        if self.own.is_unfit {
            self.last_unfit = Some(now);
        }
        if self.inputs.owns_groups {
            self.has_given_up_groups = self.own.is_unfit;
        }
    }

    /// Returns whether a healthy member has a strict subset of this node's deficiencies, among those that
    /// `is_relevant` selects.
    fn is_outranked(&self, is_relevant: fn(&MissingCapability) -> bool) -> bool {
        let own = || self.own.lacks.iter().filter(|missing| is_relevant(missing));
        let healthy = self.inputs.peers.iter().filter(|(_, peer)| peer.is_healthy);
        healthy.filter_map(|(node, _)| self.report_of(*node)).any(|note| {
            let mut theirs = note.lacks.iter().filter(|missing| is_relevant(missing));
            theirs.all(|missing| self.own.lacks.contains(missing))
                && own().any(|missing| note.can_provide(missing))
        })
    }

    fn update_radius_report(&mut self) {
        let all = || self.inputs.reach.iter();
        let accounting = all().filter(|(service, _)| service.purpose == AuthOrAccounting::Accounting);
        self.own.accounts = accounting.map(|(service, _)| service.group.clone()).collect();
        self.own.has_radius = self.inputs.has_radius;
        let can_compare = self.serving_member_reports().next().is_some();
        let suspect = all().filter(|(service, reach)| {
            (reach.is_suspect && can_compare) || self.outages.contains_key(service)
        });
        self.own.doubts = suspect.map(|(service, _)| service.clone()).collect();
        let checked = self.wanted_checks();
        let results = all().filter(|(service, reach)| reach.is_suspect || checked.contains(service));
        self.own.reach = results.map(|(service, reach)| (service.clone(), *reach)).collect();
    }
}

impl FitnessReport {
    fn reachability_of(&self, service: &ServerGroupService) -> Option<&ServiceReachability> {
        self.reach.iter().find(|(of, _)| of == service).map(|(_, reach)| reach)
    }

    /// Returns whether the sender has what another node is missing. Not reporting the deficiency is not
    /// enough, because the sender may simply not need the resource.
    fn can_provide(&self, missing: &MissingCapability) -> bool {
        !self.lacks.contains(missing)
            && match missing {
                MissingCapability::Radius | MissingCapability::AccessReplies { .. } => self.has_radius,
                MissingCapability::AccountingReplies { group }
                | MissingCapability::AccountingServers { group } => self.accounts.contains(group),
                MissingCapability::Filter { .. }
                | MissingCapability::Maintenance
                | MissingCapability::Unknown => true,
            }
    }
}
