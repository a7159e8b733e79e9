//! Tests `holdfast reload --all` and `--apply-rates`.

use nix::sys::signal::Signal;

use super::{dial, expect, service, session};
use crate::fixture::{TestCluster, text};
use crate::mock_radius::MockRadius;
use crate::test_lac::{connect_lac, open_tunnel};

#[test]
fn all_members_apply_a_change_or_none_does() {
    let cluster = TestCluster::new();
    let radius = MockRadius::start(&cluster.address(0));
    cluster.configure_three(&service(&radius));
    let [_first, _second, third] = cluster.start_three();
    let edit = |node, old, new| cluster.rewrite(node, |file| file.replace(old, new));
    let reloads = || [1, 2, 3].map(|node| cluster.counter(node, "reloads_total"));
    let mut caller = open_tunnel(&cluster, 2, 1);
    // RADIUS gives the second user the rate that the policy has too.
    let users = ["of-policy", "of-radius+policy=10000/3000"];
    (1..).zip(users).for_each(|(call, user)| _ = dial(&cluster, &mut caller, call, user).unwrap());
    let rates = || {
        users
            .map(|user| session(&cluster, user).unwrap())
            .map(|it| [it.rate_down_bits_per_second, it.rate_up_bits_per_second].map(|rate| rate / 1_000_000))
    };

    (1..=2).for_each(|node| edit(node, "'10M'", "'20M'\nrate_up = '5M'"));
    expect(
        &cluster,
        "reload --all",
        false,
        "node 3 differs from that of node 1 in [[policy]] (rate_down, rate_up)",
    );
    edit(3, "'10M'", "'fast'\nrate_up = '5M'");
    expect(&cluster, "reload --all --force", false, "node 3 refuses its file");
    edit(3, "'fast'", "'20M'");
    expect(&cluster, "reload --all --dry-run --apply-rates", true, "policy gold, 2 online sessions");
    assert_eq!(reloads(), [0; 3]);
    expect(&cluster, "reload --all", true, "node 1: applied\nnode 2: applied\nnode 3: applied");
    assert_eq!((reloads(), rates()), ([1; 3], [[10, 0], [10, 3]]));
    expect(&cluster, "reload --apply-rates", true, "1 online session got new rates");
    assert_eq!(rates(), [[20, 5], [10, 3]]);
    assert!(!cluster.logs().contains("disagree"), "{}", cluster.logs());

    third.stop(Signal::SIGTERM);
    (1..=2).for_each(|node| edit(node, "'5M'", "'6M'"));
    expect(&cluster, "reload --all", false, "node 3 is absent");
    expect(&cluster, "reload --all --force --apply-rates", true, "node 2: applied\nnode 3: absent");
    assert_eq!(rates(), [[20, 6], [10, 3]]);
}

#[test]
fn apply_rates_counts_the_sessions_of_all_members_and_a_drain_is_quiet() {
    let cluster = TestCluster::new();
    let radius = MockRadius::start(&cluster.address(0));
    cluster.configure_three(&service(&radius));
    let _nodes = cluster.start_three();
    let mut callers =
        Vec::from_iter((1..=7).map(|tunnel| connect_lac(&cluster.address(1 + tunnel % 3), tunnel.into())));
    for caller in &mut callers {
        caller.until("the tunnel is up", |caller| caller.lac.established);
        (1..=25).for_each(|call| _ = caller.place_call(call));
        caller
            .until("all are online", |caller| caller.lac.line.calls.values().all(|call| call.client.is_up()));
    }
    for node in 1..=3 {
        cluster.rewrite(node, |file| file.replace("'10M'", "'20M'"));
    }
    expect(&cluster, "reload --all --apply-rates", true, "175 online sessions got new rates");

    let leader = cluster.leader(1);
    let drained = cluster.cluster(leader, &["drain", &leader.to_string()]);
    assert!(drained.status.success() && !text(&drained.stdout).contains("NO LEADER"), "{drained:?}");
}
