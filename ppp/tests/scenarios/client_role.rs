//! Tests a link in the client role against a link in the server role.

use std::assert_matches;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_ppp::{
    AuthMethod, Calling, Cause, IpcpConfig, Ipv6cpConfig, Link, LinkConfig, Login, Ncp, NcpConfig, OpenLink,
    Output, Secret, Transition, Verdict,
};

use crate::fixture::{
    LOCAL, METHODS, PEER, PEER_ID, accept_with, config_with_auth, encode, ipv6cp_config, reject, seconds,
};
use crate::simulation::{FrameLossFn, lose_randomly};

/// One link, with the state that its application keeps.
struct LinkEndpoint {
    link: Link,
    row: Option<OpenLink>,
    finished: Option<Cause>,
    refused: Option<Vec<u8>>,
    /// The reply to the link's authentication request.
    grant: Verdict,
    /// If set, the peer's credential must match this password.
    password: Option<&'static str>,
    opened: usize,
}

impl LinkEndpoint {
    fn new(link: Link, grant: Verdict) -> Self {
        Self { link, row: None, finished: None, refused: None, grant, password: None, opened: 0 }
    }

    /// Handles the link's outputs, and returns the frames to send.
    fn handle_outputs(&mut self, now: Duration) -> Vec<Vec<u8>> {
        let mut frames = Vec::new();
        while let Some(output) = self.link.poll_output() {
            match output {
                Output::Frame(frame) => frames.push(frame),
                Output::Authenticate { serial, request } => {
                    let accepted = self.password.map(|password| request.verify(&Secret::new(password)));
                    let verdict = match (accepted, &self.grant) {
                        (None, grant) => grant.clone(),
                        (Some(Some(accepted)), Verdict::Accept { ipcp, ipv6cp, message, .. }) => {
                            Verdict::Accept {
                                ipcp: *ipcp,
                                ipv6cp: *ipv6cp,
                                message: message.clone(),
                                ms_chap_success: accepted.ms_chap_success,
                            }
                        }
                        _ => reject(b"no such line"),
                    };
                    self.link.verdict(now, serial, verdict);
                }
                Output::Commit { serial, transition } => {
                    self.row = match transition {
                        Transition::Open(row) => Some(*row),
                        Transition::Leave { .. } => None,
                    };
                    self.link.commit_accepted(now, serial);
                }
                Output::Up(_) => self.opened += 1,
                Output::Refused(text) => self.refused = Some(text),
                Output::Finished(cause) => self.finished = Some(cause),
                Output::Down(_) | Output::Count(_) => {}
            }
        }
        frames
    }
}

/// A client link and a server link, with optional frame loss between them.
struct LinkPair {
    now: Duration,
    caller: LinkEndpoint,
    server: LinkEndpoint,
    lose: FrameLossFn,
}

fn caller_config(password: &str, address: Option<Ipv4Addr>) -> Arc<LinkConfig> {
    Arc::new(LinkConfig {
        auth: Vec::new(),
        calling: Some(Calling {
            login: Login::new(*b"munich", Secret::new(password)).expect("short"),
            address,
            peer: b"site:berlin".to_vec(),
        }),
        ..LinkConfig::default()
    })
}

/// Returns the client's network configuration, which accepts any assigned address.
fn client_verdict() -> Verdict {
    let none = Ipv4Addr::UNSPECIFIED;
    let ipcp = IpcpConfig { local: none, peer: none, dns: [None; 2] };
    let ipv6cp = Ipv6cpConfig { local: PEER_ID, peer: [9; 8], fixed: false };
    accept_with(Some(ipcp), Some(ipv6cp))
}

fn server_verdict() -> Verdict {
    let ipcp = IpcpConfig { local: LOCAL, peer: PEER, dns: [None; 2] };
    accept_with(Some(ipcp), Some(ipv6cp_config()))
}

impl LinkPair {
    fn new(auth: &[AuthMethod], caller: Arc<LinkConfig>) -> Self {
        let server = Arc::new(config_with_auth(auth));
        let server = Link::start(Duration::ZERO, server, None, 1);
        Self {
            now: Duration::ZERO,
            caller: LinkEndpoint::new(Link::start(Duration::ZERO, caller, None, 2), client_verdict()),
            server: LinkEndpoint {
                password: (!auth.is_empty()).then_some("open sesame"),
                ..LinkEndpoint::new(server, server_verdict())
            },
            lose: Box::new(|_| false),
        }
    }

    fn run_until_idle(&mut self) {
        loop {
            let (up, down) = (self.caller.handle_outputs(self.now), self.server.handle_outputs(self.now));
            if up.is_empty() && down.is_empty() {
                return;
            }
            for frame in up.iter().filter(|frame| !(self.lose)(frame)) {
                self.server.link.handle_input(self.now, frame);
            }
            for frame in down.iter().filter(|frame| !(self.lose)(frame)) {
                self.caller.link.handle_input(self.now, frame);
            }
        }
    }

