//! Relays control messages and PPP control frames that arrive at a node which does not own their tunnel.
//!
//! Each goes to the owner once, with its original addresses and the epoch that the sender knows. The owner answers the LAC directly. If the
//! owner is dead or unknown, the message is held for the next one, for at most a second. A relayed message is never relayed again, except by
//! an owner that is handing the group over.

use std::cell::RefCell;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;

use holdfast_cluster::hold::HoldQueue;
use holdfast_cluster::records::{SessionRow, SessionState};
use holdfast_cluster::{Epoch, NodeId};
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::{Group, TunnelId};

use super::ShardContext;
use crate::io::Inbound;
use crate::lns::kind;
use crate::members::{ClusterView, relayed};
use crate::metrics::{Counter, Limit};
use crate::peers::{Frame, Relay};
use crate::table::directory::Directory;

/// What waits for an owner.
#[derive(Debug)]
pub struct Waiting {
    packet: Inbound,
    /// It came from another node, so only its owner may take it.
    relayed: bool,
}

/// What waits on one shard.
pub type Held = RefCell<HoldQueue<Waiting>>;

/// A packet of a tunnel that another node owns, or nobody.
pub fn away(shard: &ShardContext, tunnel: TunnelId, packet: Inbound) {
    let published = shard.shared.table.published();
    let group = tunnel.group();
    let (owner, epoch) = (published.owner(group), published.epoch(group));
    let Some(members) = shard
        .shared
        .cluster
        .as_ref()
        .filter(|members| members.is_alive(owner))
    else {
        return hold(
            shard,
            tunnel,
            epoch.next(),
            Waiting {
                packet,
                relayed: false,
            },
        );
    };
    send(shard, &**members, owner, epoch, packet);
}

/// An SCCRQ for which this node has no id, or no groups at all: it goes to one that has a free id, the more of them the likelier.
pub fn sccrq(shard: &ShardContext, from: SocketAddr, to: SocketAddr, datagram: &[u8]) {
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
    match free_for(&shard.shared.directory, &groups, now_ms, from, datagram)
        .map(|id| published.owner(id.group()))
    {
        Some(owner) => {
            let packet = Inbound::Control {
                from,
                to,
                tunnel: 0,
                datagram: datagram.to_vec(),
            };
            send(shard, &**members, owner, Epoch::new(0), packet);
        }
        None => shard.shared.metrics.count(Counter::RelaysDropped),
    }
}

