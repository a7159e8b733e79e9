//! Groups the sessions and past calls that match a search by subscriber.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};

use holdfast_api::support::{AccessLineIds, SearchableCallFields, SubscriberKey};
use holdfast_api::{Subscriber, UnverifiedLogin};
use holdfast_cluster::records::Unverified;
use holdfast_monitoring::history::CallRecord;
use holdfast_telemetry::names;

/// A call that matches the search.
pub(crate) enum MatchedCall<'a> {
    Online(SearchableCallFields<'a>),
    Connecting(SearchableCallFields<'a>),
    Disconnecting(SearchableCallFields<'a>),
    Unverified(SearchableCallFields<'a>, Unverified),
    Past(&'a CallRecord),
}

impl MatchedCall<'_> {
    fn identity(&self) -> SearchableCallFields<'_> {
        match self {
            Self::Online(identity)
            | Self::Connecting(identity)
            | Self::Disconnecting(identity)
            | Self::Unverified(identity, _) => *identity,
            Self::Past(record) => record.identity(),
        }
    }

    /// Returns the sort key: online first, then connecting, then past calls from newest to oldest.
    fn sort_key(&self) -> (u8, Reverse<u64>) {
        match self {
            Self::Online(_) => (0, Reverse(0)),
            Self::Unverified(..) | Self::Connecting(_) | Self::Disconnecting(_) => (1, Reverse(0)),
            Self::Past(record) => (2, Reverse(record.over_ms)),
        }
    }

    fn subscriber(&self) -> Subscriber {
        let SearchableCallFields { user, site, line, vrf, .. } = self.identity();
        let (state, past) = match self {
            Self::Online(_) | Self::Unverified(..) => ("online", None),
            Self::Connecting(_) => ("connecting", None),
            Self::Disconnecting(_) => ("disconnecting", None),
            Self::Past(record) => ("offline", Some(record)),
        };
        let unverified = match self {
            Self::Unverified(_, mark) => Some(mark),
            _ => past.and_then(|record| record.unverified.as_deref()),
        };
        Subscriber {
            unverified: unverified.map(UnverifiedLogin::of),
            user: names::text(user),
            site: site.to_owned(),
            vrf: vrf.to_owned(),
            calling_number: names::text(line.calling_number),
            circuit_id: names::text(line.circuit_id),
            remote_id: names::text(line.remote_id),
            state: state.to_owned(),
            over_unix_s: past.map(|record| record.over_ms / 1_000),
            cause: past.map_or_else(String::new, |record| record.cause()),
        }
    }
}

/// Returns a `page` of the subscribers that these calls belong to, and the total number of subscribers.
pub(crate) fn group_calls(
    mut calls: Vec<MatchedCall<'_>>,
    page: std::ops::Range<usize>,
) -> (Vec<Subscriber>, u64) {
    calls.sort_by_key(MatchedCall::sort_key);
    let (mut named, mut indexes) = (HashSet::with_capacity(calls.len()), Vec::new());
    let mut unnamed = BTreeMap::new();
    for (at, call) in calls.iter().enumerate() {
        let identity = call.identity();
        match identity.key() {
            SubscriberKey::Line(_) => _ = unnamed.entry(identity.line).or_insert(at),
            key => indexes.extend(named.insert(key).then_some(at)),
        }
    }
    // A call without a user name counts as a subscriber only if its line is known, and no named subscriber
    // has that line.
    unnamed.remove(&AccessLineIds::default());
    if !unnamed.is_empty() {
        let named =
            calls.iter().map(MatchedCall::identity).filter(|it| !matches!(it.key(), SubscriberKey::Line(_)));
        named.for_each(|identity| _ = unnamed.remove(&identity.line));
    }
    indexes.extend(unnamed.into_values());
    indexes.sort_unstable();
    let shown = indexes.iter().take(page.end).skip(page.start).map(|at| calls[*at].subscriber());
    (shown.collect(), indexes.len() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscriber_is_listed_once_and_those_online_come_first() {
        let past = |user: &str, number: &str, over_ms| CallRecord {
            user: user.into(),
            calling_number: number.into(),
            over_ms,
            ..CallRecord::default()
        };
        let records =
            [past("bob", "2", 1), past("ANN", "1", 5), past("", "1", 9), past("", "3", 7), past("", "", 8)];
        let online =
            MatchedCall::Online(SearchableCallFields { user: b"ann", ..SearchableCallFields::default() });
        let (shown, total) =
            group_calls(records.iter().map(MatchedCall::Past).chain([online]).collect(), 0..2);
        let shown: Vec<_> = shown.iter().map(|one| (&*one.user, &*one.calling_number, &*one.state)).collect();
        assert_eq!((shown, total), (vec![("ann", "", "online"), ("", "3", "offline")], 3));
    }
}
