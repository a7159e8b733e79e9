//! Recognizes this LNS among the tunnel endpoints of an Access-Accept, which may be DNS names.

use std::cell::Cell;
use std::net::SocketAddr;

use holdfast_aaa::radius::reply::OwnEndpoints;
use holdfast_lns::dialling::endpoint::LnsAddressOrHostname;
use holdfast_protocol::TunnelId;

use crate::engine::{ShardContext, dialler};

/// Starts the lookups that one reply needs, and remembers what they have shown.
#[derive(Debug)]
pub(super) struct EndpointCheck<'a> {
    shard: &'a ShardContext,
    tunnel: TunnelId,
    has_own: Cell<bool>,
    has_other: Cell<bool>,
    has_pending: Cell<bool>,
}

impl<'a> EndpointCheck<'a> {
    pub(super) fn new(shard: &'a ShardContext, tunnel: TunnelId) -> Self {
        Self { shard, tunnel, has_own: false.into(), has_other: false.into(), has_pending: false.into() }
    }

    /// Whether the decision depends on a pending lookup. A session that can be switched need not wait for the name of
    /// a backup LNS.
    pub(super) fn is_undecided(&self, may_switch: bool) -> bool {
        self.has_pending.get() && !self.has_own.get() && !(may_switch && self.has_other.get())
    }

    fn is_own(&self, address: SocketAddr) -> bool {
        let shared = &self.shard.shared;
        let is_member =
            || shared.cluster.iter().flat_map(|members| members.addresses()).any(|ip| ip == address.ip());
        let dialled = shared.directory.read_tunnel(self.tunnel, |tunnel| tunnel.local).flatten();
        // L2TPv3 over IP has no port.
        dialled.is_some_and(|own| {
            [0, address.port()].contains(&own.port()) && (own.ip() == address.ip() || is_member())
        }) || shared.config.load().is_own_endpoint(address, &shared.directory.host_networks.load())
    }
}

impl OwnEndpoints for EndpointCheck<'_> {
    fn has(&self, endpoint: &LnsAddressOrHostname) -> bool {
        let resolved = dialler::resolve(self.shard, endpoint);
        let is_own = resolved.addresses.iter().any(|address| self.is_own(*address));
        match () {
            () if is_own => self.has_own.set(true),
            () if !resolved.addresses.is_empty() => self.has_other.set(true),
            () if resolved.is_pending => self.has_pending.set(true),
            () => {}
        }
        is_own
    }
}
