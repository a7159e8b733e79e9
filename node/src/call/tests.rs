//! Tests of the test call against an LNS that is built from the daemon's own parts, in virtual time.

use std::net::Ipv4Addr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use holdfast_ppp::frame::{self, Frame};
use holdfast_ppp::{
    AuthMethod, Cause, IpcpConfig, Link, LinkConfig, Login, Transition, Verdict, iana::protocol,
};
use holdfast_protocol::avp::{Context, ResultCode};
use holdfast_protocol::header::{self, DataHeader, Packet};
use holdfast_protocol::message::{Cdn, Message};
use holdfast_protocol::{Connection, Event, Refusal, Secret, SessionId, Settings, State, TunnelId};
use proptest::prelude::*;

use super::ping::tests::answer;
use super::*;

const GATEWAY: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 1);
const ADDRESS: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 9);
const TUNNEL: TunnelId = TunnelId::new(0x0102).expect("not zero");
const SESSION: SessionId = SessionId::new(3).expect("not zero");

fn plan() -> Plan {
    Plan {
        host_name: b"lac".to_vec(),
        secret: None,
        login: Login::new(*b"ada", holdfast_ppp::Secret::new(*b"hunter2")).expect("short"),
        calling_number: None,
        outgoing: None,
        v3: None,
        targets: Vec::new(),
        timeout: Duration::from_secs(30),
    }
}

/// How the LNS behaves.
#[derive(Clone, Debug, Default)]
struct Manner {
    secret: Option<&'static str>,
    refuses_tunnels: bool,
    refuses_calls: bool,
    password: &'static str,
    /// The only address that answers pings.
    alive: Option<Ipv4Addr>,
}

fn friendly() -> Manner {
    Manner {
        password: "hunter2",
        alive: Some(GATEWAY),
        ..Manner::default()
    }
}

struct Lns {
    manner: Manner,
    tunnel: Option<Connection>,
    link: Option<Link>,
    caller: Option<SessionId>,
    /// The layers that were closed, in order.
    ends: Vec<&'static str>,
    out: Vec<Vec<u8>>,
}

impl Lns {
    fn new(manner: Manner) -> Self {
        Self {
            manner,
            tunnel: None,
            link: None,
            caller: None,
            ends: Vec::new(),
            out: Vec::new(),
        }
    }

    fn handle_input(&mut self, now: Duration, datagram: &[u8]) {
        match header::decode(datagram).expect("the call sends L2TP") {
            Packet::Control(packet) => match &mut self.tunnel {
                Some(tunnel) => tunnel.handle_input(now, datagram).expect("in order"),
                // The client acknowledges the StopCCN that refused its tunnel.
                None if packet.is_zlb() => {}
                None => self.take_tunnel(now, packet.body),
            },
            Packet::Data(data) => self.handle_frame(now, data.payload),
        }
        self.settle(now);
    }

    fn take_tunnel(&mut self, now: Duration, body: &[u8]) {
        let context = Context {
            secret: None,
            permissive: false,
        };
        let Ok(Message::Sccrq(sccrq)) = Message::decode(body, &context) else {
            panic!("no SCCRQ");
        };
        if self.manner.refuses_tunnels {
            let result = ResultCode::with_error(4, 0, "unknown LAC");
            self.out
                .push(Refusal::new(TUNNEL, sccrq.assigned_tunnel_id, result).octets);
            return;
        }
        let settings = Settings {
            host_name: b"lns".to_vec(),
            secret: self.manner.secret.map(Secret::new),
            challenge: Some([5; 16]),
            ..Settings::default()
        };
        match Connection::respond(settings, now, TUNNEL, &sccrq) {
            Ok(tunnel) => self.tunnel = Some(tunnel),
            Err(refusal) => self.out.push(refusal.octets),
        }
    }

    fn handle_frame(&mut self, now: Duration, payload: &[u8]) {
        let frame = Frame::parse(payload).expect("the call sends frames");
        if frame.protocol != protocol::IPV4 {
            return self.link.as_mut().expect("a link").handle_input(now, payload);
        }
        if Some(&frame.information[16..20])
            == self
                .manner
                .alive
                .map(|alive| alive.octets())
                .as_ref()
                .map(|a| &a[..])
        {
            let packet = answer(frame.information.to_vec());
            self.send_frame(&frame::encode(protocol::IPV4, &packet));
        }
    }

