//! Relays control messages and PPP control frames that arrive at a node which does not own their tunnel.
//!
//! Nodes own tunnels in groups (ranges of tunnel IDs), and a group's epoch counts its changes of owner. Each
//! message goes to the owner once, with its original addresses and the epoch that the sender knows. The owner
//! answers the LAC directly. If the owner is dead or unknown, the message is held for the next owner, for at
//! most a second. A relayed message is relayed again only under a later epoch, so it cannot loop.

use std::cell::RefCell;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;

use holdfast_cluster::hold::HoldQueue;
use holdfast_cluster::records::{SessionRow, SessionState};
use holdfast_cluster::{Epoch, NodeId};
use holdfast_io::InboundMessage;
use holdfast_lns::rows::session_kind;
use holdfast_members::peers::{Frame, RelayedControlMessage};
use holdfast_members::{ClusterView, relay_codec};
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::{Group, TunnelId};
use holdfast_table::indexes::directory::TunnelSessionIndex;
use holdfast_telemetry::metrics::{Counter, Limit};

use super::ShardContext;

/// A packet that waits for its group to get an owner.
#[derive(Debug)]
pub(crate) struct HeldPacket {
    packet: InboundMessage,
    /// The packet came from another node, so it must not be relayed again.
    relayed: bool,
}

/// The waiting packets of one shard.
pub(crate) type HeldPackets = RefCell<HoldQueue<HeldPacket>>;

/// Relays a packet to its tunnel's owner, or holds it if the tunnel has no live owner.
pub(crate) fn relay_to_owner(shard: &ShardContext, tunnel: TunnelId, packet: InboundMessage) {
    let published = shard.shared.table.published();
    let group = tunnel.group();
    let (owner, epoch) = (published.owner(group), published.epoch(group));
    let Some(members) = shard.shared.cluster.as_ref().filter(|members| members.is_alive(owner)) else {
        return hold(shard, tunnel, epoch.next(), HeldPacket { packet, relayed: false });
    };
    send(shard, &**members, owner, epoch, packet);
}

/// Relays an SCCRQ for which this node has no free ID, or no groups at all. A node with more free IDs is more likely to
/// get it.
pub(crate) fn relay_sccrq(shard: &ShardContext, from: SocketAddr, to: SocketAddr, datagram: &[u8]) {
    let published = shard.shared.table.published();
    let Some(members) = &shard.shared.cluster else {
        return;
    };
    let is_others = |group: &Group| {
        let owner = published.owner(*group);
        owner != published.me() && members.is_alive(owner)
    };
    let groups: Vec<Group> = Group::all().filter(is_others).collect();
    let now_ms = shard.now().table_ms;
    match free_id_for_sccrq(&shard.shared.directory, &groups, now_ms, from, datagram)
        .map(|id| published.owner(id.group()))
    {
        Some(owner) => {
            let packet = InboundMessage::Control { from, to, tunnel: 0, datagram: datagram.to_vec() };
            send(shard, &**members, owner, Epoch::new(0), packet);
        }
        None => shard.shared.metrics.count(Counter::RelaysDropped),
    }
}

/// Picks a free tunnel ID in these groups from a hash of the SCCRQ, which is then relayed to that ID's owner.
/// A retransmission thus reaches the same node, which recognizes it. Another node would start a second
/// tunnel, which the session table rejects.
fn free_id_for_sccrq(
    directory: &TunnelSessionIndex,
    groups: &[Group],
    now_ms: u64,
    from: SocketAddr,
    datagram: &[u8],
) -> Option<TunnelId> {
    let mut hasher = DefaultHasher::new();
    (from, datagram).hash(&mut hasher);
    let start = hasher.finish() as u16;
    directory.ids().find(groups, start, now_ms, |_| true)
}

fn send(
    shard: &ShardContext,
    cluster: &dyn ClusterView,
    owner: NodeId,
    epoch: Epoch,
    packet: InboundMessage,
) {
    let metrics = &shard.shared.metrics;
    let Some(relay) = to_relay(shard, epoch, packet) else {
        return;
    };
    if cluster.send(owner, Frame::Relay(relay)) {
        metrics.count(Counter::RelaysSent);
    } else {
        metrics.count(Counter::RelaysDropped);
    }
}

