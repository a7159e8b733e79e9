//! The protocol that synchronizes the sessions' traffic counters ([tallies](super::tally)) between members.
//!
//! * A periodic **report** normally has only the sender's own changes. A member gets all tallies after it has
//!   connected or has lost its connection to a third member, and all changes while that connection is down.
//! * A **query** precedes each accounting record. It sends the session's tally to the other members, and
//!   returns any newer values that they have. Any two majorities overlap, so the sender of the next record
//!   has at least the same values.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::NodeId;
use parking_lot::Mutex;
use prost::Message;

use super::counter_store::ReportOutcome;
use super::member_report_times::ReportFreshness;
use super::{CounterStore, TotalsBySession};
use crate::peers::proto::{Counters, RelayedReport, ReportEnd, SessionTally, Tallies};

/// How long a query waits for members that are connected.
pub const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// A message ends once its sessions take this many bytes.
const MESSAGE_BYTES: usize = 24_000;

/// Another member.
#[derive(Clone, Copy, Debug)]
pub struct CounterExchangePeer {
    pub node: NodeId,
    /// Whether messages can be sent to the member.
    pub is_connected: bool,
    /// Whether the member's connection to this node is up.
    pub is_heard: bool,
    pub votes: bool,
    /// Whether the member belongs to the cluster and is not a witness.
    pub forwards: bool,
}

/// What a report contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportScope {
    /// Only this node's own counters, for the sessions where they have changed since the last report.
    Own,
    /// All nodes' counters, for the sessions where any have changed.
    Changed,
    All,
}

/// The recipients of one periodic report.
#[derive(Debug)]
pub struct ReportRecipients {
    pub recipients: Vec<(CounterExchangePeer, ReportScope)>,
    end: ReportEnd,
}

/// A query that awaits its replies. It must be passed to [`CounterExchange::finish`].
#[derive(Debug)]
pub struct PendingCounterQuery {
    /// The query numbers, one for each message.
    numbers: Range<u64>,
    peers: Vec<CounterExchangePeer>,
}

impl PendingCounterQuery {
    /// The members to which its messages go.
    pub fn recipients(&self) -> impl Iterator<Item = NodeId> {
        self.peers.iter().filter(|peer| peer.is_connected).map(|peer| peer.node)
    }
}

/// The result of [`CounterExchange::handle_message`].
#[derive(Debug, Default)]
pub struct MessageOutcome {
    /// Messages for the sender.
    pub replies: Vec<Vec<u8>>,
    /// How many sessions were dropped because they were malformed or exceeded a limit.
    pub refused: u64,
}

/// This node's state in the counter synchronization protocol.
#[derive(Debug, Default)]
pub struct CounterExchange {
    pub reports: Arc<CounterStore>,
    pub freshness: ReportFreshness,
    state: Mutex<CounterExchangeState>,
}

#[derive(Debug, Default)]
struct CounterExchangeState {
    /// The members that have been sent everything up to the last report.
    in_sync: BTreeSet<NodeId>,
    /// The members that each member has no connection from.
    missing: BTreeMap<NodeId, Vec<u64>>,
    last_query: u64,
    /// By query number, the members that have replied, and whether they had already loaded their counter
    /// files.
    replies: BTreeMap<u64, BTreeMap<NodeId, bool>>,
    /// See [`CounterExchange::take_settled`].
    is_settled: bool,
}

impl CounterExchange {
    /// Schedules a full report for a member that may have missed messages.
    pub fn resynchronize(&self, node: NodeId) {
        self.state.lock().in_sync.remove(&node);
    }

    /// Handles a report, a query or a reply. Returns `None` if the message is malformed.
    pub fn handle_message(&self, now: Duration, from: NodeId, message: &[u8]) -> Option<MessageOutcome> {
        let message = Tallies::decode(message).ok()?;
        let mut handled =
            MessageOutcome { refused: self.reports.merge(&message.sessions), replies: Vec::new() };
        if message.query != 0 {
            handled.replies = self.reply(&message);
        }
        if let Some(replies) = self.state.lock().replies.get_mut(&message.reply_to) {
            replies.insert(from, !message.is_starting);
        }
        if let Some(end) = message.end {
            self.on_report_end(now, from, end);
        }
        Some(handled)
    }

    /// Handles the final counters of ended sessions, or the path MTUs that end a periodic report.
    pub fn handle_totals(&self, now: Duration, from: NodeId, report: &[u8]) -> Option<ReportOutcome> {
        let report = Counters::decode(report).ok()?;
        // A periodic report ends with the frame of path MTUs, which has neither of these fields. Frames about
        // ended sessions have at least one.
        if report.sessions.is_empty() && report.closed_before == 0 {
            self.freshness.note_report(now, from);
        }
        Some(self.reports.merge_report(from, report))
    }

    /// Begins a periodic report. It must be called before the sums are taken, because it states how recent they are.
    pub fn plan(&self, now: Duration, peers: &[CounterExchangePeer]) -> ReportRecipients {
        let mut state = self.state.lock();
        let connected = peers.iter().filter(|peer| peer.is_connected);
        let recipients: Vec<_> = connected.map(|peer| (*peer, state.scope(peer.node))).collect();
        state.in_sync = recipients.iter().map(|(peer, _)| peer.node).collect();
        let missing = peers.iter().filter(|peer| !peer.is_heard && (peer.forwards || peer.votes));
        let relayed = self.freshness.direct_reports().into_iter().map(|(node, at)| RelayedReport {
            node: node.get(),
            age_ms: now.saturating_sub(at).as_millis() as u64,
        });
        let end =
            ReportEnd { missing: missing.map(|peer| peer.node.get()).collect(), relayed: relayed.collect() };
        state.is_settled &=
            end.missing.is_empty() && recipients.iter().all(|(_, scope)| *scope == ReportScope::Own);
        ReportRecipients { recipients, end }
    }

