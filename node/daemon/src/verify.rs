//! `holdfast verify`: tests the routers, pools, RADIUS servers, MTU, fast path and clock of every member.

mod bgp;
mod mtu;
mod pools;
mod probe_sources;
mod radius;

use std::net::{IpAddr, TcpStream, ToSocketAddrs};
use std::time::Duration;

use holdfast_api::VerifyResult::{Failed, Passed, Untested};
use holdfast_api::frontend::human;
use holdfast_api::{ApiError, VerifiedItem};
use holdfast_cluster::NodeId;
use holdfast_config::{Config, MemberConfig};
use holdfast_io::{clock, tasks};
use holdfast_radius_client::RadiusHandle;

use crate::NodeBackend;
use crate::cluster::member_rpc::MemberRequest;
use crate::queries::fast_path;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Accounting records and CoA requests have timestamps in whole seconds.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(2);

/// What no node can see.
const UNTESTED: [(&str, &str); 4] = [
    (
        "routers",
        "whether they use all nodes as next hops, and whether the carrier routes to the anycast address",
    ),
    ("lacs", "the tunnel secret, and the MTU beyond your router; use \"holdfast call\" from a LAC's network"),
    ("logins", "a real account, its bills, and CoA; use \"holdfast radius test USER\""),
    ("time", "whether the members' common time is right; use NTP"),
];

/// Runs the checks of one host, which need no daemon. It tries the cluster port of each member that is not `connected`.
/// Blocks for several seconds.
pub fn host(config: &Config, connected: &[NodeId], radius: Option<&RadiusHandle>) -> Vec<VerifiedItem> {
    std::thread::scope(|scope| {
        let others = config.members.iter().filter(|member| member.id != config.node.id);
        let mut checks = Vec::from_iter(
            others.map(|it| scope.spawn(|| vec![cluster_port(it, connected.contains(&it.id))])),
        );
        if !config.is_witness() {
            checks.extend([bgp::check, mtu::check].map(|check| scope.spawn(move || check(config))));
            checks.push(scope.spawn(move || radius::check(config, radius)));
        }
        let panicked =
            |_| vec![Failed.of("verify", "a check has failed with an internal error; see the log")];
        let items = checks.into_iter().flat_map(|check| check.join().unwrap_or_else(panicked));
        items.map(|item| VerifiedItem { node: config.node.id.get(), ..item }).collect()
    })
}

/// The other members that are connected and alive.
fn running_members(backend: &NodeBackend) -> Vec<NodeId> {
    let members = backend.shared.members.iter();
    members.flat_map(|it| it.peers().connected().into_iter().filter(|node| it.is_alive(*node))).collect()
}

pub(crate) async fn member(backend: &NodeBackend, hosts: &[IpAddr]) -> Result<Vec<VerifiedItem>, ApiError> {
    let (shared, connected) = (backend.shared.clone(), running_members(backend));
    let node = shared.config.load().node.id.get();
    let fast_path = match fast_path::build_status(&shared.dataplane, None) {
        Some(it) if it.on => {
            Passed.of("fast-path", format!("runs on {}: {}", it.interfaces.join(", "), it.text))
        }
        Some(it) => Untested.of("fast-path", it.text),
        None => Untested.of("fast-path", "is not enabled"),
    };
    let fast_path = (!shared.config.load().is_witness()).then_some(fast_path);
    let of_host = tasks::blocking(move || host(&shared.config.load_full(), &connected, Some(&shared.radius)));
    let (of_host, pools) = tokio::join!(of_host, pools::check(backend, hosts));
    Ok(of_host.into_iter().chain(pools?).chain(fast_path).map(|item| VerifiedItem { node, ..item }).collect())
}

pub(crate) async fn cluster(
    backend: &NodeBackend,
    hosts: Vec<IpAddr>,
) -> Result<Vec<VerifiedItem>, ApiError> {
    let (rpc, config) = (backend.member_rpc()?, backend.shared.config.load_full());
    let (mut items, mut answering) = (Vec::new(), vec![config.node.id]);
    let others =
        Vec::from_iter(config.members.iter().map(|member| member.id).filter(|node| *node != config.node.id));
    let clocks =
        tokio::task::JoinSet::from_iter(
            others.into_iter().map(|node| {
                let rpc = rpc.clone();
                async move {
                    (node, clock::unix(), rpc.ask(Some(node), MemberRequest::Clock).await, clock::unix())
                }
            }),
        );
    for (node, before, theirs, after) in clocks.join_all().await {
        answering.extend(theirs.is_ok().then_some(node));
        let item = theirs
            .map_or_else(|_| absent(), |theirs| compare_clocks(config.node.id, [before, theirs, after]));
        items.push(VerifiedItem { node: node.get(), ..item });
    }
    let request = if hosts.is_empty() { MemberRequest::Verify } else { MemberRequest::VerifyWith(hosts) };
    for (node, answer) in rpc.ask_each(answering.into_iter().map(|node| (node, request.clone()))).await {
        items.extend(answer.unwrap_or_else(|_| vec![VerifiedItem { node: node.get(), ..absent() }]));
    }
    let problems = backend.current_problems().await?;
    items.extend(problems.is_empty().then(|| Passed.of("problems", "no member reports a problem")));
    items.extend(
        problems.into_iter().map(|it| VerifiedItem { node: it.node, ..Failed.of(&it.code, it.text) }),
    );
    items.extend(UNTESTED.map(|(check, text)| Untested.of(check, text)));
    Ok(items)
}

fn absent() -> VerifiedItem {
    Failed.of("member", "does not answer, or runs an older release; run \"holdfast verify\" on that node")
}

/// The member has read its clock between two readings of this node's clock.
fn compare_clocks(me: NodeId, [before, theirs, after]: [Duration; 3]) -> VerifiedItem {
    let skews = [(theirs.saturating_sub(after), "ahead of"), (before.saturating_sub(theirs), "behind")];
    match skews.into_iter().find(|(skew, _)| *skew > CLOCK_SKEW_MAX) {
        None => Passed.of("clock", format!("agrees with node {me}")),
        Some((skew, side)) => Failed.of(
            "clock",
            format!("is {} {side} node {me}; synchronize both with NTP", human::duration(skew.as_secs())),
        ),
    }
}

fn cluster_port(MemberConfig { id, address, .. }: &MemberConfig, is_connected: bool) -> VerifiedItem {
    if is_connected {
        return Passed.of("cluster", format!("connected to node {id}"));
    }
    let resolved = address
        .to_string()
        .to_socket_addrs()
        .and_then(|mut all| all.next().ok_or(std::io::ErrorKind::NotFound.into()));
    match resolved.and_then(|to| TcpStream::connect_timeout(&to, CONNECT_TIMEOUT)) {
        Ok(_) => Untested.of(
            "cluster",
            format!("the port of node {id} is open; if the nodes do not connect, compare their clocks and read their logs"),
        ),
        Err(error) => Failed.of(
            "cluster",
            format!("cannot reach node {id} at {address}: {error}; start it, and allow TCP and UDP to that port in the firewalls"),
        ),
    }
}
