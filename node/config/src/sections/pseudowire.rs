//! `[[pseudowire]]`: Ethernet pseudowires.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;

use holdfast_dataplane::ethernet::{TrunkAttachment, Vlan};
use holdfast_lns::rows::v3::{CookieLength, remote_end_id};
use holdfast_protocol::v3::iana::pseudowire_type;
use holdfast_protocol::v3::{self, Cookie, Format};

use crate::keys::{choices, name, number, secret, section, text, value};
use crate::load::read::{Reader, Section};
use crate::values::InterfaceName;
use crate::{Config, Digest, LacIpsec, Secret, SiteTransport, Version};

/// The maximum number of pseudowires.
pub const PSEUDOWIRES_MAX: usize = 4_096;
/// The maximum number of trunks, the local Ethernet interfaces on which pseudowires end. Each packet thread
/// has one socket per trunk.
const TRUNKS_MAX: usize = 16;

choices! {
    /// The values of `signalling`.
    pub enum Signalling {
        Answer = "answer",
        Dial = "dial",
        Static = "static",
        Keyed = "keyed",
    }
}

choices! {
    /// The values of `mode`.
    pub enum PseudowireMode {
        Port = "port",
        Vlan = "vlan",
    }
}

section! {
    /// `[[pseudowire]]`: one Ethernet pseudowire, with its peer and its VLAN.
    pub struct PseudowireConfig {
        /// Name of the [Ethernet pseudowire](l2tpv3.md#ethernet-pseudowires). It must be unique.
        name: String = name::<64>().example("acme").required().personal(),
        /// The interface on which the pseudowire ends. Every node must have it, connected to the same switched network.
        trunk: String = text(|name: InterfaceName| name.0).example("eth3").required().public(),
        /// The VLAN on the trunk.
        vlan: Option<u16> = number(1..=4094).example("117").optional("the whole port").public(),
        /// `"port"` carries frames without the tag of `vlan` (pseudowire type 5), and `"vlan"` with it (type 4).
        mode: PseudowireMode = value().default("port"),
        /// `"answer"` waits for the peer, and `"dial"` also calls it. `"static"` has no control connection, and nor has
        /// `"keyed"`, which is keyed IPv6 (RFC 8159).
        signalling: Signalling = value().default("answer"),
        /// With `"answer"` and `"dial"`: the `[[lac]]` that describes the peer and holds its secret.
        lac: Option<String> = name::<64>().example("branch").optional("none").public(),
        /// The peer's address. Only `"answer"` can do without it.
        peer: Option<IpAddr> = value().example("198.51.100.7").optional("any address of `lac`").personal(),
        /// The peer's UDP port, unless the peer calls.
        peer_port: u16 = number(1..=65535).default(1701).public(),
        /// The local address, unless the peer calls. `"keyed"` needs it.
        source: Option<IpAddr> = value().example("192.0.2.1").optional("the first address that LACs dial").public(),
        /// With `"dial"` and `"static"`: `"ip"` uses IP protocol 115 instead of UDP.
        transport: SiteTransport = value().default("udp"),
        /// The name of the circuit at both ends. A decimal number matches both 4 bytes and text.
        remote_end_id: Option<String> = name::<253>().example("1234").optional("`name`").personal(),
        /// With `"dial"`: whether a decimal `remote_end_id` is sent as text instead of as 4 bytes.
        remote_end_id_as_text: bool = value().default(false),
        /// With `"dial"`: the digest of control messages, as in `[[site]]`.
        digest: Option<Digest> = value().optional("`\"md5\"` with a secret, else `\"none\"`"),
        /// With `"answer"` and `"dial"`: the length of the cookie that the peer must send: 0, 4 or 8 bytes.
        cookie: Option<CookieLength> = value().example("8").optional("as in `lac`").public(),
        /// Whether frames have sequence numbers. This includes the sublayer.
        sequencing: bool = value().default(false),
        /// With `"static"` and `"keyed"`: whether frames have the default L2-specific sublayer.
        sublayer: bool = value().default(false),
        /// With `"static"` and `"keyed"`: the Session ID that Holdfast sends.
        send_session_id: Option<u32> = number(1..=u32::MAX).example("2").optional("4294967295 with `\"keyed\"`")
            .public(),
        /// With `"static"`: the Session ID that the peer sends.
        receive_session_id: Option<u32> = number(1..=u32::MAX).example("1").optional("none").public(),
        /// With `"static"` and `"keyed"`: the cookie that Holdfast sends, as 8 or 16 hex digits.
        send_cookie: Option<Secret> = secret("send_cookie_file", "acme", "cookie").example("0102030405060708").optional("none"),
        /// With `"static"` and `"keyed"`: the cookie that the peer must send.
        receive_cookie: Option<Secret> = secret("receive_cookie_file", "acme", "cookie").example("1112131415161718").optional("none"),
        /// A second cookie that the peer may send while `receive_cookie` is being changed.
        previous_receive_cookie: Option<Secret> = secret("previous_receive_cookie_file", "acme", "cookie")
            .example("2122232425262728").optional("none"),
        /// The `[[policy]]` with the rate limits. It must have neither filters nor timeouts.
        policy: Option<String> = value().example("fibre").optional("none").public(),
        /// The RADIUS server group that gets accounting records.
        accounting: Option<String> = name::<64>().example("default").optional("none").public(),
        /// Broadcast and multicast frames per second, in each direction. Further ones are dropped.
        broadcast_rate: u32 = number(1..=100_000_000).default(1000).public(),
        /// How many MAC addresses behind the peer are announced to the switch after a failover.
        max_addresses: u32 = number(1..=4096).default(256).public(),
        /// Whether STP, LACP, LLDP, 802.1X and CDP frames pass. They act on the switch behind the trunk.
        link_control: bool = value().default(false),
    }
}

