//! `holdfast status`: a one-screen summary of the node, or all its counters and limits.

use holdfast_api::frontend::human;
use holdfast_api::{PoolStatus, Service, StateCount, StatusReport};
use holdfast_telemetry::metrics::{CounterRow, Limit};

use super::output::text_table::Align::{Left, Right};
use super::output::text_table::TextTable;
use super::output::{self, BufferedStdout};
use super::request::node_status;
use super::{CliError, NodeArgs};

/// Requests the node's status and prints it.
pub(super) fn status(node: &NodeArgs, counters: bool, json: bool) -> Result<(), CliError> {
    let report = node_status(node, counters)?;
    if json {
        return output::print_json(&report);
    }
    let mut output = BufferedStdout::new();
    print_header(&report, &mut output)?;
    pools(&report, &mut output)?;
    radius(&report, &mut output)?;
    radius_attributes(&report, &mut output)?;
    prefix_pools(&report, &mut output)?;
    vrfs(&report, &mut output)?;
    aggregates(&report, &mut output)?;
    shards(&report, &mut output)?;
    limits(&report, counters, &mut output)?;
    if counters {
        counter_table(&report, &mut output)?;
    }
    output.finish()
}

fn print_header(report: &StatusReport, output: &mut BufferedStdout) -> Result<(), CliError> {
    let table = &report.table;
    let uptime = human::duration(report.uptime_seconds);
    let leadership = match (table.role.as_str(), table.leader_id.get()) {
        ("leader", _) => "this node is the leader".to_owned(),
        ("frozen", _) => "failed, this node is frozen".to_owned(),
        (role, 0) => format!("{role}, no leader"),
        (role, leader) => format!("{role}, node {leader} is the leader"),
    };
    output.line(format_args!(
        "holdfast {}, node {} (ID {}, PID {}), up {uptime}",
        report.version, report.node, report.node_id, report.pid
    ))?;
    output.line(format_args!("listening  {}", report.listen.join(", ")))?;
    output.line(format_args!("data       {}", report.data_dir))?;
    output.line(format_args!(
        "table      {leadership}, term {}, applied {} of {}, log {}, snapshot {}",
        table.term,
        table.applied_index,
        table.commit_index,
        human::octets(table.log_octets),
        human::octets(table.snapshot_octets)
    ))?;
    super::cluster::finalize::print_pending(report.finalization.as_ref(), output)?;
    output.line(format_args!("tun        {}: {}", report.tun.name, report.tun.text))?;
    if let Some(fast) = &report.fast_path {
        let interfaces = match fast.interfaces.is_empty() {
            true => String::new(),
            false => format!("{}: ", fast.interfaces.join(", ")),
        };
        output.line(format_args!("fast path  {interfaces}{}", fast.text))?;
        if !fast.keeper.is_empty() {
            output.line(format_args!("keeper     {}", fast.keeper))?;
        }
    }
    if let Some(ipsec) = &report.ipsec {
        output.line(format_args!("ipsec      {}", super::setup::swanctl_config::summary(ipsec)))?;
    }
    if report.service != Service::Normal {
        output.line(format_args!("service    {}", report.service.effect()))?;
    }
    let remark = if report.service.is_last_known() { ", as last known" } else { "" };
    output.line(format_args!("tunnels    {}{remark}", states(&report.tunnels)))?;
    output.line(format_args!("sessions   {}{remark}", states(&report.sessions)))?;
    report.not_ready.iter().try_for_each(|reason| output.line(format_args!("not ready  {reason}")))?;
    report.warnings.iter().try_for_each(|warning| output.line(format_args!("WARNING    {warning}")))
}

/// Formats counts by state, such as `20: 19 established, 1 half_open`.
fn states(counts: &[StateCount]) -> String {
    let total: u64 = counts.iter().map(|state| state.count).sum();
    let present = counts.iter().filter(|state| state.count > 0);
    let parts: Vec<String> = present.map(|state| format!("{} {}", state.count, state.state)).collect();
    if parts.is_empty() { "none".to_owned() } else { format!("{total}: {}", parts.join(", ")) }
}

/// Prints a blank line and the table, or nothing if there are no rows.
fn print_section<const N: usize>(
    table: TextTable<N>,
    rows: impl Iterator<Item = [String; N]>,
    output: &mut BufferedStdout,
) -> Result<(), CliError> {
    let mut rows = rows.peekable();
    if rows.peek().is_none() {
        return Ok(());
    }
    output.line("")?;
    table.print(rows, output)
}

