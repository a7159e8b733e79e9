//! Fuzz target for session table commands and snapshots, as read from disk or from other nodes. No input may
//! cause a panic, and the table must be unchanged by a snapshot and restore.

use holdfast_cluster::Table;
use holdfast_cluster::commands::CommandBatch;
use holdfast_cluster::table::Restore;
use prost::Message;

pub(super) fn run(input: &[u8]) {
    let mut restore = Restore::default();
    if restore.part(input).is_ok()
        && let Ok(table) = restore.finish()
    {
        snapshot_round_trip(&table);
    }
    let Ok(batch) = CommandBatch::decode(input) else {
        return;
    };
    let (mut table, mut twin) = (Table::new(), Table::new());
    let results = table.apply(1, batch.clone(), &mut Vec::new());
    assert_eq!(results, twin.apply(1, batch, &mut Vec::new()));
    assert_eq!(table.digest(), twin.digest());
    snapshot_round_trip(&table);
}

/// Snapshots and restores the table, checks that it is unchanged, and returns the copy.
pub(super) fn snapshot_round_trip(table: &Table) -> Table {
    let mut restore = Restore::default();
    let image = table.image();
    image.encode(|part| restore.part(part)).expect("a freshly written snapshot can be read");
    let restored = restore.finish().expect("a freshly written snapshot is complete");
    assert_eq!(restored.digest(), table.digest());
    restored
}
