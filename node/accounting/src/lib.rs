//! Delivers RADIUS accounting records. One task reads the outbox, the session table's replicated queue of
//! undelivered Start and Stop records, and sends what the state machines in [`holdfast_aaa::accounting`]
//! select.
//!
//! ```text
//!   table thread --new records--> DeliveryTask --Send--> RADIUS client --outcome--> DeliveryTask
//!         ^                          |  |
//!         +--Acknowledge, Finalize---+  +--final counters of ended sessions--> other members
//! ```
//!
//! Each node delivers the records of the tunnel groups that it owns. For the sessions of other groups it only
//! reports to the other members how much it has forwarded, because a Stop record carries the sum over all
//! nodes.

mod client;
pub(crate) mod counter_reporting;
mod direct_delivery;
mod interims;
mod last_resort;
mod late_updates;
pub mod obsolete_table;
pub mod outbox;
mod relay;
mod request_content;
mod routing;
pub mod shutdown;
mod stop_counter_collection;
mod unanswered_records;
pub mod undelivered;

pub(crate) use client::{AccountingClient, AccountingFuture, AccountingOutcome};
pub use counter_reporting::CounterCheckpoint;
pub use direct_delivery::{DirectAccountingClient, interim_interval_s};
pub use routing::DirectOrRelayedClient;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::accounting::sender::{Command, IgnoredRecordWarning};
use holdfast_aaa::accounting::{RequestKey, server_group};
use holdfast_cluster::commands::{self, Acknowledge};
use holdfast_cluster::limits::OUTBOX_MAX;
use holdfast_cluster::records::AccountingKind;
use holdfast_cluster::table::PendingRecord;
use holdfast_config::values::duration;
use holdfast_io::clock;
use holdfast_io::tasks::{self, Phase, Task, Tasks};
use holdfast_telemetry::logging::EscapedText;
use holdfast_telemetry::metrics::{Counter, Limit};
use holdfast_telemetry::throttled;
use tokio::sync::{oneshot, watch};
use tokio::task::{JoinError, JoinSet};

use self::interims::DueInterimUpdate;
use self::outbox::{OutboxDelivery, OutboxPage, PROPOSAL_TIMEOUT, StoredStops};
use holdfast_members::topics::Topic;
use holdfast_members::traffic::TrafficTotals;
use holdfast_table::{ProposalReplyTarget, RuntimeHandles, TableHandle};

/// How often the task polls for events without a notification: due Interim-Updates and changes of group
/// ownership.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The minimum interval between reads of the outbox, so that new records are batched.
const MIN_READ_INTERVAL: Duration = Duration::from_millis(20);

/// The result of a background job of the delivery task.
enum DeliveryJobResult {
    Sent(RequestKey, AccountingOutcome),
    Acknowledged(Vec<u64>, bool),
    /// The members were asked for the counters of these Stops; `false` if too few answered.
    Gathered(Vec<Arc<PendingRecord>>, bool),
    /// See [`OutboxDelivery::handle_finalized`].
    Finalized(Vec<u64>, Option<StoredStops>),
    /// See [`CounterCheckpoint::interim_totals`].
    Counted(Vec<DueInterimUpdate>, Option<Vec<TrafficTotals>>),
}

/// The state of the task that delivers accounting records.
struct AccountingDeliveryTask {
    common: RuntimeHandles,
    checkpoint: Arc<CounterCheckpoint>,
    client: Arc<dyn AccountingClient>,
    outbox: OutboxDelivery,
    /// Whether a batch of Interim-Updates is waiting for its counters. Only one batch runs at a time, to keep
    /// them in order.
    is_counting: bool,
    /// When the outbox was last read, as time since boot.
    polled_at: Duration,
    /// Whether the outbox has new records since the last read.
    has_unread: bool,
    /// Whether an Accounting-On may still have to be sent.
    may_send_on: bool,
    /// Signals the first session's start. This cancels a pending Accounting-On, which would end that session
    /// at the server.
    first_session: watch::Sender<bool>,
    /// When each server group last had accounting, on the table's clock. Earlier records are due even after a reload.
    accounted_until_ms: BTreeMap<String, u64>,
    dropped: Option<u64>,
    unresponsive: Vec<String>,
    work: JoinSet<DeliveryJobResult>,
}

