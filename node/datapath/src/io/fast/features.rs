//! Reads the XDP feature flags of an interface's driver, which Linux 6.3 and later report.
//!
//! Some drivers accept an XDP program but silently drop all frames that are redirected to them. So does a veth whose
//! peer does not use NAPI polling.

use std::io;

use crate::io::netlink::{Netlink, Request, attribute};

/// genetlink.h and netdev.h, where libc has none of them.
const CONTROLLER: u16 = 0x10;
const GET_FAMILY: u8 = 3;
const FAMILY_ID: u16 = 1;
const FAMILY_NAME: u16 = 2;
const GET_DEVICE: u8 = 1;
const DEVICE: u16 = 1;
const XDP_FEATURES: u16 = 3;
/// NETDEV_XDP_ACT_BASIC and NETDEV_XDP_ACT_NDO_XMIT.
const RUNS_PROGRAMS: u64 = 1;
const SENDS_REDIRECTED: u64 = 4;
/// `struct genlmsghdr` in octets.
const COMMAND_HEADER: usize = 4;

/// Whether the driver supports native XDP in its current configuration. `None` if the kernel does not say.
pub fn runs_programs(interface: u32) -> Option<bool> {
    features(interface).map(|features| features & RUNS_PROGRAMS != 0)
}

/// Whether an interface can transmit redirected frames. `None` if the kernel does not say.
pub fn sends_redirected(interface: u32) -> Option<bool> {
    features(interface).map(|features| features & SENDS_REDIRECTED != 0)
}

fn features(interface: u32) -> Option<u64> {
    let mut netlink = Netlink::open_to(libc::NETLINK_GENERIC).ok()?;
    let family = (CONTROLLER, GET_FAMILY);
    let family = ask(&mut netlink, family, (FAMILY_NAME, b"netdev\0"), FAMILY_ID).ok()??;
    let family = u16::from_ne_bytes(family.try_into().ok()?);
    let device = (DEVICE, &interface.to_ne_bytes()[..]);
    let features = ask(&mut netlink, (family, GET_DEVICE), device, XDP_FEATURES).ok()??;
    features.try_into().ok().map(u64::from_ne_bytes)
}

/// Sends a command with one attribute; the one that is wanted of the answer.
fn ask(
    netlink: &mut Netlink,
    (family, command): (u16, u8),
    (kind, value): (u16, &[u8]),
    wanted: u16,
) -> io::Result<Option<Vec<u8>>> {
    let mut question = Request::new(family, 0);
    question.octets(&[command, 1, 0, 0]);
    question.attribute(kind, value);
    let mut found = None;
    netlink.ask_for(question, |_, message| {
        let attributes = message.get(COMMAND_HEADER..).unwrap_or_default();
        found = attribute(attributes, wanted).map(<[u8]>::to_vec);
    })?;
    Ok(found)
}
