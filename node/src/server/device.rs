//! Sets up the kernel for a starting node: the TUN device, the routes through it, the anycast announcements, and the
//! exemption from connection tracking.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::StartError;
use crate::anycast::{Leash, Presence};
use crate::config::{Config, TunMode};
use crate::io::fast::{self, Expected, FastPathConfig, Succession};
use crate::io::netlink::Untracked;
use crate::io::{Dataplane, KernelRoutes, LeftTun, Pulses, Tun, TunConfig, TunError, clock, host};

const LOG_TARGET: &str = "holdfast::server::device";

/// How long a TUN device that is busy is waited for.
const TUN_PATIENCE: Duration = Duration::from_secs(5);

/// How often it is looked at meanwhile.
const TUN_RETRY: Duration = Duration::from_millis(20);

/// The TUN device, or why there is none: a node without one takes no calls, unless it is told to.
pub fn open_tun(
    config: &Config,
    queues: usize,
    left: Option<LeftTun>,
) -> Result<Result<Tun, String>, StartError> {
    if config.tun.enabled == TunMode::Never {
        return Ok(Err("the TUN interface is disabled in the configuration".into()));
    }
    let wanted = TunConfig {
        name: config.tun.name.clone(),
        address: config.gateway(),
        mtu: config.tun.mtu,
        routes: config
            .pools
            .iter()
            .flat_map(|pool| pool.prefixes.clone())
            .collect(),
        routes6: config.prefix_units().map(|(prefix, _)| prefix).collect(),
        anycast: config
            .anycast
            .as_ref()
            .map_or_else(Vec::new, |anycast| anycast.addresses.clone()),
        offload: config.tun.offload,
    };
    let opened = match left {
        Some(left) => Tun::adopt(&wanted, queues, left),
        None => open_when_free(&wanted, queues),
    };
    match opened {
        Ok(tun) => {
            if !host::forwards_ipv4() {
                tracing::warn!(
                    target: LOG_TARGET,
                    "IPv4 forwarding is disabled in the kernel, so subscribers can reach only this host; run \
                     sysctl net.ipv4.ip_forward=1"
                );
            }
            if config.whole_networks().iter().any(|net| net.addr().is_ipv6()) && !host::forwards_ipv6() {
                tracing::warn!(
                    target: LOG_TARGET,
                    "IPv6 forwarding is disabled in the kernel, so subscribers can reach only this host; run \
                     sysctl net.ipv6.conf.all.forwarding=1"
                );
            }
            Ok(Ok(tun))
        }
        Err(error) if config.tun.enabled == TunMode::Always => Err(StartError::Tun(error)),
        Err(error) if config.tun.enabled == TunMode::Optional => {
            tracing::warn!(
                target: LOG_TARGET,
                "subscriber traffic is not forwarded: {error}; L2TP and PPP still work, and the node answers \
                 pings to its own address"
            );
            Ok(Err(error.to_string()))
        }
        Err(error) => {
            tracing::error!(target: LOG_TARGET, "this node refuses calls because it cannot forward subscriber traffic: {error}");
            Ok(Err(error.to_string()))
        }
    }
}

/// A predecessor that was just killed has its device until the kernel has taken that down, which can take two seconds.
fn open_when_free(wanted: &TunConfig, queues: usize) -> Result<Tun, TunError> {
    let deadline = clock::since_boot() + TUN_PATIENCE;
    loop {
        match Tun::open(wanted, queues) {
            Err(TunError::Busy { .. }) if clock::since_boot() < deadline => std::thread::sleep(TUN_RETRY),
            outcome => return outcome,
        }
    }
}

/// Beats and announcements, of a node behind an anycast address that has a device to carry it.
pub fn start_presence(
    config: &Config,
    tun: Option<&Tun>,
    leash: Option<Leash>,
    pulses: &Arc<Pulses>,
) -> Result<Option<Arc<Presence>>, StartError> {
    let Some(tun) = tun else {
        if config.anycast.is_some() {
            tracing::warn!(target: LOG_TARGET, "the anycast address is not announced because there is no TUN interface");
        }
        return Ok(None);
    };
    Ok(Presence::start(config, tun.link(), leash, pulses)?.map(Arc::new))
}

/// Whoever routes to the device what comes and goes with sessions and reloads.
pub fn start_routes(
    config: &Config,
    tun: Option<&Tun>,
    presence: Option<&Presence>,
) -> Result<Option<KernelRoutes>, StartError> {
    let Some(tun) = tun else { return Ok(None) };
    let present = config.networks().into_iter().collect();
    let restored = presence.map_or_else(Default::default, Presence::restored);
    Ok(Some(KernelRoutes::open(tun.link(), present, restored)?))
}

pub fn tun_text(config: &Config, tun: Result<&Tun, &String>) -> String {
    match tun {
        Ok(_) => format!("up, MTU {}", config.tun.mtu),
        Err(why) if config.tun.enabled == TunMode::Auto => format!("calls are refused: {why}"),
        Err(why) => format!("subscriber traffic is not forwarded: {why}"),
    }
}

/// Has connection tracking pass over subscribers and LACs, where it is to.
pub fn pass_over(config: &Config, has_tun: bool) -> Option<Untracked> {
    if config.tun.conntrack || !has_tun {
        return None;
    }
    let mut ports: Vec<u16> = config.node.listen.iter().map(SocketAddr::port).collect();
    ports.extend(config.uses_ip_transport().then_some(0));
    ports.sort_unstable();
    ports.dedup();
    let made = Untracked::make(&config.tun.name, &ports);
    made.inspect_err(|error| {
        tracing::error!(
            target: LOG_TARGET,
            "cannot exempt subscriber packets from connection tracking ([tun] conntrack), so a firewall may \
             drop them: nf_tables: {error}"
        );
    })
    .ok()
}

/// Nobody dials in from elsewhere.
pub fn is_tried_out(config: &Config) -> bool {
    config
        .node
        .listen
        .iter()
        .all(|address| address.ip().is_loopback())
}

/// The interfaces that are named for the fast path. `None`: it is not wanted, or nobody can dial in from elsewhere.
fn fast_interfaces(config: &Config) -> Option<&[String]> {
    match &config.tun.fast_path {
        _ if config.tun.enabled == TunMode::Never => None,
        None if is_tried_out(config) => None,
        Some(named) if named.is_empty() => None,
        named => Some(named.as_deref().unwrap_or_default()),
    }
}

/// Starts the fast path if it is wanted. Otherwise the inherited hooks are closed, which detaches the previous program.
pub fn start_fast_path(config: &Config, dataplane: &Dataplane, has_tun: bool, succession: Succession) {
    let Some(interfaces) = fast_interfaces(config).filter(|_| has_tun) else {
        return;
    };
    let place = FastPathConfig {
        interfaces,
        tun: &config.tun.name,
        listen: dataplane.addresses(),
        expected: &Expected::of(config),
        capacity: fast::capacity(config),
        is_standalone: config.cluster.is_none(),
        simulates_resets: std::env::var("HOLDFAST_FAULT_INJECTION").is_ok_and(|fault| fault == "link-resets"),
    };
    dataplane.start_fast_path(place, succession);
}

/// Whether the fast path is to outlive the process.
pub fn lingers(config: &Config) -> bool {
    fast_interfaces(config).is_some()
        && !config.tun.linger.is_zero()
        && host::lacks_for_fast_path().is_empty()
}
