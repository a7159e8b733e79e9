//! Initialises the address pools from the session table: the addresses that were released.

use std::net::IpAddr;
use std::time::Duration;

use holdfast_cluster::Table;

use super::Pools;
use crate::names;

impl Pools {
    /// Notes which addresses were released, because the table refuses them to another user during the hold-down. Those in use
    /// follow when the forwarding tables are built.
    pub fn seed(&mut self, table: &Table, now: Duration) {
        for (address, rests_ms, user) in table.released() {
            if let IpAddr::V4(address) = address {
                let user = names::text(&user);
                let rest = self
                    .resting
                    .restore(now, address, &user, rests_ms, table.applied());
                self.restore_released(address, &user, rest.free_at, rest.index);
            }
        }
    }

    /// Until `end`, gives every address that was or will be released only to its last user.
    pub fn extend_hold_down(&mut self, table: &Table, now: Duration, end: Duration) {
        self.resting.not_before = end;
        self.seed(table, now);
    }

    /// The end given to [`Self::extend_hold_down`], or zero.
    pub fn extended_hold_down(&self) -> Duration {
        self.resting.not_before
    }
}
