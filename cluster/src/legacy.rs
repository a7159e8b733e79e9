//! Compatibility wrappers for public items of commit 8cfcd63 that later versions replaced.
//!
//! They keep their plain integer IDs, and all but [`Group`] are also exported under their original paths.
//! Holdfast itself does not use them. `docs/design/libraries.md` lists the changes that such wrappers cannot hide.

use std::collections::BTreeSet;

use crate::ids::{Epoch, Life};
use crate::liveness::Liveness;
use crate::table::Table;
use crate::ways::{Way, Ways};

/// Returns the generation (fencing token) with which tunnels start when their group's count of ownership
/// changes is `epoch`. Replaced by [`Life::first_of`].
pub fn first_life(epoch: u32) -> u64 {
    Life::first_of(Epoch::new(epoch)).get()
}

/// The owner of a group. Replaced by [`crate::table::Ownership`].
///
/// It is not exported as `table::Group`, where glob imports would confuse it with
/// [`holdfast_protocol::Group`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// The owner's node ID, or 0 if there is none.
    pub owner: u64,
    /// Counts the changes of ownership.
    pub epoch: u32,
    /// The start count of the owner's process that took the group.
    pub incarnation: u64,
}

impl Table {
    /// The owner of a group. Replaced by [`Self::ownership`].
    pub fn group(&self, group: u8) -> Group {
        let ownership = self.ownership(holdfast_protocol::Group::new(group));
        Group {
            owner: ownership.owner.get(),
            epoch: ownership.epoch.get(),
            incarnation: ownership.incarnation,
        }
    }
}

/// Whether a node reaches the LACs. Replaced by [`Ways`], which also covers the core.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WayToLacs {
    /// The node has no route, so its groups must move.
    pub lost: bool,
    /// The node may have no route, so it gets no groups.
    pub in_doubt: bool,
}

impl Liveness {
    /// Sets whether this node reaches the LACs. Replaced by [`Self::set_ways`].
    pub fn set_way(&mut self, route: WayToLacs) {
        let lacs = match (route.lost, route.in_doubt) {
            (true, _) => Way::Lost,
            (false, true) => Way::InDoubt,
            (false, false) => Way::Unsaid,
        };
        self.set_ways(Ways { lacs, ..Ways::UNSAID });
    }

    /// Returns the live members that have lost their routes to the LACs. Replaced by [`Self::ways`].
    pub fn wayless(&self) -> BTreeSet<u64> {
        let lost = self.ways().into_iter().filter(|(_, reachability)| reachability.lacs == Way::Lost);
        lost.map(|(node, _)| node.get()).collect()
    }

    /// Returns the live members that have a full disk or may not reach the LACs. Replaced by
    /// [`Self::services`].
    pub fn unfit(&self) -> BTreeSet<u64> {
        let uncertain = self.ways().into_iter().filter(|(_, reachability)| !reachability.lacs.is_sure());
        let ineligible = uncertain.map(|(node, _)| node).chain(self.full());
        ineligible.map(|node| node.get()).collect()
    }
}

/// Whether a node has routes to the LACs. Replaced by [`crate::ways`].
pub mod way {
    use std::collections::BTreeMap;
    use std::net::IpAddr;

    use crate::ways::{self, Lookout};
    pub use crate::ways::{Found, Sample};

    /// Decides from route lookups whether the LACs are reachable. It wraps a [`Lookout`] and assumes that all
    /// routers are up.
    #[derive(Debug, Default)]
    pub struct Way {
        monitor: Lookout,
        is_lost: bool,
    }

    impl Way {
        /// Takes the routes to all sampled LACs. Returns `true` if the LACs have just become unreachable, and
        /// `false` if they have just become reachable again.
        pub fn handle_look(&mut self, lookups: &BTreeMap<IpAddr, Found>) -> Option<bool> {
            let change = self.monitor.handle_look(lookups, true);
            self.is_lost = change.unwrap_or(self.is_lost);
            change
        }

        /// Records a failed route lookup. Returns whether the consecutive failures have just reached their
        /// limit.
        pub fn handle_failure(&mut self) -> bool {
            self.monitor.handle_failure()
        }

        /// Returns whether reachability is unknown because too many route lookups failed.
        pub fn is_unknown(&self) -> bool {
            self.monitor.is_unknown()
        }

        /// Whether the LACs are unreachable.
        pub fn is_lost(&self) -> bool {
            self.is_lost
        }

        /// Whether the LACs are or may be unreachable.
        pub fn is_doubtful(&self) -> bool {
            self.is_lost || self.monitor.way() == ways::Way::InDoubt
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;
    use std::time::Duration;

    use super::*;
    use crate::NodeId;
    use crate::limits::{WAY_BACK_LOOKS, WAY_LOST_LOOKS};
    use crate::liveness::Members;
    use crate::testing::TableFixture;

    #[test]
    fn legacy_group_and_generation_are_plain_integers() {
        let group = TableFixture::new().table.group(7);
        assert_eq!((group.owner, group.epoch, group.incarnation), (1, 1, 1));
        assert_eq!(first_life(group.epoch), 1 << 32);
    }

    #[test]
    fn legacy_queries_report_uncertain_and_lost_reachability() {
        let me = NodeId::new(1);
        let mut liveness = Liveness::new(me, 1, Members::voting([me]), Duration::ZERO);
        for (lost, uncertain) in [(false, false), (false, true), (true, true)] {
            liveness.set_way(WayToLacs { lost, in_doubt: uncertain });
            assert_eq!(liveness.wayless().contains(&1), lost);
            assert_eq!(liveness.unfit().contains(&1), uncertain);
        }
    }

    #[test]
    fn reachability_goes_from_uncertain_to_lost_to_restored() {
        let mut route = way::Way::default();
        let mut after = |polls, found| {
            for _ in 0..polls {
                route.handle_look(&[(IpAddr::from([192, 0, 2, 1]), found)].into());
            }
            (route.is_doubtful(), route.is_lost())
        };
        assert_eq!(after(1, way::Found::Default), (false, false));
        assert_eq!(after(WAY_LOST_LOOKS - 1, way::Found::Nothing), (true, false));
        assert_eq!(after(1, way::Found::Nothing), (true, true));
        assert_eq!(after(WAY_BACK_LOOKS - 1, way::Found::Specific), (true, true));
        assert_eq!(after(1, way::Found::Specific), (false, false));
    }
}
