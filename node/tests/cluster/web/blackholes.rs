//! Tests blackholes in a cluster. The suite `attacks` has the packets and the routers.

use nix::sys::signal::Signal;

use super::*;

#[test]
fn blackhole_from_the_console_survives_a_failover_and_is_audited() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1, 2, 3], "");
    let [first, _second, _third] = cluster.start_three();
    let lac = LacThread::new(&cluster, 2, 1);
    lac.dial(1, "257");
    let session = HttpClient::with_token(&cluster, 1, "read").session(&cluster, "257");
    let address = session["address"].as_str().unwrap();
    let browser = HttpClient::anonymous(&cluster, 1).logged_in("operate");
    let page = browser.get("/line?who=257");
    assert!(page.text.contains(&format!("<option>{address}</option>")), "{page:?}");
    let submit = |user| {
        let fields = [
            ("network", address),
            ("seconds", "3600"),
            ("user", user),
            ("next", "/"),
            ("csrf", page.field("csrf")),
        ];
        browser.post_form("/blackhole", &fields).status
    };
    assert_eq!([submit("258"), submit("257")], [400, 303]);
    let after = browser.get("/line?who=257").text;
    assert!(after.contains("End the blackhole") && after.contains("has blackholed"), "{after}");
    cluster.until("it is audited", || {
        cluster.log(1).lines().any(|it| it.contains("/blackhole") && it.contains("257"))
    });

    first.stop(Signal::SIGKILL);
    cluster.until_all_groups_owned(3, &[2, 3]);
    let run = |words: &str| cluster.printed(3, &Vec::from_iter(words.split(' ')));
    let list: Value = serde_json::from_str(&run("blackhole --json")).unwrap();
    assert!(list[0]["network"] == format!("{address}/32") && list[0]["user"] == "257", "{list}");
    for (words, refusal) in [
        ("203.0.113.9 --for 1h", "not an address of a subscriber"),
        ("100.64.0.1 --for 1h", "not an address of a subscriber"),
        ("100.64.0.0/24 --for 1h", "one IPv4 address"),
        ("100.64.0.99 --for 8d", "at most 7d"),
        ("100.64.0.99 --end", "not blackholed"),
        ("100.64.0.99", "--for"),
    ] {
        assert!(run(&format!("blackhole {words}")).contains(refusal), "{words}");
    }
    run(&format!("blackhole {address} --for 1s"));
    cluster.until("it has expired", || run("blackhole --json") == "[]\n");
}
