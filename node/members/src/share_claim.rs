//! Remembers whether this node has owned tunnel groups since it was last drained. The session table shows only that
//! a node has no groups, which is also the case after a failover.

use parking_lot::{Mutex, MutexGuard};

/// Whether a planned restart should give this node its share of the groups although it has none now.
#[derive(Debug, Default)]
pub struct ShareClaim(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    owned_groups: bool,
    is_held: bool,
}

impl ShareClaim {
    /// Takes the result of a periodic check. The node gains the claim when it gets its first groups.
    pub fn observe(&self, owns_groups: bool) {
        let mut state = self.state();
        state.is_held |= owns_groups && !state.owned_groups;
        state.owned_groups = owns_groups;
    }

    /// Gives up the claim. The notice of a drain can arrive before this node's table shows that the groups have
    /// moved, so the groups that it still sees do not count as new.
    pub fn handle_drain(&self) {
        *self.state() = State { owned_groups: true, is_held: false };
    }

    /// Whether the node has been given groups since it started or was last drained.
    pub fn is_held(&self) -> bool {
        self.state().is_held
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claim_outlasts_a_failover_but_not_a_drain() {
        let claim = ShareClaim::default();
        let after = |owns_groups| {
            claim.observe(owns_groups);
            claim.is_held()
        };
        assert_eq!([false, true, false].map(after), [false, true, true]);
        claim.handle_drain();
        assert_eq!([true, false].map(after), [false, false], "the table lags behind the notice");
        assert!(after(true), "the node was undrained");
    }
}
