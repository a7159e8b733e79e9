//! Formats the details of one session as labelled lines of text.

use crate::{Diagnosis, LineLimit, ReportedSessionKind, SessionAggregate, SessionInfo};

use super::human::{self, bit_rate};
use super::why_summary::{drops, findings, quality, quota};

type LabelledLines = Vec<(&'static str, String)>;

/// Returns a label and a value for each line. Lines with an empty value are not printed.
pub fn lines(info: &SessionInfo) -> LabelledLines {
    let diagnosis = info.diagnosis.clone().unwrap_or_default();
    [
        service(info, &diagnosis),
        super::customer_lines::details(info),
        traffic(info, &diagnosis),
        access(info, &diagnosis),
    ]
    .concat()
}

fn service(info: &SessionInfo, diagnosis: &Diagnosis) -> LabelledLines {
    let optional = |value: &Option<String>| value.clone().unwrap_or_default();
    let filters: Vec<&str> = info.filters.iter().chain(&info.filter_rules).map(String::as_str).collect();
    let (expects_dns, mtu) = match info.kind() {
        ReportedSessionKind::Terminated => (info.state == "open", info.mru),
        // The next LNS negotiates the MTU of a switched session.
        ReportedSessionKind::Switched => (false, 0),
        ReportedSessionKind::Site => (false, info.mru),
    };
    let dns = match info.dns_servers.join(", ") {
        none if none.is_empty() && expects_dns => "none".to_owned(),
        servers => servers,
    };
    let phase = Some(&diagnosis.phase).filter(|phase| !phase.is_empty());
    vec![
        ("session", format!("{}/{}", info.tunnel_id, info.session_id)),
        ("user", info.user.clone()),
        ("unverified", info.unverified.clone().unwrap_or_default().cause),
        ("site", info.site.clone()),
        ("state", info.state.clone()),
        ("phase", phase.map_or("", |phase| findings::phase(phase).0).to_owned()),
        ("problem", diagnosis.problem.clone().unwrap_or_default().cause),
        ("online for", info.connected_seconds.map_or_else(String::new, human::duration)),
        ("expires in", info.expires_in_seconds.map_or_else(String::new, human::duration)),
        ("authentication", info.auth_method.clone()),
        ("encryption", nonzero(info.mppe.into(), |_| "MPPE, 128-bit, stateless".to_owned())),
        ("L2TPv3", info.pseudowire.as_ref().map_or_else(String::new, pseudowire)),
        ("switched to", info.onward.clone()),
        ("placement", info.placement.clone()),
        ("VRF", info.vrf.clone()),
        ("address", optional(&info.address)),
        ("link prefix", [info.link_prefix.as_slice(), &info.further_link_prefixes].concat().join(", ")),
        ("IPv6 address", info.ipv6_addresses.join(", ")),
        (
            "delegated",
            [info.delegated_prefix.as_slice(), &info.further_delegated_prefixes].concat().join(", "),
        ),
        ("AFTR", diagnosis.ipv6.aftr_name.clone()),
        ("NAT64 prefix", diagnosis.ipv6.nat64_prefix.clone()),
        ("withheld", Vec::from_iter(diagnosis.ipv6.withheld.iter().map(|it| it.value.as_str())).join(", ")),
        ("routes", info.routes.join(", ")),
        ("DNS servers", dns),
        ("MTU", nonzero(mtu.into(), |mtu| format!("{mtu} bytes"))),
        ("policy", info.policy.clone()),
        ("filters", filters.join(", ")),
    ]
}

fn pseudowire(wire: &crate::types::PseudowireInfo) -> String {
    let cookies =
        format!("cookies of {} bytes up and {} bytes down", wire.cookie_bytes_up, wire.cookie_bytes_down);
    let parts = [
        Some(format!("Session ID {}", wire.local_session_id)),
        (!wire.remote_end_id.is_empty()).then(|| format!("Remote End ID {}", wire.remote_end_id)),
        (wire.cookie_bytes_up + wire.cookie_bytes_down > 0).then_some(cookies),
        wire.sequencing.then(|| "sequence numbers".to_owned()),
        (!wire.circuit_active).then(|| "the peer reports its circuit as down".to_owned()),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn traffic(info: &SessionInfo, diagnosis: &Diagnosis) -> LabelledLines {
    let limit = |limit| {
        if limit == 0 { "unlimited".to_owned() } else { bit_rate(limit) }
    };
    let moved = |bytes, packets| format!("{} ({})", human::octets(bytes), human::count(packets, "packet"));
    let now = info.tx_rate_bits_per_second.zip(info.rx_rate_bits_per_second);
    let mut lines = vec![
        (
            "rate limit",
            down_and_up([info.rate_down_bits_per_second, info.rate_up_bits_per_second].map(limit))
                + if info.policed { ", policed" } else { "" },
        ),
        ("line limit", line_limits(info)),
        ("aggregates", aggregates(info)),
        ("current rate", now.map_or_else(String::new, |(down, up)| down_and_up([down, up].map(bit_rate)))),
        (
            "traffic",
            down_and_up([moved(info.tx_octets, info.tx_packets), moved(info.rx_octets, info.rx_packets)]),
        ),
        ("quota", info.quota.as_ref().map_or_else(String::new, quota::text)),
        (
            "line quality",
            diagnosis.quality.as_ref().and_then(|line| quality::recent(&line.recent)).unwrap_or_default(),
        ),
        ("dropped", human::count(info.drops, "packet")),
    ];
    lines.extend(diagnosis.dropped.iter().map(|count| ("", drops::text(count))));
    lines.extend(findings::missing_nodes(diagnosis).map(|missing| ("", missing.text)));
    lines
}

/// Formats the limits derived from the line speed, such as
/// `95 % of 80 Mbit/s down (ptm, 34 bytes of overhead)`.
fn line_limits(info: &SessionInfo) -> String {
    let text = |(limit, direction): (&Option<LineLimit>, &str)| {
        let limit = limit.as_ref()?;
        Some(match limit.speed_bits_per_second {
            0 => format!("{} % of an unknown speed {direction}", limit.percent),
            speed => format!(
                "{} % of {} {direction} ({}, {} bytes of overhead)",
                limit.percent,
                bit_rate(speed),
                limit.line_type,
                limit.overhead_bytes
            ),
        })
    };
    let both = [(&info.line_limit_down, "down"), (&info.line_limit_up, "up")];
    both.into_iter().filter_map(text).collect::<Vec<_>>().join(", ")
}

/// Formats the session's aggregates, such as `carrier-a (full: 12 Mbit/s down), shop, weight 2`.
fn aggregates(info: &SessionInfo) -> String {
    let text = |aggregate: &SessionAggregate| {
        let shares =
            [(aggregate.share_down_bits_per_second, "down"), (aggregate.share_up_bits_per_second, "up")];
        let shares = Vec::from_iter(
            shares
                .iter()
                .filter_map(|(share, direction)| Some(format!("{} {direction}", bit_rate((*share)?)))),
        );
        match shares.is_empty() {
            true => aggregate.name.clone(),
            false => format!("{} (full: {})", aggregate.name, shares.join(", ")),
        }
    };
    let weight = info.aggregates.first().map(|aggregate| format!("weight {}", aggregate.weight));
    Vec::from_iter(info.aggregates.iter().map(text).chain(weight)).join(", ")
}

fn access(info: &SessionInfo, diagnosis: &Diagnosis) -> LabelledLines {
    let speed = |speed| match speed {
        0 => "unknown".to_owned(),
        _ if holdfast_lns::access_line::is_plausible(speed) => bit_rate(speed),
        _ => format!("unknown (reported as {})", bit_rate(speed)),
    };
    let speeds = |down: u64, up: u64| nonzero(down | up, |_| down_and_up([down, up].map(speed)));
    // Without an Rx Connect Speed the line is symmetric (RFC 2661 §4.4.4).
    let up = Some(info.rx_bits_per_second).filter(|up| *up > 0).unwrap_or(info.tx_bits_per_second);
    vec![
        ("line speed", speeds(info.tx_bits_per_second, up)),
        ("sync rate", speeds(info.line_down_bits_per_second, info.line_up_bits_per_second)),
        ("circuit ID", info.circuit_id.clone()),
        ("remote ID", info.remote_id.clone()),
        ("calling", info.calling_number.clone()),
        ("called", info.called_number.clone()),
        ("LAC", format!("{} at {}", info.lac, info.lac_address)),
        (
            "",
            nonzero(diagnosis.unacknowledged.into(), |count| {
                human::count(count, "unacknowledged control message")
            }),
        ),
        ("owner", format!("node {}", info.owner)),
        ("accounting ID", info.acct_session_id.clone()),
    ]
}

fn down_and_up([down, up]: [String; 2]) -> String {
    format!("{down} down, {up} up")
}

fn nonzero(value: u64, text: impl FnOnce(u64) -> String) -> String {
    if value == 0 { String::new() } else { text(value) }
}

#[cfg(test)]
mod tests {
    use crate::DropCount;

    use super::*;

    #[test]
    fn rates_have_units() {
        let shown = [0, 100, 512_000, 2_500_000, 100_000_000, 1_000_000_000].map(bit_rate);
        assert_eq!(shown, ["0 bit/s", "100 bit/s", "512 kbit/s", "2.5 Mbit/s", "100 Mbit/s", "1 Gbit/s"]);
    }

    #[test]
    fn details_show_the_access_line_and_every_drop_counter() {
        let dropped = ["source_address", "rate_up"].map(|reason| DropCount {
            reason: reason.to_owned(),
            packets: 2,
            last_seconds_ago: Some(0),
        });
        let info = SessionInfo {
            circuit_id: "olt-3 1/2".to_owned(),
            remote_id: "DEU.X.77".to_owned(),
            tx_bits_per_second: 100_000_000,
            rate_up_bits_per_second: 512_000,
            mru: 1_492,
            diagnosis: Some(Diagnosis { dropped: dropped.into(), ..Diagnosis::default() }),
            ..SessionInfo::default()
        };
        let shown: Vec<String> =
            lines(&info).iter().map(|(label, value)| format!("{label}: {value}")).collect();
        for wanted in [
            "circuit ID: olt-3 1/2",
            "remote ID: DEU.X.77",
            "line speed: 100 Mbit/s down, 100 Mbit/s up",
            "rate limit: unlimited down, 512 kbit/s up",
            "MTU: 1492 bytes",
            "2 packets dropped by the source address check",
            "2 packets dropped by the upstream rate limit",
        ] {
            assert!(shown.iter().any(|line| line.contains(wanted)), "{wanted}: {shown:?}");
        }
    }
}
