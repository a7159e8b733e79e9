//! Ethernet frames and their VLAN tags (IEEE 802.1Q).

use std::ops::Range;

use super::{Mac, Vlan};
use crate::DropReason;
use crate::offload::split::{GsoSplitLayout, finish_checksum};
use crate::offload::vnet::{GsoType, VnetHeader};

/// Combined length of the destination and source MAC addresses.
pub const ADDRESSES: usize = 12;
/// Length of an untagged header.
pub const HEADER: usize = ADDRESSES + 2;
/// Length of a VLAN tag.
pub const TAG: usize = 4;
/// Minimum frame length. Shorter frames are padded (V-02).
pub const MIN_FRAME_LEN: usize = 60;

const CUSTOMER_TAG: [u8; 2] = [0x81, 0x00];
const SERVICE_TAG: [u8; 2] = [0x88, 0xa8];
const VLAN_BITS: u16 = 0x0fff;

/// A VLAN tag in wire format: TPID, priority and VLAN ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tag(pub [u8; TAG]);

/// A frame from a trunk as a packet socket delivers it. The outer tag is stripped, the checksum may be
/// partial, and several frames of a flow may be merged (GRO).
#[derive(Debug)]
pub struct ReceivedFrame<'a> {
    bytes: &'a [u8],
    /// For a merged frame: the offset of the IP packet, and how to segment it.
    split: Option<(usize, GsoSplitLayout)>,
}

impl Tag {
    /// Builds the tag for `vlan`, copying the priority from `like`.
    pub fn of(vlan: Vlan, like: Option<Self>) -> Self {
        let [high, low] = (like.map_or(0, |tag| tag.control() & !VLAN_BITS) | vlan.get()).to_be_bytes();
        Self([CUSTOMER_TAG[0], CUSTOMER_TAG[1], high, low])
    }

    /// Returns the frame's first tag, if it is an 802.1Q tag followed by an EtherType.
    pub fn first(frame: &[u8]) -> Option<Self> {
        let tag = Self(*frame.get(ADDRESSES..HEADER + TAG)?.first_chunk()?);
        tag.0.starts_with(&CUSTOMER_TAG).then_some(tag)
    }

    /// Returns the VLAN ID, or `None` for a priority tag or a TPID other than 802.1Q.
    pub fn vlan(self) -> Option<Vlan> {
        Vlan::new(self.control() & VLAN_BITS).filter(|_| self.0.starts_with(&CUSTOMER_TAG))
    }

    fn control(self) -> u16 {
        u16::from_be_bytes([self.0[2], self.0[3]])
    }
}

impl<'a> ReceivedFrame<'a> {
    /// Completes a partial checksum, or prepares the segmentation of a merged frame.
    ///
    /// # Errors
    /// The frame is too short, or does not match its offload header.
    pub fn new(offload: &VnetHeader, bytes: &'a mut [u8]) -> Result<Self, DropReason> {
        if bytes.len() < HEADER {
            return Err(DropReason::MalformedFrame);
        }
        if offload.kind == GsoType::Whole {
            finish_checksum(offload, bytes).map_err(|_| DropReason::TrunkOffload)?;
            return Ok(Self { bytes, split: None });
        }
        let network = payload_start(bytes);
        let split = usize::from(offload.checksum_start).checked_sub(network).and_then(|start| {
            let offload = VnetHeader { checksum_start: start as u16, ..*offload };
            GsoSplitLayout::new(&offload, bytes.get(network..)?).ok()
        });
        let split = Some((network, split.ok_or(DropReason::TrunkOffload)?));
        Ok(Self { bytes, split })
    }

    /// Returns the received bytes, which include at least an Ethernet header.
    pub fn bytes(&self) -> &[u8] {
        self.bytes
    }

    /// Returns the number of wire frames that were merged into this one.
    pub fn frames(&self) -> usize {
        self.split.map_or(1, |(_, split)| split.packets())
    }

    /// Writes wire frame `number` to `out`, with `tag` inserted before the EtherType. Returns its length, or
    /// `None` if it does not fit.
    pub fn write(&self, number: usize, tag: Option<Tag>, out: &mut [u8]) -> Option<usize> {
        let Some((network, split)) = self.split else {
            return retag(self.bytes, ADDRESSES..self.bytes.len(), tag, out);
        };
        let at = retag(self.bytes, ADDRESSES..network, tag, out)?;
        let (packet, out) = (&self.bytes[network..], out.get_mut(at..at + split.largest())?);
        let payload = &packet[split.write_headers(packet, number, out)];
        out[split.headers()..][..payload.len()].copy_from_slice(payload);
        Some(at + split.headers() + payload.len())
    }
}

/// Returns the offset of the payload, after all tags and the EtherType. It may be beyond the end of a
/// truncated frame.
pub(crate) fn payload_start(frame: &[u8]) -> usize {
    let is_tag =
        |at: &usize| frame.get(*at..at + 2).is_some_and(|kind| kind == CUSTOMER_TAG || kind == SERVICE_TAG);
    HEADER + TAG * (ADDRESSES..).step_by(TAG).take_while(is_tag).count()
}

/// Returns the source MAC address. The frame must have a complete header.
pub fn source(frame: &[u8]) -> Mac {
    *frame[..ADDRESSES].last_chunk().expect("two addresses")
}

/// Returns whether a MAC address, or a frame's destination, is broadcast or multicast.
pub fn is_group(address: &[u8]) -> bool {
    address[0] & 1 == 1
}

/// Whether a switch would act on the frame itself: STP, LACP, LLDP and 802.1X, and Cisco's PVST+, CDP, VTP and DTP.
pub(crate) fn is_link_control(frame: &[u8]) -> bool {
    matches!(frame, [0x01, 0x80, 0xc2, 0, 0, 0..=0x0f, ..] | [0x01, 0x00, 0x0c, 0xcc, 0xcc, 0xcc | 0xcd, ..])
}

/// Writes the addresses of `frame`, then `tag`, then `frame[rest]`. Returns the length, or `None` if that does not fit.
pub(crate) fn retag(frame: &[u8], rest: Range<usize>, tag: Option<Tag>, out: &mut [u8]) -> Option<usize> {
    let tag = tag.as_ref().map_or(&[][..], |tag| &tag.0);
    let (addresses, out) = out.get_mut(..ADDRESSES + tag.len() + rest.len())?.split_at_mut(ADDRESSES);
    addresses.copy_from_slice(&frame[..ADDRESSES]);
    out[..tag.len()].copy_from_slice(tag);
    out[tag.len()..].copy_from_slice(&frame[rest]);
    Some(ADDRESSES + out.len())
}

/// Builds a broadcast from `host` that makes switches learn its port and that other hosts ignore. It is a
/// RARP request (RFC 903), like those that hypervisors send after a migration.
pub fn announcement(host: Mac, vlan: Option<Vlan>, out: &mut [u8]) -> usize {
    const RARP_REQUEST: [u8; 10] = [0x80, 0x35, 0, 1, 0x08, 0x00, 6, 4, 0, 3];
    let mut frame = [0; MIN_FRAME_LEN];
    let parts: [&[u8]; 6] = [&[0xff; 6], &host, &RARP_REQUEST, &host, &[0; 4], &host];
    frame.iter_mut().zip(parts.into_iter().flatten()).for_each(|(to, byte)| *to = *byte);
    let tag = vlan.map(|vlan| Tag::of(vlan, None));
    retag(&frame, ADDRESSES..MIN_FRAME_LEN, tag, out).expect("the buffer holds a minimum-size frame")
}
