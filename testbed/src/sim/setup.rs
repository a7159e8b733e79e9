//! Derives the parameters of a simulation run from its seed: topology, features, fault kinds and network
//! conditions.

use std::net::Ipv4Addr;
use std::ops::Range;
use std::time::Duration;

use holdfast_cluster::limits::{ISOLATION_LIMIT_S, MINIMUM_VERSION};
use holdfast_lab::vendor_profiles::VendorProfile;
use ipnet::Ipv4Net;

use super::Bug;
use super::rng::SimRng;

/// Loss, duplication and reordering rates per mille, and the minimum and maximum delay.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkConditions {
    pub loss: u64,
    pub duplication: u64,
    pub reordering: u64,
    pub least: Duration,
    pub most: Duration,
}

/// What limits the rate of calls. By default, nothing takes time.
#[derive(Clone, Debug, Default)]
pub struct Bottlenecks {
    /// The CPU time for one input of an engine. One output of the table takes half of it.
    pub cpu_per_step: Duration,
    /// The RADIUS servers take this long for each login, one at a time.
    pub radius_per_login: Duration,
    /// When they have served the queue that all nodes share.
    pub radius_free_at: std::sync::Arc<std::sync::Mutex<Duration>>,
}

/// Parameters of one simulation run.
#[derive(Clone, Debug)]
pub struct SimulationParams {
    pub seed: u64,
    /// Number of initial members, with IDs from 1. Nodes added later get higher IDs.
    pub nodes: u64,
    /// ID of the witness, a member that votes but owns no tunnels and gets no LAC traffic.
    pub witness: Option<u64>,
    /// Whether members are added and removed.
    pub reconfigured: bool,
    /// Whether most crashes are too short for the other nodes to detect.
    pub brief_crashes: bool,
    /// Whether the faults include failed router links, and blocked streams between nodes while datagrams
    /// pass.
    pub link_faults: bool,
    /// Whether nodes become slow and timers change; see [`super::TimingFault`].
    pub timing_faults: bool,
    /// Whether nodes take their tunnel groups back after a restart or a period of stalls.
    pub reclaims: bool,
    /// Whether the faults are long losses of the quorum, instead of all other kinds.
    pub outages: bool,
    /// Whether the routers of the core offer a default route, which leads to no LAC.
    pub default_route: bool,
    /// Shards per node.
    pub shards: usize,
    /// Whether actor panics, and CoA and Disconnect requests, are injected.
    pub panics_and_coa: bool,
    /// Whether some of the tunnels' proposals are lost, as in a full queue, also after the fault phase.
    pub loses_proposals: bool,
    pub lacs: usize,
    pub subscribers: usize,
    /// Number of site-to-site tunnels.
    pub sites: usize,
    /// Static Ethernet pseudowires, on the VLANs from 1 on.
    pub pseudowires: u16,
    /// Length of the fault phase in virtual time. A quiet phase follows.
    pub fault_phase: Duration,
    /// Network conditions between the nodes.
    pub inside: NetworkConditions,
    /// Network conditions between the LACs and the nodes.
    pub outside: NetworkConditions,
    /// Whether the first LAC's sessions are switched to a next LNS.
    pub switching: bool,
    /// Mean time between two faults.
    pub fault_every: Duration,
    /// Whether the LNS sends LCP echoes. Off on a lossy network, where some session would miss three in a
    /// row.
    pub echoes: bool,
    pub snapshot_entries: usize,
    /// Prefixes of the address pool.
    pub pool: Vec<Ipv4Net>,
    /// Whether the pool has hardly more addresses than there are subscribers.
    pub small_pool: bool,
    /// How long a node without a quorum keeps forwarding. Released addresses are not reused while a removed
    /// node might still forward for them, so with a small pool the limit is shorter, to free them before the
    /// run ends.
    pub isolation_limit: Duration,
    /// Whether all nodes pick addresses from the same block of the pool, so that the session table has to
    /// refuse many as duplicates.
    pub shared_block: bool,
    /// Whether the first subscribers of three LACs each are lines of one customer, with the same addresses.
    pub backup_lines: bool,
    /// Whether RADIUS authenticates half of the subscribers. Otherwise all are local users.
    pub radius: bool,
    /// Whether the members exchange their counters, the bills are checked, and all LACs leave in the end.
    pub billing: bool,
    /// Whether RADIUS gives some subscribers a quota. It needs `radius` and `billing`.
    pub quotas: bool,
    /// Whether some subscribers are in a VRF.
    pub vrfs: bool,
    /// The table version of an earlier release, which the cluster keeps until an operator finalizes the upgrade.
    pub first_version: Option<u32>,
    /// The make of all LACs. With `None`, each LAC draws one.
    pub vendor: Option<VendorProfile>,
    pub bottlenecks: Bottlenecks,
    pub bug: Option<Bug>,
    /// Range of virtual time whose events are printed.
    pub trace: Option<Range<Duration>>,
}

