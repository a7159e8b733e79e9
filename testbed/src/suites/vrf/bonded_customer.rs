//! A customer with two lines in the VRF red, and a server behind red's router. Both count what they send and receive.

use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use holdfast_host::{Error, Result};
use holdfast_lab::caller::ConnectedLac;
use holdfast_lab::cluster::standing_checks::meter::{CallTraffic, ForwardedBytes};
use holdfast_ppp_client::Client;
use holdfast_protocol::{SessionId, Settings};

use super::topology::{ANYCAST, HOST, LAC, VrfTopology};
use super::traffic::udp_packet;

pub(crate) const ADDRESS: &str = "100.64.0.20";
pub(crate) const USERS: [&str; 2] = ["line0", "line1"];
/// The port of the transfers, and one that the customer's filter denies.
pub(crate) const PORTS: [u16; 2] = [7001, 7002];
pub(crate) const PACKET_BYTES: usize = 1_000;
pub(crate) const ROUND: Duration = Duration::from_millis(100);
/// 320 kbit/s, for which one line is too slow.
const DOWNLOADS_PER_ROUND: usize = 4;
const PPP_IPV4: [u8; 4] = [0xff, 0x03, 0, 0x21];
const HEADER_BYTES: usize = 28;

#[derive(Debug)]
pub(crate) struct State {
    pub started: Instant,
    /// The member to which the routers send the traffic.
    pub node: u8,
    pub uploads_per_round: usize,
    pub silent_line: Option<usize>,
    pub lines: [CallTraffic; 2],
    pub has_ended: [bool; 2],
    pub has_passed_filter: bool,
}

/// The traffic runs until this is dropped.
#[derive(Debug)]
pub(crate) struct BondedCustomer(Arc<Mutex<State>>);

impl BondedCustomer {
    pub(crate) fn connect(bed: &VrfTopology) -> Result<Self> {
        let failed = |source| Error::io("socket", source);
        let mut lac = bed.switch.enter(dial)?.map_err(failed)?;
        let bind = |port| bed.routers[1].enter(|| server_socket(port))?.map_err(failed);
        let server = [bind(PORTS[0])?, bind(PORTS[1])?];
        let state = Arc::new(Mutex::new(State {
            started: Instant::now(),
            node: 1,
            uploads_per_round: 1,
            silent_line: None,
            lines: Default::default(),
            has_ended: [false; 2],
            has_passed_filter: false,
        }));
        let [receiver, sender] = [&state; 2].map(Arc::downgrade);
        lac.impair =
            Box::new(move |session, frame| Self(receiver.upgrade()?).state().receive(session, frame));
        std::thread::spawn(move || {
            while let Some(customer) = sender.upgrade().map(Self) {
                let start = Instant::now();
                customer.state().exchange(&mut lac, &server);
                while start.elapsed() < ROUND {
                    lac.step();
                }
            }
        });
        Ok(Self(state))
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("not poisoned")
    }
}

impl State {
    fn exchange(&mut self, lac: &mut ConnectedLac, [server, denied]: &[UdpSocket; 2]) {
        let mut payload = [0; PACKET_BYTES - HEADER_BYTES];
        while server.recv(&mut payload).is_ok() {
            let packet = self.packet();
            self.lines[usize::from(payload[0])].up.forwarded.push(packet);
        }
        self.has_passed_filter |= denied.recv(&mut payload).is_ok();
        (0..DOWNLOADS_PER_ROUND).for_each(|_| _ = server.send_to(&payload, (ADDRESS, PORTS[0])));
        let ends = [ADDRESS, HOST[0]].map(|text| text.parse::<IpAddr>().expect("an address"));
        for line in (0..USERS.len()).filter(|line| self.silent_line != Some(*line)) {
            let call = lac.lac.call(session(line));
            self.has_ended[line] |= call.over || call.client.downs > 0;
            if !self.has_ended[line] {
                let [upload, denied] = PORTS.map(|port| {
                    [&PPP_IPV4[..], &udp_packet(ends, port, (PACKET_BYTES, 64), &[line as u8])].concat()
                });
                call.client.out.extend(std::iter::repeat_n(upload, self.uploads_per_round).chain([denied]));
                self.lines[line].up.offered += (self.uploads_per_round * PACKET_BYTES) as u64;
            }
        }
    }

    /// Counts a frame at the LAC, and returns its delay on the line. The filter's ICMP errors are billed too.
    fn receive(&mut self, session: SessionId, frame: &[u8]) -> Option<Duration> {
        let (line, packet) = (usize::from(session.get() - 1), self.packet());
        if let Some(bytes) = frame.strip_prefix(&PPP_IPV4).map(|packet| packet.len() as u64) {
            let down = &mut self.lines[line].down;
            down.offered += bytes;
            down.forwarded.push(ForwardedBytes { bytes, ..packet });
        }
        (self.silent_line != Some(line)).then_some(Duration::ZERO)
    }

    fn packet(&self) -> ForwardedBytes {
        ForwardedBytes { at: self.started.elapsed(), node: self.node, bytes: PACKET_BYTES as u64 }
    }
}

fn dial() -> io::Result<ConnectedLac> {
    let target = SocketAddr::new(ANYCAST.parse().expect("an address"), 1701);
    let mut lac = ConnectedLac::open(UdpSocket::bind((LAC, 0))?, target, 9, Settings::default())?;
    lac.until("the tunnel", |lac| lac.lac.established);
    for (line, user) in USERS.iter().enumerate() {
        lac.lac.line.place_call(lac.now(), session(line), 1 + line as u32, Client::full(user, "pw", 1));
        lac.until("the login", |lac| lac.lac.call(session(line)).client.is_up());
    }
    Ok(lac)
}

fn server_socket(port: u16) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind((HOST[0], port))?;
    socket.set_nonblocking(true).map(|()| socket)
}

fn session(line: usize) -> SessionId {
    SessionId::new(line as u16 + 1).expect("not zero")
}
