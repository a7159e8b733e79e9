//! Converts the access line AVPs of L2TP (RFC 5515) to the DSL Forum's RADIUS attributes (RFC 4679). The numbers are
//! the same, but some values are encoded differently.

use holdfast_cluster::records::LineAttribute;
use holdfast_config::radius_attributes::dictionary::vendor::ADSL_FORUM;

use super::builder::Builder;

/// Attribute numbers of Access-Loop-Encapsulation and IWF-Session.
const ENCAPSULATION: u32 = 144;
const INTERWORKED: u32 = 254;

/// Appends the RADIUS attributes for a session's access line AVPs.
pub(crate) fn append_attributes<'a>(packet: &mut Builder, line: impl IntoIterator<Item = &'a LineAttribute>) {
    for LineAttribute { number, value } in line {
        let Ok(kind) = u8::try_from(*number) else { continue };
        match (*number, &value[..]) {
            // Rates in bit/s have 64 bits in L2TP but 32 in RADIUS, so higher rates saturate.
            (129..=138, rate) => {
                let Some(rate) = rate.first_chunk().map(|octets| u64::from_be_bytes(*octets)) else {
                    continue;
                };
                let rate = u32::try_from(rate).unwrap_or(u32::MAX);
                packet.vendor(ADSL_FORUM, kind, &rate.to_be_bytes());
            }
            // The data link codes for AAL5 and Ethernet are 0 and 1 in L2TP, but 1 and 2 in RADIUS.
            (ENCAPSULATION, [data_link, rest @ ..]) => {
                let value = [&[data_link.saturating_add(1)], rest].concat();
                packet.vendor(ADSL_FORUM, kind, &value);
            }
            (INTERWORKED, [0, 0, 0, 0]) => {}
            (INTERWORKED, _) => _ = packet.vendor(ADSL_FORUM, kind, &[]),
            (_, value) => _ = packet.vendor(ADSL_FORUM, kind, value),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::radius::{Code, Packet};

    #[test]
    fn access_line_avps_are_encoded_as_in_rfc_4679() {
        let attribute = |number, value: &[u8]| LineAttribute { number, value: value.to_vec() };
        let line = [
            attribute(1, b"dslam 1/1/3"),
            attribute(129, &40_000_000_u64.to_be_bytes()),
            attribute(130, &10_000_000_000_u64.to_be_bytes()),
            attribute(139, &8_u32.to_be_bytes()),
            attribute(144, &[1, 2, 0]),
            attribute(254, &[0, 0, 0, 1]),
        ];
        let mut builder = Builder::new(Code::ACCESS_REQUEST, 1);
        append_attributes(&mut builder, &line);
        append_attributes(&mut builder, &[attribute(254, &[0; 4])]);
        let octets = builder.finish_request(b"s").expect("packet fits");
        let packet = Packet::parse(&octets).expect("well formed");
        let sent: Vec<(u8, Vec<u8>)> = packet
            .attributes()
            .flat_map(|attribute| attribute.of_vendor().collect::<Vec<_>>())
            .map(|inside| (inside.kind, inside.value.to_vec()))
            .collect();
        let expected: [(u8, &[u8]); 5] = [
            (1, b"dslam 1/1/3"),
            (129, &[0x02, 0x62, 0x5a, 0]),
            (130, &[0xff; 4]),
            (139, &[0, 0, 0, 8]),
            (144, &[2, 2, 0]),
        ];
        assert_eq!(sent, expected.map(|(kind, value)| (kind, value.to_vec())));
        // IWF-Session is the only attribute without a value, so search the raw bytes for it.
        let interworked = octets.windows(6).filter(|octets| **octets == [0, 0, 0x0d, 0xe9, 254, 2]);
        assert_eq!(interworked.count(), 1);
    }
}