/// A free id of these groups, which says to whom the request goes. One that comes again goes to the same node: that one knows it, and another would
/// begin a second tunnel, which the table refuses.
fn free_for(
    directory: &Directory,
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

fn send(shard: &ShardContext, cluster: &dyn ClusterView, owner: NodeId, epoch: Epoch, packet: Inbound) {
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

/// A packet that another node relayed here under `epoch`: what of it is to be handled now.
pub fn taken_in(shard: &ShardContext, epoch: Epoch, packet: Inbound) -> Option<Inbound> {
    let metrics = &shard.shared.metrics;
    metrics.count(Counter::RelaysReceived);
    let published = shard.shared.table.published();
    let Some(tunnel) = relayed::tunnel_of(&packet) else {
        return Some(packet);
    };
    if is_for_next_owner(shard, tunnel, &packet) {
        keep_for_next_owner(shard, tunnel, packet);
        return None;
    }
    if published.owns(tunnel) {
        return Some(packet);
    }
    if epoch > published.epoch(tunnel.group()) {
        hold(
            shard,
            tunnel,
            epoch,
            Waiting {
                packet,
                relayed: true,
            },
        );
    } else if is_planted(Bug::RelayedTwice) {
        away(shard, tunnel, packet);
    } else {
        // The sender will hear of the new owner as we did.
        metrics.count(Counter::RelaysDropped);
    }
    None
}

/// Whether a packet of a tunnel that this node owns would come too late here: its group is being given to another node, and
/// nothing proposed for it now is accepted any more.
pub fn is_for_next_owner(shard: &ShardContext, tunnel: TunnelId, packet: &Inbound) -> bool {
    let is_said_by_lac = matches!(packet, Inbound::Control { .. } | Inbound::Ppp { .. });
    is_said_by_lac
        && shard.shared.gate.departures.is_leaving(tunnel.group())
        && shard.shared.table.published().owns(tunnel)
}

/// Holds it until the group has another owner, and passes it on even if it was relayed here: to an owner of a later epoch than
/// that under which it came, so it goes in no circle.
pub fn keep_for_next_owner(shard: &ShardContext, tunnel: TunnelId, packet: Inbound) {
    let epoch = shard.shared.table.published().epoch(tunnel.group()).next();
    let relayed = false;
    hold(shard, tunnel, epoch, Waiting { packet, relayed });
}

/// A group has a new owner: what has waited for one is handled here, given in order, or goes to the other node.
pub fn on_group_taken(shard: &ShardContext, group: Group) -> Vec<Inbound> {
    let published = shard.shared.table.published();
    let released = shard.held.borrow_mut().release(group, published.epoch(group));
    let mut here = Vec::new();
    for (tunnel, Waiting { packet, relayed }) in released {
        if published.owns(tunnel) {
            shard.shared.metrics.count(Counter::RelaysReplayed);
            here.push(packet);
        } else if relayed {
            shard.shared.metrics.count(Counter::RelaysDropped);
        } else {
            away(shard, tunnel, packet);
        }
    }
    here
}

/// Lets go what has waited too long; its sender says it again.
pub fn expire(shard: &ShardContext) {
    let expired = shard.held.borrow_mut().expire(shard.now().monotonic);
    for _ in expired {
        shard.shared.metrics.count(Counter::RelaysExpired);
    }
}

fn hold(shard: &ShardContext, tunnel: TunnelId, epoch: Epoch, waiting: Waiting) {
    if is_of_unfinished_ppp(shard, &waiting.packet) {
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

/// A Configure-Request that came back a second later would be taken for a renegotiation of the link that has opened since. Its
/// sender's restart timer says it again.
fn is_of_unfinished_ppp(shard: &ShardContext, packet: &Inbound) -> bool {
    let Inbound::Ppp { tunnel, session, .. } = packet else {
        return false;
    };
    let known = shard.shared.directory.session(*tunnel, *session);
    known.is_none_or(|facts| is_unfinished(&facts.row))
}

/// Whether PPP has begun and is not open. It has not begun while the ICCN waits, as a rule in front of the client's first frame.
fn is_unfinished(row: &SessionRow) -> bool {
    match row.state() {
        SessionState::WaitConnect => false,
        SessionState::Connected => kind::is_connecting(row),
    }
}

/// As it goes to the owner; `None` for what concerns this node alone.
fn to_relay(shard: &ShardContext, epoch: Epoch, packet: Inbound) -> Option<Relay> {
    let epoch = u64::from(epoch.get());
    match packet {
        Inbound::Control {
            from,
            to,
            tunnel,
            datagram,
        } => Some(Relay {
            epoch,
            from,
            to,
            tunnel: u32::from(tunnel),
            session: None,
            octets: datagram,
        }),
        Inbound::Ppp {
            tunnel,
            session,
            frame,
        } => {
            let facts = shard.shared.directory.tunnel(tunnel)?;
            Some(Relay {
                epoch,
                from: facts.peer,
                to: facts.local?,
                tunnel: u32::from(tunnel.get()),
                session: Some(u32::from(session.get())),
                octets: frame,
            })
        }
        Inbound::SequenceLow { .. } | Inbound::Disconnect { .. } | Inbound::Relayed { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use holdfast_cluster::records::{NcpRow, PppRow};

    use super::*;

    /// While the ids beside it are given away.
    #[test]
    fn a_request_that_comes_again_goes_to_the_same_node_and_others_to_all() {
        let (directory, groups) = (Directory::new(1), [Group::new(3), Group::new(200)]);
        let node = |port: u16| {
            let from = SocketAddr::from(([10, 0, 0, 1], port));
            let id = free_for(&directory, &groups, 0, from, b"SCCRQ").expect("some are free");
            directory.ids().take(id, 0);
            id.group()
        };
        let first: Vec<Group> = (1..=50).map(node).collect();
        let again: Vec<Group> = (1..=50).map(node).collect();
        let moved = first.iter().zip(&again).filter(|(first, again)| first != again);
        assert!(
            moved.count() <= 2,
            "only where the last ids of a group were given away"
        );
        assert_eq!(BTreeSet::from_iter(first), BTreeSet::from(groups));
    }

    #[test]
    fn a_first_frame_waits_with_its_call_and_one_of_an_open_link_too() {
        let mut row = SessionRow::default();
        row.set_state(SessionState::WaitConnect);
        assert!(!is_unfinished(&row));
        row.set_state(SessionState::Connected);
        assert!(is_unfinished(&row));
        let ncps = vec![NcpRow {
            open: true,
            ..NcpRow::default()
        }];
        row.ppp = Some(PppRow {
            ncps,
            ..PppRow::default()
        });
        assert!(!is_unfinished(&row));
    }
}
