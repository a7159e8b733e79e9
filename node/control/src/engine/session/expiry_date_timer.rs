//! Ends a session at its expiry date, whether this node runs its PPP or switches it to another LNS.

use std::time::Duration;

use holdfast_cluster::records::Reason;
use holdfast_lns::rows::expiry;
use holdfast_ppp::Cause;

use super::SessionEngine;

impl SessionEngine {
    /// How long until the expiry date must be checked again; see [`expiry::time_until_recheck`]. `None`
    /// unless the session is online, has a date, and is not already being ended for it.
    pub(super) fn expiry_wait(&self) -> Option<Duration> {
        let shared = &self.shard.shared;
        let is_online = self.switched.is_some() || self.core().is_some_and(|core| core.row().is_open());
        if !is_online || self.has_expired {
            return None;
        }
        Some(expiry::time_until_recheck(
            shared.directory.granted(self.ids(), |grant| grant.expires_unix_s)?,
            shared.clock.unix(),
        ))
    }

    pub(super) fn is_past_expiry(&self) -> bool {
        self.expiry_wait() == Some(Duration::ZERO)
    }

    pub(super) fn expire(&mut self) {
        self.has_expired = true;
        self.time_out(expiry::reason());
    }

    /// Ends the session with the cause Session-Timeout.
    pub(super) fn time_out(&mut self, reason: Reason) {
        if self.switched.is_some() {
            self.on_ended(Cause::SessionTimeout);
            return self.terminate_switched(Cause::SessionTimeout, reason);
        }
        self.run(|core, now| {
            core.give_reason(reason);
            core.close(now, Cause::SessionTimeout);
        });
    }
}
