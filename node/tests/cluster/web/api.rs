//! Checks every API route against the OpenAPI description, and the requests that one node answers for other
//! nodes.

use std::collections::BTreeSet;
use std::fs;

use holdfast_api::ConditionCode;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::{HttpClient, LacThread, ROLES, configure, ids, schema};
use crate::fixture::TestCluster;

const MANUAL: &str = include_str!("../../../../docs/api.md");

/// Sends requests with each role, and compares the answers with the description and the manual.
struct ApiRouteChecker<'a> {
    cluster: &'a TestCluster,
    description: Value,
    seen: BTreeSet<String>,
}

impl ApiRouteChecker<'_> {
    /// Asserts that lower roles, and the separate role for intercepts, are refused. Returns a client with `role`, and the description of the route's
    /// responses.
    fn check_access(&mut self, role: &str, route: &str, path: &str, body: &Value) -> (HttpClient, Value) {
        let (method, template) = route.split_once(' ').unwrap();
        let operation =
            self.description["paths"][format!("/api/v1{template}")][method.to_lowercase()].clone();
        assert_eq!(operation["security"], json!([{ "token": [role] }]), "{route}");
        assert!(MANUAL.contains(&format!("| `{route}` | {role} |")), "{route}");
        let unauthorized = [
            (HttpClient::anonymous(self.cluster, 1), 401),
            (HttpClient::with_token(self.cluster, 1, "nobody"), 401),
        ];
        let lesser = ROLES
            .iter()
            .take_while(|other| **other != role)
            .chain((role != "intercept").then_some(&"intercept"))
            .map(|other| (HttpClient::with_token(self.cluster, 1, other), 403));
        for (client, status) in unauthorized.into_iter().chain(lesser) {
            let answer = client.send(method, path, &body.to_string());
            assert_eq!(answer.status, status, "{route}: {answer:?}");
            self.check(&operation["responses"]["default"], "application/json", &answer.json());
        }
        self.seen.insert(route.to_owned());
        (HttpClient::with_token(self.cluster, 1, role), operation["responses"].clone())
    }

    /// Sends a request, checks the response against the description, and returns its body. The request's path
    /// is the part of `route` before its first `{parameter}`, followed by `rest`.
    fn ask(&mut self, role: &str, route: &str, rest: &str, body: Value) -> Value {
        let (method, path) = request(route, rest);
        let (client, responses) = self.check_access(role, route, &path, &body);
        let answer = client.send(method, &path, &body.to_string());
        let response = &responses[answer.status.to_string()];
        assert!(answer.status < 300 && response.is_object(), "{route}: {answer:?}");
        if response.get("content").is_none() {
            return answer.text.into();
        }
        self.check(response, answer.header("content-type"), &answer.json());
        answer.json()
    }

    fn get(&mut self, role: &str, path: &str, rest: &str) -> Value {
        self.ask(role, &format!("GET {path}"), rest, Value::Null)
    }

    fn stream_events(
        &mut self,
        role: &str,
        route: &str,
        rest: &str,
        body: Value,
    ) -> impl Iterator<Item = Value> + use<> {
        let (method, path) = request(route, rest);
        let ((client, responses), description) =
            (self.check_access(role, route, &path, &body), self.description.clone());
        client.events(method, &path, &body.to_string()).inspect(move |event| {
            schema::check(&description, &responses["200"]["content"]["text/event-stream"]["schema"], event)
                .unwrap();
        })
    }

    fn check(&self, response: &Value, kind: &str, value: &Value) {
        schema::check(&self.description, &response["content"][kind]["schema"], value).unwrap();
    }
}

fn request<'a>(route: &'a str, rest: &str) -> (&'a str, String) {
    let (method, template) = route.split_once(' ').unwrap();
    (method, format!("/api/v1{}{rest}", template.split('{').next().unwrap()))
}

