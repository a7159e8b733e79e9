//! Checks that the host has a VRF and isolates it, and words the commands that are missing.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::{fs, io};

use holdfast_config::{Config, VrfConfig};

use crate::netlink::{ISOLATION_PRIORITY, Link, Netlink, RoutingRule};

/// The interfaces, rules and sysctls of the host.
#[derive(Debug, Default)]
pub(super) struct HostState {
    pub links: HashMap<String, Link>,
    pub rules: Vec<RoutingRule>,
    /// Each with the index of its interface.
    addresses: Vec<(u32, IpAddr)>,
    /// The names of the interfaces in each VRF device or bond, by its index.
    members: HashMap<u32, Vec<String>>,
    /// The interfaces on which the fast path could run, by their MAC address.
    nics: HashMap<[u8; 6], String>,
    /// The protocols whose sockets in the default VRF also accept packets from other VRFs.
    shared_protocols: Vec<&'static str>,
}

/// Returns what keeps this host from forwarding in each VRF. The faults of all VRFs are listed with the first.
///
/// # Errors
/// The kernel's state cannot be read.
pub fn host_faults(config: &Config) -> io::Result<Vec<Vec<String>>> {
    if config.vrfs.is_empty() {
        return Ok(Vec::new());
    }
    let host = HostState::read(&mut Netlink::open()?, config)?;
    let mut faults = Vec::from_iter(config.vrfs.iter().map(|vrf| host.faults_of(config, vrf)));
    faults[0].extend(host.shared_faults());
    Ok(faults)
}

impl HostState {
    pub(super) fn read(netlink: &mut Netlink, config: &Config) -> io::Result<Self> {
        let protocols = ["tcp", "udp"].into_iter().chain(config.uses_ip_transport().then_some("raw"));
        let is_shared = |protocol: &&str| {
            fs::read_to_string(format!("/proc/sys/net/ipv4/{protocol}_l3mdev_accept"))
                .is_ok_and(|value| value.trim() != "0")
        };
        Ok(Self {
            shared_protocols: protocols.filter(is_shared).collect(),
            addresses: netlink.all_addresses()?.into_iter().map(|(index, net)| (index, net.addr())).collect(),
            ..Self::new(netlink.links()?, netlink.routing_rules()?)
        })
    }

    fn new(links: Vec<Link>, rules: Vec<RoutingRule>) -> Self {
        let mut host = Self { rules, ..Self::default() };
        for link in links {
            if let Some(master) = link.master {
                host.members.entry(master).or_default().push(link.name.clone());
            }
            if let Some(mac) =
                link.address.filter(|_| (link.master.is_none() && link.vlan.is_none()) || link.program != 0)
            {
                host.nics.entry(mac).or_insert_with(|| link.name.clone());
            }
            host.links.insert(link.name.clone(), link);
        }
        host
    }

    /// The address families that the kernel routes by rules. `true` is IPv6.
    pub(super) fn families(&self) -> Vec<bool> {
        [false].into_iter().chain(self.rules.iter().any(|rule| rule.is_ipv6).then_some(true)).collect()
    }

    /// The device to isolate. If `[[vrf]] device` is wrong, the VRF is down, and its table still identifies the device.
    pub(crate) fn device_of(&self, vrf: &VrfConfig) -> Option<&Link> {
        let named = self.links.get(&vrf.device).filter(|device| device.vrf_table.is_some());
        named.or_else(|| self.links.values().find(|link| link.vrf_table == Some(vrf.table)))
    }

    /// The operator's interfaces in a VRF.
    pub(crate) fn uplinks(&self, vrf: &VrfConfig) -> impl Iterator<Item = &Link> {
        let names =
            self.device_of(vrf).and_then(|device| self.members.get(&device.index)).into_iter().flatten();
        names.filter_map(|name| self.links.get(name)).filter(|link| link.address != Some(vrf.vrf_id().mac()))
    }

    /// The table of a VRF's device, which may not be the configured one.
    pub(super) fn table_of(&self, vrf: &VrfConfig) -> Option<u32> {
        self.device_of(vrf)?.vrf_table
    }

    /// The host's addresses in a VRF.
    pub(crate) fn addresses_in(&self, vrf: &VrfConfig) -> BTreeSet<IpAddr> {
        let inside = Vec::from_iter(self.uplinks(vrf).chain(self.device_of(vrf)).map(|link| link.index));
        self.addresses
            .iter()
            .filter(|(index, _)| inside.contains(index))
            .map(|(_, address)| *address)
            .collect()
    }

    /// The index of a NIC, and for a bond also those of its members.
    pub(super) fn with_members(&self, nic: u32) -> Vec<u32> {
        let members = self.members.get(&nic).into_iter().flatten();
        members.filter_map(|name| Some(self.links.get(name)?.index)).chain([nic]).collect()
    }

