//! Works out which policy or attribute supplies each rate and filter of a login or a CoA-Request.
//!
//! Call these functions before [`Policies`] replaces the names with their values. They follow the same precedence.

use holdfast_config::radius_attributes::Direction;
use holdfast_lns::rows::service_sources::{self, Origin, Setting, Source};
use holdfast_lns::session_change::SessionSettingsChange;
use holdfast_lns::subscriber_profile::SubscriberProfile;

use super::Policies;

/// The settings of each direction, upstream first.
pub(super) const LIMITS: [[Setting; 2]; 2] =
    [[Setting::RateUp, Setting::LinePercentUp], [Setting::RateDown, Setting::LinePercentDown]];

/// Adds the sources to a login's grant. `local` is the origin if RADIUS is not.
pub fn store(policies: &Policies, profile: &mut SubscriberProfile, local: Origin) {
    let origin = if profile.grant.identity.server_group.is_empty() { local } else { Origin::AccessAccept };
    let sources = of_profile(policies, profile, origin);
    service_sources::store(&mut profile.grant, sources);
}

/// The sources for a profile that `origin` has requested.
pub(super) fn of_profile(policies: &Policies, profile: &SubscriberProfile, origin: Origin) -> Vec<Source> {
    let service = &profile.grant.service;
    let mut found = SourceList { policies, sources: Vec::new(), first_policy: [None; 2] };
    found.add_if(service.rate_up > 0, Setting::RateUp, origin, "");
    found.add_if(service.rate_down > 0, Setting::RateDown, origin, "");
    let (up, down) = (&service.policy, &profile.policy_down);
    let is_split = !up.is_empty() && !down.is_empty() && up != down;
    for (name, direction) in [(up, Direction::Up), (down, Direction::Down)] {
        if !name.is_empty() {
            found.add_name(name, is_split.then_some(direction), origin);
        }
    }
    service.filters.iter().for_each(|name| found.add_name(name, None, origin));
    let default = policies.default.as_ref().filter(|_| matches!(origin, Origin::AccessAccept | Origin::User));
    for direction in [Direction::Up, Direction::Down] {
        if let Some(name) = default.filter(|_| found.first_policy[direction as usize].is_none()) {
            found.add_name(name, Some(direction), Origin::DefaultPolicy);
        }
    }
    // A limit that a policy gets later applies in these directions. The line percentage has the source of the rate,
    // unless it has its own, which a CoA-Request must therefore replace.
    for ([rate, line], first) in LIMITS.into_iter().zip(found.first_policy) {
        let Some((named_by, policy)) = first else { continue };
        let has_other_rate = found.sources.iter().any(|it| it.setting == rate && it.policy != policy);
        found.add_if(true, rate, named_by, policy);
        found.add_if(has_other_rate || origin == Origin::Coa, line, named_by, policy);
    }
    found.sources
}

/// The sources for what a CoA-Request changes.
pub fn of_change(policies: &Policies, change: &SessionSettingsChange) -> Vec<Source> {
    let mut sources = of_profile(policies, &super::requested_by(change), Origin::Coa);
    // A limit that RADIUS has lifted must not return with the policy's rates.
    let lifted = [(change.rate_up, Setting::RateUp), (change.rate_down, Setting::RateDown)];
    let lifted = lifted.into_iter().filter(|(rate, _)| *rate == Some(0));
    sources.extend(lifted.map(|(_, setting)| Source { setting, origin: Origin::Coa, policy: String::new() }));
    sources
}

