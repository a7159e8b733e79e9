//! Server side of PAP and CHAP: sends the challenge, parses the peer's credentials, and sends and retransmits
//! the result.

use std::time::Duration;

use super::packets::{chap_message, chap_value, pap_message, parse_chap_value, parse_pap_request};
use super::{AuthMethod, AuthRequest, Credential, Verdict, ms_chap};
use crate::iana::{chap_code, pap_code};
use crate::link::LinkConfig;
use crate::negotiator::MAX_RESTART_PERIOD;
use crate::packet::Packet;
use crate::random::Random;

/// The result of handling an authentication packet.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum AuthPacketOutcome {
    /// New credentials, which the application must verify.
    Request(Box<AuthRequest>),
    /// The request was already answered. Send this reply again.
    Repeat(Vec<u8>),
    /// A retransmission of the request that is being verified. It is dropped.
    Pending,
    /// The packet is malformed or belongs to another challenge. It is dropped.
    Nothing,
}

/// The action to take when the authentication timer expires.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum AuthTimeoutAction {
    /// Send this challenge.
    Send(Vec<u8>),
    /// Keep waiting. With PAP, only the peer retransmits.
    Wait,
    /// The peer did not authenticate in time.
    GiveUp,
}

#[derive(Debug)]
enum AuthState {
    /// Waiting for the peer's PAP request or CHAP response.
    Waiting,
    /// The application is verifying the request with this identifier.
    Verifying {
        id: u8,
    },
    Answered(SentAuthReply),
}

/// The reply that was sent to the peer. It is kept to answer retransmissions, also on an open link
/// (RFC 1994 §4.2, RFC 1334 §2.2.1).
#[derive(Debug)]
pub(crate) struct SentAuthReply {
    /// The identifier of the most recent copy of the request.
    id: u8,
    good: bool,
    /// The message text as sent, at most 255 octets.
    message: Vec<u8>,
}

/// The server's state for one authentication of the peer.
#[derive(Debug)]
pub(crate) struct Authenticator {
    method: AuthMethod,
    /// The identifier of the CHAP challenge. Unused for PAP.
    id: u8,
    challenge: [u8; 16],
    state: AuthState,
    periods_left: u32,
    deadline: Option<Duration>,
}

impl Authenticator {
    /// Starts authentication. For CHAP, also returns the Challenge packet.
    pub(crate) fn start(
        method: AuthMethod,
        now: Duration,
        config: &LinkConfig,
        random: &mut Random,
    ) -> (Self, Option<Vec<u8>>) {
        let mut authenticator = Self {
            method,
            id: random.octet(),
            challenge: random.block(),
            state: AuthState::Waiting,
            periods_left: config.max_configure,
            deadline: None,
        };
        match authenticator.next_period(now, config) {
            AuthTimeoutAction::Send(challenge) => (authenticator, Some(challenge)),
            AuthTimeoutAction::Wait | AuthTimeoutAction::GiveUp => (authenticator, None),
        }
    }

    /// Creates the state for proxy authentication. The LAC has already collected the credentials, so only the
    /// reply remains to be sent.
    pub(crate) fn proxied(method: AuthMethod, id: u8) -> Self {
        let state = AuthState::Verifying { id };
        Self { method, id, challenge: [0; 16], state, periods_left: 0, deadline: None }
    }

    /// Creates the state for an open link, which only answers retransmissions. `answered` is `None` if the
    /// link was restored after a restart or failover. The PAP reply can then be rebuilt, but the CHAP reply
    /// cannot, because its identifier is unknown.
    pub(crate) fn for_open_link(method: AuthMethod, answered: Option<SentAuthReply>) -> Option<Self> {
        let answered = match (method, answered) {
            (_, Some(answered)) => answered,
            (AuthMethod::Pap, None) => SentAuthReply { id: 0, good: true, message: Vec::new() },
            (AuthMethod::ChapMd5 | AuthMethod::MsChapV2, None) => return None,
        };
        Some(Self { state: AuthState::Answered(answered), ..Self::proxied(method, 0) })
    }

    /// Returns the sent reply, which is the only state that an open link keeps.
    pub(crate) fn into_sent_reply(self) -> Option<SentAuthReply> {
        match self.state {
            AuthState::Answered(answered) => Some(answered),
            AuthState::Waiting | AuthState::Verifying { .. } => None,
        }
    }

    pub(crate) fn method(&self) -> AuthMethod {
        self.method
    }

