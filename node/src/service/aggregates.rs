//! The use of aggregate rates in words, for the command line and the console.

use super::human;
use crate::api::AggregateStatus;

/// One direction of an aggregate.
#[derive(Debug)]
pub struct Row {
    pub name: String,
    pub direction: &'static str,
    pub limit: String,
    pub used: String,
    /// Of the limit, if there is one.
    pub percent: Option<f64>,
    /// Empty if there is nothing to say.
    pub state: String,
}

/// Downstream and upstream.
pub fn rows(aggregate: &AggregateStatus) -> [Row; 2] {
    [("down", aggregate.down), ("up", aggregate.up)].map(|(direction, side)| {
        let limit = Some(side.limit_bits_per_second).filter(|limit| *limit > 0);
        let full = side
            .share_bits_per_second
            .map(|share| format!("full: {} per session of weight 1", human::throughput(share)));
        let cut_off = aggregate
            .is_cut_off
            .then(|| "no quorum: only this node's share".to_owned());
        Row {
            name: aggregate.name.clone(),
            direction,
            limit: limit.map_or_else(|| "unlimited".to_owned(), human::bit_rate),
            used: human::throughput(side.used_bits_per_second),
            percent: limit.map(|limit| 100.0 * side.used_bits_per_second as f64 / limit as f64),
            state: Vec::from_iter(full.into_iter().chain(cut_off)).join("; "),
        }
    })
}
