//! Writes each router's side of the BGP sessions, for BIRD 2 and for FRR. See `docs/routers.md`.

use std::collections::BTreeSet;

use holdfast_config::{AnycastConfig, Config};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use super::Files;
use super::network_plan::{NetworkPlan, Router};

/// A router's sessions of one IP version.
struct Peering {
    version: u8,
    /// Any member on these links may connect, so a new member on a shared network needs no change.
    links: BTreeSet<IpNet>,
    /// What the router accepts from the members, including longer prefixes.
    accepted: Vec<IpNet>,
    /// What it announces to them.
    announced: BTreeSet<IpNet>,
}

pub(super) fn settings(plan: &NetworkPlan, config: &Config) -> Files {
    let (mut files, Some(anycast)) = (Files::new(), &config.anycast) else { return Files::new() };
    // A default route from the LACs' side would attract the subscribers' uploads.
    let lacs = Vec::from_iter(
        config.lacs.iter().flat_map(|lac| lac.addresses.clone()).filter(|net| net.prefix_len() > 0),
    );
    let lac_side = (Vec::from_iter(anycast.addresses.iter().map(|address| IpNet::from(*address))), lacs);
    let core_side = (plan.routed.clone(), vec![Ipv4Net::default().into(), Ipv6Net::default().into()]);
    let kinds = [
        ("router", &plan.routers, &[&lac_side, &core_side][..]),
        ("lac-router", &plan.lac_routers, &[&lac_side]),
        ("core-router", &plan.core_routers, &[&core_side]),
    ];
    for (kind, routers, sides) in kinds {
        for (number, router) in (1..).zip(routers) {
            let peerings =
                Vec::from_iter([4, 6].into_iter().filter_map(|version| Peering::new(version, router, sides)));
            files.insert(format!("{kind}-{number}.bird.conf"), bird(router, anycast, &peerings).into());
            files.insert(format!("{kind}-{number}.frr.conf"), frr(router, anycast, &peerings).into());
        }
    }
    files
}

impl Peering {
    /// Each side has the networks to accept, and those to announce.
    fn new(version: u8, router: &Router, sides: &[&(Vec<IpNet>, Vec<IpNet>)]) -> Option<Self> {
        let fits = |net: &&IpNet| net.addr().is_ipv4() == (version == 4);
        let links = BTreeSet::from_iter(router.0.iter().filter(fits).map(IpNet::trunc));
        let accepted = sides.iter().flat_map(|side| &side.0).filter(fits).copied().collect();
        let announced = sides.iter().flat_map(|side| &side.1).filter(fits).copied().collect();
        (!links.is_empty()).then_some(Self { version, links, accepted, announced })
    }
}

fn lines<T>(items: impl IntoIterator<Item = T>, line: impl Fn(T) -> String) -> String {
    items.into_iter().map(|item| line(item) + "\n").collect()
}

fn header(mark: char, router: &Router) -> String {
    format!(
        "{mark} The router {} of a Holdfast cluster. It must forward, hash ECMP flows by their ports, and have its own\n\
         {mark} routes to the LACs or the core. It announces those destinations to the members unconditionally.\n",
        router.0[0].addr()
    )
}

fn bird(router: &Router, anycast: &AnycastConfig, peerings: &[Peering]) -> String {
    let AnycastConfig { local_as, neighbour_as, bfd_multiplier, .. } = anycast;
    let mut text = header('#', router) + "log syslog all;\nprotocol device { }\n";
    let (interval, bfd) =
        (anycast.bfd_interval.as_millis(), if anycast.bfd_interval.is_zero() { "off" } else { "on" });
    if interval > 0 {
        text += &format!(
            "protocol bfd {{ interface \"*\" {{ interval {interval} ms; multiplier {bfd_multiplier}; }}; }}\n"
        );
    }
    for Peering { version: v, links, accepted, announced } in peerings {
        let import = match Vec::from_iter(accepted.iter().map(|net| format!("{net}+"))).join(", ") {
            none if none.is_empty() => "none".to_owned(),
            list => format!(
                "filter {{\n    if net !~ [ {list} ] then reject;\n    if (65535, 666) ~ bgp_community then dest = RTD_BLACKHOLE;\n    accept;\n  }}"
            ),
        };
        let export = match Vec::from_iter(announced.iter().map(IpNet::to_string)).join(", ") {
            none if none.is_empty() => "none".to_owned(),
            list => format!("where net ~ [ {list} ]"),
        };
        let announced = lines(announced, |net| format!("  route {net} unreachable;"));
        let unused = lines(accepted, |net| format!("  route {net} blackhole;"));
        let sessions = lines((1..).zip(links), |(number, link)| {
            format!(
                "protocol bgp lns{v}_{number} from lns{v} {{ neighbor range {link} as {local_as}; dynamic name \"lns{v}_{number}_\"; }}"
            )
        });
        text += &format!(
            r#"
# These stand in for the router's real routes, and must not reach the kernel. Delete them if BIRD has the real ones.
protocol static to_lns{v} {{
  ipv{v} {{ preference 1; }};
{announced}}}
# Packets for an address that no member announces must not loop.
protocol static unused{v} {{
  ipv{v} {{ preference 1; }};
{unused}}}
protocol kernel {{ merge paths on limit 16; ipv{v} {{ import none; export where proto != "to_lns{v}"; }}; }}
template bgp lns{v} {{
  local as {neighbour_as}; hold time 9; graceful restart off; error wait time 1, 2; bfd {bfd};
  ipv{v} {{ import {import}; export {export}; next hop self; }};
}}
{sessions}"#
        );
    }
    text
}

