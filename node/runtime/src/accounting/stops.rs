//! Collects the final traffic counters of ended sessions from all members, and commits them to the Stop records.

use std::time::Duration;

use holdfast_cluster::Table;
use holdfast_cluster::commands::{FinalTraffic, Finalize, StopTime};
use holdfast_cluster::limits::TRAFFIC_FINAL_FROM;
use holdfast_cluster::table::Owed;
use holdfast_io::clock;
use holdfast_protocol::SessionIds;

use super::{AccountingDeliveryTask, DeliveryJobResult, FINALIZING_MAX, StopRecordStatus};
use crate::peers::Frame;
use crate::traffic::{TrafficTotals, counter_store};

impl AccountingDeliveryTask {
    /// Reports this node's final counters for ended sessions to the other members.
    pub(super) fn report_final_counters(&mut self) {
        let accounting = &self.common.table.published().accounting;
        accounting.stop_times.expire(clock::since_boot());
        let stops = self.closing.close_records(clock::since_boot());
        let closed_before = self.closing.closed_before();
        if closed_before == accounting.closed_before() {
            return;
        }
        accounting.set_closed_before(closed_before);
        let own_counters: Vec<_> = stops
            .iter()
            .filter_map(|record| {
                let name = &record.session.acct_session_id;
                let totals = self.checkpoint.own_totals(ids_of(record)?, name);
                (totals != TrafficTotals::default()).then(|| (name.clone(), totals))
            })
            .collect();
        let Some(members) = &self.common.members else {
            return;
        };
        // Send the stop times first, because the arrival of the counters lets the owner finalize these Stops.
        let names = stops.iter().map(|record| record.session.acct_session_id.as_str());
        for report in accounting.stop_times.reports(self.common.now(), names) {
            members.peers().order_all(&report);
        }
        let totals = own_counters.iter().map(|(name, totals)| (name.as_str(), *totals));
        let frames = counter_store::encode_closing(clock::unix(), totals, closed_before);
        for node in members.peers().connected() {
            for frame in &frames {
                // If the send queue is full, the counters go with the next report.
                members.peers().send(node, Frame::Counters(frame.clone()));
            }
        }
    }

    /// Starts to finalize the Stops for which all nodes have reported their counters. The totals are
    /// committed to the table, so that every copy of a Stop has the same values.
    pub(super) fn finalize_stops(&mut self) {
        if self
            .common
            .members
            .as_ref()
            .is_some_and(|members| members.is_lonely() && !members.has_lease())
        {
            self.closing.note_outage(clock::since_boot());
        }
        if self.finalizing >= FINALIZING_MAX {
            return;
        }
        let members = self.common.members.as_ref().map_or_else(Vec::new, |members| {
            let connected = members.peers().connected();
            connected
                .into_iter()
                .map(|node| members.reports().closed_before(node))
                .collect()
        });
        let known = self.closing.take_final(clock::since_boot(), &members);
        let stops: Vec<_> = known
            .iter()
            .filter_map(|sequence| self.sender.owed(*sequence).cloned())
            .collect();
        if stops.is_empty() {
            return;
        }
        let checkpoint = self.checkpoint.clone();
        self.finalizing += 1;
        self.work.spawn(async move {
            let ids: Vec<_> = stops
                .iter()
                .map(|record| record.session.acct_session_id.as_str())
                .collect();
            DeliveryJobResult::Gathered(known, checkpoint.gather(&ids).await)
        });
    }

    pub(super) fn on_gathered(&mut self, now: Duration, mut known: Vec<u64>, is_complete: bool) {
        self.finalizing -= 1;
        known.retain(|sequence| self.sender.wants_traffic(*sequence));
        if !is_complete {
            return known
                .into_iter()
                .for_each(|sequence| self.closing.want(now, sequence));
        }
        let records: Vec<FinalTraffic> = known
            .into_iter()
            .filter_map(|sequence| {
                let record = self.sender.owed(sequence)?;
                let name = &record.session.acct_session_id;
                let totals = self.checkpoint.all_totals(ids_of(record)?, name);
                let traffic = Some(totals.into());
                Some(FinalTraffic { sequence, traffic })
            })
            .collect();
        if records.is_empty() {
            return;
        }
        if self.common.table.published().version() < TRAFFIC_FINAL_FROM {
            for FinalTraffic { sequence, traffic } in records {
                self.sender.finalize(sequence, traffic.unwrap_or_default());
            }
            return;
        }
        let table = self.common.table.clone();
        let sequences: Vec<u64> = records.iter().map(|last| last.sequence).collect();
        let verdict = self.propose(Finalize { records }.with_stop_times(self.stop_times(&sequences)));
        self.finalizing += 1;
        self.work.spawn(async move {
            let requested = sequences.clone();
            let status = match verdict.await {
                true => {
                    table
                        .peek(move |table| {
                            requested
                                .into_iter()
                                .map(|sequence| finalize_result(table, sequence))
                                .collect()
                        })
                        .await
                }
                false => None,
            };
            let nothing = || {
                sequences
                    .into_iter()
                    .map(|sequence| (sequence, StopRecordStatus::NoCounters))
                    .collect()
            };
            DeliveryJobResult::Finalized(status.unwrap_or_else(nothing))
        });
    }

    /// Returns the real end times for the Stops whose sessions were cleared during an outage.
    fn stop_times(&self, sequences: &[u64]) -> Vec<StopTime> {
        let (known, now) = (
            &self.common.table.published().accounting.stop_times,
            self.common.now(),
        );
        let stop_time = |&sequence| {
            let elapsed_ms = known.end_ms(now, &self.sender.owed(sequence)?.session.acct_session_id)?;
            Some(StopTime { sequence, elapsed_ms })
        };
        sequences.iter().filter_map(stop_time).collect()
    }
}

fn finalize_result(table: &Table, sequence: u64) -> (u64, StopRecordStatus) {
    let status = match table.owed(sequence) {
        None => StopRecordStatus::Removed,
        Some(record) => record.traffic.map_or(StopRecordStatus::NoCounters, |_| {
            StopRecordStatus::Final(record.clone())
        }),
    };
    (sequence, status)
}

fn ids_of(record: &Owed) -> Option<SessionIds> {
    Some((record.tunnel, record.session.id()?))
}
