//! Tests that one account or client cannot use up what others need.

use serde_json::json;

use super::{HttpClient, ITERATIONS_IF_RANDOM, LacThread, PASSWORD, configure, hash_password};
use crate::fixture::TestCluster;

#[test]
fn greedy_clients_leave_streams_links_and_the_login_page_to_others() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1], "");
    let (_node, anonymous) = (cluster.start(1), HttpClient::anonymous(&cluster, 1));
    let [greedy, other] = ["support", "operate"].map(|role| HttpClient::with_token(&cluster, 1, role));
    let (_lac, mut held) = (LacThread::new(&cluster, 1, 1), Vec::new());
    for (path, share, limit) in
        [("/api/v1/events", 8, "web_streams"), ("/api/v1/trace?who=x", 4, "web_traces")]
    {
        held.extend((0..40).map(|_| greedy.open("GET", path, "").unwrap()));
        assert_eq!(cluster.hits(1, limit), 40 - share);
        assert_eq!(other.open("GET", path, "").unwrap().status(), 200);
    }
    assert_eq!(other.send("POST", "/api/v1/disconnect-lac", r#"{"lac": "any"}"#).status, 200);
    drop(held);
    cluster.until("closed streams are free again", || {
        greedy.open("GET", "/api/v1/events", "").unwrap().status() == 200
    });

    let links = ["257", "258", "259"].map(|user| {
        let link = other.send("POST", "/api/v1/links", &json!({ "graph": { "user": user } }).to_string());
        link.json()["csv"].as_str().unwrap().to_owned()
    });
    cluster.edit(1, |file| format!("{file}requests_per_second = 4\n"));
    let exhaust = |path: &str| assert!((0..1_000).any(|_| anonymous.get(path).status == 429), "{path}");
    exhaust(&links[0]);
    assert!(links[1..].iter().any(|link| anonymous.get(link).status == 200));
    exhaust("/api/v1/sessions");
    assert_eq!(anonymous.get("/login").status, 200);
}

#[test]
fn guessing_at_a_shared_address_locks_out_neither_colleagues_nor_the_victims_browser() {
    let cluster = TestCluster::new();
    let hash = hash_password(PASSWORD.as_bytes(), ITERATIONS_IF_RANDOM);
    let account =
        |number| format!("[[account]]\nname = '{number}'\nrole = 'read'\npassword_hash = '{hash}'\n");
    configure(&cluster, &[1], &String::from_iter((0..60).map(account)));
    let (_node, office) = (cluster.start(1), HttpClient::anonymous(&cluster, 1));
    let log_in = |client: &HttpClient, name: &str, password| {
        client.post_form("/login", &[("name", name), ("password", password)]).status
    };
    let [victim, colleague] = ["read", "support"].map(|name| {
        let page = office.clone().logged_in(name).get("/lacs");
        office.clone().with_header("cookie", page.header("set-cookie").split(';').next().unwrap())
    });
    assert_eq!(victim.get("/lacs").status, 303, "the cookie is not a login");
    assert!((0..60).any(|name| log_in(&office, &name.to_string(), "wrong") == 429));
    assert_eq!(log_in(&office, "operate", PASSWORD), 303);
    (0..10).for_each(|_| _ = log_in(&office, "read", "wrong"));
    assert_eq!(
        [&office, &colleague, &victim].map(|client| log_in(client, "read", PASSWORD)),
        [429, 429, 303]
    );
}
