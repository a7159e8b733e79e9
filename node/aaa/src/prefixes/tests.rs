//! Tests of prefix allocation and release, in virtual time.

use std::assert_matches;

use holdfast_config::{AddressConflict, PrefixPoolConfig, UserPrefixes};
use holdfast_lns::subscriber_profile::PrefixAssignment;
use holdfast_protocol::Group;

use super::*;
use crate::fixtures::{STANDALONE_REQUEST, empty_pool, key, local_user};

const T: fn(u64) -> Duration = Duration::from_secs;
const ANY: PrefixAssignment = PrefixAssignment::Pool(None);
const NONE: [Option<Ipv6Net>; 2] = [None, None];

fn net(text: &str) -> Ipv6Net {
    text.parse().expect("a prefix")
}

fn pool(name: &str, link: &[&str], delegated: &[&str]) -> PoolConfig {
    let [link, delegated] = [link, delegated].map(|texts| texts.iter().map(|text| net(text)).collect());
    PoolConfig { ipv6: PrefixPoolConfig { link, delegated, delegated_length: 56 }, ..empty_pool(name) }
}

fn user(name: &str, delegated: &str) -> UserConfig {
    let ipv6 = UserPrefixes { delegated_prefix: Some(net(delegated)), ..UserPrefixes::default() };
    UserConfig { ipv6, ..local_user(name, "x") }
}

fn claim(session: SessionIds, user: &str, conflict: AddressConflict) -> FixedAddressClaim<'_> {
    FixedAddressClaim { user, session, conflict, horizon: u64::MAX }
}

impl PrefixAllocator {
    /// Applies a change of a row with at most one link prefix and one delegated prefix.
    fn store(
        &mut self,
        now: Duration,
        index: u64,
        session: SessionIds,
        user: &str,
        had: [Option<Ipv6Net>; 2],
        has: [Option<Ipv6Net>; 2],
    ) {
        let kinds = [PrefixKind::Link, PrefixKind::Delegated];
        let [had, has] = [had, has].map(|nets| {
            Vec::from_iter(kinds.into_iter().zip(nets).filter_map(|(kind, net)| Some((kind, net?))))
        });
        self.settle(now, index, session, user, &had, &has);
    }

    /// Reserves a dynamic or fixed prefix, with the default conflict policy.
    fn assign(
        &mut self,
        now: u64,
        session: u16,
        user: &str,
        purpose: PrefixKind,
        assignment: &PrefixAssignment,
    ) -> Result<Option<Ipv6Net>, PrefixError> {
        let (now, session) = (T(now), key(session));
        let claim = claim(session, user, AddressConflict::default());
        match assignment {
            PrefixAssignment::Pool(pool) => {
                self.reserve(now, (session, user), (purpose, pool.as_deref()), STANDALONE_REQUEST, &[])
            }
            PrefixAssignment::Fixed(net) => {
                self.reserve_fixed(now, purpose, *net, claim, None).map(|_| Some(*net))
            }
        }
    }
}

/// Allocates a link prefix for a session of group 1.
fn link(prefixes: &mut PrefixAllocator, now: u64, session: u16, user: &str) -> Ipv6Net {
    prefixes
        .assign(now, session, user, PrefixKind::Link, &ANY)
        .expect("one is free")
        .expect("there is a pool")
}

#[test]
fn sessions_get_distinct_prefixes_from_their_tunnel_groups_part_of_the_pool() {
    let mut prefixes =
        PrefixAllocator::new(&[pool("p", &["2001:db8:100::/48"], &["2001:db8:200::/40"])], &[]);
    let assigned = [
        (1, PrefixKind::Link),
        (1, PrefixKind::Delegated),
        (2, PrefixKind::Link),
        (2, PrefixKind::Delegated),
    ]
    .map(|(session, purpose)| {
        let user = format!("user {session}");
        prefixes.assign(0, session, &user, purpose, &ANY).expect("one is free")
    });
    let expected =
        ["2001:db8:100:100::/64", "2001:db8:201::/56", "2001:db8:100:101::/64", "2001:db8:201:100::/56"];
    assert_eq!(assigned, expected.map(|text| Some(net(text))));
    let status = prefixes.status(T(0));
    assert_eq!((status[0].size, status[0].in_use, status[0].length), (1 << 16, 2, 64));
    assert_eq!((status[1].size, status[1].delegated), (1 << 16, true));
}

