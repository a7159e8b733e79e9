//! Loads and runs the XDP program that sends and counts the traffic (`testbed/bpf/mix.bpf.c`).

use std::net::UdpSocket;
use std::time::{Duration, Instant};

use aya::maps::xdp::DevMap;
use aya::maps::{Array, MapData};
use aya::programs::{Xdp, XdpMode};
use aya::{Ebpf, include_bytes_aligned};
use holdfast_host::command::run;
use holdfast_lab::namespace::Namespace;
use nix::net::if_::if_nametoindex;
use nix::sys::socket::{setsockopt, sockopt};
use nix::time::ClockId;

use super::super::cores::CpuCoreAssignment;
use super::super::frame_loop::NapiThreads;
use super::super::topology::BenchTopology;
use super::Result;
use super::traffic::{Frame, StreamFrames};

/// Compiled by `testbed/bpf/build.sh`.
static OBJECT: &[u8] = include_bytes_aligned!("../../../../bpf/mix.bpf.o");
/// Interface name in both the LAC and the core namespace.
const INTERFACE: &str = "eth0";
/// The veth pair through which the generator's frames loop.
const LOOP_OUT: &str = "loop0";
const LOOP_IN: &str = "loop1";
/// The broadcast address of the loop's veth pair. A broadcast needs no ARP.
const LOOP_BROADCAST: &str = "192.0.2.3:9";
/// Number of looping frames. One system call sends them all, because with fewer than 16 in the loop a kernel
/// without preemption never leaves the loop's thread.
const CIRCLING_FRAMES: usize = 40;
/// Initial payload size of the looping frames. A frame cannot grow beyond its initial size.
const CIRCLING_BYTES: usize = 1_472;

/// Frames sent as one group, unless collecting them would take longer than [`GROUP_NS_MAX`].
const GROUP_FRAMES: f64 = 64.0;
const GROUP_NS_MAX: f64 = 500_000.0;
/// Makes the LAC and core interfaces poll every 100 µs while frames arrive. Otherwise the server would spend
/// CPU time on waking their threads, a cost that it does not have with a NIC.
const POLLING: &str =
    "cd /sys/class/net/eth0 && echo 100000 > gro_flush_timeout && echo 100 > napi_defer_hard_irqs";

/// Configures the LAC and core interfaces, and adds the loop's veth pair with a NAPI thread on the load's
/// cores.
pub(super) fn prepare(bed: &BenchTopology, cores: &CpuCoreAssignment) -> Result<()> {
    for end in [&bed.lac, &bed.core] {
        run(end.command("sh").args(["-c", POLLING]))?;
    }
    add_loop(bed)?;
    NapiThreads::of(&[], &[(&bed.lac, LOOP_IN)], cores)?;
    Ok(())
}

/// Adds the veth pair on which the generator's program runs.
pub(crate) fn add_loop(bed: &BenchTopology) -> Result<()> {
    for command in [
        format!("link add {LOOP_OUT} type veth peer name {LOOP_IN}"),
        format!("addr add 192.0.2.1/30 dev {LOOP_OUT}"),
        format!("link set {LOOP_OUT} up"),
        format!("link set {LOOP_IN} up"),
    ] {
        bed.lac.ip(&command)?;
    }
    bed.lac.offload(LOOP_IN, "gro on")?;
    Ok(())
}

/// The counters of one stream.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StreamCounters {
    pub sent: f64,
    pub received: f64,
    pub received_bytes: f64,
}

/// The programs stay attached until this is dropped.
pub(crate) struct Generator {
    _programs: Ebpf,
    streams: Array<MapData, [u64; 8]>,
    schedule: Array<MapData, [u64; 2]>,
    mixed_frames: u64,
    socket: UdpSocket,
}

impl Generator {
    pub(crate) fn attach(bed: &BenchTopology, traffic: &StreamFrames) -> Result<Self> {
        Self::load(bed, traffic, &[(&bed.lac, INTERFACE), (&bed.core, INTERFACE)], true)
    }

