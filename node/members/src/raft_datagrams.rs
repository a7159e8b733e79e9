//! Copies Raft's heartbeats and votes into datagrams. This module does no I/O.
//!
//! One lost TCP segment can hold up a connection for 200 ms, which is as long as a leader waits for its quorum. A copy
//! counts only while the sender's connection works, because a leader that cannot replicate must lose its leadership.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::{NodeId, replica};
use holdfast_planted_bugs::{Bug, is_planted};
use parking_lot::Mutex;

/// The first byte of a copy. No protobuf message, such as a heartbeat of the failure detector, begins with it.
const MARK: u8 = 0;

/// A longer message has log entries, and is not worth decoding.
const MESSAGE_BYTES_MAX: usize = 128;

/// Copies are ignored after the connection has been silent for this long. With Raft's own timeouts, that covers two
/// consecutive retransmission timeouts of TCP.
const STREAM_SILENCE_MAX: Duration = Duration::from_millis(450);

/// The datagram for a Raft message, if the message needs one.
pub fn encode(message: &[u8]) -> Option<Vec<u8>> {
    let is_copied = message.len() <= MESSAGE_BYTES_MAX && replica::is_election_message(message);
    (is_copied && !is_planted(Bug::RaftOnlyOverTcp)).then(|| [&[MARK], message].concat())
}

/// The Raft message in a datagram, if it has one.
pub fn decode(datagram: &[u8]) -> Option<&[u8]> {
    datagram.strip_prefix(&[MARK])
}

/// When each member's connection last delivered a frame.
#[derive(Debug, Default)]
pub struct RaftDatagramFilter(Mutex<BTreeMap<NodeId, Duration>>);

impl RaftDatagramFilter {
    pub fn note_frame(&self, now: Duration, from: NodeId) {
        self.0.lock().insert(from, now);
    }

    /// Whether Raft may get the copies that this member sends.
    pub fn accepts(&self, now: Duration, from: NodeId) -> bool {
        self.0.lock().get(&from).is_some_and(|at| now < *at + STREAM_SILENCE_MAX)
    }
}