    fn send_frame(&mut self, frame: &[u8]) {
        let tunnel = self.tunnel.as_ref().and_then(|tunnel| tunnel.peer().tunnel);
        let ids = tunnel.zip(self.caller).expect("a call");
        self.out.extend(DataHeader::short(ids.0, ids.1).message(frame));
    }

    fn settle(&mut self, now: Duration) {
        let Some(mut tunnel) = self.tunnel.take() else {
            return;
        };
        while let Some(event) = tunnel.poll_event() {
            match event {
                Event::CallRequested { peer, .. } if self.manner.refuses_calls => {
                    let cdn = Cdn::new(ResultCode::with_error(2, 4, "full"));
                    tunnel.reject_call(now, peer, cdn).expect("it was offered");
                }
                Event::CallRequested { peer, .. } => {
                    self.caller = Some(peer);
                    tunnel.accept_call(now, peer, SESSION).expect("it was offered");
                }
                Event::CallConnected { .. } => {
                    let config = LinkConfig {
                        auth: vec![AuthMethod::Pap],
                        ..LinkConfig::default()
                    };
                    self.link = Some(Link::start(now, Arc::new(config), None, 9));
                }
                Event::CallClosed { .. } => self.ends.push("call"),
                Event::Closed(_) => self.ends.push("tunnel"),
                _ => {}
            }
        }
        tunnel.accept(now, tunnel.progress());
        self.out.extend(std::iter::from_fn(|| tunnel.poll_transmit(now)));
        self.tunnel = Some(tunnel);
        self.serve_link(now);
    }

    fn serve_link(&mut self, now: Duration) {
        let Some(mut link) = self.link.take() else { return };
        while let Some(output) = link.poll_output() {
            match output {
                holdfast_ppp::Output::Frame(frame) => self.send_frame(&frame),
                holdfast_ppp::Output::Commit { serial, transition } => {
                    if matches!(transition, Transition::Leave { .. }) {
                        self.ends.push("link");
                    }
                    link.commit_accepted(now, serial);
                }
                holdfast_ppp::Output::Authenticate { serial, request } => {
                    let password = holdfast_ppp::Secret::new(self.manner.password);
                    let verdict = match request.verify(&password) {
                        Some(_) => Verdict::Accept {
                            ipcp: Some(IpcpConfig {
                                local: GATEWAY,
                                peer: ADDRESS,
                                dns: [None; 2],
                            }),
                            ipv6cp: None,
                            message: Vec::new(),
                            ms_chap_success: None,
                        },
                        None => Verdict::Reject {
                            message: b"no such user".to_vec(),
                            ms_chap_error: None,
                        },
                    };
                    link.verdict(now, serial, verdict);
                }
                _ => {}
            }
        }
        self.link = Some(link);
    }
}

/// A test call and its LNS, connected without packet loss.
struct World {
    now: Duration,
    call: Call,
    lns: Lns,
    done: Vec<Achievement>,
    over: Option<Option<Failure>>,
    /// The datagrams that the call has received from the LNS.
    heard: Vec<Vec<u8>>,
}

impl World {
    fn new(plan: Plan, manner: Manner) -> Self {
        let now = Duration::from_secs(1);
        Self {
            now,
            call: Call::dial(now, plan, 1),
            lns: Lns::new(manner),
            done: Vec::new(),
            over: None,
            heard: Vec::new(),
        }
    }

    /// Delivers datagrams in both directions until neither side has output. Does not advance the time.
    fn exchange(&mut self) {
        loop {
            if let Some(output) = self.call.poll_output() {
                match output {
                    Output::Send(datagram) => self.lns.handle_input(self.now, datagram.expose()),
                    Output::Done(done) => self.done.push(done.what),
                    Output::Over(failure) => assert!(self.over.replace(failure).is_none(), "over twice"),
                }
            } else if self.lns.out.is_empty() {
                return;
            } else {
                let datagram = self.lns.out.remove(0);
                self.call.handle_input(self.now, &datagram);
                self.heard.push(datagram);
            }
        }
    }

