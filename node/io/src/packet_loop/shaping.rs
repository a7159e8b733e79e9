//! Traffic shaping: queues packets in both directions until the session's rate limit lets them leave
//! ([`holdfast_dataplane::rate`]).

mod bonding;

use std::time::Duration;

use holdfast_dataplane::DropReason;
use holdfast_dataplane::bond::BondMode;
use holdfast_dataplane::downlink::{HEADROOM, V2_DATA_HEADERS_LEN};
use holdfast_dataplane::ip::IpHeaderView;
use holdfast_dataplane::rate::division::{BucketId, RateSample, RateSampler};
use holdfast_dataplane::rate::{
    DequeueResult, Direction, EnqueueResult, QueueBypassReason, RateLimit, ReleasePacer, SLOT_BYTES,
    SessionIds, Shaper,
};
use holdfast_dataplane::table::sharing::ThreadNeeds;

use super::Worker;
use super::mppe_encryption::KeyAvailability;
use crate::mirror::Content;
use crate::process::stall::LONGEST_WAIT;

/// A thread does not sleep for less than this only because a queued packet is due.
const SHORTEST_WAIT: Duration = Duration::from_millis(1);
/// Upstream packets are written to the TUN in batches of this size.
const RELEASED_BYTES: usize = 64 * 1024;

/// The queues of a packet thread.
#[derive(Debug, Default)]
pub(super) struct Shapers {
    pub(super) down: Shaper,
    up: Shaper,
    pacer: ReleasePacer,
    sampler: RateSampler,
    /// Upstream packets that have left their queue.
    released: Vec<u8>,
}

impl Shapers {
    /// Reserves the memory that the sessions may need.
    pub(super) fn prepare(&mut self, needs: ThreadNeeds) {
        if needs.rate_queues || needs.key_queues {
            self.down.prepare();
        }
        if needs.rate_queues {
            self.up.prepare();
            self.released.resize(RELEASED_BYTES, 0);
        }
    }

    /// How long the thread may sleep.
    pub(super) fn wait(&self, now: Duration) -> Duration {
        match self.next_due() {
            None => Duration::MAX,
            Some(due) if due <= self.pacer.paused_until().max(now) => {
                self.pacer.paused_until().saturating_sub(now)
            }
            Some(due) => (due - now).clamp(SHORTEST_WAIT, LONGEST_WAIT),
        }
    }

    fn next_due(&self) -> Option<Duration> {
        self.down.next_due().into_iter().chain(self.up.next_due()).min()
    }
}

impl Worker {
    /// Returns whether the downstream packet in [`Self::free_slot`] may be sent now. Otherwise the packet is
    /// queued, or dropped and counted.
    pub(super) fn shape(&mut self, index: u32, view: &IpHeaderView) -> bool {
        let session = self.table.session(index);
        if session.encrypted && session.open && self.hold_for_key(index, view) {
            return false;
        }
        let session = self.table.session(index);
        let Some(rate) = session.rate(Direction::Down).filter(|_| session.open) else {
            return true;
        };
        self.sample(index, Direction::Down, &rate.0, view.length);
        let ids = self.queue_ids(index);
        let packet = &self.send.slot()[HEADROOM..HEADROOM + view.length];
        let others = bonding::other_limits(&self.table, index, view);
        let offered = self.shapers.down.offer_shared(ids, packet, view, self.now, rate, others);
        self.count_offered(index, offered, DropReason::RateDown)
    }

    /// Like [`Self::shape`], for a packet outside the send batch whose session is open and not anchored.
    pub(super) fn shape_from_ring(
        &mut self,
        index: u32,
        ids: SessionIds,
        packet: &[u8],
        view: &IpHeaderView,
    ) -> bool {
        let Some(rate) = self.table.session(index).rate(Direction::Down) else {
            return true;
        };
        let others = bonding::other_limits(&self.table, index, view);
        let offered = self.shapers.down.offer_shared(ids, packet, view, self.now, rate, others);
        self.count_offered(index, offered, DropReason::RateDown)
    }

