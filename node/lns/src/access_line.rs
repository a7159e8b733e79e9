//! Access line attributes that the LAC reports (RFC 5515): the identity and speed of a subscriber's line.

mod line_speed;

use std::ops::RangeInclusive;

use holdfast_cluster::records::{LineAttribute, SessionRow};
use holdfast_protocol::iana::VENDOR_ADSL_FORUM;
use holdfast_protocol::message::Icrq;
pub(crate) use line_speed::update;
pub use line_speed::{actual_rates, is_plausible, speeds};

const ENCAPSULATION: u32 = 144;

/// Returns the Access Loop Encapsulation: the data link type and the two encapsulation types.
pub(crate) fn encapsulation(row: &SessionRow) -> Option<[u8; 3]> {
    value(row, ENCAPSULATION)
}

fn value<const BYTES: usize>(row: &SessionRow, number: u32) -> Option<[u8; BYTES]> {
    row.line_attribute(number)?.first_chunk().copied()
}

/// Returns the valid lengths in octets of an attribute's value (RFC 5515 §5), or `None` if the attribute is
/// not stored.
fn valid_lengths(attribute: u16) -> Option<RangeInclusive<usize>> {
    Some(match attribute {
        // Agent Circuit Id, Agent Remote Id.
        1 | 2 => 1..=63,
        // Data rates, bit/s.
        129..=138 => 8..=8,
        // Interleaving delays, ms.
        139..=142 => 4..=4,
        // Access loop encapsulation.
        144 => 3..=3,
        // Interworked function.
        254 => 4..=4,
        _ => return None,
    })
}

/// Extracts the access line attributes from an ICRQ, skipping duplicates and values of invalid length.
pub(crate) fn from_icrq(icrq: &Icrq) -> Vec<LineAttribute> {
    let mut line: Vec<LineAttribute> = Vec::new();
    let of_lines = icrq.vendor_avps.iter().filter(|avp| avp.vendor == VENDOR_ADSL_FORUM);
    for avp in of_lines {
        let fits = valid_lengths(avp.attribute).is_some_and(|octets| octets.contains(&avp.value.len()));
        let number = u32::from(avp.attribute);
        if fits && !line.iter().any(|known| known.number == number) {
            line.push(LineAttribute { number, value: avp.value.clone() });
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::SessionId;
    use holdfast_protocol::avp::VendorAvp;

    use super::*;

    #[test]
    fn only_known_well_formed_line_attributes_are_stored() {
        let avp = |vendor, attribute, value: &[u8]| VendorAvp { vendor, attribute, value: value.to_vec() };
        let vendor_avps = vec![
            avp(3561, 1, b"dslam 1/1/3"),
            avp(3561, 1, b"another"),
            avp(9, 2, b"of Cisco"),
            avp(3561, 2, &[b'x'; 64]),
            avp(3561, 130, &[0, 0, 0, 0, 5, 0xf5, 0xe1, 0]),
            avp(3561, 129, &[1, 2, 3, 4]),
            avp(3561, 145, &[5, 0, 0, 0]),
            avp(3561, 144, &[1, 2, 0]),
        ];
        let icrq = Icrq { vendor_avps, ..Icrq::new(SessionId::new(1).expect("not zero"), 7) };
        let kept: Vec<(u32, usize)> =
            from_icrq(&icrq).iter().map(|attribute| (attribute.number, attribute.value.len())).collect();
        assert_eq!(kept, [(1, 11), (130, 8), (144, 3)]);
    }
}
