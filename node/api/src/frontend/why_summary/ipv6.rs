//! Explains a session's IPv6: what the CPE has asked for, what it got, and why anything was withheld.

use holdfast_lns::ipv6::cpe_options::AFTR_NAME;

use super::drops::{ACCOUNT, PROVIDER, ROUTER};
use super::findings::DiagnosisFinding;
use crate::{Ipv6Diagnosis, ReportedSessionKind, SessionInfo, WithheldValue};

/// A CPE may need this long for its first DHCPv6 exchange.
const SETTLING_S: u64 = 30;

/// The faults and doubts.
pub(super) fn findings(session: &SessionInfo, ipv6: &Ipv6Diagnosis) -> Vec<DiagnosisFinding> {
    let mut findings = Vec::from_iter(ipv6.withheld.iter().map(withheld));
    if !ipv6.is_open || session.kind() != ReportedSessionKind::Terminated {
        return findings;
    }
    let is_settled = session.connected_seconds >= Some(SETTLING_S);
    let has_not_asked =
        |what| is_settled && !ipv6.has_asked(what) && !matches!(ipv6.dhcpv6.as_str(), "unknown" | "");
    let has_slaac = links(session).any(|link| link.ends_with("/64"));
    let fault = |text: &str, side, remedy| DiagnosisFinding::fault(text.to_owned(), side, remedy);
    if ipv6.awaits_finalization && !has_slaac {
        let text = "The IPv6 address is routed, but DHCPv6 does not lease it until the upgrade is finalized.";
        findings.push(fault(
            text,
            PROVIDER,
            "Run \"holdfast cluster finalize\", or send a /64 in Framed-IPv6-Prefix.",
        ));
    } else if !session.ipv6_addresses.is_empty() && !has_slaac && has_not_asked("address") {
        let text = "The CPE has not asked for its IPv6 address, which comes only by DHCPv6.";
        findings.push(fault(
            text,
            ROUTER,
            "Let the CPE request an address (IA_NA), or send a /64 in Framed-IPv6-Prefix.",
        ));
    }
    if session.delegated_prefix.is_some() && has_not_asked("prefix") {
        let text = "The CPE has not asked for its delegated prefix, so its LAN has IPv6 only if the prefix is configured there.";
        findings.push(DiagnosisFinding::caveat(text.to_owned()));
    }
    let is_dhcp_silent = is_settled && ipv6.dhcpv6 == "silent";
    if !ipv6.aftr_name.is_empty()
        && session.address.is_none()
        && (is_dhcp_silent || ipv6.unrequested_option == Some(AFTR_NAME))
    {
        let text =
            "The CPE has not asked for the AFTR's name, so it has IPv4 only if DS-Lite is configured there.";
        findings.push(fault(text, ROUTER, "Enable DS-Lite in the CPE."));
    }
    findings
}

fn withheld(value: &WithheldValue) -> DiagnosisFinding {
    let side = match value.cause.as_str() {
        "mtu" => ROUTER,
        "unknown_pool" | "pool_exhausted" => PROVIDER,
        _ => ACCOUNT,
    };
    let text = value.text();
    DiagnosisFinding::fault(format!("{}{}.", text[..1].to_uppercase(), &text[1..]), side, value.remedy())
}

/// What is worth knowing, but no sign of a fault.
pub(super) fn notes(session: &SessionInfo, ipv6: &Ipv6Diagnosis) -> Vec<String> {
    let note = match () {
        () if session.kind() != ReportedSessionKind::Terminated => return Vec::new(),
        () if ipv6.is_open => {
            return [offer(session, ipv6)].into_iter().chain(requests(session, ipv6)).collect();
        }
        () if ipv6.is_assigned && ipv6.has_asked("ipv6") => {
            "The CPE has asked for IPv6, but IPV6CP is not open; \"holdfast trace\" shows the negotiation."
        }
        () if ipv6.is_assigned => "The session could have IPv6, but the CPE has not opened IPV6CP.",
        () if ipv6.has_asked("ipv6") && ipv6.withheld.is_empty() => {
            "The CPE has asked for IPv6, but the session got no IPv6 address, prefix or route; \"holdfast radius test\" \
             shows what the reply gives."
        }
        () => return Vec::new(),
    };
    vec![note.to_owned()]
}

fn links(session: &SessionInfo) -> impl Iterator<Item = &String> {
    session.link_prefix.iter().chain(&session.further_link_prefixes)
}

fn offer(session: &SessionInfo, ipv6: &Ipv6Diagnosis) -> String {
    let options = ipv6.dhcpv6_options.iter().filter(|code| **code != AFTR_NAME).map(u16::to_string);
    let parts: [(_, Vec<String>); 7] = [
        ("link prefix", links(session).filter(|link| !link.ends_with("/128")).cloned().collect()),
        ("address", session.ipv6_addresses.clone()),
        (
            "delegated prefix",
            session.delegated_prefix.iter().chain(&session.further_delegated_prefixes).cloned().collect(),
        ),
        ("route", session.routes.iter().filter(|route| route.contains(':')).cloned().collect()),
        ("AFTR", vec![ipv6.aftr_name.clone()]),
        ("NAT64 prefix", vec![ipv6.nat64_prefix.clone()]),
        ("DHCPv6 option", options.collect()),
    ];
    let parts = parts
        .into_iter()
        .map(|(name, values)| (name, values.join(" and ")))
        .filter(|(_, values)| !values.is_empty());
    match Vec::from_iter(parts.map(|(name, values)| format!("{name} {values}"))).join(", ") {
        none if none.is_empty() => "IPv6 is open, with link-local addresses only.".to_owned(),
        all => format!("IPv6: {all}."),
    }
}

