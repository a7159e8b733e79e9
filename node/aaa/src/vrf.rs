//! Selects the VRF of a login, and gives each VRF its own pools.

use std::net::IpAddr;
use std::time::Duration;

use holdfast_cluster::records::Vrf;
use holdfast_config::named_addresses::singles;
use holdfast_config::{AddressSpace, Config, DEFAULT_VRF, NotEntitled, ServerGroup};
use holdfast_dataplane::vrf::PerVrf;
use holdfast_lns::rows::vrf::VrfSettings;
use holdfast_lns::subscriber_profile::SubscriberProfile;

use crate::address_conflict::UserNameMatcher;
use crate::{Pools, PrefixAllocator};

/// Why a login gets no VRF. It never gets the default VRF instead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VrfError {
    #[error("the configuration has no [[vrf]] {0:?}; add it and reload")]
    Unknown(String),
    #[error(
        "the subscriber's attributes, realm, policies or routes name the two VRFs {0:?} and {1:?}; correct one of them"
    )]
    Conflict(String, String),
    #[error("the realm {realm:?} may not use the VRF {vrf:?}; correct the reply or [[realm]] allowed_vrfs")]
    NotAllowed { realm: String, vrf: String },
    #[error("this call has already logged in to another VRF; the subscriber must dial again")]
    Changed,
}

/// Why [`authorize`] rejects a login.
#[derive(Debug, thiserror::Error)]
pub enum VrfRefusal {
    #[error(transparent)]
    Selection(#[from] VrfError),
    #[error(transparent)]
    Entitlement(#[from] NotEntitled),
}

/// Grants a VRF to the login of `user`, whose policies must have been applied.
pub fn authorize<'c>(
    config: &'c Config,
    user: &[u8],
    profile: &mut SubscriberProfile,
) -> Result<AddressSpace<'c>, VrfRefusal> {
    let space = select(config, user, &profile.vrf)?;
    ServerGroup::new(config, &profile.grant.identity.server_group).check_vrf(
        user,
        space.name(),
        &profile.vrf,
    )?;
    profile.grant.vrf = space.vrf.map(|vrf| Box::new(Vrf { id: vrf.id.into(), name: vrf.name.clone() }));
    Ok(space)
}

/// The part of [`authorize`] that does not depend on the server group that has accepted the login.
pub fn select<'c>(
    config: &'c Config,
    user: &[u8],
    settings: &VrfSettings,
) -> Result<AddressSpace<'c>, VrfError> {
    let realm = config.realm_of(user);
    let name = settings.named.first().or_else(|| realm?.vrf.as_ref()).or(settings.of_default_policy.as_ref());
    let name = name.map_or(DEFAULT_VRF, String::as_str);
    if let Some(other) = settings.named.iter().chain(&settings.of_routes).find(|other| *other != name) {
        return Err(VrfError::Conflict(name.to_owned(), other.clone()));
    }
    if let Some(realm) = realm.filter(|realm| !realm.allows_vrf(name)) {
        return Err(VrfError::NotAllowed { realm: realm.name.clone(), vrf: name.to_owned() });
    }
    config.spaces().find(|space| space.name() == name).ok_or_else(|| VrfError::Unknown(name.to_owned()))
}

/// Tells the pools of all VRFs how long the table's clock has stood still within the last hold-down time.
pub fn set_table_pause(paused: Duration, pools: &mut PerVrf<Pools>, prefixes: &mut PerVrf<PrefixAllocator>) {
    pools.iter_mut().for_each(|(_, pools)| pools.hold_down.paused = paused);
    prefixes.iter_mut().for_each(|(_, prefixes)| prefixes.hold_down.paused = paused);
}

/// Applies a configuration to the pools of all VRFs. A removed VRF keeps only its hold-downs.
pub fn configure_pools(config: &Config, pools: &mut PerVrf<Pools>, prefixes: &mut PerVrf<PrefixAllocator>) {
    let is_removed = |vrf| config.space(vrf).is_none();
    pools.iter_mut().filter(|(vrf, _)| is_removed(*vrf)).for_each(|(_, pools)| pools.configure(&[], &[]));
    prefixes.iter_mut().filter(|(vrf, _)| is_removed(*vrf)).for_each(|(_, pools)| pools.configure(&[], &[]));
    let unverified =
        config.lacs.iter().filter_map(|lac| config.default_space().pool(lac.unverified.pool.as_ref()?));
    pools.default.unverified = unverified.clone().flat_map(|pool| pool.prefixes.clone()).collect();
    prefixes.default.unverified =
        unverified.flat_map(|pool| [&pool.ipv6.link[..], &pool.ipv6.delegated].concat()).collect();
    let (matcher, wait) = (UserNameMatcher::from_config(config), pools.default.isolation_wait());
    for (space, users) in config.users_by_space() {
        let own = Vec::from_iter(space.pools().cloned());
        let users = Vec::from_iter(users.into_iter().map(|(_, user)| user.clone()));
        let (pools, prefixes) = (pools.of(space.id()), prefixes.of(space.id()));
        (pools.vrf, prefixes.vrf) = (space.id(), space.id());
        (pools.named, prefixes.named) = Default::default();
        let routed = singles(users.iter().flat_map(|user| &user.routes).map(|route| route.net));
        for address in space.named_addresses().into_iter().chain(routed) {
            match address {
                IpAddr::V4(address) => pools.named.push(address),
                IpAddr::V6(address) => prefixes.named.push(address),
            }
        }
        pools.configure(&own, &users);
        pools.set_user_matcher(matcher.clone());
        pools.set_isolation_wait(wait);
        prefixes.configure(&own, &users);
        prefixes.set_user_matcher(matcher.clone());
        prefixes.set_isolation_wait(wait);
    }
}

#[cfg(test)]
mod tests;
