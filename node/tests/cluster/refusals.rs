//! Tests that the reason for every refusal appears in the log, and in `holdfast why` on another member.

use std::net::UdpSocket;

use holdfast_lab::caller::ConnectedLac;
use holdfast_protocol::{Secret, Settings};

use crate::fixture::TestCluster;
use crate::mock_radius::MockRadius;
use crate::test_lac::{connect_lac, open_tunnel, place_call_as};

fn until_explained(cluster: &TestCluster, caller: &mut ConnectedLac, query: &str, reason: &str) {
    caller.until(reason, |_| {
        cluster.stdout(3, &["why", query]).contains(reason)
            && (1..=3).any(|node| cluster.log(node).contains(reason))
    });
}

#[test]
fn why_explains_a_refused_login_call_tunnel_or_pseudowire() {
    let cluster = TestCluster::new();
    let radius = MockRadius::start(&cluster.address(0));
    let more = format!(
        "[l2tp]\nmax_sessions_per_tunnel = 1\n{}\
         [[lac]]\nname = 'far'\nhost_name = 'far'\nsecret = 'right'\nversions = [2, 3]\n\
         [[pseudowire]]\nname = 'wire'\nlac = 'far'\ntrunk = 'absent0'\nvlan = 117\n",
        radius.login_section(),
    );
    cluster.configure_three(&more);
    let _daemons = cluster.start_three();

    let mut caller = open_tunnel(&cluster, 1, 1);
    place_call_as(&mut caller, 1, "suspended-with-cause");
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

    cluster.edit_three(|file| file.replace("[l2tp]", "[l2tp]\nmax_tunnels = 1"));
    until_explained(&cluster, &mut connect_lac(&cluster.address(1), 2), "someone", "tunnel limit reached");
}
