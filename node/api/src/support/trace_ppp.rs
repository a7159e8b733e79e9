//! Decodes PPP control packets into text for traces, and removes the secrets from them.

use std::net::{Ipv4Addr, Ipv6Addr};

use holdfast_dataplane::ip::{ICMPV6, UDP};
use holdfast_ppp::frame::{self, Frame};
use holdfast_ppp::iana::{
    ccp_option, chap_algorithm, chap_code, code, ipcp_option, lcp_option, mppe_bit, pap_code, protocol,
};

use super::{escape_for_display, trace_ip};

/// Returns a summary such as `LCP Configure-Request 1: MRU 1492, magic 5a1b2c3d`.
pub fn describe_frame(octets: &[u8]) -> String {
    let Ok(Frame { protocol, information }) = Frame::parse(octets) else {
        return "malformed PPP frame".to_owned();
    };
    match protocol {
        protocol::LCP => describe_control_packet("LCP", information, describe_lcp_option),
        protocol::IPCP => describe_control_packet("IPCP", information, describe_ipcp_option),
        protocol::IPV6CP => describe_control_packet("IPV6CP", information, describe_ipv6cp_option),
        protocol::PAP => describe_pap(information),
        protocol::CHAP => describe_chap(information),
        protocol::IPV4 => trace_ip::describe_packet(information),
        protocol::IPV6 => describe_ipv6(information),
        protocol::CCP => describe_control_packet("CCP", information, describe_ccp_option),
        other => format!("protocol {other:#06x}, {} bytes", information.len()),
    }
}

/// Returns the frame with the PAP password or CHAP response replaced by asterisks.
pub fn without_secrets(octets: &[u8]) -> Vec<u8> {
    let Ok(Frame { protocol, information }) = Frame::parse(octets) else {
        return Vec::new();
    };
    let mut redacted = information.to_vec();
    let secret = match (protocol, information.first()) {
        // The password follows the user name.
        (protocol::PAP, Some(&pap_code::AUTHENTICATE_REQUEST)) => {
            let name = pap_name(information.get(4..).unwrap_or_default());
            name.map_or(4, |name| 6 + name.len())..information.len()
        }
        (protocol::CHAP, Some(&chap_code::RESPONSE)) => {
            let name = chap_name(information.get(4..).unwrap_or_default());
            5..information.len() - name.map_or(0, <[u8]>::len)
        }
        _ => 0..0,
    };
    for octet in redacted.iter_mut().take(secret.end).skip(secret.start) {
        *octet = b'*';
    }
    frame::encode(protocol, &redacted)
}

fn describe_control_packet(name: &str, packet: &[u8], option: fn(u8, &[u8]) -> Option<String>) -> String {
    let [kind, id, _, _, data @ ..] = packet else {
        return format!("{name}, truncated");
    };
    let what = match *kind {
        code::CONFIGURE_REQUEST => "Configure-Request",
        code::CONFIGURE_ACK => "Configure-Ack",
        code::CONFIGURE_NAK => "Configure-Nak",
        code::CONFIGURE_REJECT => "Configure-Reject",
        code::TERMINATE_REQUEST => "Terminate-Request",
        code::TERMINATE_ACK => "Terminate-Ack",
        code::CODE_REJECT => "Code-Reject",
        code::PROTOCOL_REJECT => "Protocol-Reject",
        code::ECHO_REQUEST => "Echo-Request",
        code::ECHO_REPLY => "Echo-Reply",
        code::RESET_REQUEST => "Reset-Request",
        code::RESET_ACK => "Reset-Ack",
        _ => return format!("{name} code {kind} {id}"),
    };
    let detail = match *kind {
        code::CONFIGURE_REQUEST..=code::CONFIGURE_REJECT => describe_options(data, option),
        code::TERMINATE_REQUEST if !data.is_empty() => escape_for_display(data),
        code::PROTOCOL_REJECT if data.len() >= 2 => {
            format!("protocol {:#06x}", u16::from_be_bytes([data[0], data[1]]))
        }
        _ => String::new(),
    };
    append_detail(format!("{name} {what} {id}"), &detail)
}

fn append_detail(head: String, detail: &str) -> String {
    match detail {
        "" => head,
        detail => format!("{head}: {detail}"),
    }
}

fn describe_options(mut data: &[u8], option: fn(u8, &[u8]) -> Option<String>) -> String {
    let mut detail = Vec::new();
    while let [kind, length, rest @ ..] = data {
        let Some(value) = usize::from(*length).checked_sub(2).and_then(|length| rest.get(..length)) else {
            detail.push("truncated option".to_owned());
            break;
        };
        detail.push(option(*kind, value).unwrap_or_else(|| format!("option {kind}")));
        data = &rest[value.len()..];
    }
    detail.join(", ")
}

