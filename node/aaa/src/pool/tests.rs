//! Tests of address allocation and release, in virtual time.

mod competition;
mod reconfiguration;

use std::assert_matches;

use holdfast_config::AddressConflict;
use holdfast_protocol::Group;

use super::*;
use crate::fixtures::{STANDALONE_REQUEST, empty_pool, key, local_user};

const T: fn(u64) -> Duration = Duration::from_secs;

fn pool(name: &str, prefixes: &[&str], gateway: &str) -> PoolConfig {
    let prefixes = prefixes.iter().map(|prefix| prefix.parse().expect("a prefix")).collect();
    PoolConfig { prefixes, gateway: address(gateway), ..empty_pool(name) }
}

fn fixed(name: &str, at: &str) -> UserConfig {
    UserConfig { address: Some(address(at)), ..local_user(name, "x") }
}

fn claim(user: &str) -> FixedAddressClaim<'_> {
    FixedAddressClaim { user, session: key(99), conflict: AddressConflict::default(), horizon: u64::MAX }
}

fn address(text: &str) -> Ipv4Addr {
    text.parse().expect("valid address")
}

/// Creates a pool with five addresses, .2 to .6: 10.0.0.0/29 without its network, broadcast and gateway
/// addresses.
fn five_address_pool() -> Pools {
    Pools::new(&[pool("p", &["10.0.0.0/29"], "10.0.0.1")], &[])
}

fn one_address_pool() -> Pools {
    Pools::new(&[pool("p", &["10.0.0.2/32"], "10.9.9.9")], &[])
}

/// Allocates an address for a session that the table then accepts.
fn connect(pools: &mut Pools, user: &str, session: u16) -> Ipv4Addr {
    let address = pools.reserve(T(0), None, user, STANDALONE_REQUEST).expect("free");
    pools.confirm(address, user, key(session));
    address
}

fn reserve(pools: &mut Pools, now: u64, user: &str) -> Result<String, AllocationError> {
    pools.reserve(T(now), None, user, STANDALONE_REQUEST).map(|address| address.to_string())
}

#[test]
fn pool_assigns_every_host_once_and_then_reports_exhaustion() {
    let mut pools = five_address_pool();
    let picked: Vec<_> = (0..5).map(|user| reserve(&mut pools, 0, &format!("u{user}")).unwrap()).collect();
    assert_eq!(picked, ["10.0.0.2", "10.0.0.3", "10.0.0.4", "10.0.0.5", "10.0.0.6"]);
    let full = AllocationError::Exhausted { pool: "p".to_owned(), size: 5, waiting: false };
    assert_eq!(reserve(&mut pools, 0, "late"), Err(full));
    let status = &pools.status(T(0))[0];
    assert_eq!((status.size, status.in_use, status.exhausted), (5, 5, 1));
}

#[test]
fn released_addresses_are_held_down_and_reused_oldest_first() {
    let mut pools = five_address_pool();
    for session in 1..=5 {
        connect(&mut pools, &format!("u{session}"), session);
    }
    pools.release(T(10), 0, address("10.0.0.4"), key(3));
    pools.release(T(20), 0, address("10.0.0.2"), key(1));
    assert!(reserve(&mut pools, 41, "other").is_err());
    assert_eq!(pools.status(T(41))[0].resting, 2);
    assert_eq!(reserve(&mut pools, 42, "other").as_deref(), Ok("10.0.0.4"));
    assert!(reserve(&mut pools, 51, "another").is_err());
    assert_eq!(reserve(&mut pools, 52, "another").as_deref(), Ok("10.0.0.2"));
}

#[test]
fn returning_user_gets_the_previous_address_immediately() {
    let mut pools = five_address_pool();
    let first = connect(&mut pools, "ada", 1);
    pools.release(T(1), 0, first, key(1));
    assert_eq!(reserve(&mut pools, 2, "bob").as_deref(), Ok("10.0.0.3"));
    assert_eq!(reserve(&mut pools, 2, "ada").as_deref(), Ok("10.0.0.2"));
    assert_eq!(
        reserve(&mut pools, 2, "ada").as_deref(),
        Ok("10.0.0.4"),
        "a second session gets another address"
    );
}

