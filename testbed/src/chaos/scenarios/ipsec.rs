//! Scenario for LACs with `ipsec = "routed"`, and for failover of the transport mode address, which only one
//! node announces.
//!
//! The link to the LAC router represents the IPsec interface, because the host's kernel may lack ESP. A
//! datagram that reaches the core router has therefore left in clear text. The suite `ipsec` uses real SAs.

use std::time::{Duration, Instant};

use holdfast_host::Error;
use holdfast_lab::capture::{Capture, retry};
use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::features::ipsec::ADDRESS;
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::topology::{ANYCAST, CORE, ChaosLab, FIRST_LAC};
use holdfast_lab::error::expect_that;

pub(crate) fn kill_announcer_and_fail_owner_link(fixture: &mut ChaosFixture) -> Result<()> {
    let filter = format!("udp and (src {ANYCAST} and dst net 10.10.1.0/28 or port 9)");
    let capture = Capture::start(&fixture.bed.router(2).namespace, "any", &filter, fixture.bed.directory())?;
    let holder = wait_for_announcer(&fixture.bed, None)?;
    let mut elapsed = Duration::ZERO;
    fixture.measure_event(|bed| {
        let killed = Instant::now();
        bed.node(holder)?.kill()?;
        wait_for_announcer(bed, Some(holder))?;
        elapsed = killed.elapsed();
        Ok(())
    })?;
    fixture.note(format!("the IPsec address left node {holder} within {} ms", elapsed.as_millis()));
    fixture.restore()?;

    // The owner's default route still leads to the LACs, through the core.
    let owner = fixture.owner()?;
    fixture.measure_event(|bed| bed.set_router_link(1, owner, false))?;
    fixture.bed.set_router_link(1, owner, true)?;
    fixture.restore()?;
    wait_for_announcer(&fixture.bed, None)?;

    let last = || std::net::UdpSocket::bind((CORE, 0))?.send_to(b"end", (FIRST_LAC, 9));
    fixture.bed.core.enter(last)??;
    let ports = retry(|| {
        let ports = capture.fields(&["udp.dstport"])?;
        expect_that(ports.lines().any(|port| port == "9"), || "the capture does not end".to_owned())?;
        Ok(ports)
    })?;
    let clear = ports.lines().filter(|port| *port != "9").count();
    Ok(expect_that(clear == 0, || format!("{clear} datagrams left in clear text"))?)
}

/// Waits until exactly one node announces the address, other than `former`.
fn wait_for_announcer(bed: &ChaosLab, former: Option<u8>) -> Result<u8> {
    Ok(retry(|| match bed.router(1).nodes_for(&ADDRESS.to_string()) {
        Ok(nodes) if nodes.len() == 1 && Some(nodes[0]) != former => Ok(nodes[0]),
        other => Err(Error::unmet(format!("the IPsec address is announced by {other:?}"))),
    })?)
}
