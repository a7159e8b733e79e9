//! Lists this host's network interfaces, with their VLAN, bond, qdisc and XDP settings.
//!
//! The settings of each kind of link and the qdiscs are read without `netlink_packet_route`. Its features `link-info`
//! and `tc` more than double its code, and it loses the kind of a link if it cannot decode one of the settings.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use netlink_packet_core::ParseableParametrized;
use netlink_packet_route::RouteNetlinkMessage::GetLink;
use netlink_packet_route::link::{LinkAttribute, LinkExtMask, LinkFlags, LinkHeader, LinkLayerType, LinkXdp};

use super::message::{attribute, decode, parse_c_string, parse_u32};
use super::{Netlink, NetlinkRequest, link_message};

/// Size of `struct ifinfomsg` in bytes.
const LINK_HEADER: usize = 16;
/// Constants from if_link.h that libc lacks.
const VLAN_ID: u16 = 1;
const VLAN_PRIORITIES: u16 = 3;
const VLAN_PROTOCOL: u16 = 5;
const BOND_MODE: u16 = 1;
const BOND_HASH_POLICY: u16 = 14;
/// IFLA_VRF_TABLE.
const VRF_TABLE: u16 = 1;
/// `IFF_RUNNING` follows the carrier with a delay of up to a second, and the kernel transmits only when both are set.
const CARRIER: LinkFlags = LinkFlags::LowerUp.union(LinkFlags::Running);
/// `struct tcmsg` in bytes: family, padding, interface index, handle, parent, info.
const QDISC_HEADER: usize = 20;

/// A network interface.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// Interface index. A recreated interface gets a new index.
    pub index: u32,
    /// Interface name.
    pub name: String,
    /// Link type, such as `vlan` or `bridge`. Empty for most NICs.
    pub kind: String,
    /// MAC address of an Ethernet interface.
    pub address: Option<[u8; 6]>,
    /// Maximum size of an IP packet in bytes.
    pub mtu: u32,
    /// Index of the parent interface, if that is in the same network namespace.
    pub below: Option<u32>,
    /// Index of the bridge or bond that the interface belongs to.
    pub master: Option<u32>,
    /// VLAN settings, if the interface is a VLAN.
    pub vlan: Option<Vlan>,
    /// Bond settings, if the interface is a bond.
    pub bond: Option<Bond>,
    /// The routing table, if this is a VRF device.
    pub vrf_table: Option<u32>,
    /// Whether the interface is administratively up.
    pub is_up: bool,
    /// The kinds of its root qdisc and of all qdiscs that an operator has added, such as `mq` and `tbf` (tc(8)).
    pub qdiscs: BTreeSet<String>,
    /// ID of the attached XDP program, or 0 if there is none.
    pub program: u32,
    /// Whether it is up and has a carrier.
    pub has_carrier: bool,
}

/// Settings of a VLAN interface.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Vlan {
    /// VLAN ID.
    pub id: u16,
    /// Whether the tag is IEEE 802.1Q rather than 802.1ad (Q-in-Q).
    pub is_plain: bool,
    /// Whether an egress QoS map sets the priority of the VLAN's frames.
    pub has_priorities: bool,
}

/// How a bond distributes frames over its members. The values use the names from ip-link(8).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bond {
    /// Bonding mode, such as `802.3ad`.
    pub mode: &'static str,
    /// Its `xmit_hash_policy`, such as `layer3+4`.
    pub hash_policy: &'static str,
}

