//! Finds the current sessions that match a search text.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use holdfast_cluster::records::SessionRow;
use holdfast_protocol::{SessionIds, TunnelId};
use ipnet::IpNet;

use super::observer::packed;
use crate::aaa::prefixes::of_row;
use crate::actors::context::Shared;
use crate::lns::kind::SessionKind;
use crate::support::{Identity, LineIds, Match, Who};
use crate::table::forwarding;

/// Sessions that one search returns.
pub(super) const FOUND_MAX: usize = 100_000;

/// A session with its row.
pub(super) type There = (SessionIds, Arc<SessionRow>);

/// The user names of calls that are not online yet, by [`packed`] IDs.
pub(super) type Names = HashMap<u32, Vec<u8>>;

/// The sessions that match best, and how well. Those that are online come first, then the newest.
pub(super) fn best(shared: &Shared, who: &Who, names: &Names) -> (Option<Match>, Vec<There>) {
    let (best, mut found) = all_best(shared, who, names);
    found.sort_by_key(|(_, row)| Reverse((row.is_open(), row.created_ms)));
    found.truncate(FOUND_MAX);
    (best, found)
}

/// The same without an order or a limit.
pub(super) fn all_best(shared: &Shared, who: &Who, names: &Names) -> (Option<Match>, Vec<There>) {
    let directory = &shared.directory;
    let of_lac = |tunnel: TunnelId| {
        let facts = directory.tunnel(tunnel)?;
        let lac = Identity {
            lac: &facts.host_name,
            networks: [Some(facts.peer.ip().into()), None, None, None],
            ..Identity::default()
        };
        Some((tunnel, who.matches(&lac)?))
    };
    let lacs: BTreeMap<_, _> = directory.all_tunnels().into_iter().filter_map(of_lac).collect();
    let quality = |ids: SessionIds, row: &SessionRow| {
        let quality = || {
            who.matches(&identity(ids, row, names))
                .max(lacs.get(&ids.0).copied())
        };
        SessionKind::of(row).is_listed().then(quality).flatten()
    };
    let (mut best, mut found) = (None, Vec::new());
    directory.for_each_session(|ids, facts| {
        let quality = quality(ids, &facts.row);
        if quality > best {
            best = quality;
            found.clear();
        }
        if quality.is_some() && quality == best {
            found.push((ids, facts.row.clone()));
        }
    });
    (best, found)
}

/// Everything by which a session can be found, except its LAC.
pub(super) fn identity<'a>(ids: SessionIds, row: &'a SessionRow, names: &'a Names) -> Identity<'a> {
    let address = forwarding::address(row).map(|address| IpAddr::V4(address).into());
    let [link, delegated] = of_row(row).map(|prefix| prefix.map(IpNet::V6));
    Identity {
        user: names
            .get(&packed(ids))
            .map(Vec::as_slice)
            .or(row.user())
            .unwrap_or_default(),
        site: SessionKind::of(row).site_name(),
        line: LineIds::of(row),
        lac: &[],
        networks: [None, address, link, delegated],
    }
}
