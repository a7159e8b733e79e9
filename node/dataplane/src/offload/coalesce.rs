//! Coalesces packets of one flow into one GSO packet for the TUN device. It follows the rules of the kernel's
//! GRO (`inet_gro_receive`, `ipv6_gro_receive`, `tcp_gro_receive`, `udp_gro_receive_segment`), so that GSO
//! reproduces the original packets.
//!
//! ```text
//!   received:  .. TCP a1 .. UDP x .. TCP a2 .. TCP a3 (PSH) ..
//!   written:   [a1 header, lengths and checksum changed | a1 | a2 | a3], [x]
//! ```
//!
//! The packets that are merged form a *run*. Nothing is copied: a run is a list of ranges in the receive
//! buffer, and the header of its first packet is modified in place. Nothing is delayed: the caller drains all
//! runs at the end of a batch.
//!
//! The packets of a flow stay in order. Runs are output in the order of their first packets, and a run is
//! closed as soon as a packet of its flow cannot join it.
//!
//! A packet with a bad checksum is never merged, because GSO recomputes checksums and would hide the error.
//! Only the IPv4 Identification can change: senders that never fragment may use a constant value, whereas GSO
//! increments it. As in the kernel's GRO, this is accepted only with DF, where the field is ignored
//! (RFC 6864 §4.1).

use std::ops::Range;

use super::vnet::{GsoType, VnetHeader};
use crate::checksum;
use crate::ip::{self, ICMPV6, IPV4_HEADER, IPV6_HEADER, TCP, UDP};

/// Maximum number of segments per GSO packet. This was the limit for UDP before Linux 6.10
/// (`UDP_MAX_SEGMENTS`).
pub const MAX_RUN: usize = 64;
/// Maximum number of packets per batch. When it is reached, all are written and a new batch begins.
pub const CAPACITY: usize = 1024;
/// Maximum size of a GSO packet, limited by the 16-bit length fields.
const MAX_LENGTH: usize = 65_535;
/// Maximum number of flows with an open run.
const FLOWS: usize = 1024;
/// Slots per hash bucket. If other flows occupy all of them, the oldest run is closed.
const BUCKET_SLOTS: usize = 4;
/// Index value that means "no run" or "no piece".
const NONE: u16 = u16::MAX;

const TCP_HEADER: usize = 20;
const TCP_FLAGS: usize = 13;
const TCP_CHECKSUM: usize = 16;
const FIN: u8 = 0x01;
const PSH: u8 = 0x08;
const ACK: u8 = 0x10;
const UDP_HEADER: usize = 8;
const UDP_CHECKSUM: usize = 6;
/// The first byte (version and IHL) of an IPv4 header without options.
const IPV4_PLAIN: u8 = 0x45;

/// The protocol and header lengths of a packet that can be coalesced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeaderLayout {
    kind: GsoType,
    /// Length of the IP header.
    pub ip: usize,
    /// Combined length of the IP header and the TCP or UDP header.
    headers: usize,
}

/// Classification of a packet for coalescing.
#[derive(Clone, Copy, Debug)]
pub enum PacketClass {
    /// The TCP or UDP header directly follows a plain IP header.
    Flow(HeaderLayout),
    /// Neither TCP nor UDP.
    Other,
    /// The packet may belong to a TCP or UDP flow, but fragmentation, options or extension headers hide which
    /// one.
    Hidden,
}

/// A part of a run: the whole packet if it is the first, else its payload.
#[derive(Clone, Copy, Debug)]
struct PacketSlice {
    start: u32,
    end: u32,
    next: u16,
}

/// Packets that are written as one.
#[derive(Clone, Copy, Debug)]
struct CoalescingGroup {
    layout: HeaderLayout,
    /// The run's index in the table of open runs, while it can still grow.
    slot: usize,
    first: u16,
    last: u16,
    count: u16,
    /// Payload length of each packet but the last.
    segment: usize,
    /// Total length of the GSO packet.
    length: usize,
    /// The TCP sequence number that the next packet must have.
    next_sequence: u32,
    /// FIN and PSH of the last packet.
    last_flags: u8,
    /// Whether all packets have the same IPv4 Identification.
    one_identification: bool,
    /// Whether the checksums of the first packet have been verified.
    verified: bool,
}

