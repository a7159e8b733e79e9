//! Decides whether this node can serve subscribers, and if not, why. The BGP route announcer, the operator's
//! commands and the health probes all use this result.
//!
//! [`ReadinessSources::facts`] gathers the inputs; the decision itself does no I/O.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_api::{Condition, ConditionCode, Service, TableFailure};
use holdfast_cluster::liveness::Health;
use holdfast_cluster::reachability::{Extent, Reachability};
use holdfast_config::Config;
use holdfast_control::engine::AdmissionState;
use holdfast_io::ThreadProgressRegistry;
use holdfast_io::anycast::AnnouncementLevel;
use holdfast_lns::ride_through::decision::RideThroughMode;
use holdfast_members::fitness::MissingCapability;
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_table::RuntimeHandles;
use tokio::time::MissedTickBehavior;

use super::reachability::{BirdStatus, RoutingStatus};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The number of polls before a missing route announcement is logged. BGP sessions take a few seconds to come
/// up.
const GRACE_POLLS: u32 = 10;
/// The number of polls between repeated warnings: ten minutes.
const REMINDER_POLLS: u32 = 600;

/// The warning for a process that has no permission to query BIRD.
pub(crate) const BIRD_PERMISSION_WARNING: &str = "no permission to open BIRD's control socket, so this node cannot tell which \
                             routers are up; add SupplementaryGroups=bird to the systemd unit, or set \
                             [anycast] bird_socket if the socket has a different path";

/// The inputs that decide whether this node can serve subscribers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadinessInputs {
    /// The node is stopping, or its session table has stopped.
    pub ends: bool,
    /// Set if the session table has failed, so that the node only forwards.
    pub frozen: Option<TableFailure>,
    /// The node was removed from the cluster.
    pub is_removed: bool,
    /// The node forwards nothing, because it is not yet in sync with the leader or has been out of sync for
    /// too long.
    pub is_isolated: bool,
    /// The node has just started, and its fast path is not ready yet. Not set while another member is
    /// stopping, because that member relies on this node. Nor is it set after an outage of the cluster, because the
    /// other members may be loading too, and the LACs have few retransmissions left.
    pub is_loading: bool,
    /// The node cannot reach a quorum.
    pub lacks_quorum: bool,
    /// Whether the node keeps the tunnels alive without a quorum.
    pub ride_through: RideThroughMode,
    /// The node is a witness (a member that only votes), and no longer owns any tunnels.
    pub is_witness: bool,
    /// The reachability of the LACs and the core. `None` before the first check.
    pub reachability: Option<Reachability>,
    /// The best confirmed reachability among the other nodes. `None` if there is no other node.
    pub others: Option<Extent>,
    /// The health of the node's threads.
    pub health: Health,
    /// The best confirmed reachability among the other nodes with healthy threads. `None` if there is no such
    /// node.
    pub healthy_others: Option<Extent>,
    /// Why BIRD does not announce the node's routes. `None` if there is no known problem.
    pub silence: Option<NotAnnouncedReason>,
    /// Why the node is unfit to own tunnels. Empty if it is fit.
    pub unfit: Vec<MissingCapability>,
    /// Sessions use a filter that this node lacks but a healthy member has.
    pub drops_sessions: bool,
    pub is_in_maintenance: bool,
}

/// Why a node's routes are not announced to the routers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotAnnouncedReason {
    /// BIRD does not answer.
    Dead(String),
    /// This process has no permission to query BIRD, which may be working.
    Unknown,
    /// BIRD is not configured for the routers, or exports no routes to them.
    Unconfigured,
    /// BIRD has no established BGP session with any router.
    Unheard,
    /// The fast path is still loading the sessions. See [`ReadinessInputs::is_loading`].
    Loading,
}

/// A problem that prevents a node from giving full service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServiceProblem {
    /// The node is out of sync with the leader, and forwards nothing.
    Isolated,
    /// The node cannot reach a quorum, which leaves it this service.
    NoQuorum(Service),
    /// The node has no route to the LACs.
    NoRouteToLacs,
    /// The node has no route to the core.
    NoRouteToCore,
    /// The node's routes are not announced to the routers.
    NotAnnounced(NotAnnouncedReason),
    /// The node's threads stall repeatedly.
    Stalling,
    /// One of the node's threads has stopped making progress.
    Hung,
    /// The session table has failed, and the node only forwards.
    Frozen(TableFailure),
    /// The node lacks something that it needs to own tunnels.
    Unfit(MissingCapability),
}

