//! Finds what no single reply shows: networks that two users have, fixed networks inside pools, and pools that are too small.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_aaa::{Pools, PrefixAllocator};
use holdfast_config::{AddressSpace, Config, DEFAULT_VRF, PoolConfig};
use holdfast_lns::rows::ipv6::PrefixKind;
use holdfast_lns::subscriber_profile::{AddressAssignment, PrefixAssignment, SubscriberProfile};
use indexmap::IndexSet;
use ipnet::{IpNet, Ipv4Net};

use crate::report::Findings;
use crate::report::Verdict::Changed;

/// What a pool hands out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Address,
    Link,
    Delegated,
}

/// A fixed address, prefix or route. In this order, a network comes right before those inside it.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Claim {
    vrf: usize,
    /// Of a route. Routes with different metrics back each other up.
    metric: Option<u32>,
    net: IpNet,
    user: usize,
    line_group: Option<usize>,
}

/// The fixed networks and the pools of all accepted users.
#[derive(Debug, Default)]
pub(crate) struct Assignments {
    /// The names of VRFs and line groups.
    names: IndexSet<String>,
    claims: Vec<Claim>,
    /// The users of each pool, by its VRF. The default pool has no name.
    demand: BTreeMap<(usize, Kind, Option<String>), Vec<usize>>,
}

impl Assignments {
    pub(crate) fn add(&mut self, user: usize, profile: &SubscriberProfile) {
        let mut index = |name: &str| {
            self.names.get_index_of(name).unwrap_or_else(|| self.names.insert_full(name.to_owned()).0)
        };
        let vrf = index(profile.grant.vrf.as_ref().map_or(DEFAULT_VRF, |vrf| &vrf.name));
        let line_group = profile.line.group.as_deref().filter(|_| profile.line.metric.is_some()).map(index);
        let mut claim = |net: IpNet, metric| self.claims.push(Claim { vrf, metric, net, user, line_group });
        let mut draw = |kind, pool: &Option<String>| {
            self.demand.entry((vrf, kind, pool.clone())).or_default().push(user)
        };
        match &profile.ipv4 {
            Some(AddressAssignment::Fixed(address)) => claim(Ipv4Net::from(*address).into(), None),
            Some(AddressAssignment::Pool(pool)) => draw(Kind::Address, pool),
            None => {}
        }
        for (kind, source) in &profile.prefixes {
            match source {
                PrefixAssignment::Fixed(net) => claim((*net).into(), None),
                PrefixAssignment::Pool(pool) if *kind == PrefixKind::Link => draw(Kind::Link, pool),
                PrefixAssignment::Pool(pool) => draw(Kind::Delegated, pool),
            }
        }
        profile.routes.iter().for_each(|route| claim(route.net, Some(route.metric)));
    }

    /// `users` has the name of each user.
    pub(crate) fn check(mut self, config: &Config, users: &[String], findings: &mut Findings) {
        self.claims.sort_unstable();
        for space in config.spaces() {
            let Some(vrf) = self.names.get_index_of(space.name()) else { continue };
            let claims = &self.claims[self.claims.partition_point(|it| it.vrf < vrf)
                ..self.claims.partition_point(|it| it.vrf <= vrf)];
            find_shared(claims, users, findings);
            find_inside_pools(claims, space, findings);
            self.find_small_pools(vrf, space, findings);
        }
    }