#[test]
fn cancelled_reconnect_does_not_shorten_the_hold_down() {
    let mut pools = one_address_pool();
    let only = connect(&mut pools, "ada", 1);
    pools.release(T(10), 0, only, key(1));
    assert_eq!(pools.reserve(T(11), None, "ada", STANDALONE_REQUEST), Ok(only));
    pools.cancel(only);
    assert!(reserve(&mut pools, 41, "bob").is_err());
    assert_eq!(reserve(&mut pools, 42, "bob").as_deref(), Ok("10.0.0.2"));
}

#[test]
fn unused_address_is_preferred_to_a_released_one() {
    let mut pools = five_address_pool();
    let first = connect(&mut pools, "ada", 1);
    pools.release(T(1), 0, first, key(1));
    assert_eq!(reserve(&mut pools, 100, "bob").as_deref(), Ok("10.0.0.3"));
}

#[test]
fn a_cancelled_reservation_is_free_at_once() {
    let mut pools = one_address_pool();
    let only = pools.reserve(T(0), None, "ada", STANDALONE_REQUEST).unwrap();
    pools.cancel(only);
    assert_eq!(reserve(&mut pools, 0, "bob").as_deref(), Ok("10.0.0.2"));
    pools.confirm(only, "bob", key(1));
    pools.cancel(only);
    assert_eq!(pools.holder(only), Some("bob"), "in use, it stays");
}

#[test]
fn unconfirmed_reservation_expires() {
    let mut pools = one_address_pool();
    reserve(&mut pools, 0, "ada").unwrap();
    assert!(reserve(&mut pools, 659, "bob").is_err());
    assert_eq!(reserve(&mut pools, 660, "bob").as_deref(), Ok("10.0.0.2"));
}

#[test]
fn restored_addresses_are_not_assigned_again() {
    let mut pools = five_address_pool();
    pools.confirm(address("10.0.0.2"), "ada", key(1));
    pools.confirm(address("192.0.2.1"), "of-no-pool", key(2));
    assert_eq!(reserve(&mut pools, 0, "bob").as_deref(), Ok("10.0.0.3"));
    assert_eq!(pools.holder(address("192.0.2.1")), Some("of-no-pool"));
    pools.release(T(0), 0, address("192.0.2.1"), key(2));
    assert_eq!(pools.holder(address("192.0.2.1")), None);
}

#[test]
fn fixed_address_survives_the_end_of_the_replaced_session() {
    let mut pools = Pools::new(&[pool("p", &["10.0.0.0/29"], "10.0.0.1")], &[fixed("ada", "10.0.0.2")]);
    assert_eq!(reserve(&mut pools, 0, "bob").as_deref(), Ok("10.0.0.3"), "kept for its user");
    let ada_ip = address("10.0.0.2");
    pools.reserve_fixed(T(0), ada_ip, claim("ada")).unwrap();
    pools.confirm(ada_ip, "ada", key(1));
    pools.reserve_fixed(T(5), ada_ip, claim("ada")).unwrap();
    pools.confirm(ada_ip, "ada", key(2));
    pools.release(T(5), 0, ada_ip, key(1));
    assert_eq!(pools.holder(ada_ip), Some("ada"));
    let taken = AllocationError::Taken { address: ada_ip, user: "ada".to_owned() };
    assert_eq!(pools.reserve_fixed(T(6), ada_ip, claim("bob")), Err(taken));
    pools.release(T(7), 0, ada_ip, key(2));
    assert_eq!(pools.reserve_fixed(T(7), ada_ip, claim("ada")), Ok(None), "at once");
}

#[test]
fn named_pool_allocates_from_all_its_prefixes() {
    let configs =
        [pool("p", &["10.0.0.0/30"], "10.0.0.1"), pool("q", &["10.1.0.2/31", "10.2.0.2/32"], "10.0.0.1")];
    let mut pools = Pools::new(&configs, &[]);
    let mut pick = |user: &str| {
        pools.reserve(T(0), Some("q"), user, STANDALONE_REQUEST).map(|address| address.to_string())
    };
    assert_eq!(pick("a").as_deref(), Ok("10.1.0.2"));
    assert_eq!(pick("b").as_deref(), Ok("10.2.0.2"), "a slice shared by all groups");
    assert_eq!(pick("c").as_deref(), Ok("10.1.0.3"), "a slice of other groups");
    assert_matches!(pick("d"), Err(AllocationError::Exhausted { .. }));
    assert_eq!(
        pools.reserve(T(0), Some("r"), "a", STANDALONE_REQUEST),
        Err(AllocationError::NoPool("r".to_owned()))
    );
}

