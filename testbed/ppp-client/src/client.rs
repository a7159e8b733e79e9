//! A subscriber's PPP client that behaves like pppd. It acknowledges immediately, sends each request up to
//! ten times at three-second intervals with the same identifier, and takes its interface down on a
//! Configure-Request for an open protocol.

use std::net::Ipv4Addr;
use std::time::Duration;

use holdfast_ppp::frame::{self, Frame};
use holdfast_ppp::packet::{ConfigOption, Packet, encode_options, parse_options};
use md5::{Digest, Md5};

use super::mppe_client::MppeClient;
use crate::mschap;
use crate::packet::{
    CONFIGURE_ACK, CONFIGURE_NAK, CONFIGURE_REJECT, CONFIGURE_REQUEST, ECHO_REPLY, ECHO_REQUEST,
    PROTOCOL_CCP as CCP, PROTOCOL_CHAP as CHAP, PROTOCOL_IPCP as IPCP, PROTOCOL_IPV6CP as IPV6CP,
    PROTOCOL_LCP as LCP, PROTOCOL_MPPE as MPPE, PROTOCOL_PAP as PAP, PROTOCOL_REJECT, TERMINATE_ACK,
    TERMINATE_REQUEST,
};

const PAP_ACK: u8 = 2;
const RETRANSMIT_INTERVAL: Duration = Duration::from_secs(3);
const TRIES: u32 = 10;

/// A frame that is retransmitted until the server answers.
#[derive(Debug, Default)]
struct PendingRequest {
    frame: Vec<u8>,
    again_at: Option<Duration>,
    tries: u32,
}

#[derive(Debug, Default)]
struct NegotiationState {
    id: u8,
    acked: bool,
    acking: bool,
}

impl NegotiationState {
    fn is_open(&self) -> bool {
        self.acked && self.acking
    }
}

/// Why the client's interface went down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DownReason {
    /// The subscriber or the LAC initiated it.
    Wanted,
    /// The server renegotiated PPP.
    Renegotiated,
    /// The server ended the link.
    Terminated,
}

/// A state change of the client.
#[derive(Debug)]
pub enum Event {
    /// The interface is up with this address.
    Up(Ipv4Addr),
    /// The interface is down.
    Down(DownReason),
    /// The link is finished: it was terminated, or a request went unanswered ten times.
    Over,
}

/// A subscriber's PPP client that behaves like pppd.
#[derive(Debug, Default)]
pub struct Client {
    /// The user name that it authenticates with.
    pub name: Vec<u8>,
    password: &'static str,
    pub magic: u32,
    /// Whether it was created by [`Self::full`].
    is_full: bool,
    lcp: NegotiationState,
    ipcp: NegotiationState,
    ipv6cp: NegotiationState,
    ipv6cp_retry_at: Option<Duration>,
    /// Whether it negotiates IPV6CP too. That does not count for [`Self::is_up`].
    pub wants_ipv6: bool,
    /// The authentication protocol that the server requested.
    method: Vec<u8>,
    mppe: Option<Box<MppeClient>>,
    authenticated: bool,
    options: Vec<ConfigOption>,
    pending: PendingRequest,
    echo: u8,
    /// Whether a request went unanswered ten times.
    pub gave_up: bool,
    /// How often the interface came up.
    pub ups: u32,
    /// How often the interface went down.
    pub downs: u32,
    /// LCP Configure-Requests received.
    pub lcp_requests: u32,
    /// PAP requests sent.
    pub pap_requests: u32,
    /// The link was terminated, by either side.
    pub terminated: bool,
    /// Frames to send to the server.
    pub out: Vec<Vec<u8>>,
    /// Events for the caller to drain.
    pub events: Vec<Event>,
}

impl Client {
    /// Creates a client that has not dialled yet.
    pub fn new(name: &str, magic: u32) -> Self {
        let options = vec![ConfigOption::new(3, [0; 4])];
        Self { name: name.into(), password: "pw", magic, options, ..Self::default() }
    }

