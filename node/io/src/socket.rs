//! The L2TP sockets (RFC 2661 §8.1): one `SO_REUSEPORT` group per listen address, with one socket per shard,
//! and as many raw sockets for L2TPv3 over IP.
//!
//! A second daemon that sets `SO_REUSEPORT` would silently join the group. A plain bind without the option
//! therefore comes first, and fails if the port is in use. Sockets that are inherited from the previous
//! process are used as they are, so the port never closes.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use holdfast_protocol::v3::Transport;
use holdfast_protocol::v3::iana::IP_PROTOCOL;
use libc::c_int;
use socket2::{Domain, Protocol, Socket, Type};

use super::steering;

/// Requested size of each socket buffer in bytes, enough for about ten milliseconds at 4 Gb/s.
const BUFFER: usize = 4 << 20;

/// How many shards receive IP protocol 115. The kernel clones each packet for every raw socket that matches
/// its addresses, so the other shards get their packets from these, as counted in `shard_taken_over_total`.
const RAW_RECEIVERS_MAX: usize = 8;

/// Multicast groups that are reserved for documentation (RFC 6676), and so have no traffic.
const UNUSED_GROUP_V4: Ipv4Addr = Ipv4Addr::new(233, 252, 0, 1);
const UNUSED_GROUP_V6: Ipv6Addr = Ipv6Addr::new(0xff0e, 0, 0, 0, 0, 0xdb8, 0, 1);

/// A socket option from asm-generic/socket.h.
const SO_RCVMARK: c_int = 75;

/// Why the sockets could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum SocketError {
    /// Another process is already listening on the address.
    #[error(
        "UDP {address} is in use by another process (is another holdfast running?); stop that process or \
         listen on another address"
    )]
    AddressInUse {
        /// The listen address.
        address: SocketAddr,
    },
    /// The configuration lists the address twice.
    #[error("UDP {address} is listed twice")]
    Twice {
        /// The listen address.
        address: SocketAddr,
    },
    /// The host does not have the address.
    #[error("cannot listen on UDP {address}: this host does not have that address")]
    AddressNotAvailable {
        /// The listen address.
        address: SocketAddr,
    },
    /// The process may not use the port.
    #[error("cannot listen on UDP {address}: permission denied (privileged ports need CAP_NET_BIND_SERVICE)")]
    NotPermitted {
        /// The listen address.
        address: SocketAddr,
    },
    /// Any other I/O error.
    #[error("cannot listen on UDP {address}: {step}: {source}")]
    Io {
        /// The listen address.
        address: SocketAddr,
        /// The operation that failed.
        step: &'static str,
        /// The kernel's error.
        source: io::Error,
    },
}

/// One socket of one shard.
#[derive(Debug)]
pub(crate) struct ShardSocket {
    /// The listen address, which may be a wildcard. A raw socket for L2TPv3 over IP has port 0.
    pub address: SocketAddr,
    socket: Socket,
    /// The last seen value of the kernel's receive buffer overflow counter, which starts when the socket is
    /// opened and wraps.
    dropped: Cell<u32>,
}

impl ShardSocket {
    pub(super) fn new(address: SocketAddr, socket: Socket) -> Self {
        Self { address, dropped: Cell::new(dropped_so_far(&socket)), socket }
    }

    /// Returns the number of messages dropped since the previous call. `total` is the kernel's current
    /// overflow counter.
    pub(crate) fn newly_dropped(&self, total: u32) -> u64 {
        u64::from(total.wrapping_sub(self.dropped.replace(total)))
    }

    pub(crate) fn is_raw(&self) -> bool {
        holdfast_dataplane::header::transport(&self.address) == Transport::Ip
    }

    /// See [`set_fragmenting`].
    pub(crate) fn set_fragmenting(&self, size: Option<u16>) {
        set_fragmenting(&self.socket, self.address.is_ipv6(), size).expect("the option was set before");
    }

    /// See [`report_marks`].
    pub(crate) fn report_marks(&self) -> io::Result<()> {
        report_marks(&self.socket)
    }
}

impl AsFd for ShardSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