#[test]
fn reload_keeps_existing_assignments() {
    let mut pools = five_address_pool();
    let ada = connect(&mut pools, "ada", 1);
    let bob = connect(&mut pools, "bob", 2);
    pools.release(T(1), 0, bob, key(2));
    pools.configure(&[pool("p", &["10.0.0.0/29", "10.5.0.7/32"], "10.0.0.1")], &[fixed("eve", "10.0.0.4")]);
    let picked: Vec<_> = (0..3).map(|user| reserve(&mut pools, 2, &format!("u{user}")).unwrap()).collect();
    assert_eq!(picked, ["10.5.0.7", "10.0.0.5", "10.0.0.6"], "excludes ada's, eve's and those in hold-down");
    assert_eq!(reserve(&mut pools, 33, "u3").as_deref(), Ok("10.0.0.3"));
    pools.configure(&[pool("other", &["10.7.0.0/30"], "10.7.0.1")], &[]);
    assert_eq!(pools.holder(ada), Some("ada"));
    pools.release(T(40), 0, ada, key(1));
    assert_eq!(reserve(&mut pools, 100, "ada").as_deref(), Ok("10.7.0.2"));
}

#[test]
fn allocation_from_a_large_full_pool_fails_quickly() {
    let mut pools = Pools::new(&[pool("p", &["10.0.0.0/16"], "10.0.0.1")], &[]);
    let user = |index: u32| format!("u{index}");
    for index in 0..65_533 {
        pools.reserve(T(0), None, &user(index), STANDALONE_REQUEST).expect("free");
    }
    // This would take minutes if each attempt scanned all addresses.
    for index in 0..10_000 {
        assert!(pools.reserve(T(1), None, &user(index), STANDALONE_REQUEST).is_err());
    }
}

#[test]
fn hold_down_survives_a_restart() {
    let mut pools = five_address_pool();
    pools.restore_released(address("10.0.0.2"), "ada", T(20), 0);
    pools.restore_released(address("10.0.0.3"), "bob", T(0), 0);
    let picked: Vec<_> = (0..5).map(|user| reserve(&mut pools, 5, &format!("u{user}"))).collect();
    let names: Vec<_> = picked.iter().flatten().map(String::as_str).collect();
    assert_eq!(names, ["10.0.0.4", "10.0.0.5", "10.0.0.6", "10.0.0.3"]);
    assert!(picked[4].is_err());
    assert_eq!(reserve(&mut pools, 5, "ada").as_deref(), Ok("10.0.0.2"));
}

/// Allocates addresses for `count` users of a group, and returns them in order.
fn allocate_many(
    pools: &mut Pools,
    group: Group,
    is_own: &dyn Fn(Group) -> bool,
    count: usize,
) -> Vec<Ipv4Addr> {
    let request = AllocationRequest { group, is_own, horizon: u64::MAX };
    let user = |index: usize| format!("{group}-{index}");
    let pick = |index| pools.reserve(T(0), None, &user(index), request).expect("free");
    (0..count).map(pick).collect()
}

#[test]
fn each_tunnel_group_allocates_from_its_own_pool_slice() {
    let mut pools = Pools::new(&[pool("p", &["100.64.0.0/16"], "100.64.0.1")], &[]);
    for group in [7, 200] {
        for picked in allocate_many(&mut pools, Group::new(group), &|_| true, 254) {
            assert_eq!(picked.octets()[2], group);
        }
    }
}

