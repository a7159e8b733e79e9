//! The whole configuration as the node uses it: parsed, within range and consistent.

use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use holdfast_cluster::NodeId;
use holdfast_cluster::limits::SESSIONS_MAX;
use ipnet::IpNet;

use super::{
    AaaConfig, AccountConfig, AccountingConfig, AnycastConfig, ApiConfig, ClusterConfig, CoaConfig,
    FilterConfig, ForwardConfig, HistoryConfig, HttpConfig, IpsecConfig, L2tpConfig, LacConfig, LogConfig,
    LoginConfig, MemberConfig, NodeConfig, PolicyConfig, PoolConfig, PppConfig, ProtectConfig,
    PseudowireConfig, QualityConfig, RadiusConfig, RealmConfig, SiteConfig, TunConfig, UserConfig, WebConfig,
};

/// All that an operator can set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// This process: who it is and where it listens.
    pub node: NodeConfig,
    /// The interface towards the core.
    pub tun: TunConfig,
    /// What is logged and how.
    pub log: LogConfig,
    /// The operator's socket.
    pub api: ApiConfig,
    /// Who this node is among others; `None` is a cluster of one.
    pub cluster: Option<ClusterConfig>,
    /// All members, this node among them, in the file's order; ids and addresses are unique. Empty without `cluster`.
    pub members: Vec<MemberConfig>,
    /// Tunnels and calls.
    pub l2tp: L2tpConfig,
    /// IPsec for tunnels.
    pub ipsec: IpsecConfig,
    /// Sessions.
    pub ppp: PppConfig,
    /// Who judges subscribers.
    pub aaa: AaaConfig,
    /// RADIUS servers, in the file's order.
    pub radius: Vec<RadiusConfig>,
    /// Who may order changes of sessions that run.
    pub coa: CoaConfig,
    /// Users by the end of their names; names are unique.
    pub realms: Vec<RealmConfig>,
    /// Rules for every login.
    pub login: LoginConfig,
    /// Address pools, in the file's order; names and prefixes are unique and do not overlap.
    pub pools: Vec<PoolConfig>,
    /// LAC profiles in the file's order; see [`Config::lac`] for which one applies.
    pub lacs: Vec<LacConfig>,
    /// Whose sessions are passed on to another LNS; the first one that fits counts.
    pub forwards: Vec<ForwardConfig>,
    /// Lines of our own to other sites; names are unique, among `forwards` too.
    pub sites: Vec<SiteConfig>,
    /// Ethernet pseudowires; names are unique, and so are their VLANs on each trunk.
    pub pseudowires: Vec<PseudowireConfig>,
    /// What products are held to, in the file's order; names are unique.
    pub policies: Vec<PolicyConfig>,
    /// Limits on the sum of many sessions, in the file's order; names are unique.
    pub aggregates: Vec<super::AggregateConfig>,
    /// What sessions may send and receive, in the file's order; names are unique.
    pub filters: Vec<FilterConfig>,
    /// Local users in the file's order; names are unique.
    pub users: Vec<UserConfig>,
    /// The address that LACs dial, when several nodes share it; `None` without `[anycast]`.
    pub anycast: Option<AnycastConfig>,
    /// What accounting servers are told.
    pub accounting: AccountingConfig,
    /// What is kept of calls that are over.
    pub history: HistoryConfig,
    /// How lines are measured.
    pub quality: QualityConfig,
    /// What no subscriber reaches.
    pub protect: ProtectConfig,
    /// Health and metrics; `None`: nobody is told.
    pub http: Option<HttpConfig>,
    /// The HTTP API and the console; `None`: both are off.
    pub web: Option<WebConfig>,
    /// Who may use them; names are unique.
    pub accounts: Vec<AccountConfig>,
    /// Files that secrets were read from.
    pub secret_files: Vec<PathBuf>,
}

impl Config {
    /// The files that it names and that are read with it.
    pub fn files(&self) -> impl Iterator<Item = &Path> {
        let cluster = self.cluster.iter();
        let certificates = cluster.flat_map(|cluster| [&cluster.ca, &cluster.certificate, &cluster.key]);
        self.secret_files.iter().chain(certificates).map(PathBuf::as_path)
    }

    /// Whether members come and go by their files alone.
    pub fn is_automatic(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.automatic)
    }

    /// Whether there is a `[[member]]` with this id.
    pub fn has_member(&self, node: NodeId) -> bool {
        self.members.iter().any(|member| member.id == node)
    }

    /// The pool of this name.
    pub fn pool(&self, name: &str) -> Option<&PoolConfig> {
        self.pools.iter().find(|pool| pool.name == name)
    }

    /// What the pools hand out: all of it is routed and announced as a whole.
    pub fn networks(&self) -> Vec<IpNet> {
        let prefixes = self.pools.iter().flat_map(|pool| &pool.prefixes);
        let units = self.prefix_units();
        prefixes
            .map(|prefix| IpNet::V4(*prefix))
            .chain(units.map(|(prefix, _)| IpNet::V6(prefix)))
            .collect()
    }

    /// All that is routed and announced whole: the pools and the blocks of fixed addresses.
    pub fn whole_networks(&self) -> Vec<IpNet> {
        [&self.networks()[..], &self.login.fixed_blocks].concat()
    }

    /// `[l2tp] max_sessions`, capped at what the session table holds.
    pub fn max_sessions(&self) -> usize {
        self.l2tp.max_sessions.min(SESSIONS_MAX)
    }

    /// The entries that `[l2tp] max_sessions` sessions can need in the session table and the fast path. A switched session needs two.
    pub fn session_entries(&self) -> usize {
        self.l2tp.max_sessions
            * if self.aaa.forward || !self.forwards.is_empty() {
                2
            } else {
                1
            }
    }

    /// The pools that hand out IPv4, in order.
    pub fn ipv4_pools(&self) -> impl Iterator<Item = &PoolConfig> {
        self.pools.iter().filter(|pool| !pool.prefixes.is_empty())
    }

    /// Our own IPv4 address inside the sessions, as far as nothing else says which: the first pool's.
    pub fn gateway(&self) -> Ipv4Addr {
        self.ipv4_pools()
            .next()
            .map_or(Ipv4Addr::UNSPECIFIED, |pool| pool.gateway)
    }

    /// Our own address inside a session whose subscriber has `address`: the gateway of the pool that holds it,
    /// else the first pool's.
    pub fn gateway_for(&self, address: Ipv4Addr) -> Option<Ipv4Addr> {
        let holds = |pool: &&PoolConfig| pool.prefixes.iter().any(|prefix| prefix.contains(&address));
        self.pools
            .iter()
            .find(holds)
            .or(self.ipv4_pools().next())
            .map(|pool| pool.gateway)
    }

    /// Whether a LAC that may open tunnels could send from there.
    pub fn may_be_lac(&self, address: IpAddr) -> bool {
        self.lacs.iter().any(|lac| lac.allowed && lac.is_at(address))
    }

    /// The profile for a LAC that calls itself `host_name` and sends from `address`; `None` refuses it.
    ///
    /// The file's order decides: the first match wins.
    pub fn lac(&self, host_name: &[u8], address: IpAddr) -> Option<&LacConfig> {
        self.lacs.iter().find(|lac| lac.matches(host_name, address))
    }

    /// The `[[lac]]` with this name.
    pub fn lac_named(&self, name: &str) -> Option<&LacConfig> {
        self.lacs.iter().find(|lac| lac.name == name)
    }
}
