//! Maintains the addresses that subscribers must not reach ([`holdfast_dataplane::protect`]), and sends them to
//! the packet threads. The list covers this host, the other members, the routers, the LACs, the
//! RADIUS ports and `[protect]`.
//!
//! ```text
//!   kernel: local table, next hops --+
//!   BIRD and [anycast]: routers -----+--> protected set --> the packet threads
//!   table: LACs with tunnels --------+
//!   reports of the other members ----+    addresses of this host and its routers --> the other members
//! ```

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_cluster::records::TunnelState;
use holdfast_cluster::table::Table;
use holdfast_config::Config;
use holdfast_config::values::reserved_networks;
use holdfast_dataplane::filter::Rule;
use holdfast_dataplane::protect::ClosedPort;
use holdfast_dataplane::{ProtectedAddresses, TableUpdate};
use holdfast_io::netlink::{INTERNET, INTERNET6, Netlink};
use holdfast_io::tasks::Task;
use holdfast_members::{Members, host_addresses};
use holdfast_table::RuntimeHandles;
use holdfast_telemetry::metrics::{Counter, Metrics};
use ipnet::IpNet;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::MissedTickBehavior;

use super::reachability::{BirdStatus, RoutingStatus};

/// A new address is protected within this time. A poll takes a few microseconds per LAC.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// This host's addresses are resent every Nth poll, for members that have started since.
const POLLS_PER_RESEND: u32 = 5;

/// The maximum number of networks in one log line.
const MAX_LOGGED_NETWORKS: usize = 12;

/// The addresses to protect, and the rules that exempt traffic from the protection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ProtectedAddressSet {
    networks: BTreeSet<IpNet>,
    lacs: BTreeSet<IpAddr>,
    closed: BTreeSet<ClosedPort>,
    open: Vec<Rule>,
}

/// The addresses that are read from the kernel's routing tables.
#[derive(Clone, Debug, Default)]
struct HostAddresses {
    /// The addresses that the kernel delivers locally.
    own: BTreeSet<IpNet>,
    /// The next hops towards the LACs and the internet.
    routers: BTreeSet<IpAddr>,
}

/// Sends the initial protected addresses to the packet threads. Call it before they receive the sessions of
/// `table`.
pub async fn install_initial(common: &RuntimeHandles, table: &Table) {
    let rows = table.tunnels().map(|(_, tunnel)| tunnel.row());
    let lacs = rows
        .filter(|row| row.state() == TunnelState::Established)
        .filter_map(|row| Some(row.peer.as_ref()?.to_std()?.ip()))
        .collect();
    let polled = query_kernel(&lacs).await;
    note_failure(&polled, &mut false, &common.metrics);
    let config = common.config.load();
    let local_nets =
        host_and_router_networks(&config, &polled.unwrap_or_default(), &RoutingStatus::default());
    // Ignore the error, because the exit of a packet thread stops the node anyway.
    let _ = common
        .dataplane
        .update(ProtectedAddressSet::collect(common, &config, local_nets, lacs).to_table_update());
}

/// Spawns the polling task, and returns once it has sent the LACs of all tunnels to the packet threads.
pub async fn start(common: RuntimeHandles, routing: Arc<ArcSwap<RoutingStatus>>) -> JoinHandle<()> {
    let (first, is_over) = oneshot::channel();
    let task = tokio::spawn(async move {
        let (task, mut first) = (Task::essential("protected-addresses"), Some(first));
        while task.must_restart(run(common.clone(), routing.clone(), first.take())).await {}
    });
    // The task drops the sender after its first poll.
    let _ = is_over.await;
    task
}