#[test]
fn repeated_request_of_a_session_returns_the_same_prefix() {
    let mut prefixes = PrefixAllocator::new(&[pool("p", &["2001:db8:100::/48"], &[])], &[]);
    let first = link(&mut prefixes, 0, 1, "ada");
    assert_eq!(link(&mut prefixes, 1, 1, "ada"), first);
    prefixes.store(T(2), 5, key(1), "ada", NONE, [Some(first), None]);
    assert_eq!(link(&mut prefixes, 3, 1, "ada"), first);
    // The same session reauthenticates as another user.
    let other = link(&mut prefixes, 4, 1, "bob");
    assert_ne!(other, first);
    prefixes.store(T(5), 6, key(1), "bob", [Some(first), None], [Some(other), None]);
    assert_eq!(prefixes.status(T(5))[0].in_use, 1);
}

#[test]
fn missing_prefix_pool_is_an_error_only_if_it_was_named() {
    let mut prefixes = PrefixAllocator::new(&[pool("p", &["2001:db8:100::/48"], &[])], &[]);
    let mut assign =
        |assignment: &PrefixAssignment| prefixes.assign(0, 1, "ada", PrefixKind::Delegated, assignment);
    assert_eq!(assign(&ANY), Ok(None));
    let named = PrefixAssignment::Pool(Some("p".to_owned()));
    assert_eq!(assign(&named), Err(PrefixError::NoPool("p".to_owned())));
}

#[test]
fn pool_assigns_every_prefix_and_then_reports_exhaustion() {
    let mut prefixes = PrefixAllocator::new(&[pool("p", &["2001:db8:100::/62"], &[])], &[]);
    let mut given: Vec<_> =
        (1..=4).map(|session| link(&mut prefixes, 0, session, &session.to_string())).collect();
    given.sort();
    given.dedup();
    assert_eq!(given.len(), 4);
    let refused = prefixes.assign(0, 5, "5", PrefixKind::Link, &ANY);
    assert_eq!(refused, Err(PrefixError::Exhausted { pool: "p".to_owned(), length: 64 }));
    assert_eq!(prefixes.status(T(0))[0].exhausted, 1);
}

#[test]
fn released_prefix_is_held_down_except_for_its_previous_user() {
    let mut prefixes = PrefixAllocator::new(&[pool("p", &["2001:db8:100::/64"], &[])], &[]);
    let only = link(&mut prefixes, 0, 1, "ada");
    prefixes.store(T(0), 1, key(1), "ada", NONE, [Some(only), None]);
    prefixes.store(T(10), 2, key(1), "", [Some(only), None], NONE);
    assert_eq!(prefixes.status(T(10))[0].resting, 1);
    let mut other = |now: u64| prefixes.assign(now, 2, "bob", PrefixKind::Link, &ANY);
    assert!(other(11).is_err() && other(40).is_err());
    assert_eq!(link(&mut prefixes, 12, 3, "ada"), only);
    prefixes.abandon(key(3));
    assert_eq!(prefixes.assign(60, 2, "bob", PrefixKind::Link, &ANY), Ok(Some(only)));
}

