//! Tests a real pppd that FreeRADIUS authenticates.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use holdfast_host::{Error, Result};
use holdfast_lab::dialup::{DialupSettings, Xl2tpdClient};
use holdfast_lab::error::expect_that;
use holdfast_lab::freeradius::{FreeRadius, SECRET};
use holdfast_lab::image::Image;
use holdfast_lab::server::{Server, Settings};
use holdfast_lab::{LNS_ADDRESS, Lab};

use super::traffic::ping_from_behind;
use super::{connect, ping_host_behind, with_daemon_log};

const ADDRESS: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 77);
const PASSWORD: &str = "known to RADIUS alone";

pub(super) fn pap(image: &Image) -> Result<()> {
    authenticated_by_radius(image, &["pap"], "<auth pap>")
}

pub(crate) fn chap(image: &Image) -> Result<()> {
    authenticated_by_radius(image, &["chap-md5"], "<auth chap MD5>")
}

pub(crate) fn ms_chap_v2(image: &Image) -> Result<()> {
    authenticated_by_radius(image, &["ms-chap-v2"], "<auth chap MS-v2>")
}

/// Dials with the right and with a wrong password. The server allows only one method, which pppd must log.
fn authenticated_by_radius(image: &Image, auth: &'static [&'static str], in_log: &str) -> Result<()> {
    let lab = Lab::build(image)?;
    let users = format!("zoe Cleartext-Password := \"{PASSWORD}\"\n    Framed-IP-Address = {ADDRESS}\n");
    let radius = FreeRadius::start_in(&lab.lns, &users)?;
    let sections = format!("[[radius]]\naddress = \"127.0.0.1\"\nsecret = \"{SECRET}\"\n");
    let server = Server::start(&lab, &Settings { auth, sections, ..Settings::default() })?;
    let guest = lab.boot_guest()?;
    let dialup = DialupSettings::new(LNS_ADDRESS, "zoe", PASSWORD);
    let connected = connect(&guest, &server, &dialup);
    let (client, interface) =
        connected.map_err(|error| Error::unmet(format!("{error}\n-- FreeRADIUS\n{}", radius.log())))?;
    expect_that(client.count_in_ppp_log(in_log) > 0, || {
        format!("no {in_log} in pppd's log\n{}", client.logs())
    })?;
    expect_that(interface.local == ADDRESS, || format!("the address of the Accept: {interface:?}"))?;
    with_daemon_log(&server, ping_host_behind(&guest))?;
    let other_guest = lab.boot_guest()?;
    let mut client = Xl2tpdClient::start(&other_guest, &DialupSettings::new(LNS_ADDRESS, "zoe", "guessed"))?;
    client.dial()?;
    with_daemon_log(&server, super::authentication::wait_for_refusal(&client, auth[0]))
}

/// A host behind the subscriber, within the Access-Accept's Framed-Route.
const HOST: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 70);
const PRODUCT: &str = "    Framed-Route = \"192.0.2.64/28 0.0.0.0 1\",\n    WISPr-Bandwidth-Max-Up = 2000000,\n\
                           \x20   WISPr-Bandwidth-Max-Down = 8000000,\n    Session-Timeout = 12\n";
/// Timeout for the end of the session, and for its Stop record.
const END_TIMEOUT: Duration = Duration::from_secs(60);

/// Checks the Framed-Route, rate limits and Session-Timeout of an Access-Accept.
pub(crate) fn route_rates_and_timeout(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let users = format!("zoe Cleartext-Password := \"{PASSWORD}\"\n{PRODUCT}");
    let radius = FreeRadius::start_in(&lab.lns, &users)?;
    let sections = format!("[[radius]]\naddress = \"127.0.0.1\"\nsecret = \"{SECRET}\"\n");
    let server = Server::start(&lab, &Settings { sections, ..Settings::default() })?;
    let guest = lab.boot_guest()?;
    let (client, _) = connect(&guest, &server, &DialupSettings::new(LNS_ADDRESS, "zoe", PASSWORD))?;
    guest.check(&format!("ip addr add {HOST}/32 dev lo"))?;
    with_daemon_log(&server, ping_from_behind(&lab, image, &format!("-c 3 -i 0.2 -W 2 {HOST}")).map(drop))?;
    let sessions = server.sessions()?;
    let rates: Vec<_> = sessions
        .iter()
        .map(|session| (session.rate_up_bits_per_second, session.rate_down_bits_per_second))
        .collect();
    expect_that(rates == [(2_000_000, 8_000_000)], || format!("{sessions:?}"))?;
    // These pings exceed the burst size, so some are queued, but all should arrive.
    let flood = format!("-c 40 -i 0.002 -s 1000 -W 5 {HOST}");
    with_daemon_log(&server, ping_from_behind(&lab, image, &flood).map(drop))?;
    with_daemon_log(&server, client.wait_down(END_TIMEOUT))?;
    let deadline = Instant::now() + END_TIMEOUT;
    loop {
        let records = radius.accounting();
        let stop = records.iter().find(|record| record["Acct-Status-Type"] == "Stop");
        if let Some(stop) = stop {
            let cause = stop.get("Acct-Terminate-Cause").map(String::as_str);
            return expect_that(cause == Some("Session-Timeout"), || format!("the Stop: {stop:?}"));
        }
        expect_that(Instant::now() < deadline, || {
            format!("no Stop in\n{}\n{}", radius.records(), server.log())
        })?;
        std::thread::sleep(Duration::from_millis(100));
    }
}
