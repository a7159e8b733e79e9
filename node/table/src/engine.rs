//! Proposes changes to the session table, and passes the effects of applied changes to the rest of the node.
//!
//! An accepted change reaches the forwarding tables before it reaches its proposer. A shard therefore knows a new
//! tunnel before the SCCRP is sent that invites traffic for it.
//!
//! The engine has no thread and no clock. [`super::thread`] drives it in the daemon, and the simulation drives it in
//! virtual time.

#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod switching;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_cluster::commands::Command;
use holdfast_cluster::commands::command::Kind;
use holdfast_cluster::limits::SESSIONS_MAX;
use holdfast_cluster::records::{Reason, SessionRow, Why};
use holdfast_cluster::replica::{Output, ProposeError, Replica, ReplicaError};
use holdfast_cluster::table::Ownership;
use holdfast_cluster::{ApplyResult, Effect, Epoch, NodeId, panics};
use holdfast_lns::reason;
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::{Group, TunnelId};
use holdfast_telemetry::metrics::{Counter, Limit, Metrics};

use super::ended_calls::{EndedCall, HistoryEvent, Position};
use super::forwarding::ForwardingUpdater;
use super::handle::{ProposalReplyTarget, TableQuery, TableReceiver, TableRequest};
use super::published::PublishedTableState;
use crate::messages::{ShardInput, ShardSender, TunnelCommand, TunnelSnapshot};
use holdfast_members::ClusterView;

/// The replica of the session table, and everything that is derived from it.
pub struct TableEngine {
    replica: Replica,
    deferred: VecDeque<DeferredRequest>,
    has_ended: bool,
    /// The last log entry whose effects have all been dispatched. The table can be one entry ahead.
    handed_out: u64,
    /// The table's count as of the last effect that was dispatched.
    call_ends: Option<u64>,
    published: Arc<PublishedTableState>,
    forwarding: ForwardingUpdater,
    shards: Vec<ShardSender>,
    /// Whether this process has committed its start-up claim to its tunnel groups (`Take`). Only then does it
    /// assign their sessions' data sequence numbers.
    numbers: bool,
    /// A group has changed its owner since the routes were last updated.
    groups_changed: bool,
    /// See [`Self::take_decided_assigns`].
    decided_assigns: Vec<(NodeId, u64)>,
    replies: BTreeMap<u64, ProposalReplyTarget>,
    next_token: u64,
    metrics: Arc<Metrics>,
}

/// What [`TableEngine::step`] has done.
#[derive(Debug)]
pub enum EngineStepResult {
    /// This output of the replica was dispatched.
    Output(Output),
    /// A log entry was applied or a query was answered.
    Progress,
    /// Nothing is left to do.
    Idle,
}

/// A request that waits for the proposals that came before it.
struct DeferredRequest {
    /// The token of the first proposal that came after it.
    before: u64,
    /// The query to run, or `None` for a request to stop the engine.
    query: Option<TableQuery>,
}

impl std::fmt::Debug for TableEngine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TableEngine").field("replies", &self.replies.len()).finish_non_exhaustive()
    }
}

impl TableEngine {
    /// Creates the engine. `forwarding` must have been built from the replica's table.
    pub fn new(
        end: &TableReceiver,
        replica: Replica,
        forwarding: ForwardingUpdater,
        shards: Vec<ShardSender>,
    ) -> Self {
        end.published.init_from(replica.table());
        *end.published.calls_over.followed_from.lock() = Position::of(replica.table());
        end.published.accounting.rebuild(replica.table());
        Self {
            handed_out: replica.table().applied(),
            call_ends: replica.table().call_ends(),
            replica,
            deferred: VecDeque::new(),
            has_ended: false,
            published: end.published.clone(),
            forwarding,
            shards,
            numbers: false,
            groups_changed: true,
            decided_assigns: Vec::new(),
            replies: BTreeMap::new(),
            next_token: 0,
            metrics: end.metrics.clone(),
        }
    }