/// Receives a packet that another node has relayed under `epoch`. Returns the packet if this node must handle it now.
pub(crate) fn receive_relayed(
    shard: &ShardContext,
    epoch: Epoch,
    packet: InboundMessage,
) -> Option<InboundMessage> {
    let metrics = &shard.shared.metrics;
    metrics.count(Counter::RelaysReceived);
    let published = shard.shared.table.published();
    let Some(tunnel) = relay_codec::tunnel_of(&packet) else {
        return Some(packet);
    };
    if is_for_next_owner(shard, tunnel, &packet) {
        hold_for_next_owner(shard, tunnel, packet);
        return None;
    }
    if published.owns(tunnel) {
        return Some(packet);
    }
    let current = published.epoch(tunnel.group());
    let is_control = matches!(packet, InboundMessage::Control { .. });
    if epoch > current {
        hold(shard, tunnel, epoch, HeldPacket { packet, relayed: true });
    } else if (epoch < current && is_control) || is_planted(Bug::RelayedTwice) {
        // The relaying node has not yet learnt the new owner from the session table.
        relay_to_owner(shard, tunnel, packet);
    } else {
        // Unlike a control message, a PPP frame that arrives out of order could renegotiate its link.
        metrics.count(Counter::RelaysDropped);
    }
    None
}

/// Whether a packet for one of this node's tunnels arrives too late: its group is being handed over, and the table
/// would reject any further change from this node.
pub(crate) fn is_for_next_owner(shard: &ShardContext, tunnel: TunnelId, packet: &InboundMessage) -> bool {
    let is_from_lac = matches!(packet, InboundMessage::Control { .. } | InboundMessage::Ppp { .. });
    is_from_lac
        && shard.shared.gate.departures.is_leaving(tunnel.group())
        && shard.shared.table.published().owns(tunnel)
}

/// Holds a packet until its group has a new owner, and then relays it even if it was relayed before. It cannot loop,
/// because each hop leads to a later epoch.
pub(crate) fn hold_for_next_owner(shard: &ShardContext, tunnel: TunnelId, packet: InboundMessage) {
    let epoch = shard.shared.table.published().epoch(tunnel.group()).next();
    hold(shard, tunnel, epoch, HeldPacket { packet, relayed: false });
}

/// Releases the packets that waited for a group's new owner. Returns them in order if this node is the owner, and
/// relays them otherwise.
pub(crate) fn on_group_taken(shard: &ShardContext, group: Group) -> Vec<InboundMessage> {
    let published = shard.shared.table.published();
    let released = shard.held.borrow_mut().release(group, published.epoch(group));
    let mut here = Vec::new();
    for (tunnel, HeldPacket { packet, relayed }) in released {
        if published.owns(tunnel) {
            shard.shared.metrics.count(Counter::RelaysReplayed);
            here.push(packet);
        } else if relayed {
            shard.shared.metrics.count(Counter::RelaysDropped);
        } else {
            relay_to_owner(shard, tunnel, packet);
        }
    }
    here
}

/// Drops the packets that have waited too long. Their senders retransmit them.
pub(super) fn expire(shard: &ShardContext) {
    let expired = shard.held.borrow_mut().expire(shard.now().monotonic);
    for _ in expired {
        shard.shared.metrics.count(Counter::RelaysExpired);
    }
}

fn hold(shard: &ShardContext, tunnel: TunnelId, epoch: Epoch, waiting: HeldPacket) {
    if is_negotiation_frame(shard, &waiting.packet) || is_probe_reply(&waiting.packet) {
        return shard.shared.metrics.count(Counter::RelaysDropped);
    }
    let now = shard.now().monotonic;
    let held = shard.held.borrow_mut().hold(now, tunnel, epoch, waiting);
    if held.is_err() {
        shard.shared.metrics.hit(Limit::Held);
        shard.shared.metrics.count(Counter::RelaysDropped);
    } else {
        shard.shared.metrics.count(Counter::RelaysHeld);
    }
}

