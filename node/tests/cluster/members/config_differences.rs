//! Tests of members with different configurations: the warnings, and the delivery of accounting records.

use nix::sys::signal::Signal;

use crate::accounting::{INPUT_PACKETS, radius_section, wait_for_records};
use crate::fixture::{POOL, TestCluster, member, stop_all, text};
use crate::members::recover::pair::has_condition;
use crate::mock_radius::{MockRadius, SECRET, START, STOP};
use crate::subscriber_traffic::PingingLac;

fn disagreements(cluster: &TestCluster, node: u8, of: u8) -> String {
    member(&cluster.status(node), of, "disagreements").to_string()
}

#[test]
fn a_token_that_is_revoked_on_two_of_three_members_is_reported() {
    let (cluster, hash) = (TestCluster::new(), "5a".repeat(32));
    let account =
        format!("[[account]]\nname = \"leaver\"\nrole = \"read\"\ntoken_hash = \"sha256:{hash}\"\n");
    for node in 1..=3 {
        let web = format!("[web]\nlisten = [\"{}:9702\"]\n{account}", cluster.address(node));
        cluster.configure(node, &[1, 2, 3], POOL, &web);
    }
    let _daemons = cluster.start_three();
    let revoke = |node| cluster.edit(node, |text| text.replace(&account, ""));
    revoke(1);
    revoke(2);
    cluster.until("the section is named", || {
        let is_named =
            |(node, of)| disagreements(&cluster, node, of).contains("different settings in [[account]]:");
        [(1, 3), (2, 3), (3, 1)].into_iter().all(is_named) && disagreements(&cluster, 1, 2) == "[]"
    });
    assert!(!(text(&cluster.cluster(1, &["status"]).stdout) + &cluster.logs()).contains(&hash));
    revoke(3);
    cluster.until("the members agree", || {
        disagreements(&cluster, 1, 3) == "[]" && disagreements(&cluster, 3, 1) == "[]"
    });
    assert!((1..=3).all(|node| cluster.counter(node, "unfit_total") == 0));
}

#[test]
fn stop_record_waits_while_no_member_has_its_server_group() {
    let cluster = TestCluster::new();
    let server = MockRadius::start(&cluster.address(0));
    cluster.configure_three(&format!("{}group = \"old\"\n", radius_section(&server)));
    let _daemons = cluster.start_three();
    let rename = |node, from: &str, to: &str| {
        cluster.edit(node, |text| text.replace(&format!("\"{from}\""), &format!("\"{to}\"")))
    };
    cluster.retry_on_leader(1, &["drain", "3"]);

    let mut line = PingingLac::dial(&cluster, 1, false);
    wait_for_records(&mut line, &server, START, 1);
    (1..=2).for_each(|node| rename(node, "old", "new"));
    let pings = line.ping_evenly(&cluster, &[1, 2, 3]);
    line.hang_up();
    let stops = wait_for_records(&mut line, &server, STOP, 1);
    assert_eq!(stops[0].number(INPUT_PACKETS), Some(pings));
    cluster.until("node 3 has sent it", || cluster.counter_sum("accounting_relayed_total") > 0);
    assert_eq!(cluster.counter_sum("accounting_no_server_total"), 0);

    let starts = server.records(START).len();
    let mut line = PingingLac::dial(&cluster, 1, false);
    wait_for_records(&mut line, &server, START, starts + 1);
    (1..=2).for_each(|node| rename(node, "new", "old"));
    line.hang_up();
    line.until("a problem names the missing group", |_| {
        (1..=3).any(|node| has_condition(&cluster, node, "records_without_server"))
    });
    let stops = server.records(STOP).len();
    rename(3, "old", "new");
    wait_for_records(&mut line, &server, STOP, stops + 1);
    assert_eq!(cluster.counter_sum("unfit_total"), 0, "a rolling change moves nothing");
    assert!(!cluster.logs().contains(SECRET));
}

#[test]
fn pending_record_outlasts_a_time_without_accounting() {
    let cluster = TestCluster::new();
    let server = MockRadius::start(&cluster.address(0));
    cluster.configure_three(&radius_section(&server));
    let daemons = cluster.start_three();
    let mut line = PingingLac::dial(&cluster, 1, false);
    wait_for_records(&mut line, &server, START, 1);
    server.set_silent(true);
    line.hang_up();
    let is_old = std::time::Instant::now() + std::time::Duration::from_secs(5);
    line.until("the Stop has waited", |_| std::time::Instant::now() > is_old);
    stop_all(daemons, Signal::SIGKILL);
    cluster.configure_three(
        &radius_section(&server)
            .replace(&format!("acct_port = {}", server.accounting.port()), "acct_port = 0"),
    );
    let _daemons = [1, 2, 3].map(|node| cluster.start(node));
    let is_reported = || (1..=3).any(|node| has_condition(&cluster, node, "records_without_server"));
    cluster.until("a problem names the group", is_reported);
    let stops = server.records(STOP).len();
    server.set_silent(false);
    let port = format!("acct_port = {}", server.accounting.port());
    cluster.edit_three(|text| text.replace("acct_port = 0", &port));
    cluster.until("the Stop is delivered", || server.records(STOP).len() > stops && !is_reported());
}
