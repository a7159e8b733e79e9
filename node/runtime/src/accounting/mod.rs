//! Delivers accounting records. One task reads the table's outbox, asks the pure part ([`crate::aaa::accounting`]) what
//! to send, and sends it.
//!
//! ```text
//!   table thread --new records--> DeliveryTask --Send--> courier (RADIUS client) --outcome--> DeliveryTask
//!         ^                          |  |
//!         +--Acknowledge, Finalize---+  +--final counters of ended sessions--> other members
//! ```
//!
//! Each node delivers the records of the groups that it owns. For the sessions of other groups it only reports to the
//! other members how much it has forwarded, because a Stop record carries the sum over all nodes.

pub mod checkpoint;
mod courier;
pub mod last_records;
mod look;
mod relay;
mod routed;
mod servers;

pub use checkpoint::Checkpoint;
pub use courier::{Courier, Delivery, Outcome};
pub use routed::Routed;
pub use servers::{Servers, interim_interval_s};

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::commands::{Acknowledge, ExtendedCommand, FinalTraffic, Finalize, StopTime};
use holdfast_cluster::limits::{TRAFFIC_FINAL_FROM, outbox_max};
use holdfast_cluster::records::{AccountingKind, Traffic};
use holdfast_cluster::table::Owed;
use holdfast_cluster::{Epoch, Table};
use holdfast_protocol::{Group, SessionIds};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use self::look::{Due, Page};
use crate::aaa::accounting::sender::{Command, Notice};
use crate::aaa::accounting::{Closing, Interim, Key, Sender, server_group};
use crate::config::duration;
use crate::io::clock;
use crate::logging::Escaped;
use crate::members::topics::Topic;
use crate::metrics::{Counter, Limit};
use crate::peers::Frame;
use crate::table::{Common, ReplyTo};
use crate::throttled;
use crate::traffic::{Totals, exchange, reports};

const LOG_TARGET: &str = "holdfast::accounting";

/// How often it looks for what nobody tells it: interims, groups that came or went.
const TURN: Duration = Duration::from_millis(250);

/// How often the table is read at most: a record that has become owed waits for others.
const LOOK: Duration = Duration::from_millis(20);

/// Interims that are made in one turn.
const INTERIMS_PER_TURN: usize = 1_024;

/// An Interim-Update whose counters no majority has confirmed is due again after this many milliseconds.
const INTERIM_RETRY_MS: u64 = 1_000;

/// How long a verdict of the table is waited for.
const VERDICT_PATIENCE: Duration = Duration::from_secs(2);

/// `Finalize` commands that await their verdict. They overtake the commands of calls, and must not crowd those out.
const FINALIZING_MAX: usize = 2;

/// What has come of something that was begun.
enum Done {
    Sent(Key, Outcome),
    Acknowledged(Vec<u64>, bool),
    /// The members were asked for the counters of these Stops; `false` if too few answered.
    Gathered(Vec<u64>, bool),
    Finalized(Vec<(u64, Told)>),
    /// See [`Checkpoint::interim_totals`].
    Counted(Vec<Due>, Option<Vec<Totals>>),
}

/// What the table says of a Stop after it was told its traffic.
enum Told {
    Final(Arc<Owed>),
    /// It was not told.
    Nothing,
    Gone,
}

/// The state of the task that delivers accounting records.
struct DeliveryTask {
    common: Common,
    checkpoint: Arc<Checkpoint>,
    courier: Arc<dyn Courier>,
    sender: Sender,
    closing: Closing,
    /// See [`FINALIZING_MAX`].
    finalizing: usize,
    /// Interim-Updates await their counters. One batch at a time keeps them in order.
    is_counting: bool,
    /// Stops that this node has not closed.
    open_stops: BTreeMap<u64, Arc<Owed>>,
    /// The first record that is yet to be looked at.
    cursor: u64,
    /// Since boot.
    looked_at: Duration,
    /// Something has become owed since.
    has_news: bool,
    /// By group, the epoch under which it was ours when this was last looked at.
    epochs: Vec<Option<Epoch>>,
    epochs_changed_at: Duration,
    /// Whether an Accounting-On is still to be thought of.
    may_begin: bool,
    /// Told when a first session begins: an Accounting-On that came later would end it.
    begun: watch::Sender<bool>,
    dropped: Option<u64>,
    silent: Vec<String>,
    work: JoinSet<Done>,
}

