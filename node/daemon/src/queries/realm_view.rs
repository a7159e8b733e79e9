//! The node as a reseller sees it: only the subscribers of some realms.
//!
//! The realms are applied inside each search, not to its result. Otherwise counts, page cursors and the choice of
//! the best match would reveal other subscribers. Reports are rebuilt from the fields that are known to be safe, so
//! that a new field stays hidden until it is listed here.

use std::net::IpAddr;
use std::sync::Arc;

use holdfast_api::Order;
use holdfast_api::support::{RealmFilter, disconnect_reasons};
use holdfast_api::{ApiError, Diagnosis, HolderReport, Page, SessionInfo, TunnelOrSessionId, WhyReport};
use holdfast_cluster::records::{SessionRow, Why};
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_telemetry::names;

use super::call_events::CallNotification;
use super::search_pages::Search;
use super::why;
use crate::NodeBackend;
use crate::backend::find_session;

/// The reasons whose detail may describe another subscriber's session, or the use of a shared pool.
const REASONS_ABOUT_OTHERS: [Why; 2] = [Why::AddressInUse, Why::NoFreeAddress];

/// The queries and commands that can be limited to realms.
#[derive(Clone, Debug)]
pub struct RealmView {
    backend: Arc<NodeBackend>,
    realms: RealmFilter,
}

impl RealmView {
    pub fn new(backend: Arc<NodeBackend>, realms: Vec<String>) -> Self {
        let default_realm = backend.shared.config.load().login.default_realm.clone();
        let realms = RealmFilter { realms, default_realm };
        Self { backend, realms }
    }

    /// Whether a user name is in one of the realms. The user need not exist.
    pub fn includes_user(&self, user: &str) -> bool {
        self.realms.includes(&names::bytes(user), "")
    }

    /// Lists the sessions of the realms that match.
    pub async fn sessions(
        &self,
        search: Search,
        order: Option<Order>,
        after: Option<TunnelOrSessionId>,
        limit: usize,
    ) -> Result<Page<SessionInfo>, ApiError> {
        let search = Search { realms: Some(self.realms.clone()), ..search };
        let page = match order {
            None => self.backend.search_page(search, after, limit).await?,
            Some(order) => Page { items: self.backend.rank(search, order, limit).await?, after: None },
        };
        Ok(Page { items: self.all_redacted(page.items), after: page.after })
    }

    /// One session with its diagnosis.
    pub async fn session(&self, id: TunnelOrSessionId) -> Result<SessionInfo, ApiError> {
        self.require_session(id)?;
        self.redacted(self.backend.session(id).await?).ok_or_else(|| not_found(id))
    }

    /// Fails for a session of another realm exactly as for one that does not exist.
    pub fn require_session(&self, id: TunnelOrSessionId) -> Result<(), ApiError> {
        match find_session(&self.backend.shared, id) {
            Some((_, row)) if includes(&self.realms, &row) => Ok(()),
            _ => Err(not_found(id)),
        }
    }

    /// Ends all sessions of a user, and returns their number.
    pub async fn disconnect_user(&self, user: &str) -> Result<u64, ApiError> {
        let search = Search { find: None, user: Some(user.to_owned()), realms: Some(self.realms.clone()) };
        let found = self.backend.with_sessions(search, |_, found| found);
        let mut ended = 0;
        for ((tunnel, session), _) in found.await? {
            let id = TunnelOrSessionId::Session(tunnel, session);
            // The session may have ended while the earlier ones were disconnected.
            if self.require_session(id).is_ok() {
                ended += self.backend.disconnect(id).await?;
            }
        }
        Ok(ended)
    }

    /// As [`NodeBackend::why`], without what is derived from other lines, from LACs or from the nodes.
    pub async fn why(&self, text: &str) -> Result<WhyReport, ApiError> {
        let query = why::parse_search_text(text)?.within(Some(self.realms.clone()));
        self.backend.update_counters().await;
        let mut full = why::build_report(&self.backend.shared, &self.backend.process, text, query).await?;
        full.subscribers.iter_mut().for_each(|it| redact_cause(&mut it.cause));
        full.past.iter_mut().for_each(|it| redact_cause(&mut it.cause));
        Ok(WhyReport {
            now_unix_s: full.now_unix_s,
            subscribers: full.subscribers,
            subscribers_total: full.subscribers_total,
            subscribers_more: full.subscribers_more,
            sessions: self.all_redacted(full.sessions),
            sessions_total: full.sessions_total,
            elsewhere: self.all_redacted(full.elsewhere),
            past: full.past,
            past_more: full.past_more,
            failed_in_a_row: full.failed_in_a_row,
            service: full.service,
            // A reseller learns that the LNS is at fault, but nothing about its nodes.
            hindrances: Vec::from_iter(
                full.hindrances.first().map(|_| "one of its nodes is impaired".to_owned()),
            ),
            // The numbers are those of all realms.
            mass_redial: full.mass_redial.as_ref().map(|_| "a mass redial is in progress".to_owned()),
            ..WhyReport::default()
        })
    }

