//! Tracks the tunnel groups (the 256 sets in which tunnels change owner) that are about to be handed over to
//! another node, and defines the messages between nodes about them.
//!
//! [`holdfast_lns::handover_timing`] decides when a group may move, and the daemon's
//! `holdfast_daemon::cluster::handover` moves it.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU8, AtomicU32};

use holdfast_cluster::NodeId;
use holdfast_lns::handover_timing::HandoverPhase;
use holdfast_protocol::Group;

use crate::peers::tags;

/// For each group, the handover phase and the number of tunnels with work in progress.
#[derive(Debug)]
pub struct GroupHandovers {
    busy: [AtomicU32; 256],
    phases: [AtomicU8; 256],
}

const PHASE_IDLE: u8 = 0;
const PHASE_FINISHING: u8 = 1;
const PHASE_HOLDING_CALLS: u8 = 2;
const PHASE_LEAVING: u8 = 3;

impl Default for GroupHandovers {
    fn default() -> Self {
        Self {
            busy: std::array::from_fn(|_| AtomicU32::new(0)),
            phases: std::array::from_fn(|_| AtomicU8::new(PHASE_IDLE)),
        }
    }
}

impl GroupHandovers {
    /// Starts the handover of a group. Returns `false` if another caller has already started it.
    pub fn claim(&self, group: Group) -> bool {
        let phase = &self.phases[group.index()];
        phase.compare_exchange(PHASE_IDLE, PHASE_FINISHING, Relaxed, Relaxed).is_ok()
    }

    /// Sets the handover phase. Only the caller that claimed the group may do this.
    pub fn set_phase(&self, group: Group, phase: HandoverPhase) {
        let phase = match phase {
            HandoverPhase::Finishing { holds_calls: false } => PHASE_FINISHING,
            HandoverPhase::Finishing { holds_calls: true } => PHASE_HOLDING_CALLS,
            HandoverPhase::Leaving => PHASE_LEAVING,
        };
        self.phases[group.index()].store(phase, Relaxed);
    }

    /// Ends the handover, whether or not the group has moved.
    pub fn release(&self, group: Group) {
        self.phases[group.index()].store(PHASE_IDLE, Relaxed);
    }

    /// Returns whether the group is being handed over. Nothing new should be placed in such a group.
    pub fn is_going(&self, group: Group) -> bool {
        self.phases[group.index()].load(Relaxed) != PHASE_IDLE
    }

    /// Returns whether replies to the group's new calls are delayed.
    pub fn holds_calls(&self, group: Group) -> bool {
        matches!(self.phases[group.index()].load(Relaxed), PHASE_HOLDING_CALLS | PHASE_LEAVING)
    }

    /// Returns whether the group's incoming messages are left to the next owner.
    pub fn is_leaving(&self, group: Group) -> bool {
        self.phases[group.index()].load(Relaxed) == PHASE_LEAVING
    }

    /// Returns whether any tunnel of the group has work in progress.
    pub fn has_under_way(&self, group: Group) -> bool {
        self.busy[group.index()].load(Relaxed) > 0
    }
}

/// One tunnel's entry in its group's count of tunnels with work in progress. Dropping the guard removes the
/// tunnel from the count.
#[derive(Debug)]
pub struct BusyTunnelGuard {
    handovers: Arc<GroupHandovers>,
    group: Group,
    busy: bool,
}

impl BusyTunnelGuard {
    /// Creates the guard for a tunnel without work in progress.
    pub fn new(handovers: Arc<GroupHandovers>, group: Group) -> Self {
        Self { handovers, group, busy: false }
    }

    /// Sets whether the tunnel has work in progress.
    pub fn set(&mut self, busy: bool) {
        let count = &self.handovers.busy[self.group.index()];
        match (self.busy, busy) {
            (false, true) => count.fetch_add(1, Relaxed),
            (true, false) => count.fetch_sub(1, Relaxed),
            (true, true) | (false, false) => return,
        };
        self.busy = busy;
    }
}

impl Drop for BusyTunnelGuard {
    fn drop(&mut self) {
        self.set(false);
    }
}

/// A handover message between nodes, sent in a `Frame::Message`. Releases that do not support a message ignore
/// it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HandoverMessage {
    /// Asks the receiver to hand over some of its groups.
    HandOver(HandoverRequest),
    /// The sender is shutting down and must not be given groups.
    Stopping,
    /// An operator has drained the receiver, which must not take its groups back automatically.
    Drained,
}

