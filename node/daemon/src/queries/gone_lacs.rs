//! Finds the LACs that have carried subscribers and have no tunnel now.

use std::cmp::Reverse;
use std::net::IpAddr;

use holdfast_cluster::Initiator;
use holdfast_cluster::records::TunnelState;
use holdfast_monitoring::history::outages::GoneLac;
use holdfast_telemetry::names;

use crate::NodeBackend;

impl NodeBackend {
    /// Lists these LACs, the latest first.
    pub fn gone_lacs(&self) -> Vec<GoneLac> {
        let mut lacs = self.process.history.outages().gone_lacs();
        lacs.sort_by_key(|lac| Reverse(lac.since_unix_s));
        lacs
    }

    /// Turns a host name or an address that no profile and no connected LAC has into the `HOST@ADDRESS` of the LAC
    /// that had it last. Its series is stored under that name.
    pub fn qualify_gone_lac(&self, name: String) -> String {
        let (host, address) = (names::bytes(&name), name.parse::<IpAddr>().ok());
        let is_match = |its_host: &[u8], its_address: IpAddr| {
            names::eq_folded(its_host, &host) || address == Some(its_address.to_canonical())
        };
        let connected = self.shared.directory.tunnels_where(|it| {
            it.initiator == Initiator::Peer
                && it.state == TunnelState::Established
                && is_match(&it.host_name, it.peer.ip())
        });
        if !connected.is_empty() || self.shared.config.load().lac_named(&name).is_some() {
            return name;
        }
        self.process.history.outages().latest_lac(is_match).unwrap_or(name)
    }
}
