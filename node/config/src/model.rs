//! The whole configuration as the node uses it: parsed, within range and consistent.

use std::net::Ipv4Addr;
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

/// The complete configuration of a node. Its methods for networks and gateways describe the default VRF; for any other,
/// see [`crate::AddressSpace`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The node's identity and listen addresses.
    pub node: NodeConfig,
    /// The TUN interface and the fast path.
    pub tun: TunConfig,
    /// The log level and format.
    pub log: LogConfig,
    /// The control socket.
    pub api: ApiConfig,
    /// The cluster settings. `None` on a standalone node.
    pub cluster: Option<ClusterConfig>,
    /// All members including this node, in file order. IDs and addresses are unique. Empty without `cluster`.
    pub members: Vec<MemberConfig>,
    /// The timers and limits of L2TP tunnels and calls.
    pub l2tp: L2tpConfig,
    /// IPsec for tunnels.
    pub ipsec: IpsecConfig,
    /// The PPP settings of sessions.
    pub ppp: PppConfig,
    /// How subscribers are authenticated.
    pub aaa: AaaConfig,
    /// RADIUS servers, in the file's order.
    pub radius: Vec<RadiusConfig>,
    /// The listeners and clients for CoA and Disconnect requests.
    pub coa: CoaConfig,
    /// The settings for each realm. Names are unique.
    pub realms: Vec<RealmConfig>,
    /// Rules for every login.
    pub login: LoginConfig,
    /// Address pools, in the file's order; names are unique, and the prefixes of one VRF do not overlap.
    pub pools: Vec<PoolConfig>,
    /// The VRFs other than the default one. Names and IDs are unique.
    pub vrfs: Vec<super::VrfConfig>,
    /// LAC profiles in the file's order; see [`Config::lac`] for which one applies.
    pub lacs: Vec<LacConfig>,
    /// The tunnel switching rules. The first match applies.
    pub forwards: Vec<ForwardConfig>,
    /// The site-to-site tunnels. Names are unique, also among `forwards`.
    pub sites: Vec<SiteConfig>,
    /// Ethernet pseudowires; names are unique, and so are their VLANs on each trunk.
    pub pseudowires: Vec<PseudowireConfig>,
    /// The named sets of rate limits, timeouts and filters, in file order. Names are unique.
    pub policies: Vec<PolicyConfig>,
    /// The rate limits on groups of sessions, in file order. Names are unique.
    pub aggregates: Vec<super::AggregateConfig>,
    /// The devices that may get the copies of a lawful intercept. Names are unique.
    pub mediation: Vec<super::MediationConfig>,
    /// The packet filters, in file order. Names are unique.
    pub filters: Vec<FilterConfig>,
    /// Local users in the file's order; names are unique.
    pub users: Vec<UserConfig>,
    /// The address that LACs dial, when several nodes share it; `None` without `[anycast]`.
    pub anycast: Option<AnycastConfig>,
    /// The RADIUS accounting settings.
    pub accounting: AccountingConfig,
    /// The limits of the call history.
    pub history: HistoryConfig,
    /// The measurement of loss and latency on subscriber lines.
    pub quality: QualityConfig,
    /// The addresses that subscribers must not reach.
    pub protect: ProtectConfig,
    /// The health and metrics endpoints. `None` disables them.
    pub http: Option<HttpConfig>,
    /// The HTTP API and the console. `None` disables both.
    pub web: Option<WebConfig>,
    /// The accounts for the HTTP API and the console. Names are unique.
    pub accounts: Vec<AccountConfig>,
    /// Files that secrets were read from.
    pub secret_files: Vec<PathBuf>,
}

impl Config {
    /// Returns the secret files and cluster certificate files that are loaded with the configuration.
    pub fn files(&self) -> impl Iterator<Item = &Path> {
        let cluster = self.cluster.iter();
        let certificates = cluster.flat_map(|cluster| [&cluster.ca, &cluster.certificate, &cluster.key]);
        self.secret_files.iter().chain(certificates).map(PathBuf::as_path)
    }

    /// Whether members are added and removed automatically (`[cluster] automatic`).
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

    /// Returns the IPv4 and IPv6 prefixes of all pools. Each is routed and announced as a whole.
    pub fn networks(&self) -> Vec<IpNet> {
        self.default_space().networks()
    }

    /// Returns all networks that are routed and announced as a whole: the pools and the blocks of fixed
    /// addresses.
    pub fn whole_networks(&self) -> Vec<IpNet> {
        self.default_space().whole_networks()
    }

    /// `[l2tp] max_sessions`, capped at what the session table holds.
    pub fn max_sessions(&self) -> usize {
        self.l2tp.max_sessions.min(SESSIONS_MAX)
    }

    /// The entries that `[l2tp] max_sessions` sessions can need in the session table and the fast path. A
    /// session that is switched to another LNS needs two.
    pub fn session_entries(&self) -> usize {
        self.l2tp.max_sessions * if self.aaa.forward || !self.forwards.is_empty() { 2 } else { 1 }
    }

    /// The pools that hand out IPv4, in order.
    pub fn ipv4_pools(&self) -> impl Iterator<Item = &PoolConfig> {
        self.default_space().ipv4_pools()
    }

    /// Returns the LNS's default IPv4 address inside sessions: the gateway of the first IPv4 pool.
    pub fn gateway(&self) -> Ipv4Addr {
        self.ipv4_pools().next().map_or(Ipv4Addr::UNSPECIFIED, |pool| pool.gateway)
    }

    /// Returns the LNS's address inside a session whose subscriber has `address`: the gateway of the pool
    /// that contains it, or else of the first pool.
    pub fn gateway_for(&self, address: Ipv4Addr) -> Option<Ipv4Addr> {
        self.default_space().gateway_for(address)
    }

    /// The `[[lac]]` with this name.
    pub fn lac_named(&self, name: &str) -> Option<&LacConfig> {
        self.lacs.iter().find(|lac| lac.name == name)
    }
}
