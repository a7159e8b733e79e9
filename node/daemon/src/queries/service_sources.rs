//! Reports where the rate limits and filters of a session come from.

use holdfast_aaa::filter_names::FilterScope;
use holdfast_api::{LineLimit, SessionInfo, SessionSources, SettingOrigin, SettingSource};
use holdfast_cluster::records::{Quota, Service};
use holdfast_config::PolicyConfig;
use holdfast_control::actors::context::NodeHandles;
use holdfast_lns::rows::service_sources::{self, Origin, Setting, Source};
use holdfast_protocol::SessionIds;

pub(super) fn report(shared: &NodeHandles, ids: SessionIds, info: &SessionInfo) -> SessionSources {
    let row = shared.directory.session(ids.0, ids.1).map(|entry| entry.row).unwrap_or_default();
    let (service, quota) = (&row.grant.service, &row.grant.quota);
    if *service == Service::default() {
        return SessionSources::default();
    }
    let (config, stored) = (shared.config.load(), service_sources::of(&row.grant));
    let policy = config.policies.iter().find(|policy| policy.name == service.policy);
    Evidence { service, stored, quota: quota.as_deref(), policy, is_pseudowire: row.is_ethernet() }
        .report(info)
}

struct Evidence<'a> {
    service: &'a Service,
    stored: Vec<Source>,
    quota: Option<&'a Quota>,
    /// The session's policy as it is configured now.
    policy: Option<&'a PolicyConfig>,
    is_pseudowire: bool,
}

impl Evidence<'_> {
    fn report(&self, info: &SessionInfo) -> SessionSources {
        let rate = |limit: u64, line: &Option<LineLimit>, fixed, percent| {
            let follows_line = line
                .as_ref()
                .is_some_and(|it| it.speed_bits_per_second > 0 && it.fixed_bits_per_second != limit);
            self.source(if follows_line { percent } else { fixed }).filter(|_| limit > 0)
        };
        let filter = |name: &String| Some((name.clone(), self.source(Setting::Filter(name.clone()))?));
        SessionSources {
            rate_down: rate(
                info.rate_down_bits_per_second,
                &info.line_limit_down,
                Setting::RateDown,
                Setting::LinePercentDown,
            ),
            rate_up: rate(
                info.rate_up_bits_per_second,
                &info.line_limit_up,
                Setting::RateUp,
                Setting::LinePercentUp,
            ),
            filters: info.filters.iter().filter_map(filter).collect(),
        }
    }

    /// Here, the name of a filter may have the suffix of a direction.
    fn source(&self, setting: Setting) -> Option<SettingSource> {
        let found =
            self.of_quota(&setting).or_else(|| self.of_entry(&setting)).or_else(|| self.of_policy(&setting));
        found.map(|(origin, policy)| SettingSource { origin, policy: policy.to_owned() })
    }

    /// The quota policy is the source only of what it has changed.
    fn of_quota(&self, setting: &Setting) -> Option<(SettingOrigin, &str)> {
        let (quota, now) = (self.quota?, self.service);
        let own = quota.unthrottled.as_ref()?;
        let has_changed = match setting {
            Setting::RateUp => own.rate_up != now.rate_up,
            Setting::RateDown => own.rate_down != now.rate_down,
            Setting::LinePercentUp | Setting::LinePercentDown => false,
            Setting::Filter(name) => !own.filters.contains(name),
        };
        has_changed.then_some((SettingOrigin::QuotaPolicy, &quota.policy))
    }

    fn of_entry(&self, setting: &Setting) -> Option<(SettingOrigin, &str)> {
        let find = |setting: &Setting| self.stored.iter().find(|source| source.setting == *setting);
        let of_filter = |name: &str| find(&Setting::Filter(name.to_owned()));
        let source = match setting {
            Setting::Filter(name) => {
                of_filter(FilterScope::resolve(name, |name| of_filter(name).is_some())?.0)?
            }
            _ => find(setting)?,
        };
        let origin = match source.origin {
            Origin::AccessAccept => SettingOrigin::AccessAccept,
            Origin::Coa => SettingOrigin::Coa,
            Origin::User => SettingOrigin::User,
            Origin::Lac => SettingOrigin::Lac,
            Origin::Site => SettingOrigin::Site,
            Origin::DefaultPolicy => SettingOrigin::DefaultPolicy,
            Origin::UnknownPolicy => SettingOrigin::UnknownPolicy,
        };
        Some((origin, &source.policy))
    }

    /// A pseudowire has no other source. For a session that has logged in at an older table version, the policy is
    /// named only if it has this value.
    fn of_policy(&self, setting: &Setting) -> Option<(SettingOrigin, &str)> {
        if self.is_pseudowire {
            return Some((SettingOrigin::Pseudowire, &self.service.policy));
        }
        let policy = self.policy?;
        let has_value = match setting {
            Setting::RateUp => policy.rate_up == self.service.rate_up,
            Setting::RateDown => policy.rate_down == self.service.rate_down,
            Setting::LinePercentUp => policy.line_percent_up > 0,
            Setting::LinePercentDown => policy.line_percent_down > 0,
            Setting::Filter(name) => policy.filters.contains(name),
        };
        has_value.then_some((SettingOrigin::Unrecorded, &policy.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_stored_sources_a_policy_is_named_only_for_its_own_values() {
        let config = holdfast_config::test_config::with(
            "[[policy]]\nname = 'plan'\nrate_up = '1M'\nrate_down = '9M'\n",
        );
        let service = Service { rate_up: 1_000_000, rate_down: 5_000_000, ..Service::default() };
        let evidence = Evidence {
            service: &service,
            stored: Vec::new(),
            quota: None,
            policy: config.policies.first(),
            is_pseudowire: false,
        };
        let settings = [Setting::RateUp, Setting::RateDown, Setting::Filter("garden".to_owned())];
        assert_eq!(
            settings.map(|it| Some(evidence.source(it)?.policy)),
            [Some("plan".to_owned()), None, None]
        );
    }
}
