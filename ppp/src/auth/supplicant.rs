//! Client side of PAP, CHAP and MS-CHAPv2: authenticates to a server (RFC 1334 §2, RFC 1994 §4, RFC 2759 §4).
//!
//! The last packet is retransmitted until the server replies, because the link cannot proceed without that
//! reply. The server may send a new challenge at any time (RFC 1994 §4.1), so the supplicant lives as long as
//! its link.

use std::time::Duration;

use thiserror::Error;

use super::packets::{self, MAX_NAME};
use super::verify::chap_md5;
use super::{AuthMethod, ms_chap};
use crate::iana::{chap_code, pap_code};
use crate::mppe::Keys;
use crate::negotiator::MAX_RESTART_PERIOD;
use crate::packet::Packet;
use crate::secret::Secret;

/// A user name and password. The password never appears in debug output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    name: Vec<u8>,
    password: Secret,
}

/// The user name or password does not fit the one-octet length fields of PAP.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("the user name and the password must each be at most {MAX_NAME} bytes long")]
pub struct TooLong;

impl Login {
    /// Creates a login. Fails unless the name and password are short enough for every authentication method.
    pub fn new(name: impl Into<Vec<u8>>, password: Secret) -> Result<Self, TooLong> {
        let name = name.into();
        if name.len().max(password.expose().len()) > MAX_NAME {
            return Err(TooLong);
        }
        Ok(Self { name, password })
    }
}

/// The result of handling a packet or a timeout.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SupplicantOutcome {
    Nothing,
    /// Send the packet that [`Supplicant::packet_to_send`] returns.
    Send,
    Accepted,
    /// The server rejected the login with this message.
    Refused(Vec<u8>),
    /// The server sent an MS-CHAPv2 Success, but did not prove that it has the password.
    Unproven,
    /// The server did not reply in time.
    GiveUp,
}

/// The client's authentication state for one link.
#[derive(Debug)]
pub(crate) struct Supplicant {
    method: AuthMethod,
    login: Login,
    /// The identifier of the last packet sent.
    id: u8,
    /// The last packet sent. With PAP, it contains the password.
    sent: Option<Secret>,
    /// The MS-CHAPv2 authenticator response that the server's Success must start with. Empty for other
    /// methods.
    proof: Vec<u8>,
    /// The keys derived from the last MS-CHAPv2 Response.
    mppe_keys: Option<Keys>,
    periods_left: u32,
    deadline: Option<Duration>,
}

impl Supplicant {
    /// Starts authentication. With PAP, a request is ready to send. With CHAP, the client waits for the
    /// challenge.
    pub(crate) fn start(method: AuthMethod, login: Login, now: Duration, id: u8, periods: u32) -> Self {
        let sent = (method == AuthMethod::Pap).then(|| {
            let data = Secret::new(packets::pap_request(&login.name, login.password.expose()));
            encode(pap_code::AUTHENTICATE_REQUEST, id, data.expose())
        });
        Self {
            method,
            login,
            id,
            sent,
            proof: Vec::new(),
            mppe_keys: None,
            periods_left: periods,
            deadline: Some(now + MAX_RESTART_PERIOD),
        }
    }

    pub(crate) fn method(&self) -> AuthMethod {
        self.method
    }

    pub(crate) fn mppe_keys(&self) -> Option<Keys> {
        self.mppe_keys.clone()
    }

    /// Returns the PAP request or CHAP response to send or retransmit.
    pub(crate) fn packet_to_send(&self) -> Option<&[u8]> {
        self.sent.as_ref().map(Secret::expose)
    }

    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.deadline
    }

    pub(crate) fn handle_timeout(&mut self, now: Duration) -> SupplicantOutcome {
        if self.deadline.is_none_or(|deadline| now < deadline) {
            return SupplicantOutcome::Nothing;
        }
        self.periods_left = self.periods_left.saturating_sub(1);
        if self.periods_left == 0 {
            self.deadline = None;
            return SupplicantOutcome::GiveUp;
        }
        self.deadline = Some(now + MAX_RESTART_PERIOD);
        SupplicantOutcome::Send
    }

    /// Handles a packet of the negotiated authentication protocol. `random` is the peer challenge for
    /// MS-CHAPv2.
    pub(crate) fn handle_packet(&mut self, packet: &Packet<'_>, random: [u8; 16]) -> SupplicantOutcome {
        let is_answer = self.sent.is_some() && packet.id == self.id;
        match (self.method, packet.code) {
            (AuthMethod::Pap, pap_code::AUTHENTICATE_ACK) if is_answer => self.accepted(),
            (AuthMethod::Pap, pap_code::AUTHENTICATE_NAK) if is_answer => {
                self.refused(packets::parse_pap_message(packet.data))
            }
            (AuthMethod::Pap, _) => SupplicantOutcome::Nothing,
            (_, chap_code::CHALLENGE) => {
                self.respond(packet, random).map_or(SupplicantOutcome::Nothing, |sent| {
                    self.id = packet.id;
                    self.sent = Some(sent);
                    SupplicantOutcome::Send
                })
            }
            (_, chap_code::SUCCESS) if is_answer && packet.data.starts_with(&self.proof) => self.accepted(),
            (_, chap_code::SUCCESS) if is_answer => SupplicantOutcome::Unproven,
            (_, chap_code::FAILURE) if is_answer => self.refused(packet.data),
            (_, _) => SupplicantOutcome::Nothing,
        }
    }

    fn accepted(&mut self) -> SupplicantOutcome {
        self.deadline = None;
        SupplicantOutcome::Accepted
    }

    fn refused(&mut self, message: &[u8]) -> SupplicantOutcome {
        self.deadline = None;
        SupplicantOutcome::Refused(message.to_vec())
    }

    /// Builds the Response to a Challenge. Returns `None` if the Challenge is malformed.
    fn respond(&mut self, packet: &Packet<'_>, random: [u8; 16]) -> Option<Secret> {
        let (challenge, _) = packets::parse_chap_value(packet.data)?;
        let Login { name, password } = &self.login;
        let data = if self.method == AuthMethod::ChapMd5 {
            packets::chap_value(&chap_md5(packet.id, password.expose(), challenge), name)
        } else {
            let challenge = challenge.try_into().ok()?;
            let response = ms_chap::response(challenge, &random, name, password.expose())?;
            self.proof = ms_chap::verify(challenge, &response, name, password.expose())?;
            self.mppe_keys = Keys::of_client(&response, password);
            packets::chap_value(&response, name)
        };
        Some(encode(chap_code::RESPONSE, packet.id, &data))
    }
}