/// Collects the packets of one batch into runs. It allocates only on creation.
#[derive(Debug)]
pub struct Coalescer {
    tcp: bool,
    udp: bool,
    /// Hash table of the runs that can still grow, keyed by flow, with [`BUCKET_SLOTS`] slots per bucket.
    open: [u16; FLOWS],
    runs: Vec<CoalescingGroup>,
    pieces: Vec<PacketSlice>,
    /// Number of leading runs that can no longer grow.
    closed: usize,
    /// Number of runs that the caller has taken.
    taken: usize,
}

/// A GSO packet or a single packet, ready to be written.
#[derive(Debug)]
pub struct CoalescedPacket<'a> {
    /// The virtio-net header to write before the packet.
    pub header: VnetHeader,
    /// Number of original packets that it contains.
    pub packets: usize,
    pieces: &'a [PacketSlice],
    first: u16,
}

impl CoalescedPacket<'_> {
    /// Returns the packet's buffer range if nothing was merged into it.
    pub fn single(&self) -> Option<Range<usize>> {
        self.pieces().next().filter(|_| self.packets == 1)
    }

    /// Returns the buffer ranges that make up the packet, in order.
    pub fn pieces(&self) -> impl Iterator<Item = Range<usize>> {
        let piece = |at: u16| self.pieces.get(usize::from(at));
        std::iter::successors(piece(self.first), move |last| piece(last.next))
            .map(|piece| piece.start as usize..piece.end as usize)
    }
}

impl Coalescer {
    /// Creates a coalescer. `tcp` and `udp` select the protocols for which the kernel accepts GSO packets.
    pub fn new(tcp: bool, udp: bool) -> Self {
        Self {
            tcp,
            udp,
            open: [NONE; FLOWS],
            runs: Vec::with_capacity(CAPACITY),
            pieces: Vec::with_capacity(CAPACITY),
            closed: 0,
            taken: 0,
        }
    }

    /// Returns whether the coalescer must be drained before another packet is added.
    pub fn is_full(&self) -> bool {
        self.pieces.len() >= CAPACITY
    }

    /// Returns the number of GSO and single packets that remain to be taken.
    pub fn waiting(&self) -> usize {
        self.runs.len() - self.taken
    }

    /// Adds the IP packet at `octets[place]`, which must not include padding. `octets` must be the same
    /// buffer until the coalescer is drained.
    ///
    /// # Panics
    /// If `at` is out of bounds, or `octets` is 4 GiB or larger.
    pub fn add(&mut self, octets: &[u8], at: Range<usize>) {
        debug_assert!(!self.is_full() && self.taken == 0);
        let packet = &octets[at.clone()];
        let layout = match classify_packet(packet) {
            PacketClass::Flow(layout) => layout,
            PacketClass::Other => return self.add_single(at),
            PacketClass::Hidden => {
                self.close_all();
                return self.add_single(at);
            }
        };
        let slot = self.find_slot(octets, packet, layout);
        if let Some(run) = self.runs.get_mut(usize::from(self.open[slot])) {
            let first = self.pieces[usize::from(run.first)];
            let head = &octets[first.start as usize..first.end as usize];
            if run.can_append(head, packet, layout) {
                let start = at.start + layout.headers;
                let piece = u16::try_from(self.pieces.len()).expect("piece count fits u16");
                self.pieces[usize::from(run.last)].next = piece;
                run.grow(packet, piece);
                if run.is_complete(packet) {
                    self.open[slot] = NONE;
                }
                return self.push_piece(start..at.end);
            }
        }
        self.open[slot] = if self.can_start_run(packet, layout) {
            u16::try_from(self.runs.len()).expect("piece count fits u16")
        } else {
            NONE
        };
        self.start_run(at, CoalescingGroup::new(packet, layout, slot));
    }

