//! Decides which totals an Interim-Update may carry. A majority must have stored them, so that no later owner of the
//! session bills less. The caller queries the members.

use super::{CounterStore, TrafficTotals};

/// The totals of a batch of Interim-Updates, by Acct-Session-Id.
#[derive(Debug)]
pub struct InterimTotals {
    pub totals: Vec<(String, TrafficTotals)>,
}

impl InterimTotals {
    /// Marks the totals as billed, so that the next query passes them to the other members.
    pub fn propose<'a>(
        store: &CounterStore,
        current: impl Iterator<Item = (&'a str, TrafficTotals)>,
    ) -> Self {
        let totals = current.map(|(id, totals)| (id.to_owned(), store.bill(id, totals))).collect();
        Self { totals }
    }

    /// Call this when a majority has answered. Returns `false` if another owner has billed more. The raised totals
    /// then need another query, which can raise them again if this node is the former owner.
    pub fn confirm(&mut self, store: &CounterStore) -> bool {
        let mut is_raised = false;
        for (id, totals) in &mut self.totals {
            let billed = store.tally(id).billed.highest(*totals);
            is_raised |= std::mem::replace(totals, billed) != billed;
        }
        !is_raised
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_are_not_confirmed_while_another_owner_bills_more() {
        let bytes = |rx_octets| TrafficTotals { rx_octets, ..TrafficTotals::default() };
        let store = CounterStore::default();
        let mut batch = InterimTotals::propose(&store, [("session", bytes(1))].into_iter());
        for billed in [2, 3] {
            store.bill("session", bytes(billed));
            assert!(!batch.confirm(&store));
        }
        assert!(batch.confirm(&store));
        assert_eq!(batch.totals[0].1, bytes(3));
    }
}
