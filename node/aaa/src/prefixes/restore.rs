//! Restores the hold-downs of released IPv6 prefixes from the session table.

use std::time::Duration;

use holdfast_cluster::Table;
use holdfast_cluster::records::SessionRow;
use holdfast_lns::ipv6::net;
use holdfast_telemetry::names;

use super::{Pair, Prefixes, Released, Use};

/// Returns the link prefix and the delegated prefix in a session's row.
pub fn of_row(row: &SessionRow) -> Pair {
    let Some(ppp) = &row.ppp else {
        return Pair::default();
    };
    [net(ppp.link_prefix.as_ref()), net(ppp.delegated_prefix.as_ref())]
}

impl Prefixes {
    /// Reserves every prefix that was or will be released for its previous user, at least until `end`.
    pub fn extend_hold_down(&mut self, table: &Table, now: Duration, end: Duration) {
        self.resting.not_before = end;
        self.seed(table, now);
    }

    /// Loads the released prefixes, which the table refuses to assign to another user during the hold-down.
    /// Prefixes in use are loaded later, when the forwarding tables are built.
    pub fn seed(&mut self, table: &Table, now: Duration) {
        for (prefix, rests_ms, user) in table.released_prefixes() {
            let Some(prefix) = net(Some(&prefix)) else {
                continue;
            };
            let user = names::text(&user);
            let rest = self
                .resting
                .restore(now, prefix, &user, rests_ms, table.applied());
            let is_free = !self.fixed.contains_key(&prefix) && !self.held.contains_key(&prefix);
            let earlier = self.released.get(&prefix).map(|released| released.rest);
            let Some(shelf) = self.shelf_of(prefix).filter(|_| is_free) else {
                continue;
            };
            if let Some(earlier) = earlier {
                shelf.stock.take_back(earlier, prefix);
            }
            shelf.stock.put(rest, prefix);
            let purpose: Use = shelf.purpose;
            self.last.insert((purpose, self.users.key(&user)), prefix);
            self.released.insert(
                prefix,
                Released {
                    rest,
                    user: user.into(),
                },
            );
        }
    }
}
