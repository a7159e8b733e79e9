//! Tunnels that we open to other LNSs. For tunnel switching each node has its own, shared by all sessions with the same
//! [`Destination`]. A site ([`super::sites`]) has one for itself.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::{Arc, MutexGuard};

use holdfast_cluster::Life;
use holdfast_cluster::commands::CreateTunnel;
use holdfast_cluster::records::{Reason, TunnelState, Why};
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::stop_result;
use holdfast_protocol::{CloseReason, NOT_IN_TIME, Settings, TunnelId};

use super::accept;
use super::context::{ShardContext, Shared};
use crate::config::{BY_RADIUS, Config, ForwardConfig, SiteConfig};
use crate::io::resolver;
use crate::lns::endpoint::Endpoint;
use crate::lns::endpoints::{Destination, Endpoints, Offer};
use crate::lns::names::Lookup;
use crate::lns::passing::{self, Told};
use crate::lns::profile::{NextLns, Priority};
use crate::lns::reason;
use crate::lns::tunnel::{first_row, note_endpoint};
use crate::logging::Escaped;
use crate::metrics::Counter;
use crate::table::ReplyTo;
use crate::throttled;

/// An LNS that may take a session, and how it is dialled.
#[derive(Clone, Debug)]
pub struct Target {
    /// Of the `[[forward]]` or `[[site]]`, or made from a Tunnel-Assignment-ID.
    pub name: String,
    /// As configured, or as the RADIUS server wrote it.
    pub endpoint: Endpoint,
    /// `None` until the endpoint's DNS name is resolved.
    pub address: Option<SocketAddr>,
    /// When it is tried.
    pub priority: Priority,
    /// The secret shared with it, and the host name that we send.
    pub offer: Offer,
    /// From where the tunnel is opened; `None`: from the first address to which LACs dial.
    pub source: Option<IpAddr>,
    /// What goes along.
    pub told: Told,
}

impl Target {
    /// Those of a `[[forward]]`, each preferred to the next.
    pub fn all_of(forward: &ForwardConfig) -> Vec<Self> {
        let target = |(preference, endpoint): (u32, &Endpoint)| Self {
            name: forward.name.clone(),
            endpoint: endpoint.clone(),
            address: endpoint.address(),
            priority: Priority { preference, group: 0 },
            offer: offer(forward),
            source: forward.source,
            told: forward.told,
        };
        (0..).zip(&forward.endpoints).map(target).collect()
    }

    /// The far end of a site.
    pub fn to(site: &SiteConfig, endpoint: &Endpoint) -> Self {
        Self {
            name: site.name.clone(),
            endpoint: endpoint.clone(),
            address: endpoint.address(),
            priority: Priority::default(),
            offer: site_offer(site),
            source: site.source,
            told: Told {
                numbers: false,
                line: false,
                proxy: false,
            },
        }
    }

    /// One that a RADIUS server has named.
    pub fn ordered(next: NextLns) -> Self {
        Self {
            name: match next.assignment.as_str() {
                "" => BY_RADIUS.to_owned(),
                assignment => format!("{BY_RADIUS}:{assignment}"),
            },
            address: next.endpoint.address(),
            endpoint: next.endpoint,
            priority: next.priority,
            offer: (next.secret, next.host_name),
            source: None,
            told: Told {
                numbers: true,
                line: true,
                proxy: true,
            },
        }
    }

    /// The same LNS at one of the addresses of its name, or unresolved.
    pub fn at(&self, address: Option<SocketAddr>) -> Self {
        Self {
            address,
            ..self.clone()
        }
    }

    /// `None` until the endpoint's DNS name is resolved.
    pub fn destination(&self) -> Option<Destination> {
        Some(Destination::new(&self.name, self.address?, &self.offer))
    }

    /// Whether both would use the same tunnel.
    pub fn is_same_tunnel(&self, other: &Self) -> bool {
        self.address == other.address
            && (self.address.is_some() || self.endpoint == other.endpoint)
            && (&self.name, &self.offer) == (&other.name, &other.offer)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.endpoint.host().zip(self.address) {
            Some((host, address)) => write!(f, "{host} at {address}"),
            None => write!(f, "{}", self.endpoint),
        }
    }
}

/// What [`tunnel_to`] has found.
#[derive(Debug)]
pub enum Found {
    /// A tunnel with room for one more call.
    Tunnel(TunnelId),
    /// A tunnel is being opened: ask again in a moment.
    Opening,
    /// The LNS has just refused a tunnel, and is not dialled again yet.
    Refused(Reason),
}

/// The addresses of an endpoint, as far as they are known.
#[derive(Debug, Default)]
pub struct Resolved {
    /// Those of an IP version that this node listens on.
    pub addresses: Vec<SocketAddr>,
    /// A DNS lookup is running that is worth waiting for.
    pub is_pending: bool,
    /// Why there are no addresses, or no newer ones.
    pub error: Option<String>,
}

