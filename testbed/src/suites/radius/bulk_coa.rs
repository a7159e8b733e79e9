//! Tests a bulk change of rate limits: `radclient` sends a CoA-Request for each of thousands of subscribers.
//! Each must get its own rate, and other subscribers must be unaffected.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::thread::ScopedJoinHandle;
use std::time::{Duration, Instant};

use holdfast_aaa::radius::Code;
use holdfast_api::SessionInfo;
use holdfast_host::port::unused_port;
use holdfast_host::{Error, Result};
use holdfast_lab::load_generator::{
    AllowedAuthMethods, Command, LoadGeneratorConfig, SessionState, Simulator,
};
use holdfast_lab::{freeradius, radclient};

use super::Test;
use super::fixture::{RadiusFixture, coa_sections, dial, server};
use super::mock_server::{Request, SECRET, Server};
use crate::bench::CpuTime;
use crate::suites::cargo::run_captured;

pub(super) const TESTS: &[Test] =
    &[Test { name: "CoA sets new rates for 2,000 subscribers", run: |program| new_rates(program, 2_000) }];

/// Tests that take minutes.
pub(super) const LONG_TESTS: &[Test] =
    &[Test { name: "CoA sets new rates for 50,000 subscribers", run: |program| new_rates(program, 50_000) }];

const TUNNELS: u32 = 100;
/// A node handles up to 256 requests concurrently.
const CONCURRENT_REQUESTS: &str = "200";
/// Maximum age of a request's Event-Timestamp that a node accepts.
const TIMESTAMP_WINDOW: Duration = Duration::from_secs(300);
/// Timeout for all sessions to come up.
const SETUP_TIMEOUT: Duration = Duration::from_secs(300);
/// Upstream rate limit in bit/s.
const RATE_UP: u64 = 64_000;
/// `RATE_UP` allows 134 pings of 60 bytes per second, and a burst of 1,000 bytes.
const PINGS_A_SECOND: u64 = 134;
const PINGS_AT_ONCE: u64 = 18;
/// Interval of the test pings. A rate-limited subscriber sends them for at least `PING_DURATION`.
const PING_INTERVAL_US: u64 = 1_000;
const PINGS_TIMEOUT: Duration = Duration::from_secs(60);
const PING_DURATION: Duration = Duration::from_secs(3);
/// Maximum number of new subscribers that dial, one at a time, during the change.
const NEWCOMERS: u32 = 10_000;

fn new_rates(program: &Path, subscribers: u32) -> Result<()> {
    let accept = |request: &Request| vec![request.reply(Code::ACCESS_ACCEPT, |_| {})];
    let radius = Server::start(accept)?;
    let port = unused_port().map_err(|error| Error::io("port", error))?;
    let target = SocketAddr::from(([127, 0, 0, 1], port));
    let sections = server(radius.port, 0, SECRET, "") + &coa_sections(port, SECRET);
    let fixture = RadiusFixture::open_with_pool(program, "100.64.0.0/10", &sections)?;
    let mut lines = connect_subscribers(&fixture, subscribers)?;
    let (mut neighbour, _) = fixture.expect_up("neighbour")?;
    ping(&mut neighbour)?;
    send_coa_requests(&fixture, target, subscribers)?;
    check_rates(&fixture)?;
    check_traffic(&fixture, &mut lines, &mut neighbour)
}

/// Has `radclient` send one CoA-Request per subscriber from a file, and checks that all are acknowledged.
fn send_coa_requests(fixture: &RadiusFixture, target: SocketAddr, subscribers: u32) -> Result<()> {
    let file = fixture.node.directory().join("orders");
    let requests = build_coa_requests(&fixture.node.sessions()?)?.join("\n\n");
    fs::write(&file, requests).map_err(|error| Error::io("orders", error))?;
    let mut radclient = freeradius::radclient(None)?;
    radclient.args(["-s", "-t", "3", "-r", "4", "-p", CONCURRENT_REQUESTS, "-f"]);
    radclient.arg(&file).args([&target.to_string(), "coa", SECRET]);
    let pid = fixture.node.daemon.pid().unwrap_or_default();
    let (used, start) = (CpuTime::now(pid)?, Instant::now());
    let (output, called) = std::thread::scope(|scope| {
        let ordering = scope.spawn(|| run_captured(&mut radclient, TIMESTAMP_WINDOW));
        let called = call_meanwhile(fixture, &ordering);
        (ordering.join().expect("no thread panic"), called)
    });
    let ((_, output), called, elapsed) = (output, called?, start.elapsed().as_secs_f64());
    let used = CpuTime::now(pid)?.since(used);
    println!(
        "    {subscribers} CoA requests in {elapsed:.1} s, {:.0} per second; {:.1} s of the node's CPU time; \
         {called} calls came up meanwhile",
        f64::from(subscribers) / elapsed,
        used.user + used.system
    );
    let summary = output.find("Packet summary").map_or(&*output, |at| &output[at..]);
    let mut lines = summary.lines().filter_map(|line| line.split_once(':'));
    let accepted = lines.find(|(what, _)| what.trim() == "Accepted");
    let accepted = accepted.and_then(|(_, count)| count.trim().parse().ok());
    fixture.expect(accepted == Some(subscribers), || {
        format!("radclient's summary of {subscribers} CoA requests: {summary}")
    })
}