    /// Returns whether an upstream packet may be forwarded now. Otherwise the packet is queued, or dropped
    /// and counted.
    pub(super) fn shape_upstream(&mut self, index: u32, packet: &[u8]) -> bool {
        let Some(rate) = self.table.session(index).rate(Direction::Up) else {
            return true;
        };
        let view = IpHeaderView::parse(packet).expect("the packet has been classified");
        self.sample(index, Direction::Up, &rate.0, packet.len());
        let ids = self.queue_ids(index);
        let offered = self.shapers.up.offer(ids, packet, &view, self.now, rate);
        self.count_offered(index, offered, DropReason::RateUp)
    }

    /// Polices a packet that cannot be queued: a ping to the LNS itself, or a switched frame. Returns whether
    /// the packet may pass.
    pub(super) fn police(
        &self,
        index: u32,
        direction: Direction,
        bytes: usize,
        priority: Option<QueueBypassReason>,
    ) -> bool {
        let session = self.table.session(index);
        let Some((limit, bucket)) = session.rate(direction) else {
            return true;
        };
        self.sample(index, direction, &limit, bytes);
        if !bucket.take(&limit, self.now, bytes) {
            return priority.is_some_and(|priority| bucket.take_ahead(&limit, self.now, bytes, priority));
        }
        if bucket.is_low(&limit, self.now) {
            session.shared.buckets.count_held(self.shard.settings.shard, direction, bytes);
        }
        true
    }

    /// Returns whether the rate limit lets downstream packets of `bytes` in total be sent immediately. All
    /// except the last have the size `largest`.
    pub(super) fn try_bypass_queue(&self, index: u32, bytes: usize, largest: usize) -> bool {
        let rate = self.table.session(index).rate(Direction::Down);
        rate.is_none_or(|rate| {
            let passes = self.shapers.down.passes(self.queue_ids(index), bytes, largest, self.now, rate);
            if passes {
                self.sample(index, Direction::Down, &rate.0, bytes);
            }
            passes
        })
    }

    /// Samples the traffic of a session that is not yet known to be busy. The XDP program has already sampled the
    /// packets in the ring.
    #[inline]
    fn sample(&self, index: u32, direction: Direction, limit: &RateLimit, bytes: usize) {
        if let Some(samples) = &self.shard.rate_samples
            && let Some(weight) = self.shapers.sampler.select(limit, bytes)
            && self.table.session(index).shared.buckets.part(direction).is_none()
        {
            let bucket = BucketId::new(self.queue_ids(index), direction);
            samples.record(RateSample { bucket, weight });
        }
    }

    /// Sends the queued packets that may leave now, unless the thread pauses to collect a larger batch.
    pub(super) fn send_shaped(&mut self) {
        if self.now < self.shapers.pacer.paused_until()
            || self.shapers.next_due().is_none_or(|due| self.now < due)
        {
            return;
        }
        // Packets that have bypassed the queues must not wait for the release.
        self.flush();
        self.shapers.pacer.start(self.now);
        while let Some((number, ids)) = self.shapers.down.take_due(self.now) {
            match self.session_of_queue(ids) {
                Ok(index) => self.drain(number, index),
                Err(reason) => {
                    self.shard.counters.count_drops(reason, self.shapers.down.discard(number).into())
                }
            }
        }
        let (mut released, mut end) = (std::mem::take(&mut self.shapers.released), 0);
        while let Some((number, ids)) = self.shapers.up.take_due(self.now) {
            match self.session_of_queue(ids) {
                Ok(index) => end = self.drain_upstream(number, index, &mut released, end),
                Err(reason) => {
                    self.shard.counters.count_drops(reason, self.shapers.up.discard(number).into())
                }
            }
        }
        if end > 0 {
            self.write_coalesced(&mut released);
        }
        self.shapers.released = released;
    }

    fn queue_ids(&self, index: u32) -> SessionIds {
        let session = self.table.session(index);
        (self.table.tunnel_of(session).id.get(), session.id.get())
    }

    fn session_of_queue(&self, (tunnel, session): SessionIds) -> Result<u32, DropReason> {
        let index = self.table.find_session(tunnel, session).ok_or(DropReason::NoRoute)?;
        self.forwards.then_some(index).ok_or(DropReason::Isolated)
    }

    fn note_release(&mut self, index: u32, direction: Direction) {
        if let Some((limit, _)) = self.table.session(index).rate(direction) {
            self.shapers.pacer.note_limit(&limit);
        }
    }

