//! Follows the kernel's IPsec state, and publishes it to the packet threads ([`holdfast_dataplane::ipsec`]).
//!
//! The kernel is the only source, so Holdfast needs no connection to the IKE daemon. The monitor also
//! maintains the guard policies, which keep datagrams that are marked for IPsec from leaving unencrypted. It
//! deletes the leftover SAs of a crashed IKE daemon ([`orphaned_sas`]), and stops the fast path when a policy
//! appears that the XDP program would bypass.

mod associations;
mod orphaned_sas;

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use holdfast_config::{Config, Pattern};
use holdfast_dataplane::TableUpdate;
use holdfast_dataplane::ipsec::{InterfaceIndex, IpsecRequirements, Mode, SaPair, SasAndInterfaces};
use ipnet::IpNet;
use parking_lot::Mutex;
use socket2::{Domain, Socket, Type};

use super::netlink::ipsec::{Policy, XfrmNotification};
use super::netlink::{Link, Netlink};
use super::{Dataplane, socket};
use crate::tasks::Task;

/// How often the interfaces are read, and a failed read of the SAs is repeated.
const POLL: Duration = Duration::from_secs(1);
/// After reading all SAs, the monitor pauses for this multiple of the time that the read took, which bounds
/// its CPU use.
const PAUSE_FACTOR: u32 = 4;
/// The kinds of interface that encrypt everything they send.
const INTERFACE_KINDS: [&str; 3] = ["xfrm", "vti", "vti6"];
const IKE_PORT: u16 = 500;
/// Routing rules for packet marks from this value up are ignored. strongSwan numbers its connections' marks
/// consecutively, and would need half a year at one connection per second to get this far.
const UNREACHED_MARK: u32 = 1 << 24;

/// The IPsec state that the monitor has published.
#[derive(Debug, Default)]
pub struct IpsecSnapshot {
    /// The rules of the running configuration.
    pub rules: Arc<IpsecRequirements>,
    /// The SAs and interfaces.
    pub channels: Arc<SasAndInterfaces>,
    /// Problems that prevent LACs from being served, each with its remedy.
    pub problems: Vec<String>,
}

/// Monitors the kernel's IPsec state on a thread, which ends when the monitor is dropped. The default monitor
/// has no rules and no thread.
#[derive(Debug, Default)]
pub struct Monitor {
    dataplane: Weak<Dataplane>,
    view: ArcSwap<IpsecSnapshot>,
    /// Locked from reading the kernel until publishing, so that an older view never replaces a newer one.
    settings: Mutex<MonitorSettings>,
    /// The socket for route lookups. It is reopened after an error.
    routes: Mutex<Option<Netlink>>,
}

#[derive(Debug, Default)]
struct MonitorSettings {
    rules: Arc<IpsecRequirements>,
    /// Name patterns of the IPsec interfaces, or `None` if nothing uses routed mode. An empty list selects
    /// the interfaces by their kind.
    interfaces: Option<Vec<Pattern>>,
    /// A read of the kernel has failed, so it must be repeated.
    is_stale: bool,
    /// The last result of [`misrouted_mark`].
    misrouted_mark: Option<u32>,
}

impl Monitor {
    /// Starts the monitor, and publishes the rules and the current state before returning.
    ///
    /// # Errors
    /// The thread could not be started.
    pub fn start(dataplane: &Arc<Dataplane>, config: &Config) -> io::Result<Arc<Self>> {
        let monitor = Arc::new(Self { dataplane: Arc::downgrade(dataplane), ..Self::default() });
        // This fails without CAP_NET_ADMIN, and so does each read, which reports the cause.
        let mut notices = Netlink::watch_ipsec().ok();
        monitor.configure(config);
        let seen = Arc::downgrade(&monitor);
        // After a restart, the thread opens a new socket and reads the whole state.
        Task::essential("ipsec").spawn_thread(move || run_monitor(&seen, notices.take()))?;
        Ok(monitor)
    }

    /// Applies a new configuration. A datagram that arrives after this call is checked against it.
    pub fn configure(&self, config: &Config) {
        let mut settings = self.settings.lock();
        settings.interfaces = config.uses_routed_ipsec().then(|| config.ipsec.interfaces.clone());
        let rules = Arc::new(config.ipsec_rules());
        if rules != settings.rules {
            settings.rules = rules.clone();
            self.update(TableUpdate::IpsecRules(rules));
        }
        self.refresh(&mut settings);
    }

    /// The current state.
    pub fn view(&self) -> Arc<IpsecSnapshot> {
        self.view.load_full()
    }

