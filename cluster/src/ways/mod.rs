//! The two ways that a node needs: to the LACs, and to the core of the ISP's network. Who hears the other nodes and lacks one of them is
//! half dead: it must not own tunnels while another has both.
//!
//! [`Lookout`] finds out, [`Ways`] is what a node says of itself, and [`Extent`] what it can do with what it has.
//!
//! The routes are the caller's to ask for; there are no sockets or clocks here.

mod lookout;
mod sample;

pub use lookout::{Found, Lookout};
pub use sample::Sample;

use std::collections::BTreeMap;

use crate::datagrams::Standing;
use crate::ids::NodeId;
use crate::probes::WaySaid;

/// What a node knows of one of its ways.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Way {
    /// Nothing yet: there is nobody to reach, as far as it has heard.
    #[default]
    Unknown,
    /// Nothing, and never will: it needs none, or its program does not speak of it.
    Unsaid,
    /// It is there.
    There,
    /// It was not there at the last look. A router that dies takes the way of several nodes, and not all of them notice in the same
    /// moment: so who is in doubt keeps what it has and is given nothing.
    InDoubt,
    /// It is lost.
    Lost,
    /// It was lost and is there again, not yet for long enough to be counted on.
    Returning,
}

impl Way {
    /// Whether the last look found none.
    pub fn is_absent(self) -> bool {
        matches!(self, Self::InDoubt | Self::Lost)
    }

    /// Whether it was lost, and is not back for good.
    pub fn is_missed(self) -> bool {
        matches!(self, Self::Lost | Self::Returning)
    }

    /// Whether others can count on it.
    pub fn is_sure(self) -> bool {
        matches!(self, Self::Unknown | Self::Unsaid | Self::There)
    }

    /// Whether there is something to reach by it.
    pub fn is_known(self) -> bool {
        !matches!(self, Self::Unknown | Self::Unsaid)
    }

    fn said(self) -> WaySaid {
        match self {
            Self::Unknown => WaySaid::Unknown,
            Self::Unsaid => WaySaid::Nothing,
            Self::There => WaySaid::There,
            Self::InDoubt => WaySaid::InDoubt,
            Self::Lost => WaySaid::Lost,
            Self::Returning => WaySaid::Returning,
        }
    }

    /// `None` from a program that does not say.
    fn of(said: WaySaid) -> Option<Self> {
        Some(match said {
            WaySaid::Nothing => return None,
            WaySaid::Unknown => Self::Unknown,
            WaySaid::There => Self::There,
            WaySaid::InDoubt => Self::InDoubt,
            WaySaid::Lost => Self::Lost,
            WaySaid::Returning => Self::Returning,
        })
    }
}

/// How much of its work a node can do for subscribers; more is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Extent {
    /// It cannot answer a LAC: its tunnels die.
    Nothing,
    /// It keeps tunnels alive. Its subscribers' packets end here if the core is out of reach, and no new call gets in.
    Part,
    /// All of it.
    Whole,
}

/// What a node says of its ways.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ways {
    /// To the LACs.
    pub lacs: Way,
    /// To the core.
    pub core: Way,
}

impl Ways {
    /// Of a node that needs neither.
    pub const UNSAID: Self = Self {
        lacs: Way::Unsaid,
        core: Way::Unsaid,
    };

    /// What it can do by the last look.
    pub fn now(self) -> Extent {
        extent(!self.lacs.is_absent(), !self.core.is_absent())
    }

    /// What others can count on.
    pub fn surely(self) -> Extent {
        extent(self.lacs.is_sure(), self.core.is_sure())
    }

    /// What it may still be able to do: only a way that is lost counts against it.
    pub fn perhaps(self) -> Extent {
        extent(self.lacs != Way::Lost, self.core != Way::Lost)
    }

