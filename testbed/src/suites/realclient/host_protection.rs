//! Tests which services of the LNS host a subscriber can reach.

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::Duration;

use holdfast_host::{Error, Result};
use holdfast_lab::error::expect_that;
use holdfast_lab::guest::Guest;
use holdfast_lab::image::Image;
use holdfast_lab::server::{Server, Settings};
use holdfast_lab::{CORE_HOST_ADDRESS, LNS_CORE_ADDRESS, Lab};

use super::traffic::ping_from;
use super::{connect, subscriber, with_daemon_log};
use crate::bench::BackgroundThreads;

/// Port of an arbitrary host service, such as SSH.
const SERVICE: u16 = 2222;
/// Port that the configuration opens to subscribers.
const OPEN: u16 = 8443;
const DNS_PORT: u16 = 53;
/// The text that each service sends.
const BANNER: &str = "at your service";
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(20);

/// Starts TCP services on the host on which the LNS runs.
fn start_services(lab: &Lab, ports: &[u16]) -> Result<BackgroundThreads> {
    let mut threads = BackgroundThreads::default();
    for port in ports {
        let address = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, *port);
        let failed = |source| Error::io("a service of the LNS's host", source);
        let listener = lab.lns.enter(|| TcpListener::bind(address))?.map_err(failed)?;
        listener.set_nonblocking(true).map_err(failed)?;
        threads.spawn(move |stop| {
            while !stop.load(Relaxed) {
                match listener.accept() {
                    // Ignore the error if the client has already closed the connection.
                    Ok((mut stream, _)) => drop(writeln!(stream, "{BANNER}")),
                    Err(_) => thread::sleep(POLL),
                }
            }
        });
    }
    Ok(threads)
}

pub(crate) fn host_of_the_lns(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let settings = Settings {
        dns: Some(LNS_CORE_ADDRESS),
        sections: format!("[protect]\nopen = [\"permit in tcp from any to {LNS_CORE_ADDRESS} {OPEN}\"]\n"),
        ..Settings::default()
    };
    let server = Server::start(&lab, &settings)?;
    let _services = start_services(&lab, &[SERVICE, OPEN, DNS_PORT])?;
    let guest = lab.boot_guest()?;
    let (client, interface) = connect(&guest, &server, &subscriber(0))?;
    for (address, port, expected) in [
        (LNS_CORE_ADDRESS, DNS_PORT, true),
        (LNS_CORE_ADDRESS, OPEN, true),
        (LNS_CORE_ADDRESS, SERVICE, false),
        (interface.peer, SERVICE, false),
        (interface.peer, DNS_PORT, false),
    ] {
        let received = receives_banner(&guest, address, port)?;
        expect_that(received == expected, || {
            format!("{address} port {port}: reached is {received}\n{}", server.log())
        })?;
    }
    with_daemon_log(&server, guest.check(&format!("ping -c 2 -i 0.2 -W 2 {}", interface.peer)))?;
    let ping = guest.finish(guest.start(&format!("ping -c 2 -i 0.2 -W 2 {LNS_CORE_ADDRESS}"))?, TIMEOUT)?;
    expect_that(ping.status != 0, || format!("the host's own address answers: {ping:?}"))?;
    with_daemon_log(&server, is_reached_from_the_host(&lab, image, &guest, interface.local))?;
    with_daemon_log(&server, guest.check(&format!("ping -c 2 -i 0.2 -W 2 {CORE_HOST_ADDRESS}")))?;
    let status = server.json::<serde_json::Value>(&["status", "--counters"])?;
    let counters = status["counters"].as_array().into_iter().flatten();
    let counted =
        counters.filter(|row| row["labels"]["reason"] == "protected").filter_map(|row| row["value"].as_u64());
    expect_that(counted.sum::<u64>() > 0, || format!("not counted: {status}"))?;
    client.expect_undisturbed()
}

/// Returns whether the guest receives the banner from this address and port.
fn receives_banner(guest: &Guest, address: Ipv4Addr, port: u16) -> Result<bool> {
    let script = format!("nc -w 2 {address} {port} </dev/null");
    Ok(guest.finish(guest.start(&script)?, TIMEOUT)?.stdout.contains(BANNER))
}

/// Checks that an operator on the LNS host can reach a subscriber's CPE.
fn is_reached_from_the_host(lab: &Lab, image: &Image, guest: &Guest, subscriber: Ipv4Addr) -> Result<()> {
    for source in [LNS_CORE_ADDRESS.to_string(), String::new()] {
        let from = if source.is_empty() { source } else { format!("-I {source} ") };
        ping_from(&lab.lns, image, &format!("{from}-c 2 -i 0.2 -W 2 {subscriber}"))?;
    }
    let page = guest.start(&format!("echo {BANNER} | nc -l -p {SERVICE} -w 20"))?;
    let mut received = Err(std::io::ErrorKind::NotConnected.into());
    // The listener needs a moment.
    for _ in 0..100 {
        let address = SocketAddrV4::new(subscriber, SERVICE);
        received = lab.lns.enter(|| {
            let stream = std::net::TcpStream::connect_timeout(&address.into(), TIMEOUT)?;
            stream.set_read_timeout(Some(TIMEOUT))?;
            std::io::read_to_string(stream)
        })?;
        if received.is_ok() {
            break;
        }
        thread::sleep(POLL * 5);
    }
    guest.finish(page, TIMEOUT)?;
    expect_that(received.as_ref().is_ok_and(|received| received.contains(BANNER)), || {
        format!("connection from the LNS to a service of the subscriber: {received:?}")
    })
}
