//! The routes that this node should announce, and the order in which to update them. This module does no I/O.
//!
//! There can be millions of networks outside the pools. They are updated in batches, so that the anycast
//! address never waits for them.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use holdfast_protocol::Group;
use ipnet::IpNet;

use super::announcer::{
    Announcement, AnnouncementLevel, METRIC_FALLBACK, METRIC_LAST_RESORT, METRIC_READY, MetricOffsets,
    SubscriberRouteChanges,
};

/// Number of networks per batch. A batch takes a few milliseconds.
const BATCH: usize = 1_024;

/// The desired routes, and the queue of networks whose kernel routes need updating.
#[derive(Debug, Default)]
pub(crate) struct DesiredRoutes {
    /// The anycast addresses.
    always: Vec<IpNet>,
    announcement: Announcement,
    outside: BTreeMap<IpNet, Group>,
    offsets: MetricOffsets,
    /// Anycast addresses, pools and slices (more specific prefixes of a pool) whose kernel routes may be out
    /// of date. They are updated before `others`, which holds all other outdated networks.
    urgent: BTreeSet<IpNet>,
    others: BTreeSet<IpNet>,
    /// Where the next batch begins, so that routes that keep failing hold up no others.
    cursor: IpNet,
    /// Address blocks that were removed from the configuration. Each stays announced until the subscriber
    /// networks in it have their own routes.
    replaced: BTreeSet<IpNet>,
}

impl DesiredRoutes {
    pub(crate) fn new(always: Vec<IpNet>) -> Self {
        Self { always, ..Self::default() }
    }

    pub(crate) fn set(&mut self, now: &Announcement, outside: SubscriberRouteChanges) {
        for (net, group) in outside {
            let before = match group {
                Some(group) => self.outside.insert(net, group),
                None => self.outside.remove(&net),
            };
            self.others.extend((before != group).then_some(net));
        }
        if self.announcement == *now {
            return;
        }
        let before = mem::replace(&mut self.announcement, now.clone());
        self.urgent.extend(before.slices.symmetric_difference(&now.slices));
        self.urgent.extend(now.wholes.difference(&before.wholes));
        self.replaced.extend(before.wholes.difference(&now.wholes));
        if before.standing != now.standing {
            self.urgent
                .extend(self.always.iter().chain(&now.wholes).chain(&now.slices).chain(&self.replaced));
            self.others.append(&mut self.outside.keys().copied().collect());
        } else if before.owned != now.owned {
            let moved = &before.owned ^ &now.owned;
            let moved = self.outside.iter().filter(|(_, group)| moved.contains(group));
            self.others.append(&mut moved.map(|(net, _)| *net).collect());
        }
    }

    pub(crate) fn set_offsets(&mut self, offsets: MetricOffsets) {
        for (net, offset) in offsets {
            match offset {
                0 => self.offsets.remove(&net),
                _ => self.offsets.insert(net, offset),
            };
            self.others.insert(net);
        }
    }

    /// Queues networks whose kernel routes may be out of date.
    pub(crate) fn mark_dirty(&mut self, nets: impl Iterator<Item = IpNet>) {
        for net in nets {
            match self.is_aggregate(net) || self.announcement.slices.contains(&net) {
                true => self.urgent.insert(net),
                false => self.others.insert(net),
            };
        }
    }

    /// Takes the next batch of networks to update.
    pub(crate) fn take_due(&mut self) -> Vec<IpNet> {
        let batch: Vec<_> = self.others.extract_if(self.cursor.., |_| true).take(BATCH).collect();
        self.cursor = batch.get(BATCH - 1).copied().unwrap_or_default();
        let mut due = Vec::from_iter(mem::take(&mut self.urgent).into_iter().chain(batch));
        if self.others.is_empty() {
            due.extend(mem::take(&mut self.replaced));
        }
        due
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.urgent.is_empty() && self.others.is_empty()
    }

