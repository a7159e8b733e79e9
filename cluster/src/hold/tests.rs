//! Tests of the hold queue's limits, ordering and expiry.

use std::time::Duration;

use holdfast_protocol::{Group, TunnelId};
use proptest::prelude::*;

use super::{HoldQueue, Overflow};
use crate::ids::Epoch;
use crate::limits::{HELD_MAX, HELD_MS, HELD_PER_TUNNEL_MAX};

const T0: Duration = Duration::from_secs(5);

fn tunnel(id: u16) -> TunnelId {
    TunnelId::new(id).expect("nonzero ID")
}

#[test]
fn items_beyond_the_per_tunnel_limit_are_rejected() {
    let mut queue = HoldQueue::default();
    for item in 0..HELD_PER_TUNNEL_MAX {
        assert_eq!(queue.hold(T0, tunnel(7), Epoch::new(1), item), Ok(()));
    }
    assert_eq!(queue.hold(T0, tunnel(7), Epoch::new(1), 99), Err(Overflow(99)));
    assert_eq!(queue.hold(T0, tunnel(8), Epoch::new(1), 99), Ok(()), "another tunnel has capacity");
}

#[test]
fn the_whole_queue_is_bounded() {
    let mut queue = HoldQueue::default();
    let tunnels = u16::try_from(HELD_MAX / HELD_PER_TUNNEL_MAX).expect("fits");
    for id in 1..=tunnels {
        for _ in 0..HELD_PER_TUNNEL_MAX {
            assert_eq!(queue.hold(T0, tunnel(id), Epoch::new(1), ()), Ok(()));
        }
    }
    assert_eq!(queue.hold(T0, tunnel(u16::MAX), Epoch::new(1), ()), Err(Overflow(())));
    assert_eq!(queue.expire(T0 + Duration::from_millis(HELD_MS)).len(), HELD_MAX);
    assert_eq!(queue.hold(T0, tunnel(u16::MAX), Epoch::new(1), ()), Ok(()));
}

#[test]
fn releasing_a_group_returns_only_its_items_in_order() {
    let mut queue = HoldQueue::default();
    for (id, item) in [(0x0102, 'a'), (0x0101, 'b'), (0x0102, 'c'), (0x0201, 'd'), (0x00ff, 'e')] {
        queue.hold(T0, tunnel(id), Epoch::new(4), item).expect("room");
    }
    let released = queue.release(Group::new(1), Epoch::new(4));
    let expected = [(0x0101, 'b'), (0x0102, 'a'), (0x0102, 'c')];
    assert_eq!(released, expected.map(|(id, item)| (tunnel(id), item)));
    assert_eq!(queue.len(), 2);
    assert_eq!(queue.release(Group::new(0), Epoch::new(4)), [(tunnel(0xff), 'e')]);
}

#[test]
fn items_for_a_later_epoch_stay_queued() {
    let mut queue = HoldQueue::default();
    queue.hold(T0, tunnel(0x0101), Epoch::new(5), "later").expect("room");
    queue.hold(T0, tunnel(0x0101), Epoch::new(4), "now").expect("room");
    assert_eq!(queue.release(Group::new(1), Epoch::new(4)), [(tunnel(0x0101), "now")]);
    assert_eq!(queue.release(Group::new(1), Epoch::new(4)), []);
    assert_eq!(queue.release(Group::new(1), Epoch::new(6)), [(tunnel(0x0101), "later")]);
    assert_eq!(queue.poll_timeout(), None);
}

#[test]
fn items_expire_after_one_second() {
    let mut queue = HoldQueue::default();
    let second = Duration::from_millis(HELD_MS);
    let later = Duration::from_millis(10);
    queue.hold(T0, tunnel(9), Epoch::new(1), 'a').expect("room");
    queue.hold(T0 + later, tunnel(3), Epoch::new(1), 'b').expect("room");
    assert_eq!(queue.poll_timeout(), Some(T0 + second));
    assert_eq!(queue.expire(T0 + second - Duration::from_nanos(1)), []);
    assert_eq!(queue.expire(T0 + second), [(tunnel(9), 'a')]);
    assert_eq!(queue.poll_timeout(), Some(T0 + second + later));
    assert_eq!(queue.expire(T0 + second + later), [(tunnel(3), 'b')]);
    assert!(queue.is_empty());
}

#[derive(Clone, Copy, Debug)]
enum HoldQueueOperation {
    Hold(u16, u32),
    Release(u8, u32),
    Expire,
}

fn step() -> impl Strategy<Value = HoldQueueOperation> {
    prop_oneof![
        4 => (1u16..1024, 0u32..4).prop_map(|(id, epoch)| HoldQueueOperation::Hold(id % 0x0203 + 1, epoch)),
        1 => (0u8..3, 0u32..4).prop_map(|(group, epoch)| HoldQueueOperation::Release(group, epoch)),
        1 => Just(HoldQueueOperation::Expire),
    ]
}

proptest! {
    /// Compares the queue with a plain list: no item is lost, duplicated or held too long.
    #[test]
    fn queue_matches_a_plain_list_model(steps in proptest::collection::vec((step(), 0u64..400), 0..200)) {
        let mut queue = HoldQueue::default();
        let mut list: Vec<(Duration, TunnelId, u32, usize)> = Vec::new();
        let mut now = T0;
        for (item, (step, wait)) in steps.into_iter().enumerate() {
            now += Duration::from_millis(wait);
            match step {
                HoldQueueOperation::Hold(id, epoch) => {
                    let id = tunnel(id);
                    let full = list.iter().filter(|held| held.1 == id).count() >= HELD_PER_TUNNEL_MAX;
                    prop_assert_eq!(queue.hold(now, id, Epoch::new(epoch), item).is_err(), full);
                    if !full {
                        list.push((now, id, epoch, item));
                    }
                }
                HoldQueueOperation::Release(group, epoch) => {
                    let mut expected: Vec<_> = list
                        .extract_if(.., |held| held.1.group() == Group::new(group) && held.2 <= epoch)
                        .map(|held| (held.1, held.3))
                        .collect();
                    expected.sort_by_key(|(id, _)| *id);
                    prop_assert_eq!(queue.release(Group::new(group), Epoch::new(epoch)), expected);
                }
                HoldQueueOperation::Expire => {
                    let old = now - Duration::from_millis(HELD_MS);
                    let expected: Vec<_> =
                        list.extract_if(.., |held| held.0 <= old).map(|held| (held.1, held.3)).collect();
                    prop_assert_eq!(queue.expire(now), expected);
                }
            }
            prop_assert_eq!(queue.len(), list.len());
            prop_assert_eq!(queue.poll_timeout(), list.first().map(|held| held.0 + Duration::from_millis(HELD_MS)));
        }
    }
}
