//! Tells the sender of every member which Interim-Updates are unanswered, and which Stops a login waits for. The
//! sender decides from these notices whether it holds or repeats a Stop.

use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::accounting::sender::{DeliveryNotice, HeldStopPolicy, StopEvent};
use holdfast_aaa::accounting::{InterimSnapshot, Request, RequestKey};
use holdfast_aaa::radius::request::AttemptLog;
use holdfast_cluster::records::Prefix;
use holdfast_cluster::table::PendingRecord;
use holdfast_io::clock;
use holdfast_telemetry::metrics::Counter;

use super::{AccountingDeliveryTask, AccountingFuture, AccountingOutcome, relay};

/// How often the notice of an update in flight is renewed, to cover its retransmissions.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

impl AccountingDeliveryTask {
    pub(super) fn deliver(&self, key: RequestKey, group: &str, request: Request) -> AccountingFuture {
        let (sender, log) = (&self.outbox.sender, Arc::new(AttemptLog::default()));
        if sender.is_ignored(key) {
            log.set_ignored();
        }
        let deliver = |request| self.client.deliver(group, request, log.clone());
        match &request {
            Request::Interim(update) => self.watch_update(update, deliver(request.clone()), log),
            Request::Pending(stop, traffic) if sender.may_be_repetition(stop.sequence) => {
                deliver(Request::Pending(self.without_reused_address(stop), *traffic))
            }
            Request::Pending(..) | Request::On { .. } | Request::Off { .. } => deliver(request),
        }
    }

    pub(super) fn exchange_notices(&mut self) {
        let (accounting, metrics) = (&self.common.table.published().accounting, &self.common.metrics);
        let (now, sender) = (clock::since_boot(), &mut self.outbox.sender);
        let (mut own, received, is_flushing) = {
            let mut state = accounting.delivery.lock();
            (take(&mut state.own), take(&mut state.received), state.is_flushing)
        };
        let policy = match self.common.config.load().accounting.repeat_stop {
            _ if is_flushing => HeldStopPolicy::Flush,
            Some(true) | None => HeldStopPolicy::Repeat,
            Some(false) => HeldStopPolicy::Once,
        };
        sender.set_held_stop_policy(now, clock::unix().as_secs(), policy);
        for event in sender.take_stop_events() {
            metrics.count(match event {
                StopEvent::Held => Counter::AccountingStopsHeld,
                StopEvent::Unprotected => Counter::AccountingStopsUnprotected,
                StopEvent::Repeating(sequence) => {
                    own.push(DeliveryNotice::StopConfirmed(sequence));
                    Counter::AccountingStopsRepeated
                }
            });
        }
        own.notices
            .extend(accounting.pending_stops.take_awaited().into_iter().map(DeliveryNotice::LoginWaits));
        metrics.add(Counter::AccountingNoticesDropped, own.dropped + received.dropped);
        if let Some(members) = &self.common.members {
            relay::broadcast(members, &own.notices);
        }
        for notice in own.notices.iter().chain(&received.notices) {
            match notice {
                DeliveryNotice::StopConfirmed(sequence) => accounting.pending_stops.remove(*sequence),
                notice => sender.handle_notice(now, notice),
            }
        }
    }

    fn watch_update(
        &self,
        update: &InterimSnapshot,
        mut delivery: AccountingFuture,
        log: Arc<AttemptLog>,
    ) -> AccountingFuture {
        let shared = self.common.table.published().accounting.delivery.clone();
        let (session, unix_s) = (update.session.acct_session_id.clone(), update.unix_s);
        let notify = move |notice: fn(String, u64) -> DeliveryNotice| {
            shared.lock().own.push(notice(session.clone(), unix_s))
        };
        notify(DeliveryNotice::UpdateSent);
        Box::pin(async move {
            let outcome = loop {
                match tokio::time::timeout(RENEWAL_INTERVAL, &mut delivery).await {
                    Ok(outcome) => break outcome,
                    Err(_) => notify(DeliveryNotice::UpdateSent),
                }
            };
            match log.has_unanswered_attempt(outcome == AccountingOutcome::Confirmed) {
                true => notify(DeliveryNotice::UpdateSent),
                false => notify(DeliveryNotice::UpdateDone),
            }
            outcome
        })
    }

    /// Leaves out the IPv4 address if the user has it again. A server that keys leases by line or by user would free
    /// the lease of the new session.
    fn without_reused_address(&self, stop: &PendingRecord) -> Arc<PendingRecord> {
        let is_reused = |address: &Prefix| {
            let mut online = self.common.directory.of_user(stop.session.user().unwrap_or_default());
            online.any(|(_, entry)| entry.row.grant.addresses.contains(address))
        };
        let mut copy = stop.clone();
        Arc::make_mut(&mut copy.session).grant.addresses.retain(|address| !is_reused(address));
        Arc::new(copy)
    }
}
