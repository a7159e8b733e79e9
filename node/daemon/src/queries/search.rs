//! Finds the current sessions that match a search text.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use holdfast_api::support::{MatchQuality, SearchableCallFields, SubscriberQuery};
use holdfast_cluster::records::SessionRow;
use holdfast_control::actors::context::NodeHandles;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_protocol::{SessionIds, TunnelId};
use holdfast_table::indexes::directory::SessionIndexEntry;
use holdfast_table::indexes::search_fields;

use super::local_diagnosis::pack_session_ids;

/// The maximum number of sessions that one search returns.
pub(crate) const FOUND_MAX: usize = 100_000;

/// A session's IDs and its row.
pub(crate) type FoundSession = (SessionIds, Arc<SessionRow>);

/// The user names of calls that are not online yet, keyed by their tunnel and session ID as packed by
/// [`pack_session_ids`].
pub(crate) type ConnectingUserNames = HashMap<u32, Vec<u8>>;

/// Returns the sessions that match best, sorted and limited by [`sort_and_limit`].
pub(crate) fn best_matches(
    shared: &NodeHandles,
    query: &SubscriberQuery,
    names: &ConnectingUserNames,
) -> Vec<FoundSession> {
    sort_and_limit(all_best_matches(shared, query, names))
}

/// Returns all sessions with the best match quality, unsorted.
pub(crate) fn all_best_matches(
    shared: &NodeHandles,
    query: &SubscriberQuery,
    names: &ConnectingUserNames,
) -> Vec<FoundSession> {
    let mut found =
        MatchQuality::BEST_FIRST.into_iter().map(|quality| matching(shared, query, names, quality));
    found.find(|found| !found.is_empty()).unwrap_or_default()
}

/// Sorts the sessions, online first and then newest first, and keeps the first [`FOUND_MAX`].
pub(crate) fn sort_and_limit(mut found: Vec<FoundSession>) -> Vec<FoundSession> {
    found.sort_by_cached_key(|(_, row)| Reverse((row.is_open(), row.created_ms)));
    found.truncate(FOUND_MAX);
    found
}

/// Returns the `most` items with the lowest keys, in that order.
pub(crate) fn lowest<K: Ord + Copy, T>(mut keyed: Vec<(K, T)>, most: usize) -> impl Iterator<Item = T> {
    if most < keyed.len() {
        keyed.select_nth_unstable_by_key(most, |(key, _)| *key);
        keyed.truncate(most);
    }
    keyed.sort_unstable_by_key(|(key, _)| *key);
    keyed.into_iter().map(|(_, item)| item)
}

/// Returns the sessions that match with exactly this quality, or whose LAC does.
pub(crate) fn matching(
    shared: &NodeHandles,
    query: &SubscriberQuery,
    names: &ConnectingUserNames,
    quality: MatchQuality,
) -> Vec<FoundSession> {
    let lookup = query.lookup(quality);
    if lookup.is_empty() {
        return Vec::new();
    }
    // A LAC has no realm, so the realms are checked for each of its sessions.
    let tunnels = tunnels(shared, &query.clone().within(None), quality);
    let is_candidate = |(tunnel, _), facts: &SessionIndexEntry| {
        facts.is_connecting || lookup.includes(&facts.terms) || tunnels.contains(&tunnel)
    };
    shared.directory.select_among(query.enough(), is_candidate, |ids, row| {
        let call = identity(ids, row, names);
        let is_of_lac = tunnels.contains(&ids.0) && query.permits(&call);
        let is_match = || {
            let vrf = &shared.directory.vrfs().name(ids);
            query.matches(&SearchableCallFields { vrf, ..call }) == Some(quality)
        };
        (is_of_lac || is_match()) && SessionKind::of(row).is_listed()
    })
}

fn tunnels(shared: &NodeHandles, query: &SubscriberQuery, quality: MatchQuality) -> BTreeSet<TunnelId> {
    shared.directory.tunnels_where(|facts| {
        let lac = SearchableCallFields {
            lac: &facts.host_name,
            networks: [Some(facts.peer.ip().into()), None, None, None, None],
            ..SearchableCallFields::default()
        };
        query.matches(&lac) == Some(quality)
    })
}

/// Returns the searchable fields of a session, except its LAC.
pub(crate) fn identity<'a>(
    ids: SessionIds,
    row: &'a SessionRow,
    names: &'a ConnectingUserNames,
) -> SearchableCallFields<'a> {
    let stored = search_fields::of_session(row);
    SearchableCallFields {
        user: names.get(&pack_session_ids(ids)).map_or(stored.user, Vec::as_slice),
        ..stored
    }
}
