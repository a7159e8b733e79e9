//! The lawful intercept orders of operators and CoA clients. The order of an Access-Accept is in its session's row.
//!
//! An ended order stays for a while, so that every member's audit log learns who has ended it. While its session lasts,
//! it also overrides the same order in the row.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_protocol::{SessionId, SessionIds, TunnelId};
use prost::Message;

use super::{Refusal, Table};
use crate::commands::Command;
use crate::commands::command::Kind;
use crate::records::{Intercept, InterceptedSession, SessionRow};

const ORDERS_MAX: usize = 1_024;
/// All orders together must fit into the first chunk of a snapshot.
const ORDER_BYTES_MAX: usize = 768;
const ENDED_KEPT_S: u64 = 24 * 3_600;

/// The intercept ID, and the Acct-Session-Id or nothing.
pub type InterceptKey = (u32, String);

/// A change replaces the `Arc`.
pub type Intercepts = Arc<BTreeMap<InterceptKey, Intercept>>;

impl From<Intercept> for Command {
    fn from(order: Intercept) -> Self {
        Self { kind: Some(Kind::SetIntercept(order)), ..Self::default() }
    }
}

impl Intercept {
    pub fn key(&self) -> InterceptKey {
        (self.id, self.session.as_ref().map(|it| it.acct_session_id.clone()).unwrap_or_default())
    }

    pub fn has_ended(&self) -> bool {
        self.ended_unix_s != 0
    }

    pub fn is_expired(&self, unix_s: u64) -> bool {
        (1..=unix_s).contains(&self.until_unix_s)
    }

    /// This order with one session as its target.
    #[must_use]
    pub fn for_session(self, (tunnel, session): SessionIds, row: &SessionRow) -> Self {
        let session = InterceptedSession {
            tunnel_id: tunnel.get().into(),
            session_id: session.get().into(),
            acct_session_id: row.acct_session_id.clone(),
        };
        Self { user: row.user().unwrap_or_default().to_vec(), session: Some(session), ..self }
    }
}

impl Table {
    /// Their changes produce no [`super::Effect`].
    pub fn intercepts(&self) -> &Intercepts {
        &self.intercepts
    }

    pub(super) fn set_intercept(&mut self, order: Intercept) -> Result<(), Refusal> {
        let has_target = !order.user.is_empty() || !order.line.is_empty() || order.session.is_some();
        has_target.ok_or(Refusal::Malformed("the order has no target"))?;
        (order.encoded_len() <= ORDER_BYTES_MAX)
            .ok_or(Refusal::Malformed("the order's names are too long"))?;
        let mut all = BTreeMap::clone(&self.intercepts);
        if all.len() >= ORDERS_MAX && !all.contains_key(&order.key()) {
            let oldest = all.values().filter(|it| self.may_forget(it)).min_by_key(|it| it.ended_unix_s);
            all.remove(&oldest.ok_or(Refusal::Full("1,024 intercept orders"))?.key());
        }
        all.insert(order.key(), order);
        self.intercepts = all.into();
        Ok(())
    }

    pub(super) fn expire_intercepts(&mut self) {
        let now = self.unix_s;
        let ends = |it: &Intercept| {
            !it.has_ended() && (it.is_expired(now) || self.has_session_of(it) == Some(false))
        };
        let goes = |it: &Intercept| self.may_forget(it) && it.ended_unix_s.saturating_add(ENDED_KEPT_S) < now;
        if self.intercepts.values().any(|it| ends(it) || goes(it)) {
            let mut all = BTreeMap::clone(&self.intercepts);
            all.retain(|_, it| !goes(it));
            for order in all.values_mut().filter(|it| ends(it)) {
                order.ended_unix_s = if order.is_expired(now) { order.until_unix_s } else { now };
            }
            self.intercepts = all.into();
        }
    }

    pub(super) fn restore_intercepts(&mut self, orders: &[Intercept]) {
        self.intercepts = Arc::new(orders.iter().map(|order| (order.key(), order.clone())).collect());
    }

    fn may_forget(&self, order: &Intercept) -> bool {
        order.has_ended() && self.has_session_of(order) != Some(true)
    }

    /// `None` if the order is not for one session.
    fn has_session_of(&self, order: &Intercept) -> Option<bool> {
        let InterceptedSession { tunnel_id, session_id, acct_session_id } = order.session.as_ref()?;
        let [tunnel, session] = [tunnel_id, session_id].map(|id| u16::try_from(*id).unwrap_or(0));
        let row =
            TunnelId::new(tunnel).zip(SessionId::new(session)).and_then(|ids| self.session(ids.0, ids.1));
        Some(row.is_some_and(|row| row.acct_session_id == *acct_session_id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(id: u32, until_unix_s: u64) -> Intercept {
        Intercept { id, user: b"ann".to_vec(), until_unix_s, ..Intercept::default() }
    }

    #[test]
    fn order_ends_with_its_time_or_session_and_is_forgotten_a_day_later() {
        let mut table = Table::new();
        let of_session = Intercept { session: Some(InterceptedSession::default()), ..order(3, 0) };
        for order in [order(1, 0), order(2, 100), of_session] {
            table.set_intercept(order).unwrap();
        }
        let mut ends_at = |unix_s| {
            table.unix_s = unix_s;
            table.expire_intercepts();
            Vec::from_iter(table.intercepts.values().map(|it| it.ended_unix_s))
        };
        assert_eq!(
            [ends_at(99), ends_at(105), ends_at(101 + ENDED_KEPT_S)],
            [vec![0, 0, 99], vec![0, 100, 99], vec![0]]
        );
    }

    #[test]
    fn full_table_makes_room_only_at_the_cost_of_ended_orders() {
        let mut table = Table::new();
        (0..ORDERS_MAX as u32).for_each(|id| table.set_intercept(order(id, 0)).unwrap());
        assert!(matches!(table.set_intercept(order(5_000, 0)), Err(Refusal::Full(_))));
        table.set_intercept(Intercept { ended_unix_s: 1, ..order(7, 0) }).unwrap();
        table.set_intercept(order(5_000, 0)).unwrap();
        assert!(table.intercepts.values().all(|it| !it.has_ended()));
        assert!(table.set_intercept(Intercept::default()).is_err(), "it would match everybody");
    }
}