    /// The IPsec interface that the route to a peer uses. `None` if there is no such route.
    ///
    /// # Errors
    /// The kernel did not answer.
    pub fn interface_to(&self, local: Option<IpAddr>, peer: IpAddr) -> io::Result<Option<InterfaceIndex>> {
        let mut routes = self.routes.lock();
        let mut netlink = routes.take().map_or_else(Netlink::open, Ok)?;
        let hops = netlink.find_hops(local.filter(|local| !local.is_unspecified()), None, peer)?;
        *routes = Some(netlink);
        let channels = &self.view().channels;
        Ok(hops.iter().find_map(|hop| Some(channels.interface(hop.interface)?.0)))
    }

    fn update(&self, update: TableUpdate) {
        // Ignore the error: it means that the packet threads have stopped, which happens only when the node
        // stops.
        let _ = self.dataplane.upgrade().map(|dataplane| dataplane.update(update));
    }

    fn note_policies(&self, are_bypassed: bool) {
        if let Some(fast) = self.dataplane.upgrade().as_deref().and_then(Dataplane::fast) {
            fast.note_ipsec_policies(are_bypassed);
        }
    }

    /// Rereads and publishes the whole state. An SA or interface that cannot be read is treated as absent, so
    /// no datagram is sent through it.
    fn refresh(&self, settings: &mut MonitorSettings) {
        let (before, mut problems) = (self.view(), Vec::new());
        let interfaces = interfaces(settings.interfaces.as_deref());
        let associations = self.associations(&settings.rules, &before.channels, &mut problems);
        let needs_associations = settings.rules.demand(Mode::Transport);
        settings.is_stale = associations.is_err() && needs_associations;
        if let Some(error) = associations.as_ref().err().filter(|_| needs_associations) {
            problems.push(format!(
                "IPsec in transport mode is unavailable, so its LACs are not served: {error}; it needs Linux \
                 5.19 with IPsec support, and CAP_NET_ADMIN"
            ));
        }
        if settings.interfaces.is_some() && interfaces.is_empty() {
            let text = "this node has no IPsec interface, so it exchanges no packets with peers that have \
                ipsec = \"routed\"; create an XFRM or VTI interface and set it up, or check [ipsec] interfaces";
            problems.push(text.to_owned());
        }
        settings.misrouted_mark = misrouted_mark(&settings.rules);
        problems.extend(settings.misrouted_mark.map(|mark| {
            format!(
                "a routing rule uses the packet mark {mark:#x}, which strongSwan gives to its IPsec connection number \
                 {mark}, so that client and later ones may get no replies; remove the fwmark rule (\"ip rule\" and \
                 \"ip -6 rule\" list them), or serve ipsec = \"required\" from another host"
            )
        }));
        let channels = Arc::new(SasAndInterfaces::new(interfaces, associations.unwrap_or_default()));
        if needs_associations || settings.interfaces.is_some() || !before.channels.interfaces().is_empty() {
            self.update(TableUpdate::IpsecChannels(channels.clone()));
        }
        for problem in problems.iter().filter(|problem| !before.problems.contains(problem)) {
            tracing::warn!("{problem}");
        }
        let rules = settings.rules.clone();
        self.view.store(Arc::new(IpsecSnapshot { rules, channels, problems }));
    }

    fn associations(
        &self,
        rules: &IpsecRequirements,
        before: &SasAndInterfaces,
        problems: &mut Vec<String>,
    ) -> io::Result<Vec<SaPair>> {
        let mut xfrm = Netlink::open_protocol(libc::NETLINK_XFRM)?;
        let mut policies = xfrm.ipsec_policies()?;
        self.note_policies(policies.iter().any(Policy::applies_to_plain_traffic));
        let Some(dataplane) = self.dataplane.upgrade().filter(|_| rules.demand(Mode::Transport)) else {
            return Ok(Vec::new());
        };
        socket::report_marks(&Socket::new(Domain::IPV4, Type::DGRAM, None)?)?;
        let is_missing = |guard: &Policy| !policies.iter().any(|policy| policy.is_installed_form_of(guard));
        for policy in guards(rules, dataplane.addresses()).filter(is_missing) {
            xfrm.add_guard(&policy)?;
        }
        let mut states = xfrm.ipsec_states()?;
        if delete(&mut xfrm, &orphaned_sas::find(&policies, &states, rules, dataplane.addresses())) {
            (policies, states) = (xfrm.ipsec_policies()?, xfrm.ipsec_states()?);
        }
        let ports: Vec<_> = dataplane.addresses().iter().map(SocketAddr::port).collect();
        let found = associations::find(&policies, &states, &ports, before);
        // Report only one example, so that the log has no line for each client.
        if let Some((peer, why)) = found.unusable.iter().min_by_key(|(peer, why)| (*why, *peer)) {
            problems.push(format!("the IPsec SA with {peer} is not used: {why}"));
        }
        Ok(found.associations)
    }

