//! The LAC of the cluster tests.

use std::net::UdpSocket;
use std::time::Duration;

use holdfast_host::process::WAIT_TIMEOUT;
use holdfast_lab::caller::ConnectedLac;
use holdfast_ppp_client::Client;
use holdfast_protocol::{Secret, SessionId, Settings};

use crate::fixture::{SECRET, TestCluster};

/// Creates a LAC with the tunnel ID `tunnel`, 1 or 2. Its subscribers' user names are `tunnel << 8 | call`.
/// It retransmits to an absent node for longer than any test runs.
pub(crate) fn connect_lac(target: &str, tunnel: u16) -> ConnectedLac {
    let own = if target.starts_with("127.") { "127.0.0.1:0" } else { "0.0.0.0:0" };
    let socket = UdpSocket::bind(own).expect("a local address");
    let target = format!("{target}:1701").parse().expect("an address");
    let settings = Settings {
        host_name: format!("lac-{tunnel}").into_bytes(),
        secret: Some(Secret::new(SECRET)),
        challenge: Some([7; 16]),
        hello_interval: Duration::from_secs(1),
        max_retransmits: 100,
        setup_timeout: WAIT_TIMEOUT,
        ..Settings::default()
    };
    ConnectedLac::open(socket, target, tunnel, settings).expect("a loopback socket")
}

/// Like [`connect_lac`], and waits until the tunnel to `node` is up.
pub(crate) fn open_tunnel(cluster: &TestCluster, node: u8, tunnel: u16) -> ConnectedLac {
    let mut caller = connect_lac(&cluster.address(node), tunnel);
    caller.until("the tunnel is up", |caller| caller.lac.established);
    caller
}

/// Places a call, and waits until its subscriber is online.
pub(crate) fn log_in(caller: &mut ConnectedLac, number: u16) -> SessionId {
    let call = caller.place_call(number);
    caller.until("the subscriber is online", |caller| caller.lac.call(call).client.is_up());
    call
}

/// Places a call whose subscriber has this user name.
pub(crate) fn place_call_as(caller: &mut ConnectedLac, number: u16, user: &str) -> SessionId {
    let call = caller.place_call(number);
    caller.lac.call(call).client = Client::new(user, number.into());
    call
}

/// Waits until a call is up or cleared.
pub(crate) fn until_decided(caller: &mut ConnectedLac, call: SessionId) {
    caller.until("the login is decided", |caller| {
        let call = caller.lac.call(call);
        call.client.is_up() || call.over
    });
}
