//! Diagnoses the problems of a session that is online or connecting. This module does no I/O.

mod attacks;
mod rate_limits;

use crate::{Diagnosis, DropCount, ReportedSessionKind, SessionInfo, TunnelIpsec, Unserved};
use rate_limits::at_rate_limit;

use super::drops::{self, ACCOUNT, CARRIER, PROVIDER};
use crate::frontend::human;

/// Older drops are listed, but do not explain a current complaint.
const RECENT_DROPS_S: u64 = 600;
/// The name under which a node reports the rules that RADIUS sent.
const RADIUS_RULES: &str = "nas-filter-rule";

/// One result of the diagnosis, for support staff.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiagnosisFinding {
    /// The observation, as a full sentence.
    pub text: String,
    /// The location of the fault. Empty if the finding is not a fault.
    pub fault: String,
    /// The recommended action. May be empty.
    pub remedy: String,
}

impl DiagnosisFinding {
    pub fn fault(text: String, fault: &str, remedy: &str) -> Self {
        Self { text, fault: fault.to_owned(), remedy: remedy.to_owned() }
    }

    /// Creates a finding that is not a fault, but prevents the summary "nothing is wrong".
    pub(crate) fn caveat(text: String) -> Self {
        Self::fault(text, "", "")
    }
}

/// Returns the findings for the session of an Ethernet pseudowire.
pub(crate) fn check_pseudowire(session: &SessionInfo) -> Vec<DiagnosisFinding> {
    let diagnosis = session.diagnosis.clone().unwrap_or_default();
    let mut findings = check_tunnels(session, &diagnosis);
    findings.extend(at_rate_limit(session, &diagnosis));
    findings.extend(diagnosis.dropped.iter().map(dropped));
    findings.extend(missing_nodes(&diagnosis));
    findings
}

/// Returns the findings for an online session, the most serious first.
pub(crate) fn check_session(session: &SessionInfo) -> Vec<DiagnosisFinding> {
    let mut diagnosis = session.diagnosis.clone().unwrap_or_default();
    let mut findings = attacks::findings(session, &mut diagnosis);
    findings.extend(check_tunnels(session, &diagnosis));
    findings.extend(unverified(session));
    findings.extend(diagnosis.wants_multilink.then(|| {
        let text = "The CPE has asked for multilink PPP, which Holdfast does not support, so this line works on its own. \
            To combine a customer's lines, use bonding: a [[policy]] with multi_line = \"bond\".";
        DiagnosisFinding::caveat(text.to_owned())
    }));
    findings.extend(super::quota::used_up(session));
    findings.extend(check_filters(session, &diagnosis));
    findings.extend(super::ipv6::findings(session, &diagnosis.ipv6));
    findings.extend(at_rate_limit(session, &diagnosis));
    findings.extend(diagnosis.dropped.iter().map(dropped));
    findings.extend(match diagnosis.is_ipcp_down {
        true => Some(DiagnosisFinding::fault(
            "IPCP is not open, so the subscriber has IPv6 only and does not use the IPv4 address.".to_owned(),
            drops::ROUTER,
            "Check that IPv4 is enabled on the CPE; \"holdfast trace\" shows the negotiation.",
        )),
        false => without_dns(session),
    });
    if let (Some(1..), Some(0)) = (session.tx_rate_bits_per_second, session.rx_rate_bits_per_second) {
        let text = "Packets are sent to the subscriber, but none come back. If the line is down, the \
            session ends when its LCP echoes time out.";
        findings.push(DiagnosisFinding::caveat(text.to_owned()));
    }
    match session.kind() {
        ReportedSessionKind::Terminated | ReportedSessionKind::Site => {}
        ReportedSessionKind::Switched => findings.push(DiagnosisFinding::caveat(format!(
            "The session is switched to another LNS: {}. Only that LNS knows its address, account, filters and DNS servers.",
            session.onward
        ))),
    }
    findings.extend(session.diagnosis.iter().flat_map(missing_nodes));
    findings
}

