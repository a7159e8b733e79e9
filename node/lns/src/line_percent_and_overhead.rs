//! Rate limits that follow the speed of the subscriber's line.
//!
//! A session's row stores the policy's settings and the line speeds from the LAC. Each node computes the
//! limits from them, so a new speed does not overwrite the policy, nor a new policy the speed.

use holdfast_cluster::records::{Grant, LineRateRow, SessionRow};
use holdfast_dataplane::rate::{AccessLine, Medium, RateLimit, RateLimits};
use serde::{Deserialize, Serialize};

use crate::access_line;

/// PPP (2), PPPoE (6), and Ethernet with its FCS (18), in bytes.
const PPPOE: u8 = 26;
const VLAN_TAG: u8 = 4;
/// Ethernet's preamble and inter-frame gap.
const ETHERNET_GAP: u8 = 20;
/// PTM's start and end of frame, and its CRC.
const PTM_FRAME: u8 = 4;
/// The values of the Access Loop Encapsulation AVP (RFC 5515 §5.17).
const DATA_LINK_ATM: u8 = 0;
const UNTAGGED: u8 = 1;
const TAGGED: u8 = 2;

/// The framing of the access line. The discriminants are stored in `LineRateRow`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LineType {
    /// ATM if the LAC reports it, and otherwise PTM.
    #[default]
    Auto = 0,
    /// PPPoE on Ethernet.
    Ethernet = 1,
    /// PPPoE on VDSL2 or G.fast.
    Ptm = 2,
    /// PPPoE or PPPoA on ADSL.
    Atm = 3,
}

/// A policy's settings for limiting one direction to a share of the line speed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineRatePolicy {
    /// The limit as a percentage of the line speed, or 0 for no such limit.
    pub percent: u8,
    /// The line's framing, which determines the default overhead.
    pub line_type: LineType,
    /// Overhead in bytes per packet, or `None` to derive it from the line type.
    pub overhead: Option<u8>,
}

impl LineRatePolicy {
    /// Whether the rate limit follows the line.
    pub fn is_set(&self) -> bool {
        self.percent > 0
    }

    /// The upstream and downstream settings of a grant.
    pub fn of(grant: &Grant) -> [Self; 2] {
        [grant.line_up, grant.line_down].map(|rate| rate.map_or_else(Self::default, Self::from_row))
    }

    /// Returns the allowed rate and the framing of the session's line, if a percentage is set and `speed` is
    /// known.
    pub fn line(&self, row: &SessionRow, speed: u64) -> Option<AccessLine> {
        if !self.is_set() || speed == 0 {
            return None;
        }
        let reported = access_line::encapsulation(row);
        let medium = match (self.line_type, reported) {
            (LineType::Ethernet, _) => Medium::Ethernet,
            (LineType::Atm, _) | (LineType::Auto, Some([DATA_LINK_ATM, ..])) => Medium::Atm,
            (LineType::Ptm | LineType::Auto, _) => Medium::Ptm,
        };
        Some(AccessLine {
            rate: speed.saturating_mul(self.percent.into()) / 100,
            medium,
            overhead: self.overhead.unwrap_or_else(|| overhead(medium, reported.unwrap_or_default())),
        })
    }

    fn from_row(row: LineRateRow) -> Self {
        let types = [LineType::Auto, LineType::Ethernet, LineType::Ptm, LineType::Atm];
        let byte = |number: u32| u8::try_from(number).unwrap_or(u8::MAX);
        Self {
            percent: byte(row.percent),
            line_type: types.get(row.line_type as usize).copied().unwrap_or_default(),
            overhead: row.overhead.map(byte),
        }
    }

    /// The stored form, or `None` unless [`Self::is_set`].
    pub fn to_row(self) -> Option<LineRateRow> {
        self.is_set().then(|| LineRateRow {
            percent: self.percent.into(),
            line_type: self.line_type as u32,
            overhead: self.overhead.map(u32::from),
        })
    }
}

/// The rate limits of a PPP session.
pub fn limits(row: &SessionRow) -> RateLimits {
    let service = &row.grant.service;
    let ([up, down], speeds) = (LineRatePolicy::of(&row.grant), access_line::speeds(row));
    RateLimits {
        up: RateLimit::on_line(service.rate_up, service.burst_up, up.line(row, speeds.rx)),
        down: RateLimit::on_line(service.rate_down, service.burst_down, down.line(row, speeds.tx)),
        ..RateLimits::default()
    }
}

