//! The thread that owns the session table. It gathers proposals, has them written and applied, and tells the rest of the node what follows.
//!
//! An accepted change reaches the forwarding tables before it reaches its proposer. So a shard knows a new tunnel before the SCCRP leaves that
//! invites traffic for it.

mod passed_on;
mod rounds;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::Duration;

use crossbeam_channel::Receiver;
use holdfast_cluster::commands::ExtendedCommand;
use holdfast_cluster::records::{Reason, SessionRow, Why};
use holdfast_cluster::replica::{Output, ProposeError, Replica, ReplicaError};
use holdfast_cluster::table::Ownership;
use holdfast_cluster::{Effect, Epoch, NodeId, Verdict};
use holdfast_protocol::{Group, TunnelId};

use self::rounds::Deferred;
use super::detector::{Membership, Own};
use super::forwarding::Forwarding;
use super::handle::{ReplyTo, Request, TableEnd};
use super::over::{Event, Over};
use super::published::Published;
use crate::anycast::Presence;
use crate::io::{Pulse, Pulses, clock};
use crate::lns::kind::SessionKind;
use crate::lns::reason;
use crate::members::FromPeer;
use crate::messages::{Image, ShardInput, ShardSender, TunnelOrder};
use crate::metrics::{Counter, Metrics};

/// The thread counts as hung if it is silent for longer. A sync of a slow disk takes less.
const PULSE_LIMIT: Duration = Duration::from_secs(1);

/// Everything the thread works with.
pub struct TableThread {
    replica: Replica,
    requests: Receiver<Request>,
    peers: Receiver<FromPeer>,
    deferred: VecDeque<Deferred>,
    has_ended: bool,
    /// The last log entry whose effects have all been handed out. The table can be one entry ahead.
    handed_out: u64,
    published: Arc<Published>,
    forwarding: Forwarding,
    shards: Vec<ShardSender>,
    /// `None` for a node alone.
    membership: Option<Membership>,
    /// What the routers are told.
    presence: Option<Arc<Presence>>,
    pulse: Pulse,
    pulses: Arc<Pulses>,
    /// This process acts for its groups, and so numbers their sequenced sessions.
    numbers: bool,
    /// Groups have changed hands since the routers were told.
    groups_changed: bool,
    replies: BTreeMap<u64, ReplyTo>,
    next_token: u64,
    metrics: Arc<Metrics>,
}

impl std::fmt::Debug for TableThread {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TableThread")
            .field("replies", &self.replies.len())
            .finish_non_exhaustive()
    }
}

impl TableThread {
    /// Starts the thread; it ends with [`super::TableHandle::stop`], or with an error of the disk, after which nothing more may be
    /// promised to anyone.
    pub fn start(
        end: TableEnd,
        replica: Replica,
        forwarding: Forwarding,
        shards: Vec<ShardSender>,
        membership: Option<Membership>,
        presence: Option<Arc<Presence>>,
        pulses: &Arc<Pulses>,
    ) -> std::io::Result<thread::JoinHandle<Result<(), ReplicaError>>> {
        let TableEnd {
            requests,
            peers,
            published,
            metrics,
        } = end;
        published.adopt(replica.table());
        published.accounting.rebuild(replica.table());
        let mut thread = Self {
            handed_out: replica.table().applied(),
            replica,
            requests,
            peers,
            deferred: VecDeque::new(),
            has_ended: false,
            published,
            forwarding,
            shards,
            membership,
            presence,
            pulse: pulses.sign_on_control("table", PULSE_LIMIT, clock::since_boot()),
            pulses: pulses.clone(),
            numbers: false,
            groups_changed: true,
            replies: BTreeMap::new(),
            next_token: 0,
            metrics,
        };
        thread::Builder::new().name("table".into()).spawn(move || {
            let outcome = thread.run();
            if let Err(error) = &outcome {
                // It ends once.
                let _ = thread.published.failure.set(error.to_string());
            }
            thread.published.stopped.store(true, Relaxed);
            outcome
        })
    }

    fn propose(&mut self, reply: ReplyTo, command: ExtendedCommand) {
        let token = self.next_token;
        self.next_token += 1;
        match self.replica.propose_extended(token, command) {
            Ok(()) => {
                self.replies.insert(token, reply);
            }
            // The copy that waits will be judged.
            Err(ProposeError::Repeated) => self.metrics.count(Counter::ProposalsRepeated),
            Err(ProposeError::Full | ProposeError::TooLarge { .. }) => self.never_judged(reply),
        }
    }

    fn never_judged(&mut self, reply: ReplyTo) {
        self.metrics.count(Counter::ProposalsDropped);
        match reply {
            ReplyTo::Birth {
                tunnel,
                key: Some(key),
            } => self.forwarding.claim_judged(&key, tunnel, false),
            ReplyTo::Assign(from) => self.on_assign_judged(from),
            _ => {}
        }
    }

