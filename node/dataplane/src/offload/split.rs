//! Splits a GSO packet into its segments (RFC 9293 §3.1; RFC 768; RFC 791; RFC 8200 §3).
//!
//! The headers of each segment are written to a buffer of the caller's choice, and the payload stays in
//! place. The payload is read only once, for the TCP or UDP checksum.
//!
//! The GSO packet's checksum field holds the pseudo-header sum. Only the length in that sum differs between
//! segments, so the addresses are not read again and an IPv6 Routing header needs no special handling.

use std::ops::Range;

use super::vnet::{GsoType, VnetHeader};
use crate::checksum;
use crate::drop_reason::DropReason;
use crate::ip::{self, IPV6_HEADER, IpHeaderView, TCP, UDP};

/// Lengths of the UDP header and of a TCP header without options.
const UDP_HEADER: usize = 8;
const TCP_HEADER: usize = 20;
/// Offsets of the checksum in the UDP and TCP headers.
const UDP_CHECKSUM: usize = 6;
const TCP_CHECKSUM: usize = 16;
/// Offset of the TCP flags, and the flags that only the first or last segment carries.
const TCP_FLAGS: usize = 13;
const FIN: u8 = 0x01;
const PSH: u8 = 0x08;
const CWR: u8 = 0x80;

/// Describes how a GSO packet is split into segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GsoSplitLayout {
    ipv4: bool,
    udp: bool,
    /// Where the TCP or UDP header begins.
    transport: usize,
    /// Combined length of all headers.
    headers: usize,
    /// Total length of the GSO packet.
    end: usize,
    /// Payload length of each segment but the last.
    segment: usize,
}

impl GsoSplitLayout {
    /// Determines how to split `packet` from its virtio-net `header`.
    ///
    /// # Errors
    /// [`DropReason::MalformedIp`] if the header does not match the packet.
    pub fn new(header: &VnetHeader, packet: &[u8]) -> Result<Self, DropReason> {
        let view = IpHeaderView::parse(packet)?;
        parse_layout(header, &packet[..view.length], &view).ok_or(DropReason::MalformedIp)
    }

    /// Returns the number of segments.
    pub fn packets(&self) -> usize {
        (self.end - self.headers).div_ceil(self.segment).max(1)
    }

    /// Returns the total length of all segments, including their headers.
    pub fn octets(&self) -> usize {
        self.end - self.headers + self.packets() * self.headers
    }

    /// Returns the header length of each segment.
    pub fn headers(&self) -> usize {
        self.headers
    }

    /// Returns the length of the largest segment.
    pub fn largest(&self) -> usize {
        self.end.min(self.headers + self.segment)
    }

    /// Writes the headers of segment `number` (from 0) to the start of `out`, and returns the range of its
    /// payload in the GSO packet.
    pub fn write_headers(&self, packet: &[u8], number: usize, out: &mut [u8]) -> Range<usize> {
        let start = self.headers + number * self.segment;
        let payload = start..self.end.min(start + self.segment);
        let out = &mut out[..self.headers];
        out.copy_from_slice(&packet[..self.headers]);
        let length = self.headers + payload.len();
        let (network, transport) = out.split_at_mut(self.transport);
        if self.ipv4 {
            network[2..4].copy_from_slice(&(length as u16).to_be_bytes());
            let identification = u16::from_be_bytes([network[4], network[5]]).wrapping_add(number as u16);
            network[4..6].copy_from_slice(&identification.to_be_bytes());
            ip::set_checksum(network);
        } else {
            network[4..6].copy_from_slice(&((length - IPV6_HEADER) as u16).to_be_bytes());
        }
        let pseudo = self.pseudo_header(transport, length);
        if self.udp {
            transport[4..6].copy_from_slice(&((length - self.transport) as u16).to_be_bytes());
        } else {
            self.set_tcp_fields(transport, number, payload.end == self.end);
        }
        let at = self.checksum_at();
        transport[at..at + 2].copy_from_slice(&[0, 0]);
        let sum = pseudo + checksum::sum(transport) + checksum::sum(&packet[payload.clone()]);
        transport[at..at + 2].copy_from_slice(&inverted(sum, self.udp).to_be_bytes());
        payload
    }

