//! Formats the utilization of aggregate rate limits for the command line and the console.

use crate::AggregateStatus;

use super::human;

/// One direction of an aggregate.
#[derive(Debug)]
pub struct AggregateUsageRow {
    pub name: String,
    pub direction: &'static str,
    pub limit: String,
    pub used: String,
    /// The used percentage of the limit, if there is a limit.
    pub percent: Option<f64>,
    /// A note that the aggregate is full or the node has no quorum. Otherwise empty.
    pub state: String,
}

/// Returns the downstream row and the upstream row.
pub fn rows(aggregate: &AggregateStatus) -> [AggregateUsageRow; 2] {
    [("down", aggregate.down), ("up", aggregate.up)].map(|(direction, side)| {
        let limit = Some(side.limit_bits_per_second).filter(|limit| *limit > 0);
        let full = side
            .share_bits_per_second
            .map(|share| format!("full: {} per session of weight 1", human::throughput(share)));
        let cut_off = aggregate.is_cut_off.then(|| "no quorum: only this node's share".to_owned());
        AggregateUsageRow {
            name: aggregate.name.clone(),
            direction,
            limit: limit.map_or_else(|| "unlimited".to_owned(), human::bit_rate),
            used: human::throughput(side.used_bits_per_second),
            percent: limit.map(|limit| 100.0 * side.used_bits_per_second as f64 / limit as f64),
            state: Vec::from_iter(full.into_iter().chain(cut_off)).join("; "),
        }
    })
}