    /// Takes the next packet to write, and finalizes its header in `octets`, the buffer passed to
    /// [`Coalescer::add`]. After it returns `None`, the next batch can begin.
    pub fn take(&mut self, octets: &mut [u8]) -> Option<CoalescedPacket<'_>> {
        let Some(run) = self.runs.get(self.taken) else {
            self.clear();
            return None;
        };
        self.taken += 1;
        let first = self.pieces[usize::from(run.first)];
        let header = if run.count > 1 {
            run.finish(&mut octets[first.start as usize..first.end as usize])
        } else {
            VnetHeader::default()
        };
        Some(CoalescedPacket {
            header,
            packets: usize::from(run.count),
            pieces: &self.pieces,
            first: run.first,
        })
    }

    /// Returns the slot of the open run of the packet's flow, or the slot to use for a new run.
    fn find_slot(&self, octets: &[u8], packet: &[u8], layout: HeaderLayout) -> usize {
        let first = bucket_start(packet, layout);
        let slots = first..first + BUCKET_SLOTS;
        let same_flow = |at: &usize| {
            let run = self.runs.get(usize::from(self.open[*at]));
            run.is_some_and(|run| {
                let head = self.pieces[usize::from(run.first)];
                run.is_of_flow(&octets[head.start as usize..head.end as usize], packet, layout)
            })
        };
        // Otherwise use a free slot (NONE wraps to 0), or the slot of the oldest run.
        slots.clone().find(same_flow).unwrap_or_else(|| {
            slots.min_by_key(|at| self.open[*at].wrapping_add(1)).expect("a bucket has slots")
        })
    }

    /// Closes all runs. Clears only the slots in use, because the table is much larger than a small batch.
    fn close_all(&mut self) {
        for run in &self.runs[self.closed..] {
            self.open[run.slot] = NONE;
        }
        self.closed = self.runs.len();
    }

    fn clear(&mut self) {
        self.close_all();
        self.runs.clear();
        self.pieces.clear();
        self.closed = 0;
        self.taken = 0;
    }

    /// Returns whether later packets may be merged into `packet`.
    fn can_start_run(&self, packet: &[u8], layout: HeaderLayout) -> bool {
        if layout.kind == GsoType::Udp {
            return self.udp;
        }
        let transport = &packet[layout.ip..];
        // The reserved bits are zero.
        self.tcp && transport[12] & 0x0f == 0 && transport[TCP_FLAGS] == ACK
    }

    /// Adds a packet that cannot be coalesced.
    fn add_single(&mut self, at: Range<usize>) {
        let layout = HeaderLayout { kind: GsoType::Whole, ip: 0, headers: 0 };
        self.start_run(at, CoalescingGroup::single(layout));
    }

    fn start_run(&mut self, at: Range<usize>, run: CoalescingGroup) {
        let piece = u16::try_from(self.pieces.len()).expect("piece count fits u16");
        self.runs.push(CoalescingGroup { first: piece, last: piece, ..run });
        self.push_piece(at);
    }

    fn push_piece(&mut self, location: Range<usize>) {
        let octet = |at| u32::try_from(at).expect("buffer offsets fit u32");
        self.pieces.push(PacketSlice { start: octet(location.start), end: octet(location.end), next: NONE });
    }
}

impl CoalescingGroup {
    fn single(layout: HeaderLayout) -> Self {
        Self {
            layout,
            slot: 0,
            first: NONE,
            last: NONE,
            count: 1,
            segment: 0,
            length: 0,
            next_sequence: 0,
            last_flags: 0,
            one_identification: false,
            verified: false,
        }
    }

    fn new(packet: &[u8], layout: HeaderLayout, slot: usize) -> Self {
        let segment = packet.len() - layout.headers;
        Self {
            slot,
            segment,
            length: packet.len(),
            next_sequence: sequence(packet, layout).wrapping_add(segment as u32),
            ..Self::single(layout)
        }
    }

    /// Whether `packet` has the protocol, addresses and ports of the run, whose first packet is `head`.
    fn is_of_flow(&self, head: &[u8], packet: &[u8], layout: HeaderLayout) -> bool {
        let same = (layout.kind, layout.ip) == (self.layout.kind, self.layout.ip);
        same && key(head, layout) == key(packet, layout)
    }

    /// Returns whether `packet` can be appended to the run, whose first packet is `head`. The expensive
    /// checksum tests come last.
    fn can_append(&mut self, head: &[u8], packet: &[u8], layout: HeaderLayout) -> bool {
        let payload = packet.len() - layout.headers;
        let joins = layout == self.layout
            && (1..=self.segment).contains(&payload)
            && self.length + payload <= MAX_LENGTH
            && self.ip_header_matches(head, packet)
            && self.transport_header_matches(head, packet);
        if !joins {
            return false;
        }
        self.verified = self.verified || has_valid_checksums(head, layout);
        self.verified && has_valid_checksums(packet, layout)
    }

