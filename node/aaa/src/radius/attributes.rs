//! RADIUS attributes: typed readers for their values.

use std::net::{Ipv4Addr, Ipv6Addr};

use holdfast_config::radius_attributes::dictionary::attribute;
use ipnet::Ipv6Net;

use super::error::AttributeValueError;

/// Size of an attribute's Type and Length fields.
pub(crate) const ATTRIBUTE_HEADER: usize = 2;
/// Maximum length of an attribute value in octets.
pub(crate) const MAX_VALUE_LEN: usize = 253;
/// The highest valid tag value (RFC 2868 §3.1).
pub(super) const LAST_TAG: u8 = 0x1f;

/// A standard attribute, or a sub-attribute of Vendor-Specific.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attribute<'a> {
    /// The vendor ID, or `None` for a standard attribute.
    pub vendor: Option<u32>,
    /// The attribute type.
    pub kind: u8,
    /// The value. It is empty only in attributes from [`super::Packet::with_empty`].
    pub value: &'a [u8],
}

impl<'a> Attribute<'a> {
    /// Creates a standard attribute.
    pub fn new(kind: u8, value: &'a [u8]) -> Self {
        Self { vendor: None, kind, value }
    }

    /// Parses the value as a 32-bit integer.
    pub fn u32(&self) -> Result<u32, AttributeValueError> {
        self.fixed("must be 4 octets long").map(u32::from_be_bytes)
    }

    /// Parses the value as an IPv4 address.
    pub fn ipv4(&self) -> Result<Ipv4Addr, AttributeValueError> {
        self.fixed::<4>("must be an IPv4 address").map(Ipv4Addr::from)
    }

    /// Parses the value as an IPv6 address.
    pub fn ipv6(&self) -> Result<Ipv6Addr, AttributeValueError> {
        self.fixed::<16>("must be an IPv6 address").map(Ipv6Addr::from)
    }

    /// Parses the value as an IPv6 prefix (RFC 3162 §2.3): a reserved octet, the length in bits, and the
    /// prefix octets. Host bits should be zero, but are cleared rather than rejected, because some databases
    /// store a host address.
    pub fn prefix(&self) -> Result<Ipv6Net, AttributeValueError> {
        let wrong = self.wrong("must be an IPv6 prefix");
        let (&[_, bits], octets) = self.value.split_first_chunk::<2>().ok_or(wrong)?;
        let mut address = [0; 16];
        let known = address.get_mut(..octets.len()).ok_or(wrong)?;
        known.copy_from_slice(octets);
        let net = Ipv6Net::new(address.into(), bits).map_err(|_| wrong)?;
        Ok(net.trunc())
    }