/// The shared state from which the [`ReadinessInputs`] are read.
#[derive(Clone, Debug)]
pub struct ReadinessSources {
    /// The session table and the members.
    pub common: RuntimeHandles,
    /// Whether the node is stopping.
    pub gate: Arc<AdmissionState>,
    /// The latest state of the routes and of BIRD.
    pub outlook: Arc<ArcSwap<RoutingStatus>>,
    /// The heartbeats of the threads.
    pub pulses: Arc<ThreadProgressRegistry>,
}

impl ReadinessSources {
    /// Reads the current inputs of the readiness decision.
    pub fn facts(&self) -> ReadinessInputs {
        ReadinessInputs {
            health: self.pulses.condition().health,
            ..gather_inputs(&self.common, &self.gate, &self.outlook.load())
        }
    }
}

fn gather_inputs(common: &RuntimeHandles, gate: &AdmissionState, routing: &RoutingStatus) -> ReadinessInputs {
    let config = common.config.load();
    let node = config.node.id;
    let members = common.members.as_ref();
    let check =
        |what: &dyn Fn(&holdfast_members::Members) -> bool| members.is_some_and(|members| what(members));
    ReadinessInputs {
        ends: gate.closing.load(Relaxed) || common.table.published().stopped(),
        frozen: common.table.published().frozen().cloned(),
        is_removed: check(&|members| members.is_removed(node)),
        is_isolated: check(&|members| members.is_isolated()),
        is_loading: common.dataplane.fast().is_some_and(|fast| !fast.has_caught_up())
            && !check(&|members| members.is_any_stopping())
            && common.table.published().ride_through.recent_outage(common.now().elapsed_ms).is_none(),
        lacks_quorum: check(&|members| members.lacks_quorum()),
        ride_through: common.table.published().ride_through.decision().mode,
        is_witness: check(&|members| members.is_witness(node))
            && common.table.published().own_groups().next().is_none(),
        reachability: routing.reachability,
        others: members.and_then(|members| members.best_of_others(node)),
        health: Health::Well,
        healthy_others: members.and_then(|members| members.best_stand_in()),
        silence: not_announced_reason(&config, routing),
        unfit: members
            .into_iter()
            .filter(|members| members.is_unfit(node))
            .flat_map(|members| members.lacks(node))
            .filter(|missing| missing.affects_tunnels() && *missing != MissingCapability::Maintenance)
            .collect(),
        is_in_maintenance: common.table.published().is_in_maintenance(node),
        drops_sessions: check(&|members| members.fitness().is_last_resort()),
    }
}

/// Returns why BIRD does not announce this node's routes. If the configuration lists routers, only those are
/// considered.
fn not_announced_reason(config: &Config, routing: &RoutingStatus) -> Option<NotAnnouncedReason> {
    let neighbours = config.anycast.as_ref().map(|anycast| &anycast.neighbours)?;
    let routers = match routing.speaker.as_ref()? {
        BirdStatus::Nothing(error) => return Some(NotAnnouncedReason::Dead(error.clone())),
        BirdStatus::Forbidden => return Some(NotAnnouncedReason::Unknown),
        BirdStatus::Routers(routers) => routers,
    };
    let ours = || {
        let ours = routers.iter().filter(|(router, _)| neighbours.is_empty() || neighbours.contains(router));
        ours.map(|(_, router)| router)
    };
    match () {
        () if ours().next().is_none() => Some(NotAnnouncedReason::Unconfigured),
        () if !ours().any(|router| router.is_up) => Some(NotAnnouncedReason::Unheard),
        () if ours().all(|router| router.announced == 0) => Some(NotAnnouncedReason::Unconfigured),
        () => None,
    }
}

