//! Collects from the forwarding table the addresses whose routes show which NICs the fast path needs: the LACs that
//! have tunnels, and a sample subscriber of each address family.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::dataplane::ForwardingTable;
use crate::dataplane::ipsec::Protection;
use crate::dataplane::table::Tunnel;

/// LACs whose routes are asked for at each look. Beyond them there is hardly one behind another card; if there is, its packets are counted as
/// `port`.
const LACS_MAX: usize = 4096;
/// Sessions of each tunnel that are looked at for an address.
const SESSIONS_LOOKED_AT: usize = 4;

/// See the module.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Callers {
    /// Our address of each tunnel, and its LAC's.
    pub lacs: BTreeSet<(Option<IpAddr>, IpAddr)>,
    /// An address of some subscriber, of each family that there is.
    pub subscribers: Vec<IpAddr>,
}

impl Callers {
    /// Of the forwarding table.
    pub fn of(table: &ForwardingTable) -> Self {
        let mut callers = Self::default();
        let (mut of_ipv4, mut of_ipv6) = (None, None);
        for id in 1..=u16::MAX {
            // The fast path leaves out tunnels with IPsec, whose routes may use an interface that it cannot.
            let is_plain = |tunnel: &&Tunnel| tunnel.protection == Protection::Plain;
            let Some(tunnel) = table.tunnel(id).filter(is_plain) else {
                continue;
            };
            if callers.lacs.len() < LACS_MAX {
                let own = tunnel
                    .local
                    .map(|own| own.ip())
                    .filter(|own| !own.is_unspecified());
                callers.lacs.insert((own, tunnel.peer.ip()));
            }
            if of_ipv4.is_some() && of_ipv6.is_some() {
                continue;
            }
            for session in table.sessions_of(id).take(SESSIONS_LOOKED_AT) {
                of_ipv4 = of_ipv4.or(session.address.map(IpAddr::V4));
                let mut nets = session.routes.iter().filter(|net| net.addr().is_ipv6());
                of_ipv6 = of_ipv6.or_else(|| nets.find_map(|net| net.hosts().nth(1)));
            }
        }
        callers.subscribers = of_ipv4.into_iter().chain(of_ipv6).collect();
        callers
    }
}
