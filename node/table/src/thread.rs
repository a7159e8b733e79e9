//! The thread that drives the [`TableEngine`] and the failure detector.
//!
//! Every round serves the other members and Raft first, and then applies changes for a bounded time. A storm
//! of calls or the removal of a huge tunnel is thus spread over many rounds, and delays no heartbeats of the
//! failure detector or of Raft.

pub(super) mod entry_capacity;
pub mod failure_detector;
mod freeze_or_exit;
pub mod incoming;
pub mod trunk_moves;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::Duration;

use holdfast_cluster::replica::{Output, ReplicaError};
use holdfast_cluster::{Effect, NodeId};
use holdfast_io::{Dataplane, ProgressReporter, ThreadProgressRegistry, clock};
use holdfast_telemetry::metrics::Counter;

use super::engine::{EngineStepResult, TableEngine};
use super::handle::{ProposalReplyTarget, TableReceiver, TableRequest};
use entry_capacity::{ApplyRoundStats, ChangesPerEntryLimit};
use failure_detector::{FailureDetector, LocalStatus};
use holdfast_members::PeerNotification;

/// The thread is considered hung if it reports no progress for this long. A sync of a slow disk takes less.
pub const HANG_TIMEOUT: Duration = Duration::from_secs(1);
/// How often Raft's clock ticks.
const TICK: Duration = Duration::from_millis(10);
/// A standalone node without tunnels has no urgent timers.
const IDLE_TICK: Duration = Duration::from_millis(50);
/// How long one round applies changes. A log entry is applied to the table in one piece, but its effects can
/// be spread over rounds.
const APPLY_TIME: Duration = Duration::from_millis(5);
/// A thread that mostly waits for its disk needs longer rounds, or it would fall behind the other members.
const APPLY_TIME_SLOW_DISK: Duration = Duration::from_millis(50);
/// Messages that one round takes from each of its two queues.
const MESSAGES_PER_ROUND: usize = 4_096;

/// The state of the table thread.
#[derive(Debug)]
pub struct TableThread {
    engine: TableEngine,
    queues: TableReceiver,
    dataplane: Arc<Dataplane>,
    /// `None` on a standalone node.
    membership: Option<FailureDetector>,
    capacity: ChangesPerEntryLimit,
    progress: ProgressReporter,
    registry: Arc<ThreadProgressRegistry>,
}

impl TableThread {
    /// Starts the thread. It ends with [`super::TableHandle::stop`], or with a failure after which the node
    /// must exit rather than keep forwarding.
    pub fn start(
        queues: TableReceiver,
        engine: TableEngine,
        dataplane: Arc<Dataplane>,
        membership: Option<FailureDetector>,
        registry: &Arc<ThreadProgressRegistry>,
    ) -> std::io::Result<thread::JoinHandle<Result<(), ReplicaError>>> {
        let mut thread = Self {
            engine,
            queues,
            dataplane,
            membership,
            capacity: ChangesPerEntryLimit::default(),
            progress: registry.sign_on_control("table", HANG_TIMEOUT, clock::since_boot()),
            registry: registry.clone(),
        };
        thread::Builder::new().name("table".into()).spawn(move || {
            let outcome = thread.run_or_freeze();
            thread.queues.published.stopped.store(true, Relaxed);
            outcome
        })
    }

    fn run(&mut self) -> Result<(), ReplicaError> {
        let mut ticked = clock::since_boot();
        let (mut is_drained, mut last_sync_time) = (false, Duration::ZERO);
        while !self.engine.has_ended() {
            if is_drained && self.engine.is_idle() {
                let replica = self.engine.replica();
                let is_unused = self.membership.is_none()
                    && replica.leadership().is_self
                    && replica.table().tunnel_count() == 0;
                self.queues.wait(if is_unused { IDLE_TICK } else { TICK });
            }
            is_drained = self.take_messages()? < MESSAGES_PER_ROUND;
            let now = clock::since_boot();
            self.progress.beat(now);
            if now.saturating_sub(ticked) >= TICK {
                // A member never catches up on ticks, because a stall would then start an election.
                let most = if self.membership.is_none() { IDLE_TICK } else { TICK };
                for _ in 0..(now - ticked).min(most).as_millis() / TICK.as_millis() {
                    self.engine.replica_mut().tick(now, clock::unix())?;
                }
                ticked = now;
                self.detect_failures(now);
                self.engine.update_routes();
            }
            self.engine.replica_mut().exchange()?;
            let synced = clock::since_boot();
            self.progress.beat(synced);
            // One slow round may be a pause of the process, but two are a slow disk.
            let sync_time = std::mem::replace(&mut last_sync_time, synced - now).min(synced - now);
            let round = self.apply((sync_time / 2).clamp(APPLY_TIME, APPLY_TIME_SLOW_DISK))?;
            self.size_entries(round);
            let cluster = self.membership.as_ref().map(FailureDetector::view);
            self.engine.attach_circuits(clock::since_boot(), cluster);
            self.engine.replica_mut().serve_snapshots()?;
            self.engine.publish();
        }
        Ok(())
    }

