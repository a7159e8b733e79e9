//! Tests a login storm against a slow RADIUS server. It uses the real daemon, at a tenth of the scale of the
//! RADIUS client's unit tests.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use holdfast_aaa::radius::Code;
use holdfast_host::Result;
use holdfast_lab::load_generator::AllowedAuthMethods;

use super::Test;
use super::fixture::{RadiusFixture, server};
use super::mock_server::{Request, SECRET, Server};

pub(super) const TESTS: &[Test] = &[Test {
    name: "4,000 simultaneous logins against a server that answers 300 requests per second",
    run: after_an_outage,
}];

const LINES: u32 = 4_000;
const BETWEEN_ANSWERS: Duration = Duration::from_micros(3_333);
/// A login timeout so short that most subscribers must redial.
const LOGIN_TIMEOUT_CONFIG: &str = "[aaa]\npatience = \"8s\"\n";
/// Not a performance requirement. It only ends the test if a subscriber never connects.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Delay before a rejected CPE redials.
const REDIAL: Duration = Duration::from_millis(500);

fn after_an_outage(program: &Path) -> Result<()> {
    let answers = Arc::new(AtomicU32::new(0));
    let counted = answers.clone();
    let radius = Server::start(move |request: &Request| {
        if request.repeats > 0 {
            return Vec::new();
        }
        counted.fetch_add(1, Ordering::Relaxed);
        vec![request.reply(Code::ACCESS_ACCEPT, |_| {}).after(BETWEEN_ANSWERS)]
    })?;
    let sections = server(radius.port, 0, SECRET, "") + LOGIN_TIMEOUT_CONFIG;
    let fixture = RadiusFixture::open_with_pool(program, "100.64.0.0/18", &sections)?;
    let mut lines = fixture.subscribers(LINES, "line%", "secret", AllowedAuthMethods::Pap)?;
    let start = Instant::now();
    loop {
        let report = lines.report()?;
        let up = u32::try_from(report.sessions_open).unwrap_or(0);
        if up == LINES {
            break;
        }
        fixture.expect(start.elapsed() < TIMEOUT, || format!("{up} of {LINES} lines are up: {report:?}"))?;
        let pending = u32::try_from(report.sessions_pending).unwrap_or(0);
        lines.dial(LINES - up - pending.min(LINES - up), None)?;
        std::thread::sleep(REDIAL);
    }
    let (answers, lost) = (answers.load(Ordering::Relaxed), fixture.counter("radius_server_lost_total")?);
    let users: BTreeSet<Vec<u8>> = radius.requests().into_iter().collect();
    // If the host pauses, the requests under way miss their login's timeout. An overrun server wastes thousands of answers.
    fixture.expect((LINES..=LINES + LINES / 100).contains(&answers) && lost == 0, || {
        format!(
            "{LINES} lines took {answers} answers to {} requests, and the server was declared dead {lost} \
             times",
            users.len()
        )
    })
}
