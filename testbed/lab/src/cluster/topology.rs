//! Network topology of the chaos lab: LACs, two routers, the nodes between them, a host in the core, and the
//! cluster network.
//!
//! ```text
//!   lac ---- r1 ---+--- n1 ---+--- r2 ---- core      10.1.I.0/24 r1 - nI, 10.2.I.0/24 r2 - nI, 10.30.0.0/24 r1 - r2
//!             |    +--- n2 ---+    |                 10.10.0.0/24 lac - r1, 10.20.0.0/24 r2 - core
//!             |    +--- n3 ---+    |                 10.10.1.1 to .10 the LACs, 10.77.0.I the cluster network
//!             +--------------------+
//! ```
//!
//! BIRD with BFD runs on the routers and on each node. Both routers use ECMP over all nodes that announce
//! routes. Optionally, the routers run FRR or have no direct link ([`RouterSetup`]).

mod foreign_node;
mod network;
mod routers;

use std::collections::BTreeMap;
use std::fs;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_host::wait;

use self::foreign_node::NonMemberHost;
use self::network::{connect, host, link_routers, prepare_ipv6};
use super::error::{Error, Result};
use super::features::{ipsec, l2tpv3, mppe, radius};
use super::mesh::{self, EmulatedClusterNetwork};
use super::node::{Node, NodeTemplate, ParsedClusterStatus, lac_keys};
use super::radius_relay::RadiusRelay;
use super::router::{Router, RouterParams, RouterSetup};
use super::site_tunnels::{self, RemoteLns};
use super::standing_checks::{FaultRegistry, LabRecorder};
use super::{firewall, membership, next_lns, process_faults};
use crate::freeradius::FreeRadius;
use crate::load_generator::LoadGeneratorConfig;
use crate::namespace::Namespace;
use crate::node_config::{self, NodeUnderTest};

/// The address that LACs see.
pub const ANYCAST: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
/// The subscribers' addresses.
pub const POOL: &str = "100.64.0.0/15";
/// The host in the core that answers the subscribers' pings.
pub const CORE: Ipv4Addr = Ipv4Addr::new(10, 20, 0, 2);
/// The core host's IPv6 address.
pub const CORE6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0x20, 0, 0, 0, 0, 0, 2);
/// The first LAC's address. The other LACs have the following addresses.
pub const FIRST_LAC: Ipv4Addr = Ipv4Addr::new(10, 10, 1, 1);
pub const LACS: u16 = 10;
/// The highest node ID that has a certificate.
pub const LAST_NODE: u8 = 9;
/// Timeout for routes and group ownership to converge. On a busy machine a node can stall, and it is then the
/// route of last resort until it has recovered.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Configuration of a chaos lab.
#[derive(Clone, Debug, Default)]
pub struct ChaosLabSettings {
    /// The `holdfast` program.
    pub program: PathBuf,
    /// The binary to upgrade to, if a scenario needs one.
    pub next_program: Option<PathBuf>,
    pub nodes: u8,
    /// Whether the last node is a witness, which votes in Raft but serves no tunnels.
    pub witness: bool,
    pub bfd_ms: u32,
    /// Whether FreeRADIUS in the core authenticates the subscribers. Also enables IPv6.
    pub radius: bool,
    /// Whether all sessions are switched to a next LNS in the core.
    pub switched: bool,
    /// The LACs must use IPsec in routed mode.
    pub ipsec: bool,
    /// The subscribers must use MPPE.
    pub mppe: bool,
    /// The transport of the simulated LACs, if they use L2TPv3.
    pub l2tpv3: Option<crate::caller::v3::Transport>,
    /// Whether the nodes dial site-to-site tunnels.
    pub sites: bool,
    pub seed: u64,
    /// Enables IPv6 even without `radius`.
    pub ipv6: bool,
    /// Whether the local user of the simulated subscribers has rate limits.
    pub rate_limits: bool,
    /// The nodes' `max_sessions`, if it is above the default.
    pub sessions: u32,
    /// Further sections of every node's configuration.
    pub sections: String,
}