/// Finds a tunnel for one more call, and opens one if there is none.
pub fn tunnel_to(shard: &Rc<ShardContext>, target: &Target, address: SocketAddr) -> Found {
    let (shared, now) = (&shard.shared, shard.now().monotonic);
    let most = shared.config.load().l2tp.max_sessions_per_tunnel;
    let destination = Destination::new(&target.name, address, &target.offer);
    // Held until the new tunnel is noted, so that two shards do not open one each.
    let mut known = endpoints(shared);
    let is_usable = |tunnel: TunnelId| {
        // RADIUS may name one LNS with different credentials, and only the process that opened a tunnel knows which it used.
        let fits = !Config::is_ordered_by_radius(&target.name) || known.was_opened_for(tunnel, &destination);
        let is_ours =
            shared.table.published().owns(tunnel) && !shared.gate.departures.is_going(tunnel.group());
        fits && is_ours && !known.is_stalled(now, tunnel)
    };
    if let Some(tunnel) = shared.directory.dialled(&target.name, address, is_usable, most) {
        return Found::Tunnel(tunnel);
    }
    if let Some(reason) = known.refusal(now, &destination) {
        shared.metrics.count(Counter::LnsHeldDown);
        return Found::Refused(reason.clone());
    }
    // A tunnel that was just opened is waited for, unless it is established and full already.
    let is_full = |tunnel: TunnelId| {
        let facts = shared.directory.tunnel(tunnel);
        let with_room = shared
            .directory
            .dialled(&target.name, address, |id| id == tunnel, most);
        facts.is_some_and(|facts| facts.state == TunnelState::Established) && with_room.is_none()
    };
    if known.opening(now, &destination).is_none_or(is_full) {
        propose(shard, &mut known, (target, address), None);
    }
    Found::Opening
}

/// Never blocks: starts a DNS lookup where the cache needs one.
pub fn resolve(shared: &Arc<Shared>, endpoint: &Endpoint) -> Resolved {
    if let Some(host) = endpoint.host() {
        let lookup = endpoints(shared).names.refresh(shared.now().monotonic, host);
        match lookup {
            Lookup::Start => start_lookup(shared, host),
            Lookup::Deferred => shared.metrics.count(Counter::LnsLookupsDeferred),
            Lookup::NotNeeded => {}
        }
    }
    cached(shared, endpoint)
}

