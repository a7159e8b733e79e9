//! Reports the lines that have a network in common with a session.

use std::collections::BTreeMap;

use holdfast_api::{BondState, CustomerLine, LineRole};
use holdfast_control::actors::context::NodeHandles;
use holdfast_dataplane::bond::BondMode;
use holdfast_lns::bonding::BondObstacle;
use holdfast_lns::rows::multi_line::METRIC_MAX;
use holdfast_protocol::SessionIds;
use holdfast_table::indexes::customer_lines::Rank;
use holdfast_telemetry::names;

/// What a line does for the common networks.
struct LineUse {
    metric: u32,
    active_for: Vec<String>,
    /// The state of the first line of the bond in which this line shares downloads.
    bond: Option<BondState>,
}

/// Returns the customer's lines, the active ones first, or nothing if there is only this one.
pub(super) fn of(shared: &NodeHandles, ids: SessionIds) -> Vec<CustomerLine> {
    let mut found = BTreeMap::<SessionIds, LineUse>::new();
    let networks = shared.directory.customer_lines().shared_by(ids);
    for (network, own) in networks {
        let mut ranking = shared.directory.customer_lines().ranking(network);
        let active = active_lines(shared, &ranking);
        let bond = active.get(1).and_then(|_| bond_state(shared, active[0]));
        ranking.extend((!ranking.contains(&own)).then_some(own));
        for rank in ranking {
            let line = found.entry(rank.ids).or_insert(LineUse {
                metric: METRIC_MAX,
                active_for: Vec::new(),
                bond: None,
            });
            line.metric = (rank.metric & METRIC_MAX).min(line.metric);
            if active.contains(&rank.ids) {
                line.active_for.push(network.to_string());
                line.bond = line.bond.or(bond);
            }
        }
    }
    let mut lines = Vec::from_iter(found.into_iter().filter_map(|(ids, used)| describe(shared, ids, used)));
    lines.sort_by_key(|line| (line.role, line.metric));
    lines
}

pub(super) fn bond_state(shared: &NodeHandles, ids: SessionIds) -> Option<BondState> {
    let line = shared.directory.customer_lines().get(ids)?.clone();
    let is_policed = shared.directory.session(ids.0, ids.1)?.is_policed;
    Some(match holdfast_lns::rows::multi_line::bond(&line.row, is_policed)? {
        Ok(BondMode::Packets) => BondState::Packets,
        Ok(BondMode::Flows) if line.row.marks.has_unequal_delays => BondState::UnequalDelays,
        Ok(BondMode::Flows) => BondState::Flows,
        Err(BondObstacle::NoRate) => BondState::NoRate,
        Err(BondObstacle::Policed) => BondState::Policed,
        Err(BondObstacle::Sequenced) => BondState::Sequenced,
        Err(BondObstacle::Encrypted) => BondState::Encrypted,
    })
}

/// The first line of a network, and the lines that are bonded with it.
fn active_lines(shared: &NodeHandles, ranking: &[Rank]) -> Vec<SessionIds> {
    let is_bonded = |rank: &Rank| {
        matches!(
            bond_state(shared, rank.ids),
            Some(BondState::Packets | BondState::Flows | BondState::UnequalDelays)
        )
    };
    let is_active = |rank: &&Rank| {
        let first = &ranking[0];
        *rank == first || (rank.metric == first.metric && is_bonded(first) && is_bonded(rank))
    };
    ranking.iter().filter(is_active).map(|rank| rank.ids).collect()
}

fn describe(
    shared: &NodeHandles,
    ids: SessionIds,
    LineUse { metric, active_for, bond }: LineUse,
) -> Option<CustomerLine> {
    let line = shared.directory.customer_lines().get(ids)?.clone();
    let now_s = shared.engine.wall_time().unix_s;
    Some(CustomerLine {
        tunnel_id: ids.0.get(),
        session_id: ids.1.get(),
        user: names::text(line.row.user().unwrap_or_default()),
        lac: shared.directory.read_tunnel(ids.0, |lac| names::text(&lac.host_name))?,
        role: match () {
            () if !line.row.is_open() => LineRole::Negotiating,
            () if line.row.marks.silent_since_unix_s.is_some() => LineRole::Silent,
            () if active_for.is_empty() => LineRole::Standby,
            () => LineRole::Active,
        },
        metric,
        active_for,
        bond: bond.or_else(|| bond_state(shared, ids)),
        is_sharing: bond.is_some(),
        silent_seconds: line.row.marks.silent_since_unix_s.map(|since| now_s.saturating_sub(since)),
    })
}
