//! Summarises a subscriber's IP packet in one line of text, for traces.

use holdfast_dataplane::ip::{ICMP, ICMPV6, IpHeaderView, TCP, UDP, upper_layer};

/// Returns a summary such as `TCP 100.64.0.7:50123 > 192.0.2.9:443 SYN, 60 bytes`.
pub(crate) fn describe_packet(packet: &[u8]) -> String {
    let Ok(view) = IpHeaderView::parse(packet) else {
        return format!("malformed IP packet, {} bytes", packet.len());
    };
    let IpHeaderView { source, destination, length, .. } = view;
    let upper = upper_layer(packet, &view).filter(|_| !view.later_fragment);
    let Some((protocol, at)) = upper else {
        return format!("fragment {source} > {destination}, {length} bytes");
    };
    let body = packet.get(at..).unwrap_or_default();
    let ports = |name: &str, more: &str| match body {
        [a, b, c, d, ..] => {
            let [from, to] = [[*a, *b], [*c, *d]].map(u16::from_be_bytes);
            let [source, destination] = [(source, from), (destination, to)].map(std::net::SocketAddr::from);
            format!("{name} {source} > {destination}{more}, {length} bytes")
        }
        _ => format!("{name} {source} > {destination}, truncated"),
    };
    let kind = body.first().copied().unwrap_or_default();
    match protocol {
        TCP => ports("TCP", &tcp_flag_names(body.get(13).copied().unwrap_or_default())),
        UDP => ports("UDP", ""),
        ICMP | ICMPV6 => {
            let what = icmp_type_name(protocol, kind).map_or_else(|| format!("type {kind}"), str::to_owned);
            format!("ICMP {what} {source} > {destination}, {length} bytes")
        }
        other => format!("IP protocol {other} {source} > {destination}, {length} bytes"),
    }
}

/// Returns the names of the set TCP flags, each preceded by a space.
fn tcp_flag_names(octet: u8) -> String {
    let names = ["FIN", "SYN", "RST", "PSH", "ACK"];
    let set = names.iter().enumerate().filter(|(bit, _)| octet >> bit & 1 == 1);
    set.map(|(_, name)| format!(" {name}")).collect()
}

const fn icmp_type_name(protocol: u8, kind: u8) -> Option<&'static str> {
    Some(match (protocol, kind) {
        (ICMP, 8) | (ICMPV6, 128) => "echo request",
        (ICMP, 0) | (ICMPV6, 129) => "echo reply",
        (ICMP, 3) | (ICMPV6, 1) => "unreachable",
        (ICMP, 11) | (ICMPV6, 3) => "time exceeded",
        (ICMPV6, 2) => "packet too big",
        (ICMPV6, 135) => "neighbour solicitation",
        (ICMPV6, 136) => "neighbour advertisement",
        _ => return None,
    })
}
