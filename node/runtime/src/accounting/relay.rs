//! Sends an Accounting-Request through another member, and sends those of other members.
//!
//! The request travels without a secret over the members' TLS connection. The other member signs it for its
//! own servers.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use holdfast_aaa::radius::request::RequestContent;
use holdfast_cluster::NodeId;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::{DirectClient, Outcome};
use crate::members::Members;
use crate::members::topics::{Listener, Topic};
use crate::peers::Frame;

const LOG_TARGET: &str = "holdfast::accounting::relay";

/// How long the other member tries its servers. With the default timers, that includes one failover.
pub(super) const TIMEOUT: Duration = Duration::from_secs(18);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Message {
    Send { id: u64, group: String, packet: Vec<u8> },
    Cancel { id: u64 },
    Done { id: u64, is_confirmed: bool },
}

/// The relayed requests in flight. Both maps are bounded by the senders' windows.
#[derive(Debug, Default)]
struct Requests {
    /// This node's requests, keyed by the relaying member and the request ID.
    own: HashMap<(NodeId, u64), oneshot::Sender<bool>>,
    /// Requests relayed for other members. Removing an entry stops its retransmissions.
    foreign: HashMap<(NodeId, u64), Arc<()>>,
}

/// Relays accounting requests through other members, and on their behalf.
#[derive(Clone, Debug)]
pub(super) struct Relay {
    /// Weak, because the members own their listeners.
    members: Weak<Members>,
    servers: Arc<DirectClient>,
    requests: Arc<Mutex<Requests>>,
}

/// Cancels a request that is dropped before its reply.
struct Pending<'a>(&'a Relay, NodeId, u64);

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        let Self(relay, node, id) = *self;
        if relay.requests().own.remove(&(node, id)).is_some() {
            relay.send_message(node, &Message::Cancel { id });
        }
    }
}

impl Relay {
    pub(super) fn start(members: &Arc<Members>, servers: Arc<DirectClient>) -> Self {
        let relay = Self {
            members: Arc::downgrade(members),
            servers,
            requests: Arc::default(),
        };
        members.topics().listen(Topic::Records, Arc::new(relay.clone()));
        relay
    }

    /// Sends a request through `node`, and returns whether a server confirmed it. Never returns if that
    /// member dies.
    pub(super) async fn send(&self, node: NodeId, group: &str, content: &RequestContent) -> bool {
        let Ok((packet, _)) = content.encode(0, b"", [0; 16]) else {
            return false;
        };
        // Random, so that a reply to an earlier process confirms nothing.
        let id = rand::random();
        let (reply, replied) = oneshot::channel();
        self.requests().own.insert((node, id), reply);
        let _pending = Pending(self, node, id);
        let group = group.to_owned();
        self.send_message(node, &Message::Send { id, group, packet }) && replied.await == Ok(true)
    }

    fn send_for(&self, from: NodeId, id: u64, group: &str, packet: &[u8]) {
        let relay = self.clone();
        let done = move |outcome| {
            relay.requests().foreign.remove(&(from, id));
            let is_confirmed = outcome == Outcome::Confirmed;
            relay.send_message(from, &Message::Done { id, is_confirmed });
        };
        let Some(content) = RequestContent::from_accounting_packet(packet) else {
            return done(Outcome::Unanswered);
        };
        let wanted = Arc::downgrade(self.requests().foreign.entry((from, id)).or_default());
        self.servers.send_request(group, content, TIMEOUT, wanted, done);
    }

    fn send_message(&self, node: NodeId, message: &Message) -> bool {
        let order = Topic::Records.encode(&serde_json::to_vec(message).expect("a message has no maps"));
        self.members
            .upgrade()
            .is_some_and(|members| members.peers().send(node, Frame::Order(order)))
    }

    fn requests(&self) -> MutexGuard<'_, Requests> {
        self.requests.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Listener for Relay {
    fn on_message(&self, from: NodeId, message: &[u8]) {
        match serde_json::from_slice(message) {
            Ok(Message::Send { id, group, packet }) => self.send_for(from, id, &group, &packet),
            Ok(Message::Cancel { id }) => drop(self.requests().foreign.remove(&(from, id))),
            Ok(Message::Done { id, is_confirmed }) => {
                if let Some(reply) = self.requests().own.remove(&(from, id)) {
                    let _ = reply.send(is_confirmed);
                }
            }
            Err(error) => {
                tracing::debug!(target: LOG_TARGET, from = from.get(), %error, "cannot decode a relayed accounting message")
            }
        }
    }
}
