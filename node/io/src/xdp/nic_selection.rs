//! Selects the NICs between which the fast path forwards, from the host's routes and interfaces. This module does no
//! I/O.

use std::collections::BTreeSet;

use crate::netlink::{Bond, Hop, Link};

/// Qdiscs that enforce no rate or priority, so the fast path may bypass them. Any other kind counts as shaping.
const NOT_SHAPING: &[&str] = &[
    "bfifo",
    "choke",
    "clsact",
    "codel",
    "fq",
    "fq_codel",
    "fq_pie",
    "hhf",
    "ingress",
    "mq",
    "noop",
    "noqueue",
    "pfifo",
    "pfifo_fast",
    "pfifo_head_drop",
    "pie",
    "red",
    "sfb",
    "sfq",
];

/// The routes to one side of the LNS: the LACs or the internet.
#[derive(Debug)]
pub(crate) struct LacOrInternetRoutes {
    /// The name used in messages.
    pub name: &'static str,
    /// The next hops of the routes to this side.
    pub hops: BTreeSet<Hop>,
    /// Whether the session table has tunnels or subscribers that need these routes.
    pub is_in_use: bool,
}

/// An egress interface of routes, with the NIC and VLAN on which its frames are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EgressInterface {
    /// The interface index.
    pub interface: u32,
    /// The index of the underlying NIC.
    pub nic: u32,
    /// The VLAN ID, if the interface is a VLAN.
    pub vlan: Option<u16>,
}

/// Returns the usable NICs for the routes of all sides. `unsupported` returns the reason if a NIC cannot be used.
///
/// # Errors
/// A side has routes, but none through a usable NIC. All packets then take the slow path, so the XDP program
/// is useless on the other NICs.
pub(super) fn choose(
    sides: &[LacOrInternetRoutes],
    links: &[Link],
    unsupported: impl Fn(&Link) -> Option<String>,
) -> Result<BTreeSet<u32>, String> {
    let mut nics = BTreeSet::new();
    for side in sides {
        let (mut why, mut is_served) = (None, false);
        let interfaces: BTreeSet<u32> = side.hops.iter().map(|hop| hop.interface).collect();
        for interface in interfaces {
            match usable_nic(interface, links, &unsupported) {
                Ok(nic) => {
                    nics.insert(nic);
                    is_served = true;
                }
                Err(reason) => why = Some(reason),
            }
        }
        if let Some(why) = why.filter(|_| !is_served) {
            return Err(why);
        }
    }
    Ok(nics)
}

/// The NICs below the interfaces that the operator has listed, and the first reason why one of them cannot be used.
pub(crate) fn listed_nics(
    names: &[String],
    links: &[Link],
    unsupported: impl Fn(&Link) -> Option<String>,
) -> (BTreeSet<u32>, Option<String>) {
    let (mut found, mut why) = (BTreeSet::new(), None);
    for name in names {
        let link = links.iter().find(|link| link.name == *name);
        let nic = link.map_or_else(
            || Err(format!("{name}: no such interface")),
            |link| underlying_nic(link.index, links),
        );
        match nic.and_then(|nic| check_nic(nic, &unsupported)) {
            Ok(nic) => {
                found.insert(nic);
                why = why.or_else(|| unusable_vlan(nic, links));
            }
            Err(refusal) => drop(why.get_or_insert(refusal)),
        }
    }
    (found, why)
}

/// Whether the operator has listed a NIC or a VLAN on it.
pub(super) fn is_listed(nic: u32, names: &[String], links: &[Link]) -> bool {
    let mut listed = links.iter().filter(|link| names.contains(&link.name));
    listed.any(|link| link.index == nic || link.vlan.is_some() && link.below == Some(nic))
}

/// Returns the underlying NIC of an interface, if the fast path can use it.
///
/// # Errors
/// The reason why the fast path cannot send through that interface.
pub(crate) fn usable_nic(
    interface: u32,
    links: &[Link],
    unsupported: impl Fn(&Link) -> Option<String>,
) -> Result<u32, String> {
    let nic = underlying_nic(interface, links)?;
    if let Some(shaping) = shaping(interface, links) {
        return Err(format!("{shaping}; the fast path would bypass this"));
    }
    check_nic(nic, unsupported)
}

