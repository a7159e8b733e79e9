//! `holdfast cluster status`, `drain`, `undrain`, `rebalance`, `add`, `remove`.

use holdfast_api::frontend::human;
use holdfast_api::{ClusterOperation, ClusterStatus, NodeStatus, Request};
use holdfast_cluster::NodeId;
use time::OffsetDateTime;

use crate::cli::output::list::{ListFormat, ListPrinter};
use crate::cli::output::text_table::Align::{Left, Right};
use crate::cli::output::text_table::TextTable;
use crate::cli::output::{self, BufferedStdout};
use crate::cli::request::cluster_status;
use crate::cli::{CliError, NodeArgs};

/// Prints the cluster status. The CSV format contains only the members.
pub(crate) fn status(node: &NodeArgs, format: ListFormat) -> Result<(), CliError> {
    let show = ClusterOperation::Show;
    if !format.csv {
        return send_command(node, show, format.json);
    }
    let status = cluster_status(node, Request::Cluster { operation: show })?;
    ListPrinter::new(format, "member", columns(), row).all(&status.nodes)
}

/// Returns the ID of the member with this ID or name.
pub(super) fn member_id(node: &NodeArgs, member: &str) -> Result<NodeId, CliError> {
    if let Ok(id) = member.parse() {
        return Ok(id);
    }
    let status = cluster_status(node, Request::Cluster { operation: ClusterOperation::Show })?;
    let named = status.nodes.iter().filter(|it| !it.name.is_empty());
    match Vec::from_iter(named.clone().filter(|it| it.name.eq_ignore_ascii_case(member)))[..] {
        [only] => Ok(only.id),
        _ => {
            let known = String::from_iter(named.map(|it| format!("; node {} is {}", it.id, it.name)));
            Err(CliError::Usage(format!(
                "no single [[member]] has the name {member:?}, so give its ID{known}"
            )))
        }
    }
}

/// Sends a cluster command, and prints the resulting cluster status.
pub(crate) fn send_command(node: &NodeArgs, operation: ClusterOperation, json: bool) -> Result<(), CliError> {
    send_request(node, Request::Cluster { operation }, json)
}

/// Sends any request whose reply is the cluster status, and prints that status.
pub(crate) fn send_request(node: &NodeArgs, request: Request, json: bool) -> Result<(), CliError> {
    let status = cluster_status(node, request)?;
    if json {
        return output::print_json(&status);
    }
    let mut output = BufferedStdout::new();
    print_header(&status, &mut output)?;
    columns().print(status.serving().iter().map(row), &mut output)?;
    super::finalize::print_pending(status.finalization.as_ref(), &mut output)?;
    let disagreements = status.nodes.iter().flat_map(|node| &node.disagreements);
    for warning in status.warnings.iter().chain(disagreements) {
        output.line(format_args!("WARNING: {warning}"))?;
    }
    output.finish()
}

fn columns() -> TextTable<12> {
    TextTable::new([
        ("NODE", Right),
        ("ADDRESS", Left),
        ("STATE", Left),
        ("ROLE", Left),
        ("GROUPS", Right),
        ("TUNNELS", Right),
        ("SESSIONS", Right),
        ("APPLIED", Right),
        ("BEHIND", Right),
        ("RTT", Right),
        ("VERSION", Left),
        ("LAST ERROR", Left),
    ])
}

fn print_header(status: &ClusterStatus, output: &mut BufferedStdout) -> Result<(), CliError> {
    let leader = match status.leader {
        NodeId::NONE if status.service.is_last_known() => format!("NO LEADER: {}", status.service.effect()),
        NodeId::NONE => "a leader is being elected".to_owned(),
        leader => format!("leader {leader}, term {}", status.term),
    };
    output.line(format_args!(
        "cluster {}, seen by node {}: {leader}, table version {}",
        status.cluster_id, status.node, status.table_version
    ))?;
    let (timeout, lease) = (status.failure_timeout_ms, status.lease_ms);
    output.line(format_args!("failure timeout {timeout} ms, lease {lease} ms"))?;
    if status.groups_moved > 0 {
        output.line(format_args!("{} tunnel groups moved", status.groups_moved))?;
    }
    for revoked in &status.revoked {
        let since = i64::try_from(revoked.since).unwrap_or_default();
        let date = OffsetDateTime::from_unix_timestamp(since)
            .map_or_else(|_| String::new(), |at| at.date().to_string());
        let owner = match revoked.node {
            NodeId::NONE => String::new(),
            node => format!(" of node {node}"),
        };
        output.line(format_args!(
            "revoked on {date}: certificate{owner} with SHA-256 fingerprint {}",
            revoked.certificate
        ))?;
    }
    if status.groups_without_owner > 0 {
        output
            .line(format_args!("WARNING: {} tunnel groups have no owner yet", status.groups_without_owner))?;
    }
    Ok(())
}

fn row(node: &NodeStatus) -> [String; 12] {
    let role = match (node.membership.as_str(), node.leader, node.witness) {
        ("none", _, _) => "not a member",
        ("learner", _, _) => "learner",
        (_, true, true) => "leader, witness",
        (_, true, false) => "leader",
        (_, false, true) => "witness",
        (_, false, false) => "",
    };
    let state = match node.state.as_str() {
        "silent" if node.maintenance => "maintenance, down",
        "alive" if node.maintenance => "maintenance",
        "silent" => "unresponsive",
        _ if matches!(node.health.as_str(), "stalling" | "hung") => &node.health,
        state => state,
    };
    [
        node.id.to_string(),
        node.address.clone(),
        match (node.no_way_to_lacs, node.no_way_to_core) {
            (true, true) => format!("{state}, no route to LACs or core"),
            (true, false) => format!("{state}, no route to LACs"),
            (false, true) => format!("{state}, no route to core"),
            (false, false) => state.to_owned(),
        },
        role.to_owned(),
        node.groups.to_string(),
        node.tunnels.to_string(),
        node.sessions.to_string(),
        format_entry_count(node.applied),
        format_entry_count(node.behind),
        node.round_trip_us.map_or_else(human::dash, |time| format!("{:.1} ms", time as f64 / 1e3)),
        node.program.clone(),
        node.last_error.clone(),
    ]
}

/// Formats a number of log entries, or `-` for a node that has never reported one.
fn format_entry_count(number: Option<u64>) -> String {
    number.map_or_else(human::dash, |number| number.to_string())
}
