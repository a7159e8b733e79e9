//! Watches the lines of customers that have several, so that downloads leave a silent line. See
//! `docs/design/backup-lines.md`.
//!
//! ```text
//!   each second:  report the lines heard here --> decide --> the owner marks lines --> check the quiet lines
//!                 0 ms                            250 ms                               until 650 ms
//! ```
//!
//! Rounds follow the wall clock, so that the members' reports arrive in time. Clocks that differ cost one round.

mod bond_delays;
mod reports;
mod switches;
mod watch_list;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_control::actors::context::NodeHandles;
use holdfast_dataplane::DropReason;
use holdfast_dataplane::probe::line_check::LineCheck;
use holdfast_io::clock;
use holdfast_lns::line_silence::{LineChange, Observation};
use holdfast_members::topics::Topic;
use holdfast_protocol::{Group, SessionId, SessionIds, TunnelId};
use holdfast_table::messages::{SessionCommand, TunnelCommand};
use tokio::time::sleep;

use self::bond_delays::BondDelays;
use self::reports::{ClusterWatch, Inbox, Report};
use self::watch_list::WatchList;
use crate::timeline::Timeline;

const ROUND: Duration = Duration::from_secs(1);
/// How long the other members' reports of a round may take.
const REPORT_WAIT: Duration = Duration::from_millis(250);
/// The checks of a round are sent in this many bursts, so that a carrier's outage overflows no queue.
const BURSTS: usize = 40;
const BURST_INTERVAL: Duration = Duration::from_millis(10);
/// Smaller bursts would only wake the packet threads more often.
const BURST_LINES_MIN: usize = 32;

struct Monitor {
    node: Arc<NodeHandles>,
    inbox: Arc<Inbox>,
    delays: Arc<BondDelays>,
    cluster: ClusterWatch,
    list: WatchList,
    /// The packets that this node had dropped unread by the last round.
    drops: u64,
}

/// Runs until the node stops. Spawn it as a task.
pub(crate) async fn run(node: Arc<NodeHandles>, timeline: Arc<Timeline>) {
    let mut monitor = Monitor::new(node.clone());
    let mut began = clock::since_boot();
    loop {
        // After a round that has overrun, waiting for the next full second would double the timeouts.
        if clock::since_boot() < began + ROUND {
            sleep(ROUND - Duration::new(0, clock::unix().subsec_nanos())).await;
        }
        began = clock::since_boot();
        let switched = monitor.list.refresh(&node).await;
        if node.table.published().leads() {
            switches::record(&node, &timeline, switched);
        }
        if monitor.list.lines.is_empty() {
            continue;
        }
        let own = monitor.report();
        sleep(REPORT_WAIT).await;
        let checks = monitor.end_round(own);
        for burst in checks.chunks(checks.len().div_ceil(BURSTS).max(BURST_LINES_MIN)) {
            monitor.send_checks(burst);
            sleep(BURST_INTERVAL).await;
        }
    }
}

impl Monitor {
    fn new(node: Arc<NodeHandles>) -> Self {
        let inbox = Arc::<Inbox>::default();
        if let Some(members) = &node.members {
            members.topics().listen(Topic::LinesHeard, inbox.clone());
        }
        Self {
            delays: BondDelays::listen(&node),
            node,
            inbox,
            cluster: ClusterWatch::default(),
            list: WatchList::default(),
            drops: 0,
        }
    }

    /// Tells the other members what this node has received since the last round.
    fn report(&mut self) -> Report {
        self.delays.report(&self.node, &self.list);
        let shards = self.node.dataplane.totals().into_iter();
        let drops =
            shards.map(|it| it.dropped(DropReason::Backlog) + it.dropped(DropReason::SocketFull)).sum();
        let lines = self.list.lines.iter_mut();
        let report = Report {
            has_dropped: std::mem::replace(&mut self.drops, drops) < drops,
            heard: lines.filter_map(|(ids, line)| line.take_received().then_some(*ids)).collect(),
        };
        if let Some(members) = &self.node.members {
            for message in report.encode().map(|part| Topic::LinesHeard.encode(&part)) {
                members.peers().broadcast(&message);
            }
        }
        report
    }

