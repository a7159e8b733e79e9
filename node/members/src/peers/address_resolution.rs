//! Finds a member's address: the configured IP address, or the current result of resolving its DNS name.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use holdfast_config::MemberAddress;
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::handle::{Member, TransportState};
use super::limits::SETUP_TIMEOUT;
use super::stream::ConnectionError;

impl Member {
    /// Returns the member's last known address. The IP address is unspecified until its DNS name has been
    /// resolved.
    pub(super) fn address(&self) -> SocketAddr {
        match &self.config.load().address {
            MemberAddress::At(address) => *address,
            MemberAddress::Named { port, .. } => match &*self.resolved.load() {
                Some(ip) => SocketAddr::new(**ip, *port),
                None => SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), *port),
            },
        }
    }

    /// Resolves the member's DNS name. If the lookup fails, the previous address stays in use.
    pub(super) async fn refresh_address(&self, listen: SocketAddr) -> Result<(), ConnectionError> {
        let config = self.config.load_full();
        match resolve(&config.address, listen, None).await {
            None => Ok(()),
            Some(Ok(ip)) => {
                self.resolved.store(Some(Arc::new(ip)));
                Ok(())
            }
            Some(Err(_)) if self.resolved.load().is_some() => Ok(()),
            Some(Err(why)) => Err(ConnectionError::Unresolved(config.address.to_string(), why)),
        }
    }
}

impl TransportState {
    /// Resolves a member's DNS name again when it connects from an unexpected address. It may have moved, or
    /// have several addresses.
    pub(super) async fn refresh_address_for_inbound(&self, member: &Member, from: IpAddr) {
        let from = from.to_canonical();
        if member.address().ip().to_canonical() != from {
            let config = member.config.load_full();
            // If the name does not resolve to `from`, the connection is rejected later.
            if let Some(Ok(ip)) = resolve(&config.address, self.listen, Some(from)).await {
                member.resolved.store(Some(Arc::new(ip)));
            }
        }
    }

    /// Resolves this node's own DNS name. Other members accept its connections only from that address.
    pub(super) async fn refresh_own_address(&self) {
        let name = self.own_name.load_full();
        if let Some(name) = name.filter(|_| self.listen.ip().is_unspecified())
            && let Some(Ok(ip)) = resolve(&name, self.listen, None).await
        {
            self.own_address.store(Some(Arc::new(ip)));
        }
    }
}

/// Resolves a DNS name, and prefers `wanted` among several results. Returns `None` for a literal IP address.
async fn resolve(
    address: &MemberAddress,
    listen: SocketAddr,
    wanted: Option<IpAddr>,
) -> Option<Result<IpAddr, String>> {
    let MemberAddress::Named { host, port } = address else {
        return None;
    };
    let answer = timeout(SETUP_TIMEOUT, lookup_host((host.as_str(), *port))).await;
    Some(match answer {
        Ok(Ok(addresses)) => {
            let all: Vec<IpAddr> = addresses.map(|address| address.ip()).collect();
            let wanted = wanted.filter(|wanted| all.contains(wanted));
            let found = wanted.or_else(|| first_usable_address(listen, all.into_iter()));
            found
                .ok_or_else(|| "the name has no address in the address family of [cluster] listen".to_owned())
        }
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err("the DNS lookup timed out".to_owned()),
    })
}

/// Returns the first address in a family that the listen address supports.
fn first_usable_address(listen: SocketAddr, mut found: impl Iterator<Item = IpAddr>) -> Option<IpAddr> {
    let takes_both = listen.is_ipv6() && listen.ip().is_unspecified();
    let is_ipv4 = listen.ip().to_canonical().is_ipv4();
    found.find(|ip| takes_both || ip.is_ipv4() == is_ipv4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolved_address_matches_the_family_of_the_listen_address() {
        let found = ["2001:db8::1", "10.0.0.1"].map(|ip| ip.parse().expect("an address"));
        let from = |listen: &str| {
            let listen = listen.parse().expect("an address");
            first_usable_address(listen, found.into_iter()).map(|ip| ip.to_string())
        };
        assert_eq!(from("10.0.0.2:1710").as_deref(), Some("10.0.0.1"));
        assert_eq!(from("0.0.0.0:1710").as_deref(), Some("10.0.0.1"));
        assert_eq!(from("[2001:db8::2]:1710").as_deref(), Some("2001:db8::1"));
        assert_eq!(from("[::]:1710").as_deref(), Some("2001:db8::1"));
    }
}
