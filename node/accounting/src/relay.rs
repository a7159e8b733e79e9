//! Sends an Accounting-Request through another member, and sends those of other members.
//!
//! The request travels without a secret over the members' TLS connection. The other member signs it for its
//! own servers. The same topic carries the [`DeliveryNotice`]s, which a member of an older release ignores.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use holdfast_aaa::accounting::sender::DeliveryNotice;
use holdfast_aaa::radius::request::{AttemptLog, RequestContent};
use holdfast_cluster::NodeId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::{AccountingOutcome, DirectAccountingClient};
use holdfast_members::Members;
use holdfast_members::peers::Frame;
use holdfast_members::topics::{Topic, TopicHandler};
use holdfast_table::delivery_state::SharedDeliveryState;

/// How long the other member tries its servers. With the default timers, that includes one failover.
pub(super) const TIMEOUT: Duration = Duration::from_secs(18);

/// Maximum notices per message, which then has about 30 kB.
const NOTICES_PER_MESSAGE: usize = 512;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum RelayMessage {
    Send {
        id: u64,
        group: String,
        packet: Vec<u8>,
        /// See [`AttemptLog::is_ignored`].
        #[serde(default)]
        is_ignored: bool,
    },
    Cancel {
        id: u64,
    },
    Done {
        id: u64,
        is_confirmed: bool,
        /// See [`AttemptLog::has_unanswered_attempt`].
        #[serde(default)]
        has_unanswered_attempt: bool,
    },
    Notices(Vec<DeliveryNotice>),
}

impl RelayMessage {
    fn encode(&self) -> Vec<u8> {
        Topic::Records.encode(&serde_json::to_vec(self).expect("serializes to JSON"))
    }
}

/// Sends notices to all connected members.
pub(super) fn broadcast(members: &Members, notices: &[DeliveryNotice]) {
    for batch in notices.chunks(NOTICES_PER_MESSAGE) {
        members.peers().broadcast(&RelayMessage::Notices(batch.to_vec()).encode());
    }
}

/// The relayed requests in flight. Both maps are bounded, because each node limits its outstanding requests.
#[derive(Debug, Default)]
struct RelayedRequests {
    /// This node's requests, keyed by the relaying member and the request ID.
    own: HashMap<(NodeId, u64), (oneshot::Sender<bool>, Arc<AttemptLog>)>,
    /// Requests relayed for other members. Removing an entry stops its retransmissions.
    foreign: HashMap<(NodeId, u64), Arc<()>>,
}

/// Relays accounting requests through other members, and on their behalf.
#[derive(Clone, Debug)]
pub(super) struct AccountingRelay {
    /// Weak to avoid a reference cycle: `Members` holds this relay as a listener.
    members: Weak<Members>,
    servers: Arc<DirectAccountingClient>,
    requests: Arc<Mutex<RelayedRequests>>,
    delivery: Arc<SharedDeliveryState>,
}

/// Cancels a request that is dropped before its reply.
struct CancelRequestOnDrop<'a>(&'a AccountingRelay, NodeId, u64);

impl Drop for CancelRequestOnDrop<'_> {
    fn drop(&mut self) {
        let Self(relay, node, id) = *self;
        if relay.requests.lock().own.remove(&(node, id)).is_some() {
            relay.send_message(node, &RelayMessage::Cancel { id });
        }
    }
}

impl AccountingRelay {
    pub(super) fn start(
        members: &Arc<Members>,
        servers: Arc<DirectAccountingClient>,
        delivery: Arc<SharedDeliveryState>,
    ) -> Self {
        let relay = Self { members: Arc::downgrade(members), servers, requests: Arc::default(), delivery };
        members.topics().listen(Topic::Records, Arc::new(relay.clone()));
        relay
    }

    /// Sends a request through `node`, and returns whether a server confirmed it. Never returns if that
    /// member dies.
    pub(super) async fn send(
        &self,
        node: NodeId,
        group: &str,
        content: &RequestContent,
        log: &Arc<AttemptLog>,
    ) -> bool {
        let Ok((packet, _)) = content.encode(0, b"", [0; 16]) else {
            return false;
        };
        // Random, so that a reply to an earlier process confirms nothing.
        let id = rand::random();
        let (reply, replied) = oneshot::channel();
        self.requests.lock().own.insert((node, id), (reply, log.clone()));
        let _pending = CancelRequestOnDrop(self, node, id);
        let (group, is_ignored) = (group.to_owned(), log.is_ignored());
        self.send_message(node, &RelayMessage::Send { id, group, packet, is_ignored })
            && replied.await == Ok(true)
    }

    fn send_for(&self, from: NodeId, id: u64, group: &str, packet: &[u8], is_ignored: bool) {
        let log = Arc::new(AttemptLog::default());
        if is_ignored {
            log.set_ignored();
        }
        let (relay, attempts) = (self.clone(), log.clone());
        let done = move |outcome| {
            relay.requests.lock().foreign.remove(&(from, id));
            let is_confirmed = outcome == AccountingOutcome::Confirmed;
            let has_unanswered_attempt = attempts.has_unanswered_attempt(is_confirmed);
            relay.send_message(from, &RelayMessage::Done { id, is_confirmed, has_unanswered_attempt });
        };
        let Some(content) = RequestContent::from_accounting_packet(packet) else {
            return done(AccountingOutcome::Unanswered);
        };
        let wanted = Arc::downgrade(self.requests.lock().foreign.entry((from, id)).or_default());
        self.servers.send_request(group, content.with_log(log), TIMEOUT, wanted, done);
    }

    fn send_message(&self, node: NodeId, message: &RelayMessage) -> bool {
        self.members
            .upgrade()
            .is_some_and(|members| members.peers().send(node, Frame::Message(message.encode())))
    }
}

impl TopicHandler for AccountingRelay {
    fn handle(&self, from: NodeId, message: &[u8]) -> Option<()> {
        match serde_json::from_slice(message) {
            Ok(RelayMessage::Send { id, group, packet, is_ignored }) => {
                self.send_for(from, id, &group, &packet, is_ignored)
            }
            Ok(RelayMessage::Cancel { id }) => drop(self.requests.lock().foreign.remove(&(from, id))),
            Ok(RelayMessage::Done { id, is_confirmed, has_unanswered_attempt }) => {
                if let Some((reply, log)) = self.requests.lock().own.remove(&(from, id)) {
                    if has_unanswered_attempt {
                        log.add_attempt();
                    }
                    let _ = reply.send(is_confirmed);
                }
            }
            Ok(RelayMessage::Notices(notices)) => {
                let mut state = self.delivery.lock();
                notices.into_iter().for_each(|notice| state.received.push(notice));
            }
            Err(error) => {
                tracing::debug!(from = from.get(), %error, "cannot decode a relayed accounting message");
                return None;
            }
        }
        Some(())
    }
}