    /// The faults that affect all VRFs.
    pub(crate) fn shared_faults(&self) -> Vec<String> {
        let sockets = self.shared_protocols.iter().map(|protocol| {
            format!("subscribers in a VRF could reach this host's services; run: sysctl net.ipv4.{protocol}_l3mdev_accept=0")
        });
        self.families().into_iter().flat_map(|is_ipv6| self.rule_faults(is_ipv6)).chain(sockets).collect()
    }

    fn rule_faults(&self, is_ipv6: bool) -> Vec<String> {
        let (ip, later) = (if is_ipv6 { "ip -6" } else { "ip -4" }, ISOLATION_PRIORITY + 1);
        let early = self.rules.iter().filter(|rule| rule.is_ipv6 == is_ipv6 && rule.priority < later);
        // Linux adds this rule together with the first VRF device.
        let lacks_vrf_rule = !early.clone().any(|rule| rule.is_vrf && rule.priority < ISOLATION_PRIORITY)
            && self.links.values().any(|link| link.vrf_table.is_some());
        let missing = lacks_vrf_rule
            .then(|| format!("no rule selects the tables of the VRFs; run: {ip} rule add pref 1000 l3mdev"));
        let leaks = early
            .filter(|rule| !rule.is_vrf && !rule.is_ours && !rule.needs_mark)
            .filter(|rule| !(rule.is_blackhole && rule.priority == ISOLATION_PRIORITY))
            .filter(|rule| rule.input.as_deref().is_none_or(|name| self.carries_vrf_packets(name)));
        let leaks = leaks.map(|&RoutingRule { priority, is_local, .. }| match is_local {
            true => format!("this host's own addresses are reachable from every VRF; run: {ip} rule add pref {later} lookup local \
                 && {ip} rule del pref {priority} lookup local"),
            false => format!("rule {priority} of \"{ip} rule\" can route packets out of a VRF; give it a priority above {later}"),
        });
        leaks.chain(missing).collect()
    }

    /// Whether a rule for this input interface can match packets of a VRF. "lo" matches the kernel's ICMP errors.
    fn carries_vrf_packets(&self, name: &str) -> bool {
        let mut devices = self.links.values().filter(|link| link.vrf_table.is_some());
        let master = self.links.get(name).and_then(|link| link.master);
        name == "lo" || devices.any(|device| device.name == name || Some(device.index) == master)
    }

    /// The faults of one VRF's device and interfaces.
    pub(crate) fn faults_of(&self, config: &Config, vrf: &VrfConfig) -> Vec<String> {
        let VrfConfig { device, table, .. } = vrf;
        let of_device = match self.links.get(device).map(|link| (link.vrf_table, link.is_up)) {
            None => Some(format!(
                "the VRF device {device} does not exist; on a kernel with CONFIG_NET_VRF and CONFIG_MACVLAN, \
                 run: ip link add name {device} up type vrf table {table}"
            )),
            Some((None, _)) => Some(format!("{device} is not a VRF device; correct [[vrf]] device")),
            Some((Some(other), _)) if other != *table => Some(format!(
                "the VRF device {device} has table {other}, not {table}; create it again, or change [[vrf]] table and restart"
            )),
            Some((_, false)) => {
                Some(format!("the VRF device {device} is down; run: ip link set dev {device} up"))
            }
            Some((_, true)) => None,
        };
        let of_uplinks =
            self.uplinks(vrf).filter_map(|link| self.fast_path_fault(config.tun.fast_path.as_deref(), link));
        of_device.into_iter().chain(of_uplinks).collect()
    }

