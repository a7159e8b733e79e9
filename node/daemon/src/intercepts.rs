//! Lawful intercept: gives, ends and lists orders.
//!
//! `sender` sends the copies, and `audit` keeps the audit log. Nothing here may log, count a metric or raise a problem,
//! because only the role `intercept` may learn of an order.

mod audit;
mod holder;
mod sender;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::intercept::check;
use holdfast_api::{ApiError, ErrorCode, InterceptEvent, InterceptLogEntry, InterceptOrder, NewIntercept};
use holdfast_cluster::records::Intercept;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_io::tasks::{Task, blocking};
use holdfast_telemetry::names;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::NodeBackend;
use crate::cluster::drain_and_rebalance::propose;
use crate::cluster::member_rpc::MemberRequest;
use crate::commands::catch_up;

const AUDIT_INTERVAL: Duration = Duration::from_secs(1);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// This process's part in the orders.
#[derive(Debug, Default)]
pub struct InterceptState {
    audit: Mutex<audit::AuditLog>,
    deliveries: Arc<sender::Deliveries>,
}

/// Starts the thread that sends the copies.
pub(crate) fn start_sender(backend: &NodeBackend) {
    let shared = &backend.shared;
    let mut sender = sender::Sender::new(shared, backend.process.intercepts.deliveries.clone());
    let queue = shared.dataplane.mirror().clone();
    let work = move || loop {
        sender.send(&queue.next());
    };
    if let Err(error) = Task::optional("mirror").spawn_thread(work) {
        tracing::warn!(%error, "cannot start a thread");
    }
}

pub(crate) async fn keep_auditing(backend: Arc<NodeBackend>) {
    loop {
        backend.update_intercept_audit().await;
        tokio::time::sleep(AUDIT_INTERVAL).await;
    }
}

/// Stores an order, and returns once this node carries it out.
pub(crate) async fn store(shared: &NodeHandles, order: Intercept) -> Result<(), ApiError> {
    propose(shared, order).await?;
    // The table answers queries once it has applied all effects.
    shared.table.ask(|_| ()).await;
    Ok(())
}

impl NodeBackend {
    /// The orders in force, or those with one ID, with the counts of all members.
    pub async fn intercepts(&self, id: Option<u32>) -> Result<Vec<InterceptOrder>, ApiError> {
        let mut orders = self.own_intercepts();
        orders.retain(|order| id.is_none_or(|id| order.id == id));
        let (answers, missing) = self.ask_other_members::<InterceptOrder>(MemberRequest::Intercepts).await?;
        let key = |it: &InterceptOrder| (it.id, it.acct_session_id.clone());
        let mut orders = BTreeMap::from_iter(orders.into_iter().map(|it| (key(&it), it)));
        for theirs in answers {
            if let Some(order) = orders.get_mut(&key(&theirs)) {
                (order.copied, order.lost) = (order.copied + theirs.copied, order.lost + theirs.lost);
                order.problems.extend(theirs.problems);
            }
        }
        for order in orders.values_mut() {
            order.problems =
                Vec::from_iter(BTreeSet::from_iter(order.problems.drain(..).chain(missing.clone())));
        }
        Ok(orders.into_values().collect())
    }

    pub async fn give_intercept(&self, new: NewIntercept, by: &str) -> Result<Vec<InterceptOrder>, ApiError> {
        let (shared, now) = (self.shared.clone(), clock::unix().as_secs());
        let id = new.id;
        if new.until_unix_s.is_some_and(|until| until <= now) {
            return Err(ApiError::bad_request("the end of the order has passed; give a later one"));
        }
        let order = Intercept {
            id,
            device: new.device.clone(),
            until_unix_s: new.until_unix_s.unwrap_or(0),
            given_by: by.to_owned(),
            given_unix_s: now,
            ..Intercept::default()
        };
        check(&order, &shared.config.load(), shared.table.published().version())
            .map_err(ApiError::bad_request)?;
        if !self.current_intercepts(id).await?.is_empty() {
            let text =
                format!("an order with the ID {id} is in force; use another ID, or end that order first");
            return Err(ApiError::new(ErrorCode::NotAllowed, text));
        }
        let order = blocking(move || holder::with_target(&shared, order, &new)).await?;
        self.store_and_audit(order).await?;
        self.intercepts(Some(id)).await
    }

    pub async fn end_intercept(&self, id: u32, by: &str) -> Result<Vec<InterceptOrder>, ApiError> {
        let orders = self.current_intercepts(id).await?;
        if orders.is_empty() {
            let text = format!("no order with the ID {id} is in force; see \"holdfast intercept list\"");
            return Err(ApiError::not_found(text));
        }
        let ended = self.intercepts(Some(id)).await?;
        for order in orders {
            self.store_and_audit(Intercept {
                ended_by: by.to_owned(),
                ended_unix_s: clock::unix().as_secs(),
                ..order
            })
            .await?;
        }
        Ok(ended)
    }

