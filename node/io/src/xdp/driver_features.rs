//! Reads the XDP feature flags of an interface's driver, which Linux 6.3 and later report, and its VLAN offloads.
//!
//! Some drivers accept an XDP program but silently drop all frames that are redirected to them. So does a veth whose
//! peer does not use NAPI polling.

use std::io;

use crate::netlink::{NESTED, Netlink, NetlinkRequest, attribute, attributes};

/// Constants from genetlink.h and netdev.h that libc lacks.
const CONTROLLER: u16 = 0x10;
const GET_FAMILY: u8 = 3;
const FAMILY_ID: u16 = 1;
const FAMILY_NAME: u16 = 2;
const GET_DEVICE: u8 = 1;
const DEVICE: u16 = 1;
const XDP_FEATURES: u16 = 3;
/// Constants from ethtool_netlink.h.
const GET_OFFLOADS: u8 = 11;
const HEADER: u16 = 1;
const ACTIVE: u16 = 4;
/// NETDEV_XDP_ACT_BASIC and NETDEV_XDP_ACT_NDO_XMIT.
const RUNS_PROGRAMS: u64 = 1;
const SENDS_REDIRECTED: u64 = 4;
/// Size of `struct genlmsghdr`.
const COMMAND_HEADER: usize = 4;

/// Returns whether the driver supports native XDP in its current configuration, or `None` if the kernel does
/// not report it.
pub(crate) fn supports_native_xdp(interface: u32) -> Option<bool> {
    features(interface).map(|features| features & RUNS_PROGRAMS != 0)
}

/// Returns whether an interface can transmit XDP-redirected frames, or `None` if the kernel does not report
/// it.
pub(crate) fn sends_redirected(interface: u32) -> Option<bool> {
    features(interface).map(|features| features & SENDS_REDIRECTED != 0)
}

/// Whether the XDP program may miss the VLAN tags of this interface. A driver that does not tell counts too.
pub(crate) fn may_hide_tags(interface: u32) -> bool {
    strips_tags(interface) != Some(false)
}

pub(super) fn show_tags_remedy(nic: &str) -> String {
    format!("run: ethtool -K {nic} rxvlan off rx-vlan-stag-hw-parse off")
}

/// Returns whether an interface strips VLAN tags before an XDP program sees the frame, or `None` if the
/// kernel does not report it.
pub(crate) fn strips_tags(interface: u32) -> Option<bool> {
    let (mut netlink, family) = open(b"ethtool\0")?;
    let header = attributes(&[(DEVICE, interface.to_ne_bytes().to_vec())]);
    // The answer lists the active features by name.
    let active =
        query_attribute(&mut netlink, (family, GET_OFFLOADS), (HEADER | NESTED, &header), ACTIVE).ok()??;
    let has = |name: &[u8]| active.windows(name.len()).any(|window| window == name);
    Some(has(b"rx-vlan-hw-parse\0") || has(b"rx-vlan-stag-hw-parse\0"))
}

/// A generic netlink socket, and the ID of the family with this name.
fn open(family: &[u8]) -> Option<(Netlink, u16)> {
    let mut netlink = Netlink::open_protocol(libc::NETLINK_GENERIC).ok()?;
    let id =
        query_attribute(&mut netlink, (CONTROLLER, GET_FAMILY), (FAMILY_NAME, family), FAMILY_ID).ok()??;
    Some((netlink, u16::from_ne_bytes(id.try_into().ok()?)))
}

fn features(interface: u32) -> Option<u64> {
    let (mut netlink, family) = open(b"netdev\0")?;
    let device = (DEVICE, &interface.to_ne_bytes()[..]);
    let features = query_attribute(&mut netlink, (family, GET_DEVICE), device, XDP_FEATURES).ok()??;
    features.try_into().ok().map(u64::from_ne_bytes)
}

/// Sends a generic netlink command with one attribute, and returns the attribute `wanted` from the reply.
fn query_attribute(
    netlink: &mut Netlink,
    (family, command): (u16, u8),
    (kind, value): (u16, &[u8]),
    wanted: u16,
) -> io::Result<Option<Vec<u8>>> {
    let mut question = NetlinkRequest::new(family, 0);
    question.push_bytes(&[command, 1, 0, 0]);
    question.attribute(kind, value);
    let read = |message: &[u8]| attribute(message.get(COMMAND_HEADER..)?, wanted).map(<[u8]>::to_vec);
    Ok(netlink.request_dump(&question, read)?.pop())
}
