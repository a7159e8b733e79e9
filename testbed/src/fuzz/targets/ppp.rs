//! Fuzz target that feeds a sequence of PPP frames (LCP, PAP, CHAP, IPCP, IPV6CP and others) to a link.
//! Nothing may panic, every frame sent must parse, and the link must not come up before its negotiated state
//! (its row) has been stored.
//!
//! The fuzzer does not have to guess identifiers and random values: an empty frame acknowledges the link's
//! last Configure-Request, and a one-byte frame answers its last CHAP Challenge.

use super::chunks;

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_ppp::frame::Frame;
use holdfast_ppp::iana::{chap_code, code, protocol};
use holdfast_ppp::{
    AuthMethod, AuthRequest, IpcpConfig, Ipv6cpConfig, Link, LinkConfig, Output, Secret, Transition, Verdict,
};

/// Offset of the code in a frame, after the address, control and protocol fields.
const CODE_AT: usize = 4;
const STEP: Duration = Duration::from_millis(400);

pub(super) fn run(input: &[u8]) {
    // The first byte selects the authentication methods, because PAP would be unreachable if CHAP always came
    // first.
    let Some((choice, input)) = input.split_first() else {
        return;
    };
    let auth = match choice % 4 {
        0 => Vec::new(),
        1 => vec![AuthMethod::Pap],
        2 => vec![AuthMethod::ChapMd5, AuthMethod::Pap],
        _ => vec![AuthMethod::MsChapV2],
    };
    let config = Arc::new(LinkConfig { auth, ..LinkConfig::default() });
    let mut now = Duration::ZERO;
    let mut link = Link::start(now, Arc::clone(&config), None, 1);
    let mut sent = PendingRequests { ms_chap: choice % 4 == 3, ..PendingRequests::default() };
    sent.drain(&mut link, now);
    for frame in chunks::chunks(input) {
        now += STEP;
        match frame.len() {
            0 => link.handle_input(now, &sent.acknowledgement()),
            1 => link.handle_input(now, &sent.response()),
            _ => link.handle_input(now, frame),
        }
        sent.drain(&mut link, now);
        if link.poll_timeout().is_some_and(|at| at <= now) {
            link.handle_timeout(now);
            sent.drain(&mut link, now);
        }
    }
    if let Some(row) = link.row().cloned() {
        let resumed = Link::resume(now, config, &row, 2);
        assert_eq!(resumed.row(), Some(&row));
    }
}

/// The link's most recent unanswered requests.
#[derive(Default)]
struct PendingRequests {
    request: Vec<u8>,
    /// The previous Configure-Request, if none has been acknowledged since.
    before: Vec<u8>,
    challenge: Vec<u8>,
    /// Whether the challenge is for MS-CHAPv2.
    ms_chap: bool,
}

impl PendingRequests {
    /// Handles the link's outputs as a session would.
    fn drain(&mut self, link: &mut Link, now: Duration) {
        while let Some(output) = link.poll_output() {
            match output {
                Output::Frame(octets) => self.record_frame(octets),
                Output::Authenticate { serial, request } => {
                    link.verdict(now, serial, accept_any_login(&request))
                }
                Output::Commit { serial, transition } => {
                    if let Transition::Open(row) = transition {
                        assert!(!row.ncps.is_empty(), "an open link has an open protocol");
                    }
                    link.commit_accepted(now, serial);
                }
                Output::Up(_) => assert!(link.row().is_some(), "up without a row"),
                Output::Down(_) | Output::Finished(_) | Output::Refused(_) | Output::Count(_) => {}
            }
        }
    }

    fn record_frame(&mut self, octets: Vec<u8>) {
        let frame = Frame::parse(&octets).expect("a frame that the link sent can be parsed");
        let code = frame.information.first();
        match (frame.protocol, code) {
            (protocol::LCP | protocol::IPCP | protocol::IPV6CP, Some(&code::CONFIGURE_REQUEST)) => {
                self.before = std::mem::replace(&mut self.request, octets);
            }
            (protocol::CHAP, Some(&chap_code::CHALLENGE)) => self.challenge = octets,
            _ => {}
        }
    }

    fn acknowledgement(&mut self) -> Vec<u8> {
        let before = std::mem::take(&mut self.before);
        let mut frame = std::mem::replace(&mut self.request, before);
        if let Some(code) = frame.get_mut(CODE_AT) {
            *code = code::CONFIGURE_ACK;
        }
        frame
    }

    /// Builds a well-formed CHAP Response to the last Challenge: 16 octets for MD5, 49 for MS-CHAPv2.
    fn response(&self) -> Vec<u8> {
        let Some(id) = self.challenge.get(CODE_AT + 1) else {
            return Vec::new();
        };
        let value = [16, 49][usize::from(self.ms_chap)];
        let mut frame = vec![0xff, 0x03, 0xc2, 0x23, chap_code::RESPONSE, *id, 0, 10 + value];
        frame.push(value);
        frame.resize(frame.len() + usize::from(value), 0);
        frame.extend_from_slice(b"alice");
        frame
    }
}

/// Runs the credential check, but accepts every login, because the fuzzer cannot guess a valid response.
fn accept_any_login(request: &AuthRequest) -> Verdict {
    let accepted = request.verify(&Secret::new(*b"password"));
    let address = Ipv4Addr::new(100, 64, 0, 2);
    let ipcp = IpcpConfig { local: Ipv4Addr::new(100, 64, 0, 1), peer: address, dns: [Some(address), None] };
    let ipv6cp = Ipv6cpConfig { local: [1; 8], peer: [2; 8], fixed: false };
    let ms_chap_success = accepted.and_then(|accepted| accepted.ms_chap_success).or(Some(b"S=".to_vec()));
    Verdict::Accept { ipcp: Some(ipcp), ipv6cp: Some(ipv6cp), message: Vec::new(), ms_chap_success }
}
