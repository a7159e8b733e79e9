//! PPP state machine of one simulated subscriber: phases, restart timer and events.
//!
//! Like pppd, the client acknowledges the server's requests at once, retransmits its own with the same
//! identifier every three seconds, and takes an open link down when the server renegotiates.

mod authentication;
mod ipcp;
mod ipv6cp;
mod lcp;
mod proxied;

use std::net::Ipv4Addr;
use std::time::Duration;

use holdfast_ppp_client::mppe::MppeClientState;
use holdfast_ppp_client::packet::{self, Frame, Packet};
use rand::RngExt;
use rand::rngs::StdRng;

pub use authentication::AllowedAuthMethods;

/// Time until an unanswered request is retransmitted (RFC 1661 §4.6).
const RESTART_INTERVAL: Duration = Duration::from_secs(3);
/// Requests sent without an answer before the client gives up (RFC 1661 §4.6, Max-Configure).
const MAX_TRIES: u8 = 10;
/// How long a passive client waits for the server's first LCP request.
const PASSIVE_TIMEOUT: Duration = Duration::from_secs(1);

/// Credentials and PPP options of one subscriber.
#[derive(Clone, Debug)]
pub struct LoginSettings {
    pub user: String,
    pub password: String,
    pub authentication: AllowedAuthMethods,
    pub mru: Option<u16>,
    pub ipv6: bool,
}

/// Inputs and output buffer for one step of the client.
#[derive(Debug)]
pub(crate) struct Context<'a> {
    pub now: Duration,
    pub login: &'a LoginSettings,
    /// Whether the network may duplicate packets. If so, an exact copy of the last request on an open link is
    /// not a renegotiation.
    pub network_repeats: bool,
    /// Whether the Configure-Ack for IPCP is to be held back.
    pub hold_acknowledgement: bool,
    pub rng: &'a mut StdRng,
    /// Frames to send, in order.
    pub frames: &'a mut Vec<Vec<u8>>,
}

impl Context<'_> {
    fn send(&mut self, protocol: u16, code: u8, id: u8, data: &[u8]) {
        self.frames.push(Packet { code, id, data }.to_frame(protocol));
    }
}

/// An event that the client reports to its caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// IPCP is open with this address.
    Opened { address: Ipv4Addr },
    /// The server renegotiated an open link.
    Renegotiated,
    /// The server ended the link by a Terminate-Request.
    Terminated,
    /// The client's Terminate-Request was acknowledged or timed out.
    Finished,
    /// The link failed for the given reason.
    Failed(String),
    /// The client has acknowledged the server's IPCP request; the server's own acknowledgement is due next.
    Acknowledged,
    /// An LCP Echo-Reply.
    EchoAnswered,
}

/// The client's PPP phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Waiting for the server's first LCP request.
    Quiet,
    Establish,
    Authenticate,
    Network,
    Open,
    /// The client has sent a Terminate-Request.
    Terminating,
    Ended,
}

/// Negotiation state of LCP or IPCP: the client's pending request, and which requests are acknowledged.
#[derive(Clone, Copy, Debug, Default)]
struct NegotiationState {
    id: u8,
    tries: u8,
    ours_acknowledged: bool,
    theirs_acknowledged: bool,
    /// Identifier and hash of the server's last request that we acknowledged.
    last_request: Option<(u8, u64)>,
}

impl NegotiationState {
    /// Restarts the negotiation with a new identifier. Keeps the record of the server's last request.
    fn restart(&mut self) {
        self.id = self.id.wrapping_add(1);
        self.tries = 0;
        self.ours_acknowledged = false;
        self.theirs_acknowledged = false;
    }

    /// Prepares a request with changed options, which needs a new identifier.
    fn revise(&mut self) {
        self.id = self.id.wrapping_add(1);
        self.ours_acknowledged = false;
    }

    fn is_open(&self) -> bool {
        self.ours_acknowledged && self.theirs_acknowledged
    }
}

