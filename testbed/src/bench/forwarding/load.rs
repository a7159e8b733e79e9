//! UDP traffic generator: threads that send prepared messages at a given rate, either as plain datagrams or
//! as GSO bursts.

use std::io::IoSlice;
use std::net::{SocketAddrV4, UdpSocket};
use std::os::fd::AsRawFd;
use std::sync::Barrier;
use std::time::{Duration, Instant};

use holdfast_host::{Error, Result};
use nix::cmsg_space;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::socket::{ControlMessage, MsgFlags, MultiHeaders, SockaddrIn, sendmmsg};
use nix::sys::time::TimeVal;

use super::cores;

/// Maximum single datagrams per `sendmmsg`. A router does not send longer packet trains on one link.
const BATCH: usize = 16;
/// Maximum GSO bursts per `sendmmsg`. Each burst is already a packet train.
const BATCH_OF_BURSTS: usize = 1;

/// A socket and the messages that it sends cyclically.
#[derive(Debug)]
pub(crate) struct SocketWithMessages {
    pub socket: UdpSocket,
    pub messages: Vec<Message>,
}

/// One message for `sendmmsg`: a datagram or a GSO burst.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Message {
    pub octets: Vec<u8>,
    pub to: SocketAddrV4,
}

/// The traffic of one measurement.
#[derive(Debug)]
pub(crate) struct UdpLoad {
    pub lanes: Vec<SocketWithMessages>,
    /// GSO segment size in bytes. `None` if each message is one datagram.
    pub segment: Option<u16>,
    /// Datagrams per message.
    pub datagrams: u32,
}

/// Totals of one generator run.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct SendStats {
    pub datagrams: u64,
    /// Bytes of UDP payload.
    pub payload: u64,
    pub seconds: f64,
    /// User CPU time of the generator's threads, mostly spent spinning until the next send.
    pub user_seconds: f64,
}

impl UdpLoad {
    /// Sends `rate` datagrams per second in total, with one thread on each core in `cpus`. An infinite rate
    /// sends as fast as possible.
    pub(super) fn run(&self, cpus: &[usize], rate: f64, time: Duration) -> Result<SendStats> {
        let barrier = Barrier::new(cpus.len());
        let share = rate / cpus.len() as f64;
        let results = std::thread::scope(|scope| {
            let threads: Vec<_> = cpus
                .iter()
                .enumerate()
                .map(|(number, core)| {
                    let barrier = &barrier;
                    scope.spawn(move || {
                        let pinned = cores::pin(&[*core]);
                        let mut sender = SenderThread::new(self, number);
                        barrier.wait();
                        pinned?;
                        sender.run(share, number as f64 / cpus.len() as f64, time)
                    })
                })
                .collect();
            let joined = threads.into_iter().map(|thread| thread.join().expect("a generator does not panic"));
            joined.collect::<Result<Vec<SendStats>>>()
        })?;
        let sum = |of: fn(&SendStats) -> u64| results.iter().map(of).sum();
        Ok(SendStats {
            datagrams: sum(|sent| sent.datagrams),
            payload: sum(|sent| sent.payload),
            seconds: results.iter().map(|sent| sent.seconds).fold(0.0, f64::max),
            user_seconds: results.iter().map(|sent| sent.user_seconds).sum(),
        })
    }
}

impl UdpLoad {
    /// Sends `count` single datagrams from this thread, with at most `window` of them in flight, and returns
    /// how many have arrived. The datagrams in flight count as lost when `arrived` has not grown for the time
    /// `stall`.
    pub(crate) fn run_in_window(
        &self,
        count: u64,
        window: u64,
        stall: Duration,
        arrived: impl Fn() -> Result<u64>,
    ) -> Result<u64> {
        let mut sender = SenderThread::new(self, 0);
        let (mut sent, mut seen, mut lost, mut progress) = (0, 0, 0, Instant::now());
        while seen + lost < count {
            while sent < count.min(seen + lost + window) {
                sent += sender.send(BATCH.min((count - sent) as usize))?.0;
            }
            let now = arrived()?;
            if now > seen {
                (seen, progress) = (now, Instant::now());
            } else if progress.elapsed() > stall {
                // If nothing has arrived at all, give up now instead of waiting for `stall` once per window.
                lost = if seen == 0 { count } else { sent.saturating_sub(seen) };
                progress = Instant::now();
            }
        }
        Ok(seen)
    }
}

/// One socket's messages in the form that `sendmmsg` takes.
struct SendmmsgBatch<'a> {
    socket: i32,
    slices: Vec<[IoSlice<'a>; 1]>,
    addresses: Vec<Option<SockaddrIn>>,
    next: usize,
}

/// One thread of the generator.
struct SenderThread<'a> {
    lanes: Vec<SendmmsgBatch<'a>>,
    lane: usize,
    headers: MultiHeaders<SockaddrIn>,
    segment: Option<u16>,
    datagrams: u32,
}