#[test]
fn prefix_is_not_reassigned_before_all_nodes_apply_the_release() {
    let mut prefixes = PrefixAllocator::new(&[pool("p", &["2001:db8:100::/64"], &[])], &[]);
    prefixes.set_isolation_wait(T(600));
    let only = link(&mut prefixes, 0, 1, "ada");
    prefixes.store(T(0), 1, key(1), "ada", NONE, [Some(only), None]);
    prefixes.store(T(10), 7, key(1), "", [Some(only), None], NONE);
    let is_free = |prefixes: &mut PrefixAllocator, now, owner, horizon| {
        let request = AllocationRequest { horizon, ..STANDALONE_REQUEST };
        prefixes.reserve(T(now), owner, (PrefixKind::Link, None), request, &[]).is_ok()
    };
    assert!(!is_free(&mut prefixes, 60, (key(2), "bob"), 6));
    assert!(is_free(&mut prefixes, 60, (key(2), "bob"), 7));
    prefixes.abandon(key(2));
    assert!(is_free(&mut prefixes, 700, (key(3), "eve"), 6));
}

#[test]
fn abandoned_or_expired_reservation_is_freed() {
    let mut prefixes = PrefixAllocator::new(&[pool("p", &["2001:db8:100::/64"], &[])], &[]);
    let only = link(&mut prefixes, 0, 1, "ada");
    prefixes.abandon(key(1));
    assert_eq!(link(&mut prefixes, 0, 2, "bob"), only);
    // A reservation that is never cancelled expires.
    let late = RESERVATION_TIMEOUT.as_secs();
    assert_eq!(link(&mut prefixes, late, 3, "eve"), only);
    // A prefix in use is not freed.
    prefixes.store(T(late), 1, key(3), "eve", NONE, [Some(only), None]);
    prefixes.abandon(key(3));
    assert_eq!(prefixes.user_of(only), Some(key(3)));
}

#[test]
fn prefix_rejected_by_the_table_is_held_down() {
    let mut prefixes = PrefixAllocator::new(&[pool("p", &["2001:db8:100::/63"], &[])], &[]);
    let first = link(&mut prefixes, 0, 1, "ada");
    prefixes.refused(T(0), 9, key(1));
    let second = link(&mut prefixes, 0, 1, "ada");
    assert_ne!(second, first);
    prefixes.store(T(1), 10, key(1), "ada", NONE, [Some(second), None]);
    assert!(prefixes.assign(1, 2, "bob", PrefixKind::Link, &ANY).is_err());
    assert!(prefixes.assign(60, 2, "bob", PrefixKind::Link, &ANY).is_ok());
}

#[test]
fn fixed_prefix_is_exclusive_and_moves_to_the_users_new_session() {
    let fixed = net("2001:db8:200::/56");
    let pools = [pool("p", &[], &["2001:db8:200::/55"])];
    let mut prefixes = PrefixAllocator::new(&pools, &[user("ada", "2001:db8:200::/56")]);
    let assignment = PrefixAssignment::Fixed(fixed);
    let mut assign = |session: u16, user: &str, assignment: &PrefixAssignment| {
        prefixes.assign(0, session, user, PrefixKind::Delegated, assignment)
    };
    // Others get the rest of the pool.
    assert_eq!(assign(1, "bob", &ANY), Ok(Some(net("2001:db8:200:100::/56"))));
    assert!(assign(2, "eve", &ANY).is_err());
    assert_eq!(assign(3, "ada", &assignment), Ok(Some(fixed)));
    assert_matches!(assign(4, "eve", &assignment), Err(PrefixError::Taken { .. }));
    prefixes.store(T(1), 1, key(3), "ada", NONE, [None, Some(fixed)]);
    let again = prefixes.assign(2, 5, "ada", PrefixKind::Delegated, &assignment);
    assert_eq!((again, prefixes.user_of(fixed)), (Ok(Some(fixed)), Some(key(3))));
    // The table moves the prefix to the new session, and the end of the stale session does not free it.
    prefixes.store(T(3), 2, key(5), "ada", NONE, [None, Some(fixed)]);
    prefixes.store(T(3), 2, key(3), "", [None, Some(fixed)], NONE);
    assert_eq!(prefixes.user_of(fixed), Some(key(5)));
}