fn unverified(session: &SessionInfo) -> Option<DiagnosisFinding> {
    let (login, policy) = (session.unverified.as_ref()?, &session.policy);
    let (fault, remedy) = match login.kind.as_str() {
        "outage" => (
            PROVIDER,
            "Leave the CPE on. It gets its usual service, after one short disconnect, when RADIUS is stable.",
        ),
        _ => (
            ACCOUNT,
            "Check the account, and the user name and password in the CPE. Then disconnect the session.",
        ),
    };
    let text = format!(
        "The session is unverified and has the policy {policy}, because its login failed: {}.",
        login.cause
    );
    Some(DiagnosisFinding::fault(text, fault, remedy))
}

fn unserved(Unserved { node, undecodable }: &Unserved) -> DiagnosisFinding {
    DiagnosisFinding::fault(
        format!("Node {node} does not serve the session, because it cannot decode the stored {undecodable}."),
        PROVIDER,
        "Upgrade that node if another member runs a newer release. Otherwise disconnect the session.",
    )
}

/// Reports nodes that do not serve the session, and peers that lack their IPsec SA or do not acknowledge
/// control messages.
pub(crate) fn check_tunnels(session: &SessionInfo, diagnosis: &Diagnosis) -> Vec<DiagnosisFinding> {
    let first = match session.kind() {
        ReportedSessionKind::Terminated | ReportedSessionKind::Switched => {
            (format!("LAC {} ({})", session.lac, session.lac_address), CARRIER)
        }
        ReportedSessionKind::Site => {
            (format!("The remote site ({})", session.lac_address), "the remote site")
        }
    };
    let next = (format!("The next LNS ({})", session.onward), "the next LNS");
    let protected = [(&diagnosis.ipsec, &first), (&diagnosis.ipsec_to_next_lns, &next)];
    let mut findings: Vec<_> = diagnosis.unserved.iter().map(unserved).collect();
    findings
        .extend(protected.into_iter().filter_map(|(ipsec, (peer, _))| without_ipsec(peer, ipsec.as_ref()?)));
    findings.extend(diagnosis.unexpected_source.iter().map(|source| {
        let text = format!("{} now sends from {source}, so Holdfast drops its datagrams.", first.0);
        let remedy = "Remove any NAT between the peer and the LNS, or keep its mapping alive. The peer must open a new tunnel.";
        DiagnosisFinding::fault(text, "a NAT or firewall on the path", remedy)
    }));
    let peers = [(diagnosis.unacknowledged, first), (diagnosis.unacknowledged_by_next_lns, next)];
    let overdue = peers.into_iter().filter(|(count, _)| *count > 0);
    let finding = |(count, (peer, fault)): (u32, (String, &str))| {
        let messages = human::count(count.into(), "unacknowledged control message");
        let text = format!(
            "{peer} is not answering: its tunnel has {messages} and will be closed if this continues."
        );
        DiagnosisFinding::fault(
            text,
            fault,
            "Check that this peer's address is reachable from the LNS, and contact the peer's operator.",
        )
    };
    findings.extend(overdue.map(finding));
    findings
}

fn without_ipsec(peer: &str, ipsec: &TunnelIpsec) -> Option<DiagnosisFinding> {
    let (state, remedy) = match ipsec.mode.as_str() {
        _ if !ipsec.is_missing => return None,
        "required" => (
            "has no IPsec SA",
            "The client must set up IPsec again. \"swanctl --list-sas\" and strongSwan's log show the attempts, \
             and \"holdfast status\" warns of an SA that cannot be used.",
        ),
        "routed" => (
            "has no route through an IPsec interface",
            "Check the IPsec tunnel with \"swanctl --list-sas\", and the route with \"ip route get\".",
        ),
        _ => (
            "opened its tunnel with another IPsec setting than the one in force",
            "Give all nodes the same ipsec settings. The peer must open a new tunnel.",
        ),
    };
    let text = format!("{peer} {state}, so Holdfast sends it nothing.");
    Some(DiagnosisFinding::fault(text, "IPsec", remedy))
}

pub(crate) fn missing_nodes(diagnosis: &Diagnosis) -> impl Iterator<Item = DiagnosisFinding> {
    let text = |node| {
        format!(
            "Node {node} did not answer (it is down, busy or runs an older version), so its data is missing \
             from this report."
        )
    };
    diagnosis.missing_nodes.iter().map(text).map(DiagnosisFinding::caveat)
}

