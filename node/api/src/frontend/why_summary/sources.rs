//! Says where the rate limits and filters of a session come from.

use crate::{SessionInfo, SessionSources, SettingOrigin, SettingSource};

use crate::frontend::human::bit_rate;

/// Returns ` because of` and the source of a filter, or nothing if that is not known. The session may have the filter
/// with a suffix for its direction.
pub(super) fn of_filter(sources: &SessionSources, name: &str) -> String {
    let has_suffix =
        |(listed, _): &(&String, _)| listed.rsplit_once('.').is_some_and(|(plain, _)| plain == name);
    let source = sources.filters.get(name).or_else(|| Some(sources.filters.iter().find(has_suffix)?.1));
    source.map_or_else(String::new, |source| format!(" because of {}", text(source)))
}

/// The source of each rate limit, whether or not the session has reached it.
pub(super) fn rate_notes(sessions: &[SessionInfo]) -> Vec<String> {
    let mut notes = Vec::new();
    for (session, diagnosis) in sessions.iter().filter_map(|it| Some((it, it.diagnosis.as_ref()?))) {
        let of =
            if sessions.len() > 1 { format!(" of session {}", super::ids(session)) } else { String::new() };
        for (direction, rate, source) in [
            ("Downstream", session.rate_down_bits_per_second, &diagnosis.sources.rate_down),
            ("Upstream", session.rate_up_bits_per_second, &diagnosis.sources.rate_up),
        ] {
            notes.extend(
                source
                    .iter()
                    .map(|it| format!("{direction} rate{of}: {}, set by {}.", bit_rate(rate), text(it))),
            );
        }
    }
    notes
}

fn text(SettingSource { origin, policy }: &SettingSource) -> String {
    let origin = match origin {
        SettingOrigin::AccessAccept => "the RADIUS Access-Accept",
        SettingOrigin::Coa => "a RADIUS CoA-Request",
        SettingOrigin::User => "the [[user]] section",
        SettingOrigin::Lac => "the [[lac]] section",
        SettingOrigin::Site => "the [[site]] section",
        SettingOrigin::Pseudowire => "the [[pseudowire]] section",
        SettingOrigin::DefaultPolicy => "[aaa] default_policy",
        SettingOrigin::UnknownPolicy => "[aaa] unknown_policy",
        SettingOrigin::QuotaPolicy => "[aaa] quota_policy",
        SettingOrigin::Unrecorded if policy.is_empty() => "an unknown source",
        SettingOrigin::Unrecorded => return format!("the policy {policy}"),
    };
    match policy.as_str() {
        "" => origin.to_owned(),
        policy => format!("the policy {policy} (from {origin})"),
    }
}
