//! A customer's two access lines, each with its own LAC. A thread connects them to the TUN device of the CPE.

use std::collections::VecDeque;
use std::net::UdpSocket;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use holdfast_lab::caller::{ScriptedLac, data_message};
use holdfast_ppp_client::packet::{PROTOCOL_IPV4, split};
use holdfast_protocol::Settings;
use holdfast_protocol::header::{self, Packet};
use socket2::SockRef;
use tun_rs::SyncDevice;

use super::super::anchored::topology::{ClusterTopology, LAC, LNS};
use super::customer::VOICE_BYTES;
use super::{Case, RATES, Result, TIMEOUT};

/// The round-trip time of the line with the lower delay.
const ROUND_TRIP: Duration = Duration::from_millis(20);
/// A line is this much faster than its rate limit, so a burst queues up in it.
const LINE_SPEED: f64 = 1.05;
const POLL_INTERVAL: Duration = Duration::from_micros(500);

/// What the test shares with the thread, which ends when this is dropped.
#[derive(Default)]
pub(crate) struct Lines {
    /// The line on which the CPE sends.
    pub uplink: AtomicUsize,
    /// A cut line loses all frames, but its tunnel stays up.
    pub is_cut: [AtomicBool; 2],
    /// Whether a line has carried a voice packet.
    pub has_voice: [AtomicBool; 2],
    /// The IP bytes that each LAC has received.
    pub bytes: [AtomicU64; 2],
}

struct Line {
    at: usize,
    lac: ScriptedLac,
    socket: UdpSocket,
    /// The further downstream delay of IP packets, and of other frames.
    delays: [Duration; 2],
    busy_until: Duration,
    down: VecDeque<(Duration, Vec<u8>)>,
    up: VecDeque<(Duration, Vec<u8>)>,
}

/// The user name that [`ScriptedLac`] gives to a customer's line.
pub(super) fn user(customer: u8, at: usize) -> u32 {
    u32::from(tunnel(customer, at)) << 8 | 1
}

fn tunnel(customer: u8, at: usize) -> u16 {
    2 * u16::from(customer) + at as u16
}

impl Lines {
    pub(super) fn dial(
        bed: &ClusterTopology,
        customer: u8,
        case: &Case,
        device: SyncDevice,
    ) -> Result<Arc<Self>> {
        let (shared, start, mut lines) = (Arc::<Self>::default(), Instant::now(), Vec::new());
        device.set_nonblocking(true)?;
        // The newest session is the first line.
        for at in [1 - case.first, case.first] {
            lines.push(Line::new(bed, start.elapsed(), (customer, at), case)?);
            let pause_end = start.elapsed() + Duration::from_millis(1_500);
            while !lines.iter().all(Line::is_up) || start.elapsed() < pause_end {
                step(&mut lines, start.elapsed(), &device, &shared);
                if start.elapsed() > TIMEOUT {
                    return Err(format!("line {at} did not come up").into());
                }
            }
        }
        let weak: Weak<Self> = Arc::downgrade(&shared);
        thread::spawn(move || {
            while let Some(shared) = weak.upgrade() {
                step(&mut lines, start.elapsed(), &device, &shared);
            }
        });
        Ok(shared)
    }
}

/// A packet that the kernel refuses is lost.
fn step(lines: &mut [Line], now: Duration, device: &SyncDevice, shared: &Lines) {
    lines.iter_mut().for_each(|line| line.receive(now, shared));
    // A late thread must not add to the reordering, so the frames of both lines arrive in the order of their times.
    while let Some(line) =
        lines.iter_mut().min_by_key(|line| line.down.front().map_or(Duration::MAX, |(due, _)| *due))
        && let Some((_, frame)) = line.down.pop_front_if(|(due, _)| *due <= now)
    {
        match ip_packet(&frame) {
            Some(packet) => _ = device.send(packet),
            None => line.lac.line.calls.values_mut().for_each(|call| call.client.handle_input(now, &frame)),
        }
    }
    let mut buffer = [0; 2_048];
    for line in lines {
        while line.at == shared.uplink.load(Relaxed)
            && let Ok(length) = device.recv(&mut buffer)
        {
            line.up.push_back((now + ROUND_TRIP, [&PROTOCOL_IPV4.to_be_bytes(), &buffer[..length]].concat()));
        }
        line.send(now, shared);
    }
    thread::sleep(POLL_INTERVAL);
}

