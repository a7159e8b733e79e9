//! Determines a line's speed from the connect speed and the actual data rate, and ignores implausible values.

use holdfast_cluster::records::SessionRow;
use holdfast_protocol::Speeds;

use super::value;

/// Actual Data Rate Upstream and Downstream, and Access Loop Encapsulation (RFC 5515 §5.3, §5.4 and §5.17).
const ACTUAL_RATE_UP: u32 = 129;
const ACTUAL_RATE_DOWN: u32 = 130;

/// No broadband line is slower than this, in bit/s. A lower value is a placeholder, or is meant as kbit/s.
const SPEED_MIN: u64 = 64_000;

/// Returns whether a reported speed is plausible. An implausible speed is treated as unknown.
pub fn is_plausible(speed: u64) -> bool {
    speed >= SPEED_MIN
}

/// The actual data rates of the line; 0 where the LAC has sent none.
pub fn actual_rates(row: &SessionRow) -> Speeds {
    let rate = |number| value(row, number).map_or(0, u64::from_be_bytes);
    Speeds { tx: rate(ACTUAL_RATE_DOWN), rx: rate(ACTUAL_RATE_UP) }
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
        connect.into_iter().chain(actual).filter(|speed| is_plausible(*speed)).min().unwrap_or(0)
    };
    let actual = actual_rates(row);
    Speeds { tx: lower(row.tx_speed, actual.tx), rx: lower(row.rx_speed, actual.rx) }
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
        if speed > 0
            && speed != u64::from(u32::MAX)
            && let Some(entry) = row.line.iter_mut().find(|entry| entry.number == number)
        {
            entry.value = speed.to_be_bytes().to_vec();
        }
    }
}
