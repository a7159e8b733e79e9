//! Dispatches messages from other members to listeners by topic. The listeners define the payloads, which are
//! opaque here.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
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
    /// The control messages that a member has acknowledged and discarded without a quorum.
    Discarded,
    /// The calls that wait on a member, and its login rate.
    MassRedial,
}

/// Receives the messages of a topic. It is called on the peers thread, and must not block.
pub trait TopicListener: std::fmt::Debug + Send + Sync {
    fn on_message(&self, from: NodeId, message: &[u8]);
}

/// The listener of each topic. Messages that arrive before their topic has a listener are dropped.
#[derive(Debug, Default)]
pub struct TopicListeners([ArcSwapOption<Arc<dyn TopicListener>>; Topic::ALL.len()]);

impl Topic {
    const ALL: [Self; 19] = [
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
        Self::Discarded,
        Self::MassRedial,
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
            Self::Discarded => 0xc7,
            Self::MassRedial => 0xc6,
        }; TAG_BYTES]
    }
}

impl TopicListeners {
    /// Registers the listener of a topic. It replaces an earlier one, whose task has been restarted.
    pub fn listen(&self, topic: Topic, listener: Arc<dyn TopicListener>) {
        self.0[topic as usize].store(Some(Arc::new(listener)));
    }

    /// Passes a message to its topic's listener. Returns `false` if it has no known topic tag.
    pub fn take(&self, from: NodeId, order: &[u8]) -> bool {
        let Some(topic) = Topic::ALL.into_iter().find(|topic| order.starts_with(&topic.tag())) else {
            return false;
        };
        if let Some(listener) = &*self.0[topic as usize].load() {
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

    #[derive(Debug)]
    struct Forwarder(std::sync::mpsc::Sender<Vec<u8>>);

    impl TopicListener for Forwarder {
        fn on_message(&self, _: NodeId, message: &[u8]) {
            self.0.send(message.to_vec()).expect("the test receives");
        }
    }

    #[test]
    fn listener_of_a_restarted_task_gets_the_messages() {
        let listeners = TopicListeners::default();
        let inboxes = [(); 2].map(|()| {
            let (sender, inbox) = std::sync::mpsc::channel();
            listeners.listen(Topic::LinesHeard, Arc::new(Forwarder(sender)));
            inbox
        });
        assert!(listeners.take(NodeId::new(2), &Topic::LinesHeard.encode(b"report")));
        assert_eq!(inboxes.map(|inbox| inbox.try_recv().ok()), [None, Some(b"report".to_vec())]);
    }
}
