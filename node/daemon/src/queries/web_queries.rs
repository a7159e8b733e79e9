//! The queries that the HTTP API and the console need beyond those of the control socket: the problems of the
//! whole cluster, single sessions, and pages of search results.

use std::ops::Range;
use std::sync::Arc;

use holdfast_api::{ApiError, Condition, LacInfo, SessionInfo, TunnelOrSessionId, WhyReport};
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_table::RuntimeHandles;
use holdfast_telemetry::names;

use super::search::FoundSession;
use super::search_pages::Search;
use super::{diagnosis, realm_view, search, status_warnings, why};
use crate::NodeBackend;
use crate::backend::{find_session, list_sessions};
use crate::cluster::member_rpc::MemberRpc;

/// The console's search stops counting at this many matches, and reports "at least".
const SEARCH_COUNTED: usize = 2_000;

/// The number of subscribers that a search lists at once.
pub const SEARCH_PAGE: usize = super::local_diagnosis::SESSIONS_MAX;

impl MemberRpc {
    /// All current problems, the newest first. `lacs` is the answer of `NodeBackend::lacs`.
    pub async fn problems(&self, lacs: &[LacInfo]) -> Result<Vec<Condition>, ApiError> {
        status_warnings::check_lac_loss(&self.backend.process, lacs);
        self.backend.current_problems().await
    }

    /// Returns the backend of this node.
    pub fn backend(&self) -> &Arc<NodeBackend> {
        &self.backend
    }

    /// Returns the configuration, the counters and the in-memory index of tunnels and sessions.
    pub fn common(&self) -> &RuntimeHandles {
        &self.backend.shared.common
    }
}

impl NodeBackend {
    /// One session with its diagnosis.
    pub async fn session(&self, id: TunnelOrSessionId) -> Result<SessionInfo, ApiError> {
        let found = find_session(&self.shared, id).ok_or_else(|| realm_view::not_found(id))?;
        self.update_counters().await;
        let mut info = why::session_info_builder(&self.shared, &self.process)(&found);
        diagnosis::add_to_sessions(&self.shared, &self.process, std::slice::from_mut(&mut info)).await;
        Ok(info)
    }

    /// As `NodeBackend::why`, for a text that names a subscriber exactly, and optionally one of the
    /// subscriber's lines.
    pub async fn why_exactly(&self, text: &str, line: Option<&str>) -> Result<WhyReport, ApiError> {
        let query = why::parse_search_text(text)?.exactly(line.map(names::bytes));
        self.update_counters().await;
        why::build_report(&self.shared, &self.process, text, query).await
    }

    /// As `NodeBackend::why`, but it stops counting at [`SEARCH_COUNTED`], so that a vague text is answered
    /// quickly too. The list of subscribers begins after the first `skipped`.
    pub async fn search(&self, text: &str, skipped: usize) -> Result<WhyReport, ApiError> {
        let mut query = why::parse_search_text(text)?.stopping_at(SEARCH_COUNTED);
        query.skipped = skipped;
        why::build_report(&self.shared, &self.process, text, query).await
    }

    /// Some `rows` of the sessions of a LAC or `[[lac]]`, sorted by user name, and the number of all.
    pub async fn sessions_of_lac(
        &self,
        name: &str,
        rows: Range<usize>,
    ) -> Result<(Vec<SessionInfo>, usize), ApiError> {
        let (node, name) = (self.clone(), self.qualify_gone_lac(name.to_owned()));
        why::blocking(move || {
            let (_, tunnels) = super::quality::resolve_lac(&node.shared, &name)?;
            let is_listed = |_, row: &_| SessionKind::of(row).is_listed();
            let all =
                node.shared.directory.select_among(usize::MAX, |ids, _| tunnels.contains(&ids.0), is_listed);
            let keyed = all.iter().map(|session @ (ids, row)| ((row.user(), *ids), session));
            let page = search::lowest(keyed.collect(), rows.end).skip(rows.start);
            Ok((page.map(why::session_info_builder(&node.shared, &node.process)).collect(), all.len()))
        })
        .await
    }

    /// Selects sessions and does `work` with them, on a thread that may block.
    pub(super) async fn with_sessions<T: Send + 'static>(
        &self,
        Search { find, user, realms }: Search,
        work: impl FnOnce(&Self, Vec<FoundSession>) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let search = match find.as_deref() {
            Some(query) => Some((
                why::parse_search_text(query)?.within(realms.clone()),
                why::find_connecting_calls(&self.shared, query).await?,
            )),
            None => None,
        };
        let (node, user) = (self.clone(), user.as_deref().map(names::bytes));
        self.update_counters().await;
        why::blocking(move || {
            let found = match search {
                Some((query, names)) => search::all_best_matches(&node.shared, &query, &names),
                None => {
                    let mut all = list_sessions(&node.shared, user.as_deref());
                    all.retain(|(_, row)| {
                        realms.as_ref().is_none_or(|realms| realm_view::includes(realms, row))
                    });
                    all
                }
            };
            Ok(work(&node, found))
        })
        .await
    }
}
