//! Decides whether the server group that has accepted a login is entitled to put it into its VRF, and warns about the
//! settings that lead to such rejections. See docs/vrfs.md.
//!
//! A subscriber can type any realm. The realm therefore counts only if the server has seen it, or serves no other VRF.

use std::collections::BTreeSet;

use holdfast_lns::rows::vrf::VrfSettings;

use crate::sections::aaa_radius_realm::DEFAULT_GROUP;
use crate::{Config, DEFAULT_VRF, LocalUse, RadiusConfig, RealmConfig};

/// Why the Access-Accept of a server group does not prove that a login belongs into a VRF.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotEntitled {
    #[error(
        "[login] strip_realm hides the realm {realm:?} from the RADIUS group {group:?}, which also serves other names, \
         so the typed realm cannot decide the VRF; let RADIUS name the VRF, give the realm its own servers that \
         [aaa] radius leaves out, or remove strip_realm"
    )]
    UnseenRealm { realm: String, group: String },
    #[error(
        "the RADIUS group {group:?} may not select a VRF beyond allowed_vrfs of the realm {realm:?}, also where [aaa] \
         radius, [[lac]] radius or another [[realm]] radius selects it; use separate groups, or extend allowed_vrfs"
    )]
    LimitedGroup { realm: String, group: String },
    #[error(
        "the RADIUS group {group:?} is not in [aaa] radius and may be a reseller's, so it may not select the VRF \
         {vrf:?}; list that VRF in allowed_vrfs of the subscriber's [[realm]], or the group in [aaa] radius"
    )]
    ForeignGroup { vrf: String, group: String },
}

/// A RADIUS server group, with the settings that send logins to it.
#[derive(Clone, Copy, Debug)]
pub struct ServerGroup<'c> {
    config: &'c Config,
    name: &'c str,
}

impl<'c> ServerGroup<'c> {
    pub fn new(config: &'c Config, name: &'c str) -> Self {
        Self { config, name }
    }

    /// Checks the `vrf` that `settings` select for `user`, whom this group has accepted. A local user has no group, and
    /// always passes.
    ///
    /// # Errors
    /// The login must be rejected.
    pub fn check_vrf(self, user: &[u8], vrf: &str, settings: &VrfSettings) -> Result<(), NotEntitled> {
        if self.config.vrfs.is_empty() {
            return Ok(());
        }
        let typed = self.config.realm_of(user);
        let is_ordinary = vrf == settings.of_default_policy.as_deref().unwrap_or(DEFAULT_VRF);
        let is_named = !settings.named.is_empty();
        // A server can reach the VRF of `unknown_policy` with any made-up name.
        let is_open_to_all = is_ordinary && (vrf == DEFAULT_VRF || Some(vrf) == self.vrf_of_default_policy());
        if !is_open_to_all && typed.is_none_or(|realm| realm.allowed_vrfs.is_none()) {
            let is_own = vrf == DEFAULT_VRF || typed.is_some_and(|realm| realm.vrf.as_deref() == Some(vrf));
            match &self.limiting_realms()[..] {
                [] if !is_own && self.config.is_foreign_group(self.name) => {
                    return Err(NotEntitled::ForeignGroup {
                        vrf: vrf.to_owned(),
                        group: self.name.to_owned(),
                    });
                }
                limits @ [realm, ..] if !limits.iter().any(|realm| realm.allows_vrf(vrf)) => {
                    return Err(self.limited(realm));
                }
                _ => {}
            }
        }
        let entered = typed.filter(|realm| !is_named && !is_ordinary && self.cannot_verify(realm));
        let left = self.substituted_realm().filter(|realm| {
            !realm.allows_vrf(vrf) || (!is_named && realm.vrf.as_ref().is_some_and(|own| own != vrf))
        });
        entered.or(left).map_or(Ok(()), |realm| Err(self.unseen(realm)))
    }

