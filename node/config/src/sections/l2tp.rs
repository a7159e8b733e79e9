//! `[l2tp]`: the timers and limits of tunnels.

use std::time::Duration;

use crate::keys::{default_from_keys, duration, number, section, value};
use crate::values::duration::{HOUR, MINUTE, SECOND};

section! {
    /// `[l2tp]`
    pub struct L2tpConfig {
        /// Holdfast sends a HELLO when it has received nothing from a LAC for this long. `"0s"` disables
        /// HELLOs.
        hello_interval: Duration = duration(Duration::ZERO..=HOUR).default("60s").public(),
        /// The receive window offered to LACs: how many unacknowledged control messages a LAC may send.
        window: u16 = number(1..=128).default(64).public(),
        /// Delay before the first retransmission of a control message. The delay doubles with each
        /// retransmission.
        first_retransmit: Duration = duration(SECOND / 10..=10 * SECOND).default("1s").public(),
        /// The longest delay between retransmissions of a control message.
        retransmit_cap: Duration = duration(SECOND..=MINUTE).default("8s").public(),
        /// Number of unacknowledged retransmissions after which Holdfast closes the tunnel. With the defaults
        /// this takes about 31 seconds. A tunnel that carries data gets `stall_timeout` instead.
        max_retransmits: u32 = number(1..=20).default(5).public(),
        /// How long Holdfast keeps retransmitting, regardless of `max_retransmits`, while the tunnel's data still
        /// arrives, as during a LAC's [in-service upgrade](carrier.md#timers-and-failover). `"0s"` disables this.
        stall_timeout: Duration = duration(Duration::ZERO..=HOUR).default("10m").public(),
        /// Whether a CDN may tell the LAC to try another LNS when RADIUS or the next LNS is unavailable. A Cisco LAC
        /// then [avoids Holdfast](carrier.md#vendors) for all realms.
        try_another_lns: bool = value().default(false).public(),
        /// Time allowed for a tunnel to become established. While SCCRQs are queued (see `half_open`), a
        /// half-open tunnel is closed after only 2 seconds without a reply.
        setup_timeout: Duration = duration(SECOND..=5 * MINUTE).default("10s").public(),
        /// Time allowed between Holdfast's ICRP and the LAC's ICCN.
        connect_timeout: Duration = duration(SECOND..=10 * MINUTE).default("60s").public(),
        /// Whether LACs that may use [L2TPv3](l2tpv3.md) can also do so over IP protocol 115. This needs `CAP_NET_RAW`.
        over_ip: bool = value().default(true).restart(),
        /// The Router ID that Holdfast sends in L2TPv3. The default comes from `[anycast] addresses`, or else from
        /// `[node] listen`, or else from the host name.
        router_id: Option<std::net::Ipv4Addr> = value().example("192.0.2.1").optional("the first IPv4 address that LACs dial")
            .public(),
        /// Maximum number of half-open tunnels. Further SCCRQs wait unanswered in a bounded queue until a
        /// half-open tunnel is established or closed.
        half_open: usize = number(1..=65_535).default(1000).public(),
        /// Maximum number of half-open tunnels from one source address.
        half_open_per_source: usize = number(1..=65_535).default(50).public(),
        /// Maximum number of new tunnels (SCCRQs) per second from one source address.
        ///
        /// The default lets all tunnels of a LAC return within two seconds. `half_open_per_source` limits
        /// forged SCCRQs.
        sccrq_rate: u32 = number(1..=1_000_000).default(1000).public(),
        /// Maximum number of concurrent tunnels in the whole cluster, across all LACs.
        max_tunnels: usize = number(1..=65_535).default(20_000).public(),
        /// Maximum number of concurrent sessions in the whole cluster, across all LACs. A value above 1,000,000
        /// is capped, because the session table holds no more. The fast path is [sized](requirements.md#limits) for
        /// this value when the node starts.
        max_sessions: usize = number(1..=10_000_000).default(200_000).public(),
        /// Maximum number of concurrent sessions in one tunnel.
        max_sessions_per_tunnel: usize = number(1..=65_535).default(65_535).public(),
    }
}

default_from_keys!(L2tpConfig);