#[test]
fn tunnel_group_allocates_from_its_slice_of_every_pool_prefix() {
    let prefixes = ["100.64.0.0/16", "10.0.0.0/22", "10.1.0.0/30"];
    let mut pools = Pools::new(&[pool("p", &prefixes, "100.64.0.1")], &[]);
    let picked = allocate_many(&mut pools, Group::new(100), &|group| group == Group::new(100), 254 + 4 + 1);
    let outside = picked
        .iter()
        .filter(|address| {
            let [a, b, c, d] = address.octets();
            ![(100, 64, 100), (10, 0, 1), (10, 1, 0)].contains(&(a, b, c))
                || (a == 10 && b == 0 && d / 4 != 100 % 64)
        })
        .count();
    assert_eq!(outside, 0, "{picked:?}");
}

#[test]
fn full_pool_slice_overflows_to_slices_of_the_same_node_first() {
    let mut pools = Pools::new(&[pool("p", &["100.64.0.0/22"], "10.9.9.9")], &[]);
    let own = |group: Group| [7, 90].contains(&group.get());
    let picked = allocate_many(&mut pools, Group::new(7), &own, 11);
    let slices: Vec<_> = picked.iter().map(|address| u32::from(*address) % 1024 / 4).collect();
    assert_eq!(slices[..8], [7, 7, 7, 7, 90, 90, 90, 90]);
    // The node then borrows from the slices of other nodes.
    let theirs = allocate_many(&mut pools, Group::new(8), &|group| group == Group::new(8), 1);
    assert_eq!(theirs, [address("100.64.0.32")]);
}

#[test]
fn members_pick_distinct_addresses_without_coordination() {
    let configs = [pool("p", &["100.64.0.0/20"], "100.64.0.1")];
    let mut all = BTreeSet::new();
    for node in 0..3 {
        let mut pools = Pools::new(&configs, &[]);
        for group in Group::all().filter(|group| group.index() % 3 == node) {
            for address in allocate_many(&mut pools, group, &|group| group.index() % 3 == node, 14) {
                assert!(all.insert(address), "{address} is picked twice");
            }
        }
    }
}

#[test]
fn tiny_pools_are_used_to_the_last_address_whatever_the_group() {
    for (prefixes, size) in [
        (&["10.0.0.0/30"][..], 2),
        (&["10.0.0.9/32"], 1),
        (&["10.0.0.0/31", "10.0.0.8/29", "10.1.0.0/25"], 2 + 6 + 126),
    ] {
        for group in [0, 1, 97, 255].map(Group::new) {
            for is_own in [&|_| true, &|_| false] as [&dyn Fn(Group) -> bool; 2] {
                let mut pools = Pools::new(&[pool("p", prefixes, "192.0.2.1")], &[]);
                let picked: BTreeSet<_> =
                    allocate_many(&mut pools, group, is_own, size).into_iter().collect();
                assert_eq!(picked.len(), size);
                let request = AllocationRequest { group, is_own, horizon: u64::MAX };
                assert!(pools.reserve(T(0), None, "late", request).is_err());
                let any = *picked.first().expect("not empty");
                pools.confirm(any, "u", key(1));
                pools.release(T(1), 0, any, key(1));
                assert_eq!(pools.reserve(T(33), None, "late", request), Ok(any));
            }
        }
    }
}

#[test]
fn assignments_and_releases_by_other_members_are_tracked() {
    let mut pools = Pools::new(&[pool("p", &["100.64.0.0/20"], "100.64.0.1")], &[]);
    let request = AllocationRequest {
        group: Group::new(5),
        is_own: &|group| group == Group::new(5),
        horizon: u64::MAX,
    };
    // Slice 5 is .80 to .95. Another member has assigned one of these addresses.
    pools.confirm(address("100.64.0.81"), "theirs", key(1));
    let pick = |pools: &mut Pools, now, user: &str| pools.reserve(T(now), None, user, request).expect("free");
    assert_eq!(pick(&mut pools, 0, "a"), address("100.64.0.80"));
    assert_eq!(pick(&mut pools, 0, "b"), address("100.64.0.82"));
    pools.release(T(1), 0, address("100.64.0.81"), key(1));
    for user in 83..=95 {
        assert_eq!(pick(&mut pools, 2, &user.to_string()).octets()[3], user);
    }
    assert_eq!(
        pick(&mut pools, 33, "c"),
        address("100.64.0.81"),
        "hold-down expired, in the group's own slice"
    );
    assert_matches!(
        pick(&mut pools, 33, "d").octets(),
        [100, 64, 0, 97..=111],
        "borrowed from the next slice"
    );
}

