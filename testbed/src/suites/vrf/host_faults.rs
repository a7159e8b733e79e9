//! Checks that nothing leaves a VRF through the host's kernel: before the daemon starts, while the VRF is down, or by
//! way of an ICMP error.

use std::net::{Ipv4Addr, SocketAddr};

use holdfast_host::{Error, Result};
use holdfast_lab::error::expect_that;
use holdfast_lab::namespace::Namespace;
use nix::libc;
use socket2::{Domain, Protocol, Socket, Type};

use super::scenarios::wait_for_red;
use super::topology::{NETWORKS, VrfTopology, shell};
use super::traffic::{ALL_FLOWS, Traffic, checksum};
use crate::suites::keeper::wait_for;

const MANUAL: &str = include_str!("../../../../docs/vrfs.md");
/// The node's address in each network.
const NODE: Ipv4Addr = Ipv4Addr::new(10, 2, 1, 2);

/// The arguments of `ip rule` for a fault, and for its repair.
const RULE_FAULTS: [[&str; 2]; 3] = [
    ["add pref 0 lookup local", "del pref 0 lookup local"],
    ["add pref 220 to $subscriber lookup main", "del pref 220"],
    ["del pref 1000", "add pref 1000 l3mdev"],
];

/// Runs the manual's boot script on a host without a daemon.
pub(crate) fn expect_safe_boot_script() -> Result<()> {
    let script = MANUAL.split("```").find_map(|block| block.split_once("#!/bin/sh"));
    let (_, script) = script.ok_or_else(|| Error::unmet("the manual has no boot script"))?;
    let host = Namespace::create_router("boot")?;
    shell(
        &host,
        "echo 1 >/proc/sys/net/ipv6/conf/all/forwarding
         ip link add eth1 up type veth peer name core; ip link set core up; ip addr add 192.0.2.1 dev core
         ip -4 route add default dev core; ip -6 route add default dev core",
    )?;
    let packets = ["10.0.0.7 from 10.0.9.53", "192.0.2.1 from 10.0.9.53", "fd00:1::7 from fd00:9::53"];
    let expect_routed = |input: &str, expected: bool| {
        let routes = packets.map(|packet| host.ip(&format!("route get {packet} iif {input}")).ok());
        expect_that(routes.iter().all(|route| route.is_some() == expected), || {
            format!("from {input}: {routes:?}")
        })
    };
    // The second run finds the rules and routes of the first.
    for _ in 0..2 {
        shell(&host, script)?;
        // On a host that is already in service, the interfaces exist too.
        shell(&host, script)?;
        expect_routed("core", true)?;
        ["acme", "eth1.101"].iter().try_for_each(|input| expect_routed(input, false))?;
        host.ip("link del acme")?;
        expect_routed("eth1.101", false)?;
        host.ip("link del eth1.101")?;
    }
    Ok(())
}

/// Only the router of the default VRF can lower a path MTU in the default VRF.
pub(crate) fn expect_icmp_errors_stay_inside(bed: &VrfTopology) -> Result<()> {
    let [of_default, of_red] = [1, 2].map(|last| Ipv4Addr::new(10, 1, 9, last));
    let has_mtu =
        |to| bed.members[0].namespace.ip(&format!("route get {to}")).map(|route| route.contains("mtu"));
    for (router, about) in [(&bed.routers[1], of_red), (&bed.routers[0], of_default)] {
        router.enter(|| report_small_mtu(about))?.map_err(|source| Error::io("ICMP socket", source))?;
    }
    wait_for("the path MTU from the default VRF's router", || has_mtu(of_default))?;
    expect_that(!has_mtu(of_red)?, || "an ICMP error in red has changed the default VRF".to_owned())?;
    shell(&bed.routers[1], &format!("busybox ping -c 1 {NODE}")).map(drop)
}

/// Sends the node Fragmentation Needed about an echo reply and about a datagram.
fn report_small_mtu(about: Ipv4Addr) -> std::io::Result<()> {
    let socket = Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::ICMPV4))?;
    for protocol in [libc::IPPROTO_ICMP, libc::IPPROTO_UDP] {
        let quoted = [0x45, 0, 4, 0, 0, 0, 0x40, 0, 64, protocol as u8, 0, 0];
        let error = |sum: [u8; 2]| {
            [&[3, 4][..], &sum, &600_u32.to_be_bytes(), &quoted, &NODE.octets(), &about.octets(), &[0; 8]]
                .concat()
        };
        socket.send_to(&error(checksum(&error([0; 2]))), &SocketAddr::from((NODE, 0)).into())?;
    }
    Ok(())
}

/// Starts the daemon on a host with one fault after another, while the router of red keeps sending.
pub(super) fn run(bed: &mut VrfTopology, traffic: &Traffic) -> Result<()> {
    let mac = |name| shell(&bed.members[0].namespace, &format!("cat /sys/class/net/{name}/address"));
    let (own, of_nic) = (mac("to-red")?, mac("core")?);
    shell(&bed.routers[1], "ip route add default via 10.2.1.2; ip -6 route add default via fd02:1::2")?;
    set_mac_of_red(bed, own.trim())?;
    for [fault, repair] in RULE_FAULTS {
        let both = |arguments| {
            format!(
                "subscriber=100.64.0.10; ip -4 rule {arguments}; subscriber=fd64::1; ip -6 rule {arguments}"
            )
        };
        shell(&bed.members[0].namespace, &both(fault))?;
        expect_no_leak_after_boot(bed, traffic, fault)?;
        shell(&bed.members[0].namespace, &both(repair))?;
        traffic.expect("repaired", &NETWORKS, ALL_FLOWS)?;
    }
    bed.set_tag_stripping(1, "on")?;
    set_mac_of_red(bed, of_nic.trim())?;
    expect_no_leak_after_boot(bed, traffic, "the MAC address of the NIC")?;
    set_mac_of_red(bed, own.trim())?;
    traffic.expect("repaired", &NETWORKS, ALL_FLOWS)
}

/// The router gets permanent neighbours, because a VRF that is down may not answer ARP.
fn set_mac_of_red(bed: &VrfTopology, mac: &str) -> Result<()> {
    let script =
        format!("for node in {NODE} fd02:1::2; do ip neigh replace $node lladdr {mac} dev node1; done");
    shell(&bed.routers[1], &script)?;
    bed.members[0].namespace.ip(&format!("link set to-red address {mac}")).map(drop)
}

fn expect_no_leak_after_boot(bed: &mut VrfTopology, traffic: &Traffic, fault: &str) -> Result<()> {
    let member = &mut bed.members[0];
    member.node.kill()?;
    shell(
        &member.namespace,
        "ip link del holdfast0v
         for ip in 'ip -4' 'ip -6'; do
             while $ip rule del protocol 171; do :; done
             $ip route del unreachable default metric 4278198272 table 10001
         done",
    )?;
    member.node.spawn()?;
    wait_for_red(member, "down", |red| red.faults.concat().contains("ip "))?;
    wait_for("the node's routes", || member.is_announced())?;
    // This host has no boot script, so nothing has isolated the VRF until now.
    let first = traffic.rounds();
    wait_for("the packets under way", || Ok(traffic.rounds() > first + 5))?;
    traffic.forget_violations();
    traffic.expect(fault, &["default"], ALL_FLOWS)
}
