//! Tests the selectors of the HTTP API, and the metrics by policy and realm.

use serde_json::{Value, json};

use super::{HttpClient, LacThread, configure};
use crate::fixture::TestCluster;

#[test]
fn selection_is_listed_in_pages_counted_and_disconnected() {
    let cluster = TestCluster::new();
    let user = |name| format!("[[user]]\nname = '{name}@shop.example'\npassword = 'pw'\npolicy = 'gold'\n");
    let address = cluster.address(1);
    let sections = format!(
        "[http]\nlisten = ['{address}:9701']\n[login]\ndefault_realm = 'isp.example'\n[[policy]]\nname = 'gold'\nrate_down = '1G'\n{}",
        ["a", "b", "c"].map(user).concat()
    );
    configure(&cluster, &[1], &sections);
    let (_node, client) = (cluster.start(1), HttpClient::with_token(&cluster, 1, "operate"));
    let lac = LacThread::new(&cluster, 1, 1);
    for (call, name) in (1..).zip(["a@shop.example", "257", "b@shop.example", "258", "c@shop.example"]) {
        lac.dial(call, name);
        client.session(&cluster, name);
    }
    let first = client.get("/api/v1/sessions?policy=gold&local=true&limit=2").json();
    let second = client
        .get(&format!("/api/v1/sessions?realm=SHOP.example&after={}", first["next"].as_str().unwrap()))
        .json();
    assert_eq!([&first, &second].map(|page| page["items"].as_array().unwrap().len()), [2, 1]);
    let statuses = ["pool=q", "prefix=x", "local=true&find=a"]
        .map(|it| client.get(&format!("/api/v1/sessions?{it}")).status);
    assert_eq!(statuses, [404, 400, 400]);
    let metrics =
        || HttpClient { origin: format!("http://{address}:9701"), headers: Vec::new() }.get("/metrics").text;
    for line in [
        "policy_sessions{name=\"gold\"} 3",
        "realm_sessions{name=\"isp.example\"} 2",
        "realm_sessions{name=\"(other)\"} 3",
    ] {
        assert!(metrics().contains(line), "{line}");
    }

    let disconnect =
        |body: Value| client.events("POST", "/api/v1/disconnect-sessions", &body.to_string()).last().unwrap();
    assert_eq!(client.send("POST", "/api/v1/disconnect-sessions", r#"{"select": {}}"#).status, 400);
    assert_eq!(disconnect(json!({ "select": { "policy": "gold" }, "dry_run": true }))["done"]["left"], 3);
    assert_eq!(disconnect(json!({ "select": { "policy": "gold" } }))["done"]["sessions"], 3);
    cluster.until("only the others are left", || {
        (1..=5).all(|call| lac.is_up(call) == (call % 2 == 0))
            && metrics().contains("policy_sessions{name=\"gold\"} 0")
    });
}
