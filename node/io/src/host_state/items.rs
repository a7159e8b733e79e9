//! The list of what a node needs from its host's network configuration. This module does no I/O.
//!
//! Some state is not listed. The kernel protects the `notrack` table, because a socket owns it. The XDP program, the
//! VRFs and the trunks are compared with the kernel by the code that decides them.

use std::fmt;
use std::net::IpAddr;

use holdfast_config::Config;
use ipnet::IpNet;

use crate::TunConfig;

/// One thing that a node needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HostItem {
    /// The TUN interface exists and is up.
    Link,
    /// It has its MTU.
    Mtu,
    /// It has this sysctl.
    Setting(TunSetting),
    /// It has this address.
    Address(IpAddr),
    /// No other program has deleted a route through it.
    Routes,
    /// The host's route for this pool or block leads to it.
    Pool(IpNet),
    /// The nftables table that suppresses ICMP Port Unreachable has its rules.
    IcmpTable,
    /// The host forwards IPv4.
    Ipv4Forwarding,
    /// The host forwards IPv6.
    Ipv6Forwarding,
    /// Packets for this pool are forwarded from the interfaces towards the core.
    Downloads(IpNet),
    /// The interfaces towards the routers have no strict `rp_filter`.
    LooseReversePath,
}

/// A sysctl of the TUN interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TunSetting {
    /// IPv4 is forwarded from it.
    Forwarding,
    /// It accepts ICMP errors from the host's own addresses.
    AcceptLocal,
    /// It has IPv6.
    Ipv6,
}

impl TunSetting {
    /// The path below `/proc/sys`, and the value that it must have.
    pub fn wanted(self, tun: &str) -> (String, &'static str) {
        match self {
            Self::Forwarding => (format!("net/ipv4/conf/{tun}/forwarding"), "1"),
            Self::AcceptLocal => (format!("net/ipv4/conf/{tun}/accept_local"), "1"),
            Self::Ipv6 => (format!("net/ipv6/conf/{tun}/disable_ipv6"), "0"),
        }
    }
}

/// Everything that a node needs, each item after those that it depends on. `tun` has the settings of the node's start,
/// and `config` may have been reloaded since.
pub fn desired(tun: &TunConfig, config: &Config) -> Vec<HostItem> {
    use HostItem as Item;
    let networks = config.whole_networks();
    let all = Vec::from_iter(config.spaces().flat_map(|space| space.whole_networks()));
    let has_ipv6 = all.iter().any(|net| net.addr().is_ipv6());
    // Without any pool, RADIUS assigns fixed addresses.
    let has_ipv4 = !has_ipv6 || all.iter().any(|net| net.addr().is_ipv4());
    let addresses = tun.anycast.iter().copied().chain([tun.address.into()]).filter(|it| !it.is_unspecified());
    let first_of = |is_ipv6| networks.iter().copied().find(|net| net.addr().is_ipv6() == is_ipv6);
    let uses_ipv6 = first_of(true).is_some() || tun.anycast.iter().any(IpAddr::is_ipv6);

    let mut items = vec![Item::Link, Item::Mtu, Item::Setting(TunSetting::AcceptLocal)];
    items.extend(
        has_ipv4
            .then_some([Item::Ipv4Forwarding, Item::Setting(TunSetting::Forwarding)])
            .into_iter()
            .flatten(),
    );
    items.extend(has_ipv6.then_some(Item::Ipv6Forwarding));
    items.extend(uses_ipv6.then_some(Item::Setting(TunSetting::Ipv6)));
    items.extend(addresses.map(Item::Address));
    items.extend([Item::Routes, Item::IcmpTable]);
    items.extend(networks.iter().copied().map(Item::Pool));
    items.extend([false, true].into_iter().filter_map(first_of).map(Item::Downloads));
    items.extend(config.anycast.is_some().then_some(Item::LooseReversePath));
    items
}

impl HostItem {
    /// Whether the node restores it. Otherwise the operator must.
    pub fn is_ours(self) -> bool {
        !matches!(
            self,
            Self::Ipv4Forwarding | Self::Ipv6Forwarding | Self::Downloads(_) | Self::LooseReversePath
        )
    }

    /// Whether subscribers lose packets without it.
    pub fn carries_traffic(self) -> bool {
        !matches!(self, Self::IcmpTable | Self::Setting(TunSetting::AcceptLocal) | Self::LooseReversePath)
    }
}

/// The subject of the item's problem.
impl fmt::Display for HostItem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Link => f.write_str("link"),
            Self::Mtu => f.write_str("mtu"),
            Self::Setting(TunSetting::Forwarding) => f.write_str("forwarding"),
            Self::Setting(TunSetting::AcceptLocal) => f.write_str("accept_local"),
            Self::Setting(TunSetting::Ipv6) => f.write_str("disable_ipv6"),
            Self::Address(address) => write!(f, "address {address}"),
            Self::Routes => f.write_str("routes"),
            Self::Pool(net) => write!(f, "route {net}"),
            Self::IcmpTable => f.write_str("nftables"),
            Self::Ipv4Forwarding => f.write_str("ipv4 forwarding"),
            Self::Ipv6Forwarding => f.write_str("ipv6 forwarding"),
            Self::Downloads(net) => write!(f, "downloads {net}"),
            Self::LooseReversePath => f.write_str("rp_filter"),
        }
    }
}