impl PseudowireConfig {
    /// Returns the trunk and VLAN on which the pseudowire ends.
    pub fn attachment(&self) -> TrunkAttachment {
        TrunkAttachment { trunk: self.trunk.as_str().into(), vlan: self.vlan.and_then(Vlan::new) }
    }

    /// Whether the pseudowire has no control connection.
    pub fn is_static(&self) -> bool {
        matches!(self.signalling, Signalling::Static | Signalling::Keyed)
    }

    /// Returns the transport, UDP or IP. It does not apply if the peer opens the tunnel.
    pub fn transport(&self) -> v3::Transport {
        match (self.signalling, self.transport) {
            (Signalling::Keyed, _) | (_, SiteTransport::Ip) => v3::Transport::Ip,
            (_, SiteTransport::Udp) => v3::Transport::Udp,
        }
    }

    /// Whether a peer with this LAC profile and address may use the pseudowire.
    pub fn is_for(&self, lac: &str, peer: IpAddr) -> bool {
        self.lac.as_deref() == Some(lac) && self.peer.is_none_or(|configured| configured == peer)
    }

    /// Whether the Remote End ID `id` identifies this pseudowire (V-30).
    pub fn has_id(&self, id: &[u8]) -> bool {
        id == self.id().as_bytes() || (id.len() == size_of::<u32>() && id == remote_end_id(self.id()))
    }

    /// Returns the parameters of the L2TPv3 session to request. For a static pseudowire, they are its
    /// complete state.
    pub fn wire(&self) -> v3::Pseudowire {
        let format = |text: &Option<Secret>| Format {
            cookie: text.as_ref().and_then(cookie).unwrap_or_default(),
            sublayer: self.sublayer || self.sequencing,
            sequencing: self.sequencing,
        };
        let mut wire = v3::Pseudowire {
            kind: match self.mode {
                PseudowireMode::Port => pseudowire_type::ETHERNET,
                PseudowireMode::Vlan => pseudowire_type::ETHERNET_VLAN,
            },
            receive: format(&self.receive_cookie),
            ..v3::Pseudowire::default()
        };
        if self.is_static() {
            (wire.peer_id, wire.send) = (self.send_session_id.unwrap_or(u32::MAX), format(&self.send_cookie));
        } else if self.remote_end_id_as_text {
            wire.remote_end_id = self.id().into();
        } else {
            wire.remote_end_id = remote_end_id(self.id());
        }
        wire
    }

    /// The value of `previous_receive_cookie`.
    pub fn previous_cookie(&self) -> Cookie {
        self.previous_receive_cookie.as_ref().and_then(cookie).unwrap_or_default()
    }

    fn id(&self) -> &str {
        self.remote_end_id.as_ref().unwrap_or(&self.name)
    }
}

impl Config {
    /// The `[[pseudowire]]` with this name.
    pub fn pseudowire(&self, name: &str) -> Option<&PseudowireConfig> {
        self.pseudowires.iter().find(|pseudowire| pseudowire.name == name)
    }
}

