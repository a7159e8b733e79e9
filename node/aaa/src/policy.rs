//! Applies the configured policies, which are named sets of rate limits, timeouts and filters, to logins and CoA
//! requests.

pub mod new_rates;
pub mod sources;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use holdfast_cluster::records::{Grant, Service};
use holdfast_config::radius_attributes::Direction;
use holdfast_config::{Config, FilterConfig, PolicyConfig};
use holdfast_lns::ipv6::cpe_options::CpeOptions;
use holdfast_lns::line_percent_and_overhead::LineRatePolicy;
use holdfast_lns::rows::multi_line::LineSettings;
use holdfast_lns::session_change::SessionSettingsChange;
use holdfast_lns::subscriber_profile::SubscriberProfile;

use super::filter_names::FilterScope;

/// The configured policies with the names of the filters and VRFs.
#[derive(Debug, Default)]
pub struct Policies {
    by_name: HashMap<String, PolicyConfig>,
    /// The options of the policies that have some.
    cpe_options: HashMap<String, Arc<CpeOptions>>,
    filters: HashSet<String>,
    vrfs: HashSet<String>,
    /// The policy that replaces an unknown name. With `None`, such a login is rejected.
    fallback: Option<String>,
    /// The policy for subscribers whose profile names none.
    default: Option<String>,
}

/// A profile names a policy or filter that is not configured. Rejecting the login is safer than allowing an
/// unrestricted session.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the configuration has no [[policy]] or [[filter]] {0:?}; add it, or set a fallback policy in [aaa] \
     unknown_policy"
)]
pub struct UnknownPolicy(pub String);

/// The names that a session's policy may stand for. A session with one policy for each direction stores `UP/DOWN`.
pub fn stored_names(stored: &str) -> impl Iterator<Item = &str> {
    std::iter::once(stored).chain(stored.split_once('/').into_iter().flat_map(<[&str; 2]>::from))
}

struct AppliedPolicies {
    /// The unknown names that the fallback policy replaced.
    unknown: Vec<String>,
    /// Whether a policy is named for the upload, and for the download.
    has_policy: [bool; 2],
}

impl Policies {
    /// Loads the policies; a reload creates a new instance. `fallback` names the policy that replaces unknown
    /// names.
    pub fn new(policies: &[PolicyConfig], filters: &[FilterConfig], fallback: Option<&str>) -> Self {
        let named = |policy: &PolicyConfig| (policy.name.clone(), policy.clone());
        Self {
            by_name: policies.iter().map(named).collect(),
            cpe_options: policies
                .iter()
                .filter_map(|it| Some((it.name.clone(), it.cpe_options()?.into())))
                .collect(),
            filters: filters.iter().map(|filter| filter.name.clone()).collect(),
            fallback: fallback.map(str::to_owned),
            default: None,
            vrfs: HashSet::new(),
        }
    }

    /// Loads the policies of a configuration, including its default and fallback policies.
    pub fn of(config: &Config) -> Self {
        let fallback = config.aaa.unknown_policy.as_deref();
        Self {
            default: config.aaa.default_policy.clone(),
            vrfs: config.vrfs.iter().map(|vrf| vrf.name.clone()).collect(),
            ..Self::new(&config.policies, &config.filters, fallback)
        }
    }

    /// Whether there is a policy or a filter of this name, with or without the suffix of a [`FilterScope`].
    pub fn knows(&self, name: &str) -> bool {
        self.resolve(name).is_some()
    }

    /// Returns the settings of the first policy with `multi_line` that a CoA change names. Call it before
    /// [`Self::complete_change`].
    pub fn line_settings(&self, change: &SessionSettingsChange) -> LineSettings {
        let mut line = LineSettings::default();
        self.named_in(change).for_each(|policy| apply_multi_line(&mut line, policy));
        line
    }

    /// Returns the policies that a CoA change names. Call it before [`Self::complete_change`].
    pub fn named_in(&self, change: &SessionSettingsChange) -> impl Iterator<Item = &PolicyConfig> {
        let names = change.policy.iter().chain(&change.policy_down).chain(change.filters.iter().flatten());
        names.filter_map(|name| self.by_name.get(self.resolve(name)?.0))
    }

