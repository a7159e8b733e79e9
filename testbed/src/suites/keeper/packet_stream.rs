//! Sends numbered packets upstream and downstream, and detects loss, duplication and misdelivery.

use std::net::{SocketAddrV4, UdpSocket};
use std::thread::sleep;
use std::time::{Duration, Instant};
use std::{fmt, io};

use holdfast_host::{Error, Result};
use nix::sys::socket::{setsockopt, sockopt};

use crate::bench::forwarding::packet::{self, HEADERS};
use crate::bench::forwarding::sessions::{EstablishedSessions, Subscriber};
use crate::bench::forwarding::steering::PROBE_TOS;
use crate::bench::forwarding::topology::{BenchTopology, LACS, PROBE_TARGET, SERVER};

/// Maximum number of subscribers with traffic.
const ACTIVE: usize = 4000;
/// Packets per direction in one round. Fewer than a veth queue holds, so that a busy machine drops none.
const ROUND: usize = 32;
/// How long to wait for a round's packets. Late packets are still counted.
const ROUND_TIMEOUT: Duration = Duration::from_millis(300);
const PAUSE: Duration = Duration::from_millis(1);
pub(crate) const PORT: u16 = 4000;
const BUFFER: usize = 16 << 20;
const UP: usize = 0;
const DOWN: usize = 1;

/// Sends the test packets and tracks the arrival of each.
#[derive(Debug)]
pub(crate) struct PacketStream {
    pub subscribers: Vec<Subscriber>,
    /// Delivered traffic of each subscriber: upstream packets and bytes, then downstream packets and bytes.
    pub moved: Vec<[u64; 4]>,
    lacs: Vec<UdpSocket>,
    core: UdpSocket,
    /// For each packet number, whether it has arrived upstream and downstream.
    arrived: Vec<[bool; 2]>,
    tally: DeliveryCounts,
}

/// Packet counts, summed over both directions.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DeliveryCounts {
    pub sent: u64,
    pub arrived: u64,
    pub duplicated: u64,
    /// Packets delivered in the wrong session.
    pub misrouted: u64,
}

impl PacketStream {
    pub(super) fn open(bed: &BenchTopology, sessions: &EstablishedSessions) -> Result<Self> {
        let core = bed.core.enter(|| UdpSocket::bind(("0.0.0.0", PORT)))?;
        let opened = core.and_then(|core| Self::over(core, sessions));
        opened.map_err(|source| Error::io("the sockets of the load", source))
    }

    fn over(core: UdpSocket, sessions: &EstablishedSessions) -> io::Result<Self> {
        let lacs = sessions.sockets.iter().map(|lac| lac.probe.try_clone());
        let lacs = lacs.collect::<io::Result<Vec<_>>>()?;
        lacs.iter().chain([&core]).try_for_each(|socket| socket.set_nonblocking(true))?;
        setsockopt(&core, sockopt::RcvBufForce, &BUFFER)?;
        setsockopt(&core, sockopt::Ipv4Tos, &PROBE_TOS.into())?;
        // Sample the whole range. Include the last subscriber, which a restarted process restores last.
        let all = sessions.first_subscribers(LACS, usize::MAX);
        let subscribers: Vec<_> = all.iter().rev().step_by(all.len().div_ceil(ACTIVE)).copied().collect();
        Ok(Self {
            moved: vec![[0; 4]; subscribers.len()],
            subscribers,
            lacs,
            core,
            arrived: Vec::new(),
            tally: DeliveryCounts::default(),
        })
    }

    /// Sends one round of packets over the fast path. Returns whether all arrived.
    pub(crate) fn round(&mut self) -> bool {
        self.round_to(SocketAddrV4::new(PROBE_TARGET, PORT))
    }

    /// Sends one round with `host`, an address of the core, as the upstream destination. Returns whether all
    /// packets arrived.
    pub(crate) fn round_to(&mut self, host: SocketAddrV4) -> bool {
        let first = self.arrived.len();
        (0..ROUND).for_each(|_| self.send(host));
        let until = Instant::now() + ROUND_TIMEOUT;
        loop {
            let is_late = Instant::now() > until;
            sleep(PAUSE);
            self.receive();
            let is_whole = self.arrived[first..].iter().all(|both| *both == [true; 2]);
            if is_whole || is_late {
                return is_whole;
            }
        }
    }

    /// Sends one round without waiting for the packets.
    pub(crate) fn burst_to(&mut self, host: SocketAddrV4) {
        (0..ROUND).for_each(|_| self.send(host));
        sleep(PAUSE);
        self.receive();
    }

    /// Returns the counts since the previous call.
    pub(crate) fn take_counts(&mut self) -> DeliveryCounts {
        self.receive();
        std::mem::take(&mut self.tally)
    }

    /// Sends one packet in each direction. A send error shows up as a lost packet.
    fn send(&mut self, host: SocketAddrV4) {
        let number = self.arrived.len();
        let Subscriber { ids, address } = self.subscribers[number % self.subscribers.len()];
        let subscriber = SocketAddrV4::new(address, PORT);
        let packet = packet::udp(subscriber, host, 0, 64 + number % 1301, &number.to_be_bytes());
        let _ = self.lacs[usize::from(ids.lac)].send_to(&packet::data_message(&ids, &packet), SERVER);
        let _ = self.core.send_to(&packet[HEADERS..], subscriber);
        self.arrived.push([false; 2]);
        self.tally.sent += 2;
    }

    fn receive(&mut self) {
        let mut buffer = [0; 2048];
        while let Ok((length, from)) = self.core.recv_from(&mut buffer) {
            self.record_arrival(UP, &buffer[..length], |subscriber| from.ip() == subscriber.address);
        }
        for lac in 0..self.lacs.len() {
            while let Ok(length) = self.lacs[lac].recv(&mut buffer) {
                let payload =
                    packet::inner_packet(&buffer[..length]).and_then(|packet| packet.get(HEADERS..));
                self.record_arrival(DOWN, payload.unwrap_or_default(), |Subscriber { ids, .. }| {
                    let named = [ids.tunnel, ids.session].map(u16::to_be_bytes);
                    usize::from(ids.lac) == lac && buffer[2..6] == *named.as_flattened()
                });
            }
        }
    }

    fn record_arrival(
        &mut self,
        direction: usize,
        payload: &[u8],
        matches: impl FnOnce(&Subscriber) -> bool,
    ) {
        let number = payload.first_chunk().map_or(usize::MAX, |number| usize::from_be_bytes(*number));
        let owner = number % self.subscribers.len();
        match self.arrived.get_mut(number).filter(|_| matches(&self.subscribers[owner])) {
            None => self.tally.misrouted += 1,
            Some(both) if both[direction] => self.tally.duplicated += 1,
            Some(both) => {
                both[direction] = true;
                self.tally.arrived += 1;
                self.moved[owner][direction * 2] += 1;
                self.moved[owner][direction * 2 + 1] += (HEADERS + payload.len()) as u64;
            }
        }
    }
}

impl DeliveryCounts {
    pub(crate) fn is_faultless(&self) -> bool {
        self.sent > 0 && (self.arrived, self.duplicated, self.misrouted) == (self.sent, 0, 0)
    }
}

impl fmt::Display for DeliveryCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { sent, arrived, duplicated, misrouted } = self;
        write!(f, "{arrived} of {sent} packets arrived, {duplicated} duplicated, {misrouted} misdelivered")
    }
}
