//! Tests of address conflicts, address reuse after a redial, and session limits in a cluster.

use std::net::Ipv4Addr;

use holdfast_host::process::Process;
use holdfast_lab::caller::ConnectedLac;
use holdfast_protocol::{CallEnd, SessionId};
use nix::sys::signal::Signal;

use crate::fixture::{TestCluster, stop_all, text};
use crate::test_lac::{log_in, open_tunnel};

/// The user of call 1 of a LAC's tunnel 1.
const FIRST_USER: &str = "[[user]]\nname = \"257\"\npassword = \"pw\"\n";

fn dial(caller: &mut ConnectedLac, call: u16) -> Ipv4Addr {
    let call = log_in(caller, call);
    caller.lac.call(call).client.address()
}

fn until_cleared(caller: &mut ConnectedLac, call: SessionId) {
    caller.until("the call is cleared", |caller| caller.lac.line.calls[&call].over);
}

/// Waits until the call is cleared, while the subscribers of `other` keep responding.
fn until_cleared_with_other(caller: &mut ConnectedLac, call: SessionId, other: &mut ConnectedLac) {
    caller.until("the call is cleared", |caller| {
        other.step();
        caller.lac.line.calls[&call].over
    });
}

/// Configures all nodes with a fixed address for user 257, and with this `address_conflict` policy.
fn set_policy(cluster: &TestCluster, address: Ipv4Addr, policy: &str) {
    cluster.edit_three(|text| {
        let (text, _) = text.split_once("\n[ppp]").expect("the section");
        let users = cluster.users().replace(FIRST_USER, &format!("{FIRST_USER}address = \"{address}\"\n"));
        format!("{text}\n[ppp]\nauth = [\"pap\"]\naddress_conflict = \"{policy}\"\n{users}")
    });
}

/// S-153. The session table makes the final decision.
#[test]
fn s_153_address_conflict_is_resolved_by_the_configured_policy() {
    let cluster = TestCluster::new();
    let _daemons = cluster.start_three();
    // User 258 gets the address from the pool before it is configured as fixed for user 257.
    let mut of_258 = open_tunnel(&cluster, 1, 1);
    let address = dial(&mut of_258, 2);
    let old_call = SessionId::new(2).expect("not zero");
    let refused = |node: u8, other: &mut ConnectedLac| {
        let mut caller = open_tunnel(&cluster, node, 1);
        let call = caller.place_call(1);
        until_cleared_with_other(&mut caller, call, other);
        assert!(!caller.lac.line.calls[&call].client.is_up());
    };

    for policy in ["replace-same-user", "refuse"] {
        set_policy(&cluster, address, policy);
        let before = cluster.counter_sum("auth_address_taken_total");
        refused(2, &mut of_258);
        assert!(cluster.counter_sum("auth_address_taken_total") > before);
    }
    // The table rejects the address even if the node has not noticed the conflict.
    cluster.forget_address(2, address);
    refused(2, &mut of_258);
    assert!(cluster.counter_sum("auth_address_refused_total") > 0);
    of_258.step();
    assert!(of_258.lac.line.calls[&old_call].client.is_up(), "the old session is still up");

    set_policy(&cluster, address, "replace");
    let mut of_257 = open_tunnel(&cluster, 3, 1);
    assert_eq!(dial(&mut of_257, 1), address);
    until_cleared(&mut of_258, old_call);
    of_257.until("every node has applied the replacement", |_| {
        cluster.counter_sum("sessions_replaced_total") >= 3
    });
    assert_eq!(cluster.counter_sum("sessions_replaced_total"), 3, "each node counts it once");

    // The same user dials again while the old session still responds.
    set_policy(&cluster, address, "refuse");
    refused(1, &mut of_257);
    set_policy(&cluster, address, "replace-same-user");
    let mut again = open_tunnel(&cluster, 1, 1);
    assert_eq!(dial(&mut again, 1), address);
    let old = SessionId::new(1).expect("not zero");
    until_cleared(&mut of_257, old);
    assert!(!cluster.logs().contains("panicked"));
}

#[test]
fn user_gets_the_same_address_after_a_failover_and_a_cluster_restart() {
    let cluster = TestCluster::new();
    let mut daemons: Vec<Process> = cluster.start_three().into();
    let mut first = open_tunnel(&cluster, 1, 1);
    let address = dial(&mut first, 1);
    first.hang_up(1);
    first.until("the call has ended", |_| cluster.counter(2, "sessions_closed_total") > 0);
    daemons.remove(0).stop(Signal::SIGKILL);
    cluster.until_all_groups_owned(2, &[2, 3]);
    let mut second = open_tunnel(&cluster, 2, 1);
    assert_ne!(dial(&mut second, 9), address, "the address is not reassigned yet");
    assert_eq!(dial(&mut second, 1), address);
    second.hang_up(1);
    second.until("the call has ended", |_| cluster.counter(3, "sessions_closed_total") > 1);
    stop_all(daemons, Signal::SIGKILL);

    let _daemons = cluster.start_three();
    let mut third = open_tunnel(&cluster, 3, 2);
    assert_ne!(dial(&mut third, 9), address);
    let mut fourth = open_tunnel(&cluster, 3, 1);
    assert_eq!(dial(&mut fourth, 1), address);
}

#[test]
fn session_over_a_limit_is_refused_and_the_limit_is_named() {
    let cluster = TestCluster::new();
    let _daemons = cluster.start_three();
    let mut line = open_tunnel(&cluster, 1, 1);
    dial(&mut line, 1);
    // The limits of the LAC profile and of the cluster, on a node that owns none of the sessions.
    for (section, text_for_lac, limit) in [
        ("[[lac]]", "session limit of the LAC reached", "lac_max_sessions"),
        ("[l2tp]", "session limit of the cluster reached", "max_sessions"),
    ] {
        let original = std::fs::read_to_string(cluster.path("2.toml")).expect("written");
        cluster.edit(2, |text| match section {
            "[l2tp]" => format!("[l2tp]\nmax_sessions = 1\n{text}"),
            _ => text.replace("[[lac]]\n", "[[lac]]\nmax_sessions = 1\n"),
        });
        let mut other = open_tunnel(&cluster, 2, 1);
        let call = other.place_call(3);
        until_cleared(&mut other, call);
        let Some(CallEnd::Peer(result)) = &other.lac.line.calls[&call].end else {
            panic!("{:?}", other.lac.line.calls[&call].end);
        };
        let result = &result.as_ref().expect("a result code").result;
        assert_eq!((result.result, result.error), (2, Some(4)), "no resources");
        assert_eq!(text(&result.text), text_for_lac);
        assert!(cluster.hits(2, limit) > 0, "{limit}");
        cluster.edit(2, |_| original.clone());
    }

    // The per-user limit. The user's first session stays up.
    cluster.edit(2, |text| text.replace(FIRST_USER, &format!("{FIRST_USER}max_sessions = 1\n")));
    let mut other = open_tunnel(&cluster, 2, 1);
    let call = other.place_call(1);
    until_cleared_with_other(&mut other, call, &mut line);
    assert!(cluster.hits(2, "user_max_sessions") > 0);
    line.step();
    assert!(line.lac.first().client.is_up());
}