/// Delivers accounting until the node ends.
pub async fn keep(common: Common, checkpoint: Arc<Checkpoint>, courier: Arc<dyn Courier>) {
    if let Some(members) = &common.members {
        members.topics().listen(
            Topic::LastHeard,
            common.table.published().accounting.stop_times.clone(),
        );
    }
    let mut task = DeliveryTask {
        common: common.clone(),
        checkpoint,
        courier,
        sender: Sender::default(),
        closing: Closing::default(),
        finalizing: 0,
        is_counting: false,
        open_stops: BTreeMap::new(),
        cursor: 0,
        looked_at: Duration::ZERO,
        has_news: true,
        epochs: vec![None; 256],
        epochs_changed_at: Duration::ZERO,
        may_begin: true,
        begun: watch::Sender::new(false),
        dropped: None,
        silent: Vec::new(),
        work: JoinSet::new(),
    };
    loop {
        task.turn().await;
        let wait = task.patience();
        tokio::select! {
            () = common.table.published().accounting.news() => task.has_news = true,
            Some(done) = task.work.join_next() => match done {
                Ok(done) => task.on_done(done),
                Err(error) => tracing::error!(
                    target: LOG_TARGET,
                    %error,
                    "an accounting task panicked; its work is retried after the node restarts"
                ),
            },
            () = tokio::time::sleep(wait) => {}
        }
        // What has been done meanwhile is taken in one turn.
        while let Some(Ok(done)) = task.work.try_join_next() {
            task.on_done(done);
        }
    }
}

impl DeliveryTask {
    fn patience(&self) -> Duration {
        let now = clock::since_boot();
        let look = self.looked_at + if self.has_news { LOOK } else { TURN };
        let deadlines = [
            Some(look),
            self.sender.poll_timeout(),
            self.closing
                .poll_timeout()
                .filter(|_| self.finalizing < FINALIZING_MAX),
        ];
        let next = deadlines.into_iter().flatten().min();
        next.map_or(TURN, |at| {
            at.saturating_sub(now).clamp(Duration::from_millis(1), TURN)
        })
    }

    async fn turn(&mut self) {
        self.follow_groups();
        self.follow_configuration();
        let now = clock::since_boot();
        if now >= self.looked_at + if self.has_news { LOOK } else { TURN } {
            (self.looked_at, self.has_news) = (now, false);
            self.read_outbox().await;
            self.make_interims().await;
        }
        self.close_stops();
        self.finalize_stops();
        let now = clock::since_boot();
        while let Some(command) = self.sender.poll_output(now) {
            self.carry_out(command);
        }
        self.count();
    }

    async fn read_outbox(&mut self) {
        for sequence in self.common.table.published().accounting.take_lost() {
            self.sender.forget(sequence);
        }
        while let Some(page) = look::page(&self.common.table, self.cursor).await {
            let is_last = page.is_last;
            self.on_page(page);
            if is_last {
                break;
            }
        }
    }

    /// Groups that were taken bring what is owed for them; those that are another's now are that one's.
    fn follow_groups(&mut self) {
        let published = self.common.table.published();
        let epochs: Vec<_> = Group::all().map(|group| published.own_epoch(group)).collect();
        if epochs == self.epochs {
            return;
        }
        (self.epochs, self.epochs_changed_at) = (epochs, clock::since_boot());
        self.sender.retain(|tunnel| published.owns(tunnel));
        self.closing
            .forget(|sequence| !self.sender.wants_traffic(sequence));
        (self.cursor, self.has_news) = (0, true);
    }

