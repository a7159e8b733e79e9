//! Tests whether a NIC transmits redirected frames: sends ordinary ARP requests (RFC 826) to next hops
//! through XDP, and counts the replies.
//!
//! A reply does not show whether it answers the test's request or one of the kernel's. But the kernel sends
//! at most one request per second, and stops at the first reply. The test therefore sends a burst of
//! requests, and passes only on a burst of replies from the same neighbour.

use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;

use super::nic_attachment::NicAttachments;
use super::nic_health::ProbeResult;
use crate::clock;

/// Number of requests to each next hop.
const BURST: u32 = 4;
/// Number of replies needed to pass. One frame of the burst may be lost, and a pair of routers may both reply
/// to one request of the kernel.
const REPLIES_NEEDED: u64 = 3;
/// How long replies are counted.
const WINDOW: Duration = Duration::from_millis(500);
const POLL: Duration = Duration::from_millis(2);
/// The shortest frame without its checksum, in bytes.
const MIN_FRAME_LEN: usize = 60;
const BROADCAST: [u8; 6] = [0xff; 6];

/// An ARP request to a next hop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ArpRequest {
    pub vlan: Option<u16>,
    /// The addresses of the interface that leads to the next hop.
    pub own_mac: [u8; 6],
    pub own: Ipv4Addr,
    /// The request is a broadcast if the kernel has not resolved the next hop.
    pub next_hop_mac: Option<[u8; 6]>,
    pub next_hop: Ipv4Addr,
}

impl ArpRequest {
    pub(super) fn frame(&self) -> Vec<u8> {
        let mut frame = [self.next_hop_mac.unwrap_or(BROADCAST), self.own_mac].concat();
        if let Some(vlan) = self.vlan {
            frame.extend([0x81, 0]);
            frame.extend(vlan.to_be_bytes());
        }
        // EtherType ARP, hardware type Ethernet, protocol IPv4, the address lengths, and opcode "request".
        frame.extend([8, 6, 0, 1, 8, 0, 6, 4, 0, 1]);
        frame.extend(self.own_mac);
        frame.extend(self.own.octets());
        frame.extend([0; 6]);
        frame.extend(self.next_hop.octets());
        frame.resize(MIN_FRAME_LEN, 0);
        frame
    }
}

/// Tests a NIC. Returns as soon as one next hop has answered, or after [`WINDOW`].
///
/// # Errors
/// The kernel refused to send the requests.
pub(super) fn test(ports: &mut NicAttachments, nic: u32, requests: &[ArpRequest]) -> io::Result<ProbeResult> {
    let Some(first) = requests.first() else {
        return Ok(ProbeResult::NoNextHop);
    };
    let next_hops = || requests.iter().map(|request| request.next_hop);
    next_hops().for_each(|next_hop| ports.count_answers(next_hop));
    let sent = requests.iter().try_for_each(|request| ports.probe(nic, &request.frame(), BURST));
    let result = sent.map(|()| {
        let until = clock::since_boot() + WINDOW;
        while next_hops().all(|next_hop| ports.answers(next_hop) < REPLIES_NEEDED) {
            if clock::since_boot() >= until {
                return ProbeResult::Silent(first.next_hop);
            }
            std::thread::sleep(POLL);
        }
        ProbeResult::Answered
    });
    next_hops().for_each(|next_hop| ports.forget_answers(next_hop));
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_comes_from_our_own_address() {
        let request = ArpRequest {
            vlan: None,
            own_mac: [2, 0, 0, 0, 0, 9],
            own: [10, 0, 0, 9].into(),
            next_hop_mac: None,
            next_hop: [10, 0, 0, 1].into(),
        };
        let plain = request.frame();
        assert_eq!(plain[..14], [255, 255, 255, 255, 255, 255, 2, 0, 0, 0, 0, 9, 8, 6]);
        assert_eq!(plain[14..22], [0, 1, 8, 0, 6, 4, 0, 1]);
        assert_eq!(plain[22..42], [2, 0, 0, 0, 0, 9, 10, 0, 0, 9, 0, 0, 0, 0, 0, 0, 10, 0, 0, 1]);
        let tagged = ArpRequest { vlan: Some(300), next_hop_mac: Some([4; 6]), ..request };
        let tagged = tagged.frame();
        assert_eq!(tagged[..6], [4; 6]);
        assert_eq!(tagged[12..18], [0x81, 0, 1, 44, 8, 6]);
        assert_eq!(tagged[18..46], plain[14..42]);
        assert_eq!((plain.len(), tagged.len()), (MIN_FRAME_LEN, MIN_FRAME_LEN));
    }
}
