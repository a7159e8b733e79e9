//! Tests that the console, the timeline and `why` say what subscribers get, also in the worst hour.

use holdfast_host::process::Process;
use nix::sys::signal::Signal;
use serde_json::Value;

use super::{HttpClient, LacThread, configure};
use crate::fixture::TestCluster;
use crate::subscriber_traffic::PingingLac;

/// Node 1 with one subscriber, after the two other nodes have died at once.
struct Survivor {
    line: PingingLac,
    client: HttpClient,
    node: Process,
    cluster: TestCluster,
}

impl Survivor {
    fn new() -> Self {
        let cluster = TestCluster::new();
        configure(&cluster, &[1, 2, 3], "");
        for node in 1..=3 {
            let limit = |file: String| file.replace("[cluster]\n", "[cluster]\nisolation_limit = 60\n");
            cluster.rewrite(node, limit);
        }
        let [node, second, third] = cluster.start_three();
        let mut line = PingingLac::dial(&cluster, 2, false);
        line.ping_evenly(&cluster, &[1]);
        let client = HttpClient::with_token(&cluster, 1, "read");
        [&second, &third].iter().for_each(|other| other.signal(Signal::SIGSTOP).unwrap());
        [second, third].into_iter().for_each(|other| _ = other.stop(Signal::SIGKILL));
        Self { line, client, node, cluster }
    }

    fn until_service(&mut self, service: &str) {
        self.cluster.until(&format!("the service is {service}"), || {
            self.line.ping_once(&self.cluster, &[1]);
            self.client.get("/api/v1/status").json()["service"] == service
        });
    }

    /// Whether one of several new pings is answered.
    fn forwards(&mut self) -> bool {
        (0..50).for_each(|_| self.line.poll());
        let [_, before] = self.line.ping_once(&self.cluster, &[]);
        (0..300).any(|_| self.line.ping_once(&self.cluster, &[1])[1] > before)
    }

    fn events(&self) -> Vec<Value> {
        self.client.get("/api/v1/timeline?last=1h").json()["events"].as_array().unwrap().clone()
    }
}

#[track_caller]
fn assert_shows(page: &str, parts: &[&str]) {
    parts.iter().for_each(|part| assert!(page.contains(part), "{part:?} is not in {page}"));
}

#[test]
fn survivor_says_what_it_still_serves_and_shows_a_page_after_a_power_cut() {
    let mut it = Survivor::new();
    it.until_service("established");
    assert!(it.forwards());
    let page = it.client.get("/").text;
    assert_shows(&page, &["This node keeps established sessions online", "Sessions, last known"]);
    let own_row =
        page.split("<th scope=\"row\"><bdi>1</bdi></th>").nth(1).and_then(|rest| rest.split("</tr>").next());
    assert!(own_row.is_some_and(|row| row.ends_with(">1</bdi></td>")), "its sessions: {own_row:?}");
    it.cluster.until("the timeline has it", || it.events().iter().any(|event| event["code"] == "no_quorum"));
    assert!(!it.client.get("/timeline").text.to_lowercase().contains("other nodes own"));
    assert!(!it.cluster.stdout(1, &["why", "257"]).contains("nothing is"));

    it.node.stop(Signal::SIGKILL);
    let _node = it.cluster.start(1);
    it.cluster.until("the node answers", || it.client.open("GET", "/", "").is_ok());
    let (page, api) = (it.client.get("/"), it.client.get("/api/v1/status"));
    assert_shows(&page.text, &["<!DOCTYPE html>", "serves nobody yet"]);
    assert_eq!((page.status, api.status, &api.json()["code"]), (503, 503, &"unavailable".into()));
}

#[test]
fn failed_logins_are_counted_in_full() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1], "");
    let (_node, lac) = (cluster.start(1), LacThread::new(&cluster, 1, 1));
    lac.with(|caller| caller.lac.line.calling_number = Some(b"0307".into()));
    for call in 1..=38 {
        lac.dial(call, "stranger");
        lac.with(move |caller| {
            caller.until("it is refused", |caller| caller.lac.line.calls.values().all(|call| call.over));
        });
    }
    cluster.until("why counts them", || cluster.stdout(1, &["why", "stranger"]).contains("38th time"));
    let page = HttpClient::with_token(&cluster, 1, "read").get("/line?who=stranger");
    assert_shows(&page.text, &["38 times in a row"]);
}

#[test]
fn why_points_a_cpe_that_asks_for_multilink_to_bonding() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1], "");
    let (_node, lac) = (cluster.start(1), LacThread::new(&cluster, 1, 1));
    lac.with(|caller| {
        let [asking, _] = [1, 2].map(|call| caller.place_call(call));
        caller.until("LCP has begun", |caller| caller.lac.call(asking).client.lcp_requests > 0);
        // An LCP Configure-Request with an MRRU.
        caller.lac.call(asking).client.out.insert(0, vec![0xff, 3, 0xc0, 0x21, 1, 99, 0, 8, 17, 4, 5, 220]);
    });
    let client = HttpClient::with_token(&cluster, 1, "read");
    let is_named = ["257", "258"].map(|user| {
        client.session(&cluster, user);
        cluster.stdout(1, &["why", user]).contains("multi_line = \"bond\"")
    });
    assert_eq!(is_named, [true, false]);
}

#[test]
fn end_of_a_call_has_the_bytes_that_all_nodes_have_just_forwarded() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1, 2, 3], "");
    let _nodes = cluster.start_three();
    let mut events = HttpClient::with_token(&cluster, 1, "read").events("GET", "/api/v1/events", "");
    let mut line = PingingLac::dial(&cluster, 1, false);
    let pings = line.ping_evenly(&cluster, &[1, 2, 3]);
    line.hang_up();
    line.until_acknowledged();
    let call = events.find_map(|event| event.get("call_ended").cloned()).unwrap();
    // An IPv4 header, an ICMP header and four bytes.
    assert_eq!([&call["rx_octets"], &call["tx_octets"]], [32 * pings; 2], "{call}");
}

mod long {
    use super::*;

    #[test]
    fn node_past_its_isolation_limit_says_that_it_serves_nobody() {
        let mut it = Survivor::new();
        it.until_service("nobody");
        assert!(!it.forwards());
        let page = it.client.get("/").text;
        assert_shows(&page, &["This node serves nobody", "cluster promote", "Sessions, last known"]);
        assert!(!page.contains("Sessions online") && !page.contains("keeps established sessions"), "{page}");
        assert_shows(&it.client.get("/line?who=257").text, &["was last known to be online", ">Unknown<"]);
        it.cluster
            .until("the timeline has it", || it.events().iter().any(|it| it["kind"] == "problem_worsened"));
        assert!(it.events().iter().all(|event| event["kind"] != "problem_cleared"), "{:?}", it.events());
    }
}