    /// Returns the number of messages.
    fn take_messages(&mut self) -> Result<usize, ReplicaError> {
        let mut count = 0;
        for from in self.queues.peers.try_iter().take(MESSAGES_PER_ROUND) {
            count += 1;
            match (from, &mut self.membership) {
                (PeerNotification::Raft(message), _) => self.engine.replica_mut().receive(&message)?,
                (PeerNotification::Superseded(by), _) => return Err(ReplicaError::Superseded { by }),
                (from, Some(membership)) => membership.handle(clock::since_boot(), from),
                (_, None) => {}
            }
        }
        for request in std::iter::from_fn(|| self.queues.poll_request()).take(MESSAGES_PER_ROUND) {
            count += 1;
            let is_last = matches!(request, TableRequest::Stop);
            self.engine.handle_input(request);
            if is_last {
                break;
            }
        }
        Ok(count)
    }

    /// Runs the failure detector. On the leader, this proposes the reassignment of dead members' groups.
    fn detect_failures(&mut self, now: Duration) {
        let Some(membership) = &mut self.membership else {
            return;
        };
        for (from, applied) in self.engine.take_decided_assigns() {
            membership.assign_decided(from, applied);
            membership.report_failover(from, self.engine.replica_mut().table());
        }
        let own = LocalStatus {
            incarnation: self.queues.published.incarnation(),
            applied: self.engine.handed_out(),
            health: self.registry.condition().health,
        };
        membership.timeout_for_load = self.queues.published.mass_redial.needed_timeout(now);
        let result = membership.judge(now, self.engine.replica_mut(), own);
        self.dataplane.set_forward_until(result.forward_until);
        self.dataplane.trunks().set_lease(membership.view().fresh_until());
        self.dataplane.set_knows_until(result.knows_until);
        for assign in result.assigns {
            let reply = ProposalReplyTarget::Assign(NodeId::new(assign.from));
            self.engine.propose(reply, assign.into());
        }
        if let Some(timers) = result.timers {
            self.engine.propose(ProposalReplyTarget::Nobody, timers.into());
        }
        membership.pass_leadership_on(self.engine.replica_mut());
        if let Some(next) = result.next_leader
            && let Err(error) = self.engine.replica_mut().transfer_leadership(next)
        {
            tracing::warn!(to = next.get(), %error, "cannot transfer leadership");
        }
    }

    /// Applies committed entries and dispatches their effects, until none is left or the round's time is used
    /// up.
    fn apply(&mut self, budget: Duration) -> Result<ApplyRoundStats, ReplicaError> {
        let _batch = self.dataplane.table().batch();
        let (start, mut round) = (clock::since_boot(), ApplyRoundStats::default());
        while round.time < budget {
            let now = start + round.time;
            match (self.engine.step(now)?, &mut self.membership) {
                (EngineStepResult::Idle, _) => return Ok(round),
                (EngineStepResult::Output(Output::Members(group)), Some(membership)) => {
                    membership.set_group(now, group)
                }
                (
                    EngineStepResult::Output(Output::Effect(
                        Effect::TunnelChanged { .. } | Effect::SessionRemoved { .. },
                    )),
                    _,
                ) => round.changes += 1,
                (EngineStepResult::Output(_) | EngineStepResult::Progress, _) => {}
            }
            round.time = clock::since_boot().saturating_sub(start);
        }
        self.queues.metrics.count(Counter::TableRoundsCut);
        Ok(ApplyRoundStats { is_cut: true, ..round })
    }

    fn size_entries(&mut self, round: ApplyRoundStats) {
        let timeout = self.engine.replica().table().timers().timeout();
        self.engine.set_entry_capacity(self.capacity.update(round, timeout));
    }
}
