//! Selects the lines to watch: those that have a network in common with another, and those that are marked as silent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_dataplane::{SharedSessionState, SharedTunnelState};
use holdfast_io::tasks;
use holdfast_lns::bonding::LineDelay;
use holdfast_lns::line_silence::{Observation, SilenceDetector};
use holdfast_lns::rows::multi_line::METRIC_MAX;
use holdfast_protocol::SessionIds;
use holdfast_table::RuntimeHandles;
use holdfast_table::indexes::customer_lines::Network;

use super::switches::{Switch, SwitchCause};

/// See [`SilenceDetector::new`]. An older session may already be dead when its customer's second line connects.
const NEW_SESSION_AGE: Duration = Duration::from_secs(15);
/// The longest time from a packet's arrival at another member to the end of the round that reports it here.
const REPORT_AGE_MAX: Duration = Duration::from_secs(3);

pub(crate) struct WatchedLine {
    pub detector: SilenceDetector,
    /// The part of an observation that comes from the session table.
    pub stored: Observation,
    pub magic: u32,
    pub is_bonded: bool,
    pub delay: LineDelay,
    session: Arc<SharedSessionState>,
    tunnel: Arc<SharedTunnelState>,
    last_received: Option<Duration>,
}

#[derive(Default)]
pub(crate) struct WatchList {
    pub lines: BTreeMap<SessionIds, WatchedLine>,
    /// The line that gets the downloads of each shared network.
    active: BTreeMap<Network, SessionIds>,
    revision: u64,
    /// Whether the table has been read before. What it holds at the start is no change.
    has_started: bool,
}

impl WatchedLine {
    /// Whether a packet has arrived at this node since the last call.
    pub(crate) fn take_received(&mut self) -> bool {
        let last = self.session.last_received();
        std::mem::replace(&mut self.last_received, last) != last
    }

    /// Lets the owner's keepalive know of packets at another member. A CPE that rate-limits its replies could
    /// otherwise spend them all on the checks, and be disconnected.
    pub(crate) fn inform_keepalive(&mut self, now: Duration) {
        let at_ms = now.saturating_sub(REPORT_AGE_MAX).as_millis() as u64;
        let at = Some(Duration::from_millis(at_ms));
        if self.session.last_received() < at {
            self.session.note_received(at_ms);
            self.last_received = at;
        }
    }

    /// The round-trip time that this node has measured since the last call, if the line is bonded.
    pub(crate) fn take_round_trip_ms(&self) -> Option<u8> {
        self.is_bonded.then(|| self.session.meter.take_round_trip_ms()).flatten()
    }

    pub(super) fn is_probed(&self) -> bool {
        self.tunnel.plan().interval_s == 1
    }

    /// Returns `None` unless the session is open. `before` is the line that had these IDs in the last round.
    fn read(
        node: &RuntimeHandles,
        ids: SessionIds,
        stored: Observation,
        before: Option<&Self>,
    ) -> Option<Self> {
        let facts = node.directory.session(ids.0, ids.1)?;
        let ppp = facts.row.ppp.as_ref().filter(|ppp| ppp.is_open())?;
        let is_new = ppp.lasted(node.table.published().elapsed_ms()) < NEW_SESSION_AGE;
        let bond = holdfast_lns::rows::multi_line::bond(&facts.row, facts.is_policed);
        let before = before.filter(|line| Arc::ptr_eq(&line.session, &facts.shared));
        let (detector, last_received) = match before {
            Some(line) => (line.detector, line.last_received),
            None => (SilenceDetector::new(is_new), facts.shared.last_received()),
        };
        Some(Self {
            detector,
            stored,
            magic: ppp.local_magic,
            is_bonded: matches!(bond, Some(Ok(_))),
            delay: before.map(|line| line.delay).unwrap_or_default(),
            session: facts.shared,
            tunnel: node.directory.read_tunnel(ids.0, |tunnel| tunnel.shared.clone())?,
            last_received,
        })
    }
}

impl WatchList {
    /// Follows the session table, and returns the moves of traffic since the last call.
    pub(super) async fn refresh(&mut self, node: &RuntimeHandles) -> Vec<Switch> {
        let has_started = std::mem::replace(&mut self.has_started, true);
        if node.directory.customer_lines().revision() == self.revision {
            return Vec::new();
        }
        let (node, before) = (node.clone(), std::mem::take(self));
        let read = move || {
            let after = before.reread(&node);
            (before.switches_to(&after, &node), after)
        };
        let switches;
        (switches, *self) = tasks::blocking(read).await;
        if has_started { switches } else { Vec::new() }
    }

