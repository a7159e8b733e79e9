//! Tests that an outage is a problem on every member, across restarts, until it is dismissed.

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::{HttpClient, LacThread, configure};
use crate::fixture::{TestCluster, stop_all};

pub(super) fn until_offline(cluster: &TestCluster, node: u8, expected: Option<u64>) {
    cluster.until(&format!("node {node} reports {expected:?} lost subscribers"), || {
        let output = cluster.run(node, &["problems", "--json"]);
        serde_json::from_slice::<Vec<Value>>(&output.stdout).is_ok_and(|problems| {
            let outage = problems.iter().find(|it| it["code"] == "lac_outage");
            outage.map(|it| it["subscribers"].as_u64().unwrap()) == expected
        })
    });
}

#[test]
fn outage_survives_restarts_and_a_dismissal_reaches_a_member_that_was_down() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1, 2, 3], "");
    let nodes = cluster.start_three();
    let lac = LacThread::new(&cluster, 1, 1);
    (1..=6).for_each(|call| lac.dial(call, &(256 + call).to_string()));
    cluster.until("all are online", || (1..=6).all(|call| lac.is_up(call)));
    lac.with(|caller| (1..=6).for_each(|call| caller.hang_up(call)));
    (1..=3).for_each(|node| until_offline(&cluster, node, Some(6)));

    stop_all(nodes, Signal::SIGTERM);
    std::fs::write(cluster.path("2/problems"), "damaged").unwrap();
    let _nodes = [1, 2].map(|node| cluster.start(node));
    (1..=2).for_each(|node| until_offline(&cluster, node, Some(6)));

    for (role, status) in [("support", 403), ("operate", 303)] {
        let browser = HttpClient::anonymous(&cluster, 2).logged_in(role);
        let page = browser.get("/lac?name=lac-1");
        assert!(page.text.contains("has lost 6 subscribers"), "{page:?}");
        assert_eq!(page.text.contains("/dismiss"), role == "operate");
        let form = [("subject", "lac-1"), ("code", "lac_outage"), ("csrf", page.field("csrf"))];
        assert_eq!(browser.post_form("/dismiss", &form).status, status);
    }
    let _third = cluster.start(3);
    (1..=3).for_each(|node| until_offline(&cluster, node, None));
    let (api, body) = (HttpClient::with_token(&cluster, 3, "operate"), json!({ "subject": "lac-1" }));
    assert_eq!(api.send("POST", "/api/v1/problems/dismiss", &body.to_string()).status, 404);
}

mod long {
    use std::net::UdpSocket;

    use super::*;

    #[test]
    fn logins_that_wait_for_radius_are_counted_for_the_whole_cluster_before_their_calls_end() {
        let cluster = TestCluster::new();
        let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
        let port = silent.local_addr().unwrap().port();
        let radius =
            format!("[[radius]]\naddress = '127.0.0.1'\nauth_port = {port}\nacct_port = 0\nsecret = 's'\n");
        configure(&cluster, &[1, 2, 3], &radius);
        let _nodes = cluster.start_three();
        let lacs = [1, 2].map(|node| LacThread::new(&cluster, node, node.into()));
        (1..=6).for_each(|call| lacs[usize::from(call % 2)].dial(call, &format!("remote-{call}")));
        let api = HttpClient::with_token(&cluster, 3, "read");
        cluster.until("node 3 counts all logins", || {
            let problems = api.get("/api/v1/problems").json();
            let mut problems = problems.as_array().into_iter().flatten();
            problems.any(|it| it["code"] == "logins_unanswered" && it["subscribers"] == 6)
        });
        assert_eq!(api.get("/api/v1/sessions").json()["items"].as_array().unwrap().len(), 6);
    }
}
