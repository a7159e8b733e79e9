//! Tests that the reason for every refusal appears in the log, and in `holdfast why` on another member.

use std::net::UdpSocket;

use holdfast_lab::caller::ConnectedLac;
use holdfast_ppp_client::Client;
use holdfast_protocol::{Secret, Settings};

use crate::fixture::{POOL, TestCluster, text};
use crate::mock_radius::{MockRadius, SECRET};
use crate::test_lac::connect_lac;

fn until_explained(cluster: &TestCluster, caller: &mut ConnectedLac, query: &str, reason: &str) {
    caller.until(reason, |_| {
        text(&cluster.holdfast(&["why", query, "--config", "3.toml"]).stdout).contains(reason)
            && (1..=3).any(|node| cluster.log(node).contains(reason))
    });
}

fn connected(cluster: &TestCluster) -> ConnectedLac {
    let mut caller = connect_lac(&cluster.address(1), 1);
    caller.until("the tunnel is up", |caller| caller.lac.established);
    caller
}

#[test]
fn why_explains_a_refused_login_call_tunnel_or_pseudowire() {
    let cluster = TestCluster::new();
    let radius = MockRadius::start(&cluster.address(0));
    let more = format!(
        "[l2tp]\nmax_sessions_per_tunnel = 1\n[[radius]]\naddress = '{}'\nauth_port = {}\nacct_port = 0\nsecret = '{SECRET}'\n\
         [[lac]]\nname = 'far'\nhost_name = 'far'\nsecret = 'right'\nversions = [2, 3]\n\
         [[pseudowire]]\nname = 'wire'\nlac = 'far'\ntrunk = 'absent0'\nvlan = 117\n",
        radius.access.ip(),
        radius.access.port(),
    );
    (1..=3).for_each(|node| cluster.configure(node, &[1, 2, 3], POOL, &more));
    let _daemons = cluster.start_three();

    let mut caller = connected(&cluster);
    let call = caller.place_call(1);
    caller.lac.call(call).client = Client::new("suspended-with-cause", 1);
    until_explained(&cluster, &mut caller, "suspended", "pay first; Error-Cause 501");

    caller.place_call(2);
    for (call, number) in [(3, "040-111"), (4, "040-222")] {
        caller.lac.line.calling_number = Some(number.into());
        caller.place_call(call);
        until_explained(&cluster, &mut caller, number, "session limit of the tunnel reached");
    }

    let settings =
        Settings { host_name: b"far".to_vec(), secret: Some(Secret::new("wrong")), ..Settings::default() };
    let mut far =
        ConnectedLac::open(UdpSocket::bind("127.0.0.1:0").unwrap(), caller.target, 3, settings).unwrap();
    until_explained(&cluster, &mut far, "wire", "secret");

    (1..=3).for_each(|node| cluster.edit(node, |file| file.replace("[l2tp]", "[l2tp]\nmax_tunnels = 1")));
    until_explained(&cluster, &mut connect_lac(&cluster.address(1), 2), "someone", "tunnel limit reached");
}