    /// Users overflow along `next`, so a chain of pools must hold the users of every pool in it.
    fn find_small_pools(&self, vrf: usize, space: AddressSpace<'_>, findings: &mut Findings) {
        let pools = Vec::from_iter(space.pools().cloned());
        let mut sizes = BTreeMap::new();
        for pool in Pools::new(&pools, &[]).status(Duration::ZERO) {
            let is_drained = space.pool(&pool.name).is_some_and(|it| it.drain);
            sizes.insert((Kind::Address, pool.name), if is_drained { 0 } else { pool.size });
        }
        for pool in PrefixAllocator::new(&pools, &[]).status(Duration::ZERO) {
            sizes.insert((if pool.delegated { Kind::Delegated } else { Kind::Link }, pool.pool), pool.size);
        }
        let of_vrf = self.demand.iter().filter(|((own, ..), _)| *own == vrf);
        let chains = Vec::from_iter(
            of_vrf.map(|((_, kind, name), users)| (*kind, chain(space, *kind, name.as_deref()), users)),
        );
        for (kind, names, users) in chains.iter().filter(|(_, names, _)| !names.is_empty()) {
            let within = chains.iter().filter(|(other, theirs, _)| other == kind && theirs.is_subset(names));
            let demand: usize = within.map(|(.., users)| users.len()).sum();
            let size = names
                .iter()
                .filter_map(|name| sizes.get(&(*kind, (*name).to_owned())))
                .fold(0, |sum: u64, size| sum.saturating_add(*size));
            if demand as u64 > size {
                let names = Vec::from_iter(names.iter().map(|name| format!("{name:?}"))).join(" and ");
                let units = if *kind == Kind::Address { "addresses" } else { "prefixes" };
                let cause = format!(
                    "the pool {names} has {size} {units} for {demand} users, so not all can be online at once"
                );
                users.iter().for_each(|user| findings.add(*user, Changed, &*cause, ""));
            }
        }
    }
}

pub(crate) fn has_fixed_network(profile: &SubscriberProfile) -> bool {
    let mut alone = Assignments::default();
    alone.add(0, profile);
    !alone.claims.is_empty()
}

/// The names of the pools from which a user draws.
fn chain<'c>(space: AddressSpace<'c>, kind: Kind, name: Option<&str>) -> BTreeSet<&'c str> {
    let default =
        || space.ipv4_pools().find(|pool| pool.default && !pool.drain).filter(|_| kind == Kind::Address);
    let next = |pool: &&PoolConfig| space.pool(pool.next.as_deref().filter(|_| kind == Kind::Address)?);
    let pools = std::iter::successors(name.map_or_else(default, |name| space.pool(name)), next);
    // The chain may be a cycle.
    pools.take(space.pools().count()).map(|pool| pool.name.as_str()).collect()
}

fn find_shared(claims: &[Claim], users: &[String], findings: &mut Findings) {
    let mut widest: Option<&Claim> = None;
    for claim in claims {
        // The longest route wins, so only equal routes collide.
        let collides = |other: &&Claim| match claim.metric {
            Some(_) => other.metric == claim.metric && other.net == claim.net,
            None => other.metric.is_none() && other.net.contains(&claim.net),
        };
        let earlier = widest.filter(collides);
        widest = earlier.or(Some(claim));
        let routed_address = || {
            let at = claim
                .metric
                .and(claims.binary_search_by_key(&(None, claim.net), |it| (it.metric, it.net)).ok());
            at.map(|at| &claims[at])
        };
        let Some(other) = earlier.or_else(routed_address) else { continue };
        if other.user != claim.user && (claim.line_group.is_none() || claim.line_group != other.line_group) {
            let what = if other.metric.is_some() { "route" } else { "address or prefix" };
            for (own, other) in [(other, claim), (claim, other)] {
                let detail = format!("{}, with {}", own.net, users[other.user]);
                findings.add(own.user, Changed, format!("two users have the same {what}"), &detail);
            }
        }
    }
}

fn find_inside_pools(claims: &[Claim], space: AddressSpace<'_>, findings: &mut Findings) {
    let mut pools = IpNet::aggregate(&space.networks());
    pools.sort_unstable();
    for claim in claims {
        let after = pools.partition_point(|pool| *pool <= claim.net);
        if pools[..after].last().is_some_and(|pool| pool.contains(&claim.net)) {
            let cause = "a fixed network lies inside a pool, which may have given it to somebody else";
            findings.add(claim.user, Changed, cause, &claim.net.to_string());
        }
    }
}
