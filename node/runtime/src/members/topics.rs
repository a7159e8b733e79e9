//! Dispatches messages from other members to listeners by topic. The listeners define the payloads, which are
//! opaque here.

use std::sync::{Arc, OnceLock};

use holdfast_cluster::NodeId;

/// Length of a topic's tag, which repeats one byte. It must exceed four, because any four-byte message is a
/// disconnect command.
const TAG_BYTES: usize = 5;

/// What a message is about. A member of an older release ignores the topics that it does not know.
#[derive(Clone, Copy, Debug)]
pub enum Topic {
    /// Line quality measurements.
    Quality,
    /// The primary and backup lines from which a member has received packets.
    LinesHeard,
    /// The round-trip times of bonded lines.
    BondDelays,
    /// The members' problems, and requests that one member passes to another.
    Management,
    /// The keys that sign console logins and graph links.
    Keyring,
    /// Fitness reports, which list a member's deficiencies.
    Fitness,
    /// The digests of a member's configuration settings.
    Settings,
    /// Accounting records that one member sends for another.
    Records,
    /// The traffic under each aggregate, a rate limit that many sessions share.
    Aggregates,
    /// How much of each busy session's rate a member uses.
    RateUsage,
    /// When a member last received packets of sessions that were cleared during an outage.
    LastHeard,
    /// Until when released addresses go only to their last user, after a recovery from a lost quorum.
    HoldDown,
    /// The reports of members whose session table has failed, and the replies to them.
    Frozen,
    /// The traffic counters of sessions, by the node and the process that counted them.
    Counters,
    /// The open outages, and the problems that have ended.
    Outages,
    /// The events and samples of the timeline.
    Timeline,
    /// The VRFs in which a member reaches a router.
    Vrfs,
}

/// Receives the messages of a topic. It is called on the peers thread, and must not block.
pub trait TopicListener: std::fmt::Debug + Send + Sync {
    fn on_message(&self, from: NodeId, message: &[u8]);
}

/// The listener of each topic. Messages that arrive before their topic has a listener are dropped.
#[derive(Debug, Default)]
pub struct TopicListeners([OnceLock<Arc<dyn TopicListener>>; Topic::ALL.len()]);

impl Topic {
    const ALL: [Self; 17] = [
        Self::Quality,
        Self::LinesHeard,
        Self::BondDelays,
        Self::Management,
        Self::Keyring,
        Self::Fitness,
        Self::Settings,
        Self::Records,
        Self::Aggregates,
        Self::RateUsage,
        Self::LastHeard,
        Self::HoldDown,
        Self::Frozen,
        Self::Counters,
        Self::Outages,
        Self::Timeline,
        Self::Vrfs,
    ];

    /// Prefixes a message with the topic's tag, to form the payload of a `Frame::Order`.
    pub fn encode(self, message: &[u8]) -> Vec<u8> {
        [&self.tag(), message].concat()
    }

    const fn tag(self) -> [u8; TAG_BYTES] {
        [match self {
            Self::Quality => 0xe3,
            Self::LinesHeard => 0xfc,
            Self::BondDelays => 0xc9,
            Self::Management => 0xe4,
            Self::Keyring => 0xe5,
            Self::Fitness => 0xf1,
            Self::Settings => 0xf2,
            Self::Records => 0xf3,
            Self::Aggregates => 0xe6,
            Self::RateUsage => 0xfb,
            Self::LastHeard => 0xea,
            Self::HoldDown => 0xed,
            Self::Frozen => 0xec,
            Self::Counters => 0xe8,
            Self::Outages => 0xf7,
            Self::Timeline => 0xf8,
            Self::Vrfs => 0xca,
        }; TAG_BYTES]
    }
}

impl TopicListeners {
    /// Registers the listener of a topic. Later registrations are ignored.
    pub fn listen(&self, topic: Topic, listener: Arc<dyn TopicListener>) {
        let _ = self.0[topic as usize].set(listener);
    }

    /// Passes a message to its topic's listener. Returns `false` if it has no known topic tag.
    pub fn take(&self, from: NodeId, order: &[u8]) -> bool {
        let Some(topic) = Topic::ALL.into_iter().find(|topic| order.starts_with(&topic.tag())) else {
            return false;
        };
        if let Some(listener) = self.0[topic as usize].get() {
            listener.on_message(from, &order[TAG_BYTES..]);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_topic_has_its_own_tag() {
        let tags = std::collections::BTreeSet::from(Topic::ALL.map(Topic::tag));
        assert_eq!(tags.len(), Topic::ALL.len());
    }
}
