//! Reserves loopback ports for tests that run in parallel.

use std::io;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr as UnixAddress, UnixDatagram};
use std::sync::Mutex;

/// Below the kernel's ephemeral port range.
const PORTS: Range<u16> = 12_000..32_768;
const PORT_ATTEMPTS: u32 = 100;

/// A loopback port that is free for UDP and TCP, and that no other test takes while this process runs, even
/// while its node is down.
pub fn unused_port() -> io::Result<u16> {
    static CLAIMS: Mutex<Vec<UnixDatagram>> = Mutex::new(Vec::new());
    let claim = |port: u16| {
        let name = UnixAddress::from_abstract_name(format!("holdfast-testbed-port-{port}"))?;
        let claim = UnixDatagram::bind_addr(&name)?;
        UdpSocket::bind((Ipv4Addr::LOCALHOST, port))?;
        TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
        CLAIMS.lock().expect("the lock is not poisoned").push(claim);
        Ok(port)
    };
    let mut attempts = (0..PORT_ATTEMPTS).map(|_| claim(rand::random_range(PORTS)));
    attempts.find(io::Result::is_ok).unwrap_or_else(|| Err(io::Error::other("no free loopback port")))
}
