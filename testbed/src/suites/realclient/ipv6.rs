//! IPv6 with pppd, the kernel's autoconfiguration, and a real DHCPv6 client.

use std::net::Ipv6Addr;
use std::thread;
use std::time::Duration;

use holdfast_host::Result;
use holdfast_lab::dhcp6::{dns_servers, global_address, leased_address, start_dhcp6c};
use holdfast_lab::dialup::Xl2tpdClient;
use holdfast_lab::error::expect_that;
use holdfast_lab::guest::Guest;
use holdfast_lab::image::Image;
use holdfast_lab::server::{DELEGATED_POOL, DNS6, IPV6_USER, LINK_POOL, Server, Settings};
use holdfast_lab::{CORE_HOST_ADDRESS6, Lab};
use ipnet::Ipv6Net;

use super::traffic::ping_from_behind;
use super::{connect, dialup, only_session, ping_host_behind, with_daemon_log};

/// The pppd option that enables IPv6.
const PPPD_IPV6_OPTION: &str = "+ipv6";
/// How long the daemon stays dead.
const DOWNTIME: Duration = Duration::from_secs(4);

fn settings() -> Settings {
    Settings { ipv6: true, ..Settings::default() }
}

pub(crate) fn advertised(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let server = Server::start(&lab, &settings())?;
    let guest = lab.boot_guest()?;
    let (client, _) = connect(&guest, &server, &dialup("alice", &[PPPD_IPV6_OPTION]))?;
    let (interface, lns) = with_daemon_log(&server, client.wait_ipv6_up())?;
    expect_that(lns.to_string() == "fe80::1", || format!("the LNS has the address {lns}"))?;
    let address = with_daemon_log(&server, global_address(&guest, &interface))?;
    let session = only_session(&server)?;
    expect_in(address, session.link_prefix.as_deref(), LINK_POOL)?;
    with_daemon_log(&server, ping_host_behind(&guest))?;
    with_daemon_log(&server, ping_both_ways(&lab, image, &guest, address))?;
    // An oversized packet gets ICMPv6 Packet Too Big, from which the sender learns the path MTU.
    let whole = ping_from_behind(&lab, image, &format!("-6 -c 3 -i 0.2 -W 2 -s 1400 -M do {address}"));
    expect_that(whole.is_err(), || "1448 bytes passed a link with an MTU of 1400".into())?;
    with_daemon_log(
        &server,
        ping_from_behind(&lab, image, &format!("-6 -c 3 -i 0.2 -W 2 -s 1400 {address}")).map(drop),
    )?;
    client.expect_undisturbed()
}

pub(crate) fn delegated(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let server = Server::start(&lab, &settings())?;
    let guest = lab.boot_guest()?;
    let (client, _) = connect(&guest, &server, &dialup("alice", &[PPPD_IPV6_OPTION]))?;
    let (interface, _) = with_daemon_log(&server, client.wait_ipv6_up())?;
    with_daemon_log(&server, global_address(&guest, &interface))?;
    start_dhcp6c(&guest)?;
    let address = with_daemon_log(&server, lan_address(&guest))?;
    let session = only_session(&server)?;
    expect_in(address, session.delegated_prefix.as_deref(), DELEGATED_POOL)?;
    let leased = with_daemon_log(&server, leased_address(&guest, &interface))?;
    expect_that(session.ipv6_addresses == [leased.to_string()], || format!("{leased}: {session:?}"))?;
    with_daemon_log(&server, ping_both_ways(&lab, image, &guest, leased))?;
    let log = guest.read("dhcp6c.log");
    let is_settled =
        log.split_once("receive reply").is_some_and(|(_, later)| !later.contains("send solicit"));
    expect_that(is_settled, || log.clone())?;
    let advertised = with_daemon_log(&server, dns_servers(&guest))?;
    expect_that(advertised.iter().any(|server| server.to_string() == DNS6), || {
        format!("the client received {advertised:?}")
    })?;
    with_daemon_log(&server, ping_both_ways(&lab, image, &guest, address))?;
    client.expect_undisturbed()
}

