//! Restores from the session table the hold-downs of released IPv6 prefixes: the periods in which only the
//! previous user may get them.

use std::time::Duration;

use holdfast_cluster::Table;
use holdfast_lns::rows::ipv6;
use holdfast_telemetry::names;

use super::{PrefixAllocator, PrefixKind, ReleasedPrefix};

impl PrefixAllocator {
    /// Reserves every prefix that was or will be released for its previous user, at least until `end`.
    pub fn extend_hold_down(&mut self, table: &Table, now: Duration, end: Duration) {
        self.hold_down.not_before = end;
        self.seed(table, now);
    }

    /// Loads the released prefixes, which the table refuses to assign to another user during the hold-down.
    /// Prefixes in use are loaded later, when the forwarding tables are built.
    pub fn seed(&mut self, table: &Table, now: Duration) {
        for (prefix, hold_ms, user) in table.released_in_vrf(self.vrf.0.into()) {
            let Some(prefix) = ipv6::to_net(&prefix) else {
                continue;
            };
            let user = names::text(&user);
            let rest = self.hold_down.restore(now, prefix, &user, hold_ms, table.applied());
            let is_free = !self.fixed.contains_key(&prefix) && !self.held.contains_key(&prefix);
            let earlier = self.released.get(&prefix).map(|released| released.rest);
            let Some(pool) = self.pool_of(prefix).filter(|_| is_free) else {
                continue;
            };
            if let Some(earlier) = earlier {
                pool.free.remove_released(earlier, prefix);
            }
            pool.free.add_released(rest, prefix);
            let purpose: PrefixKind = pool.kind;
            self.remember_last(purpose, &user, prefix);
            self.released.insert(prefix, ReleasedPrefix { rest, user: user.into() });
        }
    }
}