/// Checks that each targeted session has its new rate limits, and that other sessions have none.
fn check_rates(fixture: &RadiusFixture) -> Result<()> {
    let has_own_rate = |session: &SessionInfo| {
        let rates = (session.rate_up_bits_per_second, session.rate_down_bits_per_second);
        rates == rate_down(&session.user).map_or((0, 0), |down| (RATE_UP, down))
    };
    let sessions = fixture.node.sessions()?;
    let wrong = sessions.iter().find(|session| !has_own_rate(session));
    fixture.expect(wrong.is_none(), || format!("wrong rate limits: {wrong:?}"))
}

/// Checks that no session was lost, that the new rate limit is enforced, and that an unrelated subscriber is
/// not limited.
fn check_traffic(fixture: &RadiusFixture, lines: &mut Simulator, neighbour: &mut Simulator) -> Result<()> {
    let start = Instant::now();
    ping(lines)?;
    std::thread::sleep(PING_DURATION);
    // The allowance grows with the time, so a slow machine cannot exceed it.
    let allowed = || PINGS_AT_ONCE + PINGS_A_SECOND * (start.elapsed().as_secs() + 1);
    let all = lines.wait_until("more pings than the rate limit allows", PINGS_TIMEOUT, |report| {
        report.pings_sent > allowed() && report.pings_answered > 0
    })?;
    let most = allowed();
    fixture.expect(all.pings_answered <= most, || {
        format!("the rate limit allows at most {most} answers: {all:?}")
    })?;
    let other = neighbour.wait_until("more answers without a rate limit", PINGS_TIMEOUT, |report| {
        report.pings_answered > allowed()
    })?;
    for report in [&all, &other] {
        let disturbed = report.sessions_lost + report.sessions_renegotiated + report.tunnels_lost;
        fixture.expect(disturbed == 0, || format!("sessions were disturbed: {report:?}"))?;
    }
    println!(
        "    {} of another subscriber's {} pings were answered meanwhile; the longest gap was {} ms",
        other.pings_answered, other.pings_sent, other.longest_gap_ms
    );
    Ok(())
}

/// Connects the subscribers `line0`, `line1` and so on.
fn connect_subscribers(fixture: &RadiusFixture, subscribers: u32) -> Result<Simulator> {
    let plan = LoadGeneratorConfig {
        target: fixture.node.daemon.address(),
        lacs: 10,
        tunnels: TUNNELS,
        sessions: subscribers,
        user: "line%".into(),
        authentication: AllowedAuthMethods::Pap,
        ..LoadGeneratorConfig::default()
    };
    let mut lines = Simulator::start_thread(&plan)?;
    lines.dial(subscribers, Some(1_000))?;
    lines.wait_until("all sessions are up", SETUP_TIMEOUT, |report| {
        report.sessions_open == u64::from(subscribers)
    })?;
    Ok(lines)
}

/// Returns the unique downstream rate of a `lineN` user in bit/s, or `None` for other users.
fn rate_down(user: &str) -> Option<u64> {
    let number: u64 = user.strip_prefix("line")?.parse().ok()?;
    Some(1_000_000 + number * 1_000)
}

/// Builds a request for each `lineN` session. They identify the session alternately by User-Name and
/// Acct-Session-Id, as ISP tools do.
fn build_coa_requests(sessions: &[SessionInfo]) -> Result<Vec<String>> {
    let of_session = |(at, session): (usize, &SessionInfo)| {
        let rate = rate_down(&session.user)?;
        let selector = match at % 2 {
            0 => format!("User-Name={}", session.user),
            _ => format!("Acct-Session-Id={}", session.acct_session_id),
        };
        let rates = format!("WISPr-Bandwidth-Max-Up={RATE_UP},WISPr-Bandwidth-Max-Down={rate}");
        Some(radclient::with_timestamp(&format!("{selector},{rates}")))
    };
    sessions.iter().enumerate().filter_map(of_session).collect()
}

/// Starts continuous pings from the first subscriber.
fn ping(simulator: &mut Simulator) -> Result<()> {
    let command =
        Command::Ping { interval_ms: 0, host: None, fast_sessions: 1, fast_interval_us: PING_INTERVAL_US };
    simulator.request(&command).map(drop).map_err(Error::unmet)
}

/// Places new calls one at a time until `radclient` has finished. Returns their number.
fn call_meanwhile<T>(fixture: &RadiusFixture, ordering: &ScopedJoinHandle<'_, T>) -> Result<u32> {
    let mut new_calls = fixture.subscribers(NEWCOMERS, "new%", "secret", AllowedAuthMethods::Pap)?;
    let mut calls = 0;
    while calls < NEWCOMERS && !ordering.is_finished() {
        let session = dial(&mut new_calls)?;
        fixture.expect(session.state == SessionState::Open, || {
            format!("a new call did not come up: {session:?}")
        })?;
        calls += 1;
    }
    Ok(calls)
}