    /// Whether the kernel must route this network to the packet threads. A slice is covered by its pool.
    pub(crate) fn is_routed(&self, net: IpNet) -> bool {
        self.is_aggregate(net) || self.outside.contains_key(&net)
    }

    /// The metric of a network's route; `None` if it should have none.
    pub(crate) fn metric(&self, net: IpNet) -> Option<u32> {
        let Announcement { standing, slices, owned, .. } = &self.announcement;
        let group = self.outside.get(&net);
        let is_own = slices.contains(&net) || group.is_some_and(|group| owned.contains(group));
        let of_level = match standing {
            AnnouncementLevel::Withdrawn => None,
            // No slices without a quorum: another node may own them by now.
            AnnouncementLevel::LastResort => {
                (self.is_aggregate(net) || group.is_some()).then_some(METRIC_LAST_RESORT)
            }
            AnnouncementLevel::Ready if self.is_aggregate(net) || is_own => Some(METRIC_READY),
            AnnouncementLevel::Ready => group.map(|_| METRIC_FALLBACK),
        };
        Some(of_level? + self.offsets.get(&net).unwrap_or(&0))
    }

    fn is_aggregate(&self, net: IpNet) -> bool {
        self.always.contains(&net) || self.announcement.wholes.contains(&net)
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use super::*;

    fn net(text: &str) -> IpNet {
        text.parse().expect("a prefix")
    }

    #[test]
    fn each_announcement_level_yields_the_expected_metrics() {
        let all =
            ["192.0.2.1/32", "100.64.0.0/16", "100.64.1.0/24", "203.0.113.7/32", "198.51.100.0/28"].map(net);
        let [address, pool, slice, first, second] = all;
        let (mut wanted, mut kernel) = (DesiredRoutes::new(vec![address]), BTreeMap::new());
        let mut metrics = |level, own| {
            let announcement = Announcement {
                standing: level,
                wholes: [pool].into(),
                slices: [slice].into(),
                owned: [Group::new(own)].into(),
            };
            wanted.set(&announcement, [(first, Some(Group::new(1))), (second, Some(Group::new(2)))].into());
            kernel.extend(wanted.take_due().into_iter().map(|net| (net, wanted.metric(net))));
            all.map(|net| kernel[&net].unwrap_or(0))
        };
        assert_eq!(metrics(AnnouncementLevel::Ready, 1), [100, 100, 100, 100, 150]);
        assert_eq!(metrics(AnnouncementLevel::Ready, 2), [100, 100, 100, 150, 100]);
        assert_eq!(metrics(AnnouncementLevel::LastResort, 2), [200, 200, 0, 200, 200]);
        assert_eq!(metrics(AnnouncementLevel::Withdrawn, 2), [0; 5]);
    }

    #[test]
    fn anycast_address_is_updated_first_and_a_removed_block_last() {
        let (address, block) = (net("192.0.2.1/32"), net("10.0.0.0/8"));
        let host = |number: u32| IpNet::from(IpAddr::V4(Ipv4Addr::from_bits(0x0a00_0000 + number)));
        let mut wanted = DesiredRoutes::new(vec![address]);
        let mut announcement = Announcement {
            standing: AnnouncementLevel::Ready,
            wholes: [block].into(),
            ..Announcement::default()
        };
        wanted.set(&announcement, [].into());
        assert_eq!(wanted.take_due(), [block, address]);

        announcement.wholes.clear();
        wanted.set(&announcement, (0..2_000).map(|number| (host(number), Some(Group::new(1)))).collect());
        let due = [wanted.take_due(), wanted.take_due()].concat();
        assert_eq!((due.len(), due.last()), (2_001, Some(&block)));
        wanted.set(&announcement, [(host(7), None)].into());
        assert_eq!((wanted.take_due(), wanted.metric(host(7))), (vec![host(7)], None));

        wanted.set(&Announcement::default(), [].into());
        let due = wanted.take_due();
        assert_eq!((due[0], due.len(), wanted.is_settled()), (address, 1 + BATCH, false));
    }
}
