//! Warns when many lines of one LAC lose packets.

use holdfast_management::api::{Condition, ConditionCode as Code, LacInfo};
use holdfast_service::human;

/// A LAC is reported at this loss percentage, if at least `LAC_LOSSY_LINES_MIN` lines and a tenth of all its
/// lines are affected.
const LAC_LOSS_PERCENT: f64 = 1.0;
const LAC_LOSSY_LINES_MIN: u64 = 3;

pub(super) fn lac_loss_condition(lac: &LacInfo) -> Option<Condition> {
    let (loss, lossy) = (lac.loss_percent?, lac.lossy_lines?);
    (loss >= LAC_LOSS_PERCENT && lossy >= LAC_LOSSY_LINES_MIN.max(lac.sessions / 10)).then(|| {
        let text = format!(
            "LAC {} has {} loss, and {lossy} of its {} lines are affected; check the link to this LAC, or ask the carrier",
            lac.host_name,
            human::percent(loss),
            lac.sessions
        );
        Code::LacLoss.about(format_args!("{}@{}", lac.host_name, lac.address), text)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packet_loss_of_a_few_subscribers_raises_no_lac_warning() {
        let lac = |sessions, lossy, loss| LacInfo {
            sessions,
            lossy_lines: Some(lossy),
            loss_percent: Some(loss),
            ..LacInfo::default()
        };
        let found = [
            lac(2, 2, 50.0),
            lac(100, 9, 3.0),
            lac(100, 50, 0.9),
            lac(100, 10, 1.0),
        ];
        assert_eq!(
            found.map(|lac| lac_loss_condition(&lac).is_some()),
            [false, false, false, true]
        );
    }
}