fn describe_lcp_option(kind: u8, value: &[u8]) -> Option<String> {
    Some(match (kind, value) {
        (lcp_option::MRU, [high, low]) => format!("MRU {}", u16::from_be_bytes([*high, *low])),
        (lcp_option::AUTHENTICATION_PROTOCOL, [0xc0, 0x23]) => "PAP".to_owned(),
        (lcp_option::AUTHENTICATION_PROTOCOL, [0xc2, 0x23, chap_algorithm::MD5]) => {
            "CHAP with MD5".to_owned()
        }
        (lcp_option::AUTHENTICATION_PROTOCOL, [0xc2, 0x23, chap_algorithm::MS_CHAP_V2]) => {
            "MS-CHAP v2".to_owned()
        }
        (lcp_option::MAGIC_NUMBER, [a, b, c, d]) => {
            format!("magic {:08x}", u32::from_be_bytes([*a, *b, *c, *d]))
        }
        (lcp_option::ACCM, _) => "ACCM".to_owned(),
        (lcp_option::PFC, []) => "PFC".to_owned(),
        (lcp_option::ACFC, []) => "ACFC".to_owned(),
        (17, _) => "MRRU (multilink)".to_owned(),
        _ => return None,
    })
}

fn describe_ipcp_option(kind: u8, value: &[u8]) -> Option<String> {
    let address = <[u8; 4]>::try_from(value).ok().map(Ipv4Addr::from);
    Some(match (kind, address) {
        (ipcp_option::IP_ADDRESS, Some(address)) => format!("address {address}"),
        (ipcp_option::PRIMARY_DNS, Some(address)) => format!("primary DNS {address}"),
        (ipcp_option::SECONDARY_DNS, Some(address)) => format!("secondary DNS {address}"),
        (2, _) => "header compression".to_owned(),
        _ => return None,
    })
}

fn describe_ccp_option(kind: u8, value: &[u8]) -> Option<String> {
    let bits = u32::from_be_bytes(value.try_into().ok().filter(|_| kind == ccp_option::MPPE)?);
    let names = [
        (mppe_bit::KEY_128, " 128-bit"),
        (mppe_bit::KEY_56, " 56-bit"),
        (mppe_bit::KEY_40, " 40-bit"),
        (mppe_bit::MPPC, " MPPC"),
    ];
    let set: String = names.iter().filter(|(bit, _)| bits & bit != 0).map(|(_, name)| *name).collect();
    let mode = if bits & mppe_bit::STATELESS != 0 { "stateless" } else { "stateful" };
    Some(format!("MPPE {mode}{set}"))
}

fn describe_ipv6cp_option(kind: u8, value: &[u8]) -> Option<String> {
    let id = <[u8; 8]>::try_from(value).ok().filter(|_| kind == 1)?;
    Some(format!("interface ID {:016x}", u64::from_be_bytes(id)))
}

/// Returns the user name of a PAP request, but only if its length fields are valid. Otherwise the password
/// could be anywhere.
fn pap_name(data: &[u8]) -> Option<&[u8]> {
    let (length, rest) = data.split_first()?;
    let (name, password) = rest.split_at_checked(usize::from(*length))?;
    let (length, password) = password.split_first()?;
    (password.len() >= usize::from(*length)).then_some(name)
}

/// Returns the user name of a CHAP Response, but only if its value has the length of a supported algorithm.
fn chap_name(data: &[u8]) -> Option<&[u8]> {
    const LENGTHS: [u8; 2] = [16, 49];
    let (length, rest) = data.split_first().filter(|(length, _)| LENGTHS.contains(length))?;
    rest.get(usize::from(*length)..)
}

fn describe_pap(packet: &[u8]) -> String {
    let [kind, id, _, _, data @ ..] = packet else {
        return "PAP, truncated".to_owned();
    };
    let text =
        data.split_first().map_or(&[][..], |(length, rest)| &rest[..rest.len().min(usize::from(*length))]);
    let what = match *kind {
        pap_code::AUTHENTICATE_REQUEST => {
            return match pap_name(data) {
                Some(name) => format!(
                    "PAP Authenticate-Request {id}: user {}, with a password",
                    escape_for_display(name)
                ),
                None => format!("PAP Authenticate-Request {id}, malformed"),
            };
        }
        pap_code::AUTHENTICATE_ACK => "Authenticate-Ack",
        pap_code::AUTHENTICATE_NAK => "Authenticate-Nak",
        _ => "packet with unknown code, ID",
    };
    append_detail(format!("PAP {what} {id}"), &escape_for_display(text))
}

fn describe_chap(packet: &[u8]) -> String {
    let [kind, id, _, _, data @ ..] = packet else {
        return "CHAP, truncated".to_owned();
    };
    match *kind {
        chap_code::CHALLENGE => {
            let length = data.first().copied().map_or(0, usize::from);
            let name = data.get(1 + length..).unwrap_or_default();
            append_detail(format!("CHAP Challenge {id}"), &escape_for_display(name))
        }
        chap_code::RESPONSE => match chap_name(data) {
            Some(name) => format!("CHAP Response {id}: user {}", escape_for_display(name)),
            None => format!("CHAP Response {id}, malformed"),
        },
        chap_code::SUCCESS => append_detail(format!("CHAP Success {id}"), &escape_for_display(data)),
        chap_code::FAILURE => append_detail(format!("CHAP Failure {id}"), &escape_for_display(data)),
        _ => format!("CHAP code {kind} {id}"),
    }
}

