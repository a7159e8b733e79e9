//! Collects from the forwarding table the addresses whose routes show which NICs the fast path needs: the LACs that
//! have tunnels, and a sample subscriber of each address family.

use std::collections::BTreeSet;
use std::net::IpAddr;

use holdfast_dataplane::ForwardingTable;
use holdfast_dataplane::ipsec::Protection;
use holdfast_dataplane::table::Tunnel;

/// Maximum number of LACs whose routes are looked up per poll. Further LACs are unlikely to use another NIC;
/// if one does, its packets take the slow path and are counted under the outcome `port`.
const LACS_MAX: usize = 4096;
/// Number of sessions per tunnel to search for a sample address.
const SESSIONS_SAMPLED: usize = 4;

/// The addresses of connected LACs and of sample subscribers.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ActiveAddresses {
    /// The local address and the LAC's address of each tunnel.
    pub lacs: BTreeSet<(Option<IpAddr>, IpAddr)>,
    /// One subscriber address for each address family in use in the default VRF.
    pub subscribers: Vec<IpAddr>,
}

impl ActiveAddresses {
    /// Collects the addresses from the forwarding table.
    pub(super) fn of(table: &ForwardingTable) -> Self {
        let mut callers = Self::default();
        let (mut of_ipv4, mut of_ipv6) = (None, None);
        for id in 1..=u16::MAX {
            // Tunnels with IPsec use the slow path, and their routes may use an interface that XDP cannot.
            let is_plain = |tunnel: &&Tunnel| tunnel.protection == Protection::Plain;
            let Some(tunnel) = table.tunnel(id).filter(is_plain) else {
                continue;
            };
            if callers.lacs.len() < LACS_MAX {
                let own = tunnel.local.map(|own| own.ip()).filter(|own| !own.is_unspecified());
                callers.lacs.insert((own, tunnel.peer.ip()));
            }
            if of_ipv4.is_some() && of_ipv6.is_some() {
                continue;
            }
            let sampled = table.sessions_of(id).take(SESSIONS_SAMPLED);
            for session in sampled.filter(|session| session.vrf.is_default()) {
                of_ipv4 = of_ipv4.or(session.address.map(IpAddr::V4));
                let mut nets = session.routes.iter().filter(|net| net.addr().is_ipv6());
                of_ipv6 = of_ipv6.or_else(|| nets.find_map(|net| net.hosts().nth(1)));
            }
        }
        callers.subscribers = of_ipv4.into_iter().chain(of_ipv6).collect();
        callers
    }
}
