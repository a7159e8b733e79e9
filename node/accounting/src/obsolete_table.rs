//! Saves the bills of the loser of a mistaken promotion, before it drops its session table.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::accounting::{Request, server_group, stored_nas};
use holdfast_cluster::Table;
use holdfast_cluster::records::AccountingKind;
use holdfast_cluster::table::PendingRecord;
use holdfast_config::Config;
use holdfast_lns::terminate_cause;

use super::{counter_reporting, request_content, undelivered};
use holdfast_members::traffic::CounterStore;
use holdfast_members::traffic::tally::ProcessIncarnation;
use holdfast_table::indexes::nas_attributes::NasIndex;

/// The sequence number of a Stop that is not in the table.
const FINAL_STOP: u64 = u64::MAX;

/// Writes the table's pending records to the [`undelivered`] files, and a Stop for each session that has opened since
/// the promotion. The other node knows the older sessions, and ends them itself. Blocks.
///
/// # Errors
/// The data directory cannot be written.
pub fn save_records(config: &Config, table: &Table, since_promotion: Duration) -> io::Result<()> {
    // No process is newer than this one, so the files count in full.
    let (counters, nas) = (CounterStore::default(), NasIndex::default());
    counter_reporting::restore(
        &counters,
        &config.node.data_dir,
        (config.node.id, ProcessIncarnation::UNKNOWN),
    );
    nas.set_source_lookup(request_content::source_address);

    let mut texts = BTreeMap::<String, String>::new();
    for record in table.outbox().cloned().chain(final_stops(table, since_promotion)) {
        // A group that the file no longer has may have had accounting.
        let is_accounted = |group: &&str| {
            record.sequence != FINAL_STOP
                || stored_nas::has_accounting(config, group)
                || config.radius.iter().all(|server| server.group != *group)
        };
        let Some(group) = server_group(&record.session).filter(is_accounted) else { continue };
        let traffic = record.traffic.unwrap_or_else(|| counters.of(&record.session.acct_session_id).into());
        let build =
            |request: &Request| request_content::with_stored(config, Some(&nas), request, record.nas.clone());
        *texts.entry(group.to_owned()).or_default() +=
            &request_content::as_text(&record, Some(traffic), build);
    }
    texts
        .iter()
        .try_for_each(|(group, text)| undelivered::append_unchecked(&config.node.data_dir, group, text))
}

fn final_stops(table: &Table, opened_within: Duration) -> impl Iterator<Item = Arc<PendingRecord>> {
    table.tunnels().flat_map(move |(id, tunnel)| {
        tunnel.sessions().filter_map(move |(_, row)| {
            let stop = PendingRecord {
                sequence: FINAL_STOP,
                kind: AccountingKind::Stop,
                event_ms: table.now_ms(),
                event_elapsed_ms: table.elapsed_ms(),
                event_unix_s: table.unix_s(),
                tunnel: id,
                peer: tunnel.row().peer.clone(),
                host_name: tunnel.row().host_name.clone(),
                profile: tunnel.row().profile.clone(),
                session: row.clone(),
                terminate_cause: terminate_cause::NAS_REBOOT,
                local: tunnel.row().local.clone(),
                traffic: None,
                nas: row.nas.as_deref().or(tunnel.row().notes.nas.as_deref()).cloned().map(Arc::new),
            };
            (stop.lasted() < opened_within).then(|| Arc::new(stop))
        })
    })
}
