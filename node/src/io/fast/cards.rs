//! Between which network cards the kernel is to forward. Pure: routes and interfaces in, cards out.

use std::collections::BTreeSet;

use crate::io::netlink::{Hop, Link};

/// Queueing disciplines by which an operator holds traffic to a rate or an order. The others spread it fairly, which needs no orders.
const SHAPING: [&str; 10] = [
    "cake", "cbq", "drr", "ets", "hfsc", "htb", "netem", "prio", "qfq", "tbf",
];

/// Where packets come from and go to.
#[derive(Debug)]
pub struct Side {
    /// In words.
    pub name: &'static str,
    /// The ways there.
    pub hops: BTreeSet<Hop>,
}

impl Side {
    /// Without any way yet.
    pub fn to(name: &'static str) -> Self {
        let hops = BTreeSet::new();
        Self { name, hops }
    }
}

/// An interface that a route may name, and how a frame leaves by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Exit {
    /// Its index.
    pub interface: u32,
    /// The card below it.
    pub card: u32,
    /// The VLAN on the card.
    pub vlan: Option<u16>,
}

/// The cards behind the routes of all sides. `unfit` says why one cannot be used.
///
/// # Errors
/// Why there is a side without any: all packets would go the slow way then, so a program at the other cards would only cost.
pub fn choose(
    sides: &[Side],
    links: &[Link],
    unfit: impl Fn(&Link) -> Option<String>,
) -> Result<BTreeSet<u32>, String> {
    let mut cards = BTreeSet::new();
    for side in sides {
        let mut why = format!("there is no route to {}", side.name);
        let mut is_served = false;
        let interfaces: BTreeSet<u32> = side.hops.iter().map(|hop| hop.interface).collect();
        for interface in interfaces {
            match usable(interface, links, &unfit) {
                Ok(card) => {
                    cards.insert(card);
                    is_served = true;
                }
                Err(reason) => why = reason,
            }
        }
        if !is_served {
            return Err(why);
        }
    }
    Ok(cards)
}

fn usable(interface: u32, links: &[Link], unfit: impl Fn(&Link) -> Option<String>) -> Result<u32, String> {
    let card = below(interface, links)?;
    let mut on_the_way = links
        .iter()
        .filter(|link| [interface, card.index].contains(&link.index));
    if let Some(link) = on_the_way.find(|link| shapes(link)) {
        let Link { name, queueing, .. } = link;
        return Err(format!(
            "{name}: the fast path would bypass the tc qdisc ({queueing}) that shapes its traffic"
        ));
    }
    match unfit(card) {
        Some(why) => Err(format!("{}: {why}", card.name)),
        None => Ok(card.index),
    }
}

/// The card that carries what leaves by an interface.
///
/// # Errors
/// Why there is none that a program could use.
pub fn below(interface: u32, links: &[Link]) -> Result<&Link, String> {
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
            _ => Ok(link),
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
        Some(card) if card.vlan.is_some() => refuse("stacked VLANs (QinQ) are not supported"),
        Some(card) if card.kind == "bridge" => refuse("VLANs on a bridge are not supported"),
        Some(card) => Ok(card),
    }
}

/// Whether an operator has given orders for what leaves there.
pub fn shapes(link: &Link) -> bool {
    SHAPING.contains(&link.queueing.as_str())
}

/// The ways out by a card: itself, and the VLANs on it.
pub fn exits(card: u32, links: &[Link]) -> Vec<Exit> {
    let on_it = links
        .iter()
        .filter(|link| below(link.index, links).is_ok_and(|below| below.index == card));
    on_it
        .map(|link| Exit {
            interface: link.index,
            card,
            vlan: link.vlan.map(|vlan| vlan.id),
        })
        .collect()
}

/// The interfaces at which a program sees what comes by a card: the members of a bond, or the card itself.
pub fn ears(card: &Link, links: &[Link]) -> Vec<u32> {
    if card.kind != "bond" {
        return vec![card.index];
    }
    let members = links.iter().filter(|link| link.master == Some(card.index));
    members.map(|link| link.index).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::netlink::Vlan;

    fn link(index: u32, name: &str, kind: &str) -> Link {
        Link {
            index,
            name: name.into(),
            kind: kind.into(),
            address: Some([2; 6]),
            ..Link::default()
        }
    }

    fn vlan(index: u32, id: u16, below: u32) -> Link {
        Link {
            below: Some(below),
            vlan: Some(Vlan {
                id,
                is_plain: true,
                has_priorities: false,
            }),
            ..link(index, &format!("vlan{id}"), "vlan")
        }
    }

    fn links() -> Vec<Link> {
        let loopback = Link {
            address: None,
            ..link(1, "lo", "")
        };
        let mut elsewhere = vlan(8, 30, 2);
        elsewhere.below = None;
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
            elsewhere,
            vlan(9, 40, 4),
            member,
            link(11, "bond0", "bond"),
            Link {
                queueing: "htb".into(),
                ..vlan(12, 50, 2)
            },
        ]
    }

    fn sides(lacs: &[u32], core: &[u32]) -> [Side; 2] {
        let side = |name, interfaces: &[u32]| Side {
            name,
            hops: interfaces
                .iter()
                .map(|interface| Hop {
                    interface: *interface,
                    router: None,
                })
                .collect(),
        };
        [side("a LAC", lacs), side("the internet", core)]
    }

    #[test]
    fn cards_are_those_below_the_routes_of_both_sides() {
        let unfit = |link: &Link| (link.index == 3).then(|| "it is old".to_owned());
        const SHAPED: &str = "vlan50: the fast path would bypass the tc qdisc (htb) that shapes its traffic";
        type Case<'a> = (&'a [u32], &'a [u32], Result<&'a [u32], &'a str>);
        let cases: [Case<'_>; 10] = [
            (&[2], &[12], Err(SHAPED)),
            (&[2], &[11], Ok(&[2, 11])),
            (&[2], &[2], Ok(&[2])),
            (&[5], &[6], Ok(&[2])),
            (&[5, 3], &[6, 4], Ok(&[2])),
            (&[], &[2], Err("there is no route to a LAC")),
            (&[2], &[], Err("there is no route to the internet")),
            (&[2], &[3], Err("eth2: it is old")),
            (&[1], &[2], Err("lo: not an Ethernet interface")),
            (&[2], &[4], Err("br0: bridges are not supported")),
        ];
        for (lacs, core, expected) in cases {
            let chosen = choose(&sides(lacs, core), &links(), unfit);
            let expected = expected.map(|cards| cards.iter().copied().collect());
            assert_eq!(chosen, expected.map_err(str::to_owned), "{lacs:?} {core:?}");
        }
    }

    #[test]
    fn what_is_no_plain_vlan_on_a_card_is_none() {
        let links = links();
        let why = |interface: u32| below(interface, &links).expect_err("it cannot");
        assert_eq!(why(7), "vlan21: stacked VLANs (QinQ) are not supported");
        assert_eq!(
            why(8),
            "vlan30: the VLAN's parent interface is in another network namespace"
        );
        assert_eq!(why(9), "vlan40: VLANs on a bridge are not supported");
        assert_eq!(why(99), "an interface was just removed");
        let exits: Vec<_> = exits(2, &links)
            .iter()
            .map(|exit| (exit.interface, exit.vlan))
            .collect();
        assert_eq!(exits, [(2, None), (5, Some(10)), (6, Some(20)), (12, Some(50))]);
    }

    #[test]
    fn a_bond_hears_by_its_members() {
        let links = links();
        assert_eq!(ears(&links[10], &links), [10]);
        assert_eq!(ears(&links[1], &links), [2]);
    }
}