fn ip_packet(frame: &[u8]) -> Option<&[u8]> {
    split(frame).filter(|frame| frame.protocol == PROTOCOL_IPV4).map(|frame| frame.information)
}

fn is_voice(packet: &[u8]) -> bool {
    const UDP: u8 = 17;
    const HEADERS: usize = 28;
    packet.len() == HEADERS + VOICE_BYTES && packet[9] == UDP
}

impl Line {
    fn new(bed: &ClusterTopology, now: Duration, (customer, at): (u8, usize), case: &Case) -> Result<Self> {
        let (socket, tunnel) = (bed.bind(LAC)?, tunnel(customer, at));
        socket.set_nonblocking(true)?;
        SockRef::from(&socket).set_recv_buffer_size(8 << 20)?;
        let settings = Settings {
            host_name: format!("lac{tunnel}").into_bytes(),
            max_retransmits: 100,
            setup_timeout: TIMEOUT,
            ..Settings::default()
        };
        let delay = Duration::from_millis(case.delays_ms[at]);
        Ok(Self {
            at,
            lac: ScriptedLac::new(now, socket.local_addr()?, tunnel, 1, settings),
            socket,
            delays: [delay, if case.hides_delay { Duration::ZERO } else { delay }],
            busy_until: now,
            down: VecDeque::new(),
            up: VecDeque::new(),
        })
    }

    fn is_up(&self) -> bool {
        self.lac.line.calls.values().any(|call| call.client.is_up())
    }

    fn receive(&mut self, now: Duration, shared: &Lines) {
        let mut buffer = [0; 2_048];
        while let Ok(length) = self.socket.recv(&mut buffer) {
            let Ok(Packet::Data(data)) = header::decode(&buffer[..length]) else {
                self.lac.handle_input(now, &buffer[..length]);
                continue;
            };
            let bytes = ip_packet(data.payload).map_or(0, <[u8]>::len);
            shared.has_voice[self.at].fetch_or(ip_packet(data.payload).is_some_and(is_voice), Relaxed);
            shared.bytes[self.at].fetch_add(bytes as u64, Relaxed);
            if !shared.is_cut[self.at].load(Relaxed) {
                let time = Duration::from_secs_f64(bytes as f64 * 8e-6 / (RATES[self.at] * LINE_SPEED));
                self.busy_until = self.busy_until.max(now) + time;
                let due = self.busy_until + self.delays[usize::from(bytes == 0)];
                self.down.insert(
                    self.down.partition_point(|(other, _)| *other <= due),
                    (due, data.payload.to_vec()),
                );
            }
        }
    }

    fn send(&mut self, now: Duration, shared: &Lines) {
        self.lac.line.connection.handle_timeout(now);
        self.lac.process_events(now);
        let lac = &mut self.lac.line;
        while let Some(datagram) = lac.connection.poll_transmit(now) {
            _ = self.socket.send_to(&datagram, LNS);
        }
        for call in lac.calls.values_mut() {
            call.client.handle_timeout(now);
            self.up.extend(call.client.out.drain(..).map(|frame| (now + ROUND_TRIP, frame)));
            let ids = lac.connection.peer().tunnel.zip(call.peer);
            while let Some((_, frame)) = self.up.pop_front_if(|(due, _)| *due <= now) {
                if let Some((tunnel, session)) = ids.filter(|_| !shared.is_cut[self.at].load(Relaxed)) {
                    _ = self.socket.send_to(&data_message(tunnel, session, &frame), LNS);
                }
            }
        }
    }
}
