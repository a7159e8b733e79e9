//! Describes the events of the timeline, for the command line and the console.

use crate::{EventKind, TimelineEvent};

use super::human;

/// A question about one moment covers this many seconds before it and after it.
pub const AROUND_S: u64 = 900;

/// Describes an event of any kind. The text is not escaped.
pub fn describe(event: &TimelineEvent) -> String {
    let TimelineEvent { text, subject, detail, operator, user, .. } = event;
    let about = Vec::from_iter([user, subject].into_iter().filter(|it| !it.is_empty()).map(String::as_str));
    let what = match () {
        () if !detail.is_empty() => detail.clone(),
        () if about.is_empty() => text.clone(),
        () => format!("{text} ({})", about.join(", ")),
    };
    match operator.as_str() {
        "" => what,
        operator => format!("operator {operator} {what}"),
    }
}

/// Says how long an event has lasted. The text is empty for an event without a duration.
pub fn lasted(event: &TimelineEvent) -> String {
    match event.until_unix_s {
        Some(until_s) => human::duration(until_s.saturating_sub(event.at_unix_s)),
        None if event.is(EventKind::ProblemRaised) => "open".to_owned(),
        None => String::new(),
    }
}

/// Returns `outage` or `mass disconnect`, for an event that a call was part of.
pub fn outage_noun(event: &TimelineEvent) -> &'static str {
    if event.is(EventKind::MassDisconnect) { "mass disconnect" } else { "outage" }
}
