//! The single addresses that the file names for other hosts than subscribers. A prefix such as `0.0.0.0/0` only
//! matches peers, and names no host.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use holdfast_dataplane::filter::Rule;
use holdfast_dataplane::ip::{TCP, UDP};
use holdfast_dataplane::protect::ClosedPort;
use ipnet::IpNet;

use crate::{AddressSpace, Config, Transport};

/// Authentication, accounting, CoA and RadSec.
const STANDARD_PORTS: [(u8, u16); 4] = [(UDP, 1812), (UDP, 1813), (UDP, 3799), (TCP, 2083)];

impl Config {
    /// The RADIUS and CoA ports of the servers and CoA clients, and the mediation devices, which subscribers must not reach.
    pub fn closed_ports(&self) -> BTreeSet<ClosedPort> {
        let hosts = self.radius_addresses().chain(self.coa_clients());
        let standard = hosts.flat_map(|host| STANDARD_PORTS.map(|(protocol, port)| (host, protocol, port)));
        let configured = self.radius.iter().flat_map(|server| {
            let protocol = if server.transport == Transport::Udp { UDP } else { TCP };
            let ports = [server.auth_port, server.acct_port];
            server.addresses.iter().flat_map(move |host| ports.map(|port| (*host, protocol, port)))
        });
        let devices = self.mediation.iter().map(|device| (device.address.ip(), UDP, device.address.port()));
        let used = standard.chain(configured).chain(devices).filter(|(.., port)| *port != 0);
        used.map(|(host, protocol, port)| ClosedPort { host: host.to_canonical(), protocol, port }).collect()
    }

    fn coa_clients(&self) -> impl Iterator<Item = IpAddr> {
        singles(self.coa.policy.clients.iter().map(|client| client.net))
    }

    /// The servers and tunnel peers, which are all in the default VRF.
    fn peers(&self) -> impl Iterator<Item = IpAddr> {
        let of_sites = self.sites.iter().flat_map(|site| &site.endpoints);
        let endpoints = self.forwards.iter().flat_map(|forward| &forward.endpoints).chain(of_sites);
        let routers =
            self.anycast.iter().flat_map(|it| [&it.neighbours, &it.lac_neighbours, &it.core_neighbours]);
        let of_members =
            self.members.iter().flat_map(|it| [&it.neighbours, &it.lac_neighbours, &it.core_neighbours]);
        self.radius_addresses()
            .chain(self.coa_clients())
            .chain(self.mediation.iter().map(|device| device.address.ip()))
            .chain(endpoints.filter_map(|endpoint| Some(endpoint.address()?.ip())))
            .chain(self.pseudowires.iter().filter_map(|wire| wire.peer))
            .chain(singles(self.lacs.iter().flat_map(|lac| lac.addresses.clone())))
            .chain(singles(self.web.iter().flat_map(|web| web.trusted_proxies.clone())))
            .chain(singles(self.sites.iter().flat_map(|site| &site.routes).map(|route| route.net)))
            .chain(routers.chain(of_members).flatten().copied())
    }

    /// This node's addresses in the default VRF. A pool that contains one of the others is an error.
    fn further_own_addresses(&self) -> impl Iterator<Item = IpAddr> {
        let http = self.http.iter().flat_map(|http| &http.listen);
        let listeners = self.coa.listen.iter().chain(http).chain(self.web.iter().flat_map(|web| &web.listen));
        let router_id = self.anycast.as_ref().and_then(|anycast| anycast.router_id);
        let ipv4 = [self.aaa.nas_ip_address, self.l2tp.router_id, router_id].into_iter();
        (listeners.map(SocketAddr::ip).filter(|ip| !ip.is_unspecified()))
            .chain(ipv4.chain(self.sites.iter().map(|site| site.address)).flatten().map(IpAddr::from))
            .chain(self.aaa.nas_ipv6_address.map(IpAddr::from))
            .chain(self.forwards.iter().filter_map(|forward| forward.source))
            .chain(self.sites.iter().filter_map(|site| site.source))
            .chain(self.pseudowires.iter().filter_map(|wire| wire.source))
            .chain(self.ipsec.addresses.iter().copied())
    }
}

impl AddressSpace<'_> {
    /// The addresses that no pool may assign, because their packets would go to a subscriber.
    pub fn named_addresses(self) -> BTreeSet<IpAddr> {
        let config = self.config;
        let (protected, open) = match self.vrf {
            Some(vrf) => (&vrf.protected_networks, &vrf.open),
            None => (&config.protect.networks, &config.protect.open),
        };
        let rules = config.filters.iter().flat_map(|filter| &filter.rules).chain(open);
        let ends = rules.flat_map(|rule: &Rule| [rule.from.net, rule.to.net]).flatten();
        let mut all = BTreeSet::from_iter(singles(ends.chain(protected.iter().copied())));
        all.extend(self.dns().iter().map(|it| IpAddr::from(*it)));
        all.extend(self.dns6().iter().map(|it| IpAddr::from(*it)));
        match self.vrf {
            Some(vrf) => all.extend(vrf.gateway.map(IpAddr::from).iter().chain(&vrf.neighbours)),
            None => {
                all.extend(config.peers().chain(config.further_own_addresses()).map(|it| it.to_canonical()))
            }
        }
        all
    }
}

/// The prefixes that are single addresses.
pub fn singles(nets: impl Iterator<Item = IpNet>) -> impl Iterator<Item = IpAddr> {
    nets.filter(|net| net.prefix_len() == net.max_prefix_len()).map(|net| net.addr())
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "addresses = ['10.0.0.3', '10.1.0.0/16']\n\
        [[radius]]\naddress = '10.0.0.1'\nsecret = 's'\nauth_port = 1645\nacct_port = 0\n\
        [[coa_client]]\naddress = '10.0.0.2'\nsecret = 's'\n[[coa_client]]\naddress = '0.0.0.0/0'\nsecret = 's'\n\
        [ppp]\ndns = ['10.0.0.4']\n\
        [[filter]]\nname = 'f'\nrules = ['permit in tcp from any to 10.0.0.5 80', 'deny in ip from any to 10.2.0.0/16']\n";

    #[test]
    fn single_addresses_are_named_but_no_prefixes() {
        let named = crate::test_config::with(FILE).default_space().named_addresses();
        assert_eq!(named, (1..=5).map(|host| IpAddr::from([10, 0, 0, host])).collect());
    }

    #[test]
    fn standard_and_configured_ports_of_servers_and_single_clients_are_closed() {
        let closed = crate::test_config::with(FILE).closed_ports();
        let ports = |host| {
            Vec::from_iter(
                closed.iter().filter(|it| it.host == IpAddr::from([10, 0, 0, host])).map(|it| it.port),
            )
        };
        assert_eq!((ports(1), ports(2)), (vec![2083, 1645, 1812, 1813, 3799], vec![2083, 1812, 1813, 3799]));
        assert_eq!(closed.len(), 9);
    }
}
