//! Routes each accounting record: directly to a server, through another member, or held for later.
//! The fitness assessor, which tracks the RADIUS servers that each member can reach, chooses the
//! [`AccountingRoute`].

use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::accounting::Request;
use holdfast_aaa::radius::request::AttemptLog;
use holdfast_cluster::NodeId;
use holdfast_cluster::table::PendingRecord;
use holdfast_io::clock;
use holdfast_telemetry::metrics::Counter;

use super::relay::{self, AccountingRelay};
use super::{AccountingClient, AccountingFuture, AccountingOutcome, DirectAccountingClient};
use holdfast_members::fitness::{AccountingRoute, FitnessAssessor};
use holdfast_table::RuntimeHandles;

/// How often a pending delivery checks whether its route has changed.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long the other member's reply may take after its own timeout.
const REPLY_MARGIN: Duration = Duration::from_secs(2);

/// The records of a server group without accounting leave the session table within this time. An older record
/// must therefore have been waiting for a server.
const SETTLED_WITHIN_MS: u64 = 2_000;

/// The accounting client of a running node. It sends each record directly or through another member.
#[derive(Clone, Debug)]
pub struct DirectOrRelayedClient {
    common: RuntimeHandles,
    servers: Arc<DirectAccountingClient>,
    relay: Option<AccountingRelay>,
    /// When this client was created, on the session table's replicated clock.
    started_ms: u64,
}

impl DirectOrRelayedClient {
    /// Creates the client, and starts relaying the records of other members.
    pub fn new(common: RuntimeHandles, servers: DirectAccountingClient) -> Self {
        let servers = Arc::new(servers.with_directory(common.directory.clone()));
        let delivery = common.table.published().accounting.delivery.clone();
        let relay =
            common.members.as_ref().map(|members| AccountingRelay::start(members, servers.clone(), delivery));
        Self { started_ms: common.table.published().table_ms(), common, servers, relay }
    }

    /// Runs `f` on the fitness assessor. Returns `None` on a standalone node.
    fn assess<T>(&self, f: impl FnOnce(&mut FitnessAssessor) -> T) -> Option<T> {
        Some(f(&mut self.common.members.as_ref()?.fitness()))
    }

    fn is_group_configured(&self, group: &str) -> bool {
        self.common.config.load().radius.iter().any(|server| server.group == group)
    }

    fn route(&self, group: &str) -> AccountingRoute {
        match self.servers.accounts(group) {
            true => self.assess(|fitness| fitness.route(group)).unwrap_or(AccountingRoute::Local),
            false => self
                .assess(|fitness| fitness.route_without_server(group, self.is_group_configured(group)))
                .unwrap_or(AccountingRoute::NoServer),
        }
    }

    async fn send(&self, group: &str, request: &Request, log: &Arc<AttemptLog>) -> AccountingOutcome {
        loop {
            match self.route(group) {
                AccountingRoute::Local => return self.send_directly(group, request, log).await,
                AccountingRoute::Through(node) => return self.send_through(node, group, request, log).await,
                AccountingRoute::Hold if matches!(request, Request::Pending(..)) => {
                    tokio::time::sleep(POLL_INTERVAL).await
                }
                AccountingRoute::Unaccounted if !matches!(request, Request::Pending(pending_record, _) if self.is_backlog(pending_record)) =>
                {
                    return AccountingOutcome::Discarded;
                }
                _ if matches!(request, Request::Pending(..)) => return AccountingOutcome::NoServer,
                AccountingRoute::Unaccounted | AccountingRoute::Hold | AccountingRoute::NoServer => {
                    self.common.metrics.count(Counter::AccountingInterimsDropped);
                    return AccountingOutcome::Cancelled;
                }
            }
        }
    }

