//! The messages from the packet threads to the control plane, and their bounded channels.

use std::net::SocketAddr;
use std::time::Duration;

use holdfast_cluster::Epoch;
use holdfast_protocol::{SessionId, TunnelId};
use tokio::sync::mpsc;

use crate::dataplane::mppe;

/// Messages that may wait for the control side of one shard; more are dropped and counted as `inbound_full`. Messages
/// with tunnel id 0, which anybody can send, get half of it and are counted as `setup_full` beyond (S-9). PPP frames get three
/// quarters.
pub const INBOUND_CAPACITY: usize = 4096;

/// From the packet thread of a tunnel's shard (of the shard that the kernel chose, if the tunnel id is 0) to the
/// control side of that shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Inbound {
    /// A control message with a well-formed header, from its tunnel's peer if the tunnel id is not 0.
    Control {
        /// Where it came from.
        from: SocketAddr,
        /// The address and port it was sent to, which is where the answer leaves from.
        to: SocketAddr,
        /// Our tunnel id in the header, 0 = not known yet.
        tunnel: u16,
        /// The message without octets behind its Length.
        datagram: Vec<u8>,
    },
    /// A PPP frame other than user data, as the data message carried it (`FF 03` and a two-octet protocol may be
    /// missing).
    Ppp {
        /// Our id.
        tunnel: TunnelId,
        /// Our id.
        session: SessionId,
        /// The frame.
        frame: Vec<u8>,
    },
    /// What another node received for a tunnel of ours, as it thought.
    Relayed {
        /// Of the tunnel's group, as the other node knew it.
        epoch: Epoch,
        /// A control message or a PPP frame.
        message: Box<Inbound>,
    },
    /// An operator at another node wants a session ended, or a tunnel with all of its sessions.
    Disconnect {
        /// Our id.
        tunnel: TunnelId,
        /// Our id; `None`: all.
        session: Option<SessionId>,
    },
    /// Half of the last block of Ns is used: commit the next one and grant it
    /// ([`crate::dataplane::sequence::SendSequence::grant`]).
    SequenceLow {
        /// Our id.
        tunnel: TunnelId,
        /// Our id.
        session: SessionId,
        /// The committed end so far; the next block begins here.
        reserved: u64,
    },
    /// An MPPE session needs more keys, or has a receive position to store.
    Mppe {
        /// Our id.
        tunnel: TunnelId,
        /// Our id.
        session: SessionId,
        /// What to commit.
        request: Box<mppe::Request>,
    },
}

/// Whether a PPP frame is an LCP Terminate-Request. Of a switched session, the packet thread sends such a frame on and gives the control
/// side a copy, which tells it that the subscriber is hanging up.
pub fn is_terminate_request(frame: &[u8]) -> bool {
    let frame = frame.strip_prefix(&[0xff, 0x03]).unwrap_or(frame);
    frame.starts_with(&[0xc0, 0x21, 5])
}

/// Whether an old copy of this PPP frame could restart or disturb a negotiation.
pub fn is_setup_frame(frame: &[u8]) -> bool {
    !is_echo(frame) && !is_terminate_request(frame)
}

/// Whether a PPP frame is an LCP Echo-Request or Echo-Reply.
fn is_echo(frame: &[u8]) -> bool {
    let frame = frame.strip_prefix(&[0xff, 0x03]).unwrap_or(frame);
    matches!(frame, [0xc0, 0x21, 9 | 10, ..])
}

/// After a longer stall, a PPP frame or an SCCRQ may have been retransmitted to another node, and its old copy would restart the setup.
pub const SETUP_LIFE: Duration = Duration::from_secs(1);

/// One bounded channel a shard.
pub fn channels(shards: usize) -> (Vec<mpsc::Sender<Inbound>>, Vec<mpsc::Receiver<Inbound>>) {
    (0..shards).map(|_| mpsc::channel(INBOUND_CAPACITY)).unzip()
}