    /// Runs the call to its end, and returns the failure message, if any.
    fn play(&mut self) -> Option<String> {
        loop {
            self.exchange();
            if let Some(failure) = &self.over {
                return failure.as_ref().map(Failure::to_string);
            }
            self.now = self.now.max(self.call.poll_timeout());
            self.call.handle_timeout(self.now);
        }
    }
}

fn failure(plan: Plan, manner: Manner) -> String {
    World::new(plan, manner).play().expect("a failure")
}

#[test]
fn a_good_call_goes_through_every_step_and_ends_in_order() {
    let secret = Some(Secret::new("s"));
    let mut world = World::new(
        Plan { secret, ..plan() },
        Manner {
            secret: Some("s"),
            ..friendly()
        },
    );
    assert_eq!(world.play(), None);
    let expected = [
        Achievement::Tunnel {
            lns: b"lns".to_vec(),
            is_v3: false,
        },
        Achievement::Session {
            tunnel: TUNNEL.get().into(),
            session: SESSION.get().into(),
        },
        Achievement::Authentication(Some(AuthMethod::Pap)),
        Achievement::Address {
            own: ADDRESS,
            gateway: Some(GATEWAY),
        },
        Achievement::Ping {
            target: GATEWAY,
            answered: ECHOES,
            round_trip: Some(Duration::ZERO),
        },
    ];
    assert_eq!(world.done, expected);
    assert_eq!(world.lns.ends, ["link", "call", "tunnel"]);
    let state = world.lns.tunnel.map(|tunnel| tunnel.state());
    assert_eq!(state, Some(State::Closed));
}

#[test]
fn every_refusal_is_told_with_its_step() {
    let with_secret = || Plan {
        secret: Some(Secret::new("s")),
        ..plan()
    };
    for (plan, manner, expected) in [
        (
            plan(),
            Manner {
                refuses_tunnels: true,
                ..friendly()
            },
            "tunnel failed: the LNS ended the tunnel: not authorized (result 4) \"unknown LAC\"",
        ),
        (
            with_secret(),
            Manner {
                secret: Some("other"),
                ..friendly()
            },
            "tunnel failed: the LNS did not prove that it knows the tunnel secret",
        ),
        (
            plan(),
            Manner {
                secret: Some("s"),
                ..friendly()
            },
            "tunnel failed: the LNS requires a tunnel secret, but none was given",
        ),
        (
            plan(),
            Manner {
                refuses_calls: true,
                ..friendly()
            },
            "session failed: the LNS ended the session: general error, not enough resources (result 2, error 4) \"full\"",
        ),
        (
            plan(),
            Manner {
                password: "hunter3",
                ..friendly()
            },
            "authentication failed: the LNS rejected the login: \"no such user\"",
        ),
        (
            plan(),
            Manner {
                alive: None,
                ..friendly()
            },
            "ping failed: 100.64.0.1 answered 0 of 3 echo requests",
        ),
    ] {
        let said = failure(plan, manner);
        assert!(said.starts_with(expected), "{said}");
    }
}

#[test]
fn one_silent_target_is_a_failure_and_the_others_are_pinged_all_the_same() {
    let silent = Ipv4Addr::new(192, 0, 2, 1);
    let targets = vec![silent, GATEWAY];
    let mut world = World::new(Plan { targets, ..plan() }, friendly());
    let said = world.play().expect("a failure");
    assert!(
        said.starts_with("ping failed: 192.0.2.1 answered 0 of 3"),
        "{said}"
    );
    let last = world.done.last().expect("steps");
    assert!(
        matches!(
            last,
            Achievement::Ping {
                target: GATEWAY,
                answered: ECHOES,
                ..
            }
        ),
        "{last:?}"
    );
    assert_eq!(world.lns.ends, ["link", "call", "tunnel"]);
}

#[test]
fn a_call_that_is_interrupted_ends_in_order() {
    let targets = vec![Ipv4Addr::new(192, 0, 2, 1)];
    let mut world = World::new(Plan { targets, ..plan() }, friendly());
    world.exchange();
    assert_eq!(world.over, None, "it waits for the echo");
    world.call.hang_up(world.now);
    assert_eq!(world.play().as_deref(), Some("ping failed: interrupted"));
    assert_eq!(world.lns.ends, ["link", "call", "tunnel"]);
}

