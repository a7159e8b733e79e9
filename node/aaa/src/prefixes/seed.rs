//! Initialises the prefix pools from the session table: the prefixes that were released.

use std::time::Duration;

use holdfast_cluster::Table;
use holdfast_cluster::records::SessionRow;

use super::{Pair, Prefixes, Released, Use};
use crate::lns::ipv6::net;
use crate::names;

/// What a row says that its session has.
pub fn of_row(row: &SessionRow) -> Pair {
    let Some(ppp) = &row.ppp else {
        return Pair::default();
    };
    [net(ppp.link_prefix.as_ref()), net(ppp.delegated_prefix.as_ref())]
}

impl Prefixes {
    /// Until `end`, gives every prefix that was or will be released only to its last user.
    pub fn extend_hold_down(&mut self, table: &Table, now: Duration, end: Duration) {
        self.resting.not_before = end;
        self.seed(table, now);
    }

    /// Notes which prefixes were released, because the table refuses them to another user during the hold-down. Those in use
    /// follow when the forwarding tables are built.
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