    /// The latest entries of all members, oldest first. An event that several have recorded appears once.
    pub async fn intercept_log(&self, id: Option<u32>) -> Result<Vec<InterceptLogEntry>, ApiError> {
        let mut entries = self.own_intercept_log(id).await?;
        let (theirs, missing) = self.ask_other_members(MemberRequest::InterceptLog(id)).await?;
        entries.extend(theirs);
        let time_unix_s = clock::unix().as_secs();
        let gap =
            |text| InterceptLogEntry { time_unix_s, event: InterceptEvent::Gap, text, ..Default::default() };
        Ok(audit::merge(entries).into_iter().chain(missing.into_iter().map(gap)).collect())
    }

    pub(crate) fn own_intercepts(&self) -> Vec<InterceptOrder> {
        let (config, version) = (self.shared.config.load(), self.shared.table.published().version());
        let (state, node) = (&self.process.intercepts, config.node.id);
        let of_audit = state.audit.lock().failure();
        let index = self.shared.directory.intercepts();
        let (sessions, obstacles) = (index.session_counts(), Vec::from_iter(index.obstacles()));
        let report = |order: &Intercept| {
            let (key, delivery) = (order.key(), state.deliveries.of(order));
            let own = [check(order, &config, version).err(), delivery.failure, of_audit.clone()];
            let own = own.into_iter().flatten().map(|text| format!("node {node}: {text}"));
            let obstacles = obstacles.iter().filter(|(it, _)| it.key() == key).map(|(_, text)| text.clone());
            InterceptOrder {
                id: order.id,
                device: order.device.clone(),
                user: names::text(&order.user),
                line: names::text(&order.line),
                given_by: order.given_by.clone(),
                given_unix_s: order.given_unix_s,
                until_unix_s: Some(order.until_unix_s).filter(|until| *until != 0),
                sessions: sessions.get(&key).copied().unwrap_or(0),
                copied: delivery.copied,
                lost: delivery.lost,
                problems: own.chain(obstacles).collect(),
                acct_session_id: key.1,
            }
        };
        index.orders().filter(|order| !order.has_ended()).map(report).collect()
    }

    pub(crate) async fn own_intercept_log(
        &self,
        id: Option<u32>,
    ) -> Result<Vec<InterceptLogEntry>, ApiError> {
        self.update_intercept_audit().await;
        let (shared, process) = (self.shared.clone(), self.process.clone());
        let read = move || process.intercepts.audit.lock().latest(&shared.config.load(), id);
        blocking(read).await.map_err(|text| ApiError::new(ErrorCode::Internal, text))
    }

    async fn current_intercepts(&self, id: u32) -> Result<Vec<Intercept>, ApiError> {
        if !catch_up::wait(&self.shared.table, Instant::now() + CATCH_UP_TIMEOUT).await {
            let text = "this node has no contact with a quorum; try another member";
            return Err(ApiError::unavailable(text));
        }
        Ok(self
            .shared
            .directory
            .intercepts()
            .orders()
            .filter(|it| it.id == id && !it.has_ended())
            .cloned()
            .collect())
    }

    /// The audit log must see each state, because the next order with this ID replaces it.
    async fn store_and_audit(&self, order: Intercept) -> Result<(), ApiError> {
        self.update_intercept_audit().await;
        store(&self.shared, order).await?;
        self.update_intercept_audit().await;
        Ok(())
    }

    async fn update_intercept_audit(&self) {
        let (shared, process) = (self.shared.clone(), self.process.clone());
        if shared.table.published().caught_up() {
            blocking(move || process.intercepts.audit.lock().update(&shared, &process.intercepts.deliveries))
                .await;
        }
    }

    /// Returns the items of the members that answer, and a text for each other member.
    async fn ask_other_members<T: DeserializeOwned + Send + 'static>(
        &self,
        request: MemberRequest,
    ) -> Result<(Vec<T>, Vec<String>), ApiError> {
        let (rpc, me) = (self.member_rpc()?, self.shared.config.load().node.id);
        let others = rpc.all_members().into_iter().filter(|node| *node != me);
        let (mut items, mut missing) = (Vec::new(), Vec::new());
        for (node, answer) in rpc.ask_each::<Vec<T>>(others.map(|node| (node, request.clone()))).await {
            match answer {
                Ok(theirs) => items.extend(theirs),
                Err(error) => missing.push(format!("the part of node {node} is missing: {}", error.message)),
            }
        }
        Ok((items, missing))
    }
}
