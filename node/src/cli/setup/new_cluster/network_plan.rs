//! The addresses and numbers from which a new cluster is set up.

use std::net::IpAddr;
use std::str::FromStr;

use clap::Args;
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Args, Serialize, Deserialize)]
pub(crate) struct NetworkPlan {
    /// Name of a member and its address in the management network; repeat for each member
    #[arg(long = "member", value_name = "NAME=ADDRESS", value_delimiter = ',')]
    pub members: Vec<Member>,
    /// Address that the LACs dial
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    pub anycast: Vec<IpAddr>,
    /// A router that leads to the LACs and to the core; repeat for each router
    ///
    /// Give the router's address with its prefix length: one on a network that all members share, or one for each
    /// member in their order, as in 10.1.1.1/24,10.1.2.1/24,10.1.3.1/24. IPv6 addresses may follow in the same way.
    #[arg(long = "router", value_name = "ADDRESS/LENGTH,...")]
    pub routers: Vec<Router>,
    /// Like --router, for one that leads only to the LACs
    #[arg(long = "lac-router", value_name = "ADDRESS/LENGTH,...")]
    pub lac_routers: Vec<Router>,
    /// Like --router, for one that leads only to the core
    #[arg(long = "core-router", value_name = "ADDRESS/LENGTH,...")]
    pub core_routers: Vec<Router>,
    /// AS number of the members
    #[arg(long, value_name = "NUMBER", default_value_t = 65_001)]
    pub local_as: u32,
    /// AS number of the routers
    #[arg(long, value_name = "NUMBER", default_value_t = 65_000)]
    pub router_as: u32,
    /// Interval of BFD; virtual machines may need 300 [default: 50]
    #[arg(long, value_name = "MILLISECONDS", value_parser = clap::value_parser!(u16).range(10..=10_000))]
    pub bfd_interval: Option<u16>,
    /// Address or prefix of the carrier's LACs
    #[arg(long = "lac", value_name = "PREFIX", value_delimiter = ',', value_parser = parse_prefix)]
    pub lacs: Vec<IpNet>,
    /// MTU of the path to the LACs; with less than 1530, subscribers get smaller packets
    #[arg(long, value_name = "BYTES", default_value_t = 1500)]
    pub mtu: u16,
    /// IPv4 prefix for the subscribers
    #[arg(long = "pool", value_name = "PREFIX", value_delimiter = ',')]
    pub pools: Vec<Ipv4Net>,
    /// IPv6 prefix from which each subscriber's link gets a /64
    #[arg(long = "link-prefix", value_name = "PREFIX", value_delimiter = ',')]
    pub link_prefixes: Vec<Ipv6Net>,
    /// IPv6 prefix from which each subscriber is delegated a /56
    #[arg(long = "delegated-prefix", value_name = "PREFIX", value_delimiter = ',')]
    pub delegated_prefixes: Vec<Ipv6Net>,
    /// DNS server for the subscribers
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    pub dns: Vec<IpAddr>,
    /// RADIUS server; further ones are backups
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    pub radius: Vec<IpAddr>,
    /// A network that subscribers must not reach, such as the management network
    #[arg(long = "protect", value_name = "PREFIX", value_delimiter = ',', value_parser = parse_prefix)]
    pub protected: Vec<IpNet>,
    /// The networks that the routers' files accept, including those of former pools.
    #[arg(skip)]
    #[serde(default)]
    pub routed: Vec<IpNet>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Member {
    pub name: String,
    pub address: IpAddr,
}

/// A router's addresses. In each family, there is one for all members or one for each.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Router(pub Vec<IpNet>);

impl NetworkPlan {
    /// The flags that must still be given.
    pub(super) fn missing(&self) -> Vec<&'static str> {
        let flags = [
            (self.members.is_empty(), "--member"),
            (self.anycast.is_empty(), "--anycast"),
            (
                self.routers.is_empty() && (self.lac_routers.is_empty() || self.core_routers.is_empty()),
                "--router (or --lac-router and --core-router)",
            ),
            (self.lacs.is_empty(), "--lac"),
            (self.pools.is_empty(), "--pool"),
            (self.dns.is_empty(), "--dns"),
            (self.radius.is_empty(), "--radius"),
        ];
        flags.into_iter().filter_map(|(is_missing, flag)| is_missing.then_some(flag)).collect()
    }