fn check_nic(nic: &Link, unsupported: impl Fn(&Link) -> Option<String>) -> Result<u32, String> {
    match unsupported(nic) {
        Some(why) => Err(format!("{}: {why}", nic.name)),
        None => Ok(nic.index),
    }
}

/// Returns the NIC that transmits an interface's frames.
///
/// # Errors
/// The XDP program does not support this kind of interface.
pub(crate) fn underlying_nic(interface: u32, links: &[Link]) -> Result<&Link, String> {
    let find = |index: u32| links.iter().find(|link| link.index == index);
    let Some(link) = find(interface) else {
        return Err("an interface was just removed".to_owned());
    };
    let refuse = |why: &str| Err(format!("{}: {why}", link.name));
    if link.address.is_none() {
        return refuse("not an Ethernet interface");
    }
    let Some(vlan) = link.vlan else {
        return match link.kind.as_str() {
            "bridge" => refuse("bridges are not supported"),
            _ => bond_problem(link, false).map_or(Ok(link), Err),
        };
    };
    if !vlan.is_plain {
        return refuse("IEEE 802.1ad VLANs are not supported");
    }
    if vlan.has_priorities {
        return refuse("VLANs with an egress-qos-map are not supported");
    }
    match link.below.and_then(find) {
        None => refuse("the VLAN's parent interface is in another network namespace"),
        Some(nic) if nic.vlan.is_some() => refuse("stacked VLANs (QinQ) are not supported"),
        Some(nic) if nic.kind == "bridge" => refuse("VLANs on a bridge are not supported"),
        Some(nic) => bond_problem(nic, true).map_or(Ok(nic), Err),
    }
}

/// Why frames that XDP sends cannot use a bond, or cannot use all of its members.
fn bond_problem(nic: &Link, is_tagged: bool) -> Option<String> {
    let (Bond { mode, hash_policy }, name) = (nic.bond?, &nic.name);
    let change_policy = |problem: &str, policy: &str| {
        Some(format!(
            "with xmit_hash_policy {hash_policy}, {problem}; run: ip link set {name} type bond xmit_hash_policy {policy}"
        ))
    };
    // The XDP program writes the VLAN tag into the frame, and only the encap policies look behind a tag.
    const ONE_MEMBER: &str = "the fast path would send all VLAN traffic for a router through one member";
    let problem = match (mode, hash_policy) {
        ("balance-rr" | "active-backup", _) => None,
        ("802.3ad" | "balance-xor", "vlan+srcmac") => {
            change_policy("a bond does not support XDP", "encap3+4")
        }
        ("802.3ad" | "balance-xor", "layer3+4") if is_tagged => change_policy(ONE_MEMBER, "encap3+4"),
        ("802.3ad" | "balance-xor", "layer2+3") if is_tagged => change_policy(ONE_MEMBER, "encap2+3"),
        ("802.3ad" | "balance-xor", _) => None,
        _ => Some(format!("a bond in mode {mode} does not support XDP; use 802.3ad or active-backup")),
    };
    problem.map(|problem| format!("{name}: {problem}"))
}

/// Describes the qdisc that shapes an interface's egress traffic, if any: on the interface itself, its VLAN
/// parent or a bond member.
pub(super) fn shaping(interface: u32, links: &[Link]) -> Option<String> {
    let link = links.iter().find(|link| link.index == interface)?;
    if let Some(qdisc) = link.qdiscs.iter().find(|qdisc| !NOT_SHAPING.contains(&qdisc.as_str())) {
        return Some(format!("a tc qdisc ({qdisc}) shapes the traffic of {}", link.name));
    }
    let lower = match (link.vlan, link.bond) {
        (Some(_), _) => link.below.into_iter().collect(),
        (None, Some(_)) => ingress_interfaces(link, links),
        (None, None) => Vec::new(),
    };
    lower.into_iter().find_map(|lower| shaping(lower, links))
}

/// Returns the reason if any VLAN on the NIC is missing from its [`egress_interfaces`].
fn unusable_vlan(nic: u32, links: &[Link]) -> Option<String> {
    let mut vlans = links.iter().filter(|link| link.vlan.is_some() && link.below == Some(nic));
    vlans.find_map(|vlan| underlying_nic(vlan.index, links).err())
}

