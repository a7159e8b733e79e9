//! Warns when many lines of one LAC lose packets.

use holdfast_api::frontend::human;
use holdfast_api::{Condition, ConditionCode as Code, FaultParty, LacInfo};
use holdfast_monitoring::quality::verdict::lac::is_measured;

use crate::ProcessState;

/// Updates the problems from the connected LACs. One ends only when enough lines of its LAC are measured again.
pub(crate) fn check_lac_loss(process: &ProcessState, lacs: &[LacInfo]) {
    let measured = Vec::from_iter(lacs.iter().filter(|lac| is_measured(lac)).map(subject));
    let found =
        lacs.iter().filter_map(lac_loss_condition).filter(|it| !is_silent(process, &it.subject)).collect();
    process.history.outages().hold(Code::LacLoss, found, |name, _| measured.iter().any(|it| it == name));
}

pub(super) fn is_silent(process: &ProcessState, subject: &str) -> bool {
    process.problems.silent_lacs.lock().iter().any(|it| it.subject == subject)
}

fn subject(lac: &LacInfo) -> String {
    format!("{}@{}", lac.host_name, lac.address)
}

fn lac_loss_condition(lac: &LacInfo) -> Option<Condition> {
    let (loss, lossy) = (lac.loss_percent?, lac.lossy_lines?);
    let advice = match lac.loss_party? {
        FaultParty::Line | FaultParty::Traffic => None,
        FaultParty::Provider => Some(
            "all other LACs have loss too, so check the nodes, and the routers and links that all LACs use",
        ),
        FaultParty::Carrier | FaultParty::CarrierOrProvider | FaultParty::Undecided => {
            Some("check the link to this LAC, or ask the carrier")
        }
    };
    advice.map(|advice| {
        let text = format!(
            "LAC {} has {} loss, and {lossy} of its {} lines are affected; {advice}",
            lac.host_name,
            human::percent(loss),
            lac.sessions
        );
        Condition { subscribers: Some(lossy), ..Code::LacLoss.about(subject(lac), text) }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_carriers_loss_refers_to_the_carrier() {
        let names_carrier = |party| {
            let lac = LacInfo {
                lossy_lines: Some(10),
                loss_percent: Some(4.0),
                loss_party: Some(party),
                ..LacInfo::default()
            };
            lac_loss_condition(&lac).map(|problem| problem.text.contains("carrier"))
        };
        assert_eq!(
            [FaultParty::Line, FaultParty::Carrier, FaultParty::Provider].map(names_carrier),
            [None, Some(true), Some(false)]
        );
    }
}
