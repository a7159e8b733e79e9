//! Connects the timeline to the running node: the other members, failovers, problems, sessions and traffic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_api::frontend::human;
use holdfast_api::{Condition, ConditionCode, EventKind, TimelineEvent};
use holdfast_cluster::NodeId;
use holdfast_io::clock;
use holdfast_members::Failover;
use holdfast_members::peers::Frame;
use holdfast_members::topics::{Topic, TopicListener};
use holdfast_telemetry::metrics::{Counter, Metrics};
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::entry::{Content, Entry, EventId, SAMPLE_S, Sample};
use super::exchange::{Exchange, Message};
use super::problems::{ProblemTracker, raised};
use super::{Timeline, now_ms};
use crate::quality::LineQualityHandle;

/// How often failovers and new connections are looked for.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How often each member is asked for its digests.
const COMPARE_INTERVAL: Duration = Duration::from_secs(5);
/// A start that waits this long for a quorum is a problem.
const QUORUM_WAIT: Duration = Duration::from_secs(5);
/// The maximum number of queued messages from other members. The next comparison makes up for further ones.
const INBOX_MAX: usize = 1_024;

#[derive(Debug)]
struct Inbox(mpsc::Sender<(NodeId, Vec<u8>)>, Arc<Metrics>);

/// Records the problems that are raised and cleared.
#[derive(Debug)]
pub struct ProblemRecorder {
    timeline: Arc<Timeline>,
    tracker: ProblemTracker,
}

impl ProblemRecorder {
    pub fn new(timeline: Arc<Timeline>) -> Self {
        Self { tracker: ProblemTracker::new(timeline.me()), timeline }
    }

    /// Takes all current problems.
    pub fn update(&mut self, problems: &[Condition]) {
        let timeline = &self.timeline;
        if !*timeline.is_loaded.borrow() {
            return;
        }
        let members = timeline.common.members.as_ref();
        // The leader acts for a former member, and in matters of the whole cluster also for one that is down.
        let acts_for = |recorder: u64, is_of_cluster: bool| {
            let node = NodeId::new(recorder);
            timeline.common.table.published().leads()
                && members
                    .is_none_or(|it| !it.group().contains(node) || (is_of_cluster && !it.is_alive(node)))
        };
        let entries = timeline.store().events();
        for (id, event) in
            self.tracker.update(now_ms(), problems, &entries, acts_for, |ms| timeline.id_at(ms))
        {
            timeline.record_as(id, event);
        }
    }
}

impl Timeline {
    /// Runs the wait for a quorum at the start, and records a problem if the wait is long. The regular checks begin
    /// only afterwards, and clear that problem.
    pub async fn during_wait_for_quorum<T>(&self, wait: impl Future<Output = T>) -> T {
        let mut wait = std::pin::pin!(wait);
        loop {
            if let Ok(done) = timeout(QUORUM_WAIT, &mut wait).await {
                return done;
            }
            if self.common.members.as_ref().is_some_and(|it| it.lacks_quorum()) {
                let text =
                    "this node cannot finish its start, because it cannot reach a quorum of the cluster";
                self.record_here(raised(&ConditionCode::NoQuorum.with(text)));
                return wait.await;
            }
        }
    }

    /// Samples the session count and this node's traffic once per second. Spawn it as a task.
    pub(crate) async fn keep_sampling(self: Arc<Self>, quality: Arc<LineQualityHandle>) {
        self.until_loaded().await;
        let total_bytes = || {
            let totals = quality.totals();
            [0, 1].map(|at| totals.values().map(|it| it.bin.bytes[at]).sum::<u64>())
        };
        let (mut before, mut counted) = (clock::since_boot(), total_bytes());
        loop {
            // The measurements of a second are read at its end, so half a second later they are complete.
            sleep(Duration::from_millis(1_000 - (now_ms() + 500) % 1_000)).await;
            let (now, bytes) = (clock::since_boot(), total_bytes());
            let sample = Sample {
                ms: now.saturating_sub(before).as_millis() as u64,
                sessions: [self.online_sessions(); 2],
                bytes: [0, 1].map(|at| bytes[at].saturating_sub(counted[at])),
                is_stale: self.common.members.as_ref().is_some_and(|it| !it.has_lease()),
            };
            (before, counted) = (now, bytes);
            let start_s = clock::unix().as_secs().saturating_sub(1) / SAMPLE_S * SAMPLE_S;
            let id = EventId { at_ms: start_s * 1_000, recorder: self.me(), serial: 0 };
            let earlier = self.store().get(id).and_then(Entry::sample);
            self.publish(id, Content::Sample(earlier.map_or(sample, |it| it.then(sample))));
        }
    }

