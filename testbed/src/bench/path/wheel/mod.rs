//! Load for a server that forwards faster than any program can send: a wheel of frames.
//!
//! ```text
//!   LACs ---- the server ---- core          some frames, each time as the next session's
//!     ^                         |
//!     +--- testbed/bpf, XDP ----+           or the other way round
//! ```
//!
//! Nothing is lost for want of room, so what comes round in a second is what the server can do. What it costs is the time of all threads that
//! do something for it, those that receive for its interfaces among them.

mod frame;
mod program;
mod threads;

use std::net::UdpSocket;
use std::time::{Duration, Instant};

use holdfast_host::{Error, Result};
use holdfast_lab::error::expect_that;
use holdfast_lab::namespace::Namespace;

use super::bed::{Bed, SINK, lac_address};
use super::cell::Direction;
use program::{Program, State};

pub use frame::{HEAD, Load, Member};
#[cfg(test)]
pub use program::is_compiled_from;
pub use threads::Threads;

/// Frames in the wheel. An interface of the bed holds 256, and a packet thread takes 64 at once.
const FRAMES: u64 = 192;
/// With fewer the server has not always had a batch before it.
const FRAMES_LEAST: u64 = 64;
/// Frames that join one after the other; then the others get a little time.
const JOIN: u64 = 16;
const JOIN_PAUSE: Duration = Duration::from_micros(200);
/// The port at which a frame joins the load.
const NEW_PORT: u16 = 4001;
/// Before anything is measured.
const SETTLE: Duration = Duration::from_millis(200);
/// Between the end of the measurement and that of the wheel.
const SLACK: Duration = Duration::from_millis(150);
/// How long a server may keep frames to itself after that, and how often they are counted.
const PATIENCE: Duration = Duration::from_secs(1);
const LOOK: Duration = Duration::from_millis(10);
/// How often a wheel that ran dry is filled anew.
const ATTEMPTS: u32 = 3;

/// What a wheel showed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Turned {
    /// Packets a second; absent if the server lost so many that it had not always work.
    pub rate: Option<f64>,
    /// Nanoseconds of processor time that the server took for a packet.
    pub cost: f64,
    /// Percent of the time that its threads ran, and the far ends'.
    pub near_busy: f64,
    pub far_busy: f64,
    /// Packets that the server forwarded from the first to the last, and how many of them were not as they should be.
    pub forwarded: u64,
    pub strange: u64,
    /// Frames that were still there in the end.
    pub left: u64,
}

/// Turns a wheel through the server with this process, or through the kernel alone.
pub fn turn(
    bed: &Bed,
    threads: &Threads,
    server: Option<u32>,
    load: &Load<'_>,
    time: Duration,
) -> Result<Turned> {
    let mut turned = turn_once(bed, threads, server, load, time)?;
    for _ in 1..ATTEMPTS {
        if turned.rate.is_some() {
            break;
        }
        let before = turned;
        turned = turn_once(bed, threads, server, load, time)?;
        turned.forwarded += before.forwarded;
        turned.strange += before.strange;
    }
    expect_that(turned.forwarded > 0, || {
        format!("forwards nothing in {} direction", load.direction)
    })?;
    Ok(turned)
}

fn turn_once(
    bed: &Bed,
    threads: &Threads,
    server: Option<u32>,
    load: &Load<'_>,
    time: Duration,
) -> Result<Turned> {
    let (from, to) = match load.direction {
        Direction::Up => (&bed.core, &bed.lac),
        Direction::Down => (&bed.lac, &bed.core),
    };
    let mut wheel = Program::load(load, &load.sessions(bed)?, SETTLE + time + SLACK)?;
    wheel.join([from, to])?;
    fill(&bed.server, load)?;
    std::thread::sleep(SETTLE);
    let (before, used, start) = (wheel.state()?, threads.used(server)?, Instant::now());
    std::thread::sleep(time);
    let (after, now_used, wall) = (wheel.state()?, threads.used(server)?, start.elapsed());
    let end = last_state(&wheel)?;
    let packets = after.turned - before.turned;
    let [near, far] = [0, 1].map(|end| (now_used[end] - used[end]).as_secs_f64());
    // A process that slept too long has measured the end, too.
    let is_whole = end.left >= FRAMES_LEAST && after.left == 0;
    let rate = packets as f64 / wall.as_secs_f64();
    Ok(Turned {
        rate: is_whole.then_some(rate),
        cost: near * 1e9 / packets.max(1) as f64,
        near_busy: near / wall.as_secs_f64() * 100.0,
        far_busy: far / wall.as_secs_f64() * 100.0,
        forwarded: end.turned + end.left,
        strange: end.strange,
        left: end.left,
    })
}

/// Waits until the wheel has stopped and every frame has come out of the server.
fn last_state(wheel: &Program) -> Result<State> {
    std::thread::sleep(SLACK);
    let deadline = Instant::now() + PATIENCE;
    loop {
        let state = wheel.state()?;
        if state.left >= FRAMES || Instant::now() > deadline {
            return Ok(state);
        }
        std::thread::sleep(LOOK);
    }
}

/// Sends frames to the wheel from the server's host.
fn fill(server: &Namespace, load: &Load<'_>) -> Result<()> {
    let io = |source| Error::io("the frames of the wheel", source);
    let mut to = match load.direction {
        Direction::Up => SINK,
        Direction::Down => lac_address(0),
    };
    to.set_port(NEW_PORT);
    let socket = server.enter(|| UdpSocket::bind("0.0.0.0:0"))?.map_err(io)?;
    let payload = vec![0; usize::from(load.octets) - super::packet::HEADERS];
    for number in 1..=FRAMES {
        socket.send_to(&payload, to).map_err(io)?;
        if number % JOIN == 0 {
            std::thread::sleep(JOIN_PAUSE);
        }
    }
    Ok(())
}