async fn run(
    common: RuntimeHandles,
    routing: Arc<ArcSwap<RoutingStatus>>,
    mut first: Option<oneshot::Sender<()>>,
) {
    let (mut host, mut applied, mut last_sent) =
        (HostAddresses::default(), ProtectedAddressSet::default(), Vec::new());
    let mut is_failing = false;
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for number in 0u32.. {
        ticks.tick().await;
        let lacs: BTreeSet<IpAddr> = common.directory.established_lacs().map(|(lac, _)| lac).collect();
        let polled = query_kernel(&lacs).await;
        note_failure(&polled, &mut is_failing, &common.metrics);
        host = polled.unwrap_or(host);
        common.directory.host_networks.store(Arc::new(host.own.iter().copied().collect()));
        let config = common.config.load_full();
        let local_nets = host_and_router_networks(&config, &host, &routing.load());
        if let Some(members) = &common.members {
            let message = host_addresses::encode(&local_nets.iter().copied().collect::<Vec<_>>());
            if message != last_sent || number % POLLS_PER_RESEND == 0 {
                members.peers().broadcast(&message);
                last_sent = message;
            }
        }
        let wanted = ProtectedAddressSet::collect(&common, &config, local_nets, lacs);
        if wanted != applied {
            log_change(&applied.networks, &wanted.networks);
            applied = wanted;
            if common.dataplane.update(applied.to_table_update()).is_err() {
                return;
            }
        }
        first.take();
    }
}

impl ProtectedAddressSet {
    fn collect(
        common: &RuntimeHandles,
        config: &Config,
        local_nets: BTreeSet<IpNet>,
        lacs: BTreeSet<IpAddr>,
    ) -> Self {
        Self {
            networks: all_networks(config, common.members.as_deref(), local_nets),
            lacs,
            closed: config.closed_ports(),
            open: config.open_to_subscribers(),
        }
    }

    fn to_table_update(&self) -> TableUpdate {
        let (networks, lacs) = (self.networks.iter().copied(), self.lacs.iter().copied());
        let protected = ProtectedAddresses::new(networks, lacs, self.open.clone());
        TableUpdate::Protected(Arc::new(protected.with_closed_ports(self.closed.clone())))
    }
}

/// Reads the local addresses and next hops from the kernel, on a thread that may block.
async fn query_kernel(lacs: &BTreeSet<IpAddr>) -> io::Result<HostAddresses> {
    let targets = INTERNET.into_iter().chain(INTERNET6).chain(lacs.clone());
    let polled = tokio::task::spawn_blocking(move || {
        let mut netlink = Netlink::open()?;
        let own = netlink.own_networks()?.into_iter().collect();
        let mut routers = BTreeSet::new();
        for target in targets {
            routers.extend(netlink.find_routers(target)?);
        }
        Ok(HostAddresses { own, routers })
    });
    polled.await.unwrap_or_else(|error| Err(io::Error::other(error)))
}

fn note_failure(polled: &io::Result<HostAddresses>, is_failing: &mut bool, metrics: &Metrics) {
    match polled {
        Err(error) => {
            metrics.count(Counter::HostLooksFailed);
            if !std::mem::replace(is_failing, true) {
                tracing::warn!(
                    "cannot read this host's addresses from the kernel, so newly added addresses are not \
                     protected from subscribers: {error}"
                );
            }
        }
        Ok(_) => *is_failing = false,
    }
}

/// Returns the addresses of this host and its adjacent routers, without reserved ranges such as loopback and
/// multicast.
fn host_and_router_networks(
    config: &Config,
    host: &HostAddresses,
    routing: &RoutingStatus,
) -> BTreeSet<IpNet> {
    let mut routers = host.routers.clone();
    routers.extend(config.anycast.iter().flat_map(|anycast| &anycast.neighbours));
    if let Some(BirdStatus::Routers(peers)) = &routing.speaker {
        routers.extend(peers.keys());
    }
    let mut local_nets = host.own.clone();
    local_nets.extend(routers.into_iter().map(IpNet::from));
    local_nets.retain(|net| reserved_networks::overlapping_reserved_range(net).is_none());
    local_nets
}

