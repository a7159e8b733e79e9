//! Asks the kernel for the path MTU to a LAC.
//!
//! The query uses a connected UDP socket, so the kernel looks up the route as it would for sending. It returns the MTU
//! of the route or its interface, or a lower one that path MTU discovery has found. No packet is sent.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::fd::AsRawFd;

use holdfast_dataplane::inner_mtu::UNLIMITED;
use libc::{c_int, socklen_t};
use nix::ifaddrs::{InterfaceAddress, getifaddrs};

use super::tun::{ioctl, new_ifreq};

/// Queries path MTUs. Caches one socket for each local address that LACs send to.
#[derive(Debug, Default)]
pub struct PathMtuQuery(Vec<(IpAddr, UdpSocket)>);

impl PathMtuQuery {
    /// Returns the path MTU from `local` to `peer` in bytes.
    ///
    /// # Errors
    /// There is no route, or `local` is not an address of this host.
    pub fn mtu(&mut self, local: Option<IpAddr>, peer: SocketAddr) -> io::Result<u16> {
        let local = local.filter(|local| local.is_ipv4() == peer.is_ipv4() && !local.is_unspecified());
        let Some(local) = local else {
            // Use a new socket each time, because a wildcard socket keeps the source address from its first
            // `connect`.
            let any: IpAddr = match peer {
                SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
                SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
            };
            return mtu(&UdpSocket::bind((any, 0))?, peer);
        };
        let at = match self.0.iter().position(|(address, _)| *address == local) {
            Some(at) => at,
            None => {
                self.0.push((local, UdpSocket::bind((local, 0))?));
                self.0.len() - 1
            }
        };
        mtu(&self.0[at].1, peer)
    }
}

/// Returns the MTU in bytes of the interface that has the local address `own`.
pub fn interface_mtu(own: IpAddr) -> Option<u16> {
    let has_address = |interface: &InterfaceAddress| {
        let address = interface.address.as_ref()?;
        let four = address.as_sockaddr_in().map(|address| IpAddr::V4(address.ip()));
        let six = address.as_sockaddr_in6().map(|address| IpAddr::V6(address.ip()));
        four.or(six).filter(|address| *address == own)
    };
    let interface = getifaddrs().ok()?.find(|interface| has_address(interface).is_some())?;
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).ok()?;
    let mut request = new_ifreq(&interface.interface_name);
    // SAFETY: SIOCGIFMTU takes an ifreq, and fills the union field that is read afterwards.
    let mtu = unsafe {
        ioctl(socket.as_raw_fd(), libc::SIOCGIFMTU, &mut request).ok()?;
        request.ifr_ifru.ifru_mtu
    };
    Some(u16::try_from(mtu).unwrap_or(UNLIMITED))
}

fn mtu(socket: &UdpSocket, peer: SocketAddr) -> io::Result<u16> {
    socket.connect(peer)?;
    let (level, name) = match peer {
        SocketAddr::V4(_) => (libc::IPPROTO_IP, libc::IP_MTU),
        SocketAddr::V6(_) => (libc::IPPROTO_IPV6, libc::IPV6_MTU),
    };
    let mut mtu: c_int = 0;
    let mut length = size_of::<c_int>() as socklen_t;
    // SAFETY: the pointers describe `mtu` and `length`, which live through the call.
    let result =
        unsafe { libc::getsockopt(socket.as_raw_fd(), level, name, (&raw mut mtu).cast(), &raw mut length) };
    if result == 0 { Ok(u16::try_from(mtu).unwrap_or(UNLIMITED)) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_and_interface_mtu_are_read_from_the_kernel() {
        let mut probe = PathMtuQuery::default();
        for loopback in ["127.0.0.1:1701", "[::1]:1701"] {
            let loopback: SocketAddr = loopback.parse().expect("an address");
            let mtu = [None, Some(loopback.ip())]
                .map(|local| probe.mtu(local, loopback).expect("there is a route"));
            assert!(mtu[0] >= 1280 && mtu[0] == mtu[1], "{mtu:?}");
        }
        let foreign = Some([192, 0, 2, 77].into());
        let loopback = "127.0.0.1:1701".parse().expect("an address");
        assert!(probe.mtu(foreign, loopback).is_err(), "not a local address");
        assert!(interface_mtu([127, 0, 0, 1].into()).is_some_and(|mtu| mtu >= 1280));
        assert_eq!(interface_mtu([192, 0, 2, 77].into()), None);
        assert_eq!(probe.0.len(), 2, "one socket per local address");
    }
}
