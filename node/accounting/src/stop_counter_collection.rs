//! Collects the final traffic counters of ended sessions from all members, and commits them to the Stop
//! records. [`super::outbox`] makes the decisions.

use std::sync::Arc;

use holdfast_cluster::table::PendingRecord;
use holdfast_io::clock;

use super::outbox::read_stops;
use super::{AccountingDeliveryTask, DeliveryJobResult};

impl AccountingDeliveryTask {
    pub(super) fn report_final_counters(&mut self) {
        let (now, published) = (clock::since_boot(), self.common.table.published());
        let totals = |ids, id: &str| self.checkpoint.own_totals(ids, id);
        let frames = self.outbox.close_stops(now, clock::unix(), published, totals);
        let Some(members) = &self.common.members else {
            return;
        };
        for frame in frames {
            for node in members.peers().connected() {
                // If the send queue is full, the counters go with the next report.
                members.peers().send(node, frame.clone());
            }
        }
    }

    pub(super) fn finalize_stops(&mut self) {
        let members = self.common.members.as_ref();
        let is_outage = members.is_some_and(|members| members.lacks_quorum() && !members.has_lease());
        let closed = members.map_or_else(Vec::new, |members| {
            let connected = members.peers().connected().into_iter();
            Vec::from_iter(connected.map(|node| members.reports().closed_before(node)))
        });
        let Some(stops) = self.outbox.poll_gather(clock::since_boot(), is_outage, &closed) else {
            return;
        };
        let checkpoint = self.checkpoint.clone();
        self.work.spawn(async move {
            let ids = Vec::from_iter(stops.iter().map(|stop| stop.session.acct_session_id.as_str()));
            let is_complete = checkpoint.gather(&ids).await;
            DeliveryJobResult::Gathered(stops, is_complete)
        });
    }

    pub(super) fn on_gathered(&mut self, stops: &[Arc<PendingRecord>], is_complete: bool) {
        let (now, table, outbox) = (clock::since_boot(), self.common.table.clone(), &mut self.outbox);
        let totals = |ids, id: &str| self.checkpoint.all_totals(ids, id);
        let finalize = outbox.handle_gathered(now, table.published(), stops, is_complete, totals);
        let Some((command, sequences)) = finalize else {
            return;
        };
        let (result, requested) = (self.propose(command), sequences.clone());
        self.work.spawn(async move {
            let stored = match result.await {
                true => table.peek(move |table| read_stops(table, &requested)).await,
                false => None,
            };
            DeliveryJobResult::Finalized(sequences, stored)
        });
    }
}