/// A subscriber's end of one PPP link.
#[derive(Debug)]
pub(crate) struct Client {
    phase: Phase,
    deadline: Option<Duration>,
    lcp: NegotiationState,
    ipcp: NegotiationState,
    magic: u32,
    refused_mru: bool,
    refused_magic: bool,
    method: Option<authentication::NegotiatedAuthMethod>,
    pap_id: u8,
    expected_proof: Option<Box<str>>,
    /// Identifier and data of the last CHAP Response, kept for retransmission until the server answers.
    chap_response: Option<(u8, Box<[u8]>)>,
    /// Set by MS-CHAPv2 authentication. The client accepts MPPE whenever the server requests it.
    mppe: Option<Box<MppeClientState>>,
    address: Ipv4Addr,
    /// IPv6 interface identifier.
    interface: [u8; 8],
    server: Option<Ipv4Addr>,
    /// The server's IPCP request whose acknowledgement is held back.
    held: Option<(u8, Box<[u8]>)>,
    lcp_requests: u32,
    /// Identifier of the server's last LCP Configure-Request.
    peer_lcp_id: Option<u8>,
}

impl Client {
    /// Starts a client on a new link. If `eager`, it sends its LCP request at once; otherwise it waits a
    /// second for the server's.
    pub(crate) fn start(ctx: &mut Context<'_>, eager: bool) -> Self {
        let mut client = Self::new(ctx);
        if eager {
            client.send_lcp_request(ctx);
            client.phase = Phase::Establish;
        } else {
            client.deadline = Some(ctx.now + PASSIVE_TIMEOUT);
        }
        client
    }

    fn new(ctx: &mut Context<'_>) -> Self {
        let magic = ctx.rng.random_range(1..=u32::MAX);
        Self {
            phase: Phase::Quiet,
            deadline: None,
            lcp: NegotiationState { id: 1, ..NegotiationState::default() },
            ipcp: NegotiationState { id: 1, ..NegotiationState::default() },
            magic,
            refused_mru: false,
            refused_magic: false,
            method: None,
            pap_id: 1,
            expected_proof: None,
            chap_response: None,
            mppe: None,
            address: Ipv4Addr::UNSPECIFIED,
            interface: u64::from(magic).to_be_bytes(),
            server: None,
            held: None,
            lcp_requests: 0,
            peer_lcp_id: None,
        }
    }

    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns the client's address, which is unspecified until IPCP assigns one.
    pub(crate) fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// The server's address inside the session, once its IPCP request has named it.
    pub(crate) fn server(&self) -> Option<Ipv4Addr> {
        self.server
    }

    /// Returns the number of LCP Configure-Requests from the server, excluding retransmissions.
    pub(crate) fn lcp_requests(&self) -> u32 {
        self.lcp_requests
    }

    /// The cipher, if MPPE is negotiated.
    pub(crate) fn mppe(&mut self) -> Option<&mut MppeClientState> {
        self.mppe.as_deref_mut().filter(|mppe| mppe.is_open())
    }

    /// Whether the client is withholding its IPCP Configure-Ack.
    pub(crate) fn holds(&self) -> bool {
        self.held.is_some()
    }

    /// Returns when to call `handle_timeout` next.
    pub(crate) fn poll_timeout(&self) -> Option<Duration> {
        self.deadline
    }

