//! `[ipsec]`, and the checks of the `ipsec` setting of other sections.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use holdfast_dataplane::ipsec::{IpsecRequirements, Mode};
use holdfast_lns::dialling::endpoint::LnsAddressOrHostname;
use ipnet::IpNet;

use crate::keys::{choices, default_from_keys, list, section};
use crate::load::read::Reader;
use crate::{Config, LacConfig, Pattern};

section! {
    /// `[ipsec]`: the addresses and interfaces on which L2TP uses IPsec.
    pub struct IpsecConfig {
        /// Addresses of this LNS on which every LAC must use [IPsec in transport mode](ipsec.md#transport-mode).
        /// A cluster needs them for `ipsec = "required"`, and `[anycast] addresses` must list them too.
        addresses: Vec<IpAddr> = list().described_as_text().example("192.0.2.1").default("").restart().public(),
        /// Names of the interfaces that encrypt all their traffic, for `ipsec = "routed"`; `*` and `?` are
        /// wildcards. `[]` selects all XFRM and VTI interfaces.
        interfaces: Vec<Pattern> = list().example("ipsec*").default("").public().per_node(),
    }
}

default_from_keys!(IpsecConfig);

choices! {
    /// The values of `[[lac]] ipsec`.
    pub enum LacIpsec {
        Off = "off",
        Required = "required",
        Routed = "routed",
    }
}

choices! {
    /// The values of `ipsec` in `[[site]]` and `[[forward]]`.
    pub enum PeerIpsec {
        Off = "off",
        Routed = "routed",
    }
}

impl LacIpsec {
    /// Returns the required IPsec mode, or `None` if IPsec is off.
    pub const fn mode(self) -> Option<Mode> {
        match self {
            Self::Off => None,
            Self::Required => Some(Mode::Transport),
            Self::Routed => Some(Mode::Routed),
        }
    }
}

/// Reports IPsec settings that cannot be enforced.
pub(crate) fn check(config: &Config, reader: &Reader) {
    addresses(config, reader);
    let rules = config.ipsec_rules();
    for (index, lac) in config.lacs.iter().enumerate() {
        let report = |text: &str| reader.mistake(&format!("lac[{index}].ipsec"), text);
        let is_ipv4 = !lac.addresses.is_empty() && lac.addresses.iter().all(|net| net.addr().is_ipv4());
        match lac.ipsec {
            LacIpsec::Routed if !is_ipv4 => report(ROUTED_NEEDS_IPV4),
            LacIpsec::Required if config.cluster.is_some() && config.ipsec.addresses.is_empty() => {
                report("needs [ipsec] addresses in a cluster, because only one node can hold a client's SA")
            }
            _ if lac.allowed && config.is_enforced_by_source(lac) && is_overruled(lac, &rules) => report(
                "differs from that of an earlier [[lac]] that covers the same addresses, and the first one \
                 decides for all host names; give the profiles different addresses, or set [ipsec] addresses",
            ),
            _ => {}
        }
    }
    let is_ipv6 =
        |endpoint: &LnsAddressOrHostname| endpoint.address().is_some_and(|address| address.is_ipv6());
    let forwards = config.forwards.iter().map(|one| (one.ipsec, &one.endpoints)).enumerate();
    let sites = config.sites.iter().map(|one| (one.ipsec, &one.endpoints)).enumerate();
    let peers = forwards.map(|peer| ("forward", peer)).chain(sites.map(|peer| ("site", peer)));
    for (section, (index, (ipsec, endpoints))) in peers {
        if ipsec == PeerIpsec::Routed && endpoints.iter().any(is_ipv6) {
            reader.mistake(&format!("{section}[{index}].ipsec"), ROUTED_NEEDS_IPV4);
        }
    }
}

const ROUTED_NEEDS_IPV4: &str = "\"routed\" needs the peers' IPv4 addresses, and no IPv6 addresses; the IPsec \
    tunnel itself may use IPv6";

