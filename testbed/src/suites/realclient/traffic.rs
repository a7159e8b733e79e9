//! Tests forwarding for real clients: pings, TCP transfers, MRU and fragmentation.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use holdfast_host::command::run;
use holdfast_host::{Error, Result};
use holdfast_lab::error::expect_that;
use holdfast_lab::guest::Guest;
use holdfast_lab::image::Image;
use holdfast_lab::namespace::Namespace;
use holdfast_lab::server::{Server, Settings, USERS};
use holdfast_lab::tcp_transfer::TransferServer;
use holdfast_lab::{CORE_HOST_ADDRESS, Lab};

use super::{connect, ping_host_behind, subscriber, with_daemon_log};

/// The guest's kernel makes a transfer slow: about two seconds of CPU time for each megabyte, both ways.
pub(super) const TRANSFER_BYTES: usize = 10_000_000;
/// For `--long`.
const LONG_TRANSFER_BYTES: usize = 50_000_000;
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(120);
/// Length of the IPv4 and ICMP headers, which `ping -s` does not include.
const PING_HEADERS: u16 = 28;

pub(crate) fn ping_behind(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let server = Server::start(&lab, &Settings::default())?;
    let guest = lab.boot_guest()?;
    let (client, interface) = connect(&guest, &server, &subscriber(0))?;
    with_daemon_log(&server, ping_host_behind(&guest))?;
    with_daemon_log(&server, guest.check(&format!("ping -c 3 -i 0.2 -W 2 {}", interface.peer)))?;
    with_daemon_log(
        &server,
        ping_from_behind(&lab, image, &format!("-c 3 -i 0.2 -W 2 {}", interface.local)),
    )?;
    client.expect_undisturbed()
}

pub(crate) fn transfer_both_ways(image: &Image) -> Result<()> {
    transfer(image, TRANSFER_BYTES)
}

pub(crate) fn long_transfer_both_ways(image: &Image) -> Result<()> {
    transfer(image, LONG_TRANSFER_BYTES)
}

fn transfer(image: &Image, bytes: usize) -> Result<()> {
    let lab = Lab::build(image)?;
    let server = Server::start(&lab, &Settings::default())?;
    let guest = lab.boot_guest()?;
    let (client, _) = connect(&guest, &server, &subscriber(0))?;
    expect_transfers(&lab, &server, &guest, bytes)?;
    client.expect_undisturbed()
}

/// Sends `bytes` bytes over TCP in each direction between the client and the host behind the LNS, and
/// compares checksums.
pub(super) fn expect_transfers(lab: &Lab, server: &Server, guest: &Guest, bytes: usize) -> Result<()> {
    let source = TransferServer::source(lab, bytes)?;
    let script = format!("nc {CORE_HOST_ADDRESS} {} </dev/null | md5sum", source.port);
    let start = Instant::now();
    let seen = with_daemon_log(server, guest.finish(guest.start(&script)?, TRANSFER_TIMEOUT))?.stdout;
    let down = start.elapsed();
    let sent = source.checksum()?;
    expect_that(seen.starts_with(&sent), || format!("down: sent {sent}, the client saw {seen}"))?;

    let sink = TransferServer::sink(lab)?;
    guest.check(&format!("head -c {bytes} /dev/urandom >/share/up"))?;
    let script = format!("md5sum </share/up; nc {CORE_HOST_ADDRESS} {} </share/up", sink.port);
    let start = Instant::now();
    let sent = with_daemon_log(server, guest.finish(guest.start(&script)?, TRANSFER_TIMEOUT))?.stdout;
    let seen = sink.checksum()?;
    let up = start.elapsed();
    println!("           down in {:.1} s, up in {:.1} s", down.as_secs_f32(), up.as_secs_f32());
    expect_that(sent.starts_with(&seen), || format!("up: the client sent {sent}, received {seen}"))
}

pub(crate) fn mru_1400(image: &Image) -> Result<()> {
    large_pings(image, 1400)
}

pub(crate) fn mru_1492(image: &Image) -> Result<()> {
    large_pings(image, 1492)
}

/// Checks that packets up to the MRU pass whole and larger ones in fragments. Larger packets with DF set must
/// get ICMP Fragmentation Needed.
fn large_pings(image: &Image, mru: u16) -> Result<()> {
    let lab = Lab::build(image)?;
    let server = Server::start(&lab, &Settings { mru, ..Settings::default() })?;
    let guest = lab.boot_guest()?;
    let mut dialup = subscriber(0);
    dialup.mru = mru;
    let (client, interface) = connect(&guest, &server, &dialup)?;
    let fitting = mru - PING_HEADERS;

    let up = |arguments: String| {
        with_daemon_log(
            &server,
            guest.check(&format!("ping -c 3 -i 0.2 -W 2 {arguments} {CORE_HOST_ADDRESS}")),
        )
    };
    up(format!("-M do -s {fitting}"))?;
    up("-M dont -s 4000".to_owned())?;

    let down = |arguments: String| {
        ping_from_behind(&lab, image, &format!("-c 3 -i 0.2 -W 2 {arguments} {}", interface.local))
    };
    with_daemon_log(&server, down(format!("-M do -s {fitting}")))?;
    with_daemon_log(&server, down("-M dont -s 4000".to_owned()))?;
    match down(format!("-M do -s {}", fitting + 1)) {
        Err(Error::Command { output, .. }) => expect_that(output.contains(&format!("mtu = {mru}")), || {
            format!("a packet of {} bytes with DF should be answered with mtu = {mru}:\n{output}", mru + 1)
        })?,
        other => {
            return Err(Error::unmet(format!("a packet larger than the MRU passed with DF set: {other:?}")));
        }
    }
    client.expect_undisturbed()
}

pub(crate) fn four_clients(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let server = Server::start(&lab, &Settings::default())?;
    let guests = (0..USERS.len()).map(|_| lab.boot_guest()).collect::<Result<Vec<_>>>()?;
    let dial_and_ping = |number: usize| {
        let (client, interface) = connect(&guests[number], &server, &subscriber(number))?;
        with_daemon_log(
            &server,
            guests[number].check(&format!("ping -c 10 -i 0.2 -W 2 {CORE_HOST_ADDRESS}")),
        )?;
        client.expect_undisturbed()?;
        Ok(interface.local)
    };
    let addresses = thread::scope(|scope| {
        let dialling: Vec<_> =
            (0..USERS.len()).map(|number| scope.spawn(move || dial_and_ping(number))).collect();
        let joined =
            dialling.into_iter().map(|thread| thread.join().expect("a client's thread does not panic"));
        joined.collect::<Result<BTreeSet<_>>>()
    })?;
    expect_that(addresses.len() == USERS.len(), || format!("clients share an address: {addresses:?}"))?;
    let sessions = server.sessions()?;
    expect_that(sessions.len() == USERS.len(), || format!("four sessions expected: {sessions:?}"))
}

/// Pings from the host behind the LNS, using the guest image's `ping`.
pub(crate) fn ping_from_behind(lab: &Lab, image: &Image, arguments: &str) -> Result<String> {
    ping_from(&lab.behind, image, arguments)
}

/// Pings from the namespace `netns`, using the guest image's `ping`.
pub(crate) fn ping_from(netns: &Namespace, image: &Image, arguments: &str) -> Result<String> {
    let mut command = netns.command("chroot");
    run(command.arg(image.root()).arg("/usr/bin/ping").args(arguments.split_whitespace()))
}