/// The bound L2TP sockets of all shards, with the steering program attached.
#[derive(Debug)]
pub struct SocketGroup {
    addresses: Vec<SocketAddr>,
    by_shard: Vec<Vec<ShardSocket>>,
    /// Whether any socket was inherited from the previous process.
    pub(super) is_adopted: bool,
}

impl SocketGroup {
    /// Opens `shards` (at least one) sockets for each address. Port 0 selects one free port for all shards.
    ///
    /// # Errors
    /// Returns the first error, and closes all sockets.
    pub fn open(listen: &[SocketAddr], shards: usize) -> Result<Self, SocketError> {
        Self::adopt(listen, shards, Vec::new())
    }

    /// Like [`Self::open`], but reuses the [`Self::descriptors`] inherited from the previous process, and
    /// opens only the missing sockets.
    ///
    /// # Errors
    /// Returns the first error.
    pub fn adopt(listen: &[SocketAddr], shards: usize, left: Vec<File>) -> Result<Self, SocketError> {
        let is_adopted = !left.is_empty();
        let mut left: Vec<Socket> = left.into_iter().map(|file| OwnedFd::from(file).into()).collect();
        let mut addresses = Vec::with_capacity(listen.len());
        for address in listen {
            if addresses.contains(address) {
                return Err(SocketError::Twice { address: *address });
            }
            let is_ours = find_bound_to(&left, *address).is_some();
            addresses.push(if is_ours { *address } else { check_address_is_free(*address)? });
        }
        let mut by_shard: Vec<Vec<ShardSocket>> = (0..shards).map(|_| Vec::new()).collect();
        let mut refused = None;
        for address in &addresses {
            for (shard, sockets) in by_shard.iter_mut().enumerate() {
                let socket = adopt_or_open(&mut left, *address)?;
                if shard == 0 {
                    attach_steering(&socket, *address, shards)?;
                }
                // GRO delivers many equally sized datagrams from one sender in one message.
                refused = refused.or(set_option(&socket, libc::SOL_UDP, libc::UDP_GRO, 1).err());
                sockets.push(ShardSocket::new(*address, socket));
            }
        }
        if let Some(error) = refused {
            tracing::warn!(
                %error,
                "the kernel does not support UDP_GRO (added in Linux 5.0): datagrams are received one at a \
                 time, which uses more CPU"
            );
        }
        Ok(Self { addresses, by_shard, is_adopted })
    }

    /// Adds raw sockets for L2TPv3 over IP protocol 115 at the same addresses. This needs `CAP_NET_RAW`.
    ///
    /// # Errors
    /// Returns the first error, and adds no socket.
    pub fn add_ip_transport(&mut self) -> io::Result<()> {
        let (shards, all) = (self.shards(), || self.addresses.iter().map(SocketAddr::ip));
        // A wildcard socket also gets the packets for the other addresses of its family.
        let is_covered = |ip: &IpAddr| {
            !ip.is_unspecified() && all().any(|any| any.is_unspecified() && any.is_ipv4() == ip.is_ipv4())
        };
        let mut opened = Vec::new();
        for ip in all().filter(|ip| !is_covered(ip)).collect::<BTreeSet<_>>() {
            let receivers = shards.min(RAW_RECEIVERS_MAX);
            for shard in 0..receivers {
                let filter =
                    steering::raw_socket_filter(shard as u32, receivers as u32, shards as u32, ip.is_ipv6());
                opened.push((shard, open_raw(ip, filter)?));
            }
            for shard in receivers..shards {
                opened.push((shard, open_raw_for_sending(ip)?));
            }
            // Add a socket that drops everything, and so never fills up. The kernel answers "protocol
            // unreachable" if all sockets are full, as they are during a restart, when only the keeper
            // process holds them.
            opened.push((0, open_raw(ip, steering::drop_all())?));
        }
        opened.into_iter().for_each(|(shard, socket)| self.by_shard[shard].push(socket));
        Ok(())
    }

    /// Returns the listen addresses in configuration order.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Returns the number of shards.
    pub fn shards(&self) -> usize {
        self.by_shard.len()
    }

    /// Returns all sockets in the order in which they joined their groups. The kernel's steering depends on
    /// this order.
    pub fn descriptors(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.by_shard.iter().flatten().map(AsFd::as_fd)
    }

