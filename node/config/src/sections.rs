//! Lists the sections of the file, and reads all of them into a [`Config`].

pub(super) mod aaa_radius_realm;
pub mod accounting;
pub(super) mod aggregate;
pub(super) mod anycast;
pub(super) mod cluster;
pub mod coa;
pub(super) mod filter;
pub(super) mod forward;
pub(super) mod history;
pub mod http;
pub(super) mod ipsec;
pub(super) mod ipv6_prefixes;
pub(super) mod l2tp;
pub(super) mod lac;
pub(super) mod login;
pub(super) mod mediation;
pub(super) mod mppe;
pub(super) mod node_tun_log_api;
pub(super) mod policy;
pub(super) mod pool;
pub(super) mod ppp;
pub(super) mod protect;
pub(super) mod pseudowire;
pub(super) mod quality;
pub(super) mod rate_and_ignored_attributes;
mod shared_file;
pub(super) mod site;
pub(super) mod unverified;
pub(super) mod user;
pub(super) mod v3;
pub(super) mod vrf;
pub mod web;

use crate::keys::{DeclaredSection, KeyInfo};
use crate::load::read::Section;
use crate::sections::coa::Client;
use crate::{
    AaaConfig, AccountConfig, AccountingConfig, AnycastConfig, ApiConfig, ClusterConfig, CoaConfig, Config,
    FilterConfig, ForwardConfig, HistoryConfig, HttpConfig, IpsecConfig, L2tpConfig, LacConfig, LogConfig,
    LoginConfig, MemberConfig, NodeConfig, PolicyConfig, PoolConfig, PppConfig, ProtectConfig,
    PseudowireConfig, QualityConfig, RadiusConfig, RateAttribute, RealmConfig, SiteConfig, TunConfig,
    UserConfig, WebConfig,
};

/// A section and its keys.
pub(crate) struct SectionInfo {
    pub name: &'static str,
    /// Whether the section can be repeated. The environment cannot set the keys of such a section.
    pub is_list: bool,
    pub keys: fn() -> Vec<&'static KeyInfo>,
}

pub(crate) const SECTIONS: &[SectionInfo] = &[
    single::<NodeConfig>("node"),
    single::<TunConfig>("tun"),
    single::<LogConfig>("log"),
    single::<ApiConfig>("api"),
    single::<ClusterConfig>("cluster"),
    single::<L2tpConfig>("l2tp"),
    single::<IpsecConfig>("ipsec"),
    single::<PppConfig>("ppp"),
    single::<LoginConfig>("login"),
    single::<AaaConfig>("aaa"),
    single::<CoaConfig>("coa"),
    single::<AnycastConfig>("anycast"),
    single::<AccountingConfig>("accounting"),
    single::<HistoryConfig>("history"),
    single::<QualityConfig>("quality"),
    single::<ProtectConfig>("protect"),
    single::<HttpConfig>("http"),
    single::<WebConfig>("web"),
    list::<MemberConfig>("member"),
    list::<RadiusConfig>("radius"),
    list::<RealmConfig>("realm"),
    list::<RateAttribute>("rate_attribute"),
    list::<Client>("coa_client"),
    list::<PoolConfig>("pool"),
    list::<super::VrfConfig>("vrf"),
    list::<LacConfig>("lac"),
    list::<ForwardConfig>("forward"),
    list::<SiteConfig>("site"),
    list::<PseudowireConfig>("pseudowire"),
    list::<PolicyConfig>("policy"),
    list::<super::AggregateConfig>("aggregate"),
    list::<FilterConfig>("filter"),
    list::<UserConfig>("user"),
    list::<AccountConfig>("account"),
    list::<super::MediationConfig>("mediation"),
];

impl SectionInfo {
    /// The name with its brackets.
    pub(crate) fn header(&self) -> String {
        match self.is_list {
            true => format!("[[{}]]", self.name),
            false => format!("[{}]", self.name),
        }
    }
}

/// Whether a section of this name exists and can be repeated.
pub(crate) fn is_list(name: &str) -> bool {
    SECTIONS.iter().any(|section| section.is_list && section.name == name)
}

/// The names of the sections that cannot be repeated.
pub(crate) fn single_names() -> Vec<&'static str> {
    let single = SECTIONS.iter().filter(|section| !section.is_list);
    single.map(|section| section.name).collect()
}

/// Reads all sections. The reader collects the errors.
pub(crate) fn read(mut root: Section<'_>) -> Config {
    let servers = root.sections("radius").into_iter().enumerate();
    let servers: Vec<_> = servers
        .map(|(position, s)| s.read_with(|server, s| aaa_radius_realm::server_rules(server, s, position)))
        .collect();
    let clients = root.each("coa_client", coa::client_rules);
    let realms = root.each("realm", aaa_radius_realm::realm_rules);
    let lacs = root.each("lac", lac::lac_rules);
    let mut config = Config {
        coa: root.section("coa").read_with(|coa: &mut CoaConfig, _| coa.policy.clients = clients),
        aaa: root.section("aaa").read_with(|aaa: &mut AaaConfig, s| {
            aaa_radius_realm::aaa_rules(aaa, s, &servers, (&realms, &lacs));
            rate_and_ignored_attributes::complete(&mut aaa.attributes, s, root.sections("rate_attribute"));
        }),
        radius: servers,
        realms,
        node: node_tun_log_api::node(root.section("node")),
        tun: root.section("tun").read_with(node_tun_log_api::tun_rules),
        log: root.section("log").read(),
        api: root.section("api").read(),
        cluster: root.optional_section("cluster"),
        members: root.each("member", |_, _| {}),
        l2tp: root.section("l2tp").read(),
        ipsec: root.section("ipsec").read(),
        ppp: root.section("ppp").read_with(ppp::ppp_rules),
        login: root.section("login").read_with(login::login_rules),
        pools: root.each("pool", pool::pool_rules),
        vrfs: root.each("vrf", vrf::vrf_rules),
        lacs,
        forwards: root.each("forward", forward::forward_rules),
        sites: root.each("site", site::site_rules),
        pseudowires: root.each("pseudowire", pseudowire::pseudowire_rules),
        policies: root.each("policy", policy::policy_rules),
        aggregates: root.each("aggregate", aggregate::aggregate_rules),
        filters: root.each("filter", filter::filter_rules),
        users: root.each("user", user::user_rules),
        anycast: root.optional_section("anycast"),
        accounting: root.section("accounting").read_with(accounting::accounting_rules),
        history: root.section("history").read_with(history::history_rules),
        quality: QualityConfig::default(),
        protect: root.section("protect").read_with(protect::protect_rules),
        http: root.optional_section("http"),
        web: root.has("web").then_some(root.section("web")).map(|s| s.read_with(web::web_rules)),
        accounts: root.each("account", web::account_rules),
        mediation: root.each("mediation", |_, _| {}),
        secret_files: root.files_read(),
    };
    let (has_echoes, has_history) = (!config.ppp.echo_interval.is_zero(), config.history.days > 0);
    config.quality = root
        .section("quality")
        .read_with(|quality, s| quality::apply_dependent_defaults(quality, s, has_echoes, has_history));
    if !root.is_given("coa.listen") {
        config.coa.listen = coa::default_listen(&config);
    }
    shared_file::complete(&mut config, &root);
    root.finish();
    config
}

const fn single<T: DeclaredSection>(name: &'static str) -> SectionInfo {
    SectionInfo { name, is_list: false, keys: || T::declaration().describe() }
}

const fn list<T: DeclaredSection>(name: &'static str) -> SectionInfo {
    SectionInfo { is_list: true, ..single::<T>(name) }
}