    /// Takes the index's lock once for each network, because the table's thread needs it too.
    fn reread(&self, node: &RuntimeHandles) -> Self {
        let index = || node.directory.customer_lines();
        let revision = index().revision();
        let networks = Vec::from_iter(index().shared().iter().copied());
        let silent = index().silent().clone();
        let (mut active, mut watched) =
            (BTreeMap::new(), BTreeMap::from_iter(silent.iter().map(|ids| (*ids, false))));
        // What is known about a CPE must outlast a redial of the customer's other line.
        let limited = self.lines.iter().filter(|(_, line)| line.detector.is_rate_limited());
        watched.extend(limited.map(|(ids, _)| (*ids, false)));
        for network in networks {
            let ranking = index().ranking(network);
            active.extend(ranking.first().map(|best| (network, best.ids)));
            for line in &ranking {
                let mut others = ranking.iter().filter(|other| other.ids != line.ids);
                *watched.entry(line.ids).or_default() |= others.any(|other| !silent.contains(&other.ids));
            }
        }
        let line = |(ids, has_alternative)| {
            let stored =
                Observation { is_marked: silent.contains(&ids), has_alternative, ..Observation::default() };
            Some((ids, WatchedLine::read(node, ids, stored, self.lines.get(&ids))?))
        };
        Self { lines: watched.into_iter().filter_map(line).collect(), active, revision, has_started: true }
    }

    /// A bonded line that falls silent or recovers moves traffic even if it is not the first line.
    fn bond_switch(&self, after: &Self, node: &RuntimeHandles, ids: SessionIds) -> Option<Switch> {
        let is_silent = after.lines.get(&ids).filter(|line| line.is_bonded)?.stored.is_marked;
        self.lines.get(&ids).filter(|line| line.stored.is_marked != is_silent)?;
        let index = node.directory.customer_lines();
        let first = index.shared_by(ids).into_iter().find_map(|(network, own)| {
            let first = *index.ranking(network).first()?;
            let is_bonded = after.lines.get(&first.ids)?.is_bonded;
            (is_bonded && first.ids != ids && first.metric == own.metric & METRIC_MAX).then_some(first.ids)
        })?;
        let (from, to, cause) = match is_silent {
            true => (ids, first, SwitchCause::Silent),
            false => (first, ids, SwitchCause::Recovered),
        };
        Some(Switch { from, to, cause })
    }

    fn switches_to(&self, after: &Self, node: &RuntimeHandles) -> Vec<Switch> {
        let in_bonds = after.lines.keys().filter_map(|ids| self.bond_switch(after, node, *ids));
        let mut switches = BTreeMap::from_iter(in_bonds.map(|switch| ((switch.from, switch.to), switch)));
        let new = after.active.keys().filter(|network| !self.active.contains_key(network));
        for network in self.active.keys().chain(new) {
            let index = node.directory.customer_lines();
            let mut ranking = index.ranking(*network);
            let to = after.active.get(network).copied().or(ranking.first().map(|best| best.ids));
            // Before a network was shared, its oldest session had it alone.
            ranking.sort_by_key(|line| index.get(line.ids).map(|line| line.row.created_ms));
            let from = self.active.get(network).copied().or(ranking.first().map(|oldest| oldest.ids));
            let Some((from, to)) = from.zip(to).filter(|(from, to)| from != to) else {
                continue;
            };
            let left = index.get(from).filter(|line| line.row.is_open());
            let cause = match left.map(|line| line.row.marks.silent_since_unix_s.is_some()) {
                None => SwitchCause::Ended,
                _ if self.lines.get(&to).is_some_and(|line| line.stored.is_marked)
                    && !index.silent().contains(&to) =>
                {
                    SwitchCause::Recovered
                }
                Some(true) => SwitchCause::Silent,
                Some(false) => SwitchCause::Connected,
            };
            // A move to a line that is silent too helps no customer.
            if !index.silent().contains(&to) {
                switches.insert((from, to), Switch { from, to, cause });
            }
        }
        switches.into_values().collect()
    }
}
