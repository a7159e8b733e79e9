//! `bench --aggregate`: how accurately three nodes enforce an aggregate (one rate limit on the sum of many
//! sessions), and how fairly the sessions share it.
//!
//! Each of the sessions has a bulk flow that ignores loss and a thin (low-rate) flow, in both directions. The
//! phases follow each other without a pause, and each begins with the event that it is named after.

use std::collections::HashMap;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use std::{fmt, fs, thread};

use serde::Serialize;
use socket2::SockRef;

use super::anchored::BenchSessionKind;
use super::anchored::lac::{self, Lac};
use super::anchored::topology::{CORE, ClusterOptions, ClusterTopology, LNS};
use super::{cores, packet};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The aggregate rate limit in Mbit/s, in each direction.
const RATE: u32 = 40;
const SESSIONS: usize = 12;
/// Number of sessions with a higher weight, and that weight. These sessions come first; the others have
/// weight 1.
const HEAVY: (usize, u8) = (3, 3);
/// IP packet sizes of the bulk flows and of the thin flows, in bytes.
const SIZES: [usize; 2] = [1_400, 200];
/// Each bulk flow sends a packet this often, which is 11.2 Mbit/s.
const BULK_INTERVAL: Duration = Duration::from_millis(1);
/// Bulk packets sent per packet of a thin flow.
const BULK_PER_THIN: usize = 20;
const PHASE: Duration = Duration::from_secs(10);
/// How long the routers take to notice a failure.
const REROUTING: Duration = Duration::from_millis(50);

/// Packet counts of one direction.
#[derive(Debug, Default)]
struct PacketCounts {
    thin_sent: u64,
    /// Received bulk and thin packets, by subscriber.
    arrived: HashMap<Ipv4Addr, [u64; 2]>,
}

#[derive(Debug, Serialize)]
struct PhaseResult {
    phase: &'static str,
    direction: &'static str,
    /// Total throughput in percent of the aggregate rate limit.
    total_percent: f64,
    /// Lowest and highest session rate per unit of weight, in percent of the mean.
    share_percent: [f64; 2],
    thin_loss_percent: f64,
}

/// Result of [`aggregate`].
#[derive(Debug, Serialize)]
pub(crate) struct AggregateRateLimitResult {
    rows: Vec<PhaseResult>,
}

/// The sockets and packets of the load. Upstream comes first in each pair.
struct TrafficGenerator {
    sockets: [UdpSocket; 2],
    subscribers: Vec<Ipv4Addr>,
    /// L2TP data messages, indexed by size and session.
    upstream: [Vec<Vec<u8>>; 2],
    counts: Mutex<[PacketCounts; 2]>,
    stop: AtomicBool,
}

/// Runs all phases once.
pub(crate) fn aggregate(program: &Path) -> Result<AggregateRateLimitResult> {
    let cores = cores::CpuCoreAssignment::divide(&cores::allowed()?, 1);
    let options = ClusterOptions { has_fast_path: true, ..ClusterOptions::default() };
    let mut bed = ClusterTopology::build(3, program, &cores, configuration(), options)?;
    let mut lac = Lac::dial(&bed, BenchSessionKind::Plain)?;
    let traffic = TrafficGenerator::new(&bed, &mut lac)?;
    cores::pin(&cores.others)?;
    thread::scope(|scope| {
        scope.spawn(|| traffic.run());
        let rows = phases(&mut bed, &traffic);
        traffic.stop.store(true, Relaxed);
        rows.map(|rows| AggregateRateLimitResult { rows })
    })
}

fn configuration() -> String {
    // The LAC names its subscribers from 257 on.
    let users = (257..257 + HEAVY.0).fold(lac::users(), |users, name| {
        let line = format!("name = \"{name}\"\n");
        users.replace(&line, &format!("{line}policy = 'heavy'\n"))
    });
    format!(
        "{users}[[policy]]\nname = 'heavy'\nweight = {}\n[[aggregate]]\nname = 'all'\n{}",
        HEAVY.1,
        rates(RATE)
    )
}

fn rates(rate: u32) -> String {
    format!("rate_up = '{rate}M'\nrate_down = '{rate}M'\n")
}

fn phases(bed: &mut ClusterTopology, traffic: &TrafficGenerator) -> Result<Vec<PhaseResult>> {
    let mut rows = Vec::new();
    let mut phase = |name, rate, event: &mut dyn FnMut() -> Result<()>| -> Result<()> {
        let start = Instant::now();
        event()?;
        thread::sleep(PHASE.saturating_sub(start.elapsed()));
        rows.extend(traffic.take_rows(name, f64::from(rate) * 1e6 * start.elapsed().as_secs_f64()));
        Ok(())
    };
    phase("start, all on one node", RATE, &mut || Ok(()))?;
    phase("spread over three nodes", RATE, &mut || traffic.route(bed, &[2, 1, 3]))?;
    phase("four fifths on one node", RATE, &mut || traffic.route(bed, &[3, 1, 1, 1, 1]))?;
    for member in &bed.members {
        member.node.reload(|text| text.replace(&rates(RATE), &rates(RATE / 2)))?;
    }
    // The new rate applies from the last member's reload on.
    *traffic.counts.lock().expect("nothing panics with the counts locked") = Default::default();
    phase("reload to half the rate", RATE / 2, &mut || Ok(()))?;
    traffic.route(bed, &[3, 1, 2])?;
    phase("a node is partitioned", RATE / 2, &mut || {
        bed.partition_third("add")?;
        // The partitioned node withdraws its routes once it detects the partition.
        thread::sleep(Duration::from_millis(300) + REROUTING);
        traffic.route(bed, &[1, 2])
    })?;
    phase("it returns", RATE / 2, &mut || {
        bed.partition_third("del")?;
        thread::sleep(PHASE / 2);
        traffic.route(bed, &[3, 1, 2])
    })?;
    phase("kill -9 of a node", RATE / 2, &mut || {
        bed.members[2].node.daemon.kill()?;
        thread::sleep(REROUTING);
        traffic.route(bed, &[1, 2])
    })?;
    Ok(rows)
}

