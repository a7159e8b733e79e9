//! Warns when many lines of one LAC lose packets.

use holdfast_management::api::{Condition, ConditionCode as Code, FaultParty, LacInfo};
use holdfast_service::human;

pub(super) fn lac_loss_condition(lac: &LacInfo) -> Option<Condition> {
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
        Code::LacLoss.about(format_args!("{}@{}", lac.host_name, lac.address), text)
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