/// Returns whether the packet answers a line quality probe. Such a reply serves only as a keepalive, and must
/// not displace a control message from the hold queue.
fn is_probe_reply(packet: &InboundMessage) -> bool {
    let is_reply = |frame| {
        holdfast_dataplane::probe::EchoReply::parse(frame).is_some_and(|reply| reply.sender.is_some())
    };
    matches!(packet, InboundMessage::Ppp { frame, .. } if is_reply(frame))
}

/// Whether the packet is a frame of an unfinished PPP negotiation. Such a frame is not held, because a
/// Configure-Request replayed a second later would renegotiate a link that has opened since. The sender's restart timer
/// repeats it.
fn is_negotiation_frame(shard: &ShardContext, packet: &InboundMessage) -> bool {
    let InboundMessage::Ppp { tunnel, session, .. } = packet else {
        return false;
    };
    let known = shard.shared.directory.session(*tunnel, *session);
    known.is_none_or(|facts| is_negotiating(&facts.row))
}

/// Whether PPP has started but is not open. A call that awaits its ICCN does not count: that ICCN is usually
/// in the hold queue too, ahead of the client's first frame.
fn is_negotiating(row: &SessionRow) -> bool {
    match row.state() {
        SessionState::WaitConnect => false,
        SessionState::Connected => session_kind::is_connecting(row),
    }
}

/// Converts a packet into a message for the owner. `None` for an input that concerns only this node.
fn to_relay(shard: &ShardContext, epoch: Epoch, packet: InboundMessage) -> Option<RelayedControlMessage> {
    let epoch = u64::from(epoch.get());
    match packet {
        InboundMessage::Control { from, to, tunnel, datagram } => Some(RelayedControlMessage {
            epoch,
            from,
            to,
            tunnel: u32::from(tunnel),
            session: None,
            octets: datagram,
        }),
        InboundMessage::Ppp { tunnel, session, frame } => {
            let facts = shard.shared.directory.tunnel(tunnel)?;
            Some(RelayedControlMessage {
                epoch,
                from: facts.peer,
                to: facts.local?,
                tunnel: u32::from(tunnel.get()),
                session: Some(u32::from(session.get())),
                octets: frame,
            })
        }
        InboundMessage::EarlyControl { .. }
        | InboundMessage::SequenceLow { .. }
        | InboundMessage::Mppe { .. }
        | InboundMessage::Disconnect { .. }
        | InboundMessage::Relayed { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use holdfast_cluster::records::{NcpRow, PppRow};

    use super::*;

    /// The choice is stable even while neighbouring IDs are being allocated.
    #[test]
    fn sccrqs_are_load_balanced_and_retransmissions_reach_the_same_node() {
        let (directory, groups) = (TunnelSessionIndex::new(1), [Group::new(3), Group::new(200)]);
        let node = |port: u16| {
            let from = SocketAddr::from(([10, 0, 0, 1], port));
            let id = free_id_for_sccrq(&directory, &groups, 0, from, b"SCCRQ").expect("some are free");
            directory.ids().take(id, 0);
            id.group()
        };
        let first: Vec<Group> = (1..=50).map(node).collect();
        let again: Vec<Group> = (1..=50).map(node).collect();
        let moved = first.iter().zip(&again).filter(|(first, again)| first != again);
        assert!(moved.count() <= 2, "an ID changes only if its group ran out of IDs");
        assert_eq!(BTreeSet::from_iter(first), BTreeSet::from(groups));
    }

    #[test]
    fn call_counts_as_negotiating_from_connect_until_ppp_opens() {
        let mut row = SessionRow::default();
        row.set_state(SessionState::WaitConnect);
        assert!(!is_negotiating(&row));
        row.set_state(SessionState::Connected);
        assert!(is_negotiating(&row));
        let ipcp = Some(Box::new(NcpRow { open: true, ..NcpRow::default() }));
        row.ppp = Some(PppRow { ipcp, ..PppRow::default() });
        assert!(!is_negotiating(&row));
    }
}