    /// Processes a PPP control frame. Data frames are ignored.
    pub(crate) fn handle_frame(&mut self, ctx: &mut Context<'_>, frame: Frame<'_>) -> Option<Event> {
        if self.phase == Phase::Ended {
            return None;
        }
        let packet = Packet::parse(frame.information)?;
        match frame.protocol {
            packet::PROTOCOL_LCP => self.handle_lcp(ctx, packet),
            packet::PROTOCOL_PAP => self.handle_pap(ctx, packet),
            packet::PROTOCOL_CHAP => self.handle_chap(ctx, packet),
            packet::PROTOCOL_CCP if matches!(self.phase, Phase::Network | Phase::Open) => {
                ctx.frames.extend(self.mppe.as_mut()?.handle_ccp(frame.information));
                None
            }
            packet::PROTOCOL_IPCP if self.mppe.as_ref().is_some_and(|mppe| mppe.is_negotiating()) => None,
            packet::PROTOCOL_IPCP => self.handle_ipcp(ctx, packet),
            packet::PROTOCOL_IPV6CP => {
                self.handle_ipv6cp(ctx, packet);
                None
            }
            _ => None,
        }
    }

    /// Retransmits the unanswered request if the timer has expired.
    pub(crate) fn handle_timeout(&mut self, ctx: &mut Context<'_>) -> Option<Event> {
        if self.deadline.is_none_or(|deadline| deadline > ctx.now) {
            return None;
        }
        self.deadline = None;
        match self.phase {
            Phase::Establish if self.lcp.tries >= MAX_TRIES => self.fail("LCP unanswered"),
            Phase::Quiet | Phase::Establish => {
                self.phase = Phase::Establish;
                self.send_lcp_request(ctx);
                None
            }
            Phase::Authenticate => self.repeat_authentication(ctx),
            Phase::Network if self.ipcp.tries >= MAX_TRIES => self.fail("IPCP unanswered"),
            Phase::Network => {
                ctx.frames.extend(self.mppe.as_ref().and_then(|mppe| mppe.request()));
                self.send_ipcp_request(ctx);
                None
            }
            Phase::Terminating => self.repeat_terminate(ctx),
            Phase::Open | Phase::Ended => None,
        }
    }

    /// Sends an LCP Terminate-Request. [`Event::Finished`] follows when it is acknowledged, or when its one
    /// retransmission times out.
    pub(crate) fn terminate(&mut self, ctx: &mut Context<'_>) {
        self.phase = Phase::Terminating;
        self.lcp.restart();
        self.repeat_terminate(ctx);
    }

    /// Sends an LCP Echo-Request.
    pub(crate) fn send_echo(&self, ctx: &mut Context<'_>) {
        let magic = self.sent_magic().to_be_bytes();
        ctx.send(packet::PROTOCOL_LCP, packet::ECHO_REQUEST, self.lcp.id, &magic);
    }

    /// Sends the held Configure-Ack, if there is one.
    pub(crate) fn release(&mut self, ctx: &mut Context<'_>) -> Option<Event> {
        let (id, options) = self.held.take()?;
        self.acknowledge_ipcp(ctx, id, &options)
    }

    fn repeat_terminate(&mut self, ctx: &mut Context<'_>) -> Option<Event> {
        if self.lcp.tries >= 2 {
            self.phase = Phase::Ended;
            return Some(Event::Finished);
        }
        self.lcp.tries += 1;
        ctx.send(packet::PROTOCOL_LCP, packet::TERMINATE_REQUEST, self.lcp.id, b"hang-up");
        self.deadline = Some(ctx.now + RESTART_INTERVAL);
        None
    }

    fn fail(&mut self, why: impl Into<String>) -> Option<Event> {
        self.end(Event::Failed(why.into()))
    }

    fn end(&mut self, event: Event) -> Option<Event> {
        self.phase = Phase::Ended;
        self.deadline = None;
        Some(event)
    }

    fn is_lcp_open(&self) -> bool {
        matches!(self.phase, Phase::Authenticate | Phase::Network | Phase::Open)
    }

    fn sent_magic(&self) -> u32 {
        if self.refused_magic { 0 } else { self.magic }
    }
}

/// Hashes a request, so that duplicates can be recognized without storing it.
fn fingerprint(data: &[u8]) -> u64 {
    use std::hash::{DefaultHasher, Hasher};
    let mut hasher = DefaultHasher::new();
    hasher.write(data);
    hasher.finish()
}
