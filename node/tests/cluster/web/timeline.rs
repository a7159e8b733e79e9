//! Tests that the timeline has each event once on every member, whatever happens to the nodes.

use std::fs;

use nix::sys::signal::Signal;
use serde_json::Value;

use super::outages::until_offline;
use super::{HttpClient, LacThread, configure, ids};
use crate::fixture::TestCluster;

/// Waits until a node has exactly one event with this kind and code for the node `of`, and returns it.
pub(super) fn until_once(cluster: &TestCluster, node: u8, (kind, code, of): (&str, &str, u8)) -> Value {
    let mut found = Vec::<Value>::new();
    cluster.until(&format!("node {node} has one {kind} {code}"), || {
        found = serde_json::from_value(cluster.json(node, &["events", "--kind", kind])).unwrap_or_default();
        found.retain(|it| it["code"] == code && it["node"] == of);
        found.len() == 1
    });
    found.remove(0)
}

fn is_stored(cluster: &TestCluster, node: u8, text: &str) -> bool {
    let mut files = fs::read_dir(cluster.path(&format!("{node}/timeline"))).into_iter().flatten().flatten();
    files.any(|file| fs::read_to_string(file.path()).is_ok_and(|content| content.contains(text)))
}

#[test]
fn outage_is_one_event_that_why_links_to_and_forget_reaches_every_copy() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1, 2, 3], "");
    let [_first, _second, third] = cluster.start_three();
    let (lac, api) = (LacThread::new(&cluster, 1, 1), HttpClient::with_token(&cluster, 2, "operate"));
    (1..=7).for_each(|call| lac.dial(call, &(256 + call).to_string()));
    cluster.until("the sessions are sampled", || {
        let report = api.get("/api/v1/timeline?last=1h").json();
        report["samples"].as_array().into_iter().flatten().any(|it| it["sessions_max"] == 7)
    });
    let session = format!("/api/v1/sessions/{}", ids(&api.session(&cluster, "263")));
    assert_eq!(api.send("DELETE", &session, "").status, 200);
    lac.with(|caller| (1..=6).for_each(|call| caller.hang_up(call)));
    for node in 1..=3 {
        // A node can get the event from another member a second before it has a problem of its own to dismiss.
        until_offline(&cluster, node, Some(6));
        until_once(&cluster, node, ("problem", "lac_outage", 0));
        let action = until_once(&cluster, node, ("operator_action", "disconnect_session", 0));
        assert_eq!([&action["operator"], &action["user"]], ["operate", "263"]);
    }
    cluster.until("the mass disconnect is listed once", || {
        let events = cluster.stdout(3, &["events", "--kind", "mass_disconnect"]);
        events.matches("6 sessions of LAC lac-1").count() == 1
    });
    assert!(cluster.stdout(3, &["why", "257"]).contains("was part of the outage"));
    assert!(!cluster.stdout(3, &["why", "263"]).contains("was part of"));
    let browser = HttpClient::anonymous(&cluster, 1).logged_in("read");
    assert!(browser.get("/line?who=257").text.contains("Show the outage"));
    for page in ["/", "/timeline"] {
        assert!(browser.get(page).text.contains("event-mark loss"), "{page}");
    }
    cluster.run(1, &["dismiss", "lac-1"]);
    until_once(&cluster, 2, ("problem_dismissed", "lac_outage", 0));

    let name = r#""user":"263""#;
    assert_eq!(api.get("/api/v1/export?user=263").json()["events"][0]["user"], "263");
    cluster.until("all have stored the name", || (1..=3).all(|node| is_stored(&cluster, node, name)));
    third.stop(Signal::SIGTERM);
    cluster.run(1, &["forget", "263"]);
    assert!(!is_stored(&cluster, 1, name));
    let _third = cluster.start(3);
    until_once(&cluster, 1, ("restart", "restarted", 3));
    cluster.until("no copy has the name", || !(1..=3).any(|node| is_stored(&cluster, node, name)));
    cluster.edit(1, |file| format!("{file}[history]\ndays = 0\n"));
    cluster.until("the timeline is deleted", || !cluster.path("1/timeline").exists());
}

#[test]
fn events_are_recorded_without_a_quorum_and_survive_the_loss_of_their_node() {
    let cluster = TestCluster::new();
    let [first, second, third] = cluster.start_three();
    cluster.edit(3, |file| format!("{file}[[user]]\nname = 'ada'\npassword = 'pw'\n"));
    let reload = until_once(&cluster, 1, ("reload", "applied", 3));
    assert_eq!(reload["text"], "the configuration was reloaded; changed: user");
    third.stop(Signal::SIGKILL);
    let _ = fs::remove_dir_all(cluster.path("3/timeline"));
    cluster.until("the failover is listed", || {
        cluster.stdout(1, &["events", "--kind", "failover"]).contains("node 3 ")
    });
    second.stop(Signal::SIGKILL);
    let file = fs::read_to_string(cluster.path("1.toml")).unwrap();
    fs::write(cluster.path("1.toml"), format!("{file}[wrong]\n")).unwrap();
    cluster.holdfast(&["reload", "--socket", "1.sock"]);
    fs::write(cluster.path("1.toml"), file).unwrap();
    cluster
        .until("it is stored", || ["no_quorum", "reload_failed"].iter().all(|it| is_stored(&cluster, 1, it)));
    first.stop(Signal::SIGKILL);

    let _first = cluster.start(1);
    until_once(&cluster, 1, ("restart", "restarted_after_crash", 1));
    let _third = cluster.start(3);
    until_once(&cluster, 3, ("reload", "refused", 1));
    assert_eq!(until_once(&cluster, 3, ("reload", "applied", 3)), reload);
}
