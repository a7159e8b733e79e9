//! The loop of the table's thread.
//!
//! Every round serves the other members and Raft first, and then applies changes for a bounded time. A storm of calls or the removal of a huge
//! tunnel is thus spread over many rounds, and delays neither probes nor Raft's heartbeats.

use std::time::Duration;

use crossbeam_channel::{Select, TryRecvError};
use holdfast_cluster::replica::ReplicaError;

use super::TableThread;
use crate::io::clock;
use crate::metrics::Counter;
use crate::table::handle::{Query, Request};

/// How often Raft's clock ticks.
const TICK: Duration = Duration::from_millis(10);
/// How long one round applies changes. A log entry is applied to the table in one piece, but its effects can be spread over rounds.
const APPLY_TIME_MAX: Duration = Duration::from_millis(5);
/// Messages that one round takes from each of its two queues.
const MESSAGES_PER_ROUND: usize = 4_096;

/// A request that waits for the proposals that came before it.
pub(super) struct Deferred {
    /// The token of the first proposal that came after it.
    before: u64,
    /// `None` ends the thread.
    query: Option<Query>,
}

impl TableThread {
    pub(super) fn run(&mut self) -> Result<(), ReplicaError> {
        let mut ticked = clock::since_boot();
        while !self.has_ended {
            self.wait();
            self.take_messages()?;
            self.begin_numbers();
            let now = clock::since_boot();
            self.pulse.beat(now);
            if now.saturating_sub(ticked) >= TICK {
                ticked = now;
                self.replica.tick(now, clock::unix())?;
                self.judge(now);
                self.tell_routers();
            }
            self.replica.exchange()?;
            self.apply()?;
            self.replica.serve_snapshots()?;
            self.publish();
        }
        Ok(())
    }

    /// Sleeps for at most one tick if there is nothing to do.
    fn wait(&self) {
        if self.replica.is_idle() && self.deferred.is_empty() {
            let mut queues = Select::new();
            queues.recv(&self.peers);
            queues.recv(&self.requests);
            let _ = queues.ready_timeout(TICK);
        }
    }

    fn take_messages(&mut self) -> Result<(), ReplicaError> {
        for _ in 0..MESSAGES_PER_ROUND {
            let Ok(from) = self.peers.try_recv() else { break };
            self.on_peer(from)?;
        }
        for _ in 0..MESSAGES_PER_ROUND {
            match self.requests.try_recv() {
                Ok(Request::Propose(reply, command)) => self.propose(reply, (*command).into()),
                Ok(Request::Query(query)) => self.defer(Some(query)),
                Ok(Request::Steer(steer)) => steer(&mut self.replica),
                Ok(Request::Filters(filters)) => self.forwarding.set_filters(filters),
                Ok(Request::Pools(pools)) => self.forwarding.set_pools(pools),
                Ok(Request::Stop) | Err(TryRecvError::Disconnected) => {
                    self.defer(None);
                    break;
                }
                Err(TryRecvError::Empty) => break,
            }
        }
        Ok(())
    }

    fn defer(&mut self, query: Option<Query>) {
        let before = self.next_token;
        self.deferred.push_back(Deferred { before, query });
    }

    /// Applies committed entries and hands out their effects, until none is left or the round's time is over.
    fn apply(&mut self) -> Result<(), ReplicaError> {
        let deadline = clock::since_boot() + APPLY_TIME_MAX;
        while clock::since_boot() < deadline {
            if let Some(output) = self.replica.poll_output() {
                self.on_output(output);
                continue;
            }
            self.handed_out = self.replica.table().applied();
            if !self.answer_next() && !self.replica.apply_next()? {
                return Ok(());
            }
        }
        self.metrics.count(Counter::TableRoundsCut);
        Ok(())
    }

    /// Answers the oldest deferred request if it is due: the earlier proposals are decided, or cannot get further without the other members.
    fn answer_next(&mut self) -> bool {
        let oldest = self
            .replies
            .first_key_value()
            .map_or(u64::MAX, |(token, _)| *token);
        let is_idle = self.replica.is_idle();
        let Some(deferred) = self
            .deferred
            .pop_front_if(|deferred| is_idle || deferred.before <= oldest)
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
}
