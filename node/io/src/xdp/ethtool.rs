//! Reads an interface's driver and queue count with the ethtool ioctl.

use std::os::fd::AsRawFd;
use std::os::unix::net::UnixDatagram;

/// `ETHTOOL_GDRVINFO` and `ETHTOOL_GCHANNELS`.
const GET_DRIVER: u32 = 3;
const GET_CHANNELS: u32 = 0x3c;
/// The size of `struct ethtool_drvinfo`, the larger of the two replies.
const REPLY_WORDS: usize = 49;

/// The driver's name, as `ethtool -i` shows it.
pub(crate) fn driver(interface: &str) -> Option<String> {
    Some(text(&query(interface, GET_DRIVER)?[1..9]))
}

/// The version of the NIC's firmware, as `ethtool -i` shows it.
pub(crate) fn firmware(interface: &str) -> Option<String> {
    Some(text(&query(interface, GET_DRIVER)?[17..25]))
}

/// The current and the highest number of channels that can transmit, as `ethtool -l` shows them.
pub(crate) fn transmit_channels(interface: &str) -> Option<(u32, u32)> {
    let [_, _, max_tx, _, max_combined, _, tx, _, combined, ..] = query(interface, GET_CHANNELS)?;
    Some((tx + combined, max_tx.max(max_combined)))
}

fn text(words: &[u32]) -> String {
    let bytes = words.iter().flat_map(|word| word.to_ne_bytes());
    bytes.take_while(|byte| *byte != 0).map(char::from).collect()
}

fn query(interface: &str, command: u32) -> Option<[u32; REPLY_WORDS]> {
    let mut reply = [0; REPLY_WORDS];
    reply[0] = command;
    let socket = UnixDatagram::unbound().ok()?;
    // SAFETY: all zeros is a valid request. `reply` has room for the reply to either command, and outlives the
    // call.
    let result = unsafe {
        let mut request: libc::ifreq = std::mem::zeroed();
        for (to, from) in request.ifr_name.iter_mut().zip(interface.bytes()) {
            *to = from as libc::c_char;
        }
        request.ifr_ifru.ifru_data = reply.as_mut_ptr().cast();
        libc::ioctl(socket.as_raw_fd(), libc::SIOCETHTOOL as _, &raw mut request)
    };
    (result == 0).then_some(reply)
}
