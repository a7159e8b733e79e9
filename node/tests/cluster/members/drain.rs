//! Tests of nodes that are stopped or drained while calls arrive. A drain hands all of a node's tunnels over
//! to the other nodes, in sets called groups.

use std::process::{Child, Stdio};

use holdfast_host::process::Process;
use holdfast_lab::caller::ConnectedLac;
use holdfast_protocol::SessionId;
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::fixture::{CALLS, TestCluster, member, others, text};
use crate::test_lac::open_tunnel;

/// How often the test is repeated on a machine that is too busy to finish PPP within three seconds.
const ATTEMPTS: usize = 10;

/// A LAC whose tunnel belongs to a node, with a subscriber who is online.
fn caller(cluster: &TestCluster, node: u8) -> ConnectedLac {
    let mut caller = open_tunnel(cluster, node, 1);
    let first = caller.place_call(1);
    until_up(&mut caller, first);
    caller
}

fn until_up(caller: &mut ConnectedLac, call: SessionId) {
    caller.until("the subscriber is online", |caller| {
        let call = caller.lac.call(call);
        assert!(!call.over, "{:?}", call.end);
        call.client.is_up()
    });
}

/// Places a call whose subscriber stops responding once PPP has begun.
fn begin_call(caller: &mut ConnectedLac, call: u16) -> SessionId {
    let call = caller.place_call(call);
    caller.silent = Some(call);
    caller.until("the node has begun PPP", |caller| caller.lac.call(call).client.lcp_requests > 0);
    call
}

/// Starts `holdfast cluster drain` for `node` on the node `via`.
fn drain(cluster: &TestCluster, via: u8, node: u8) -> Child {
    let mut command = cluster.command_on(via, &["cluster", "drain", &node.to_string(), "--json"]);
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("started")
}

/// Waits for the command, asserts that it succeeds, and returns the cluster status that it prints.
fn expect_success(cluster: &TestCluster, order: Child) -> Value {
    let output = order.wait_with_output().expect("our child");
    assert!(output.status.success(), "{}\n{}", text(&output.stderr), cluster.logs());
    serde_json::from_slice(&output.stdout).expect("a status")
}

/// Waits until the draining node has handed over all groups without work in progress.
fn until_idle_groups_have_moved(cluster: &TestCluster, caller: &mut ConnectedLac, node: u8) {
    caller.until("the other groups have moved", |_| {
        let groups = member(&cluster.status(node), node, "groups").as_u64();
        groups.is_some_and(|groups| groups <= 1)
    });
}

#[test]
fn ppp_negotiation_in_progress_finishes_on_the_draining_node() {
    for call in 2..ATTEMPTS as u16 + 2 {
        let cluster = TestCluster::new();
        let _daemons = cluster.start_three();
        let mut caller = caller(&cluster, 1);
        let call = begin_call(&mut caller, call);
        let opened = cluster.counter(1, "sessions_opened_total");
        let drain = drain(&cluster, 2, 1);
        until_idle_groups_have_moved(&cluster, &mut caller, 1);
        caller.silent = None;
        until_up(&mut caller, call);
        assert_eq!(member(&expect_success(&cluster, drain), 1, "groups"), 0);
        cluster.until("node 1 has applied the drain", || member(&cluster.status(1), 1, "groups") == 0);
        if cluster.counter(1, "groups_cut_total") > 0 {
            // The handover's three-second limit expired before PPP could finish.
            continue;
        }
        assert_eq!(cluster.counter(1, "sessions_opened_total"), opened + 1);
        assert_eq!(caller.lac.call(call).client.downs, 0);
        assert_ne!(cluster.leader(2), 1, "a drained node is not the leader");
        return;
    }
    panic!("this machine never let PPP finish within three seconds");
}

