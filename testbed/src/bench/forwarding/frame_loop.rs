//! Loops a fixed set of frames through the server, to saturate a server that is faster than any generator.
//! Case names and the XDP program call this loop a "wheel".
//!
//! ```text
//!   LACs ---- the server ---- core          each pass rewrites a frame for the next session
//!     ^                         |
//!     +--- testbed/bpf, XDP ----+           or in the opposite direction
//! ```
//!
//! No queue overflows, so the passes per second are the server's capacity. The cost is the CPU time of all
//! threads that work for the server, including the NAPI threads of its interfaces.

mod frame;
mod napi_threads;
mod program;

use std::net::UdpSocket;
use std::time::{Duration, Instant};

use holdfast_host::{Error, Result};
use holdfast_lab::error::expect_that;
use holdfast_lab::namespace::Namespace;

use super::cases::Direction;
use super::topology::{BenchTopology, SINK, lac_address};
use program::{XdpLoopCounters, XdpLoopProgram};

pub(crate) use frame::{FrameLoopTraffic, LoopSubscriber, TEMPLATE_LEN};
pub(crate) use napi_threads::NapiThreads;
#[cfg(test)]
pub(crate) use program::is_compiled_from;

/// Frames in the loop. An interface queues up to 256, and a packet thread reads 64 per batch.
const FRAMES: u64 = 192;
/// With fewer frames left in the loop, the server did not always have a full batch, so the result is invalid.
const MIN_FRAMES: u64 = 64;
/// Frames injected back to back before each short pause.
const INJECT_BATCH: u64 = 16;
const INJECT_PAUSE: Duration = Duration::from_micros(200);
/// Destination port that marks a frame as newly injected.
const INJECT_PORT: u16 = 4001;
/// Wait before the measurement starts.
const SETTLE: Duration = Duration::from_millis(200);
/// How long the loop keeps running after the measurement.
const SLACK: Duration = Duration::from_millis(150);
/// How long to wait for the server to emit the remaining frames after the loop has stopped.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Maximum runs, if the loop loses too many frames.
const ATTEMPTS: u32 = 3;

/// Result of a frame loop measurement.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct FrameLoopResult {
    /// Packets per second. `None` if so many frames were lost that the server was not always busy.
    pub rate: Option<f64>,
    /// The server's CPU time per packet, in nanoseconds.
    pub cost: f64,
    /// CPU use of the server's threads in percent. `far_busy` covers the threads of the LAC and core
    /// interfaces.
    pub server_cpu: f64,
    pub peer_cpu: f64,
    /// Total packets forwarded. `strange` counts those that came out with the wrong session or address.
    pub forwarded: u64,
    pub misrouted: u64,
    /// Frames still in the loop at the end.
    pub left: u64,
}

/// Loops frames through the server with PID `server`, or through plain kernel routing if it is `None`.
pub(crate) fn measure_loop(
    bed: &BenchTopology,
    threads: &NapiThreads,
    server: Option<u32>,
    load: &FrameLoopTraffic<'_>,
    time: Duration,
) -> Result<FrameLoopResult> {
    let mut turned = measure_loop_once(bed, threads, server, load, time)?;
    for _ in 1..ATTEMPTS {
        if turned.rate.is_some() {
            break;
        }
        let before = turned;
        turned = measure_loop_once(bed, threads, server, load, time)?;
        turned.forwarded += before.forwarded;
        turned.misrouted += before.misrouted;
    }
    expect_that(turned.forwarded > 0, || format!("forwards nothing in {} direction", load.direction))?;
    Ok(turned)
}

fn measure_loop_once(
    bed: &BenchTopology,
    threads: &NapiThreads,
    server: Option<u32>,
    load: &FrameLoopTraffic<'_>,
    time: Duration,
) -> Result<FrameLoopResult> {
    let (from, to) = match load.direction {
        Direction::Up => (&bed.core, &bed.lac),
        Direction::Down => (&bed.lac, &bed.core),
    };
    let mut wheel = XdpLoopProgram::load(load, &load.sessions(bed)?, SETTLE + time + SLACK)?;
    wheel.attach([from, to])?;
    inject_frames(&bed.server, load)?;
    std::thread::sleep(SETTLE);
    let (before, used, start) = (wheel.state()?, threads.cpu_times(server)?, Instant::now());
    std::thread::sleep(time);
    let (after, now_used, wall) = (wheel.state()?, threads.cpu_times(server)?, start.elapsed());
    let end = last_state(&wheel)?;
    let packets = after.passes - before.passes;
    let [near, far] = [0, 1].map(|end| (now_used[end] - used[end]).as_secs_f64());
    // If this thread overslept, the loop stopped during the measurement, which invalidates it.
    let is_whole = end.left >= MIN_FRAMES && after.left == 0;
    let rate = packets as f64 / wall.as_secs_f64();
    Ok(FrameLoopResult {
        rate: is_whole.then_some(rate),
        cost: near * 1e9 / packets.max(1) as f64,
        server_cpu: near / wall.as_secs_f64() * 100.0,
        peer_cpu: far / wall.as_secs_f64() * 100.0,
        forwarded: end.passes + end.left,
        misrouted: end.misrouted,
        left: end.left,
    })
}

/// Waits until the loop has stopped and every frame has left the server.
fn last_state(wheel: &XdpLoopProgram) -> Result<XdpLoopCounters> {
    std::thread::sleep(SLACK);
    let deadline = Instant::now() + DRAIN_TIMEOUT;
    loop {
        let state = wheel.state()?;
        if state.left >= FRAMES || Instant::now() > deadline {
            return Ok(state);
        }
        std::thread::sleep(DRAIN_POLL_INTERVAL);
    }
}

/// Injects the frames into the loop from the server's namespace.
fn inject_frames(server: &Namespace, load: &FrameLoopTraffic<'_>) -> Result<()> {
    let io = |source| Error::io("the looping frames", source);
    let mut to = match load.direction {
        Direction::Up => SINK,
        Direction::Down => lac_address(0),
    };
    to.set_port(INJECT_PORT);
    let socket = server.enter(|| UdpSocket::bind("0.0.0.0:0"))?.map_err(io)?;
    let payload = vec![0; usize::from(load.octets) - super::packet::HEADERS];
    for number in 1..=FRAMES {
        socket.send_to(&payload, to).map_err(io)?;
        if number % INJECT_BATCH == 0 {
            std::thread::sleep(INJECT_PAUSE);
        }
    }
    Ok(())
}