    fn drain(&mut self, number: u32, index: u32) {
        self.note_release(index, Direction::Down);
        if self.table.session(index).bond == Some(BondMode::Packets) {
            return self.drain_bond(number, index);
        }
        loop {
            let is_encrypted = self.table.session(index).encrypted;
            match is_encrypted.then(|| self.wait_for_key(index)) {
                None | Some(KeyAvailability::Ready) => {}
                Some(KeyAvailability::For(wait)) => return self.shapers.down.wait(number, self.now + wait),
                Some(KeyAvailability::Expired) => {
                    let packets = self.shapers.down.discard(number);
                    return self.count_drops_of(index, DropReason::NoKey, packets);
                }
            }
            self.free_slot();
            let rate = self.table.session(index).rate(Direction::Down);
            let reason =
                if rate.is_none() && is_encrypted { DropReason::NoKey } else { DropReason::RateDown };
            let popped =
                self.shapers.down.pop(number, self.now, rate, &mut self.send.slot()[V2_DATA_HEADERS_LEN..]);
            let Some(length) = self.count_popped(index, popped, reason) else {
                return;
            };
            let buckets = &self.table.session(index).shared.buckets;
            buckets.count_held(self.shard.settings.shard, Direction::Down, length);
            self.shapers.pacer.count_packet();
            match IpHeaderView::parse(&self.send.slot()[V2_DATA_HEADERS_LEN..][..length]) {
                Ok(view) => self.send_charged(index, view),
                Err(reason) => self.shard.counters.count_drop(reason),
            }
        }
    }

    /// Appends the session's packets to `released`, which is used up to `end`, and returns the new end.
    fn drain_upstream(&mut self, number: u32, index: u32, released: &mut [u8], mut end: usize) -> usize {
        self.note_release(index, Direction::Up);
        loop {
            if end + SLOT_BYTES > released.len() {
                self.write_coalesced(released);
                end = 0;
            }
            let session = self.table.session(index);
            let popped =
                self.shapers.up.pop(number, self.now, session.rate(Direction::Up), &mut released[end..]);
            let Some(length) = self.count_popped(index, popped, DropReason::RateUp) else {
                return end;
            };
            session.shared.count_received(self.shard.settings.shard, length);
            self.shard.mirror.note(session, Content::IpPacket, &released[end..end + length]);
            session.shared.buckets.count_held(self.shard.settings.shard, Direction::Up, length);
            self.shapers.pacer.count_packet();
            if session.vrf.is_default() {
                self.coalesce(released, end..end + length);
                end += length;
            } else {
                self.upload_in_vrf(index, &released[end..end + length]);
            }
        }
    }

    /// Counts the drops in the shaper's result. Returns whether the packet may be sent now.
    fn count_offered(&self, index: u32, offered: EnqueueResult, reason: DropReason) -> bool {
        match offered {
            EnqueueResult::Send => {}
            EnqueueResult::Waits { dropped } => self.count_drops_of(index, reason, dropped),
            EnqueueResult::Full => self.count_drops_of(index, DropReason::RateFull, 1),
        }
        offered == EnqueueResult::Send
    }

    fn count_popped(&self, index: u32, popped: DequeueResult, reason: DropReason) -> Option<usize> {
        self.count_drops_of(index, reason, popped.dropped);
        if popped.is_marked {
            self.shard.counters.count_ecn_mark();
        }
        popped.length
    }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;

    use holdfast_dataplane::TableUpdate;
    use holdfast_dataplane::rate::RateLimits;

    use holdfast_dataplane::vrf::VrfId;

    use super::*;
    use crate::packet_loop::from_core::tests::{udp_gso_packet, worker_with_offload};
    use crate::samples::entries::{peer, session, tunnel};
    use crate::xdp::RingPacket;

    /// Returns limits of 10 kbit/s in each direction, with a burst of 700 bytes.
    fn slow_limits() -> RateLimits {
        RateLimits::new((10_000, 700), (10_000, 700))
    }

    /// Exhausts the priority allowance for small packets. Otherwise one of the sample packets would bypass
    /// the queue.
    fn use_up_priority(entry: &holdfast_dataplane::SessionEntry, now: Duration) {
        let (bucket, limit) = (&entry.shared.buckets.down, entry.limits.down.expect("a limit"));
        entry.shared.buckets.set(&entry.limits);
        assert!(bucket.take_ahead(&limit, now, 50, QueueBypassReason::Small));
    }

