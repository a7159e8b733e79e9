//! Ends a session at its expiry date, whether it is terminated here or switched.

use std::time::Duration;

use holdfast_cluster::limits::EXPIRY_FROM;
use holdfast_lns::rows::expiry;
use holdfast_lns::subscriber_profile::SubscriberProfile;
use holdfast_ppp::Cause;

use super::SessionEngine;

impl SessionEngine {
    /// See [`expiry::time_until_recheck`]. `None` unless the session is online and has a date that it has not acted on.
    pub(super) fn expiry_wait(&self) -> Option<Duration> {
        let shared = &self.shard.shared;
        let is_online = self.passed_on.is_some() || self.core().is_some_and(|core| core.row().is_open());
        if !is_online || self.has_expired {
            return None;
        }
        Some(expiry::time_until_recheck(
            shared.directory.expiry(self.ids())?,
            shared.clock.unix(),
        ))
    }

    pub(super) fn is_past_expiry(&self) -> bool {
        self.expiry_wait() == Some(Duration::ZERO)
    }

    pub(super) fn expire(&mut self) {
        self.has_expired = true;
        if self.passed_on.is_some() {
            self.on_ended(Cause::SessionTimeout);
            return self.terminate_switched(Cause::SessionTimeout, expiry::reason());
        }
        self.run(|core, now| {
            core.give_reason(expiry::reason());
            core.close(now, Cause::SessionTimeout);
        });
    }

    /// Converts the date of a login to a session timeout while the table cannot store dates.
    pub(super) fn make_expiry_storable(&self, profile: &mut SubscriberProfile) {
        let shared = &self.shard.shared;
        if shared.table.published().version() < EXPIRY_FROM
            && let (Some(date), Some(core)) = (profile.expires_unix_s.take(), self.core())
        {
            let left_s = date.saturating_sub(shared.clock.unix().as_secs());
            profile.session_timeout_s =
                expiry::as_timeout(left_s, profile.session_timeout_s, core.row(), shared.now());
        }
    }
}
