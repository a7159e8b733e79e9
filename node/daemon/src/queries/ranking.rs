//! Finds the sessions with the highest traffic rate, drop count or age.

use std::cmp::Reverse;

use holdfast_api::{ApiError, Order, Request, SessionInfo};

use super::search::FoundSession;
use super::search_pages::Search;
use super::why;
use crate::NodeBackend;

impl NodeBackend {
    /// The first `top` of the sessions that match.
    pub async fn rank(&self, search: Search, order: Order, top: usize) -> Result<Vec<SessionInfo>, ApiError> {
        self.with_sessions(search, move |node, found| node.top_of(found, order, top)).await
    }

    /// Ranks the sessions that the request `list` would return.
    pub(crate) async fn rank_list(
        &self,
        list: &Request,
        order: Order,
        top: usize,
    ) -> Result<Vec<SessionInfo>, ApiError> {
        // The result must include the effect of the operator's last command.
        self.table_time().await;
        match list {
            Request::Sessions { user } => {
                self.rank(Search { user: user.clone(), ..Search::default() }, order, top).await
            }
            Request::Find { who } => {
                self.rank(Search { find: Some(who.clone()), ..Search::default() }, order, top).await
            }
            Request::Select { selection } => {
                let (node, found) = (self.clone(), self.selected_rows(selection, None, usize::MAX).await?);
                why::blocking(move || Ok(node.top_of(found, order, top))).await
            }
            _ => Err(ApiError::bad_request("only a list of sessions can be ranked")),
        }
    }

    /// Builds the reports of the winners only, because a report costs far more than a key.
    fn top_of(&self, mut found: Vec<FoundSession>, order: Order, top: usize) -> Vec<SessionInfo> {
        if order != Order::Age {
            // The counters are sorted by this ID, so consecutive lookups stay in the CPU's cache.
            found.sort_by_cached_key(|(_, row)| row.acct_session_id.clone());
        }
        let counters = &self.process.checkpoint;
        let key = |(_, row): &FoundSession| match order {
            Order::Rate => counters.rate(&row.acct_session_id).into_iter().flatten().sum(),
            Order::Drops => counters.totals(&row.acct_session_id).drops,
            Order::Age => u64::MAX - row.created_ms,
        };
        let mut ranked =
            Vec::from_iter(found.iter().enumerate().map(|(at, it)| (Reverse(key(it)), it.0, at)));
        if top < ranked.len() {
            ranked.select_nth_unstable(top);
            ranked.truncate(top);
        }
        ranked.sort_unstable();
        let report = why::session_info_builder(&self.shared, &self.process);
        ranked.into_iter().map(|(.., at)| report(&found[at])).collect()
    }
}
