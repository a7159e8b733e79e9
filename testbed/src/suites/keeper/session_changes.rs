//! Tests that no packet is lost while sessions move to other XDP map entries, or between XDP (the fast path)
//! and the daemon (the slow path).

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use holdfast_host::Result;
use holdfast_lab::error::expect_that;
use holdfast_lab::freeradius::SECRET;
use holdfast_lab::node_config::Settings;
use holdfast_lab::radclient;

use super::FEW_SESSIONS;
use super::fixture::{KeeperFixture, Node, settings};

const COA: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 3799);
/// Number of subscribers that get new rate limits. The limits are far above their traffic.
const CHANGED: usize = 10;
const RATES: [u64; 2] = [1_000_000_000, 2_000_000_000];

pub(crate) fn under_load(program: &Path) -> Result<()> {
    let sections = format!(
        "[history]\ntrace_packets = true\n[coa]\nlisten = [\"{COA}\"]\n[[coa_client]]\naddress = \"{}\"\nsecret = \"{SECRET}\"\n",
        COA.ip()
    );
    let settings = Settings { sections, ..settings() };
    KeeperFixture::run_standalone(program, settings, FEW_SESSIONS, |fixture| {
        let some = fixture.stream.subscribers.iter().take(CHANGED);
        let addresses: Vec<Ipv4Addr> = some.map(|one| one.address).collect();
        fixture.without_loss("new rate limits by CoA", |node| {
            let mut requests =
                RATES.iter().flat_map(|rate| addresses.iter().map(move |address| (*address, *rate)));
            requests.try_for_each(|(address, rate)| set_rate(node, address, rate))
        })?;
        let listed = fixture.node.inner.sessions()?;
        let changed = listed.iter().filter(|one| one.rate_down_bits_per_second == RATES[1]).count();
        expect_that(changed == CHANGED, || format!("{changed} sessions have their new rate limit"))?;
        fixture.without_loss("a packet trace of one subscriber", |node| {
            let shown =
                node.command_with_config(&format!("trace {} --packets test --for 3s", addresses[0]))?;
            expect_that(shown.contains("UDP"), || {
                format!("the trace shows none of the subscriber's packets:\n{shown}")
            })
        })?;
        fixture.expect_exact_counters()
    })
}

fn set_rate(node: &Node<'_>, address: Ipv4Addr, rate: u64) -> Result<()> {
    let attributes =
        format!("Framed-IP-Address={address},WISPr-Bandwidth-Max-Up={rate},WISPr-Bandwidth-Max-Down={rate}");
    let reply = radclient::send_request(Some(&node.bed.server), COA, "coa", &attributes, SECRET)?;
    expect_that(reply.contains("Received CoA-ACK"), || reply.clone())
}
