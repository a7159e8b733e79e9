//! Tests that one subscriber's address conflict does not affect other subscribers.
//!
//! All subscribers dial at once on one tunnel. RADIUS assigns conflicting addresses to some, and the pool
//! hands out addresses that only the session table records as in use.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use holdfast_aaa::radius::{Builder, Code};
use holdfast_api::InjectedFault;
use holdfast_host::{Error, Result};
use holdfast_lab::load_generator::{AllowedAuthMethods, SessionReport, SessionState};
use holdfast_lab::node_api;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::Test;
use super::fixture::{RadiusFixture, server};
use super::mock_server::{Request, SECRET, Server};

pub(super) const TESTS: &[Test] = &[Test {
    name: "a conflicting RADIUS record does not affect other subscribers",
    run: conflicts_are_isolated,
}];

/// Number of subscribers that are online before the others dial.
const FIRST: u32 = 8;
/// Number of those subscribers' addresses that fault injection marks as free in the pool.
const FORGOTTEN: usize = 4;
/// Total number of subscribers. It exceeds the size of the /27 pool.
const ALL: u32 = 40;
const TIMEOUT: Duration = Duration::from_secs(60);

fn conflicts_are_isolated(program: &Path) -> Result<()> {
    (1..=3).try_for_each(|seed| dial_at_once(program, seed))
}

fn dial_at_once(program: &Path, seed: u64) -> Result<()> {
    let script = move |request: &Request| {
        let number: u32 = request.user.parse().unwrap_or_default();
        vec![request.reply(Code::ACCESS_ACCEPT, |builder| {
            if has_bad_record(number) {
                write_bad_record(builder, &mut StdRng::seed_from_u64(seed << 32 | u64::from(number)));
            }
        })]
    };
    let radius = Server::start(script)?;
    let fixture =
        RadiusFixture::open_for_faults(program, "100.64.0.0/27", &server(radius.port, 0, SECRET, ""))?;
    let mut simulator = fixture.subscribers(ALL, "%", "secret", AllowedAuthMethods::Pap)?;
    simulator.dial(FIRST, None)?;
    simulator
        .wait_until("the first subscribers", TIMEOUT, |report| report.sessions_open == u64::from(FIRST))?;
    let sessions = simulator.sessions()?;
    for address in sessions.iter().filter_map(|session| session.address).take(FORGOTTEN) {
        node_api::inject(&fixture.node.socket(), InjectedFault::ForgetAddress(address))
            .map_err(Error::unmet)?;
    }
    simulator.dial(ALL - FIRST, None)?;
    simulator.wait_until("call setup to finish", TIMEOUT, |report| {
        report.sessions_asked >= u64::from(ALL) && report.sessions_pending == 0
    })?;
    check_sessions(&fixture, &simulator.sessions()?)
}

/// Checks that there is at most one extra LCP negotiation per session that the table rejected, that
/// subscribers with valid records are unaffected, and that the tunnel did not restart.
fn check_sessions(fixture: &RadiusFixture, sessions: &[SessionReport]) -> Result<()> {
    let refused = fixture.counter("sessions_refused_total")?;
    fixture.expect(refused > 0, || "the session table refused no address".into())?;
    let open = |session: &&SessionReport| session.state == SessionState::Open;
    let once = sessions[0].lcp_requests;
    let restarted = sessions.iter().filter(open);
    let restarted: u32 = restarted.map(|session| session.lcp_requests.abs_diff(once)).sum();
    fixture.expect(u64::from(restarted) <= refused * u64::from(once), || {
        format!("{restarted} sessions restarted for {refused} refusals: {sessions:?}")
    })?;
    // The last ones find the pool empty.
    let came_late = |session: &SessionReport| {
        let reason = session.reason.as_deref().unwrap_or_default();
        reason.to_lowercase().contains("no address available")
    };
    let mut valid = sessions.iter().filter(|session| !has_bad_record(session.subscriber));
    let affected = valid.find(|session| !open(session) && !came_late(session));
    fixture.expect(affected.is_none(), || {
        format!("subscribers with a valid record were affected: {affected:?}")
    })?;
    let restarts = fixture.counter("tunnel_rebirths_total")?;
    fixture.expect(restarts == 0, || format!("the tunnel was restarted {restarts} times"))
}

fn has_bad_record(number: u32) -> bool {
    number >= FIRST && number.is_multiple_of(3)
}

fn write_bad_record(builder: &mut Builder, rng: &mut StdRng) {
    const ADDRESS: u8 = 8;
    const LINK: u8 = 97;
    const DELEGATED: u8 = 123;
    let net = |text: &str| text.parse().expect("a prefix");
    match rng.random_range(0..6) {
        0 => builder.ipv4(ADDRESS, Ipv4Addr::new(198, 51, 100, 7)),
        1 => builder.ipv4(ADDRESS, Ipv4Addr::new(100, 64, 0, 2)),
        2 => builder.prefix(LINK, net("2001:db8:5:1::/64")).prefix(DELEGATED, net("2001:db8:5::/56")),
        3 => builder.prefix(DELEGATED, net("2001:db8:5::/48")),
        4 => builder.prefix(LINK, net("2001:db8:5:2::/64")),
        _ => builder.text(22, "0.0.0.0/0 0.0.0.0 1"),
    };
}