    /// As [`NodeBackend::holder`].
    pub async fn holder(
        &self,
        address: (IpAddr, Option<String>),
        at_unix_s: u64,
    ) -> Result<HolderReport, ApiError> {
        let NodeBackend { shared, process, .. } = &*self.backend;
        why::holder(shared, process, address, at_unix_s, Some(self.realms.clone())).await
    }

    /// Returns what the reseller may see of an event.
    pub fn notification(&self, event: CallNotification) -> Option<CallNotification> {
        match event {
            CallNotification::Online(session, time) => {
                Some(CallNotification::Online(self.redacted(*session)?.into(), time))
            }
            CallNotification::Ended(mut call) => {
                redact_cause(&mut call.cause);
                let is_own = self.realms.includes(&names::bytes(&call.user), &call.site);
                is_own.then_some(CallNotification::Ended(call))
            }
            // The count includes the events of other realms.
            CallNotification::Missed(_) => Some(CallNotification::Missed(1)),
        }
    }

    fn all_redacted(&self, sessions: Vec<SessionInfo>) -> Vec<SessionInfo> {
        sessions.into_iter().filter_map(|it| self.redacted(it)).collect()
    }

    fn redacted(&self, mut session: SessionInfo) -> Option<SessionInfo> {
        // The share of an aggregate rate shows how many other subscribers are active.
        session.aggregates.clear();
        session.lines.retain(|line| self.includes_user(&line.user));
        session.diagnosis = session.diagnosis.map(redacted_diagnosis);
        self.realms.includes(&names::bytes(&session.user), &session.site).then_some(session)
    }
}

pub(super) fn includes(realms: &RealmFilter, row: &SessionRow) -> bool {
    realms.includes(row.user().unwrap_or_default(), SessionKind::of(row).site_name())
}

/// Leaves out the state of the shared tunnel, and the line quality, which counts the LAC's other lines.
fn redacted_diagnosis(mut full: Diagnosis) -> Diagnosis {
    if let Some(problem) = &mut full.problem {
        redact_cause(&mut problem.cause);
    }
    for withheld in full.ipv6.withheld.iter_mut().filter(|withheld| withheld.cause == "in_use") {
        // The detail names the other subscriber.
        withheld.detail = "it overlaps a network of another session".to_owned();
    }
    Diagnosis {
        ipv6: full.ipv6,
        phase: full.phase,
        problem: full.problem,
        dropped: full.dropped,
        is_shaped: full.is_shaped,
        rate_down_nodes: full.rate_down_nodes,
        rate_up_nodes: full.rate_up_nodes,
        is_ipcp_down: full.is_ipcp_down,
        wants_multilink: full.wants_multilink,
        flood: full.flood,
        blackholes: full.blackholes,
        portals: full.portals,
        denying_by_default: full.denying_by_default,
        unknown_filter: full.unknown_filter,
        sources: full.sources,
        unserved: full.unserved,
        missing_nodes: full.missing_nodes,
        ..Diagnosis::default()
    }
}

fn redact_cause(cause: &mut String) {
    for why in REASONS_ABOUT_OTHERS {
        let without_detail = disconnect_reasons::describe_reason(why).cause;
        if cause.starts_with(without_detail) {
            cause.truncate(without_detail.len());
        }
    }
}

pub(super) fn not_found(id: TunnelOrSessionId) -> ApiError {
    ApiError::not_found(format!("session {id} does not exist"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn withheld_prefix_is_shown_without_the_other_subscriber() {
        let mut full = Diagnosis::default();
        full.ipv6.withheld = vec![holdfast_api::WithheldValue {
            value: "2001:db8::/56".into(),
            cause: "in_use".into(),
            detail: "in use by bob".into(),
        }];
        let text = redacted_diagnosis(full).ipv6.withheld[0].text();
        assert!(text.contains("2001:db8::/56") && !text.contains("bob"), "{text}");
    }

    #[test]
    fn address_conflict_does_not_name_the_other_subscriber() {
        let has_detail = |why| {
            let mut cause = disconnect_reasons::cause(why, b"bob@other.example");
            redact_cause(&mut cause);
            cause.contains("bob")
        };
        assert_eq!([Why::AddressInUse, Why::RadiusRefused].map(has_detail), [false, true]);
    }
}