    #[test]
    fn excess_packets_are_queued_and_sent_intact_and_in_order() {
        let (mut worker, core) = worker_with_offload();
        let lac = UdpSocket::bind("127.0.0.1:0").expect("a loopback socket");
        lac.set_nonblocking(true).expect("a flag");
        let mut tunnel = tunnel(4);
        (tunnel.peer, tunnel.local) = (lac.local_addr().expect("a bound socket"), None);
        worker.table.apply(TableUpdate::Tunnel(tunnel));
        let mut entry = session(4, 11, [10, 0, 0, 1]);
        entry.limits = slow_limits();
        worker.now = Duration::from_secs(100);
        use_up_priority(&entry, worker.now);
        worker.table.apply(TableUpdate::Session(entry));

        let (header, packet) = udp_gso_packet(1);
        nix::unistd::write(&core, &[&header.encode()[..], &packet].concat()).expect("not full");
        worker.read_tun();
        worker.send_shaped();
        worker.flush();
        let mut received = Vec::new();
        let mut receive = || {
            let mut buffer = [0; 1500];
            while let Ok(length) = lac.recv(&mut buffer) {
                received.push(length);
            }
            received.len()
        };
        assert_eq!(receive(), 6, "five packets of 128 bytes fit into the burst, and one goes beyond");
        assert!(worker.shapers.wait(worker.now) > Duration::ZERO);
        while let Some(due) = worker.shapers.down.next_due() {
            assert!(due > worker.now);
            worker.now = due;
            worker.send_shaped();
            worker.flush();
        }
        assert_eq!(receive(), 7);
        assert!(received[..6].iter().all(|length| *length == received[0]) && received[6] < received[0]);
        assert_eq!(worker.shapers.wait(worker.now), Duration::MAX);
        assert_eq!(worker.shard.counters.totals().downlink, 7);
    }

    fn downstream_packet(port: u16, bytes: usize) -> Vec<u8> {
        let mut packet = Vec::new();
        etherparse::PacketBuilder::ipv4([192, 0, 2, 9], [10, 0, 0, 1], 64)
            .udp(port, 53)
            .write(&mut packet, &vec![7; bytes - 28])
            .expect("write to a Vec");
        packet
    }

