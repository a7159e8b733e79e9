//! Scenario: the DHCPv6 prefix delegation of a real client (pppd and dhcp6c in a VM) survives failovers, with
//! a different node answering its Renew and its Rebind.
//!
//! The client's timers last hours, so the test advances its clock. The client itself decides what to send and
//! when.

use std::net::Ipv6Addr;
use std::time::Duration;

use holdfast_api::types::SessionInfo;
use holdfast_host::wait;
use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::real_client::RealClient;
use holdfast_lab::cluster::topology::CORE6;
use holdfast_lab::dhcp6::{global_address, start_dhcp6c};
use holdfast_lab::guest::Guest;
use holdfast_lab::node_config::USER;
use ipnet::Ipv6Net;

/// Clock steps in seconds: past T1 (Renew), from there past T2 (Rebind), and past a retransmission timer.
const PAST_T1: u32 = 7_300;
const FROM_T1_PAST_T2: u32 = 4_400;
const PAST_RETRANSMISSION: u32 = 15;
/// How long the client may take to notice an expired timer, or a node to answer.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Messages in dhcp6c's log.
const RENEW: &str = "send renew";
const REBIND: &str = "send rebind";
const REPLY: &str = "receive reply";

/// The client's global IPv6 addresses.
#[derive(Clone, Copy, Debug)]
struct ClientAddresses {
    /// Learned from a Router Advertisement.
    link: Ipv6Addr,
    /// Taken from the delegated prefix.
    lan: Ipv6Addr,
}

pub(crate) fn renew_and_rebind(fixture: &mut ChaosFixture) -> Result<()> {
    let client = fixture.redial_as(USER, &["+ipv6"])?;
    let link = global_address(client.guest(), client.interface())?;
    start_dhcp6c(client.guest())?;
    let lan = global_address(client.guest(), "eth0")?;
    let line = ClientAddresses { link, lan };
    let prefix = delegated(fixture, line)?;
    expect(prefix.contains(&lan), || format!("the client's {lan} is not in {prefix}"))?;
    expect_addresses(fixture, line, prefix, "at first")?;

    let first = owner(fixture, line)?;
    fixture.measure_event(|bed| bed.node(first)?.kill())?;
    expect_addresses(fixture, line, prefix, "after the first kill")?;
    let guest = fixture.real_client()?.guest();
    let replies = count(guest, REPLY);
    advance_clock(guest, PAST_T1)?;
    wait_for(guest, RENEW, 1)?;
    wait_for(guest, REPLY, replies + 1)?;
    expect(count(guest, REBIND) == 0, || {
        format!("the Renew was not answered\n{}", guest.read("dhcp6c.log"))
    })?;
    expect_addresses(fixture, line, prefix, "after the Renew")?;
    let second = owner(fixture, line)?;
    expect(second != first, || format!("node {first} is dead and owns the session"))?;
    fixture.restore()?;

    // Drop the next Renew, so that the client must rebind.
    let guest = fixture.real_client()?.guest();
    let (renews, replies) = (count(guest, RENEW), count(guest, REPLY));
    RealClient::set_upstream_enabled(&fixture.bed.lac, false)?;
    advance_clock(guest, PAST_T1)?;
    wait_for(guest, RENEW, renews + 1)?;
    advance_clock(guest, FROM_T1_PAST_T2)?;
    wait_for(guest, REBIND, 1)?;
    RealClient::set_upstream_enabled(&fixture.bed.lac, true)?;
    let second = owner(fixture, line)?;
    fixture.measure_event(|bed| bed.node(second)?.kill())?;
    let guest = fixture.real_client()?.guest();
    advance_clock(guest, PAST_RETRANSMISSION)?;
    wait_for(guest, REPLY, replies + 1)?;
    expect_addresses(fixture, line, prefix, "after the Rebind")?;
    fixture.note(format!("{prefix} of nodes {first}, {second}, {}", owner(fixture, line)?));
    fixture.restore()?;
    fixture.real_client()?.expect_undisturbed()?;
    fixture.stop_real_client();
    Ok(())
}

