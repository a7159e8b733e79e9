//! Warns when a pool has few free addresses or prefixes left.

use holdfast_api::{Condition, ConditionCode as Code};
use holdfast_control::actors::context::NodeHandles;

use crate::backend::pools;

/// The utilisation at which a pool is reported as nearly full.
const POOL_FULL_PERCENT: u64 = 95;

pub(super) fn pool_conditions(shared: &NodeHandles) -> impl Iterator<Item = Condition> {
    let (addresses, _, prefixes) = pools(shared);
    let addresses = addresses.into_iter().filter(|pool| !pool.draining);
    let addresses = addresses.map(|pool| (pool.name, "addresses", pool.in_use, pool.size));
    let prefixes = prefixes.into_iter().map(|pool| {
        let what = if pool.delegated { "delegated prefixes" } else { "link prefixes" };
        (pool.pool, what, pool.in_use, pool.size)
    });
    addresses.chain(prefixes).filter_map(|(name, what, in_use, size)| {
        let text = format!(
            "pool {name} has {in_use} of its {size} {what} in use; add a prefix to the pool and reload"
        );
        (size > 0 && in_use * 100 >= size.saturating_mul(POOL_FULL_PERCENT))
            .then(|| Code::PoolNearlyFull.about(format_args!("{name} {what}"), text))
    })
}