impl SimulationParams {
    /// Derives a run with `minutes` of faults. If `nodes` is `None`, the seed chooses: usually three nodes,
    /// otherwise a pair, two and a witness, or five.
    pub fn of_seed(seed: u64, nodes: Option<u64>, minutes: u64, bug: Option<Bug>) -> Self {
        let setup = Self::with_short_faults(seed, nodes, minutes, bug).with_upgrade();
        // Only a long outage leads to a promotion, so every second pair has them.
        let has_outages = seed % 16 == 15 || (setup.nodes == 2 && seed % 2 == 1);
        match setup.nodes > 1 && bug.map_or(has_outages, Bug::affects_ride_through) {
            true => setup.with_outages(),
            false => setup,
        }
    }

    /// Replaces the run's faults with long losses of the quorum, and triples the fault phase so that several
    /// fit.
    pub fn with_outages(self) -> Self {
        let fault_phase = self.fault_phase * if self.outages { 1 } else { 3 };
        Self {
            outages: true,
            timing_faults: false,
            link_faults: false,
            first_version: None,
            fault_phase,
            ..self
        }
    }

    /// Three nodes on a perfect network, for a test that injects its own faults.
    pub fn scripted(seed: u64, bug: Option<Bug>) -> Self {
        let setup = Self::with_short_faults(seed, Some(3), 0, None);
        let perfect =
            |it: NetworkConditions| NetworkConditions { loss: 0, duplication: 0, reordering: 0, ..it };
        Self {
            fault_every: Duration::from_secs(1_000_000),
            timing_faults: false,
            reclaims: false,
            inside: perfect(setup.inside),
            outside: perfect(setup.outside),
            pool: vec![pool(false, 0)],
            small_pool: false,
            isolation_limit: Duration::from_secs(ISOLATION_LIMIT_S),
            shared_block: false,
            vendor: Some(VendorProfile::RFC_2661),
            bug,
            ..setup
        }
    }

    fn with_upgrade(self) -> Self {
        let first_version = match SimRng::new(self.seed, 15).below(8) {
            _ if self.bug.is_some() => None,
            0 | 1 => Some(MINIMUM_VERSION),
            _ => None,
        };
        Self { first_version, ..self }
    }