/// Checks that the client's addresses are unchanged, that all nodes have its prefix, and that both addresses
/// can ping the core.
fn expect_addresses(
    fixture: &ChaosFixture,
    line: ClientAddresses,
    prefix: Ipv6Net,
    when: &str,
) -> Result<()> {
    let client = fixture.real_client()?;
    let found = ClientAddresses {
        link: global_address(client.guest(), client.interface())?,
        lan: global_address(client.guest(), "eth0")?,
    };
    expect((found.link, found.lan) == (line.link, line.lan), || {
        format!("{when}: the client had {line:?} and has {found:?}")
    })?;
    let known = delegated(fixture, line)?;
    expect(known == prefix, || format!("{when}: {prefix} has become {known}"))?;
    for address in [line.link, line.lan] {
        let ping = client.guest().check(&format!("ping -6 -c 3 -i 0.2 -W 2 -I {address} {CORE6}"));
        ping.map_err(|error| Error::Unmet(format!("{when}: {error}")))?;
    }
    Ok(())
}

/// Returns the delegated prefix, on which all running nodes must agree.
fn delegated(fixture: &ChaosFixture, line: ClientAddresses) -> Result<Ipv6Net> {
    let mut all = Vec::new();
    for node in fixture.bed.nodes.values().filter(|node| node.pid().is_some()) {
        let mut sessions = node.sessions()?;
        sessions.retain(|session| is_client_session(session, line));
        let prefixes: Vec<_> = sessions.into_iter().filter_map(|session| session.delegated_prefix).collect();
        expect(prefixes.len() == 1, || format!("the client's prefixes at node {}: {prefixes:?}", node.id))?;
        all.extend(prefixes);
    }
    all.dedup();
    let one = match all.as_slice() {
        [one] => one.parse().ok(),
        _ => None,
    };
    one.ok_or_else(|| Error::Unmet(format!("the nodes do not agree on one prefix: {all:?}")))
}

/// Whether `session` is the client's current session. An abandoned earlier session may still exist.
fn is_client_session(session: &SessionInfo, line: ClientAddresses) -> bool {
    let prefix: Option<Ipv6Net> = session.link_prefix.as_ref().and_then(|net| net.parse().ok());
    prefix.is_some_and(|prefix| prefix.contains(&line.link))
}

/// The node that owns the client's session.
fn owner(fixture: &ChaosFixture, line: ClientAddresses) -> Result<u8> {
    for node in fixture.bed.nodes.values().filter(|node| node.pid().is_some()) {
        let sessions = node.sessions()?;
        let is_clients = |tunnel| {
            sessions.iter().any(|session| is_client_session(session, line) && session.tunnel_id == tunnel)
        };
        if node.tunnels()?.iter().any(|tunnel| is_clients(tunnel.tunnel_id)) {
            return Ok(node.id);
        }
    }
    Err(Error::Unmet("no node owns the real client's session".into()))
}

/// Advances the client's clock, and sends a non-DHCPv6 datagram that wakes dhcp6c so that it checks its
/// timers.
fn advance_clock(guest: &Guest, seconds: u32) -> Result<()> {
    guest.check(&format!(
        "date -s @$(($(date +%s) + {seconds})) || exit 1\n\
         timeout 1 tftp -g -r x -l /dev/null ::1 546; true"
    ))?;
    Ok(())
}

fn count(guest: &Guest, words: &str) -> usize {
    guest.read("dhcp6c.log").matches(words).count()
}

/// Waits until `words` occurs at least `times` times in dhcp6c's log.
fn wait_for(guest: &Guest, words: &str, times: usize) -> Result<()> {
    let what = format!("{words:?} appears {times} times");
    wait::wait_for(&what, TIMEOUT, || Ok(guest.read("dhcp6c.log")), |_| count(guest, words) >= times)
        .map(drop)
}

fn expect(holds: bool, otherwise: impl FnOnce() -> String) -> Result<()> {
    holds.ok_or_else(|| Error::Unmet(otherwise()))
}
