//! Tests of the test call against an LNS that is built from the daemon's own parts, in virtual time.

use std::assert_matches;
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

use super::ping::tests::reply_to_echo;
use super::*;

const GATEWAY: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 1);
const ADDRESS: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 9);
const TUNNEL: TunnelId = TunnelId::new(0x0102).expect("not zero");
const SESSION: SessionId = SessionId::new(3).expect("not zero");

fn default_options() -> CallOptions {
    CallOptions {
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
struct LnsBehaviour {
    secret: Option<&'static str>,
    refuses_tunnels: bool,
    refuses_calls: bool,
    password: &'static str,
    /// The only address that answers pings.
    alive: Option<Ipv4Addr>,
}

fn working_lns() -> LnsBehaviour {
    LnsBehaviour { password: "hunter2", alive: Some(GATEWAY), ..LnsBehaviour::default() }
}

struct MockLns {
    behaviour: LnsBehaviour,
    tunnel: Option<Connection>,
    link: Option<Link>,
    caller: Option<SessionId>,
    /// The layers that were closed, in order.
    closed: Vec<&'static str>,
    out: Vec<Vec<u8>>,
}

impl MockLns {
    fn new(behaviour: LnsBehaviour) -> Self {
        Self { behaviour, tunnel: None, link: None, caller: None, closed: Vec::new(), out: Vec::new() }
    }

    fn handle_input(&mut self, now: Duration, datagram: &[u8]) {
        match header::decode(datagram).expect("the call sends L2TP") {
            Packet::Control(packet) => match &mut self.tunnel {
                Some(tunnel) => tunnel.handle_input(now, datagram).expect("in order"),
                // The client acknowledges the StopCCN that refused its tunnel.
                None if packet.is_zlb() => {}
                None => self.handle_sccrq(now, packet.body),
            },
            Packet::Data(data) => self.handle_frame(now, data.payload),
        }
        self.process_events(now);
    }

    fn handle_sccrq(&mut self, now: Duration, body: &[u8]) {
        let context = Context { secret: None, permissive: false };
        let Ok(Message::Sccrq(sccrq)) = Message::decode(body, &context) else {
            panic!("no SCCRQ");
        };
        if self.behaviour.refuses_tunnels {
            let result = ResultCode::with_error(4, 0, "unknown LAC");
            self.out.push(Refusal::new(TUNNEL, sccrq.assigned_tunnel_id, result).octets);
            return;
        }
        let settings = Settings {
            host_name: b"lns".to_vec(),
            secret: self.behaviour.secret.map(Secret::new),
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
            == self.behaviour.alive.map(|alive| alive.octets()).as_ref().map(|a| &a[..])
        {
            let packet = reply_to_echo(frame.information.to_vec());
            self.send_frame(&frame::encode(protocol::IPV4, &packet));
        }
    }

    fn send_frame(&mut self, frame: &[u8]) {
        let tunnel = self.tunnel.as_ref().and_then(|tunnel| tunnel.peer().tunnel);
        let ids = tunnel.zip(self.caller).expect("a call");
        self.out.extend(DataHeader::short(ids.0, ids.1).message(frame));
    }

    fn process_events(&mut self, now: Duration) {
        let Some(mut tunnel) = self.tunnel.take() else {
            return;
        };
        while let Some(event) = tunnel.poll_event() {
            match event {
                Event::CallRequested { peer, .. } if self.behaviour.refuses_calls => {
                    let cdn = Cdn::new(ResultCode::with_error(2, 4, "full"));
                    tunnel.reject_call(now, peer, cdn).expect("the call is pending");
                }
                Event::CallRequested { peer, .. } => {
                    self.caller = Some(peer);
                    tunnel.accept_call(now, peer, SESSION).expect("the call is pending");
                }
                Event::CallConnected { .. } => {
                    let config = LinkConfig { auth: vec![AuthMethod::Pap], ..LinkConfig::default() };
                    self.link = Some(Link::start(now, Arc::new(config), None, 9));
                }
                Event::CallClosed { .. } => self.closed.push("call"),
                Event::Closed(_) => self.closed.push("tunnel"),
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
                        self.closed.push("link");
                    }
                    link.commit_accepted(now, serial);
                }
                holdfast_ppp::Output::Authenticate { serial, request } => {
                    let password = holdfast_ppp::Secret::new(self.behaviour.password);
                    let verdict = match request.verify(&password) {
                        Some(_) => Verdict::Accept {
                            ipcp: Some(IpcpConfig { local: GATEWAY, peer: ADDRESS, dns: [None; 2] }),
                            ipv6cp: None,
                            message: Vec::new(),
                            ms_chap_success: None,
                        },
                        None => Verdict::Reject { message: b"no such user".to_vec(), ms_chap_error: None },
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
struct Fixture {
    now: Duration,
    call: TestCall,
    lns: MockLns,
    done: Vec<StepOutcome>,
    result: Option<Option<TestCallFailure>>,
    /// The datagrams that the call has received from the LNS.
    received: Vec<Vec<u8>>,
}

impl Fixture {
    fn new(plan: CallOptions, behaviour: LnsBehaviour) -> Self {
        let now = Duration::from_secs(1);
        Self {
            now,
            call: TestCall::dial(now, plan, 1),
            lns: MockLns::new(behaviour),
            done: Vec::new(),
            result: None,
            received: Vec::new(),
        }
    }

    /// Delivers datagrams in both directions until neither side has output. Does not advance the time.
    fn exchange(&mut self) {
        loop {
            if let Some(output) = self.call.poll_output() {
                match output {
                    Output::Send(datagram) => self.lns.handle_input(self.now, datagram.expose()),
                    Output::Done(done) => self.done.push(done.what),
                    Output::Over(failure) => {
                        assert!(self.result.replace(failure).is_none(), "the call ended twice")
                    }
                }
            } else if self.lns.out.is_empty() {
                return;
            } else {
                let datagram = self.lns.out.remove(0);
                self.call.handle_input(self.now, &datagram);
                self.received.push(datagram);
            }
        }
    }

    /// Runs the call to its end, and returns the failure message, if any.
    fn run_to_end(&mut self) -> Option<String> {
        loop {
            self.exchange();
            if let Some(failure) = &self.result {
                return failure.as_ref().map(TestCallFailure::to_string);
            }
            self.now = self.now.max(self.call.poll_timeout());
            self.call.handle_timeout(self.now);
        }
    }
}

fn failure(plan: CallOptions, behaviour: LnsBehaviour) -> String {
    Fixture::new(plan, behaviour).run_to_end().expect("a failure")
}

#[test]
fn successful_call_completes_every_step_and_closes_cleanly() {
    let secret = Some(Secret::new("s"));
    let mut world = Fixture::new(
        CallOptions { secret, ..default_options() },
        LnsBehaviour { secret: Some("s"), ..working_lns() },
    );
    assert_eq!(world.run_to_end(), None);
    let expected = [
        StepOutcome::Tunnel { lns: b"lns".to_vec(), is_v3: false },
        StepOutcome::Session { tunnel: TUNNEL.get().into(), session: SESSION.get().into() },
        StepOutcome::Authentication(Some(AuthMethod::Pap)),
        StepOutcome::Address { own: ADDRESS, gateway: Some(GATEWAY) },
        StepOutcome::Ping { target: GATEWAY, answered: ECHOES_PER_TARGET, round_trip: Some(Duration::ZERO) },
    ];
    assert_eq!(world.done, expected);
    assert_eq!(world.lns.closed, ["link", "call", "tunnel"]);
    let state = world.lns.tunnel.map(|tunnel| tunnel.state());
    assert_eq!(state, Some(State::Closed));
}

#[test]
fn each_rejection_is_reported_with_its_step() {
    let with_secret = || CallOptions { secret: Some(Secret::new("s")), ..default_options() };
    for (plan, behaviour, expected) in [
        (
            default_options(),
            LnsBehaviour { refuses_tunnels: true, ..working_lns() },
            "tunnel failed: the LNS ended the tunnel: not authorized (result 4) \"unknown LAC\"",
        ),
        (
            with_secret(),
            LnsBehaviour { secret: Some("other"), ..working_lns() },
            "tunnel failed: the LNS did not prove that it knows the tunnel secret",
        ),
        (
            default_options(),
            LnsBehaviour { secret: Some("s"), ..working_lns() },
            "tunnel failed: the LNS requires a tunnel secret, but none was given",
        ),
        (
            default_options(),
            LnsBehaviour { refuses_calls: true, ..working_lns() },
            "session failed: the LNS ended the session: general error, not enough resources (result 2, error 4) \"full\"",
        ),
        (
            default_options(),
            LnsBehaviour { password: "hunter3", ..working_lns() },
            "authentication failed: the LNS rejected the login: \"no such user\"",
        ),
        (
            default_options(),
            LnsBehaviour { alive: None, ..working_lns() },
            "ping failed: 100.64.0.1 answered 0 of 3 echo requests",
        ),
    ] {
        let message = failure(plan, behaviour);
        assert!(message.starts_with(expected), "{message}");
    }
}

#[test]
fn unresponsive_target_fails_the_call_but_others_are_still_pinged() {
    let silent = Ipv4Addr::new(192, 0, 2, 1);
    let targets = vec![silent, GATEWAY];
    let mut world = Fixture::new(CallOptions { targets, ..default_options() }, working_lns());
    let message = world.run_to_end().expect("a failure");
    assert!(message.starts_with("ping failed: 192.0.2.1 answered 0 of 3"), "{message}");
    let last = world.done.last().expect("steps");
    assert_matches!(last, StepOutcome::Ping { target: GATEWAY, answered: ECHOES_PER_TARGET, .. });
    assert_eq!(world.lns.closed, ["link", "call", "tunnel"]);
}

#[test]
fn interrupted_call_closes_cleanly() {
    let targets = vec![Ipv4Addr::new(192, 0, 2, 1)];
    let mut world = Fixture::new(CallOptions { targets, ..default_options() }, working_lns());
    world.exchange();
    assert_eq!(world.result, None, "it waits for the echo");
    world.call.hang_up(world.now);
    assert_eq!(world.run_to_end().as_deref(), Some("ping failed: interrupted"));
    assert_eq!(world.lns.closed, ["link", "call", "tunnel"]);
}

#[test]
fn call_waits_for_the_cdn_after_the_lns_terminates_ppp() {
    let targets = vec![Ipv4Addr::new(192, 0, 2, 1)];
    let plan = CallOptions { targets, ..default_options() };
    for gives_reason in [true, false] {
        let mut world = Fixture::new(plan.clone(), working_lns());
        world.exchange();
        let link = world.lns.link.as_mut().expect("a link");
        link.close(world.now, Cause::SessionTimeout);
        link.handle_timeout(world.now);
        world.lns.process_events(world.now);
        world.exchange();
        assert_eq!(world.result, None, "it waits for the CDN");
        if gives_reason {
            let tunnel = world.lns.tunnel.as_mut().expect("a tunnel");
            let cdn = Cdn::new(ResultCode::new(3));
            tunnel.close_call(world.now, SESSION, cdn).expect("a call");
            world.lns.process_events(world.now);
        }
        let expected = match gives_reason {
            true => "ping failed: the LNS ended the session: administrative reasons (result 3)",
            false => "ping failed: the LNS ended PPP",
        };
        let message = world.run_to_end().expect("a failure");
        assert!(message.starts_with(expected), "{message}");
        assert_eq!(world.lns.closed.last(), Some(&"tunnel"));
    }
}

/// Starts a new call and feeds it `received`, the first datagrams that the LNS sent in a successful call.
fn replay_datagrams(received: &[Vec<u8>]) -> Fixture {
    let mut world = Fixture::new(default_options(), working_lns());
    for datagram in received {
        world.call.handle_input(world.now, datagram);
    }
    world
}

/// Returns the datagrams that the LNS sends in a successful call.
fn record_successful_call() -> Vec<Vec<u8>> {
    let mut world = Fixture::new(default_options(), working_lns());
    assert_eq!(world.run_to_end(), None);
    world.received
}

#[test]
fn call_times_out_if_the_lns_stops_responding_at_any_step() {
    let received = record_successful_call();
    for count in 0..received.len() {
        let mut world = replay_datagrams(&received[..count]);
        let started = world.now;
        let (mut was_pinged, mut over) = (false, None);
        while over.is_none() {
            match world.call.poll_output() {
                Some(Output::Over(failure)) => over = Some(failure),
                Some(Output::Done(done)) => {
                    was_pinged |= matches!(done.what, StepOutcome::Ping { answered: ECHOES_PER_TARGET, .. });
                }
                Some(Output::Send(_)) => {}
                None => {
                    world.now = world.now.max(world.call.poll_timeout());
                    world.call.handle_timeout(world.now);
                }
            }
        }
        let limit = default_options().timeout + Duration::from_secs(6);
        assert!(world.now - started <= limit, "after {count} datagrams");
        let is_good = over == Some(None);
        assert_eq!(is_good, was_pinged, "after {count} datagrams: {over:?}");
    }
}

#[test]
fn unreachable_error_is_fatal_only_before_the_tunnel_is_up() {
    let mut world = Fixture::new(default_options(), working_lns());
    world.call.handle_unreachable(world.now, "nobody listens".to_owned());
    let message = world.run_to_end().expect("a failure");
    assert!(message.starts_with("tunnel failed: nobody listens; check that"), "{message}");

    let targets = vec![Ipv4Addr::new(192, 0, 2, 1)];
    let mut world = Fixture::new(CallOptions { targets, ..default_options() }, working_lns());
    world.exchange();
    world.call.handle_unreachable(world.now, "nobody listens".to_owned());
    assert!(world.run_to_end().expect("a failure").starts_with("ping failed: 192.0.2.1"));
}

proptest! {
    /// Replays a successful call up to a random point, then delivers corrupted copies of the LNS's datagrams
    /// at random intervals.
    #[test]
    fn corrupted_datagrams_from_the_lns_never_cause_a_panic(
        good in 0..100_usize,
        damaged in proptest::collection::vec((0..100_usize, 0..60_usize, any::<u8>(), 0..3_000_u64), 1..40),
    ) {
        static HEARD: LazyLock<Vec<Vec<u8>>> = LazyLock::new(record_successful_call);
        let mut world = replay_datagrams(&HEARD[..good % HEARD.len()]);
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