    /// The Raft replica and its table.
    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    /// The replica, for Raft's messages and ticks, and for writing the log.
    pub fn replica_mut(&mut self) -> &mut Replica {
        &mut self.replica
    }

    /// Limits the changes in one log entry.
    pub fn set_entry_capacity(&mut self, changes: usize) {
        self.replica.set_entry_capacity(changes);
        self.published.entry_capacity.store(changes, Relaxed);
    }

    /// The last log entry whose effects have reached the rest of the node.
    pub fn handed_out(&self) -> u64 {
        self.handed_out
    }

    /// Whether nothing can be done before the next input.
    pub fn is_idle(&self) -> bool {
        self.replica.is_idle() && self.deferred.is_empty()
    }

    /// Whether a [`TableRequest::Stop`] has been carried out.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Drops the pending requests, so that no caller waits for a table that has failed.
    pub(super) fn abandon_requests(&mut self) {
        self.deferred.clear();
        self.replies.clear();
    }

    /// Takes a request from the queue.
    pub fn handle_input(&mut self, request: TableRequest) {
        let before = self.next_token;
        let mut defer = |query| self.deferred.push_back(DeferredRequest { before, query });
        match request {
            TableRequest::Query(query) => defer(Some(query)),
            TableRequest::Stop => defer(None),
            TableRequest::Propose(reply, command) => self.propose(reply, *command),
            TableRequest::Steer(steer) => steer(&mut self.replica),
            TableRequest::Filters(filters) => self.forwarding.set_filters(filters),
            TableRequest::FollowRenames => self.forwarding.follow_renames(),
            TableRequest::Regroup(sessions) => self.forwarding.regroup(&sessions),
            TableRequest::Pools(pools) => self.forwarding.set_pools(pools),
        }
    }

    /// Proposes a command. Its result goes to `reply`.
    pub fn propose(&mut self, reply: ProposalReplyTarget, mut command: Command) {
        if is_planted(Bug::RevisionUnchecked)
            && let (ProposalReplyTarget::Change { tunnel, .. }, Some(Kind::ChangeTunnel(change))) =
                (&reply, &mut command.kind)
            && let Some(found) = self.replica.table().tunnel(*tunnel)
        {
            change.revision = found.row().revision + 1;
        }
        let token = self.next_token;
        self.next_token += 1;
        match self.replica.propose(token, command) {
            Ok(()) => {
                self.replies.insert(token, reply);
            }
            // An identical proposal is pending, and will get the result.
            Err(ProposeError::Repeated) => self.metrics.count(Counter::ProposalsRepeated),
            Err(ProposeError::Full | ProposeError::TooLarge { .. }) => self.on_proposal_dropped(reply),
        }
    }

    /// Does one small piece of the work on committed entries, so that the caller can bound the time that it spends.
    ///
    /// # Errors
    /// An entry cannot be applied. The node must stop.
    pub fn step(&mut self, now: Duration) -> Result<EngineStepResult, ReplicaError> {
        self.start_sequencing();
        if let Some(output) = self.replica.poll_output() {
            self.on_output(now, &output);
            return Ok(EngineStepResult::Output(output));
        }
        (self.handed_out, self.call_ends) =
            (self.replica.table().applied(), self.replica.table().call_ends());
        self.forwarding.follow_table_clock(now, self.replica.table());
        self.metrics.add(Counter::RowsUndecodable, self.forwarding.take_undecodable());
        for node in self.replica.take_fenced() {
            self.forwarding.note_fenced(node);
        }
        Ok(match self.answer_next() || self.replica.apply_next()? {
            true => EngineStepResult::Progress,
            false => EngineStepResult::Idle,
        })
    }

