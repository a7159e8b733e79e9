//! Derives the forwarding table that the rows imply, as a starting process would. The result shares no state with the
//! running tables, so an audit can compare them with it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use holdfast_aaa::Filters;
use holdfast_cluster::Table;
use holdfast_dataplane::ipsec::InterfaceIndex;
use holdfast_dataplane::table::snapshot::TableSnapshot;
use holdfast_dataplane::{ForwardingTable, TableUpdate};
use holdfast_lns::admission::{AdmissionLimits, TunnelAdmission};

use super::{AddressPools, DataplaneControl, FilterCombinations, ForwardingUpdater, RouteSync};
use crate::RuntimeHandles;
use crate::indexes::directory::{TunnelIndexEntry, TunnelSessionIndex};

/// Derives the table from `rows`. Only the path MTUs and the numbers of the aggregates come from the running node.
pub fn derive(node: &RuntimeHandles, filters: Arc<Filters>, rows: &Table) -> TableSnapshot {
    let table = Arc::new(Mutex::new(ForwardingTable::new(&[])));
    let directory = Arc::new(TunnelSessionIndex::new(1));
    directory.aggregates().copy_numbers(node.directory.aggregates());
    let no_calls =
        AdmissionLimits { per_source_rate: 0, total_rate: 0, half_open_per_source: 0, half_open_total: 0 };
    let mut updater = ForwardingUpdater::new(
        Box::new(DetachedTable { table: table.clone(), running: node.directory.clone() }),
        directory,
        Arc::new(Mutex::new(TunnelAdmission::new(Duration::ZERO, no_calls))),
        AddressPools { pools: Arc::default(), prefixes: Arc::default() },
        node.config.clone(),
        RouteSync::default(),
        FilterCombinations::new(filters, Arc::default()),
    );
    updater.rebuild(Duration::ZERO, rows);
    holdfast_cluster::panics::note_done();
    TableSnapshot::of(&table.lock().expect("the lock is not poisoned"))
}

#[derive(Debug)]
struct DetachedTable {
    table: Arc<Mutex<ForwardingTable>>,
    running: Arc<TunnelSessionIndex>,
}

impl DataplaneControl for DetachedTable {
    fn shards(&self) -> usize {
        1
    }

    fn update(&self, update: TableUpdate) {
        if let TableUpdate::Tunnel(entry) = &update
            && let Some(running) = self.running.tunnel(entry.tunnel)
        {
            entry.shared.set_path_mtu(running.shared.path_mtu());
        }
        self.table.lock().expect("the lock is not poisoned").apply(update);
    }

    fn path_mtu(&mut self, _: &TunnelIndexEntry) -> Option<u16> {
        None
    }

    fn ipsec_interface(&self, _: &TunnelIndexEntry) -> Option<InterfaceIndex> {
        None
    }
}