    fn follow_configuration(&self) {
        let desk = &self.common.table.published().accounting;
        if desk.set_interval(self.courier.interim_interval_s()) {
            let published = self.common.clone();
            // Should the table have no time now, the interval counts from the sessions' next change on.
            self.common
                .table
                .query(move |table| published.table.published().accounting.rebuild(table));
        }
    }

    fn on_page(&mut self, page: Page) {
        let now = clock::since_boot();
        self.sender.forget_before(page.first);
        self.begin(&page);
        for owed in &page.records {
            let is_open = owed.kind == AccountingKind::Stop && owed.traffic.is_none();
            if is_open && owed.sequence >= self.closing.seen_before() {
                self.open_stops.insert(owed.sequence, owed.clone());
            }
            self.closing.note(now, owed.sequence, is_open);
            if self.common.table.published().owns(owed.tunnel) {
                self.owe(now, owed);
            }
        }
        self.cursor = page.next;
        self.closing.seen(page.next);
        self.common
            .metrics
            .set_current(Limit::AccountingOutbox, page.length as u64);
        self.note_dropped(page.dropped);
    }

    fn owe(&mut self, now: Duration, owed: &Arc<Owed>) {
        let group = server_group(&owed.session)
            .filter(|group| self.courier.accounts(group) || self.courier.is_backlog(owed));
        self.sender.owe(now, owed, group);
        if self.sender.wants_traffic(owed.sequence) {
            self.closing.want(now, owed.sequence);
        }
    }

    /// Says once that the cluster begins, if it does and this node speaks for it.
    fn begin(&mut self, page: &Page) {
        if page.next_owed > 0 && self.may_begin {
            self.may_begin = false;
            self.begun.send_replace(true);
        }
        if self.may_begin && self.common.table.published().leads() {
            self.may_begin = false;
            for group in self.courier.groups() {
                self.sender.announce(&group, clock::unix().as_secs());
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
                target: LOG_TARGET,
                dropped = new,
                bound = outbox_max(self.common.table.published().version()),
                "accounting records are lost: the queue is full because no server has acknowledged them; \
                 the subscriber lines with the most pending records lose their oldest records first"
            );
        }
    }

    /// This node's last word of sessions that are gone.
    fn close_stops(&mut self) {
        let desk = &self.common.table.published().accounting;
        desk.stop_times.expire(clock::since_boot());
        let closed = self.closing.close(clock::since_boot());
        let closed_before = self.closing.closed_before();
        if closed_before == desk.closed_before() {
            return;
        }
        desk.set_closed_before(closed_before);
        let stops: Vec<_> = closed
            .iter()
            .filter_map(|sequence| self.open_stops.remove(sequence))
            .collect();
        let said: Vec<_> = stops
            .iter()
            .filter_map(|owed| {
                let name = &owed.session.acct_session_id;
                let totals = self.checkpoint.own_totals(ids_of(owed)?, name);
                (totals != Totals::default()).then(|| (name.clone(), totals))
            })
            .collect();
        let Some(members) = &self.common.members else {
            return;
        };
        // Before the counters, whose arrival lets the owner finalize these Stops.
        let names = stops.iter().map(|owed| owed.session.acct_session_id.as_str());
        for report in desk.stop_times.reports(self.common.now(), names) {
            members.peers().order_all(&report);
        }
        let totals = said.iter().map(|(name, totals)| (name.as_str(), *totals));
        let frames = reports::encode_closing(clock::unix(), totals, closed_before);
        for node in members.peers().connected() {
            for frame in &frames {
                // What does not fit comes with the next report.
                members.peers().send(node, Frame::Counters(frame.clone()));
            }
        }
    }