#[test]
fn prefixes_of_a_removed_range_count_as_leaving() {
    let mut prefixes = PrefixAllocator::new(&[pool("p", &["2001:db8:100::/48"], &[])], &[]);
    link(&mut prefixes, 0, 1, "ada");
    for (range, expected) in
        [("2001:db8:101::/48", (0, 1)), ("2001:db8:102::/48", (0, 1)), ("2001:db8:100::/48", (1, 0))]
    {
        prefixes.configure(&[pool("p", &[range], &[])], &[]);
        let status = prefixes.status(T(1)).remove(0);
        assert_eq!((status.in_use, status.leaving), expected, "{range}");
    }
}

#[test]
fn reload_keeps_existing_prefixes() {
    let mut prefixes = PrefixAllocator::new(&[pool("p", &["2001:db8:100::/63"], &[])], &[]);
    let first = link(&mut prefixes, 0, 1, "ada");
    prefixes.store(T(0), 1, key(1), "ada", NONE, [Some(first), None]);
    prefixes.configure(&[pool("p", &["2001:db8:100::/62"], &[])], &[]);
    let others: Vec<_> =
        (2..5).map(|session| link(&mut prefixes, 1, session, &session.to_string())).collect();
    assert!(!others.contains(&first));
    prefixes.configure(&[], &[]);
    assert_eq!(prefixes.user_of(first), Some(key(1)));
}

fn fixed(
    prefixes: &mut PrefixAllocator,
    now: u64,
    session: u16,
    user: &str,
    assignment: &str,
) -> Result<(), PrefixError> {
    let assignment = PrefixAssignment::Fixed(net(assignment));
    prefixes.assign(now, session, user, PrefixKind::Delegated, &assignment).map(drop)
}

#[test]
fn prefix_overlapping_another_session_is_rejected() {
    let mut prefixes = PrefixAllocator::new(&[], &[]);
    let owned = [Some(net("2001:db8:5:1::/64")), Some(net("2001:db8:5::/56"))];
    prefixes.store(T(0), 1, key(1), "ada", NONE, owned);
    for assignment in ["2001:db8:5:2::/64", "2001:db8:5:1::/64", "2001:db8::/40"] {
        let outcome = fixed(&mut prefixes, 1, 2, "bob", assignment);
        assert_matches!(outcome, Err(PrefixError::Taken { .. }), "{assignment}: {outcome:?}");
    }
    assert_eq!(fixed(&mut prefixes, 1, 2, "bob", "2001:db8:5:100::/56"), Ok(()));
    assert_eq!(fixed(&mut prefixes, 1, 3, "ada", "2001:db8:5::/56"), Ok(()), "the same user reconnects");
    // The table holds down only the larger prefix, and reassigns it only with the same length.
    prefixes.store(T(2), 2, key(1), "", owned, NONE);
    for (assignment, user) in [("2001:db8:5:1::/64", "ada"), ("2001:db8::/40", "eve")] {
        let outcome = fixed(&mut prefixes, 3, 4, user, assignment);
        let held_down = matches!(outcome, Err(PrefixError::Resting { .. } | PrefixError::Taken { .. }));
        assert!(held_down, "{assignment}: {outcome:?}");
    }
    prefixes.abandon(key(3));
    assert_eq!(fixed(&mut prefixes, 3, 5, "eve", "2001:db8:5::/56"), Ok(()));
    assert_eq!(prefixes.inherited_from(T(3), net("2001:db8:5::/56"), "eve"), Some("ada"));
}

#[test]
fn pool_skips_prefixes_that_overlap_a_fixed_prefix() {
    let mut prefixes = PrefixAllocator::new(&[pool("p", &["2001:db8:100::/62"], &[])], &[]);
    // Fixed prefixes cover half of the pool, and a part of another /64.
    prefixes.store(T(0), 1, key(1), "ada", NONE, [None, Some(net("2001:db8:100::/63"))]);
    prefixes.store(T(0), 1, key(2), "bob", NONE, [None, Some(net("2001:db8:100:2::/72"))]);
    assert_eq!(link(&mut prefixes, 1, 3, "eve"), net("2001:db8:100:3::/64"));
    let full = prefixes.assign(1, 4, "cid", PrefixKind::Link, &ANY);
    assert_matches!(full, Err(PrefixError::Exhausted { .. }));
}

