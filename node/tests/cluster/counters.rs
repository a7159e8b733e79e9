//! The traffic counters that commands show.

use std::fs;

use holdfast::call::echo_request;
use holdfast_api::SessionInfo;
use holdfast_host::process::Process;
use nix::sys::signal::Signal;

use crate::fixture::TestCluster;
use crate::subscriber_traffic::PingingLac;
use crate::test_lac::{log_in, open_tunnel};

fn start(cluster: &TestCluster) -> Process {
    let daemon = cluster.start(1);
    cluster.until("the node answers", || cluster.run(1, &["status"]).status.success());
    daemon
}

#[test]
fn commands_show_current_counters_that_survive_a_kill() {
    let cluster = TestCluster::new();
    cluster.make_standalone(1);
    let received = |command: &str, pointer: &str| {
        let answer = cluster.json(1, &Vec::from_iter(command.split(' ')));
        answer.pointer(&format!("{pointer}/rx_packets")).and_then(|count| count.as_u64())
    };
    let (daemon, mut line, mut pings) = (start(&cluster), PingingLac::dial(&cluster, 1, false), 0);
    for (command, pointer) in [
        ("sessions", "/0"),
        ("sessions --sort drops", "/0"),
        ("sessions --prefix 100.64.0.0/24", "/0"),
        ("sessions --find 257", "/0"),
        ("why 257", "/sessions/0"),
    ] {
        // A small node also writes all counters once per second. A large node only appends.
        cluster.until("the command has appended the session's line", || {
            pings = line.ping_evenly(&cluster, &[1]).into();
            assert_eq!(received(command, pointer), Some(pings), "{command}");
            let file = fs::read_to_string(cluster.path("1/counters")).expect("it was written");
            file.lines().count() > 2
        });
    }
    daemon.stop(Signal::SIGKILL);
    let _daemon = start(&cluster);
    assert_eq!(received("sessions", "/0"), Some(pings));
}

#[test]
fn sessions_are_ranked_by_rate_and_by_drops_while_a_client_keeps_asking() {
    let cluster = TestCluster::new();
    cluster.make_standalone(1);
    let _daemon = start(&cluster);
    let mut caller = open_tunnel(&cluster, 1, 1);
    let calls = [1, 2, 3, 4].map(|number| log_in(&mut caller, number));
    let top = |order| {
        let top = cluster.json(1, &["sessions", "--sort", order, "--top", "3"]);
        let top: Vec<SessionInfo> = serde_json::from_value(top).expect("a list");
        Vec::from_iter(top.into_iter().map(|session| session.user))
    };
    caller.until("the busiest sessions come first", |caller| {
        for (call, (valid, spoofed)) in calls.into_iter().zip([(1, 3), (3, 0), (0, 6), (6, 1)]) {
            let client = &mut caller.lac.call(call).client;
            let sources = [vec![client.address(); valid], vec![[203, 0, 113, 11].into(); spoofed]].concat();
            for source in sources {
                let frame = client.ipv4_frame(&echo_request(source, [100, 64, 0, 1].into(), 1, 1, 64));
                client.out.push(frame);
            }
        }
        top("rate") == ["260", "258", "257"] && top("drops") == ["259", "257", "260"]
    });
}
