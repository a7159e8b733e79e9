//! The LAC of the cluster tests.

use std::net::UdpSocket;
use std::time::Duration;

use holdfast_host::process::WAIT_TIMEOUT;
use holdfast_lab::caller::ConnectedLac;
use holdfast_protocol::{Secret, Settings};

use crate::fixture::SECRET;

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