#[test]
fn fixed_prefix_is_given_up_after_two_table_rejections() {
    let mut prefixes = PrefixAllocator::new(&[], &[]);
    let assignment = "2001:db8:5::/56";
    assert_eq!(fixed(&mut prefixes, 0, 1, "ada", assignment), Ok(()));
    prefixes.refused(T(0), 1, key(1));
    assert_eq!(
        fixed(&mut prefixes, 0, 1, "ada", assignment),
        Ok(()),
        "the rejection may have been for the IPv4 address"
    );
    prefixes.refused(T(0), 1, key(1));
    assert_eq!(fixed(&mut prefixes, 1, 1, "ada", assignment), Err(PrefixError::Refused(net(assignment))));
    assert_eq!(fixed(&mut prefixes, 1, 2, "ada", assignment), Ok(()), "the same user's next session");
    prefixes.abandon(key(1));
    prefixes.abandon(key(2));
    assert_eq!(fixed(&mut prefixes, 2, 1, "bob", assignment), Ok(()), "ids are used again");
}

#[test]
fn conflict_policy_replaces_identical_but_not_overlapping_prefixes() {
    use AddressConflict::{Refuse, Replace, ReplaceSameUser};
    let (held, wider, narrower) = ("2001:db8:5::/56", "2001:db8:5::/48", "2001:db8:5::/60");
    for (conflict, user, assignment, replaces) in [
        (ReplaceSameUser, "ada", held, true),
        (ReplaceSameUser, "ADA", held, true),
        (ReplaceSameUser, "bob", held, false),
        (ReplaceSameUser, "ada", wider, false),
        (Replace, "bob", held, true),
        (Replace, "bob", wider, false),
        (Replace, "bob", narrower, false),
        (Refuse, "ada", held, false),
    ] {
        for is_pending in [false, true] {
            let mut prefixes = PrefixAllocator::new(&[], &[]);
            fixed(&mut prefixes, 0, 1, "ada", held).expect("free");
            if !is_pending {
                prefixes.store(T(0), 1, key(1), "ada", NONE, [None, Some(net(held))]);
            }
            let claim = claim(key(2), user, conflict);
            let outcome = prefixes.reserve_fixed(T(1), PrefixKind::Delegated, net(assignment), claim, None);
            let displaced = outcome.ok().map(|old| old.map(|old| (old.session, old.is_pending)));
            let expected = replaces.then_some(Some((key(1), is_pending)));
            assert_eq!(displaced, expected, "{conflict:?}, {user}, {assignment}");
        }
    }
}

#[test]
fn a_login_replaces_one_session_at_most() {
    let mut prefixes = PrefixAllocator::new(&[], &[]);
    let [link, delegated] = ["2001:db8:1::/64", "2001:db8:5::/56"].map(net);
    prefixes.store(T(0), 1, key(1), "ada", NONE, [None, Some(delegated)]);
    prefixes.store(T(0), 1, key(2), "bob", NONE, [Some(link), None]);
    let claim = claim(key(3), "eve", AddressConflict::Replace);
    let first = prefixes.reserve_fixed(T(1), PrefixKind::Delegated, delegated, claim, None);
    let second = prefixes.reserve_fixed(T(1), PrefixKind::Link, link, claim, first.expect("replaces ada"));
    assert_matches!(second, Err(PrefixError::Taken { .. }));
}

#[test]
fn local_users_that_differ_only_in_letter_case_are_two_users() {
    let assignment = "2001:db8:5::/56";
    let mut prefixes = PrefixAllocator::new(&[], &[user("ada", assignment), user("Ada", "2001:db8:6::/56")]);
    prefixes.store(T(0), 1, key(1), "Ada", NONE, [None, Some(net(assignment))]);
    let outcome = fixed(&mut prefixes, 1, 2, "ada", assignment);
    assert_matches!(outcome, Err(PrefixError::Taken { .. }));
}

