//! Tests forged, malformed and slow RADIUS replies, and unreachable servers.

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use holdfast_aaa::radius::Code;
use holdfast_host::port::unused_port;
use holdfast_host::{Error, Result, wait};
use holdfast_lab::load_generator::{AllowedAuthMethods, SessionState};

use super::Test;
use super::fixture::{self, RadiusFixture, server};
use super::mock_server::{Reply, Request, SECRET, Server};

pub(super) const TESTS: &[Test] = &[
    Test { name: "S-150: forged, by another secret, unknown identifier", run: forgeries },
    Test { name: "S-151: without Message-Authenticator, with Proxy-State", run: unsigned },
    Test { name: "S-152: a Reject behind the Accept", run: reject_after_accept },
    Test { name: "S-153: an address in use", run: address_in_use },
    Test { name: "S-155: truncated attributes", run: truncated },
    Test { name: "an Accept that makes no sense", run: invalid_attribute_values },
    Test { name: "the first server is dead", run: first_dead },
    Test { name: "both servers are dead, then back", run: both_dead_then_back },
    Test { name: "no server answers", run: no_server_answers },
    Test { name: "a slow server", run: slow },
    Test { name: "killed between Access-Request and Accept", run: killed_during_access_request },
];

/// Server timers short enough for a test.
const SHORT_TIMERS: &str = "timeout = \"300ms\"\ntries = 2\ndead_time = \"2s\"\n";
const SHORT_LOGIN_TIMEOUT: &str = "[aaa]\npatience = \"3s\"\n";
const UNAVAILABLE: &str = "Service temporarily unavailable";

fn one_server(port: u16, more: &str) -> String {
    server(port, 0, SECRET, SHORT_TIMERS) + more
}

fn accept(request: &Request) -> Reply {
    request.reply(Code::ACCESS_ACCEPT, |_| {})
}

fn forgeries(program: &Path) -> Result<()> {
    let script = |request: &Request| match request.user.as_str() {
        "secret" => vec![
            request.signed(Code::ACCESS_ACCEPT, "another", |builder| _ = builder.message_authenticator()),
        ],
        "wait" if request.repeats == 0 => {
            let forged = request.signed(Code::ACCESS_ACCEPT, "another", |_| {});
            vec![
                forged,
                request.reply(Code::ACCESS_REJECT, |builder| _ = builder.text(18, "the true answer")),
            ]
        }
        _ => Vec::new(),
    };
    let radius = Server::start(script)?;
    let fixture = RadiusFixture::open(program, &one_server(radius.port, SHORT_LOGIN_TIMEOUT))?;
    fixture.expect_refused("secret", UNAVAILABLE)?;
    fixture.expect(fixture.counter("radius_dropped_total")? > 0, || "forgeries are counted".into())?;
    fixture
        .expect_logged(&["reply of a RADIUS server dropped", "check that both sides use the same secret"])?;
    fixture.expect_refused("wait", "the true answer")
}

fn unsigned(program: &Path) -> Result<()> {
    let script = |request: &Request| match request.user.as_str() {
        "proxied" => vec![
            request.reply(Code::ACCESS_ACCEPT, |builder| _ = builder.octets(33, b"chosen by an attacker")),
        ],
        _ => vec![request.signed(Code::ACCESS_ACCEPT, SECRET, |_| {})],
    };
    let radius = Server::start(script)?;
    let fixture = RadiusFixture::open(program, &one_server(radius.port, SHORT_LOGIN_TIMEOUT))?;
    fixture.expect_refused("plain", UNAVAILABLE)?;
    fixture.expect_logged(&["no Message-Authenticator"])?;
    fixture.expect_refused("proxied", UNAVAILABLE)?;
    fixture.expect_logged(&["Proxy-State"])?;
    drop(fixture);
    let lax = one_server(radius.port, "require_message_authenticator = \"no\"\n") + SHORT_LOGIN_TIMEOUT;
    RadiusFixture::open(program, &lax)?.expect_up("plain").map(drop)
}

fn reject_after_accept(program: &Path) -> Result<()> {
    let script = |request: &Request| {
        let reject = request.reply(Code::ACCESS_REJECT, |_| {});
        vec![accept(request), reject.after(Duration::from_millis(1))]
    };
    let radius = Server::start(script)?;
    let fixture = RadiusFixture::open(program, &one_server(radius.port, SHORT_LOGIN_TIMEOUT))?;
    let (mut simulator, _) = fixture.expect_up("bob")?;
    let checked = simulator.check(Duration::from_secs(10))?;
    fixture.expect(checked.sessions_silent() == 0, || "the session stays up".into())
}

