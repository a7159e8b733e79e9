//! Clears the packets that queued up during a stall or a restart, before the thread handles anything else.
//!
//! Old user data is dropped rather than delivered late. Control traffic is kept unless the stall was long
//! ([`BacklogFilter`]): a node that stalls repeatedly would otherwise drop every retransmission too, and the LAC would
//! give up the tunnel. Table updates are never dropped. Outgoing control plane messages are also kept,
//! because duplicate control messages are harmless and PPP frames carry a deadline.
//!
//! The batch that the thread was working on when it stalled is handled as usual.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_dataplane::DropReason;
use holdfast_dataplane::offload::GsoSplitLayout;
use holdfast_dataplane::offload::vnet::VNET_HEADER;
use holdfast_dataplane::uplink::UplinkAction;
use holdfast_telemetry::throttled;
use nix::errno::Errno;

use super::Worker;
use crate::batch::{BATCH, ReceiveBatch};
use crate::clock;
use crate::inbound::SETUP_MESSAGE_MAX_AGE;
use crate::process::stall::StallDetector;
use crate::tun::TunQueue;
use crate::xdp::RING_PACKETS;

/// Maximum number of messages to discard from one socket, or packets from one TUN queue.
///
/// This exceeds the capacity of a socket: the kernel doubles the requested buffer size, but charges more than
/// 600 bytes even for an empty datagram. A TUN queue holds 500 packets. Only traffic that arrives during the
/// clearing can therefore reach the limit, and a flood delays the thread for roughly ten milliseconds.
const BACKLOG_LIMIT: u64 = 16_384;

/// Queued control messages are dropped after a longer stall, because the LAC has retransmitted all of them by
/// then (RFC 2661 §5.8 suggests at most 8 seconds between copies).
const MAX_CONTROL_MESSAGE_AGE: Duration = Duration::from_secs(10);

/// The control traffic that is still handled while the backlog is cleared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BacklogFilter {
    Nothing,
    /// Control messages of existing tunnels, and LCP echoes. Duplicates of these do no harm.
    Established,
    AllControl,
}

impl BacklogFilter {
    /// The filter after a stall of this length.
    pub fn for_stall(stall: Duration) -> Self {
        match () {
            () if stall < SETUP_MESSAGE_MAX_AGE => Self::AllControl,
            () if stall < MAX_CONTROL_MESSAGE_AGE => Self::Established,
            () => Self::Nothing,
        }
    }

    pub(super) fn allows(self, kind: &UplinkAction, datagram: &[u8]) -> bool {
        let needed = match kind {
            UplinkAction::Control { tunnel: 0, .. }
            | UplinkAction::Ppp { .. }
            | UplinkAction::Early { .. } => Self::AllControl,
            UplinkAction::Control { .. } | UplinkAction::LcpEcho { .. } => Self::Established,
            // The T bit of the L2TP header marks a control message.
            UplinkAction::Foreign { .. } if datagram.first().is_some_and(|flags| flags & 0x80 != 0) => {
                Self::Established
            }
            _ => return false,
        };
        self >= needed
    }
}

impl Worker {
    /// Clears the backlog if the thread has stalled, and notes whether the next batch may be forwarded.
    /// Returns the time since boot.
    pub(super) fn check_for_stall(&mut self, receive: &mut ReceiveBatch) -> Duration {
        let now = clock::since_boot();
        self.forwards = (now.as_millis() as u64) < self.shard.forward_until_ms.load(Relaxed);
        self.lease = self.shard.trunks.lease();
        let Some(stalled) = self.stall.check(now) else {
            return now;
        };
        self.now = now;
        // The thread runs again. The time for clearing must not turn the stall into a hang.
        self.shard.progress.beat(now);
        self.probing.schedule.resume(now);
        let (datagrams, tun_packets) = self.clear_backlog(receive, BacklogFilter::for_stall(stalled));
        self.shard.counters.count_stall();
        throttled!(
            warn,
            shard = self.shard.settings.shard,
            stalled_ms = stalled.as_millis() as u64,
            datagrams,
            tun_packets,
            "the packet thread did not run for at least stalled_ms milliseconds and dropped the packets \
             that queued up; check whether the host is short of CPU or was suspended"
        );
        // Do not treat the time spent clearing as another stall. A flood could otherwise keep the thread
        // clearing forever.
        let now = clock::since_boot();
        self.stall = StallDetector::new(now);
        now
    }