    fn online_sessions(&self) -> u64 {
        let counts = self.common.directory.census().counts().into_iter();
        counts.filter(|((_, state), _)| matches!(*state, "open" | "forwarded")).map(|(_, count)| count).sum()
    }
}

/// Exchanges entries with the other members, and records the failovers that this node carries out.
pub(crate) async fn follow_members(timeline: Arc<Timeline>) {
    let Some(members) = &timeline.common.members else {
        return;
    };
    let (sender, mut inbox) = mpsc::channel(INBOX_MAX);
    members.topics().listen(Topic::Timeline, Arc::new(Inbox(sender, timeline.common.metrics.clone())));
    timeline.until_loaded().await;
    let send = |to, message: &Message| members.peers().send(to, Frame::Message(encode(message)));
    // For each connected member, also when the next comparison is due.
    let mut exchanges = BTreeMap::<NodeId, (Exchange, Duration)>::new();
    let mut poll = interval(POLL_INTERVAL);
    poll.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            Some((from, bytes)) = inbox.recv() => {
                for reply in receive(&timeline, &mut exchanges.entry(from).or_default().0, &bytes) {
                    send(from, &reply);
                }
            }
            _ = poll.tick() => {
                members.take_failovers().iter().for_each(|it| record_failover(&timeline, it));
                let (now, connected) = (clock::since_boot(), members.peers().connected());
                exchanges.retain(|node, _| connected.contains(node));
                for node in connected {
                    let (_, due) = exchanges.entry(node).or_default();
                    if now >= *due && send(node, &Message::Hello) {
                        *due = now + COMPARE_INTERVAL;
                    }
                }
            }
        }
    }
}

pub(super) fn encode(message: &Message) -> Vec<u8> {
    Topic::Timeline.encode(&serde_json::to_vec(message).expect("a message has only strings and numbers"))
}

fn receive(timeline: &Timeline, exchange: &mut Exchange, bytes: &[u8]) -> Vec<Message> {
    // Ignore a message from a later release.
    let Ok(message) = serde_json::from_slice(bytes) else {
        timeline.common.metrics.count(Counter::MemberMessagesIgnored);
        return Vec::new();
    };
    let entries = match &message {
        Message::New(entry) => std::slice::from_ref(entry),
        Message::Page { entries, .. } => entries,
        Message::Hello | Message::Digests(_) | Message::Fetch(_) => &[],
    };
    let mut store = timeline.store();
    if entries.iter().any(|it| it.is_urgent() && store.get(it.id) != Some(it)) {
        timeline.save_soon();
    }
    exchange.handle_input(clock::since_boot(), &mut store, message)
}

fn record_failover(timeline: &Timeline, failover: &Failover) {
    let Failover { from, cause, sessions, at } = *failover;
    let text = format!(
        "node {from} {cause}, and the other nodes took over its {}",
        human::count(sessions, "session")
    );
    let event = TimelineEvent {
        node: from.get(),
        subscribers: Some(sessions),
        ..EventKind::Failover.event("groups_reassigned", text)
    };
    timeline.record_as(timeline.id_at(at.as_millis() as u64), event);
}

impl TopicListener for Inbox {
    fn on_message(&self, from: NodeId, message: &[u8]) {
        if self.0.try_send((from, message.to_vec())).is_err() {
            self.1.count(Counter::CommandsDropped);
        }
    }
}