fn encode(code: u8, id: u8, data: &[u8]) -> Secret {
    Secret::new(Packet { code, id, data }.encode())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{AuthPacketOutcome, Authenticator, Verdict};
    use super::*;
    use crate::link::LinkConfig;
    use crate::random::Random;

    const NOW: Duration = Duration::from_secs(1);
    const METHODS: [AuthMethod; 3] = [AuthMethod::Pap, AuthMethod::ChapMd5, AuthMethod::MsChapV2];

    fn supplicant(method: AuthMethod) -> Supplicant {
        let login = Login::new(*b"ada", Secret::new(*b"hunter2")).expect("short");
        Supplicant::start(method, login, NOW, 7, 3)
    }

    /// Runs a supplicant against an authenticator that expects `password`, and returns the supplicant's
    /// result.
    fn authenticate_against_server(method: AuthMethod, password: &[u8]) -> SupplicantOutcome {
        let config = LinkConfig::default();
        let (mut server, challenge) = Authenticator::start(method, NOW, &config, &mut Random::new(1));
        let mut client = supplicant(method);
        if let Some(challenge) = challenge {
            let challenge = Packet::parse(&challenge).expect("a challenge");
            assert_eq!(client.handle_packet(&challenge, [9; 16]), SupplicantOutcome::Send);
        }
        let sent = client.packet_to_send().expect("a packet to send").to_vec();
        let AuthPacketOutcome::Request(request) =
            server.handle_packet(&Packet::parse(&sent).expect("a packet"))
        else {
            panic!("cannot parse the {method:?} packet");
        };
        assert_eq!(request.name, b"ada");
        let verdict = match request.verify(&Secret::new(password)) {
            Some(accepted) => Verdict::Accept {
                ipcp: None,
                ipv6cp: None,
                message: Vec::new(),
                ms_chap_success: accepted.ms_chap_success,
            },
            None => Verdict::Reject { message: b"no".to_vec(), ms_chap_error: None },
        };
        let (answer, _) = server.answer(&verdict);
        client.handle_packet(&Packet::parse(&answer).expect("an answer"), [9; 16])
    }

    #[test]
    fn supplicant_and_authenticator_interoperate_with_every_method() {
        for method in METHODS {
            assert_eq!(
                authenticate_against_server(method, b"hunter2"),
                SupplicantOutcome::Accepted,
                "{method:?}"
            );
            let SupplicantOutcome::Refused(text) = authenticate_against_server(method, b"hunter3") else {
                panic!("{method:?} accepted a wrong password");
            };
            assert!(text.ends_with(b"no"), "{method:?}");
        }
    }

    #[test]
    fn wrong_ms_chap_authenticator_response_is_detected() {
        let mut client = supplicant(AuthMethod::MsChapV2);
        let data = packets::chap_value(&[3; 16], b"lns");
        let packet = |code, data| Packet { code, id: 4, data };
        assert_eq!(
            client.handle_packet(&packet(chap_code::CHALLENGE, &data), [9; 16]),
            SupplicantOutcome::Send
        );
        let wrong = b"S=0000000000000000000000000000000000000000";
        assert_eq!(
            client.handle_packet(&packet(chap_code::SUCCESS, wrong), [9; 16]),
            SupplicantOutcome::Unproven
        );
    }

    #[test]
    fn unanswered_request_is_retransmitted_and_then_times_out() {
        let mut client = supplicant(AuthMethod::Pap);
        assert_eq!(client.handle_timeout(NOW), SupplicantOutcome::Nothing);
        let steps = [1, 2, 3].map(|period| client.handle_timeout(NOW + MAX_RESTART_PERIOD * period));
        assert_eq!(steps, [SupplicantOutcome::Send, SupplicantOutcome::Send, SupplicantOutcome::GiveUp]);
        assert_eq!(client.deadline(), None);
    }

    #[test]
    fn name_or_password_over_255_bytes_is_refused() {
        let login = |name: usize, password: usize| {
            Login::new(vec![b'x'; name], Secret::new(vec![b'x'; password])).map(|_| ())
        };
        assert_eq!(login(255, 255), Ok(()));
        assert_eq!((login(256, 1), login(1, 256)), (Err(TooLong), Err(TooLong)));
    }

    proptest! {
        #[test]
        fn arbitrary_packets_never_panic(code in 0..6_u8, id in 6..9_u8, data in proptest::collection::vec(any::<u8>(), 0..300)) {
            for method in METHODS {
                let mut client = supplicant(method);
                client.handle_packet(&Packet { code: chap_code::CHALLENGE, id: 7, data: &[1, 1] }, [9; 16]);
                client.handle_packet(&Packet { code, id, data: &data }, [9; 16]);
            }
        }
    }
}
