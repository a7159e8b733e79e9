//! Finds the lines of a [bond](crate::bond) in a forwarding table, and gives them one MTU.

use std::net::IpAddr;
use std::time::Duration;

use holdfast_protocol::SessionIds;

use super::updates::effective_mtu;
use super::{ForwardingTable, key};
use crate::bond::{BOND_LINES_MAX, LineLoad};
use crate::downlink;
use crate::filter::Direction;
use crate::ip::IpHeaderView;

impl ForwardingTable {
    /// Returns `first`, and the lines that share the downloads for `destination` with it. They have the same route with
    /// the same metric, which also says whether a line is silent.
    pub fn bond_lines(&self, first: u32, destination: IpAddr) -> impl Iterator<Item = u32> + Clone {
        let is_usable = move |index: &u32| {
            let line = self.session(*index);
            self.session(first).bond.and(line.bond).is_some()
                && line.open
                && !line.is_anchored()
                && self.is_active(line)
                && !downlink::lacks_ipsec(self, line)
        };
        let others = self.routes_of(self.session(first)).equals_of(first, destination).filter(is_usable);
        [first].into_iter().chain(others).take(BOND_LINES_MAX)
    }

    /// Those [`Self::bond_lines`] whose filters permit a packet. The caller has applied the filters of `first`.
    pub(crate) fn permitted_lines(
        &self,
        first: u32,
        packet: &[u8],
        view: &IpHeaderView,
    ) -> impl Iterator<Item = u32> + Clone {
        self.bond_lines(first, view.destination).filter(move |line| {
            *line == first || self.filters(*line).is_none_or(|set| set.permits(Direction::Out, view, packet))
        })
    }

    /// Returns the line of a packet's flow, if `first` is the first line of a bond that spreads whole flows.
    pub fn line_of_flow(&self, now: Duration, first: u32, packet: &[u8], view: &IpHeaderView) -> Option<u32> {
        let load = |index| {
            let line = self.session(index);
            let limit = line.down_limit()?;
            Some(LineLoad {
                index,
                key: key(self.tunnel_of(line).id.get(), line.id.get()),
                kbit_s: (limit.ip_rate() / 1_000) as u32,
                is_full: line.shared.buckets.down.is_low(&limit, now),
            })
        };
        let lines = self.permitted_lines(first, packet, view).filter_map(load);
        Some(self.entries.bond_flows.get(&first)?.select(now, (packet, view), lines)?.index)
    }

    /// The bonded lines whose MTU the last update may have changed.
    pub(crate) fn changed_bond_lines(&self) -> impl Iterator<Item = SessionIds> {
        let lines = self.changed_bonds.iter().filter_map(|index| self.entries.sessions.get(*index));
        lines.map(|line| (self.tunnel_of(line).id, line.id))
    }

    /// Must be called before a session loses its routes, and after it has got new routes or a new MTU.
    pub(super) fn note_bond_change(&mut self, index: u32) {
        if self.entries.sessions.get(index).is_some_and(|line| line.bond.is_some()) {
            let lines = Vec::from_iter(self.bonded_with(index));
            self.changed_bonds.extend(lines);
        }
    }

    /// Gives each changed line the smallest MTU of its bond. Full-size packets could otherwise use only some lines.
    pub(super) fn equalize_bond_mtus(&mut self) {
        self.changed_bonds.sort_unstable();
        self.changed_bonds.dedup();
        for at in 0..self.changed_bonds.len() {
            let index = self.changed_bonds[at];
            if self.entries.sessions.get(index).is_some_and(|line| line.bond.is_some()) {
                let lines = self.bonded_with(index).map(|line| self.session(line));
                let mtus =
                    lines.map(|line| effective_mtu(self.tunnel_of(line), line, &self.encapsulation(line)));
                self.session_mut(index).mtu = mtus.min().expect("a line is in its own bond");
            }
        }
    }

    /// A line, and the bonded lines that have one of its networks. Their metric does not count, so that the connections
    /// that begin while a line is silent can use it later.
    fn bonded_with(&self, index: u32) -> impl Iterator<Item = u32> {
        let line = self.session(index);
        let others = self.routes_of(line).sharing(line.address, &line.routes);
        others.filter(|other| self.session(*other).bond.is_some()).chain([index])
    }
}
