//! The bounded channels into a packet thread.
//!
//! A channel writes to all of its slots when it is created. The longest one therefore holds pointers.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use holdfast_dataplane::ipsec::IpsecPath;
use holdfast_dataplane::table::snapshot::TableSnapshot;
use holdfast_protocol::TunnelId;

use super::batch::Segments;
use super::handle::PppFrameAddressing;
use super::inter_node::bundle::PacketBundle;
use super::wake::WakeSignal;

/// Capacity of a shard's queue of private table updates. A shard that stays further behind gets the whole state
/// instead.
pub(crate) const UPDATE_CAPACITY: usize = 16_384;
/// Capacity of a shard's queue of outgoing control and PPP messages. Further messages are rejected.
pub(crate) const OUTGOING_CAPACITY: usize = 8192;
/// Capacity of a shard's queue of datagram batches from other shards. Further datagrams are dropped and
/// counted.
pub(crate) const HAND_OVER_CAPACITY: usize = 1024;

/// Capacity of a shard's queue of packet batches from other nodes or shards, for sessions whose packets only
/// this shard may send (anchored sessions). Further packets are dropped and counted.
pub(crate) const PASSED_CAPACITY: usize = 1024;

/// A message that the control plane wants sent.
#[derive(Debug)]
pub(crate) enum OutgoingMessage {
    Control { tunnel: Option<TunnelId>, local: Option<SocketAddr>, peer: SocketAddr, datagram: Vec<u8> },
    Ppp { route: PppFrameAddressing, frame: Vec<u8>, fresh_until: Option<Duration> },
}

/// Datagrams that another shard received in one message.
#[derive(Debug)]
pub(crate) struct CrossShardDatagrams {
    pub(crate) from: SocketAddr,
    pub(crate) to: SocketAddr,
    /// The datagrams, concatenated.
    pub(crate) octets: Vec<u8>,
    /// Size of each datagram but the last.
    pub(crate) segment: usize,
    /// TOS or Traffic Class of the IP header.
    pub(crate) tos: u8,
    pub(crate) via: IpsecPath,
}

impl CrossShardDatagrams {
    /// Returns the ranges of the datagrams in `octets`.
    pub(crate) fn segments(&self) -> Segments {
        Segments::new(0..self.octets.len(), self.segment)
    }
}

/// The receiving ends of a packet thread's channels.
pub(crate) struct Mailbox {
    pub(crate) outgoing: Receiver<Box<OutgoingMessage>>,
    pub(crate) handed_over: Receiver<CrossShardDatagrams>,
    pub(crate) passed: Receiver<PacketBundle>,
    /// Requests for a copy of the thread's forwarding table.
    pub(crate) audits: Receiver<Sender<TableSnapshot>>,
    pub(crate) wake: Arc<WakeSignal>,
}

/// The sending ends of a packet thread's channels.
#[derive(Clone)]
pub(crate) struct MailboxSender {
    pub(crate) outgoing: Sender<Box<OutgoingMessage>>,
    pub(crate) handed_over: Sender<CrossShardDatagrams>,
    pub(crate) passed: Sender<PacketBundle>,
    pub(crate) audits: Sender<Sender<TableSnapshot>>,
    pub(crate) wake: Arc<WakeSignal>,
}

/// Creates both ends of one shard's channels.
pub(crate) fn open() -> io::Result<(Mailbox, MailboxSender)> {
    let (outgoing_sender, outgoing) = bounded(OUTGOING_CAPACITY);
    let (handed_over_sender, handed_over) = bounded(HAND_OVER_CAPACITY);
    let (passed_sender, passed) = bounded(PASSED_CAPACITY);
    let (audits_sender, audits) = bounded(1);
    let wake = Arc::new(WakeSignal::new()?);
    let remote = MailboxSender {
        outgoing: outgoing_sender,
        handed_over: handed_over_sender,
        passed: passed_sender,
        audits: audits_sender,
        wake: Arc::clone(&wake),
    };
    Ok((Mailbox { outgoing, handed_over, passed, audits, wake }, remote))
}
