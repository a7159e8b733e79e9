//! Returns the result of a search in pages. The first page searches, and the next ones continue in its result, so
//! that a whole list costs one search.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use holdfast_api::support::RealmFilter;
use holdfast_api::{ApiError, Page, SessionInfo, TunnelOrSessionId};
use holdfast_io::clock;
use holdfast_protocol::SessionIds;
use parking_lot::Mutex;

use super::why;
use crate::NodeBackend;

/// An older result is not continued, because it lacks the sessions that have begun since.
const RESULT_AGE_MAX: Duration = Duration::from_secs(30);
/// A client whose result has been displaced only pays for another search.
const RESULTS_MAX: usize = 16;

/// The sessions that match the text `find`, or else those of `user`, or else all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Search {
    pub find: Option<String>,
    pub user: Option<String>,
    pub realms: Option<RealmFilter>,
}

/// Sorted. The time of creation tells a session from a later one with its IDs.
type Matches = Arc<[(SessionIds, u64)]>;

/// The latest results that have several pages, each with the time of its search.
#[derive(Debug, Default)]
pub struct RecentSearches(Mutex<VecDeque<(Search, Duration, Matches)>>);

impl RecentSearches {
    fn get(&self, now: Duration, search: &Search) -> Option<Matches> {
        let mut all = self.0.lock();
        all.retain(|(_, time, _)| now < *time + RESULT_AGE_MAX);
        all.iter().find(|(known, ..)| known == search).map(|(.., matches)| matches.clone())
    }

    fn put(&self, now: Duration, search: Search, matches: Option<Matches>) {
        let mut all = self.0.lock();
        all.retain(|(known, ..)| *known != search);
        all.extend(matches.map(|matches| (search, now, matches)));
        if all.len() > RESULTS_MAX {
            all.pop_front();
        }
    }
}

impl NodeBackend {
    /// A page of the sessions that match, in the order of their IDs.
    pub async fn search_page(
        &self,
        search: Search,
        after: Option<TunnelOrSessionId>,
        limit: usize,
    ) -> Result<Page<SessionInfo>, ApiError> {
        let (recent, now) = (&self.process.searches, clock::since_boot());
        let matches = match after.and_then(|_| recent.get(now, &search)) {
            Some(matches) => matches,
            None => {
                let found = self.with_sessions(search.clone(), |_, found| {
                    let mut matches = Vec::from_iter(found.iter().map(|(ids, row)| (*ids, row.created_ms)));
                    matches.sort_unstable();
                    Matches::from(matches)
                });
                let matches = found.await?;
                recent.put(now, search, (matches.len() >= limit).then(|| matches.clone()));
                matches
            }
        };
        let node = self.clone();
        why::blocking(move || {
            let first = matches.partition_point(|((tunnel, session), _)| {
                Some(TunnelOrSessionId::Session(*tunnel, *session)) <= after
            });
            let live = matches[first..].iter().filter_map(|&(ids, created_ms)| {
                Some((ids, node.shared.directory.session(ids.0, ids.1)?.row))
                    .filter(|(_, row)| row.created_ms == created_ms)
            });
            let published = node.shared.table.published();
            Ok(node.page(
                &Vec::from_iter(live.take(limit)),
                limit,
                (published.table_ms(), published.elapsed_ms()),
            ))
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn result_is_continued_only_for_the_same_search_and_realms_and_not_for_long() {
        let realms = |name: &str| Some(RealmFilter { realms: vec![name.to_owned()], default_realm: None });
        let (recent, search) =
            (RecentSearches::default(), Search { realms: realms("a"), ..Search::default() });
        let matches = || Some(Matches::from([]));
        recent.put(Duration::ZERO, search.clone(), matches());
        for other in [Search::default(), Search { realms: realms("b"), ..Search::default() }] {
            assert_eq!(recent.get(Duration::ZERO, &other), None);
        }
        assert_eq!(
            [RESULT_AGE_MAX / 2, RESULT_AGE_MAX].map(|now| recent.get(now, &search)),
            [matches(), None]
        );
    }
}
