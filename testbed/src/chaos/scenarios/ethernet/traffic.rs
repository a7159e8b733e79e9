//! Test traffic for pseudowires: frames with serial numbers, as broadcasts in both directions and as unicast
//! to a remote host that has stopped sending.

use std::collections::{BTreeSet, HashSet};
use std::net::UdpSocket;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use holdfast_host::Result;
use holdfast_lab::capture::retry;
use holdfast_lab::error::expect_that;
use holdfast_lab::ethernet::{BROADCAST, Mac, VlanPort, frame, read};

const INTERVAL: Duration = Duration::from_millis(5);

/// The hosts of each pseudowire, by the last byte of their address.
const LAN_TALKER: u8 = 0;
const FAR_TALKER: u8 = 1;
const LAN_CALLER: u8 = 2;
const FAR_SILENT: u8 = 3;

/// The header of an L2TPv3 data message over UDP, with Session ID 1.
const HEADER: [u8; 8] = [0, 3, 0, 0, 0, 0, 0, 1];
const HAS_NUMBER: u32 = 0x4000_0000;
const NUMBERS: u32 = 1 << 24;

/// Where frames enter and leave a pseudowire.
pub(crate) enum PseudowireEndpoint {
    Port(VlanPort),
    /// The peer of a static pseudowire, with the last sequence numbers that it has sent and received.
    Peer(UdpSocket, u32, Option<u32>),
}

/// The traffic thread. It runs until [`Self::stop`].
pub(crate) struct TrafficThread {
    state: Arc<Mutex<TrafficState>>,
    thread: JoinHandle<()>,
}

#[derive(Default)]
struct TrafficState {
    is_stopped: bool,
    is_silent: bool,
    number: u32,
    seen: HashSet<(Mac, u32)>,
    /// The last serial number received and its arrival time, by pseudowire and sender.
    last: [[Option<(u32, Instant)>; 4]; 2],
    longest_gap: Duration,
    faults: BTreeSet<String>,
}

impl PseudowireEndpoint {
    pub(crate) fn static_peer(socket: UdpSocket) -> Self {
        Self::Peer(socket, 0, None)
    }

    fn send(&mut self, frame: &[u8]) {
        match self {
            Self::Port(port) => port.send(frame),
            Self::Peer(socket, sent, _) => {
                *sent += 1;
                // An ICMP error from a dead node makes one send fail.
                let _ = socket.send(&[&HEADER[..], &(HAS_NUMBER | *sent).to_be_bytes(), frame].concat());
            }
        }
    }

    fn receive(&mut self, faults: &mut BTreeSet<String>) -> Option<Vec<u8>> {
        let (socket, last) = match self {
            Self::Port(port) => return port.receive(),
            Self::Peer(socket, _, last) => (socket, last),
        };
        let mut datagram = [0; 2_000];
        let length = socket.recv(&mut datagram).ok()?;
        let (sublayer, frame) = datagram[..length].strip_prefix(&HEADER)?.split_first_chunk()?;
        let number = u32::from_be_bytes(*sublayer) ^ HAS_NUMBER;
        let is_ahead = |last: u32| (1..NUMBERS / 2).contains(&(number.wrapping_sub(last) % NUMBERS));
        if number >= NUMBERS || !last.replace(number).is_none_or(is_ahead) {
            faults.insert("a sequence number was missing, repeated or old".to_owned());
        }
        Some(frame.to_vec())
    }
}

impl TrafficThread {
    /// Starts the traffic. Each entry of `wires` has a pseudowire's end at the switch, then its remote end.
    pub(super) fn start(mut wires: [[PseudowireEndpoint; 2]; 2]) -> Self {
        let state = Arc::<Mutex<TrafficState>>::default();
        let shared = state.clone();
        let thread = std::thread::spawn(move || {
            while lock(&shared).step(&mut wires) {
                std::thread::sleep(INTERVAL);
            }
        });
        Self { state, thread }
    }

