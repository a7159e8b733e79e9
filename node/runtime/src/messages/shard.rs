//! The inputs that the rest of the node sends to a shard.

use std::sync::Arc;

use holdfast_cluster::records::SessionRow;
use holdfast_cluster::{Life, Refusal};
use holdfast_protocol::{Group, SessionId, TunnelId};
use tokio::sync::mpsc;

use super::{Image, SessionOrder, TunnelOrder};

/// What the rest of the node tells a shard. Bounded by what is in flight, not by a queue length: each verdict answers a proposal,
/// and those are bounded.
#[derive(Debug)]
pub enum ShardInput {
    /// The answer to a change.
    ChangeVerdict {
        /// Whose change.
        tunnel: TunnelId,
        /// The life under which it was proposed.
        life: Life,
        /// Its revision.
        revision: u64,
        /// Why not.
        refusal: Option<Refusal>,
    },
    /// The answer to the removal of a tombstone.
    RemovalVerdict {
        /// Which tombstone.
        tunnel: TunnelId,
        /// Why not.
        refusal: Option<Refusal>,
    },
    /// A tunnel was created or reclaimed and is to be born from its row.
    Birth {
        /// Which.
        tunnel: TunnelId,
        /// Its rows; `None` if it was refused or is gone.
        image: Option<Box<Image>>,
        /// Why not.
        refusal: Option<Refusal>,
    },
    /// A group has a new owner. What acted for it here is over; if the new owner is this node, births follow.
    GroupTaken {
        /// 0..=255.
        group: Group,
    },
    /// The births that a `GroupTaken` brings have been sent.
    Replay {
        /// 0..=255.
        group: Group,
    },
    /// A session is to be born again from its row.
    SessionBirth {
        /// Its tunnel.
        tunnel: TunnelId,
        /// Which.
        session: SessionId,
        /// Its row; `None` if it is gone.
        row: Option<Arc<SessionRow>>,
    },
    /// Another session of the same user took this one's place.
    Replaced {
        /// Its tunnel.
        tunnel: TunnelId,
        /// Which.
        session: SessionId,
    },
    /// A control message that another shard received for a tunnel of this one (a repeated SCCRQ).
    Control {
        /// For which tunnel.
        tunnel: TunnelId,
        /// The datagram.
        datagram: Vec<u8>,
    },
    /// Do something to a tunnel.
    Tunnel {
        /// To which.
        tunnel: TunnelId,
        /// What.
        order: TunnelOrder,
    },
    /// Do something to a session.
    Session {
        /// Its tunnel.
        tunnel: TunnelId,
        /// Which.
        session: SessionId,
        /// What.
        order: SessionOrder,
    },
    /// Panic, to show that it is contained. Refused unless the process was started for fault injection.
    InjectPanic,
}

/// The way to a shard's actors.
#[derive(Clone, Debug)]
pub struct ShardSender(mpsc::UnboundedSender<ShardInput>);

impl ShardSender {
    /// A new queue, and its sender.
    pub fn channel() -> (Self, mpsc::UnboundedReceiver<ShardInput>) {
        let (sender, inputs) = mpsc::unbounded_channel();
        (Self(sender), inputs)
    }

    /// Never blocks. After the node's end the input is dropped.
    pub fn send(&self, input: ShardInput) {
        let _ = self.0.send(input);
    }
}
