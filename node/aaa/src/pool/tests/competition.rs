//! Fills a pool from nine members, each of which learns of the others' addresses only when the table has them.

use std::collections::VecDeque;

use holdfast_cluster::limits::MEMBERS_MAX;

use super::*;

/// The calls that have an address which the table has not seen yet.
const AT_A_TIME: usize = 40;

/// Returns how often each call lost its address to another member. `group_of` selects a call's tunnel group.
fn fill(group_of: impl Fn(usize) -> u8) -> Vec<usize> {
    let config = [pool("p", &["100.64.0.0/20"], "100.64.0.1")];
    let mut members = [(); MEMBERS_MAX].map(|()| Pools::new(&config, &[]));
    let owner = |group: Group| usize::from(group.get()) % MEMBERS_MAX;
    let mut losses = vec![0; members[0].status(T(0))[0].size as usize];
    let (mut waiting, mut negotiating) = (VecDeque::from_iter(0..losses.len()), VecDeque::new());
    let mut table = BTreeSet::new();
    while table.len() < losses.len() {
        while negotiating.len() < AT_A_TIME
            && let Some(call) = waiting.pop_front()
        {
            let group = Group::new(group_of(call));
            let request =
                AllocationRequest { group, is_own: &|it| owner(it) == owner(group), horizon: u64::MAX };
            let reserved = members[owner(group)].reserve(T(0), None, &call.to_string(), request);
            negotiating.push_back((call, owner(group), reserved.expect("the pool has a free address")));
        }
        let (call, member, address) = negotiating.pop_front().expect("a call is left");
        if table.insert(address) {
            members.iter_mut().for_each(|it| it.confirm(address, &call.to_string(), key(call as u16 + 1)));
        } else {
            members[member].refused(T(0), 0, address);
            losses[call] += 1;
            waiting.push_front(call);
        }
    }
    losses
}

#[test]
fn nine_members_fill_a_pool_completely() {
    type GroupOfCall = fn(usize) -> u8;
    let loads: [(&str, GroupOfCall); 3] = [
        ("one tunnel on each member", |call| (call % 9) as u8),
        ("tunnels on four members", |call| [0, 1, 2, 3, 9, 10, 11, 18][call % 8]),
        ("uneven tunnels", |call| (call * call % 251) as u8),
    ];
    for (load, group_of) in loads {
        let losses = fill(group_of);
        let (total, most) = (losses.iter().sum::<usize>(), losses.iter().max().copied().unwrap_or(0));
        println!("{load}: {total} retries, at most {most} for one call");
        assert!(most < MEMBERS_MAX && total < losses.len() / 20, "{load}: {total} retries, at most {most}");
    }
}
