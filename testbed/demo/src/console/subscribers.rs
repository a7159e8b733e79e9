//! The LACs and subscribers of the console demo. The loss and the delay are applied to the frames that reach
//! a CPE, and the nodes measure them like any others.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use std::{io, thread};

use holdfast::call::echo_request;
use holdfast_lab::caller::ConnectedLac;
use holdfast_protocol::{SessionId, Settings};
use rand::{random_bool, random_range};

pub(super) const GATEWAY: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 1);
pub(super) const LOSSY: &str = "dsl1003@isp.example";
pub(super) const SLOW: &str = "dsl1007@isp.example";
pub(crate) const FLAPPING: &str = "dsl2004@isp.example";
pub(super) const REFUSED: &str = "dsl2009@isp.example";
pub(crate) const CONGESTED: &str = "bras-west";

/// A LAC's host name, number of lines, and minimum delay in milliseconds.
pub(crate) type DemoLacProfile = (&'static str, u16, f64);

pub(super) const LACS: [DemoLacProfile; 3] =
    [("bras-north", 64, 7.0), ("bras-south", 48, 11.0), (CONGESTED, 24, 15.0)];

const TICK: Duration = Duration::from_millis(100);
const REDIAL: Duration = Duration::from_secs(20);
const PING_BYTES: usize = 1_400;

/// A subscriber's CPE.
struct Cpe {
    number: u16,
    call: Option<SessionId>,
    /// When it dials, or when its line drops.
    next_change: Instant,
}

/// The addresses of the running nodes. They emulate the routes to an anycast address.
pub(crate) type AnycastNextHops = Arc<Mutex<Vec<SocketAddr>>>;

/// The subscriber number of each call.
type SubscriberNumbersByCall = Mutex<BTreeMap<SessionId, u16>>;

/// The names of all subscribers.
pub(super) fn all() -> impl Iterator<Item = String> {
    LACS.iter().enumerate().flat_map(|(index, lac)| numbers(index, lac)).map(name)
}

/// Runs a LAC on a thread of its own.
pub(super) fn start(index: usize, lac: &'static DemoLacProfile, routes: AnycastNextHops) -> io::Result<()> {
    let settings =
        Settings { host_name: lac.0.into(), hello_interval: Duration::from_secs(1), ..Settings::default() };
    let mut line = ConnectedLac::open(
        UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?,
        lock(&routes)[index],
        index as u16 + 1,
        settings,
    )?;
    let start = Instant::now();
    let by_call = Arc::<SubscriberNumbersByCall>::default();
    let shared = by_call.clone();
    line.impair = Box::new(move |call, frame| {
        let (loss, delay_ms) = quality(lac, *lock(&shared).get(&call)?, start.elapsed().as_secs_f64());
        // Only LCP echoes and IP packets are lost, so that every subscriber gets online at once.
        let is_lost =
            matches!(frame, [0xff, 3, 0xc0, 0x21, 9, ..] | [0xff, 3, 0, 0x21, ..]) && random_bool(loss);
        (!is_lost).then(|| Duration::from_secs_f64(delay_ms / 1e3))
    });
    let cpe = |number| Cpe { number, call: None, next_change: start };
    let cpes = numbers(index, lac).map(cpe).collect();
    thread::Builder::new().name(lac.0.into()).spawn(move || run(line, cpes, &by_call, &routes)).map(drop)
}

fn run(
    mut line: ConnectedLac,
    mut cpes: Vec<Cpe>,
    by_call: &SubscriberNumbersByCall,
    routes: &AnycastNextHops,
) {
    let mut calls = (1..=u16::MAX).cycle();
    loop {
        let until = Instant::now() + TICK;
        while Instant::now() < until {
            line.step();
        }
        let routes = lock(routes).clone();
        if !routes.contains(&line.target) {
            line.target = routes.first().copied().unwrap_or(line.target);
        }
        if line.lac.established {
            cpes.iter_mut().for_each(|cpe| cpe.tick(&mut line, &mut calls));
        }
        *lock(by_call) = cpes.iter().filter_map(|cpe| Some((cpe.call?, cpe.number))).collect();
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("the lock is not poisoned")
}

impl Cpe {
    fn tick(&mut self, line: &mut ConnectedLac, calls: &mut impl Iterator<Item = u16>) {
        let (now, time) = (Instant::now(), line.now());
        let Some(id) = self.call else {
            if now >= self.next_change {
                let free = calls.filter_map(SessionId::new).find(|id| !line.lac.line.calls.contains_key(id));
                let id = free.expect("the LAC has few calls");
                // Ofcom reserves these numbers for fiction.
                line.lac.line.calling_number =
                    Some(format!("0{}4960{:03}", 112 + self.number / 1_000, self.number % 1_000).into());
                line.lac.place_call(time, id.get());
                self.call = line
                    .lac
                    .line
                    .calls
                    .get_mut(&id)
                    .map(|call| call.client.name = name(self.number).into())
                    .map(|()| id);
                // The first disconnects come early, so that the user sees them soon after the start.
                self.next_change = now
                    + Duration::from_secs(random_range(5..15))
                        .max(time.min(Duration::from_secs(900)).mul_f64(random_range(0.1..0.4)));
            }
            return;
        };
        if name(self.number) == FLAPPING && now >= self.next_change {
            line.lac.hang_up(time, id);
        }
        let call = line.lac.call(id);
        call.client.events.clear();
        if call.over {
            line.lac.line.calls.remove(&id);
            (self.call, self.next_change) = (None, now + REDIAL.min(time / 4));
        } else if call.client.is_up() && random_bool(activity(self.number, time.as_secs_f64())) {
            let ping = echo_request(call.client.address(), GATEWAY, 1, 1, PING_BYTES);
            let frame = call.client.ipv4_frame(&ping);
            call.client.out.push(frame);
        }
    }
}

/// Returns a frame's loss probability and delay in milliseconds, `seconds` after the start.
fn quality((lac, _, least_ms): &DemoLacProfile, number: u16, seconds: f64) -> (f64, f64) {
    let busy = wave(seconds, 1_500.0, 0.0);
    let (loss, queue_ms) = match name(number).as_str() {
        LOSSY => (0.03 + 0.15 * busy, 30.0 * busy),
        SLOW => (0.0, 160.0 * wave(seconds, 700.0, 0.0)),
        _ if *lac == CONGESTED => (0.02 + 0.04 * busy, 40.0 * busy),
        _ => (0.0, 0.0),
    };
    (loss, least_ms + f64::from(number % 7) + (queue_ms + 2.0) * random_range(0.3..1.0))
}

/// The probability that a subscriber sends a packet in one tick.
fn activity(number: u16, seconds: f64) -> f64 {
    0.03 + 0.9 * wave(seconds, 900.0 + f64::from(number % 5) * 300.0, f64::from(number))
}

/// Returns a periodic value from 0 to 1 that is near 0 most of the time. With phase 0, it starts at its peak.
fn wave(seconds: f64, period_s: f64, phase: f64) -> f64 {
    (0.5 + 0.5 * (std::f64::consts::TAU * seconds / period_s + phase).cos()).powi(3)
}

fn numbers(index: usize, (_, lines, _): &DemoLacProfile) -> impl Iterator<Item = u16> + use<> {
    (1..=*lines).map(move |line| 1_000 * (index as u16 + 1) + line)
}

fn name(number: u16) -> String {
    format!("dsl{number}@isp.example")
}
