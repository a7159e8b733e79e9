//! The stored state of a session that is one of a customer's lines, and the line's resulting preference.

use holdfast_cluster::records::{MultiLine, SessionRow};
use holdfast_dataplane::bond::BondMode;

use crate::bonding::BondObstacle;

/// Higher metrics count as this one, because the two highest bits say whether the line is usable.
pub const METRIC_MAX: u32 = u32::MAX >> 2;
const SILENT: u32 = 1 << 30;
const NOT_OPEN: u32 = 1 << 31;

/// A subscriber's settings for having several lines.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LineSettings {
    /// The metric of the first policy with `multi_line`. Without such a policy, the session shares no address.
    pub metric: Option<u32>,
    /// Set if that policy bonds the lines.
    pub bond: Option<BondMode>,
    /// The line group, which joins lines with different user names.
    pub group: Option<String>,
}

/// Turns the configured metric of a session's network into the one that the forwarding tables and the announcements
/// compare.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinePreference {
    metric: u32,
    is_silent: bool,
}

/// The kind of bonding that a line got at its login.
pub fn configured_bond(line: &MultiLine) -> Option<BondMode> {
    line.is_bonded.then_some(if line.keeps_flows_whole { BondMode::Flows } else { BondMode::Packets })
}

/// How the line is bonded now, or why it is not. `None` if it is not open, or is not meant to be bonded.
pub fn bond(row: &SessionRow, is_policed: bool) -> Option<Result<BondMode, BondObstacle>> {
    let mode = configured_bond(row.grant.multi_line.as_deref()?).filter(|_| row.is_open())?;
    let mode = if row.marks.has_unequal_delays { BondMode::Flows } else { mode };
    Some(BondObstacle::of(row, is_policed).map_or(Ok(mode), Err))
}

impl LinePreference {
    pub fn of(row: &SessionRow) -> Self {
        Self {
            metric: row.grant.multi_line.as_ref().map_or(0, |line| line.metric),
            is_silent: row.marks.silent_since_unix_s.is_some(),
        }
    }

    /// A silent line loses against every other open one, and a line that is renegotiating loses against those.
    pub fn effective_metric(self, configured: u32, is_open: bool) -> u32 {
        let penalty = match (is_open, self.is_silent) {
            (false, _) => NOT_OPEN,
            (true, true) => SILENT,
            (true, false) => 0,
        };
        penalty | configured.saturating_add(self.metric).min(METRIC_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_metric_outweighs_silence_or_a_closed_link() {
        let metric = |configured, metric, is_silent, is_open| {
            LinePreference { metric, is_silent }.effective_metric(configured, is_open)
        };
        let best_first = [
            metric(5, 0, false, true),
            metric(5, 1, false, true),
            metric(u32::MAX, 9, false, true),
            metric(0, 0, true, true),
            metric(u32::MAX, 0, true, true),
            metric(0, 0, false, false),
        ];
        assert!(best_first.is_sorted_by(|a, b| a < b), "{best_first:?}");
    }
}
