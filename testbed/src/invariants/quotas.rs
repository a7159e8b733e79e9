//! A session with a quota may end only when its subscriber has sent that much, and must end soon after a majority of
//! the nodes has stored such counters.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_cluster::Effect;
use holdfast_telemetry::metrics::Counter;

use crate::sim::configuration::{QUOTA_BYTES, has_quota};
use crate::sim::{BillingEvent, CallNumber, ObservedEvent, Peer, Scope, World};

/// Covers the next report of the counters, the check of the quotas, and the termination of the link.
const ENFORCEMENT_MAX: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(super) struct QuotaUse {
    /// The calls with a quota, by Acct-Session-Id.
    calls: BTreeMap<String, CallNumber>,
    forwarded: BTreeMap<String, u64>,
    /// The bytes that were deducted from a call's quota, because Stops of its user were pending.
    deducted: BTreeMap<String, u64>,
    /// The simulation also bills calls before their login. A quota counts from the last such Interim-Update.
    bases: BTreeMap<String, u64>,
    /// The calls that have been online. A later login in the same call gets a new quota.
    seen: BTreeSet<CallNumber>,
    /// The calls in their first login: the LAC, and when an Interim-Update first reached the quota.
    online: BTreeMap<CallNumber, (usize, Option<Duration>)>,
}

impl QuotaUse {
    pub(super) fn is_used_up(&self, call: CallNumber) -> bool {
        let mut ids = self.calls.iter().filter(|(_, serial)| **serial == call);
        ids.any(|(id, _)| {
            self.forwarded.get(id) >= Some(&(u64::from(QUOTA_BYTES) - self.deducted.get(id).unwrap_or(&0)))
        })
    }

    pub(super) fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        let now = world.now();
        match event {
            _ if !world.setup.quotas => {}
            ObservedEvent::Effect { effect: Effect::SessionChanged { tunnel, session, row, .. }, .. }
                if row.user().is_some_and(has_quota) =>
            {
                self.calls.insert(row.acct_session_id.clone(), row.call_serial);
                if let Some(quota) = &row.grant.quota
                    && let limit = quota.up.max(quota.down).max(quota.total)
                    && limit < QUOTA_BYTES.into()
                {
                    if world.metrics.get(Counter::LoginsBeforeStop) == 0 {
                        return Err(format!("the quota is only {limit} bytes, although no Stop was pending"));
                    }
                    self.deducted.insert(row.acct_session_id.clone(), u64::from(QUOTA_BYTES) - limit);
                }
            }
            ObservedEvent::ClientUp { lac, serial, .. }
                if self.seen.insert(*serial)
                    && world.next_lns(*lac).is_none()
                    && now < world.setup.fault_phase =>
            {
                self.online.insert(*serial, (*lac, None));
            }
            ObservedEvent::ClientDown { serial, .. } => _ = self.online.remove(serial),
            ObservedEvent::Billing { event: BillingEvent::Forwarded { id, octets }, .. } => {
                *self.forwarded.entry(id.clone()).or_default() += octets
            }
            ObservedEvent::Billing { event: BillingEvent::Interim { id, octets, .. }, .. }
                if !self.calls.contains_key(id) =>
            {
                _ = self.bases.insert(id.clone(), *octets)
            }
            ObservedEvent::Billing { event: BillingEvent::Interim { id, octets, .. }, .. }
                if *octets >= self.bases.get(id).unwrap_or(&0) + u64::from(QUOTA_BYTES) =>
            {
                if let Some((lac, reached)) = self.calls.get(id).and_then(|call| self.online.get_mut(call))
                    && now > *reached.get_or_insert(now) + ENFORCEMENT_MAX
                {
                    let scopes = [Scope::Cluster, Scope::Speed, Scope::Data(Peer::Lac(*lac))];
                    let excuse = world.obstacles.find(&scopes, now - ENFORCEMENT_MAX..now);
                    world
                        .obstacles
                        .count(excuse.ok_or_else(|| {
                            format!("{id} is online with {octets} bytes, beyond its quota")
                        })?);
                }
            }
            _ => {}
        }
        Ok(())
    }
}
