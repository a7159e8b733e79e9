//! Checks five times per second whether this node can reach the LACs and the core, and reports the result to
//! the other members.
//!
//! ```text
//!   kernel: routes, by netlink --+
//!   BIRD: routers that are up ---+--> evaluate --> ways::Lookout, one per side --+--> the other members
//!                                                                                +--> readiness
//! ```

mod route_evaluation;
mod route_query;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_cluster::limits::{ROUTE_FAILED_POLLS, ROUTE_POLL_INTERVAL_MS};
use holdfast_cluster::reachability::{Found, Lookout, Reachability, RouteState, Sample};
use holdfast_config::Config;
use holdfast_io::anycast::bird_client::BgpNeighbours;
use holdfast_io::host_state::HostFaults;
use holdfast_table::RuntimeHandles;
use holdfast_telemetry::metrics::{Counter, Metrics};
use tokio::time::MissedTickBehavior;

use self::route_evaluation::{LacAndCoreRouters, RouteSnapshot};
use self::route_query::RouteQuerier;

/// Routes are checked for only a sample of the LACs. That sample is refreshed every Nth poll, which is every
/// two seconds.
const POLLS_PER_SAMPLE: u32 = 10;

/// The result of the last reachability check, from which the node's readiness is derived.
#[derive(Clone, Debug, Default)]
pub struct RoutingStatus {
    /// The reachability of the LACs and the core. `None` before the first check.
    pub reachability: Option<Reachability>,
    /// The state of BIRD. `None` if the node announces no routes.
    pub speaker: Option<BirdStatus>,
    /// The routers that are down.
    pub down: BTreeSet<IpAddr>,
}

/// The result of querying BIRD.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BirdStatus {
    /// BIRD does not answer. The text is the error.
    Nothing(String),
    /// This process has no permission to open BIRD's control socket.
    Forbidden,
    /// BIRD has reported the state of its BGP neighbours.
    Routers(BgpNeighbours),
}

/// The state of the TUN device, through which subscribers are reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TunState {
    /// The device is open.
    Open,
    /// The device could not be opened, so the node forwards no packets and accepts no calls.
    Missing,
    /// The node runs without a device, as the configuration allows.
    None,
}

/// Checks the reachability periodically. Spawn it as a task.
pub async fn run(
    common: RuntimeHandles,
    routing: Arc<ArcSwap<RoutingStatus>>,
    device: TunState,
    host: Arc<HostFaults>,
) {
    let config = common.config.load_full();
    let me = config.node.id;
    let members = common.members.as_ref();
    let mut watch = ReachabilityTracker::new(&config, device, common.metrics.clone(), members.is_some());
    let mut kernel = RouteQuerier::new(&config, watch.tun, common.ipsec.clone());
    let mut sampler = LacSampler::default();
    let mut ticks = tokio::time::interval(Duration::from_millis(ROUTE_POLL_INTERVAL_MS));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for number in (0..=u32::MAX).cycle() {
        ticks.tick().await;
        if let Some(members) = members.filter(|members| members.is_witness(me))
            && common.table.published().own_groups().next().is_none()
        {
            // A witness (a member that only votes) without tunnels serves no LACs, so there is nothing to
            // check.
            members.set_reachability(Reachability::UNSAID);
            routing.store(Arc::new(RoutingStatus {
                reachability: Some(Reachability::UNSAID),
                ..RoutingStatus::default()
            }));
            continue;
        }
        if sampler.is_due(number) {
            let peers = members.map_or_else(Vec::new, |members| members.peers().addresses());
            // Skip LACs that dial another member's own address, because only that member can answer them.
            let is_common = |(_, dialled): &(IpAddr, IpAddr)| peers.iter().all(|(_, own)| own != dialled);
            let lacs = common.directory.established_lacs().filter(is_common);
            sampler.renew(lacs, watch.lacs.state(), common.table.published().caught_up());
        }
        let (querier, snapshot, silent) = query_routes(kernel, sampler.sample.clone()).await;
        kernel = querier.unwrap_or_else(|| RouteQuerier::new(&config, watch.tun, common.ipsec.clone()));
        let others_have_core = members.is_some_and(|members| members.others_reach_core(me));
        let mut reach = watch.handle_poll(&snapshot, others_have_core);
        reach.lacs = sampler.reported(reach.lacs);
        if let Some(members) = members {
            // A member that loses packets counts as one without a route, so that better members take over.
            if host.stop_traffic() {
                reach.core = RouteState::Lost;
            }
            members.set_reachability(reach);
        }
        let before = routing.load_full();
        let next = before.updated(reach, &snapshot, silent);
        log_changes(&before, &next);
        routing.store(Arc::new(next));
    }
}

