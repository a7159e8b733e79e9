//! Dispatches messages from other members to listeners by topic. The listeners define the payloads, which are
//! opaque here.

use std::any::Any;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;
use holdfast_cluster::NodeId;

pub use crate::peers::tags::Topic;
use crate::peers::tags::{MessageKind, TOPIC_TAG_BYTES, classify};

/// Receives the messages of a topic. It is called on the peers thread, and must not block.
pub trait TopicHandler: std::fmt::Debug + Send + Sync {
    /// Returns `None` if the message cannot be decoded, which the caller counts.
    fn handle(&self, from: NodeId, message: &[u8]) -> Option<()>;
}

/// Like [`TopicHandler`], for a receiver that accepts every message.
pub trait TopicListener: std::fmt::Debug + Send + Sync {
    fn on_message(&self, from: NodeId, message: &[u8]);

    /// Like [`Self::on_message`], but returns whether the message could be decoded.
    fn try_message(&self, from: NodeId, message: &[u8]) -> bool {
        self.on_message(from, message);
        true
    }
}

impl<T: TopicHandler> TopicListener for T {
    fn on_message(&self, from: NodeId, message: &[u8]) {
        self.handle(from, message);
    }

    fn try_message(&self, from: NodeId, message: &[u8]) -> bool {
        self.handle(from, message).is_some()
    }
}

/// The listener of each topic. Messages that arrive before their topic has a listener are dropped.
#[derive(Debug, Default)]
pub struct TopicListeners {
    listeners: [ArcSwapOption<Arc<dyn TopicListener>>; Topic::COUNT],
    created: [OnceLock<Arc<dyn Any + Send + Sync>>; Topic::COUNT],
}

impl TopicListeners {
    /// Registers the listener of a topic. It replaces an earlier one, whose task has been restarted.
    pub fn listen(&self, topic: Topic, listener: Arc<dyn TopicListener>) {
        self.listeners[topic as usize].store(Some(Arc::new(listener)));
    }

    /// Passes a message to its topic's listener. Returns `false` if it has no known topic tag.
    pub fn take(&self, from: NodeId, message: &[u8]) -> bool {
        let Some(MessageKind::Topic(topic)) = classify(message) else { return false };
        self.deliver(topic, from, message);
        true
    }

    /// Returns `false` if the listener cannot decode the message, which must begin with the topic's tag.
    pub fn deliver(&self, topic: Topic, from: NodeId, message: &[u8]) -> bool {
        let listener = self.listeners[topic as usize].load();
        listener.iter().all(|listener| listener.try_message(from, &message[TOPIC_TAG_BYTES..]))
    }

    /// Returns the listener of a topic, which the first call creates.
    pub(super) fn get_or_create<L: TopicListener + Default + 'static>(&self, topic: Topic) -> &L {
        let listener = self.created[topic as usize].get_or_init(|| {
            let listener = Arc::<L>::default();
            self.listen(topic, listener.clone());
            listener
        });
        listener.downcast_ref().expect("a topic has only one type of report")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_topic_has_its_own_tag() {
        let topics = (0..=u8::MAX).filter(|byte| match classify(&[*byte; TOPIC_TAG_BYTES]) {
            Some(MessageKind::Topic(topic)) => topic.encode(&[]) == [*byte; TOPIC_TAG_BYTES],
            _ => false,
        });
        assert_eq!(topics.count(), Topic::COUNT);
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
