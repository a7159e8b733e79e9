//! Tests of RADIUS accounting in a real cluster: the records that a scripted server receives when nodes or
//! the server fail.

use holdfast_host::process::Process;
use nix::sys::signal::Signal;

use crate::fixture::TestCluster;
use crate::mock_radius::{INTERIM, MockRadius, OFF, ON, ReceivedAccountingRequest, START, STOP};
use crate::subscriber_traffic::{PingingLac, l2tp_address};

/// The size of an IP packet with an ICMP echo of four payload bytes.
const PING_OCTETS: u64 = 32;

const INPUT_OCTETS: (u8, u8) = (42, 52);
const OUTPUT_OCTETS: (u8, u8) = (43, 53);
pub(crate) const INPUT_PACKETS: u8 = 47;
const OUTPUT_PACKETS: u8 = 48;
const CLASS: u8 = 25;
pub(crate) const TERMINATE_CAUSE: u8 = 49;

pub(crate) fn radius_section(server: &MockRadius) -> String {
    server.section() + "timeout = \"200ms\"\n"
}

fn start(cluster: &TestCluster) -> (MockRadius, Vec<Process>) {
    let server = MockRadius::start(&cluster.address(0));
    cluster.configure_three(&radius_section(&server));
    let daemons = cluster.start_three().into();
    (server, daemons)
}

pub(crate) fn wait_for_records(
    line: &mut PingingLac,
    server: &MockRadius,
    status: u32,
    times: usize,
) -> Vec<ReceivedAccountingRequest> {
    line.until("RADIUS receives the records", |_| server.records(status).len() >= times);
    server.records(status)
}

/// Asserts that all copies of a record are equal, and returns one.
fn single_record(records: &[ReceivedAccountingRequest]) -> &ReceivedAccountingRequest {
    assert!(records.windows(2).all(|pair| pair[0] == pair[1]), "{records:?}");
    &records[0]
}

#[test]
fn stop_record_sums_the_traffic_of_all_nodes() {
    let cluster = TestCluster::new();
    let (server, _daemons) = start(&cluster);
    let mut line = PingingLac::dial(&cluster, 1, false);
    let records = wait_for_records(&mut line, &server, START, 1);
    let start = single_record(&records).clone();
    assert!(start.attributes.contains(&(CLASS, b"gold".to_vec())), "{start:?}");
    let pings = line.ping_evenly(&cluster, &[1, 2, 3]);
    line.hang_up();
    let records = wait_for_records(&mut line, &server, STOP, 1);
    let stop = single_record(&records);
    assert_eq!(stop.name, start.name);
    assert_eq!(stop.number(INPUT_PACKETS), Some(pings));
    assert_eq!(stop.number(OUTPUT_PACKETS), Some(pings));
    for (low, high) in [INPUT_OCTETS, OUTPUT_OCTETS] {
        assert_eq!(stop.octets(low, high), u64::from(pings) * PING_OCTETS);
    }
    assert_eq!(stop.number(TERMINATE_CAUSE), Some(2), "Lost Carrier");
    let order = server.status_sequence();
    assert_eq!(order.last(), Some(&STOP), "{order:?}");
    assert!(
        order.iter().filter(|status| **status == ON).count() <= 1 && order.first() != Some(&STOP),
        "a new cluster sends Accounting-On first: {order:?}"
    );
}

#[test]
fn s_160_records_survive_a_server_outage_and_a_cluster_restart_in_order() {
    let cluster = TestCluster::new();
    let (server, daemons) = start(&cluster);
    server.set_silent(true);
    let mut line = PingingLac::dial(&cluster, 1, false);
    let pings = line.ping_evenly(&cluster, &[1, 2, 3]);
    line.hang_up();
    wait_for_records(&mut line, &server, START, 1);
    line.until_acknowledged();
    // A clean stop writes the counters, and the pending records are in the Raft log.
    for daemon in daemons {
        daemon.stop(Signal::SIGTERM);
    }
    assert!(server.records(STOP).is_empty(), "no Stop before the Start");
    server.set_silent(false);
    let _daemons = cluster.start_three();
    let stops = wait_for_records(&mut line, &server, STOP, 1);
    let stop = single_record(&stops);
    assert_eq!(stop.number(INPUT_PACKETS), Some(pings));
    single_record(&server.records(START));
}