    /// Drains all input queues. Returns the number of dropped datagrams from LACs and of dropped packets from
    /// the core.
    pub(super) fn clear_backlog(&mut self, receive: &mut ReceiveBatch, keep: BacklogFilter) -> (u64, u64) {
        self.flush();
        let dropped = |worker: &Self| worker.shard.counters.totals().dropped(DropReason::Backlog);
        let before = dropped(self);
        self.backlog = Some(keep);
        self.ethernet.mark_backlog_stale();
        for socket in 0..self.shard.sockets.len() {
            let mut messages = 0;
            while messages < BACKLOG_LIMIT
                && let count @ 1.. = self.receive(socket, receive)
            {
                messages += count as u64;
            }
        }
        for _ in 0..self.shard.mailbox.handed_over.len().div_ceil(BATCH) {
            self.receive_cross_shard();
        }
        let datagrams = dropped(self) - before;
        let mut messages = 0;
        while messages < BACKLOG_LIMIT
            && let count @ 1.. = self.receive_from_members(receive)
        {
            messages += count as u64;
        }
        for _ in 0..self.shard.mailbox.passed.len() {
            self.receive_forwarded();
        }
        self.backlog = None;
        let passed = dropped(self) - before - datagrams;
        let tun = self.shard.tun.as_ref();
        let from_tun = tun.map_or(0, |tun| drain_tun(tun, self.send.read_buffer()));
        let ring = self.fast_ring.as_mut();
        let from_vrfs = self.vrf_queue.as_ref().map_or(0, |queue| {
            (0..BACKLOG_LIMIT).map_while(|_| queue.read(self.send.read_buffer()).ok()).flatten().count()
                as u64
        });
        let from_core =
            from_tun + from_vrfs + ring.map_or(0, |ring| ring.read(self.now, RING_PACKETS, |_| {}) as u64);
        self.shard.counters.count_drops(DropReason::Backlog, from_core);
        (datagrams, from_core + passed)
    }
}

/// Discards packets until the TUN queue is empty or [`BACKLOG_LIMIT`] is reached. Returns their number,
/// counting each segment of a GSO packet. `buffer` must be large enough for any packet.
fn drain_tun(tun: &TunQueue, buffer: &mut [u8]) -> u64 {
    let mut dropped = 0;
    for _ in 0..BACKLOG_LIMIT {
        let split = match tun.read(buffer) {
            Ok((header, length)) => {
                GsoSplitLayout::new(&header, &buffer[VNET_HEADER..VNET_HEADER + length]).ok()
            }
            // A packet with an unsupported GSO type. The read has consumed it, so continue with the next
            // packet.
            Err(Errno::EINVAL) => None,
            Err(_) => break,
        };
        dropped += split.map_or(1, |split| split.packets() as u64);
    }
    dropped
}