fn frr(router: &Router, anycast: &AnycastConfig, peerings: &[Peering]) -> String {
    let AnycastConfig { local_as, neighbour_as, bfd_multiplier, .. } = anycast;
    let mut text = header('!', router)
        + "! Enable bgpd and bfdd in /etc/frr/daemons.\n\
         ! If the router learns the LACs' prefixes by BGP, delete the lines with \"network\", which would override them.\n\
         no zebra nexthop kernel enable\n";
    let interval = anycast.bfd_interval.as_millis();
    if interval > 0 {
        text += &format!(
            "bfd\n profile lns\n  receive-interval {interval}\n  transmit-interval {interval}\n  detect-multiplier {bfd_multiplier}\n exit\nexit\n"
        );
    }
    for Peering { version: v, links, accepted, announced } in peerings {
        let ip = if *v == 4 { "ip" } else { "ipv6" };
        let longer = |net: &IpNet| {
            if net.prefix_len() < net.max_prefix_len() {
                format!(" le {}", net.max_prefix_len())
            } else {
                String::new()
            }
        };
        text += &lines(accepted, |net| {
            format!(
                "{ip} route {net} blackhole 250\n{ip} prefix-list FROM-LNS{v} permit {net}{}",
                longer(net)
            )
        });
        text += &lines(announced, |net| format!("{ip} prefix-list TO-LNS{v} permit {net}"));
        // FRR discards only by way of a next hop. These are from RFC 7600 and RFC 6666.
        let (discard, next_hop) = match v {
            4 => ("192.0.0.8/32", "ip next-hop 192.0.0.8"),
            _ => ("100::1/128", "ipv6 next-hop global 100::1\n set ipv6 next-hop prefer-global"),
        };
        text += &format!(
            "{ip} route {discard} blackhole
bgp community-list standard BLACKHOLE{v} permit blackhole
route-map DISCARD{v} permit 10
 match community BLACKHOLE{v}
 set {next_hop}
exit
route-map DISCARD{v} permit 20
exit
"
        );
        let bfd = if interval > 0 { format!(" neighbor LNS{v} bfd profile lns\n") } else { String::new() };
        let unchecked = if announced.iter().any(|net| net.prefix_len() > 0) {
            " no bgp network import-check\n"
        } else {
            ""
        };
        let ranges = lines(links, |link| format!(" bgp listen range {link} peer-group LNS{v}"));
        // A `network` statement would give the default route to the router's other neighbours too.
        let networks = lines(announced, |net| match net.prefix_len() {
            0 => format!("  neighbor LNS{v} default-originate"),
            _ => format!("  network {net}"),
        });
        text += &format!(
            "router bgp {neighbour_as}
{unchecked} neighbor LNS{v} peer-group
 neighbor LNS{v} remote-as {local_as}
 neighbor LNS{v} timers 3 9
 neighbor LNS{v} disable-connected-check
{bfd}{ranges} address-family ipv{v} unicast
  neighbor LNS{v} activate
  neighbor LNS{v} prefix-list FROM-LNS{v} in
  neighbor LNS{v} route-map DISCARD{v} in
  neighbor LNS{v} prefix-list TO-LNS{v} out
{networks}  maximum-paths 16
 exit-address-family
exit
"
        );
    }
    text
}