    /// The options for a session's CPE: those of its present policy, or else those that it has logged in with. A CoA-Request
    /// that throttles a DS-Lite customer thus leaves the AFTR's name in place.
    pub fn cpe_options(&self, grant: &Grant) -> Option<&Arc<CpeOptions>> {
        let of_login = grant.ipv6.as_ref().map(|ipv6| ipv6.policy.as_str());
        [grant.service.policy.as_str()]
            .into_iter()
            .chain(of_login)
            .find_map(|name| self.cpe_options.get(name))
    }

    /// Whether this is the name of a `[[vrf]]` or of the default VRF.
    pub(crate) fn knows_vrf(&self, name: &str) -> bool {
        name == holdfast_config::DEFAULT_VRF || self.vrfs.contains(name)
    }

    /// Returns whether `[aaa] unknown_policy` is set.
    pub(crate) fn has_fallback(&self) -> bool {
        self.fallback.is_some()
    }

    /// Splits a name into the configured policy or filter name and the scope of its suffix.
    pub fn resolve<'n>(&self, name: &'n str) -> Option<(&'n str, FilterScope)> {
        FilterScope::resolve(name, |name| self.by_name.contains_key(name) || self.filters.contains(name))
    }

    /// Like [`Self::complete`], but also applies `[aaa] default_policy` to each direction that has no policy.
    pub fn complete_login(&self, profile: &mut SubscriberProfile) -> Result<Vec<String>, UnknownPolicy> {
        let AppliedPolicies { unknown, has_policy } = self.apply(profile)?;
        let scope = match has_policy {
            [true, true] => return Ok(unknown),
            [true, false] => FilterScope::both_families(Direction::Down),
            [false, true] => FilterScope::both_families(Direction::Up),
            [false, false] => FilterScope::ALL,
        };
        if let Some(default) = self.default.as_ref().and_then(|name| self.by_name.get(name)) {
            apply_policy(profile, default, scope.direction);
            profile.vrf.of_default_policy =
                profile.vrf.of_default_policy.take().or_else(|| default.vrf.clone());
            for filter in &default.filters {
                self.add_filter(&mut profile.grant.service.filters, scope.name(filter));
            }
        }
        Ok(unknown)
    }

    /// Fills in a profile from the policies that it names directly or through Filter-Id. The profile's own
    /// values take precedence, followed by the policies in order. The resulting filters are those of the
    /// policies and those named by Filter-Id, in the order in which they are named.
    ///
    /// Returns the unknown names that the fallback policy replaced.
    pub fn complete(&self, profile: &mut SubscriberProfile) -> Result<Vec<String>, UnknownPolicy> {
        self.apply(profile).map(|completed| completed.unknown)
    }

    fn apply(&self, profile: &mut SubscriberProfile) -> Result<AppliedPolicies, UnknownPolicy> {
        let service = &mut profile.grant.service;
        let up = std::mem::take(&mut service.policy);
        let down = std::mem::take(&mut profile.policy_down);
        let by_filter_id = std::mem::take(&mut service.filters);
        let own = match (up.is_empty(), down.is_empty()) {
            (true, true) => vec![],
            (true, false) => vec![(down, None)],
            (false, false) if up != down => vec![(up, Some(Direction::Up)), (down, Some(Direction::Down))],
            (false, _) => vec![(up, None)],
        };
        let named = own.into_iter().chain(by_filter_id.into_iter().map(|name| (name, None)));
        let (mut filters, mut unknown) = (Vec::new(), Vec::new());
        let mut has_policy = [false; 2];
        for (name, direction) in named {
            let resolved = self.resolve(&name);
            let (name, scope) = match (resolved, &self.fallback) {
                (Some(known), _) => known,
                (None, Some(fallback)) => {
                    unknown.push(name.clone());
                    (fallback.as_str(), FilterScope::ALL)
                }
                (None, None) => return Err(UnknownPolicy(name)),
            };
            let filter_names = match self.by_name.get(name) {
                Some(policy) => {
                    let direction = direction.or(scope.direction);
                    apply_policy(profile, policy, direction);
                    if resolved.is_some() {
                        profile.vrf.named.extend(policy.vrf.clone());
                    } else {
                        // A misspelled name must not take a subscriber out of the realm's VRF.
                        profile.vrf.of_default_policy.clone_from(&policy.vrf);
                        profile.vrf.of_routes.extend(policy.vrf.clone());
                    }
                    has_policy[Direction::Up as usize] |= direction != Some(Direction::Down);
                    has_policy[Direction::Down as usize] |= direction != Some(Direction::Up);
                    policy.filters.iter().map(|filter| scope.name(filter)).collect()
                }
                None => vec![scope.name(name)],
            };
            for name in filter_names {
                self.add_filter(&mut filters, name);
            }
        }
        profile.grant.service.filters = filters;
        Ok(AppliedPolicies { unknown, has_policy })
    }

    /// Adds a filter name unless it is already listed. Entries for both directions are merged into one name
    /// without a suffix, which every release understands.
    pub(crate) fn add_filter(&self, filters: &mut Vec<String>, name: String) {
        let (plain, scope) = self.resolve(&name).unwrap_or((&name, FilterScope::ALL));
        let halves = [Direction::Up, Direction::Down].map(FilterScope::both_families);
        let is_other_half = |listed: &String| {
            let is_half =
                |(own, other): (&str, FilterScope)| own == plain && other != scope && halves.contains(&other);
            halves.contains(&scope) && self.resolve(listed).is_some_and(is_half)
        };
        match filters.iter().position(is_other_half) {
            _ if filters.iter().any(|listed| listed == plain || *listed == name) => {}
            Some(at) => plain.clone_into(&mut filters[at]),
            None => filters.push(name),
        }
    }

    /// Expands the policies and filters that a CoA change names. Their filters replace the session's filters.
    /// A policy's rates replace the session's rates, unless the change sets rates explicitly. If only filters
    /// are named, the rates stay unchanged.
    ///
    /// An unknown name is an error even with a fallback policy, so the server gets a NAK and the session is
    /// unchanged.
    pub fn complete_change(&self, change: &mut SessionSettingsChange) -> Result<(), UnknownPolicy> {
        if change.policy.is_none() && change.policy_down.is_none() && change.filters.is_none() {
            return Ok(());
        }
        let mut profile = requested_by(change);
        change.policy_down = None;
        let AppliedPolicies { mut unknown, has_policy: [up, down] } = self.apply(&mut profile)?;
        if let Some(name) = unknown.pop() {
            return Err(UnknownPolicy(name));
        }
        let [line_up, line_down] = LineRatePolicy::of(&profile.grant);
        let Grant { service, session_timeout_s, idle_timeout_s, .. } = profile.grant;
        change.filters = Some(service.filters);
        if service.policy.is_empty() {
            return Ok(());
        }
        change.policy = Some(service.policy);
        if up {
            (change.rate_up, change.burst_up) = (Some(service.rate_up), Some(service.burst_up));
            change.line_up = Some(line_up);
        }
        if down {
            (change.rate_down, change.burst_down) = (Some(service.rate_down), Some(service.burst_down));
            change.line_down = Some(line_down);
        }
        change.grant.session_timeout_s = change.grant.session_timeout_s.or(session_timeout_s);
        change.grant.idle_timeout_s = change.grant.idle_timeout_s.or(idle_timeout_s);
        Ok(())
    }
}

