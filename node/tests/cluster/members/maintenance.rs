//! Tests `holdfast cluster maintenance`.

use nix::sys::signal::Signal;

use crate::fixture::{TestCluster, member, stop_all, text};
use crate::subscriber_traffic::PingingLac;

#[test]
fn maintenance_outlasts_restarts_and_is_refused_where_it_would_cost_the_quorum() {
    let cluster = TestCluster::new();
    for node in 1..=3 {
        let name =
            |file: String| file.replace("[[member]]\nid = 3\n", "[[member]]\nid = 3\nname = 'lns-c'\n");
        cluster.rewrite(node, name);
    }
    let nodes = cluster.start_three();
    let mut line = PingingLac::dial(&cluster, 3, false);
    let order = |node, words: &[&str]| {
        let output = cluster.cluster(node, words);
        (output.status.success(), text(&output.stdout) + &text(&output.stderr))
    };
    let is_out = |node| {
        member(&cluster.status(node), 3, "maintenance") == true
            && member(&cluster.status(node), 3, "groups") == 0
    };
    let (is_done, status) = order(1, &["maintenance", "lns-c"]);
    assert!(
        is_done && status.contains("node 3 is in maintenance and serves no subscribers") && is_out(2),
        "{status}"
    );
    line.ping_evenly(&cluster, &[1, 2]);
    for (words, refusal) in [
        (&["maintenance", "2"][..], "1 of 3 voters would be in service"),
        (&["undrain", "3"], "is in maintenance"),
        (&["maintenance", "2", "--end"], "is not in maintenance"),
        (&["drain", "lns-x"], "node 3 is lns-c"),
    ] {
        let (is_done, text) = order(1, words);
        assert!(!is_done && text.contains(refusal), "{words:?}: {text}");
    }
    let (is_done, status) = order(2, &["rebalance"]);
    assert!(is_done && !status.contains("has not got its share") && is_out(2), "{status}");
    // Its vote lets another member restart.
    let (is_granted, reason) = order(2, &["turn", "--patience", "30s"]);
    assert!(is_granted, "{reason}");

    stop_all(nodes, Signal::SIGKILL);
    let _others = [1, 2].map(|node| cluster.start(node));
    let problems = || cluster.stdout(1, &["problems"]);
    cluster.until("the absence is explained", || problems().contains("node 3 is in maintenance and is down"));
    assert!(!problems().contains("node 3 is unresponsive"), "{}", problems());
    let _third = cluster.start(3);
    cluster.until("the node knows its state", || cluster.stdout(3, &["status"]).contains("in maintenance"));
    assert!(is_out(3));

    let (is_done, status) = order(3, &["maintenance", "3", "--end"]);
    assert!(is_done && !status.contains("maintenance"), "{status}");
    cluster.until_balanced(1, &[1, 2, 3]);
}
