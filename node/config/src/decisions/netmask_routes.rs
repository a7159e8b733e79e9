//! Decides which values of Framed-IP-Netmask route their network to the subscriber.

use std::sync::Arc;

use holdfast_cluster::records::SessionRow;
use holdfast_lns::rows::netmask;
use ipnet::Ipv4Net;

use crate::{LoginConfig, NetmaskRoutes};

impl LoginConfig {
    /// Whether a netmask may route this network. Billing systems add a wide one to every address, and the first
    /// subscriber would then get the neighbours' packets.
    pub fn routes_netmask(&self, network: Ipv4Net) -> bool {
        match self.netmask_routes {
            Some(NetmaskRoutes::All) => true,
            Some(NetmaskRoutes::Narrow) | None => !netmask::is_wide(network),
            Some(NetmaskRoutes::None) => false,
        }
    }

    /// The network of a wide netmask that the row has from another setting or release, and that is not routed.
    pub fn withheld_network(&self, row: &SessionRow) -> Option<Ipv4Net> {
        netmask::wide_route(row.ppp.as_ref()?).filter(|network| !self.routes_netmask(*network))
    }

    /// The row without the route of [`Self::withheld_network`].
    pub fn routed(&self, row: &Arc<SessionRow>) -> Arc<SessionRow> {
        let mut row = row.clone();
        if self.withheld_network(&row).is_some()
            && let Some(ppp) = &mut Arc::make_mut(&mut row).ppp
        {
            ppp.routes.pop();
        }
        row
    }
}