    /// Returns the sockets of each shard, one per listen address.
    pub(crate) fn into_shards(self) -> Vec<Vec<ShardSocket>> {
        self.by_shard
    }
}

/// An unbound socket for IP protocol 115, in the family of `address`. It needs `CAP_NET_RAW`.
pub fn raw_socket(address: SocketAddr) -> io::Result<Socket> {
    let protocol = Protocol::from(c_int::from(IP_PROTOCOL));
    super::process::host::with_raw_sockets(|| {
        Socket::new(Domain::for_address(address), Type::RAW, Some(protocol))
    })
}

fn open_raw(ip: IpAddr, filter: Vec<libc::sock_filter>) -> io::Result<ShardSocket> {
    let address = SocketAddr::new(ip, 0);
    let socket = raw_socket(address)?;
    set_filter(&socket, filter)?;
    socket.set_nonblocking(true)?;
    set_options(&socket, ip.is_ipv6())?;
    socket.bind(&address.into())?;
    Ok(ShardSocket::new(address, socket))
}

/// Opens a raw socket that sends like any other, but whose addresses match no packet from a LAC.
fn open_raw_for_sending(ip: IpAddr) -> io::Result<ShardSocket> {
    let opened = open_raw(ip, steering::drop_all())?;
    // Connecting would fix the source address of a wildcard socket. Binding it to a group does not.
    let bind = |group: IpAddr| opened.socket.bind(&SocketAddr::new(group, 0).into());
    match ip {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => bind(UNUSED_GROUP_V4.into())?,
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => bind(UNUSED_GROUP_V6.into())?,
        _ => opened.socket.connect(&opened.address.into())?,
    }
    Ok(opened)
}

pub(super) fn set_filter(socket: &Socket, mut filter: Vec<libc::sock_filter>) -> io::Result<()> {
    set_option(socket, libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, program(&mut filter))
}

/// With a `size`, the kernel fragments a datagram that exceeds its route's MTU or, in IPv6, that size.
/// Without one, it refuses a datagram that exceeds the interface's MTU. In both cases it sets no DF bit.
pub(crate) fn set_fragmenting(socket: &Socket, ipv6: bool, size: Option<u16>) -> io::Result<()> {
    const IPV6_MTU_MIN: u16 = 1280;
    // Both families use the same values.
    let mode = size.map_or(libc::IP_PMTUDISC_INTERFACE, |_| libc::IP_PMTUDISC_DONT);
    if !ipv6 {
        return set_option(socket, libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, mode);
    }
    let size = libc::c_int::from(size.map_or(0, |size| size.max(IPV6_MTU_MIN)));
    set_option(socket, libc::IPPROTO_IPV6, libc::IPV6_MTU, size)?;
    set_option(socket, libc::IPPROTO_IPV6, libc::IPV6_MTU_DISCOVER, mode)
}

fn program(instructions: &mut [libc::sock_filter]) -> libc::sock_fprog {
    libc::sock_fprog { len: instructions.len() as u16, filter: instructions.as_mut_ptr() }
}

fn find_bound_to(sockets: &[Socket], address: SocketAddr) -> Option<usize> {
    let bound = |socket: &Socket| socket.local_addr().ok()?.as_socket();
    sockets.iter().position(|socket| bound(socket) == Some(address))
}

fn adopt_or_open(left: &mut Vec<Socket>, address: SocketAddr) -> Result<Socket, SocketError> {
    let Some(at) = find_bound_to(left, address) else {
        let socket = open(address, true)?;
        return bind(&socket, address).map(|()| socket);
    };
    // Set the options again, because a different release may have created the socket.
    set_options(&left[at], address.is_ipv6()).map_err(|source| SocketError::Io {
        address,
        step: "socket options",
        source,
    })?;
    Ok(left.remove(at))
}

/// Reads the socket's drop counter, which can be above zero for an inherited socket.
fn dropped_so_far(socket: &Socket) -> u32 {
    let mut meminfo = [0u32; libc::SK_MEMINFO_DROPS as usize + 1];
    let (at, mut length) = (meminfo.as_mut_ptr().cast(), size_of_val(&meminfo) as libc::socklen_t);
    // SAFETY: the kernel writes at most `length` bytes, and none if the call fails.
    unsafe { libc::getsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_MEMINFO, at, &raw mut length) };
    meminfo[libc::SK_MEMINFO_DROPS as usize]
}

