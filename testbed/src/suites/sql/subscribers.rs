//! What the subscribers of an [`Isp`] do: dial, send traffic and hang up.

use std::net::{SocketAddr, UdpSocket};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

use etherparse::PacketBuilder;
use holdfast_host::process::WAIT_TIMEOUT;
use holdfast_host::{Error, Result};
use holdfast_lab::caller::ConnectedLac;
use holdfast_ppp_client::{Client, Event, packet};
use holdfast_protocol::{SessionId, Settings};

use super::fixture::Isp;

pub(super) const PASSWORD: &str = "secret";
const GATEWAY: [u8; 4] = [100, 64, 0, 1];
const PPP_IPV4: u16 = 0x0021;
/// A ping is repeated after this time, because a stalled node drops packets. It does not bill those.
const PING_TIMEOUT: Duration = Duration::from_secs(15);

/// A LAC with one tunnel.
pub(super) struct Carrier {
    pub lac: ConnectedLac,
    /// The size of each IPv4 packet that a subscriber has received.
    received: Receiver<usize>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    carrier: usize,
    session: SessionId,
}

impl Carrier {
    pub(crate) fn connect(node: SocketAddr) -> Result<Self> {
        let socket = UdpSocket::bind("127.0.0.1:0").map_err(Error::unmet)?;
        let mut lac = ConnectedLac::open(socket, node, 1, Settings::default()).map_err(Error::unmet)?;
        let (sizes, received) = mpsc::channel();
        lac.impair = Box::new(move |_, frame| match packet::split(frame) {
            Some(frame) if frame.protocol == PPP_IPV4 => sizes.send(frame.information.len()).ok().and(None),
            _ => Some(Duration::ZERO),
        });
        lac.until("the tunnel is established", |lac| lac.lac.established);
        Ok(Self { lac, received })
    }
}

impl Isp {
    /// Places a call from a subscriber line, without waiting.
    pub(super) fn place_call(&mut self, carrier: usize, user: &str, line: &str) -> Call {
        let lac = &mut self.carriers[carrier].lac;
        let (now, tunnel) = (lac.now(), &mut lac.lac.line);
        let number = tunnel.calls.len() as u16 + 1;
        let session = SessionId::new(number).expect("not zero");
        tunnel.calling_number = Some(line.into());
        assert!(tunnel.place_call(now, session, number.into(), Client::full(user, PASSWORD, number.into())));
        Call { carrier, session }
    }

    /// Waits for the end of a call's setup, and fails unless its result is `is_accepted`.
    pub(crate) fn expect_login(&mut self, call: Call, is_accepted: bool) -> Result<Call> {
        let has_ended =
            self.run_until(WAIT_TIMEOUT, |isp| isp.client(call).is_up() || isp.client(call).terminated);
        let user = String::from_utf8_lossy(&self.client(call).name).into_owned();
        match has_ended && self.client(call).is_up() == is_accepted {
            true => Ok(call),
            false => {
                Err(self
                    .failure(&format!("{user} is not {}", if is_accepted { "online" } else { "rejected" })))
            }
        }
    }

    /// Logs in from the line that is named like the user.
    pub(super) fn dial(&mut self, carrier: usize, user: &str) -> Result<Call> {
        let call = self.place_call(carrier, user, user);
        self.expect_login(call, true)
    }

    pub(crate) fn expect_rejected(&mut self, carrier: usize, user: &str, line: &str) -> Result<()> {
        let call = self.place_call(carrier, user, line);
        self.expect_login(call, false).map(drop)
    }

    /// Pings the gateway, and returns the bytes of both directions.
    pub(crate) fn ping(&mut self, call: Call) -> Result<u64> {
        let (client, mut packet) = (self.client(call), Vec::new());
        let header = PacketBuilder::ipv4(client.address().octets(), GATEWAY, 64).icmpv4_echo_request(1, 1);
        header.write(&mut packet, &[0; 972]).map_err(Error::unmet)?;
        let frame = client.ipv4_frame(&packet);
        for _ in 0..WAIT_TIMEOUT.as_secs() / PING_TIMEOUT.as_secs() {
            self.client(call).out.push(frame.clone());
            if self.run_until(PING_TIMEOUT, |isp| {
                isp.carriers[call.carrier].received.try_recv() == Ok(packet.len())
            }) {
                return Ok(2 * packet.len() as u64);
            }
        }
        Err(self.failure("no ping is answered"))
    }

    /// Clears a call with a CDN, without waiting.
    pub(super) fn hang_up(&mut self, call: Call) {
        self.carriers[call.carrier].lac.hang_up(call.session.get());
    }

    /// Terminates PPP from the CPE, and waits for the reply.
    pub(crate) fn terminate(&mut self, call: Call) {
        let now = self.carriers[call.carrier].lac.now();
        self.client(call).hang_up(now);
        let is_over = |isp: &mut Self| matches!(isp.client(call).events.last(), Some(Event::Over));
        assert!(self.run_until(WAIT_TIMEOUT, is_over));
    }

    pub(super) fn client(&mut self, call: Call) -> &mut Client {
        &mut self.carriers[call.carrier].lac.lac.call(call.session).client
    }

    pub(super) fn run_for(&mut self, time: Duration) {
        match self.carriers.is_empty() {
            true => std::thread::sleep(time),
            false => _ = self.run_until(time, |_| false),
        }
    }

    /// Runs the LACs. Returns whether `is_done` became true in time.
    pub(super) fn run_until(
        &mut self,
        timeout: Duration,
        mut is_done: impl FnMut(&mut Self) -> bool,
    ) -> bool {
        let deadline = Instant::now() + timeout;
        while Instant::now() < deadline {
            self.carriers.iter_mut().for_each(|carrier| carrier.lac.step());
            if is_done(self) {
                return true;
            }
        }
        false
    }
}