/// Starts the collection of traffic counters, and the delivery, which also sends the Stops of a stopping node.
pub fn spawn_tasks(
    tasks: &mut Tasks,
    common: &RuntimeHandles,
    checkpoint: &Arc<CounterCheckpoint>,
    client: Arc<dyn AccountingClient>,
) {
    let context = (common.clone(), checkpoint.clone(), client);
    let delivery = Task::essential("accounting")
        .spawn(&context, |(common, checkpoint, client)| deliver_records(common, checkpoint, client));
    tasks.add(Phase::Stopping, delivery);
    tasks.spawn(undelivered::TASK, common, undelivered::watch);
    tasks.spawn(counter_reporting::TASK, checkpoint, CounterCheckpoint::keep);
}

/// Delivers accounting records until the node stops. After a panic, a new call resumes from the outbox, as
/// a restarted node would.
pub(crate) async fn deliver_records(
    common: RuntimeHandles,
    checkpoint: Arc<CounterCheckpoint>,
    client: Arc<dyn AccountingClient>,
) {
    if let Some(members) = &common.members {
        members.topics().listen(Topic::LastHeard, common.table.published().accounting.stop_times.clone());
    }
    let mut task = AccountingDeliveryTask {
        common: common.clone(),
        checkpoint,
        client,
        outbox: OutboxDelivery::default(),
        is_counting: false,
        polled_at: Duration::ZERO,
        has_unread: true,
        may_send_on: true,
        first_session: watch::Sender::new(false),
        accounted_until_ms: BTreeMap::new(),
        dropped: None,
        unresponsive: Vec::new(),
        work: JoinSet::new(),
    };
    loop {
        task.run_once().await;
        let wait = task.sleep_duration();
        tokio::select! {
            () = common.table.published().accounting.news(), if !task.has_unread => task.has_unread = true,
            Some(done) = task.work.join_next() => task.on_joined(done),
            () = tokio::time::sleep(wait) => {}
        }
        // Handle all other finished jobs in the same iteration.
        while let Some(done) = task.work.try_join_next() {
            task.on_joined(done);
        }
    }
}

impl AccountingDeliveryTask {
    fn on_joined(&mut self, done: Result<DeliveryJobResult, JoinError>) {
        // The state would wait for the result of a panicked job forever, so the whole task restarts.
        if let Some(done) = tasks::propagate_panic(done) {
            self.on_done(done);
        }
    }

    fn sleep_duration(&self) -> Duration {
        let now = clock::since_boot();
        let next_poll = self.polled_at + if self.has_unread { MIN_READ_INTERVAL } else { POLL_INTERVAL };
        let next = self.outbox.poll_timeout().map_or(next_poll, |at| at.min(next_poll));
        next.saturating_sub(now).clamp(Duration::from_millis(1), POLL_INTERVAL)
    }

    async fn run_once(&mut self) {
        if self.outbox.sync_owned_groups(self.common.table.published()) {
            self.has_unread = true;
        }
        self.sync_interim_interval();
        let now = clock::since_boot();
        if now >= self.polled_at + if self.has_unread { MIN_READ_INTERVAL } else { POLL_INTERVAL } {
            (self.polled_at, self.has_unread) = (now, false);
            self.read_outbox().await;
            self.make_interims().await;
        }
        self.report_final_counters();
        self.finalize_stops();
        self.exchange_notices();
        let now = clock::since_boot();
        while let Some(command) = self.outbox.sender.poll_output(now) {
            self.execute_command(command);
        }
        // The other members learn of the new updates at once, because this node may die.
        self.exchange_notices();
        self.publish_unanswered_records();
        self.report_metrics();
    }

