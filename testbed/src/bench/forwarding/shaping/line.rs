//! A subscriber's line: moves IPv4 packets between a TUN interface and one L2TP session, with a delay in each
//! direction.
//!
//! The kernels of test machines often lack `netem`, so the delay is emulated here.

use std::collections::VecDeque;
use std::io;
use std::net::UdpSocket;
use std::os::fd::AsFd;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, ppoll};
use tun_rs::SyncDevice;

use super::super::packet::{ENCAPSULATION, inner_packet};
use super::super::topology::SERVER;

/// Half of the round-trip time.
pub(crate) const DELAY: Duration = Duration::from_millis(10);
/// The length of the DSLAM's queue.
const FIFO: Duration = Duration::from_millis(200);
/// How often an idle line checks the stop flag.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum packets read from one side before switching to the other.
const BATCH: usize = 64;

/// An emulated subscriber line. `device` and `socket` must be non-blocking.
pub(crate) struct EmulatedSubscriberLine<'a> {
    pub device: &'a SyncDevice,
    pub socket: &'a UdpSocket,
    pub header: [u8; ENCAPSULATION],
    /// The downstream sync rate in bit/s, if the line itself is a bottleneck.
    pub sync: Option<u64>,
}

type DelayQueue = VecDeque<(Instant, Vec<u8>)>;

impl EmulatedSubscriberLine<'_> {
    pub(super) fn run(&self, stop: &AtomicBool) -> io::Result<()> {
        let (mut up, mut down, mut buffer) = (DelayQueue::new(), DelayQueue::new(), [0; 2_048]);
        let mut busy_until = Instant::now();
        while !stop.load(Relaxed) {
            let now = Instant::now();
            // A full queue loses the packet, as on any network.
            while let Some((_, message)) = up.pop_front_if(|(due, _)| *due <= now) {
                _ = self.socket.send_to(&message, SERVER);
            }
            while let Some((_, packet)) = down.pop_front_if(|(due, _)| *due <= now) {
                _ = self.device.send(&packet);
            }
            let next = up.front().into_iter().chain(down.front()).map(|(due, _)| *due).min();
            let wait = next.map_or(STOP_POLL_INTERVAL, |due| due.saturating_duration_since(Instant::now()));
            let mut both =
                [self.device.as_fd(), self.socket.as_fd()].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
            ppoll(&mut both, Some(wait.into()), None)?;
            for _ in 0..BATCH {
                let Ok(length) = self.device.recv(&mut buffer) else {
                    break;
                };
                up.push_back((Instant::now() + DELAY, [&self.header, &buffer[..length]].concat()));
            }
            for _ in 0..BATCH {
                let Ok(length) = self.socket.recv(&mut buffer) else {
                    break;
                };
                if let Some(packet) = inner_packet(&buffer[..length])
                    && let Some(sent) = self.transmit(&mut busy_until, packet.len())
                {
                    down.push_back((sent + DELAY, packet.to_vec()));
                }
            }
        }
        Ok(())
    }

    /// Returns when the DSLAM finishes sending a packet that arrives now, or `None` if its queue is full.
    fn transmit(&self, busy_until: &mut Instant, bytes: usize) -> Option<Instant> {
        let now = Instant::now();
        let time = self.sync.map_or(0, |rate| bytes as u64 * 8_000_000_000 / rate);
        (*busy_until < now + FIFO).then(|| {
            *busy_until = now.max(*busy_until) + Duration::from_nanos(time);
            *busy_until
        })
    }
}