fn cookie(text: &Secret) -> Option<Cookie> {
    let text = std::str::from_utf8(text.expose()).ok()?;
    let digits = text.strip_prefix("0x").unwrap_or(text);
    let is_valid = matches!(digits.len(), 8 | 16) && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    let value = u64::from_str_radix(digits, 16).ok().filter(|_| is_valid)?;
    Cookie::new(&value.to_be_bytes()[size_of::<u64>() - digits.len() / 2..])
}

pub(crate) fn pseudowire_rules(wire: &mut PseudowireConfig, s: &Section<'_>) {
    use Signalling::{Answer, Dial, Keyed, Static};
    // Each entry has a key, whether it is set, the signalling modes that allow it, and those that require it.
    let keys: [(&str, bool, &[Signalling], &[Signalling]); 15] = [
        ("lac", wire.lac.is_some(), &[Answer, Dial], &[Answer, Dial]),
        ("peer", wire.peer.is_some(), &[Answer, Dial, Static, Keyed], &[Dial, Static, Keyed]),
        ("peer_port", wire.peer_port != 1701, &[Dial, Static], &[]),
        ("source", wire.source.is_some(), &[Dial, Static, Keyed], &[Keyed]),
        ("transport", wire.transport != SiteTransport::Udp, &[Dial, Static, Keyed], &[]),
        ("remote_end_id", wire.remote_end_id.is_some(), &[Answer, Dial], &[]),
        ("remote_end_id_as_text", wire.remote_end_id_as_text, &[Dial], &[]),
        ("digest", wire.digest.is_some(), &[Dial], &[]),
        ("cookie", wire.cookie.is_some(), &[Answer, Dial], &[]),
        ("sublayer", wire.sublayer, &[Static, Keyed], &[]),
        ("send_session_id", wire.send_session_id.is_some(), &[Static, Keyed], &[Static]),
        ("receive_session_id", wire.receive_session_id.is_some(), &[Static], &[Static]),
        ("send_cookie", wire.send_cookie.is_some(), &[Static, Keyed], &[Keyed]),
        ("receive_cookie", wire.receive_cookie.is_some(), &[Static, Keyed], &[Keyed]),
        ("previous_receive_cookie", wire.previous_receive_cookie.is_some(), &[Static, Keyed], &[]),
    ];
    let signalling = wire.signalling.name();
    for (key, is_set, usable, needed) in keys {
        if is_set && !usable.contains(&wire.signalling) {
            s.add_error(key, format!("has no effect with signalling = \"{signalling}\"; remove it"));
        } else if !is_set && needed.contains(&wire.signalling) {
            s.add_error(key, format!("is required with signalling = \"{signalling}\""));
        }
    }
    cookie_rules(wire, s);
    if wire.mode == PseudowireMode::Vlan && (wire.vlan.is_none() || wire.signalling == Keyed) {
        s.add_error("mode", "\"vlan\" needs vlan, and is not possible with keyed IPv6");
    }
    if wire.signalling == Keyed && wire.peer.is_some_and(|peer| peer.is_ipv4()) {
        s.add_error("peer", "must be an IPv6 address with signalling = \"keyed\"");
    }
    if wire.source.zip(wire.peer).is_some_and(|(source, peer)| source.is_ipv4() != peer.is_ipv4()) {
        s.add_error("source", "must be of the same address family as peer");
    }
}

fn cookie_rules(wire: &PseudowireConfig, s: &Section<'_>) {
    let cookies = [
        ("send_cookie", &wire.send_cookie),
        ("receive_cookie", &wire.receive_cookie),
        ("previous_receive_cookie", &wire.previous_receive_cookie),
    ];
    for (key, text) in cookies {
        match text.as_ref().map(|text| cookie(text).map(|cookie| cookie.as_bytes().len())) {
            Some(None) => s.add_error(key, "must be 8 or 16 hex digits"),
            Some(Some(4)) if wire.signalling == Signalling::Keyed => {
                s.add_error(key, "must be 16 hex digits for keyed IPv6")
            }
            _ => {}
        }
    }
    let previous = wire.previous_cookie().as_bytes().len();
    if previous != 0 && previous != wire.wire().receive.cookie.as_bytes().len() {
        s.add_error("previous_receive_cookie", "must be as long as receive_cookie");
    }
}

