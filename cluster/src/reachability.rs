//! Reachability of the LACs and of the ISP's core network from a node.
//!
//! A node that is connected to the other members but lacks a route to either is degraded. It must not own
//! tunnels while another node has both routes.
//!
//! [`Lookout`] derives the reachability from route lookups, [`Reachability`] is the state that a node reports, and
//! [`Extent`] is the resulting service level. The caller performs the lookups: this module has no sockets or
//! clocks.

mod lac_sample;
mod route_monitor;

pub use lac_sample::Sample;
pub use route_monitor::{Found, Lookout};

use std::collections::BTreeMap;

use crate::datagrams::ReportedRoute;
use crate::datagrams::Standing;
use crate::ids::NodeId;

/// The reachability of one side (the LACs or the core) from a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RouteState {
    /// Not determined yet, because the node has no destination to check.
    #[default]
    Unknown,
    /// Never reported, because the node needs no such route.
    Unsaid,
    /// Reachable.
    There,
    /// Uncertain: the last poll found no route. A router failure affects several nodes, which notice it at
    /// different times. A node in this state therefore keeps its groups, but gets no new ones.
    InDoubt,
    /// Unreachable for several consecutive polls.
    Lost,
    /// Reachable again after a loss, but not yet for long enough to be considered stable.
    Returning,
}

impl RouteState {
    /// Returns whether the last poll found no route.
    pub fn is_absent(self) -> bool {
        matches!(self, Self::InDoubt | Self::Lost)
    }

    /// Returns whether the route was lost and is not stable again yet.
    pub fn is_missed(self) -> bool {
        matches!(self, Self::Lost | Self::Returning)
    }

    /// Returns whether other nodes can rely on this node's route.
    pub fn is_sure(self) -> bool {
        matches!(self, Self::Unknown | Self::Unsaid | Self::There)
    }

    /// Returns whether the node has destinations to check on this side.
    pub fn is_known(self) -> bool {
        !matches!(self, Self::Unknown | Self::Unsaid)
    }

    fn to_reported(self) -> ReportedRoute {
        match self {
            Self::Unknown => ReportedRoute::Unknown,
            Self::Unsaid => ReportedRoute::Nothing,
            Self::There => ReportedRoute::There,
            Self::InDoubt => ReportedRoute::InDoubt,
            Self::Lost => ReportedRoute::Lost,
            Self::Returning => ReportedRoute::Returning,
        }
    }

    fn from_reported(reported: ReportedRoute) -> Self {
        match reported {
            ReportedRoute::Nothing => Self::Unsaid,
            ReportedRoute::Unknown => Self::Unknown,
            ReportedRoute::There => Self::There,
            ReportedRoute::InDoubt => Self::InDoubt,
            ReportedRoute::Lost => Self::Lost,
            ReportedRoute::Returning => Self::Returning,
        }
    }
}

/// The level of service that a node can provide to subscribers, ordered from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Extent {
    /// No service: the node cannot answer LACs, so its tunnels time out.
    Nothing,
    /// Partial service: the node keeps tunnels alive, but cannot set up new calls. If the core is
    /// unreachable, it also drops subscriber traffic.
    Part,
    /// Full service.
    Whole,
}

/// The reachability that a node reports to the other members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reachability {
    /// The reachability of the LACs.
    pub lacs: RouteState,
    /// The reachability of the core.
    pub core: RouteState,
}

impl Reachability {
    /// The state of a node that needs neither route.
    pub const UNSAID: Self = Self { lacs: RouteState::Unsaid, core: RouteState::Unsaid };

    /// Returns the service level according to the last poll.
    pub fn now(self) -> Extent {
        extent(!self.lacs.is_absent(), !self.core.is_absent())
    }

    /// Returns the service level that other nodes can rely on.
    pub fn surely(self) -> Extent {
        extent(self.lacs.is_sure(), self.core.is_sure())
    }

    /// Returns the best-case service level, which only a confirmed loss reduces.
    pub fn perhaps(self) -> Extent {
        extent(self.lacs != RouteState::Lost, self.core != RouteState::Lost)
    }

    /// Writes the reachability into a probe's status.
    pub(crate) fn write_to_status(self, status: &mut Standing) {
        status.set_lacs(self.lacs.to_reported());
        status.set_core(self.core.to_reported());
    }

    /// Reads another member's reachability from its probe's status.
    pub(crate) fn from_status(status: &Standing) -> Self {
        Self {
            lacs: RouteState::from_reported(status.lacs()),
            core: RouteState::from_reported(status.core()),
        }
    }
}

/// Marks a node's reachability as uncertain if it has no destinations to check while other nodes do. Such a
/// node has not polled its routes yet, for example because it is new and has just received the table.
pub(crate) fn mark_unchecked_as_uncertain(all: &mut BTreeMap<NodeId, Reachability>) {
    let sides: [fn(&mut Reachability) -> &mut RouteState; 2] =
        [|reachability| &mut reachability.lacs, |reachability| &mut reachability.core];
    for side in sides {
        if all.values_mut().any(|reachability| side(reachability).is_known()) {
            let unknown = all.values_mut().map(side).filter(|route| **route == RouteState::Unknown);
            unknown.for_each(|route| *route = RouteState::InDoubt);
        }
    }
}

fn extent(lacs: bool, core: bool) -> Extent {
    match (lacs, core) {
        (false, _) => Extent::Nothing,
        (true, false) => Extent::Part,
        (true, true) => Extent::Whole,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [RouteState; 5] = [
        RouteState::Unknown,
        RouteState::There,
        RouteState::InDoubt,
        RouteState::Lost,
        RouteState::Returning,
    ];

    #[test]
    fn unchecked_route_counts_as_uncertain_once_another_node_has_checked() {
        let of = |lacs, core| Reachability { lacs, core };
        let by_node = |reachability: [Reachability; 3]| -> BTreeMap<NodeId, Reachability> {
            (1..).map(NodeId::new).zip(reachability).collect()
        };
        let mut all = by_node([
            of(RouteState::Lost, RouteState::Unknown),
            Reachability::default(),
            Reachability::UNSAID,
        ]);
        mark_unchecked_as_uncertain(&mut all);
        let expected = [
            of(RouteState::Lost, RouteState::Unknown),
            of(RouteState::InDoubt, RouteState::Unknown),
            Reachability::UNSAID,
        ];
        assert_eq!(all, by_node(expected));
    }

    #[test]
    fn reachability_round_trips() {
        for lacs in ALL {
            for core in ALL {
                let (reachability, mut status) = (Reachability { lacs, core }, Standing::default());
                reachability.write_to_status(&mut status);
                assert_eq!(Reachability::from_status(&status), reachability);
            }
        }
    }

    #[test]
    fn no_route_to_lacs_ranks_below_no_route_to_core() {
        let of = |lacs, core| Reachability { lacs, core };
        assert_eq!(of(RouteState::Lost, RouteState::There).perhaps(), Extent::Nothing);
        assert_eq!(of(RouteState::There, RouteState::Lost).perhaps(), Extent::Part);
        assert_eq!(of(RouteState::InDoubt, RouteState::Returning).perhaps(), Extent::Whole);
        assert_eq!(of(RouteState::There, RouteState::Returning).surely(), Extent::Part);
        assert_eq!(of(RouteState::There, RouteState::Returning).now(), Extent::Whole);
        assert_eq!(of(RouteState::There, RouteState::InDoubt).now(), Extent::Part);
    }
}