#[test]
fn calls_placed_during_a_graceful_shutdown_complete() {
    let cluster = TestCluster::new();
    let mut daemons: Vec<Process> = cluster.start_three().into();
    let mut caller = caller(&cluster, 1);
    // Act as if node 1 had withdrawn its routes.
    caller.send_to(&cluster.address(2));
    let stopping = daemons.remove(0);
    let mut placed = 2..=CALLS;
    let place = |caller: &mut ConnectedLac, calls: usize, placed: &mut std::ops::RangeInclusive<u16>| {
        for call in placed.take(calls) {
            caller.place_call(call);
        }
    };
    place(&mut caller, 30, &mut placed);
    stopping.signal(Signal::SIGTERM).unwrap();
    place(&mut caller, 60, &mut placed);
    stopping.end();
    place(&mut caller, usize::from(CALLS), &mut placed);
    caller.until("all are online", |caller| {
        let ended = caller.lac.line.calls.values().find_map(|call| call.end.as_ref());
        assert!(ended.is_none(), "a call was cleared: {ended:?}\n{}", cluster.logs());
        caller.lac.line.calls.values().all(|call| call.client.is_up())
    });
    assert!(caller.lac.closed.is_none());
    assert_eq!(caller.lac.first().client.downs, 0);
}

#[test]
fn all_nodes_stop_at_once_and_restart_with_their_sessions() {
    let cluster = TestCluster::new();
    let daemons = cluster.start_three();
    let mut caller = caller(&cluster, 1);
    for daemon in &daemons {
        daemon.signal(Signal::SIGTERM).unwrap();
    }
    for daemon in daemons {
        assert_eq!(daemon.end(), Some(0), "{}", cluster.logs());
    }
    let _daemons = cluster.start_three();
    let second = caller.place_call(2);
    until_up(&mut caller, second);
    assert_eq!(caller.lac.first().client.downs, 0);
    assert!(caller.lac.closed.is_none());
}

#[test]
fn concurrent_drains_all_succeed() {
    let cluster = TestCluster::new();
    let _daemons = cluster.start_three();
    // Drain the same node three times. The later commands find the work already done.
    for order in [2, 3, 1].map(|via| drain(&cluster, via, 1)) {
        expect_success(&cluster, order);
    }
    assert_eq!(member(&cluster.status(2), 1, "groups"), 0);
    cluster.until_all_groups_owned(2, &[1, 2, 3]);

    // Drain both other nodes. Each may receive the other's groups, and then warns about that.
    for (node, order) in [2, 3].map(|node| (node, drain(&cluster, node, node))) {
        let status = expect_success(&cluster, order);
        let groups = member(&status, node, "groups").as_u64();
        let warned = status["warnings"].to_string().contains("was assigned tunnel groups during the drain");
        assert_eq!(groups > Some(0), warned, "{status}");
    }
    cluster.until_all_groups_owned(1, &[1, 2, 3]);
}

#[test]
fn drain_succeeds_if_the_draining_node_is_killed() {
    let cluster = TestCluster::new();
    let mut daemons: Vec<Process> = cluster.start_three().into();
    let mut caller = caller(&cluster, 1);
    let call = begin_call(&mut caller, 2);
    let order = drain(&cluster, 2, 1);
    until_idle_groups_have_moved(&cluster, &mut caller, 1);
    daemons.remove(0).stop(Signal::SIGKILL);
    caller.send_to(&cluster.address(2));
    caller.silent = None;
    assert_eq!(member(&expect_success(&cluster, order), 1, "groups"), 0);
    until_up(&mut caller, call);
    assert_eq!(caller.lac.first().client.downs, 0);
}

#[test]
fn drain_succeeds_if_the_leader_is_killed() {
    let cluster = TestCluster::new();
    let mut daemons: Vec<Process> = cluster.start_three().into();
    let leader = cluster.leader(1);
    let [drained, via] = others(leader)[..] else {
        panic!("expected three nodes");
    };
    let mut caller = caller(&cluster, drained);
    let call = begin_call(&mut caller, 2);
    let order = drain(&cluster, via, drained);
    until_idle_groups_have_moved(&cluster, &mut caller, drained);
    daemons.remove(usize::from(leader) - 1).stop(Signal::SIGKILL);
    caller.silent = None;
    expect_success(&cluster, order);
    until_up(&mut caller, call);
    // The dead leader's groups go to both remaining nodes.
    cluster.until_all_groups_owned(via, &[drained, via]);
    assert_eq!(caller.lac.first().client.downs, 0);
}

