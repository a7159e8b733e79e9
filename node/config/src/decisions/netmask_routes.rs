//! Decides which values of Framed-IP-Netmask route their network to the subscriber.

use std::sync::Arc;

use holdfast_cluster::records::SessionRow;
use holdfast_lns::rows::grant_row;
use ipnet::{IpNet, Ipv4Net};

use crate::{LoginConfig, NetmaskRoutes};

impl LoginConfig {
    /// Whether a netmask may route this network. Billing systems add a wide one to every address, and the first
    /// subscriber would then get the neighbours' packets.
    pub fn routes_netmask(&self, network: Ipv4Net) -> bool {
        match self.netmask_routes {
            Some(NetmaskRoutes::All) => true,
            Some(NetmaskRoutes::Narrow) | None => !grant_row::is_wide_netmask(network),
            Some(NetmaskRoutes::None) => false,
        }
    }

    /// The network of a wide netmask that the row has from another setting or release, and that is not routed.
    pub fn withheld_network(&self, row: &SessionRow) -> Option<Ipv4Net> {
        let route = row.grant.routes.iter().find(|route| route.is_wide_netmask)?;
        let IpNet::V4(network) = grant_row::net(&route.network)?.trunc() else { return None };
        (!self.routes_netmask(network)).then_some(network)
    }

    /// The row without the route of [`Self::withheld_network`].
    pub fn routed(&self, row: &Arc<SessionRow>) -> Arc<SessionRow> {
        let mut row = row.clone();
        if self.withheld_network(&row).is_some() {
            Arc::make_mut(&mut row).grant.routes.retain(|route| !route.is_wide_netmask);
        }
        row
    }
}
