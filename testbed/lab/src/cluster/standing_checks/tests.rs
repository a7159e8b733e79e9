use std::net::Ipv4Addr;
use std::time::Duration;

use holdfast::call::echo_request;
use holdfast_api::{Measurement, PoolStatus, SessionInfo, TunnelInfo};

use super::billing;
use super::meter::{CallTraffic, ForwardedBytes, OneWayTraffic, TrafficMeter};
use super::service_checks::{self, NodeSnapshot};
use super::timeline::{LabSnapshot, ProcessStatus, Timeline};
use crate::cluster::CORE;
use crate::freeradius::AccountingRecord;
use crate::load_generator::CallAccountingKey;

const SECOND: Duration = Duration::from_secs(1);

type InjectFaultFn = fn(&mut LabSnapshot);

const NONE: InjectFaultFn = |_| {};
const CRASH: InjectFaultFn = |state| _ = state.members.insert(1, ProcessStatus::Crashed);
const PARTITION: InjectFaultFn = |state| state.partitions.extend([(1, 2), (1, 3)]);
const OTHERS_CRASH: InjectFaultFn =
    |state| state.members.extend([2, 3].map(|node| (node, ProcessStatus::Crashed)));

/// Three nodes, with a fault from second 40 on.
fn timeline(fault: InjectFaultFn, until: u32) -> Timeline {
    let mut timeline = Timeline::default();
    for (second, change) in [(0, NONE), (40, fault), (until, NONE)] {
        let mut state = LabSnapshot::default();
        state.members.extend([1, 2, 3].map(|node| (node, ProcessStatus::Running(7))));
        change(&mut state);
        timeline.record(second * SECOND, state);
    }
    timeline
}

fn record(status: &str, bytes: u64) -> AccountingRecord {
    let bytes = bytes.to_string();
    let pairs = [
        ("User-Name", "ada"),
        ("Acct-Session-Id", "1"),
        ("Acct-Status-Type", status),
        ("Acct-Input-Octets", &bytes),
    ];
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
}

/// Returns the lowest and highest acceptable bill for one byte per second through node 1, for 100 seconds.
fn acceptable_range(timeline: &Timeline) -> (u64, u64) {
    let forwarded =
        (0..100).map(|second| ForwardedBytes { at: second * SECOND, node: 1, bytes: 1 }).collect();
    let traffic = CallTraffic { up: OneWayTraffic { offered: 100, forwarded }, ..CallTraffic::default() };
    let is_right =
        |bytes: &u64| billing::balances(&record("Stop", *bytes), &traffic, timeline)[0].violation().is_none();
    ((0..200).find(is_right).unwrap(), (0..200).rfind(is_right).unwrap())
}

#[test]
fn billed_bytes_must_be_exact_unless_the_forwarding_node_fails() {
    let stop: InjectFaultFn = |state| _ = state.members.insert(1, ProcessStatus::Stopped);
    for fault in [NONE, PARTITION, OTHERS_CRASH, stop] {
        assert_eq!(acceptable_range(&timeline(fault, 60)), (100, 100));
    }
    assert_eq!(acceptable_range(&timeline(OTHERS_CRASH, 150)), (100, 100));
}

#[test]
fn billing_check_allows_a_bounded_loss_after_a_node_failure() {
    assert_eq!(acceptable_range(&timeline(CRASH, 60)), (91, 100));
    assert_eq!(acceptable_range(&timeline(|state| _ = state.faulty.insert(1), 150)), (92, 100));
    assert_eq!(acceptable_range(&timeline(PARTITION, 150)), (33, 100));
}

#[test]
fn decreasing_counters_or_accounting_stop_without_start_are_reported() {
    let found = |records: &[AccountingRecord]| billing::by_session(records)["1"].inconsistencies();
    let mut records = [record("Start", 0), record("Interim-Update", 9), record("Stop", 8)];
    assert_eq!(found(&records), ["Acct-Input-Octets decreases: [9, 8]"]);
    records[2].insert("Acct-Input-Gigawords".into(), "1".into());
    assert!(found(&records).is_empty());
    assert_eq!(found(&records[1..]), ["no Start"]);

    let stop = |bytes, cause: &str| {
        let mut stop = record("Stop", bytes);
        stop.insert("Acct-Terminate-Cause".into(), cause.into());
        found(&[stop])
    };
    assert!(stop(0, "Service-Unavailable").is_empty(), "a failed login");
    assert_eq!([stop(1, "Service-Unavailable"), stop(0, "User-Request")], [["no Start"]; 2]);
}

