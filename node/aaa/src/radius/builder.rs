//! Writes RADIUS attributes into a packet, and signs it.

use std::fmt;
use std::io::{self, Write};
use std::net::{Ipv4Addr, Ipv6Addr};

use holdfast_config::radius_attributes::dictionary::{Code, attribute};
use ipnet::Ipv6Net;

use super::attributes::{ATTRIBUTE_HEADER, LAST_TAG, MAX_VALUE_LEN};
use super::authenticator;
use super::error::AttributeTooLong;
use super::packet::{HEADER, MAX_PACKET_LEN};

/// Builds a RADIUS packet. If an attribute does not fit, the `finish_*` methods return an error. Empty values
/// are omitted (RFC 2865 §5).
#[derive(Clone)]
pub struct Builder {
    octets: Vec<u8>,
    /// Offset of the Message-Authenticator value.
    message_authenticator: Option<usize>,
    too_long: Option<AttributeTooLong>,
}

/// Omits the attributes, which may contain passwords.
impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Builder({} octets)", self.octets.len())
    }
}

impl Builder {
    /// Starts a packet without attributes.
    pub fn new(code: Code, id: u8) -> Self {
        let mut octets = Vec::with_capacity(512);
        octets.extend([code.0, id]);
        octets.resize(HEADER, 0);
        Self { octets, message_authenticator: None, too_long: None }
    }

    /// Changes the packet's Identifier.
    pub(crate) fn set_id(&mut self, id: u8) -> &mut Self {
        self.octets[1] = id;
        self
    }

    /// Returns the packet's code.
    pub fn code(&self) -> Code {
        Code(self.octets[0])
    }

    /// Returns an error if any attribute appended so far did not fit.
    pub fn fits(&self) -> Result<(), AttributeTooLong> {
        self.too_long.map_or(Ok(()), Err)
    }

    /// Returns whether both builders contain the same packet bytes.
    pub fn is_same(&self, other: &Self) -> bool {
        self.octets == other.octets
    }

    /// Appends a 32-bit integer attribute.
    pub fn u32(&mut self, kind: u8, value: u32) -> &mut Self {
        self.octets(kind, &value.to_be_bytes())
    }

    /// Appends a text attribute.
    pub fn text(&mut self, kind: u8, value: &str) -> &mut Self {
        self.octets(kind, value.as_bytes())
    }

    /// Appends a text attribute of numbers or an address.
    pub(crate) fn formatted(&mut self, kind: u8, value: fmt::Arguments<'_>) -> &mut Self {
        let mut text = io::Cursor::new([0; 64]);
        text.write_fmt(value).expect("two numbers or an address fit");
        self.octets(kind, &text.get_ref()[..text.position() as usize])
    }

    /// Appends an IPv4 address attribute.
    pub fn ipv4(&mut self, kind: u8, value: Ipv4Addr) -> &mut Self {
        self.octets(kind, &value.octets())
    }

    /// Appends an IPv6 address attribute.
    pub fn ipv6(&mut self, kind: u8, value: Ipv6Addr) -> &mut Self {
        self.octets(kind, &value.octets())
    }

    /// Appends an IPv6 prefix attribute, with only as many octets as the prefix length needs.
    pub fn prefix(&mut self, kind: u8, value: Ipv6Net) -> &mut Self {
        let bits = value.prefix_len();
        let octets = value.trunc().addr().octets();
        let mut written = vec![0, bits];
        written.extend(&octets[..usize::from(bits).div_ceil(8)]);
        self.octets(kind, &written)
    }

    /// Appends a tagged 24-bit integer attribute.
    pub fn tagged_u24(&mut self, kind: u8, tag: u8, value: u32) -> &mut Self {
        let [_, a, b, c] = value.to_be_bytes();
        self.octets(kind, &[tag, a, b, c])
    }

    /// Appends a tagged string attribute. Tag 0 is omitted, unless the first octet of the value looks like a
    /// tag.
    pub fn tagged_octets(&mut self, kind: u8, tag: u8, value: &[u8]) -> &mut Self {
        match value.first() {
            None => self,
            Some(first) if tag == 0 && *first > LAST_TAG => self.octets(kind, value),
            Some(_) => self.octets(kind, &[&[tag], value].concat()),
        }
    }