fn check_filters(session: &SessionInfo, diagnosis: &Diagnosis) -> Vec<DiagnosisFinding> {
    let source = |filter: &str| super::sources::of_filter(&diagnosis.sources, filter);
    if !diagnosis.unknown_filter.is_empty() {
        let name = &diagnosis.unknown_filter;
        let text = format!("All traffic is blocked{}: the configuration has no filter {name}.", source(name));
        return vec![DiagnosisFinding::fault(
            text,
            PROVIDER,
            "Add the [[filter]] section and reload the configuration.",
        )];
    }
    let garden = |filter: &str, does: &str| {
        let source = source(filter);
        let filter = match filter {
            RADIUS_RULES => "the filter that RADIUS sent".to_owned(),
            name => format!("the filter {name}"),
        };
        let text = format!("The session is in a walled garden{source}: {filter} {does}.");
        DiagnosisFinding::fault(
            text,
            ACCOUNT,
            "If the subscriber should have full access, check the account for a block or an unpaid bill.",
        )
    };
    let portals = diagnosis.portals.iter().map(|name| garden(name, "redirects web requests to a portal"));
    let closed = diagnosis
        .denying_by_default
        .iter()
        .map(|name| garden(name, "denies everything that it does not permit"));
    let mut findings: Vec<DiagnosisFinding> = portals.chain(closed).collect();
    let rules = Some(session.filter_rules.len() as u64).filter(|rules| *rules > 0);
    let rules = rules.map(|rules| format!("{} from RADIUS", human::count(rules, "rule")));
    let all: Vec<String> = session.filters.iter().cloned().chain(rules).collect();
    if all.len() > findings.len() {
        let text = |group: &[String]| format!("Filters apply{}: {}.", source(&group[0]), group.join(", "));
        findings.extend(all.chunk_by(|a, b| source(a) == source(b)).map(text).map(DiagnosisFinding::caveat));
    }
    findings
}

fn is_current(count: &DropCount) -> bool {
    count.last_seconds_ago.is_some_and(|seconds| seconds <= RECENT_DROPS_S)
}

fn dropped(count: &DropCount) -> DiagnosisFinding {
    let (text, meaning) = (format!("{}.", drops::text(count)), drops::explain(drops::reason(count)));
    match is_current(count) {
        true => DiagnosisFinding::fault(text, meaning.fault, meaning.remedy),
        false => DiagnosisFinding::caveat(text),
    }
}

/// Reports a subscriber that got no DNS server. Site-to-site tunnels have their own DNS servers, and switched
/// sessions get them from the next LNS, so both are exempt.
fn without_dns(session: &SessionInfo) -> Option<DiagnosisFinding> {
    let expects_dns = match session.kind() {
        ReportedSessionKind::Terminated => session.diagnosis.is_some(),
        ReportedSessionKind::Switched | ReportedSessionKind::Site => false,
    };
    (expects_dns && session.dns_servers.is_empty()).then(|| {
        let text = "The subscriber was given no DNS server, so names resolve only if one is configured in \
            the CPE.";
        DiagnosisFinding::fault(
            text.to_owned(),
            PROVIDER,
            "Set [ppp] dns or send DNS servers from RADIUS, then let the subscriber reconnect.",
        )
    })
}

/// Returns the description of a call setup phase, and the likely location of the fault if a call is stuck in
/// it.
pub(crate) fn phase(key: &str) -> (&'static str, &'static str) {
    match key {
        "wait_connect" => ("L2TP call setup, waiting for the LAC to connect the call (ICCN)", CARRIER),
        "lcp" => ("LCP, waiting for the CPE to negotiate the link", "router, line or carrier"),
        "authentication" => ("authentication, waiting for the user name and password", drops::ROUTER),
        "held" => {
            ("authentication, delayed because the line redials often or still has a session", drops::ROUTER)
        }
        "radius" => ("authentication, waiting for RADIUS", PROVIDER),
        "ncp" => {
            ("IPCP or IPV6CP, authenticated and waiting for the CPE to accept its address", drops::ROUTER)
        }
        "switching" => ("tunnel switching, waiting for the next LNS", "the next LNS"),
        "terminating" => ("terminating", ""),
        _ => ("unknown", ""),
    }
}
