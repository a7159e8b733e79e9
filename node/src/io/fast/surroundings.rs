//! What the kernel says of the network around: its links, its neighbours, and the ways to those with whom subscribers' packets are exchanged.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr};

use super::callers::Callers;
use super::cards::{Exit, Side};
use crate::io::netlink::{Hop, INTERNET, INTERNET6, Link, Neighbour, Netlink};

/// Neighbours by which a card is tried at each look.
const ASKED_MAX: usize = 4;

/// See the module.
#[derive(Debug)]
pub struct Surroundings {
    /// All interfaces.
    pub links: Vec<Link>,
    /// Whose Ethernet address is known.
    pub neighbours: Vec<Neighbour>,
    /// The LACs, and the internet.
    pub sides: [Side; 2],
    /// Whether a route may depend on the interface by which a packet came.
    pub routes_by_interface: bool,
    /// Next hops, who are worth asking first.
    hops: Vec<Neighbour>,
}

impl Surroundings {
    /// Asks for all of it. Subscribers' packets come into the kernel's routing by the interface `tun`.
    ///
    /// # Errors
    /// The kernel was too busy to answer.
    pub fn look(callers: &Callers, tun: u32) -> io::Result<Self> {
        let mut netlink = Netlink::open()?;
        let (mut lacs, mut hops) = (Side::to("a LAC"), Vec::new());
        for (own, lac) in &callers.lacs {
            for hop in netlink.find_hops(*own, None, *lac)? {
                lacs.hops.insert(hop);
                hops.push(neighbour(&hop, hop.router.unwrap_or(*lac)));
            }
        }
        let mut core = Side::to("the internet for subscribers' packets");
        for subscriber in &callers.subscribers {
            let places = match subscriber.is_ipv4() {
                true => &INTERNET[..],
                false => &INTERNET6,
            };
            for place in places {
                for hop in netlink.find_hops(Some(*subscriber), Some(tun), *place)? {
                    core.hops.insert(hop);
                    hops.extend(hop.router.map(|router| neighbour(&hop, router)));
                }
            }
        }
        Ok(Self {
            links: netlink.links()?,
            neighbours: netlink.neighbours()?,
            sides: [lacs, core],
            routes_by_interface: netlink.routes_by_interface()?,
            hops,
        })
    }

    /// Those whom the kernel may forget: next hops first.
    pub fn learnt(&self) -> Vec<&Neighbour> {
        let hops: BTreeSet<IpAddr> = self.hops.iter().map(|hop| hop.address).collect();
        let mut learnt: Vec<_> = self.neighbours.iter().filter(|one| one.is_learnt).collect();
        learnt.sort_by_key(|one| !hops.contains(&one.address));
        learnt
    }

    /// Neighbours by these exits: next hops first.
    pub fn whom_to_ask(&self, exits: &[Exit]) -> Vec<(Exit, Ipv4Addr)> {
        let mut found: Vec<(Exit, Ipv4Addr)> = Vec::new();
        for neighbour in self.hops.iter().chain(&self.neighbours) {
            let exit = exits.iter().find(|exit| exit.interface == neighbour.interface);
            if let (Some(exit), IpAddr::V4(address)) = (exit, neighbour.address)
                && !found.contains(&(*exit, address))
            {
                found.push((*exit, address));
            }
            if found.len() == ASKED_MAX {
                break;
            }
        }
        found
    }
}

fn neighbour(hop: &Hop, address: IpAddr) -> Neighbour {
    Neighbour {
        interface: hop.interface,
        address,
        is_learnt: false,
    }
}