    /// `ends` count and drop the load. A generator that does not loop needs no core of its own, but sends only during
    /// [`Self::pace`].
    pub(super) fn load(
        bed: &BenchTopology,
        traffic: &StreamFrames,
        ends: &[(&Namespace, &str)],
        loops: bool,
    ) -> Result<Self> {
        let mut programs = Ebpf::load(OBJECT)?;
        let mut frames = Array::<_, Frame>::try_from(programs.map_mut("frames").ok_or("no frames")?)?;
        for (number, frame) in (0..).zip(traffic.mixed.iter().chain(&traffic.downloads)) {
            frames.set(number, frame, 0)?;
        }
        for (map, end) in [("upstream", &bed.lac), ("downstream", &bed.core)] {
            let mut exits = DevMap::try_from(programs.map_mut(map).ok_or(map)?)?;
            // An interface index is valid only in its namespace.
            for (number, namespace, name) in
                [(0, end, INTERFACE)].into_iter().chain(loops.then_some((1, &bed.lac, LOOP_OUT)))
            {
                namespace.enter(|| exits.set(number, if_nametoindex(name).unwrap_or(0), None, 0))??;
            }
        }
        for (name, interfaces) in [("send", &[(&bed.lac, LOOP_IN)][..]), ("receive", ends)] {
            let program: &mut Xdp = programs.program_mut(name).ok_or(name)?.try_into()?;
            program.load()?;
            for (namespace, interface) in interfaces {
                namespace
                    .enter(|| program.attach(if_nametoindex(*interface).unwrap_or(0), XdpMode::Driver))??;
            }
        }
        let socket = bed.lac.enter(|| UdpSocket::bind("0.0.0.0:0"))??;
        socket.set_broadcast(true)?;
        setsockopt(&socket, sockopt::UdpGsoSegment, &(CIRCLING_BYTES as i32))?;
        Ok(Self {
            streams: programs.take_map("streams").ok_or("no streams")?.try_into()?,
            schedule: programs.take_map("schedules").ok_or("no schedule")?.try_into()?,
            _programs: programs,
            mixed_frames: traffic.mixed.len() as u64,
            socket,
        })
    }

    /// Starts to send for `time`. The rates are packets per second, of the mixed traffic and of all downloads together.
    pub(super) fn start(
        &mut self,
        mixed_rate: f64,
        downloads: u32,
        download_rate: f64,
        time: Duration,
    ) -> Result<()> {
        let end_ns = (Duration::from(ClockId::CLOCK_MONOTONIC.now()?) + time).as_nanos() as u64;
        let group_ns = (GROUP_FRAMES * 1e9 / (mixed_rate + download_rate)).min(GROUP_NS_MAX);
        self.schedule.set(0, &[end_ns, group_ns as u64], 0)?;
        let mixed = if mixed_rate > 0.0 { self.mixed_frames } else { 0 };
        let streams = [(0, mixed, mixed_rate), (self.mixed_frames, downloads.into(), download_rate)];
        for (number, (first, count, rate)) in (0..).zip(streams) {
            let interval_ns = (1e9 / rate) as u64;
            self.streams.set(number, &[first, count, interval_ns, 0, 0, 0, 0, 0], 0)?;
        }
        self.socket.send_to(&vec![0; CIRCLING_FRAMES * CIRCLING_BYTES], LOOP_BROADCAST)?;
        Ok(())
    }

    /// Gives the program new frames for each group during `time`. `rate` is at most 75,000 packets per second.
    pub(crate) fn pace(&self, rate: f64, time: Duration) -> Result<()> {
        let (start, group) = (Instant::now(), Duration::from_nanos(GROUP_NS_MAX as u64));
        let frames = vec![0; ((rate * group.as_secs_f64()) as usize + 2) * CIRCLING_BYTES];
        for number in 1..=time.div_duration_f64(group) as u32 {
            self.socket.send_to(&frames, LOOP_BROADCAST)?;
            std::thread::sleep((group * number).saturating_sub(start.elapsed()));
        }
        Ok(())
    }

    /// Returns the counters of the mixed traffic and of the downloads.
    pub(super) fn counters(&self) -> Result<[StreamCounters; 2]> {
        let of = |[.., sent, received, received_bytes]: [u64; 8]| StreamCounters {
            sent: sent as f64,
            received: received as f64,
            received_bytes: received_bytes as f64,
        };
        Ok([of(self.streams.get(&0, 0)?), of(self.streams.get(&1, 0)?)])
    }
}

impl std::ops::Sub for StreamCounters {
    type Output = Self;

    fn sub(self, before: Self) -> Self {
        Self {
            sent: self.sent - before.sent,
            received: self.received - before.received,
            received_bytes: self.received_bytes - before.received_bytes,
        }
    }
}

#[test]
fn bpf_object_is_up_to_date_with_its_source() {
    let source = include_str!("../../../../bpf/mix.bpf.c");
    assert!(super::super::frame_loop::is_compiled_from(OBJECT, source), "run testbed/bpf/build.sh");
}
