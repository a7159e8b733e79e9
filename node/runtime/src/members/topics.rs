//! Messages between members that the crates above this one define. They are opaque here.

use std::sync::{Arc, OnceLock};

use holdfast_cluster::NodeId;

/// A topic's tag is repeated this often, because an order of four bytes ends a session.
const TAG_BYTES: usize = 5;

/// What a message is about. A member of an older release ignores the topics that it does not know.
#[derive(Clone, Copy, Debug)]
pub enum Topic {
    /// The measurement of lines.
    Quality,
    /// The members' problems, and requests that one member passes to another.
    Management,
    /// The keys that sign console logins and graph links.
    Keyring,
    /// What a member lacks for its work.
    Fitness,
    /// The digests of a member's configuration keys.
    Settings,
    /// Accounting records that one member sends for another.
    Records,
    /// The traffic of aggregates.
    Aggregates,
    /// When a member last heard sessions that were cleared during an outage.
    LastHeard,
    /// The end of the hold-down after a recovery.
    HoldDown,
    /// The notes of frozen members, and the replies to them.
    Frozen,
    /// The traffic counters of sessions, by node and incarnation.
    Counters,
}

/// Takes the messages of a topic. It is called on the peers thread, and must not wait.
pub trait Listener: std::fmt::Debug + Send + Sync {
    fn on_message(&self, from: NodeId, message: &[u8]);
}

/// Messages that arrive before their topic has a listener are dropped.
#[derive(Debug, Default)]
pub struct Listeners([OnceLock<Arc<dyn Listener>>; Topic::ALL.len()]);

impl Topic {
    const ALL: [Self; 11] = [
        Self::Quality,
        Self::Management,
        Self::Keyring,
        Self::Fitness,
        Self::Settings,
        Self::Records,
        Self::Aggregates,
        Self::LastHeard,
        Self::HoldDown,
        Self::Frozen,
        Self::Counters,
    ];

    /// The order that carries a message.
    pub fn encode(self, message: &[u8]) -> Vec<u8> {
        [&self.tag(), message].concat()
    }

    const fn tag(self) -> [u8; TAG_BYTES] {
        [match self {
            Self::Quality => 0xe3,
            Self::Management => 0xe4,
            Self::Keyring => 0xe5,
            Self::Fitness => 0xf1,
            Self::Settings => 0xf2,
            Self::Records => 0xf3,
            Self::Aggregates => 0xe6,
            Self::LastHeard => 0xea,
            Self::HoldDown => 0xed,
            Self::Frozen => 0xec,
            Self::Counters => 0xe8,
        }; TAG_BYTES]
    }
}

impl Listeners {
    /// Only the first listener of a topic counts.
    pub fn listen(&self, topic: Topic, listener: Arc<dyn Listener>) {
        let _ = self.0[topic as usize].set(listener);
    }

    /// Returns `false` if the order is something else.
    pub fn take(&self, from: NodeId, order: &[u8]) -> bool {
        let Some(topic) = Topic::ALL
            .into_iter()
            .find(|topic| order.starts_with(&topic.tag()))
        else {
            return false;
        };
        if let Some(listener) = self.0[topic as usize].get() {
            listener.on_message(from, &order[TAG_BYTES..]);
        }
        true
    }
}
