//! Tests of pools that grow, shrink or are drained, and of address conflicts.

use std::assert_matches;

use super::*;

fn reserve_from(pools: &mut Pools, pool: Option<&str>, user: &str) -> Result<Ipv4Addr, AllocationError> {
    pools.reserve(T(0), pool, user, STANDALONE_REQUEST)
}

#[test]
fn draining_pool_keeps_existing_addresses_and_assigns_no_new_ones() {
    let configs = |drain| {
        let first = PoolConfig { drain, ..pool("p", &["10.0.0.0/29"], "10.0.0.1") };
        [first, pool("q", &["10.1.0.0/29"], "10.1.0.1")]
    };
    let mut pools = Pools::new(&configs(false), &[]);
    let (ada, bob) = (connect(&mut pools, "ada", 1), connect(&mut pools, "bob", 2));
    pools.configure(&configs(true), &[]);
    pools.release(T(1), 0, bob, key(2));
    assert_eq!(
        reserve_from(&mut pools, Some("p"), "bob"),
        Err(AllocationError::Draining("p".to_owned())),
        "not even the user's previous address"
    );
    let fallback = reserve_from(&mut pools, None, "bob").expect("the next pool");
    assert_eq!(fallback, address("10.1.0.2"));
    let status = pools.status(T(1));
    assert!(status[0].draining && !status[1].draining);
    assert_eq!((status[0].in_use, pools.holder(ada)), (1, Some("ada")), "one is left");
    pools.release(T(2), 0, ada, key(1));
    assert_eq!(pools.status(T(2))[0].in_use, 0);
    pools.configure(&configs(false), &[]);
    assert_eq!(reserve_from(&mut pools, Some("p"), "bob"), Ok(bob), "back again");
}

#[test]
fn pool_is_full_while_all_its_addresses_are_held() {
    let small = || pool("p", &["10.0.0.0/31"], "10.9.0.1");
    let mut pools = Pools::new(&[small()], &[]);
    connect(&mut pools, "ada", 1);
    assert!(!pools.has_full_pool(), "a confirmed reservation counts once");
    let bob = reserve_from(&mut pools, None, "bob").unwrap();
    assert!(pools.has_full_pool());
    pools.configure(&[PoolConfig { drain: true, ..small() }], &[]);
    assert!(!pools.has_full_pool());
    pools.configure(&[small()], &[]);
    assert!(pools.has_full_pool());
    pools.cancel(bob);
    assert_eq!((pools.has_full_pool(), pools.status(T(0))[0].in_use), (false, 1));
}

#[test]
fn allocation_fails_if_all_pools_are_draining() {
    let drained = PoolConfig { drain: true, ..pool("p", &["10.0.0.0/29"], "10.0.0.1") };
    let mut pools = Pools::new(&[drained], &[]);
    assert_eq!(reserve_from(&mut pools, None, "ada"), Err(AllocationError::Draining("p".to_owned())));
}

#[test]
fn addresses_of_a_removed_prefix_are_kept_but_not_reassigned() {
    let wide = pool("p", &["10.0.0.0/29", "10.5.0.0/31"], "10.0.0.1");
    let mut pools = Pools::new(std::slice::from_ref(&wide), &[]);
    for (user, session) in [("a", 1), ("b", 2)] {
        pools.confirm(address(&format!("10.5.0.{}", session - 1)), user, key(session));
    }
    pools.configure(&[pool("p", &["10.0.0.0/29"], "10.0.0.1")], &[]);
    let left = |pools: &Pools| (pools.status(T(0))[0].leaving, pools.outside());
    assert_eq!((left(&pools), pools.holder(address("10.5.0.0"))), ((2, 2), Some("a")));
    // The removed prefix is still tracked after a second reload.
    pools.configure(&[pool("p", &["10.0.0.0/29"], "10.0.0.1")], &[]);
    pools.release(T(1), 0, address("10.5.0.0"), key(1));
    assert_eq!(left(&pools), (1, 1));
    let again: BTreeSet<_> = (0..5)
        .map(|user| {
            pools.reserve(T(100), None, if user == 0 { "a" } else { "c" }, STANDALONE_REQUEST).expect("free")
        })
        .collect();
    assert!(again.iter().all(|address| address.octets()[1] == 0), "not even to a: {again:?}");
    pools.release(T(2), 0, address("10.5.0.1"), key(2));
    assert_eq!(left(&pools), (0, 0));
    pools.configure(&[wide], &[]);
    assert_eq!(
        reserve(&mut pools, 200, "d").as_deref(),
        Ok("10.5.0.1"),
        "the pool grew again and the hold-down expired"
    );
}