    fn with_short_faults(seed: u64, nodes: Option<u64>, minutes: u64, bug: Option<Bug>) -> Self {
        let mut cluster_rng = SimRng::new(seed, 5);
        let reconfigured = cluster_rng.happens(250);
        let brief_crashes = cluster_rng.happens(100);
        let drawn = match cluster_rng.below(20) {
            0..2 if bug.is_none() => (2, None),
            0..14 => (3, None),
            14..17 => (3, Some(3)),
            _ => (5, None),
        };
        let (nodes, witness) = nodes.map_or(drawn, |nodes| (nodes, None));
        let mut rng = SimRng::new(seed, 1);
        let millis = Duration::from_millis;
        let impaired = rng.happens(500);
        let lossy = rng.happens(500);
        let percent = |rng: &mut SimRng, yes: bool| if yes { rng.below(50) } else { 0 };
        let (lacs, subscribers) = (2 + rng.index(4), 2 + rng.index(6));
        let quotas = bug.is_none() && seed % 6 == 2;
        let vrfs = bug.is_none() && SimRng::new(seed, 14).happens(250);
        let subscribers = if quotas || vrfs { subscribers.max(6) } else { subscribers };
        // Parameters that were added later use separate generators, so that they do not change the other
        // parameters of a seed.
        let mut pool_rng = SimRng::new(seed, 4);
        let small_pool = pool_rng.happens(500);
        let mut link_rng = SimRng::new(seed, 7);
        let shared_block = pool_rng.happens(300) || bug == Some(Bug::BlockLeasedTwice);
        // Planted bugs unrelated to reachability are found in fewer seeds without link faults.
        let link_faults = bug.map_or(link_rng.happens(700), Bug::affects_reachability);
        Self {
            seed,
            nodes,
            witness,
            reconfigured,
            brief_crashes,
            link_faults,
            // The invariant for lost routes has deadlines that assume the default timers.
            timing_faults: !link_faults && bug.is_none(),
            reclaims: bug.is_none() && matches!(seed % 16, 11 | 13),
            backup_lines: bug.is_none() && matches!(seed % 16, 6..=9),
            outages: false,
            default_route: link_rng.happens(500),
            shards: 1 + SimRng::new(seed, 11).index(2),
            panics_and_coa: true,
            // Other faults seldom lose a proposal, and the next change of its tunnel repairs that in time.
            loses_proposals: bug == Some(Bug::NoResubmission),
            lacs,
            subscribers,
            sites: SimRng::new(seed, 8).index(3),
            pseudowires: 2 * u16::from(
                bug.map_or(SimRng::new(seed, 12).happens(500), |bug| bug == Bug::TrunkShared),
            ),
            switching: SimRng::new(seed, 9).happens(500),
            fault_phase: Duration::from_secs(60 * minutes),
            inside: NetworkConditions {
                loss: percent(&mut rng, impaired),
                duplication: percent(&mut rng, impaired),
                reordering: percent(&mut rng, impaired),
                least: Duration::from_micros(50),
                most: Duration::from_micros(200 + rng.below(2000)),
            },
            outside: NetworkConditions {
                loss: percent(&mut rng, lossy),
                duplication: percent(&mut rng, lossy),
                reordering: percent(&mut rng, lossy),
                least: millis(1),
                most: millis(2 + rng.below(20)),
            },
            fault_every: millis(2_000 + rng.below(15_000)),
            echoes: !lossy && rng.happens(500),
            snapshot_entries: 50 + rng.index(400),
            pool: vec![pool(small_pool, (lacs + 1) * (subscribers - 1))],
            small_pool,
            isolation_limit: Duration::from_secs(if small_pool { 60 } else { ISOLATION_LIMIT_S }),
            shared_block,
            radius: quotas
                || SimRng::new(seed, 6).happens(500)
                || matches!(
                    bug,
                    Some(Bug::AcceptRemembered | Bug::RejectIgnored | Bug::PrefixConflictUnchecked)
                ),
            billing: bug.map_or(seed % 3 == 2, Bug::affects_billing),
            quotas,
            vrfs,
            first_version: None,
            vendor: None,
            bottlenecks: Bottlenecks::default(),
            bug,
            trace: None,
        }
    }

    /// Returns the members in a node's configuration at its first start. Empty for a node that joins an
    /// existing cluster.
    pub(crate) fn first_members(&self, node: u64) -> Vec<u64> {
        let all = 1..=self.nodes;
        if all.contains(&node) { all.collect() } else { Vec::new() }
    }
}

/// Returns a pool for `subscribers` dynamic addresses: the smallest sufficient prefix if `small_pool`, otherwise a
/// /20.
fn pool(tight: bool, subscribers: usize) -> Ipv4Net {
    let network = Ipv4Addr::new(100, 64, 0, 0);
    let fits = |length: &u8| (1 << (32 - length)) >= subscribers + 3;
    let length = (20..=30).rev().find(fits).filter(|_| tight).unwrap_or(20);
    Ipv4Net::new(network, length).expect("a valid prefix length")
}
