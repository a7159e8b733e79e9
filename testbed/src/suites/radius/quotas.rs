//! Tests a prepaid data volume whose balance FreeRADIUS keeps with `sqlcounter`.

use std::path::Path;
use std::time::Duration;

use holdfast_host::Result;
use holdfast_host::wait;
use holdfast_lab::freeradius::FreeRadius;

use super::Test;
use super::accounting::{PING_OCTETS, hang_up, octets_of, ping, wait_for_record};
use super::fixture::RadiusFixture;

pub(super) const TESTS: &[Test] = &[Test {
    name: "freeradius: a quota from sqlcounter ends the session, and the next login gets the rest",
    run: prepaid_volume,
}];

const SMALL: u64 = 6_000;
const LARGE: u64 = 10 << 32;
const TIMEOUT: Duration = Duration::from_secs(120);

fn prepaid_volume(program: &Path) -> Result<()> {
    let user = |name, bytes| format!("{name} Cleartext-Password := \"secret\", Max-Volume := {bytes}\n\n");
    let radius = FreeRadius::start_with_sqlcounter(&(user("q-small", SMALL) + &user("q-large", LARGE)))?;
    let fixture = RadiusFixture::for_freeradius(program, &radius, "")?;
    use_up(&fixture, &radius)?;
    wait_for_accounting(&fixture, 1)?;
    fixture.expect_refused("q-small", "maximum")?;

    let (mut first, _) = fixture.expect_up("q-large")?;
    expect_limit(&fixture, LARGE)?;
    let used = 2 * PING_OCTETS * ping(&mut first)?;
    hang_up(&mut first)?;
    wait_for_accounting(&fixture, 2)?;
    let _second = fixture.expect_up("q-large")?;
    expect_limit(&fixture, LARGE - used)
}

fn use_up(fixture: &RadiusFixture, radius: &FreeRadius) -> Result<()> {
    let (mut line, _) = fixture.expect_up("q-small")?;
    line.ping_every(10, None)?;
    let stop = wait_for_record(radius, "Stop")?;
    let delivered = 2 * PING_OCTETS * line.report()?.pings_answered;
    let billed = octets_of(&stop, "Input")? + octets_of(&stop, "Output")?;
    let is_right = stop["Acct-Terminate-Cause"] == "Session-Timeout" && billed >= delivered.max(SMALL);
    fixture.expect(is_right, || format!("the Stop bills {delivered} bytes: {stop:?}"))?;
    fixture.expect_logged(&["subscriber offline", "the quota is used up"])
}

/// Waits until the server has confirmed the Start and Stop of this many sessions.
fn wait_for_accounting(fixture: &RadiusFixture, sessions: u64) -> Result<()> {
    let delivered = || fixture.counter("accounting_delivered_total");
    wait::wait_for("the Stop is confirmed", TIMEOUT, delivered, |count| *count >= 2 * sessions).map(drop)
}

fn expect_limit(fixture: &RadiusFixture, bytes: u64) -> Result<()> {
    let sessions = fixture.node.sessions()?;
    let quotas = sessions.iter().filter_map(|session| session.quota.as_ref());
    let limits = Vec::from_iter(quotas.map(|quota| quota.limits[0].limit_bytes));
    fixture.expect(limits == [bytes], || format!("a quota of {bytes} bytes: {sessions:?}"))
}