    /// Returns whether the IP headers are compatible.
    fn ip_header_matches(&mut self, head: &[u8], packet: &[u8]) -> bool {
        if self.layout.ip == IPV6_HEADER {
            // Version, traffic class and flow label; next header, hop limit and addresses.
            return head[..4] == packet[..4] && head[6..IPV6_HEADER] == packet[6..IPV6_HEADER];
        }
        // Version and TOS; DF, TTL and protocol; addresses.
        let same = head[..2] == packet[..2] && head[6..10] == packet[6..10] && head[12..20] == packet[12..20];
        let ahead = word(packet, 4).wrapping_sub(word(head, 4));
        if self.count == 1 && ahead == 0 {
            self.one_identification = ip::dont_fragment(head);
        }
        same && ahead == if self.one_identification { 0 } else { self.count }
    }

    /// Returns whether the TCP or UDP headers are compatible.
    fn transport_header_matches(&self, head: &[u8], packet: &[u8]) -> bool {
        let (before, after) = (&head[self.layout.ip..], &packet[self.layout.ip..]);
        if before[..4] != after[..4] {
            return false;
        }
        if self.layout.kind == GsoType::Udp {
            return true;
        }
        let header = self.layout.headers - self.layout.ip;
        // Acknowledgement, length of the header and reserved bits; window; urgent pointer and options.
        before[8..13] == after[8..13]
            && after[TCP_FLAGS] & !(FIN | PSH) == ACK
            && before[14..16] == after[14..16]
            && before[18..header] == after[18..header]
            && sequence(packet, self.layout) == self.next_sequence
    }

    /// Appends `packet`, whose piece index is `at`.
    fn grow(&mut self, packet: &[u8], at: u16) {
        let payload = packet.len() - self.layout.headers;
        self.last = at;
        self.count += 1;
        self.length += payload;
        self.next_sequence = self.next_sequence.wrapping_add(payload as u32);
        if self.layout.kind != GsoType::Udp {
            self.last_flags = packet[self.layout.ip + TCP_FLAGS] & (FIN | PSH);
        }
    }

    /// Returns whether the run must end after `last`.
    fn is_complete(&self, last: &[u8]) -> bool {
        usize::from(self.count) == MAX_RUN
            || last.len() - self.layout.headers < self.segment
            || self.last_flags != 0
    }

    /// Rewrites the first packet's header to cover the whole GSO packet. The kernel completes the checksum.
    fn finish(&self, head: &mut [u8]) -> VnetHeader {
        let HeaderLayout { kind, ip, headers } = self.layout;
        let transport_length = self.length - ip;
        let (protocol, addresses) = if ip == IPV4_HEADER {
            head[2..4].copy_from_slice(&length_field(self.length));
            ip::set_checksum(&mut head[..IPV4_HEADER]);
            (head[9], &head[12..20])
        } else {
            head[4..6].copy_from_slice(&length_field(transport_length));
            (head[6], &head[8..40])
        };
        let pseudo = checksum::pseudo_header(addresses, protocol, transport_length) as u16;
        let transport = &mut head[ip..headers];
        let checksum_offset = if kind == GsoType::Udp {
            transport[4..6].copy_from_slice(&length_field(transport_length));
            UDP_CHECKSUM
        } else {
            transport[TCP_FLAGS] |= self.last_flags;
            TCP_CHECKSUM
        };
        transport[checksum_offset..checksum_offset + 2].copy_from_slice(&pseudo.to_be_bytes());
        VnetHeader {
            kind,
            needs_checksum: true,
            ecn: false,
            header_length: headers as u16,
            segment: self.segment as u16,
            checksum_start: ip as u16,
            checksum_offset: checksum_offset as u16,
        }
    }
}

fn length_field(length: usize) -> [u8; 2] {
    u16::try_from(length).expect("a run's length fits the field").to_be_bytes()
}

fn word(octets: &[u8], at: usize) -> u16 {
    u16::from_be_bytes([octets[at], octets[at + 1]])
}

