//! Which calls a trace shows.

use holdfast_telemetry::names;
use serde::{Deserialize, Serialize};

use super::{MatchQuality, SearchableCallFields, SubscriberQuery};

/// The calls that match a text, and those of some access lines. Members send it to each other.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceTarget {
    /// A search text, and how well a call must match it.
    pub text: Option<(String, MatchQuality)>,
    /// If set, the text selects only calls on the line with this ID.
    pub line: Option<String>,
    /// The calling number, circuit ID and remote ID of each line whose calls are shown, whatever name they send.
    pub access_lines: Vec<[String; 3]>,
}

/// A parsed [`TraceTarget`].
#[derive(Clone, Debug)]
pub(super) struct TraceFilter {
    text: Option<(SubscriberQuery, MatchQuality)>,
    access_lines: Vec<[Vec<u8>; 3]>,
}

impl TraceTarget {
    /// Selects every call that has `text` in a name, a number or an ID.
    pub fn containing(text: &str) -> Self {
        Self { text: Some((text.to_owned(), MatchQuality::Part)), ..Self::default() }
    }
}

impl TraceFilter {
    pub(super) fn new(target: &TraceTarget) -> Self {
        let parse = |(text, least): &(String, MatchQuality)| {
            let query: SubscriberQuery = text.parse().ok()?;
            let is_exact = *least >= MatchQuality::Whole;
            Some((
                if is_exact { query.exactly(target.line.as_deref().map(names::bytes)) } else { query },
                *least,
            ))
        };
        let access_lines = target.access_lines.iter().map(|ids| ids.each_ref().map(|id| names::bytes(id)));
        Self { text: target.text.as_ref().and_then(parse), access_lines: access_lines.collect() }
    }

    pub(super) fn matches(&self, call: &SearchableCallFields<'_>) -> bool {
        self.text.as_ref().is_some_and(|(query, least)| query.matches(call) >= Some(*least))
            || self.access_lines.iter().any(|ids| *ids == call.line.all())
    }

    /// Searches that together find at least the sessions that match.
    pub(super) fn queries(&self) -> impl Iterator<Item = SubscriberQuery> {
        let of_line = |[calling, circuit, remote]: &[Vec<u8>; 3]| {
            let id = [circuit, remote, calling].into_iter().find(|id| !id.is_empty())?;
            Some(names::text(id).parse::<SubscriberQuery>().ok()?.exactly(None))
        };
        self.text.iter().map(|(query, _)| query.clone()).chain(self.access_lines.iter().filter_map(of_line))
    }
}