fn vrfs(report: &StatusReport, output: &mut BufferedStdout) -> Result<(), CliError> {
    let table = TextTable::new([("VRF", Left), ("ID", Right), ("SESSIONS", Right), ("STATE", Left)]);
    let rows = report.vrfs.iter().map(|vrf| {
        let state = match vrf.relay {
            Some(node) => format!("down, uploads go through node {node}"),
            None if vrf.faults.is_empty() => "up".to_owned(),
            None => "down".to_owned(),
        };
        [vrf.name.clone(), vrf.id.to_string(), vrf.sessions.to_string(), state]
    });
    print_section(table, rows, output)
}

fn pools(report: &StatusReport, output: &mut BufferedStdout) -> Result<(), CliError> {
    output.line("")?;
    let table = TextTable::new([
        ("POOL", Left),
        ("PREFIXES", Left),
        ("GATEWAY", Left),
        ("SIZE", Right),
        ("IN USE", Right),
        ("HOLD-DOWN", Right),
        ("FIXED", Right),
        ("EXHAUSTED", Right),
        ("", Left),
    ]);
    let rows = report.pools.iter().map(|pool| {
        [
            pool.name.clone(),
            pool.prefixes.join(", "),
            pool.gateway.clone(),
            pool.size.to_string(),
            pool.in_use.to_string(),
            pool.resting.to_string(),
            pool.fixed.to_string(),
            pool.exhausted.to_string(),
            pool_notes(pool),
        ]
    });
    table.print(rows, output)?;
    match report.outside_pools {
        0 => Ok(()),
        outside => output.line(format_args!("Addresses in use outside all pools: {outside}")),
    }
}

fn aggregates(report: &StatusReport, output: &mut BufferedStdout) -> Result<(), CliError> {
    let table = TextTable::new([
        ("AGGREGATE", Left),
        ("DIRECTION", Left),
        ("LIMIT", Right),
        ("IN USE", Right),
        ("", Left),
    ]);
    let rows = report
        .aggregates
        .iter()
        .flat_map(holdfast_api::frontend::aggregates::rows)
        .map(|row| [row.name, row.direction.to_owned(), row.limit, row.used, row.state]);
    print_section(table, rows, output)
}

/// Formats the notes on a pool, such as `draining, 3 still in use from removed prefixes`.
fn pool_notes(pool: &PoolStatus) -> String {
    let draining = pool.draining.then(|| "draining".to_owned());
    let leaving = (pool.leaving > 0).then(|| format!("{} still in use from removed prefixes", pool.leaving));
    let notes: Vec<String> = draining.into_iter().chain(leaving).collect();
    notes.join(", ")
}

fn radius_attributes(report: &StatusReport, output: &mut BufferedStdout) -> Result<(), CliError> {
    let table =
        TextTable::new([("RADIUS ATTRIBUTE", Left), ("ACTION", Left), ("COUNT", Right), ("REASON", Left)]);
    let rows = report.radius_attributes.iter().map(|row| {
        let action = if row.rejected { "rejected" } else { "ignored" };
        [row.attribute.clone(), action.to_owned(), row.count.to_string(), row.reason.clone()]
    });
    print_section(table, rows, output)
}

fn radius(report: &StatusReport, output: &mut BufferedStdout) -> Result<(), CliError> {
    let table = TextTable::new([
        ("RADIUS", Left),
        ("SERVER", Left),
        ("PURPOSE", Left),
        ("STATE", Left),
        ("PENDING", Right),
        ("SENT", Right),
        ("RETRANSMITS", Right),
        ("ACCEPTED", Right),
        ("REJECTED", Right),
        ("TIMEOUTS", Right),
        ("DROPPED", Right),
    ]);
    let rows = report.radius.iter().map(|server| {
        [
            server.group.clone(),
            server.address.clone(),
            server.purpose.clone(),
            server.state.clone(),
            server.outstanding.to_string(),
            server.sent.to_string(),
            server.retransmitted.to_string(),
            server.accepted.to_string(),
            server.rejected.to_string(),
            server.timeouts.to_string(),
            server.dropped.to_string(),
        ]
    });
    print_section(table, rows, output)
}

