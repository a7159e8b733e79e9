//! The messages between members for the measurement of lines. They are opaque here.

use std::sync::{Arc, OnceLock};

use holdfast_cluster::NodeId;

/// Five bytes, because an order of four bytes ends a session.
const TAG: [u8; 5] = [0xe3; 5];

/// Takes the messages. It is called on the peers thread, and must not wait.
pub trait Listener: std::fmt::Debug + Send + Sync {
    fn on_message(&self, from: NodeId, message: &[u8]);
}

/// Messages that arrive before there is a listener are dropped.
#[derive(Debug, Default)]
pub struct QualityInbox(OnceLock<Arc<dyn Listener>>);

/// The order that carries a message. A member of an older release ignores it.
pub fn encode(message: &[u8]) -> Vec<u8> {
    [&TAG, message].concat()
}

impl QualityInbox {
    /// Only the first listener counts.
    pub fn listen(&self, listener: Arc<dyn Listener>) {
        let _ = self.0.set(listener);
    }

    /// Returns `false` if the order is something else.
    pub fn take(&self, from: NodeId, order: &[u8]) -> bool {
        let message = order.strip_prefix(&TAG);
        if let Some((message, listener)) = message.zip(self.0.get()) {
            listener.on_message(from, message);
        }
        message.is_some()
    }
}
