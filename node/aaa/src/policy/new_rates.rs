//! Works out the rates that an online session would get from its policies now. Rates from RADIUS stay.

use holdfast_cluster::records::SessionRow;
use holdfast_config::PolicyConfig;
use holdfast_lns::line_percent_and_overhead::LineRatePolicy;
use holdfast_lns::rows::service_sources::{self, Source};
use holdfast_lns::session_change::SessionSettingsChange;

use super::Policies;
use super::sources::LIMITS;

/// How a session's rates relate to those of its policies.
#[derive(Debug, PartialEq, Eq)]
pub enum RateUpdate {
    Current,
    Due(Box<SessionSettingsChange>),
    /// A rate differs, but may be from RADIUS, because an earlier release stored no sources.
    UnknownSource,
}

pub fn of_session(policies: &Policies, row: &SessionRow) -> RateUpdate {
    let (service, sources) = (&row.grant.service, service_sources::of(&row.grant));
    let rates = |it: &PolicyConfig| [(it.rate_up, it.burst_up), (it.rate_down, it.burst_down)];
    let old = (
        [(service.rate_up, service.burst_up), (service.rate_down, service.burst_down)],
        LineRatePolicy::of(&row.grant),
    );
    let (mut new, mut has_source) = (old, false);
    for (direction, settings) in LIMITS.into_iter().enumerate() {
        let [of_rate, of_line] = settings.map(|setting| sources.iter().find(|it| it.setting == setting));
        // A value from RADIUS has a source without a policy.
        let policy = |source: Option<&Source>| policies.by_name.get(&source?.policy);
        new.0[direction] = policy(of_rate).map_or(old.0[direction], |it| rates(it)[direction]);
        new.1[direction] =
            policy(of_line.or(of_rate)).map_or(old.1[direction], |it| it.line_rates()[direction]);
        has_source |= of_rate.is_some();
    }
    if !has_source
        && policies.by_name.get(&service.policy).is_some_and(|it| (rates(it), it.line_rates()) != old)
    {
        return RateUpdate::UnknownSource;
    }
    if new == old {
        return RateUpdate::Current;
    }
    let ([up, down], [line_up, line_down]) = new;
    RateUpdate::Due(Box::new(SessionSettingsChange {
        rate_up: Some(up.0),
        burst_up: Some(up.1),
        line_up: Some(line_up),
        rate_down: Some(down.0),
        burst_down: Some(down.1),
        line_down: Some(line_down),
        only_if: Some((service.policy.clone(), [service.rate_up, service.rate_down])),
        ..SessionSettingsChange::default()
    }))
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::records::{Grant, Service};
    use holdfast_lns::rows::service_sources::Origin;
    use holdfast_lns::subscriber_profile::SubscriberProfile;

    use super::*;
    use crate::policy::sources;

    fn policies(rates: &str) -> Policies {
        let text =
            format!("[[policy]]\nname = 'plan'\n{rates}\n[[policy]]\nname = 'other'\nrate_up = '7M'\n");
        Policies::of(&holdfast_config::test_config::with(&text))
    }

    fn profile(service: &Service) -> SubscriberProfile {
        SubscriberProfile {
            grant: Grant { service: service.clone(), ..Grant::default() },
            ..Default::default()
        }
    }

    fn login(policies: &Policies, service: &Service) -> SessionRow {
        let mut profile = profile(service);
        policies.complete_login(&mut profile).unwrap();
        SessionRow { ppp: Some(Default::default()), grant: profile.grant, ..SessionRow::default() }
    }

    fn update(policies: &Policies, mut row: SessionRow, sources: Vec<Source>) -> RateUpdate {
        service_sources::store(&mut row.grant, sources);
        of_session(policies, &row)
    }

    #[test]
    fn session_gets_what_a_new_login_would_get() {
        let versions =
            ["", "rate_up = '1M'\nrate_down = '2M'", "rate_up = '3M'\nline_percent_up = 80"].map(policies);
        for (names, rate_up) in
            ["plan", "plan.out", "other.in plan.out"].into_iter().flat_map(|it| [(it, 0), (it, 9_000)])
        {
            let service = Service {
                filters: names.split(' ').map(String::from).collect(),
                rate_up,
                ..Default::default()
            };
            for (old, new) in versions.iter().flat_map(|old| versions.iter().map(move |new| (old, new))) {
                let (row, expected) = (login(old, &service), login(new, &service));
                match update(
                    new,
                    row.clone(),
                    sources::of_profile(old, &profile(&service), Origin::AccessAccept),
                ) {
                    RateUpdate::Due(change) => {
                        assert!(change.is_in(&expected) && row != expected, "{service:?}: {change:?}")
                    }
                    other => assert_eq!((other, row), (RateUpdate::Current, expected)),
                }
            }
        }
    }

    #[test]
    fn limit_that_radius_may_have_lifted_does_not_return() {
        let (old, new) = (policies(""), policies("rate_up = '1M'"));
        let service = Service { policy: "plan".into(), ..Default::default() };
        let mut lifted =
            sources::of_change(&old, &SessionSettingsChange { rate_up: Some(0), ..Default::default() });
        lifted.extend(sources::of_profile(&old, &profile(&service), Origin::AccessAccept));
        let updates = [lifted, Vec::new()].map(|sources| update(&new, login(&old, &service), sources));
        assert_eq!(updates, [RateUpdate::Current, RateUpdate::UnknownSource]);
    }
}