    fn on_peer(&mut self, from: FromPeer) -> Result<(), ReplicaError> {
        match from {
            FromPeer::Raft(message) => return self.replica.receive(&message),
            FromPeer::Superseded(by) => return Err(ReplicaError::Superseded { by }),
            _ => {}
        }
        if let Some(membership) = &mut self.membership {
            membership.handle(clock::since_boot(), from);
        }
        Ok(())
    }

    /// Looks after the other members, and has the groups of dead ones assigned if this node leads.
    fn judge(&mut self, now: Duration) {
        let Some(mut membership) = self.membership.take() else {
            return;
        };
        let own = Own {
            incarnation: self.published.incarnation.load(Relaxed),
            applied: self.handed_out,
            health: self.pulses.condition().health,
        };
        let judged = membership.judge(now, &mut self.replica, own);
        self.forwarding
            .set_forward_until(judged.forward_until, judged.knows_until);
        for assign in judged.assigns {
            self.propose(ReplyTo::Assign(NodeId::new(assign.from)), assign.into());
        }
        if let Some(timers) = judged.timers {
            self.propose(ReplyTo::Nobody, timers.into());
        }
        membership.pass_leadership_on(&mut self.replica);
        if let Some(next) = judged.next_leader
            && let Err(error) = self.replica.transfer_leadership(next)
        {
            tracing::warn!(to = next.get(), %error, "cannot transfer leadership");
        }
        self.membership = Some(membership);
    }

    /// The groups that this process has taken are its own from here on. Not before: until its Take is applied the log may still
    /// bring numbers that an earlier process of this node reserved, and used. What its actors propose comes later.
    fn begin_numbers(&mut self) {
        if self.numbers || !self.published.bearing.load(Relaxed) {
            return;
        }
        self.numbers = true;
        for group in self.published.own_groups() {
            self.forwarding.set_numbered(group, true);
        }
    }

    /// What is routed here, and which parts of it are this node's.
    fn tell_routers(&mut self) {
        let (published, anyway) = (&self.published, std::mem::take(&mut self.groups_changed));
        let owned = |group| published.owner(group) == published.me;
        let announced = self.forwarding.tell_kernel(anyway, owned);
        if let (Some(presence), Some(networks)) = (&self.presence, announced) {
            presence.set_networks(networks);
        }
    }