    /// Has this node's lines marked as needed, and returns the frames to send.
    fn end_round(&mut self, own: Report) -> Vec<(SessionIds, &'static [LineCheck])> {
        let (published, members) = (self.node.table.published(), self.node.members.as_deref());
        let mut reports = self.inbox.take();
        reports.insert(published.me(), own);
        // A member that still owns groups is in contact with the leader and receives packets, even if this node cannot
        // reach it.
        let owners = Group::all().map(|group| published.owner(group)).filter(|id| *id != NodeId::NONE);
        let alive = members.iter().flat_map(|all| all.alive().into_iter().filter(|id| !all.is_witness(*id)));
        let serving = BTreeSet::from_iter(alive.chain(owners)).into_iter();
        let health = serving.map(|id| (id, members.is_some_and(|all| all.health(id).is_sick())));
        let is_uncertain = self.cluster.is_uncertain(health.collect(), &reports);
        if members.is_some_and(|all| !all.has_lease() || all.is_witness(published.me())) {
            self.list.lines.values_mut().for_each(|line| line.detector.skip_round());
            return Vec::new();
        }
        self.delays.end_round(&self.node, &mut self.list);
        let mut heard = Vec::from_iter(reports.into_values().flat_map(|report| report.heard));
        heard.sort();
        let (mut marks, mut checks, now) = (BTreeMap::<_, Vec<_>>::new(), Vec::new(), clock::since_boot());
        for (ids, line) in &mut self.list.lines {
            let (is_owner, is_heard) = (published.owns(ids.0), heard.binary_search(ids).is_ok());
            if is_owner && is_heard {
                line.inform_keepalive(now);
            }
            let seen = Observation { is_heard, is_uncertain, ..line.stored };
            if let Some(change) = line.detector.end_round(seen).filter(|_| is_owner) {
                marks.entry((ids.0, change)).or_default().push(ids.1);
            }
            let due = line.detector.checks(is_owner, line.is_probed());
            checks.extend((!due.is_empty()).then_some((*ids, due)));
        }
        marks.into_iter().for_each(|((tunnel, change), sessions)| self.mark(tunnel, sessions, change));
        checks
    }

    fn mark(&self, tunnel: TunnelId, sessions: Vec<SessionId>, change: LineChange) {
        let (silence, text) = match change {
            LineChange::FellSilent => (
                Some(clock::unix().as_secs()),
                "the line is silent, so the customer's other lines are preferred",
            ),
            LineChange::Recovered => (None, "the line is stable again"),
        };
        let engine = &self.node.engine;
        if self.node.table.published().tracer.is_active() {
            sessions.iter().for_each(|id| engine.command_session((tunnel, *id), SessionCommand::Trace(text)));
        }
        engine.command_tunnel(tunnel, TunnelCommand::MarkLines(sessions, silence));
    }

    fn send_checks(&self, burst: &[(SessionIds, &[LineCheck])]) {
        let (dataplane, id) = (&self.node.dataplane, clock::unix().as_secs() as u8);
        let lease_end = self.node.members.as_ref().map(|members| members.fresh_until());
        for (ids, checks) in burst {
            // Only the owner has the sequence numbers of a sequenced session.
            let route = self.node.directory.route(*ids);
            let Some(route) = route.filter(|route| !route.sequencing || route.shared.sequence.is_here())
            else {
                continue;
            };
            for check in *checks {
                // The packet thread's queue counts the frames that it refuses.
                let _ = dataplane.queue_ppp(
                    route.clone(),
                    check.frame(id, self.list.lines[ids].magic),
                    lease_end,
                );
            }
        }
        for of_tunnel in burst.chunk_by(|one, next| one.0.0 == next.0.0) {
            dataplane.wake(of_tunnel[0].0.0.shard(dataplane.shards()));
        }
    }
}
