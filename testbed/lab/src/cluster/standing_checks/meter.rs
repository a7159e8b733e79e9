//! Counts the subscribers' pings in the packets on the nodes' links to the LACs and to the core.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster::next_lns;
use crate::cluster::topology::{ANYCAST, CORE};
use crate::load_generator::CallAccountingKey;

const ICMP: u8 = 1;
const ECHO_REQUEST: u8 = 8;
/// Bytes that an ICMP error adds to the packet that it quotes.
const ERROR_BYTES: u64 = 28;
/// Bytes from the IDs in an L2TP header to the end of the PPP header, with the longest cookie.
const HEADER_BYTES_MAX: usize = 20;

/// Bytes of IP packets that left a node at one time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForwardedBytes {
    pub at: Duration,
    pub node: u8,
    pub bytes: u64,
}

/// One direction of a call.
#[derive(Clone, Debug, Default)]
pub struct OneWayTraffic {
    /// Bytes that the routers have sent to any node. Without a fault, all of them are forwarded.
    pub offered: u64,
    pub forwarded: Vec<ForwardedBytes>,
}

#[derive(Clone, Debug, Default)]
pub struct CallTraffic {
    pub up: OneWayTraffic,
    pub down: OneWayTraffic,
}

#[derive(Debug, Default)]
pub(crate) struct TrafficMeter {
    pub calls: BTreeMap<CallAccountingKey, CallTraffic>,
    by_lac_ids: BTreeMap<u32, CallAccountingKey>,
}

impl TrafficMeter {
    /// Counts an IPv4 packet captured on a link of `node`, in either direction.
    pub(crate) fn count(&mut self, at: Duration, node: u8, packet: &[u8]) {
        for (offset, label, lac_ids) in CallAccountingKey::find_all(packet) {
            let (ping, is_tunnelled) = (&packet[offset..], offset > 0);
            if is_tunnelled && packet[9] == ICMP {
                // An error that quotes a packet which has been counted.
                return;
            }
            let bytes = u16::from_be_bytes([ping[2], ping[3]]).into();
            let header = packet[offset.saturating_sub(HEADER_BYTES_MAX)..offset].windows(4);
            let mut words = header.filter_map(|word| word.try_into().ok()).map(u32::from_be_bytes);
            self.by_lac_ids.insert(lac_ids, label);
            let CallTraffic { up, down } = self.calls.entry(label).or_default();
            match (ping[20] == ECHO_REQUEST, is_tunnelled) {
                (true, true) if packet[16..20] == next_lns::ADDRESS.octets() => {
                    up.add(ForwardedBytes { at, node, bytes })
                }
                (false, true) if packet[12..16] == next_lns::ADDRESS.octets() => down.offered += bytes,
                (true, true) if packet[12..16] == ANYCAST.octets() => down.offered += ERROR_BYTES + bytes,
                (true, true) => {
                    up.offered += bytes;
                    // A node answers pings to the gateway itself.
                    down.offered += if ping[16..20] == CORE.octets() { 0 } else { bytes };
                }
                (true, false) => up.add(ForwardedBytes { at, node, bytes }),
                (false, false) => down.offered += bytes,
                (false, true) if words.clone().any(|word| word == lac_ids) => {
                    down.add(ForwardedBytes { at, node, bytes })
                }
                // A node whose session table lags sends the reply to the call that had this IP address
                // before, and may bill that call.
                (false, true) => {
                    if let Some(previous) = words.find_map(|word| self.by_lac_ids.get(&word)) {
                        self.calls.entry(*previous).or_default().down.offered += bytes;
                    }
                }
            }
        }
    }
}

impl OneWayTraffic {
    fn add(&mut self, more: ForwardedBytes) {
        match self.forwarded.last_mut() {
            Some(last) if (last.at, last.node) == (more.at, more.node) => last.bytes += more.bytes,
            _ => self.forwarded.push(more),
        }
    }
}
