//! Tests tokens that expire, that can only create links, or that are limited to realms.

use serde_json::{Value, json};

use super::{HttpClient, LacThread, PASSWORD, configure, ids};
use crate::fixture::{TestCluster, text};

/// The pages have no description, so their routes are read from the source.
const CONSOLE: &str = include_str!("../../../web/src/console.rs");
const PUBLIC: [&str; 3] = ["GET /api/v1/links/{link}/{format}", "GET /login", "POST /login"];
const FOR_LINKS: &[&str] = &["POST /api/v1/links"];
const FOR_REALMS: &[&str] = &[
    "DELETE /api/v1/sessions/{tunnel_id}/{session_id}",
    "GET /api/v1/account",
    "GET /api/v1/events",
    "GET /api/v1/graph/{format}",
    "GET /api/v1/holder",
    "GET /api/v1/sessions",
    "GET /api/v1/sessions/{tunnel_id}/{session_id}",
    "GET /api/v1/why",
    "POST /api/v1/disconnect-user",
    "POST /api/v1/links",
];

/// Creates an account as the manual describes. It has the highest role, so only its limits can refuse a request.
fn add_token(cluster: &TestCluster, name: &str, limits: &[&str]) -> HttpClient {
    let client = HttpClient::anonymous(cluster, 1);
    let made = cluster.holdfast(&[&["account", "token", name, "--role", "operate"], limits].concat());
    assert!(made.status.success(), "{made:?}");
    cluster.edit(1, |file| file.to_owned() + &text(&made.stdout));
    client.with_header(
        "authorization",
        &format!("Bearer {}", text(&made.stderr).split_whitespace().last().unwrap()),
    )
}

fn all_routes(client: &HttpClient) -> Vec<String> {
    let mut routes = Vec::new();
    for (path, methods) in client.get("/api/v1/openapi.json").json()["paths"].as_object().unwrap() {
        let methods = methods.as_object().unwrap().keys();
        routes.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
    }
    let pages =
        CONSOLE.split(".route(").filter_map(|rest| rest.trim_start().strip_prefix('"')?.split('"').next());
    routes.extend(pages.flat_map(|path| [format!("GET {path}"), format!("POST {path}")]));
    routes.retain(|route| !PUBLIC.contains(&route.as_str()));
    routes.sort();
    assert!(routes.len() >= 44, "{routes:?}");
    routes
}

fn link(client: &HttpClient, graph: &Value) -> super::HttpResponse {
    client.send("POST", "/api/v1/links", &json!({ "graph": graph, "valid_for": "30d" }).to_string())
}

#[test]
fn timeline_does_not_reach_resellers_or_signed_links() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1], "[[user]]\nname = 'ann@a.example'\npassword = 'pw'\n");
    let _node = cluster.start(1);
    let reseller = add_token(&cluster, "reseller", &["--realm", "a.example"]);
    let (lac, staff) = (LacThread::new(&cluster, 1, 1), HttpClient::with_token(&cluster, 1, "operate"));
    (1..=4).for_each(|call| lac.dial(call, &(256 + call).to_string()));
    lac.dial(5, "ann@a.example");
    cluster.until("all are online", || (1..=5).all(|call| lac.is_up(call)));
    let tunnel = format!("/api/v1/tunnels/{}", staff.session(&cluster, "257")["tunnel_id"]);
    assert_eq!(staff.send("DELETE", &tunnel, "").status, 200);
    for path in ["/api/v1/why?who=ann@a.example", "/api/v1/graph/svg?user=ann@a.example"] {
        let has_event = |text: &str| text.contains("mass_disconnect") || text.contains("event-mark");
        cluster.until("staff see the event", || has_event(&staff.get(path).text));
        let answer = reseller.get(path);
        assert!(answer.status == 200 && !has_event(&answer.text), "{answer:?}");
    }
    let created = link(&staff, &json!({ "user": "ann@a.example" })).json();
    let image = staff.get(created["svg"].as_str().unwrap());
    assert!(image.status == 200 && !image.text.contains("event-mark"), "{image:?}");
}

#[test]
fn every_route_stream_and_page_refuses_a_limited_token_unless_written_for_it() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1], "requests_per_second = 10000\n");
    let _node = cluster.start(1);
    let expired = add_token(&cluster, "expired", &["--expires", "2999-01-01"]);
    cluster.edit(1, |file| file.replace("2999-01-01", "2001-01-01"));
    for (client, refusals, expected) in [
        (add_token(&cluster, "links", &["--links-only"]), &[403][..], FOR_LINKS),
        (add_token(&cluster, "realm", &["--realm", "a"]), &[403], FOR_REALMS),
        (add_token(&cluster, "both", &["--realm", "a", "--links-only"]), &[403], FOR_LINKS),
        (expired, &[401, 303], &[]),
    ] {
        let mut accepted = all_routes(&client);
        accepted.retain(|route| {
            let (method, path) = route.split_once(' ').unwrap();
            let status = |method| client.open(method, &path.replace(['{', '}'], ""), "").unwrap().status();
            assert!(method != "GET" || status("HEAD") == status("GET"), "{route}");
            !refusals.contains(&status(method).as_u16())
        });
        assert_eq!(accepted, expected);
    }
}