    /// Returns the pseudo-header sum for a segment of `length` bytes. `transport` must still hold the GSO
    /// packet's sum.
    fn pseudo_header(&self, transport: &[u8], length: usize) -> u32 {
        let at = self.checksum_at();
        let of_all = u16::from_be_bytes([transport[at], transport[at + 1]]);
        let less = !((self.end - self.transport) as u16);
        let more = (length - self.transport) as u16;
        u32::from(of_all) + u32::from(less) + u32::from(more)
    }

    /// Sets a segment's sequence number and flags. Only the first segment keeps CWR (RFC 3168 §6.1.2), and
    /// only the last keeps FIN and PSH.
    fn set_tcp_fields(&self, transport: &mut [u8], number: usize, last: bool) {
        let [a, b, c, d] = [transport[4], transport[5], transport[6], transport[7]];
        let sequence = u32::from_be_bytes([a, b, c, d]).wrapping_add((number * self.segment) as u32);
        transport[4..8].copy_from_slice(&sequence.to_be_bytes());
        if number > 0 {
            transport[TCP_FLAGS] &= !CWR;
        }
        if !last {
            transport[TCP_FLAGS] &= !(FIN | PSH);
        }
    }

    fn checksum_at(&self) -> usize {
        if self.udp { UDP_CHECKSUM } else { TCP_CHECKSUM }
    }
}

fn parse_layout(header: &VnetHeader, packet: &[u8], view: &IpHeaderView) -> Option<GsoSplitLayout> {
    let ipv4 = view.source.is_ipv4();
    let udp = match header.kind {
        GsoType::Whole => return None,
        GsoType::Tcp4 if !ipv4 => return None,
        GsoType::Tcp6 if ipv4 => return None,
        GsoType::Tcp4 | GsoType::Tcp6 => false,
        GsoType::Udp => true,
    };
    let transport = usize::from(header.checksum_start);
    // Require `checksum_start` to point at the outermost transport header. The kernel also merges TCP inside
    // tunnels, and splitting that would leave wrong lengths in the inner headers.
    let upper = if ipv4 { Some((view.protocol, view.header)) } else { ip::upper_layer(packet, view) };
    let follows = upper == Some((if udp { UDP } else { TCP }, transport));
    let fragment = ipv4 && ip::fragment_word(packet) != (false, 0);
    let checksum = usize::from(header.checksum_offset);
    if !header.needs_checksum || header.segment == 0 || !follows || fragment {
        return None;
    }
    let length = if udp {
        (checksum == UDP_CHECKSUM).then_some(UDP_HEADER)?
    } else {
        let length = usize::from(packet.get(transport + 12)? >> 4) * 4;
        (checksum == TCP_CHECKSUM && length >= TCP_HEADER).then_some(length)?
    };
    let headers = transport + length;
    (headers <= packet.len()).then_some(GsoSplitLayout {
        ipv4,
        udp,
        transport,
        headers,
        end: packet.len(),
        segment: usize::from(header.segment),
    })
}

/// Completes the partial checksum of a non-GSO packet, if `header` requests it. `packet` must not include
/// padding.
///
/// # Errors
/// [`DropReason::MalformedIp`] if the checksum field is outside the packet.
pub fn finish_checksum(header: &VnetHeader, packet: &mut [u8]) -> Result<(), DropReason> {
    if !header.needs_checksum {
        return Ok(());
    }
    let start = usize::from(header.checksum_start);
    let offset = usize::from(header.checksum_offset);
    let summed = packet.get_mut(start..).ok_or(DropReason::MalformedIp)?;
    let sum = checksum::sum(summed);
    let field = summed.get_mut(offset..offset + 2).ok_or(DropReason::MalformedIp)?;
    field.copy_from_slice(&inverted(sum, offset == UDP_CHECKSUM).to_be_bytes());
    Ok(())
}

/// Folds and inverts a sum. For UDP, 0 is replaced by 0xffff because 0 means "no checksum" (RFC 768).
fn inverted(sum: u32, udp: bool) -> u16 {
    let sum = (sum & 0xffff) + (sum >> 16);
    let checksum = !((sum & 0xffff) + (sum >> 16)) as u16;
    if udp && checksum == 0 { 0xffff } else { checksum }
}

#[cfg(test)]
mod tests;