#[test]
fn rejected_prefix_gets_the_extended_hold_down() {
    let mut prefixes = PrefixAllocator::new(&[pool("p", &["2001:db8:100::/63"], &[])], &[]);
    let prefix = link(&mut prefixes, 0, 1, "ada");
    prefixes.hold_down.not_before = T(600);
    prefixes.refused(T(0), 9, key(1));
    assert_eq!(prefixes.released[&prefix].rest.free_at, T(600));
}

#[test]
fn single_address_may_lie_in_a_neighbours_link_prefix() {
    let mut prefixes = PrefixAllocator::default();
    let (whole, own) = (net("2001:db8:77::/64"), net("2001:db8:77::b/128"));
    prefixes.store(T(0), 1, key(1), "ada", NONE, [Some(whole), None]);
    let reserve = |prefixes: &mut PrefixAllocator, now, session, user| {
        let claim = claim(key(session), user, AddressConflict::default());
        prefixes
            .reserve_fixed(T(now), PrefixKind::Link, own, claim, None)
            .map(|_| prefixes.is_covered(T(now), own))
    };
    assert_eq!(reserve(&mut prefixes, 1, 2, "bob"), Ok(true), "ada's session has the /64");
    assert_matches!(reserve(&mut prefixes, 1, 3, "eve"), Err(PrefixError::Taken { .. }));
    prefixes.store(T(2), 2, key(1), "", [Some(whole), None], NONE);
    assert_eq!(reserve(&mut prefixes, 3, 2, "bob"), Ok(true), "the /64 is in hold-down");
    assert_eq!(reserve(&mut prefixes, 100, 2, "bob"), Ok(false));
}

#[test]
fn single_address_takes_nothing_from_another_user() {
    let mut prefixes = PrefixAllocator::default();
    let has = [
        (PrefixKind::Link, net("2001:db8:77::/64")),
        (PrefixKind::Link, net("2001:db8:77::a/128")),
        (PrefixKind::Delegated, net("2001:db8:500::/56")),
    ];
    prefixes.settle(T(0), 1, key(1), "ada", &[], &has);
    for address in ["2001:db8:77::a/128", "2001:db8:500:7::1/128"] {
        let claim = claim(key(2), "bob", AddressConflict::default());
        let result = prefixes.reserve_fixed(T(1), PrefixKind::Link, net(address), claim, None);
        assert_matches!(result, Err(PrefixError::Taken { .. }), "{address}");
    }
}

#[test]
fn session_gets_and_keeps_one_prefix_from_each_of_two_pools() {
    let pools = [pool("a", &["2001:db8:2::/48"], &[]), pool("b", &["2001:db8:1::/48"], &[])];
    let mut prefixes = PrefixAllocator::new(&pools, &[]);
    let login = |prefixes: &mut PrefixAllocator, names: &[&str]| {
        let mut assigned = Vec::new();
        for name in names {
            let from = (PrefixKind::Link, Some(*name));
            let request = AllocationRequest { group: Group::new(0), ..STANDALONE_REQUEST };
            let prefix = prefixes.reserve(T(0), (key(1), "ada"), from, request, &assigned);
            assigned.extend(prefix.expect("a free prefix"));
        }
        prefixes.cancel_others(key(1), &assigned);
        assigned
    };
    let first = login(&mut prefixes, &["a", "b"]);
    assert_eq!(first, [net("2001:db8:2::/64"), net("2001:db8:1::/64")]);
    assert_eq!(login(&mut prefixes, &["a", "b"]), first);
    assert_eq!(login(&mut prefixes, &["b"]), first[1..]);
    assert_eq!(first.iter().map(|net| prefixes.claimant(*net)).collect::<Vec<_>>(), [None, Some(key(1))]);
}