/// Chooses the LACs whose routes are checked.
#[derive(Debug, Default)]
pub struct LacSampler {
    /// The chosen LACs.
    pub sample: Sample,
    needs_no_route: bool,
}

impl LacSampler {
    /// Whether the poll with this number must renew the sample. An empty one is renewed at every poll,
    /// because a new member receives its table and its first LACs all at once.
    pub fn is_due(&self, poll: u32) -> bool {
        poll.is_multiple_of(POLLS_PER_SAMPLE) || self.sample.is_empty()
    }

    /// Chooses among the `lacs` of the session table, each with the address that it has dialled.
    pub fn renew(
        &mut self,
        lacs: impl Iterator<Item = (IpAddr, IpAddr)>,
        found: RouteState,
        is_caught_up: bool,
    ) {
        self.sample.renew(lacs, !found.is_sure());
        self.needs_no_route = self.sample.is_empty() && is_caught_up;
    }

    /// The reachability to report. If the up-to-date session table has no LACs, no route to them is needed,
    /// and "unknown" would rank this node below a member that still checks a former LAC.
    pub fn reported(&self, found: RouteState) -> RouteState {
        match found {
            RouteState::Unknown if self.needs_no_route => RouteState::Unsaid,
            found => found,
        }
    }
}

/// Records the routes to the core that one poll has found. If the reachability has changed, returns whether it is lost.
pub fn check_core(
    core: &mut Lookout,
    mut routes: BTreeMap<IpAddr, Found>,
    others_have_core: bool,
) -> Option<bool> {
    // A route that no member has ever had does not count as lost.
    if core.is_unproven() && !others_have_core && routes.values().all(|found| *found == Found::Nothing) {
        routes.clear();
    }
    core.handle_look(&routes, true)
}

/// Runs one query on a thread that may block. Returns `kernel` for reuse, or `None` if the query panicked.
async fn query_routes(
    mut kernel: RouteQuerier,
    lacs: Sample,
) -> (Option<RouteQuerier>, io::Result<RouteSnapshot>, Option<io::Error>) {
    let polled = tokio::task::spawn_blocking(move || {
        let (snapshot, silent) = kernel.query(&lacs);
        (Some(kernel), snapshot, silent)
    });
    let panicked = |error| (None, Err(io::Error::other(error)), None);
    polled.await.unwrap_or_else(panicked)
}

impl RoutingStatus {
    /// Returns the status after another poll. Values that the poll could not determine are kept.
    fn updated(
        &self,
        reach: Reachability,
        snapshot: &io::Result<RouteSnapshot>,
        silent: Option<io::Error>,
    ) -> Self {
        let reported = snapshot.as_ref().ok().and_then(|snapshot| snapshot.routers.clone());
        let speaker = match (reported, silent) {
            (Some(routers), _) => Some(BirdStatus::Routers(routers)),
            (None, Some(error)) if error.kind() == io::ErrorKind::PermissionDenied => {
                Some(BirdStatus::Forbidden)
            }
            (None, Some(error)) => Some(BirdStatus::Nothing(error.to_string())),
            (None, None) => self.speaker.clone(),
        };
        Self {
            reachability: Some(reach),
            speaker,
            down: snapshot.as_ref().map_or_else(|_| self.down.clone(), |snapshot| snapshot.down()),
        }
    }
}

/// Tracks the reachability of the LACs and the core across polls.
struct ReachabilityTracker {
    device: TunState,
    is_member: bool,
    sides: LacAndCoreRouters,
    /// The index of the TUN device. A route through it cannot lead to a LAC.
    tun: Option<u32>,
    lacs: Lookout,
    core: Lookout,
    /// Whether any poll has found a route to the internet.
    internet: bool,
    metrics: Arc<Metrics>,
}