/// Checks that the address is free by binding briefly without SO_REUSEPORT. Returns the address with its
/// actual port.
fn check_address_is_free(address: SocketAddr) -> Result<SocketAddr, SocketError> {
    let socket = open(address, false)?;
    bind(&socket, address)?;
    let bound =
        socket.local_addr().map_err(|source| SocketError::Io { address, step: "getsockname", source })?;
    Ok(bound.as_socket().unwrap_or(address))
}

fn bind(socket: &Socket, address: SocketAddr) -> Result<(), SocketError> {
    socket.bind(&address.into()).map_err(|source| match source.kind() {
        io::ErrorKind::AddrInUse => SocketError::AddressInUse { address },
        io::ErrorKind::AddrNotAvailable => SocketError::AddressNotAvailable { address },
        io::ErrorKind::PermissionDenied => SocketError::NotPermitted { address },
        _ => SocketError::Io { address, step: "bind", source },
    })
}

fn open(address: SocketAddr, reuse_port: bool) -> Result<Socket, SocketError> {
    let fail = |step| move |source| SocketError::Io { address, step, source };
    let domain = Domain::for_address(address);
    let socket = Socket::new(domain, Type::DGRAM, Some(Protocol::UDP)).map_err(fail("socket"))?;
    socket.set_nonblocking(true).map_err(fail("O_NONBLOCK"))?;
    if address.is_ipv6() {
        // IPv4 has separate sockets, because the steering program would use the wrong header offset for
        // IPv4-mapped traffic.
        socket.set_only_v6(true).map_err(fail("IPV6_V6ONLY"))?;
    }
    socket.set_reuse_port(reuse_port).map_err(fail("SO_REUSEPORT"))?;
    if reuse_port {
        set_options(&socket, address.is_ipv6()).map_err(fail("socket options"))?;
    }
    Ok(socket)
}

fn set_options(socket: &Socket, ipv6: bool) -> io::Result<()> {
    // PKTINFO: the listen address may be a wildcard, and a reply must come from the address that the request
    // was sent to.
    // MTU_DISCOVER = INTERFACE: the kernel does not fragment, sets no DF, and ignores ICMP "fragmentation
    // needed", which is easy to forge. Oversized packets are fragmented before encapsulation. Other ICMP
    // errors never reach an unconnected socket without IP_RECVERR.
    // TOS: needed to copy outer ECN marks to the inner packet.
    if ipv6 {
        set_option(socket, libc::IPPROTO_IPV6, libc::IPV6_RECVPKTINFO, 1)?;
        set_option(socket, libc::IPPROTO_IPV6, libc::IPV6_RECVTCLASS, 1)?;
    } else {
        set_option(socket, libc::IPPROTO_IP, libc::IP_PKTINFO, 1)?;
        set_option(socket, libc::IPPROTO_IP, libc::IP_RECVTOS, 1)?;
    }
    set_fragmenting(socket, ipv6, None)?;
    // Report the receive buffer overflow counter with each message.
    set_option(socket, libc::SOL_SOCKET, libc::SO_RXQ_OVFL, 1)?;
    enlarge_buffers(socket)
}

/// Enlarges the send and receive buffers. Without CAP_NET_ADMIN, the size is capped at limits such as
/// `net.core.rmem_max`.
pub(super) fn enlarge_buffers(socket: &Socket) -> io::Result<()> {
    if set_option(socket, libc::SOL_SOCKET, libc::SO_RCVBUFFORCE, BUFFER as c_int).is_err() {
        socket.set_recv_buffer_size(BUFFER)?;
    }
    if set_option(socket, libc::SOL_SOCKET, libc::SO_SNDBUFFORCE, BUFFER as c_int).is_err() {
        socket.set_send_buffer_size(BUFFER)?;
    }
    Ok(())
}

/// Makes the kernel report the packet mark of each received message. This needs Linux 5.19.
pub(super) fn report_marks(socket: &Socket) -> io::Result<()> {
    set_option(socket, libc::SOL_SOCKET, SO_RCVMARK, 1)
}

