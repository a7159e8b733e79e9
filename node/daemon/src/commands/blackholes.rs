//! `holdfast blackhole`: stops the downloads of a subscriber's address for a while, on all nodes and at the routers.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_api::{ApiError, BlackholeInfo, ErrorCode};
use holdfast_cluster::limits::BLACKHOLE_VERSION;
use holdfast_cluster::records::{Blackhole, SessionRow};
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_io::tasks::blocking;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_table::forwarding::blackholes::{networks, of_row};
use holdfast_telemetry::names;
use ipnet::{IpNet, Ipv6Net};

use crate::NodeBackend;
use crate::cluster::drain_and_rebalance::propose;

const DURATION_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

impl NodeBackend {
    pub async fn blackholes(&self) -> Vec<BlackholeInfo> {
        let shared = self.shared.clone();
        blocking(move || {
            let active = shared.directory.blackholes.load_full();
            if active.is_empty() {
                return Vec::new();
            }
            let holders = holders(&shared, |row| of_row(&active, row).next().is_some());
            let rows = holders.iter().flat_map(|row| of_row(&active, row).map(|(net, _)| (net, &**row)));
            let rows = BTreeMap::from_iter(rows);
            active
                .iter()
                .map(|(net, end)| info(*net, end.saturating_sub(clock::since_boot()), rows.get(net).copied()))
                .collect()
        })
        .await
    }

    /// Begins or prolongs a blackhole, or ends it if `seconds` is 0.
    pub async fn blackhole(&self, address: IpAddr, seconds: u64) -> Result<BlackholeInfo, ApiError> {
        let (shared, duration) = (self.shared.clone(), Duration::from_secs(seconds));
        if duration > DURATION_MAX {
            return Err(ApiError::bad_request(
                "a blackhole lasts at most 7d; repeat the command to prolong it",
            ));
        }
        if shared.table.published().version() < BLACKHOLE_VERSION {
            let text =
                "blackholes wait for the finalization of the upgrade; see \"holdfast cluster finalize\"";
            return Err(ApiError::new(ErrorCode::NotAllowed, text));
        }
        let (net, blackhole) = blocking(move || find(&shared, address.to_canonical(), duration)).await?;
        let now_ms = self.shared.table.published().elapsed_ms();
        let until_ms = if duration.is_zero() { 0 } else { now_ms + duration.as_millis() as u64 };
        propose(&self.shared, Blackhole::new((net.addr(), net.prefix_len()), until_ms)).await?;
        // The table answers queries once it has applied all effects.
        self.shared.table.ask(|_| ()).await;
        Ok(blackhole)
    }
}

/// The blackholes within a session's networks.
pub(crate) fn of_session(shared: &NodeHandles, row: &Arc<SessionRow>) -> Vec<BlackholeInfo> {
    let (active, now) = (shared.directory.blackholes.load(), clock::since_boot());
    let routed = shared.config.load().login.routed(row);
    of_row(&active, &routed).map(|(net, end)| info(net, end.saturating_sub(now), Some(row))).collect()
}

/// The rows of the subscribers that match, without the routes that the configuration withholds.
fn holders(shared: &NodeHandles, matches: impl Fn(&SessionRow) -> bool) -> Vec<Arc<SessionRow>> {
    let is_subscriber = |row: &SessionRow| matches!(SessionKind::of(row), SessionKind::Terminated);
    let (rows, config) =
        (shared.directory.select(usize::MAX, |_, it| matches(&it.row)), shared.config.load());
    rows.iter()
        .map(|(_, row)| config.login.routed(row))
        .filter(|row| is_subscriber(row) && matches(row))
        .collect()
}

fn find(
    shared: &NodeHandles,
    address: IpAddr,
    duration: Duration,
) -> Result<(IpNet, BlackholeInfo), ApiError> {
    let own =
        |row: &SessionRow| networks(row).filter(|net| net.contains(&address)).max_by_key(IpNet::prefix_len);
    let holders = holders(shared, |row| own(row).is_some());
    let holder = holders.iter().map(|row| &**row).max_by_key(|row| own(row).map(|net| net.prefix_len()));
    // The link's prefix may lie inside the delegated one, which is what a pool assigns.
    let widest =
        |row: &SessionRow| networks(row).filter(|net| net.contains(&address)).min_by_key(IpNet::prefix_len);
    let existing = shared.directory.blackholes.load().keys().rfind(|net| net.contains(&address)).copied();
    // The flood may have knocked the line offline.
    let config = shared.config.load();
    let space = config.default_space();
    let of_pool = || match address {
        IpAddr::V4(_) => {
            space.networks().iter().chain(space.fixed_blocks()).find(|net| net.contains(&address)).copied()
        }
        IpAddr::V6(own) => {
            let (_, length) = space.prefix_units().find(|(pool, _)| pool.contains(&own))?;
            Some(Ipv6Net::new_assert(own, length).into())
        }
    };
    let new = holder
        .and_then(widest)
        .or_else(of_pool)
        .map(|net| if address.is_ipv4() { address.into() } else { net.trunc() });
    let gateways = space.ipv4_pools().map(|pool| IpAddr::V4(pool.gateway));
    let named = Vec::from_iter(space.named_addresses().into_iter().chain(gateways));
    let new = new.filter(|net| !named.iter().any(|it| net.contains(it)) && !duration.is_zero());
    let net = existing.or(new).ok_or_else(|| {
        let text = match duration.is_zero() {
            true => format!("{address} is not blackholed; \"holdfast blackhole\" lists what is"),
            false => format!("{address} is not an address of a subscriber or of a pool in the default VRF; see \"holdfast why {address}\""),
        };
        ApiError::not_found(text)
    })?;
    Ok((net, info(net, duration, holder)))
}

fn info(net: IpNet, left: Duration, holder: Option<&SessionRow>) -> BlackholeInfo {
    BlackholeInfo {
        network: net.to_string(),
        until_unix_s: (clock::unix() + left).as_secs(),
        user: holder.and_then(SessionRow::user).map(names::text).unwrap_or_default(),
    }
}