    /// Appends a Vendor-Specific attribute with one sub-attribute.
    pub fn vendor(&mut self, vendor: u32, kind: u8, value: &[u8]) -> &mut Self {
        let Ok(length) = u8::try_from(value.len() + ATTRIBUTE_HEADER) else {
            self.too_long.get_or_insert(AttributeTooLong(attribute::VENDOR_SPECIFIC));
            return self;
        };
        let written = [&vendor.to_be_bytes()[..], &[kind, length], value].concat();
        self.octets(attribute::VENDOR_SPECIFIC, &written)
    }

    /// Appends an attribute, truncated to the maximum length. Use this for externally supplied values.
    pub(crate) fn clipped(&mut self, kind: u8, value: &[u8]) -> &mut Self {
        self.octets(kind, &value[..value.len().min(MAX_VALUE_LEN)])
    }

    /// Appends an attribute with a raw value.
    pub fn octets(&mut self, kind: u8, value: &[u8]) -> &mut Self {
        let fits = value.len() <= MAX_VALUE_LEN
            && self.octets.len() + ATTRIBUTE_HEADER + value.len() <= MAX_PACKET_LEN;
        match u8::try_from(value.len() + ATTRIBUTE_HEADER) {
            Ok(_) if value.is_empty() => {}
            Ok(length) if fits => {
                self.octets.extend([kind, length]);
                self.octets.extend(value);
            }
            Ok(_) | Err(_) => {
                self.too_long.get_or_insert(AttributeTooLong(kind));
            }
        }
        self
    }

    /// Reserves space for Message-Authenticator, which is computed when the packet is finished. It should be
    /// the first attribute (CVE-2024-3596).
    pub fn message_authenticator(&mut self) -> &mut Self {
        if self.message_authenticator.is_none() {
            self.message_authenticator = Some(self.octets.len() + ATTRIBUTE_HEADER);
            self.octets(attribute::MESSAGE_AUTHENTICATOR, &[0; 16]);
        }
        self
    }

    /// Finishes an Access-Request or Status-Server packet with a random authenticator. Appends
    /// Message-Authenticator, unless space was already reserved for it.
    pub(crate) fn finish_access(
        &mut self,
        secret: &[u8],
        random_authenticator: [u8; 16],
    ) -> Result<Vec<u8>, AttributeTooLong> {
        self.message_authenticator();
        let mut octets = self.sealed(secret, random_authenticator)?;
        octets[4..HEADER].copy_from_slice(&random_authenticator);
        Ok(octets)
    }

    /// Finishes an accounting, CoA or Disconnect request, whose authenticator is a signature (RFC 2866 §3,
    /// RFC 5176 §2.3).
    pub fn finish_request(&mut self, secret: &[u8]) -> Result<Vec<u8>, AttributeTooLong> {
        self.finish_signed(secret, [0; 16])
    }

    /// Finishes a reply to the request with this authenticator.
    pub fn finish_reply(
        &mut self,
        secret: &[u8],
        request_authenticator: &[u8; 16],
    ) -> Result<Vec<u8>, AttributeTooLong> {
        self.finish_signed(secret, *request_authenticator)
    }

    fn finish_signed(&mut self, secret: &[u8], authenticator: [u8; 16]) -> Result<Vec<u8>, AttributeTooLong> {
        let mut octets = self.sealed(secret, authenticator)?;
        let signature = authenticator::signature(&octets, &authenticator, secret);
        octets[4..HEADER].copy_from_slice(&signature);
        Ok(octets)
    }

    /// Fills in the length and Message-Authenticator, and returns the packet.
    fn sealed(&mut self, secret: &[u8], authenticator: [u8; 16]) -> Result<Vec<u8>, AttributeTooLong> {
        if let Some(too_long) = self.too_long {
            return Err(too_long);
        }
        let mut octets = std::mem::take(&mut self.octets);
        let length = u16::try_from(octets.len()).expect("a packet is bounded");
        octets[2..4].copy_from_slice(&length.to_be_bytes());
        if let Some(at) = self.message_authenticator.take() {
            let digest = authenticator::message_authenticator(&octets, at, &authenticator, secret);
            octets[at..at + digest.len()].copy_from_slice(&digest);
        }
        Ok(octets)
    }
}
