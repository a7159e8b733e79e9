//! Tests of the retries and deadlines for reclaiming tunnel groups.

use super::RebalanceScope::{AllMembers, FitMembers};
use super::*;

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn poll(
    reclaim: &mut TunnelGroupReclaimer,
    seconds: u64,
    change: fn(&mut NodeState),
) -> Option<RebalanceScope> {
    let mut node = NodeState::default();
    change(&mut node);
    reclaim.handle_timeout(at(seconds), node)
}

#[test]
fn founding_member_requests_rebalancing_until_no_group_moves() {
    let reclaim = &mut TunnelGroupReclaimer::monitor(at(0), true);
    assert_eq!(poll(reclaim, 0, |node| node.has_unowned_groups = true), None);
    assert_eq!(poll(reclaim, 1, |node| node.is_resetting_links = true), None);
    for (second, moved) in [(2, None), (3, Some(85)), (3, Some(0))] {
        assert_eq!(poll(reclaim, second, |_| ()), Some(AllMembers));
        assert_eq!(reclaim.handle_result(at(second), moved), moved != Some(0));
    }
    assert_eq!(poll(reclaim, 4, |_| ()), None);
}

#[test]
fn drain_cancels_initial_rebalancing_and_failback() {
    let reclaim = &mut TunnelGroupReclaimer::monitor(at(0), true);
    assert!(!reclaim.handle_drain(at(0), || true));
    assert_eq!(poll(reclaim, 1, |node| node.owns_groups = true), None);
    assert_eq!(poll(reclaim, 2, |node| node.is_unfit = true), None);
    assert_eq!(poll(reclaim, 3, |_| ()), Some(FitMembers));
    assert!(reclaim.handle_drain(at(4), || true));
    assert_eq!(poll(reclaim, 4, |_| ()), None);
}

#[test]
fn overdue_rebalancing_is_retried_only_with_automatic_membership() {
    for is_automatic in [false, true] {
        let reclaim = &mut TunnelGroupReclaimer::rejoin(at(0), FitMembers, is_automatic);
        assert!(!reclaim.handle_drain(at(1), || unreachable!()));
        assert_eq!(poll(reclaim, 100, |node| node.is_held_down = true), None);
        assert!(!reclaim.handle_result(at(399), None), "hold-down extends it");
        assert!(reclaim.handle_result(at(400), None));
        assert_eq!(poll(reclaim, 401, |_| ()).is_some(), is_automatic);
        if is_automatic {
            assert!(!reclaim.handle_result(at(900), None), "warns only once");
            assert!(reclaim.handle_result(at(901), Some(85)));
        }
        assert_eq!(reclaim.poll_timeout(), None);
    }
}
