//! The interfaces and routes of this network namespace.

use std::collections::BTreeMap;
use std::io;

use holdfast_telemetry::redaction::PersonalData;

use super::{read, section, settings};
use crate::netlink::{Link, Netlink};
use crate::xdp::{driver_features, ethtool};

/// The interfaces and routes that are listed. The text says how many there are.
const INTERFACES_MAX: usize = 512;
const ROUTES_MAX: usize = 5_000;

const LINK_FILES: &str = "operstate speed duplex carrier_changes tx_queue_len device/vendor device/device \
    device/numa_node statistics/rx_missed_errors statistics/rx_crc_errors";

pub fn interfaces(personal: PersonalData) -> io::Result<String> {
    let mut netlink = Netlink::open()?;
    let (links, addresses) = (netlink.links()?, netlink.all_addresses()?);
    let mut text = format!("{} of {} interfaces\n\n", links.len().min(INTERFACES_MAX), links.len());
    for link in links.iter().take(INTERFACES_MAX) {
        let mut facts = describe(link);
        // A TUN or PPP interface can have an address that was assigned to a site or a subscriber.
        if link.address.is_some() || link.name == "lo" || personal == PersonalData::Included {
            let own = addresses.iter().filter(|(index, _)| *index == link.index);
            facts.extend(own.map(|(_, address)| format!("address = {address}\n")));
        }
        text += &section(&format!("{}: {}", link.index, link.name), &facts);
    }
    Ok(text + &section("/proc/net/dev", &read("/proc/net/dev")))
}

/// Counts the routes, and lists the default routes. Any other destination may be a subscriber or a VPN client.
pub fn routes(personal: PersonalData) -> io::Result<String> {
    let (mut counts, mut listed) = (BTreeMap::<_, u64>::new(), Vec::new());
    let origin =
        |table, protocol, interface| format!("table {table} protocol {protocol} interface {interface}");
    Netlink::open()?.for_each_route(|route, gateway| {
        let version = if route.to.addr().is_ipv4() { 4 } else { 6 };
        *counts.entry((version, route.table, route.protocol, route.interface)).or_default() += 1;
        if (route.to.prefix_len() == 0 || personal == PersonalData::Included) && listed.len() < ROUTES_MAX {
            let via = gateway.map(|address| format!(" via {address}")).unwrap_or_default();
            let origin = origin(route.table, route.protocol, route.interface);
            listed.push(format!("{}{via} {origin} metric {}", route.to, route.metric));
        }
    })?;
    let title = format!("{} of {} routes", listed.len(), counts.values().sum::<u64>());
    let counts = counts.into_iter().map(|((version, table, protocol, interface), count)| {
        format!("IPv{version} {}: {count}\n", origin(table, protocol, interface))
    });
    Ok(section("number of routes", &counts.collect::<String>()) + &section(&title, &listed.join("\n")))
}

fn describe(link: &Link) -> String {
    let name = &link.name;
    let channels = ethtool::transmit_channels(name).map(|(used, max)| format!("{used} of {max}"));
    let facts = [
        ("kind", Some(link.kind.clone())),
        ("driver", ethtool::driver(name)),
        ("firmware", ethtool::firmware(name)),
        ("transmit channels", channels),
        ("mtu", Some(link.mtu.to_string())),
        ("carrier", Some(link.has_carrier.to_string())),
        ("parent", link.below.map(|index| index.to_string())),
        ("master", link.master.map(|index| index.to_string())),
        ("vlan", link.vlan.map(|vlan| vlan.id.to_string())),
        ("bond", link.bond.map(|bond| format!("{} {}", bond.mode, bond.hash_policy))),
        ("qdiscs", Some(Vec::from_iter(link.qdiscs.clone()).join(" "))),
        ("native XDP", driver_features::supports_native_xdp(link.index).map(|it| it.to_string())),
        ("strips VLAN tags", driver_features::strips_tags(link.index).map(|it| it.to_string())),
        ("XDP program", Some(link.program.to_string())),
    ];
    let line = |(what, value): (&str, Option<String>)| {
        Some(format!("{what} = {}\n", value.filter(|it| !it.is_empty())?))
    };
    facts.into_iter().filter_map(line).collect::<String>()
        + &settings(&format!("/sys/class/net/{name}"), LINK_FILES)
        + &settings(&format!("/proc/sys/net/ipv4/conf/{name}"), "forwarding rp_filter")
}
