//! Queries the kernel's routes and BIRD's neighbours. It runs on a thread that may block, because the kernel can be
//! slow while another process changes many routes.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use holdfast_cluster::reachability::Sample;
use holdfast_config::Config;
use holdfast_dataplane::ipsec::Mode;
use holdfast_io::anycast::bird_client::{BgpNeighbours, BirdClient};
use holdfast_io::ipsec::Monitor;
use holdfast_io::netlink::{INTERNET, INTERNET6, Netlink};

use super::route_evaluation::{RouteSnapshot, RoutesByDestination};

/// If BIRD does not answer, it is queried only every Nth poll, which is once per second.
const BIRD_RETRY_POLLS: u32 = 5;

/// The connections to the kernel and to BIRD, and the addresses to look up.
#[derive(Debug)]
pub(crate) struct RouteQuerier {
    /// Reopened after an error, because a late reply would be read as the reply to the next request.
    netlink: Option<Netlink>,
    speaker: Option<BirdClient>,
    ipsec: Arc<Monitor>,
    /// The device through which subscribers are reached.
    tun: Option<u32>,
    /// A pool address that is used as the source in route lookups towards the core.
    subscriber: Option<IpAddr>,
    neighbours: Vec<IpAddr>,
    /// The number of polls since BIRD last answered.
    silences: u32,
}

impl RouteQuerier {
    /// `tun` is the index of the TUN device, if there is one.
    pub(super) fn new(config: &Config, tun: Option<u32>, ipsec: Arc<Monitor>) -> Self {
        let anycast = config.anycast.as_ref();
        Self {
            netlink: None,
            ipsec,
            speaker: anycast
                .and_then(|anycast| anycast.speaker())
                .map(|socket| BirdClient::new(socket.to_owned())),
            tun,
            subscriber: sample_subscriber_address(config),
            neighbours: anycast.map_or_else(Vec::new, |anycast| anycast.neighbours.clone()),
            silences: 0,
        }
    }

    /// Queries the kernel and BIRD once. An error from BIRD does not fail the query, and is returned
    /// separately.
    pub(super) fn query(&mut self, lacs: &Sample) -> (io::Result<RouteSnapshot>, Option<io::Error>) {
        let routes = self.routes(lacs);
        if routes.is_err() {
            self.netlink = None;
        }
        // Query BIRD last. BIRD marks a router as down before it removes the routes, so the states are never
        // older than the routes.
        let (routers, silent) = self.routers();
        (routes.map(|snapshot| RouteSnapshot { routers, ..snapshot }), silent)
    }

    /// Returns the routers' states, or BIRD's error. A busy BIRD can block this thread, so it is queried less
    /// often after a failure. A single timeout is not reported.
    fn routers(&mut self) -> (Option<BgpNeighbours>, Option<io::Error>) {
        let Some(speaker) = &mut self.speaker else {
            return (None, None);
        };
        if self.silences > 0 && !self.silences.is_multiple_of(BIRD_RETRY_POLLS) {
            self.silences += 1;
            return (None, None);
        }
        match speaker.ask() {
            Ok(routers) => {
                self.silences = 0;
                (Some(routers), None)
            }
            Err(error) => {
                self.silences += 1;
                let is_busy = error.kind() == io::ErrorKind::WouldBlock && self.silences == 1;
                (None, (!is_busy).then_some(error))
            }
        }
    }

    fn routes(&mut self, lacs: &Sample) -> io::Result<RouteSnapshot> {
        let netlink = match &mut self.netlink {
            Some(netlink) => netlink,
            None => self.netlink.insert(Netlink::open()?),
        };
        // A wildcard address cannot be a source. The kernel then chooses the source, as it does for sent
        // packets.
        let source = |own: IpAddr| Some(own).filter(|own| !own.is_unspecified());
        let rules = self.ipsec.view().rules.clone();
        // A LAC that requires routed IPsec is unreachable if its route would send clear text.
        let is_usable = |lac, own| match rules.mode(Some(own), lac) {
            Some(Mode::Routed) => self.ipsec.interface_to(Some(own), lac).map(|found| found.is_some()),
            Some(Mode::Transport) | None => Ok(true),
        };
        let lacs = lacs
            .iter()
            .map(|(lac, own)| match is_usable(lac, own)? {
                true => Ok((lac, netlink.find_route(source(own), lac)?)),
                false => Ok((lac, None)),
            })
            .collect::<io::Result<RoutesByDestination>>()?;
        let core = match self.subscriber.zip(self.tun) {
            None => RoutesByDestination::new(),
            Some((subscriber, tun)) => internet_addresses(subscriber)
                .iter()
                .map(|target| Ok((*target, netlink.find_forward(subscriber, tun, *target)?)))
                .collect::<io::Result<RoutesByDestination>>()?,
        };
        let neighbours = self
            .neighbours
            .iter()
            .map(|router| Ok((*router, netlink.find_route(None, *router)?)))
            .collect::<io::Result<RoutesByDestination>>()?;
        Ok(RouteSnapshot { lacs, core, neighbours, routers: None })
    }
}

fn internet_addresses(subscriber: IpAddr) -> &'static [IpAddr] {
    match subscriber.is_ipv4() {
        true => &INTERNET,
        false => &INTERNET6,
    }
}

/// Returns an address that a subscriber could have, from the first pool that has one.
fn sample_subscriber_address(config: &Config) -> Option<IpAddr> {
    let of_ipv4 = config.ipv4_pools().find_map(|pool| {
        let mut hosts = pool.prefixes.iter().flat_map(|prefix| prefix.hosts());
        hosts.find(|host| *host != pool.gateway)
    });
    let of_ipv6 = || {
        let (prefix, _) = config.prefix_units().next()?;
        prefix.hosts().nth(1).map(IpAddr::V6)
    };
    of_ipv4.map(IpAddr::V4).or_else(of_ipv6)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use holdfast_config::test_config::with as config;

    use super::*;

    #[test]
    fn netlink_socket_is_reused_between_queries() {
        let mut kernel = RouteQuerier::new(&config(""), None, Arc::default());
        let loopback: IpAddr = Ipv4Addr::LOCALHOST.into();
        let mut sample = Sample::default();
        sample.renew([(loopback, loopback)], false);
        for _ in 0..2 {
            let (snapshot, silent) = kernel.query(&sample);
            let snapshot = snapshot.expect("needs no privileges");
            assert!(snapshot.lacs[&loopback].is_some_and(|route| route.prefix > 0));
            assert!(silent.is_none() && snapshot.core.is_empty());
            assert!(kernel.netlink.is_some(), "kept for the next poll");
        }
    }

    #[test]
    fn route_query_succeeds_when_bird_does_not_answer() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let no_socket = dir.path().join("bird.ctl");
        let anycast =
            format!("[anycast]\naddresses = [\"192.0.2.1\"]\nbird_socket = \"{}\"\n", no_socket.display());
        let mut kernel = RouteQuerier::new(&config(&anycast), None, Arc::default());
        let (snapshot, silent) = kernel.query(&Sample::default());
        assert!(snapshot.is_ok_and(|snapshot| snapshot.routers.is_none()));
        assert!(silent.is_some());
    }
}
