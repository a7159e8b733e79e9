//! The data volume that a session may use, and what happens to its row at the limit.
//!
//! The table stores only the limits; the usage comes from the traffic counters. A session that continues beyond
//! its limit is *throttled*: its row has the quota policy on top of its own service, and the quota keeps that service
//! so that a top-up can restore it.

use holdfast_cluster::records::{Quota, Service, SessionRow};
use serde::{Deserialize, Serialize};

use crate::session_change::SessionSettingsChange;

/// The traffic of a session since it began, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// From the subscriber.
    pub up: u64,
    /// To the subscriber.
    pub down: u64,
}

impl Usage {
    /// Stands for traffic whose amount is not known yet. It uses up every quota.
    pub const UNKNOWN: Self = Self { up: u64::MAX, down: u64::MAX };

    /// The sum in each direction.
    #[must_use]
    pub fn saturating_add(self, other: Self) -> Self {
        Self { up: self.up.saturating_add(other.up), down: self.down.saturating_add(other.down) }
    }
}

/// The limits that a RADIUS packet sets, in bytes. 0 removes a limit, and `None` leaves it unchanged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct QuotaLimits {
    /// For traffic from the subscriber.
    pub up: Option<u64>,
    /// For traffic to the subscriber.
    pub down: Option<u64>,
    /// For the sum of both directions.
    pub total: Option<u64>,
}

impl QuotaLimits {
    /// Returns the `current` quota with these limits, or `None` if no limit remains.
    pub fn applied(self, current: Option<&Quota>) -> Option<Quota> {
        let mut quota = current.cloned().unwrap_or_default();
        quota.up = self.up.unwrap_or(quota.up);
        quota.down = self.down.unwrap_or(quota.down);
        quota.total = self.total.unwrap_or(quota.total);
        ([quota.up, quota.down, quota.total] != [0; 3]).then_some(quota)
    }

    /// Whether the `current` quota already has these limits.
    pub fn are_in(self, current: Option<&Quota>) -> bool {
        self.applied(current).as_ref() == current
    }
}

/// One limit of a quota, and how much of it remains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Balance {
    /// `download`, `upload` or `total`.
    pub direction: &'static str,
    /// The limit in bytes.
    pub limit: u64,
    /// The remaining bytes.
    pub left: u64,
}

/// The balance of each limit that the quota has.
pub fn balances(quota: &Quota, usage: Usage) -> impl Iterator<Item = Balance> + use<> {
    let up = usage.up.saturating_sub(quota.base_up);
    let down = usage.down.saturating_sub(quota.base_down);
    let all = [
        ("download", quota.down, down),
        ("upload", quota.up, up),
        ("total", quota.total, up.saturating_add(down)),
    ];
    let set = all.into_iter().filter(|(_, limit, _)| *limit > 0);
    set.map(|(direction, limit, used)| Balance { direction, limit, left: limit.saturating_sub(used) })
}

/// The first limit that is used up, if any.
pub fn used_up(quota: &Quota, usage: Usage) -> Option<Balance> {
    balances(quota, usage).find(|balance| balance.left == 0)
}

/// Lowers the limits by traffic that the server may not know of. Returns `None` if nothing is left of one.
pub fn deduct(mut quota: Quota, unbilled: Usage) -> Option<Quota> {
    let lower = |limit: u64, bytes: u64| match limit {
        0 => Some(0),
        _ => limit.checked_sub(bytes).filter(|left| *left > 0),
    };
    quota.up = lower(quota.up, unbilled.up)?;
    quota.down = lower(quota.down, unbilled.down)?;
    quota.total = lower(quota.total, unbilled.up.saturating_add(unbilled.down))?;
    Some(quota)
}

/// Whether the session has the quota policy.
pub fn is_throttled(quota: &Quota) -> bool {
    quota.unthrottled.is_some()
}

/// Returns the row as it would be without the quota policy.
pub fn unthrottled(mut row: SessionRow) -> SessionRow {
    if let Some(own) = row.grant.quota.as_ref().and_then(|quota| quota.unthrottled.clone()) {
        row.grant.service = Service { rules: row.grant.service.rules, ..own };
    }
    row
}

/// Applies a change to a session's own service and to its quota, and throttles the result with `policy` if the quota
/// is used up. A CoA-Request that repeats the subscriber's plan therefore lifts nothing.
///
/// Returns `None` if [`SessionSettingsChange::applied`] does.
pub fn apply(
    change: &SessionSettingsChange,
    row: SessionRow,
    usage: Usage,
    policy: Option<&Service>,
) -> Option<SessionRow> {
    let mut row = change.applied(unthrottled(row))?;
    let (limits, current) = (change.quota.unwrap_or_default(), row.grant.quota.take());
    let current = current.as_deref();
    let mut changed = limits.applied(current);
    if let Some(quota) = &mut changed {
        // A new owner may know of less traffic than the one that throttled the session.
        let stays_throttled = quota.unthrottled.take().is_some() && limits.are_in(current);
        quota.policy.clear();
        if let Some(policy) = policy.filter(|_| stays_throttled || used_up(quota, usage).is_some()) {
            let service = &mut row.grant.service;
            quota.unthrottled = Some(Service { rules: Vec::new(), ..service.clone() });
            quota.policy.clone_from(&policy.policy);
            throttle(service, policy);
        }
    }
    row.grant.quota = changed.map(Box::new);
    Some(row)
}

/// Only adds restrictions, so that using up a quota neither speeds up a line nor opens a walled garden.
fn throttle(service: &mut Service, policy: &Service) {
    let is_lower = |new: u64, old: u64| new > 0 && (old == 0 || new < old);
    if is_lower(policy.rate_up, service.rate_up) {
        (service.rate_up, service.burst_up) = (policy.rate_up, policy.burst_up);
    }
    if is_lower(policy.rate_down, service.rate_down) {
        (service.rate_down, service.burst_down) = (policy.rate_down, policy.burst_down);
    }
    for filter in &policy.filters {
        if !service.filters.contains(filter) {
            service.filters.push(filter.clone());
        }
    }
}