#[cfg(test)]
pub(super) mod tests {
    use std::net::UdpSocket;
    use std::os::fd::{AsRawFd, OwnedFd};
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, AtomicU64};

    use holdfast_dataplane::uplink::ShardSettings;
    use holdfast_dataplane::{ShardCounters, TableUpdate};
    use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockType, send, socketpair};

    use super::*;
    use crate::icmp_source::AcceptedSources;
    use crate::mailbox::{self, CrossShardDatagrams, MailboxSender, OutgoingMessage};
    use crate::packet_loop::PacketThreadResources;
    use crate::packet_loop::from_core::tests::{udp_gso_packet, worker_with_offload};
    use crate::packet_loop::table_updates::tests::update;
    use crate::process::stall::STALL_THRESHOLD;
    use crate::samples::entries::tunnel;
    use crate::shared_table::SharedTable;
    use crate::socket::ShardSocket;
    use crate::tun::EnabledOffloads;
    use crate::{SocketGroup, ThreadProgressRegistry, inbound};

    /// Creates a single-shard worker with two L2TP sockets. A socket pair replaces the TUN queue, and its
    /// other end is returned last.
    pub(in crate::packet_loop) fn worker() -> (Worker, MailboxSender, OwnedFd) {
        let any = "127.0.0.1:0".parse().expect("an address");
        let mut sockets: Vec<ShardSocket> = Vec::new();
        for _ in 0..2 {
            let group = SocketGroup::open(&[any], 1).expect("a free port");
            sockets.extend(group.into_shards().into_iter().flatten());
        }
        let (tun, core) = socketpair(AddressFamily::Unix, SockType::Datagram, None, SockFlag::SOCK_NONBLOCK)
            .expect("a pair");
        let (mailbox, remote) = mailbox::open().expect("an eventfd");
        let listen = Vec::from_iter(sockets.iter().map(|socket| socket.address));
        let shard = PacketThreadResources {
            vrf_queue_receiver: crossbeam_channel::never(),
            settings: ShardSettings {
                shard: 0,
                shards: 1,
                own_address: [10, 255, 0, 1].into(),
                has_tun: true,
            },
            sockets,
            tun: Some(TunQueue::new(tun, EnabledOffloads::default()).into()),
            ring_receiver: crossbeam_channel::never(),
            has_backlog: false,
            mailbox,
            table: SharedTable::new(&listen, [remote.wake.clone()]).reader(0),
            sleeper: None,
            watch: Arc::default(),
            shards: vec![remote.clone()],
            inbound: inbound::channels(1).0,
            transport: None,
            counters: Arc::new(ShardCounters::default()),
            stop: Arc::new(AtomicBool::new(false)),
            forward_until_ms: Arc::new(AtomicU64::new(u64::MAX)),
            synced_until_ms: Arc::new(AtomicU64::new(u64::MAX)),
            accepted: AcceptedSources::default(),
            trunks: Arc::default(),
            capture: Arc::default(),
            own_loss: Arc::default(),
            pool_probes: Arc::new(crate::pool_probe::PoolProbes::new(std::sync::Weak::new())),
            mirror: Arc::default(),
            rate_samples: None,
            progress: ThreadProgressRegistry::default().sign_on("shard-0", Duration::MAX, Duration::ZERO),
        };
        (Worker::new(shard), remote, core)
    }

    /// Puts `count` items into each socket, the TUN queue and each mailbox channel.
    fn fill_queues(worker: &Worker, remote: &MailboxSender, core: &OwnedFd, count: usize) {
        let lac = UdpSocket::bind("127.0.0.1:0").expect("a loopback socket");
        let from = lac.local_addr().expect("a bound socket");
        for _ in 0..count {
            for socket in &worker.shard.sockets {
                lac.send_to(b"old", socket.address).expect("send on loopback");
            }
            send(core.as_raw_fd(), b"old", MsgFlags::empty()).expect("not full");
            let handed_over = CrossShardDatagrams {
                via: Default::default(),
                from,
                to: worker.shard.sockets[0].address,
                octets: b"old".to_vec(),
                segment: 3,
                tos: 0,
            };
            remote.handed_over.try_send(handed_over).expect("not full");
            remote
                .passed
                .try_send(crate::inter_node::bundle::PacketBundle::with_packet(1, b"old"))
                .expect("not full");
            let outgoing =
                OutgoingMessage::Control { tunnel: None, local: None, peer: from, datagram: b"new".to_vec() };
            remote.outgoing.try_send(outgoing.into()).expect("not full");
            update(worker, TableUpdate::Tunnel(tunnel(4)));
        }
    }

    #[test]
    fn after_a_stall_received_data_is_dropped_and_table_updates_are_applied() {
        const COUNT: usize = 7;
        let (mut worker, remote, core) = worker();
        fill_queues(&worker, &remote, &core, COUNT);
        let mut receive = ReceiveBatch::new();
        worker.stall = StallDetector::new(clock::since_boot().saturating_sub(STALL_THRESHOLD * 2));
        worker.check_for_stall(&mut receive);
        let totals = worker.shard.counters.totals();
        assert_eq!((totals.stalls, totals.received), (1, 14));
        assert_eq!((totals.taken_over, totals.passed_in), (7, 7));
        assert_eq!(totals.dropped(DropReason::Backlog), 5 * 7);
        for socket in 0..worker.shard.sockets.len() {
            assert_eq!(worker.receive(socket, &mut receive), 0);
        }
        let mailbox = &worker.shard.mailbox;
        assert_eq!(
            (mailbox.handed_over.len(), mailbox.passed.len(), worker.table.sizes().0, mailbox.outgoing.len()),
            (0, 0, 1, COUNT)
        );
    }

    #[test]
    fn thread_reports_progress_as_soon_as_a_stall_ends() {
        let (mut worker, _remote, _core) = worker();
        let (registry, now) = (ThreadProgressRegistry::default(), clock::since_boot());
        let stalled_at = now.saturating_sub(STALL_THRESHOLD * 2);
        worker.shard.progress = registry.sign_on("shard-0", STALL_THRESHOLD, stalled_at);
        worker.stall = StallDetector::new(stalled_at);
        assert!(registry.fatal(now).is_some());
        worker.check_for_stall(&mut ReceiveBatch::new());
        assert_eq!(registry.fatal(now), None);
    }

    #[test]
    fn discarded_gso_packet_is_counted_per_segment() {
        let (worker, core) = worker_with_offload();
        let (header, packet) = udp_gso_packet(1);
        for _ in 0..3 {
            let octets = [&header.encode()[..], &packet].concat();
            nix::unistd::write(&core, &octets).expect("not full");
        }
        let tun = worker.shard.tun.as_ref().expect("a TUN queue");
        assert_eq!(drain_tun(tun, &mut [0; 2048]), 3 * 7);
    }

    #[test]
    fn backlog_clearing_is_bounded_under_continuous_input() {
        let endless = std::fs::File::open("/dev/zero").expect("/dev/zero exists");
        let endless = TunQueue::new(endless.into(), EnabledOffloads::default());
        assert_eq!(drain_tun(&endless, &mut [0; 64]), BACKLOG_LIMIT);
    }
}
