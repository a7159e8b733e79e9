//! Tests in Chromium what a support desk does on a line's page, with real forwarding, HTTPS, RADIUS, CHAP and days of
//! graph data.

use std::fs;
use std::net::UdpSocket;
use std::time::Duration;

use etherparse::PacketBuilder;
use holdfast_cluster::NodeId;
use holdfast_monitoring::quality::SeriesKey;
use holdfast_monitoring::quality::samples::write_lossy_hours;
use holdfast_ppp_client::Client;
use holdfast_protocol::SessionId;
use serde_json::json;

use super::browser::{Browser, ENTER};
use super::{LacThread, PASSWORD, configure};
use crate::fixture::{CORE_HOST, TestCluster};
use crate::mock_radius::{MockRadius, STOP};

const DAYS: u64 = 3;

/// Stores the samples that node 1 would have taken in the last days.
fn write_past_days(cluster: &TestCluster) {
    let now = holdfast_io::clock::unix().as_secs() / 3_600;
    let line = SeriesKey::of_line(b"ann@isp", b"+49 30 7");
    write_lossy_hours(&cluster.path("1"), NodeId::new(1), line, now - 24 * DAYS..now - 24).unwrap();
    fs::create_dir_all(cluster.path("1/timeline")).unwrap();
    for hour in now - 24 * DAYS..now {
        let sample = |at: u64| {
            let sample =
                json!({ "ms": 100_000, "sessions": [900, 900 + hour % 24], "bytes": [1 << 30, 1 << 27] });
            let id = json!({ "ms": hour * 3_600_000 + at * 100_000, "by": 1, "n": 0 });
            format!("{}\n", json!({ "id": id, "rev": 0, "sample": sample }))
        };
        let lines = String::from_iter((0..36).map(sample));
        fs::write(cluster.path(&format!("1/timeline/{hour}")), format!("HFTIME 1\n{lines}")).unwrap();
    }
}

fn dial(cluster: &TestCluster, lac: &LacThread, call: u16, user: &'static str) {
    lac.with(move |caller| {
        caller.lac.line.calling_number = Some(format!("+49 30 {}", user.len()).into());
        let id = caller.place_call(call);
        caller.lac.call(id).client = Client::full(user, "pw", call.into());
    });
    cluster.until("the call is online", || lac.is_up(call));
}

/// Uploads a packet of 1,000 bytes to the core, and returns whether the reply has arrived.
fn exchange_packets(lac: &LacThread, call: u16) -> bool {
    let core = UdpSocket::bind((CORE_HOST, 0)).unwrap();
    core.set_read_timeout(Some(Duration::from_millis(500))).unwrap();
    let std::net::SocketAddr::V4(host) = core.local_addr().unwrap() else { unreachable!() };
    let (sender, downloads) = std::sync::mpsc::channel();
    lac.with(move |caller| {
        let (client, mut packet) = (&mut caller.lac.call(SessionId::new(call).unwrap()).client, Vec::new());
        let builder = PacketBuilder::ipv4(client.address().octets(), host.ip().octets(), 64);
        builder.udp(4000, host.port()).write(&mut packet, &[7; 972]).unwrap();
        let frame = client.ipv4_frame(&packet);
        client.out.push(frame);
        caller.impair = Box::new(move |_, frame| {
            _ = frame.ends_with(&[8; 972]).then(|| sender.send(()));
            Some(Duration::ZERO)
        });
    });
    core.recv_from(&mut [0]).and_then(|(_, from)| core.send_to(&[8; 972], from)).is_ok()
        && downloads.recv_timeout(Duration::from_millis(500)).is_ok()
}

#[test]
#[ignore = "needs root, chromium and chromedriver"]
fn line_page_stays_true_while_it_is_traced_selected_and_disconnected() {
    TestCluster::with_forwarding(work_at_the_desk);
}