#[test]
fn late_copy_of_an_update_is_no_decrease_but_a_new_record_with_its_counters_is() {
    let found = |records: &[AccountingRecord]| billing::by_session(records)["1"].inconsistencies();
    let update = record("Interim-Update", 7);
    let mut records = [record("Start", 0), update.clone(), record("Stop", 9), update];
    assert!(found(&records).is_empty());
    records[3].insert("Acct-Session-Time".into(), "60".into());
    assert_eq!(found(&records), ["Acct-Input-Octets decreases: [7, 9, 7]"]);
    records[3] = record("Stop", 7);
    assert_eq!(found(&records), ["Acct-Input-Octets decreases: [7, 9, 7]"]);
}

#[test]
fn meter_counts_pings_entering_and_leaving_the_lns_separately() {
    let (label, mut meter) = (CallAccountingKey { nas_port: 5, serial: 6 }, TrafficMeter::default());
    let mut ping = echo_request(Ipv4Addr::new(100, 64, 0, 2), CORE, 1, 1, 32);
    label.write(0, &mut ping);
    let twice_tunnelled = |ping: &[u8]| [&[0; 38], ping, &[0; 10], ping].concat();
    meter.count(SECOND, 1, &twice_tunnelled(&ping));
    meter.count(SECOND, 1, &ping);
    ping[20] = 0;
    meter.count(SECOND, 2, &twice_tunnelled(&ping));
    let to_another_call = [&[7; 38], &ping[..]].concat();
    meter.count(SECOND, 3, &to_another_call);
    let CallTraffic { up, down } = &meter.calls[&label];
    let forwarded = |node, bytes| vec![ForwardedBytes { at: SECOND, node, bytes }];
    assert_eq!((up.offered, &up.forwarded), (120, &forwarded(1, 60)));
    assert_eq!((down.offered, &down.forwarded), (0, &forwarded(2, 120)));
}

#[test]
fn login_delay_excludes_only_quorum_and_radius_outages() {
    let delay =
        |fault| service_checks::login_delay(&(35 * SECOND..100 * SECOND), &timeline(fault, 90)).as_secs();
    assert_eq!([NONE, CRASH, PARTITION].map(delay), [65; 3]);
    let (no_server, no_disks): (InjectFaultFn, InjectFaultFn) =
        (|it| it.is_radius_down = true, |it| it.faulty.extend([1, 2]));
    assert_eq!([OTHERS_CRASH, no_server, no_disks].map(delay), [10; 3]);
}

#[test]
fn graph_check_allows_missing_samples_but_not_false_packet_loss() {
    let bins = [(0, 0), (100, 0), (100, 1)].map(|(probes, lost)| Measurement {
        probes,
        lost,
        ..Measurement::default()
    });
    assert_eq!(
        service_checks::false_loss(&bins),
        ["1 of 100 probes count as lost in the bin from Unix time 0"]
    );
}

#[test]
fn resources_of_disconnected_lacs_are_reported_as_leaks() {
    let mut held = NodeSnapshot::default();
    held.tunnels.push(TunnelInfo {
        state: "established".into(),
        peer: "lac".into(),
        ..TunnelInfo::default()
    });
    held.sessions.push(SessionInfo { address: Some("100.64.0.2".into()), ..SessionInfo::default() });
    held.status.pools.push(PoolStatus { in_use: 1, ..PoolStatus::default() });
    assert!(service_checks::leftovers(&held, |_| false).is_empty());
    assert_eq!(
        service_checks::leftovers(&held, |_| true),
        ["1 sessions", "1 addresses or prefixes", "tunnel 0 of lac (established)"]
    );
    held.sessions.clear();
    held.status.pools.clear();
    held.tunnels[0].state = "half_open".into();
    let outbox = r#"{"name": "accounting_outbox", "unit": "records", "current": 2, "hits": 0}"#;
    held.status.limits.push(serde_json::from_str(outbox).unwrap());
    assert_eq!(
        service_checks::leftovers(&held, |_| false),
        ["2 pending accounting records", "tunnel 0 of lac (half_open)"]
    );
}
