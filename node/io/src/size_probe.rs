//! Tests whether an unfragmented packet of some size reaches a neighbour. Like traceroute, it sends UDP to an unused
//! port and expects an ICMP error, which needs no privileges.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::ops::Range;
use std::time::Duration;

use socket2::{Domain, Socket, Type};

use crate::socket::set_option;

/// The first port of traceroute.
pub const PROBE_PORT: u16 = 33434;
/// A probe tests the link behind the first router, and goes no further.
const HOPS: u32 = 2;
/// Routers send about one ICMP error per second, which all members compete for.
const ROUNDS: usize = 12;
/// Varies, so that the members do not always ask in the same order.
const PAUSE_MS: Range<u64> = 400..1000;
/// One such round can be chance: the rate limit may allow the next error just between the two packets.
const ROUNDS_WITH_ONLY_SMALL: usize = 3;

/// Which packets a neighbour has confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confirmed {
    FullSize,
    OnlySmall,
    Nothing,
}

/// Sends IP packets of `size` bytes, each directly followed by a small one. A rate limit then drops the answer to the
/// small one first, so it cannot look like a small MTU. Blocks.
pub fn probe(to: IpAddr, size: u16) -> Confirmed {
    let payload = vec![0; size.saturating_sub(if to.is_ipv4() { 28 } else { 48 }).into()];
    let to = SocketAddr::new(to, PROBE_PORT);
    let (Ok(large), Ok(small)) = (connect(to), connect(to)) else { return Confirmed::Nothing };
    let is_refused = |error: io::Error| error.kind() == ErrorKind::ConnectionRefused;
    let mut only_small = 0;
    for _ in 0..ROUNDS {
        _ = large.set_read_timeout(Some(Duration::from_millis(rand::random_range(PAUSE_MS))));
        let sent = large.send(&payload);
        _ = small.send(&[]);
        if sent.and_then(|_| large.recv(&mut [0])).is_err_and(is_refused) {
            return Confirmed::FullSize;
        }
        only_small += usize::from(small.take_error().ok().flatten().is_some_and(is_refused));
        if only_small == ROUNDS_WITH_ONLY_SMALL {
            return Confirmed::OnlySmall;
        }
    }
    Confirmed::Nothing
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
    socket.connect(&to.into())?;
    Ok(socket.into())
}
