//! Follows which announced networks have BGP communities. If several sessions have a network, the tag of the preferred
//! session applies.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_cluster::records::SessionRow;
use holdfast_config::AnycastConfig;
use holdfast_config::values::community::{BLACKHOLE_TAG, METRICS_PER_TAG};
use holdfast_io::anycast::SubscriberRoutes;
use holdfast_io::anycast::announcer::MetricOffsets;
use holdfast_protocol::SessionIds;
use ipnet::IpNet;

/// The offsets of all sessions that have any.
pub(super) type SessionOffsets = BTreeMap<SessionIds, MetricOffsets>;

/// The offsets of one session's routes.
pub(crate) fn metric_offsets(anycast: &AnycastConfig, row: &SessionRow) -> MetricOffsets {
    row.grant
        .routes
        .iter()
        .filter_map(|route| Some((super::net(&route.network)?, anycast.metric_offset(route.tag)?)))
        .collect()
}

/// The offsets that the announcer of one VRF has.
#[derive(Debug, Default)]
pub(super) struct AnnouncedOffsets(MetricOffsets);

impl AnnouncedOffsets {
    /// Returns the changes among these networks.
    pub(super) fn update(
        &mut self,
        nets: &[IpNet],
        routes: &SubscriberRoutes,
        sessions: &SessionOffsets,
        blackholes: &BTreeSet<IpNet>,
    ) -> MetricOffsets {
        let has_tags = !sessions.is_empty() || !self.0.is_empty() || !blackholes.is_empty();
        let change = |net: &IpNet| {
            let own = routes.session_of(*net).and_then(|ids| sessions.get(&ids)?.get(net).copied());
            let offset = blackholes.contains(net).then_some(BLACKHOLE_TAG * METRICS_PER_TAG).or(own);
            let before = match offset {
                Some(offset) => self.0.insert(*net, offset),
                None => self.0.remove(net),
            };
            (before != offset).then_some((*net, offset.unwrap_or(0)))
        };
        nets.iter().take_while(|_| has_tags).filter_map(change).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;

    use holdfast_protocol::{SessionId, TunnelId};

    use super::*;

    #[test]
    fn offset_follows_the_preferred_session() {
        let net: IpNet = "192.0.2.0/28".parse().expect("a prefix");
        let ids = |number| TunnelId::new(1).zip(SessionId::new(number)).expect("not zero");
        let sessions = SessionOffsets::from([(ids(2), [(net, 7)].into())]);
        let (mut routes, mut announced) = (SubscriberRoutes::default(), AnnouncedOffsets::default());
        let changes = [(3, true), (2, true), (1, true), (1, false), (3, false), (2, false)].map(
            |(metric, is_gained)| {
                routes.set(net, Some((u32::from(metric), Reverse(0), ids(metric))), is_gained);
                announced.update(&routes.take_changed(), &routes, &sessions, &BTreeSet::new()).remove(&net)
            },
        );
        assert_eq!(changes, [None, Some(7), Some(0), Some(7), None, Some(0)]);
    }
}