impl<'a> SenderThread<'a> {
    /// Creates the sender for thread `number`. Each thread starts at a different position in the cycle.
    fn new(load: &'a UdpLoad, number: usize) -> Self {
        let prepare = |lane: &'a SocketWithMessages| SendmmsgBatch {
            socket: lane.socket.as_raw_fd(),
            slices: lane.messages.iter().map(|message| [IoSlice::new(&message.octets)]).collect(),
            addresses: lane.messages.iter().map(|message| Some(SockaddrIn::from(message.to))).collect(),
            next: number * BATCH % lane.messages.len(),
        };
        let space = load.segment.map(|_| cmsg_space!(u16));
        Self {
            lanes: load.lanes.iter().map(prepare).collect(),
            lane: number % load.lanes.len(),
            headers: MultiHeaders::preallocate(BATCH, space),
            segment: load.segment,
            datagrams: load.datagrams,
        }
    }

    /// Sends at `rate` for `time`. `behind` delays the first message by that fraction of the send interval,
    /// to stagger the threads.
    fn run(&mut self, rate: f64, behind: f64, time: Duration) -> Result<SendStats> {
        let batch = self.segment.map_or(BATCH, |_| BATCH_OF_BURSTS);
        let messages_a_second = rate / f64::from(self.datagrams);
        let user_before = user_seconds();
        let start = Instant::now();
        let (mut messages, mut payload) = (0u64, 0u64);
        let mut elapsed = 0.0;
        while elapsed < time.as_secs_f64() {
            let due = (messages_a_second * elapsed + 1.0 - behind) as u64;
            let due = due.saturating_sub(messages).min(batch as u64) as usize;
            if due == 0 {
                std::hint::spin_loop();
            } else {
                let (count, octets) = self.send(due)?;
                messages += count;
                payload += octets;
            }
            elapsed = start.elapsed().as_secs_f64();
        }
        Ok(SendStats {
            datagrams: messages * u64::from(self.datagrams),
            payload,
            seconds: elapsed,
            user_seconds: user_seconds() - user_before,
        })
    }

    /// Sends up to `wanted` messages on the next socket. Returns the number of messages and bytes sent.
    fn send(&mut self, wanted: usize) -> Result<(u64, u64)> {
        let index = self.lane;
        self.lane = (index + 1) % self.lanes.len();
        let lane = &mut self.lanes[index];
        let end = (lane.next + wanted).min(lane.slices.len());
        let (slices, addresses) = (&lane.slices[lane.next..end], &lane.addresses[lane.next..end]);
        let control = self.segment.as_ref().map(ControlMessage::UdpGsoSegments);
        let sent = sendmmsg(
            lane.socket,
            &mut self.headers,
            slices,
            addresses,
            control.as_slice(),
            MsgFlags::empty(),
        );
        let count = match sent {
            Ok(results) => results.count(),
            // The queue is full for a moment.
            Err(nix::errno::Errno::EAGAIN | nix::errno::Errno::ENOBUFS) => 0,
            Err(error) => return Err(Error::io("sendmmsg", error.into())),
        };
        let octets = slices[..count].iter().map(|slice| slice[0].len() as u64).sum();
        lane.next = (lane.next + count) % lane.slices.len();
        Ok((count as u64, octets))
    }
}

/// Returns the user CPU time of the calling thread.
fn user_seconds() -> f64 {
    let seconds = |time: TimeVal| time.tv_sec() as f64 + time.tv_usec() as f64 / 1e6;
    getrusage(UsageWho::RUSAGE_THREAD).map_or(0.0, |usage| seconds(usage.user_time()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lane(to: SocketAddrV4, messages: usize, octets: usize) -> SocketWithMessages {
        let message = Message { octets: vec![7; octets], to };
        SocketWithMessages {
            socket: UdpSocket::bind("127.0.0.1:0").unwrap(),
            messages: vec![message; messages],
        }
    }

    #[test]
    fn every_datagram_counted_as_sent_arrives() {
        for (segment, datagrams, octets) in [(None, 1, 100), (Some(100), 5, 500)] {
            let sink = UdpSocket::bind("127.0.0.1:0").unwrap();
            sink.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
            let std::net::SocketAddr::V4(to) = sink.local_addr().unwrap() else {
                unreachable!("bound to an IPv4 address")
            };
            let load = UdpLoad { lanes: vec![lane(to, 3, octets), lane(to, 2, octets)], segment, datagrams };
            let core = cores::allowed().unwrap()[0];
            let sent = load.run(&[core], 1000.0, Duration::from_millis(50)).unwrap();
            // On a busy machine, the time may be over after the first message.
            assert!(sent.datagrams >= u64::from(datagrams));
            assert_eq!(sent.payload, sent.datagrams * 100);
            let mut buffer = [0; 2000];
            let received = std::iter::from_fn(|| sink.recv(&mut buffer).ok());
            assert!(received.eq((0..sent.datagrams).map(|_| 100)));
        }
    }
}