    async fn read_outbox(&mut self) {
        for sequence in self.common.table.published().accounting.take_lost() {
            self.outbox.sender.forget(sequence);
        }
        while let Some(page) = read_page(&self.common.table, self.outbox.cursor()).await {
            let is_last = page.is_last;
            self.on_page(page);
            if is_last {
                break;
            }
        }
    }

    fn sync_interim_interval(&self) {
        let accounting = &self.common.table.published().accounting;
        if accounting.set_interval(self.client.interim_interval_s()) {
            let published = self.common.clone();
            // If the table's queue is full, the new interval applies from each session's next change.
            self.common.table.query(move |table| published.table.published().accounting.rebuild(table));
        }
    }

    fn on_page(&mut self, page: OutboxPage) {
        self.maybe_send_accounting_on(&page);
        let (now, published) = (clock::since_boot(), self.common.table.published());
        self.accounted_until_ms
            .extend(self.client.groups().into_iter().map(|group| (group, published.table_ms())));
        self.outbox.handle_page(now, published, &page, |record| {
            let was_due =
                |group| self.accounted_until_ms.get(group).is_some_and(|until| record.event_ms <= *until);
            server_group(&record.session).filter(|group| {
                self.client.accounts(group) || was_due(*group) || self.client.is_backlog(record)
            })
        });
        self.common.metrics.set_current(Limit::AccountingOutbox, page.length as u64);
        self.note_dropped(page.dropped);
    }

    /// Sends Accounting-On once, if this node is the leader and the cluster has never had an accounting
    /// record.
    fn maybe_send_accounting_on(&mut self, page: &OutboxPage) {
        if page.next_sequence > 0 && self.may_send_on {
            self.may_send_on = false;
            self.first_session.send_replace(true);
        }
        if self.may_send_on && self.common.table.published().leads() {
            self.may_send_on = false;
            for group in self.client.groups() {
                self.outbox.sender.announce(&group, clock::unix().as_secs());
            }
        }
    }

    fn note_dropped(&mut self, dropped: u64) {
        let new = dropped.saturating_sub(self.dropped.replace(dropped).unwrap_or(dropped));
        if new > 0 {
            self.common.metrics.add(Counter::AccountingDropped, new);
            self.common.metrics.hit(Limit::AccountingOutbox);
            throttled!(
                error,
                dropped = new,
                bound = OUTBOX_MAX,
                "accounting records are lost: the queue is full because no server has acknowledged them; \
                 the subscriber lines with the most pending records lose their oldest records first"
            );
        }
    }

    fn execute_command(&mut self, command: Command) {
        match command {
            Command::Send { key, group, request } => {
                let delivery = contain_panic(|| self.deliver_or_save(key, &group, request));
                let first_session = matches!(key, RequestKey::On(_)).then(|| self.first_session.subscribe());
                self.work.spawn(async move {
                    let outcome = match first_session {
                        None => delivery.await,
                        Some(mut first_session) => tokio::select! {
                            outcome = delivery => outcome,
                            _ = first_session.wait_for(|first_session| *first_session) => AccountingOutcome::Cancelled,
                        },
                    };
                    DeliveryJobResult::Sent(key, outcome)
                });
            }
            Command::Acknowledge(sequences) => {
                let acknowledge = Acknowledge { sequences: sequences.clone() };
                let result = self.propose(acknowledge.into());
                self.work.spawn(async move { DeliveryJobResult::Acknowledged(sequences, result.await) });
            }
        }
    }

    /// Proposes a command and returns whether the table accepted it. A timeout also gives `false`.
    fn propose(&self, command: commands::Command) -> impl Future<Output = bool> + Send + use<> {
        let (reply, result) = oneshot::channel();
        self.common.table.propose(ProposalReplyTarget::Waiter(reply), command);
        async move {
            let result = tokio::time::timeout(PROPOSAL_TIMEOUT, result).await;
            matches!(result, Ok(Ok(result)) if result.is_accepted())
        }
    }