    fn on_output(&mut self, output: Output) {
        match output {
            Output::Effect(effect) => self.on_effect(&effect),
            Output::Verdict { token, verdict } => self.on_verdict(token, verdict),
            Output::Unanswered { token } => {
                if let Some(reply) = self.replies.remove(&token) {
                    self.never_judged(reply);
                }
            }
            Output::Members(members) => {
                let [voters, learners] =
                    [&members.voters, &members.learners].map(|nodes| super::listed(nodes));
                tracing::info!(voters, learners, "cluster membership changed");
                if let Some(membership) = &mut self.membership {
                    membership.set_group(clock::since_boot(), members);
                }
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

    fn publish(&self) {
        let leadership = self.replica.leadership();
        self.published.term.store(leadership.term, Relaxed);
        self.published.waiting.store(self.replica.waiting(), Relaxed);
        self.published
            .leader
            .store(leadership.leader.unwrap_or(NodeId::NONE).get(), Relaxed);
        self.published.is_leader.store(leadership.is_self, Relaxed);
        self.published
            .applied
            .store(self.replica.table().applied(), Relaxed);
        self.published
            .committed
            .store(self.replica.commit_index(), Relaxed);
        self.published
            .version
            .store(self.replica.table().version(), Relaxed);
        self.published.set_time(self.replica.table());
        let sizes = self.replica.log_sizes();
        self.published.log_octets.store(sizes.log, Relaxed);
        self.published.snapshot_octets.store(sizes.snapshot, Relaxed);
        if self.handed_out == self.replica.table().applied() {
            self.published
                .caught_up
                .store(self.replica.is_caught_up(), Relaxed);
        }
        let reserve = self.replica.reserve_in_use();
        if reserve != self.published.reserve_in_use.swap(reserve, Relaxed) {
            if reserve {
                self.metrics.count(Counter::DiskFull);
            }
            log_reserve(reserve);
        }
    }

    fn on_effect(&mut self, effect: &Effect) {
        if let Effect::GroupTaken { group, owner, epoch } = effect {
            self.on_group_taken(*group, *owner, *epoch);
        }
        if *effect == Effect::TableReplaced {
            self.on_table_replaced();
        }
        self.tell_other_end(effect);
        self.forwarding.apply(effect, self.replica.table().applied());
        self.drop_stale_tunnels();
        self.published.accounting.follow(self.replica.table(), effect);
        if let Effect::SessionRemoved {
            tunnel, row, reason, ..
        } = effect
        {
            self.metrics.count(Counter::SessionsClosed);
            if SessionKind::of(row).is_listed() {
                self.note_over(*tunnel, row, reason.clone());
            }
        }
        if let Effect::SessionReplaced { tunnel, session, row } = effect {
            self.metrics.count(Counter::SessionsReplaced);
            let reason = reason::of(Why::Replaced, "");
            self.note_over(*tunnel, row, Some(Arc::new(reason)));
            let input = ShardInput::Replaced {
                tunnel: *tunnel,
                session: *session,
            };
            self.shards[tunnel.shard(self.shards.len())].send(input);
        }
    }

    fn note_over(&self, tunnel: TunnelId, row: &Arc<SessionRow>, reason: Option<Arc<Reason>>) {
        let table = self.replica.table();
        let lac = self.forwarding.directory().tunnel(tunnel);
        let over = Over {
            tunnel,
            lac: lac.map(|lac| (lac.peer, lac.host_name)),
            row: row.clone(),
            reason,
            table_ms: table.now_ms(),
            elapsed_ms: table.elapsed_ms(),
            unix_s: table.unix_s(),
        };
        self.published.calls_over.note(&self.metrics, Event::Over(over));
    }

    /// Its actors elsewhere are over; here they are born, or end without a word.
    fn on_group_taken(&mut self, group: Group, owner: NodeId, epoch: Epoch) {
        self.groups_changed = true;
        let ours = owner == self.published.me;
        let is_new = ours && self.published.owner(group) != owner;
        self.published.set_owner(group, owner, epoch);
        self.forwarding.set_numbered(group, ours && self.numbers);
        if !self.published.bearing.load(Relaxed) {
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
                self.bear(tunnel);
            }
        }
        for shard in &self.shards {
            shard.send(ShardInput::Replay { group });
        }
    }

    /// Older tunnels of the same peer under the same key belong to a LAC that has forgotten them. Wherever the new one was
    /// established, it is the old one's owner that lets it go.
    fn drop_stale_tunnels(&mut self) {
        for tunnel in self.forwarding.take_established() {
            let stale = self.forwarding.directory().superseded_by(tunnel);
            if let Some(stale) = stale.filter(|stale| self.published.owns(*stale)) {
                tracing::info!(%stale, "the LAC has restarted; dropping its stale tunnel");
                self.metrics.count(Counter::TunnelsReplaced);
                self.shards[stale.shard(self.shards.len())].send(ShardInput::Tunnel {
                    tunnel: stale,
                    order: TunnelOrder::Abandon,
                });
            }
        }
    }

    /// A snapshot took the table's place: whatever was derived from it is derived anew.
    fn on_table_replaced(&mut self) {
        self.forwarding.replace(self.replica.table());
        for group in Group::all() {
            let Ownership { owner, epoch, .. } = self.replica.table().ownership(group);
            self.on_group_taken(group, owner, epoch);
        }
    }

    /// What a tunnel of this node is born from. `None` also if the table, which is ahead of what has been told, has given its group
    /// away already.
    fn image(&self, tunnel: TunnelId) -> Option<Box<Image>> {
        let group = tunnel.group();
        let Ownership { owner, epoch, .. } = self.replica.table().ownership(group);
        let is_ours = owner == self.published.me && self.published.own_epoch(group) == Some(epoch);
        let image = is_ours.then(|| Image::of(self.replica.table(), tunnel)).flatten();
        image.map(Box::new)
    }

    fn bear(&self, tunnel: TunnelId) {
        let image = self.image(tunnel);
        if image.is_none() {
            return;
        }
        self.shards[tunnel.shard(self.shards.len())].send(ShardInput::Birth {
            tunnel,
            image,
            refusal: None,
        });
    }

    fn on_assign_judged(&mut self, from: NodeId) {
        if let Some(membership) = &mut self.membership {
            membership.assign_judged(from, self.replica.table().applied());
        }
    }

    fn on_verdict(&mut self, token: u64, verdict: Verdict) {
        let Some(reply) = self.replies.remove(&token) else {
            return;
        };
        if !verdict.is_accepted() {
            self.metrics.count(Counter::ProposalsRefused);
        }
        let refusal = match &verdict {
            Verdict::Accepted { .. } => None,
            Verdict::Refused(refusal) => Some(refusal.clone()),
        };
        let (tunnel, input) = match reply {
            ReplyTo::Waiter(waiter) => {
                // A waiter that gave up needs no answer.
                let _ = waiter.send(verdict);
                return;
            }
            ReplyTo::Assign(from) => return self.on_assign_judged(from),
            ReplyTo::Nobody => return,
            ReplyTo::Change {
                tunnel,
                life,
                revision,
            } => (
                tunnel,
                ShardInput::ChangeVerdict {
                    tunnel,
                    life,
                    revision,
                    refusal,
                },
            ),
            ReplyTo::Removal { tunnel } => (tunnel, ShardInput::RemovalVerdict { tunnel, refusal }),
            ReplyTo::Birth { tunnel, key } => {
                if let Some(key) = key {
                    self.forwarding.claim_judged(&key, tunnel, refusal.is_none());
                }
                let image = self.image(tunnel).filter(|_| refusal.is_none());
                (
                    tunnel,
                    ShardInput::Birth {
                        tunnel,
                        image,
                        refusal,
                    },
                )
            }
        };
        self.shards[tunnel.shard(self.shards.len())].send(input);
    }
}

fn log_reserve(in_use: bool) {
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