/// Keeps the first source of each setting.
struct SourceList<'a> {
    policies: &'a Policies,
    sources: Vec<Source>,
    /// By direction.
    first_policy: [Option<(Origin, &'a str)>; 2],
}

impl SourceList<'_> {
    fn add_if(&mut self, is_set: bool, setting: Setting, origin: Origin, policy: &str) {
        if is_set && self.sources.iter().all(|known| known.setting != setting) {
            self.sources.push(Source { setting, origin, policy: policy.to_owned() });
        }
    }

    /// Adds what a policy or filter of this name supplies, in `only` one direction or in both.
    fn add_name(&mut self, name: &str, only: Option<Direction>, origin: Origin) {
        let policies = self.policies;
        let (name, only, origin) = match (policies.resolve(name), &policies.fallback) {
            (Some((name, scope)), _) => (name, only.or(scope.direction), origin),
            (None, Some(fallback)) => (fallback.as_str(), only, Origin::UnknownPolicy),
            (None, None) => return,
        };
        let Some(policy) = policies.by_name.get(name) else {
            return self.add_if(true, Setting::Filter(name.to_owned()), origin, "");
        };
        if only != Some(Direction::Down) {
            self.first_policy[Direction::Up as usize].get_or_insert((origin, &policy.name));
            self.add_if(policy.rate_up > 0, Setting::RateUp, origin, name);
            self.add_if(policy.line_percent_up > 0, Setting::LinePercentUp, origin, name);
        }
        if only != Some(Direction::Up) {
            self.first_policy[Direction::Down as usize].get_or_insert((origin, &policy.name));
            self.add_if(policy.rate_down > 0, Setting::RateDown, origin, name);
            self.add_if(policy.line_percent_down > 0, Setting::LinePercentDown, origin, name);
        }
        for filter in &policy.filters {
            self.add_if(true, Setting::Filter(filter.clone()), origin, name);
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::records::Service;

    use holdfast_lns::subscriber_profile::SubscriberProfile;

    use super::*;

    /// Each policy has its own rates and its own filter, so the values of a login reveal their sources.
    #[test]
    fn sources_agree_with_the_values_for_every_combination_of_names() {
        let names = ["", "a", "b", "default", "fallback"];
        let section = |at: usize| {
            let name = names[at];
            format!(
                "[[filter]]\nname = 'of-{name}'\nrules = ['deny in tcp from any to any 25']\n\
                 [[policy]]\nname = '{name}'\nrate_up = '{at}M'\nrate_down = '{at}M'\nfilters = ['of-{name}']\n"
            )
        };
        let aaa = "[aaa]\ndefault_policy = 'default'\nunknown_policy = 'fallback'\n";
        let policies = Policies::of(&holdfast_config::test_config::with(
            &(String::from_iter((1..5).map(section)) + aaa),
        ));
        let source = |setting, policy: &str| {
            let origin = match policy {
                "default" => Origin::DefaultPolicy,
                "fallback" => Origin::UnknownPolicy,
                _ => Origin::AccessAccept,
            };
            Source { setting, origin, policy: policy.to_owned() }
        };
        let named = ["", "a", "b", "a.in", "b.out", "unknown"];
        for case in 0..6 * 6 * 6 * 2 {
            let [policy, policy_down, filter] = [1, 6, 36].map(|step| named[case / step % 6].to_owned());
            let filters = Vec::from_iter(Some(filter).filter(|name| !name.is_empty()));
            let mut profile = SubscriberProfile { policy_down, ..SubscriberProfile::default() };
            profile.grant.service =
                Service { policy, filters, rate_up: case as u64 / 216, ..Default::default() };
            let service = (profile.grant.service.clone(), profile.policy_down.clone());
            let mut found = of_profile(&policies, &profile, Origin::AccessAccept);
            found.retain(|it| it.setting != Setting::LinePercentUp);
            policies.complete_login(&mut profile).expect("there is a fallback");
            let rates = [
                (Setting::RateUp, profile.grant.service.rate_up),
                (Setting::RateDown, profile.grant.service.rate_down),
            ];
            let mut expected =
                rates.map(|(setting, rate)| source(setting, names[rate as usize / 1_000_000])).to_vec();
            for (filter, _) in profile.grant.service.filters.iter().filter_map(|name| policies.resolve(name))
            {
                expected.push(source(Setting::Filter(filter.to_owned()), &filter[3..]));
            }
            let is_same =
                found.iter().all(|it| expected.contains(it)) && expected.iter().all(|it| found.contains(it));
            assert!(is_same, "{service:?}: {found:?}");
        }
    }
}