/// A request to an owner to hand over groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HandoverRequest {
    /// The groups, in ascending order.
    pub groups: Vec<Group>,
    /// The new owner, provided that it can take the groups when they are ready.
    pub to: NodeId,
    /// Whether the owner is being drained, and should also give up the Raft leadership.
    pub lead: bool,
}

/// Length of the group bitmap, which has one bit per group, lowest group first.
const GROUP_OCTETS: usize = 32;

impl HandoverMessage {
    pub fn encode(&self) -> Vec<u8> {
        let request = match self {
            Self::Stopping => return vec![tags::STOPPING],
            Self::Drained => return vec![tags::DRAINED],
            Self::HandOver(request) => request,
        };
        let mut groups = [0; GROUP_OCTETS];
        for group in &request.groups {
            groups[group.index() / 8] |= 1 << (group.index() % 8);
        }
        let mut octets = vec![tags::HAND_OVER, u8::from(request.lead)];
        octets.extend_from_slice(&request.to.get().to_be_bytes());
        octets.extend_from_slice(&groups);
        octets
    }

    /// Decodes a message. Returns `None` if it is malformed or of another type.
    pub fn decode(octets: &[u8]) -> Option<Self> {
        match octets {
            [tags::STOPPING] => Some(Self::Stopping),
            [tags::DRAINED] => Some(Self::Drained),
            [tags::HAND_OVER, lead @ (0 | 1), rest @ ..] => {
                let (to, groups) = rest.split_first_chunk::<8>()?;
                let groups: &[u8; GROUP_OCTETS] = groups.try_into().ok()?;
                let is_in = |group: &Group| groups[group.index() / 8] >> (group.index() % 8) & 1 == 1;
                Some(Self::HandOver(HandoverRequest {
                    groups: Group::all().filter(is_in).collect(),
                    to: NodeId::new(u64::from_be_bytes(*to)),
                    lead: *lead == 1,
                }))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_round_trip_and_other_input_is_rejected() {
        let request = HandoverRequest {
            groups: vec![Group::new(0), Group::new(9), Group::new(255)],
            to: NodeId::new(3),
            lead: true,
        };
        let octets = HandoverMessage::HandOver(request.clone()).encode();
        let mut expected = vec![0xd0, 1, 0, 0, 0, 0, 0, 0, 0, 3, 0x01, 0x02];
        expected.extend([0; 29]);
        expected.push(0x80);
        assert_eq!(octets, expected);
        assert_eq!(HandoverMessage::decode(&octets), Some(HandoverMessage::HandOver(request)));
        assert_eq!(
            HandoverMessage::decode(&HandoverMessage::Stopping.encode()),
            Some(HandoverMessage::Stopping)
        );
        assert_eq!(HandoverMessage::decode(&octets[..41]), None);
        assert_eq!(HandoverMessage::decode(&[octets.as_slice(), &[0]].concat()), None);
        assert_eq!(HandoverMessage::decode(&[0xd0, 0, 0, 9]), None, "a disconnect");
        assert_eq!(HandoverMessage::decode(&[]), None);
    }

    #[test]
    fn group_has_one_handover_at_a_time_and_tracks_work_in_progress() {
        let departures = Arc::new(GroupHandovers::default());
        assert!(departures.claim(Group::new(7)) && !departures.claim(Group::new(7)));
        assert!(departures.is_going(Group::new(7)) && !departures.holds_calls(Group::new(7)));
        departures.set_phase(Group::new(7), HandoverPhase::Leaving);
        assert!(departures.is_leaving(Group::new(7)) && departures.holds_calls(Group::new(7)));
        let mut words = [(); 2].map(|()| BusyTunnelGuard::new(departures.clone(), Group::new(7)));
        words.iter_mut().for_each(|word| word.set(true));
        words[0].set(true);
        words[0].set(false);
        assert!(departures.has_under_way(Group::new(7)));
        drop(words);
        assert!(!departures.has_under_way(Group::new(7)) && !departures.has_under_way(Group::new(8)));
        departures.release(Group::new(7));
        assert!(departures.claim(Group::new(7)));
    }
}
