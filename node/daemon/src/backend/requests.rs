//! Dispatches the requests of the control socket.

use std::cmp::Reverse;
use std::time::Duration;

use holdfast_api::server::ITEMS_PER_PAGE;
use holdfast_api::{
    Answer, ApiBackend, ApiError, InterceptOperation, OperatorAction, Order, Page, Reply, Request,
    TunnelOrSessionId,
};
use holdfast_telemetry::names;

use super::{NodeBackend, find_session};
use crate::commands::shutdown;

impl ApiBackend for NodeBackend {
    async fn handle(&self, request: Request, after: Option<TunnelOrSessionId>) -> Result<Answer, ApiError> {
        Ok(match request {
            Request::Tunnels => Answer::page(self.tunnels(after, ITEMS_PER_PAGE).await?, Reply::Tunnel),
            Request::Sessions { user } => {
                self.answer_with(self.sessions(user.as_deref(), after, ITEMS_PER_PAGE).await?, after).await
            }
            Request::Select { selection } => {
                self.answer_with(self.select(&selection, after, ITEMS_PER_PAGE).await?, after).await
            }
            Request::Rank { list, order, top } => {
                let mut ranked = self.rank_list(&list, order, top).await?;
                self.update_counters_of(&mut ranked).await;
                if order == Order::Drops {
                    ranked.sort_by_key(|info| Reverse(info.drops));
                }
                Answer::list(ranked, Reply::Session)
            }
            Request::Sites => Answer::list(self.sites().await?, Reply::Site),
            Request::Pseudowires => Answer::list(self.pseudowires().await?, Reply::Pseudowire),
            Request::Find { who } => {
                self.answer_with(Page { items: self.find(&who).await?, after: None }, None).await
            }
            Request::Lacs => Answer::list(self.lacs().await?, Reply::Lac),
            Request::Problems => Answer::list(self.problems().await?, Reply::Problem),
            Request::Dismiss { subject, code } => {
                Answer::list(self.dismiss(&subject, code.as_deref()).await?, Reply::Problem)
            }
            Request::Blackholes => Answer::list(self.blackholes().await, |it| Reply::Blackhole(*it)),
            Request::Blackhole { address, seconds } => {
                Answer::list(vec![self.blackhole(address, seconds).await?], |it| Reply::Blackhole(*it))
            }
            Request::Intercept { operation, operator } => match operation {
                InterceptOperation::List => Answer::list(self.intercepts(None).await?, Reply::Intercept),
                InterceptOperation::Give(order) => {
                    Answer::list(self.give_intercept(order, &operator).await?, Reply::Intercept)
                }
                InterceptOperation::End(id) => {
                    Answer::list(self.end_intercept(id, &operator).await?, Reply::Intercept)
                }
                InterceptOperation::Log(id) => {
                    Answer::list(self.intercept_log(id).await?, Reply::InterceptLog)
                }
            },
            Request::Trace { who, seconds, packets } => {
                let request = crate::TraceRequest {
                    who: &who,
                    with_packets: !packets.is_empty(),
                    ..Default::default()
                };
                Answer::Trace(self.trace(request, Duration::from_secs(seconds)).await?)
            }
            Request::Status { counters } => Reply::Status(Box::new(self.status(counters).await?)).into(),
            Request::Why { who, all } => {
                let mut report = self.why(&who, all).await?;
                self.update_counters_of(&mut report.sessions).await;
                self.update_counters_of(&mut report.elsewhere).await;
                if let Some(wire) = &mut report.pseudowire {
                    self.update_counters_of_pseudowire(wire).await;
                }
                Reply::Why(Box::new(report)).into()
            }
            Request::Holder { address, at_unix_s } => {
                Reply::Holder(Box::new(self.holder(address, None, at_unix_s).await?)).into()
            }
            Request::HolderInVrf { address, vrf, at_unix_s } => {
                Reply::Holder(Box::new(self.holder(address, Some(vrf), at_unix_s).await?)).into()
            }
            Request::Series { of, seconds } => {
                Reply::Series(Box::new(self.series(of, seconds).await?)).into()
            }
            Request::Timeline(query) => Reply::Timeline(Box::new(self.timeline(query).await?)).into(),
            Request::SupportFacts { node, personal_data } => {
                Reply::SupportFacts(Box::new(self.support_facts(node, personal_data).await?)).into()
            }
            Request::Forget { user } => self.forget(&user).await?.into(),
            Request::Disconnect { id, acct_session_id: Some(listed) }
                if find_session(&self.shared, id).is_some_and(|(_, row)| row.acct_session_id != listed) =>
            {
                return Err(ApiError::not_found(format!("{id} is another session by now")));
            }
            Request::Disconnect { id, .. } => {
                Reply::Disconnected { sessions: self.disconnect(id).await? }.into()
            }
            Request::Shutdown { disconnect } => {
                Reply::ShuttingDown { sessions: self.shutdown(disconnect).await? }.into()
            }
            Request::Reload => Reply::Reloaded(self.reload_on_request().await?).into(),
            Request::Configuration { operation } => self.configuration(operation).await?.into(),
            Request::Cluster { operation } => Reply::Cluster(Box::new(self.cluster(operation).await?)).into(),
            Request::Finalize => Reply::Finalized(self.finalize().await?).into(),
            Request::Revoke { certificate, node } => {
                Reply::Cluster(Box::new(self.revoke(&certificate, node).await?)).into()
            }
            Request::AuditForwarding => self.audit_forwarding().await?.into(),
            Request::Inject { fault } => self.inject(fault).await.map(|()| Reply::Injected)?.into(),
        })
    }

    async fn check_shutdown(&self) -> Result<(), ApiError> {
        shutdown::announce_and_check(&self.shared).await
    }

    async fn disconnect_outcome(&self) -> Result<(), ApiError> {
        let outcome = self.shared.table.published().accounting.at_shutdown.wait().await;
        outcome.clone().map_err(ApiError::unavailable)
    }

    fn record_action(&self, action: OperatorAction, failure: Option<&ApiError>) {
        self.process.history.timeline().record_action(action, failure);
    }

    fn user_of(&self, id: TunnelOrSessionId) -> Option<String> {
        let (_, row) = find_session(&self.shared, id)?;
        row.user().map(names::text)
    }
}
