//! RADIUS over UDP. The sockets are not connected, because a connected socket would keep using the source address of a
//! failed uplink.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::radius::client::EndpointId;
use holdfast_aaa::radius::packet::MAX_PACKET_LEN;
use tokio::net::UdpSocket;
use tokio::sync::mpsc;

use super::SocketEvent;

/// Opens a socket for `server` on an unpredictable port. The kernel selects the source address for each
/// packet from the current route.
pub(super) fn open(server: SocketAddr) -> io::Result<UdpSocket> {
    let local: SocketAddr = match server {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = std::net::UdpSocket::bind(local)?;
    socket.set_nonblocking(true)?;
    UdpSocket::from_std(socket)
}

/// Forwards datagrams from `server` to the client, until the client stops.
pub(super) async fn receive(
    socket: Arc<UdpSocket>,
    server: SocketAddr,
    (endpoint, id): (EndpointId, u16),
    arrivals: mpsc::Sender<SocketEvent>,
) {
    // One octet more than the longest RADIUS packet. A datagram that fills the buffer was truncated and fails
    // to parse.
    let mut buffer = [0; MAX_PACKET_LEN + 1];
    loop {
        match socket.recv_from(&mut buffer).await {
            Ok((_, from)) if (from.ip(), from.port()) != (server.ip(), server.port()) => {}
            Ok((length, _)) => {
                let octets = buffer[..length].to_vec();
                let reply = SocketEvent::Reply { endpoint, socket: id, octets };
                if arrivals.send(reply).await.is_err() {
                    return;
                }
            }
            // An ICMP error is unauthenticated, so keep receiving. The sleep prevents a busy loop.
            Err(_) => tokio::time::sleep(Duration::from_millis(1)).await,
        }
    }
}
