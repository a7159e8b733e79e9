//! Sets up the kernel for a starting node: the TUN device, the routes through it, the anycast announcements, and the
//! nftables rules.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_config::{Config, TunMode};
use holdfast_io::anycast::{AnycastService, ParentConnection};
use holdfast_io::host_state::{HostContext, HostFaults};
use holdfast_io::netlink::{self, NotrackTable};
use holdfast_io::process::host;
use holdfast_io::xdp::{self, ConfiguredAddresses, FastPathConfig, XdpRestartState};
use holdfast_io::{
    Dataplane, InheritedTun, KernelRoutes, ThreadProgressRegistry, Tun, TunConfig, TunError,
    TunInterfaceHandle, clock,
};
use holdfast_table::RuntimeHandles;

use super::StartError;

/// How long to wait for a busy TUN device.
const TUN_BUSY_TIMEOUT: Duration = Duration::from_secs(5);

/// The time between attempts to open a busy TUN device.
const TUN_RETRY: Duration = Duration::from_millis(20);

/// Opens the TUN device, or adopts the one that the previous process has left. The inner error is the reason
/// why the node runs without one. Such a node refuses calls, unless `[tun] enabled` allows them.
pub(crate) fn open_tun(
    config: &Config,
    queues: usize,
    left: Option<InheritedTun>,
) -> Result<Result<Tun, String>, StartError> {
    if config.tun.enabled == TunMode::Never {
        return Ok(Err("the TUN interface is disabled in the configuration".into()));
    }
    let wanted = TunConfig::of(config);
    let opened = match left {
        Some(left) => Tun::adopt(&wanted, queues, left),
        None => open_when_free(&wanted, queues),
    };
    match opened {
        Ok(tun) => Ok(Ok(tun)),
        Err(error) if config.tun.enabled == TunMode::Always => Err(StartError::Tun(error)),
        Err(error) if config.tun.enabled == TunMode::Optional => {
            tracing::warn!(
                "subscriber traffic is not forwarded: {error}; L2TP and PPP still work, and the node answers \
                 pings to its own address"
            );
            Ok(Err(error.to_string()))
        }
        Err(error) => {
            tracing::error!("this node refuses calls because it cannot forward subscriber traffic: {error}");
            Ok(Err(error.to_string()))
        }
    }
}

/// Opens the TUN device, and retries while it is busy. The kernel can take two seconds to remove the device
/// of a killed process.
fn open_when_free(wanted: &TunConfig, queues: usize) -> Result<Tun, TunError> {
    let deadline = clock::since_boot() + TUN_BUSY_TIMEOUT;
    loop {
        match Tun::open(wanted, queues) {
            Err(TunError::Busy { .. }) if clock::since_boot() < deadline => std::thread::sleep(TUN_RETRY),
            outcome => return outcome,
        }
    }
}

/// Starts the heartbeats and route announcements for the anycast address. Returns `None` without an anycast
/// address or a TUN device.
pub(crate) fn start_anycast(
    config: &Config,
    tun: Option<&Tun>,
    parent: Option<ParentConnection>,
    registry: &Arc<ThreadProgressRegistry>,
) -> Result<Option<Arc<AnycastService>>, StartError> {
    let Some(tun) = tun else {
        if config.anycast.is_some() {
            tracing::warn!("the anycast address is not announced because there is no TUN interface");
        }
        return Ok(None);
    };
    Ok(AnycastService::start(config, tun.link(), parent, registry)?.map(Arc::new))
}

/// Creates the manager of the kernel routes to the TUN device, which change with sessions and reloads.
pub(crate) fn start_routes(config: &Config, tun: Option<&Tun>) -> Result<Option<KernelRoutes>, StartError> {
    let Some(tun) = tun else { return Ok(None) };
    let present = config.networks().into_iter().collect();
    Ok(Some(KernelRoutes::open(tun.link(), present)?))
}

/// Spreads downstream packets over the packet threads. Returns the text for `holdfast status` if that fails.
pub(crate) fn spread_downloads(config: &Config, tun: &Tun) -> Option<String> {
    let error = tun.spread_by_subscriber(&Vec::from_iter(config.prefix_units())).err()?;
    let text = format!(
        "each tunnel's downloads use one packet thread, because spreading them needs CAP_BPF: {error}"
    );
    tracing::info!("{text}");
    Some(text)
}