    /// Stops of which every node has said its last word get their traffic, by the table, so that each copy says the same.
    fn finalize_stops(&mut self) {
        if self
            .common
            .members
            .as_ref()
            .is_some_and(|members| members.is_lonely() && !members.has_lease())
        {
            self.closing.note_outage(clock::since_boot());
        }
        if self.finalizing >= FINALIZING_MAX {
            return;
        }
        let members = self.common.members.as_ref().map_or_else(Vec::new, |members| {
            let connected = members.peers().connected();
            connected
                .into_iter()
                .map(|node| members.reports().closed_before(node))
                .collect()
        });
        let known = self.closing.take_final(clock::since_boot(), &members);
        let stops: Vec<_> = known
            .iter()
            .filter_map(|sequence| self.sender.owed(*sequence).cloned())
            .collect();
        if stops.is_empty() {
            return;
        }
        let checkpoint = self.checkpoint.clone();
        self.finalizing += 1;
        self.work.spawn(async move {
            let ids: Vec<_> = stops
                .iter()
                .map(|owed| owed.session.acct_session_id.as_str())
                .collect();
            Done::Gathered(known, checkpoint.gather(&ids).await)
        });
    }

    fn on_gathered(&mut self, now: Duration, mut known: Vec<u64>, is_complete: bool) {
        self.finalizing -= 1;
        known.retain(|sequence| self.sender.wants_traffic(*sequence));
        if !is_complete {
            return known
                .into_iter()
                .for_each(|sequence| self.closing.want(now, sequence));
        }
        let records: Vec<FinalTraffic> = known
            .into_iter()
            .filter_map(|sequence| {
                let owed = self.sender.owed(sequence)?;
                let name = &owed.session.acct_session_id;
                let totals = self.checkpoint.all_totals(ids_of(owed)?, name);
                let traffic = Some(traffic(totals));
                Some(FinalTraffic { sequence, traffic })
            })
            .collect();
        if records.is_empty() {
            return;
        }
        if self.common.table.published().version() < TRAFFIC_FINAL_FROM {
            for FinalTraffic { sequence, traffic } in records {
                self.sender.finalize(sequence, traffic.unwrap_or_default());
            }
            return;
        }
        let table = self.common.table.clone();
        let sequences: Vec<u64> = records.iter().map(|last| last.sequence).collect();
        let verdict = self.propose(Finalize { records }.with_stop_times(self.stop_times(&sequences)));
        self.finalizing += 1;
        self.work.spawn(async move {
            let asked = sequences.clone();
            let told = match verdict.await {
                true => {
                    table
                        .peek(move |table| asked.into_iter().map(|sequence| told(table, sequence)).collect())
                        .await
                }
                false => None,
            };
            let nothing = || {
                sequences
                    .into_iter()
                    .map(|sequence| (sequence, Told::Nothing))
                    .collect()
            };
            Done::Finalized(told.unwrap_or_else(nothing))
        });
    }

    /// The real ends of those of these Stops whose sessions were cleared during an outage.
    fn stop_times(&self, sequences: &[u64]) -> Vec<StopTime> {
        let (known, now) = (
            &self.common.table.published().accounting.stop_times,
            self.common.now(),
        );
        let stop_time = |&sequence| {
            let elapsed_ms = known.end_ms(now, &self.sender.owed(sequence)?.session.acct_session_id)?;
            Some(StopTime { sequence, elapsed_ms })
        };
        sequences.iter().filter_map(stop_time).collect()
    }

    async fn make_interims(&mut self) {
        // Without a lease, another node may own these sessions already, and would send other counters.
        if self
            .common
            .members
            .as_ref()
            .is_some_and(|members| !members.has_lease())
        {
            return;
        }
        // They stay due until this process can say no less than the one before it, or another owner.
        if !self.checkpoint.is_complete() || self.is_counting {
            return;
        }
        let published = self.common.table.published();
        // A former owner of the previous release does not say what it has billed. Only newer totals are surely as high.
        let may_be_mixed = self.common.members.is_some() && published.version() < exchange::SUPPORTED_FROM;
        if may_be_mixed && self.checkpoint.updated_at() < self.epochs_changed_at {
            return;
        }
        let due = published
            .accounting
            .take_due(published.table_ms(), INTERIMS_PER_TURN);
        if due.is_empty() {
            return;
        }
        let (mut due, checkpoint) = (look::sessions(&self.common, due).await, self.checkpoint.clone());
        due.retain(|due| server_group(&due.session).is_some());
        self.is_counting = true;
        self.work.spawn(async move {
            let ids: Vec<_> = due
                .iter()
                .map(|due| due.session.acct_session_id.as_str())
                .collect();
            let totals = checkpoint.interim_totals(&ids).await;
            Done::Counted(due, totals)
        });
    }

