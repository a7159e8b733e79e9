//! The counters of one packet thread.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use super::add;
use crate::drop_reason::DropReason;

/// The counters of one shard. Only that shard's thread may call the `count_` methods.
#[derive(Debug, Default)]
pub struct ShardCounters {
    received: AtomicU64,
    sent: AtomicU64,
    uplink: AtomicU64,
    downlink: AtomicU64,
    control: AtomicU64,
    ppp: AtomicU64,
    handed_over: AtomicU64,
    taken_over: AtomicU64,
    passed_on: AtomicU64,
    passed_by_stream: AtomicU64,
    passed_in: AtomicU64,
    lcp_echoes: AtomicU64,
    ecn_marks: AtomicU64,
    probes: AtomicU64,
    probing_ns: AtomicU64,
    icmp_errors: AtomicU64,
    icmp_errors_withheld: AtomicU64,
    stalls: AtomicU64,
    fallbacks: AtomicU64,
    drops: DropCounters,
}

/// One counter for each [`DropReason`]. The array is too long to derive `Default`.
#[derive(Debug)]
struct DropCounters([AtomicU64; DropReason::ALL.len()]);

impl Default for DropCounters {
    fn default() -> Self {
        Self([const { AtomicU64::new(0) }; DropReason::ALL.len()])
    }
}

/// Totals of one shard since the process started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardTotals {
    /// Datagrams read from this shard's sockets.
    pub received: u64,
    /// Datagrams that the kernel accepted for sending.
    pub sent: u64,
    /// IP packets forwarded from subscribers.
    pub uplink: u64,
    /// IP packets encapsulated for subscribers. Each fragment is counted.
    pub downlink: u64,
    /// Control messages passed to the control plane.
    pub control: u64,
    /// PPP frames passed to the control plane.
    pub ppp: u64,
    /// Datagrams passed to another shard because that shard handles their tunnel.
    pub handed_over: u64,
    /// Datagrams that other shards handed to this one.
    pub taken_over: u64,
    /// Packets passed to the only node or shard that may handle their session, such as a session with
    /// sequence numbers or MPPE.
    pub passed_on: u64,
    /// The subset of `passed_on` that was sent over a TLS connection instead of UDP.
    pub passed_by_stream: u64,
    /// Packets that other nodes or shards passed to this one: the receiving side of `passed_on`.
    pub passed_in: u64,
    /// LCP Echo-Requests answered.
    pub lcp_echoes: u64,
    /// Packets that a rate limit marked with ECN instead of dropping them.
    pub ecn_marks: u64,
    /// LCP echoes sent to measure subscriber lines; see [`crate::probe`].
    pub probes: u64,
    /// Time spent on sending probes and processing their replies.
    pub probing: Duration,
    /// ICMP errors sent: packet too big, destination unreachable or invalid source address.
    pub icmp_errors: u64,
    /// ICMP errors suppressed by the per-second rate limit.
    pub icmp_errors_withheld: u64,
    /// Number of times that the packet thread stalled for more than 200 ms and discarded its backlog.
    pub stalls: u64,
    /// Fallbacks from batched to per-packet I/O. Each shard counts one at start-up if the kernel lacks an
    /// offload or io_uring, and one for each burst that it had to send as single datagrams.
    pub fallbacks: u64,
    /// Drop counts, indexed by `DropReason as usize`.
    pub drops: Vec<u64>,
}

impl ShardTotals {
    /// Returns the number of packets dropped for `reason`.
    pub fn dropped(&self, reason: DropReason) -> u64 {
        self.drops.get(reason as usize).copied().unwrap_or(0)
    }
}

impl ShardCounters {
    pub fn count_received(&self, datagrams: u64) {
        add(&self.received, datagrams);
    }
    pub fn count_sent(&self, datagrams: u64) {
        add(&self.sent, datagrams);
    }
    pub fn count_uplink(&self, packets: u64) {
        add(&self.uplink, packets);
    }
    /// Counts the packets that the TUN device accepted and rejected.
    pub fn count_to_tun(&self, taken: u64, refused: u64) {
        self.count_uplink(taken);
        self.count_drops(DropReason::TunRefused, refused);
    }
    pub fn count_downlink(&self) {
        add(&self.downlink, 1);
    }
    pub fn count_control(&self) {
        add(&self.control, 1);
    }
    pub fn count_ppp(&self) {
        add(&self.ppp, 1);
    }
    pub fn count_handed_over(&self, datagrams: u64) {
        add(&self.handed_over, datagrams);
    }
    pub fn count_taken_over(&self, datagrams: u64) {
        add(&self.taken_over, datagrams);
    }
    pub fn count_passed_on(&self, packets: u64) {
        add(&self.passed_on, packets);
    }
    pub fn count_passed_by_stream(&self) {
        add(&self.passed_by_stream, 1);
    }
    pub fn count_passed_in(&self, packets: u64) {
        add(&self.passed_in, packets);
    }
    pub fn count_lcp_echo(&self) {
        add(&self.lcp_echoes, 1);
    }
    pub fn count_ecn_mark(&self) {
        add(&self.ecn_marks, 1);
    }
    pub fn count_probe(&self) {
        add(&self.probes, 1);
    }
    pub fn count_probing(&self, time: Duration) {
        add(&self.probing_ns, time.as_nanos() as u64);
    }
    pub fn count_icmp_error(&self) {
        add(&self.icmp_errors, 1);
    }
    pub fn count_icmp_error_withheld(&self) {
        add(&self.icmp_errors_withheld, 1);
    }
    pub fn count_stall(&self) {
        add(&self.stalls, 1);
    }
    pub fn count_fallbacks(&self, times: u64) {
        add(&self.fallbacks, times);
    }
    pub fn count_drop(&self, reason: DropReason) {
        self.count_drops(reason, 1);
    }
    pub fn count_drops(&self, reason: DropReason, packets: u64) {
        add(&self.drops.0[reason as usize], packets);
    }

    /// Returns the current totals. Can be called from any thread.
    pub fn totals(&self) -> ShardTotals {
        ShardTotals {
            received: self.received.load(Relaxed),
            sent: self.sent.load(Relaxed),
            uplink: self.uplink.load(Relaxed),
            downlink: self.downlink.load(Relaxed),
            control: self.control.load(Relaxed),
            ppp: self.ppp.load(Relaxed),
            handed_over: self.handed_over.load(Relaxed),
            taken_over: self.taken_over.load(Relaxed),
            passed_on: self.passed_on.load(Relaxed),
            passed_by_stream: self.passed_by_stream.load(Relaxed),
            passed_in: self.passed_in.load(Relaxed),
            lcp_echoes: self.lcp_echoes.load(Relaxed),
            ecn_marks: self.ecn_marks.load(Relaxed),
            probes: self.probes.load(Relaxed),
            probing: Duration::from_nanos(self.probing_ns.load(Relaxed)),
            icmp_errors: self.icmp_errors.load(Relaxed),
            icmp_errors_withheld: self.icmp_errors_withheld.load(Relaxed),
            stalls: self.stalls.load(Relaxed),
            fallbacks: self.fallbacks.load(Relaxed),
            drops: self.drops.0.iter().map(|counter| counter.load(Relaxed)).collect(),
        }
    }
}