impl Netlink {
    /// Lists all interfaces of this network namespace.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub fn links(&mut self) -> io::Result<Vec<Link>> {
        let question = link_message(0, vec![LinkAttribute::ExtMask(LinkExtMask::SkipStats)]);
        let mut links = self.list(GetLink(question), parse_link)?;
        self.add_qdiscs(&mut links)?;
        Ok(links)
    }

    /// Returns one interface, without the qdiscs of the operator, or `None` if it does not exist.
    pub(crate) fn link(&mut self, index: u32) -> io::Result<Option<Link>> {
        let question = link_message(index, vec![LinkAttribute::ExtMask(LinkExtMask::SkipStats)]);
        match self.request_dump(&NetlinkRequest::of(GetLink(question), 0), parse_link) {
            Err(error) if error.raw_os_error() == Some(libc::ENODEV) => Ok(None),
            found => Ok(found?.pop()),
        }
    }

    /// Adds the operator's qdiscs to `links`. A link message names only the root qdisc, which on a multiqueue
    /// NIC is usually `mq`.
    fn add_qdiscs(&mut self, links: &mut [Link]) -> io::Result<()> {
        let mut question = NetlinkRequest::new(libc::RTM_GETQDISC, libc::NLM_F_DUMP);
        question.push_bytes(&[0; QDISC_HEADER]);
        let qdiscs = match self.request_dump(&question, parse_qdisc) {
            // A kernel without traffic control.
            Err(error) if error.raw_os_error() == Some(libc::EOPNOTSUPP) => return Ok(()),
            result => result?,
        };
        let mut by_index: BTreeMap<u32, &mut Link> =
            links.iter_mut().map(|link| (link.index, link)).collect();
        for (index, kind) in qdiscs {
            if let Some(link) = by_index.get_mut(&index) {
                link.qdiscs.insert(kind);
            }
        }
        Ok(())
    }
}

/// The interface index and the kind of a qdisc that an operator has added. The kernel's default qdiscs have handle 0.
fn parse_qdisc(message: &[u8]) -> Option<(u32, String)> {
    let kind = attribute(message.get(QDISC_HEADER..)?, libc::TCA_KIND)?;
    let (index, handle) = (parse_u32(&message[4..8])?, parse_u32(&message[8..12])?);
    (handle != 0).then(|| (index, parse_c_string(kind)))
}

pub(super) fn parse_link(message: &[u8]) -> Option<Link> {
    let header = LinkHeader::parse(message).ok()?;
    let attributes = &message[LINK_HEADER..];
    let info = attribute(attributes, libc::IFLA_LINKINFO).unwrap_or_default();
    let kind = attribute(info, libc::IFLA_INFO_KIND).map(parse_c_string).unwrap_or_default();
    let data = attribute(info, libc::IFLA_INFO_DATA).unwrap_or_default();
    let mut link = Link {
        index: header.index,
        name: parse_c_string(attribute(attributes, libc::IFLA_IFNAME)?),
        vlan: (kind == "vlan").then(|| parse_vlan(data)).flatten(),
        bond: (kind == "bond").then(|| parse_bond(data)),
        vrf_table: attribute(data, VRF_TABLE).filter(|_| kind == "vrf").and_then(parse_u32),
        kind,
        is_up: header.flags.contains(LinkFlags::Up),
        has_carrier: header.flags.contains(CARRIER),
        ..Link::default()
    };
    let is_ethernet = header.link_layer_type == LinkLayerType::Ether;
    let mut is_parent_here = true;
    for it in decode(attributes, |it| LinkAttribute::parse_with_param(it, header.interface_family)) {
        match it {
            LinkAttribute::Address(address) if is_ethernet => link.address = address.try_into().ok(),
            LinkAttribute::Mtu(mtu) => link.mtu = mtu,
            LinkAttribute::Link(index) => link.below = Some(index),
            LinkAttribute::LinkNetNsId(_) => is_parent_here = false,
            LinkAttribute::Controller(index) => link.master = Some(index),
            LinkAttribute::Qdisc(kind) => link.qdiscs = [kind].into(),
            LinkAttribute::Xdp(xdp) => link.program = xdp.iter().find_map(program_id).unwrap_or_default(),
            _ => {}
        }
    }
    Some(Link { below: link.below.filter(|_| is_parent_here), ..link })
}

fn program_id(attribute: &LinkXdp) -> Option<u32> {
    if let LinkXdp::ProgId(id) = attribute { Some(*id) } else { None }
}

fn parse_vlan(data: &[u8]) -> Option<Vlan> {
    let id = attribute(data, VLAN_ID)?;
    let protocol = attribute(data, VLAN_PROTOCOL);
    Some(Vlan {
        id: u16::from_ne_bytes(id.try_into().ok()?),
        is_plain: protocol.is_none_or(|protocol| protocol == (libc::ETH_P_8021Q as u16).to_be_bytes()),
        has_priorities: attribute(data, VLAN_PRIORITIES).is_some(),
    })
}

