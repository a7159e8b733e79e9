//! Ends or throttles a session whose quota is used up, and applies CoA changes with regard to the quota.

use holdfast_api::support::disconnect_reasons::QUOTA_USED_UP;
use holdfast_cluster::records::{Quota, Reason, Service, SessionRow, Why};
use holdfast_lns::reason;
use holdfast_lns::rows::quota;
use holdfast_lns::rows::terminating;
use holdfast_lns::session::LoginDenial;
use holdfast_lns::session_change::SessionSettingsChange;
use holdfast_lns::subscriber_profile::SubscriberProfile;
use holdfast_ppp::Cause;
use holdfast_telemetry::logging::EscapedText;
use holdfast_telemetry::metrics::Counter;

use super::SessionEngine;
use crate::engine::quotas;
use crate::engine::trace_events::SessionEvent;

impl SessionEngine {
    /// Makes the quota of a new login in the same call count from the last Interim-Update. RADIUS has not deducted
    /// the traffic since then, so a subscriber could otherwise get it for free by renegotiating PPP.
    pub(super) fn set_quota_base(&self, profile: &mut SubscriberProfile) {
        let counters = self.shard.shared.counters.get();
        if let (Some(quota), Some(core), Some(counters)) = (&mut profile.grant.quota, self.core(), counters) {
            let billed = counters.tally(&core.row().acct_session_id).billed;
            (quota.base_up, quota.base_down) = (billed.rx_octets, billed.tx_octets);
        }
    }

    /// Deducts the traffic of the user's pending Stops, because a server that lacks them grants their volume again.
    /// The server may already know a part from Interim-Updates, so the quota can be too low but never too high.
    pub(super) fn deduct_unbilled(&self, profile: &mut SubscriberProfile) -> Result<(), LoginDenial> {
        if let Some(unbilled) = &self.unbilled
            && let Some(granted) = &mut profile.grant.quota
        {
            **granted = quota::deduct(Quota::clone(granted), **unbilled).ok_or_else(|| {
                let detail =
                    "the quota may be used up by earlier sessions whose Stops RADIUS has not confirmed";
                LoginDenial {
                    is_temporary: true,
                    ..LoginDenial::new("Please try later", Why::Refused, detail)
                }
            })?;
        }
        Ok(())
    }

    /// Applies a change from a CoA-Request or a Disconnect-Request.
    pub(super) fn apply_change(&mut self, change: &SessionSettingsChange) {
        let Some(before) = self.latest_row() else { return };
        let (usage, policy) = (quotas::usage(&self.shard.shared, self.ids(), before), self.quota_policy());
        let Some(row) = quota::apply(change, before.clone(), usage, policy.as_ref()) else { return };
        match [before, &row].map(|it| it.grant.quota.as_deref().is_some_and(quota::is_throttled)) {
            [false, true] => {
                self.shard.shared.metrics.count(Counter::QuotaThrottled);
                self.report_throttling(&row, "the quota is used up, so [aaa] quota_policy applies");
            }
            [true, false] => self.report_throttling(&row, "[aaa] quota_policy no longer applies"),
            [false, false] | [true, true] => {}
        }
        match self.switched {
            Some(_) => self.change_switched(row),
            None => self.run(|core, _| core.propose_change(row)),
        }
    }

    /// Checks the quota again, because a top-up or a login may be pending, and then acts on it.
    pub(super) fn enforce_quota(&mut self) {
        if self.shard.is_paused() || self.is_lease_expired() {
            return;
        }
        let Some(reason) =
            self.latest_row().filter(|row| row.is_open()).and_then(|row| self.quota_reason(row))
        else {
            return;
        };
        if self.quota_policy().is_some() {
            return self.apply_change(&SessionSettingsChange::default());
        }
        self.shard.shared.metrics.count(Counter::QuotaEnded);
        self.time_out(reason);
    }

    /// The reason of a session that an earlier owner began to end at its quota. The row has only the cause.
    pub(super) fn interrupted_quota_reason(&self, row: &SessionRow) -> Option<Reason> {
        terminating::cause(row).filter(|cause| *cause == Cause::SessionTimeout)?;
        self.quota_reason(row)
    }

    /// `None` if the session has volume left, or is already throttled.
    fn quota_reason(&self, row: &SessionRow) -> Option<Reason> {
        let limits = row.grant.quota.as_deref()?;
        let usage = quotas::usage(&self.shard.shared, self.ids(), row);
        let balance = quota::used_up(limits, usage).filter(|_| !quota::is_throttled(limits))?;
        let detail = format!("{QUOTA_USED_UP} ({} limit of {} bytes)", balance.direction, balance.limit);
        Some(reason::of(Why::SessionTimeout, detail))
    }

    /// Includes the changes that the table has not accepted yet.
    fn latest_row(&self) -> Option<&SessionRow> {
        self.switched.as_ref().map(|switched| switched.row()).or_else(|| Some(self.core()?.latest()))
    }

    /// `None` if the session must end at its limit. A switched session can have no rate limit or filter.
    fn quota_policy(&self) -> Option<Service> {
        let config = self.shard.shared.config.load();
        let name = config.aaa.quota_policy.as_ref().filter(|_| self.switched.is_none())?;
        let policy = config.policies.iter().find(|policy| policy.name == *name)?;
        Some(Service {
            policy: name.clone(),
            rate_up: policy.rate_up,
            rate_down: policy.rate_down,
            burst_up: policy.burst_up,
            burst_down: policy.burst_down,
            filters: policy.filters.clone(),
            ..Service::default()
        })
    }

    fn report_throttling(&mut self, row: &SessionRow, text: &str) {
        let _span = self.span();
        tracing::info!(user = %EscapedText(row.user().unwrap_or_default()), "{text}");
        self.trace(|| SessionEvent::Words(text.to_owned()));
    }
}
