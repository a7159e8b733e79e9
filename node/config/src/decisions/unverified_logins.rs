//! Decides which user names can get an unverified session.

use std::collections::BTreeSet;

use holdfast_telemetry::names::eq_folded;

use crate::{Config, DEFAULT_VRF, LacConfig};

impl Config {
    /// Why a name gets no unverified session from this profile. The caller must also check a `[[user]]` of that name.
    pub fn unverified_obstacle(&self, lac: &LacConfig, name: &[u8]) -> Option<&'static str> {
        let realm = self.login.realm_of(name).unwrap_or_default();
        if name.is_empty() || !lac.unverified.realms.iter().any(|it| eq_folded(realm, it.as_bytes())) {
            return Some("its realm is not in unverified_realms");
        }
        self.obstacle_in_listed_realm(lac, name)
    }

    pub(crate) fn obstacle_in_listed_realm(&self, lac: &LacConfig, name: &[u8]) -> Option<&'static str> {
        let is_private = |name: &[u8]| {
            self.realm_of(name).is_some_and(|realm| {
                !realm.allows_vrf(DEFAULT_VRF) || realm.vrf.as_ref().is_some_and(|vrf| vrf != DEFAULT_VRF)
            })
        };
        Some(match () {
            () if self.forward(&lac.name, Some(name)).is_some() => "a [[forward]] switches it",
            // With `strip_realm`, the account is in the default realm.
            () if is_private(name) || is_private(&self.login.radius_name(name)) => "its realm is in a VRF",
            () if self.selects_vrf(self.aaa.default_policy.as_deref()) => "[aaa] default_policy has a VRF",
            () if self.radius_may_select_vrf(lac, name) => {
                "RADIUS may select a VRF for it; if it never does, give its realm, or [login] default_realm, a [[realm]] with \
                 its radius groups and allowed_vrfs = [\"default\"]"
            }
            () => return None,
        })
    }

    /// An unverified session would put such a line on the Internet.
    fn radius_may_select_vrf(&self, lac: &LacConfig, name: &[u8]) -> bool {
        let realm = self.realm_of(name);
        !self.radius_groups(&lac.name, name).is_empty()
            && self.vrfs.iter().any(|vrf| realm.is_none_or(|realm| realm.allows_vrf(&vrf.name)))
    }

    /// How many rejected logins may have a session. CPEs with wrong passwords are always online, so they get at most
    /// half of what an outage needs.
    pub fn max_rejected(&self) -> usize {
        let profiles = || self.lacs.iter().map(|lac| &lac.unverified);
        let of_rejected =
            BTreeSet::from_iter(profiles().filter(|it| it.reject_policy.is_some()).map(|it| &it.pool));
        let of_outages =
            BTreeSet::from_iter(profiles().filter(|it| it.outage_policy.is_some()).map(|it| &it.pool));
        let room = of_outages.into_iter().map(|name| {
            let shared = name.iter().filter(|_| of_rejected.contains(name));
            let prefixes =
                shared.filter_map(|name| self.default_space().pool(name)).flat_map(|pool| &pool.prefixes);
            let addresses = prefixes.map(|net| 1 << (32 - net.prefix_len())).reduce(usize::saturating_add);
            addresses.unwrap_or(usize::MAX).min(self.login.max_unverified) / 2
        });
        room.fold(self.login.max_rejected, usize::min)
    }

    /// Whether the policy of this name puts its sessions into a VRF.
    pub fn selects_vrf(&self, policy: Option<&str>) -> bool {
        let policy = policy.and_then(|name| self.policies.iter().find(|it| it.name == name));
        policy.and_then(|it| it.vrf.as_ref()).is_some_and(|vrf| vrf != DEFAULT_VRF)
    }

    /// Whether a name gets the `outage_policy` of this profile while RADIUS is down.
    pub fn has_outage_policy(&self, lac: &str, name: &[u8]) -> bool {
        let lac = self.lac_named(lac).filter(|lac| lac.unverified.outage_policy.is_some());
        lac.is_some_and(|lac| {
            self.unverified_obstacle(lac, name).is_none() && !self.radius_groups(&lac.name, name).is_empty()
        })
    }
}
