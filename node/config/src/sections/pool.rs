//! `[[pool]]`: the addresses that subscribers get. `PrefixPoolConfig` has the IPv6 keys.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use crate::PrefixPoolConfig;
use crate::keys::{list, name, section, value};
use crate::load::read::Section;

section! {
    /// `[[pool]]`: a named set of addresses and prefixes for subscribers.
    pub struct PoolConfig {
        /// Unique name of the pool. A `[[user]]` or RADIUS (Framed-Pool) selects the pool by this name.
        name: String = name::<64>().example("homes").required().public(),
        /// IPv4 prefixes from which subscribers get addresses. The largest allowed prefix is a /10.
        prefixes: Vec<Ipv4Net> = list().example("100.64.0.0/16").unset("required without IPv6", Vec::new()).public(),
        /// Holdfast's own IPv4 address in the sessions of this pool.
        ///
        /// The address is unspecified in a pool that has only IPv6.
        gateway: Ipv4Addr = value().example("100.64.0.254")
            .unset("the first host address", Ipv4Addr::UNSPECIFIED).public(),
        /// With `false`, the pool is used only when RADIUS, a `[[user]]`, a `[[lac]]` or `[login]` names it.
        /// If no pool is a default pool, a login is rejected unless one of these assigns a pool or an
        /// address.
        default: bool = value().default(true),
        /// The pool that supplies IPv4 addresses when this pool is full.
        next: Option<String> = value().example("business").optional("none").public(),
        /// With `true`, the pool assigns no new IPv4 addresses. Existing sessions keep theirs.
        drain: bool = value().default(false),
        /// Some old routers and firewalls reject addresses that end in .0 or .255. `true`: never assign such
        /// addresses. `false`: assign them last.
        skip_0_and_255: bool = value().default(false),
        /// The [VRF](vrfs.md) whose subscribers use this pool. Pools of different VRFs may overlap.
        vrf: Option<String> = value().example("red").optional("the default VRF").public(),
        /// The IPv6 prefixes of the pool.
        ipv6: PrefixPoolConfig = PrefixPoolConfig::keys(),
    }
}

impl PoolConfig {
    /// The name of the pool's VRF.
    pub(crate) fn vrf_name(&self) -> &str {
        self.vrf.as_deref().unwrap_or(crate::DEFAULT_VRF)
    }
}

pub(crate) fn pool_rules(pool: &mut PoolConfig, s: &Section<'_>) {
    let lists = ["prefixes", "link_prefixes", "delegated_prefixes"];
    if !lists.iter().any(|key| s.has(key)) {
        s.add_error("prefixes", "is missing; a pool needs prefixes, link_prefixes or delegated_prefixes");
    }
    let first_host = pool.prefixes.first().and_then(|prefix| prefix.hosts().next());
    if let Some(host) = first_host.filter(|_| !s.is_set("gateway")) {
        pool.gateway = host;
    }
}