impl ReadinessInputs {
    /// Decides whether the node's routes are announced normally, announced as a last resort, or withdrawn.
    pub fn standing(&self) -> AnnouncementLevel {
        let Some(reach) = self.reachability else {
            return AnnouncementLevel::Withdrawn;
        };
        match () {
            // Packets that arrive here would be dropped, or forwarded according to a stale table.
            () if self.ends || self.is_isolated || self.is_removed => AnnouncementLevel::Withdrawn,
            // The slow path could not carry the node's share of the traffic.
            () if self.awaits_fast_path() => AnnouncementLevel::Withdrawn,
            () if self.frozen.is_some() => AnnouncementLevel::LastResort,
            // A witness does not check its routes, so it may be unable to forward.
            () if self.lacks_quorum || self.is_witness => AnnouncementLevel::LastResort,
            () if self.is_in_maintenance && self.healthy_others >= Some(reach.now()) => {
                AnnouncementLevel::Withdrawn
            }
            () if is_planted(Bug::AnnouncedRegardless) => AnnouncementLevel::Ready,
            () if self.others.is_some_and(|others| reach.now() < others) => AnnouncementLevel::LastResort,
            () if self.drops_sessions => AnnouncementLevel::LastResort,
            // With a hung thread, the node's table or its knowledge of the others may be out of date.
            () if self.health == Health::Hung => AnnouncementLevel::LastResort,
            () if self.health == Health::Stalling && self.healthy_others >= Some(reach.now()) => {
                AnnouncementLevel::LastResort
            }
            () => AnnouncementLevel::Ready,
        }
    }

    /// Assesses what subscribers get from this node.
    pub fn service(&self) -> Service {
        let has_routes = self.reachability.is_none_or(|reach| reach.perhaps() == Extent::Whole);
        let is_announced = matches!(self.why_not_announced(), None | Some(NotAnnouncedReason::Unknown));
        let forwards = has_routes && is_announced && !self.ends;
        match (self.lacks_quorum || self.frozen.is_some(), self.ride_through) {
            _ if self.is_isolated || self.is_removed => Service::Nobody,
            (false, _) if forwards || self.is_witness => Service::Normal,
            (false, _) => Service::NotForwarding,
            (true, _) if !forwards || self.is_witness => Service::Nobody,
            (true, RideThroughMode::Unable(_)) => Service::Expiring,
            (true, RideThroughMode::Normal | RideThroughMode::Riding { .. }) => Service::Established,
        }
    }

    /// Like [`Self::standing`], for a node whose level has been `current`.
    ///
    /// A node announces its routes while it is loading if no other member is healthy. When one recovers, the
    /// routes become a last resort but stay, because that member may be loading too.
    pub(super) fn level_after(mut self, current: AnnouncementLevel) -> AnnouncementLevel {
        if current == AnnouncementLevel::Withdrawn || !self.awaits_fast_path() {
            return self.standing();
        }
        self.is_loading = false;
        match self.standing() {
            AnnouncementLevel::Ready => AnnouncementLevel::LastResort,
            lower => lower,
        }
    }

    fn awaits_fast_path(&self) -> bool {
        self.is_loading && self.healthy_others.is_some()
    }

    /// A fault of BIRD or BGP comes first, because the operator may have to act on it.
    fn why_not_announced(&self) -> Option<NotAnnouncedReason> {
        match &self.silence {
            Some(NotAnnouncedReason::Unconfigured) if self.is_in_maintenance => None,
            fault @ Some(NotAnnouncedReason::Dead(_) | NotAnnouncedReason::Unheard) => fault.clone(),
            _ if self.awaits_fast_path() => Some(NotAnnouncedReason::Loading),
            other => other.clone(),
        }
    }

    /// Returns the node's problems, the worst first. Returns none for a stopping or removed node, because
    /// other code reports those states.
    pub fn hindrances(&self) -> Vec<ServiceProblem> {
        if self.ends || self.is_removed {
            return Vec::new();
        }
        let reach = self.reachability.unwrap_or_default();
        let all = [
            self.frozen.clone().map(ServiceProblem::Frozen),
            self.is_isolated.then_some(ServiceProblem::Isolated),
            (self.health == Health::Hung).then_some(ServiceProblem::Hung),
            self.lacks_quorum.then_some(ServiceProblem::NoQuorum(self.service())),
            (self.health == Health::Stalling).then_some(ServiceProblem::Stalling),
            (!reach.lacs.is_sure()).then_some(ServiceProblem::NoRouteToLacs),
            (!reach.core.is_sure()).then_some(ServiceProblem::NoRouteToCore),
            self.why_not_announced().map(ServiceProblem::NotAnnounced),
        ];
        let unfit = self.unfit.iter().cloned().map(ServiceProblem::Unfit);
        all.into_iter().flatten().chain(unfit).collect()
    }
}

impl ServiceProblem {
    /// Whether the code that detects this problem already logs it.
    fn is_logged_on_detection(&self) -> bool {
        !matches!(self, Self::NotAnnounced(_))
    }

