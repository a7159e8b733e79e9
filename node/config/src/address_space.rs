//! The pools, gateways and DNS servers of one VRF. The default VRF has the pools without `vrf`, and takes the rest from
//! `[login]` and `[ppp]`.

use std::collections::HashMap;
use std::net::{Ipv4Addr, Ipv6Addr};

use holdfast_dataplane::vrf::VrfId;
use holdfast_telemetry::names::folded;
use ipnet::{IpNet, Ipv6Net};

use crate::{Config, DEFAULT_VRF, PoolConfig, UserConfig, VrfConfig};

/// The part of the configuration that applies to the addresses of one VRF.
#[derive(Clone, Copy, Debug)]
pub struct AddressSpace<'c> {
    pub config: &'c Config,
    /// `None` for the default VRF.
    pub vrf: Option<&'c VrfConfig>,
}

impl<'c> From<&'c Config> for AddressSpace<'c> {
    fn from(config: &'c Config) -> Self {
        config.default_space()
    }
}

impl Config {
    /// The address space of the default VRF.
    pub fn default_space(&self) -> AddressSpace<'_> {
        AddressSpace { config: self, vrf: None }
    }

    /// The address spaces of all VRFs, beginning with the default VRF.
    pub fn spaces(&self) -> impl Iterator<Item = AddressSpace<'_>> {
        let vrfs = std::iter::once(None).chain(self.vrfs.iter().map(Some));
        vrfs.map(|vrf| AddressSpace { config: self, vrf })
    }

    /// The address space of the VRF with this ID.
    pub fn space(&self, id: VrfId) -> Option<AddressSpace<'_>> {
        self.spaces().find(|space| space.id() == id)
    }

    /// Returns each address space with its local users and their positions in the file.
    pub fn users_by_space(&self) -> impl Iterator<Item = (AddressSpace<'_>, Vec<(usize, &UserConfig)>)> {
        let (policies, mut users) = (self.vrfs_of_policies(), HashMap::<&str, Vec<_>>::new());
        let of_policy = |name: &Option<String>| policies.get(name.as_deref()?).copied();
        let realms = self
            .realms
            .iter()
            .filter_map(|realm| Some((folded(realm.name.as_bytes()), realm.vrf.as_deref()?)));
        let realms: HashMap<_, _> = realms.collect();
        for (index, user) in self.users.iter().enumerate() {
            let of_realm = || realms.get(&folded(self.login.realm_of(user.name.as_bytes())?)).copied();
            let of_default = || of_policy(&self.aaa.default_policy).filter(|_| user.policy.is_none());
            let vrf = user.vrf.as_deref().or(of_policy(&user.policy)).or_else(of_realm).or_else(of_default);
            users.entry(vrf.unwrap_or(DEFAULT_VRF)).or_default().push((index, user));
        }
        self.spaces().map(move |space| (space, users.remove(space.name()).unwrap_or_default()))
    }

    /// The VRF of each policy that selects one.
    pub(crate) fn vrfs_of_policies(&self) -> HashMap<&str, &str> {
        let policies = self.policies.iter();
        policies.filter_map(|policy| Some((policy.name.as_str(), policy.vrf.as_deref()?))).collect()
    }
}

impl<'c> AddressSpace<'c> {
    pub fn id(self) -> VrfId {
        self.vrf.map_or(VrfId::DEFAULT, VrfConfig::vrf_id)
    }

    pub fn name(self) -> &'c str {
        self.vrf.map_or(DEFAULT_VRF, |vrf| &vrf.name)
    }

    /// The pools with their positions in the file.
    pub(crate) fn numbered_pools(self) -> impl Iterator<Item = (usize, &'c PoolConfig)> {
        self.config.pools.iter().enumerate().filter(move |(_, pool)| pool.vrf_name() == self.name())
    }

    pub fn pools(self) -> impl Iterator<Item = &'c PoolConfig> {
        self.numbered_pools().map(|(_, pool)| pool)
    }

    pub fn pool(self, name: &str) -> Option<&'c PoolConfig> {
        self.pools().find(|pool| pool.name == name)
    }

    /// The pools that hand out IPv4, in order.
    pub fn ipv4_pools(self) -> impl Iterator<Item = &'c PoolConfig> {
        self.pools().filter(|pool| !pool.prefixes.is_empty())
    }

    /// The IPv6 prefixes of the pools, each with the prefix length that a session gets from it.
    pub fn prefix_units(self) -> impl Iterator<Item = (Ipv6Net, u8)> + 'c {
        self.pools().flat_map(|pool| pool.ipv6.units())
    }

    /// The IPv4 and IPv6 prefixes of the pools.
    pub fn networks(self) -> Vec<IpNet> {
        let ipv4 = self.pools().flat_map(|pool| &pool.prefixes).map(|prefix| IpNet::V4(*prefix));
        ipv4.chain(self.prefix_units().map(|(prefix, _)| IpNet::V6(prefix))).collect()
    }

    pub fn fixed_blocks(self) -> &'c [IpNet] {
        self.vrf.map_or(&self.config.login.fixed_blocks, |vrf| &vrf.fixed_blocks)
    }

    /// The networks that are routed and announced as a whole: the pools and the blocks of fixed addresses.
    pub fn whole_networks(self) -> Vec<IpNet> {
        [&self.networks()[..], self.fixed_blocks()].concat()
    }

    /// The LNS's IPv4 addresses inside the sessions. The first applies to subscribers outside the pools.
    pub fn gateways(self) -> impl Iterator<Item = Ipv4Addr> {
        let own = self.vrf.and_then(|vrf| vrf.gateway);
        own.into_iter().chain(self.ipv4_pools().map(|pool| pool.gateway))
    }

    /// The LNS's address inside a session whose subscriber has `address`.
    pub fn gateway_for(self, address: Ipv4Addr) -> Option<Ipv4Addr> {
        let pool = self.pools().find(|pool| pool.prefixes.iter().any(|prefix| prefix.contains(&address)));
        pool.map(|pool| pool.gateway).or_else(|| self.gateways().next())
    }

    pub fn dns(self) -> &'c [Ipv4Addr] {
        self.vrf.map_or(&self.config.ppp.dns, |vrf| &vrf.dns)
    }

    pub fn dns6(self) -> &'c [Ipv6Addr] {
        self.vrf.map_or(&self.config.ppp.dns6, |vrf| &vrf.dns6)
    }
}