    /// Lets the packet threads attach Ethernet pseudowires to their interfaces, once the nodes that owned
    /// them before have detached.
    pub fn attach_circuits(&mut self, now: Duration, cluster: Option<&dyn ClusterView>) {
        let timers = cluster.map(ClusterView::timers);
        let (lease_wait, timeout) = timers.map(|it| (it.lease_wait(), it.former_owner())).unwrap_or_default();
        self.forwarding.advance_trunk_clock(now, lease_wait);
        let has_applied = |node, index| cluster.is_some_and(|cluster| cluster.has_applied(node, index));
        self.forwarding.attach_circuits(now, timeout, has_applied);
    }

    /// For the failure detector: the nodes for which an `Assign`, which moves their tunnel groups to other
    /// members, was decided or lost. Each comes with the last log index that was applied then.
    pub fn take_decided_assigns(&mut self) -> Vec<(NodeId, u64)> {
        std::mem::take(&mut self.decided_assigns)
    }

    /// Triggers an update of the kernel's routes and the BGP announcements.
    pub fn update_routes(&mut self) {
        let owned = std::mem::take(&mut self.groups_changed).then(|| self.published.own_groups().collect());
        self.forwarding.update_routes(owned);
    }

    /// Answers the oldest deferred request if it is due: the earlier proposals are decided, or cannot get further
    /// without the other members.
    fn answer_next(&mut self) -> bool {
        let oldest = self.replies.first_key_value().map_or(u64::MAX, |(token, _)| *token);
        let is_idle = self.replica.is_idle();
        let Some(deferred) = self.deferred.pop_front_if(|deferred| is_idle || deferred.before <= oldest)
        else {
            return false;
        };
        self.publish();
        match deferred.query {
            Some(query) => query(self.replica.table()),
            None => self.has_ended = true,
        }
        true
    }

    fn on_proposal_dropped(&mut self, reply: ProposalReplyTarget) {
        self.metrics.count(Counter::ProposalsDropped);
        match reply {
            ProposalReplyTarget::Birth { tunnel, key: Some(key) } => {
                self.forwarding.claim_judged(&key, tunnel, false)
            }
            ProposalReplyTarget::Assign(from) => self.on_assign_decided(from),
            _ => {}
        }
    }

    /// Starts assigning data sequence numbers once this process's claim to its tunnel groups (`Take`) is
    /// applied. Until then, the log may still bring sequence numbers that an earlier process of this node has
    /// reserved and used.
    fn start_sequencing(&mut self) {
        if self.numbers || !self.published.restores_enabled.load(Relaxed) {
            return;
        }
        self.numbers = true;
        for group in self.published.own_groups() {
            self.forwarding.set_anchor(group, true);
        }
    }

    fn on_output(&mut self, now: Duration, output: &Output) {
        match output {
            Output::Effect(effect) => {
                panics::note_effect(effect);
                self.on_effect(now, effect);
                panics::note_done();
            }
            Output::Applied { token, result } => self.on_proposal_result(*token, result),
            Output::Unanswered { token } => {
                if let Some(reply) = self.replies.remove(token) {
                    self.on_proposal_dropped(reply);
                }
            }
            Output::Members(members) => {
                let [voters, learners] =
                    [&members.voters, &members.learners].map(|nodes| super::format_node_ids(nodes));
                tracing::info!(voters, learners, "cluster membership changed");
            }
            Output::SnapshotTaken { index } => {
                self.metrics.count(Counter::Snapshots);
                tracing::debug!(index, "snapshot of the session table written");
            }
            Output::SnapshotFailed { reason } => tracing::warn!(
                reason,
                "cannot write a snapshot of the session table; the Raft log keeps growing until a snapshot \
                 succeeds"
            ),
        }
    }

