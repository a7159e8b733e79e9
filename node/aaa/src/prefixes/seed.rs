//! Initialises the prefix pools from the session table: the prefixes that were released.

use std::time::Duration;

use holdfast_cluster::Table;
use holdfast_cluster::limits::TABLE_TIME_STEP_MS;
use holdfast_cluster::records::SessionRow;

use super::super::bins::Rest;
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
    /// Notes which prefixes were released, because the table refuses them to another user during the hold-down. Those in use
    /// follow when the forwarding tables are built.
    pub fn seed(&mut self, table: &Table, now: Duration) {
        for (prefix, rests_ms, user) in table.released_prefixes() {
            let Some(prefix) = net(Some(&prefix)) else {
                continue;
            };
            let rests = match rests_ms {
                0 => Duration::ZERO,
                // The table's clock runs in steps.
                rests_ms => Duration::from_millis(rests_ms + TABLE_TIME_STEP_MS),
            };
            let rest = Rest {
                free_at: now + rests,
                index: table.applied(),
            };
            let user = names::text(&user);
            if rests_ms > 0 {
                self.resting.begin(now, prefix, &user, rest);
            }
            let fixed = self.fixed.contains_key(&prefix);
            let Some(shelf) = self.shelf_of(prefix).filter(|_| !fixed) else {
                continue;
            };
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