/// As [`resolve`], without a lookup.
pub fn cached(shared: &Shared, endpoint: &Endpoint) -> Resolved {
    let Some(host) = endpoint.host() else {
        return Resolved {
            addresses: endpoint.address().into_iter().collect(),
            ..Resolved::default()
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
    Resolved {
        addresses,
        is_pending: answer.is_pending,
        error,
    }
}

fn start_lookup(shared: &Arc<Shared>, host: &Arc<str>) {
    // A slow DNS server must not keep a node alive that is stopping.
    let (node, name) = (Arc::downgrade(shared), host.clone());
    let started = resolver::resolve(host.clone(), move |result| {
        if let Some(shared) = node.upgrade() {
            finish_lookup(&shared, &name, result);
        }
    });
    if let Err(error) = started {
        finish_lookup(shared, host, Err(error.to_string()));
    }
}

fn finish_lookup(shared: &Shared, host: &str, result: Result<Vec<IpAddr>, String>) {
    let now = shared.now().monotonic;
    if let Err(error) = &result {
        shared.metrics.count(Counter::LnsLookupsFailed);
        // A site that is down asks every few seconds.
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

/// What this process knows about other LNSs.
pub fn endpoints(shared: &Shared) -> MutexGuard<'_, Endpoints> {
    shared
        .endpoints
        .lock()
        .expect("nothing panics with the endpoints locked")
}

/// Opens a tunnel. `tie_breaker`: the other end may open one to us at the same time.
pub fn open(shard: &Rc<ShardContext>, target: &Target, address: SocketAddr, tie_breaker: Option<u64>) {
    propose(
        shard,
        &mut endpoints(&shard.shared),
        (target, address),
        tie_breaker,
    );
}

fn propose(
    shard: &Rc<ShardContext>,
    known: &mut Endpoints,
    (target, address): (&Target, SocketAddr),
    tie_breaker: Option<u64>,
) {
    let (shared, now) = (&shard.shared, shard.now());
    let config = shared.config.load();
    // Free again at once: the table's thread counts the tunnel when it is there, and refuses an id that is taken by then.
    let mut place = shared.directory.place();
    let Some(local) = accept::draw_tunnel_id(shard, &mut place) else {
        return;
    };
    let destination = Destination::new(&target.name, address, &target.offer);
    known.note_opening(now.monotonic, local, destination, target.offer.clone());
    let settings = Settings {
        tie_breaker,
        ..settings(&config, target.offer.clone(), Some(rand::random()))
    };
    let ends = (source(&config, target, address), address);
    let mut row = first_row(now, settings, local, &target.name, ends);
    note_endpoint(&mut row, &target.endpoint);
    if let Some(epoch) = shared.table.published().own_epoch(local.group()) {
        let create = CreateTunnel {
            life: Life::first_of(epoch).get(),
            row: Some(row),
        };
        let reply = ReplyTo::Birth {
            tunnel: local,
            key: None,
        };
        shared.table.propose(reply, create);
    }
}

/// The address that our LACs know, of the IP version of `to`; `None` leaves it to the kernel.
fn source(config: &Config, target: &Target, to: SocketAddr) -> Option<SocketAddr> {
    let is_fit = |own: &IpAddr| own.is_ipv4() == to.is_ipv4() && !own.is_unspecified();
    let mut listen = config.node.listen.iter();
    let port = listen.find(|listen| listen.is_ipv4() == to.is_ipv4())?.port();
    let own = target
        .source
        .into_iter()
        .chain(own_addresses(config))
        .find(is_fit);
    own.map(|own| SocketAddr::new(own, port))
}

/// Where LACs dial.
pub fn own_addresses(config: &Config) -> impl Iterator<Item = IpAddr> {
    let shared = config
        .anycast
        .iter()
        .flat_map(|anycast| &anycast.addresses)
        .copied();
    shared.chain(config.node.listen.iter().map(SocketAddr::ip))
}

fn offer(forward: &ForwardConfig) -> Offer {
    let secret = forward.secret.as_ref().map(accept::protocol_secret);
    (secret, forward.host_name.clone())
}

fn site_offer(site: &SiteConfig) -> Offer {
    let secret = site.secret.as_ref().map(accept::protocol_secret);
    (secret, site.host_name.clone())
}

/// The settings of a tunnel of ours that is restored from its row, which has its challenge.
pub fn settings_of(shared: &Shared, tunnel: TunnelId, name: &str) -> Settings {
    let config = shared.config.load();
    let forward = config.forwards.iter().find(|forward| forward.name == name);
    let configured = || forward.map(offer).or_else(|| config.site(name).map(site_offer));
    let offered = endpoints(shared).offer_of(tunnel, name);
    settings(&config, offered.or_else(configured).unwrap_or_default(), None)
}

fn settings(config: &Config, (secret, host_name): Offer, challenge: Option<[u8; 16]>) -> Settings {
    Settings {
        host_name: host_name
            .unwrap_or_else(|| config.node.host_name.clone())
            .into_bytes(),
        challenge: challenge.filter(|_| secret.is_some()),
        secret,
        permissive: true,
        ..accept::settings(config, "", None)
    }
}

/// A tunnel of ours is down: remembers what that says about the LNS, and logs the cause and the remedy.
pub fn on_closed(shared: &Shared, tunnel: TunnelId, name: &str, peer: SocketAddr, closed: &CloseReason) {
    let facts = shared.directory.tunnel(tunnel);
    let endpoint = facts.map_or(peer, |facts| facts.dialled_address());
    let cause = passing::tunnel_end(closed);
    let is_late = |result: &ResultCode| result.text == NOT_IN_TIME.as_bytes();
    let is_wished = |result: &ResultCode| {
        [stop_result::GENERAL_REQUEST, stop_result::SHUTTING_DOWN].contains(&result.result)
            && !is_late(result)
    };
    let is_silent = match closed {
        CloseReason::Local(result) => is_late(result),
        other => matches!(other, CloseReason::NoAnswer),
    };
    let is_expected = match closed {
        CloseReason::Local(result) => is_wished(result),
        other => matches!(other, CloseReason::TieLost),
    };
    let now = shared.now().monotonic;
    let refusal = (!is_silent && !is_expected).then(|| reason::of(Why::OnwardSilent, &cause));
    endpoints(shared).note_closed(now, tunnel, refusal);
    // The tunnel that a restarted LNS has forgotten times out long after its successor works.
    let has_successor = || {
        shared
            .directory
            .dialled(name, endpoint, |_| true, usize::MAX)
            .is_some()
    };
    if is_silent && !has_successor() {
        endpoints(shared).note_silent(now, endpoint);
    }
    let cause = Escaped(&cause);
    if is_expected {
        return tracing::info!(name, %endpoint, %cause, "the tunnel to another LNS is closed");
    }
    let remedy = match closed {
        CloseReason::Peer(Some(result)) | CloseReason::Local(result)
            if result.result == stop_result::NOT_AUTHORIZED =>
        {
            ": authorization failed; check that the other LNS has the same secret as the local \
             [[forward]], [[site]] or Tunnel-Password, and that it allows this node's host name"
        }
        _ if is_silent => ": the LNS does not answer; check that it is running and reachable over UDP",
        _ => "",
    };
    throttled!(of Some(endpoint.ip()) => warn, name, %endpoint, %cause, "the tunnel to another LNS is down{remedy}");
}