    fn run_for(&mut self, time: Duration) {
        let end = self.now + time;
        self.run_until_idle();
        while let Some(next) =
            self.caller.link.poll_timeout().into_iter().chain(self.server.link.poll_timeout()).min()
            && next <= end
        {
            self.now = self.now.max(next);
            self.caller.link.handle_timeout(self.now);
            self.server.link.handle_timeout(self.now);
            self.run_until_idle();
        }
        self.now = end;
    }

    #[track_caller]
    fn assert_up(&self) {
        let row = self.caller.row.as_ref().expect("the client is open");
        let remote = self.server.row.as_ref().expect("the server is open");
        assert_eq!((row.ncps.len(), remote.ncps.len()), (2, 2), "{row:?}");
        let ends = row.ncps.iter().find_map(|open| match open.config {
            NcpConfig::Ipcp(config) => Some((config.local, config.peer)),
            NcpConfig::Ipv6cp(_) => None,
        });
        assert_eq!(ends, Some((PEER, LOCAL)));
        assert_eq!(row.user, b"site:berlin");
    }
}

#[test]
fn client_connects_with_every_auth_method_and_stays_up() {
    for methods in [&METHODS[..1], &METHODS[1..2], &METHODS[2..], &[]] {
        let mut world = LinkPair::new(methods, caller_config("open sesame", None));
        world.run_for(seconds(600));
        world.assert_up();
        assert_eq!(world.caller.row.as_ref().and_then(|row| row.auth), methods.first().copied());
        assert_eq!((world.caller.opened, world.server.opened), (2, 2), "once each");
    }
}

#[test]
fn client_connects_despite_frame_loss() {
    for seed in 1..60_u64 {
        let mut world = LinkPair::new(&METHODS[1..2], caller_config("open sesame", None));
        world.lose = lose_randomly(seed, 5);
        world.run_for(seconds(40));
        world.lose = Box::new(|_| false);
        world.run_for(seconds(60));
        if world.caller.finished.is_none() && world.server.finished.is_none() {
            world.assert_up();
        }
    }
}

#[test]
fn s_211_rejected_client_reports_the_server_message() {
    for method in METHODS {
        let mut world = LinkPair::new(&[method], caller_config("guessed", None));
        world.run_for(seconds(30));
        let refused = world.caller.refused.as_deref().unwrap_or_default();
        assert!(refused.ends_with(b"no such line"), "{method:?}: {refused:?}");
        assert_matches!(world.caller.finished, Some(Cause::AuthFailed(_)), "{method:?}");
    }
}

#[test]
fn s_209_client_answers_a_new_challenge_on_an_open_link() {
    let mut world = LinkPair::new(&METHODS[1..2], caller_config("open sesame", None));
    world.run_for(seconds(30));
    world.assert_up();
    // Inject a CHAP challenge on the open link.
    let challenge = [&[16][..], &[7; 16], b"lns"].concat();
    world.caller.link.handle_input(world.now, &encode(0xc223, 1, 77, &challenge));
    let answers = world.caller.handle_outputs(world.now);
    let answer = holdfast_ppp::frame::Frame::parse(&answers[0]).expect("whole");
    assert_eq!((answer.protocol, answer.information[..2].to_vec()), (0xc223, vec![2, 77]));
    world.caller.link.handle_input(world.now, &encode(0xc223, 3, 77, b""));
    world.run_for(seconds(300));
    world.assert_up();
    assert_eq!(world.caller.opened, 2);
}

#[test]
fn s_210_client_accepts_a_new_address_when_the_server_renegotiates() {
    let mut world = LinkPair::new(&[], caller_config("", None));
    world.run_for(seconds(30));
    let row = world.caller.row.clone().expect("open");
    // The client is restored after a crash, and the server assigns it a new address.
    let config = caller_config("", None);
    world.caller.link = Link::resume(world.now, config, &row, 5);
    let server = Arc::new(config_with_auth(&[]));
    let other = Ipv4Addr::new(100, 64, 9, 9);
    let grant = IpcpConfig { local: LOCAL, peer: other, dns: [None; 2] };
    world.server = LinkEndpoint::new(
        Link::start(world.now, server, None, 7),
        accept_with(Some(grant), Some(ipv6cp_config())),
    );
    world.run_for(seconds(30));
    let row = world.caller.row.expect("open again");
    let has = |open: &holdfast_ppp::OpenNcp| matches!(open.config, NcpConfig::Ipcp(config) if config.local == other);
    assert!(row.ncps.iter().any(has), "{row:?}");
}

#[test]
fn client_with_a_fixed_address_accepts_no_other() {
    let mut world = LinkPair::new(&[], caller_config("", Some(PEER)));
    world.run_for(seconds(30));
    world.assert_up();
    let mut world = LinkPair::new(&[], caller_config("", Some(LOCAL)));
    world.run_for(seconds(30));
    let row = world.caller.row.expect("IPv6 is open");
    assert!(row.ncps.iter().all(|open| open.ncp() == Ncp::Ipv6cp));
}
