//! Tunnel switching: selecting the next LNS, and the AVPs that are relayed to it.

pub mod next_lns_attempts;
pub mod relayed_avps;
