//! Finds the sessions that have the same address, prefix or route, and are therefore lines of one customer. They are
//! ranked as in the forwarding tables, so the first line of a network is the one that gets its downloads.
//!
//! A session without routes and without `multi_line` takes no space here.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::pool::HOLD_DOWN_TIME;
use holdfast_cluster::limits::LINES_PER_ADDRESS_MAX;
use holdfast_cluster::records::{MultiLine, SessionRow};
use holdfast_dataplane::SessionRoute;
use holdfast_dataplane::vrf::VrfId;
use holdfast_lns::rows::multi_line::LinePreference;
use holdfast_lns::timer_table::TimerTable;
use holdfast_protocol::SessionIds;
use holdfast_telemetry::names;
use ipnet::IpNet;

use crate::forwarding::route_sync;

/// What lines compete for. An address always wins against a route for the same address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Network {
    Address(VrfId, Ipv4Addr),
    Prefix(VrfId, IpNet),
}

/// A session's position among those with the same network. The lowest wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank {
    /// See [`holdfast_lns::rows::multi_line::LinePreference::effective_metric`].
    pub metric: u32,
    opened_ms: Reverse<u64>,
    pub ids: SessionIds,
}

/// A session that may have a network in common with others.
#[derive(Clone, Debug, PartialEq)]
pub struct Line {
    pub row: Arc<SessionRow>,
    vrf: VrfId,
}

/// The lines of all customers.
#[derive(Debug, Default)]
pub struct CustomerLines {
    lines: BTreeMap<SessionIds, Line>,
    /// The rank is always set; `None` serves only as the lower bound of a search.
    claims: BTreeSet<(Network, Option<Rank>)>,
    /// The networks that several sessions have.
    shared: BTreeSet<Network>,
    silent: BTreeSet<SessionIds>,
    /// The sessions with `multi_line` by their addresses and prefixes. Unlike `claims`, it has those whose NCP is
    /// closed.
    holders: BTreeSet<((VrfId, IpNet), Option<SessionIds>)>,
    /// The settings of the logins that this node has granted, which the table may not have yet.
    granted: BTreeMap<SessionIds, Box<MultiLine>>,
    /// The user and the setting of the line that has last released each address or prefix, during its hold-down.
    released: BTreeMap<(VrfId, IpNet), (String, Box<MultiLine>)>,
    released_until: TimerTable<(VrfId, IpNet)>,
    /// Counts the changes to shared networks and silent lines.
    revision: u64,
}

impl Line {
    fn claims(&self, ids: SessionIds) -> Vec<(Network, Option<Rank>)> {
        let (row, preference) = (&self.row, LinePreference::of(&self.row));
        let rank = |route: SessionRoute| {
            Some(Rank { metric: route.metric, opened_ms: Reverse(route.opened_ms), ids })
        };
        let address =
            route_sync::address_route(row, preference).filter(|_| self.row.grant.multi_line.is_some());
        let address = address.map(|(address, route)| (Network::Address(self.vrf, address), rank(route)));
        let routes = route_sync::forwarded_routes(row, preference).into_iter();
        routes
            .map(|route| (Network::Prefix(self.vrf, route.net.trunc()), rank(route)))
            .chain(address)
            .collect()
    }

    /// The fixed addresses and prefixes that the session holds in the table, and may share.
    fn held(&self) -> impl Iterator<Item = (VrfId, IpNet)> {
        let shared = self.row.grant.multi_line.as_ref().map_or(&[][..], |line| &line.shared);
        let held = self.row.grant.addresses.iter();
        held.filter(|prefix| shared.contains(prefix))
            .filter_map(|prefix| Some((self.vrf, holdfast_lns::rows::grant_row::net(prefix)?)))
    }
}

impl CustomerLines {
    /// Adds or updates a session.
    pub fn put(&mut self, ids: SessionIds, vrf: VrfId, row: &Arc<SessionRow>) {
        self.remove(ids);
        if !row.is_line() && row.grant.routes.is_empty() {
            return;
        }
        let line = Line { row: row.clone(), vrf };
        for claim in line.claims(ids) {
            self.claims.insert(claim);
            self.update_shared(claim.0);
        }
        self.holders.extend(line.held().map(|net| (net, Some(ids))));
        self.revision += u64::from(row.marks.silent_since_unix_s.is_some() && self.silent.insert(ids));
        self.lines.insert(ids, line);
    }

    pub fn remove(&mut self, ids: SessionIds) {
        let Some(line) = self.lines.remove(&ids) else {
            return;
        };
        for claim in line.claims(ids) {
            self.claims.remove(&claim);
            self.update_shared(claim.0);
        }
        line.held().for_each(|net| _ = self.holders.remove(&(net, Some(ids))));
        self.revision += u64::from(self.silent.remove(&ids));
    }