    fn send_interims(&mut self, due: Vec<Due>, totals: Option<Vec<Totals>>) {
        self.is_counting = false;
        let published = self.common.table.published();
        let ids = |due: &Due| due.tunnel.id().zip(due.session.id());
        let Some(totals) = totals else {
            let at_ms = published.table_ms() + INTERIM_RETRY_MS;
            return due
                .iter()
                .filter_map(ids)
                .for_each(|ids| published.accounting.retry(ids, at_ms));
        };
        for (due, totals) in due.into_iter().zip(totals) {
            let session = &due.session;
            // The session may have ended or moved during the query.
            let own = ids(&due).filter(|(tunnel, _)| published.owns(*tunnel));
            let present = own.and_then(|(tunnel, session)| self.common.directory.session(tunnel, session));
            if present.is_none_or(|facts| facts.row.acct_session_id != session.acct_session_id) {
                continue;
            }
            let Some(group) = server_group(session).filter(|group| self.courier.accounts(group)) else {
                continue;
            };
            let interim = Interim {
                traffic: traffic(totals),
                tunnel: due.tunnel,
                session: session.clone(),
                lasted: due
                    .session
                    .ppp
                    .as_ref()
                    .map_or(Duration::ZERO, |ppp| ppp.lasted(due.elapsed_ms)),
                unix_s: clock::unix().as_secs(),
            };
            self.sender.interim(group, interim);
        }
    }

    fn carry_out(&mut self, command: Command) {
        match command {
            Command::Send { key, group, request } => {
                let delivery = self.courier.deliver(&group, request);
                let begun = matches!(key, Key::On(_)).then(|| self.begun.subscribe());
                self.work.spawn(async move {
                    let outcome = match begun {
                        None => delivery.await,
                        Some(mut begun) => tokio::select! {
                            outcome = delivery => outcome,
                            _ = begun.wait_for(|begun| *begun) => Outcome::Cancelled,
                        },
                    };
                    Done::Sent(key, outcome)
                });
            }
            Command::Acknowledge(sequences) => {
                let acknowledge = Acknowledge {
                    sequences: sequences.clone(),
                };
                let verdict = self.propose(acknowledge.into());
                self.work
                    .spawn(async move { Done::Acknowledged(sequences, verdict.await) });
            }
        }
    }

    /// Whether the table accepts it; `false` also if that is not known in time.
    fn propose(&self, command: ExtendedCommand) -> impl Future<Output = bool> + Send + use<> {
        let (reply, verdict) = oneshot::channel();
        self.common
            .table
            .propose_extended(ReplyTo::Waiter(reply), command);
        async move {
            let verdict = tokio::time::timeout(VERDICT_PATIENCE, verdict).await;
            matches!(verdict, Ok(Ok(verdict)) if verdict.is_accepted())
        }
    }

