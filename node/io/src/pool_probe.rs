//! Sends packets as a subscriber would, from an address that no session has, and notes the replies.
//!
//! A reply may arrive at any member. It repeats the probe's token, so no member has to expect it.

use std::io;
use std::net::IpAddr;
use std::sync::Weak;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use etherparse::PacketBuilder;
use holdfast_dataplane::ip::{ICMP, ICMPV6, IpHeaderView, UDP};
use serde::{Deserialize, Serialize};

use crate::size_probe::PROBE_PORT;
use crate::tun::TunQueue;

const TTL: u8 = 64;
const DNS_PORT: u16 = 53;
/// The same for UDP and an ICMP echo.
const TRANSPORT_HEADER: usize = 8;
/// A recursive query with one question (RFC 1035 §4.1.1).
const DNS_HEADER: [u8; 12] = [0, 0, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
/// The question is for the address of `holdfast-TOKEN.invalid`, which a resolver answers by itself (RFC 6761 §6.4).
const BEFORE_TOKEN: &[u8] = b"\x19holdfast-";
const AFTER_TOKEN: &[u8] = b"\x07invalid\0\0\x01\0\x01";
const TOKEN_DIGITS: usize = 16;
/// A newer reply may displace one that was not read yet. The sender then tries again.
const SLOTS: usize = 1024;

/// A random number that identifies a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ProbeToken(pub u64);

/// Shared by the packet threads and `holdfast verify`.
#[derive(Debug)]
pub struct PoolProbes {
    /// Weak, because an open queue keeps the interface and its routes.
    tun: Weak<TunQueue>,
    answered: [AtomicU64; SLOTS],
}

impl PoolProbes {
    pub(crate) fn new(tun: Weak<TunQueue>) -> Self {
        Self { tun, answered: [const { AtomicU64::new(0) }; SLOTS] }
    }

    pub fn can_send(&self) -> bool {
        self.tun.strong_count() > 0
    }

    /// Sends a ping and a DNS query, because many hosts answer only one of them.
    pub fn send(&self, from: IpAddr, to: IpAddr, token: ProbeToken) -> io::Result<()> {
        let tun = self.tun.upgrade().ok_or(io::ErrorKind::NotConnected)?;
        packets(from, to, token)?.iter().try_for_each(|packet| Ok(tun.write(packet)?))
    }

    /// Returns whether a packet for an unassigned address is the reply to a probe.
    pub(crate) fn note(&self, packet: &[u8]) -> bool {
        token_of_reply(packet)
            .map(|token| self.answered[token as usize % SLOTS].store(token, Relaxed))
            .is_some()
    }

    /// The latest probes of any member whose replies have arrived here.
    pub fn answered(&self) -> Vec<ProbeToken> {
        self.answered
            .iter()
            .map(|slot| slot.load(Relaxed))
            .filter(|token| *token != 0)
            .map(ProbeToken)
            .collect()
    }
}

fn packets(from: IpAddr, to: IpAddr, ProbeToken(token): ProbeToken) -> io::Result<[Vec<u8>; 2]> {
    let query = [&DNS_HEADER, BEFORE_TOKEN, format!("{token:016x}").as_bytes(), AFTER_TOKEN].concat();
    let ip = || match (from, to) {
        (IpAddr::V4(from), IpAddr::V4(to)) => Ok(PacketBuilder::ipv4(from.octets(), to.octets(), TTL)),
        (IpAddr::V6(from), IpAddr::V6(to)) => Ok(PacketBuilder::ipv6(from.octets(), to.octets(), TTL)),
        _ => Err(io::Error::from(io::ErrorKind::InvalidInput)),
    };
    let [mut ping, mut dns] = [Vec::new(), Vec::new()];
    match from {
        IpAddr::V4(_) => ip()?.icmpv4_echo_request(PROBE_PORT, 0).write(&mut ping, &query),
        IpAddr::V6(_) => ip()?.icmpv6_echo_request(PROBE_PORT, 0).write(&mut ping, &query),
    }
    .map_err(io::Error::other)?;
    ip()?.udp(PROBE_PORT, DNS_PORT).write(&mut dns, &query).map_err(io::Error::other)?;
    Ok([ping, dns])
}

fn token_of_reply(packet: &[u8]) -> Option<u64> {
    let view = IpHeaderView::parse(packet).ok()?;
    let (header, payload) = packet.get(view.header..)?.split_first_chunk::<TRANSPORT_HEADER>()?;
    let digits = payload.get(DNS_HEADER.len()..)?.strip_prefix(BEFORE_TOKEN)?.get(..TOKEN_DIGITS)?;
    // A probe to an address of the pools comes back as it was sent.
    let is_reply = match view.protocol {
        ICMP => header[0] == etherparse::icmpv4::TYPE_ECHO_REPLY,
        ICMPV6 => header[0] == etherparse::icmpv6::TYPE_ECHO_REPLY,
        UDP => header.starts_with(&DNS_PORT.to_be_bytes()),
        _ => false,
    };
    u64::from_str_radix(str::from_utf8(digits).ok().filter(|_| is_reply)?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_noted_but_not_the_probes_or_cut_packets() {
        for (address, header, echo_reply) in [("192.0.2.1", 20, 0), ("2001:db8::1", 40, 129)] {
            let (probes, address) = (PoolProbes::new(Weak::new()), address.parse().unwrap());
            let [mut ping, _] = packets(address, address, ProbeToken(1)).unwrap();
            let [_, mut dns] = packets(address, address, ProbeToken(u64::MAX)).unwrap();
            assert!(!probes.note(&ping) && !probes.note(&dns));
            ping[header] = echo_reply;
            dns[header..header + 4].rotate_left(2);
            assert!((0..dns.len()).all(|length| !probes.note(&dns[..length])));
            assert!(probes.note(&ping) && probes.note(&dns));
            assert_eq!(probes.answered(), [1, u64::MAX].map(ProbeToken));
        }
    }
}
