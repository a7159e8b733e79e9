//! Tests of `[login]` in a cluster: one session per user, default pools, and the user name in
//! Access-Requests.

mod billing_systems;
mod unverified;

use holdfast_lab::caller::ConnectedLac;
use holdfast_protocol::SessionId;

use crate::fixture::TestCluster;
use crate::mock_radius::MockRadius;
use crate::test_lac::open_tunnel;

const CALL: SessionId = SessionId::new(1).expect("not zero");

/// Dials as user 257, and returns once the subscriber is online or rejected. Meanwhile, it keeps polling
/// `online`, a LAC that is already connected.
fn dial(cluster: &TestCluster, node: u8, mut online: Option<&mut ConnectedLac>) -> ConnectedLac {
    let mut caller = open_tunnel(cluster, node, 1);
    caller.place_call(CALL.get());
    caller.until("the login is decided", |caller| {
        online.iter_mut().for_each(|other| other.step());
        is_up(caller) || caller.lac.line.calls[&CALL].over
    });
    caller
}

fn is_up(caller: &ConnectedLac) -> bool {
    let call = &caller.lac.line.calls[&CALL];
    call.client.is_up() && !call.over
}

#[test]
fn a_second_login_at_another_node_is_rejected_or_replaces_the_first() {
    let cluster = TestCluster::new();
    let more = "[login]\nduplicate = \"refuse\"\npool = \"q\"\n\
                [[pool]]\nname = \"q\"\ndefault = false\nprefixes = [\"10.99.0.0/24\"]\n";
    cluster.configure_three(more);
    let _daemons = cluster.start_three();
    let mut first = dial(&cluster, 1, None);
    assert_eq!(first.lac.line.calls[&CALL].client.address().octets()[..2], [10, 99]);
    assert!(!is_up(&dial(&cluster, 2, Some(&mut first))));
    assert!(is_up(&first));

    cluster.edit_three(|text| text.replace("\"refuse\"", "\"replace\""));
    assert!(is_up(&dial(&cluster, 3, Some(&mut first))));
    first.until("the first session ends", |first| !is_up(first));
}

#[test]
fn access_request_has_the_user_name_with_the_default_realm() {
    let cluster = TestCluster::new();
    let server = MockRadius::start(&cluster.address(0));
    let more = format!("[login]\ndefault_realm = \"isp.example\"\n{}", server.login_section());
    cluster.configure_three(&more);
    let _daemons = cluster.start_three();
    assert!(is_up(&dial(&cluster, 1, None)));
    assert_eq!(server.requested_users(), [b"257@isp.example"]);
}
