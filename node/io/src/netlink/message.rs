//! The framing of netlink messages and their attributes (netlink(7)), for all netlink protocols.
//!
//! Replies are never decoded as a whole `RouteNetlinkMessage`. That fails if any attribute has an unexpected length or
//! a text that is not UTF-8, such as an interface's alias, and the object would be missing from a dump. [`decode`]
//! handles each attribute separately instead.

use std::{io, iter};

use netlink_packet_core::{
    DecodeError, DefaultNla, Emitable, NLM_F_ACK, NLM_F_REQUEST, NetlinkBuffer, NetlinkHeader, Nla, NlaBuffer,
};
use netlink_packet_route::RouteNetlinkMessage;

/// Bytes reserved for a new request, so that a route is encoded without reallocating.
const PAYLOAD_CAPACITY: usize = 128;

/// A netlink request under construction. It gets its sequence number when it is sent.
#[derive(Clone)]
pub(crate) struct NetlinkRequest {
    kind: u16,
    flags: u16,
    payload: Vec<u8>,
}

impl NetlinkRequest {
    /// Starts a request without a payload, for messages that `netlink_packet_route` does not encode.
    pub(crate) fn new(kind: u16, flags: libc::c_int) -> Self {
        let flags = NLM_F_REQUEST | NLM_F_ACK | flags as u16;
        Self { kind, flags, payload: Vec::with_capacity(PAYLOAD_CAPACITY) }
    }

    /// Encodes an rtnetlink request.
    pub(super) fn of(message: RouteNetlinkMessage, flags: libc::c_int) -> Self {
        let mut request = Self::new(message.message_type(), flags);
        message.emit(&mut request.payload).expect("attribute values are short and valid");
        request
    }

    pub(crate) fn push_bytes(&mut self, octets: &[u8]) {
        self.payload.extend_from_slice(octets);
    }

    pub(crate) fn attribute(&mut self, kind: u16, value: &[u8]) {
        DefaultNla::new(kind, value.to_vec()).emit(&mut self.payload).expect("attribute values are short");
    }

    /// The kernel then replies only if the request fails.
    pub(super) fn without_ack(self) -> Self {
        Self { flags: self.flags & !NLM_F_ACK, ..self }
    }

    pub(super) fn finish(&self, sequence: u32) -> Vec<u8> {
        let length = NetlinkHeader::LEN + self.payload.len();
        let mut octets = Vec::with_capacity(length);
        let length = u32::try_from(length).expect("a request is short");
        let header = NetlinkHeader::from_wire(length, self.kind, self.flags, sequence, 0);
        header.emit(&mut octets).expect("any header can be encoded");
        octets.extend_from_slice(&self.payload);
        octets
    }
}

/// Encodes the value of a nested attribute.
pub(crate) fn attributes(all: &[(u16, Vec<u8>)]) -> Vec<u8> {
    let mut inner = NetlinkRequest::new(0, 0);
    all.iter().for_each(|(kind, value)| inner.attribute(*kind, value));
    inner.payload
}

/// Returns the value of the first attribute of type `wanted`.
pub(crate) fn attribute(attributes: &[u8], wanted: u16) -> Option<&[u8]> {
    split_attributes(attributes).find(|it| it.kind_bare() == wanted).map(|it| it.value())
}

/// Returns the attributes that `parse` accepts.
pub(super) fn decode<T>(
    attributes: &[u8],
    parse: impl Fn(&NlaBuffer<'_>) -> Result<T, DecodeError>,
) -> impl Iterator<Item = T> {
    split_attributes(attributes).filter_map(move |it| parse(&it).ok())
}

/// Splits a datagram into its complete messages.
pub(super) fn messages(mut datagram: &[u8]) -> impl Iterator<Item = NetlinkBuffer<&[u8]>> {
    iter::from_fn(move || {
        let message = (!datagram.is_empty()).then(|| NetlinkBuffer::new(datagram))?.ok()?;
        datagram = skip_padded(datagram, message.length() as usize);
        Some(message)
    })
}

/// Returns the result of a request, if `message` is the last one of the reply.
pub(super) fn outcome(message: &NetlinkBuffer<&[u8]>) -> Option<io::Result<()>> {
    let is_last = matches!(message.message_type().into(), libc::NLMSG_DONE | libc::NLMSG_ERROR);
    is_last.then(|| match message.payload().first_chunk().map_or(0, |code| i32::from_ne_bytes(*code)) {
        0 => Ok(()),
        code => Err(io::Error::from_raw_os_error(code.wrapping_neg())),
    })
}

pub(super) fn parse_u32(octets: &[u8]) -> Option<u32> {
    octets.try_into().map(u32::from_ne_bytes).ok()
}

/// Decodes a NUL-terminated string. Unlike `netlink_packet_core`, Linux allows names that are not UTF-8.
pub(super) fn parse_c_string(octets: &[u8]) -> String {
    let end = octets.iter().position(|octet| *octet == 0).unwrap_or(octets.len());
    String::from_utf8_lossy(&octets[..end]).into_owned()
}

/// Unlike `NlasIterator`, this also returns the attributes before a malformed one.
fn split_attributes(mut attributes: &[u8]) -> impl Iterator<Item = NlaBuffer<'_>> {
    iter::from_fn(move || {
        let attribute = (!attributes.is_empty()).then(|| NlaBuffer::new(attributes))?.ok()?;
        attributes = skip_padded(attributes, attribute.length().into());
        Some(attribute)
    })
}

fn skip_padded(octets: &[u8], length: usize) -> &[u8] {
    octets.get(length.next_multiple_of(4)..).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_carries_its_length_and_padded_attributes() {
        let mut request = NetlinkRequest::new(libc::RTM_NEWROUTE, libc::NLM_F_CREATE);
        request.attribute(7, &[1, 2, 3]);
        let octets = request.finish(9);
        assert_eq!(octets[..4], 24u32.to_ne_bytes());
        assert_eq!(octets[4..6], libc::RTM_NEWROUTE.to_ne_bytes());
        assert_eq!(octets[8..12], 9u32.to_ne_bytes());
        assert_eq!(octets[16..18], 7u16.to_ne_bytes());
        assert_eq!(octets[20..], [1, 2, 3, 0]);
    }
}