    fn vrf_of_default_policy(self) -> Option<&'c str> {
        self.config.vrfs_of_policies().get(self.config.aaa.default_policy.as_deref()?).copied()
    }

    fn is_in(self, groups: &[String]) -> bool {
        groups.iter().any(|group| group == self.name)
    }

    fn is_first_in(self, groups: &[String]) -> bool {
        groups.first().is_some_and(|group| group == self.name)
    }

    fn realms(self) -> impl Iterator<Item = &'c RealmConfig> {
        self.config.realms.iter().filter(move |realm| self.is_in(&realm.radius))
    }

    /// Whether this is the operator's own group, whichever realms also use it.
    fn is_main(self) -> bool {
        let Config { aaa, radius, .. } = self.config;
        let authenticates =
            |group: &&String| radius.iter().any(|server| server.auth_port != 0 && server.group == **group);
        self.name == DEFAULT_GROUP
            || aaa.radius.iter().find(authenticates).is_some_and(|first| first == self.name)
    }

    /// Whether a name without a `[[realm]]` can reach the group.
    fn gets_other_names(self) -> bool {
        self.config.lacs.iter().any(|lac| self.is_in(lac.radius.as_ref().unwrap_or(&self.config.aaa.radius)))
    }

    /// Whether the group is in a list for such names.
    fn is_listed(self) -> bool {
        let Config { aaa, lacs, .. } = self.config;
        let lists = lacs.iter().filter_map(|lac| lac.radius.as_ref());
        lists.chain([&aaa.radius]).any(|list| self.is_in(list))
    }

    /// The realms whose `allowed_vrfs` apply to the group's other logins too. Empty if the group is not limited.
    fn limiting_realms(self) -> Vec<&'c RealmConfig> {
        let mut owners = Vec::from_iter(self.realms().filter(|realm| self.is_first_in(&realm.radius)));
        if owners.is_empty() && !self.is_listed() {
            // The backup of a reseller's group.
            owners.extend(self.realms().filter(|realm| !Self::new(self.config, &realm.radius[0]).is_main()));
        }
        let is_limited = !self.is_main() && owners.iter().all(|realm| realm.allowed_vrfs.is_some());
        if is_limited { owners } else { Vec::new() }
    }

    /// This group and those with which it shares an authentication server, and therefore its accounts.
    fn with_same_accounts(self) -> impl Iterator<Item = Self> {
        let servers = self.config.radius.iter().filter(|server| server.auth_port != 0);
        let endpoint = |server: &RadiusConfig| (server.host.clone(), server.auth_port);
        let own = Vec::from_iter(servers.clone().filter(|server| server.group == self.name).map(endpoint));
        let shared = servers.filter(move |server| own.contains(&endpoint(server)));
        shared.map(move |server| Self::new(self.config, &server.group))
    }

    /// The `[[realm]]` that the group sees in place of any typed realm, if the group has its accounts.
    fn substituted_realm(self) -> Option<&'c RealmConfig> {
        let login = &self.config.login;
        let name = login.default_realm.as_ref().filter(|_| login.strip_realm)?;
        let realm = self.config.realms.iter().find(|realm| realm.name.eq_ignore_ascii_case(name))?;
        self.with_same_accounts().any(|group| group.is_in(&realm.radius)).then_some(realm)
    }

    /// Whether the group would accept the accounts of other VRFs under this realm.
    fn cannot_verify(self, realm: &RealmConfig) -> bool {
        let is_shared =
            |group: Self| group.gets_other_names() || group.realms().any(|other| other.vrf != realm.vrf);
        self.config.login.strip_realm
            && realm.vrf.is_some()
            && self.substituted_realm().is_none_or(|seen| seen.vrf != realm.vrf)
            && self.with_same_accounts().any(is_shared)
    }

    fn unseen(self, realm: &RealmConfig) -> NotEntitled {
        NotEntitled::UnseenRealm { realm: realm.name.clone(), group: self.name.to_owned() }
    }

    fn limited(self, realm: &RealmConfig) -> NotEntitled {
        NotEntitled::LimitedGroup { realm: realm.name.clone(), group: self.name.to_owned() }
    }

    /// The results of [`Self::check_vrf`] that the configuration makes possible.
    fn possible_rejections(self) -> Vec<NotEntitled> {
        let is_general = self.gets_other_names();
        let is_open = is_general || self.realms().any(|realm| realm.allowed_vrfs.is_none());
        let limiting = self.limiting_realms().into_iter().next().filter(|_| is_open);
        let left = self.substituted_realm().filter(|seen| {
            has_vrf_keys(seen) && (is_general || self.realms().any(|other| other.vrf != seen.vrf))
        });
        let unseen = self.realms().filter(|realm| self.cannot_verify(realm)).chain(left);
        let mut all = Vec::from_iter(unseen.map(|realm| self.unseen(realm)));
        all.extend(limiting.map(|realm| self.limited(realm)));
        all
    }

    /// Warns about a realm's group that may as well be the operator's own, so that its logins cannot be rejected.
    fn unchecked_use(self) -> Option<String> {
        // The operator's own realms have only the default VRF in their list, to get unverified sessions.
        let is_limited = |realm: &&RealmConfig| {
            self.is_first_in(&realm.radius)
                && realm.allowed_vrfs.as_ref().is_some_and(|it| *it != [DEFAULT_VRF])
        };
        let realm = self.realms().find(is_limited).filter(|_| self.is_main())?;
        (self.is_in(&self.config.aaa.radius) && self.gets_other_names()).then(|| {
            format!(
                "[aaa] radius includes the RADIUS group {:?} of the realm {:?}, so that \
                 group can give other subscribers any VRF, pool or policy, regardless of allowed_vrfs; list only your \
                 own groups in [aaa] radius, and give a realm with allowed_vrfs another group",
                self.name, realm.name
            )
        })
    }
}

fn has_vrf_keys(realm: &RealmConfig) -> bool {
    realm.vrf.is_some() || realm.allowed_vrfs.is_some()
}

pub(crate) fn warnings(config: &Config) -> Vec<String> {
    if config.aaa.local == LocalUse::Only {
        return Vec::new();
    }
    let mut warnings = Vec::from_iter(unknown_policy_warning(config));
    let servers = config.radius.iter().filter(|server| server.auth_port != 0);
    for name in BTreeSet::from_iter(servers.map(|server| &server.group)) {
        let group = ServerGroup::new(config, name);
        if !config.vrfs.is_empty() {
            warnings.extend(
                group.possible_rejections().iter().map(|why| format!("logins may be rejected: {why}")),
            );
        }
        warnings.extend(group.unchecked_use());
    }
    warnings
}

fn unknown_policy_warning(config: &Config) -> Option<String> {
    let vrf = *config.vrfs_of_policies().get(config.aaa.unknown_policy.as_deref()?)?;
    let mut others = config.realms.iter().filter(|realm| realm.vrf.as_ref().is_some_and(|own| own != vrf));
    let (realm, group) = others.find_map(|realm| Some((&realm.name, realm.radius.first()?)))?;
    Some(format!(
        "[aaa] unknown_policy selects the VRF {vrf:?}, but the realm {realm:?} has another one, so its logins are \
         rejected if the RADIUS group {group:?} names an unknown policy; remove unknown_policy, or let RADIUS name the \
         realm's VRF"
    ))
}