    fn from_ring(bytes: &[u8]) -> RingPacket<'_> {
        RingPacket { vrf: VrfId::DEFAULT, session: (4, 11), bytes }
    }

    /// Creates a worker whose session may send ten packets of 1,000 bytes per millisecond, and has used its burst.
    fn worker_at_limit() -> (Worker, UdpSocket) {
        let (mut worker, _) = worker_with_offload();
        let lac = UdpSocket::bind("127.0.0.1:0").expect("a loopback socket");
        lac.set_read_timeout(Some(Duration::from_secs(10))).expect("a timeout");
        let mut tunnel = tunnel(4);
        (tunnel.peer, tunnel.local) = (lac.local_addr().expect("a bound socket"), None);
        worker.table.apply(TableUpdate::Tunnel(tunnel));
        let mut entry = session(4, 11, [10, 0, 0, 1]);
        entry.limits = RateLimits::new((0, 0), (80_000_000, 0));
        worker.table.apply(TableUpdate::Session(entry.clone()));
        worker.now = Duration::from_secs(100);
        let limit = entry.limits.down.expect("a limit");
        assert!(entry.shared.buckets.down.take(&limit, worker.now, 100_500));
        (worker, lac)
    }

    #[test]
    fn busy_thread_pauses_its_queues_but_not_voice_and_loses_no_rate() {
        let (mut worker, _lac) = worker_at_limit();
        (0..100).for_each(|_| worker.handle_ring_packet(from_ring(&downstream_packet(1, 1_000))));
        let sent_after = |worker: &mut Worker, ms| {
            worker.now += Duration::from_millis(ms);
            worker.send_shaped();
            worker.flush();
            worker.shard.counters.totals().sent
        };
        assert_eq!(sent_after(&mut worker, 6), 60);
        assert_eq!(worker.shapers.wait(worker.now), Duration::from_millis(2));
        assert_eq!(sent_after(&mut worker, 1), 60, "the pause");
        worker.handle_ring_packet(from_ring(&downstream_packet(2, 200)));
        assert_eq!(sent_after(&mut worker, 0), 61, "voice");
        assert_eq!(sent_after(&mut worker, 1), 81);
        assert_eq!(sent_after(&mut worker, 1), 91, "a light load needs no pause");
    }

    #[test]
    fn ring_packets_leave_intact_unless_the_node_is_isolated() {
        let (mut worker, lac) = worker_at_limit();
        let (bulk, voice) = (downstream_packet(1, 1_000), downstream_packet(2, 200));
        for packet in [&bulk, &bulk, &voice] {
            worker.handle_ring_packet(from_ring(packet));
        }
        worker.now += Duration::from_millis(1);
        worker.send_shaped();
        assert_eq!(worker.shard.counters.totals().sent, 1, "voice leaves before the release");
        worker.flush();
        for packet in [&voice, &bulk, &bulk] {
            let mut buffer = [0; 1_500];
            let length = lac.recv(&mut buffer).expect("a datagram");
            assert_eq!(buffer[V2_DATA_HEADERS_LEN..length], packet[..]);
        }
        worker.forwards = false;
        worker.handle_ring_packet(from_ring(&voice));
        assert_eq!(worker.shard.counters.totals().dropped(DropReason::Isolated), 1);
    }

    #[test]
    fn ring_packet_of_an_ended_session_is_routed_again() {
        let (mut worker, _lac) = worker_at_limit();
        let mut voice = downstream_packet(2, 200);
        worker.handle_ring_packet(RingPacket { session: (4, 99), ..from_ring(&voice) });
        voice[19] = 9;
        worker.handle_ring_packet(RingPacket { session: (4, 99), ..from_ring(&voice) });
        let totals = worker.shard.counters.totals();
        assert_eq!((totals.downlink, totals.dropped(DropReason::NoRoute)), (1, 1));
    }

    #[test]
    fn queued_packets_are_dropped_when_the_session_is_removed() {
        let (mut worker, core) = worker_with_offload();
        let mut entry = session(4, 11, [10, 0, 0, 1]);
        entry.limits = slow_limits();
        worker.now = Duration::from_secs(100);
        use_up_priority(&entry, worker.now);
        worker.table.apply(TableUpdate::Session(entry));
        let (header, packet) = udp_gso_packet(1);
        nix::unistd::write(&core, &[&header.encode()[..], &packet].concat()).expect("not full");
        worker.read_tun();
        worker
            .table
            .apply(TableUpdate::RemoveSession(tunnel(4).tunnel, session(4, 11, [10, 0, 0, 1]).session));
        worker.now += Duration::from_secs(10);
        worker.send_shaped();
        assert_eq!(worker.shard.counters.totals().dropped(DropReason::NoRoute), 1);
        assert_eq!(worker.shapers.down.next_due(), None);
    }

    #[test]
    fn upload_is_queued_and_counted_on_release_and_voice_has_priority() {
        let (mut worker, _core) = worker_with_offload();
        let mut entry = session(4, 11, [10, 0, 0, 1]);
        entry.limits = RateLimits::new((4_000_000, 0), (0, 0));
        let shared = entry.shared.clone();
        worker.shapers.prepare(ThreadNeeds { rate_queues: true, ..ThreadNeeds::default() });
        worker.table.apply(TableUpdate::Session(entry));
        worker.now = Duration::from_secs(100);
        let mut send = |port, bytes: usize, count| {
            let mut datagram = vec![0, 2, 0, 4, 0, 11, 0xff, 3, 0, 0x21];
            etherparse::PacketBuilder::ipv4([10, 0, 0, 1], [192, 0, 2, 9], 64)
                .udp(port, 53)
                .write(&mut datagram, &vec![0; bytes - 28])
                .expect("write to a Vec");
            let to = worker.shard.sockets[0].address;
            (0..count).for_each(|_| worker.handle_datagram(&mut datagram.clone(), peer(), to));
            shared.totals().received_packets
        };
        assert_eq!(send(1, 1_000, 80), 6, "the burst of 10 ms");
        assert_eq!(send(2, 280, 1), 7);
        assert_eq!(shared.totals().dropped(DropReason::RateUp), 9, "the queue holds 64 KiB");

        while let Some(due) = worker.shapers.up.next_due() {
            worker.now = due;
            worker.send_shaped();
        }
        let (totals, written) = (shared.totals(), worker.shard.counters.totals().uplink);
        assert_eq!(totals.received_packets + totals.dropped(DropReason::RateUp), 81);
        assert!(written == totals.received_packets && written > 66, "{written}");
    }
}
