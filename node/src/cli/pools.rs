//! `holdfast pools`: lists the utilisation of the address and prefix pools.

use holdfast_api::{PoolStatus, PrefixPoolStatus};
use serde::{Deserialize, Serialize};

use super::output::list::{ListFormat, ListPrinter};
use super::output::text_table::Align::{Left, Right};
use super::output::text_table::TextTable;
use super::{CliError, NodeArgs, request};

/// The utilisation of one pool for one kind of address or prefix.
#[derive(Debug, Serialize, Deserialize)]
struct PoolUsageRow {
    pool: String,
    /// `ipv4`, `link_prefix` or `delegated_prefix`.
    kind: String,
    prefixes: Vec<String>,
    size: u64,
    in_use: u64,
    resting: u64,
    /// The number of logins that found the pool exhausted.
    exhausted: u64,
    /// The sessions in prefixes that a reload has removed from the pool. They are not part of `in_use`.
    leaving: u64,
}

/// Prints the list of pools.
pub(super) fn pools(node: &NodeArgs, format: ListFormat) -> Result<(), CliError> {
    let status = request::node_status(node, false)?;
    let ipv6 = status.prefix_pools.into_iter().map(prefix_pool_row);
    let rows: Vec<PoolUsageRow> = status.pools.into_iter().map(address_pool_row).chain(ipv6).collect();
    let table = TextTable::new([
        ("POOL", Left),
        ("KIND", Left),
        ("SIZE", Right),
        ("IN USE", Right),
        ("HOLD-DOWN", Right),
        ("EXHAUSTED", Right),
        ("LEAVING", Right),
        ("PREFIXES", Left),
    ]);
    ListPrinter::new(format, "pool", table, cells).all(&rows)
}

fn address_pool_row(pool: PoolStatus) -> PoolUsageRow {
    PoolUsageRow {
        pool: pool.name,
        kind: "ipv4".to_owned(),
        prefixes: pool.prefixes,
        size: pool.size,
        in_use: pool.in_use,
        resting: pool.resting,
        exhausted: pool.exhausted,
        leaving: pool.leaving,
    }
}

fn prefix_pool_row(pool: PrefixPoolStatus) -> PoolUsageRow {
    let kind = if pool.delegated { "delegated_prefix" } else { "link_prefix" };
    PoolUsageRow {
        pool: pool.pool,
        kind: kind.to_owned(),
        prefixes: pool.prefixes,
        size: pool.size,
        in_use: pool.in_use,
        resting: pool.resting,
        exhausted: pool.exhausted,
        leaving: pool.leaving,
    }
}

fn cells(row: &PoolUsageRow) -> [String; 8] {
    [
        row.pool.clone(),
        row.kind.clone(),
        row.size.to_string(),
        row.in_use.to_string(),
        row.resting.to_string(),
        row.exhausted.to_string(),
        row.leaving.to_string(),
        row.prefixes.join(", "),
    ]
}
