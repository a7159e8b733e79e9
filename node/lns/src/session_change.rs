//! Changes to an open session (rate limits, filters, timeouts) that apply without interrupting the
//! subscriber.

use holdfast_cluster::records::{Grant, SessionRow};
use serde::{Deserialize, Serialize};

use super::applied_coa_requests::{self, CoaRequestId, ReplayCheck};
use super::line_percent_and_overhead::LineRatePolicy;
use super::rows::quota::QuotaLimits;
use super::rows::service_sources::{self, Source};

/// New values for an open session. Fields that are `None` are left unchanged. The change is written as one
/// row, so it is atomic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SessionSettingsChange {
    /// The values that one attribute sets on its own.
    #[serde(flatten)]
    pub grant: Grant,
    /// The name of a configured policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    /// The name of a separate policy for the downstream direction. It is resolved into rates before the
    /// change is forwarded.
    #[serde(skip)]
    pub policy_down: Option<String>,
    /// Upstream rate limit in bit/s, or 0 for unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_up: Option<u64>,
    /// Downstream rate limit in bit/s, or 0 for unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_down: Option<u64>,
    /// Upstream burst size in bytes, or 0 to derive it from the rate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub burst_up: Option<u32>,
    /// Downstream burst size in bytes, or 0 to derive it from the rate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub burst_down: Option<u32>,
    /// Additional upstream limit, derived from the line speed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub line_up: Option<LineRatePolicy>,
    /// Additional downstream limit, derived from the line speed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub line_down: Option<LineRatePolicy>,
    /// The complete list of filter names, in the order in which the filters apply.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub filters: Option<Vec<String>>,
    /// The complete list of per-subscriber filter rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rules: Option<Vec<String>>,
    /// Where the new rates and filters come from.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<Source>,
    /// New limits for the data volume. [`Self::applied`] leaves them to [`crate::rows::quota::apply`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota: Option<QuotaLimits>,
    /// The complete list of RADIUS Class attributes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub classes: Option<Vec<Vec<u8>>>,
    /// Identifies the CoA request behind this change, so that a replay is not applied again.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(rename = "order")]
    pub request: Option<CoaRequestId>,
    /// The change applies only while the session has this policy and these upstream and downstream rates, so that it
    /// cannot undo a concurrent CoA-Request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub only_if: Option<(String, [u64; 2])>,
}

impl SessionSettingsChange {
    /// Returns whether no field is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns whether the change has been applied to `row`. With a request identifier, the row must have
    /// recorded that request. Without one, the row must have all the new values.
    pub fn is_in(&self, row: &SessionRow) -> bool {
        if let Some(request) = self.request {
            return applied_coa_requests::check_replay(row, request) == ReplayCheck::Followed;
        }
        let mut changed = row.grant.clone();
        self.apply_to(&mut changed);
        row.ppp.is_some() && changed == row.grant
    }

    /// Returns whether the request is too old for the replay check. It may have been applied and then
    /// superseded.
    pub fn is_outdated(&self, row: &SessionRow) -> bool {
        self.request
            .is_some_and(|request| applied_coa_requests::check_replay(row, request) == ReplayCheck::Forgotten)
    }

    /// Returns `row` with the change applied, or `None` if the session is not open or the request is not new.
    pub fn applied(&self, mut row: SessionRow) -> Option<SessionRow> {
        if let Some(expected) = &self.only_if {
            let service = &row.grant.service;
            (expected.0 == service.policy && expected.1 == [service.rate_up, service.rate_down])
                .then_some(())?;
        }
        if let Some(request) = self.request {
            if applied_coa_requests::check_replay(&row, request) != ReplayCheck::New {
                return None;
            }
            applied_coa_requests::record_applied(&mut row, request);
        }
        self.apply_to(&mut row.grant);
        service_sources::update(&mut row.grant, &self.sources);
        Some(row).filter(SessionRow::is_open)
    }

    fn apply_to(&self, grant: &mut Grant) {
        fn set<T: Clone>(into: &mut T, value: Option<&T>) {
            if let Some(value) = value {
                into.clone_from(value);
            }
        }
        grant.change(&self.grant);
        let service = &mut grant.service;
        set(&mut service.policy, self.policy.as_ref());
        set(&mut service.rate_up, self.rate_up.as_ref());
        set(&mut service.rate_down, self.rate_down.as_ref());
        set(&mut service.burst_up, self.burst_up.as_ref());
        set(&mut service.burst_down, self.burst_down.as_ref());
        set(&mut service.filters, self.filters.as_ref());
        set(&mut service.rules, self.rules.as_ref());
        set(&mut grant.line_up, self.line_up.map(LineRatePolicy::to_row).as_ref());
        set(&mut grant.line_down, self.line_down.map(LineRatePolicy::to_row).as_ref());
        if let Some(classes) = &self.classes {
            let key = grant.classes.first().filter(|class| is_session_key(class));
            grant.classes = key
                .into_iter()
                .chain(classes.iter().filter(|class| !is_session_key(class)))
                .cloned()
                .collect();
        }
    }
}

