//! Tests a walled garden with a real client. FreeRADIUS applies the filter at login, and CoA requests remove
//! and restore it.

use std::net::SocketAddr;
use std::time::Duration;

use holdfast_host::Result;
use holdfast_lab::dialup::DialupSettings;
use holdfast_lab::error::expect_that;
use holdfast_lab::freeradius::{FreeRadius, SECRET};
use holdfast_lab::guest::Guest;
use holdfast_lab::image::Image;
use holdfast_lab::server::{Server, Settings};
use holdfast_lab::tcp_transfer::TransferServer;
use holdfast_lab::{CORE_HOST_ADDRESS, LNS_ADDRESS, Lab, radclient};

use super::{connect, ping_host_behind, with_daemon_log};

const PASSWORD: &str = "unpaid";
const PORTAL: &str = "http://portal.example.net/pay";
const COA: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 3799);
const OCTETS: usize = 100_000;
const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) fn toggled_by_coa(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let users = format!("zoe Cleartext-Password := \"{PASSWORD}\"\n    Filter-Id = \"garden\"\n");
    let _radius = FreeRadius::start_in(&lab.lns, &users)?;
    let mut server = Server::start(&lab, &Settings { sections: sections(), ..Settings::default() })?;
    let guest = lab.boot_guest()?;
    let (client, _) = connect(&guest, &server, &DialupSettings::new(LNS_ADDRESS, "zoe", PASSWORD))?;
    with_daemon_log(&server, expect_inside(&lab, &guest))?;
    set_filter_by_coa(&lab, "open")?;
    with_daemon_log(&server, ping_host_behind(&guest))?;
    let page = http_get(&guest)?;
    expect_that(!page.contains("Location"), || {
        format!("still redirected after leaving the walled garden: {page}")
    })?;
    set_filter_by_coa(&lab, "garden")?;
    with_daemon_log(&server, expect_inside(&lab, &guest))?;
    server.kill();
    server.resume()?;
    with_daemon_log(&server, expect_inside(&lab, &guest))?;
    client.expect_undisturbed()
}

/// Returns the configuration. The filter `garden` permits only the high TCP ports of the core host, and
/// `open` permits everything.
fn sections() -> String {
    format!(
        "[[radius]]\naddress = \"127.0.0.1\"\nsecret = \"{SECRET}\"\n\
         [coa]\nlisten = [\"{COA}\"]\n[[coa_client]]\naddress = \"127.0.0.1\"\nsecret = \"{SECRET}\"\n\
         [[filter]]\nname = \"garden\"\nportal = \"{PORTAL}\"\n\
         rules = [\"permit both tcp from any to {CORE_HOST_ADDRESS} 1024-65535\"]\n\
         [[filter]]\nname = \"open\"\nrules = []\n"
    )
}

fn set_filter_by_coa(lab: &Lab, filter: &str) -> Result<()> {
    let attributes = format!("User-Name=zoe,Filter-Id={filter}");
    let reply = radclient::send_request(Some(&lab.lns), COA, "coa", &attributes, SECRET)?;
    expect_that(reply.contains("Received CoA-ACK"), || format!("{filter}: {reply}"))
}

/// Checks that permitted destinations are reachable, that HTTP is redirected to the portal, and that other
/// traffic is rejected.
fn expect_inside(lab: &Lab, guest: &Guest) -> Result<()> {
    let ping = guest.start(&format!("ping -c 2 -i 0.2 -W 2 {CORE_HOST_ADDRESS}"))?;
    let ping = guest.finish(ping, TIMEOUT)?;
    expect_that(ping.status != 0 && ping.stdout.contains("Packet filtered"), || {
        format!("a ping out of the garden: {ping:?}")
    })?;
    let page = http_get(guest)?;
    expect_that(
        page.starts_with("HTTP/1.1 302 Found") && page.contains(&format!("Location: {PORTAL}\r\n")),
        || format!("asked for a page, and got {page:?}"),
    )?;
    let source = TransferServer::source(lab, OCTETS)?;
    let script = format!("nc {CORE_HOST_ADDRESS} {} </dev/null | md5sum", source.port);
    let seen = guest.finish(guest.start(&script)?, TIMEOUT)?.stdout;
    let sent = source.checksum()?;
    expect_that(seen.starts_with(&sent), || format!("sent {sent}, the client saw {seen}"))
}

/// Sends an HTTP request and returns the response.
fn http_get(guest: &Guest) -> Result<String> {
    let request = "GET /news HTTP/1.1\\r\\nHost: example.org\\r\\n\\r\\n";
    let script = format!("printf '{request}' | nc -w 5 {CORE_HOST_ADDRESS} 80");
    Ok(guest.finish(guest.start(&script)?, TIMEOUT)?.stdout)
}
