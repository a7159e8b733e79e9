//! Access line attributes that the LAC reports (RFC 5515): the identity and speed of a subscriber's line.

use std::ops::RangeInclusive;

use holdfast_cluster::records::{LineAttribute, SessionRow};
use holdfast_protocol::Speeds;
use holdfast_protocol::iana::VENDOR_ADSL_FORUM;
use holdfast_protocol::message::Icrq;

/// Actual Data Rate Upstream and Downstream, and Access Loop Encapsulation (RFC 5515 §5.3, §5.4 and §5.17).
const ACTUAL_RATE_UP: u32 = 129;
const ACTUAL_RATE_DOWN: u32 = 130;
const ENCAPSULATION: u32 = 144;

/// No broadband line is slower than this, in bit/s. A lower value is a placeholder, or is meant as kbit/s.
const SPEED_MIN: u64 = 64_000;

/// Returns whether a reported speed is plausible. An implausible speed is treated as unknown.
pub fn is_plausible(speed: u64) -> bool {
    speed >= SPEED_MIN
}

/// The actual data rates of the line; 0 where the LAC has sent none.
pub fn actual_rates(row: &SessionRow) -> Speeds {
    let rate = |number| value(row, number).map_or(0, u64::from_be_bytes);
    Speeds {
        tx: rate(ACTUAL_RATE_DOWN),
        rx: rate(ACTUAL_RATE_UP),
    }
}

/// The lower of the connect speed and the actual data rate, in each direction; 0 where neither is known.
///
/// Some LACs send the speed of their own port as the connect speed, and others a profile that is below the line's rate.
pub fn speeds(row: &SessionRow) -> Speeds {
    let lower = |connect: u64, actual: u64| {
        // Ignore an actual rate that is only the connect speed in kbit/s. From 1 Mbit/s on, the value could
        // also be a slow line on a fast port, so it is kept.
        let actual = Some(actual).filter(|rate| *rate != connect / 1_000 || *rate >= 1_000_000);
        // The largest value of the 32-bit AVP only means that the line is faster than that.
        let connect = Some(connect).filter(|speed| *speed != u64::from(u32::MAX));
        connect
            .into_iter()
            .chain(actual)
            .filter(|speed| is_plausible(*speed))
            .min()
            .unwrap_or(0)
    };
    let actual = actual_rates(row);
    Speeds {
        tx: lower(row.tx_speed, actual.tx),
        rx: lower(row.rx_speed, actual.rx),
    }
}

/// Writes the nonzero speeds of a CSUN (Connect-Speed-Update-Notification) into the session's stored record.
/// They also replace the actual data rates, which a LAC cannot update.
pub(crate) fn update(row: &mut SessionRow, speeds: Speeds) {
    for (connect, speed) in [(&mut row.tx_speed, speeds.tx), (&mut row.rx_speed, speeds.rx)] {
        if speed > 0 {
            *connect = speed;
        }
    }
    for (number, speed) in [(ACTUAL_RATE_DOWN, speeds.tx), (ACTUAL_RATE_UP, speeds.rx)] {
        if speed > 0 && speed != u64::from(u32::MAX) && row.line_attribute(number).is_some() {
            row.set_line_attribute(number as u16, speed.to_be_bytes().to_vec());
        }
    }
}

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
pub fn from_icrq(icrq: &Icrq) -> Vec<LineAttribute> {
    let mut line: Vec<LineAttribute> = Vec::new();
    let of_lines = icrq
        .vendor_avps
        .iter()
        .filter(|avp| avp.vendor == VENDOR_ADSL_FORUM);
    for avp in of_lines {
        let fits = valid_lengths(avp.attribute).is_some_and(|octets| octets.contains(&avp.value.len()));
        let number = u32::from(avp.attribute);
        if fits && !line.iter().any(|known| known.number == number) {
            line.push(LineAttribute {
                number,
                value: avp.value.clone(),
            });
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
        let avp = |vendor, attribute, value: &[u8]| VendorAvp {
            vendor,
            attribute,
            value: value.to_vec(),
        };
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
        let icrq = Icrq {
            assigned_session_id: SessionId::new(1).expect("not zero"),
            call_serial: 7,
            bearer_type: None,
            physical_channel: None,
            calling_number: None,
            called_number: None,
            sub_address: None,
            vendor_avps,
        };
        let kept: Vec<(u32, usize)> = from_icrq(&icrq)
            .iter()
            .map(|attribute| (attribute.number, attribute.value.len()))
            .collect();
        assert_eq!(kept, [(1, 11), (130, 8), (144, 3)]);
    }
}
