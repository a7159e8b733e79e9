//! Bonding: several lines of a customer share the downloads for a network, without multilink PPP.
//! `docs/design/shaping.md` explains the design.
//!
//! A packet is routed to the *first* line, as if the others were backups. The packet thread may then send it on another
//! line, which [`crate::rate::Shaper::pop_bonded`] chooses for each packet, or [`FlowLines`] for each flow.

mod flow_lines;

use std::sync::Arc;

pub(crate) use flow_lines::{FlowLines, LineLoad};

/// The most lines that share the downloads for one network. Further lines are backups.
pub(crate) const BOND_LINES_MAX: usize = 8;

/// What a bond spreads over its lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BondMode {
    /// One flow can use all lines.
    Packets,
    /// Each flow uses one line at a time.
    Flows,
}

/// A [`BondMode`] with the state that all packet threads share. The mode of the first line applies to the bond.
#[derive(Clone, Debug)]
pub enum Bond {
    Packets,
    /// A forwarding table keeps the state that it already has for the session.
    Flows(Arc<FlowLines>),
}

impl From<BondMode> for Bond {
    fn from(mode: BondMode) -> Self {
        match mode {
            BondMode::Packets => Self::Packets,
            BondMode::Flows => Self::Flows(Arc::default()),
        }
    }
}

impl Bond {
    pub(crate) fn mode(&self) -> BondMode {
        match self {
            Self::Packets => BondMode::Packets,
            Self::Flows(_) => BondMode::Flows,
        }
    }
}
