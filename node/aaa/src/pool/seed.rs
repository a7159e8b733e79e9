//! Initialises the address pools from the session table: the addresses that were released.

use std::net::IpAddr;
use std::time::Duration;

use holdfast_cluster::Table;
use holdfast_cluster::limits::TABLE_TIME_STEP_MS;

use super::{Pools, Rest};
use crate::names;

impl Pools {
    /// Notes which addresses were released, because the table refuses them to another user during the hold-down. Those in use
    /// follow when the forwarding tables are built.
    pub fn seed(&mut self, table: &Table, now: Duration) {
        for (address, rests_ms, user) in table.released() {
            if let IpAddr::V4(address) = address {
                // The table's clock runs in steps.
                let rests = match rests_ms {
                    0 => Duration::ZERO,
                    rests_ms => Duration::from_millis(rests_ms + TABLE_TIME_STEP_MS),
                };
                let (user, index) = (names::text(&user), table.applied());
                let free_at = now + rests;
                self.restore_released(address, &user, free_at, index);
                if rests_ms > 0 {
                    self.resting.begin(now, address, &user, Rest { free_at, index });
                }
            }
        }
    }
}
