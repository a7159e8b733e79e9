//! A scripted LAC and its subscribers on a real socket and the real clock.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use holdfast_host::process::WAIT_TIMEOUT;
use holdfast_protocol::header::{self, Packet};
use holdfast_protocol::{SessionId, Settings};

use super::ScriptedLac;
use crate::vendor_profiles::VendorProfile;

/// How long to wait for a datagram before running the timers.
const READ_TIMEOUT: Duration = Duration::from_millis(2);

/// A [`ScriptedLac`] with a UDP socket and the real clock.
pub struct ConnectedLac {
    pub lac: ScriptedLac,
    socket: UdpSocket,
    /// The node that the routers send the LAC's datagrams to.
    pub target: SocketAddr,
    /// A call whose outgoing frames are held back for now.
    pub silent: Option<SessionId>,
    /// Returns the delay for each frame to a subscriber, or `None` to drop it.
    pub impair: ImpairmentFn,
    /// While set, the LAC forwards data but neither reads nor sends control messages, as in an in-service upgrade.
    pub is_upgrading: bool,
    /// If set, each ICRQ gets a mandatory AVP that is hidden with this secret.
    pub hiding_secret: Option<&'static str>,
    vendor: VendorProfile,
    delayed: Vec<(Duration, SessionId, Vec<u8>)>,
    /// Number of sequenced data messages sent, used as the next Ns.
    sent: u16,
    started: Instant,
}

pub(crate) type ImpairmentFn = Box<dyn FnMut(SessionId, &[u8]) -> Option<Duration> + Send>;

impl ConnectedLac {
    /// Opens a tunnel with the local ID `tunnel`.
    pub fn open(socket: UdpSocket, target: SocketAddr, tunnel: u16, settings: Settings) -> io::Result<Self> {
        socket.set_read_timeout(Some(READ_TIMEOUT))?;
        Ok(Self {
            lac: ScriptedLac::new(Duration::from_secs(1), socket.local_addr()?, tunnel, 0, settings),
            socket,
            target,
            silent: None,
            impair: Box::new(|_, _| Some(Duration::ZERO)),
            is_upgrading: false,
            hiding_secret: None,
            vendor: VendorProfile::RFC_2661,
            delayed: Vec::new(),
            sent: 0,
            started: Instant::now(),
        })
    }

    /// Like [`Self::open`], with a vendor's timers and habits.
    pub fn open_as(
        vendor: VendorProfile,
        socket: UdpSocket,
        target: SocketAddr,
        tunnel: u16,
        settings: Settings,
    ) -> io::Result<Self> {
        Ok(Self { vendor, ..Self::open(socket, target, tunnel, vendor.apply_to(settings))? })
    }

    pub fn place_call(&mut self, call: u16) -> SessionId {
        let now = self.now();
        self.lac.place_call(now, call);
        self.step();
        SessionId::new(call).expect("not zero")
    }

    /// Ends a call with a CDN, as after a loss of carrier.
    pub fn hang_up(&mut self, call: u16) {
        let now = self.now();
        self.lac.hang_up(now, SessionId::new(call).expect("not zero"));
        self.step();
    }

    /// Waits briefly for one datagram, runs the timers, and sends pending output.
    pub fn step(&mut self) {
        let mut buffer = [0; 2048];
        // An error is a timeout, or a refused connection from a dead node.
        if let Ok(length) = self.socket.recv(&mut buffer) {
            self.receive(&buffer[..length]);
        }
        let now = self.now();
        for (_, session, frame) in self.delayed.extract_if(.., |(due, ..)| *due <= now) {
            if let Some(call) = self.lac.line.calls.get_mut(&session).filter(|call| !call.over) {
                call.client.handle_input(now, &frame);
            }
        }
        if !self.is_upgrading {
            self.lac.line.connection.handle_timeout(now);
        }
        for call in self.lac.line.calls.values_mut() {
            call.client.handle_timeout(now);
        }
        self.lac.process_events(now);
        while !self.is_upgrading
            && let Some(datagram) = self.lac.line.connection.poll_transmit(now)
        {
            self.send(&self.vendor.rewrite_control(self.add_hidden_avp(datagram)));
        }
        for datagram in self.frames() {
            self.send(&datagram);
        }
    }

    pub fn now(&self) -> Duration {
        Duration::from_secs(1) + self.started.elapsed()
    }

    fn add_hidden_avp(&self, mut datagram: Vec<u8>) -> Vec<u8> {
        let is_icrq = datagram.get(18..20) == Some(&[0, 10]);
        if let Some(secret) = self.hiding_secret.filter(|_| is_icrq).map(holdfast_protocol::Secret::new) {
            // A Random Vector and a Sub-Address.
            datagram.extend(b"\x80\x0a\0\0\0\x24salt\xc0\x0a\0\0\0\x17");
            datagram.extend(holdfast_protocol::avp::hide(23, b"42", 0, &secret, b"salt"));
            let length = (datagram.len() as u16).to_be_bytes();
            datagram[2..4].copy_from_slice(&length);
        }
        datagram
    }

    fn receive(&mut self, datagram: &[u8]) {
        let now = self.now();
        match header::decode(datagram).expect("a node sends L2TP") {
            Packet::Control(_) if self.is_upgrading => {}
            Packet::Control(_) => self.lac.handle_input(now, datagram),
            Packet::Data(data) => {
                let due = data
                    .session
                    .and_then(|session| Some((now + (self.impair)(session, data.payload)?, session)));
                self.delayed.extend(due.map(|(due, session)| (due, session, data.payload.to_vec())));
            }
        }
    }

    /// Drains the subscribers' frames and wraps them in data messages.
    fn frames(&mut self) -> Vec<Vec<u8>> {
        let Some(tunnel) = self.lac.line.connection.peer().tunnel else {
            return Vec::new();
        };
        let mut datagrams = Vec::new();
        for (session, call) in &mut self.lac.line.calls {
            let Some(peer) = call.peer.filter(|_| self.silent != Some(*session)) else {
                continue;
            };
            for frame in call.client.out.drain(..) {
                let ns = self.lac.line.sequencing.then_some(self.sent);
                self.sent = self.sent.wrapping_add(ns.is_some().into());
                datagrams.push(self.vendor.wrap_frame(tunnel, peer, ns, &frame));
            }
        }
        datagrams
    }

    fn send(&self, datagram: &[u8]) {
        // Treat a send error, such as from a dead node, as packet loss.
        let _ = self.socket.send_to(datagram, self.target);
    }

    /// Sends to port 1701 of this address from now on.
    pub fn send_to(&mut self, target: &str) {
        self.target = format!("{target}:1701").parse().expect("an address");
    }

    /// Runs the LAC until `done` returns true.
    pub fn until(&mut self, what: &str, mut done: impl FnMut(&mut Self) -> bool) {
        let start = Instant::now();
        while !done(self) {
            assert!(start.elapsed() < WAIT_TIMEOUT, "timed out: {what}: {:?}", self.lac.line.calls);
            self.step();
        }
    }
}

impl std::fmt::Debug for ConnectedLac {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("ConnectedLac").field(&self.lac).finish()
    }
}