    /// The periodic check. SAs are read only if `has_changed`, or together with a changed interface or routing rule.
    fn poll(&self, has_changed: bool) {
        let mut settings = self.settings.lock();
        let is_same = || {
            interfaces(settings.interfaces.as_deref()) == self.view().channels.interfaces()
                && misrouted_mark(&settings.rules) == settings.misrouted_mark
        };
        if has_changed || settings.is_stale || !is_same() {
            self.refresh(&mut settings);
        }
    }
}

/// Returns whether a process listens on the IKE port in this network namespace, or `None` if that cannot be
/// determined.
pub fn has_ike_daemon() -> Option<bool> {
    let tables = ["udp", "udp6"].map(|name| std::fs::read_to_string(format!("/proc/net/{name}")).ok());
    let port = format!(":{IKE_PORT:04X}");
    let is_ike = |line: &str| line.split_whitespace().nth(1).is_some_and(|local| local.ends_with(&port));
    let has_ike = |table: &String| table.lines().any(is_ike);
    tables[0].as_ref().map(|_| tables.iter().flatten().any(has_ike))
}

/// The main loop of the monitor's thread.
fn run_monitor(seen: &Weak<Monitor>, mut notices: Option<Netlink>) {
    let (mut has_changed, mut polled, mut pause) = (false, Instant::now(), Duration::ZERO);
    loop {
        let wait = if has_changed { pause } else { POLL }.saturating_sub(polled.elapsed());
        let notice = match &mut notices {
            Some(notices) => notices.next_ipsec_notice(wait),
            None => {
                std::thread::sleep(wait);
                // The kernel's IPsec module may have been loaded meanwhile.
                notices = Netlink::watch_ipsec().ok();
                notices.as_ref().map_or(XfrmNotification::Nothing, |_| XfrmNotification::Changed(Vec::new()))
            }
        };
        let Some(monitor) = seen.upgrade() else { return };
        if let XfrmNotification::Changed(added) = notice {
            has_changed = true;
            // Stop the fast path immediately, without waiting for the pause.
            if added.iter().any(Policy::applies_to_plain_traffic) {
                monitor.note_policies(true);
            }
        }
        if polled.elapsed() >= if has_changed { pause } else { POLL } {
            let started = Instant::now();
            monitor.poll(std::mem::take(&mut has_changed));
            (polled, pause) = (Instant::now(), (started.elapsed() * PAUSE_FACTOR).min(POLL));
        }
    }
}

/// Deletes orphaned SAs and policies, and returns whether any was deleted. An SA that remains is reported as
/// unusable, and retried after the next change.
fn delete(xfrm: &mut Netlink, orphans: &orphaned_sas::OrphanedSasAndPolicies<'_>) -> bool {
    let sas = orphans.states.iter().filter(|state| xfrm.delete_ipsec_state(state).is_ok()).count();
    let policies = orphans.policies.iter().filter(|policy| xfrm.delete_ipsec_policy(policy).is_ok()).count();
    let has_deleted = sas + policies > 0;
    if has_deleted {
        tracing::info!(
            sas,
            policies,
            "deleted old IPsec state whose marks the IKE daemon has reused, as after a crash"
        );
    }
    has_deleted
}

/// The lowest mark of a transport-mode SA whose datagrams a routing rule may send elsewhere.
fn misrouted_mark(rules: &IpsecRequirements) -> Option<u32> {
    let mut netlink = rules.demand(Mode::Transport).then(Netlink::open)?.ok()?;
    netlink.lowest_routed_mark().ok()?.filter(|mark| *mark < UNREACHED_MARK)
}

/// The guard policies for all sockets on which LACs may have to use transport mode.
fn guards<'a>(rules: &'a IpsecRequirements, listen: &'a [SocketAddr]) -> impl Iterator<Item = Policy> + 'a {
    listen.iter().flat_map(move |socket| {
        let any: IpAddr = match socket {
            SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        let sources = match rules.addresses.is_empty() {
            true => vec![IpNet::new(any, 0).expect("0 is a valid length")],
            false => rules.addresses.iter().map(|address| IpNet::from(*address)).collect(),
        };
        sources.into_iter().flat_map(|source| Policy::guard(source, socket.port()))
    })
}

/// The IPsec interfaces that are up.
fn interfaces(patterns: Option<&[Pattern]>) -> Vec<(InterfaceIndex, String)> {
    let Some(patterns) = patterns else {
        return Vec::new();
    };
    let is_ipsec = |link: &Link| match patterns {
        [] => INTERFACE_KINDS.contains(&link.kind.as_str()),
        _ => patterns.iter().any(|pattern| pattern.matches(link.name.as_bytes())),
    };
    let links = Netlink::open().and_then(|mut netlink| netlink.links()).unwrap_or_default();
    let chosen = links.into_iter().filter(|link| link.has_carrier && is_ipsec(link));
    chosen.filter_map(|link| Some((InterfaceIndex::new(link.index)?, link.name))).collect()
}
