//! Selects the source address of an ICMP error (RFC 1812 §4.3.2.4, RFC 4443 §2.2): the address that the kernel itself
//! would use to reach the recipient.
//!
//! The errors enter the kernel through the TUN interface. The kernel treats an incoming IPv4 packet with one of the
//! host's own addresses as a martian, unless the interface has `accept_local`. With strict reverse path filtering, it
//! accepts only the interface's own address. IPv6 has neither restriction.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

/// The `rp_filter` value for strict reverse path filtering (RFC 3704).
const STRICT: u8 = 1;
/// An arbitrary port for `connect`. No packet is sent to it.
const DISCARD_PORT: u16 = 9;

/// The local IPv4 addresses that the kernel accepts as the source of a packet from the TUN device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum AcceptedSources {
    /// No local address.
    #[default]
    Nothing,
    /// Only the TUN device's address.
    Device,
    /// Any local address.
    All,
}

impl AcceptedSources {
    /// Enables `accept_local` on a new device, and returns the sources that the kernel then accepts. The
    /// sysctls may be read-only in a container.
    pub(crate) fn by_device(name: &str) -> Self {
        // This has no effect if `send_redirects` is enabled for "all". The packet threads then drop the
        // kernel's redirects.
        let _ = fs::write(setting(name, "send_redirects"), "0");
        if let Err(error) = fs::write(setting(name, "accept_local"), "1") {
            tracing::info!(
                %error,
                "cannot set net.ipv4.conf.{name}.accept_local: ICMP errors use the destination of the \
                 original packet as their source address"
            );
            return Self::Nothing;
        }
        if has_strict_reverse_path(name) { Self::Device } else { Self::All }
    }

    /// Returns the source address for an ICMP error to `to` that is written to the TUN device, whose address
    /// is `device`. Returns `None` if the kernel would accept no local address.
    pub(crate) fn source_for(self, to: IpAddr, device: Ipv4Addr) -> Option<IpAddr> {
        match (self, to) {
            (Self::Nothing, IpAddr::V4(_)) => None,
            (Self::Device, IpAddr::V4(_)) => Some(device.into()),
            (Self::All, IpAddr::V4(_)) | (_, IpAddr::V6(_)) => source_address_for(to),
        }
    }
}

/// Whether the kernel applies strict reverse path filtering to an interface.
pub(crate) fn has_strict_reverse_path(name: &str) -> bool {
    // The kernel uses the higher of the two values.
    let filters = ["all", name].map(|interface| {
        let value = fs::read_to_string(setting(interface, "rp_filter"));
        value.map_or(0, |value| value.trim().parse().unwrap_or(0))
    });
    filters.into_iter().max() == Some(STRICT)
}

fn setting(interface: &str, key: &str) -> String {
    format!("/proc/sys/net/ipv4/conf/{interface}/{key}")
}

/// Returns the source address that the kernel would select for `to`, unless it is link-local.
pub(crate) fn source_address_for(to: IpAddr) -> Option<IpAddr> {
    let any: IpAddr = match to {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((to, DISCARD_PORT)).ok()?;
    let own = socket.local_addr().ok()?.ip();
    let on_link = matches!(own, IpAddr::V6(own) if own.is_unicast_link_local());
    (!on_link && !own.is_unspecified()).then_some(own)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEVICE: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 1);

    #[test]
    fn source_address_is_selected_by_the_kernel() {
        for address in ["127.0.0.1", "::1"] {
            let address: IpAddr = address.parse().expect("an address");
            assert_eq!(source_address_for(address), Some(address));
            assert_eq!(AcceptedSources::All.source_for(address, DEVICE), Some(address));
        }
    }

    #[test]
    fn ipv4_source_is_limited_to_addresses_that_the_kernel_accepts() {
        let to = IpAddr::from([127, 0, 0, 1]);
        assert_eq!(AcceptedSources::Nothing.source_for(to, DEVICE), None);
        assert_eq!(AcceptedSources::Device.source_for(to, DEVICE), Some(DEVICE.into()));
    }
}
