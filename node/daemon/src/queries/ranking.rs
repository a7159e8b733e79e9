//! Finds the sessions with the highest traffic rate, drop count or age.

use std::cmp::Reverse;

use holdfast_api::support::RealmFilter;
use holdfast_api::{ApiError, ErrorCode, Order, Request, SessionInfo};

use super::search::FoundSession;
use super::why;
use crate::NodeBackend;

impl NodeBackend {
    /// Ranks the sessions that match the search text `query`, or else those of `user`, or else all.
    pub async fn rank(
        &self,
        query: Option<&str>,
        user: Option<&str>,
        realms: Option<RealmFilter>,
        order: Order,
        top: usize,
    ) -> Result<Vec<SessionInfo>, ApiError> {
        self.with_sessions(query, user, realms, move |node, found| node.top_of(&found, order, top)).await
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
            Request::Sessions { user } => self.rank(None, user.as_deref(), None, order, top).await,
            Request::Find { who } => self.rank(Some(who), None, None, order, top).await,
            Request::Select { selection } => {
                let (node, found) = (self.clone(), self.selected_rows(selection, None, usize::MAX).await?);
                why::blocking(move || Ok(node.top_of(&found, order, top))).await
            }
            _ => Err(ApiError::new(ErrorCode::BadRequest, "only a list of sessions can be ranked")),
        }
    }

    /// Builds the reports of the winners only, because a report costs far more than a key.
    fn top_of(&self, found: &[FoundSession], order: Order, top: usize) -> Vec<SessionInfo> {
        let counters = &self.process.checkpoint;
        let key = |(_, row): &FoundSession| match order {
            Order::Rate => counters.rate(&row.acct_session_id).into_iter().flatten().sum(),
            Order::Drops => counters.totals(&row.acct_session_id).drops,
            Order::Age => u64::MAX - row.created_ms,
        };
        let mut ranked = Vec::from_iter(found.iter().map(|session| (Reverse(key(session)), session)));
        ranked.sort_unstable_by_key(|(key, (ids, _))| (*key, *ids));
        let report = why::session_info_builder(&self.shared, &self.process);
        ranked.into_iter().take(top).map(|(_, session)| report(session)).collect()
    }
}
