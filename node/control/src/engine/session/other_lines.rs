//! Follows the traffic on a customer's other lines, for the idle timeout. A standby line, and the second line of a
//! lightly loaded bond, carry nothing by design, so a line is idle only if all of them are.

use std::collections::BTreeSet;

use holdfast_protocol::SessionIds;

use crate::engine::ControlPlaneState;

/// The packets of each other line at the last poll. A sum would take the end of a line for traffic.
#[derive(Debug, Default)]
pub(super) struct OtherLines(Box<[(SessionIds, u64)]>);

impl OtherLines {
    /// Whether a session that shares a network with `own` has had traffic, on any node, since the last call.
    pub(super) fn poll_traffic(&mut self, shared: &ControlPlaneState, own: SessionIds) -> bool {
        let others: BTreeSet<SessionIds> = {
            let lines = shared.directory.customer_lines();
            let ranks = lines.shared_by(own).into_iter().flat_map(|(network, _)| lines.ranking(network));
            ranks.map(|rank| rank.ids).filter(|ids| *ids != own).collect()
        };
        self.update(others.into_iter().filter_map(|ids| Some((ids, packets(shared, ids)?))).collect())
    }

    fn update(&mut self, now: Box<[(SessionIds, u64)]>) -> bool {
        let before = std::mem::replace(&mut self.0, now);
        let seen = |ids| before.iter().find(|(known, _)| *known == ids).map_or(0, |(_, packets)| *packets);
        self.0.iter().any(|(ids, packets)| *packets > seen(*ids))
    }
}

fn packets(shared: &ControlPlaneState, (tunnel, session): SessionIds) -> Option<u64> {
    let line = shared.directory.session(tunnel, session)?;
    let here = line.shared.totals();
    let elsewhere = shared.traffic_elsewhere(&line.row);
    Some(here.received_packets + here.sent_packets + elsewhere.rx_packets + elsewhere.tx_packets)
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::{SessionId, TunnelId};

    use super::*;

    #[test]
    fn line_that_ends_or_redials_is_not_traffic() {
        let [a, b] = [1, 2].map(|id| TunnelId::new(1).zip(SessionId::new(id)).expect("not zero"));
        let polls: [&[_]; 5] = [&[(a, 9), (b, 5)], &[(b, 5)], &[(a, 0), (b, 5)], &[(a, 1)], &[]];
        let mut lines = OtherLines::default();
        assert_eq!(polls.map(|now| lines.update(now.into())), [true, false, false, true, false]);
    }
}
