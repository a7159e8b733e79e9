//! Decides whether an L2TP endpoint belongs to this LNS.

use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;

use crate::Config;

impl Config {
    /// Whether a tunnel to `endpoint` would end at this node or another member. `host` has this host's addresses.
    pub fn is_own_endpoint(&self, endpoint: SocketAddr, host: &[IpNet]) -> bool {
        let ip = endpoint.ip().to_canonical();
        let anycast = self.anycast.iter().flat_map(|anycast| anycast.addresses.iter().copied());
        let mut of_cluster = anycast.chain(self.members.iter().filter_map(|member| member.address.ip()));
        let is_of_cluster = of_cluster.any(|own| own == ip);
        let covers =
            |own: IpAddr| own == ip || (own.is_unspecified() && host.iter().any(|net| net.contains(&ip)));
        self.node
            .listen
            .iter()
            .any(|own| own.port() == endpoint.port() && (is_of_cluster || covers(own.ip())))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn other_addresses_of_the_host_count_only_with_a_wildcard_listener() {
        let host = ["192.0.2.1/32", "192.0.2.2/32"].map(|net| net.parse().expect("a prefix"));
        let endpoints = ["192.0.2.1:1701", "192.0.2.2:1701", "192.0.2.3:1701", "192.0.2.1:1702"];
        for (listen, expected) in
            [("192.0.2.1", [true, false, false, false]), ("0.0.0.0", [true, true, false, false])]
        {
            let config = crate::test_config::with(&format!("[node]\nlisten = ['{listen}:1701']\n"));
            assert_eq!(
                endpoints.map(|it| config.is_own_endpoint(it.parse().expect("valid"), &host)),
                expected
            );
        }
    }
}