    /// A client that exercises more of the negotiation, and never gives up. It also asks for compression and
    /// DNS servers, retransmits or rejects IPV6CP, and gives each PAP request a new identifier. It answers
    /// CHAP-MD5 and MS-CHAPv2 without MPPE, and never repeats a CHAP Response.
    pub fn full(name: &str, password: &'static str, magic: u32) -> Self {
        let options = [(2, [0, 0x2d, 15, 1]), (3, [0; 4]), (129, [0; 4]), (131, [0; 4])];
        Self {
            password,
            is_full: true,
            options: options.map(|(kind, value)| ConfigOption::new(kind, value)).into(),
            ..Self::new(name, magic)
        }
    }

    /// Whether IPV6CP is open.
    pub fn has_ipv6(&self) -> bool {
        self.ipv6cp.is_open()
    }

    /// Whether the interface is up.
    pub fn is_up(&self) -> bool {
        self.ups > self.downs
    }

    /// Whether its pings are answered. Only a subscriber with MPPE sends pings.
    pub fn is_answered(&self) -> bool {
        self.mppe.as_ref().is_none_or(|encrypted| encrypted.is_answered())
    }

    /// The frame for an IPv4 packet, encrypted if MPPE was negotiated.
    pub fn ipv4_frame(&mut self, packet: &[u8]) -> Vec<u8> {
        match &mut self.mppe {
            Some(encrypted) => encrypted.mppe.encrypt(packet),
            None => [&[0xff, 0x03, 0x00, 0x21], packet].concat(),
        }
    }

    /// Its MPPE start keys, and the number of IPv4 packets that it has decrypted.
    pub fn mppe(&self) -> Option<([[u8; 16]; 2], u64)> {
        let encrypted = self.mppe.as_ref()?;
        Some((encrypted.mppe.start_keys(), encrypted.received))
    }

    /// Returns the address that the server assigned, or 0.0.0.0 if there is none yet.
    pub fn address(&self) -> Ipv4Addr {
        let option = self.options.iter().find(|option| option.kind == 3);
        let octets = option.and_then(|option| <[u8; 4]>::try_from(&option.value[..]).ok());
        octets.unwrap_or_default().into()
    }

    /// Starts or restarts LCP.
    pub fn dial(&mut self, now: Duration) {
        self.take_down(DownReason::Wanted);
        self.mppe = None;
        self.lcp = NegotiationState { id: self.lcp.id.wrapping_add(1), ..NegotiationState::default() };
        let compression: &[u8] = if self.is_full { &[7, 2, 8, 2] } else { &[] };
        let options = [&[1, 4, 5, 0xd4, 5, 6][..], &self.magic.to_be_bytes(), compression].concat();
        self.send_request(now, LCP, self.lcp.id, &options);
    }

    /// Ends the link.
    pub fn hang_up(&mut self, now: Duration) {
        self.take_down(DownReason::Wanted);
        self.terminated = true;
        let frame = encode(LCP, TERMINATE_REQUEST, 77, &[]);
        self.send_until_answered(now, frame);
    }

    /// Renegotiates PPP within the same call.
    pub fn renegotiate(&mut self, now: Duration) {
        if self.is_up() {
            self.dial(now);
        }
    }

    /// Renegotiates only IPCP.
    pub fn renegotiate_ipcp(&mut self, now: Duration) {
        self.take_down(DownReason::Wanted);
        self.ipcp.acking = false;
        self.send_ipcp_request(now);
    }

    /// Sends an LCP Echo-Request.
    pub fn send_echo(&mut self) {
        if self.is_up() {
            self.echo = self.echo.wrapping_add(1);
            self.send_once(LCP, ECHO_REQUEST, self.echo, &self.magic.to_be_bytes());
        }
    }

    /// Takes the interface down, if it is up.
    pub(crate) fn take_down(&mut self, why: DownReason) {
        if self.is_up() {
            self.downs += 1;
            self.events.push(Event::Down(why));
        }
    }