/// Describes an IPv6 packet, with more detail for router discovery and DHCPv6, which run only between the CPE
/// and the LNS.
fn describe_ipv6(packet: &[u8]) -> String {
    /// The DHCPv6 client and server ports (RFC 8415 §7.2).
    const PORTS: [[u8; 2]; 2] = [[0x02, 0x22], [0x02, 0x23]];
    let (next, Some(body)) = (packet.get(6).copied().unwrap_or_default(), packet.get(40..)) else {
        return "IPv6, truncated".to_owned();
    };
    match (next, body) {
        (ICMPV6, [133, ..]) => "IPv6 Router Solicitation".to_owned(),
        (ICMPV6, [134, ..]) => {
            append_detail("IPv6 Router Advertisement".to_owned(), &describe_advertised_prefix(body))
        }
        (UDP, [_, _, high, low, _, _, _, _, kind, ..]) if PORTS.contains(&[*high, *low]) => {
            let kinds = [
                "Solicit",
                "Advertise",
                "Request",
                "Confirm",
                "Renew",
                "Rebind",
                "Reply",
                "Release",
                "Decline",
                "Reconfigure",
                "Information-Request",
            ];
            let kind = usize::from(*kind).checked_sub(1).and_then(|kind| kinds.get(kind));
            format!("DHCPv6 {}", kind.unwrap_or(&"message"))
        }
        _ => trace_ip::describe_packet(packet),
    }
}

/// Describes the prefix option of a Router Advertisement (RFC 4861 §4.6.2).
fn describe_advertised_prefix(body: &[u8]) -> String {
    let mut rest = body.get(16..).unwrap_or_default();
    while let [kind, length, ..] = rest {
        let length = usize::from(*length).max(1) * 8;
        if let (3, Some(option)) = (*kind, rest.get(..32)) {
            let address: [u8; 16] = option[16..32].try_into().unwrap_or_default();
            return format!("prefix {}/{}", Ipv6Addr::from(address), option[2]);
        }
        rest = rest.get(length..).unwrap_or_default();
    }
    String::new()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn control_and_auth_packets_are_described_as_text() {
        let detail = |protocol, information: &[u8]| describe_frame(&frame::encode(protocol, information));
        let request = [1, 7, 0, 14, 1, 4, 5, 212, 3, 5, 0xc2, 0x23, 5, 99, 2];
        assert_eq!(
            detail(protocol::LCP, &request),
            "LCP Configure-Request 7: MRU 1492, CHAP with MD5, option 99"
        );
        assert_eq!(
            detail(protocol::IPCP, &[3, 1, 0, 10, 3, 6, 100, 64, 0, 9]),
            "IPCP Configure-Nak 1: address 100.64.0.9"
        );
        assert_eq!(
            detail(protocol::PAP, b"\x01\x02\x00\x0c\x03ada\x03pw!"),
            "PAP Authenticate-Request 2: user ada, with a password"
        );
        assert_eq!(detail(protocol::PAP, b"\x03\x02\x00\x08\x03no!"), "PAP Authenticate-Nak 2: no!");
        let response = [&[2, 2, 0, 25, 16][..], &[7; 16], b"ada\x1b"].concat();
        assert_eq!(detail(protocol::CHAP, &response), "CHAP Response 2: user ada\\x{1b}");
    }

    #[test]
    fn pap_password_and_chap_response_are_redacted() {
        let pap = b"\x01\x02\x00\x0f\x03ada\x06secret".to_vec();
        let chap = [&[2, 2, 0, 24, 16][..], b"the secret value", b"ada"].concat();
        for (protocol, packet) in [(protocol::PAP, pap), (protocol::CHAP, chap)] {
            let frame = frame::encode(protocol, &packet);
            let redacted = without_secrets(&frame);
            assert_eq!(redacted.len(), frame.len());
            let has = |what: &[u8]| redacted.windows(what.len()).any(|part| part == what);
            assert!(has(b"ada") && has(b"******") && !has(b"secret"));
            // Invalid length fields must not reveal the secret either.
            for length in [0, 9, 200] {
                let mut broken = packet.clone();
                broken[4] = length;
                let broken = frame::encode(protocol, &broken);
                let redacted = [without_secrets(&broken), describe_frame(&broken).into_bytes()].concat();
                assert!(
                    !redacted.windows(6).any(|part| part == b"secret"),
                    "{length}: {}",
                    describe_frame(&broken)
                );
            }
        }
    }

    proptest! {
        #[test]
        fn arbitrary_input_is_described_without_control_characters(octets: Vec<u8>, number in prop::sample::select(vec![protocol::LCP, protocol::IPCP, protocol::IPV6CP, protocol::PAP, protocol::CHAP, protocol::IPV6])) {
            let frame = frame::encode(number, &octets);
            prop_assert!(!describe_frame(&frame).chars().any(char::is_control));
            describe_frame(&octets);
            without_secrets(&octets);
            let is_one = Frame::parse(&frame).is_ok();
            prop_assert_eq!(without_secrets(&frame).len(), if is_one { frame.len() } else { 0 });
        }
    }
}
