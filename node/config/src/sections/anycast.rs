//! `[anycast]`: the address that all nodes announce with BGP.

use std::collections::HashSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::keys::{duration, list, number, secret, section, value};
use crate::load::read::Reader;
use crate::values::community::{Community, TagCommunity};
use crate::values::duration::SECOND;
use crate::{Config, Secret, TunMode};

/// BIRD's control socket on Debian.
pub(crate) const BIRD_SOCKET: &str = "/run/bird/bird.ctl";

/// The longest TCP MD5 key that Linux accepts, in bytes.
const PASSWORD_MAX: usize = 80;

section! {
    /// `[anycast]`. The default AS numbers are private (RFC 6996 §5).
    pub struct AnycastConfig {
        /// The anycast addresses that LACs dial. `[node] listen` must include each of them, or the wildcard
        /// address.
        addresses: Vec<IpAddr> = list().described_as_text().example("192.0.2.1, 2001:db8::1")
            .required_elsewhere().restart().public(),
        /// The AS number of the nodes.
        local_as: u32 = number(1..=u32::MAX - 1).default(65_001).restart().public().per_node(),
        /// The AS number of the routers. It must differ from `local_as`.
        neighbour_as: u32 = number(1..=u32::MAX - 1).default(65_000).restart().public().per_node(),
        /// Addresses of the routers (BGP neighbours).
        neighbours: Vec<IpAddr> = list().example("10.1.1.1").default("").restart().public().per_node(),
        /// The `neighbours` that lead to the LACs. If all of them are down, the node is
        /// [degraded](cluster.md#degraded-nodes). Needed only if the routing table does not show this, for
        /// example because the core routers also announce the LAC routes.
        lac_neighbours: Vec<IpAddr> = list().example("10.1.1.1").default("").restart().public().per_node(),
        /// The `neighbours` that lead to the core. If all of them are down, the node is degraded. Needed only
        /// if the routing table does not show this, for example because the access routers also announce the
        /// core routes.
        core_neighbours: Vec<IpAddr> = list().example("10.2.1.1").default("").restart().public().per_node(),
        /// The TCP MD5 password of the BGP sessions with `neighbours`.
        password: Option<Secret> = secret("password_file", "bgp", "BGP password").example("shared").optional("none")
            .restart().per_node(),
        /// The [BGP communities](routers.md#communities) of subscribers' routes, as entries `TAG=COMMUNITY`.
        communities: Vec<TagCommunity> = list().example("5=65001:100").default("").restart().public(),
        /// The BGP communities of a [blackhole](support.md#a-subscriber-under-attack).
        blackhole_communities: Vec<Community> = list().example("65000:666").default("blackhole, no-export").since(18).restart().public(),
        /// Interval between BFD packets. `"0s"` disables BFD.
        bfd_interval: Duration = duration(Duration::ZERO..=10 * SECOND).default("50ms").restart().public().per_node(),
        /// Number of lost BFD packets after which a router is declared down.
        bfd_multiplier: u8 = number(2..=50).default(3).restart().public().per_node(),
        /// The BGP router ID.
        router_id: Option<Ipv4Addr> = value().example("10.0.0.1").optional("chosen by BIRD").restart()
            .listed_after("addresses").public().per_node(),
        /// BIRD's control socket, from which the node reads which routers are up. Debian's path is
        /// `/run/bird/bird.ctl`.
        bird_socket: Option<PathBuf> = value().example(BIRD_SOCKET)
            .optional("Debian's path, if `neighbours` is set").restart().listed_after("addresses")
            .public().per_node(),
        /// The kernel routing table in which Holdfast puts the routes for BIRD to announce. Nothing else may
        /// use this table.
        ///
        /// The kernel forwards by tables up to 255. The default is L2TP's port, which other programs are
        /// unlikely to use.
        table: u32 = number(256..=u32::MAX).default(1701).restart().listed_after("addresses").public().per_node(),
    }
}

impl AnycastConfig {
    /// Returns the path of the control socket of BIRD, the BGP speaker. `None` means that BIRD is not used:
    /// neither `bird_socket` nor `neighbours` is set.
    pub fn speaker(&self) -> Option<&Path> {
        let standard = || (!self.neighbours.is_empty()).then_some(Path::new(BIRD_SOCKET));
        self.bird_socket.as_deref().or_else(standard)
    }

    /// The number that is added to the metric of an announced route with this tag, if the tag has a community.
    pub fn metric_offset(&self, tag: u32) -> Option<u32> {
        self.communities.iter().find(|entry| entry.tag == tag).map(TagCommunity::metric_offset)
    }
}

/// BIRD's strings have no escapes.
pub(super) fn check_password(key: &str, password: Option<&Secret>, reader: &Reader) {
    let bytes = password.map_or(&[][..], Secret::expose);
    if bytes.len() > PASSWORD_MAX || bytes.iter().any(|byte| !(b' '..=b'~').contains(byte) || *byte == b'"') {
        reader.mistake(
            key,
            format!("must have at most {PASSWORD_MAX} printable ASCII characters, and no double quote"),
        );
    }
}

pub(crate) fn check(config: &Config, reader: &Reader) {
    let Some(anycast) = &config.anycast else {
        return;
    };
    check_password("anycast.password", anycast.password.as_ref(), reader);
    if anycast.addresses.is_empty() {
        reader.mistake("anycast.addresses", "needs at least one address for LACs to connect to");
    }
    if config.tun.enabled == TunMode::Never {
        reader.mistake(
            "tun.enabled",
            "is \"never\", but [anycast] needs the TUN interface to hold the anycast address",
        );
    }
    let listened: HashSet<IpAddr> = config.node.listen.iter().map(SocketAddr::ip).collect();
    let gateways: HashSet<IpAddr> = config.default_space().pools().map(|pool| pool.gateway.into()).collect();
    let mut seen = HashSet::new();
    for (index, address) in anycast.addresses.iter().enumerate() {
        let key = format!("anycast.addresses[{index}]");
        let any: IpAddr = match address {
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        if !seen.insert(address) {
            reader.mistake(&key, format!("{address} is listed twice"));
        } else if !listened.contains(address) && !listened.contains(&any) {
            reader.mistake(
                &key,
                format!("the node does not listen on {address}; add the address to node.listen"),
            );
        }
        if gateways.contains(address) {
            reader.mistake(&key, format!("{address} is the gateway of a pool"));
        }
    }
    let sides = [
        ("anycast.lac_neighbours", &anycast.lac_neighbours),
        ("anycast.core_neighbours", &anycast.core_neighbours),
    ];
    let neighbours: HashSet<&IpAddr> = anycast.neighbours.iter().collect();
    for (key, side) in sides {
        for router in side.iter().filter(|router| !neighbours.contains(router)) {
            reader.mistake(key, format!("{router} is not listed in anycast.neighbours"));
        }
    }
    if anycast.local_as == anycast.neighbour_as {
        reader.mistake(
            "anycast.neighbour_as",
            "must differ from local_as (use eBGP): routers do not re-advertise iBGP routes to their other \
             iBGP peers",
        );
    }
}
