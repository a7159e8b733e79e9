//! Tests PPP authentication and tunnel authentication with a real client.

use std::time::Duration;

use holdfast_host::wait;
use holdfast_host::{Error, Result};
use holdfast_lab::Lab;
use holdfast_lab::dialup::Xl2tpdClient;
use holdfast_lab::error::expect_that;
use holdfast_lab::image::Image;
use holdfast_lab::server::{Server, Settings};

use super::{connect, ping_host_behind, subscriber, with_daemon_log};

/// How long a refusal may take.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(15);
const SECRET: &str = "between the two of us";

pub(super) fn pap(image: &Image) -> Result<()> {
    authenticated_by(image, &["pap"], "<auth pap>")
}

pub(crate) fn chap(image: &Image) -> Result<()> {
    authenticated_by(image, &["chap-md5"], "<auth chap MD5>")
}

pub(crate) fn ms_chap_v2(image: &Image) -> Result<()> {
    authenticated_by(image, &["ms-chap-v2"], "<auth chap MS-v2>")
}

/// Dials a server that allows only one method, and checks that pppd logs that method.
fn authenticated_by(image: &Image, auth: &'static [&'static str], in_log: &str) -> Result<()> {
    let lab = Lab::build(image)?;
    let server = Server::start(&lab, &Settings { auth, ..Settings::default() })?;
    let guest = lab.boot_guest()?;
    let (client, _) = connect(&guest, &server, &subscriber(0))?;
    expect_that(client.count_in_ppp_log(in_log) > 0, || {
        format!("no {in_log} in pppd's log\n{}", client.logs())
    })?;
    with_daemon_log(&server, ping_host_behind(&guest))?;
    wait_until("pppd has answered a probe", || {
        let session = server.sessions().unwrap_or_default().pop().unwrap_or_default();
        let shown = server.json::<serde_json::Value>(&["session", &session.user]).unwrap_or_default();
        shown["diagnosis"]["quality"]["recent"]["replies"].as_u64() > Some(0)
    })
}

pub(crate) fn wrong_password(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let server = Server::start(&lab, &Settings::default())?;
    let guest = lab.boot_guest()?;
    let mut dialup = subscriber(0);
    dialup.password = "wrong".into();
    let mut client = Xl2tpdClient::start(&guest, &dialup)?;
    client.dial()?;
    with_daemon_log(&server, wait_for_log(&client, "pppd.log", "CHAP authentication failed"))?;
    wait_until("no session is left", || server.sessions().is_ok_and(|sessions| sessions.is_empty()))
}

pub(crate) fn secret_right(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let server = Server::start(&lab, &Settings { secret: Some(SECRET), ..Settings::default() })?;
    let guest = lab.boot_guest()?;
    let mut dialup = subscriber(0);
    dialup.secret = Some(SECRET.into());
    dialup.challenge = true;
    connect(&guest, &server, &dialup)?;
    with_daemon_log(&server, ping_host_behind(&guest))
}

/// The client sends no challenge, so the server must detect the wrong secret.
pub(crate) fn secret_wrong(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let server = Server::start(&lab, &Settings { secret: Some(SECRET), ..Settings::default() })?;
    let guest = lab.boot_guest()?;
    let mut dialup = subscriber(0);
    dialup.secret = Some("another".into());
    let mut client = Xl2tpdClient::start(&guest, &dialup)?;
    client.dial()?;
    // xl2tpd writes this when a StopCCN reaches it.
    with_daemon_log(&server, wait_for_log(&client, "xl2tpd.log", "Connection closed to"))?;
    let up = guest.run("ip link show ppp0")?.status == 0;
    expect_that(!up, || "the client came up with a wrong tunnel secret".to_owned())?;
    let log = server.log().to_lowercase();
    let why = log.lines().any(|line| line.contains("secret") || line.contains("challenge response"));
    expect_that(why, || format!("the daemon's log does not say that the secret is wrong:\n{}", server.log()))
}

/// Waits until pppd logs an authentication failure for `method`.
pub(crate) fn wait_for_refusal(client: &Xl2tpdClient, method: &str) -> Result<()> {
    let text = match method {
        "pap" => "PAP authentication failed",
        _ => "CHAP authentication failed",
    };
    wait_for_log(client, "pppd.log", text)
}

/// Waits until a log of the client contains a text.
fn wait_for_log(client: &Xl2tpdClient, file: &str, text: &str) -> Result<()> {
    wait_until(&format!("{text:?} in the client's {file}"), || client.guest.read(file).contains(text))
        .map_err(|error| Error::unmet(format!("{error}\n{}", client.logs())))
}

/// Waits for a condition.
fn wait_until(what: &str, holds: impl Fn() -> bool) -> Result<()> {
    wait::wait_until(what, REFUSAL_TIMEOUT, || Ok(holds()))
}
