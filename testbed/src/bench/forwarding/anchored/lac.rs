//! A benchmark LAC whose sessions are all plain, all sequenced or all MPPE. It stops responding once the
//! sessions are up.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use holdfast_lab::caller::{ScriptedLac, data_message};
use holdfast_ppp_client::Client;
use holdfast_protocol::Settings;
use holdfast_protocol::header::{self, DataHeader, Packet};

use super::topology::{ClusterTopology, LAC, LNS};
use super::{BenchSessionKind, Result};

pub(crate) const SESSIONS: u16 = 100;

/// The settings of the nodes' first `[[lac]]` section, followed by a second section.
pub(crate) const PROFILES: &str =
    "host_name = \"Mppe\"\nmppe = \"required\"\n\n[[lac]]\nname = \"others\"\nhost_name = \"*\"";

/// Includes the time for the cluster's first election.
const DIAL_TIMEOUT: Duration = Duration::from_secs(60);

/// Negotiation is considered finished after this time without a datagram.
const IDLE_TIME: Duration = Duration::from_millis(300);

#[derive(Debug)]
pub(crate) struct Lac {
    name: String,
    lac: ScriptedLac,
    socket: UdpSocket,
    ns: u16,
}

/// The `[[user]]` sections for the names that [`ScriptedLac`] gives its subscribers.
pub(crate) fn users() -> String {
    let numbers = (1..=3u32).flat_map(|tunnel| (1..=SESSIONS).map(move |call| tunnel << 8 | u32::from(call)));
    numbers.map(|name| format!("[[user]]\nname = \"{name}\"\npassword = \"pw\"\n")).collect()
}

impl Lac {
    pub(crate) fn dial(bed: &ClusterTopology, kind: BenchSessionKind) -> Result<Self> {
        Self::dial_as(bed, kind, SESSIONS, false)
    }

    /// Dials two plain sessions, of which the first also negotiates IPv6.
    pub(crate) fn dial_with_ipv6(bed: &ClusterTopology) -> Result<Self> {
        Self::dial_as(bed, BenchSessionKind::Plain, 2, true)
    }

    fn dial_as(
        bed: &ClusterTopology,
        kind: BenchSessionKind,
        sessions: u16,
        wants_ipv6: bool,
    ) -> Result<Self> {
        let (socket, name) = (bed.bind(LAC)?, format!("{kind:?}"));
        socket.set_read_timeout(Some(IDLE_TIME))?;
        let settings = Settings {
            host_name: name.clone().into_bytes(),
            max_retransmits: 100,
            setup_timeout: DIAL_TIMEOUT,
            ..Settings::default()
        };
        let mut lac =
            ScriptedLac::new(Duration::ZERO, socket.local_addr()?, kind as u16 + 1, sessions, settings);
        lac.line.sequencing = kind == BenchSessionKind::Sequenced;
        let (mut lac, start) = (Self { name, lac, socket, ns: 0 }, Instant::now());
        loop {
            let is_silent = !lac.step(start.elapsed())?;
            if let Some(first) = lac.lac.line.calls.values_mut().next()
                && first.client.wants_ipv6 != wants_ipv6
            {
                // Only this kind of client retransmits IPV6CP.
                first.client = Client::full("257", "pw", 257);
                first.client.wants_ipv6 = true;
            }
            let up = lac
                .lac
                .line
                .calls
                .values()
                .filter(|call| call.client.is_up() && call.client.has_ipv6() == call.client.wants_ipv6)
                .count();
            if is_silent && up == usize::from(sessions) {
                return Ok(lac);
            }
            if start.elapsed() > DIAL_TIMEOUT {
                return Err(format!("{up} of {sessions} sessions of the kind {kind:?} came up").into());
            }
        }
    }

    /// Sends what is due, and handles one datagram. Returns whether one arrived.
    fn step(&mut self, now: Duration) -> Result<bool> {
        self.lac.line.connection.handle_timeout(now);
        self.lac.process_events(now);
        let line = &mut self.lac.line;
        while let Some(datagram) = line.connection.poll_transmit(now) {
            self.socket.send_to(&datagram, LNS)?;
        }
        for call in line.calls.values_mut() {
            call.client.handle_timeout(now);
            if let Some((tunnel, session)) = line.connection.peer().tunnel.zip(call.peer) {
                for frame in call.client.out.drain(..) {
                    // One counter serves all sessions, because gaps are allowed.
                    self.ns = self.ns.wrapping_add(1);
                    let header = DataHeader {
                        ns: line.sequencing.then_some(self.ns),
                        ..DataHeader::short(tunnel, session)
                    };
                    self.socket.send_to(&header.message(&frame).ok_or("a frame is too long")?, LNS)?;
                }
            }
        }
        let mut buffer = [0; 2048];
        let Ok(length) = self.socket.recv(&mut buffer) else {
            return Ok(false);
        };
        match header::decode(&buffer[..length])? {
            Packet::Control(_) => self.lac.handle_input(now, &buffer[..length]),
            Packet::Data(data) => {
                if let Some(call) = data.session.and_then(|session| line.calls.get_mut(&session)) {
                    call.client.handle_input(now, data.payload);
                }
            }
        }
        Ok(true)
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn socket(&self) -> &UdpSocket {
        &self.socket
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = Ipv4Addr> {
        self.lac.line.calls.values().map(|call| call.client.address())
    }

    /// Builds `count` data messages, round-robin over the sessions. `packet` builds an IPv4 packet from a
    /// subscriber's address. An MPPE message can be sent only once, so none is repeated.
    pub(crate) fn data_messages(
        &mut self,
        count: usize,
        packet: impl Fn(Ipv4Addr) -> Vec<u8>,
    ) -> Vec<Vec<u8>> {
        let line = &mut self.lac.line;
        let tunnel = line.connection.peer().tunnel.expect("the tunnel is up");
        let mut calls: Vec<_> =
            line.calls.values_mut().map(|call| (packet(call.client.address()), call)).collect();
        let message = |number: usize| {
            let (packet, call) = &mut calls[number % usize::from(SESSIONS)];
            data_message(tunnel, call.peer.expect("the call is up"), &call.client.ipv4_frame(packet))
        };
        (0..count).map(message).collect()
    }
}