    /// Waits until a frame from each `FAR_SILENT` host has arrived, then stops those hosts from sending.
    pub(crate) fn silence_far_hosts(&self) -> Result<()> {
        self.wait_for(&[FAR_SILENT], 0)?;
        lock(&self.state).is_silent = true;
        Ok(())
    }

    /// Waits until a newly sent frame of each kind arrives.
    pub(crate) fn wait_for_all(&self) -> Result<()> {
        let number = lock(&self.state).number;
        self.wait_for(&[LAN_TALKER, FAR_TALKER, LAN_CALLER], number)
    }

    /// The longest time without a frame at a silent host, since the last call.
    pub(crate) fn take_longest_gap(&self) -> Duration {
        std::mem::take(&mut lock(&self.state).longest_gap)
    }

    /// Stops the traffic and returns the violations.
    pub(crate) fn stop(self) -> BTreeSet<String> {
        lock(&self.state).is_stopped = true;
        self.thread.join().expect("the traffic's thread does not panic");
        std::mem::take(&mut lock(&self.state).faults)
    }

    fn wait_for(&self, hosts: &[u8], after: u32) -> Result<()> {
        retry(|| {
            let last = lock(&self.state).last;
            let has_arrived = |wire: &[Option<(u32, _)>; 4]| {
                hosts.iter().all(|host| wire[usize::from(*host)].is_some_and(|(number, _)| number > after))
            };
            expect_that(last.iter().all(has_arrived), || {
                format!("frames after {after} do not arrive: {last:?}")
            })
        })
    }
}

impl TrafficState {
    fn step(&mut self, wires: &mut [[PseudowireEndpoint; 2]; 2]) -> bool {
        self.number += 1;
        for (wire, ends) in (0..).zip(wires) {
            let host = |host| [2, 0, 0, 0, wire, host];
            // Every tenth frame is full-size, which needs fragmentation towards the peer and two datagrams
            // between members.
            let length = if self.number.is_multiple_of(10) { 1514 } else { 64 };
            let senders = [
                (LAN_TALKER, BROADCAST),
                (FAR_TALKER, BROADCAST),
                (LAN_CALLER, host(FAR_SILENT)),
                (FAR_SILENT, BROADCAST),
            ];
            for (from, to) in senders.into_iter().filter(|(from, _)| *from != FAR_SILENT || !self.is_silent) {
                ends[side(from)].send(&frame(to, host(from), self.number, length));
            }
            for (at, end) in ends.iter_mut().enumerate() {
                while let Some(frame) = end.receive(&mut self.faults) {
                    read(&frame)
                        .into_iter()
                        .for_each(|(from, number)| self.check_frame((wire, at), from, number));
                }
            }
        }
        !self.is_stopped
    }

    fn check_frame(&mut self, (wire, at): (u8, usize), from: Mac, number: u32) {
        let fault = match from {
            [.., other, _] if other != wire => "has entered another VLAN",
            [.., host] if side(host) == at => "has come back to its sender",
            _ if !self.seen.insert((from, number)) => "was duplicated",
            [.., host] => {
                let now = Instant::now();
                let before = self.last[usize::from(wire)][usize::from(host)].replace((number, now));
                let gap = before.filter(|_| host == LAN_CALLER).map(|(_, then)| now - then);
                return self.longest_gap = self.longest_gap.max(gap.unwrap_or_default());
            }
        };
        self.faults.insert(format!("a frame from {from:02x?} {fault}"));
    }
}

/// Returns the end of the pseudowire at which a host sits: 0 at the switch, and 1 at the far end.
fn side(host: u8) -> usize {
    usize::from(matches!(host, FAR_TALKER | FAR_SILENT))
}

fn lock(state: &Mutex<TrafficState>) -> MutexGuard<'_, TrafficState> {
    state.lock().expect("nothing panics with the state locked")
}
