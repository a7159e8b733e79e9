//! The lawful intercept orders in force, and the sessions that they match.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::address_conflict::UserNameMatcher;
use holdfast_api::support::AccessLineIds;
use holdfast_cluster::records::{Intercept, SessionRow};
use holdfast_cluster::table::{InterceptKey, Intercepts};
use holdfast_config::Config;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_protocol::SessionIds;
use holdfast_telemetry::names;

/// How long the copies of an ended session may still be on their way to the sending thread.
const LATE_COPIES: Duration = Duration::from_secs(5);
/// The limit for each list that waits for the audit log.
const PENDING_MAX: usize = 4_096;

/// The orders for one session.
pub type SessionOrders = Arc<[Intercept]>;

/// The table's thread keeps it current.
#[derive(Debug, Default)]
pub struct InterceptIndex {
    stored: Intercepts,
    /// The orders of Access-Accepts, with their targets.
    of_rows: BTreeMap<SessionIds, Intercept>,
    mirrored: BTreeMap<SessionIds, SessionOrders>,
    /// The sessions that match an order and cannot be copied.
    obstacles: BTreeMap<SessionIds, (SessionOrders, &'static str)>,
    just_ended: VecDeque<(Duration, SessionIds, SessionOrders)>,
    ended_with_rows: Vec<Intercept>,
    refusals: Vec<(Intercept, String)>,
}

/// Whether a session is the target of an order.
pub(crate) fn matches(order: &Intercept, row: &SessionRow, config: &Config) -> bool {
    if let Some(session) = &order.session {
        return session.acct_session_id == row.acct_session_id && SessionKind::of(row).caller().is_none();
    }
    let realm = config.login.default_realm.as_deref();
    // Local users can differ only in case. The matcher knows that, but is too expensive for every session.
    let is_user = |name: &[u8]| {
        names::eq_folded(names::without_realm(name, realm), names::without_realm(&order.user, realm))
            && (name == order.user || UserNameMatcher::from_config(config).matches(name, &order.user))
    };
    let is_line = || {
        let line = AccessLineIds::of(row);
        [line.calling_number, line.circuit_id, line.remote_id].contains(&&order.line[..])
    };
    (order.user.is_empty() || row.user().is_some_and(is_user) || is_user(&row.grant.identity.accounted_user))
        && (order.line.is_empty() || is_line())
        && SessionKind::of(row).caller().is_none()
}

impl InterceptIndex {
    /// The table's orders and those of rows, including the ones that have ended and are still stored.
    pub fn orders(&self) -> impl Iterator<Item = &Intercept> {
        self.stored.values().chain(self.of_rows.values().filter(|it| !self.stored.contains_key(&it.key())))
    }

    /// The orders that a copy from this session is for.
    pub fn orders_of(&self, ids: SessionIds) -> Option<SessionOrders> {
        let ended = || self.just_ended.iter().rfind(|it| it.1 == ids).map(|it| &it.2);
        self.mirrored.get(&ids).or_else(ended).cloned()
    }

    /// How many sessions each order copies.
    pub fn session_counts(&self) -> BTreeMap<InterceptKey, u64> {
        let mut counts = BTreeMap::new();
        self.mirrored
            .values()
            .flat_map(|it| it.iter())
            .for_each(|it| *counts.entry(it.key()).or_default() += 1);
        counts
    }

    /// The orders that match a session without copying it, each with the reason.
    pub fn obstacles(&self) -> impl Iterator<Item = (&Intercept, String)> {
        self.obstacles.iter().flat_map(|((tunnel, session), (orders, why))| {
            orders
                .iter()
                .map(move |order| (order, format!("session {tunnel}/{session} is not copied, because {why}")))
        })
    }

    /// Reports an order that is not carried out to the audit log.
    pub fn note_refusal(&mut self, order: Intercept, why: String) {
        if self.refusals.len() < PENDING_MAX {
            self.refusals.push((order, why));
        }
    }

    pub fn take_refusals(&mut self) -> Vec<(Intercept, String)> {
        std::mem::take(&mut self.refusals)
    }

    /// Returns the orders of rows whose sessions have ended since the last call.
    pub fn take_ended(&mut self, now: Duration) -> Vec<Intercept> {
        while self.just_ended.pop_front_if(|(ended, ..)| *ended + LATE_COPIES < now).is_some() {}
        std::mem::take(&mut self.ended_with_rows)
    }

    /// Returns the sessions that have matched an order so far.
    pub(crate) fn set_stored(&mut self, stored: Intercepts) -> Vec<SessionIds> {
        self.stored = stored;
        self.mirrored.keys().chain(self.obstacles.keys()).copied().collect()
    }

    /// Returns whether the session's packets must be copied.
    pub(crate) fn put(&mut self, ids: SessionIds, row: &SessionRow, config: &Config) -> bool {
        self.set_row_order(ids, row.grant.intercept.as_deref().map(|it| it.clone().for_session(ids, row)));
        let stored = self.stored.values().filter(|it| !it.has_ended() && matches(it, row, config));
        let own = self.of_rows.get(&ids).filter(|it| !self.stored.contains_key(&it.key()));
        let mut orders = Vec::from_iter(stored.chain(own).cloned());
        // A device must not get a packet twice under one ID.
        orders.sort_by(|a, b| (a.id, &a.device).cmp(&(b.id, &b.device)));
        orders.dedup_by(|a, b| (a.id, &a.device) == (b.id, &b.device));
        let (hindered, why) = match (row.is_ethernet(), &row.grant.unverified) {
            (true, _) => (std::mem::take(&mut orders), "it carries Ethernet, and the headers allow only IP"),
            (false, Some(_)) => (
                orders.extract_if(.., |it| it.line.is_empty() && it.session.is_none()).collect(),
                "nobody has verified its user name; give an order for its line",
            ),
            (false, None) => (Vec::new(), ""),
        };
        match hindered.is_empty() {
            true => self.obstacles.remove(&ids),
            false => self.obstacles.insert(ids, (hindered.into(), why)),
        };
        if orders.is_empty() {
            self.mirrored.remove(&ids);
            return false;
        }
        self.mirrored.insert(ids, orders.into());
        true
    }

    pub(crate) fn remove(&mut self, now: Duration, ids: SessionIds) {
        self.set_row_order(ids, None);
        self.obstacles.remove(&ids);
        if let Some(orders) = self.mirrored.remove(&ids).filter(|_| self.just_ended.len() < PENDING_MAX) {
            self.just_ended.push_back((now, ids, orders));
        }
    }

    fn set_row_order(&mut self, ids: SessionIds, order: Option<Intercept>) {
        match order {
            Some(order) => _ = self.of_rows.insert(ids, order),
            None => {
                let ended = self.of_rows.remove(&ids).filter(|it| !self.stored.contains_key(&it.key()));
                self.ended_with_rows.extend(ended.filter(|_| self.ended_with_rows.len() < PENDING_MAX));
            }
        }
    }
}