    /// Remembers the customer of a line that may be about to release its addresses and prefixes.
    pub(crate) fn note_release(&mut self, now: Duration, ids: SessionIds) {
        while let Some(net) = self.released_until.pop_due(now) {
            self.released.remove(&net);
        }
        let Some(line) = self.lines.get(&ids) else { return };
        let Some((user, setting)) = line.row.user().zip(line.row.grant.multi_line.as_ref()) else { return };
        for net in line.held() {
            self.released.insert(net, (names::text(user), setting.clone()));
            self.released_until.set(net, Some(now + HOLD_DOWN_TIME));
        }
    }

    /// The setting of the line with which `user` has recently released this address or prefix.
    pub fn released_by(&self, vrf: VrfId, net: IpNet, user: &str) -> Option<&MultiLine> {
        self.released.get(&(vrf, net)).filter(|(last, _)| last == user).map(|(_, setting)| &**setting)
    }

    fn update_shared(&mut self, network: Network) {
        let is_shared = self.ranking(network).len() > 1;
        self.shared.extend(is_shared.then_some(network));
        self.revision += u64::from(is_shared || self.shared.remove(&network));
    }

    pub fn get(&self, ids: SessionIds) -> Option<&Line> {
        self.lines.get(&ids)
    }

    /// The best lines of a network, at most [`LINES_PER_ADDRESS_MAX`]. Any number of sessions can have the same route.
    pub fn ranking(&self, network: Network) -> Vec<Rank> {
        let mut ranks = Vec::<Rank>::new();
        let claims = self.claims.range((network, None)..);
        for rank in claims.map_while(|(found, rank)| rank.filter(|_| *found == network)) {
            if ranks.len() == LINES_PER_ADDRESS_MAX {
                break;
            }
            // A session can have the same route with two metrics.
            ranks.extend(ranks.iter().all(|better| better.ids != rank.ids).then_some(rank));
        }
        ranks
    }

    /// The networks of a session that other sessions have too, with the session's rank.
    pub fn shared_by(&self, ids: SessionIds) -> Vec<(Network, Rank)> {
        let mut claims = self.get(ids).map_or_else(Vec::new, |line| line.claims(ids));
        claims.retain(|(network, _)| self.shared.contains(network));
        claims.sort_unstable();
        claims.dedup_by_key(|(network, _)| *network);
        claims.into_iter().filter_map(|(network, rank)| Some((network, rank?))).collect()
    }

    /// The sessions that have a shared network of this session with the same metric, including itself. They can repeat.
    pub fn equals_of(&self, ids: SessionIds) -> impl Iterator<Item = SessionIds> {
        self.shared_by(ids).into_iter().flat_map(|(network, own)| {
            let equal = self.ranking(network).into_iter().filter(move |rank| rank.metric == own.metric);
            equal.map(|rank| rank.ids)
        })
    }

    /// The sessions with `multi_line` that hold this address or prefix.
    pub fn holders(&self, vrf: VrfId, net: IpNet) -> impl Iterator<Item = SessionIds> {
        self.holders
            .range(((vrf, net), None)..)
            .map_while(move |(found, ids)| ids.filter(|_| *found == (vrf, net)))
    }

    /// The other sessions that hold an address or a prefix of this row.
    pub(crate) fn other_holders(
        &self,
        ids: SessionIds,
        vrf: VrfId,
        row: &SessionRow,
    ) -> BTreeSet<SessionIds> {
        let held = row.grant.addresses.iter();
        held.filter_map(holdfast_lns::rows::grant_row::net)
            .flat_map(|net| self.holders(vrf, net))
            .filter(|other| *other != ids)
            .collect()
    }

    pub fn shared(&self) -> &BTreeSet<Network> {
        &self.shared
    }

    pub fn silent(&self) -> &BTreeSet<SessionIds> {
        &self.silent
    }

    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Records the setting of a login at this node or, with `None`, forgets it.
    pub fn set_granted(&mut self, ids: SessionIds, line: Option<Box<MultiLine>>) {
        match line {
            Some(line) => self.granted.insert(ids, line),
            None => self.granted.remove(&ids),
        };
    }

    /// The setting of a session's latest login, if this node has granted it.
    pub fn granted(&self, ids: SessionIds) -> Option<&MultiLine> {
        self.granted.get(&ids).map(Box::as_ref)
    }

    /// The setting of a session, even if it is still negotiating at this node.
    pub fn multi_line(&self, ids: SessionIds) -> Option<&MultiLine> {
        let stored = || self.get(ids)?.row.grant.multi_line.as_deref();
        self.granted(ids).or_else(stored)
    }
}

impl std::fmt::Display for Network {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Address(_, address) => address.fmt(f),
            Self::Prefix(_, prefix) => prefix.fmt(f),
        }
    }
}
