//! `[anycast]`: the address that all nodes announce with BGP.

use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::keys::{duration, list, number, section, value};
use crate::values::duration::SECOND;

/// BIRD's control socket on Debian.
const BIRD_SOCKET: &str = "/run/bird/bird.ctl";

section! {
    /// `[anycast]`. The default AS numbers are private (RFC 6996 §5).
    pub struct AnycastConfig {
        /// The anycast addresses that LACs dial. `[node] listen` must include each of them, or the wildcard
        /// address.
        addresses: Vec<IpAddr> = list().described_as_text().example("192.0.2.1, 2001:db8::1")
            .required_elsewhere().restart(),
        /// The AS number of the nodes.
        local_as: u32 = number(1..=u32::MAX - 1).default(65_001).restart(),
        /// The AS number of the routers. It must differ from `local_as`.
        neighbour_as: u32 = number(1..=u32::MAX - 1).default(65_000).restart(),
        /// Addresses of the routers (BGP neighbours).
        neighbours: Vec<IpAddr> = list().example("10.1.1.1").default("").restart(),
        /// The `neighbours` that lead to the LACs. If all of them are down, the node is
        /// [degraded](cluster.md#degraded-nodes). Needed only if the routing table does not show this, for
        /// example because the core routers also announce the LAC routes.
        lac_neighbours: Vec<IpAddr> = list().example("10.1.1.1").default("").restart(),
        /// The `neighbours` that lead to the core. If all of them are down, the node is degraded. Needed only
        /// if the routing table does not show this, for example because the access routers also announce the
        /// core routes.
        core_neighbours: Vec<IpAddr> = list().example("10.2.1.1").default("").restart(),
        /// Interval between BFD packets. `"0s"` disables BFD.
        bfd_interval: Duration = duration(Duration::ZERO..=10 * SECOND).default("50ms").restart(),
        /// Number of lost BFD packets after which a router is declared down.
        bfd_multiplier: u8 = number(2..=50).default(3).restart(),
        /// The BGP router ID.
        router_id: Option<Ipv4Addr> = value().example("10.0.0.1").optional("chosen by BIRD").restart()
            .listed_after("addresses"),
        /// BIRD's control socket, from which the node reads which routers are up. Debian's path is
        /// `/run/bird/bird.ctl`.
        bird_socket: Option<PathBuf> = value().example(BIRD_SOCKET)
            .optional("Debian's path, if `neighbours` is set").restart().listed_after("addresses"),
        /// The kernel routing table in which Holdfast puts the routes for BIRD to announce. Nothing else may
        /// use this table.
        ///
        /// The kernel forwards by tables up to 255. The default is L2TP's port, which other programs are
        /// unlikely to use.
        table: u32 = number(256..=u32::MAX).default(1701).restart().listed_after("addresses"),
    }
}

impl AnycastConfig {
    /// Returns the path of the control socket of BIRD, the BGP speaker. `None` means that BIRD is not used:
    /// neither `bird_socket` nor `neighbours` is set.
    pub fn speaker(&self) -> Option<&Path> {
        let standard = || (!self.neighbours.is_empty()).then_some(Path::new(BIRD_SOCKET));
        self.bird_socket.as_deref().or_else(standard)
    }
}
