//! Restores from the session table the hold-downs of released IPv4 addresses: the periods in which only the
//! previous user may get them.

use std::net::IpAddr;
use std::time::Duration;

use holdfast_cluster::Table;
use holdfast_telemetry::names;

use super::Pools;

impl Pools {
    /// Loads the released addresses, which the table refuses to assign to another user during the hold-down.
    /// Addresses in use are loaded later, when the forwarding tables are built.
    pub fn seed(&mut self, table: &Table, now: Duration) {
        for (prefix, hold_ms, user) in table.released_in_vrf(self.vrf.0.into()) {
            if let (Some(IpAddr::V4(address)), 32) = (prefix.ip(), prefix.length) {
                let user = names::text(&user);
                let rest = self.hold_down.restore(now, address, &user, hold_ms, table.applied());
                self.restore_released(address, &user, rest.free_at, rest.index);
            }
        }
    }

    /// Reserves every address that was or will be released for its previous user, at least until `end`.
    pub fn extend_hold_down(&mut self, table: &Table, now: Duration, end: Duration) {
        self.hold_down.not_before = end;
        self.seed(table, now);
    }

    /// The end given to [`Self::extend_hold_down`], or zero.
    pub fn extended_hold_down(&self) -> Duration {
        self.hold_down.not_before
    }
}
