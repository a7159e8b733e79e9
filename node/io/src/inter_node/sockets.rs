//! The UDP sockets over which a packet thread exchanges packets with other members.
//!
//! The receiving sockets join the `SO_REUSEPORT` group of the cluster port, so firewalls need no further
//! port. A classic BPF program gives each lane (the datagram stream of one sending thread) to one packet
//! thread. All other datagrams go to the group's first socket, so the members' heartbeats never queue behind
//! subscriber traffic.
//!
//! Each thread sends from its own source port. The receiver's GRO then never merges datagrams of different
//! lanes, and its NIC spreads the lanes over its queues.
//!
//! A thread has a connected socket for each member, because only such a socket keeps its transmit queue
//! (`netdev_pick_tx`). Otherwise the queue follows the thread from CPU to CPU, and datagrams overtake each other.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::BorrowedFd;

use socket2::{Domain, SockRef, Socket, Type};

use super::wire;
use crate::socket::{self, ShardSocket};
use crate::steering;

/// The sockets of one packet thread.
#[derive(Debug)]
pub(crate) struct Sockets {
    pub(crate) receiving: ShardSocket,
    pub(crate) sending: LocalEndpoint,
}

/// Opens the sockets of all packet threads. `cluster` must be the only socket of its group.
pub(crate) fn open(cluster: BorrowedFd<'_>, shards: usize) -> io::Result<Vec<Sockets>> {
    let cluster = SockRef::from(&cluster);
    let address = cluster.local_addr()?.as_socket();
    let address = address.ok_or(io::ErrorKind::AddrNotAvailable)?;
    let is_v6_only = address.is_ipv6() && cluster.only_v6()?;
    let local = LocalEndpoint { address, is_v6_only };
    let open = |shard| {
        let receiving = bind_receiving_socket(local.socket()?, address)?;
        // The group exists only when a second socket has joined, because `cluster` was bound without the option.
        if shard == 0 {
            let magic = u32::from_be_bytes(wire::MAGIC);
            socket::attach(&cluster, steering::by_lane(magic, wire::LANE_AT as u32, shards as u32))?;
        }
        Ok(Sockets { receiving, sending: local })
    };
    (0..shards).map(open).collect()
}

/// The address of the cluster port.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalEndpoint {
    address: SocketAddr,
    is_v6_only: bool,
}

impl LocalEndpoint {
    /// Opens a socket from a free port to a member.
    pub(super) fn connect(mut self, member: SocketAddr) -> io::Result<SendingSocket> {
        let socket = self.socket()?;
        // With Don't Fragment set, a probe shows whether the path carries full datagrams.
        socket::set_option(&socket, libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, libc::IP_PMTUDISC_PROBE)?;
        self.address.set_port(0);
        socket.bind(&self.address.into())?;
        socket.connect(&member.into())?;
        let socket = UdpSocket::from(socket);
        Ok(SendingSocket { is_segmented: set_segmented(&socket, true), socket })
    }

    fn socket(self) -> io::Result<Socket> {
        let socket = Socket::new(Domain::for_address(self.address), Type::DGRAM, None)?;
        socket.set_nonblocking(true)?;
        if self.address.is_ipv6() {
            // All sockets of a `SO_REUSEPORT` group must have the same value for this option.
            socket.set_only_v6(self.is_v6_only)?;
        }
        socket::enlarge_buffers(&socket)?;
        Ok(socket)
    }
}

/// A packet thread's socket to one member.
pub(super) struct SendingSocket {
    socket: UdpSocket,
    is_segmented: bool,
}

impl SendingSocket {
    /// Sends datagrams that lie back to back.
    pub(super) fn send(&mut self, datagrams: &[u8]) -> io::Result<()> {
        if self.is_segmented {
            match self.send_message(datagrams) {
                // The route uses IPsec, or an interface without checksum offload.
                Err(error) if error.raw_os_error() == Some(libc::EIO) => {
                    self.is_segmented = set_segmented(&self.socket, false);
                }
                result => return result,
            }
        }
        datagrams.chunks(wire::DATAGRAM).try_for_each(|datagram| self.send_message(datagram))
    }

    /// Tries twice, because a connected socket fails once after an ICMP error for an earlier datagram.
    fn send_message(&self, message: &[u8]) -> io::Result<()> {
        self.socket.send(message).or_else(|_| self.socket.send(message)).map(drop)
    }
}

/// Enables or disables UDP GSO on the socket. Returns whether GSO is now enabled.
fn set_segmented(socket: &UdpSocket, is_on: bool) -> bool {
    let size = if is_on { wire::DATAGRAM as libc::c_int } else { 0 };
    socket::set_option(&SockRef::from(socket), libc::SOL_UDP, libc::UDP_SEGMENT, size).is_ok() && is_on
}

fn bind_receiving_socket(socket: Socket, address: SocketAddr) -> io::Result<ShardSocket> {
    socket.set_reuse_port(true)?;
    socket::set_option(&socket, libc::SOL_SOCKET, libc::SO_RXQ_OVFL, 1)?;
    // If the kernel lacks UDP GRO, this was already logged for the L2TP sockets.
    let _ = socket::set_option(&socket, libc::SOL_UDP, libc::UDP_GRO, 1);
    socket.bind(&address.into())?;
    Ok(ShardSocket::new(address, socket))
}
