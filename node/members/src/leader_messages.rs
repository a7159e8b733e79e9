//! Forwards operator commands that only the leader can execute, and returns the leader's replies. Members
//! also use these messages to notify a node that it was removed from the cluster.
//!
//! Each message is a tag followed by JSON.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use holdfast_api::{ApiError, ClusterOperation};
use holdfast_cluster::NodeId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use super::request_queue::RequestQueue;
use crate::peers::tags;

/// Maximum queued commands from other nodes. Further commands are dropped and counted.
const COMMANDS_MAX: usize = 16;

/// Upper limit for the timeout in a request.
const TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// How long a notice that this node is not a member is valid. The notice is repeated every second.
const NOT_MEMBER_LIFETIME: Duration = Duration::from_secs(5);

/// The result of a command that the leader executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LeaderCommandOutcome {
    /// The command has completed.
    Done {
        /// How many of the 256 tunnel groups are about to move.
        groups_moved: u32,
    },
    /// The command removes the leader itself. It has handed over its groups and the leadership, so the
    /// command must be repeated at the new leader.
    HandedOver {
        /// How many of the 256 groups were handed over.
        groups_moved: u32,
    },
}

/// The result that the requester receives.
pub(crate) type LeaderResult = Result<LeaderCommandOutcome, ApiError>;

/// A request to the leader, its reply, or a notice of removal.
#[derive(Debug, PartialEq, Eq)]
pub enum LeaderMessage {
    /// A command for the leader to execute.
    Ask(LeaderRequest),
    /// The leader's reply.
    Answered(LeaderReply),
    /// The receiver is not a member of the Raft group.
    NoMember,
}

/// A command that is sent to the leader.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderRequest {
    /// Matches the reply to this request.
    pub token: u64,
    #[serde(rename = "order")]
    pub operation: ClusterOperation,
    /// The requester's remaining timeout in milliseconds.
    pub remaining_ms: u64,
}

/// A request that waits to be executed.
#[derive(Debug)]
pub struct QueuedRequest {
    /// The requesting node.
    pub from: NodeId,
    pub asked: LeaderRequest,
    /// When the requester times out and reports that to its operator.
    pub until: Instant,
}

/// The leader's reply to a request.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderReply {
    /// The token of the request.
    pub token: u64,
    pub answer: LeaderResult,
}

impl LeaderRequest {
    fn remaining(&self) -> Duration {
        Duration::from_millis(self.remaining_ms).min(TIMEOUT_MAX)
    }
}

impl LeaderMessage {
    pub fn encode(&self) -> Vec<u8> {
        let (tag, text) = match self {
            Self::Ask(request) => (tags::LEADER_REQUEST, serde_json::to_vec(request)),
            Self::Answered(answered) => (tags::LEADER_REPLY, serde_json::to_vec(answered)),
            Self::NoMember => (tags::NOT_MEMBER, Ok(Vec::new())),
        };
        let mut octets = vec![tag];
        octets.extend(text.expect("serializes to JSON"));
        octets
    }

    /// Decodes a message. Returns `None` if it is malformed or of another type.
    pub fn decode(octets: &[u8]) -> Option<Self> {
        let (tag, text) = octets.split_first()?;
        match *tag {
            tags::LEADER_REQUEST => serde_json::from_slice(text).ok().map(Self::Ask),
            tags::LEADER_REPLY => serde_json::from_slice(text).ok().map(Self::Answered),
            tags::NOT_MEMBER if text.is_empty() => Some(Self::NoMember),
            _ => None,
        }
    }
}

/// This node's requests that await the leader's reply, and the queue of other nodes' requests.
#[derive(Debug, Default)]
pub struct LeaderCommandQueues {
    next: AtomicU64,
    waiting: Mutex<BTreeMap<u64, oneshot::Sender<LeaderResult>>>,
    requests: RequestQueue<QueuedRequest, COMMANDS_MAX>,
    /// The sender and the time of the last notice that this node is not a member.
    removal_notice: Mutex<Option<(NodeId, Instant)>>,
}