#[test]
fn every_route_enforces_its_role_and_matches_the_openapi_description() {
    let cluster = TestCluster::new();
    configure(
        &cluster,
        &[1, 2, 3],
        "requests_per_second = 10000\n[[mediation]]\nname = 'md'\naddress = '127.0.0.1:9'\nheader = 'cisco'\n",
    );
    let [_first, second, third] = cluster.start_three();
    let description = HttpClient::anonymous(&cluster, 1).get("/api/v1/openapi.json").json();
    schema::check_references(&description, &description);
    let mut survey = ApiRouteChecker {
        cluster: &cluster,
        description,
        seen: BTreeSet::from(["GET /links/{link}/{format}".to_owned()]),
    };
    let mut events = survey.stream_events("read", "GET /events", "", Value::Null);
    let mut trace = survey.stream_events("support", "GET /trace", "?who=257", Value::Null);
    let lacs = [1, 2].map(|tunnel| LacThread::new(&cluster, 2, tunnel));
    (1..=5).for_each(|call| lacs[0].dial(call, &(256 + call).to_string()));
    lacs[1].dial(1, "513");
    let reader = HttpClient::with_token(&cluster, 1, "read");
    let sessions = ["257", "258", "259", "260", "261", "513"].map(|user| reader.session(&cluster, user));
    assert!(events.any(|event| event["session_online"]["user"] == "258"));
    assert!(trace.any(|event| event["trace"]["text"].as_str().unwrap().contains("IPCP")));

    check_subscriber_routes(&mut survey, &sessions[0]);
    check_node_routes(&mut survey);
    let one = json!({ "sessions": 1 });
    assert_eq!(
        survey.ask("support", "DELETE /sessions/{tunnel_id}/{session_id}", &ids(&sessions[0]), Value::Null),
        one
    );
    assert!(events.any(|event| event["call_ended"]["user"] == "257"));
    assert_eq!(survey.ask("support", "POST /disconnect-user", "", json!({ "user": "258" })), one);
    assert_eq!(
        survey.ask(
            "operate",
            "DELETE /tunnels/{tunnel_id}",
            &sessions[5]["tunnel_id"].to_string(),
            Value::Null
        ),
        one
    );
    cluster.until("two sessions have ended", || {
        reader.get("/api/v1/sessions?find=lac-1").json()["items"].as_array().unwrap().len() == 3
    });
    let selected = json!({ "select": { "switched": true } });
    let none = survey.stream_events("operate", "POST /disconnect-sessions", "", selected);
    assert_eq!(none.last().unwrap()["done"]["sessions"], 0);
    let paced = survey.stream_events(
        "operate",
        "POST /disconnect-lac",
        "",
        json!({ "lac": "lac-1", "rate": "10/s" }),
    );
    assert_eq!(
        paced.last().unwrap(),
        json!({ "done": { "sessions": 3, "tunnels": 1, "left": 0, "returned": 0 } })
    );
    assert_eq!(survey.get("support", "/export", "?user=257")["past"][0]["user"], "257");
    assert_eq!(survey.ask("operate", "POST /forget", "", json!({ "user": "257" }))["calls"], 1);

    survey.ask("operate", "POST /shutdown", "", json!({ "node": 3 }));
    assert_eq!(third.end(), Some(0));
    assert!(events.any(|event| event["problem_raised"]["code"] == "member_unresponsive"
        && event["problem_raised"]["subject"] == "3"));
    assert_eq!(reader.get("/api/v1/status?node=3").status, 503);
    second.stop(Signal::SIGKILL);
    cluster.until("both dead members are listed beside the lost quorum", || {
        let problems = reader.get("/api/v1/problems").json();
        let count = |code: &str| problems.as_array().unwrap().iter().filter(|it| it["code"] == code).count();
        count("no_quorum") > 0 && count("member_unresponsive") == 2
    });
    for body in [json!({ "node": 1 }), json!({ "node": 2, "force": true })] {
        let refused = HttpClient::with_token(&cluster, 1, "operate").send(
            "POST",
            "/api/v1/cluster/promote",
            &body.to_string(),
        );
        assert_eq!(refused.status, 400, "{refused:?}");
    }
    survey.ask("operate", "POST /cluster/promote", "", json!({ "node": 1, "force": true }));
    cluster.until_all_groups_owned(1, &[1]);
    let paths = survey.description["paths"].as_object().unwrap().iter();
    let routes = paths.flat_map(|(path, methods)| {
        methods
            .as_object()
            .unwrap()
            .keys()
            .map(move |method| format!("{} {}", method.to_uppercase(), &path[7..]))
    });
    assert_eq!(survey.seen, routes.collect());
    let log = cluster.log(1);
    for (operator, expected) in [
        ("read", "who=257"),
        ("support", "disconnect-user"),
        ("operate", "/api/v1/forget"),
        ("operate", "/api/v1/cluster/promote"),
    ] {
        assert!(
            log.lines()
                .any(|line| line.contains(&format!("operator=\"{operator}\"")) && line.contains(expected)),
            "{expected}\n{log}"
        );
    }
    assert!(
        !log.contains("token-of")
            && cluster.log(3).contains("an operator sent a command through another member")
    );
}