/// The running lab. Dropping it removes everything, in the order of the fields.
#[derive(Debug)]
pub struct ChaosLab {
    /// Records traffic and faults for the billing and login checks. Present only with RADIUS.
    recorder: Option<LabRecorder>,
    pub faults: FaultRegistry,
    pub nodes: BTreeMap<u8, Node>,
    /// Router 1 faces the LACs, and router 2 faces the core.
    routers: [Router; 2],
    unlinked: bool,
    pub mesh: EmulatedClusterNetwork,
    /// The remote LNS of the nodes' site-to-site tunnels.
    pub remote_lns: Option<RemoteLns>,
    /// A non-member host on the cluster network, created on first use.
    non_member: Option<NonMemberHost>,
    pub lac: Namespace,
    /// The RADIUS server and the relay in front of it.
    radius: Option<(FreeRadius, RadiusRelay)>,
    /// The next LNS for tunnel switching.
    _next_lns: Option<NodeUnderTest>,
    pub core: Namespace,
    template: NodeTemplate,
    next_program: Option<PathBuf>,
    /// The cluster sections of each node that has a certificate, listing all such nodes as members.
    sections: BTreeMap<u8, String>,
    dir: ScratchDir,
}

/// A directory that is removed on drop.
#[derive(Debug)]
struct ScratchDir(PathBuf);

impl Drop for ScratchDir {
    fn drop(&mut self) {
        // The next run removes any leftovers.
        let _ = fs::remove_dir_all(&self.0);
    }
}

impl ChaosLab {
    /// Builds everything and starts the nodes.
    pub fn build(settings: &ChaosLabSettings) -> Result<Self> {
        Self::build_with_routers(settings, RouterSetup::default())
    }

    /// Like [`Self::build`], with a custom router setup.
    pub fn build_with_routers(settings: &ChaosLabSettings, routers: RouterSetup) -> Result<Self> {
        let [lac, r1, r2, core] = ["lac", "r1", "r2", "core"].map(host);
        let (lac, r1, r2, core) = (lac?, r1?, r2?, core?);
        connect(&lac, &r1, &r2, &core)?;
        if !routers.unlinked {
            link_routers(&r1, &r2)?;
        }
        let dir = std::env::temp_dir().join(lac.name());
        fs::create_dir_all(&dir)?;
        let ipv6 = settings.radius || settings.ipv6;
        if ipv6 {
            prepare_ipv6(&r2, &core)?;
        }
        let radius = match settings.radius {
            true => {
                // A node may send RADIUS requests from its LAC-side address.
                r2.ip("route add 10.1.0.0/16 via 10.30.0.1")?;
                let server = FreeRadius::start_with_database(&core, &radius::users(), &radius::leases())?;
                Some((server, RadiusRelay::start(&core, CORE)?))
            }
            false => None,
        };
        let next_lns = match settings.switched {
            true => {
                // The next LNS replies to the anycast address, from which the nodes dial.
                r2.ip(&format!("route add {ANYCAST} via 10.30.0.1"))?;
                Some(next_lns::start(&settings.program, &core)?)
            }
            false => None,
        };
        let remote_lns = match settings.sites {
            true => Some(RemoteLns::start(
                &settings.program,
                &lac,
                lac_keys(settings.mppe, settings.l2tpv3.is_some()),
            )?),
            false => None,
        };
        let start = |namespace, number| {
            let side = RouterParams {
                number,
                unlinked: routers.unlinked,
                bfd_ms: settings.bfd_ms,
                ipv6: ipv6 && number == 2,
            };
            Router::start(namespace, routers.program, side, &dir)
        };
        let faults = FaultRegistry::default();
        let mut bed = Self {
            recorder: None,
            faults: faults.clone(),
            nodes: BTreeMap::new(),
            routers: [start(r1, 1)?, start(r2, 2)?],
            unlinked: routers.unlinked,
            mesh: EmulatedClusterNetwork::start(settings.seed)?,
            remote_lns,
            non_member: None,
            lac,
            radius,
            _next_lns: next_lns,
            core,
            template: NodeTemplate {
                faults,
                program: settings.program.clone(),
                dir: dir.clone(),
                bfd_ms: settings.bfd_ms,
                fault_library: process_faults::compile(&dir)?,
                ipv6,
                ipsec: settings.ipsec,
                mppe: settings.mppe,
                l2tpv3: settings.l2tpv3,
                rate_limits: settings.rate_limits,
                sessions: settings.sessions,
                sections: [
                    (settings.radius, radius::sections as fn() -> String),
                    (settings.switched, next_lns::sections),
                    (settings.ipsec, ipsec::sections),
                    (settings.sites, site_tunnels::sections),
                ]
                .into_iter()
                .filter(|(enabled, _)| *enabled)
                .map(|(_, sections)| sections())
                .chain([settings.sections.clone()])
                .collect(),
            },
            next_program: settings.next_program.clone(),
            sections: BTreeMap::new(),
            dir: ScratchDir(dir),
        };
        bed.start_nodes(settings)?;
        Ok(bed)
    }

