//! The rings through which the XDP program hands downstream packets above their rate limit to the packet
//! threads (`node/bpf/rings.h`).
//!
//! Waking a thread costs more than forwarding a packet. While packets keep arriving, a thread therefore
//! promises to poll its ring, and the program wakes it only for packets that cannot wait.

use std::os::fd::{AsFd, BorrowedFd};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Duration;

use aya::maps::{ArrayOfMaps, Map, MapData, RingBuf};
use aya_obj::generated::bpf_map_type::BPF_MAP_TYPE_RINGBUF;
use holdfast_dataplane::ledger::CacheLine;
use holdfast_dataplane::rate::SessionIds;
use holdfast_dataplane::vrf::VrfId;

use super::program::{FastPathError, load_error, mapped};

/// Maximum number of rings. Additional packet threads get none.
const RINGS_MAX: usize = 256;
const RING_BYTES: u32 = 1 << 21;
/// With more packet threads, the rings have half the size, which is still more than a TUN queue holds. The
/// kernel allocates a whole ring at once, also for an idle thread.
const FULL_SIZE_RINGS_MAX: usize = 32;
/// Capacity of a ring in packets. Further packets go through the TUN interface, and are counted as
/// `ring_full`.
pub(crate) const RING_PACKETS: usize = RING_BYTES as usize / 1_536;
/// Word offsets in `struct reader`.
const POLLS_UNTIL: usize = 0;
const RINGS: usize = 1;
const NEEDS_WAKEUP: usize = 2;

/// The time between two polls.
const POLL: Duration = Duration::from_millis(1);
/// A thread starts to poll when the gap between packets is shorter than this.
const BUSY: Duration = Duration::from_millis(2);
/// How long a promise to poll lasts.
const PROMISE: Duration = Duration::from_millis(10);
/// The thread polls this much longer, for packets that the program was writing when the promise ended.
const GRACE: Duration = Duration::from_millis(2);

/// Without a heartbeat from any packet thread for this long, the program stops relying on the shaper to protect
/// small packets (`use_reserve` in `node/bpf/policer.h`). The first thread wakes up often enough.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(100);
/// The shortest time between two heartbeats, because all CPUs share their cache line.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(10);

/// The maps through which the XDP program finds the rings.
pub(super) struct RingBufferMaps {
    all: ArrayOfMaps<MapData, RingBuf<MapData>>,
    readers: &'static [CacheLine],
    heartbeat: &'static AtomicU64,
}

impl RingBufferMaps {
    pub(super) fn new(rings: Map, readers: &Map, heartbeat: &Map) -> Result<Self, FastPathError> {
        Ok(Self {
            all: rings.try_into().map_err(load_error)?,
            readers: mapped(readers, RINGS_MAX)?,
            heartbeat: &mapped(heartbeat, 1)?[0].0[0],
        })
    }

    /// Creates a ring for each packet thread, which takes an RCU grace period each. The program uses a ring
    /// after its first read.
    pub(super) fn open(&mut self, threads: usize) -> Result<Vec<RingBufferReader>, FastPathError> {
        let bytes = RING_BYTES >> u32::from(threads > FULL_SIZE_RINGS_MAX);
        let open = |(number, CacheLine(words)): (u32, &'static CacheLine)| {
            let definition = aya_obj::Map::new_from_params(BPF_MAP_TYPE_RINGBUF as u32, 0, 0, bytes, 0);
            let map = MapData::create(definition, "ring", None).map_err(load_error)?;
            let records = RingBuf::try_from(Map::RingBuf(map)).map_err(load_error)?;
            self.all.set(number, &records, 0).map_err(load_error)?;
            Ok(RingBufferReader {
                records,
                heartbeat: self.heartbeat,
                polls_until: &words[POLLS_UNTIL],
                needs_wakeup: &words[NEEDS_WAKEUP],
                last_packet: Duration::ZERO,
            })
        };
        let rings: Vec<RingBufferReader> =
            (0..).zip(self.readers).take(threads).map(open).collect::<Result<_, _>>()?;
        self.readers[0].0[RINGS].store(rings.len() as u64, Relaxed);
        Ok(rings)
    }
}

/// A packet that has passed all checks of the XDP program, including the session's filters.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RingPacket<'a> {
    pub(crate) vrf: VrfId,
    pub(crate) session: SessionIds,
    pub(crate) bytes: &'a [u8],
}

impl<'a> RingPacket<'a> {
    /// Reads a `struct record`.
    fn of(record: &'a [u8]) -> Self {
        let (&[a, b, c, d, e, f, g, h], payload) =
            record.split_first_chunk().expect("a record has its header");
        let [length, vrf] = [[a, b], [c, d]].map(u16::from_ne_bytes);
        let session = [[e, f], [g, h]].map(u16::from_be_bytes).into();
        Self { vrf: VrfId(vrf), session, bytes: &payload[..length.into()] }
    }
}

/// A packet thread's end of its ring.
pub(crate) struct RingBufferReader {
    records: RingBuf<MapData>,
    heartbeat: &'static AtomicU64,
    polls_until: &'static AtomicU64,
    needs_wakeup: &'static AtomicU64,
    last_packet: Duration,
}

impl RingBufferReader {
    /// Tells the program that the packet threads are running. `now` is the time since boot.
    pub(crate) fn send_heartbeat(&self, now: Duration) {
        let until = now + HEARTBEAT_TIMEOUT;
        if Duration::from_nanos(self.heartbeat.load(Relaxed)) + HEARTBEAT_INTERVAL < until {
            self.heartbeat.store(until.as_nanos() as u64, Relaxed);
        }
    }

    /// Passes at most `limit` packets to `take`, and returns their number. `now` is the time since boot.
    pub(crate) fn read(&mut self, now: Duration, limit: usize, mut take: impl FnMut(RingPacket)) -> usize {
        let mut count = 0;
        while count < limit
            && let Some(record) = self.records.next()
        {
            take(RingPacket::of(&record));
            count += 1;
        }
        let is_busy = count > 0 && now < self.last_packet + BUSY;
        if count > 0 {
            self.last_packet = now;
        }
        let promised = self.promised();
        // A promise is renewed rarely, because each write takes the cache line from the CPUs that run the program.
        if is_busy && promised < now + PROMISE / 2 {
            self.polls_until.store((now + PROMISE).as_nanos() as u64, Relaxed);
        } else if promised.is_zero() {
            // Tells the program that the ring has a reader.
            self.polls_until.store(1, Relaxed);
        }
        count
    }

    /// How long the thread may sleep.
    pub(crate) fn wait(&self, now: Duration) -> Duration {
        if now < self.promised() + GRACE { POLL } else { Duration::MAX }
    }

    /// Runs `poll`, which must wait for this ring. The program wakes the thread only during this call.
    pub(crate) fn sleep_in(&self, poll: impl FnOnce()) {
        // If the program has seen the earlier value, this exchange makes its record visible to `poll`.
        self.needs_wakeup.swap(1, SeqCst);
        poll();
        self.needs_wakeup.store(0, Relaxed);
    }

    fn promised(&self) -> Duration {
        Duration::from_nanos(self.polls_until.load(Relaxed))
    }
}

impl AsFd for RingBufferReader {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.records.as_fd()
    }
}