    fn on_done(&mut self, done: Done) {
        let now = clock::since_boot();
        match done {
            Done::Sent(key, Outcome::Confirmed) => self.sender.answered(now, key),
            Done::Sent(key, Outcome::Unanswered) => self.sender.unanswered(now, key),
            Done::Sent(key, Outcome::Cancelled) => self.sender.cancelled(key),
            Done::Sent(key, Outcome::Discarded) => self.sender.discarded(now, key),
            Done::Sent(key, Outcome::Impossible(why)) => {
                self.common.metrics.count(Counter::AccountingImpossible);
                throttled!(
                    error,
                    target: LOG_TARGET,
                    record = match key {
                        Key::On(_) => "Accounting-On",
                        Key::Owed(_) => "Start or Stop",
                        Key::Interim(_) => "Interim-Update",
                    },
                    %why,
                    "cannot encode an accounting record; the record is skipped"
                );
                self.sender.answered(now, key);
            }
            Done::Acknowledged(sequences, accepted) => self.sender.acknowledged(now, &sequences, accepted),
            Done::Gathered(sequences, is_complete) => self.on_gathered(now, sequences, is_complete),
            Done::Counted(due, totals) => self.send_interims(due, totals),
            Done::Finalized(told) => {
                self.finalizing -= 1;
                told.into_iter().for_each(|(sequence, told)| match told {
                    Told::Final(last) => self.sender.finalize_from(&last),
                    Told::Nothing if self.sender.wants_traffic(sequence) => self.closing.want(now, sequence),
                    Told::Nothing => {}
                    Told::Gone => self.sender.forget(sequence),
                });
            }
        }
    }

    fn count(&mut self) {
        let tally = self.sender.take_tally();
        for (counter, by) in [
            (Counter::AccountingDelivered, tally.delivered),
            (Counter::AccountingInterims, tally.interims),
            (Counter::AccountingUnanswered, tally.unanswered),
            (Counter::AccountingGivenUp, tally.given_up),
            (Counter::AccountingInterimsDropped, tally.interims_dropped),
        ] {
            self.common.metrics.add(counter, by);
        }
        self.sender.take_notices().iter().for_each(log_left_out);
        if tally.on_given_up > 0 {
            tracing::warn!(
                target: LOG_TARGET,
                "no server acknowledged the Accounting-On before the first session opened; the server may \
                 still list sessions of an earlier cluster as active"
            );
        }
        let silent: Vec<String> = self.sender.silent().map(str::to_owned).collect();
        for group in silent.iter().filter(|group| !self.silent.contains(group)) {
            tracing::warn!(
                target: LOG_TARGET,
                group,
                records = self.sender.waiting(),
                "no accounting server of the group answers; the pending records are kept and retried"
            );
        }
        for group in self.silent.iter().filter(|group| !silent.contains(group)) {
            tracing::info!(target: LOG_TARGET, group, "the accounting servers of the group answer again");
        }
        self.silent = silent;
    }
}

fn log_left_out(notice: &Notice) {
    let (session, group) = (&notice.owed.session.acct_session_id, &notice.group);
    let user = Escaped(notice.owed.session.user().unwrap_or_default());
    let kind = match notice.owed.kind {
        AccountingKind::Start => "Start",
        AccountingKind::Stop => "Stop",
    };
    let lasted = duration::format(notice.lasted);
    match notice.given_up {
        false => throttled!(
            warn,
            target: LOG_TARGET,
            %session,
            %user,
            %group,
            kind,
            "an accounting record has been unanswered for {lasted}, although the servers of the group \
             answer other records; retrying"
        ),
        true => tracing::error!(
            target: LOG_TARGET,
            %session,
            %user,
            %group,
            kind,
            "an accounting record is discarded: it was unanswered for {lasted}, although the servers of \
             the group answered other records"
        ),
    }
}

fn told(table: &Table, sequence: u64) -> (u64, Told) {
    let told = match table.owed(sequence) {
        None => Told::Gone,
        Some(owed) => owed.traffic.map_or(Told::Nothing, |_| Told::Final(owed.clone())),
    };
    (sequence, told)
}

fn ids_of(owed: &Owed) -> Option<SessionIds> {
    Some((owed.tunnel, owed.session.id()?))
}

fn traffic(totals: Totals) -> Traffic {
    Traffic {
        input_octets: totals.rx_octets,
        output_octets: totals.tx_octets,
        input_packets: totals.rx_packets,
        output_packets: totals.tx_packets,
    }
}
