//! Selects the sessions with the highest traffic rate, drop count or age from a list of any length.

use std::cmp::Reverse;

use crate::SessionInfo;

/// The value by which sessions are sorted, highest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, serde::Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    /// Current traffic rate, upstream plus downstream
    Rate,
    /// Packets dropped since the session started
    Drops,
    /// Time since the call arrived
    Age,
}

impl Order {
    fn sort_key(self, info: &SessionInfo) -> u64 {
        let rates = [info.rx_rate_bits_per_second, info.tx_rate_bits_per_second];
        match self {
            Self::Rate => rates.into_iter().flatten().sum(),
            Self::Drops => info.drops,
            Self::Age => info.age_seconds,
        }
    }
}

/// Collects the top `wanted` sessions. It stores at most twice that number.
#[derive(Debug)]
pub struct TopSessionsCollector {
    order: Order,
    wanted: usize,
    best: Vec<SessionInfo>,
}

impl TopSessionsCollector {
    pub fn new(order: Order, wanted: usize) -> Self {
        let best = Vec::new();
        Self { order, wanted, best }
    }

    pub fn add(&mut self, info: SessionInfo) {
        self.best.push(info);
        if self.best.len() > self.wanted.saturating_mul(2) {
            self.sort_and_truncate();
        }
    }

    /// Returns the top sessions in descending order.
    pub fn finish(mut self) -> Vec<SessionInfo> {
        self.sort_and_truncate();
        self.best
    }

    fn sort_and_truncate(&mut self) {
        self.best.sort_by_key(|info| Reverse(self.order.sort_key(info)));
        self.best.truncate(self.wanted);
    }
}
