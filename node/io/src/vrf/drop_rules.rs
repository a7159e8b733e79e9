//! Decides, without I/O, which routing rules keep the packets of the VRFs out of the default VRF.

use std::collections::BTreeSet;
use std::net::IpAddr;

use holdfast_config::Config;

use super::host_check::HostState;
use super::interface_name;
use crate::netlink::{DropRule, Dropped};

/// Holdfast's rules in the kernel.
pub(super) fn present(host: &HostState) -> BTreeSet<DropRule> {
    host.rules.iter().filter_map(DropRule::of).collect()
}

/// The rules for all VRFs, whether they are up or down.
pub(super) fn wanted(config: &Config, host: &HostState, has_icmp_filter: bool) -> BTreeSet<DropRule> {
    let (mut rules, families) = (present(host), host.families());
    // Deleting a VRF device moves its interfaces to the default VRF, so an interface keeps its rule while it exists.
    rules.retain(|rule| {
        rule.dropped == Dropped::Unrouted && !config.vrfs.is_empty() && host.links.contains_key(&rule.input)
    });
    let mut add = |is_ipv6, input: &str, dropped| {
        _ = rules.insert(DropRule { dropped, is_ipv6, input: input.to_owned() })
    };
    for (vrf, device) in config.vrfs.iter().filter_map(|vrf| Some((vrf, host.device_of(vrf)?))) {
        let unfiltered = if has_icmp_filter { BTreeSet::new() } else { host.addresses_in(vrf) };
        for name in host.uplinks(vrf).map(|link| &link.name).chain([&interface_name(config, vrf)]) {
            families.iter().for_each(|is_ipv6| add(*is_ipv6, name, Dropped::Unrouted));
            for address in &unfiltered {
                // Neighbour discovery needs ICMPv6.
                if let IpAddr::V4(address) = address {
                    add(false, name, Dropped::IcmpTo(*address));
                }
            }
        }
        // IPv6 takes the VRF device for the input interface.
        if families.contains(&true) {
            add(true, &device.name, Dropped::Unrouted);
        }
    }
    // Another rule or a socket could get the packets first.
    if !host.shared_faults().is_empty() {
        rules.extend(rules.clone().into_iter().map(|rule| DropRule { dropped: Dropped::All, ..rule }));
    }
    rules
}