impl TrafficGenerator {
    fn new(bed: &ClusterTopology, lac: &mut Lac) -> Result<Self> {
        let core = bed.bind(CORE)?;
        let to = SocketAddrV4::new(CORE, core.local_addr()?.port());
        let upstream = SIZES.map(|bytes| {
            lac.data_messages(SESSIONS, |own| {
                packet::udp(SocketAddrV4::new(own, bytes as u16), to, 0, bytes, &[])
            })
        });
        let sockets = [core, lac.socket().try_clone()?];
        for socket in &sockets {
            socket.set_nonblocking(true)?;
            SockRef::from(socket).set_recv_buffer_size(8 << 20)?;
        }
        Ok(Self {
            sockets,
            subscribers: lac.addresses().take(SESSIONS).collect(),
            upstream,
            counts: Mutex::default(),
            stop: false.into(),
        })
    }

    /// Routes the subscribers' downstream traffic round-robin to `members`, and all upstream traffic to the
    /// first member.
    fn route(&self, bed: &ClusterTopology, members: &[u8]) -> Result<()> {
        let routes = [LNS.ip()].into_iter().chain(&self.subscribers).zip(members.iter().cycle());
        let batch = tempfile::NamedTempFile::new()?;
        fs::write(
            &batch,
            String::from_iter(routes.map(|(to, id)| format!("route replace {to} via 10.72.{id}.1\n"))),
        )?;
        bed.outside.ip(&format!("-batch {}", batch.path().display()))?;
        Ok(())
    }

    fn run(&self) {
        let (start, [core, lac], mut buffer) = (Instant::now(), &self.sockets, [0; 2_048]);
        for round in (0..).take_while(|_| !self.stop.load(Relaxed)) {
            thread::sleep((BULK_INTERVAL * round as u32).saturating_sub(start.elapsed()));
            let mut counts = self.counts.lock().expect("nothing panics with the counts locked");
            for (session, address) in self.subscribers.iter().enumerate() {
                let has_thin = (round + session) % BULK_PER_THIN == 0;
                for (messages, bytes) in self.upstream.iter().zip(SIZES).take(1 + usize::from(has_thin)) {
                    // A packet that the kernel refuses counts as lost.
                    _ = lac.send_to(&messages[session], LNS);
                    _ = core.send_to(&buffer[..bytes - packet::HEADERS], (*address, bytes as u16));
                }
                counts.iter_mut().for_each(|counts| counts.thin_sent += u64::from(has_thin));
            }
            while let Ok((length, std::net::SocketAddr::V4(from))) = core.recv_from(&mut buffer) {
                counts[0].record(*from.ip(), length + packet::HEADERS);
            }
            while let Ok(length) = lac.recv(&mut buffer) {
                let inner = packet::inner_packet(&buffer[..length]);
                if let Some((inner, to)) =
                    inner.and_then(|inner| Some((inner, inner.get(16..)?.first_chunk::<4>()?)))
                {
                    counts[1].record((*to).into(), inner.len());
                }
            }
        }
    }

    /// Returns the results since the last call and resets the counts. `bits` is the volume that the aggregate
    /// allowed in that time.
    fn take_rows(&self, phase: &'static str, bits: f64) -> Vec<PhaseResult> {
        let counts = std::mem::take(&mut *self.counts.lock().expect("nothing panics with the counts locked"));
        let row = |(counts, direction): (&PacketCounts, _)| {
            let arrived = Vec::from_iter(
                self.subscribers
                    .iter()
                    .map(|address| counts.arrived.get(address).copied().unwrap_or_default()),
            );
            let bytes = |[bulk, thin]: &[u64; 2]| (bulk * SIZES[0] as u64 + thin * SIZES[1] as u64) as f64;
            let weight = |session| {
                if session < HEAVY.0 { f64::from(HEAVY.1) } else { 1.0 }
            };
            let total: f64 = arrived.iter().map(bytes).sum();
            let mean = total / (0..SESSIONS).map(weight).sum::<f64>();
            let shares = || {
                arrived
                    .iter()
                    .enumerate()
                    .map(|(session, packets)| 100.0 * bytes(packets) / weight(session) / mean)
            };
            let thin: u64 = arrived.iter().map(|[_, thin]| thin).sum();
            PhaseResult {
                phase,
                direction,
                total_percent: 100.0 * 8.0 * total / bits,
                share_percent: [shares().fold(f64::MAX, f64::min), shares().fold(0.0, f64::max)],
                thin_loss_percent: 100.0 * counts.thin_sent.saturating_sub(thin) as f64
                    / counts.thin_sent as f64,
            }
        };
        counts.iter().zip(["up", "down"]).map(row).collect()
    }
}

impl PacketCounts {
    fn record(&mut self, subscriber: Ipv4Addr, bytes: usize) {
        if let Some(size) = SIZES.iter().position(|size| *size == bytes) {
            self.arrived.entry(subscriber).or_default()[size] += 1;
        }
    }
}

impl fmt::Display for AggregateRateLimitResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:<26} direction  of the rate  shares, by weight  thin flows' loss", "aggregate")?;
        self.rows.iter().try_for_each(|row| {
            let [lowest, highest] = row.share_percent;
            write!(
                f,
                "\n{:<26} {:<9} {:>10.1} % {lowest:>9.0} to {highest:>3.0} % {:>15.2} %",
                row.phase, row.direction, row.total_percent, row.thin_loss_percent
            )
        })
    }
}