#[test]
fn an_lns_that_ends_ppp_is_heard_out() {
    let targets = vec![Ipv4Addr::new(192, 0, 2, 1)];
    let plan = Plan { targets, ..plan() };
    for says_why in [true, false] {
        let mut world = World::new(plan.clone(), friendly());
        world.exchange();
        let link = world.lns.link.as_mut().expect("a link");
        link.close(world.now, Cause::SessionTimeout);
        link.handle_timeout(world.now);
        world.lns.settle(world.now);
        world.exchange();
        assert_eq!(world.over, None, "it waits for the CDN");
        if says_why {
            let tunnel = world.lns.tunnel.as_mut().expect("a tunnel");
            let cdn = Cdn::new(ResultCode::new(3));
            tunnel.close_call(world.now, SESSION, cdn).expect("a call");
            world.lns.settle(world.now);
        }
        let expected = match says_why {
            true => "ping failed: the LNS ended the session: administrative reasons (result 3)",
            false => "ping failed: the LNS ended PPP",
        };
        let said = world.play().expect("a failure");
        assert!(said.starts_with(expected), "{said}");
        assert_eq!(world.lns.ends.last(), Some(&"tunnel"));
    }
}

/// Starts a new call and feeds it `heard`, the first datagrams that the LNS sent in a successful call.
fn after(heard: &[Vec<u8>]) -> World {
    let mut world = World::new(plan(), friendly());
    for datagram in heard {
        world.call.handle_input(world.now, datagram);
    }
    world
}

/// Returns the datagrams that the LNS sends in a successful call.
fn good_call() -> Vec<Vec<u8>> {
    let mut world = World::new(plan(), friendly());
    assert_eq!(world.play(), None);
    world.heard
}

#[test]
fn an_lns_that_falls_silent_does_not_keep_the_call() {
    let heard = good_call();
    for count in 0..heard.len() {
        let mut world = after(&heard[..count]);
        let started = world.now;
        let (mut was_pinged, mut over) = (false, None);
        while over.is_none() {
            match world.call.poll_output() {
                Some(Output::Over(failure)) => over = Some(failure),
                Some(Output::Done(done)) => {
                    was_pinged |= matches!(done.what, Achievement::Ping { answered: ECHOES, .. });
                }
                Some(Output::Send(_)) => {}
                None => {
                    world.now = world.now.max(world.call.poll_timeout());
                    world.call.handle_timeout(world.now);
                }
            }
        }
        let limit = plan().timeout + Duration::from_secs(6);
        assert!(world.now - started <= limit, "after {count} datagrams");
        let is_good = over == Some(None);
        assert_eq!(is_good, was_pinged, "after {count} datagrams: {over:?}");
    }
}

#[test]
fn an_unreachable_address_matters_until_the_lns_has_answered() {
    let mut world = World::new(plan(), friendly());
    world
        .call
        .handle_unreachable(world.now, "nobody listens".to_owned());
    let said = world.play().expect("a failure");
    assert!(
        said.starts_with("tunnel failed: nobody listens; check that"),
        "{said}"
    );

    let targets = vec![Ipv4Addr::new(192, 0, 2, 1)];
    let mut world = World::new(Plan { targets, ..plan() }, friendly());
    world.exchange();
    world
        .call
        .handle_unreachable(world.now, "nobody listens".to_owned());
    assert!(
        world
            .play()
            .expect("a failure")
            .starts_with("ping failed: 192.0.2.1")
    );
}

proptest! {
    /// Replays a successful call up to a random point, then delivers corrupted copies of the LNS's datagrams
    /// at random intervals.
    #[test]
    fn whatever_the_lns_sends_never_panics(
        good in 0..100_usize,
        damaged in proptest::collection::vec((0..100_usize, 0..60_usize, any::<u8>(), 0..3_000_u64), 1..40),
    ) {
        static HEARD: LazyLock<Vec<Vec<u8>>> = LazyLock::new(good_call);
        let mut world = after(&HEARD[..good % HEARD.len()]);
        for (index, at, value, pause) in damaged {
            let mut datagram = HEARD[index % HEARD.len()].clone();
            let at = at % datagram.len();
            datagram[at] = value;
            world.call.handle_input(world.now, &datagram);
            world.now += Duration::from_millis(pause);
            world.call.handle_timeout(world.now);
            while world.call.poll_output().is_some() {}
        }
    }
}