fn address_in_use(program: &Path) -> Result<()> {
    let address = Ipv4Addr::new(100, 64, 0, 9);
    let script = move |request: &Request| {
        vec![request.reply(Code::ACCESS_ACCEPT, |builder| _ = builder.ipv4(8, address))]
    };
    let radius = Server::start(script)?;
    let fixture = RadiusFixture::open(program, &one_server(radius.port, SHORT_LOGIN_TIMEOUT))?;
    let (mut first, session) = fixture.expect_up("bob")?;
    fixture.expect(session.address == Some(address), || format!("{session:?}"))?;
    fixture.expect_refused("ada", "No address available")?;
    let (_second, session) = fixture.expect_up("bob")?;
    fixture.expect(session.address == Some(address), || format!("{session:?}"))?;
    first.wait_until("the end of the stale session", Duration::from_secs(20), |report| {
        report.sessions_open == 0
    })?;
    Ok(())
}

fn truncated(program: &Path) -> Result<()> {
    let script = |request: &Request| {
        let attributes: &[u8] = match request.user.as_str() {
            "zero" => &[8, 0, 100, 64],
            "one" => &[8, 1, 100, 64],
            _ => &[8, 6, 100, 64],
        };
        vec![Reply::with_attributes(request, Code::ACCESS_ACCEPT, attributes)]
    };
    let radius = Server::start(script)?;
    let lax = one_server(radius.port, "require_message_authenticator = \"no\"\n") + SHORT_LOGIN_TIMEOUT;
    let fixture = RadiusFixture::open(program, &lax)?;
    for user in ["zero", "one", "beyond"] {
        fixture.expect_refused(user, UNAVAILABLE)?;
    }
    fixture.expect_logged(&["reply of a RADIUS server dropped", "Framed-IP-Address at offset 20"])
}

fn invalid_attribute_values(program: &Path) -> Result<()> {
    let script = |request: &Request| {
        vec![request.reply(Code::ACCESS_ACCEPT, |builder| {
            match request.user.as_str() {
                "rate" => builder.vendor(14122, 8, &[0, 0, 0, 9]),
                "timeout" => builder.octets(27, &[1]),
                "route" => builder.text(22, "everywhere"),
                "pool" => builder.text(88, "no-such-pool"),
                _ => builder,
            };
        })]
    };
    let radius = Server::start(script)?;
    let fixture = RadiusFixture::open(program, &one_server(radius.port, SHORT_LOGIN_TIMEOUT))?;
    for (user, attribute) in [("rate", "WISPr-Bandwidth-Max-Down"), ("timeout", "Session-Timeout")] {
        fixture.expect_refused(user, "Authentication failed")?;
        fixture.expect_logged(&[&format!("user={user}"), "127.0.0.1", attribute])?;
    }
    fixture.expect(fixture.counter("radius_unusable_total")? == 2, || "they are counted".into())?;
    fixture.expect_up("route")?;
    fixture.expect_logged(&["user=route", "invalid RADIUS attributes ignored", "Framed-Route"])?;
    fixture.expect(fixture.counter("radius_passed_over_total")? == 1, || "that is counted, too".into())?;
    fixture.expect_refused("pool", "No address available")?;
    fixture.expect_logged(&["user=pool", "no-such-pool"])?;
    fixture.expect_up("bob").map(drop)
}

fn first_dead(program: &Path) -> Result<()> {
    let closed_port = unused_port().map_err(|error| Error::io("port", error))?;
    let radius = Server::start(|request: &Request| vec![accept(request)])?;
    let sections =
        server(closed_port, 0, SECRET, SHORT_TIMERS) + &server(radius.port, 0, SECRET, SHORT_TIMERS);
    let fixture = RadiusFixture::open(program, &sections)?;
    fixture.expect_up("bob")?;
    let states: Vec<String> = fixture.status()?.radius.iter().map(|server| server.state.clone()).collect();
    fixture.expect(states == ["dead", "alive"], || format!("{states:?}"))?;
    fixture.expect_logged(&["RADIUS server: dead"])?;
    fixture.expect_up("ada").map(drop)
}