    /// Updates the values that other threads read without a query.
    pub fn publish(&self) {
        let leadership = self.replica.leadership();
        self.published.term.store(leadership.term, Relaxed);
        self.published.waiting.store(self.replica.waiting(), Relaxed);
        self.published.leader.store(leadership.leader.unwrap_or(NodeId::NONE).get(), Relaxed);
        self.published.is_leader.store(leadership.is_self, Relaxed);
        self.published.applied.store(self.replica.table().applied(), Relaxed);
        self.published.committed.store(self.replica.commit_index(), Relaxed);
        self.published.version.store(self.replica.table().version(), Relaxed);
        self.published.is_recovered.store(self.replica.table().recovery_id() != 0, Relaxed);
        if **self.published.maintenance.load() != *self.replica.table().maintenance() {
            self.published.maintenance.store(self.replica.table().maintenance().clone().into());
        }
        self.published.set_time(self.replica.table());
        let uncounted =
            self.replica.messages_dropped().saturating_sub(self.metrics.get(Counter::RaftDropped));
        self.metrics.add(Counter::RaftDropped, uncounted);
        let sizes = self.replica.log_sizes();
        self.published.log_bytes.store(sizes.log, Relaxed);
        self.published.snapshot_bytes.store(sizes.snapshot, Relaxed);
        if self.handed_out == self.replica.table().applied() {
            self.published.caught_up.store(self.replica.is_caught_up(), Relaxed);
        }
        let reserve = self.replica.reserve_in_use();
        if reserve != self.published.reserve_in_use.swap(reserve, Relaxed) {
            if reserve {
                self.metrics.count(Counter::DiskFull);
            }
            log_disk_reserve(reserve);
        }
    }

    fn on_effect(&mut self, now: Duration, effect: &Effect) {
        if let Effect::GroupTaken { group, owner, epoch } = effect {
            self.on_group_taken(*group, *owner, *epoch);
        }
        if *effect == Effect::TableReplaced {
            self.on_table_replaced(now);
        }
        self.notify_other_leg(effect);
        self.note_stop_time(effect);
        self.published.accounting.pending_stops.apply_effect(self.replica.table(), effect);
        let created = self.created_tunnel(effect);
        self.forwarding.apply(now, effect, self.replica.table());
        // Start the actor here, and not on the proposal's result, which never arrives if the commit outlasts
        // the replica's timeout.
        if let Some(tunnel) = created.filter(|_| self.published.restores_enabled.load(Relaxed)) {
            self.restore_tunnel(tunnel);
        }
        self.drop_stale_tunnels();
        self.published.accounting.apply_effect(self.replica.table(), effect);
        if let Effect::SessionRemoved { tunnel, row, reason, .. } = effect {
            self.metrics.count(Counter::SessionsClosed);
            if effect.ends_call() {
                self.record_ended_call(*tunnel, row, reason.clone());
            }
        }
        if let Effect::SessionChanged { tunnel, session, row, before_open: false, after_open: true } = effect
        {
            self.published.calls_over.note_online(&self.metrics, (*tunnel, *session), row, self.position());
        }
        if let Effect::SessionReplaced { tunnel, session, row } = effect {
            self.metrics.count(Counter::SessionsReplaced);
            let reason = reason::of(Why::Replaced, "");
            self.record_ended_call(*tunnel, row, Some(Arc::new(reason)));
            let input = ShardInput::Replaced { tunnel: *tunnel, session: *session };
            self.shard_of(*tunnel).send(input);
        }
    }

    /// Returns the tunnel that this effect creates. Must run before the tunnel is added to the in-memory
    /// index.
    fn created_tunnel(&self, effect: &Effect) -> Option<TunnelId> {
        match effect {
            Effect::TunnelChanged { tunnel, row } if row.revision == 1 => {
                self.forwarding.directory().tunnel(*tunnel).is_none().then_some(*tunnel)
            }
            _ => None,
        }
    }