    /// Checks what the configuration file cannot show.
    pub(super) fn validate(&self) -> Result<(), String> {
        if !self.missing().is_empty() {
            return Err(format!(
                "missing: {}; in a terminal, the command asks for them",
                self.missing().join(", ")
            ));
        }
        self.all_routers().try_for_each(|router| router.validate(self.members.len()))?;
        let reaches = |side: &[Router], is_ipv4| {
            self.routers.iter().chain(side).any(|it| !it.family(is_ipv4).is_empty())
        };
        let pools = self.link_prefixes.iter().chain(&self.delegated_prefixes).map(|net| IpNet::V6(*net));
        let pools =
            pools.chain(self.pools.iter().map(|net| IpNet::V4(*net))).map(|net| (net, &self.core_routers));
        let tunnels = self
            .anycast
            .iter()
            .map(|it| IpNet::from(*it))
            .chain(self.lacs.clone())
            .map(|net| (net, &self.lac_routers));
        match tunnels.chain(pools).find(|(net, side)| !reaches(side, net.addr().is_ipv4())) {
            Some((net, _)) => {
                Err(format!("no router can carry {net}; add the router's addresses of that IP version"))
            }
            None => Ok(()),
        }
    }

    /// Takes the members of `added`, and the routers' addresses for them.
    pub(crate) fn add_members(&mut self, added: Self) -> Result<(), String> {
        let counts = |plan: &Self| [&plan.routers, &plan.lac_routers, &plan.core_routers].map(Vec::len);
        if ![[0; 3], counts(self)].contains(&counts(&added)) {
            return Err("give all routers as in the first run, each with its addresses for the new members"
                .to_owned());
        }
        let own = self.routers.iter_mut().chain(&mut self.lac_routers).chain(&mut self.core_routers);
        for (router, more) in own.zip(added.all_routers()) {
            let before = router.clone();
            router.0.extend(more.0.iter().filter(|net| before.family(net.addr().is_ipv4()) != [**net]));
        }
        self.members.extend(added.members);
        Ok(())
    }

    pub(super) fn all_routers(&self) -> impl Iterator<Item = &Router> {
        self.routers.iter().chain(&self.lac_routers).chain(&self.core_routers)
    }
}

impl Router {
    pub(super) fn family(&self, is_ipv4: bool) -> Vec<IpNet> {
        self.0.iter().copied().filter(|net| net.addr().is_ipv4() == is_ipv4).collect()
    }

    /// The router's addresses on its link to the member with this index.
    pub(crate) fn towards(&self, member: usize) -> impl Iterator<Item = IpAddr> {
        [true, false]
            .map(|it| self.family(it))
            .into_iter()
            .filter_map(move |all| Some(all.get(member).or(all.first())?.addr()))
    }

    pub(super) fn validate(&self, members: usize) -> Result<(), String> {
        match [true, false]
            .map(|it| self.family(it))
            .into_iter()
            .find(|all| ![0, 1, members].contains(&all.len()))
        {
            Some(all) => Err(format!(
                "the router {} has {} addresses for {members} members; give one that all share, or one for each member",
                all[0].addr(),
                all.len()
            )),
            None => Ok(()),
        }
    }
}

impl FromStr for Router {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let link = |text: &str| {
            text.trim()
                .parse()
                .ok()
                .filter(|net: &IpNet| (1..net.max_prefix_len()).contains(&net.prefix_len()))
        };
        let links: Option<_> = text.split(',').map(link).collect();
        links.map(Self).ok_or(
            "must be the router's addresses with the prefix lengths of their links, such as 10.1.0.1/24",
        )
    }
}

impl FromStr for Member {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        // The name becomes a file name, and a part of the printed commands.
        let is_name =
            |name: &str| holdfast_config::is_cluster_id(name) && name.starts_with(char::is_alphanumeric);
        let parts = text.split_once('=').filter(|(name, _)| is_name(name));
        let member = parts
            .and_then(|(name, address)| Some(Self { name: name.to_owned(), address: address.parse().ok()? }));
        member.ok_or("must be a host name and an IP address, such as lns-1=10.0.0.1")
    }
}

pub(crate) fn parse_prefix(text: &str) -> Result<IpNet, &'static str> {
    text.parse()
        .or_else(|_| text.parse::<IpAddr>().map(IpNet::from))
        .map_err(|_| "must be an address or a prefix, such as 10.10.0.0/16")
}