fn requests(session: &SessionInfo, ipv6: &Ipv6Diagnosis) -> Option<String> {
    let no_address = if ipv6.awaits_finalization {
        "none is leased until the upgrade is finalized"
    } else {
        "the session has none"
    };
    let wanted = [
        ("address", "an address", !session.ipv6_addresses.is_empty(), no_address),
        ("prefix", "a prefix", session.delegated_prefix.is_some(), "the session has none"),
    ];
    let wanted = wanted.into_iter().filter(|(key, ..)| ipv6.has_asked(key));
    let is_offered = wanted.clone().any(|(_, _, has, _)| has);
    let wanted =
        wanted.map(|(_, name, has, why)| if has { name.to_owned() } else { format!("{name} ({why})") });
    let wanted = Vec::from_iter(wanted).join(" and ");
    let text = match ipv6.dhcpv6.as_str() {
        "" => return None,
        "unknown" => {
            "The CPE has sent no DHCPv6 message since the session's last restart or failover".to_owned()
        }
        "silent" => "The CPE has sent no DHCPv6 message".to_owned(),
        "released" => "The CPE has released its DHCPv6 lease".to_owned(),
        _ if wanted.is_empty() => "The CPE has asked DHCPv6 for options only".to_owned(),
        _ if !is_offered => format!("The CPE has asked DHCPv6 for {wanted}"),
        "bound" => format!("The CPE has asked DHCPv6 for {wanted}, and has its lease"),
        _ => format!("The CPE has asked DHCPv6 for {wanted}, but has not taken the offer"),
    };
    let unrequested = ipv6.unrequested_option.map(|code| format!("; it has not requested option {code}"));
    Some(format!("{text}{}.", unrequested.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn explain(
        link: &str,
        dhcpv6: &str,
        asked: &str,
        change: fn(&mut SessionInfo, &mut Ipv6Diagnosis),
    ) -> (Vec<String>, String) {
        let mut session = SessionInfo {
            link_prefix: Some(link.into()),
            ipv6_addresses: vec!["2001:db8::a".into()],
            connected_seconds: Some(60),
            ..SessionInfo::default()
        };
        let asked_for = asked.split(' ').map(String::from).collect();
        let mut ipv6 = Ipv6Diagnosis {
            is_assigned: true,
            is_open: true,
            dhcpv6: dhcpv6.into(),
            asked_for,
            ..Ipv6Diagnosis::default()
        };
        change(&mut session, &mut ipv6);
        (findings(&session, &ipv6).into_iter().map(|it| it.fault).collect(), notes(&session, &ipv6).join(" "))
    }

    #[test]
    fn cpe_is_blamed_only_for_what_it_is_known_not_to_have_asked() {
        let faults = |link, dhcpv6, asked, change| explain(link, dhcpv6, asked, change).0;
        assert_eq!(faults("2001:db8::a/128", "silent", "ipv6", |_, _| {}), [ROUTER]);
        assert_eq!(
            faults("2001:db8::a/128", "silent", "ipv6", |_, ipv6| ipv6.awaits_finalization = true),
            [PROVIDER]
        );
        assert_eq!(
            faults("2001:db8::a/128", "silent", "ipv6", |it, _| it.connected_seconds = Some(2)),
            [""; 0]
        );
        assert_eq!(faults("2001:db8::a/128", "unknown", "ipv6", |_, _| {}), [""; 0]);
        assert_eq!(faults("2001:db8::a/128", "bound", "ipv6 address", |_, _| {}), [""; 0]);
        assert_eq!(faults("2001:db8::/64", "silent", "ipv6", |_, _| {}), [""; 0]);
        let lite = |_: &mut _, ipv6: &mut Ipv6Diagnosis| {
            (ipv6.aftr_name, ipv6.unrequested_option) = ("a.b".into(), Some(64))
        };
        assert_eq!(faults("2001:db8::/64", "stateless", "ipv6", lite), [ROUTER]);
    }

    #[test]
    fn notes_say_what_was_asked_for_and_what_there_is() {
        assert_eq!(
            explain("2001:db8::/64", "bound", "ipv6 address prefix", |_, _| {}).1,
            "IPv6: link prefix 2001:db8::/64, address 2001:db8::a. The CPE has asked DHCPv6 for an address and a prefix \
             (the session has none), and has its lease."
        );
        let without =
            explain("", "unknown", "ipv6", |_, ipv6| (ipv6.is_assigned, ipv6.is_open) = (false, false));
        assert!(without.0.is_empty() && without.1.contains("the session got no IPv6"), "{without:?}");
    }
}
