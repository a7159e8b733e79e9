//! Tunnels that we open to other LNSs: for sessions that are passed on, where each node has its own, shared by all sessions of a
//! `[[forward]]` to the same endpoint, and for lines of our own ([`super::sites`]), each with one.

use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::MutexGuard;

use holdfast_cluster::Life;
use holdfast_cluster::commands::CreateTunnel;
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::stop_result;
use holdfast_protocol::{CloseReason, NOT_IN_TIME, Settings, TunnelId};

use super::accept;
use super::context::{ShardContext, Shared};
use crate::config::{BY_RADIUS, Config, ForwardConfig, SiteConfig};
use crate::lns::endpoints::{Endpoints, Offer};
use crate::lns::passing::Told;
use crate::lns::profile::NextLns;
use crate::lns::tunnel::first_row;
use crate::table::ReplyTo;
use crate::throttled;

/// An LNS that may take a session, and how it is called there.
#[derive(Clone, Debug)]
pub struct Target {
    /// Of the `[[forward]]`, or of what a RADIUS server said: sessions with the same one share tunnels.
    pub name: String,
    /// Where it is.
    pub endpoint: SocketAddr,
    /// The secret shared with it, and how we call ourselves there.
    pub offer: Offer,
    /// From where the tunnel is opened; `None`: from the first address to which LACs dial.
    pub source: Option<IpAddr>,
    /// What goes along.
    pub told: Told,
}

impl Target {
    /// One of a `[[forward]]`.
    pub fn of(forward: &ForwardConfig, endpoint: SocketAddr) -> Self {
        Self {
            name: forward.name.clone(),
            endpoint,
            offer: offer(forward),
            source: forward.source,
            told: forward.told,
        }
    }

    /// The far end of a line of our own.
    pub fn to(site: &SiteConfig, endpoint: SocketAddr) -> Self {
        Self {
            name: site.name.clone(),
            endpoint,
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
    pub fn ordered(next: NextLns) -> Option<Self> {
        Some(Self {
            name: match next.assignment.as_str() {
                "" => BY_RADIUS.to_owned(),
                assignment => format!("{BY_RADIUS}:{assignment}"),
            },
            endpoint: next.endpoint.address()?,
            offer: (next.secret, next.host_name),
            source: None,
            told: Told {
                numbers: true,
                line: true,
                proxy: true,
            },
        })
    }
}

/// A tunnel with room for one more call. `None`: one is being opened, ask again in a moment.
pub fn tunnel_to(shard: &Rc<ShardContext>, target: &Target) -> Option<TunnelId> {
    let shared = &shard.shared;
    let most = shared.config.load().l2tp.max_sessions_per_tunnel;
    let is_ours = |tunnel: TunnelId| {
        shared.table.published().owns(tunnel) && !shared.gate.departures.is_going(tunnel.group())
    };
    let known = shared
        .directory
        .dialled(&target.name, target.endpoint, is_ours, most);
    if known.is_none() && endpoints(shared).may_open(shared.now().monotonic, target.endpoint) {
        open(shard, target, None);
    }
    known
}

/// Which of them answer.
pub fn endpoints(shared: &Shared) -> MutexGuard<'_, Endpoints> {
    shared
        .endpoints
        .lock()
        .expect("nothing panics with the endpoints locked")
}

/// Opens a tunnel. `tie_breaker`: the other end may open one to us at the same time.
pub fn open(shard: &Rc<ShardContext>, target: &Target, tie_breaker: Option<u64>) {
    let shared = &shard.shared;
    let config = shared.config.load();
    // Free again at once: the table's thread counts the tunnel when it is there, and refuses an id that somebody else has taken.
    let mut place = shared.directory.place();
    let Some(local) = accept::draw_tunnel_id(shard, &mut place) else {
        return;
    };
    if target.name.starts_with(BY_RADIUS) {
        // The tunnel's actor, which is born from the row alone, needs it until the tunnel is up.
        endpoints(shared).offer(&target.name, target.endpoint, target.offer.clone());
    }
    let settings = Settings {
        tie_breaker,
        ..settings(&config, target.offer.clone(), Some(rand::random()))
    };
    let ways = (source(&config, target), target.endpoint);
    let row = first_row(shared.now(), settings, local, &target.name, ways);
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

/// The address that our LACs know, of the endpoint's family; `None` leaves it to the kernel.
fn source(config: &Config, target: &Target) -> Option<SocketAddr> {
    let is_fit = |own: &IpAddr| own.is_ipv4() == target.endpoint.is_ipv4() && !own.is_unspecified();
    let port = config
        .node
        .listen
        .iter()
        .find(|listen| listen.is_ipv4() == target.endpoint.is_ipv4())?
        .port();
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

/// The settings of a tunnel of ours that is born from its row, which has its challenge.
pub fn settings_of(shared: &Shared, name: &str, endpoint: SocketAddr) -> Settings {
    let config = shared.config.load();
    let forward = config.forwards.iter().find(|forward| forward.name == name);
    let known = || forward.map(offer).or_else(|| config.site(name).map(site_offer));
    // Somebody may have called a [[forward]] as those are called that RADIUS servers order.
    let offered = endpoints(shared).offered(name, endpoint);
    settings(&config, offered.or_else(known).unwrap_or_default(), None)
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

/// A tunnel of ours is down: says why, and what to do.
pub fn on_closed(shared: &Shared, name: &str, endpoint: SocketAddr, reason: &CloseReason) {
    let refused = |result: &ResultCode| result.result == stop_result::NOT_AUTHORIZED;
    let wished = |result: &ResultCode| {
        [stop_result::GENERAL_REQUEST, stop_result::SHUTTING_DOWN].contains(&result.result)
            && result.text != NOT_IN_TIME.as_bytes()
    };
    let remedy = match reason {
        CloseReason::Peer(Some(result)) | CloseReason::Local(result) if refused(result) => {
            "give it and the [[forward]] or [[site]] here the same secret, and have it allow our host name"
        }
        // An operator's wish, or nobody has used it.
        CloseReason::Local(result) if wished(result) => {
            tracing::info!(name, %endpoint, ?reason, "the tunnel to another LNS is closed");
            return;
        }
        CloseReason::TieLost => {
            tracing::info!(name, %endpoint, "the other end opens a tunnel to us at the same time: that one is enough");
            return;
        }
        CloseReason::NoAnswer | CloseReason::Local(_) => {
            endpoints(shared).note_silent(shared.now().monotonic, endpoint);
            "it does not answer: see that it runs, and that it may be reached by UDP"
        }
        CloseReason::Peer(_) => "",
    };
    throttled!(
        of Some(endpoint.ip()) => warn, name, %endpoint, ?reason, "the tunnel to another LNS is down{}{remedy}",
        if remedy.is_empty() { "" } else { ": " }
    );
}