fn check_subscriber_routes(survey: &mut ApiRouteChecker<'_>, session: &Value) {
    let (mut users, mut after) = (Vec::new(), String::new());
    for list in ["limit=4", "limit=2&find=lac-1"] {
        loop {
            let page = survey.get("read", "/sessions", &format!("?{list}{}", std::mem::take(&mut after)));
            users.extend(
                page["items"].as_array().unwrap().iter().map(|it| it["user"].as_str().unwrap().to_owned()),
            );
            let Some(next) = page["next"].as_str() else { break };
            after = format!("&after={next}");
        }
    }
    users.sort();
    assert_eq!(users.join(" "), "257 257 258 258 259 259 260 260 261 261 513");
    assert_eq!(survey.get("read", "/sessions", "?sort=age&limit=2")["items"].as_array().unwrap().len(), 2);
    assert!(survey.get("read", "/sessions/{tunnel_id}/{session_id}", &ids(session))["diagnosis"].is_object());
    assert!(survey.get("read", "/tunnels", "?limit=1")["next"].is_string());
    let why = survey.get("read", "/why", "?who=257");
    assert!(why["headline"].as_str().unwrap().starts_with("257 has been online since"), "{why}");
    let holder = survey.get(
        "read",
        "/holder",
        &format!(
            "?address={}&at_unix_s={}",
            session["address"].as_str().unwrap(),
            why["now_unix_s"].as_u64().unwrap() + 1
        ),
    );
    assert_eq!(holder["holders"][0]["user"], "257");
    survey.cluster.until("the lines are ranked", || {
        survey.get("read", "/worst-lines", "?lac=lac-1").as_array().unwrap().len() == 5
    });
    assert!(
        survey.get("read", "/graph/{format}", "json?user=257&last=1h")["bins"][0]["seconds"].as_u64()
            > Some(0)
    );
    assert_eq!(survey.get("read", "/timeline", "?kind=restart")["events"][0]["code"], "started");
    assert_eq!(survey.get("read", "/lacs", "")[0]["sessions"], 5);
    assert_eq!(
        [survey.get("read", "/sites", ""), survey.get("read", "/pseudowires", "")],
        [json!([]), json!([])]
    );
    assert!(survey.ask("read", "POST /links", "", json!({ "graph": { "lac": "any" } }))["svg"].is_string());
    let with_packets =
        HttpClient::with_token(survey.cluster, 1, "support").get("/api/v1/trace?who=257&packets=ticket");
    assert!(with_packets.status == 403 && with_packets.text.contains("role operate"), "{with_packets:?}");
}

fn check_node_routes(survey: &mut ApiRouteChecker<'_>) {
    assert_eq!(survey.get("read", "/account", ""), json!({ "name": "read", "role": "read" }));
    let status = survey.get("read", "/status", "?node=2&counters=true");
    assert!(
        status["node_id"] == 2
            && status["counters"].is_array()
            && status["conditions"][0]["code"] == "no_tun"
    );
    assert_eq!(survey.get("read", "/cluster", "")["nodes"].as_array().unwrap().len(), 3);
    survey.cluster.until("node 1 knows the problems of node 3", || {
        let problems = survey.get("read", "/problems", "");
        problems
            .as_array()
            .unwrap()
            .iter()
            .any(|it| it["code"] == "no_tun" && it["node"] == 3 && it["since_unix_s"].as_u64() > Some(0))
    });
    survey.cluster.rewrite(2, |file| file.replace("= 10000", "= 99"));
    let reloaded = survey.ask("operate", "POST /reload", "", json!({ "node": 2 }));
    assert_eq!(reloaded["applied"], json!(["web.requests_per_second: 10000 -> 99"]));
    let all = survey.ask("operate", "POST /reload/all", "", json!({ "dry_run": true }));
    assert_eq!(
        all["differences"],
        json!(["the file of node 2 differs from that of node 1 in [web] (requests_per_second)"])
    );
    assert_eq!(survey.ask("operate", "POST /reload/rates", "", Value::Null)["remaining"], 0);
    let (operator, drain) =
        (HttpClient::with_token(survey.cluster, 1, "operate"), json!({ "action": "drain", "node": 3 }));
    survey.cluster.until("node 3 is drained", || {
        operator.send("POST", "/api/v1/cluster/change", &drain.to_string()).status == 200
    });
    assert_eq!(survey.ask("operate", "POST /cluster/change", "", drain)["nodes"][2]["groups"], 0);
    let blackhole =
        survey.ask("operate", "POST /blackholes", "", json!({ "address": "100.64.0.99", "for": "1h" }));
    assert_eq!(
        [&blackhole["network"], &survey.get("read", "/blackholes", "")[0]["network"]],
        ["100.64.0.99/32"; 2]
    );
    survey.ask("operate", "DELETE /blackholes/{address}", "100.64.0.99", Value::Null);
    assert_eq!(survey.get("read", "/blackholes", ""), json!([]));
    let order = json!({ "id": 7, "device": "md", "user": "the-target" });
    assert_eq!(
        survey.ask("intercept", "POST /intercepts", "", order),
        survey.get("intercept", "/intercepts", "")
    );
    survey.ask("intercept", "DELETE /intercepts/{id}", "7", Value::Null);
    let log = survey.get("intercept", "/intercept-log", "?id=7");
    assert!(
        log[1]["event"] == "ended" && log[1]["by"].as_str().unwrap().starts_with("account intercept"),
        "{log}"
    );
    let told = survey.cluster.log(1) + &survey.get("read", "/timeline", "").to_string();
    assert!(!told.contains("the-target"), "{told}");
    let (path, body) = ("/api/v1/problems/dismiss", json!({ "subject": "retired" }));
    let (client, _) = survey.check_access("operate", "POST /problems/dismiss", path, &body);
    assert_eq!(client.send("POST", path, &body.to_string()).status, 404);
    let finalized = survey.ask("operate", "POST /cluster/finalize", "", Value::Null);
    assert_eq!(finalized["previous_version"], finalized["table_version"]);
    let revoked =
        survey.ask("operate", "POST /cluster/revoke", "", json!({ "certificate": "ab".repeat(32) }));
    assert_eq!(revoked["revoked"][0]["certificate"], "ab".repeat(32));
}