    fn send_request(&mut self, now: Duration, protocol: u16, id: u8, data: &[u8]) {
        let frame = encode(protocol, CONFIGURE_REQUEST, id, data);
        self.send_until_answered(now, frame);
    }

    fn send_until_answered(&mut self, now: Duration, frame: Vec<u8>) {
        self.out.push(frame.clone());
        self.pending = PendingRequest { frame, again_at: Some(now + RETRANSMIT_INTERVAL), tries: 1 };
    }

    fn send_once(&mut self, protocol: u16, code: u8, id: u8, data: &[u8]) {
        self.out.push(encode(protocol, code, id, data));
    }

    /// Returns when [`Self::handle_timeout`] must be called next.
    pub fn poll_timeout(&self) -> Option<Duration> {
        let timers = [self.pending.again_at, self.ipv6cp_retry_at, self.next_ping()];
        timers.into_iter().flatten().min()
    }

    fn next_ping(&self) -> Option<Duration> {
        self.mppe.as_ref()?.next_ping.filter(|_| self.is_up())
    }

    fn ping(&mut self, now: Duration) {
        let own = self.address();
        self.out.extend(self.mppe.as_mut().map(|encrypted| encrypted.ping(now, own)));
    }

    /// Sends a ping that is due, and retransmits the pending request.
    pub fn handle_timeout(&mut self, now: Duration) {
        if self.next_ping().is_some_and(|at| now >= at) {
            self.ping(now);
        }
        if self.pending.again_at.is_some_and(|at| now >= at) {
            self.retransmit(now);
        }
        if self.ipv6cp_retry_at.is_some_and(|at| now >= at) {
            self.send_ipv6cp_request(now);
        }
    }

    fn retransmit(&mut self, now: Duration) {
        if self.is_full && self.pending.frame.starts_with(&frame::encode(PAP, &[])) {
            return self.ask_pap(now);
        }
        if self.pending.tries == TRIES && !self.is_full {
            self.pending.again_at = None;
            self.gave_up = true;
            return self.events.push(Event::Over);
        }
        self.pending.tries += 1;
        self.pending.again_at = Some(now + RETRANSMIT_INTERVAL);
        self.out.push(self.pending.frame.clone());
        self.out.extend(self.mppe.as_ref().and_then(|encrypted| encrypted.mppe.request()));
    }

    /// Handles a frame from the server.
    pub fn handle_input(&mut self, now: Duration, octets: &[u8]) {
        let Ok(frame) = Frame::parse(octets) else { return };
        if frame.protocol == MPPE {
            return self.handle_encrypted(octets);
        }
        let Ok(packet) = Packet::parse(frame.information) else {
            return;
        };
        match frame.protocol {
            LCP => self.handle_lcp(now, &packet),
            // Ignore an Ack from before a renegotiation.
            PAP if self.lcp.is_open()
                && packet.code == PAP_ACK
                && (self.is_full || packet.id == self.lcp.id) =>
            {
                self.enter_network(now)
            }
            CHAP if self.lcp.is_open() && (self.is_full || !self.authenticated) => {
                self.handle_chap(now, &packet)
            }
            CCP if self.authenticated => {
                let answers =
                    self.mppe.as_mut().map(|encrypted| encrypted.mppe.handle_ccp(frame.information));
                self.out.extend(answers.unwrap_or_default());
            }
            IPCP if self.mppe.as_ref().is_some_and(|encrypted| !encrypted.mppe.is_open()) => {}
            IPCP if self.authenticated => self.handle_ipcp(now, &packet),
            IPV6CP if self.authenticated && self.wants_ipv6 => self.handle_ipv6cp(now, &packet),
            IPV6CP if self.authenticated && self.is_full => {
                self.send_once(LCP, PROTOCOL_REJECT, 1, &IPV6CP.to_be_bytes())
            }
            _ => {}
        }
    }