fn prefix_pools(report: &StatusReport, output: &mut BufferedStdout) -> Result<(), CliError> {
    let table = TextTable::new([
        ("POOL", Left),
        ("IPV6 USE", Left),
        ("PREFIXES", Left),
        ("LENGTH", Right),
        ("SIZE", Right),
        ("IN USE", Right),
        ("HOLD-DOWN", Right),
        ("EXHAUSTED", Right),
    ]);
    let rows = report.prefix_pools.iter().map(|pool| {
        [
            pool.pool.clone(),
            if pool.delegated { "delegation" } else { "link" }.to_owned(),
            pool.prefixes.join(", "),
            pool.length.to_string(),
            pool.size.to_string(),
            pool.in_use.to_string(),
            pool.resting.to_string(),
            pool.exhausted.to_string(),
        ]
    });
    print_section(table, rows, output)
}

fn shards(report: &StatusReport, output: &mut BufferedStdout) -> Result<(), CliError> {
    output.line("")?;
    let table = TextTable::new([
        ("SHARD", Right),
        ("TUNNELS", Right),
        ("SESSIONS", Right),
        ("RX PACKETS", Right),
        ("TX PACKETS", Right),
        ("DROPS", Right),
    ]);
    let rows = report.shards.iter().map(|shard| {
        [
            shard.index.to_string(),
            shard.tunnels.to_string(),
            shard.sessions.to_string(),
            shard.rx_packets.to_string(),
            shard.tx_packets.to_string(),
            shard.drops.to_string(),
        ]
    });
    table.print(rows, output)
}

/// The limits that show the capacity utilisation of the cluster.
const CAPACITIES: [Limit; 6] = [
    Limit::Tunnels,
    Limit::TunnelIds,
    Limit::Sessions,
    Limit::TableEntries,
    Limit::FastPathSessions,
    Limit::OutsideNetworks,
];

/// Prints all limits if `all` is set, and otherwise only the [`CAPACITIES`] and the limits that were hit.
fn limits(report: &StatusReport, all: bool, output: &mut BufferedStdout) -> Result<(), CliError> {
    let shown = report.limits.iter().filter(|limit| {
        all || limit.hits > 0 || limit.value.is_some() && CAPACITIES.map(Limit::name).contains(&&*limit.name)
    });
    let table = TextTable::new([
        ("LIMIT", Left),
        ("VALUE", Right),
        ("CURRENT", Right),
        ("UNIT", Left),
        ("HITS", Right),
        ("", Left),
    ]);
    let or_dash = |or_dash: Option<u64>| or_dash.map_or_else(human::dash, |or_dash| or_dash.to_string());
    let rows = shown.map(|limit| {
        [
            limit.name.clone(),
            or_dash(limit.value),
            or_dash(limit.current),
            limit.unit.clone(),
            limit.hits.to_string(),
            if all || limit.hits > 0 { limit.help.clone() } else { String::new() },
        ]
    });
    print_section(table, rows, output)
}

fn counter_table(report: &StatusReport, output: &mut BufferedStdout) -> Result<(), CliError> {
    output.line("")?;
    let table = TextTable::new([("COUNTER", Left), ("VALUE", Right), ("", Left)]);
    let row = |it: &CounterRow| [counter_name(it), it.value.to_string(), it.help.clone()];
    table.print(report.counters.iter().map(row), output)
}

/// Formats a counter's name with its labels, such as `name{shard="3"}`.
fn counter_name(counter: &CounterRow) -> String {
    let labels: Vec<String> =
        counter.labels.iter().map(|(name, value)| format!("{name}=\"{value}\"")).collect();
    match labels.is_empty() {
        true => counter.name.clone(),
        false => format!("{}{{{}}}", counter.name, labels.join(",")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_counts_are_shown_with_their_total() {
        let state = |state: &str, count| StateCount { state: state.to_owned(), count };
        assert_eq!(states(&[]), "none");
        let counts = [state("established", 19), state("half_open", 1), state("closing", 0)];
        assert_eq!(states(&counts), "20: 19 established, 1 half_open");
    }

    #[test]
    fn pool_notes_show_draining_and_removed_prefixes() {
        let pool = PoolStatus { draining: true, leaving: 3, ..PoolStatus::default() };
        assert_eq!(pool_notes(&pool), "draining, 3 still in use from removed prefixes");
        assert_eq!(pool_notes(&PoolStatus::default()), "");
    }

    #[test]
    fn counter_name_is_shown_with_its_labels() {
        assert_eq!(counter_name(&CounterRow::new("a_total", &[], 1, "")), "a_total");
        let labelled = CounterRow::new("a_total", &[("shard", "3".to_owned())], 1, "");
        assert_eq!(counter_name(&labelled), "a_total{shard=\"3\"}");
    }
}