/// Reports conflicts between pseudowires, exceeded limits, and invalid references to other sections.
pub(crate) fn check(config: &Config, reader: &Reader) {
    if config.pseudowires.len() > PSEUDOWIRES_MAX {
        let text = format!("there are more than {PSEUDOWIRES_MAX} [[pseudowire]] sections");
        return reader.mistake("pseudowire", text);
    }
    let mut trunks: HashMap<&str, HashMap<Option<u16>, &str>> = HashMap::new();
    let mut identities = HashSet::new();
    for (index, wire) in config.pseudowires.iter().enumerate() {
        let report = |key: &str, text: String| reader.mistake(&format!("pseudowire[{index}].{key}"), text);
        let used = trunks.entry(&wire.trunk).or_default();
        let overlapping =
            used.get(&wire.vlan).or(used.get(&None)).or(used.values().min().filter(|_| wire.vlan.is_none()));
        if let Some(other) = overlapping {
            let text = format!(
                "{} is already used by the pseudowire \"{other}\"; each needs a VLAN of its own",
                wire.attachment()
            );
            report("trunk", text);
        }
        used.insert(wire.vlan, &wire.name);
        if config.tun.name == wire.trunk {
            report(
                "trunk",
                format!("{} is the TUN device; use a separate interface as the trunk", wire.trunk),
            );
        }
        let identity = match wire.signalling {
            Signalling::Answer | Signalling::Dial => {
                ("remote_end_id", format!("{:?} {}", wire.lac, wire.id()))
            }
            Signalling::Static => ("receive_session_id", format!("{:?}", wire.receive_session_id)),
            Signalling::Keyed => ("source", format!("{:?}", wire.source)),
        };
        if !identities.insert((wire.peer, identity.clone())) {
            report(identity.0, "is already used by another pseudowire of the same peer".to_owned());
        }
        references(config, wire, report);
        peer(config, wire, report);
    }
    if trunks.len() > TRUNKS_MAX {
        reader.mistake("pseudowire", format!("the pseudowires use more than {TRUNKS_MAX} trunks"));
    }
}

fn references(config: &Config, wire: &PseudowireConfig, report: impl Fn(&str, String)) {
    if let Some(name) = &wire.policy {
        match config.policies.iter().find(|policy| policy.name == *name) {
            None => report("policy", format!("there is no [[policy]] named \"{name}\"")),
            Some(policy) if policy.follows_line() => report(
                "policy",
                format!(
                    "\"{name}\" follows the speed of the line, which does not apply to Ethernet; use a policy with fixed rates"
                ),
            ),
            Some(policy)
                if policy.filters.is_empty()
                    && policy.session_timeout.is_zero()
                    && policy.idle_timeout.is_zero() => {}
            Some(_) => report(
                "policy",
                format!(
                    "\"{name}\" has filters or timeouts, which do not apply to Ethernet; use a policy with rates only"
                ),
            ),
        }
    }
    let is_group =
        |group: &&String| config.radius.iter().any(|server| server.group == **group && server.acct_port != 0);
    if let Some(group) = wire.accounting.as_ref().filter(|group| !is_group(group)) {
        report(
            "accounting",
            format!("there is no [[radius]] with group = \"{group}\" and an accounting port"),
        );
    }
}

fn peer(config: &Config, wire: &PseudowireConfig, report: impl Fn(&str, String)) {
    if let Some(name) = &wire.lac {
        match config.lac_named(name) {
            None => report("lac", format!("there is no [[lac]] named \"{name}\"")),
            Some(lac) if !lac.versions.contains(&Version::V3) => {
                report("lac", format!("add 3 to versions in the [[lac]] \"{name}\""))
            }
            Some(lac) if wire.peer.is_some_and(|peer| !lac.matches_address(peer)) => {
                report("peer", format!("is not among the addresses of the [[lac]] \"{name}\""))
            }
            Some(lac) if wire.signalling == Signalling::Dial && lac.ipsec == LacIpsec::Required => {
                report(
                    "signalling",
                    "a peer that uses IPsec in transport mode cannot be dialled; use \"answer\"".to_owned(),
                );
            }
            Some(_) => {}
        }
    }
    let Some(peer) = wire.peer else { return };
    let listens = |listen: &std::net::SocketAddr| {
        listen.is_ipv4() == peer.is_ipv4()
            && wire.source.is_none_or(|source| listen.ip().is_unspecified() || listen.ip() == source)
    };
    if !config.node.listen.iter().any(listens) {
        report("peer", "[node] listen has no address of this family, or does not include source".to_owned());
    }
    if wire.is_static() && config.ipsec_mode(wire.source.unwrap_or(peer), peer).is_some() {
        report("peer", "a [[lac]] demands IPsec of this address, and a static pseudowire cannot use IPsec; use signalling".to_owned());
    }
}

#[cfg(test)]
mod tests;