/// Long, because each step needs the state of the one before.
fn work_at_the_desk(cluster: &TestCluster) {
    let (radius, pair) = (MockRadius::start(&cluster.address(0)), ["lns.example".to_owned()]);
    let pair = rcgen::generate_simple_self_signed(pair).unwrap();
    let [certificate, key] = ["web.pem", "web.key"].map(|name| cluster.path(name));
    fs::write(&certificate, pair.cert.pem())
        .and_then(|()| fs::write(&key, pair.signing_key.serialize_pem()))
        .unwrap();
    let sections = format!("certificate = {certificate:?}\nkey = {key:?}\n{}", radius.section());
    configure(cluster, &[1, 2, 3], &sections);
    for node in 1..=3 {
        cluster.rewrite(node, |file| file.replace("[\"pap\"]", "[\"chap-md5\"]"));
    }
    write_past_days(cluster);
    let _nodes = cluster.start_three();
    let lac = LacThread::new(cluster, 1, 1);
    dial(cluster, &lac, 1, "ann@isp");

    let (browser, origin) = (Browser::start(cluster), format!("https://{}:9702", cluster.address(2)));
    browser.resize(1280, 900);
    browser.go(&format!("{origin}/line?who=ann@isp&last=7d"));
    browser.type_into("#name", "support");
    browser.type_into("#password", &format!("{PASSWORD}{ENTER}"));
    browser.until_shows("#verdict .badge", "Online");
    browser.until_shows("footer", "UTC+05:30");
    browser.until_shows("#quality", "5 %");
    cluster.until("packets pass both ways", || exchange_packets(&lac, 1) && exchange_packets(&lac, 1));
    browser.until_shows("#sessions", "KiB");
    browser.click("#trace");
    browser.until_shows("#trace-state", "Tracing");
    browser.click(".confirm summary");
    browser.evaluate("[1, 2].forEach(() => document.querySelector('.confirm button').click())");
    browser.until_shows("#verdict .badge", "Offline");
    dial(cluster, &lac, 2, "joann@isp");
    dial(cluster, &lac, 3, "ann@isp");
    browser.until_shows("#trace-lines", "IPCP");
    let trace = browser.text("#trace-lines");
    assert!(
        ["CDN", "ICRQ", "CHAP"].iter().all(|it| trace.contains(it)) && !trace.contains("joann"),
        "{trace}"
    );
    assert!(browser.evaluate("location.search").as_str().unwrap().ends_with("last=7d"));
    assert!(!browser.text("main").contains("nothing was disconnected"));
    cluster.until("the session is billed", || !radius.records(STOP).is_empty());

    browser.until_shows("#verdict .badge", "Online");
    cluster.until("packets pass after the redial", || exchange_packets(&lac, 3));
    browser.evaluate("getSelection().selectAllChildren(document.querySelector('main'))");
    cluster.until("a card says that it is held", || {
        browser.evaluate("!!document.querySelector('.held')") == true
    });
    lac.with(|caller| caller.hang_up(3));
    browser.until_shows("#verdict .badge", "Offline");
    browser.evaluate("getSelection().removeAllRanges()");
    cluster.until("no card is held", || browser.evaluate("!document.querySelector('.held')") == true);
    let requests = cluster.log(2).matches("request=\"GET /line\" parameters").count();
    let updates = browser.evaluate(
        "performance.getEntriesByType('resource').filter((it) => it.name.includes('/line?')).length",
    );
    assert!(updates.as_u64() >= Some(3) && requests <= 3, "{updates} updates wrote {requests} audit lines");

    browser.resize(360, 740);
    let fits = |element| browser.evaluate(&format!("{element}.scrollWidth <= {element}.clientWidth")) == true;
    assert!(fits("document.documentElement") && fits("document.getElementById('trace-lines')"));
    browser.go(&format!("{origin}/search?q=%2B49+30"));
    browser.until_shows("main tbody", "+49 30 9");
    for page in ["/timeline?last=7d", "/", "/lacs", "/lac?name=lac-1", "/lines?lac=lac-1"] {
        browser.go(&format!("{origin}{page}"));
        assert!(fits("document.documentElement") && browser.text("#failure").is_empty(), "{page}");
    }
    browser.go(&format!("{origin}/timeline?last=25h"));
    for has_data in [true, true, false] {
        let from = browser.text("#history .legend");
        browser.click("#earlier");
        cluster.until("the earlier period is shown", || {
            ![&from[..], ""].contains(&&browser.text("#history .legend")[..])
        });
        assert_eq!(!browser.text("#history").contains("Nothing was measured"), has_data);
    }
    assert_eq!(browser.errors(), [(); 0].map(|()| serde_json::Value::Null));
}