/// The policies, filters and rates of a CoA change, as a login would have them.
fn requested_by(change: &SessionSettingsChange) -> SubscriberProfile {
    let service = Service {
        policy: change.policy.clone().unwrap_or_default(),
        filters: change.filters.clone().unwrap_or_default(),
        rate_up: change.rate_up.unwrap_or(0),
        rate_down: change.rate_down.unwrap_or(0),
        burst_up: change.burst_up.unwrap_or(0),
        burst_down: change.burst_down.unwrap_or(0),
        ..Service::default()
    };
    let (grant, policy_down) =
        (Grant { service, ..Grant::default() }, change.policy_down.clone().unwrap_or_default());
    SubscriberProfile { grant, policy_down, ..SubscriberProfile::default() }
}

/// The first policy with `multi_line` decides.
fn apply_multi_line(line: &mut LineSettings, policy: &PolicyConfig) {
    if line.metric.is_none() {
        (line.metric, line.bond) = (policy.line_metric(), policy.bond());
    }
}

/// Copies a policy's values into the unset fields of a profile, for one `direction` or, with `None`, for
/// both.
fn apply_policy(profile: &mut SubscriberProfile, policy: &PolicyConfig, direction: Option<Direction>) {
    let (service, grant_lines) =
        (&mut profile.grant.service, [&mut profile.grant.line_up, &mut profile.grant.line_down]);
    if service.policy.is_empty() {
        service.policy.clone_from(&policy.name);
    } else if direction == Some(Direction::Down) && service.policy != policy.name {
        // The directions have different policies, so the session shows both names.
        service.policy = format!("{}/{}", service.policy, policy.name);
    }
    if direction != Some(Direction::Down) && service.rate_up == 0 {
        (service.rate_up, service.burst_up) = (policy.rate_up, policy.burst_up);
    }
    if direction != Some(Direction::Up) && service.rate_down == 0 {
        (service.rate_down, service.burst_down) = (policy.rate_down, policy.burst_down);
    }
    for ((own, rate), other) in
        grant_lines.into_iter().zip(policy.line_rates()).zip([Direction::Down, Direction::Up])
    {
        *own = own.or(rate.to_row().filter(|_| direction != Some(other)));
    }
    apply_multi_line(&mut profile.line, policy);
    profile.declines_ipv4 |= !policy.ipv4;
    if policy.cpe_options().is_some() && profile.grant.ipv6.as_ref().is_none_or(|ipv6| ipv6.policy.is_empty())
    {
        profile.grant.ipv6.get_or_insert_default().policy.clone_from(&policy.name);
    }
    for (own, timeout) in [
        (&mut profile.grant.session_timeout_s, policy.session_timeout),
        (&mut profile.grant.idle_timeout_s, policy.idle_timeout),
    ] {
        let of_policy = u32::try_from(timeout.as_secs()).unwrap_or(u32::MAX);
        *own = own.iter().copied().chain([of_policy]).find(|seconds| *seconds > 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policies() -> Policies {
        let config = holdfast_config::test_config::with(
            "[[policy]]\nname = 'basic'\nrate_up = '1M'\nrate_down = '10M'\nburst_down = 4000\n\
             filters = ['no-mail']\nidle_timeout = '10m'\n\
             [[policy]]\nname = 'fast'\nrate_up = '9M'\nrate_down = '90M'\nburst_down = 4000\n\
             filters = ['no-mail']\n\
             [[filter]]\nname = 'no-mail'\nrules = []\n[[filter]]\nname = 'garden'\nrules = []\n",
        );
        Policies::of(&config)
    }

    fn profile(policy: &str, filters: &[&str], rate_up: u64) -> SubscriberProfile {
        let service = Service {
            policy: policy.to_owned(),
            filters: filters.iter().map(|name| (*name).to_owned()).collect(),
            rate_up,
            ..Service::default()
        };
        SubscriberProfile { grant: Grant { service, ..Grant::default() }, ..SubscriberProfile::default() }
    }

    #[test]
    fn policy_fills_only_unset_profile_fields() {
        let mut own = profile("basic", &[], 7_000);
        policies().complete(&mut own).expect("policy exists");
        let service = &own.grant.service;
        assert_eq!(
            (service.rate_up, service.rate_down, service.burst_down, own.grant.idle_timeout_s()),
            (7_000, 10_000_000, 4_000, 600)
        );
        let mut both = profile("", &["fast", "basic"], 0);
        policies().complete(&mut both).expect("policies exist");
        assert_eq!((both.grant.service.rate_up, both.grant.idle_timeout_s()), (9_000_000, 600));
        assert_eq!(both.grant.service.policy, "fast");
    }

    #[test]
    fn policy_filters_and_named_filters_are_combined() {
        for (policy, named, expected) in [
            ("basic", &[][..], &["no-mail"][..]),
            ("", &["garden"], &["garden"]),
            ("basic", &["garden"], &["no-mail", "garden"]),
            ("", &["garden", "fast", "basic", "garden"], &["garden", "no-mail"]),
        ] {
            let mut profile = profile(policy, named, 0);
            policies().complete(&mut profile).expect("policies exist");
            assert_eq!(profile.grant.service.filters, expected, "{policy} {named:?}");
        }
        let mut filter_as_policy = profile("", &["garden"], 0);
        policies().complete(&mut filter_as_policy).expect("policy exists");
        assert_eq!(
            (filter_as_policy.grant.service.policy.as_str(), filter_as_policy.grant.service.rate_up),
            ("", 0)
        );
    }

    #[test]
    fn coa_policy_change_replaces_rates_but_filter_change_does_not() {
        let named = |names: &[&str]| SessionSettingsChange {
            filters: Some(names.iter().map(|name| (*name).to_owned()).collect()),
            grant: Grant { session_timeout_s: Some(9), ..Grant::default() },
            ..SessionSettingsChange::default()
        };
        let mut change = named(&["basic"]);
        policies().complete_change(&mut change).expect("policy exists");
        let timeouts = (change.grant.session_timeout_s, change.grant.idle_timeout_s);
        assert_eq!((change.rate_up, change.rate_down), (Some(1_000_000), Some(10_000_000)));
        assert_eq!(timeouts, (Some(9), Some(600)));
        assert_eq!(
            (change.policy.as_deref(), change.filters),
            (Some("basic"), Some(vec!["no-mail".to_owned()]))
        );
        let mut download = named(&["basic.out"]);
        policies().complete_change(&mut download).expect("policy exists");
        assert_eq!((download.rate_up, download.rate_down), (None, Some(10_000_000)));
        let mut garden = named(&["garden"]);
        policies().complete_change(&mut garden).expect("policy exists");
        assert_eq!(
            (garden.rate_up, garden.rate_down, garden.policy.clone()),
            (None, None, None),
            "unchanged"
        );
        assert_eq!(garden.filters, Some(vec!["garden".to_owned()]));
        assert!(policies().complete_change(&mut named(&["gold"])).is_err());
        let mut plain = SessionSettingsChange { rate_up: Some(5), ..SessionSettingsChange::default() };
        policies().complete_change(&mut plain).expect("no policy named");
        assert_eq!(plain.rate_down, None, "stays");
    }

    #[test]
    fn unknown_policy_is_named_in_the_error() {
        let unknown = UnknownPolicy("gold".to_owned());
        assert_eq!(policies().complete(&mut profile("gold", &[], 0)), Err(unknown.clone()));
        assert_eq!(policies().complete(&mut profile("", &["basic", "gold"], 0)), Err(unknown));
        let mut none = profile("", &[], 0);
        assert_eq!(policies().complete(&mut none), Ok(vec![]));
        assert_eq!(none, profile("", &[], 0));
    }

    #[test]
    fn fallback_policy_replaces_unknown_names_at_login_but_not_in_coa() {
        let policies = Policies { fallback: Some("basic".to_owned()), ..policies() };
        for (policy, filters, unknown, expected) in [
            ("gold", &[][..], &["gold"][..], ("basic", 1_000_000)),
            ("fast", &["acl-100"], &["acl-100"], ("fast", 9_000_000)),
            ("gold", &["fast", "acl-100"], &["gold", "acl-100"], ("basic", 1_000_000)),
        ] {
            let mut profile = profile(policy, filters, 0);
            assert_eq!(policies.complete(&mut profile).expect("the login is accepted"), unknown);
            let service = &profile.grant.service;
            assert_eq!((service.policy.as_str(), service.rate_up), expected, "{policy} {filters:?}");
            assert_eq!(service.filters, ["no-mail"]);
        }
        let mut change =
            SessionSettingsChange { policy: Some("gold".to_owned()), ..SessionSettingsChange::default() };
        let refused = Err(UnknownPolicy("gold".to_owned()));
        assert_eq!(policies.complete_change(&mut change), refused, "a change is refused");
    }

    #[test]
    fn each_direction_may_have_a_policy_of_its_own() {
        let mut both = profile("basic", &[], 0);
        both.policy_down = "fast".to_owned();
        policies().complete(&mut both).expect("policies exist");
        let service = &both.grant.service;
        assert_eq!((service.rate_up, service.rate_down), (1_000_000, 90_000_000));
        assert_eq!((service.policy.as_str(), both.policy_down.as_str()), ("basic/fast", ""));
        let mut change = SessionSettingsChange {
            policy: Some("fast".to_owned()),
            policy_down: Some("basic".to_owned()),
            ..SessionSettingsChange::default()
        };
        policies().complete_change(&mut change).expect("policies exist");
        assert_eq!((change.rate_up, change.rate_down), (Some(9_000_000), Some(10_000_000)));
        assert_eq!((change.policy.as_deref(), change.policy_down), (Some("fast/basic"), None));
    }
}