    /// Returns the identifier of the request that is being verified, if any.
    pub(crate) fn pending_request_id(&self) -> Option<u8> {
        match self.state {
            AuthState::Verifying { id } => Some(id),
            AuthState::Waiting | AuthState::Answered(_) => None,
        }
    }

    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.deadline
    }

    /// Encodes the sent reply again, in case it was lost. A duplicate is harmless (RFC 1994 §4.2).
    pub(crate) fn repeat_answer(&self) -> Option<Vec<u8>> {
        match &self.state {
            AuthState::Answered(answered) => Some(self.encode_answer(answered)),
            AuthState::Waiting | AuthState::Verifying { .. } => None,
        }
    }

    /// Handles a packet of the negotiated authentication protocol.
    pub(crate) fn handle_packet(&mut self, packet: &Packet<'_>) -> AuthPacketOutcome {
        let expected = match self.method {
            AuthMethod::Pap => pap_code::AUTHENTICATE_REQUEST,
            AuthMethod::ChapMd5 | AuthMethod::MsChapV2 => chap_code::RESPONSE,
        };
        if packet.code != expected {
            return AuthPacketOutcome::Nothing;
        }
        // A PAP retransmission has a new identifier (RFC 1334 §2.2.1), so the reply uses the latest one. A
        // CHAP response must carry the identifier of the challenge.
        let any_id = self.method == AuthMethod::Pap;
        match &mut self.state {
            AuthState::Waiting => {}
            AuthState::Verifying { id } | AuthState::Answered(SentAuthReply { id, .. })
                if !any_id && *id != packet.id =>
            {
                return AuthPacketOutcome::Nothing;
            }
            AuthState::Verifying { id } => {
                *id = packet.id;
                return AuthPacketOutcome::Pending;
            }
            AuthState::Answered(answered) => {
                answered.id = packet.id;
                return self.repeat_answer().map_or(AuthPacketOutcome::Nothing, AuthPacketOutcome::Repeat);
            }
        }
        let Some(request) = self.read_request(packet) else {
            return AuthPacketOutcome::Nothing;
        };
        self.state = AuthState::Verifying { id: packet.id };
        self.deadline = None;
        AuthPacketOutcome::Request(Box::new(request))
    }

    fn read_request(&self, packet: &Packet<'_>) -> Option<AuthRequest> {
        if self.method == AuthMethod::Pap {
            let (name, password) = parse_pap_request(packet.data)?;
            return Some(AuthRequest { name: name.to_vec(), credential: Credential::Pap { password } });
        }
        let (value, name) = parse_chap_value(packet.data).filter(|_| packet.id == self.id)?;
        let credential = if self.method == AuthMethod::ChapMd5 {
            let challenge = self.challenge.to_vec();
            Credential::ChapMd5 { id: self.id, challenge, response: value.try_into().ok()? }
        } else {
            let response = value.try_into().ok()?;
            Credential::MsChapV2 { id: self.id, challenge: self.challenge, response }
        };
        Some(AuthRequest { name: name.to_vec(), credential })
    }

    /// Returns the reply packet for `verdict`, and whether authentication succeeded. An MS-CHAPv2 peer
    /// disconnects if the authenticator response is missing, so an acceptance without one is treated as a
    /// failure.
    pub(crate) fn answer(&mut self, verdict: &Verdict) -> (Vec<u8>, bool) {
        let id = match self.state {
            AuthState::Verifying { id } | AuthState::Answered(SentAuthReply { id, .. }) => id,
            AuthState::Waiting => unreachable!("a result follows a request"),
        };
        let (good, data) = match (self.method, verdict) {
            (AuthMethod::MsChapV2, Verdict::Accept { ms_chap_success: Some(proof), message, .. }) => {
                let text = if message.is_empty() { Vec::new() } else { [b" M=", &message[..]].concat() };
                (true, [&proof[..], &text].concat())
            }
            (AuthMethod::MsChapV2, Verdict::Accept { ms_chap_success: None, .. }) => {
                (false, self.ms_chap_failure(None, b""))
            }
            (AuthMethod::MsChapV2, Verdict::Reject { message, ms_chap_error }) => {
                (false, self.ms_chap_failure(*ms_chap_error, message))
            }
            (AuthMethod::MsChapV2, Verdict::Unavailable { message }) => {
                (false, self.ms_chap_failure(None, message))
            }
            (AuthMethod::Pap | AuthMethod::ChapMd5, Verdict::Accept { message, .. }) => {
                (true, message.clone())
            }
            (
                AuthMethod::Pap | AuthMethod::ChapMd5,
                Verdict::Reject { message, .. } | Verdict::Unavailable { message },
            ) => (false, message.clone()),
        };
        let answered = SentAuthReply { id, good, message: chap_message(&data).to_vec() };
        let reply = self.encode_answer(&answered);
        self.state = AuthState::Answered(answered);
        (reply, good)
    }

    fn ms_chap_failure(&self, error: Option<u16>, text: &[u8]) -> Vec<u8> {
        /// ERROR_AUTHENTICATION_FAILURE (RFC 2759 §6).
        const AUTHENTICATION_FAILURE: u16 = 691;
        ms_chap::failure_message(error.unwrap_or(AUTHENTICATION_FAILURE), &self.challenge, text)
    }

    fn encode_answer(&self, answered: &SentAuthReply) -> Vec<u8> {
        let SentAuthReply { id, good, message } = answered;
        let (id, good) = (*id, *good);
        match self.method {
            AuthMethod::Pap => {
                let code = if good { pap_code::AUTHENTICATE_ACK } else { pap_code::AUTHENTICATE_NAK };
                Packet { code, id, data: &pap_message(message) }.encode()
            }
            AuthMethod::ChapMd5 | AuthMethod::MsChapV2 => {
                let code = if good { chap_code::SUCCESS } else { chap_code::FAILURE };
                Packet { code, id, data: chap_message(message) }.encode()
            }
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Duration, config: &LinkConfig) -> AuthTimeoutAction {
        match self.deadline {
            Some(deadline) if now >= deadline => self.next_period(now, config),
            Some(_) | None => AuthTimeoutAction::Wait,
        }
    }

    /// Starts the next timer period. The peer has Max-Configure periods to authenticate, and CHAP sends the
    /// same challenge in each.
    fn next_period(&mut self, now: Duration, config: &LinkConfig) -> AuthTimeoutAction {
        if self.periods_left == 0 {
            self.deadline = None;
            return AuthTimeoutAction::GiveUp;
        }
        self.periods_left -= 1;
        self.deadline = Some(now + MAX_RESTART_PERIOD);
        match self.method {
            AuthMethod::Pap => AuthTimeoutAction::Wait,
            AuthMethod::ChapMd5 | AuthMethod::MsChapV2 => {
                let data = chap_value(&self.challenge, &config.local_name);
                AuthTimeoutAction::Send(
                    Packet { code: chap_code::CHALLENGE, id: self.id, data: &data }.encode(),
                )
            }
        }
    }
}