    /// Into what the others are told, also those whose program knows of one way only.
    pub(crate) fn say(self, standing: &mut Standing) {
        standing.wayless = self.perhaps() < Extent::Whole;
        standing.way_in_doubt = self.surely() < Extent::Whole;
        standing.set_lacs(self.lacs.said());
        standing.set_core(self.core.said());
    }

    /// What another says.
    pub(crate) fn heard(standing: &Standing) -> Self {
        let of_old = match (standing.wayless, standing.way_in_doubt) {
            (true, _) => Way::Lost,
            (false, true) => Way::InDoubt,
            (false, false) => Way::Unsaid,
        };
        Self {
            lacs: Way::of(standing.lacs()).unwrap_or(of_old),
            core: Way::of(standing.core()).unwrap_or(Way::Unsaid),
        }
    }
}

/// Who has heard of nobody to reach, while others have, has not looked for him yet, as a new member whose table has just come: nobody can
/// count on it.
pub(crate) fn compare(all: &mut BTreeMap<NodeId, Ways>) {
    let sides: [fn(&mut Ways) -> &mut Way; 2] = [|ways| &mut ways.lacs, |ways| &mut ways.core];
    for side in sides {
        if all.values_mut().any(|ways| side(ways).is_known()) {
            let unaware = all.values_mut().map(side).filter(|way| **way == Way::Unknown);
            unaware.for_each(|way| *way = Way::InDoubt);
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

    const ALL: [Way; 5] = [Way::Unknown, Way::There, Way::InDoubt, Way::Lost, Way::Returning];

    #[test]
    fn who_has_not_looked_yet_is_not_counted_on_where_others_have() {
        let of = |lacs, core| Ways { lacs, core };
        let by_node =
            |ways: [Ways; 3]| -> BTreeMap<NodeId, Ways> { (1..).map(NodeId::new).zip(ways).collect() };
        let mut all = by_node([of(Way::Lost, Way::Unknown), Ways::default(), Ways::UNSAID]);
        compare(&mut all);
        let expected = [
            of(Way::Lost, Way::Unknown),
            of(Way::InDoubt, Way::Unknown),
            Ways::UNSAID,
        ];
        assert_eq!(all, by_node(expected));
    }

    #[test]
    fn what_is_said_is_heard_and_an_older_program_hears_enough() {
        for lacs in ALL {
            for core in ALL {
                let (ways, mut standing) = (Ways { lacs, core }, Standing::default());
                ways.say(&mut standing);
                assert_eq!(Ways::heard(&standing), ways);
                assert_eq!(standing.wayless, lacs == Way::Lost || core == Way::Lost);
                assert_eq!(standing.way_in_doubt, !lacs.is_sure() || !core.is_sure());
            }
        }
    }

    #[test]
    fn an_older_program_speaks_of_the_lacs_alone() {
        let heard = |wayless, way_in_doubt| {
            let old = Standing {
                wayless,
                way_in_doubt,
                ..Standing::default()
            };
            Ways::heard(&old)
        };
        let lacs = |lacs| Ways {
            lacs,
            core: Way::Unsaid,
        };
        assert_eq!(heard(true, true), lacs(Way::Lost));
        assert_eq!(heard(false, true), lacs(Way::InDoubt));
        assert_eq!(heard(false, false), Ways::UNSAID);
    }

    #[test]
    fn who_cannot_answer_lacs_is_worse_off_than_who_has_no_core() {
        let of = |lacs, core| Ways { lacs, core };
        assert_eq!(of(Way::Lost, Way::There).perhaps(), Extent::Nothing);
        assert_eq!(of(Way::There, Way::Lost).perhaps(), Extent::Part);
        assert_eq!(of(Way::InDoubt, Way::Returning).perhaps(), Extent::Whole);
        assert_eq!(of(Way::There, Way::Returning).surely(), Extent::Part);
        assert_eq!(of(Way::There, Way::Returning).now(), Extent::Whole);
        assert_eq!(of(Way::There, Way::InDoubt).now(), Extent::Part);
    }
}
