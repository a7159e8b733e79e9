//! Raw Ethernet frames for the tests of pseudowires. The host's kernel may lack VLAN interfaces, so [`VlanPort`]
//! adds the VLAN tags.

use std::io::Read;
use std::net::IpAddr;
use std::process::Stdio;

use holdfast_api::EthernetInfo;
use holdfast_host::{Error, Result};
use holdfast_io::trunk::link_address;
use socket2::{Domain, SockFilter, Socket, Type};

use super::error::expect_that;
use super::namespace::Namespace;
use super::process::ProcessGroup;
use crate::topology::Veth;

pub type Mac = [u8; 6];

pub const BROADCAST: Mac = [0xff; 6];

/// IEEE's EtherType for local experiments.
const TYPE: [u8; 2] = [0x88, 0xb5];

/// Sends and receives the frames of one VLAN on an interface, or its untagged frames.
#[derive(Debug)]
pub struct VlanPort {
    socket: Socket,
    vlan: Option<u16>,
}

impl VlanPort {
    pub fn open(namespace: &Namespace, interface: &str, vlan: Option<u16>) -> Result<Self> {
        // Accept only frames from which the kernel has stripped this VLAN tag, or only untagged frames
        // (linux/filter.h).
        let (offset, wanted) = vlan.map_or((48, 0), |vlan| (44, vlan.into()));
        let filter = [
            SockFilter::new(0x20, 0, 0, (libc::SKF_AD_OFF + offset).cast_unsigned()),
            SockFilter::new(0x15, 0, 1, wanted),
            SockFilter::new(0x06, 0, 0, u32::MAX),
            SockFilter::new(0x06, 0, 0, 0),
        ];
        let open = || {
            let socket = Socket::new(Domain::PACKET, Type::RAW.nonblocking(), None)?;
            socket.attach_filter(&filter)?;
            socket.set_recv_buffer_size(1 << 22)?;
            socket.bind(&link_address(nix::net::if_::if_nametoindex(interface)?))?;
            std::io::Result::Ok(socket)
        };
        let socket = namespace.enter(open)?.map_err(Error::unmet)?;
        Ok(Self { socket, vlan })
    }

    /// Sets the receive buffer size, overriding the host's limit.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<()> {
        use nix::sys::socket::{setsockopt, sockopt};
        setsockopt(&self.socket, sockopt::RcvBufForce, &bytes).map_err(Error::unmet)
    }

    /// Sends a frame with the port's VLAN tag. Errors count as packet loss.
    pub fn send(&self, frame: &[u8]) {
        let _ = self.socket.send(&self.vlan.map_or_else(|| frame.to_vec(), |vlan| tagged(frame, vlan)));
    }

    /// The next frame, without the port's tag.
    pub fn receive(&self) -> Option<Vec<u8>> {
        let mut frame = vec![0; 10_000];
        let length = (&self.socket).read(&mut frame).ok()?;
        frame.truncate(length);
        Some(frame)
    }
}

/// A test frame of `length` bytes that carries a number.
pub fn frame(to: Mac, from: Mac, number: u32, length: usize) -> Vec<u8> {
    let mut frame = [&to[..], &from, &TYPE, &number.to_be_bytes()].concat();
    frame.resize(length, 0x5a);
    frame
}

/// The source and the number of a test frame.
pub fn read(frame: &[u8]) -> Option<(Mac, u32)> {
    let number = frame.get(12..)?.strip_prefix(&TYPE)?.first_chunk()?;
    Some((*frame[6..].first_chunk()?, u32::from_be_bytes(*number)))
}

/// The frame with one more 802.1Q tag.
pub fn tagged(frame: &[u8], vlan: u16) -> Vec<u8> {
    [&frame[..12], &[0x81, 0x00], &vlan.to_be_bytes(), &frame[12..]].concat()
}

/// Connects two namespaces with a veth pair whose MTU allows two VLAN tags. It has no IPv6 addresses, so the
/// kernel sends nothing on it.
pub fn cable(one: &Namespace, other: &Namespace, name: &str, other_name: &str) -> Result<()> {
    let veth = Veth::create([(one, name), (other, other_name)], "mtu 1504")?;
    veth.set("addrgenmode none")?.set("up").map(drop)
}

/// Starts QEMU as the peer of one pseudowire, from `ends[0]` to `ends[1]`, with the interface `tapNUMBER`.
pub fn start_qemu(
    namespace: &Namespace,
    ends: [IpAddr; 2],
    number: usize,
    options: &str,
) -> Result<ProcessGroup> {
    namespace.ip(&format!("tuntap add tap{number} mode tap"))?;
    namespace.ip(&format!("link set tap{number} up"))?;
    let family = if ends[0].is_ipv6() { "ipv6=on," } else { "" };
    let netdevs = [
        format!("tap,id=t,ifname=tap{number},script=no,downscript=no"),
        format!("l2tpv3,id=l,{family}src={},dst={},{options}", ends[0], ends[1]),
        "hubport,id=h0,hubid=0,netdev=t".to_owned(),
        "hubport,id=h1,hubid=0,netdev=l".to_owned(),
    ];
    let mut qemu = namespace.command("qemu-system-x86_64");
    qemu.args("-M none -nodefaults -display none".split(' ')).stderr(Stdio::null());
    ProcessGroup::spawn(qemu.args(netdevs.iter().flat_map(|netdev| ["-netdev", netdev])))
}

/// Fails unless the pseudowire with this name is up, or is down with `reason` in its text.
pub fn expect_state(all: &[EthernetInfo], name: &str, reason: Option<&str>) -> Result<()> {
    let matches = |wire: &EthernetInfo| {
        reason.map_or(wire.is_up(), |reason| !wire.is_up() && wire.reason.contains(reason))
    };
    expect_that(all.iter().any(|wire| wire.name == name && matches(wire)), || {
        format!("{name} is not {}: {all:?}", reason.unwrap_or("up"))
    })
}