    /// Sends a request directly, and falls back to another member. The direct attempt is cancelled first, so
    /// that no late copy follows the session's next record.
    async fn send_directly(
        &self,
        group: &str,
        request: &Request,
        log: &Arc<AttemptLog>,
    ) -> AccountingOutcome {
        let tried = clock::since_boot();
        let fallback = |waited| self.assess(|fitness| fitness.fallback_relay(group, waited)).flatten();
        let helper = tokio::select! {
            biased;
            outcome = self.servers.deliver(group, request.clone(), log.clone()) => match outcome {
                AccountingOutcome::Unanswered => fallback(Duration::MAX),
                outcome => return outcome,
            },
            node = poll(|| fallback(clock::since_boot().saturating_sub(tried))) => Some(node),
        };
        let Some(node) = helper else {
            return AccountingOutcome::Unanswered;
        };
        let outcome = self.send_through(node, group, request, log).await;
        if outcome == AccountingOutcome::Confirmed {
            self.assess(|fitness| fitness.handle_fallback_delivered(clock::since_boot(), group, tried));
        }
        outcome
    }

    async fn send_through(
        &self,
        node: NodeId,
        group: &str,
        request: &Request,
        log: &Arc<AttemptLog>,
    ) -> AccountingOutcome {
        let (relay, content) = match (&self.relay, self.servers.content(request)) {
            (Some(relay), Ok(content)) => (relay, content),
            (_, content) => return content.err().unwrap_or(AccountingOutcome::Unanswered),
        };
        log.add_attempt();
        let is_gone = || self.assess(|fitness| fitness.report_of(node).is_none()) == Some(true);
        let is_confirmed = tokio::select! {
            is_confirmed = relay.send(node, group, &content, log) => is_confirmed,
            () = poll(|| is_gone().then_some(())) => false,
            () = tokio::time::sleep(relay::TIMEOUT + REPLY_MARGIN) => false,
        };
        if !is_confirmed {
            self.assess(|fitness| fitness.handle_relay_failed(node));
            return AccountingOutcome::Unanswered;
        }
        self.common.metrics.count(Counter::AccountingRelayed);
        AccountingOutcome::Confirmed
    }
}

impl AccountingClient for DirectOrRelayedClient {
    fn groups(&self) -> Vec<String> {
        self.servers.groups()
    }

    /// Only a server group that is configured without accounting has no records. A group that is missing from
    /// the configuration returns `true`, so that its records do not vanish silently.
    fn accounts(&self, group: &str) -> bool {
        self.servers.accounts(group)
            || !self.is_group_configured(group)
            || self.assess(|fitness| fitness.others_have_accounting_for(group)) == Some(true)
    }

    fn is_backlog(&self, record: &PendingRecord) -> bool {
        record.event_ms + SETTLED_WITHIN_MS <= self.started_ms
    }

    fn interim_interval_s(&self) -> u32 {
        let configured = self.common.config.load().accounting.interim_interval;
        match self.assess(|fitness| fitness.others_have_accounting()) {
            Some(true) => u32::try_from(configured.as_secs()).unwrap_or(u32::MAX),
            Some(false) | None => self.servers.interim_interval_s(),
        }
    }

    fn deliver(&self, group: &str, request: Request, log: Arc<AttemptLog>) -> AccountingFuture {
        let tunnel = match &request {
            Request::On { .. } | Request::Off { .. } => None,
            Request::Pending(record, _) => Some(record.tunnel),
            Request::Interim(interim) => interim.tunnel.id(),
        };
        let Some(tunnel) = tunnel else {
            return self.servers.deliver(group, request, Arc::default());
        };
        let (this, group) = (self.clone(), group.to_owned());
        Box::pin(async move {
            // A former owner's retransmission could reach the server after the new owner's later records.
            let has_moved =
                || (!this.common.table.published().owns(tunnel)).then_some(AccountingOutcome::Cancelled);
            tokio::select! {
                outcome = this.send(&group, &request, &log) => outcome,
                outcome = poll(has_moved) => outcome,
            }
        })
    }
}

async fn poll<T>(check: impl Fn() -> Option<T>) -> T {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if let Some(found) = check() {
            return found;
        }
    }
}
