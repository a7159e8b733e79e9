//! Thin UDP flows from the subscriber to an echo server in the core, which measure delay and loss.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, ppoll};
use socket2::SockRef;

use super::super::topology::{BenchTopology, PROBE_TARGET};
use super::Result;

const FLOWS: usize = 16;
const INTERVAL: Duration = Duration::from_millis(20);
/// The bytes of an IP packet and its TOS: half of the flows are G.711 calls with DSCP EF, and the others are unmarked.
const KINDS: [(usize, u32); 2] = [(200, 46 << 2), (280, 0)];
const HEADERS: usize = 28;
/// A reply that takes longer counts as lost.
const REPLY_TIMEOUT: Duration = Duration::from_millis(400);

/// Total rate of the flows, in bit/s.
pub(crate) const RATE: f64 = ((KINDS[0].0 + KINDS[1].0) * FLOWS / 2 * 8) as f64 / INTERVAL.as_secs_f64();

/// The sockets of all flows: first the subscriber's ends, then those in the core.
pub(crate) struct VoiceFlows(Vec<UdpSocket>);

/// Round-trip times and loss of all flows together.
pub(crate) struct RoundTripStats {
    sent: u32,
    /// Sorted.
    round_trips: Vec<Duration>,
}

impl VoiceFlows {
    pub(super) fn open(bed: &BenchTopology, subscriber: Ipv4Addr) -> Result<Self> {
        let bind = |address| {
            let one = |number: usize| {
                let socket = UdpSocket::bind(SocketAddrV4::new(address, 0))?;
                SockRef::from(&socket).set_tos_v4(KINDS[number % 2].1)?;
                socket.set_nonblocking(true)?;
                Ok(socket)
            };
            (0..FLOWS).map(one).collect::<io::Result<Vec<_>>>()
        };
        let (near, far) = (bed.lac.enter(|| bind(subscriber))??, bed.core.enter(|| bind(PROBE_TARGET))??);
        for (near, far) in near.iter().zip(&far) {
            near.connect(far.local_addr()?)?;
            far.connect(near.local_addr()?)?;
        }
        Ok(Self(near.into_iter().chain(far).collect()))
    }

    pub(crate) fn measure(&self, time: Duration) -> io::Result<RoundTripStats> {
        let (start, gap) = (Instant::now(), INTERVAL / FLOWS as u32);
        let (sent, mut round_trips) = (time.div_duration_f64(gap) as u32, Vec::new());
        for number in 0..sent {
            let flow = number as usize % FLOWS;
            let mut payload = vec![0; KINDS[flow % 2].0 - HEADERS];
            payload[..8].copy_from_slice(&(start.elapsed().as_nanos() as u64).to_be_bytes());
            self.0[flow].send(&payload)?;
            self.receive(start, gap * (number + 1), &mut round_trips)?;
        }
        self.receive(start, time + REPLY_TIMEOUT, &mut round_trips)?;
        round_trips.sort_unstable();
        Ok(RoundTripStats { sent, round_trips })
    }

    /// Echoes packets in the core and times the replies, until `begun + until`.
    fn receive(&self, start: Instant, until: Duration, round_trips: &mut Vec<Duration>) -> io::Result<()> {
        let mut ready =
            Vec::from_iter(self.0.iter().map(|socket| PollFd::new(socket.as_fd(), PollFlags::POLLIN)));
        let mut buffer = [0; 512];
        while let Some(wait) = until.checked_sub(start.elapsed()) {
            ppoll(&mut ready, Some(wait.into()), None)?;
            for (at, socket) in self.0.iter().enumerate().filter(|(at, _)| ready[*at].any() == Some(true)) {
                let length = socket.recv(&mut buffer)?;
                let sent = Duration::from_nanos(u64::from_be_bytes(
                    *buffer.first_chunk().expect("the buffer has 8 bytes"),
                ));
                match at < FLOWS {
                    true => round_trips.push(start.elapsed().saturating_sub(sent)),
                    false => _ = socket.send(&buffer[..length])?,
                }
            }
        }
        Ok(())
    }
}

impl RoundTripStats {
    pub(crate) fn loss_percent(&self) -> f64 {
        100.0 * (1.0 - self.round_trips.len() as f64 / f64::from(self.sent))
    }

    /// In milliseconds. Infinite without any reply.
    pub(crate) fn percentile(&self, percent: usize) -> f64 {
        let time = self.round_trips.get(self.round_trips.len() * percent / 100);
        time.map_or(f64::INFINITY, |time| time.as_secs_f64() * 1e3)
    }
}