fn addresses(config: &Config, reader: &Reader) {
    // Skip these checks on a witness. It only votes, so it needs neither [anycast] nor a socket for LACs.
    let addresses = config.ipsec.addresses.iter().filter(|_| !config.is_witness());
    for (index, address) in addresses.enumerate() {
        let report = |text: String| reader.mistake(&format!("ipsec.addresses[{index}]"), text);
        let mut listened = config.node.listen.iter().map(|listen| listen.ip());
        let covers =
            |own: IpAddr| own == *address || own.is_unspecified() && own.is_ipv4() == address.is_ipv4();
        let mut anycast = config.anycast.iter().flat_map(|anycast| &anycast.addresses);
        if address.is_unspecified() || !listened.any(covers) {
            report(format!("{address} is not an address on which the node listens; check node.listen"));
        } else if config.cluster.is_some() && !anycast.any(|shared| shared == address) {
            report(format!("add {address} to [anycast] addresses too, so that a node can announce it"));
        }
    }
}

/// Whether earlier profiles impose a different IPsec mode on all addresses of this profile.
fn is_overruled(lac: &LacConfig, rules: &IpsecRequirements) -> bool {
    networks(lac).iter().all(|net| {
        let first = rules.peers.iter().find(|(earlier, _)| earlier.contains(net));
        first.is_some_and(|(_, mode)| *mode != lac.ipsec.mode())
    })
}

pub(crate) fn networks(lac: &LacConfig) -> Vec<IpNet> {
    let all = |any: IpAddr| IpNet::new(any, 0).expect("0 is a valid length");
    match lac.addresses.is_empty() {
        true => vec![all(Ipv4Addr::UNSPECIFIED.into()), all(Ipv6Addr::UNSPECIFIED.into())],
        false => lac.addresses.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_config::parse_whole;

    const CARRIER: &str = "[[lac]]\nname = \"carrier\"\naddresses = [\"198.51.100.0/24\"]\n";
    const ROUTED: &str = "[[lac]]\nname = \"apn\"\naddresses = [\"10.0.0.0/8\"]\nipsec = \"routed\"\n";
    const REMOTE: &str = "[[lac]]\nname = \"remote\"\nhost_name = \"*\"\nipsec = \"required\"\n";
    const OWN_ADDRESS: &str = "[ipsec]\naddresses = [\"192.0.2.2\"]\n";

    fn parse(parts: &[&str]) -> Result<Config, String> {
        let text = format!("[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n{}", parts.concat());
        parse_whole(&text)
    }

    #[test]
    fn the_control_plane_and_the_packet_threads_demand_the_same_mode() {
        let (transport, routed) = (Some(Mode::Transport), Some(Mode::Routed));
        let shared = parse(&[CARRIER, ROUTED, REMOTE]).unwrap();
        let dedicated = parse(&[OWN_ADDRESS, CARRIER, ROUTED, REMOTE]).unwrap();
        for (config, local, lac, mode) in [
            (&shared, "192.0.2.1", "198.51.100.7", None),
            (&shared, "192.0.2.1", "10.1.1.1", routed),
            (&shared, "192.0.2.1", "203.0.113.9", transport),
            (&shared, "2001:db8::1", "2001:db8::9", transport),
            (&dedicated, "192.0.2.1", "203.0.113.9", None),
            (&dedicated, "192.0.2.1", "10.1.1.1", routed),
            (&dedicated, "192.0.2.2", "198.51.100.7", transport),
        ] {
            let (local, lac) = (local.parse().unwrap(), lac.parse().unwrap());
            assert_eq!(config.ipsec_mode(local, lac), mode, "{lac} to {local}");
            assert_eq!(config.ipsec_rules().mode(Some(local), lac), mode, "{lac} to {local}");
        }
        assert_eq!(parse(&[CARRIER]).unwrap().ipsec_rules(), IpsecRequirements::default());
    }

    #[test]
    fn a_mode_that_cannot_be_enforced_is_an_error() {
        let by_name = "[[lac]]\nname = \"named\"\nhost_name = \"bras-*\"\n";
        let narrow = REMOTE.replace('*', "vpn-*");
        let over_ipv6 = ROUTED.replace("10.0.0.0/8", "2001:db8::/32");
        let other_listen = "[node]\nlisten = [\"192.0.2.1:1701\"]\n";
        for (parts, error) in [
            ([by_name, REMOTE], "differs from that of an earlier"),
            ([&narrow, CARRIER], "differs from that of an earlier"),
            ([&over_ipv6, ""], "needs the peers' IPv4 addresses"),
            ([other_listen, OWN_ADDRESS], "not an address on which the node listens"),
        ] {
            let message = parse(&parts).unwrap_err();
            assert!(message.contains(error), "{message}");
        }
        assert!(parse(&[OWN_ADDRESS, by_name, REMOTE]).is_ok());
    }
}