/// Returns the overhead in bytes per packet. If the LAC reports no encapsulation, assumes the common one: a
/// VLAN tag, except on ATM.
fn overhead(medium: Medium, [_, tagging, aal5]: [u8; 3]) -> u8 {
    let tag = |is_tagged: bool| if is_tagged { VLAN_TAG } else { 0 };
    match (medium, aal5) {
        (Medium::Ethernet, _) => PPPOE + ETHERNET_GAP + tag(tagging != UNTAGGED),
        (Medium::Ptm, _) => PPPOE + PTM_FRAME + tag(tagging != UNTAGGED),
        // PPPoA with and without LLC (RFC 2364). All figures include the AAL5 trailer.
        (Medium::Atm, 1) => 14,
        (Medium::Atm, 2) => 10,
        // Bridged Ethernet (RFC 2684). An LLC header adds 8 bytes, and the Ethernet FCS adds 4.
        (Medium::Atm, 5) => 44 + tag(tagging == TAGGED), // LLC and FCS
        (Medium::Atm, 7) => 36 + tag(tagging == TAGGED), // FCS only
        (Medium::Atm, 8) => 32 + tag(tagging == TAGGED), // Neither
        (Medium::Atm, _) => 40 + tag(tagging == TAGGED), // LLC only, or not reported
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::records::LineAttribute;
    use holdfast_protocol::Speeds;

    use super::*;

    fn row(connect: u64, line: &[(u32, &[u8])]) -> SessionRow {
        let attribute =
            |(number, value): &(u32, &[u8])| LineAttribute { number: *number, value: value.to_vec() };
        SessionRow { tx_speed: connect, line: line.iter().map(attribute).collect(), ..SessionRow::default() }
    }

    #[test]
    fn overhead_follows_the_line_type_and_the_reported_encapsulation() {
        for (line_type, overhead, reported, expected) in [
            (LineType::Auto, None, &[][..], (Medium::Ptm, 34)),
            (LineType::Auto, None, &[1, 1, 0], (Medium::Ptm, 30)),
            (LineType::Auto, None, &[0, 0, 2], (Medium::Atm, 10)),
            (LineType::Auto, None, &[0, 2, 6], (Medium::Atm, 44)),
            (LineType::Auto, Some(0), &[0, 2, 6], (Medium::Atm, 0)),
            (LineType::Atm, None, &[], (Medium::Atm, 40)),
            (LineType::Ethernet, None, &[0, 0, 2], (Medium::Ethernet, 50)),
        ] {
            let mut row = row(0, &[(144, reported)]);
            row.grant.line_down = LineRatePolicy { percent: 90, line_type, overhead }.to_row();
            let [up, down] = LineRatePolicy::of(&row.grant);
            let line = down.line(&row, 1_000).expect("a rate is set");
            assert_eq!((line.rate, (line.medium, line.overhead)), (900, expected));
            assert_eq!((up.line(&row, 1_000), down.line(&row, 0)), (None, None));
        }
    }

    #[test]
    fn lower_of_connect_speed_and_actual_rate_applies_until_a_speed_update() {
        const SATURATED: u64 = u32::MAX as u64;
        const M: u64 = 1_000_000;
        for (connect, actual, expected) in [
            (9 * M, 0, 9 * M),
            (0, 7 * M, 7 * M),
            (9 * M, 7 * M, 7 * M),
            (5 * M, 7 * M, 5 * M),
            (1, 0, 0),
            (1_000, 0, 0),
            (64_000, 0, 64_000),
            (1_000, 40 * M, 40 * M),
            (40 * M, 39_000, 40 * M),
            (250 * M, 250_000, 250 * M),
            (1_000 * M, M, M),
            (SATURATED, 1 << 33, 1 << 33),
            (SATURATED, 0, 0),
        ] {
            let mut row = row(connect, &[(130, &u64::to_be_bytes(actual))]);
            assert_eq!(access_line::speeds(&row).tx, expected);
            access_line::update(&mut row, Speeds { tx: 0, rx: 3 * M });
            assert_eq!(access_line::speeds(&row), Speeds { tx: expected, rx: 3 * M });
            access_line::update(&mut row, Speeds { tx: 20 * M, rx: 0 });
            assert_eq!(access_line::speeds(&row), Speeds { tx: 20 * M, rx: 3 * M });
        }
    }
}
