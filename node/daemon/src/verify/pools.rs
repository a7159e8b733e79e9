//! Tests whether the core carries a subscriber's packets, and routes the replies back to a member.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use holdfast_api::VerifyResult::{Failed, Passed, Untested};
use holdfast_api::{ApiError, VerifiedItem};
use holdfast_config::Config;
use holdfast_io::netlink::Netlink;
use holdfast_io::pool_probe::ProbeToken;
use ipnet::IpNet;

use super::probe_sources::ProbeSources;
use crate::NodeBackend;
use crate::cluster::member_rpc::MemberRequest;

/// How long each round waits for replies. The later rounds outlast a host's rate limit.
const ROUNDS_MS: [u64; 6] = [100, 500, 1100, 1100, 1100, 1100];
const NETWORKS_MAX: usize = 256;

/// `hosts` replace the DNS servers as targets.
pub(crate) async fn check(backend: &NodeBackend, hosts: &[IpAddr]) -> Result<Vec<VerifiedItem>, ApiError> {
    let (shared, config) = (&backend.shared, backend.shared.config.load_full());
    let (probes, space) = (shared.dataplane.pool_probes(), config.default_space());
    if !probes.can_send() {
        let text = "the node forwards no packets, because it has no TUN interface";
        return Ok(Vec::from_iter((!config.is_witness()).then(|| Untested.of("pools", text))));
    }
    let ipv4 = space.pools().flat_map(|pool| &pool.prefixes).map(|net| (IpNet::V4(*net), 32));
    let mut all = ipv4.chain(space.prefix_units().map(|(net, unit)| (net.into(), unit)));
    let (targets, mut items) = (targets(&config, hosts), Vec::new());
    let targets_of = |net: IpNet| targets.iter().filter(move |to| to.is_ipv4() == net.addr().is_ipv4());
    let (mut open, without_target): (Vec<_>, Vec<_>) =
        all.by_ref().take(NETWORKS_MAX).partition(|(net, _)| targets_of(*net).next().is_some());
    items.extend(without_target.iter().map(|(net, _)| {
        Untested.of(
            "pools",
            format!("{net} has no DNS server beyond this node; name a host in the core with --host"),
        )
    }));
    items.extend(
        all.next().map(|_| Untested.of("pools", format!("all but the first {NETWORKS_MAX} prefixes"))),
    );
    items.extend((!config.vrfs.is_empty()).then(|| Untested.of("pools", "the pools of VRFs")));

    let mut sources = ProbeSources::new(shared);
    let (mut sent, mut have_all_reported) = (Vec::new(), true);
    for wait_ms in ROUNDS_MS {
        sources.reserve(&open);
        open.retain(|&(net, _)| {
            let Some(from) = sources.of(net) else {
                items.push(Untested.of("pools", format!("{net} has no free address")));
                return false;
            };
            let token = ProbeToken(rand::random());
            // A probe that the kernel refuses gets no reply, which is the result.
            targets_of(net).for_each(|to| _ = probes.send(from, *to, token));
            sent.push((token, net));
            true
        });
        if open.is_empty() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
        let nodes = super::running_members(backend).into_iter().chain([config.node.id]);
        let reports = backend
            .member_rpc()?
            .ask_each::<Vec<ProbeToken>>(nodes.map(|it| (it, MemberRequest::ProbeReplies)))
            .await;
        have_all_reported = reports.values().all(Result::is_ok);
        let tokens = BTreeSet::from_iter(reports.into_values().flatten().flatten());
        let answered =
            BTreeSet::from_iter(sent.iter().filter(|(token, _)| tokens.contains(token)).map(|it| it.1));
        let passed = open.extract_if(.., |(net, _)| answered.contains(net));
        items.extend(passed.map(|(net, _)| Passed.of("pools", format!("{net} gets replies from the core"))));
    }
    items.extend(open.into_iter().map(|(net, _)| {
        let hosts = Vec::from_iter(targets_of(net).map(IpAddr::to_string)).join(" or ");
        let text = format!("{net} gets no reply to a ping or a DNS query from {hosts}");
        match have_all_reported {
            true => Failed.of(
                "pools",
                format!("{text}; check that the core's prefix lists accept it and the firewalls let it pass, or name another host with --host"),
            ),
            false => Untested.of("pools", format!("{text}, unless at a member that does not answer or runs an older release")),
        }
    }));
    Ok(items)
}

/// A reply from this host would say nothing about the core.
fn targets(config: &Config, hosts: &[IpAddr]) -> Vec<IpAddr> {
    let (space, own) =
        (config.default_space(), Netlink::open().and_then(|mut it| it.own_networks()).unwrap_or_default());
    let dns =
        space.dns().iter().map(|it| IpAddr::from(*it)).chain(space.dns6().iter().map(|it| IpAddr::from(*it)));
    let all = hosts
        .iter()
        .copied()
        .chain(dns.filter(|dns| hosts.iter().all(|host| host.is_ipv4() != dns.is_ipv4())));
    all.filter(|to| !own.iter().any(|net| net.contains(to))).collect()
}