#[test]
fn failover_right_after_the_start_record_keeps_the_acct_session_id() {
    let cluster = TestCluster::new();
    let (server, mut daemons) = start(&cluster);
    server.set_silent(true);
    let mut line = PingingLac::dial(&cluster, 1, false);
    wait_for_records(&mut line, &server, START, 1);
    daemons.remove(0).stop(Signal::SIGKILL);
    cluster.until_all_groups_owned(2, &[2, 3]);
    line.node = l2tp_address(&cluster, 2);
    let before = server.records(START).len();
    wait_for_records(&mut line, &server, START, before + 1);
    server.set_silent(false);
    line.ping_evenly(&cluster, &[2, 3]);
    line.hang_up();
    let stops = wait_for_records(&mut line, &server, STOP, 1);
    let starts = server.records(START);
    assert_eq!(single_record(&starts).name, single_record(&stops).name);
}

#[test]
fn failover_during_an_interim_update_does_not_lower_the_counters() {
    let cluster = TestCluster::new();
    let (server, mut daemons) = start(&cluster);
    let mut line = PingingLac::dial(&cluster, 1, false);
    wait_for_records(&mut line, &server, START, 1);
    line.ping_evenly(&cluster, &[1, 2, 3]);
    server.set_silent(true);
    // The first Interim-Update comes 30 to 60 seconds after the Start.
    let interims = wait_for_records(&mut line, &server, INTERIM, 1);
    let shown = interims[0].octets(INPUT_OCTETS.0, INPUT_OCTETS.1);
    daemons.remove(0).stop(Signal::SIGKILL);
    cluster.until_all_groups_owned(2, &[2, 3]);
    line.node = l2tp_address(&cluster, 2);
    server.set_silent(false);
    line.ping_evenly(&cluster, &[2, 3]);
    line.hang_up();
    let stops = wait_for_records(&mut line, &server, STOP, 1);
    let stop = single_record(&stops);
    assert!(shown > 0 && stop.octets(INPUT_OCTETS.0, INPUT_OCTETS.1) > shown, "{shown}: {stop:?}");
    single_record(&server.records(START));
}

/// When all nodes are shut down, the cluster sends its pending records and then Accounting-Off. Shutting down
/// one node sends neither.
#[test]
fn cluster_shutdown_sends_stop_records_and_then_accounting_off() {
    let cluster = TestCluster::new();
    let (server, daemons) = start(&cluster);
    let Ok([one, two, three]) = <[Process; 3]>::try_from(daemons) else { panic!("three") };
    let mut line = PingingLac::dial(&cluster, 1, false);
    wait_for_records(&mut line, &server, START, 1);
    let disconnect = |node| _ = cluster.succeed(node, &["shutdown", "--disconnect"]);
    let until_ended = |line: &mut PingingLac, mut daemon: Process| {
        line.until("it ends", |_| daemon.status().is_some());
    };
    disconnect(3);
    until_ended(&mut line, three);
    assert!(server.records(OFF).is_empty() && server.records(STOP).is_empty());
    // Each command waits for its node to exit, and the last node alone would have no quorum.
    std::thread::scope(|commands| {
        commands.spawn(|| disconnect(1));
        // Node 1 has nothing left to do when the operator reaches node 2.
        wait_for_records(&mut line, &server, STOP, 1);
        commands.spawn(|| disconnect(2));
        until_ended(&mut line, one);
        until_ended(&mut line, two);
    });
    let stops = server.records(STOP);
    assert_eq!(single_record(&stops).number(TERMINATE_CAUSE), Some(11), "NAS Reboot\n{}", cluster.logs());
    assert_eq!(server.records(OFF).len(), 1, "{}", cluster.logs());
    assert_eq!(server.status_sequence().last(), Some(&OFF), "{:?}", server.status_sequence());
}

#[test]
fn shutdown_with_disconnect_fails_until_the_stops_are_delivered() {
    let cluster = crate::members::finalize::standalone();
    let server = MockRadius::start(&cluster.address(0));
    cluster.rewrite(1, |file| file + &radius_section(&server));
    let daemon = cluster.start(1);
    let mut line = PingingLac::dial(&cluster, 1, false);
    wait_for_records(&mut line, &server, START, 1);
    server.set_silent(true);
    let disconnect = || cluster.run(1, &["shutdown", "--disconnect"]);
    let failed = std::thread::scope(|scope| {
        let command = scope.spawn(disconnect);
        line.until("the command ends", |_| command.is_finished());
        command.join().unwrap()
    });
    assert_eq!(failed.status.code(), Some(1), "{failed:?}");
    assert!(String::from_utf8_lossy(&failed.stderr).contains("undelivered records: 1,"), "{failed:?}");
    assert_eq!(daemon.end(), Some(0), "a supervisor must not start it again");

    server.set_silent(false);
    let _daemon = cluster.start(1);
    cluster.until("the node runs", || cluster.run(1, &["status"]).status.success());
    cluster.until("the command succeeds", || disconnect().status.success());
    assert_eq!(server.status_sequence().last(), Some(&OFF));
}
