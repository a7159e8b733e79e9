//! Tests of site-to-site tunnels between a cluster and a standalone node at the address of node 4.

use std::fs;

use holdfast_host::process::Process;
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::fixture::{TestCluster, stop_all};

const SITE_SECRET: &str = "between two sites";

/// Starts the remote site. `more` can add its own `[[site]]` for the cluster.
fn start_remote_site(cluster: &TestCluster, more: &str) -> Process {
    let config = format!(
        "[[pool]]\nname = \"p\"\nprefixes = [\"100.66.0.0/24\"]\ndelegated_prefixes = [\"2001:db8:200::/40\"]\n\
         [[lac]]\nname = \"sites\"\nhost_name = \"*\"\nsecret = \"{SITE_SECRET}\"\n\
         [[user]]\nname = \"munich\"\npassword = \"pw\"\nroutes = [\"10.1.0.0/16\"]\n{more}"
    );
    cluster.start_outsider("far", &config)
}

/// Returns the cluster's `[[site]]` section. Nothing listens at its first endpoint.
fn site_section(cluster: &TestCluster, password: &str, more: &str) -> String {
    format!(
        "[[site]]\nname = \"berlin\"\nendpoints = [\"{}\", \"{}\"]\nsecret = \"{SITE_SECRET}\"\nuser = \"munich\"\n\
         password = \"{password}\"\nroutes = [\"10.2.0.0/16\"]\nprefix = true\nkeepalive = \"3s\"\n{more}",
        cluster.address(0),
        cluster.address(4)
    )
}

/// Returns the first row of `holdfast sites` on a node.
fn site_status(cluster: &TestCluster, node: u8) -> Value {
    cluster.json(node, &["sites"])[0].clone()
}

fn ids(row: &Value) -> (Value, Value) {
    (row["tunnel_id"].clone(), row["session_id"].clone())
}

#[test]
fn s_212_s_213_site_survives_a_failover_and_redials_a_reset_peer() {
    let fixture = TestCluster::new();
    fixture.configure_three(&site_section(&fixture, "pw", ""));
    let far = start_remote_site(&fixture, "");
    let cluster = fixture.start_three();
    fixture.until("the line is up at every node, with a prefix", || {
        let is_up = |row: Value| row["state"] == "up" && row["prefix"] != "" && row["address"] != "";
        (1..=3).all(|node| is_up(site_status(&fixture, node)))
    });
    let before = site_status(&fixture, 2);
    assert!(before["address"].as_str().is_some_and(|address| address.starts_with("100.66.0.")), "{before}");
    let remote = fixture.json(4, &["sessions"]);
    assert_eq!(remote[0]["delegated_prefix"], before["prefix"], "{remote}");

    // Kill the tunnel's owner.
    let mut cluster: Vec<Option<Process>> = cluster.into_iter().map(Some).collect();
    let tunnels = fixture.json(1, &["tunnels"]);
    let own = |row: &&Value| row["profile"] == "berlin" && row["state"] == "established";
    let rows = tunnels.as_array().expect("a list");
    let owner = rows.iter().find(own).and_then(|row| row["owner"].as_u64()).expect("it has one") as usize;
    // Without an anycast address, the remote site keeps sending to the address of the node that dialled it.
    // The killed node is therefore restarted below.
    stop_all(cluster[owner - 1].take(), Signal::SIGKILL);
    let witness = if owner == 1 { 2 } else { 1 };
    fixture.until("another node owns it", || {
        let tunnels = fixture.json(witness, &["tunnels"]);
        let rows = tunnels.as_array().cloned().unwrap_or_default();
        rows.iter().filter(own).any(|row| row["owner"].as_u64() != Some(owner as u64))
    });
    cluster[owner - 1] = Some(fixture.start(owner as u8));
    // Wait longer than the timeout of three unanswered echoes.
    std::thread::sleep(std::time::Duration::from_secs(13));
    let after = site_status(&fixture, witness);
    assert_eq!((&after["state"], ids(&after)), (&before["state"], ids(&before)), "{}", fixture.logs());
    let remote_now = fixture.json(4, &["sessions"]);
    assert_eq!(ids(&remote[0]), ids(&remote_now[0]), "the remote session is unchanged");
    assert_eq!(fixture.counter(4, "ppp_renegotiations_total"), 0);

    // The remote site loses its state, and is dialled again.
    stop_all([far], Signal::SIGKILL);
    fs::remove_dir_all(fixture.path("4")).expect("the data directory");
    let _far = start_remote_site(&fixture, "");
    fixture.until("the site reconnects", || {
        let row = site_status(&fixture, witness);
        row["state"] == "up" && ids(&row) != ids(&before)
    });
    stop_all(cluster.into_iter().flatten(), Signal::SIGTERM);
}

#[test]
fn s_211_s_215_wrong_password_is_reported_and_mutual_dials_leave_one_session() {
    let fixture = TestCluster::new();
    let more = "peer_user = \"berlin\"\n[[lac]]\nname = \"berlin\"\nhost_name = \"far\"\nsecret = \"between two sites\"\n\
                [[user]]\nname = \"berlin\"\npassword = \"pw\"\n";
    fixture.configure_three(&site_section(&fixture, "guessed", more));
    let cluster = fixture.start_three();
    let _far = start_remote_site(&fixture, "");
    fixture.until("the status shows why the site is down", || {
        let row = site_status(&fixture, 1);
        row["last_end"].as_str().is_some_and(|text| text.contains("the remote site rejected the login"))
    });
    fixture.edit_three(|text| text.replace("guessed", "pw"));
    // The far end dials as well, at about the same time.
    let back = format!(
        "[[site]]\nname = \"munich\"\nendpoints = [\"{}\"]\nsecret = \"{SITE_SECRET}\"\nuser = \"berlin\"\npassword = \"pw\"\npeer_user = \"munich\"\n",
        fixture.address(1)
    );
    fixture.edit(4, |text| text.to_owned() + &back);
    let both = || (site_status(&fixture, 1)["state"].clone(), site_status(&fixture, 4)["state"].clone());
    let is_one = |both: &(Value, Value)| {
        (both.0 == "up" && both.1 == "called") || (both.0 == "called" && both.1 == "up")
    };
    fixture.until("one line is up, and both ends know it", || is_one(&both()));
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert!(is_one(&both()), "{:?}\n{}", both(), fixture.logs());
    let sessions = fixture.json(1, &["sessions"]);
    assert_eq!(sessions.as_array().map(Vec::len), Some(1), "{sessions}");
    assert!(!fixture.stdout(1, &["sites"]).contains("pw"));
    stop_all(cluster, Signal::SIGTERM);
}

#[test]
fn a_site_is_reached_by_an_outgoing_call_and_a_refusal_is_explained() {
    let fixture = TestCluster::new();
    fixture.configure_three(&site_section(&fixture, "pw", "call_number = \"0900\"\n"));
    let _far = start_remote_site(&fixture, "");
    fixture.edit(4, |text| text.replace("[[user]]", "called_numbers = [\"08*\"]\n[[user]]"));
    let cluster = fixture.start_three();
    fixture.until("the refusal is shown", || {
        let last_end = site_status(&fixture, 1)["last_end"].to_string();
        last_end.contains("invalid number, invalid destination (result 6): this LAC may not call this number")
    });
    fixture.edit_three(|text| text.replace("0900", "0800"));
    fixture.until("the site is up", || site_status(&fixture, 1)["state"] == "up");
    assert!(fixture.counter(4, "outgoing_calls_received_total") >= 2);
    stop_all(cluster, Signal::SIGTERM);
}
