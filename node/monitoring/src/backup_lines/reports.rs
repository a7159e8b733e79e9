//! The members' reports of the lines that they have heard, and whether those reports can be trusted to be complete.

use std::collections::BTreeMap;

use holdfast_cluster::NodeId;
use holdfast_cluster::limits::SESSIONS_MAX;
use holdfast_members::topics::TopicHandler;
use holdfast_protocol::{SessionId, SessionIds, TunnelId};
use parking_lot::Mutex;

/// A message with this many lines fits into one frame.
const LINES_PER_MESSAGE: usize = 16_000;
/// A member has a fault if no report has arrived in this many rounds. One report can merely be late.
const MISSED_ROUNDS: u8 = 2;
/// After a fault, the routers need some seconds to move the tunnels, and the lines must then be checked again.
const SETTLING_ROUNDS: u8 = 6;

/// What one node has received in one round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Report {
    /// The node has dropped packets without looking at their session.
    pub has_dropped: bool,
    pub heard: Vec<SessionIds>,
}

/// Collects the other members' reports until the round ends.
#[derive(Debug, Default)]
pub(super) struct Inbox(Mutex<BTreeMap<NodeId, Report>>);

/// Notices the faults of nodes that can make a working line look silent.
#[derive(Debug, Default)]
pub(crate) struct ClusterWatch {
    /// The members that are alive, each with the rounds since its last report.
    missed: BTreeMap<NodeId, u8>,
    uncertain_rounds: u8,
}

impl Report {
    /// Returns at least one message: a byte of flags, and then a tunnel ID and a session ID for each line.
    pub(super) fn encode(&self) -> impl Iterator<Item = Vec<u8>> {
        let parts = self.heard.chunks(LINES_PER_MESSAGE).chain(self.heard.is_empty().then_some(&[][..]));
        parts.map(|lines| {
            let ids = lines.iter().flat_map(|(tunnel, session)| [tunnel.get(), session.get()]);
            [u8::from(self.has_dropped)].into_iter().chain(ids.flat_map(u16::to_be_bytes)).collect()
        })
    }
}

impl Inbox {
    pub(super) fn take(&self) -> BTreeMap<NodeId, Report> {
        std::mem::take(&mut self.0.lock())
    }
}

impl TopicHandler for Inbox {
    fn handle(&self, from: NodeId, message: &[u8]) -> Option<()> {
        let (flags, lines) = message.split_first()?;
        let ids = |&[a, b, c, d]: &[u8; 4]| {
            TunnelId::new(u16::from_be_bytes([a, b])).zip(SessionId::new(u16::from_be_bytes([c, d])))
        };
        let mut reports = self.0.lock();
        let report = reports.entry(from).or_default();
        report.has_dropped |= flags & 1 != 0;
        // Only the reports of several rounds can be longer, and they repeat each other.
        if report.heard.len() < SESSIONS_MAX {
            report.heard.extend(lines.as_chunks().0.iter().filter_map(ids));
        }
        Some(())
    }
}

impl ClusterWatch {
    /// Ends a round. `sick` has each member that is alive and serves subscribers, and says whether it stalls.
    ///
    /// A dead member matters only at first. Otherwise no line could switch until that member is repaired.
    pub(crate) fn is_uncertain(
        &mut self,
        sick: BTreeMap<NodeId, bool>,
        reports: &BTreeMap<NodeId, Report>,
    ) -> bool {
        let missed = |node: &NodeId| match reports.contains_key(node) {
            true => (*node, 0),
            false => (*node, self.missed.get(node).map_or(1, |rounds| rounds.saturating_add(1))),
        };
        let has_lost_member = self.missed.keys().any(|node| !sick.contains_key(node));
        self.missed = sick.keys().map(missed).collect();
        let has_fault = has_lost_member
            || sick.values().any(|is_sick| *is_sick)
            || self.missed.values().any(|rounds| *rounds >= MISSED_ROUNDS)
            || reports.values().any(|report| report.has_dropped);
        self.uncertain_rounds = match has_fault {
            true => SETTLING_ROUNDS,
            false => self.uncertain_rounds.saturating_sub(1),
        };
        self.uncertain_rounds > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_of_any_length_arrives_whole() {
        for lines in [0, 1, 40_000] {
            let ids = |number| TunnelId::new(number % 7 + 1).zip(SessionId::new(number));
            let heard = (1..=lines).filter_map(ids).collect();
            let (report, inbox) = (Report { has_dropped: lines == 1, heard }, Inbox::default());
            report.encode().for_each(|message| _ = inbox.handle(NodeId::new(2), &message));
            assert_eq!(inbox.take(), [(NodeId::new(2), report)].into());
        }
    }

    #[test]
    fn dead_member_matters_only_at_first_and_one_without_reports_all_the_time() {
        let mut watch = ClusterWatch::default();
        let mut uncertain_rounds = |alive: u64, reporting: u64, rounds| {
            let reports = (1..=reporting).map(|node| (NodeId::new(node), Report::default())).collect();
            let sick = || (1..=alive).map(|node| (NodeId::new(node), false)).collect();
            (0..rounds).filter(|_| watch.is_uncertain(sick(), &reports)).count()
        };
        assert_eq!(uncertain_rounds(3, 2, 1), 0);
        assert_eq!(uncertain_rounds(3, 3, 20), 0);
        assert_eq!(uncertain_rounds(2, 2, 20), 6);
        assert_eq!(uncertain_rounds(3, 2, 20), 19);
    }
}