impl ReachabilityTracker {
    fn new(config: &Config, device: TunState, metrics: Arc<Metrics>, is_member: bool) -> Self {
        let tun = nix::net::if_::if_nametoindex(config.tun.name.as_str()).ok();
        Self {
            device,
            is_member,
            sides: sides(config),
            tun: tun.filter(|_| device == TunState::Open),
            lacs: Lookout::default(),
            core: Lookout::default(),
            internet: false,
            metrics,
        }
    }

    fn handle_poll(&mut self, snapshot: &io::Result<RouteSnapshot>, others_have_core: bool) -> Reachability {
        match snapshot {
            Ok(snapshot) => {
                if self.lacs.is_unknown() {
                    tracing::info!("the kernel answers route lookups again");
                }
                self.evaluate(snapshot, others_have_core);
            }
            Err(error) => {
                self.metrics.count(Counter::RouteChecksFailed);
                self.core.handle_failure();
                if self.lacs.handle_failure() {
                    tracing::warn!(
                        looks = ROUTE_FAILED_POLLS,
                        "route lookups in the kernel fail, so this node cannot detect the loss or return of \
                         its route to the LACs or to the core: {error}"
                    );
                }
            }
        }
        Reachability {
            lacs: self.lacs.state(),
            core: match self.device {
                TunState::Missing => RouteState::Lost,
                TunState::None => RouteState::Unsaid,
                TunState::Open => self.core.state(),
            },
        }
    }

    fn evaluate(&mut self, snapshot: &RouteSnapshot, others_have_core: bool) {
        let all_routers = snapshot.down().is_empty();
        let lacs = snapshot.lacs(&self.sides, self.tun);
        if let Some(lost) = self.lacs.handle_look(&lacs, all_routers) {
            self.metrics.add(Counter::RoutesLost, lost.into());
            log_lacs(lost, self.is_member, lacs.keys().next().copied());
        }
        self.internet |= snapshot.shows_internet();
        let core = snapshot.core(&self.sides, self.tun, self.internet);
        if let Some(lost) = check_core(&mut self.core, core, others_have_core) {
            self.metrics.add(Counter::CoreRoutesLost, lost.into());
            log_core(lost, self.is_member);
        }
    }
}

fn sides(config: &Config) -> LacAndCoreRouters {
    let Some(anycast) = &config.anycast else { return LacAndCoreRouters::default() };
    LacAndCoreRouters {
        lacs: anycast.lac_neighbours.iter().copied().collect(),
        core: anycast.core_neighbours.iter().copied().collect(),
    }
}

/// Logs the loss or return of the route to the LACs. `member` is true in a cluster, where other nodes may
/// take over.
fn log_lacs(lost: bool, member: bool, lac: Option<IpAddr>) {
    let lac = lac.map_or_else(String::new, |lac| lac.to_string());
    let (on_loss, takes) = effect_on_groups(member);
    if lost {
        tracing::error!(
            "this node has lost its way to the LACs (no usable route){on_loss}; check its routes (\"ip route \
             get {lac} from ADDRESS\", with the address that the LACs dial) and its BGP sessions (\"birdc \
             show protocols\")"
        );
    } else {
        tracing::info!("this node has a route to the LACs again{takes}");
    }
}

fn log_core(lost: bool, member: bool) {
    let (on_loss, takes) = effect_on_groups(member);
    if lost {
        tracing::error!(
            "this node has lost its way to the core (no usable route){on_loss}; subscriber packets that arrive \
             here are dropped; check its routes (\"ip route\") and its BGP sessions (\"birdc show \
             protocols\")"
        );
    } else {
        tracing::info!("this node has a route to the core again{takes}");
    }
}

/// Returns the log text that describes the effect on a member's groups: first for a lost route, then for a
/// restored one.
fn effect_on_groups(member: bool) -> (&'static str, &'static str) {
    match member {
        true => (
            ": its tunnel groups move to nodes that reach both the LACs and the core",
            " and can own tunnel groups; run \"holdfast cluster undrain\" to give it its share",
        ),
        false => ("", ""),
    }
}

/// Logs each router that has gone down or come up.
fn log_changes(before: &RoutingStatus, now: &RoutingStatus) {
    for router in now.down.difference(&before.down) {
        tracing::warn!(%router, "a router is down");
    }
    for router in before.down.difference(&now.down) {
        tracing::info!(%router, "a router is up");
    }
}
