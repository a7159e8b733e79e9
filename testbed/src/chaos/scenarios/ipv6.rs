//! Scenario: the DHCPv6 address and prefix of real clients (pppd with dhcp6c, and with systemd-networkd, in a VM) survive
//! failovers, with a different node answering the Renew and the Rebind.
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
use holdfast_lab::dhcp6::{global_address, leased_address, start_dhcp6c, start_networkd};
use holdfast_lab::error::expect_that;
use holdfast_lab::guest::Guest;
use holdfast_lab::image::Image;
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
/// Messages in systemd-networkd's log.
const NETWORKD_RENEW: &str = "Sent Renew";
const NETWORKD_REPLY: &str = "Processed Reply";
const NETWORKD_SOLICIT: &str = "Sent Solicit";
/// Sends a datagram that is not DHCPv6. It wakes dhcp6c, which then checks its timers.
const WAKE_DHCP6C: &str = "timeout 1 tftp -g -r x -l /dev/null ::1 546; true";

/// The client's global IPv6 addresses.
#[derive(Clone, Copy, Debug, PartialEq)]
struct ClientAddresses {
    /// Learned from a Router Advertisement.
    link: Ipv6Addr,
    /// Leased by DHCPv6.
    leased: Ipv6Addr,
    /// Taken from the delegated prefix.
    lan: Ipv6Addr,
}

impl ClientAddresses {
    fn of(client: &RealClient) -> Result<Self> {
        Ok(Self {
            link: global_address(client.guest(), client.interface())?,
            leased: leased_address(client.guest(), client.interface())?,
            lan: global_address(client.guest(), "eth0")?,
        })
    }
}

pub(crate) fn renew_and_rebind(fixture: &mut ChaosFixture) -> Result<()> {
    with_dhcp6c(fixture)?;
    with_networkd(fixture)
}

fn with_networkd(fixture: &mut ChaosFixture) -> Result<()> {
    let client = fixture.redial_from(&Image::prepare_for_routers()?, USER, &["+ipv6"])?;
    start_networkd(client.guest())?;
    leased_address(client.guest(), client.interface())?;
    let (line, solicits) = (ClientAddresses::of(client)?, count(client.guest(), NETWORKD_SOLICIT));
    let prefix = delegated(fixture, line)?;
    expect_addresses(fixture, line, prefix, "networkd at first")?;
    let first = owner(fixture, line)?;
    fixture.measure_event(|bed| bed.node(first)?.kill())?;
    let guest = fixture.real_client()?.guest();
    let replies = count(guest, NETWORKD_REPLY);
    // The new address wakes networkd, which then checks its timers.
    guest.check(&format!("echo +{PAST_T1} >/run/clock; ip addr add 192.0.2.99/32 dev lo"))?;
    wait_for(guest, NETWORKD_RENEW, 1)?;
    wait_for(guest, NETWORKD_REPLY, replies + 1)?;
    expect_that(count(guest, NETWORKD_SOLICIT) == solicits, || guest.read("dhcp6c.log"))?;
    expect_addresses(fixture, line, prefix, "networkd after the Renew")?;
    fixture.restore()?;
    fixture.real_client()?.expect_undisturbed()?;
    fixture.stop_real_client();
    Ok(())
}

fn with_dhcp6c(fixture: &mut ChaosFixture) -> Result<()> {
    let client = fixture.redial_as(USER, &["+ipv6"])?;
    global_address(client.guest(), client.interface())?;
    start_dhcp6c(client.guest())?;
    let line = ClientAddresses::of(client)?;
    let prefix = delegated(fixture, line)?;
    expect_addresses(fixture, line, prefix, "at first")?;

    let first = owner(fixture, line)?;
    fixture.measure_event(|bed| bed.node(first)?.kill())?;
    expect_addresses(fixture, line, prefix, "after the first kill")?;
    let guest = fixture.real_client()?.guest();
    let replies = count(guest, REPLY);
    advance_clock(guest, PAST_T1)?;
    wait_for(guest, RENEW, 1)?;
    wait_for(guest, REPLY, replies + 1)?;
    expect_that(count(guest, REBIND) == 0, || {
        format!("the Renew was not answered\n{}", guest.read("dhcp6c.log"))
    })?;
    expect_addresses(fixture, line, prefix, "after the Renew")?;
    let second = owner(fixture, line)?;
    expect_that(second != first, || format!("node {first} is dead and owns the session"))?;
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

/// Checks that the client's addresses are unchanged, that all nodes have its prefix, and that each address
/// can ping the core.
fn expect_addresses(
    fixture: &ChaosFixture,
    line: ClientAddresses,
    prefix: Ipv6Net,
    when: &str,
) -> Result<()> {
    let client = fixture.real_client()?;
    let found = ClientAddresses::of(client)?;
    expect_that(found == line, || format!("{when}: the client had {line:?} and has {found:?}"))?;
    expect_that(prefix.contains(&line.lan), || format!("{when}: {line:?} does not use {prefix}"))?;
    let known = delegated(fixture, line)?;
    expect_that(known == prefix, || format!("{when}: {prefix} has become {known}"))?;
    for address in [line.link, line.leased, line.lan] {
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
        expect_that(prefixes.len() == 1, || {
            format!("the client's prefixes at node {}: {prefixes:?}", node.id)
        })?;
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
        && session.ipv6_addresses == [line.leased.to_string()]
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

fn advance_clock(guest: &Guest, seconds: u32) -> Result<()> {
    guest.check(&format!("date -s @$(($(date +%s) + {seconds})) || exit 1\n{WAKE_DHCP6C}"))?;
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
