//! Describes an outage: what has happened to how many subscribers, the likely cause, and the remedy.

use holdfast_api::Condition;
use holdfast_api::frontend::human;
use holdfast_api::support::disconnect_reasons;
use holdfast_cluster::records::Why;
use holdfast_lns::reason::TUNNEL_SETUP_FAILED;
use holdfast_telemetry::names;

use super::classify::LOCAL_USERS;
use super::detector::{Outage, OutageDetector};
use super::rules::{Census, Kind, host_and_address};

pub(super) fn problems(detector: &OutageDetector, census: &Census) -> Vec<Condition> {
    let problem = |outage: &Outage| {
        let key = &outage.key;
        let counted = match key.kind {
            Kind::LacCannotConnect => detector.open().get(&Kind::LacOutage.of(&key.subject)),
            _ => Some(outage),
        };
        let subscribers = counted.map(|outage| outage.subscribers);
        let (cause, remedy) = cause_and_remedy(outage);
        let is_back = matches!(key.kind, Kind::LacOutage | Kind::CallsFailing)
            && census.lacs.contains_key(&key.subject);
        let remedy = if is_back && census.is_mass_redial { Condition::WAITS_FOR_REDIAL } else { remedy };
        let text = format!("{}: {cause}. {remedy}", effect(outage, subscribers, census));
        Condition {
            since_unix_s: outage.since_s,
            subscribers,
            ..key.kind.code().about(&key.subject, text.trim_end())
        }
    };
    detector.open().values().map(problem).collect()
}

fn effect(outage: &Outage, subscribers: Option<u64>, census: &Census) -> String {
    let name = names::printable(&outage.key.subject);
    let lac = match host_and_address(&name) {
        ("", address) => format!("LAC {address}"),
        (host, address) => format!("LAC {host} ({address})"),
    };
    let many = human::count(subscribers.unwrap_or(0), "subscriber");
    let lost = match outage.peak.saturating_sub(outage.subscribers) {
        0 => format!("has lost {many}"),
        _ => format!(
            "is still missing {} of {}",
            human::number(outage.subscribers),
            human::count(outage.peak, "lost subscriber")
        ),
    };
    match outage.key.kind {
        Kind::LacOutage if census.lacs.contains_key(&outage.key.subject) => {
            format!("{lac} has a tunnel, but {lost}")
        }
        Kind::LacOutage => format!("{lac} is down, and {lost}"),
        Kind::ProfileOutage => format!("the LAC profile \"{name}\" {lost}"),
        Kind::LacCannotConnect if subscribers.is_some() => {
            format!("{lac} cannot open a tunnel for its {many}")
        }
        Kind::LacCannotConnect => format!("{lac} has repeatedly failed to open a tunnel"),
        Kind::LoginsRejected if name == LOCAL_USERS => {
            format!("{many} in a row could not log in as local users")
        }
        Kind::LoginsRejected => {
            format!("{many} in a row could not log in through the RADIUS group \"{name}\"")
        }
        Kind::LoginsUnanswered => format!("{many} could not log in through the RADIUS group \"{name}\""),
        Kind::CallsFailing => format!("{many} in a row could not log in through {lac}"),
        Kind::PoolExhausted | Kind::CallsRefused | Kind::SwitchingFailing => {
            format!("{many} of the LAC profile \"{name}\" could not log in")
        }
    }
}

/// What points to the CPE or the account of one subscriber points to something that they share if many are affected.
fn cause_and_remedy(outage: &Outage) -> (String, &'static str) {
    const CHECK_PATH: &str = "Check the path to the LAC in both directions, and contact the carrier.";
    let (why, detail) = (outage.why(), names::bytes(&outage.detail));
    let setup_error = detail.strip_prefix(TUNNEL_SETUP_FAILED);
    let cause = match (why, setup_error) {
        (Why::CallRefused | Why::LacSilent, Some(error)) => names::escape_for_display(error),
        (Why::Silent, _) => "their lines stopped answering together".to_owned(),
        (Why::LineLost, _) => "the carrier reported that their lines went down".to_owned(),
        (Why::LacCleared, _) => "the carrier cleared their calls".to_owned(),
        (Why::NoPpp, _) => "their calls arrive, but PPP does not start".to_owned(),
        _ => disconnect_reasons::cause(why, setup_error.unwrap_or(&detail)),
    };
    let remedy = match why {
        Why::Silent | Why::NoPpp | Why::LacSilent => CHECK_PATH,
        Why::LineLost | Why::LacRestarted => "Ask the carrier for the cause.",
        Why::RadiusRefused => "Check the RADIUS server's log, its user database and the shared secret.",
        Why::WrongPassword | Why::UnknownUser => "Check [aaa] and the [[user]] sections.",
        Why::HungUp | Why::NoCommonMethod | Why::NoAuthentication | Why::NoAddressesAgreed => {
            "Check [ppp], and run \"holdfast trace\" for the LAC."
        }
        _ => disconnect_reasons::remedy(why, &detail),
    };
    (cause, remedy)
}
