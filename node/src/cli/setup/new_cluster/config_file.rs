//! Writes the configuration file that all members share. It has only what was chosen.

use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};

use holdfast_config::{PppConfig, STANDARD_PEER_PORT};
use holdfast_dataplane::inner_mtu;
use holdfast_protocol::iana::UDP_PORT;
use ipnet::IpNet;

use super::network_plan::{Member, NetworkPlan};
use super::{TUNNEL_SECRET_FILE, servers};

// Longer than usual, because it is a template.
pub(super) fn text(plan: &NetworkPlan, cluster: &str, password_hash: &str) -> String {
    let NetworkPlan { local_as, router_as, .. } = plan;
    let listen = list("listen", plan.anycast.iter().map(|address| SocketAddr::new(*address, UDP_PORT)));
    let (anycast, lacs) = (list("addresses", &plan.anycast), list("addresses", &plan.lacs));
    let bfd = plan.bfd_interval.map(|ms| format!("bfd_interval = \"{ms}ms\"\n")).unwrap_or_default();
    let (ppp, pool, radius) = (ppp(plan), pool(plan), String::from_iter(plan.radius.iter().map(radius)));
    let protected = list("networks", IpNet::aggregate(&plan.protected));
    let members = String::from_iter((0..plan.members.len()).map(|index| member(plan, index, index + 1)));
    format!(
        r#"# All members use this file. After a change, copy it to each of them, and run: holdfast reload --all

[node]
{listen}
[anycast]
{anycast}local_as = {local_as}
neighbour_as = {router_as}
{bfd}
[[lac]]
name = "carrier"
{lacs}secret_file = "{TUNNEL_SECRET_FILE}"

{ppp}
{pool}
{radius}# Subscribers cannot reach these networks, nor the members, their routers, the LACs and the RADIUS ports.
[protect]
{protected}
# Metrics (port 9701) and the console (port 9702), on each member's address.
[http]

[web]
certificate = "/etc/holdfast/console-{{id}}.pem"
key = "/etc/holdfast/console-{{id}}.key"

[[account]]
name = "admin"
role = "operate"
password_hash = "{password_hash}"

[cluster]
id = "{cluster}"
automatic = true
ca = "/etc/holdfast/ca.pem"
certificate = "/etc/holdfast/node-{{id}}.pem"
key = "/etc/holdfast/node-{{id}}.key"
{members}"#
    )
}

pub(super) fn member(plan: &NetworkPlan, index: usize, id: usize) -> String {
    let Member { name, address } = &plan.members[index];
    let address = SocketAddr::new(*address, STANDARD_PEER_PORT);
    let mut text = format!("\n[[member]]\nid = {id}\nname = \"{name}\"\naddress = \"{address}\"\n");
    text += &list("neighbours", plan.all_routers().flat_map(|router| router.towards(index)));
    // With `lac_neighbours`, a node would not notice that a router withdraws the routes to the LACs.
    if !plan.lac_routers.is_empty() {
        let of_core = plan.routers.iter().chain(&plan.core_routers);
        text += &list("core_neighbours", of_core.flat_map(|router| router.towards(index)));
    }
    text
}

fn ppp(plan: &NetworkPlan) -> String {
    let (dns, dns6): (Vec<IpAddr>, Vec<_>) = plan.dns.iter().partition(|address| address.is_ipv4());
    let overhead =
        plan.anycast.iter().map(|address| inner_mtu::overhead(&SocketAddr::new(*address, UDP_PORT))).max();
    let mtu = overhead
        .map(|overhead| plan.mtu.saturating_sub(overhead))
        .filter(|mtu| *mtu < PppConfig::default().mtu);
    let mtu = mtu
        .map(|mtu| format!("mtu = {mtu}   # fits the path MTU of {} bytes\n", plan.mtu))
        .unwrap_or_default();
    format!("[ppp]\n{}{}{mtu}", list("dns", dns), list("dns6", dns6))
}

fn pool(plan: &NetworkPlan) -> String {
    let (mut text, mut login) =
        (format!("[[pool]]\nname = \"subscribers\"\n{}", list("prefixes", &plan.pools)), String::new());
    for (kind, prefixes) in [("link", &plan.link_prefixes), ("delegated", &plan.delegated_prefixes)] {
        text += &list(&format!("{kind}_prefixes"), prefixes);
        login.extend(prefixes.first().map(|_| format!("{kind}_pool = \"subscribers\"\n")));
    }
    if login.is_empty() { text } else { format!("{text}\n[login]\n{login}") }
}

fn radius(server: &IpAddr) -> String {
    let keys = format!("address = \"{server}\"\nsecret_file = \"{}\"\n", servers::secret_file(*server));
    format!("[[radius]]\n{keys}\n[[coa_client]]\n{keys}\n")
}

/// A line with a list, or nothing for an empty one.
fn list(key: &str, items: impl IntoIterator<Item: Display>) -> String {
    let items = toml_edit::Array::from_iter(items.into_iter().map(|item| item.to_string()));
    if items.is_empty() { String::new() } else { format!("{key} = {items}\n") }
}
