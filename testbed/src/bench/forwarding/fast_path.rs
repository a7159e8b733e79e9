//! Measures the fast path (XDP forwarding), and the servers that it is compared with, using a [frame
//! loop](super::frame_loop).

use std::collections::BTreeMap;
use std::net::Ipv6Addr;

use holdfast_host::{Error, Result};
use holdfast_lab::error::expect_that;
use holdfast_lab::node_config::NodeUnderTest;
use ipnet::Ipv6Net;

use super::cases::FrameLoopCase;
use super::fixture::{PACKET_RATE, ServerFixture, higher_is_better, lower_is_better, reading};
use super::frame_loop::{self, FrameLoopResult, FrameLoopTraffic, LoopSubscriber, NapiThreads};
use super::packet::address;
use super::results::{COST, MeasuredValue};
use super::run::BenchRunParams;
use super::server::Server;
use super::sessions::Subscriber;
use super::topology::{BenchTopology, FIRST_SUBSCRIBER, LACS, POOL, lac_address};

/// Runs one frame loop case on a server whose sessions are up.
pub(crate) fn measure(fixture: &ServerFixture<'_>, wheel: &FrameLoopCase) -> Result<Vec<MeasuredValue>> {
    let Some(threads) = fixture.threads else {
        return Ok(Vec::new());
    };
    let mut members = loop_sessions(&fixture.sessions.first_subscribers(LACS, wheel.sessions));
    if wheel.ipv6 {
        let Server::Holdfast(node) = &fixture.server else {
            return Ok(Vec::new());
        };
        move_to_ipv6(&mut members, node)?;
    }
    let load = FrameLoopTraffic { direction: wheel.direction, octets: wheel.octets, members: &members };
    let before = fast_path_packets(&fixture.server)?;
    let server = Some(fixture.server.pid());
    let turned = frame_loop::measure_loop(fixture.bed, threads, server, &load, fixture.plan.times.steady)?;
    let mut readings = readings(&turned)?;
    readings.extend(fast_path_share_since(&fixture.server, before, turned.forwarded)?);
    Ok(readings)
}

pub(crate) fn loop_sessions(subscribers: &[Subscriber]) -> Vec<LoopSubscriber> {
    let member = |subscriber: &Subscriber| LoopSubscriber {
        address: subscriber.address.into(),
        ids: Some(subscriber.ids),
    };
    subscribers.iter().map(member).collect()
}

/// Gives each session an IPv6 address from the link prefix that the node assigned to it.
pub(crate) fn move_to_ipv6<'a>(
    members: impl IntoIterator<Item = &'a mut LoopSubscriber>,
    node: &NodeUnderTest,
) -> Result<()> {
    let sessions = node.sessions()?;
    let prefixes = sessions.iter().filter_map(|session| {
        let prefix: Ipv6Net = session.link_prefix.as_ref()?.parse().ok()?;
        Some(((session.tunnel_id, session.session_id), prefix))
    });
    let prefixes: BTreeMap<_, _> = prefixes.collect();
    for member in members {
        let ids = member.ids.map(|ids| (ids.peer_tunnel, ids.peer_session));
        let prefix = ids.and_then(|ids| prefixes.get(&ids));
        let prefix = prefix.ok_or_else(|| Error::unmet("a session has no IPv6"))?;
        member.address = Ipv6Addr::from_bits(prefix.network().to_bits() | 1).into();
    }
    Ok(())
}

/// Name of the metric for the share of packets that took the fast path.
pub(crate) const FAST_PATH_SHARE: &str = "by-kernel";

/// Returns the fast path's packet count, or `None` if the server has no fast path.
pub(crate) fn fast_path_packets(server: &Server) -> Result<Option<u64>> {
    let Server::Holdfast(node) = server else {
        return Ok(None);
    };
    let status = node.status()?;
    let Some(fast) = status.fast_path else {
        return Ok(None);
    };
    expect_that(fast.on, || format!("the fast path is {}", fast.text))?;
    Ok(Some(fast.packets))
}

/// Returns the percentage of `packets` that took the fast path since the count was `before`.
pub(crate) fn fast_path_share_since(
    server: &Server,
    before: Option<u64>,
    packets: u64,
) -> Result<Option<MeasuredValue>> {
    let both = before.zip(fast_path_packets(server)?);
    Ok(both.map(|(before, after)| {
        let part = (after - before) as f64 / packets.max(1) as f64;
        reading(higher_is_better(FAST_PATH_SHARE, "% of the packets"), part * 100.0)
    }))
}

/// Measures plain kernel routing of the same packets, without L2TP or an LNS.
pub(crate) fn measure_kernel_routing(
    plan: &BenchRunParams,
    bed: &BenchTopology,
    threads: &NapiThreads,
    wheel: &FrameLoopCase,
) -> Result<Vec<MeasuredValue>> {
    if wheel.ipv6 {
        return Ok(Vec::new());
    }
    let members = (0..wheel.sessions as u32)
        .map(|number| LoopSubscriber { address: address(FIRST_SUBSCRIBER, number).into(), ids: None });
    let load = FrameLoopTraffic {
        direction: wheel.direction,
        octets: wheel.octets,
        members: &members.collect::<Vec<_>>(),
    };
    let route = format!("{POOL} via {} dev access", lac_address(0).ip());
    bed.server.ip(&format!("route replace {route}"))?;
    let turned = frame_loop::measure_loop(bed, threads, None, &load, plan.times.steady);
    bed.server.ip(&format!("route del {route}"))?;
    readings(&turned?)
}

fn readings(turned: &FrameLoopResult) -> Result<Vec<MeasuredValue>> {
    expect_that(turned.misrouted == 0, || {
        format!("{} of {} packets were delivered to the wrong session", turned.misrouted, turned.forwarded)
    })?;
    let Some(rate) = turned.rate else {
        let note = format!("one round has no result: {} looping frames were left at its end", turned.left);
        let none = MeasuredValue { note: Some(note), ..reading(PACKET_RATE, f64::NAN) };
        return Ok(vec![none, reading(lower_is_better("cost", COST), f64::NAN)]);
    };
    Ok(vec![
        reading(PACKET_RATE, rate),
        reading(lower_is_better("cost", COST), turned.cost),
        reading(higher_is_better("server-core", "% busy"), turned.server_cpu),
        reading(lower_is_better("other-core", "% busy"), turned.peer_cpu),
    ])
}