    /// Records the last activity of a session that is removed after an outage, so that its Accounting Stop
    /// can be backdated. Must run while the in-memory index and the interim schedule still have the session.
    fn note_stop_time(&self, effect: &Effect) {
        let (Effect::SessionRemoved { tunnel, session, row, .. }
        | Effect::SessionReplaced { tunnel, session, row }) = effect
        else {
            return;
        };
        let (table, published) = (self.replica.table(), &self.published);
        // The tick that reveals an outage may be in the same log entry.
        published.ride_through.detect_outage(table);
        if let Some(audit) = published.ride_through.audit_of(table, *tunnel).filter(|_| row.ppp.is_some()) {
            let facts = self.forwarding.directory().session(*tunnel, *session);
            let last_rx = facts.and_then(|facts| facts.shared.last_received());
            let reported_ms = published.accounting.reported_ms((*tunnel, *session));
            published.accounting.stop_times.record_removal(&row.acct_session_id, audit, reported_ms, last_rx);
        }
    }

    fn position(&self) -> Position {
        Position { table_ms: self.replica.table().now_ms(), call_ends: self.call_ends }
    }

    fn record_ended_call(&mut self, tunnel: TunnelId, row: &Arc<SessionRow>, reason: Option<Arc<Reason>>) {
        self.call_ends = self.call_ends.map(|count| count + 1);
        let table = self.replica.table();
        let lac = self.forwarding.directory().tunnel(tunnel);
        let over = EndedCall {
            vrf: row.grant.vrf.as_ref().map(|vrf| vrf.name.clone()).unwrap_or_default(),
            unverified: row.grant.unverified.clone(),
            tunnel,
            lac: lac.map(|lac| (lac.peer, lac.host_name)),
            row: self.forwarding.routed(row),
            reason,
            position: self.position(),
            elapsed_ms: table.elapsed_ms(),
            unix_s: table.unix_s(),
        };
        self.published.calls_over.note(&self.metrics, HistoryEvent::Over(over));
    }

    /// Handles a change of a tunnel group's ownership. The group's actors on this node stop without sending
    /// anything. If this node is the new owner, it restores them from their rows.
    fn on_group_taken(&mut self, group: Group, owner: NodeId, epoch: Epoch) {
        self.groups_changed = true;
        let ours = owner == self.published.me;
        let is_new = ours && self.published.owner(group) != owner;
        // After a snapshot, the epoch (the group's count of ownership changes) may be unchanged. The table
        // would then still accept the stopped actors' proposals, and the new actors would treat the results
        // as their own. `Reclaim` prevents that by giving each tunnel a new generation.
        let is_epoch_used =
            self.published.own_epoch(group) == Some(epoch) && !is_planted(Bug::GenerationReused);
        self.published.set_owner(group, owner, epoch);
        self.forwarding.set_anchor(group, ours && self.numbers);
        if !self.published.restores_enabled.load(Relaxed) {
            return;
        }
        if is_new {
            self.metrics.count(Counter::GroupsTaken);
        }
        for shard in &self.shards {
            shard.send(ShardInput::GroupTaken { group });
        }
        if ours {
            for (tunnel, _) in self.replica.table().tunnels_of(group) {
                match is_epoch_used {
                    true => self.shard_of(tunnel).send(ShardInput::Reclaim { tunnel }),
                    false => self.restore_tunnel(tunnel),
                }
            }
        }
        for shard in &self.shards {
            shard.send(ShardInput::Replay { group });
        }
    }

    /// Drops an older tunnel with the same peer address and peer tunnel ID as a newly established one,
    /// because the LAC has forgotten it. The older tunnel's owner does this, whichever node established the
    /// new one.
    fn drop_stale_tunnels(&mut self) {
        for tunnel in self.forwarding.take_established() {
            let stale = self.forwarding.directory().superseded_by(tunnel);
            if let Some(stale) = stale.filter(|stale| self.published.owns(*stale)) {
                tracing::info!(%stale, "the LAC has restarted; dropping its stale tunnel");
                self.metrics.count(Counter::TunnelsReplaced);
                self.shard_of(stale)
                    .send(ShardInput::Tunnel { tunnel: stale, command: TunnelCommand::Abandon });
            }
        }
    }