#[test]
fn signed_links_and_logins_work_on_every_node_until_expired_or_revoked() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1, 2, 3], "");
    let [first, second, _third] = cluster.start_three();
    let (lac, portal) = (LacThread::new(&cluster, 3, 1), HttpClient::with_token(&cluster, 1, "read"));
    lac.dial(1, "257");
    let link = |valid_for| {
        portal.send(
            "POST",
            "/api/v1/links",
            &json!({ "graph": { "user": "257" }, "valid_for": valid_for }).to_string(),
        )
    };
    assert_eq!(link("31d").status, 400);
    let (short, long) = (link("1s").json(), link("1h").json());
    let path = |link: &Value, format: &str| link[format].as_str().unwrap().to_owned();
    let (customer, browser) =
        (HttpClient::anonymous(&cluster, 2), HttpClient::anonymous(&cluster, 1).logged_in("support"));
    cluster.until("node 2 has the graph", || customer.get(&path(&long, "csv")).text.lines().count() > 1);
    cluster.until("the short link expires", || customer.get(&path(&short, "svg")).status == 403);
    cluster.until("node 2 has stored the keys", || {
        fs::read_to_string(cluster.path("2/web-keys")).is_ok_and(|text| text.contains("\"1\":"))
    });
    first.stop(Signal::SIGKILL);
    second.stop(Signal::SIGKILL);
    let _second = cluster.start(2);
    let customer = HttpClient::anonymous(&cluster, 2);
    let svg = customer.get(&path(&long, "svg"));
    assert!(svg.header("content-type") == "image/svg+xml" && svg.text.starts_with("<svg xmlns="), "{svg:?}");
    assert!(customer.get(&path(&long, "csv")).text.starts_with("from_unix_s,seconds,probes,lost,"));
    cluster.until("the link's use is logged", || cluster.log(2).contains("GET signed link"));
    assert!(!cluster.log(2).contains("/api/v1/links/"));

    let at = |node| HttpClient { origin: HttpClient::anonymous(&cluster, node).origin, ..browser.clone() };
    let page = at(2).get("/lacs");
    assert_eq!(at(2).post_form("/logout", &[("csrf", page.field("csrf"))]).status, 303);
    cluster.until("the login has ended on the other node", || at(3).get("/lacs").status == 303);
    let mut events = HttpClient::with_token(&cluster, 2, "read").events("GET", "/api/v1/events", "");
    cluster.edit(2, |file| {
        file.replace(&super::hash_token(&super::token("read")), &super::hash_token("another"))
    });
    assert_eq!(customer.get(&path(&long, "svg")).status, 403);
    assert!(events.any(|event| event["failed"]["code"] == "unauthenticated"));
}

#[test]
fn manual_lists_every_condition_code_with_its_meaning() {
    for (code, meaning) in ConditionCode::ALL {
        assert!(MANUAL.contains(&format!("| `{code}` | {meaning} |")), "{code}");
    }
}
