//! Records how a daemon set up its sockets and TUN interface, so that the next daemon can tell whether it can adopt
//! them.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use holdfast_config::Config;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The settings of the sockets and the TUN interface. The keeper holds them as JSON.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NetworkSetup {
    listen: Vec<SocketAddr>,
    tun: String,
    address: Ipv4Addr,
    offload: bool,
    /// The anycast addresses, and the kernel routing table through which routes are passed to BIRD.
    anycast: Option<(Vec<IpAddr>, u32)>,
    /// The routes of the pools.
    pub routes: Vec<IpNet>,
}

impl NetworkSetup {
    pub(super) fn of(config: &Config) -> Self {
        let anycast = config.anycast.as_ref();
        Self {
            listen: config.node.listen.clone(),
            tun: config.tun.name.clone(),
            address: config.gateway(),
            offload: config.tun.offload,
            anycast: anycast.map(|anycast| (anycast.addresses.clone(), anycast.table)),
            routes: config.networks(),
        }
    }

    /// Describes the first changed setting that prevents `next` from adopting this setup, if any.
    pub(crate) fn change_to(&self, next: &Self) -> Option<&'static str> {
        let changes = [
            (self.listen != next.listen, "[node] listen has changed"),
            (self.tun != next.tun, "[tun] name has changed"),
            (self.address != next.address, "the gateway address has changed"),
            (self.offload != next.offload, "[tun] offload has changed"),
            (self.anycast != next.anycast, "[anycast] addresses or table has changed"),
        ];
        changes.into_iter().find_map(|(applies, what)| applies.then_some(what))
    }

    /// Returns whether this setup uses a TUN name or a port that `other` needs.
    pub(super) fn conflicts_with(&self, other: &Self) -> bool {
        let collide = |a: &SocketAddr, b: &SocketAddr| {
            a.port() == b.port() && (a.ip() == b.ip() || a.ip().is_unspecified() || b.ip().is_unspecified())
        };
        let is_wanted = |ours| other.listen.iter().any(|theirs| collide(ours, theirs));
        self.tun == other.tun || self.listen.iter().any(is_wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The JSON that the first release with a keeper wrote.
    const STORED: &str = r#"{"listen":["192.0.2.1:1701"],"tun":"lns0","address":"100.64.0.1","offload":true,
        "anycast":[["192.0.2.9"],200],"routes":["100.64.0.0/16"]}"#;

    fn setup_with(changes: &[(&str, &str)]) -> NetworkSetup {
        let change = |text: String, (from, to): &(&str, &str)| text.replace(from, to);
        serde_json::from_str(&changes.iter().fold(STORED.to_owned(), change)).expect("a place")
    }

    #[test]
    fn network_setup_is_reusable_only_if_nothing_but_pools_changed() {
        assert_eq!(setup_with(&[]).change_to(&setup_with(&[("/16", "/15")])), None);
        for change in [("1701", "1702"), ("lns0", "lns1"), ("0.1", "0.2"), ("true", "false"), ("200", "201")]
        {
            assert!(setup_with(&[]).change_to(&setup_with(&[change])).is_some(), "{change:?}");
        }
    }

    #[test]
    fn two_nodes_conflict_if_they_share_a_tun_device_or_listen_port() {
        let conflicts = |changes: &[(&str, &str)]| setup_with(&[]).conflicts_with(&setup_with(changes));
        let (tun, port) = (("lns0", "lns1"), ("1701", "1702"));
        assert!(conflicts(&[tun]) && conflicts(&[port]) && conflicts(&[tun, ("192.0.2.1", "0.0.0.0")]));
        assert!(!conflicts(&[tun, port]) && !conflicts(&[tun, ("192.0.2.1", "192.0.2.2")]));
    }

    #[test]
    fn settings_of_release_e42d45e_are_read() {
        let expected = NetworkSetup {
            listen: vec![SocketAddr::from(([192, 0, 2, 1], 1701))],
            tun: "lns0".into(),
            address: Ipv4Addr::new(100, 64, 0, 1),
            offload: true,
            anycast: Some((vec![IpAddr::from([192, 0, 2, 9])], 200)),
            routes: vec!["100.64.0.0/16".parse().expect("a prefix")],
        };
        assert_eq!(setup_with(&[]), expected);
    }
}
