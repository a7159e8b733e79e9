//! Tests the PPP client against this crate's server.

use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::ipcp::IpcpConfig;
use crate::link::{Link, Output};
use crate::{AuthRequest, Verdict};

const START: Duration = Duration::from_secs(1);
const GATEWAY: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 1);
const ADDRESS: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 9);

fn client() -> Client {
    let login = Login::new(*b"ada", Secret::new(*b"hunter2")).expect("short");
    Client::dial(START, login, 1)
}

/// A server and a client, connected without packet loss.
struct ClientServerPair {
    now: Duration,
    server: Link,
    client: Client,
    /// The password that the server expects.
    password: Secret,
    with_ipv6: bool,
    /// The client's events, except frames.
    events: Vec<ClientEvent>,
}

impl ClientServerPair {
    fn new(auth: &[AuthMethod], password: &str, with_ipv6: bool) -> Self {
        let config = LinkConfig { auth: auth.to_vec(), ..LinkConfig::default() };
        Self {
            now: START,
            server: Link::start(START, Arc::new(config), None, 2),
            client: client(),
            password: Secret::new(password),
            with_ipv6,
            events: Vec::new(),
        }
    }

    /// Exchanges frames until neither side has any output left.
    fn run_until_idle(&mut self) -> &[ClientEvent] {
        loop {
            let mut is_quiet = true;
            while let Some(output) = self.server.poll_output() {
                is_quiet = false;
                match output {
                    Output::Frame(frame) => {
                        let frame = Frame::parse(&frame).expect("the server sends valid frames");
                        self.client.handle_frame(self.now, &frame);
                    }
                    Output::Authenticate { serial, request } => {
                        let verdict = self.check_credentials(&request);
                        self.server.verdict(self.now, serial, verdict);
                    }
                    Output::Commit { serial, .. } => self.server.commit_accepted(self.now, serial),
                    _ => {}
                }
            }
            while let Some(event) = self.client.poll_event() {
                is_quiet = false;
                match event {
                    ClientEvent::Frame(frame) => self.server.handle_input(self.now, frame.expose()),
                    event => self.events.push(event),
                }
            }
            if is_quiet {
                return &self.events;
            }
        }
    }

    fn check_credentials(&self, request: &AuthRequest) -> Verdict {
        let accepted = request.verify(&self.password);
        if accepted.is_none() && request.credential != crate::Credential::None {
            return Verdict::Reject { message: b"no".to_vec(), ms_chap_error: None };
        }
        Verdict::Accept {
            ipcp: Some(IpcpConfig { local: GATEWAY, peer: ADDRESS, dns: [None; 2] }),
            ipv6cp: self.with_ipv6.then_some(Ipv6cpConfig {
                local: [0, 0, 0, 0, 0, 0, 0, 1],
                peer: [7; 8],
                fixed: true,
            }),
            message: Vec::new(),
            ms_chap_success: accepted.and_then(|accepted| accepted.ms_chap_success),
        }
    }
}

const IPV4: ClientEvent = ClientEvent::Ipv4 { own: ADDRESS, server: Some(GATEWAY) };

#[test]
fn client_authenticates_with_every_method_and_hangs_up() {
    for method in [AuthMethod::Pap, AuthMethod::ChapMd5, AuthMethod::MsChapV2] {
        let mut line = ClientServerPair::new(&[method], "hunter2", false);
        let expected = [ClientEvent::LinkUp, ClientEvent::Authenticated(Some(method)), IPV4];
        assert_eq!(line.run_until_idle(), expected);
        assert!(line.server.row().is_some(), "open at the server too");
        line.events.clear();
        line.client.hang_up(line.now);
        assert_eq!(line.run_until_idle(), [ClientEvent::Closed]);
        assert_eq!(line.server.row(), None);
        assert_eq!(line.client.poll_timeout(), None);
    }
}

#[test]
fn client_opens_ipv4_and_ipv6_without_authentication() {
    let mut line = ClientServerPair::new(&[], "", true);
    let events = line.run_until_idle();
    assert_eq!(events[..2], [ClientEvent::LinkUp, ClientEvent::Authenticated(None)]);
    assert!(events[2..].contains(&IPV4) && events[2..].contains(&ClientEvent::Ipv6([7; 8])), "{events:?}");
}

#[test]
fn wrong_password_fails_and_reports_the_server_message() {
    let mut line = ClientServerPair::new(&[AuthMethod::Pap], "hunter3", false);
    let refused = ClientEvent::Failed(ClientFailure::Refused(b"no".to_vec()));
    let events = line.run_until_idle();
    assert_eq!(events[..2], [ClientEvent::LinkUp, refused]);
    let failures = events.iter().filter(|event| matches!(event, ClientEvent::Failed(_)));
    assert_eq!(failures.count(), 1, "reported once: {events:?}");
}

#[test]
fn client_times_out_if_the_server_does_not_respond() {
    let mut client = client();
    for _ in 0..100 {
        let Some(due) = client.poll_timeout() else { break };
        client.handle_timeout(due);
    }
    let events: Vec<_> = std::iter::from_fn(|| client.poll_event())
        .filter(|event| !matches!(event, ClientEvent::Frame(_)))
        .collect();
    let failed = ClientEvent::Failed(ClientFailure::Link(Cause::NoLcp));
    assert_eq!(events, [failed, ClientEvent::Closed]);
}

#[test]
fn no_password_shows_in_debug_output() {
    let mut line = ClientServerPair::new(&[AuthMethod::Pap], "hunter2", false);
    let mut shown = String::new();
    while line.client.supplicant.is_none() {
        let Some(Output::Frame(frame)) = line.server.poll_output() else {
            panic!("the server sent nothing");
        };
        line.client.handle_frame(START, &Frame::parse(&frame).expect("whole"));
        shown = format!("{:?}", line.client);
        if let Some(ClientEvent::Frame(frame)) = line.client.poll_event() {
            line.server.handle_input(START, frame.expose());
        }
    }
    let octets = format!("{:?}", b"hunter2");
    assert!(!shown.contains("hunter2") && !shown.contains(octets.trim_matches(['[', ']'])));
}

proptest! {
    #[test]
    fn arbitrary_frames_never_panic(
        frames in proptest::collection::vec((0..6_usize, 1..14_u8, proptest::collection::vec(any::<u8>(), 0..80)), 1..20)
    ) {
        const PROTOCOLS: [u16; 6] = [protocol::LCP, protocol::PAP, protocol::CHAP, protocol::IPCP, protocol::IPV6CP, 0x80fd];
        for method in [AuthMethod::Pap, AuthMethod::MsChapV2] {
            let mut line = ClientServerPair::new(&[method], "hunter2", true);
            line.run_until_idle();
            for (number, code, data) in &frames {
                let information = Packet { code: *code, id: 1, data }.encode();
                let frame = Frame { protocol: PROTOCOLS[*number], information: &information };
                line.client.handle_frame(START, &frame);
                line.client.handle_timeout(START + Duration::from_secs(9));
            }
        }
    }
}