    /// Parses the value as UTF-8 text without control characters other than tabs. Trims the trailing NULs and
    /// white space that some servers and databases append.
    pub fn text(&self) -> Result<&'a str, AttributeValueError> {
        let is_text = |octet: &u8| *octet != 0 && !octet.is_ascii_whitespace();
        let end = self.value.iter().rposition(is_text).map_or(0, |at| at + 1);
        std::str::from_utf8(&self.value[..end])
            .ok()
            .filter(|text| !text.is_empty() && !text.chars().any(|c| c.is_control() && c != '\t'))
            .ok_or(self.wrong("must be text"))
    }

    /// Parses a tagged 24-bit integer (RFC 2868 §3.1). Tag 0 means untagged.
    pub fn tagged_u24(&self) -> Result<(u8, u32), AttributeValueError> {
        let [tag, a, b, c] = self.fixed("must be a tag and 3 octets")?;
        Ok((tag, u32::from_be_bytes([0, a, b, c])))
    }

    /// Splits the value into its optional tag (0 if absent) and the remaining octets.
    pub fn tagged_octets(&self) -> (u8, &'a [u8]) {
        match self.value {
            [tag @ 0..=LAST_TAG, rest @ ..] => (*tag, rest),
            all => (0, all),
        }
    }

    /// Iterates over the sub-attributes of a Vendor-Specific attribute (RFC 2865 §5.26). Stops at data that
    /// is not in type-length-value format, because vendors may use other formats.
    pub fn of_vendor(&self) -> impl Iterator<Item = Attribute<'a>> + use<'a> {
        let inside = (self.vendor.is_none() && self.kind == attribute::VENDOR_SPECIFIC).then_some(self.value);
        let (vendor, mut rest) = match inside.and_then(|value| value.split_first_chunk()) {
            Some((vendor, rest)) => (u32::from_be_bytes(*vendor), rest),
            None => (0, &[][..]),
        };
        let next = move || {
            let [kind, length, ..] = rest else { return None };
            let whole = rest.get(..usize::from(*length))?;
            let value = whole.get(ATTRIBUTE_HEADER..)?;
            rest = &rest[whole.len()..];
            Some(Attribute { vendor: Some(vendor), kind: *kind, value })
        };
        std::iter::from_fn(next).filter(|attribute| !attribute.value.is_empty())
    }

    /// Builds the error for an invalid value of this attribute.
    pub fn wrong(&self, expected: &'static str) -> AttributeValueError {
        AttributeValueError { vendor: self.vendor, kind: self.kind, expected }
    }

    fn fixed<const N: usize>(&self, expected: &'static str) -> Result<[u8; N], AttributeValueError> {
        self.value.try_into().map_err(|_| self.wrong(expected))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    use crate::radius::{AttributeTooLong, Builder, Code, Packet};

    fn attribute(value: &[u8]) -> Attribute<'_> {
        Attribute::new(97, value)
    }

    #[test]
    fn values_of_each_type_round_trip() {
        let secret = b"s";
        let net: Ipv6Net = "2001:db8:40::/44".parse().expect("a prefix");
        let octets = Builder::new(Code::ACCESS_ACCEPT, 1)
            .u32(27, 0x0102_0304)
            .text(18, "hello")
            .ipv4(8, [10, 0, 0, 1].into())
            .ipv6(95, Ipv6Addr::LOCALHOST)
            .prefix(97, net)
            .tagged_u24(64, 1, 3)
            .tagged_octets(66, 1, b"192.0.2.1")
            .tagged_octets(67, 0, b"192.0.2.2")
            .tagged_octets(90, 0, b"\x01x")
            .vendor(311, 28, &[10, 0, 0, 53])
            .octets(25, b"")
            .finish_reply(secret, &[0; 16])
            .expect("packet fits");
        let packet = Packet::parse(&octets).expect("well-formed");
        let a: Vec<_> = packet.attributes().collect();
        assert_eq!(a.len(), 10, "the empty one is left out");
        assert_eq!(a[0].u32(), Ok(0x0102_0304));
        assert_eq!(a[1].text(), Ok("hello"));
        assert_eq!(a[2].ipv4(), Ok([10, 0, 0, 1].into()));
        assert_eq!(a[3].ipv6(), Ok(Ipv6Addr::LOCALHOST));
        assert_eq!((a[4].prefix(), a[4].value.len()), (Ok(net), 8));
        assert_eq!(a[5].tagged_u24(), Ok((1, 3)));
        assert_eq!(a[6].tagged_octets(), (1, &b"192.0.2.1"[..]));
        assert_eq!(a[7].tagged_octets(), (0, &b"192.0.2.2"[..]));
        assert_eq!(a[8].tagged_octets(), (0, &b"\x01x"[..]));
        let inside: Vec<_> = a[9].of_vendor().collect();
        assert_eq!(inside.len(), 1);
        assert_eq!((inside[0].vendor, inside[0].kind), (Some(311), 28));
        assert_eq!(inside[0].ipv4(), Ok([10, 0, 0, 53].into()));
    }

    #[test]
    fn malformed_values_are_rejected_or_normalized() {
        let wrong = |value: &[u8]| attribute(value).prefix().unwrap_err().expected;
        assert_eq!(wrong(&[0]), "must be an IPv6 prefix");
        assert_eq!(wrong(&[0, 129]), "must be an IPv6 prefix");
        assert_eq!(wrong(&[0; 19]), "must be an IPv6 prefix");
        let with_host_bits = attribute(&[0, 8, 0x20, 0x01]).prefix();
        assert_eq!(with_host_bits, Ok("2000::/8".parse().expect("a prefix")));
        assert_eq!(attribute(&[0, 0]).prefix(), Ok(Ipv6Net::default()));
        assert_eq!(
            Attribute::new(27, &[1]).u32().unwrap_err().to_string(),
            "Session-Timeout: must be 4 octets long"
        );
        let of_vendor = Attribute { vendor: Some(14988), ..Attribute::new(8, b"\xff") };
        assert_eq!(of_vendor.text().unwrap_err().to_string(), "Mikrotik-Rate-Limit: must be text");
        assert_eq!(Attribute::new(18, b"ok\0\0").text(), Ok("ok"));
        assert_eq!(Attribute::new(22, b"a\tb \r\n").text(), Ok("a\tb"));
        assert!(Attribute::new(18, b"\0").text().is_err());
        assert!(Attribute::new(18, b"a\x1b[2J").text().is_err(), "no control characters");
    }

    #[test]
    fn vendor_parsing_stops_at_non_tlv_data() {
        let of = |value: &[u8]| -> Vec<(u8, usize)> {
            let outer = Attribute::new(attribute::VENDOR_SPECIFIC, value);
            outer.of_vendor().map(|a| (a.kind, a.value.len())).collect()
        };
        assert_eq!(of(&[0, 0, 1, 55, 1, 3, 7, 2, 4, 0, 0]), [(1, 1), (2, 2)]);
        assert_eq!(of(&[0, 0, 1, 55, 1, 3, 7, 2, 9]), [(1, 1)]);
        assert_eq!(of(&[0, 0, 1, 55, 1, 0]), []);
        assert_eq!(of(&[0, 0, 1, 55, 1, 1]), []);
        assert_eq!(of(&[0, 0, 1, 55, 1, 2, 2, 3, 9]), [(2, 1)]);
        assert_eq!(of(&[0, 0, 1]), []);
    }

    #[test]
    fn overflow_error_names_the_attribute() {
        let mut long = Builder::new(Code::ACCESS_REQUEST, 0);
        assert_eq!(long.text(1, &"x".repeat(254)).finish_request(b"s"), Err(AttributeTooLong(1)));
        let mut many = Builder::new(Code::ACCESS_REQUEST, 0);
        for _ in 0..17 {
            many.octets(25, &[0; MAX_VALUE_LEN]);
        }
        assert_eq!(many.finish_request(b"s"), Err(AttributeTooLong(25)));
        let mut vendor = Builder::new(Code::ACCESS_REQUEST, 0);
        assert_eq!(vendor.vendor(9, 1, &[0; 300]).finish_request(b"s"), Err(AttributeTooLong(26)));
    }

    proptest! {
        #[test]
        fn arbitrary_attributes_round_trip(
            attributes in prop::collection::vec((1..=255_u8, prop::collection::vec(any::<u8>(), 1..=253)), 0..12),
            id: u8,
        ) {
            let mut builder = Builder::new(Code::ACCOUNTING_REQUEST, id);
            for (kind, value) in &attributes {
                builder.octets(*kind, value);
            }
            let octets = builder.finish_request(b"secret").expect("packet fits");
            let packet = Packet::parse(&octets).expect("well-formed");
            prop_assert_eq!(packet.id(), id);
            let read: Vec<_> = packet.attributes().map(|a| (a.kind, a.value.to_vec())).collect();
            prop_assert_eq!(read, attributes);
        }

        #[test]
        fn ipv6_prefixes_round_trip(address: u128, bits in 0..=128_u8) {
            let net = Ipv6Net::new(address.into(), bits).expect("a length").trunc();
            let octets = Builder::new(Code::ACCESS_ACCEPT, 0).prefix(97, net).finish_request(b"s").expect("packet fits");
            let read = Packet::parse(&octets).expect("well-formed").first(97).expect("one").prefix();
            prop_assert_eq!(read, Ok(net));
        }
    }
}
