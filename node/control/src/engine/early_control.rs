//! Holds the first control messages of a new tunnel until this node's copy of the session table has the tunnel.
//!
//! The owner sends its SCCRP or SCCRQ as soon as a majority has the row. The peer's reply can reach a member that has
//! not applied that row yet, and would otherwise need a retransmission.

use std::net::SocketAddr;
use std::time::Duration;

use holdfast_cluster::limits::HELD_MS;
use holdfast_dataplane::uplink;
use holdfast_io::InboundMessage;
use holdfast_protocol::TunnelId;
use holdfast_telemetry::metrics::{Counter, Limit};

use super::ShardContext;

/// How many messages a control thread holds. It looks up the tunnel of each at every turn.
const MESSAGES_MAX: usize = 256;

/// The held messages of one shard, oldest first.
pub(crate) type EarlyMessages = Vec<EarlyMessage>;

#[derive(Debug)]
pub(crate) struct EarlyMessage {
    from: SocketAddr,
    to: SocketAddr,
    tunnel: TunnelId,
    datagram: Vec<u8>,
    expires: Duration,
}

pub(super) fn hold(
    shard: &ShardContext,
    (from, to): (SocketAddr, SocketAddr),
    tunnel: TunnelId,
    datagram: Vec<u8>,
) {
    let (mut held, metrics) = (shard.early_control.borrow_mut(), &shard.shared.metrics);
    if held.len() < MESSAGES_MAX {
        let expires = shard.now().monotonic + Duration::from_millis(HELD_MS);
        held.push(EarlyMessage { from, to, tunnel, datagram, expires });
    } else {
        metrics.hit(Limit::Held);
        metrics.count(Counter::ControlUnknownTunnel);
    }
}

/// Returns the messages whose tunnel is known now, and drops those that have expired.
pub(super) fn release(shard: &ShardContext, now: Duration) -> Vec<InboundMessage> {
    let mut released = Vec::new();
    shard.early_control.borrow_mut().retain_mut(|message| {
        let EarlyMessage { from, to, tunnel, expires, .. } = *message;
        if now >= expires {
            shard.shared.metrics.count(Counter::ControlUnknownTunnel);
        } else if has_tunnel(shard, message) {
            let datagram = std::mem::take(&mut message.datagram);
            released.push(InboundMessage::Control { from, to, tunnel: tunnel.get(), datagram });
        } else {
            return true;
        }
        false
    });
    released
}

/// Whether the table has the message's tunnel, and a packet thread that knew it would have passed the message on.
fn has_tunnel(shard: &ShardContext, EarlyMessage { from, to, tunnel, .. }: &EarlyMessage) -> bool {
    let is_accepted = shard.shared.directory.read_tunnel(*tunnel, |facts| {
        // The packet thread has enforced the IPsec mode of the addresses.
        uplink::is_from_peer(from, &facts.peer, || facts.shared.awaits_answer())
            && facts.ipsec == shard.shared.config.load().ipsec_mode(to.ip(), from.ip())
    });
    is_accepted == Some(true)
}