    fn handle_chap(&mut self, now: Duration, packet: &Packet<'_>) {
        const CHALLENGE: u8 = 1;
        const RESPONSE: u8 = 2;
        const SUCCESS: u8 = 3;
        const MD5: u8 = 5;
        let is_proof = |encrypted: &MppeClient| {
            encrypted.id == packet.id && packet.data.starts_with(encrypted.proof.as_bytes())
        };
        match packet.code {
            CHALLENGE if self.is_full => {
                let challenge: &[u8; 16] = packet.data[1..].first_chunk().expect("a challenge has 16 bytes");
                let value = match self.method[2] {
                    MD5 => Md5::digest([&[packet.id], self.password.as_bytes(), challenge].concat()).to_vec(),
                    _ => mschap::answer(challenge, &[9; 16], &self.name, self.password).response.into(),
                };
                let data = [&[value.len() as u8], &value[..], &self.name].concat();
                self.send_once(CHAP, RESPONSE, packet.id, &data);
            }
            CHALLENGE => {
                if let Some((encrypted, data)) =
                    MppeClient::respond(packet.id, packet.data, &self.name, self.magic)
                {
                    self.mppe = Some(Box::new(encrypted));
                    self.send_until_answered(now, encode(CHAP, RESPONSE, packet.id, &data));
                }
            }
            SUCCESS if self.is_full || self.mppe.as_deref().is_some_and(is_proof) => self.enter_network(now),
            _ => {}
        }
    }

    fn handle_encrypted(&mut self, frame: &[u8]) {
        let is_up = self.is_up();
        if let Some(encrypted) = self.mppe.as_mut().filter(|_| is_up)
            && encrypted.handle_data(frame).is_err()
        {
            self.take_down(DownReason::Terminated);
            self.events.push(Event::Over);
        }
    }

    fn handle_lcp(&mut self, now: Duration, packet: &Packet<'_>) {
        match packet.code {
            CONFIGURE_REQUEST if self.terminated => {}
            CONFIGURE_REQUEST => {
                if self.lcp.is_open() {
                    self.take_down(DownReason::Renegotiated);
                    self.dial(now);
                }
                self.lcp_requests += 1;
                let options = parse_options(packet.data).unwrap_or_default();
                let method = options.iter().find(|option| option.kind == 3);
                self.method = method.map_or(Vec::new(), |option| option.value.clone());
                self.lcp.acking = true;
                self.send_once(LCP, CONFIGURE_ACK, packet.id, packet.data);
                self.check_lcp_open(now);
            }
            CONFIGURE_ACK if packet.id == self.lcp.id && !self.lcp.acked => {
                self.lcp.acked = true;
                self.pending.again_at = None;
                self.check_lcp_open(now);
            }
            TERMINATE_REQUEST => {
                self.take_down(DownReason::Terminated);
                self.terminated = true;
                self.pending.again_at = None;
                self.send_once(LCP, TERMINATE_ACK, packet.id, &[]);
                self.events.push(Event::Over);
            }
            TERMINATE_ACK if self.terminated => {
                self.pending.again_at = None;
                self.events.push(Event::Over);
            }
            ECHO_REQUEST if packet.data.len() >= 4 => {
                let data = [&self.magic.to_be_bytes(), &packet.data[4..]].concat();
                self.send_once(LCP, ECHO_REPLY, packet.id, &data);
            }
            _ => {}
        }
    }

    fn check_lcp_open(&mut self, now: Duration) {
        if !self.lcp.is_open() {
            return;
        }
        self.authenticated = false;
        self.ipcp = NegotiationState { id: self.ipcp.id, ..NegotiationState::default() };
        (self.ipv6cp.acked, self.ipv6cp.acking, self.ipv6cp_retry_at) = (false, false, None);
        match self.method.first_chunk().copied().map(u16::from_be_bytes) {
            // The server sends the Challenge.
            Some(CHAP) => {}
            Some(_) => self.ask_pap(now),
            None => self.enter_network(now),
        }
    }

