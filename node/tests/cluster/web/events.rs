//! Tests that a client of `/events` can resume.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use holdfast_lab::process::ProcessGroup;
use nix::sys::signal::Signal;

use super::*;
use crate::fixture::others;

const MANUAL: &str = include_str!("../../../../docs/api.md");
const LINES: u16 = 100;

/// Runs the manual's script.
fn start_consumer(cluster: &TestCluster, nodes: &[u8]) -> ProcessGroup {
    let script = &MANUAL[MANUAL.find("touch last-id").unwrap()..];
    fs::create_dir_all(cluster.path("hooks")).unwrap();
    for event in ["session_online", "call_ended", "missed"] {
        let hook = cluster.path(&format!("hooks/{event}"));
        fs::write(&hook, "#!/bin/sh\nprintf '%s\\n' \"$1\" >>seen\n").unwrap();
        fs::set_permissions(hook, fs::Permissions::from_mode(0o755)).unwrap();
    }
    let mut command = Command::new("sh");
    command.args(["-c", script.split("```").next().unwrap(), "consumer"]);
    command.args(nodes.iter().map(|node| format!("http://{}:9702", cluster.address(*node))));
    command.current_dir(cluster.path("")).env("TOKEN", token("read")).env("no_proxy", "*");
    let consumer = ProcessGroup::spawn(&mut command).unwrap();
    cluster.until("it has an ID", || fs::read(cluster.path("last-id")).is_ok_and(|id| !id.is_empty()));
    consumer
}

/// The names of each session's events, without duplicates.
fn seen(cluster: &TestCluster) -> BTreeMap<String, Vec<String>> {
    let mut sessions = BTreeMap::<_, Vec<_>>::new();
    let text = fs::read_to_string(cluster.path("seen")).unwrap_or_default();
    for line in text.split_inclusive('\n').filter(|line| line.ends_with('\n')) {
        let (name, data) =
            serde_json::from_str::<BTreeMap<String, Value>>(line).unwrap().pop_first().unwrap();
        assert!(data["time_unix_s"].as_u64() > Some(0) && data["address"].is_string(), "{line}");
        let names = sessions.entry(data["acct_session_id"].to_string()).or_default();
        names.extend((!names.contains(&name)).then_some(name));
    }
    sessions
}

/// Brings all lines online. Unless `round` is 0, they hang up first.
fn redial(lac: &LacThread, round: u16) {
    lac.with(move |caller| {
        let earlier = Vec::from_iter(caller.lac.line.calls.keys().copied());
        earlier.iter().for_each(|call| caller.hang_up(call.get()));
        caller.lac.line.calls.clear();
        for line in 1..=LINES {
            let call = caller.place_call(round * LINES + line);
            caller.lac.call(call).client.name = (256 + line).to_string().into();
        }
        caller.until("all are online", |it| it.lac.line.calls.values().all(|call| call.client.is_up()));
    });
}

fn loses_no_event(rounds: u16, downtime: Duration) {
    let cluster = TestCluster::new();
    configure(&cluster, &[1, 2, 3], "");
    for node in 1..=3 {
        cluster.rewrite(node, |file| file.replace(POOL, "100.64.0.0/16"));
    }
    let mut nodes = cluster.start_three().map(Some);
    let leader = cluster.leader(1);
    let survivors = others(leader);
    let (lac, order) = (LacThread::new(&cluster, survivors[0], 1), [leader, survivors[1]]);
    HttpClient::anonymous(&cluster, leader);
    let mut consumer = Some(start_consumer(&cluster, &order));
    for round in 0..=rounds {
        redial(&lac, round);
        if round == rounds / 4 {
            nodes[usize::from(leader) - 1].take().unwrap().stop(Signal::SIGKILL);
            cluster.until_all_groups_owned(survivors[0], &survivors);
        } else if round == rounds / 2 {
            drop(consumer.take());
        }
    }
    thread::sleep(downtime);
    let _consumer = start_consumer(&cluster, &order);
    let (expected, mut count) = (usize::from(LINES) * (2 * usize::from(rounds) + 1), 0);
    while count < expected {
        let before = count;
        cluster.until("more events arrive", || {
            thread::sleep(Duration::from_millis(rounds.into()) * 20);
            count = seen(&cluster).values().map(Vec::len).sum();
            count > before
        });
    }
    let sessions = seen(&cluster);
    let count = |names: &[&str]| sessions.values().filter(|own| *own == names).count() as u16;
    assert_eq!(
        [count(&["session_online", "call_ended"]), count(&["session_online"])],
        [rounds * LINES, LINES]
    );
}

#[test]
fn consumer_of_the_manual_loses_no_event_when_it_or_the_leader_is_killed() {
    loses_no_event(4, Duration::ZERO);
}

#[test]
fn client_resumes_after_a_restart_and_is_told_of_a_gap() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1], "");
    let (node, client) = (cluster.start(1), HttpClient::with_token(&cluster, 1, "support"));
    let body = client.open("GET", "/api/v1/events", "").unwrap().into_body().into_reader();
    let id = BufReader::new(body)
        .lines()
        .find_map(|line| Some(line.unwrap().strip_prefix("id: ")?.to_owned()))
        .unwrap();
    let lac = LacThread::new(&cluster, 1, 1);
    lac.dial(1, "257");
    let first = client.session(&cluster, "257");
    client.send("POST", "/api/v1/disconnect-user", r#"{"user": "257"}"#);
    cluster.until("it has ended", || client.get("/api/v1/why?who=257").json()["past"][0].is_object());
    lac.dial(2, "258");
    client.session(&cluster, "258");
    node.stop(Signal::SIGKILL);
    let _node = cluster.start(1);
    let resume = |id: &str| HttpClient::with_token(&cluster, 1, "read").with_header("last-event-id", id);
    let replay = |id: &str| {
        let events = resume(id).events("GET", "/api/v1/events", "");
        events.filter(|event| !event.to_string().starts_with("{\"problem"))
    };
    let events = Vec::from_iter(replay(&id).take(3));
    for key in ["acct_session_id", "user", "address"] {
        assert_eq!(
            [&events[0]["session_online"][key], &events[1]["call_ended"][key]],
            [&first[key]; 2],
            "{events:?}"
        );
    }
    assert_eq!(events[2]["session_online"]["user"], "258");

    assert_eq!(resume("yesterday").get("/api/v1/events").status, 400);
    assert_eq!(replay(&format!("7{id}")).next().unwrap()["missed"], 1, "another generation");
    assert!(cluster.run(1, &["forget", "257", "--yes"]).status.success());
    let events = Vec::from_iter(replay(&id).take(2));
    assert!(events[0]["missed"] == 1 && events[1]["session_online"]["user"] == "258", "{events:?}");
}

mod long {
    use super::*;

    #[test]
    fn consumer_that_is_down_for_a_minute_loses_none_of_20_000_redials() {
        loses_no_event(200, Duration::from_secs(60));
    }
}
