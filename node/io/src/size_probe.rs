//! Tests whether an unfragmented packet of some size reaches a neighbour. Like traceroute, it sends UDP to an unused
//! port and expects an ICMP error, which needs no privileges.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use socket2::{Domain, Socket, Type};

use crate::socket::set_option;

/// The first port of traceroute.
pub const PROBE_PORT: u16 = 33434;
/// A probe tests the link behind the first router, and goes no further.
const HOPS: u32 = 2;
const TRIES: usize = 3;
/// Routers send about one ICMP error per second.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether `to` confirms an IP packet of `size` bytes, or of the smallest size. Blocks.
pub fn arrives(to: IpAddr, size: u16) -> bool {
    let payload = vec![0; size.saturating_sub(if to.is_ipv4() { 28 } else { 48 }).into()];
    let exchange = |socket: &UdpSocket| socket.send(&payload).and_then(|_| socket.recv(&mut [0]));
    let is_confirmed = |socket: &UdpSocket| {
        exchange(socket).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
    };
    connect(SocketAddr::new(to, PROBE_PORT)).is_ok_and(|socket| (0..TRIES).any(|_| is_confirmed(&socket)))
}

fn connect(to: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::for_address(to), Type::DGRAM, None)?;
    if to.is_ipv4() {
        set_option(&socket, libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, libc::IP_PMTUDISC_DO)?;
        set_option(&socket, libc::IPPROTO_IP, libc::IP_TTL, HOPS)?;
    } else {
        set_option(&socket, libc::IPPROTO_IPV6, libc::IPV6_MTU_DISCOVER, libc::IPV6_PMTUDISC_DO)?;
        socket.set_unicast_hops_v6(HOPS)?;
    }
    socket.set_read_timeout(Some(REPLY_TIMEOUT))?;
    socket.connect(&to.into())?;
    Ok(socket.into())
}
