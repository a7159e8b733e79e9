//! Tests real clients that redial after a hang-up or a power loss.

use std::time::Duration;

use holdfast_host::{Result, wait};
use holdfast_lab::dialup::{DialupSettings, PppInterface, Xl2tpdClient};
use holdfast_lab::error::expect_that;
use holdfast_lab::image::Image;
use holdfast_lab::server::{FIXED_ADDRESS, FIXED_USER, PASSWORD, Server, Settings};
use holdfast_lab::{LNS_ADDRESS, Lab};

use super::{connect, ping_host_behind, subscriber, with_daemon_log};

const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn hang_up(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let server = Server::start(&lab, &Settings::default())?;
    let guest = lab.boot_guest()?;
    let (mut client, _) = connect(&guest, &server, &subscriber(0))?;
    with_daemon_log(&server, ping_host_behind(&guest))?;
    with_daemon_log(&server, client.hang_up())?;
    expect_sessions(&server, 0)?;
    client.dial()?;
    with_daemon_log(&server, client.wait_up())?;
    with_daemon_log(&server, ping_host_behind(&guest))?;
    expect_sessions(&server, 1)
}

/// Checks that the stale tunnel and session do not block a redial. The daemon removes them when it detects
/// that they are dead.
pub(crate) fn power_loss(image: &Image) -> Result<()> {
    redial_after_power_loss(image, &subscriber(0)).map(drop)
}

/// Checks that a user with a static address gets it again: the new session replaces the stale one.
pub(crate) fn power_loss_with_static_address(image: &Image) -> Result<()> {
    let interface = redial_after_power_loss(image, &DialupSettings::new(LNS_ADDRESS, FIXED_USER, PASSWORD))?;
    expect_that(interface.local == FIXED_ADDRESS, || format!("{FIXED_ADDRESS} expected: {interface:?}"))
}

/// Cuts the client's power, and redials at once with the same address, port and user. A second guest, booted
/// in advance, does the redial, because booting is slow.
fn redial_after_power_loss(image: &Image, dialup: &DialupSettings) -> Result<PppInterface> {
    let lab = Lab::build(image)?;
    // Without keepalives, the stale session is still there when the client dials, however slow the machine is.
    let server = Server::start(&lab, &Settings { keepalives: false, ..Settings::default() })?;
    let mut vanishing = lab.boot_guest()?;
    let mut guest = lab.boot_guest()?;
    connect(&vanishing, &server, dialup)?;
    with_daemon_log(&server, ping_host_behind(&vanishing))?;

    vanishing.cut_power();
    guest.take_address(vanishing.address)?;
    let mut client = Xl2tpdClient::start(&guest, dialup)?;
    expect_sessions(&server, 1)?;
    client.dial()?;
    let interface = with_daemon_log(&server, client.wait_up())?;
    with_daemon_log(&server, ping_host_behind(&guest))?;
    client.expect_undisturbed()?;
    let matching =
        server.sessions()?.into_iter().filter(|session| session.address == Some(interface.local.to_string()));
    expect_that(matching.count() == 1, || format!("one session with {} expected", interface.local))?;
    Ok(interface)
}

/// Waits until the daemon has `count` sessions.
fn expect_sessions(server: &Server, count: usize) -> Result<()> {
    wait::wait_for(
        &format!("{count} sessions"),
        RELEASE_TIMEOUT,
        || server.sessions(),
        |all| all.len() == count,
    )
    .map(drop)
}