    /// Rebuilds all derived state after a snapshot has replaced the table.
    fn on_table_replaced(&mut self, now: Duration) {
        self.forwarding.replace(now, self.replica.table());
        self.published.calls_over.note_skipped(&self.metrics, Position::of(self.replica.table()));
        for group in Group::all() {
            let Ownership { owner, epoch, .. } = self.replica.table().ownership(group);
            self.on_group_taken(group, owner, epoch);
        }
    }

    /// The rows from which a tunnel of this node is restored. `None` also if the table, which is ahead of the published
    /// state, has already reassigned the tunnel's group.
    fn tunnel_snapshot(&self, tunnel: TunnelId) -> Option<Box<TunnelSnapshot>> {
        let group = tunnel.group();
        let Ownership { owner, epoch, .. } = self.replica.table().ownership(group);
        let is_ours = owner == self.published.me && self.published.own_epoch(group) == Some(epoch);
        let image = is_ours.then(|| TunnelSnapshot::of(self.replica.table(), tunnel)).flatten();
        image.map(Box::new)
    }

    fn shard_of(&self, tunnel: TunnelId) -> &ShardSender {
        &self.shards[tunnel.shard(self.shards.len())]
    }

    fn restore_tunnel(&self, tunnel: TunnelId) {
        if let Some(image) = self.tunnel_snapshot(tunnel) {
            self.shard_of(tunnel).send(ShardInput::Birth { tunnel, image: Some(image), refusal: None });
        }
    }

    fn on_assign_decided(&mut self, from: NodeId) {
        self.decided_assigns.push((from, self.replica.table().applied()));
    }

    fn on_proposal_result(&mut self, token: u64, result: &ApplyResult) {
        let Some(reply) = self.replies.remove(&token) else {
            return;
        };
        if !result.is_accepted() {
            self.metrics.count(Counter::ProposalsRefused);
            if self.replica.table().session_count() >= SESSIONS_MAX {
                self.metrics.hit(Limit::TableEntries);
            }
        }
        let refusal = match result {
            ApplyResult::Accepted { .. } => None,
            ApplyResult::Refused(_) if is_planted(Bug::RefusalIgnored) => None,
            ApplyResult::Refused(refusal) => Some(refusal.clone()),
        };
        let (tunnel, input) = match reply {
            ProposalReplyTarget::Waiter(waiter) => {
                // The caller may have stopped waiting.
                let _ = waiter.send(result.clone());
                return;
            }
            ProposalReplyTarget::Assign(from) => return self.on_assign_decided(from),
            ProposalReplyTarget::Nobody => return,
            ProposalReplyTarget::Change { tunnel, generation, revision } => {
                (tunnel, ShardInput::ChangeResult { tunnel, generation, revision, refusal })
            }
            ProposalReplyTarget::Removal { tunnel } => {
                (tunnel, ShardInput::RemovalResult { tunnel, refusal })
            }
            ProposalReplyTarget::Birth { tunnel, key } => {
                if let Some(key) = key {
                    self.forwarding.claim_judged(&key, tunnel, refusal.is_none());
                    if refusal.is_none() {
                        // `on_effect` has already started the new tunnel's actor.
                        return;
                    }
                }
                let image = self.tunnel_snapshot(tunnel).filter(|_| refusal.is_none());
                (tunnel, ShardInput::Birth { tunnel, image, refusal })
            }
        };
        self.shard_of(tunnel).send(input);
    }
}

fn log_disk_reserve(in_use: bool) {
    if in_use {
        tracing::error!(
            "the disk of the data directory is full: established sessions continue on reserved space, and \
             new calls are refused; free some space. In a cluster, other nodes take over this node's tunnel \
             groups"
        );
    } else {
        tracing::info!(
            "the disk of the data directory has free space again, and new calls are accepted. In a cluster, \
             run \"holdfast cluster undrain\" to give this node its share of the tunnel groups again"
        );
    }
}
