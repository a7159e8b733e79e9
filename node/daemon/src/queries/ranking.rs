//! Finds the sessions with the highest traffic rate, drop count or age.

use std::cmp::Reverse;

use holdfast_api::{ApiError, Order, Request, SessionInfo};
use holdfast_cluster::records::SessionRow;
use holdfast_lns::rows;

use super::search::{self, FoundSession};
use super::search_pages::Search;
use super::why;
use crate::NodeBackend;

const PREFETCHED_ROWS: usize = 64;

impl NodeBackend {
    /// The first `top` of the sessions that match.
    pub async fn rank(&self, search: Search, order: Order, top: usize) -> Result<Vec<SessionInfo>, ApiError> {
        self.with_sessions(search, move |node, found| node.top_of(&found, order, top)).await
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
                why::blocking(move || Ok(node.top_of(&found, order, top))).await
            }
            _ => Err(ApiError::bad_request("only a list of sessions can be ranked")),
        }
    }

    /// Builds the reports of the winners only, because a report costs far more than a key.
    fn top_of(&self, found: &[FoundSession], order: Order, top: usize) -> Vec<SessionInfo> {
        let counters = &self.process.checkpoint;
        let by_id = match order {
            Order::Rate => Some(counters.all_rates()),
            Order::Drops => Some(counters.all_drops()),
            Order::Age => None,
        };
        let key = |row: &SessionRow| match &by_id {
            Some(values) => values.get(row.acct_session_id.as_str()).copied().unwrap_or(0),
            None => u64::MAX - row.created_ms,
        };
        let mut ranked = Vec::with_capacity(found.len());
        for batch in found.chunks(PREFETCHED_ROWS) {
            rows::prefetch(batch.iter().map(|(_, row)| row));
            ranked.extend(batch.iter().map(|session @ (ids, row)| ((Reverse(key(row)), *ids), session)));
        }
        search::lowest(ranked, top).map(why::session_info_builder(&self.shared, &self.process)).collect()
    }
}