/// The sequence number of a TCP segment; 0 for UDP.
fn sequence(packet: &[u8], layout: HeaderLayout) -> u32 {
    let at = layout.ip + 4;
    match packet[at..at + 4] {
        [a, b, c, d] if layout.kind != GsoType::Udp => u32::from_be_bytes([a, b, c, d]),
        _ => 0,
    }
}

pub fn classify_packet(packet: &[u8]) -> PacketClass {
    let flow = match packet.first().map(|octet| octet >> 4) {
        Some(4) if packet.len() >= IPV4_HEADER => match packet[9] {
            TCP | UDP => flow_v4(packet),
            _ => return PacketClass::Other,
        },
        Some(6) if packet.len() >= IPV6_HEADER => match packet[6] {
            ICMPV6 => return PacketClass::Other,
            protocol => flow_v6(packet, protocol),
        },
        _ => None,
    };
    flow.map_or(PacketClass::Hidden, PacketClass::Flow)
}

fn flow_v4(packet: &[u8]) -> Option<HeaderLayout> {
    let whole = ip::fragment_word(packet) == (false, 0);
    let plain = packet[0] == IPV4_PLAIN && whole && usize::from(word(packet, 2)) == packet.len();
    if plain { layout(packet, IPV4_HEADER, packet[9], GsoType::Tcp4) } else { None }
}

fn flow_v6(packet: &[u8], protocol: u8) -> Option<HeaderLayout> {
    if usize::from(word(packet, 4)) == packet.len() - IPV6_HEADER {
        layout(packet, IPV6_HEADER, protocol, GsoType::Tcp6)
    } else {
        None
    }
}

fn layout(packet: &[u8], ip: usize, protocol: u8, tcp: GsoType) -> Option<HeaderLayout> {
    let (kind, header, least) = match protocol {
        TCP => {
            let header = usize::from(packet.get(ip + 12)? >> 4) * 4;
            (tcp, header, TCP_HEADER)
        }
        UDP => (GsoType::Udp, UDP_HEADER, UDP_HEADER),
        _ => return None,
    };
    let headers = ip + header;
    (header >= least && packet.len() >= headers).then_some(HeaderLayout { kind, ip, headers })
}

/// Returns the flow key: addresses and ports.
fn key(packet: &[u8], layout: HeaderLayout) -> &[u8] {
    let addresses = if layout.ip == IPV4_HEADER { 12 } else { 8 };
    &packet[addresses..layout.ip + 4]
}

/// Hashes the flow key, and returns the first of the [`BUCKET_SLOTS`] slots in its bucket.
fn bucket_start(packet: &[u8], layout: HeaderLayout) -> usize {
    let mixed = key(packet, layout).as_chunks().0.iter().fold(0u64, |mixed, word| {
        let word = u32::from_ne_bytes(*word);
        (mixed.rotate_left(5) ^ u64::from(word)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    });
    (mixed >> 48) as usize % (FLOWS / BUCKET_SLOTS) * BUCKET_SLOTS
}

/// Returns whether the checksums and the UDP length are exactly what GSO would compute. GSO writes a zero
/// checksum as 0, except in UDP, where 0 means "no checksum" and it writes 0xffff.
fn has_valid_checksums(packet: &[u8], layout: HeaderLayout) -> bool {
    const NEGATIVE_ZERO: u16 = 0xffff;
    let HeaderLayout { kind, ip, .. } = layout;
    let transport = &packet[ip..];
    let (protocol, addresses) = if ip == IPV4_HEADER {
        if word(packet, 10) == NEGATIVE_ZERO || checksum::sum(&packet[..IPV4_HEADER]) != 0xffff {
            return false;
        }
        (packet[9], &packet[12..20])
    } else {
        (packet[6], &packet[8..40])
    };
    let written_otherwise = if kind == GsoType::Udp {
        word(transport, UDP_CHECKSUM) == 0 || usize::from(word(transport, 4)) != transport.len()
    } else {
        word(transport, TCP_CHECKSUM) == NEGATIVE_ZERO
    };
    if written_otherwise {
        return false;
    }
    let pseudo = checksum::pseudo_header(addresses, protocol, transport.len());
    checksum::add(pseudo, checksum::sum(transport)) == 0xffff
}

#[cfg(test)]
mod tests;