impl LeaderCommandQueues {
    /// Handles a message from another node. Returns `false` if a request was dropped because the queue is
    /// full.
    pub fn take(&self, from: NodeId, message: LeaderMessage) -> bool {
        match message {
            LeaderMessage::Ask(request) => {
                let until = Instant::now() + request.remaining();
                return self.requests.push(QueuedRequest { from, asked: request, until });
            }
            LeaderMessage::Answered(LeaderReply { token, answer }) => {
                if let Some(waiter) = self.waiting.lock().remove(&token) {
                    // The requester may have timed out.
                    let _ = waiter.send(answer);
                }
            }
            LeaderMessage::NoMember => {
                *self.removal_notice.lock() = Some((from, Instant::now()));
            }
        }
        true
    }

    /// Takes the receiver of other nodes' requests. Later calls return `None`.
    pub fn inbox(&self) -> Option<mpsc::Receiver<QueuedRequest>> {
        self.requests.take_receiver()
    }

    /// Registers a request, and returns its token and the channel for its reply.
    pub fn expect(&self) -> (u64, oneshot::Receiver<LeaderResult>) {
        let token = self.next.fetch_add(1, Relaxed) + 1;
        let (waiter, answer) = oneshot::channel();
        let mut waiting = self.waiting.lock();
        // Remove the requests that have timed out.
        waiting.retain(|_, waiter| !waiter.is_closed());
        waiting.insert(token, waiter);
        (token, answer)
    }

    /// Returns the node that recently reported that this node is not a member.
    pub(crate) fn no_member_says(&self) -> Option<NodeId> {
        let reported = *self.removal_notice.lock();
        reported.filter(|(_, at)| at.elapsed() < NOT_MEMBER_LIFETIME).map(|(node, _)| node)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_api::ErrorCode;

    use super::*;

    #[test]
    fn messages_round_trip_and_do_not_collide_with_older_formats() {
        let refused = ApiError::new(ErrorCode::NotFound, "node 9 is no member");
        for message in [
            LeaderMessage::Ask(LeaderRequest {
                token: 7,
                operation: ClusterOperation::Add { node: NodeId::new(4) },
                remaining_ms: 900,
            }),
            LeaderMessage::Answered(LeaderReply {
                token: 7,
                answer: Ok(LeaderCommandOutcome::Done { groups_moved: 3 }),
            }),
            LeaderMessage::Answered(LeaderReply { token: 8, answer: Err(refused) }),
            LeaderMessage::NoMember,
        ] {
            let octets = message.encode();
            assert!(octets.len() != 4 && octets[0] != 1, "ambiguous with a legacy command");
            assert_eq!(LeaderMessage::decode(&octets), Some(message));
        }
        assert_eq!(LeaderMessage::decode(&[2, 1, 0, 0]), None, "a disconnect command");
        assert_eq!(LeaderMessage::decode(&[]), None);
    }

    #[test]
    fn request_queue_is_bounded() {
        let queues = LeaderCommandQueues::default();
        let request_with = |token| {
            let operation = ClusterOperation::Remove { node: NodeId::new(2) };
            let request = LeaderRequest { token, operation, remaining_ms: 900 };
            queues.take(NodeId::new(3), LeaderMessage::Ask(request))
        };
        assert!((0..COMMANDS_MAX as u64).all(request_with));
        assert!(!request_with(99));
    }

    #[test]
    fn queued_request_expires_with_the_requesters_timeout() {
        let remaining = |more: &str| {
            let text = format!("{{\"token\":7,\"order\":{{\"add\":{{\"node\":4}}}}{more}}}");
            let octets = [&[tags::LEADER_REQUEST], text.as_bytes()].concat();
            match LeaderMessage::decode(&octets) {
                Some(LeaderMessage::Ask(request)) => request.remaining(),
                other => panic!("{text}: {other:?}"),
            }
        };
        assert_eq!(remaining(",\"remaining_ms\":900"), Duration::from_millis(900));
        assert_eq!(remaining(&format!(",\"remaining_ms\":{}", u64::MAX)), TIMEOUT_MAX);
    }
}
