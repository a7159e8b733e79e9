//! Decides where the loss of a whole LAC has its cause, for the list of problems.

use holdfast_api::{FaultParty, LacInfo};

use super::MeasurementBin;

/// See [`is_lossy`].
const LOSS_PERCENT: f64 = 1.0;
const LOSSY_LINES_MIN: u64 = 3;
/// Other lines or LACs share a loss if they have at least this part of it.
const SIMILAR: f64 = 0.3;

/// Whether a LAC has at least 1 % loss, on at least three lines and a tenth of all.
pub(super) fn is_lossy(loss_percent: f64, lossy_lines: u64, lines: u64) -> bool {
    loss_percent >= LOSS_PERCENT && lossy_lines >= LOSSY_LINES_MIN.max(lines / 10)
}

/// Whether the measurements can tell if a LAC is lossy.
pub fn is_measured(lac: &LacInfo) -> bool {
    lac.loss_percent.is_some_and(|loss| loss < LOSS_PERCENT || lac.sessions >= LOSSY_LINES_MIN)
}

/// The party for the loss of `all[at]`, from the sums of the LACs. `None` if that LAC has no notable loss.
pub fn loss_party(all: &[LacInfo], at: usize) -> Option<FaultParty> {
    let (lac, loss) = (&all[at], all[at].loss_percent?);
    is_lossy(loss, lac.lossy_lines?, lac.sessions).then(|| {
        let mut others =
            all[..at].iter().chain(&all[at + 1..]).filter(|it| it.loss_percent.is_some()).peekable();
        let spread = |it: &LacInfo| it.lossy_lines.unwrap_or(0) as f64 / it.sessions.max(1) as f64;
        let shares_it = |other: &LacInfo| {
            other.loss_percent >= Some(SIMILAR * loss)
                && other.lossy_lines > Some(1)
                && 2.0 * spread(other) >= spread(lac)
        };
        match others.peek().is_some() && others.all(shares_it) {
            true => FaultParty::Provider,
            false => FaultParty::Carrier,
        }
    })
}

/// Whether a LAC is so small that two dead lines could account for its loss.
pub fn may_be_few_lines(lac: &LacInfo) -> bool {
    let lost_lines = lac.loss_percent.unwrap_or(0.0) / 100.0 * lac.sessions as f64;
    lac.loss_party.is_some() && lost_lines < LOSSY_LINES_MIN as f64
}

/// Whether a LAC is well without its two worst lines. Stray losses make further lines count as lossy.
pub fn is_few_lines(mut lines: Vec<MeasurementBin>) -> bool {
    lines.sort_unstable_by_key(|line| line.lost);
    let rest = lines.into_iter().rev().skip(LOSSY_LINES_MIN as usize - 1).reduce(MeasurementBin::then);
    rest.and_then(|rest| rest.loss()).is_some_and(|loss| 100.0 * loss < SIMILAR * LOSS_PERCENT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quality::bin::tests::bin;

    fn lac(sessions: u64, lossy: u64, loss: f64) -> LacInfo {
        LacInfo { sessions, lossy_lines: Some(lossy), loss_percent: Some(loss), ..LacInfo::default() }
    }

    #[test]
    fn loss_is_the_carriers_unless_all_lacs_have_it() {
        let all = [lac(100, 90, 4.0), lac(50, 40, 3.0), lac(10, 2, 5.0)];
        assert_eq!(
            [1, 2, 3].map(|lacs| loss_party(&all[..lacs], 0)),
            [FaultParty::Carrier, FaultParty::Provider, FaultParty::Carrier].map(Some)
        );
    }

    #[test]
    fn loss_of_a_few_subscribers_is_not_the_lacs() {
        let all = [lac(2, 2, 50.0), lac(100, 9, 3.0), lac(100, 50, 0.9), lac(100, 10, 1.0)];
        assert_eq!(all.map(|lac| loss_party(&[lac], 0).is_some()), [false, false, false, true]);
        let lines = |lost: [u64; 3]| lost.into_iter().chain([0; 9]).map(|lost| bin(lost, 10)).collect();
        assert!(is_few_lines(lines([100, 1, 1])) && !is_few_lines(lines([30, 30, 30])));
    }
}