/// Whether FreeRADIUS's policy `insert_acct_class` has made this Class. If it is the first one, the server derives
/// Acct-Unique-Session-Id from it, so it must not change within a session.
fn is_session_key(class: &[u8]) -> bool {
    let digest = class.strip_prefix(b"ai:").and_then(|rest| rest.first_chunk::<32>());
    digest.is_some_and(|digest| digest.iter().all(u8::is_ascii_hexdigit))
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::records::{PppRow, Service};

    use super::*;

    fn open(grant: Grant) -> SessionRow {
        SessionRow {
            ppp: Some(PppRow { passes_frames: true, ..PppRow::default() }),
            grant,
            ..SessionRow::default()
        }
    }

    /// Release 0.4.0 sends this, and rejects a key that it does not know.
    #[test]
    fn json_between_members_has_the_values_of_the_grant_at_its_top_level() {
        let text = r#"{"session_timeout_s":0,"idle_timeout_s":2,"interim_interval_s":60,"expires_unix_s":4,"rate_up":5}"#;
        let change: SessionSettingsChange = serde_json::from_str(text).expect("it is valid");
        assert_eq!((change.grant.session_timeout_s, change.grant.expires_unix_s), (Some(0), Some(4)));
        assert_eq!(serde_json::to_string(&change).expect("it serializes"), text);
        assert!(serde_json::from_str::<SessionSettingsChange>(r#"{"of_a_later_release":1}"#).is_err());
    }

    #[test]
    fn line_rate_percentage_survives_a_rate_change_until_explicitly_reset() {
        let half = LineRatePolicy { percent: 50, ..LineRatePolicy::default() };
        let line_up = |rate| SessionSettingsChange { line_up: Some(rate), ..rate_up(5) };
        let plain = rate_up(5).applied(open(Grant::default())).expect("the session is open");
        assert!(!line_up(half).is_in(&plain));
        let limited = line_up(half).applied(plain.clone()).expect("the session is open");
        assert_eq!(
            LineRatePolicy::of(&rate_up(6).applied(limited.clone()).expect("the session is open").grant)[0],
            half
        );

        assert_eq!(line_up(LineRatePolicy::default()).applied(limited), Some(plain));
    }

    fn rate_up(rate: u64) -> SessionSettingsChange {
        SessionSettingsChange { rate_up: Some(rate), ..SessionSettingsChange::default() }
    }

    #[test]
    fn class_from_which_the_server_derives_the_session_key_never_changes() {
        let [key, other_key] = ["a", "b"].map(|digit| format!("ai:{}", digit.repeat(32)).into_bytes());
        let change = SessionSettingsChange {
            classes: Some(vec![other_key, vec![2]]),
            ..SessionSettingsChange::default()
        };
        for (classes, expected) in [(vec![key.clone(), vec![1]], vec![key, vec![2]]), (vec![], vec![vec![2]])]
        {
            let row =
                change.applied(open(Grant { classes, ..Grant::default() })).expect("the session is open");
            assert!(change.is_in(&row));
            assert_eq!(row.grant.classes, expected);
        }
    }

    #[test]
    fn unset_fields_are_left_unchanged() {
        let service =
            Service { rate_up: 5, rate_down: 6, filters: vec!["a".to_owned()], ..Service::default() };
        let row = open(Grant {
            service,
            session_timeout_s: Some(7),
            idle_timeout_s: Some(8),
            classes: vec![vec![1]],
            ..Grant::default()
        });
        assert_eq!(SessionSettingsChange::default().applied(row.clone()), Some(row.clone()));
        let change = SessionSettingsChange {
            rate_down: Some(60),
            filters: Some(Vec::new()),
            grant: Grant { idle_timeout_s: Some(0), ..Grant::default() },
            classes: Some(vec![vec![2], vec![3]]),
            ..SessionSettingsChange::default()
        };
        assert!(!change.is_in(&row));
        let row = change.applied(row).expect("the session is open");
        assert!(change.is_in(&row));
        let (grant, service) = (&row.grant, &row.grant.service);
        assert_eq!((service.rate_up, service.rate_down), (5, 60));
        assert!(service.filters.is_empty());
        assert_eq!((grant.session_timeout_s, grant.idle_timeout_s), (Some(7), None));
        assert_eq!(grant.classes, [[2], [3]]);
    }

    #[test]
    fn removing_the_last_limit_clears_the_stored_service_settings() {
        let before = open(Grant::default());
        let row = rate_up(9).applied(before.clone()).expect("the session is open");
        assert_ne!(row, before);
        assert_eq!(rate_up(0).applied(row), Some(before));
    }

    #[test]
    fn a_session_that_is_not_open_is_not_changed() {
        assert_eq!(rate_up(9).applied(SessionRow::default()), None);
    }

    /// S-157: a replay of the first request after the second one has no effect.
    #[test]
    fn s_157_replayed_coa_request_is_not_applied_again() {
        let request = |signature, rate| SessionSettingsChange {
            request: Some(CoaRequestId { made_at: 100, signature }),
            ..rate_up(rate)
        };
        let (first, second) = (request(1, 5), request(2, 6));
        let row = first.applied(open(Grant::default())).expect("new");
        assert!(first.is_in(&row) && !second.is_in(&row));
        let row = second.applied(row).expect("a new request in the same second");
        assert_eq!(first.applied(row.clone()), None);
        assert!(first.is_in(&row) && second.is_in(&row));
        assert_eq!(row.grant.service.rate_up, 6);
        let row = (3..20).fold(row, |row, signature| {
            let mut later = request(signature, signature);
            later.request.as_mut().expect("set").made_at += signature as u32;
            later.applied(row).expect("new")
        });
        assert!(first.is_outdated(&row) && !first.is_in(&row));
        assert_eq!(first.applied(row), None);
    }
}