/// Attaches the steering program to the group of `socket`. Until all sockets have joined, the kernel
/// distributes datagrams for the missing sockets by hash, and the receiving shards forward them.
fn attach_steering(socket: &Socket, address: SocketAddr, shards: usize) -> Result<(), SocketError> {
    let program = steering::program(shards as u32, address.is_ipv6());
    attach(socket, program).map_err(|source| SocketError::Io {
        address,
        step: "SO_ATTACH_REUSEPORT_CBPF",
        source,
    })
}

/// Sets the program that selects a socket in the `SO_REUSEPORT` group of `socket`.
pub(super) fn attach(socket: &Socket, mut instructions: Vec<libc::sock_filter>) -> io::Result<()> {
    set_option(socket, libc::SOL_SOCKET, libc::SO_ATTACH_REUSEPORT_CBPF, program(&mut instructions))
}

pub(super) fn set_option<T: Copy>(socket: &Socket, level: c_int, name: c_int, value: T) -> io::Result<()> {
    // SAFETY: the pointer and the length describe `value`, which outlives the call. Any memory that `value`
    // points to (the instructions of a `program`) also outlives the call, and the kernel copies it.
    let result = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            level,
            name,
            (&raw const value).cast(),
            size_of::<T>() as libc::socklen_t,
        )
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use holdfast_protocol::TunnelId;
    use std::net::UdpSocket;

    fn open_on(address: &str, shards: usize) -> SocketGroup {
        SocketGroup::open(&[address.parse().expect("an address")], shards).expect("loopback sockets")
    }

    /// Waits for a datagram, and returns the shard whose socket received it.
    fn receiving_shard(group: &SocketGroup) -> Option<usize> {
        let mut buffer = [std::mem::MaybeUninit::uninit(); 64];
        (0..200).find_map(|_| {
            let found = group.by_shard.iter().position(|sockets| sockets[0].socket.recv(&mut buffer).is_ok());
            if found.is_none() {
                std::thread::sleep(std::time::Duration::from_millis(1));
            }
            found
        })
    }

    fn assert_steering(listen: &str) {
        let group = open_on(listen, 3);
        let sender = UdpSocket::bind(listen).expect("a loopback socket");
        for id in [1u16, 2, 3, 0x0100, 0x0102, 0x1234, 0xffff, 0xff00, 0x00ff] {
            let [high, low] = id.to_be_bytes();
            let bare = [0, 2, high, low, 0, 1, 0xff];
            let with_length = [0xc8, 2, 0, 12, high, low, 0, 0, 0, 0, 0, 0];
            let expected = TunnelId::new(id).expect("not zero").shard(3);
            for datagram in [&bare[..], &with_length[..]] {
                sender.send_to(datagram, group.addresses()[0]).expect("send on loopback");
                assert_eq!(receiving_shard(&group), Some(expected), "{id:#06x}");
            }
        }
        let sccrq = [0xc8, 2, 0, 12, 0, 0, 0, 0, 0, 0, 0, 0];
        for _ in 0..4 {
            let sender = UdpSocket::bind(listen).expect("a loopback socket");
            sender.send_to(&sccrq, group.addresses()[0]).expect("send on loopback");
            let port = sender.local_addr().expect("a bound socket").port();
            assert_eq!(receiving_shard(&group), Some(usize::from(port) % 3));
        }
    }

    #[test]
    fn kernel_steers_ipv4_datagrams_to_the_right_shard() {
        assert_steering("127.0.0.1:0");
    }

    #[test]
    fn kernel_steers_ipv6_datagrams_to_the_right_shard() {
        assert_steering("[::1]:0");
    }

    #[test]
    fn drop_count_handles_counter_wraparound() {
        let group = open_on("127.0.0.1:0", 1);
        let socket = &group.by_shard[0][0];
        let dropped = [3, 3, u32::MAX, 1].map(|total| socket.newly_dropped(total));
        assert_eq!(dropped, [3, 0, u64::from(u32::MAX) - 3, 2]);
    }

    #[test]
    fn second_daemon_gets_address_in_use_error() {
        let group = open_on("127.0.0.1:0", 2);
        let taken = group.addresses()[0];
        let error = SocketGroup::open(&[taken], 2).expect_err("it is taken");
        assert_matches!(error, SocketError::AddressInUse { address } if address == taken);
        assert!(error.to_string().contains(&taken.to_string()));
        let wildcard = SocketAddr::new([0, 0, 0, 0].into(), taken.port());
        assert_matches!(SocketGroup::open(&[wildcard], 1), Err(SocketError::AddressInUse { .. }));
    }

    #[test]
    fn an_address_that_is_listed_twice_is_refused() {
        let free = open_on("127.0.0.1:0", 1).addresses()[0];
        let error = SocketGroup::open(&[free, free], 1).expect_err("twice the same");
        assert_matches!(error, SocketError::Twice { address } if address == free);
    }

    #[test]
    fn non_local_listen_address_is_reported() {
        let foreign = "192.0.2.77:1701".parse().expect("an address");
        let error = SocketGroup::open(&[foreign], 1).expect_err("not ours");
        assert_matches!(error, SocketError::AddressNotAvailable { address } if address == foreign);
    }

    #[test]
    #[ignore = "needs root: run by the test command"]
    fn few_shards_receive_ip_protocol_115_and_all_send_it() {
        crate::test_namespace::enter_namespace();
        let mut netlink = crate::netlink::Netlink::open().expect("a netlink socket");
        netlink.set_link(1, true).expect("the loopback interface");
        for addresses in [["0.0.0.0", "192.0.2.1", "192.0.2.2"], ["::", "2001:db8::1", "2001:db8::2"]] {
            let [any, lns, lac] = addresses.map(|ip| SocketAddr::new(ip.parse().expect("an address"), 0));
            for address in [lns, lac] {
                netlink.add_address(1, address.ip()).expect("a new address");
                wait_until_local(address);
            }
            for listen in [any, lns] {
                assert_raw_exchange(listen, lns, lac);
            }
        }
    }

    /// Linux adds the local route of a new IPv6 address in the background, even without duplicate address detection.
    fn wait_until_local(address: SocketAddr) {
        let socket = std::net::UdpSocket::bind(address).expect("a free port");
        socket.set_read_timeout(Some(std::time::Duration::from_millis(10))).expect("an option");
        let echo = || socket.send_to(&[0], socket.local_addr()?).and_then(|_| socket.recv(&mut [0]));
        assert!((0..3_000).any(|_| echo().is_ok()), "{address} receives nothing");
    }

    fn assert_raw_exchange(listen: SocketAddr, lns: SocketAddr, lac: SocketAddr) {
        const SHARDS: usize = 20;
        let mut group = SocketGroup::open(&[listen], SHARDS).expect("a free port");
        group.add_ip_transport().expect("root may open raw sockets");
        let raw = |shard: usize| &group.by_shard[shard][1].socket;
        let peer = open_raw(lac.ip(), steering::accept_all()).expect("a raw socket").socket;
        let next_sender = |socket: &Socket| {
            socket.set_nonblocking(false).expect("an option");
            socket.set_read_timeout(Some(std::time::Duration::from_secs(30))).expect("an option");
            let received = socket.recv_from(&mut [std::mem::MaybeUninit::uninit(); 64]);
            received.expect("a packet").1.as_socket()
        };
        for tunnel in 1..=40 {
            peer.send_to(&[0, tunnel, 0, 1], &lns.into()).expect("a route");
            assert_eq!(next_sender(raw(usize::from(tunnel) % SHARDS % RAW_RECEIVERS_MAX)), Some(lac));
        }
        // Without its filter, a socket shows whether it gets a clone.
        let last = raw(SHARDS - 1);
        set_filter(last, steering::accept_all()).expect("a filter");
        peer.send_to(&[0, 1, 0, 1], &lns.into()).expect("a route");
        assert_eq!(next_sender(raw(1)), Some(lac));
        assert!(last.peek_sender().is_err(), "{listen} got a clone");
        for shard in 0..SHARDS {
            raw(shard).send_to(&[0, 1, 0, 1], &lac.into()).expect("a route");
            // The route to a local address has that address as its source.
            assert_eq!(next_sender(&peer), Some(if listen == lns { lns } else { lac }));
        }
    }
}