#[test]
fn address_is_reassigned_only_after_members_stop_forwarding_to_it() {
    const INDEX: u64 = 10;
    const WAIT: u64 = 600;
    // Each case has the seconds since the release, the last log index that all forwarding nodes have applied,
    // the user, and whether that user gets the pool's only address.
    for (since, horizon, user, gets) in [
        (31, INDEX, "bob", false),
        (32, INDEX, "bob", true),
        (32, INDEX - 1, "bob", false),
        (0, 0, "ada", true),
        (32 + WAIT - 1, INDEX - 1, "bob", false),
        (32 + WAIT, INDEX - 1, "bob", true),
        (32, u64::MAX, "bob", true),
    ] {
        let mut pools = one_address_pool();
        pools.set_isolation_wait(T(WAIT));
        let only = connect(&mut pools, "ada", 1);
        pools.release(T(100), INDEX, only, key(1));
        // A cancelled reconnect does not affect the hold-down.
        assert_eq!(pools.reserve(T(100), None, "ada", STANDALONE_REQUEST), Ok(only));
        pools.cancel(only);
        let request = AllocationRequest { horizon, ..STANDALONE_REQUEST };
        let expected = match gets {
            true => Ok(only),
            false => Err(AllocationError::Exhausted { pool: "p".to_owned(), size: 1, waiting: since >= 32 }),
        };
        let picked = pools.reserve(T(100 + since), None, user, request);
        assert_eq!(picked, expected, "{since} s, horizon {horizon}, {user}");
    }
}

#[test]
fn exhaustion_error_mentions_the_wait_for_a_member() {
    let text = |waiting| {
        let full = AllocationError::Exhausted { pool: "p".to_owned(), size: 5, waiting };
        full.to_string()
    };
    assert!(text(true).contains("up to isolation_limit while a member is down"));
    assert!(!text(false).contains("member"));
}

#[test]
fn fixed_address_is_held_down_only_until_all_members_apply_the_release() {
    let at = address("203.0.113.7");
    let mut pools = five_address_pool();
    pools.confirm(at, "ada", key(1));
    pools.release(T(10), 7, at, key(1));
    let behind = |user| FixedAddressClaim { horizon: 6, ..claim(user) };
    let held_down = Err(AllocationError::Resting { address: at, user: "ada".to_owned() });
    assert_eq!(pools.reserve_fixed(T(11), at, behind("bob")), held_down);
    assert_eq!(pools.reserve_fixed(T(11), at, behind("ada")), Ok(None));
    assert_eq!(pools.inherited_from(T(11), at, "ada"), None);
    pools.cancel(at);
    assert_eq!(pools.reserve_fixed(T(11), at, claim("bob")), Ok(None));
    assert_eq!(pools.inherited_from(T(11), at, "bob"), Some("ada"));
    // Bob disconnects before the session opens, so the table still holds the address down for Ada.
    pools.cancel(at);
    assert_eq!(pools.reserve_fixed(T(12), at, claim("eve")), Ok(None));
    assert_eq!(pools.inherited_from(T(12), at, "eve"), Some("ada"));
    pools.cancel(at);
    assert_eq!(pools.reserve_fixed(T(42), at, behind("bob")), Ok(None));
    assert_eq!(pools.inherited_from(T(42), at, "bob"), None, "hold-down expired");
}

#[test]
fn extended_hold_down_applies_to_dynamic_and_fixed_assignments() {
    for (now, user, gets) in [(599, "bob", false), (600, "bob", true), (11, "ada", true)] {
        let only = address("10.0.0.2");
        let released = || {
            let mut pools = one_address_pool();
            pools.confirm(only, "ada", key(1));
            pools.extend_hold_down(&holdfast_cluster::Table::new(), T(0), T(600));
            pools.release(T(10), 7, only, key(1));
            pools
        };
        assert_eq!(released().reserve(T(now), None, user, STANDALONE_REQUEST).is_ok(), gets);
        assert_eq!(released().reserve_fixed(T(now), only, claim(user)).is_ok(), gets);
    }
}