pub(crate) fn describe_tun(config: &Config, tun: Result<&Tun, &String>, note: Option<String>) -> String {
    let note = note.map(|note| format!("; {note}")).unwrap_or_default();
    match tun {
        Ok(_) => format!("up, MTU {}{note}", config.tun.mtu),
        Err(why) if config.tun.enabled == TunMode::Auto => format!("calls are refused: {why}"),
        Err(why) => format!("subscriber traffic is not forwarded: {why}"),
    }
}

/// Exempts the traffic of subscribers and LACs from connection tracking, unless `[tun] conntrack` is set.
pub(crate) fn exempt_from_conntrack(config: &Config, has_tun: bool) -> Option<NotrackTable> {
    if config.tun.conntrack || !has_tun {
        return None;
    }
    let mut ports = l2tp_ports(config);
    ports.extend(config.uses_ip_transport().then_some(0));
    let created = NotrackTable::make(&config.tun.name, &ports);
    created.inspect_err(|error| {
        tracing::error!(
            "cannot exempt subscriber packets from connection tracking ([tun] conntrack), so a firewall may \
             drop them: nf_tables: {error}"
        );
    })
    .ok()
}

/// Keeps the host from telling LACs that the L2TP port is closed once this process has exited. Returns the ports for
/// which it does.
pub(crate) fn suppress_port_unreachable(config: &Config, has_tun: bool) -> Vec<u16> {
    if !has_tun || is_loopback_only(config) {
        return Vec::new();
    }
    let ports = l2tp_ports(config);
    if let Err(error) = netlink::suppress_port_unreachable(&config.tun.name, &ports) {
        tracing::warn!(
            "cannot suppress ICMP Port Unreachable: nf_tables: {error}. While the daemon is down, these messages \
             make some LACs close their tunnels, and quote packets that IPsec has decrypted; use a kernel with \
             CONFIG_NF_TABLES_INET"
        );
        return Vec::new();
    }
    ports
}

/// Starts the reconciler of the host. A node without a TUN device has set up nothing.
pub(crate) fn start_reconciler(
    (link, suppressed_ports): (Option<TunInterfaceHandle>, Vec<u16>),
    common: &RuntimeHandles,
    progress: &Arc<ThreadProgressRegistry>,
) -> Result<Arc<HostFaults>, StartError> {
    let Some(link) = link else { return Ok(Arc::default()) };
    let (config, metrics) = (common.config.clone(), common.metrics.clone());
    Ok(HostFaults::start(HostContext {
        link,
        suppressed_ports,
        config,
        progress: progress.clone(),
        metrics,
        own_loss: common.dataplane.own_loss(),
    })?)
}

fn l2tp_ports(config: &Config) -> Vec<u16> {
    let mut ports: Vec<u16> = config.node.listen.iter().map(SocketAddr::port).collect();
    ports.sort_unstable();
    ports.dedup();
    ports
}

/// Whether the node listens only on loopback addresses, so that no remote LAC can connect.
pub(crate) fn is_loopback_only(config: &Config) -> bool {
    config.node.listen.iter().all(|address| address.ip().is_loopback())
}

/// Returns the interfaces that are configured for the fast path. Returns `None` if the fast path is disabled,
/// which is the default on a node that listens only on loopback.
fn fast_interfaces(config: &Config) -> Option<&[String]> {
    match &config.tun.fast_path {
        _ if config.tun.enabled == TunMode::Never => None,
        None if is_loopback_only(config) => None,
        Some(named) if named.is_empty() => None,
        named => Some(named.as_deref().unwrap_or_default()),
    }
}

/// Starts the XDP fast path if it is enabled. Otherwise the XDP links inherited from the previous process are
/// closed, which detaches its program.
pub(crate) fn start_fast_path(
    config: &Config,
    dataplane: &Dataplane,
    has_tun: bool,
    succession: XdpRestartState,
) {
    let Some(interfaces) = fast_interfaces(config).filter(|_| has_tun) else {
        return;
    };
    let fast_config = FastPathConfig {
        interfaces,
        tun: &config.tun.name,
        listen: dataplane.addresses(),
        expected: &ConfiguredAddresses::of(config),
        capacity: xdp::capacity(config),
        is_standalone: config.cluster.is_none(),
        simulates_resets: std::env::var("HOLDFAST_FAULT_INJECTION").is_ok_and(|fault| fault == "link-resets"),
    };
    dataplane.start_fast_path(fast_config, succession);
}

/// Whether the fast path should keep forwarding after the process exits.
pub(crate) fn fast_path_lingers(config: &Config) -> bool {
    fast_interfaces(config).is_some()
        && !config.tun.linger.is_zero()
        && host::missing_fast_path_capabilities().is_empty()
}
