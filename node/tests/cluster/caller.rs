//! The LAC of the cluster tests.

use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use holdfast_host::process::PATIENCE;
use holdfast_protocol::{Secret, Settings};

use crate::site::SECRET;

pub use holdfast_lab::caller::ConnectedLac as Caller;

impl Caller {
    /// Of the tunnel with this id of the LAC's, 1 or 2; its subscribers are called by it and their call's number. It waits longer than
    /// any test for a node that is not there.
    pub fn new(target: &str, tunnel: u16) -> Self {
        let socket = UdpSocket::bind("127.0.0.1:0").expect("a loopback socket");
        let settings = Settings {
            host_name: format!("lac-{tunnel}").into_bytes(),
            secret: Some(Secret::new(SECRET)),
            challenge: Some([7; 16]),
            hello_interval: Duration::from_secs(1),
            max_retransmits: 100,
            setup_timeout: PATIENCE,
            ..Settings::default()
        };
        Self::open(socket, node(target), tunnel, settings).expect("a loopback socket")
    }

    pub fn send_to(&mut self, target: &str) {
        self.target = node(target);
    }

    /// Serves the line until something is so.
    pub fn until(&mut self, what: &str, mut happens: impl FnMut(&mut Self) -> bool) {
        let begun = Instant::now();
        while !happens(self) {
            assert!(
                begun.elapsed() < PATIENCE,
                "in vain: {what}: {:?}",
                self.lac.line.calls
            );
            self.turn();
        }
    }
}

fn node(address: &str) -> SocketAddr {
    format!("{address}:1701").parse().expect("an address")
}
