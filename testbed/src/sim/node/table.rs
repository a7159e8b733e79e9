//! Simulates the session table's thread in virtual time. Each round writes the Raft log, waits for the disk,
//! and then applies what is committed.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use holdfast_cluster::log::SimulatedDisk;
use holdfast_cluster::replica::{MemberChange, Output, ReplicaError, Transport};
use holdfast_cluster::{Effect, NodeId};
use holdfast_members::placement::pass_leadership;
use holdfast_members::raft_datagrams;
use holdfast_protocol::Group;
use holdfast_table::engine::EngineStepResult;
use holdfast_table::handle::{ProposalReplyTarget, TableRequest};

use super::process::{Process, ProcessOutput};
use super::wire::NodeMessage;
use crate::sim::facts::ObservedEvent;

/// Probability, per mille, that a round uses up its time slice after reporting a change of the table. The
/// thread continues after `PAUSE`.
const YIELD_PER_MILLE: u64 = 20;
const PAUSE: Duration = Duration::from_micros(300);

const TIME_SLICE: Duration = Duration::from_millis(5);
/// Applies to runs with `SimulationParams::loses_proposals`.
const LOST_PROPOSALS_PER_MILLE: u64 = 200;

/// An input for the table's thread, other than the engines' requests.
#[derive(Debug)]
pub(super) enum TableThreadInput {
    /// A Raft message from another member.
    Message(Vec<u8>),
    Members(MemberChange),
    PassLead,
    Tick,
}

/// Collects Raft's messages, each with the time within the round at which it leaves.
#[derive(Clone, Debug)]
pub(super) struct RaftOutbox {
    messages: Arc<Mutex<Vec<ProcessOutput>>>,
    disk: SimulatedDisk,
}

impl RaftOutbox {
    pub(super) fn new(disk: SimulatedDisk) -> Self {
        Self { messages: Arc::default(), disk }
    }
}

impl Transport for RaftOutbox {
    fn send(&mut self, to: NodeId, message: Vec<u8>) {
        let (to, after, copy) = (to.get(), self.disk.taken(), raft_datagrams::encode(&message));
        let both = copy.map(NodeMessage::RaftCopy).into_iter().chain([NodeMessage::Raft(message)]);
        let outputs = both.map(|message| ProcessOutput::Message { to, after, message });
        self.messages.lock().expect("not poisoned").extend(outputs);
    }
}

impl Process {
    /// Runs a round. Returns `false` if there is nothing to do, or if the thread has to wait.
    pub(super) fn round(&mut self) -> bool {
        let has_work = !self.inbox.is_empty() || self.runtime.has_requests() || !self.runtime.table.is_idle();
        if self.busy || !has_work {
            return false;
        }
        if self.sim_time < self.disk_stalled_until {
            return self.pause(self.disk_stalled_until - self.sim_time);
        }
        self.outbox.disk.begin_turn(self.sim_time);
        if let Err(error) = self.exchange() {
            return self.die(&error);
        }
        self.out.append(&mut self.outbox.messages.lock().expect("not poisoned"));
        match self.outbox.disk.taken() {
            Duration::ZERO => self.apply(),
            taken => self.pause(taken),
        }
    }

    /// Whether the table's thread has paused within a round, so that the forwarding table may lag behind.
    pub(crate) fn is_in_round(&self) -> bool {
        self.busy
    }

    /// Resumes the table's thread after a disk wait or a pause.
    pub(crate) fn on_resume(&mut self) {
        self.busy = false;
        // As in the daemon, Raft is served between two time slices.
        if !std::mem::take(&mut self.has_used_cpu) {
            self.apply();
        }
        self.drain();
    }

    /// Reads the owners of the tunnel groups, and reports every session to the invariant checkers as changed.
    /// Used at startup and after a snapshot has replaced the table.
    pub(super) fn read_table(&mut self) {
        self.read_groups();
        for (tunnel, found) in self.runtime.table.replica().table().tunnels() {
            let changed = found.sessions().map(|(session, row)| Effect::SessionChanged {
                tunnel,
                session,
                row: row.clone(),
                before_open: row.is_open(),
                after_open: row.is_open(),
            });
            self.out.extend(
                changed.map(|effect| ProcessOutput::Event(ObservedEvent::Effect { node: self.id, effect })),
            );
        }
    }

    fn read_groups(&mut self) {
        self.groups = Group::all().map(|group| self.replica().table().ownership(group)).collect();
    }

    fn pause(&mut self, after: Duration) -> bool {
        self.busy = true;
        self.out.push(ProcessOutput::Resume { after });
        false
    }

    fn die(&mut self, error: &ReplicaError) -> bool {
        let why = error.to_string();
        self.fact(ObservedEvent::Died { node: self.id, reason: why });
        false
    }

    fn exchange(&mut self) -> Result<(), ReplicaError> {
        self.runtime.table.replica_mut().serve_snapshots()?;
        while let Some(request) = self.runtime.poll_request() {
            let is_change = matches!(request, TableRequest::Propose(ProposalReplyTarget::Change { .. }, _));
            if !(self.loses_proposals && is_change && self.rng.happens(LOST_PROPOSALS_PER_MILLE)) {
                self.runtime.table.handle_input(request);
            }
        }
        let replica = self.runtime.table.replica_mut();
        let unwilling = || self.members.unwilling_leaders(&self.witnesses);
        while let Some(input) = self.inbox.pop_front() {
            match input {
                TableThreadInput::Message(message) => replica.receive(&message)?,
                // Errors are ignored, because the operator repeats the command until it succeeds.
                TableThreadInput::Members(change) => drop(replica.propose_members(&[change])),
                TableThreadInput::PassLead => _ = pass_leadership(replica, &unwilling()),
                TableThreadInput::Tick => replica.tick(self.now, self.unix)?,
            }
        }
        replica.exchange()
    }

    fn apply(&mut self) -> bool {
        let mut used = Duration::ZERO;
        let is_done = loop {
            match self.runtime.table.step(self.now) {
                Ok(EngineStepResult::Output(output)) => {
                    self.observe(output);
                    used += self.cpu_per_step / 2;
                    if used >= TIME_SLICE || self.rng.happens(YIELD_PER_MILLE) {
                        break self.pause(used.max(PAUSE));
                    }
                }
                Ok(EngineStepResult::Progress) => {}
                Ok(EngineStepResult::Idle) => break used.is_zero() || self.pause(used),
                Err(error) => break self.die(&error),
            }
        };
        self.has_used_cpu = !used.is_zero();
        self.runtime.table.attach_circuits(self.now, Some(&*self.cluster));
        self.runtime.table.publish();
        self.fact(ObservedEvent::TableStep { node: self.id });
        is_done
    }

    fn observe(&mut self, output: Output) {
        match output {
            Output::Effect(effect) => {
                match effect {
                    Effect::GroupTaken { group, .. } => {
                        self.groups[group.index()] = self.replica().table().ownership(group)
                    }
                    Effect::TableReplaced => self.read_table(),
                    _ => {}
                }
                self.fact(ObservedEvent::Effect { node: self.id, effect });
            }
            Output::Members(members) => {
                self.detector.set_group(self.now, &members);
                self.cluster.set_group(members.clone());
                let applied = self.replica().table().applied();
                self.fact(ObservedEvent::Members { applied, members });
            }
            Output::Applied { .. }
            | Output::Unanswered { .. }
            | Output::SnapshotTaken { .. }
            | Output::SnapshotFailed { .. } => {}
        }
    }
}