    /// Returns [`Self::text`] together with its condition code.
    pub fn condition(&self) -> Condition {
        let code = match self {
            Self::Isolated => ConditionCode::Isolated,
            Self::NoQuorum(_) => ConditionCode::NoQuorum,
            Self::NoRouteToLacs => ConditionCode::NoRouteToLacs,
            Self::NoRouteToCore => ConditionCode::NoRouteToCore,
            Self::NotAnnounced(_) => ConditionCode::NotAnnounced,
            Self::Stalling => ConditionCode::Stalling,
            Self::Hung => ConditionCode::Hung,
            Self::Frozen(_) => ConditionCode::TableFailed,
            Self::Unfit(missing) => missing.code(),
        };
        code.with(self.text())
    }

    /// Describes the problem, its effect and the remedy.
    pub fn text(&self) -> String {
        match self {
            Self::Isolated => "this node is isolated (not in sync with the leader), so it forwards no \
                               traffic and announces no routes; it resumes automatically when it reaches a \
                               quorum. Check that TCP and UDP pass between the members on the [cluster] \
                               listen port"
                .into(),
            Self::NoQuorum(service) => format!(
                "this node cannot reach a quorum of the cluster: {}. The other members may still have one, so check \
                 their status, and that TCP and UDP pass between the members on the [cluster] listen port. If a \
                 majority is lost for good, power it off and run \"holdfast cluster promote\" on the survivor",
                service.effect()
            ),
            Self::NoRouteToLacs => "this node has no route to the LACs, so it cannot reply to them, and gives its \
                                  tunnels to any member that has one; check its routes (ip route get LAC from ADDRESS) and \
                                  its BGP sessions (birdc show protocols)"
                .into(),
            Self::NoRouteToCore => {
                "this node has no route to the core, so subscriber packets that arrive here are dropped; \
                 check its routes (ip route), its BGP sessions (birdc show protocols), that \
                 net.ipv4.ip_forward is 1 and that its interface is up"
                    .into()
            }
            Self::NotAnnounced(silence) => silence.text(),
            Self::Frozen(failure) => super::frozen_member_poll::text(failure),
            Self::Unfit(missing) => missing.text("this node"),
            Self::Stalling => {
                "the threads of this node stall repeatedly, which delays packets and calls; in \
                               a cluster, a healthy node takes over its tunnels until it recovers. Check the \
                               host for CPU throttling, CPU steal time, swapping and a slow disk"
                    .into()
            }
            Self::Hung => "a thread of this node has stopped making progress, so the node is the route of \
                           last resort, and other nodes take over its tunnels if they can. Check whether \
                           the disk of the data directory is stalled"
                .into(),
        }
    }
}

impl NotAnnouncedReason {
    fn text(&self) -> String {
        match self {
            Self::Dead(error) => format!(
                "BIRD does not answer ({error}), so the routers have no route to this node; start BIRD, or \
                 give this process access to BIRD's control socket ([anycast] bird_socket)"
            ),
            Self::Loading => {
                "this node is loading its sessions into the fast path, and announces its routes \
                              when that is done"
                    .into()
            }
            Self::Unknown => BIRD_PERMISSION_WARNING.into(),
            Self::Unconfigured => "BIRD is running but announces no routes for this node; add the output of \
                                   \"holdfast anycast bird-config\" to BIRD's configuration"
                .into(),
            Self::Unheard => "BIRD has no BGP session with any router in [anycast] neighbours, so the \
                              routers have no route to this node; check \"birdc show protocols all\""
                .into(),
        }
    }
}

/// Logs this node's problems, and repeats the warnings while they last. Spawn it as a task.
pub(crate) async fn log_problems(sources: ReadinessSources) {
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut reporter = ProblemLogSchedule::default();
    loop {
        ticks.tick().await;
        sources.common.members.iter().for_each(|members| members.agreements().poll());
        let problems = sources.facts().hindrances();
        for problem in reporter.handle_poll(problems) {
            tracing::warn!("{}", problem.text());
        }
    }
}

/// Decides when each problem is logged.
#[derive(Debug, Default)]
struct ProblemLogSchedule {
    /// The current problems, each with the number of polls for which it has lasted.
    lasting: Vec<(ServiceProblem, u32)>,
}

impl ProblemLogSchedule {
    /// Records the problems of one poll, and returns those that must be logged now.
    fn handle_poll(&mut self, problems: Vec<ServiceProblem>) -> Vec<ServiceProblem> {
        let before = std::mem::take(&mut self.lasting);
        for one in problems {
            let polls = before.iter().find(|(other, _)| *other == one).map_or(1, |(_, polls)| polls + 1);
            self.lasting.push((one, polls));
        }
        let is_due = |(one, polls): &&(ServiceProblem, u32)| {
            polls.is_multiple_of(REMINDER_POLLS) || (*polls == GRACE_POLLS && !one.is_logged_on_detection())
        };
        let due = self.lasting.iter().filter(is_due);
        due.map(|(one, _)| one.clone()).collect()
    }
}