    /// Starts the initial nodes and waits until the routers use them.
    fn start_nodes(&mut self, settings: &ChaosLabSettings) -> Result<()> {
        if settings.radius {
            self.recorder = Some(LabRecorder::start(self.faults.clone(), &self.mesh, self.relay()?)?);
        }
        let ids: Vec<u8> = (1..=settings.nodes).collect();
        let witness = ids.last().copied().filter(|_| settings.witness);
        if ids.len() > 1 {
            let certified = (1..=LAST_NODE).map(|id| (id, mesh::address(id)));
            let certified = certified.collect();
            let NodeTemplate { program, dir, .. } = &self.template;
            self.sections =
                membership::sections(program, &dir.join("cluster"), &certified, witness.as_slice())?;
        }
        for id in &ids {
            let sections = self.sections_of(*id, &ids, false);
            self.add_node(*id, &sections, witness == Some(*id))?;
        }
        for node in self.nodes.values_mut() {
            node.spawn()?;
        }
        for node in self.nodes.values_mut() {
            node.wait_ready()?;
        }
        self.wait_routes()?;
        self.wait_balanced()
    }

    /// Waits until the nodes of a new cluster own equally many tunnel groups, so that no rebalancing happens
    /// during a scenario.
    fn wait_balanced(&self) -> Result<()> {
        wait::wait_until("the shares are even", CONVERGENCE_TIMEOUT, || {
            Ok(self.nodes.len() <= 1 || self.cluster_view()?.is_balanced())
        })
    }

    /// Returns a node's cluster configuration for the given members.
    fn sections_of(&self, id: u8, members: &[u8], join: bool) -> String {
        let all = self.sections.get(&id).map_or("", String::as_str);
        membership::restricted(all, members, join)
    }

    /// Rewrites every node's configuration file with these members.
    pub fn set_members(&self, members: &[u8]) -> Result<()> {
        self.nodes.iter().try_for_each(|(id, node)| node.configure(&self.sections_of(*id, members, false)))
    }

    /// Starts a node that is not yet a member. It waits to be added.
    pub fn start_joining_node(&mut self, id: u8, members: &[u8]) -> Result<()> {
        let sections = self.sections_of(id, members, true);
        self.add_node(id, &sections, false)?;
        self.node(id)?.spawn()
    }

    /// Returns the load generator's configuration for the lab: ten LACs, each with its own address.
    pub fn plan(&self) -> LoadGeneratorConfig {
        let (user, password) = match self.radius {
            Some(_) => (radius::USER, radius::PASSWORD),
            None => (node_config::USER, node_config::USER),
        };
        LoadGeneratorConfig {
            target: (ANYCAST, 1701).into(),
            lacs: LACS,
            source: FIRST_LAC.into(),
            many_sources: true,
            source_port: 1701,
            user: user.into(),
            password: password.into(),
            ..LoadGeneratorConfig::default()
        }
    }

    /// Switches the simulated LACs to L2TPv3, if the nodes expect that.
    pub fn with_version(&self, plan: LoadGeneratorConfig) -> LoadGeneratorConfig {
        match self.template.l2tpv3 {
            Some(transport) => l2tpv3::plan(plan, transport),
            None => plan,
        }
    }

    /// Returns the FreeRADIUS server.
    pub fn radius(&self) -> Result<&FreeRadius> {
        let none = || Error::Unmet("there is no FreeRADIUS here".into());
        self.radius.as_ref().map(|(server, _)| server).ok_or_else(none)
    }

    /// Returns the relay between the nodes and FreeRADIUS.
    pub fn relay(&self) -> Result<&RadiusRelay> {
        let none = || Error::Unmet("there is no FreeRADIUS here".into());
        self.radius.as_ref().map(|(_, relay)| relay).ok_or_else(none)
    }

    pub fn recorder(&self) -> Result<&LabRecorder> {
        let none = || Error::Unmet("the standing checks need RADIUS".into());
        self.recorder.as_ref().ok_or_else(none)
    }

    /// Writes the logs of FreeRADIUS and the relay next to the nodes' logs, for debugging.
    pub(crate) fn save_radius_logs(&self) -> Result<()> {
        if let Some((server, relay)) = &self.radius {
            fs::write(self.directory().join("radius-requests"), server.requests())?;
            fs::write(self.directory().join("radius-records"), server.records())?;
            fs::write(self.directory().join("radius-relay"), relay.history())?;
        }
        Ok(())
    }

    pub fn node(&mut self, id: u8) -> Result<&mut Node> {
        self.nodes.get_mut(&id).ok_or_else(|| Error::Unmet(format!("there is no node {id}")))
    }

