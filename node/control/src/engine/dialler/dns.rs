//! Resolves the DNS names of other LNSs through a cache that all shards share.

use std::net::{IpAddr, SocketAddr};

use holdfast_lns::dialling::dns_cache::DnsLookupDecision;
use holdfast_lns::dialling::endpoint::LnsAddressOrHostname;
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::throttled;

use super::endpoints;
use crate::engine::{ControlPlaneState, Output, ShardContext};

/// The addresses of an endpoint, as far as they are known.
#[derive(Debug, Default)]
pub(crate) struct ResolvedAddresses {
    /// The addresses of an IP version that this node listens on.
    pub addresses: Vec<SocketAddr>,
    /// Whether a DNS lookup is pending and has not timed out.
    pub is_pending: bool,
    /// Why there are no addresses, or no newer ones.
    pub error: Option<String>,
}

/// Returns the cached addresses, and starts a DNS lookup if the cache needs one. It never blocks.
pub(crate) fn resolve(shard: &ShardContext, endpoint: &LnsAddressOrHostname) -> ResolvedAddresses {
    let shared = &shard.shared;
    if let Some(host) = endpoint.host() {
        let lookup = endpoints(shared).names.refresh(shared.now().monotonic, host);
        match lookup {
            DnsLookupDecision::Start => shard.emit(Output::Resolve(host.clone())),
            DnsLookupDecision::Deferred => shared.metrics.count(Counter::LnsLookupsDeferred),
            DnsLookupDecision::NotNeeded => {}
        }
    }
    cached(shared, endpoint)
}

/// Returns the cached addresses without starting a lookup.
pub(crate) fn cached(shared: &ControlPlaneState, endpoint: &LnsAddressOrHostname) -> ResolvedAddresses {
    let Some(host) = endpoint.host() else {
        return ResolvedAddresses {
            addresses: endpoint.address().into_iter().collect(),
            ..ResolvedAddresses::default()
        };
    };
    let answer = endpoints(shared).names.answer(shared.now().monotonic, host);
    let config = shared.config.load();
    let can_send_to = |ip: &IpAddr| config.node.listen.iter().any(|own| own.is_ipv4() == ip.is_ipv4());
    let usable = answer.addresses.into_iter().filter(can_send_to);
    let addresses: Vec<_> = usable.map(|ip| SocketAddr::new(ip, endpoint.port())).collect();
    let none_usable = addresses.is_empty() && !answer.is_pending;
    let error = match answer.error {
        Some(error) => Some(format!("cannot resolve the DNS name: {error}")),
        None => none_usable
            .then(|| "the DNS name has no address of an IP version that [node] listen uses".to_owned()),
    };
    ResolvedAddresses { addresses, is_pending: answer.is_pending, error }
}

/// Stores the result of an [`Output::Resolve`]. It may be called on any thread.
pub fn handle_lookup(shared: &ControlPlaneState, host: &str, result: Result<Vec<IpAddr>, String>) {
    let now = shared.now().monotonic;
    if let Err(error) = &result {
        shared.metrics.count(Counter::LnsLookupsFailed);
        // A site that is down repeats the lookup every few seconds, so only a new error is logged.
        let is_new = endpoints(shared).names.answer(now, host).error.as_ref() != Some(error);
        if is_new {
            throttled!(
                warn,
                host,
                %error,
                "cannot resolve the DNS name of another LNS; check the name and this host's DNS servers"
            );
        }
    }
    endpoints(shared).names.handle_result(now, host, result);
}
