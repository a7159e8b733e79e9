//! Tests that send packets through real interfaces and check that they arrive.

use std::os::fd::{FromRawFd, OwnedFd};
use std::time::Duration;

use nix::net::if_::if_nametoindex;
use nix::sys::socket::sockopt::{RcvBufForce, ReceiveTimeout};
use nix::sys::socket::{MsgFlags, setsockopt};
use nix::sys::time::{TimeVal, TimeValLike};

use super::*;

/// Receive buffer size in bytes. Linux 6.1 charges about 2,000 bytes per frame.
const RECEIVE_BUFFER: usize = 4 << 20;

/// Opens a packet socket on an interface, with a receive timeout of one second.
pub(super) fn raw_socket(interface: &str) -> OwnedFd {
    let index = if_nametoindex(interface).expect("the interface exists") as i32;
    let protocol = (libc::ETH_P_ALL as u16).to_be();
    // SAFETY: the descriptor is new, and the address is valid during the bind call.
    let socket = unsafe {
        let socket = libc::socket(libc::AF_PACKET, libc::SOCK_RAW | libc::SOCK_CLOEXEC, protocol.into());
        assert!(socket >= 0, "root may have a packet socket");
        let mut address: libc::sockaddr_ll = std::mem::zeroed();
        address.sll_family = libc::AF_PACKET as u16;
        (address.sll_protocol, address.sll_ifindex) = (protocol, index);
        let length = size_of_val(&address) as u32;
        assert_eq!(libc::bind(socket, (&raw const address).cast(), length), 0);
        OwnedFd::from_raw_fd(socket)
    };
    setsockopt(&socket, RcvBufForce, &RECEIVE_BUFFER).expect("root may have a larger buffer");
    let timeout = TimeVal::seconds(1);
    setsockopt(&socket, ReceiveTimeout, &timeout).expect("a timeout");
    socket
}

/// Counts the frames that end with `ending`, until none has arrived for a second.
fn count_arrivals(socket: &OwnedFd, ending: &[u8]) -> u64 {
    let (mut buffer, mut count) = ([0; 2048], 0);
    while let Ok(length) = nix::sys::socket::recv(socket.as_raw_fd(), &mut buffer, MsgFlags::empty()) {
        count += u64::from(buffer[..length].ends_with(ending));
    }
    count
}

#[test]
#[ignore = "needs root: run by the test command"]
fn packets_are_forwarded_and_counted_until_the_session_ends() {
    const PACKETS: u64 = 150;
    build_network();
    let (lac, isp) = (raw_socket("lac"), raw_socket("isp"));
    let fast = start_with(config(&interfaces()), XdpRestartState::default());
    let entry = ipv4_session();
    let carrier = tunnel(4);
    fast.update(TableUpdate::Tunnel(carrier.clone()));
    fast.update(TableUpdate::Session(entry.clone()));
    assert_eq!(fast.sessions(), 1);
    // Wait for the start of the thread that renews the XDP program's forwarding deadline.
    std::thread::sleep(Duration::from_millis(100));

    let packet = udp(false, 4000, 7, 50);
    let frame = upstream(&packet);
    let send = || {
        for _ in 0..PACKETS {
            nix::unistd::write(&lac, &frame).expect("the frame is sent");
        }
        count_arrivals(&isp, &packet[20..])
    };
    let octets = PACKETS * packet.len() as u64;
    let received = || (entry.shared.totals().received_packets, entry.shared.totals().received_octets);
    assert_eq!((send(), received()), (PACKETS, (PACKETS, octets)), "{:?}", fast.counted());

    // The session and its tunnel are marked as alive, although no packet thread has seen their traffic.
    let is_heard = (0..600).any(|_| {
        std::thread::sleep(Duration::from_millis(100));
        entry.shared.last_received().and(carrier.shared.last_received()).is_some()
    });
    assert!(is_heard);

    // A changed session keeps its counters, and a removed session is no longer forwarded.
    fast.update(TableUpdate::Session(SessionEntry { mss_clamp: false, ..entry.clone() }));
    assert_eq!((send(), received()), (PACKETS, (2 * PACKETS, 2 * octets)));
    fast.update(TableUpdate::RemoveSession(entry.tunnel, entry.session));
    assert_eq!((send(), received()), (0, (2 * PACKETS, 2 * octets)));
}