    fn on_done(&mut self, done: DeliveryJobResult) {
        let (now, sender) = (clock::since_boot(), &mut self.outbox.sender);
        match done {
            DeliveryJobResult::Sent(key, AccountingOutcome::Confirmed) => sender.answered(now, key),
            DeliveryJobResult::Sent(key, AccountingOutcome::Unanswered | AccountingOutcome::NoServer) => {
                sender.unanswered(now, key)
            }
            DeliveryJobResult::Sent(key, AccountingOutcome::Cancelled) => sender.cancelled(key),
            DeliveryJobResult::Sent(key, AccountingOutcome::Discarded) => sender.discarded(now, key),
            DeliveryJobResult::Sent(key, AccountingOutcome::Impossible(why)) => {
                self.common.metrics.count(Counter::AccountingImpossible);
                throttled!(
                    error,
                    %why,
                    "cannot encode an Interim-Update; it is skipped"
                );
                sender.answered(now, key);
            }
            DeliveryJobResult::Acknowledged(sequences, accepted) => {
                sender.acknowledged(now, &sequences, accepted)
            }
            DeliveryJobResult::Gathered(stops, is_complete) => self.on_gathered(&stops, is_complete),
            DeliveryJobResult::Counted(due, totals) => self.send_interims(due, totals),
            DeliveryJobResult::Finalized(sequences, stored) => {
                self.outbox.handle_finalized(now, &sequences, stored)
            }
        }
    }

    fn report_metrics(&mut self) {
        let tally = self.outbox.sender.take_tally();
        for (counter, by) in [
            (Counter::AccountingDelivered, tally.delivered),
            (Counter::AccountingInterims, tally.interims),
            (Counter::AccountingUnanswered, tally.unanswered),
            (Counter::AccountingInterimsDropped, tally.interims_dropped),
        ] {
            self.common.metrics.add(counter, by);
        }
        self.outbox.sender.take_notices().iter().for_each(log_unanswered_record);
        if tally.on_given_up > 0 {
            tracing::warn!(
                "no server acknowledged the Accounting-On before the first session opened; the server may \
                 still list sessions of an earlier cluster as active"
            );
        }
        let silent: Vec<String> = self.outbox.sender.silent().map(str::to_owned).collect();
        for group in silent.iter().filter(|group| !self.unresponsive.contains(group)) {
            tracing::warn!(
                group,
                records = self.outbox.sender.waiting(),
                "no accounting server of the group answers; the pending records are kept and retried"
            );
        }
        for group in self.unresponsive.iter().filter(|group| !silent.contains(group)) {
            tracing::info!(group, "the accounting servers of the group answer again");
        }
        self.unresponsive = silent;
    }
}

fn log_unanswered_record(notice: &IgnoredRecordWarning) {
    let (session, group) = (&notice.pending_record.session.acct_session_id, &notice.group);
    let user = EscapedText(notice.pending_record.session.user().unwrap_or_default());
    let kind = match notice.pending_record.kind {
        AccountingKind::Start => "Start",
        AccountingKind::Stop => "Stop",
    };
    let lasted = duration::format(notice.lasted);
    throttled!(
        warn,
        %session,
        %user,
        %group,
        kind,
        "an accounting record has been unanswered for {lasted}, although the servers of the group answer other \
         records; retrying"
    );
}

/// Treats a request that panics as unanswered. A restart would meet the same record again, and never get to the others.
fn contain_panic(deliver: impl FnOnce() -> AccountingFuture) -> AccountingFuture {
    const TASK: Task = Task::essential("accounting-request");
    let delivery = TASK.catch(deliver);
    let outcome = async { TASK.catch_async(delivery?).await };
    Box::pin(async { outcome.await.unwrap_or(AccountingOutcome::Unanswered) })
}

/// Reads a page of records, starting at the sequence number `from`.
async fn read_page(table: &TableHandle, from: u64) -> Option<OutboxPage> {
    let handle = table.clone();
    let read = move |table: &_| OutboxPage::read(table, handle.published(), from);
    table.peek(read).await
}