/// Returns all protected networks except the LACs. The last argument has the addresses of this host and its
/// routers.
fn all_networks(config: &Config, members: Option<&Members>, local_nets: BTreeSet<IpNet>) -> BTreeSet<IpNet> {
    let mut networks = local_nets;
    networks.extend(reserved_networks::reserved_ranges());
    networks.extend(&config.protect.networks);
    for member in &config.members {
        networks.extend(member.address.ip().map(IpNet::from));
        if let Some(members) = members {
            networks.extend(members.hosts().of(member.id));
        }
    }
    let found = members.map_or_else(Vec::new, |members| members.peers().addresses());
    networks.extend(found.into_iter().map(|(_, ip)| IpNet::from(ip)));
    // Omit IPv6 multicast and link-local addresses, because such packets never leave a subscriber's link.
    networks.retain(|net| match net {
        IpNet::V4(_) => true,
        IpNet::V6(net) => !net.network().is_multicast() && !net.network().is_unicast_link_local(),
    });
    networks
}

fn log_change(before: &BTreeSet<IpNet>, now: &BTreeSet<IpNet>) {
    let is_unreserved = |net: &&IpNet| reserved_networks::overlapping_reserved_range(net).is_none();
    let (added, removed) = (now.difference(before), before.difference(now));
    let (added, removed) =
        (format_networks(added.filter(is_unreserved)), format_networks(removed.filter(is_unreserved)));
    if !(added.is_empty() && removed.is_empty()) {
        tracing::info!(
            added,
            removed,
            "the set of addresses protected from subscribers has changed; use [protect] to add addresses or \
             exceptions"
        );
    }
}

fn format_networks<'a>(networks: impl Iterator<Item = &'a IpNet>) -> String {
    let mut networks: Vec<String> = networks.map(ToString::to_string).collect();
    let more = networks.len().saturating_sub(MAX_LOGGED_NETWORKS);
    networks.truncate(MAX_LOGGED_NETWORKS);
    if more > 0 {
        networks.push(format!("and {more} more"));
    }
    networks.join(", ")
}

#[cfg(test)]
mod tests {
    use holdfast_config::test_config;
    use holdfast_io::anycast::bird_client::BgpNeighbourState;

    use super::*;

    fn net(text: &str) -> IpNet {
        text.parse().expect("a network")
    }

    #[test]
    fn host_router_configured_and_reserved_addresses_are_protected() {
        let config = test_config::with(
            "[anycast]\naddresses = [\"192.0.2.1\"]\nneighbours = [\"10.1.1.1\"]\n[protect]\nnetworks = [\"10.99.0.0/16\"]\n",
        );
        let host = HostAddresses {
            own: ["10.1.1.2/32", "10.1.1.255/32", "ff00::/8", "fe80::2/128"].map(net).into(),
            routers: [IpAddr::from([10, 2, 1, 1])].into(),
        };
        let routing = RoutingStatus {
            speaker: Some(BirdStatus::Routers(
                [(IpAddr::from([10, 3, 1, 1]), BgpNeighbourState::default())].into(),
            )),
            ..RoutingStatus::default()
        };
        let all = all_networks(&config, None, host_and_router_networks(&config, &host, &routing));
        for expected in [
            "10.1.1.1/32",
            "10.1.1.2/32",
            "10.1.1.255/32",
            "10.2.1.1/32",
            "10.3.1.1/32",
            "10.99.0.0/16",
            "127.0.0.0/8",
            "224.0.0.0/4",
        ] {
            assert!(all.contains(&net(expected)), "{expected}: {all:?}");
        }
        assert!(!all.iter().any(|net| net.contains(&IpAddr::from([100, 64, 0, 9]))));
        assert!(!all.contains(&net("ff00::/8")), "every IPv6 packet would need a lookup");
    }

    #[test]
    fn logged_network_list_is_truncated() {
        let many: Vec<IpNet> = (0..20).map(|last| IpNet::from(IpAddr::from([10, 0, 0, last]))).collect();
        let text = format_networks(many.iter());
        assert!(text.starts_with("10.0.0.0/32, ") && text.ends_with(", and 8 more"), "{text}");
    }
}