#[cfg(test)]
mod tests {

    use holdfast_cluster::reachability::RouteState;
    use holdfast_config::test_config;
    use holdfast_io::anycast::bird_client::{BgpNeighbourState, BgpNeighbours};

    use super::*;

    #[test]
    fn service_is_claimed_only_by_a_node_that_attracts_traffic_and_can_pass_it_on() {
        use holdfast_cluster::reachability::RouteState::{Lost, There};
        use holdfast_lns::ride_through::decision::NoRideThroughReason::Expired;
        let mut seen = Vec::new();
        for bits in 0..1 << 8 {
            let is = |bit: u8| bits >> bit & 1 == 1;
            let inputs = ReadinessInputs {
                ends: is(0),
                is_removed: is(1),
                is_isolated: is(2),
                lacks_quorum: is(3),
                frozen: is(4).then(TableFailure::default),
                reachability: Some(Reachability { lacs: There, core: if is(5) { Lost } else { There } }),
                silence: is(6).then_some(NotAnnouncedReason::Unheard),
                ride_through: if is(7) { RideThroughMode::Unable(Expired) } else { RideThroughMode::Normal },
                ..healthy()
            };
            let service = inputs.service();
            assert_eq!(
                service.forwards(),
                inputs.standing() != AnnouncementLevel::Withdrawn && !is(5) && !is(6)
            );
            let texts = String::from_iter(inputs.hindrances().iter().map(ServiceProblem::text));
            assert!(!texts.contains("sessions online") || (service.forwards() && !is(7)), "{texts}");
            seen.extend((!seen.contains(&service)).then_some(service));
        }
        assert_eq!(seen.len(), 5);
    }

    fn healthy() -> ReadinessInputs {
        ReadinessInputs {
            reachability: Some(Reachability { lacs: RouteState::There, core: RouteState::There }),
            others: Some(Extent::Whole),
            ..ReadinessInputs::default()
        }
    }

    #[test]
    fn loading_explains_missing_routes_but_does_not_hide_a_bgp_fault() {
        use NotAnnouncedReason::{Loading, Unconfigured, Unheard};
        for (from_bird, shown) in [(Unconfigured, Loading), (Unheard, Unheard)] {
            let inputs = ReadinessInputs {
                is_loading: true,
                healthy_others: Some(Extent::Whole),
                silence: Some(from_bird),
                ..healthy()
            };
            assert_eq!(inputs.hindrances(), [ServiceProblem::NotAnnounced(shown)]);
        }
    }

    #[test]
    fn routes_are_withdrawn_if_the_node_stops_or_cannot_forward() {
        assert_eq!(healthy().standing(), AnnouncementLevel::Ready);
        let loading =
            |healthy_others| ReadinessInputs { is_loading: true, healthy_others, ..healthy() }.standing();
        assert_eq!(
            [Some(Extent::Whole), None].map(loading),
            [AnnouncementLevel::Withdrawn, AnnouncementLevel::Ready]
        );
        assert_eq!(healthy().hindrances(), []);
        let cases = [
            ReadinessInputs { ends: true, ..healthy() },
            ReadinessInputs { is_removed: true, ..healthy() },
            ReadinessInputs { is_isolated: true, lacks_quorum: true, ..healthy() },
            ReadinessInputs { reachability: None, ..healthy() },
        ];
        for facts in cases {
            assert_eq!(facts.standing(), AnnouncementLevel::Withdrawn, "{facts:?}");
        }
    }

    #[test]
    fn loading_delays_the_first_announcement_but_never_withdraws_routes() {
        use AnnouncementLevel::{LastResort, Ready, Withdrawn};
        let after = |is_loading, is_isolated| {
            let inputs =
                ReadinessInputs { is_loading, is_isolated, healthy_others: Some(Extent::Whole), ..healthy() };
            [Withdrawn, LastResort, Ready].map(|current| inputs.clone().level_after(current))
        };
        assert_eq!(after(true, false), [Withdrawn, LastResort, LastResort]);
        assert_eq!(after(true, true), [Withdrawn; 3]);
        assert_eq!(after(false, false), [Ready; 3]);
    }

