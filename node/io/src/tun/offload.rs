//! Negotiates checksum and segmentation offloads for the TUN interface (`TUNSETOFFLOAD`), once when it is created.

use std::io;

use libc::{TUN_F_CSUM, TUN_F_TSO_ECN, TUN_F_TSO4, TUN_F_TSO6, TUN_F_USO4, TUN_F_USO6, c_uint};

/// Checksum offload and TCP segmentation offload (Linux 2.6.27).
const TCP: c_uint = TUN_F_CSUM | TUN_F_TSO4 | TUN_F_TSO6 | TUN_F_TSO_ECN;
/// UDP segmentation offload (Linux 6.2).
const UDP: c_uint = TUN_F_USO4 | TUN_F_USO6;

/// The offloads that are enabled on a TUN device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EnabledOffloads {
    /// Packets in both directions are preceded by a [`VnetHeader`](holdfast_dataplane::offload::VnetHeader).
    pub header: bool,
    /// The kernel delivers several TCP segments as one GSO packet.
    pub tcp: bool,
    /// The kernel delivers several equally sized UDP datagrams as one GSO packet.
    pub udp: bool,
    /// Number of requested offloads that the kernel does not support.
    pub lacks: u8,
}

/// If `wanted`, enables all supported offloads through `set`, and logs the missing ones. `header` is whether
/// the device uses virtio-net headers.
pub(super) fn negotiate(
    wanted: bool,
    header: bool,
    set: impl Fn(c_uint) -> io::Result<()>,
) -> EnabledOffloads {
    if !wanted {
        return EnabledOffloads::default();
    }
    if !header {
        tracing::warn!(
            "the kernel's TUN driver does not support the virtio header: each packet to or from the core \
             needs its own system call, which more than halves TCP throughput"
        );
        return EnabledOffloads { lacks: 3, ..EnabledOffloads::default() };
    }
    let mut offload = EnabledOffloads { header, tcp: true, udp: true, lacks: 0 };
    if set(TCP | UDP).is_ok() {
        return offload;
    }
    (offload.udp, offload.lacks) = (false, 1);
    match set(TCP) {
        Ok(()) => tracing::info!(
            "the kernel's TUN driver does not support UDP segmentation offload (added in Linux 6.2): \
             downstream UDP bursts need one system call per packet; TCP is not affected"
        ),
        Err(error) => {
            (offload.tcp, offload.lacks) = (false, 2);
            tracing::warn!(
                %error,
                "the kernel's TUN driver does not support segmentation offload: each downstream packet \
                 needs its own system call, which more than halves downstream TCP throughput"
            );
        }
    }
    offload
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;

    /// Negotiates with a mock kernel that supports `features`. Returns the result and the requested feature
    /// sets.
    fn negotiate_with_mock(wanted: bool, header: bool, features: c_uint) -> (EnabledOffloads, Vec<c_uint>) {
        let requested = RefCell::new(Vec::new());
        let offload = negotiate(wanted, header, |all| {
            requested.borrow_mut().push(all);
            let refused = || io::Error::from_raw_os_error(libc::EINVAL);
            if all & !features == 0 { Ok(()) } else { Err(refused()) }
        });
        (offload, requested.into_inner())
    }

    #[test]
    fn negotiation_enables_all_offloads_that_the_kernel_supports() {
        let offload = |header, tcp, udp| EnabledOffloads {
            header,
            tcp,
            udp,
            lacks: [header, tcp, udp].iter().filter(|has| !**has).count() as u8,
        };
        assert_eq!(negotiate_with_mock(true, true, 0x6f), (offload(true, true, true), vec![0x6f]));
        assert_eq!(negotiate_with_mock(true, true, 0x1f), (offload(true, true, false), vec![0x6f, 0x0f]));
        assert_eq!(negotiate_with_mock(true, true, 0), (offload(true, false, false), vec![0x6f, 0x0f]));
        assert_eq!(negotiate_with_mock(true, false, 0x6f), (offload(false, false, false), vec![]));
        assert_eq!(negotiate_with_mock(false, false, 0x6f), (EnabledOffloads::default(), vec![]));
    }
}
