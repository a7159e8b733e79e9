//! Tests a session that the node cannot decode, because its stored record has an unknown mandatory extension
//! of table version 17.

use holdfast_cluster::commands::{ChangeTunnel, Command};
use holdfast_cluster::log::DiskLog;
use holdfast_cluster::migrate::v17::ExtensionEntry;
use holdfast_cluster::migrate::v17::extension_change::Action;
use holdfast_cluster::{NodeId, Replica, ReplicaConfig};
use nix::sys::signal::Signal;

use crate::fixture::{POOL, TestCluster, stop_all};
use crate::test_lac::open_tunnel;

/// Adds the extension to the session of user 257 while the node is stopped.
fn extend(cluster: &TestCluster) {
    let log = DiskLog::open(&cluster.path("1")).expect("the node has stopped");
    let (mut replica, _) =
        Replica::open(ReplicaConfig::single(NodeId::new(1), 1), log).expect("the log replays");
    let (id, tunnel) = replica.table().tunnels().next().expect("a tunnel");
    let (session, _) = tunnel.sessions().find(|(_, row)| row.user() == Some(b"257")).expect("it was online");
    let change = ChangeTunnel {
        tunnel_id: id.get().into(),
        generation: replica.table().current_generation(tunnel.row()).get(),
        revision: tunnel.row().revision + 1,
        ..ChangeTunnel::default()
    };
    let set = Action::Set(ExtensionEntry { tag: 9_000, mandatory: true, value: Vec::new() });
    replica.propose(1, Command::with_v17_extension(&change, session.get().into(), set)).expect("room");
    replica.advance().expect("the disk works");
}

#[test]
fn undecodable_session_is_reported_and_can_be_disconnected() {
    let cluster = TestCluster::new();
    cluster.configure(1, &[1], POOL, "");
    let daemon = cluster.start(1);
    cluster.until_all_groups_owned(1, &[1]);
    let mut caller = open_tunnel(&cluster, 1, 1);
    let calls = [1, 2].map(|number| caller.place_call(number));
    caller.until("both are online", |caller| calls.iter().all(|call| caller.lac.call(*call).client.is_up()));
    stop_all([daemon], Signal::SIGTERM);
    extend(&cluster);

    let _daemon = cluster.start(1);
    let query = |command: &[&str]| cluster.stdout(1, command);
    let finding =
        "Node 1 does not serve the session, because it cannot decode the stored mandatory extension 9000.";
    caller.until("why names the cause", |_| query(&["why", "257"]).contains(finding));
    let other = query(&["why", "258"]);
    assert!(other.contains("has been online") && !other.contains("does not serve"), "{other}");
    assert!(query(&["status"]).contains("cannot decode 1 row"));
    assert_eq!(cluster.counter(1, "rows_undecodable_total"), 1);
    assert!(cluster.log(1).contains("cannot decode a row"));

    caller.until("the call is cleared", |caller| {
        query(&["disconnect", "--user", "257"]);
        caller.lac.call(calls[0]).over
    });
    assert!(!query(&["status"]).contains("cannot decode"));
    assert!(caller.lac.call(calls[1]).client.is_up());
}
