//! An LNS to dial, as a `[[forward]]`, a `[[site]]` or a RADIUS server describes it.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use holdfast_config::{Config, Digest, ForwardConfig, PseudowireConfig, RADIUS_TUNNEL_NAME, SiteConfig};
use holdfast_lns::dialling::endpoint::LnsAddressOrHostname;
use holdfast_lns::dialling::lns_health_and_hold_down::{TunnelCredentials, TunnelDestination};
use holdfast_lns::rows::ethernet::PREFIX;
use holdfast_lns::subscriber_profile::{LnsPriority, NextLns};
use holdfast_lns::switching::relayed_avps::RelayOptions;
use holdfast_protocol::v3;

use crate::engine::accept;

/// Site and pseudowire calls have no subscriber whose details could be relayed.
const RELAY_NOTHING: RelayOptions = RelayOptions { numbers: false, line: false, proxy: false };

/// An LNS that may take a session, and how it is dialled.
#[derive(Clone, Debug)]
pub(crate) struct TargetLns {
    /// The name of the `[[forward]]` or `[[site]]`, or a name derived from a Tunnel-Assignment-ID.
    pub name: String,
    /// The endpoint as the configuration or the RADIUS server specifies it.
    pub endpoint: LnsAddressOrHostname,
    /// `None` until the endpoint's DNS name is resolved.
    pub address: Option<SocketAddr>,
    /// The target's position in the order of attempts.
    pub priority: LnsPriority,
    /// The tunnel secret, and the host name that this node sends.
    pub offer: TunnelCredentials,
    /// The tunnel's source address. `None` selects the first address that LACs dial.
    pub source: Option<IpAddr>,
    /// Which details of the call are sent to this LNS.
    pub told: RelayOptions,
    pub(super) sharing: TunnelSharing,
    /// Set if L2TPv3 is offered.
    pub(super) v3: Option<(v3::Offer, v3::Transport)>,
}

/// Whether calls to a target share a tunnel.
#[derive(Clone, Copy, Debug)]
pub(super) enum TunnelSharing {
    /// Each node has one tunnel for all calls with the same [`TunnelDestination`].
    Shared,
    /// The call has its own tunnel.
    Dedicated {
        /// The peer may dial at the same time, and then one tunnel is enough (RFC 2661 §4.4.3).
        needs_tie_breaker: bool,
    },
}

impl TargetLns {
    /// The targets of a `[[forward]]`, in order of preference.
    pub(crate) fn for_forward(forward: &ForwardConfig) -> Vec<Self> {
        let target = |(preference, endpoint): (u32, &LnsAddressOrHostname)| Self {
            name: forward.name.clone(),
            endpoint: endpoint.clone(),
            address: endpoint.address(),
            priority: LnsPriority { preference, group: 0 },
            offer: (forward.secret.as_ref().map(accept::protocol_secret), forward.host_name.clone()),
            source: forward.source,
            told: forward.told,
            sharing: TunnelSharing::Shared,
            v3: None,
        };
        (0..).zip(&forward.endpoints).map(target).collect()
    }

    /// The targets of a `[[site]]`.
    pub(crate) fn for_site(site: &SiteConfig) -> Vec<Self> {
        let target = |endpoint: &LnsAddressOrHostname| Self {
            name: site.name.clone(),
            endpoint: endpoint.clone(),
            address: endpoint.address(),
            priority: LnsPriority::default(),
            offer: (site.secret.as_ref().map(accept::protocol_secret), site.host_name.clone()),
            source: site.source,
            told: RELAY_NOTHING,
            v3: site.v3().map(|v3| (v3.offer, v3.transport)),
            sharing: TunnelSharing::Dedicated { needs_tie_breaker: site.peer_user.is_some() },
        };
        site.endpoints.iter().map(target).collect()
    }

    /// The target of a `[[pseudowire]]` whose peer this node dials.
    pub(crate) fn for_pseudowire(config: &Config, wire: &PseudowireConfig) -> Option<Self> {
        let (lac, address) =
            (config.lac_named(wire.lac.as_ref()?)?, SocketAddr::new(wire.peer?, wire.peer_port));
        let offer =
            v3::Offer { digest: Digest::algorithm(wire.digest, lac.secret.is_some()), fallback: false };
        Some(Self {
            name: format!("{PREFIX}{}", lac.name),
            endpoint: LnsAddressOrHostname::Address(address),
            address: Some(address),
            priority: LnsPriority::default(),
            offer: (lac.secret.as_ref().map(accept::protocol_secret), None),
            source: wire.source,
            told: RELAY_NOTHING,
            v3: Some((offer, wire.transport())),
            sharing: TunnelSharing::Dedicated { needs_tie_breaker: true },
        })
    }

    /// Returns the targets for an outbound tunnel's profile name. No name is used for both a `[[forward]]`
    /// and a `[[site]]`.
    pub(super) fn named(config: &Config, name: &str) -> Vec<Self> {
        let forward = config.forwards.iter().find(|forward| forward.name == name);
        let of_site = || config.site(name).map(Self::for_site);
        let of_pseudowire = || {
            let lac = name.strip_prefix(PREFIX)?;
            let mut of_lac = config.pseudowires.iter().filter(|wire| wire.lac.as_deref() == Some(lac));
            Some(vec![of_lac.find_map(|wire| Self::for_pseudowire(config, wire))?])
        };
        forward.map(Self::for_forward).or_else(of_site).or_else(of_pseudowire).unwrap_or_default()
    }

    /// A target that a RADIUS server has specified.
    pub(crate) fn from_radius(next: NextLns) -> Self {
        Self {
            name: match next.assignment.as_str() {
                "" => RADIUS_TUNNEL_NAME.to_owned(),
                assignment => format!("{RADIUS_TUNNEL_NAME}:{assignment}"),
            },
            address: next.endpoint.address(),
            endpoint: next.endpoint,
            priority: next.priority,
            offer: (next.secret, next.host_name),
            source: None,
            told: RelayOptions { numbers: true, line: true, proxy: true },
            sharing: TunnelSharing::Shared,
            v3: None,
        }
    }

    /// Returns a copy of this target with the given resolved address.
    pub(crate) fn with_address(&self, address: Option<SocketAddr>) -> Self {
        Self { address, ..self.clone() }
    }

    /// Adds this LNS at `address` to `listed`, unless another endpoint has already resolved to the same
    /// tunnel.
    pub(crate) fn list_at(&self, address: SocketAddr, listed: &mut Vec<Self>) {
        let new = self.with_address(Some(address));
        if !listed.iter().any(|known| known.is_same_tunnel(&new)) {
            listed.push(new);
        }
    }

    /// `None` until the endpoint's DNS name is resolved.
    pub(crate) fn destination(&self) -> Option<TunnelDestination> {
        Some(TunnelDestination::new(&self.name, self.address?, &self.offer))
    }

    /// Whether both targets would use the same tunnel.
    pub(crate) fn is_same_tunnel(&self, other: &Self) -> bool {
        self.address == other.address
            && (self.address.is_some() || self.endpoint == other.endpoint)
            && (&self.name, &self.offer) == (&other.name, &other.offer)
    }
}

impl fmt::Display for TargetLns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.endpoint.host().zip(self.address) {
            Some((host, address)) => write!(f, "{host} at {address}"),
            None => write!(f, "{}", self.endpoint),
        }
    }
}