/// The address conflict occurs in the first second after the handover, while the new owner still waits for
/// frames from the former owner.
#[test]
fn call_gets_another_address_after_a_conflict_right_after_a_handover() {
    let cluster = TestCluster::new();
    let _daemons = cluster.start_three();
    let mut earlier = caller(&cluster, 1);
    let address = earlier.lac.first().client.address();
    // Another LAC, with a subscriber of the same name.
    let mut caller = open_tunnel(&cluster, 1, 1);
    let first = begin_call(&mut caller, 2);
    let drain = drain(&cluster, 2, 1);
    until_idle_groups_have_moved(&cluster, &mut caller, 1);
    // The draining node does not answer this new call, and leaves it to the next owner. The first call, which
    // delays the handover, may now finish.
    let second = caller.place_call(1);
    caller.silent = Some(second);
    caller.until("the node has begun PPP", |caller| caller.lac.call(second).client.lcp_requests > 0);
    [2, 3].iter().for_each(|node| cluster.forget_address(*node, address));
    caller.silent = None;
    // The earlier subscriber must keep responding, or its session would be replaced.
    caller.until("the second subscriber is up", |caller| {
        earlier.step();
        caller.lac.call(second).client.is_up()
    });
    assert_ne!(caller.lac.call(second).client.address(), address);
    until_up(&mut caller, first);
    expect_success(&cluster, drain);
    let refused = [2, 3].map(|node| cluster.counter(node, "auth_address_refused_total"));
    assert_eq!(refused.iter().sum::<u64>(), 1, "refused by the next owner");
}

#[test]
fn member_becomes_a_witness_and_back_through_reloads() {
    let cluster = TestCluster::new();
    let _daemons = cluster.start_three();
    cluster.until_all_groups_owned(1, &[1, 2, 3]);
    let third = "id = 3\n";
    for (owners, is_witness) in [(&[1, 2][..], true), (&[1, 2, 3], false)] {
        let role = format!("{third}witness = {is_witness}\n");
        for node in [1, 2, 3] {
            cluster.edit(node, |file| {
                let (head, members) = file.split_once("[[member]]").expect("there are members");
                let members = members.replace("witness = true\n", "").replace(third, &role);
                format!("{head}[[member]]{members}")
            });
        }
        cluster.until_all_groups_owned(1, owners);
        cluster.until("it serves, or does not", || {
            let status = cluster.status(2);
            let serves = member(&status, 3, "groups").as_u64() > Some(0);
            member(&status, 3, "witness") == is_witness && serves != is_witness
        });
    }
}

/// Pauses node 3 until the other nodes have taken its groups, and returns once it has learnt that.
fn fail_over_from_node_3(cluster: &TestCluster, daemon: &Process) {
    // The node checks twice a second whether it owns groups.
    std::thread::sleep(std::time::Duration::from_secs(2));
    daemon.signal(Signal::SIGSTOP).unwrap();
    cluster.until_all_groups_owned(1, &[1, 2]);
    daemon.signal(Signal::SIGCONT).unwrap();
    cluster.until("node 3 is back without groups", || {
        let status = cluster.status(3);
        member(&status, 3, "groups") == 0 && (1..=3).all(|node| member(&status, node, "state") == "alive")
    });
}

#[test]
fn planned_restart_returns_the_groups_after_a_failover_but_not_after_a_drain() {
    let cluster = TestCluster::new();
    let [_one, _two, three] = cluster.start_three();
    let stop_in_turn = |daemon: Process| {
        cluster.succeed(3, &["shutdown", "--in-turn"]);
        drop(daemon);
        ["stopped-in-turn", "stopped-empty"].map(|marker| cluster.path("3").join(marker).exists())
    };
    fail_over_from_node_3(&cluster, &three);
    assert_eq!(stop_in_turn(three), [true, false], "{}", cluster.logs());
    let three = cluster.start(3);
    cluster.until("node 3 has its share", || !cluster.path("3").join("stopped-in-turn").exists());
    assert!(member(&cluster.status(3), 3, "groups").as_u64() > Some(0), "{}", cluster.logs());

    fail_over_from_node_3(&cluster, &three);
    cluster.retry_on_leader(3, &["drain", "3"]);
    assert_eq!(stop_in_turn(three), [false, true], "{}", cluster.logs());
}