/// The answers to questions that concern only the other realm, without the current time.
fn answers_about_others(reseller: &HttpClient) -> Vec<Value> {
    let searches = ["ann@b", "bob@b", "ann", "0301", "0302", "lac-1", "100.64.0.0/24"];
    let searches = searches.iter().flat_map(|who| {
        ["why?who", "sessions?find", "sessions?user", "sessions?sort=age&find", "graph/json?user"]
            .map(|route| format!("{route}={who}"))
    });
    let lists = [
        "sessions?limit=1",
        "sessions?sort=rate",
        "graph/json?lac=lac-1",
        "holder?address=198.51.100.1&at_unix_s=1",
        "holder?address=198.51.100.2&at_unix_s=1",
    ];
    let answer = |path| {
        let mut answer = reseller.get(&format!("/api/v1/{path}")).json();
        assert_ne!(answer["code"], "bad_request", "{path}");
        answer["now_unix_s"].take();
        answer
    };
    searches.chain(lists.map(String::from)).map(answer).collect()
}

// Longer than usual, because each step needs the calls of the steps before it.
#[test]
fn reseller_sees_its_own_subscribers_and_no_trace_of_others() {
    let cluster = TestCluster::new();
    let users = [("ann@b", 1), ("bob@b", 2), ("hannah@A", 3), ("eve@a", 4)].map(|(name, host)| {
        format!("[[user]]\nname = '{name}'\npassword = 'pw'\naddress = '198.51.100.{host}'\n")
    });
    configure(&cluster, &[1], &format!("requests_per_second = 10000\n{}", users.concat()));
    let (_node, isp) = (cluster.start(1), HttpClient::with_token(&cluster, 1, "support"));
    let reseller = add_token(&cluster, "shop", &["--realm", "a"]);
    let get = |path: &str| reseller.get(&format!("/api/v1/{path}")).json();
    let before = answers_about_others(&reseller);
    let mut events = reseller.events("GET", "/api/v1/events", "");
    let lac = LacThread::new(&cluster, 1, 1);
    let dial = |call, user| {
        lac.dial(call, user);
        format!("/api/v1/sessions/{}", ids(&isp.session(&cluster, user)))
    };
    let (foreign, ended) = (dial(1, "ann@b"), dial(2, "bob@b"));
    let attempts = || ["GET", "DELETE"].map(|method| reseller.send(method, &ended, "").json());
    let while_online = attempts();
    assert_eq!(isp.send("DELETE", &ended, "").status, 200);
    cluster.until("the call is in the history", || {
        isp.get("/api/v1/why?who=bob@b").json()["past"][0].is_object()
    });
    assert_eq!(attempts(), while_online);
    assert_eq!(answers_about_others(&reseller), before);

    let own = dial(3, "hannah@A");
    assert_eq!(events.next().unwrap()["session_online"]["user"], "hannah@A");
    assert_eq!(reseller.get(&own).json()["user"], "hannah@A");
    // The better match ann@b must not displace the reseller's own.
    for who in ["ann", "lac-1", "198.51.100.0/24"] {
        let why = get(&format!("why?who={who}"));
        assert!(
            why["sessions_total"] == 1 && why["subscribers_total"] == 1 && !why.to_string().contains("@b"),
            "{why}"
        );
        assert_eq!(get(&format!("sessions?find={who}&limit=1"))["items"][0]["user"], "hannah@A");
    }
    assert_eq!(get("holder?address=198.51.100.3&at_unix_s=1")["after"]["user"], "hannah@A");
    dial(4, "eve@a");
    let disconnect =
        |user| reseller.send("POST", "/api/v1/disconnect-user", &json!({ "user": user }).to_string());
    assert_eq!(disconnect("ann@b").status, 403);
    assert_eq!(disconnect("eve@a").json()["sessions"], 1);
    assert_eq!(reseller.send("DELETE", &own, "").status, 200);
    assert_eq!(isp.get(&foreign).json()["state"], "open");

    for graph in [json!({ "user": "ann@b" }), json!({ "lac": "any" }), json!({ "user": "", "line": "0301" })]
    {
        assert_eq!(link(&reseller, &graph).status, 403, "{graph}");
    }
    let created = link(&reseller, &json!({ "user": "eve@a" })).json();
    let follow = || HttpClient::anonymous(&cluster, 1).get(created["svg"].as_str().unwrap()).status;
    assert_eq!(follow(), 200);
    cluster.edit(1, |file| file.replace("realms = [\"a\"]", "realms = [\"c\"]"));
    assert_eq!(follow(), 403);
    assert_eq!(events.last().unwrap()["failed"]["code"], "unauthenticated");
}

#[test]
fn links_logins_and_streams_end_with_their_account() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1], "");
    let (_node, anonymous) = (cluster.start(1), HttpClient::anonymous(&cluster, 1));
    let token = add_token(&cluster, "guest", &["--expires", "1d"]);
    let hash = super::hash_password(PASSWORD.as_bytes(), super::ITERATIONS_IF_RANDOM);
    cluster.edit(1, |file| format!("{file}password_hash = '{hash}'\n"));
    let created = link(&token, &json!({ "user": "257" })).json();
    assert_eq!(created["expires_unix_s"], token.get("/api/v1/account").json()["expires_unix_s"]);
    let (browser, events) = (anonymous.clone().logged_in("guest"), token.events("GET", "/api/v1/events", ""));
    let statuses = || {
        [
            anonymous.get(created["svg"].as_str().unwrap()).status,
            browser.get("/lacs").status,
            anonymous.post_form("/login", &[("name", "guest"), ("password", PASSWORD)]).status,
        ]
    };
    assert_eq!(statuses(), [200, 200, 303]);
    cluster.edit(1, |file| file.replace("expires = ", "expires = '2001-01-01' # "));
    assert_eq!(statuses(), [403, 303, 401]);
    assert_eq!(events.last().unwrap()["failed"]["code"], "unauthenticated");
}
