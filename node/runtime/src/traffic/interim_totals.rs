//! Decides which totals an Interim-Update may carry. A majority must have stored them, so that no later owner of the
//! session bills less. The caller queries the members.

use super::{CounterStore, TrafficTotals};

/// The totals of a batch of Interim-Updates, by Acct-Session-Id.
#[derive(Debug)]
pub struct InterimTotals {
    pub totals: Vec<(String, TrafficTotals)>,
    is_raised: bool,
}

impl InterimTotals {
    /// Marks the totals as billed, so that the next query passes them to the other members.
    pub fn propose<'a>(
        store: &CounterStore,
        current: impl Iterator<Item = (&'a str, TrafficTotals)>,
    ) -> Self {
        let totals = current.map(|(id, totals)| (id.to_owned(), store.bill(id, totals))).collect();
        Self { totals, is_raised: false }
    }

    /// Call this when a majority has answered. Returns `false` if a former owner has billed more. The raised totals
    /// then need one more query.
    pub fn confirm(&mut self, store: &CounterStore) -> bool {
        if self.is_raised {
            return true;
        }
        for (id, totals) in &mut self.totals {
            let billed = store.tally(id).billed;
            self.is_raised |= std::mem::replace(totals, billed) != billed;
        }
        !self.is_raised
    }
}