    #[test]
    fn node_without_quorum_or_with_worse_routes_is_last_resort() {
        let isolated = ReadinessInputs { lacks_quorum: true, ..healthy() };
        assert_eq!(isolated.standing(), AnnouncementLevel::LastResort);
        let of = |lacs, core, others| ReadinessInputs {
            reachability: Some(Reachability { lacs, core }),
            others,
            ..ReadinessInputs::default()
        };
        let (whole, part) = (Some(Extent::Whole), Some(Extent::Part));
        let cases = [
            (of(RouteState::Lost, RouteState::There, whole), AnnouncementLevel::LastResort),
            (of(RouteState::There, RouteState::InDoubt, whole), AnnouncementLevel::LastResort),
            (of(RouteState::Lost, RouteState::Lost, part), AnnouncementLevel::LastResort),
            // This node's route to the core has just returned, and no other node has confirmed routes to both
            // sides.
            (of(RouteState::There, RouteState::Returning, part), AnnouncementLevel::Ready),
            // All nodes have lost the core router.
            (of(RouteState::There, RouteState::Lost, part), AnnouncementLevel::Ready),
            (of(RouteState::Lost, RouteState::Lost, None), AnnouncementLevel::Ready),
        ];
        for (facts, expected) in cases {
            assert_eq!(facts.standing(), expected, "{facts:?}");
        }
        let half = of(RouteState::There, RouteState::Returning, whole);
        assert_eq!(half.hindrances(), [ServiceProblem::NoRouteToCore]);
    }

    #[test]
    fn unhealthy_node_announces_last_resort_routes_instead_of_withdrawing() {
        let level = |health, healthy_others| {
            let facts = ReadinessInputs { health, healthy_others, ..healthy() };
            facts.standing()
        };
        assert_eq!(level(Health::Unsteady, Some(Extent::Whole)), AnnouncementLevel::Ready);
        assert_eq!(level(Health::Stalling, Some(Extent::Whole)), AnnouncementLevel::LastResort);
        assert_eq!(level(Health::Stalling, Some(Extent::Part)), AnnouncementLevel::Ready);
        assert_eq!(level(Health::Stalling, None), AnnouncementLevel::Ready);
        assert_eq!(level(Health::Hung, None), AnnouncementLevel::LastResort);
    }

    #[test]
    fn detects_bird_down_unconfigured_or_without_bgp_session() {
        let config =
            test_config::with("[anycast]\naddresses = [\"192.0.2.1\"]\nneighbours = [\"10.1.1.1\"]\n");
        let check = |speaker| {
            let routing = RoutingStatus { speaker, ..RoutingStatus::default() };
            not_announced_reason(&config, &routing)
        };
        let routers = |address: &str, is_up, announced| {
            let router = (address.parse().expect("an address"), BgpNeighbourState { is_up, announced });
            Some(BirdStatus::Routers(BgpNeighbours::from([router])))
        };
        assert_eq!(check(None), None);
        let dead = Some(BirdStatus::Nothing("refused".into()));
        assert_eq!(check(dead), Some(NotAnnouncedReason::Dead("refused".into())));
        assert_eq!(check(routers("10.1.1.1", true, 4)), None);
        assert_eq!(check(routers("10.1.1.1", true, 0)), Some(NotAnnouncedReason::Unconfigured));
        assert_eq!(check(routers("10.9.9.9", true, 4)), Some(NotAnnouncedReason::Unconfigured));
        assert_eq!(check(routers("10.1.1.1", false, 0)), Some(NotAnnouncedReason::Unheard));
    }

    #[test]
    fn persistent_problems_are_logged_and_repeated() {
        let mut reporter = ProblemLogSchedule::default();
        let silent = ServiceProblem::NotAnnounced(NotAnnouncedReason::Unheard);
        let both = || vec![ServiceProblem::NoRouteToCore, silent.clone()];
        let reported: Vec<(u32, usize)> = (1..=2 * REMINDER_POLLS)
            .map(|poll| (poll, reporter.handle_poll(both()).len()))
            .filter(|(_, count)| *count > 0)
            .collect();
        assert_eq!(reported, [(GRACE_POLLS, 1), (REMINDER_POLLS, 2), (2 * REMINDER_POLLS, 2)]);
        assert!(reporter.handle_poll(Vec::new()).is_empty());
        for _ in 1..GRACE_POLLS {
            assert!(reporter.handle_poll(both()).is_empty(), "the poll count restarts");
        }
        assert_eq!(reporter.handle_poll(both()), [silent]);
    }
}