/// Returns the egress interfaces of a NIC: the NIC itself and its VLANs.
pub(crate) fn egress_interfaces(nic: u32, links: &[Link]) -> Vec<EgressInterface> {
    let stacked =
        links.iter().filter(|link| underlying_nic(link.index, links).is_ok_and(|below| below.index == nic));
    stacked
        .map(|link| EgressInterface { interface: link.index, nic, vlan: link.vlan.map(|vlan| vlan.id) })
        .collect()
}

/// Returns the VLANs of a NIC whose frames the kernel routes in the default VRF.
pub(super) fn routed_vlans(nic: u32, links: &[Link]) -> Vec<u16> {
    let above = links.iter().filter(|link| link.below == Some(nic) && link.is_up && link.master.is_none());
    above.filter_map(|link| link.vlan).filter(|vlan| vlan.is_plain).map(|vlan| vlan.id).collect()
}

/// Returns the interfaces on which the XDP program sees a NIC's frames: the members of a bond, or else the
/// NIC itself.
pub(crate) fn ingress_interfaces(nic: &Link, links: &[Link]) -> Vec<u32> {
    if nic.kind != "bond" {
        return vec![nic.index];
    }
    let members = links.iter().filter(|link| link.master == Some(nic.index));
    members.map(|link| link.index).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::netlink::Vlan;

    fn link(index: u32, name: &str, kind: &str) -> Link {
        Link { index, name: name.into(), kind: kind.into(), address: Some([2; 6]), ..Link::default() }
    }

    #[test]
    fn only_a_vlan_that_is_up_and_in_the_default_vrf_is_routed() {
        let up = |index, id, below| Link { is_up: true, ..vlan(index, id, below) };
        let links = [up(2, 10, 1), vlan(3, 11, 1), Link { master: Some(9), ..up(4, 12, 1) }, up(5, 13, 8)];
        assert_eq!(routed_vlans(1, &links), [10]);
    }

    fn vlan(index: u32, id: u16, below: u32) -> Link {
        Link {
            below: Some(below),
            vlan: Some(Vlan { id, is_plain: true, has_priorities: false }),
            ..link(index, &format!("vlan{id}"), "vlan")
        }
    }

    fn links() -> Vec<Link> {
        let loopback = Link { address: None, ..link(1, "lo", "") };
        let mut orphan = vlan(8, 30, 2);
        orphan.below = None;
        let mut member = link(10, "eth5", "");
        member.master = Some(11);
        vec![
            loopback,
            link(2, "eth1", ""),
            link(3, "eth2", ""),
            link(4, "br0", "bridge"),
            vlan(5, 10, 2),
            vlan(6, 20, 2),
            vlan(7, 21, 6),
            orphan,
            vlan(9, 40, 4),
            member,
            link(11, "bond0", "bond"),
            Link { qdiscs: ["htb".into()].into(), ..vlan(12, 50, 2) },
        ]
    }

    fn sides(lacs: &[u32], core: &[u32]) -> [LacOrInternetRoutes; 2] {
        let side = |name, interfaces: &[u32]| LacOrInternetRoutes {
            name,
            is_in_use: true,
            hops: interfaces.iter().map(|interface| Hop { interface: *interface, router: None }).collect(),
        };
        [side("a LAC", lacs), side("the internet", core)]
    }

    #[test]
    fn nics_are_selected_from_the_routes_to_lacs_and_internet() {
        let unsupported = |link: &Link| (link.index == 3).then(|| "it is old".to_owned());
        const SHAPED: &str = "a tc qdisc (htb) shapes the traffic of vlan50; the fast path would bypass this";
        type NicSelectionCase<'a> = (&'a [u32], &'a [u32], Result<&'a [u32], &'a str>);
        let cases: [NicSelectionCase<'_>; 10] = [
            (&[2], &[12], Err(SHAPED)),
            (&[2], &[11], Ok(&[2, 11])),
            (&[2], &[2], Ok(&[2])),
            (&[5], &[6], Ok(&[2])),
            (&[5, 3], &[6, 4], Ok(&[2])),
            (&[], &[2], Ok(&[2])),
            (&[2], &[], Ok(&[2])),
            (&[2], &[3], Err("eth2: it is old")),
            (&[1], &[2], Err("lo: not an Ethernet interface")),
            (&[2], &[4], Err("br0: bridges are not supported")),
        ];
        for (lacs, core, expected) in cases {
            let chosen = choose(&sides(lacs, core), &links(), unsupported);
            let expected = expected.map(|nics| nics.iter().copied().collect());
            assert_eq!(chosen, expected.map_err(str::to_owned), "{lacs:?} {core:?}");
        }
    }

    #[test]
    fn only_plain_vlans_directly_on_a_nic_are_supported() {
        let links = links();
        let why = |interface: u32| underlying_nic(interface, &links).expect_err("it cannot");
        assert_eq!(why(7), "vlan21: stacked VLANs (QinQ) are not supported");
        assert_eq!(why(8), "vlan30: the VLAN's parent interface is in another network namespace");
        assert_eq!(why(9), "vlan40: VLANs on a bridge are not supported");
        assert_eq!(why(99), "an interface was just removed");
        let exits: Vec<_> =
            egress_interfaces(2, &links).iter().map(|exit| (exit.interface, exit.vlan)).collect();
        assert_eq!(exits, [(2, None), (5, Some(10)), (6, Some(20)), (12, Some(50))]);
    }

    /// `bond0` (11) with the member `eth5` (10) and the VLAN 60 (13).
    fn bonded(mode: &'static str, hash_policy: &'static str) -> Vec<Link> {
        let mut links = links();
        links[10].bond = Some(Bond { mode, hash_policy });
        links.push(vlan(13, 60, 11));
        links
    }

    #[test]
    fn a_bond_is_used_only_if_xdp_can_use_all_its_members() {
        // Each case has the expected advice without and with a VLAN.
        let cases = [
            ("802.3ad", "layer2", [None, None]),
            ("802.3ad", "encap3+4", [None, None]),
            ("802.3ad", "layer3+4", [None, Some("xmit_hash_policy encap3+4")]),
            ("balance-xor", "layer2+3", [None, Some("xmit_hash_policy encap2+3")]),
            ("802.3ad", "vlan+srcmac", [Some("xmit_hash_policy encap3+4"); 2]),
            ("active-backup", "layer3+4", [None, None]),
            ("balance-alb", "layer2", [Some("use 802.3ad or active-backup"); 2]),
        ];
        for (mode, policy, remedies) in cases {
            let links = bonded(mode, policy);
            for (interface, remedy) in [11, 13].into_iter().zip(remedies) {
                match (underlying_nic(interface, &links), remedy) {
                    (Ok(nic), None) => assert_eq!(nic.index, 11),
                    (Err(why), Some(remedy)) => assert!(why.ends_with(remedy), "{why}"),
                    (found, _) => panic!("{mode} {policy} {interface}: {found:?}"),
                }
            }
            assert_eq!(unusable_vlan(11, &links).is_some(), remedies[1].is_some());
        }
    }

    #[test]
    fn shaping_is_found_on_a_bond_member_below_a_vlan() {
        let mut links = bonded("802.3ad", "encap3+4");
        links[9].qdiscs = ["clsact".into(), "fq_codel".into(), "mq".into()].into();
        assert_eq!(shaping(13, &links), None);
        links[9].qdiscs.insert("taprio".into());
        let found = shaping(13, &links);
        assert_eq!(found.as_deref(), Some("a tc qdisc (taprio) shapes the traffic of eth5"));
        assert_eq!(shaping(2, &links), None);
    }

    #[test]
    fn configuring_a_vlan_or_bond_selects_its_underlying_nic() {
        let names = ["vlan10", "bond0"].map(str::to_owned);
        let listed = [2, 3, 11].map(|nic| is_listed(nic, &names, &links()));
        assert_eq!(listed, [true, false, true]);
    }

    #[test]
    fn ingress_interfaces_of_a_bond_are_its_members() {
        let links = links();
        assert_eq!(ingress_interfaces(&links[10], &links), [10]);
        assert_eq!(ingress_interfaces(&links[1], &links), [2]);
    }
}