pub(crate) fn ipv6_only(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let server = Server::start(&lab, &settings())?;
    let guest = lab.boot_guest()?;
    // pppd also requests IPv4, which is rejected.
    let mut client = Xl2tpdClient::start(&guest, &dialup(IPV6_USER, &[PPPD_IPV6_OPTION]))?;
    client.dial()?;
    let (interface, _) = with_daemon_log(&server, client.wait_ipv6_up())?;
    let address = with_daemon_log(&server, global_address(&guest, &interface))?;
    with_daemon_log(&server, ping_both_ways(&lab, image, &guest, address))?;
    let session = only_session(&server)?;
    expect_that(session.address.is_none(), || format!("{session:?}"))?;
    expect_in(address, session.link_prefix.as_deref(), LINK_POOL)?;
    let rejects = client.count_in_ppp_log("rcvd [LCP ProtRej");
    expect_that(rejects > 0, || format!("IPCP was not rejected\n{}", client.logs()))
}

pub(crate) fn not_configured(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let server = Server::start(&lab, &Settings::default())?;
    let guest = lab.boot_guest()?;
    let (client, _) = connect(&guest, &server, &dialup("alice", &[PPPD_IPV6_OPTION]))?;
    with_daemon_log(&server, ping_host_behind(&guest))?;
    let rejects = client.count_in_ppp_log("rcvd [LCP ProtRej");
    expect_that(rejects > 0, || format!("IPV6CP was not rejected\n{}", client.logs()))?;
    let session = only_session(&server)?;
    expect_that(session.link_prefix.is_none(), || format!("{session:?}"))?;
    client.expect_undisturbed()
}

/// Checks that a kill and restart renegotiates neither IPv4 nor IPv6, and that DHCPv6 delegates the same
/// prefix.
pub(super) fn kill(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let mut server = Server::start(&lab, &settings())?;
    let guest = lab.boot_guest()?;
    let (client, _) = connect(&guest, &server, &dialup("alice", &[PPPD_IPV6_OPTION]))?;
    let (interface, _) = with_daemon_log(&server, client.wait_ipv6_up())?;
    let address = with_daemon_log(&server, global_address(&guest, &interface))?;
    start_dhcp6c(&guest)?;
    let lan = with_daemon_log(&server, lan_address(&guest))?;
    let requests = client.configure_requests();
    server.kill();
    thread::sleep(DOWNTIME);
    server.resume()?;
    with_daemon_log(&server, ping_both_ways(&lab, image, &guest, address))?;
    with_daemon_log(&server, ping_both_ways(&lab, image, &guest, lan))?;
    guest.check(&format!(
        "kill -9 $(cat /run/dhcp6c.pid)\n\
         ip -6 addr del {lan}/64 dev eth0 2>/dev/null; true"
    ))?;
    start_dhcp6c(&guest)?;
    let again = with_daemon_log(&server, lan_address(&guest))?;
    expect_that(again == lan, || format!("{lan} before, {again} now"))?;
    expect_that(client.configure_requests() == requests, || {
        format!("the link was renegotiated\n{}", client.logs())
    })?;
    client.expect_undisturbed()
}

/// Checks that the address is in the session's prefix, and that the prefix is in the pool.
fn expect_in(address: Ipv6Addr, prefix: Option<&str>, pool: &str) -> Result<()> {
    let net = |text: &str| text.parse::<Ipv6Net>().ok();
    let right = prefix
        .and_then(net)
        .zip(net(pool))
        .is_some_and(|(prefix, pool)| prefix.contains(&address) && pool.contains(&prefix));
    expect_that(right, || format!("{address}, {prefix:?} and {pool} do not match"))
}

/// Returns the LAN address that dhcp6c derived from the delegated prefix.
fn lan_address(guest: &Guest) -> Result<Ipv6Addr> {
    global_address(guest, "eth0")
}

/// Pings the core host from the guest, and the guest from the core host.
pub(super) fn ping_both_ways(lab: &Lab, image: &Image, guest: &Guest, address: Ipv6Addr) -> Result<()> {
    guest.check(&format!("ping -6 -c 3 -i 0.2 -W 2 -I {address} {CORE_HOST_ADDRESS6}"))?;
    ping_from_behind(lab, image, &format!("-6 -c 3 -i 0.2 -W 2 {address}")).map(drop)
}