    /// The XDP program takes each frame for its NIC's MAC address as one of the default VRF. It cannot rely on the VLAN
    /// tag, which the NIC may have stripped.
    fn fast_path_fault(&self, listed: Option<&[String]>, link: &Link) -> Option<String> {
        let (name, mac) =
            (&link.name, link.address.filter(|_| listed.is_none_or(|names| !names.is_empty()))?);
        if link.program != 0 || listed.is_some_and(|names| names.contains(name)) {
            return Some(format!(
                "the fast path on {name} would deliver the VRF's packets in the default VRF; list only other NICs in \
                 [tun] fast_path, and restart"
            ));
        }
        let (nic, mut own) = (self.nics.get(&mac)?, mac);
        // A locally administered address that is as unique as the NIC's.
        own[0] = (own[0] | 0x02) ^ 0x04;
        let own = own.map(|byte| format!("{byte:02x}")).join(":");
        Some(format!(
            "{name} has the MAC address of {nic}, so the fast path would deliver its packets in the default VRF; \
             run: ip link set dev {name} address {own}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::netlink::Dropped;
    use crate::vrf::drop_rules;

    /// A host with a NIC, a VLAN on it in the VRF red, and correct rules.
    fn host_after(change: impl FnOnce(&mut [Link; 3], &mut Vec<RoutingRule>)) -> (Config, HostState) {
        let link = |index: u8, name: &str| Link {
            index: index.into(),
            name: name.to_owned(),
            address: Some([0, 0, 0, 0, 0, index]),
            is_up: true,
            ..Link::default()
        };
        let mut links = [link(1, "eth0"), link(2, "red"), link(3, "eth0.11")];
        (links[1].vrf_table, links[2].master) = (Some(10_001), Some(2));
        let mut rules = Vec::from(
            [1000, 1002, 32_766].map(|priority| RoutingRule { priority, ..RoutingRule::default() }),
        );
        (rules[0].is_vrf, rules[1].is_local) = (true, true);
        change(&mut links, &mut rules);
        let config = holdfast_config::test_config::with("[[vrf]]\nname = 'red'\nid = 1\n");
        (config, HostState::new(links.into(), rules))
    }

    fn faults_after(change: impl FnOnce(&mut [Link; 3], &mut Vec<RoutingRule>)) -> String {
        let (config, host) = host_after(change);
        [host.faults_of(&config, &config.vrfs[0]), host.shared_faults()].concat().concat()
    }

    #[test]
    fn an_early_rule_is_a_fault_unless_its_interface_is_outside_the_vrfs() {
        for (input, is_fault) in [("eth0", false), ("red", true), ("eth0.11", true), ("lo", true)] {
            let faults =
                faults_after(|_, rules| (rules[2].priority, rules[2].input) = (9, Some(input.into())));
            assert_eq!(faults.contains("rule 9"), is_fault, "{input}");
        }
    }

    #[test]
    fn each_fault_has_its_remedy() {
        assert_eq!(faults_after(|_, _| {}), "");
        assert_eq!(faults_after(|_, rules| (rules[2].priority, rules[2].needs_mark) = (9, true)), "");
        assert_eq!(faults_after(|_, rules| (rules[2].priority, rules[2].is_blackhole) = (1001, true)), "");
        for (faults, remedy) in [
            (faults_after(|links, _| links[1].name.clear()), "type vrf table 10001"),
            (faults_after(|links, _| links[1].vrf_table = None), "correct [[vrf]] device"),
            (faults_after(|links, _| links[1].vrf_table = Some(7)), "change [[vrf]] table and restart"),
            (faults_after(|links, _| links[1].is_up = false), "dev red up"),
            (
                faults_after(|links, _| links[2].address = links[0].address),
                "eth0.11 address 06:00:00:00:00:01",
            ),
            (faults_after(|links, _| links[2].program = 9), "and restart"),
            (faults_after(|_, rules| _ = rules.remove(0)), "pref 1000 l3mdev"),
            (faults_after(|_, rules| rules[1].priority = 0), "del pref 0 lookup local"),
            (faults_after(|_, rules| rules[2].priority = 220), "a priority above 1002"),
        ] {
            assert!(faults.ends_with(remedy), "{faults}");
        }
    }

    fn dropped_on_vlan((config, host): (Config, HostState), has_icmp_filter: bool) -> Vec<Dropped> {
        let rules = drop_rules::wanted(&config, &host, has_icmp_filter).into_iter();
        rules.filter(|rule| rule.input == "eth0.11").map(|rule| rule.dropped).collect()
    }

    #[test]
    fn a_vrf_that_is_down_has_its_drop_rules() {
        for host in [
            host_after(|_, _| {}),
            host_after(|links, _| links[1].name = "misspelled".into()),
            host_after(|links, _| links[1].vrf_table = Some(7)),
            host_after(|links, _| links[1].is_up = false),
        ] {
            assert_eq!(dropped_on_vlan(host, true), [Dropped::Unrouted]);
        }
        for host in [
            host_after(|_, rules| _ = rules.remove(0)),
            host_after(|_, rules| rules[1].priority = 0),
            host_after(|_, rules| rules[2].priority = 220),
        ] {
            assert_eq!(dropped_on_vlan(host, true), [Dropped::All, Dropped::Unrouted]);
        }
    }

    #[test]
    fn without_nftables_rules_drop_icmp_to_the_hosts_addresses_in_the_vrf() {
        let ((config, mut host), inside) = (host_after(|_, _| {}), [10, 255, 0, 2]);
        host.addresses = vec![(1, [192, 0, 2, 1].into()), (3, inside.into())];
        assert_eq!(
            dropped_on_vlan((config, host), false),
            [Dropped::IcmpTo(inside.into()), Dropped::Unrouted]
        );
    }
}