fn both_dead_then_back(program: &Path) -> Result<()> {
    let port = || unused_port().map_err(|error| Error::io("port", error));
    let (first, second) = (port()?, port()?);
    let sections = server(first, 0, SECRET, SHORT_TIMERS)
        + &server(second, 0, SECRET, SHORT_TIMERS)
        + "[aaa]\npatience = \"20s\"\n";
    let fixture = RadiusFixture::open(program, &sections)?;
    let mut simulator = fixture.subscribers(1, "bob", "secret", AllowedAuthMethods::Pap)?;
    let back = thread::spawn(move || {
        thread::sleep(Duration::from_secs(3));
        let start = |port| Server::start_on(port, |request: &Request| vec![accept(request)]);
        Ok::<_, Error>((start(first)?, start(second)?))
    });
    let session = fixture::dial(&mut simulator)?;
    let _servers = back.join().expect("no thread panic")?;
    fixture.expect(session.state == SessionState::Open, || format!("{session:?}"))?;
    let alive = fixture.status()?.radius.iter().any(|server| server.state == "alive");
    fixture.expect(alive, || "one is alive again".into())
}

/// Checks that a server outage is reported as a temporary failure and not as a rejected login.
fn no_server_answers(program: &Path) -> Result<()> {
    let closed_port = unused_port().map_err(|error| Error::io("port", error))?;
    let fixture = RadiusFixture::open(program, &one_server(closed_port, SHORT_LOGIN_TIMEOUT))?;
    fixture.expect_refused("bob", UNAVAILABLE)?;
    fixture.expect_logged(&["user=bob", "no RADIUS server answered"])?;
    fixture.expect(fixture.counter("auth_unavailable_total")? == 1, || "it is counted".into())?;
    fixture.expect(fixture.counter("auth_rejected_total")? == 0, || "no login was rejected".into())
}

/// Checks that a slow server gets only copies of one Access-Request, although the subscriber repeats its
/// login.
fn slow(program: &Path) -> Result<()> {
    let script = |request: &Request| match request.repeats {
        0 => vec![accept(request).after(Duration::from_secs(5))],
        _ => Vec::new(),
    };
    let radius = Server::start(script)?;
    let sections = server(radius.port, 0, SECRET, "timeout = \"1s\"\ntries = 4\n");
    let fixture = RadiusFixture::open(program, &sections)?;
    fixture.expect_up("bob")?;
    let requests = radius.requests();
    let same = requests.iter().all(|request| *request == requests[0]);
    fixture.expect(same && requests.len() > 1, || format!("{} requests, all alike: {same}", requests.len()))
}

/// Kills the node while an Access-Request is pending. The new process must send a new request and accept the
/// login once.
fn killed_during_access_request(program: &Path) -> Result<()> {
    let answers = Arc::new(AtomicBool::new(false));
    let script = {
        let answers = answers.clone();
        move |request: &Request| match answers.load(Ordering::Relaxed) {
            true => vec![
                request
                    .reply(Code::ACCESS_ACCEPT, |builder| _ = builder.ipv4(8, Ipv4Addr::new(100, 64, 0, 9))),
            ],
            false => Vec::new(),
        }
    };
    let radius = Server::start(script)?;
    let mut fixture = RadiusFixture::open(program, &server(radius.port, 0, SECRET, ""))?;
    let mut simulator = fixture.subscribers(1, "bob", "secret", AllowedAuthMethods::Pap)?;
    simulator.dial(1, None)?;
    wait::wait_until("an Access-Request", Duration::from_secs(60), || {
        Result::Ok(!radius.requests().is_empty())
    })?;
    fixture.node.daemon.kill()?;
    answers.store(true, Ordering::Relaxed);
    fixture.node.daemon.start()?;
    simulator.wait_until("the session", Duration::from_secs(60), |report| report.sessions_open == 1)?;
    let status = fixture.status()?;
    let accepted = status.radius.first().map(|server| server.accepted);
    fixture.expect(accepted == Some(1), || format!("granted once: {accepted:?}"))?;
    let requests = radius.requests();
    let other = requests.iter().any(|request| request[4..20] != requests[0][4..20]);
    fixture.expect(other, || "a new process uses a new authenticator".into())
}