    fn ask_pap(&mut self, now: Duration) {
        self.pap_requests += 1;
        let id = if self.is_full { self.pap_requests as u8 } else { self.lcp.id };
        let fields =
            [&self.name, self.password.as_bytes()].map(|field| [&[field.len() as u8], field].concat());
        self.send_request(now, PAP, id, &fields.concat());
    }

    fn enter_network(&mut self, now: Duration) {
        if !self.authenticated {
            self.authenticated = true;
            self.send_ipcp_request(now);
            if self.wants_ipv6 {
                self.ask_ipv6cp(now);
            }
        }
    }

    fn ask_ipv6cp(&mut self, now: Duration) {
        let id = if self.is_full { self.ipv6cp.id.wrapping_add(1) } else { self.ipcp.id };
        self.ipv6cp = NegotiationState { id, ..NegotiationState::default() };
        self.send_ipv6cp_request(now);
    }

    fn send_ipv6cp_request(&mut self, now: Duration) {
        let interface_id = [&[1, 10, 2, 0, 0, 0][..], &self.magic.to_be_bytes()].concat();
        self.send_once(IPV6CP, CONFIGURE_REQUEST, self.ipv6cp.id, &interface_id);
        self.ipv6cp_retry_at = self.is_full.then_some(now + RETRANSMIT_INTERVAL);
    }

    fn handle_ipv6cp(&mut self, now: Duration, packet: &Packet<'_>) {
        match packet.code {
            CONFIGURE_REQUEST => {
                if self.is_full && self.ipv6cp.is_open() {
                    self.ask_ipv6cp(now);
                }
                self.ipv6cp.acking = true;
                self.send_once(IPV6CP, CONFIGURE_ACK, packet.id, packet.data);
            }
            CONFIGURE_ACK if packet.id == self.ipv6cp.id => {
                (self.ipv6cp.acked, self.ipv6cp_retry_at) = (true, None)
            }
            _ => {}
        }
    }

    fn send_ipcp_request(&mut self, now: Duration) {
        self.ipcp.id = self.ipcp.id.wrapping_add(1);
        self.ipcp.acked = false;
        self.send_request(now, IPCP, self.ipcp.id, &encode_options(&self.options));
    }

    fn handle_ipcp(&mut self, now: Duration, packet: &Packet<'_>) {
        match packet.code {
            CONFIGURE_REQUEST => {
                if self.ipcp.is_open() {
                    self.take_down(DownReason::Renegotiated);
                    self.send_ipcp_request(now);
                }
                self.ipcp.acking = true;
                self.send_once(IPCP, CONFIGURE_ACK, packet.id, packet.data);
                self.check_ipcp_open(now);
            }
            CONFIGURE_ACK if packet.id == self.ipcp.id && !self.ipcp.acked => {
                self.ipcp.acked = true;
                self.pending.again_at = None;
                self.check_ipcp_open(now);
            }
            CONFIGURE_NAK | CONFIGURE_REJECT if packet.id == self.ipcp.id && !self.ipcp.acked => {
                for answer in parse_options(packet.data).unwrap_or_default() {
                    if packet.code == CONFIGURE_REJECT && self.is_full {
                        self.options.retain(|own| own.kind != answer.kind);
                    } else if let Some(own) = self.options.iter_mut().find(|own| own.kind == answer.kind) {
                        *own = answer;
                    }
                }
                self.send_ipcp_request(now);
            }
            _ => {}
        }
    }

    fn check_ipcp_open(&mut self, now: Duration) {
        if self.ipcp.is_open() && !self.is_up() {
            self.ups += 1;
            self.events.push(Event::Up(self.address()));
            self.ping(now);
        }
    }
}

fn encode(protocol: u16, code: u8, id: u8, data: &[u8]) -> Vec<u8> {
    frame::encode(protocol, &Packet { code, id, data }.encode())
}
