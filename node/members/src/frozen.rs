//! Exchanges status reports between members while one of them is *frozen*: its session table has failed, and
//! it only forwards.
//!
//! A frozen member takes no part in Raft and sends no heartbeats. It sends a [`FreezeReport`] several times per
//! second, and the other members do the same for as long as they receive these reports. The peers thread
//! records reports and heartbeats, and [`FreezeState`] decides when the member exits or may restart.

mod restart_rules;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_cluster::NodeId;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

pub use self::restart_rules::{ExitReason, ForwardingAbility};
pub use self::restart_rules::{FreezeState, FrozenRestartInputs, OtherMemberStatus, RestartRequestState};
use holdfast_api::TableFailure;
use holdfast_io::clock;

use super::Members;
use super::latest_by_member::{LatestByMember, MemberState, Retention};
use super::reports::Report;
use super::topics::Topic;

/// Interval between a member's reports.
pub const FREEZE_REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// How long a report or a heartbeat is valid.
const REPORT_LIFETIME: Duration = Duration::from_secs(2);

/// The status that a member reports while any member is frozen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FreezeReport {
    /// Why the member is frozen, or `None` if it is not.
    pub failure: Option<TableFailure>,
    /// How well the member forwards.
    pub rank: ForwardingAbility,
    /// Whether the member is about to be restarted.
    pub turn: RestartRequestState,
}

impl FreezeReport {
    /// Decodes the payload of a `Frame::Message`. Returns `None` for other messages.
    pub fn from_payload(message: &[u8]) -> Option<Self> {
        serde_json::from_slice(message.strip_prefix(&Topic::Frozen.encode(&[])[..])?).ok()
    }
}

impl Report for FreezeReport {
    const TOPIC: Topic = Topic::Frozen;
    const RETENTION: Retention = Retention::For(REPORT_LIFETIME);
}

/// The latest heartbeat of each member, and this node's own freeze state.
#[derive(Debug, Default)]
pub struct FreezeTracker {
    heartbeats: Mutex<LatestByMember<()>>,
    own: Mutex<FreezeState>,
}

impl FreezeTracker {
    pub fn record_heartbeat(&self, now: Duration, from: NodeId) {
        self.heartbeats.lock().insert(now, from, ());
    }
}

impl Members {
    /// The other members that are frozen, and why.
    pub fn frozen(&self) -> BTreeMap<NodeId, TableFailure> {
        let reports = FreezeReport::of_others(self).into_iter();
        reports.filter_map(|(node, report)| Some((node, report.failure?))).collect()
    }

    /// The other members whose session tables run.
    pub fn running(&self) -> BTreeSet<NodeId> {
        let (now, frozen) = (clock::since_boot(), self.frozen());
        let mut heartbeats = self.peer_state.frozen.heartbeats.lock();
        heartbeats.prune(now, Retention::WhileAlive(REPORT_LIFETIME), |node| {
            match frozen.contains_key(&node) {
                true => MemberState::Dead,
                false => MemberState::Alive,
            }
        });
        heartbeats.iter_mut().map(|(node, ())| node).collect()
    }

    /// Whether this node's table runs, but there can be no quorum before a frozen member has been restarted.
    pub fn waits_for_frozen(&self, me: NodeId) -> bool {
        let mut running = self.running();
        running.insert(me);
        self.is_alive(me) && !self.frozen().is_empty() && !self.group().is_quorum(&running)
    }

    /// Sends this node's report to all connected members.
    pub fn send_freeze_report(&self, report: &FreezeReport) {
        report.send(self);
    }

    /// Locks the state machine that decides when this frozen node exits or may restart.
    pub fn freeze_state(&self) -> MutexGuard<'_, FreezeState> {
        self.peer_state.frozen.own.lock()
    }

    /// The cluster as this frozen node sees it.
    pub fn frozen_view(&self, me: NodeId, rank: ForwardingAbility) -> FrozenRestartInputs {
        let (group, reports, running) = (self.group(), FreezeReport::of_others(self), self.running());
        let (connected, stopping) = (self.peers.connected(), self.peer_state.stopping.load());
        let other = |node| match reports.get(&node) {
            _ if stopping.contains(&node) || !connected.contains(&node) => OtherMemberStatus::Absent,
            Some(report) if report.failure.is_some() => OtherMemberStatus::Frozen(report.rank, report.turn),
            _ if !running.contains(&node) => OtherMemberStatus::Absent,
            Some(report) => OtherMemberStatus::Running(report.rank),
            None => OtherMemberStatus::Running(ForwardingAbility::default()),
        };
        let others: BTreeSet<NodeId> = group.all().into_iter().filter(|node| *node != me).collect();
        FrozenRestartInputs {
            me,
            rank,
            is_isolated: self.is_isolated(),
            is_in_every_quorum: !group.is_quorum(&others),
            others: others.into_iter().map(|node| (node, other(node))).collect(),
        }
    }
}
