//! Tests a CPE that redials after a power loss while its stale session still exists, with a RADIUS server
//! that allows one session per user.

use std::collections::BTreeSet;
use std::path::Path;

use holdfast_aaa::radius::{Code, Packet};
use holdfast_config::radius_attributes::dictionary::attribute;
use holdfast_host::Result;
use holdfast_lab::load_generator::{AllowedAuthMethods, Command, HangUpMethod, SessionState};

use super::Test;
use super::fixture::{RadiusFixture, dial, server};
use super::mock_server::{Reply, Request, SECRET, Server};

pub(super) const TESTS: &[Test] = &[Test {
    name: "a redial logs in at once, but another caller cannot displace a live session",
    run: redial,
}];

const START: u32 = 1;
const STOP: u32 = 2;

/// Starts a server that rejects users with a Start record but no Stop.
fn single_session_server() -> Result<Server> {
    let mut online = BTreeSet::new();
    Server::start(move |request: &Request| vec![answer(&mut online, request)])
}

fn answer(online: &mut BTreeSet<String>, request: &Request) -> Reply {
    let packet = Packet::parse(&request.octets).expect("a verified request");
    if packet.code() == Code::ACCESS_REQUEST {
        return match online.contains(&request.user) {
            true => request.reply(Code::ACCESS_REJECT, |b| _ = b.text(18, "already logged in")),
            false => request.reply(Code::ACCESS_ACCEPT, |_| {}),
        };
    }
    let status = packet.first(attribute::ACCT_STATUS_TYPE);
    match status.and_then(|status| status.u32().ok()) {
        Some(START) => _ = online.insert(request.user.clone()),
        Some(STOP) => _ = online.remove(&request.user),
        _ => {}
    }
    request.reply(Code::ACCOUNTING_RESPONSE, |_| {})
}

fn redial(program: &Path) -> Result<()> {
    let radius = single_session_server()?;
    let fixture = RadiusFixture::open(program, &server(radius.port, radius.port, SECRET, ""))?;
    let (mut ada, first) = fixture.expect_up("ada")?;
    fixture.expect(first.state == SessionState::Open, || format!("{first:?}"))?;
    ada.request(&Command::HangUp { from: 0, sessions: None, by: HangUpMethod::PowerLoss })?;
    let again = dial(&mut ada)?;
    fixture.expect(again.state == SessionState::Open, || format!("after the loss of power: {again:?}"))?;
    fixture.expect(fixture.counter("redials_settled_total")? == 1, || "it is counted".into())?;
    // A second login on the same line must fail while the first CPE still responds.
    let duplicate = fixture.dial("ada", "secret", AllowedAuthMethods::Pap)?.1;
    let reason = duplicate.reason.clone().unwrap_or_default();
    fixture.expect(reason.contains("already logged in"), || format!("{duplicate:?}"))?;
    let sessions = ada.sessions()?;
    fixture.expect(sessions[0].state == SessionState::Open, || {
        format!("the live session stays up: {sessions:?}")
    })
}
