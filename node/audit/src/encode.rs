//! Turns a reply from text into a packet. The type of each value follows from what Holdfast does with the attribute, so no
//! dictionary of the host is involved.

use std::net::{Ipv4Addr, Ipv6Addr};

use holdfast_aaa::radius::{Builder, Code};
use holdfast_config::radius_attributes::dictionary::attribute as standard;
use holdfast_config::radius_attributes::{
    Action, AddressingAttribute as Network, AttributeName, GrantField, MppeAttribute,
    RateOrFilterAttribute as Service, SessionAttribute,
};
use ipnet::Ipv6Net;

use crate::pair::{Meaning, Pair};

/// The names of values, in FreeRADIUS's dictionaries. Of several numbers that Holdfast treats alike, one stands for all.
const VALUES: [(&str, u32); 11] = [
    ("default", 0),
    ("ppp radius-request ip ipv4 encryption-allowed rc4-40bit-allowed login login-user pptp", 1),
    ("framed framed-user ipv6 encryption-required slip l2f", 2),
    ("l2tp", 3),
    ("rc4-128bit-allowed", 2),
    ("callback-framed callback-framed-user", 4),
    ("outbound-user dialout-framed-user", 5),
    ("rc4-40or128-bit-allowed administrative-user shell-user ieee-802", 6),
    ("nas-prompt-user exec-user", 7),
    ("authenticate-only", 8),
    ("gre vlan call-check", 10),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Type {
    Text,
    Octets,
    Integer,
    Ipv4,
    Ipv6,
    Prefix,
    InterfaceId,
    TaggedText,
    TaggedInteger,
    TunnelPassword,
    /// Holdfast reads at most whether the value is 0.
    Unread,
}

/// Returns the Access-Accept as Holdfast has it after verifying it, or why its content is unknown.
pub(crate) fn access_accept(reply: &[&Pair]) -> Result<Vec<u8>, String> {
    let mut packet = Builder::new(Code::ACCESS_ACCEPT, 0);
    for pair in reply {
        let (Meaning::Sent(name), spelling) = (&pair.attribute.meaning, &pair.attribute.spelling) else {
            continue;
        };
        let kind = Type::of(name, spelling);
        if pair.is_expanded && !is_only_repeated(name) {
            return Err(format!("the server computes {spelling} for each login"));
        }
        if pair.value.contains(char::REPLACEMENT_CHARACTER) && !is_only_repeated(name) {
            return Err(format!("the value of {spelling} is not valid UTF-8; save the file as UTF-8"));
        }
        let value = kind.encode(pair.value.as_str(), pair.attribute.tag);
        let value = value.ok_or_else(|| format!("the value of {spelling} is not {}", kind.name()))?;
        match name.numbers() {
            (None, Some(number)) => packet.octets(number, &value),
            (Some(vendor), Some(number)) => packet.vendor(vendor, number, &value),
            (_, None) => return Err(format!("Holdfast does not know the attribute {spelling}")),
        };
    }
    packet
        .finish_reply(&[], &[0; 16])
        .map_err(|_| "the reply or one of its values is too long for RADIUS".to_owned())
}

/// Whether the value makes no difference to the service.
fn is_only_repeated(name: &AttributeName) -> bool {
    use SessionAttribute::{Class, ReplyMessage, State, UserName};
    match name.row().map(|row| row.action) {
        Some(Action::Stored(stored)) => matches!(stored.field, GrantField::Bytes(_)),
        action => matches!(
            action,
            Some(Action::Harmless | Action::Session(Class | ReplyMessage | State | UserName))
        ),
    }
}

impl Type {
    fn of(name: &AttributeName, spelling: &str) -> Self {
        use SessionAttribute::{FramedProtocol, ServiceType, TerminationAction};
        let is_raw = spelling.get(..5).is_some_and(|start| start.eq_ignore_ascii_case("attr-"));
        let Some(row) = name.row().filter(|_| !is_raw) else {
            return if is_raw { Self::Octets } else { Self::Unread };
        };
        match row.action {
            Action::Session(ServiceType | FramedProtocol | TerminationAction)
            | Action::Quota(_)
            | Action::Mppe(MppeAttribute::Policy | MppeAttribute::Types)
            | Action::Network(Network::Mtu)
            | Action::Service(
                Service::Rate(..) | Service::PeakRate(_) | Service::AscendDataRate | Service::ZteRate(_),
            ) => Self::Integer,
            Action::Stored(stored) => match stored.field {
                GrantField::Number(_) | GrantField::Timeout(_) | GrantField::Interval(_) => Self::Integer,
                GrantField::Text(_) | GrantField::Deadline(_) => Self::Text,
                GrantField::Bytes(_) => Self::Octets,
            },
            Action::Session(_) | Action::Mppe(_) | Action::Network(Network::AftrName) => Self::Octets,
            Action::Network(Network::Address | Network::Netmask | Network::Dns { .. }) => Self::Ipv4,
            Action::Network(Network::Address6 | Network::Dns6 { .. }) => Self::Ipv6,
            Action::Network(Network::LinkPrefix | Network::DelegatedPrefix) => Self::Prefix,
            Action::Network(Network::InterfaceId) => Self::InterfaceId,
            Action::Tunnel(_) => match name.numbers() {
                (
                    None,
                    Some(standard::TUNNEL_TYPE | standard::TUNNEL_MEDIUM_TYPE | standard::TUNNEL_PREFERENCE),
                ) => Self::TaggedInteger,
                (None, Some(standard::TUNNEL_PASSWORD)) => Self::TunnelPassword,
                _ => Self::TaggedText,
            },
            Action::Network(_) | Action::Service(_) | Action::Vrf => Self::TaggedText,
            Action::Unsupported(_) | Action::Ignore | Action::Harmless => Self::Unread,
        }
    }

    fn encode(self, text: &str, tag: u8) -> Option<Vec<u8>> {
        let is_tagged = matches!(self, Self::TaggedText | Self::TaggedInteger | Self::TunnelPassword);
        // The tag may also be written before the value, as in ":1:L2TP".
        let in_value =
            text.strip_prefix(':').and_then(|rest| rest.split_once(':')).filter(|_| is_tagged && tag == 0);
        let (tag, text) =
            in_value.and_then(|(tag, text)| Some((tag.parse().ok()?, text))).unwrap_or((tag, text));
        Some(match self {
            Self::Text | Self::Unread => text.into(),
            Self::Octets => text
                .strip_prefix("0x")
                .and_then(|digits| hex::decode(digits).ok())
                .unwrap_or_else(|| text.into()),
            Self::Integer => integer(text)?.to_be_bytes().into(),
            Self::Ipv4 => text.trim_suffix("/32").parse::<Ipv4Addr>().ok()?.octets().into(),
            Self::Ipv6 => text.trim_suffix("/128").parse::<Ipv6Addr>().ok()?.octets().into(),
            Self::Prefix => {
                let net =
                    text.parse::<Ipv6Net>().or_else(|_| text.parse::<Ipv6Addr>().map(Into::into)).ok()?;
                [&[0, net.prefix_len()], &net.network().octets()[..]].concat()
            }
            Self::InterfaceId => format!("0:0:0:0:{text}").parse::<Ipv6Addr>().ok()?.octets()[8..].into(),
            Self::TaggedText => Some(tag).filter(|tag| *tag > 0).into_iter().chain(text.bytes()).collect(),
            Self::TaggedInteger => [&[tag], &integer(text)?.to_be_bytes()[1..]].concat(),
            Self::TunnelPassword => [&[tag, 0, 0, text.len().try_into().ok()?], text.as_bytes()].concat(),
        })
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Integer | Self::TaggedInteger => "a number or a known name",
            Self::Ipv4 => "an IPv4 address",
            Self::Ipv6 => "an IPv6 address",
            Self::Prefix => "an IPv6 prefix",
            Self::InterfaceId => "an interface identifier",
            Self::Text | Self::Octets | Self::TaggedText | Self::TunnelPassword | Self::Unread => "valid",
        }
    }
}

fn integer(text: &str) -> Option<u32> {
    let is_named = |(names, _): &&(&str, u32)| names.split(' ').any(|name| name.eq_ignore_ascii_case(text));
    let hexadecimal = || u32::from_str_radix(text.strip_prefix("0x")?, 16).ok();
    text.parse().ok().or_else(hexadecimal).or_else(|| Some(VALUES.iter().find(is_named)?.1))
}
