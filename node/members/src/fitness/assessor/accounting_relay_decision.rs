//! Decides which node sends an accounting record to its server group.
//!
//! The tunnel's owner always stores the records and keeps them in order. Another member only sends the packet
//! on its behalf, so accounting needs no move of tunnel groups, and works even if every member lacks a
//! different server group.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_cluster::NodeId;

use super::{
    AuthOrAccounting, FitnessAssessor, FitnessReport, LocalServiceOutage, MissingCapability,
    ServerGroupService,
};

/// Without proof of an outage, a record goes to another member after this long. With the default timers, the RADIUS
/// client would send a new copy at about that time anyway.
const FIRST_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(14);
/// How long this node tries to deliver a record directly, once another member has had to relay one. Such
/// trials are `TRIAL_INTERVAL` apart.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(3);
const TRIAL_INTERVAL: Duration = Duration::from_secs(10);
/// Running members report their server groups within this time after this node has started.
const STARTUP_GRACE: Duration = Duration::from_secs(10);

/// How an accounting record is delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccountingRoute {
    /// This node sends the record.
    Local,
    /// The given member sends the record.
    Through(NodeId),
    /// A member may have the server group, but none can send the record now.
    Hold,
    /// No member has the server group.
    NoServer,
    /// The server group is for authentication only, so no record was due.
    Unaccounted,
}

#[derive(Debug, Default)]
pub(super) struct AccountingRoutingState {
    /// The server groups whose records are held.
    pub(super) held: BTreeSet<String>,
    /// The server groups that have had an accounting server on any member since this node started.
    accounted: BTreeSet<String>,
    /// When another member first delivered a record while this node's own requests were failing.
    relayed: BTreeMap<String, Duration>,
    /// The member that last failed to deliver a record. Members with higher IDs are asked first.
    failed: NodeId,
}

fn accounting_service(group: &str) -> ServerGroupService {
    ServerGroupService { group: group.to_owned(), purpose: AuthOrAccounting::Accounting }
}

impl FitnessAssessor {
    /// Whether another member has, or may soon report, an accounting server in this group.
    pub fn others_have_accounting_for(&self, group: &str) -> bool {
        let is_starting = self.started.is_none_or(|at| self.now < at + STARTUP_GRACE);
        self.is_accounted_by_any(group, is_starting)
    }

    /// Whether another member has any accounting server.
    pub fn others_have_accounting(&self) -> bool {
        self.reports.values().any(|(_, note)| !note.accounts.is_empty())
    }

    /// Returns the route of a record whose server group is configured on this node.
    pub fn route(&mut self, group: &str) -> AccountingRoute {
        match self.outages.get_mut(&accounting_service(group)) {
            None => AccountingRoute::Local,
            Some(LocalServiceOutage { next_trial: Some(at), .. }) if *at <= self.now => {
                *at = self.now + TRIAL_INTERVAL;
                AccountingRoute::Local
            }
            Some(_) => self.choose_relay(group).map_or(AccountingRoute::Local, AccountingRoute::Through),
        }
    }

    /// Returns the route of a record whose server group has no accounting server on this node. `is_known`
    /// means that the group exists here, so accounting was switched off on purpose.
    pub fn route_without_server(&mut self, group: &str, is_known: bool) -> AccountingRoute {
        match self.choose_relay(group) {
            Some(node) => AccountingRoute::Through(node),
            None if is_known && self.others_have_accounting_for(group) => AccountingRoute::Hold,
            None if !is_known && self.is_accounted_by_any(group, true) => {
                self.routes.held.insert(group.to_owned());
                AccountingRoute::Hold
            }
            None if is_known && !self.routes.accounted.contains(group) => AccountingRoute::Unaccounted,
            None => AccountingRoute::NoServer,
        }
    }

    /// Returns the member that should relay a record that has been unanswered for `waited`.
    pub fn fallback_relay(&self, group: &str, waited: Duration) -> Option<NodeId> {
        let limit = match () {
            () if self.outages.contains_key(&accounting_service(group)) => TRIAL_TIMEOUT,
            () if !self.is_failing(group) => return None,
            () if self.routes.relayed.contains_key(group) => TRIAL_TIMEOUT,
            () => FIRST_ATTEMPT_TIMEOUT,
        };
        self.choose_relay(group).filter(|_| waited >= limit)
    }

    /// Records that another member delivered a record that this node had failed to deliver since `tried`.
    ///
    /// The first success may mean that the server has just returned for all nodes. A local failure between
    /// two relayed successes proves an outage, even if the server ignores Status-Server.
    pub fn handle_fallback_delivered(&mut self, now: Duration, group: &str, tried: Duration) {
        if self.is_failing(group) && *self.routes.relayed.entry(group.to_owned()).or_insert(now) <= tried {
            let outage = LocalServiceOutage { since: now, next_trial: Some(now + TRIAL_INTERVAL) };
            self.outages.entry(accounting_service(group)).or_insert(outage);
        }
    }

    /// Records that a member could not deliver a record for this node.
    pub fn handle_relay_failed(&mut self, node: NodeId) {
        self.routes.failed = node;
    }

    pub(super) fn update_routes(&mut self) {
        let mut routes = std::mem::take(&mut self.routes);
        let notes = self.reports.values().map(|(_, note)| note).chain([&self.own]);
        routes.accounted.extend(notes.flat_map(|note| note.accounts.iter().cloned()));
        routes.relayed.retain(|group, _| self.is_failing(group));
        routes.held.retain(|group| {
            !self.inputs.reach.keys().any(|service| service.group == *group)
                && self.choose_relay(group).is_none()
                && self.is_accounted_by_any(group, true)
        });
        self.routes = routes;
    }

    fn is_failing(&self, group: &str) -> bool {
        self.inputs.reach.get(&accounting_service(group)).is_some_and(|reach| reach.is_failing)
    }

    /// Returns whether any other member has an accounting server in `group`. For a member that is down, its
    /// last report applies. `assume` decides for a member without a report.
    fn is_accounted_by_any(&self, group: &str, assume: bool) -> bool {
        self.started.is_none()
            || self.inputs.peers.keys().any(|node| match self.reports.get(node) {
                Some((_, note)) => note.accounts.contains(group),
                None => assume,
            })
    }

    fn choose_relay(&self, group: &str) -> Option<NodeId> {
        let (service, missing) =
            (accounting_service(group), MissingCapability::AccountingReplies { group: group.to_owned() });
        let is_failing =
            |note: &FitnessReport| note.reachability_of(&service).is_some_and(|reach| reach.is_failing);
        let has_own_server = self.inputs.reach.contains_key(&service);
        let candidates = self.inputs.peers.iter().filter_map(|(node, peer)| {
            let note = self.report_of(*node).filter(|note| note.accounts.contains(group))?;
            let is_poor = is_failing(note) || note.lacks.contains(&missing) || peer.is_witness;
            (!is_poor || !has_own_server).then_some((is_poor, *node <= self.routes.failed, *node))
        });
        candidates.min().map(|(_, _, node)| node)
    }
}
