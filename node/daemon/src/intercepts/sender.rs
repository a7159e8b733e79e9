//! Sends the copied packets to the mediation devices over UDP, and counts them for each order.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_cluster::records::Intercept;
use holdfast_config::{Config, MirrorHeader};
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_io::mirror::{self, Content, PacketCopy};
use holdfast_protocol::SessionIds;
use holdfast_table::indexes::directory::TunnelSessionIndex;
use parking_lot::Mutex;

use super::audit::OrderId;

/// How long an order shows the cause of its last lost copy.
const FAILURE_SHOWN: Duration = Duration::from_secs(60);

/// This node's copies for one order.
#[derive(Clone, Debug, Default)]
pub(super) struct Delivery {
    pub copied: u64,
    pub lost: u64,
    /// Why the last copy was lost.
    pub failure: Option<String>,
    failed_at: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Deliveries(Mutex<BTreeMap<OrderId, Delivery>>);

impl Deliveries {
    pub(super) fn of(&self, order: &Intercept) -> Delivery {
        let mut delivery = self.0.lock().get(&OrderId::of(order)).cloned().unwrap_or_default();
        delivery.failure.take_if(|_| delivery.failed_at + FAILURE_SHOWN < clock::since_boot());
        delivery
    }

    pub(super) fn count_lost(&self, order: &Intercept, copies: u64, why: String) {
        let mut all = self.0.lock();
        let delivery = all.entry(OrderId::of(order)).or_default();
        (delivery.lost, delivery.failure, delivery.failed_at) =
            (delivery.lost + copies, Some(why), clock::since_boot());
    }

    pub(super) fn retain(&self, is_in_force: impl Fn(&OrderId) -> bool) {
        self.0.lock().retain(|id, _| is_in_force(id));
    }
}

pub(super) struct Sender {
    directory: Arc<TunnelSessionIndex>,
    config: Arc<ArcSwap<Config>>,
    deliveries: Arc<Deliveries>,
    /// One for each device, so that an absent device fills only its own buffer.
    sockets: BTreeMap<SocketAddr, UdpSocket>,
}

impl Sender {
    pub(super) fn new(shared: &NodeHandles, deliveries: Arc<Deliveries>) -> Self {
        Self {
            directory: shared.directory.clone(),
            config: shared.config.clone(),
            deliveries,
            sockets: BTreeMap::new(),
        }
    }

    pub(super) fn send(&mut self, copy: &PacketCopy) {
        let Some(orders) = self.directory.intercepts().orders_of(copy.session) else { return };
        let packet = match copy.content {
            Content::IpPacket => Ok(&copy.bytes[..]),
            Content::PppFrame => match ip_packet(&copy.bytes) {
                Some(packet) => packet,
                None => return,
            },
        };
        // The table ends an order only while it has a leader.
        for order in orders.iter().filter(|order| !order.is_expired(clock::unix().as_secs())) {
            match packet.map_err(str::to_owned).and_then(|packet| self.send_for(order, copy.session, packet))
            {
                Ok(()) => self.deliveries.0.lock().entry(OrderId::of(order)).or_default().copied += 1,
                Err(why) => self.deliveries.count_lost(order, 1, why),
            }
        }
    }

    fn send_for(&mut self, order: &Intercept, session: SessionIds, packet: &[u8]) -> Result<(), String> {
        let config = self.config.load();
        let device = config.mediation_device(&order.device).filter(|it| order.id <= it.header.id_max());
        let device = device.ok_or_else(|| format!("no [[mediation]] {:?} takes this ID", order.device))?;
        let datagram = datagram(device.header, order, session, packet);
        let describe = |error: io::Error| format!("cannot send to {}: {error}", device.address);
        let socket = match self.sockets.entry(device.address) {
            Entry::Occupied(socket) => socket.into_mut(),
            Entry::Vacant(entry) => entry.insert(mirror::connect(device.address).map_err(describe)?),
        };
        match socket.send(&datagram) {
            Ok(_) => Ok(()),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Err(describe(error)),
            // The kernel reports an ICMP error for an earlier copy in place of sending this one. A new socket also gets
            // the source address of the present route.
            Err(error) => {
                self.deliveries.count_lost(order, 1, describe(error));
                *socket = mirror::connect(device.address).map_err(describe)?;
                socket.send(&datagram).map(drop).map_err(describe)
            }
        }
    }
}

/// Cisco's header is the intercept ID. Juniper's has a session ID after it, which is the same on all members.
fn datagram(
    header: MirrorHeader,
    order: &Intercept,
    (tunnel, session): SessionIds,
    packet: &[u8],
) -> Vec<u8> {
    let session_id =
        order.header_session_id.unwrap_or(u32::from(tunnel.get()) << 16 | u32::from(session.get()));
    match header {
        MirrorHeader::Cisco => [&order.id.to_be_bytes(), packet].concat(),
        MirrorHeader::Juniper => [&order.id.to_be_bytes(), &session_id.to_be_bytes(), packet].concat(),
    }
}

/// Removes the PPP header, which may be compressed (RFC 1661 §6.5, §6.6). Returns `None` for a control protocol.
fn ip_packet(frame: &[u8]) -> Option<Result<&[u8], &'static str>> {
    match frame.strip_prefix(&[0xff, 0x03]).unwrap_or(frame) {
        [0x21 | 0x57, packet @ ..] | [0x00, 0x21 | 0x57, packet @ ..] => Some(Ok(packet)),
        [first @ 0x80..=0xff, ..] if first % 2 == 0 => None,
        _ => {
            Some(Err("the switched session compresses or encrypts its packets; intercept it at the next LNS"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ip_is_taken_from_a_switched_frame() {
        let ip = Some(Ok(&[0x45][..]));
        for frame in [&[0xff, 3, 0, 0x21, 0x45][..], &[0, 0x57, 0x45], &[0x21, 0x45], &[0xff, 3, 0x57, 0x45]]
        {
            assert_eq!(ip_packet(frame), ip);
        }
        assert_eq!([ip_packet(&[0xff, 3, 0xc0, 0x23, 1]), ip_packet(&[0x80, 0x21, 1])], [None; 2]);
        assert!(
            [&[0xfd, 1][..], &[0, 0xfd, 1], &[]].iter().all(|frame| matches!(ip_packet(frame), Some(Err(_))))
        );
    }
}