    /// Returns the nodes' initial binary and the one to upgrade to.
    pub fn programs(&self) -> Result<[PathBuf; 2]> {
        let next = self.next_program.clone();
        let next = next.ok_or_else(|| Error::Unmet("there is no binary of a later release".into()))?;
        Ok([self.template.program.clone(), next])
    }

    /// Returns the nodes' initial binary.
    pub fn program(&self) -> &Path {
        &self.template.program
    }

    /// Returns the directory with the logs and data.
    pub fn directory(&self) -> &Path {
        &self.dir.0
    }

    /// Returns the options that pppd needs in this lab.
    pub(crate) fn client_options(&self) -> &'static [&'static str] {
        if self.template.mppe { mppe::OPTIONS } else { &[] }
    }

    /// Returns the current end offset of each node's log.
    pub fn log_ends(&self) -> Vec<usize> {
        self.nodes.values().map(|node| node.log_since(0).1).collect()
    }

    /// Returns a message for each node that has withdrawn its routes since [`Self::log_ends`], with the log
    /// lines around the first withdrawal. A killed process logs no withdrawal.
    pub fn withdrawals(&self, log_ends: Vec<usize>) -> Vec<String> {
        /// The parent's message, the daemon's after either watchdog has acted, and the daemon's own decision.
        const MESSAGES: [&str; 3] = ["has been silent", "link was set down", "withdrawn"];
        const CONTEXT_LINES: usize = 4;
        let withdrawal = |(node, end): (&Node, usize)| {
            let (printed, _) = node.log_since(end);
            let lines: Vec<_> = printed.lines().collect();
            let mut is_starting = false;
            let at = lines.iter().position(|line| {
                // A starting process has no routes to withdraw before its first announcement.
                is_starting |= line.contains("session table recovered");
                is_starting &= !line.contains("route announcement state changed");
                !is_starting && MESSAGES.iter().any(|text| line.contains(text))
            })?;
            let around = &lines[at.saturating_sub(CONTEXT_LINES)..lines.len().min(at + 1 + CONTEXT_LINES)];
            Some(format!("node {} withdrew its routes:\n    {}", node.id, around.join("\n    ")))
        };
        self.nodes.values().zip(log_ends).filter_map(withdrawal).collect()
    }

    /// Sums the counters with matching names over all nodes.
    pub fn sum_counters(&self, is_wanted: impl Fn(&str) -> bool) -> Result<u64> {
        self.sum_status("counters", "value", is_wanted)
    }

    /// Returns how often the nodes have hit a limit.
    pub fn sum_hits(&self, limit: &str) -> Result<u64> {
        self.sum_status("limits", "hits", |name| name == limit)
    }

    fn sum_status(&self, table: &str, column: &str, is_wanted: impl Fn(&str) -> bool) -> Result<u64> {
        let mut sum = 0;
        for node in self.nodes.values() {
            let status = node.run_cli(&["status", "--counters"])?;
            let rows = status[table].as_array();
            let rows = rows.ok_or_else(|| Error::Unmet(format!("status shows no {table}")))?;
            let wanted = rows.iter().filter(|row| row["name"].as_str().is_some_and(&is_wanted));
            sum += wanted.filter_map(|row| row[column].as_u64()).sum::<u64>();
        }
        Ok(sum)
    }

    /// Returns the cluster status from the first node that answers.
    pub fn cluster_view(&self) -> Result<ParsedClusterStatus> {
        let mut first = None;
        for node in self.nodes.values().filter(|node| node.pid().is_some()) {
            match node.cluster_view() {
                Ok(view) => return Ok(view),
                Err(error) => first = first.or(Some(error)),
            }
        }
        Err(first.unwrap_or_else(|| Error::Unmet("no node runs".into())))
    }

    /// Brings all links up, thaws all nodes and clears all injected faults.
    pub fn heal(&mut self) -> Result<()> {
        self.mesh.heal();
        if let Ok(relay) = self.relay() {
            relay.reconnect();
        }
        self.set_inter_router_link(true)?;
        for router in &mut self.routers {
            router.resume()?;
            firewall::unblock(&router.namespace)?;
        }
        for node in self.nodes.values() {
            node.clear_faults()?;
            node.thaw()?;
            firewall::unblock(&node.namespace)?;
            for router in &self.routers {
                router.set_link(node.id, true)?;
            }
        }
        Ok(())
    }
}

/// Router 2's address towards a node.
pub(crate) fn router6(node: u8) -> Ipv6Addr {
    Ipv6Addr::new(0xfd00, 2, node.into(), 0, 0, 0, 0, 1)
}