fn parse_bond(data: &[u8]) -> Bond {
    // In the order of their numbers in if_bonding.h.
    const MODES: &[&str] =
        &["balance-rr", "active-backup", "balance-xor", "broadcast", "802.3ad", "balance-tlb", "balance-alb"];
    const HASH_POLICIES: &[&str] = &["layer2", "layer3+4", "layer2+3", "encap2+3", "encap3+4", "vlan+srcmac"];
    let name = |kind, names: &[&'static str]| {
        let number = attribute(data, kind).and_then(<[u8]>::first);
        let name = number.and_then(|number| names.get(usize::from(*number)));
        name.copied().unwrap_or("unknown")
    };
    Bond { mode: name(BOND_MODE, MODES), hash_policy: name(BOND_HASH_POLICY, HASH_POLICIES) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// IFLA_XDP and IFLA_XDP_PROG_ID.
    const PROGRAM: u16 = 43;
    const PROGRAM_ID: u16 = 4;

    fn attributes(all: &[(u16, &[u8])]) -> Vec<u8> {
        crate::netlink::attributes(&Vec::from_iter(all.iter().map(|(kind, value)| (*kind, value.to_vec()))))
    }

    /// Builds the kernel's link message for VLAN `eth1.7` on interface 3.
    fn message(protocol: i32, more: &[(u16, &[u8])]) -> Vec<u8> {
        let mut head = vec![0; LINK_HEADER];
        (head[2], head[4]) = (1, 9);
        let protocol = (protocol as u16).to_be_bytes();
        let id = 7u16.to_ne_bytes();
        let data = [&[(VLAN_ID, &id[..]), (VLAN_PROTOCOL, &protocol)], more].concat();
        let info =
            attributes(&[(libc::IFLA_INFO_KIND, b"vlan\0"), (libc::IFLA_INFO_DATA, &attributes(&data))]);
        let program = attributes(&[(PROGRAM_ID, &5u32.to_ne_bytes())]);
        head.extend(attributes(&[
            (libc::IFLA_IFNAME, b"eth1.7\0"),
            (libc::IFLA_ADDRESS, &[2, 0, 0, 0, 0, 9]),
            (libc::IFLA_MTU, &1500u32.to_ne_bytes()),
            (libc::IFLA_LINK, &3u32.to_ne_bytes()),
            (libc::IFLA_QDISC, b"htb\0"),
            (PROGRAM, &program),
            (libc::IFLA_LINKINFO, &info),
        ]));
        head
    }

    #[test]
    fn vlan_link_is_parsed_with_its_parent_interface() {
        let mut expected = Link {
            is_up: false,
            vrf_table: None,
            index: 9,
            name: "eth1.7".into(),
            kind: "vlan".into(),
            address: Some([2, 0, 0, 0, 0, 9]),
            mtu: 1500,
            below: Some(3),
            master: None,
            vlan: Some(Vlan { id: 7, is_plain: true, has_priorities: false }),
            bond: None,
            qdiscs: ["htb".into()].into(),
            program: 5,
            has_carrier: false,
        };
        let message_of = message(libc::ETH_P_8021Q, &[]);
        assert_eq!(parse_link(&message_of).as_ref(), Some(&expected));
        for length in 0..message_of.len() {
            assert_ne!(parse_link(&message_of[..length]).as_ref(), Some(&expected), "{length}");
        }
        expected.vlan = Some(Vlan { id: 7, is_plain: false, has_priorities: true });
        let provider = message(0x88a8, &[(VLAN_PRIORITIES, &[0; 8])]);
        assert_eq!(parse_link(&provider), Some(expected));
    }

    #[test]
    fn unexpected_attributes_change_nothing() {
        let plain = message(libc::ETH_P_8021Q, &[]);
        let odd =
            attributes(&[(libc::IFLA_IFALIAS, b"caf\xe9\0"), (libc::IFLA_TXQLEN, &[0; 8]), (999, &[1])]);
        let (head, rest) = plain.split_at(LINK_HEADER);
        let expected = parse_link(&plain).expect("a link");
        assert_eq!(parse_link(&[head, &odd, rest, &[1, 0, 0, 0]].concat()), Some(expected));
    }

    #[test]
    fn loopback_is_listed_without_a_mac_address() {
        let mut netlink = Netlink::open().expect("needs no privileges");
        let links = netlink.links().expect("answered");
        let loopback = links.iter().find(|link| link.name == "lo").expect("lo exists");
        assert!(loopback.has_carrier);
        assert!(loopback.index > 0 && loopback.address.is_none(), "{loopback:?}");
    }
}