    /// The messages of a report. `before` are the sums of the previous one.
    pub fn report<'a>(
        &'a self,
        plan: &ReportRecipients,
        scope: ReportScope,
        sums: &'a TotalsBySession,
        before: &'a TotalsBySession,
    ) -> impl Iterator<Item = Vec<u8>> + use<'a> {
        let sessions = sums.paired_with(before).filter_map(move |(id, sum, before)| {
            let tally = match scope {
                ReportScope::Own if sum.own != before.own => self.reports.encoded_own(id),
                ReportScope::Changed if sum != before => self.reports.encoded(id),
                ReportScope::All if sum != Default::default() => self.reports.encoded(id),
                ReportScope::Own | ReportScope::Changed | ReportScope::All => return None,
            };
            Some(tally)
        });
        let mut end = plan.end.clone();
        if scope == ReportScope::Own {
            end.relayed.clear();
        }
        let last = Tallies { end: Some(end), ..Tallies::default() };
        split(sessions).chain([last]).map(|message| message.encode_to_vec())
    }

    /// The messages that report this node's counters of some sessions between two periodic reports.
    pub(crate) fn early_report(&self, ids: &[String]) -> impl Iterator<Item = Vec<u8>> {
        split(ids.iter().map(|id| self.reports.encoded_own(id))).map(|message| message.encode_to_vec())
    }

    /// Returns whether all members were connected and in sync since the last call. No member then has newer
    /// counters of an ended process, so the tallies can be compacted.
    pub(crate) fn take_settled(&self) -> bool {
        std::mem::replace(&mut self.state.lock().is_settled, true)
    }

    /// Begins a query about these sessions, and returns the messages for its recipients.
    pub fn query<'a>(
        &self,
        peers: Vec<CounterExchangePeer>,
        ids: impl Iterator<Item = &'a str>,
    ) -> (PendingCounterQuery, Vec<Vec<u8>>) {
        let mut messages: Vec<_> = split(ids.map(|id| self.reports.encoded(id))).collect();
        let mut state = self.state.lock();
        // Query numbers start from this process's incarnation (start count), so that a late reply to this
        // node's previous process cannot match.
        let first = state.last_query.max(self.reports.identity().1.number << 32) + 1;
        for (number, message) in (first..).zip(&mut messages) {
            (message.query, state.last_query) = (number, number);
            state.replies.insert(number, BTreeMap::new());
        }
        drop(state);
        let numbers = first..first + messages.len() as u64;
        (PendingCounterQuery { numbers, peers }, messages.iter().map(Message::encode_to_vec).collect())
    }

    /// Whether all recipients have replied.
    pub fn is_answered(&self, query: &PendingCounterQuery) -> bool {
        let state = self.state.lock();
        let mut replies = state.replies.range(query.numbers.clone());
        replies.all(|(_, replies)| query.recipients().all(|node| replies.contains_key(&node)))
    }

    /// Ends a query. Returns whether a majority of the voters has taken part, including this node.
    pub fn finish(&self, query: PendingCounterQuery) -> bool {
        let mut state = self.state.lock();
        let replies: Vec<_> = query.numbers.filter_map(|number| state.replies.remove(&number)).collect();
        let voters = || query.peers.iter().filter(|peer| peer.votes);
        let present =
            voters().filter(|peer| replies.iter().all(|replies| replies.get(&peer.node) == Some(&true)));
        2 * (present.count() + 1) > voters().count() + 1
    }

    fn reply(&self, query: &Tallies) -> Vec<Vec<u8>> {
        let last =
            Tallies { reply_to: query.query, is_starting: !self.reports.has_begun(), ..Tallies::default() };
        let updates = query.sessions.iter().filter_map(|queried| {
            Some(self.reports.encoded(&queried.acct_session_id)).filter(|known| known != queried)
        });
        split(updates).chain([last]).map(|message| message.encode_to_vec()).collect()
    }

    fn on_report_end(&self, now: Duration, from: NodeId, end: ReportEnd) {
        self.freshness.note_report(now, from);
        for RelayedReport { node, age_ms } in end.relayed {
            self.freshness.note_relayed(now.saturating_sub(Duration::from_millis(age_ms)), NodeId::new(node));
        }
        let mut state = self.state.lock();
        let before = state.missing.insert(from, end.missing.clone()).unwrap_or_default();
        // The sender has lost its connection to a third member, whose last report may have reached only this
        // node. So the sender gets a full report.
        if end.missing.iter().any(|node| !before.contains(node)) {
            state.in_sync.remove(&from);
        }
    }
}

impl CounterExchangeState {
    fn scope(&self, node: NodeId) -> ReportScope {
        match self.missing.get(&node) {
            _ if !self.in_sync.contains(&node) => ReportScope::All,
            Some(missing) if !missing.is_empty() => ReportScope::Changed,
            Some(_) | None => ReportScope::Own,
        }
    }
}

fn split(sessions: impl Iterator<Item = SessionTally>) -> impl Iterator<Item = Tallies> {
    let mut sessions = sessions.fuse();
    std::iter::from_fn(move || {
        let (mut message, mut bytes) = (Tallies::default(), 0);
        while bytes < MESSAGE_BYTES
            && let Some(session) = sessions.next()
        {
            bytes += session.encoded_len();
            message.sessions.push(session);
        }
        (!message.sessions.is_empty()).then_some(message)
    })
}