/// S-153: an address in use either stays with its session, or moves to the new session once the session table
/// accepts that.
#[test]
fn s_153_address_conflict_policy_decides_which_session_wins() {
    use AddressConflict::{Refuse, Replace, ReplaceSameUser};
    let at = address("203.0.113.7");
    for (conflict, user, session, gets) in [
        (ReplaceSameUser, "ada", 2, true),
        (ReplaceSameUser, "bob", 2, false),
        (ReplaceSameUser, "ADA", 2, true),
        (Replace, "ada", 2, true),
        (Replace, "bob", 2, true),
        (Refuse, "ada", 2, false),
        (Refuse, "bob", 2, false),
        // The same session renegotiates.
        (Refuse, "ada", 1, true),
        (Refuse, "Ada", 1, true),
    ] {
        let mut pools = five_address_pool();
        pools.confirm(at, "ada", key(1));
        let claim = FixedAddressClaim { user, session: key(session), conflict, horizon: u64::MAX };
        let outcome = pools.reserve_fixed(T(1), at, claim);
        assert_eq!(outcome.is_ok(), gets, "{conflict:?}, {user}, session {session}");
        // In every case, Ada keeps the address until the table has decided.
        assert_eq!(pools.holder(at), Some("ada"));
    }
}

#[test]
fn addresses_ending_in_0_or_255_are_assigned_last_or_skipped() {
    let config = |skip_0_and_255| PoolConfig { skip_0_and_255, ..pool("p", &["10.0.0.0/23"], "10.0.0.1") };
    let edges = [address("10.0.0.255"), address("10.0.1.0")];
    let mut pools = Pools::new(&[config(false)], &[]);
    let mut all: Vec<_> =
        (0..509).map(|user| reserve_from(&mut pools, None, &format!("u{user}")).unwrap()).collect();
    all[507..].sort_unstable();
    assert_eq!(all[507..], edges, "when nothing else is left");
    assert!(reserve_from(&mut pools, None, "late").is_err());
    assert_eq!(pools.status(T(0))[0].size, 509);

    // After `skip_0_and_255` is enabled, a user keeps such an address, but gets a different one at the next
    // login.
    let mut pools = Pools::new(&[config(false)], &[]);
    pools.confirm(edges[0], "ada", key(1));
    pools.configure(&[config(true)], &[]);
    assert_eq!(pools.holder(edges[0]), Some("ada"));
    pools.release(T(1), 0, edges[0], key(1));
    let picked: Vec<_> = std::iter::once("ada".to_owned())
        .chain((0..506).map(|user| format!("u{user}")))
        .map(|user| reserve_from(&mut pools, None, &user).unwrap())
        .collect();
    assert!(picked.iter().all(|address| !edges.contains(address)));
    assert!(reserve_from(&mut pools, None, "late").is_err());
    assert_eq!(pools.status(T(1))[0].size, 507);
}

#[test]
fn previous_address_ending_in_0_is_reused_if_no_other_is_free() {
    let mut pools = Pools::new(&[pool("p", &["10.0.0.0/31"], "10.9.0.1")], &[]);
    pools.confirm(address("10.0.0.1"), "bob", key(1));
    pools.confirm(address("10.0.0.0"), "ada", key(2));
    pools.release(T(1), 0, address("10.0.0.0"), key(2));
    assert!(reserve_from(&mut pools, None, "eve").is_err(), "in hold-down for other users");
    assert_eq!(reserve_from(&mut pools, None, "ada"), Ok(address("10.0.0.0")));
}

#[test]
fn non_default_pool_is_used_only_by_name_or_as_overflow() {
    let config = |name, prefix, default, next: &str| PoolConfig {
        default,
        next: Some(next.to_owned()),
        ..pool(name, &[prefix], "10.9.0.1")
    };
    let configs = [config("spare", "10.1.0.7/32", false, "p"), config("p", "10.2.0.7/32", true, "spare")];
    let mut pools = Pools::new(&configs, &[]);
    assert_eq!(reserve_from(&mut pools, None, "ada"), Ok(address("10.2.0.7")));
    assert_eq!(reserve_from(&mut pools, None, "bob"), Ok(address("10.1.0.7")));
    let full = reserve_from(&mut pools, None, "eve");
    assert_matches!(&full, Err(AllocationError::Exhausted { pool, .. }) if pool == "p");
}
