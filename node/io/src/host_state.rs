//! The reconciler of the host: compares [what the node needs](desired) with the kernel's state, at each notification and
//! periodically. It restores what is the node's own, and reports the rest.

mod items;
mod kernel;
mod repairs;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Relaxed};
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_config::Config;
use holdfast_telemetry::metrics::{Counter, Metrics};
use holdfast_telemetry::throttled;

pub use self::items::{HostItem, TunSetting, desired};
use self::kernel::Host;
use self::repairs::RepairHistory;
use crate::netlink::{Change, Netlink};
use crate::tasks::Task;
use crate::{ThreadProgressRegistry, TunInterfaceHandle, clock};

/// Some changes, such as those of sysctls, have no notification.
const PERIOD: Duration = Duration::from_millis(700);
/// The wait after a notification. A script finishes its changes in this time, and the heartbeat restores a link that the
/// parent process has set down.
const SETTLING_TIME: Duration = Duration::from_millis(200);

/// An item that is damaged, or that another program keeps changing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostFault {
    pub item: HostItem,
    /// The cause and the remedy.
    pub text: String,
    /// Whether subscribers lose packets now.
    pub stops_traffic: bool,
}

/// The results of the reconciler. Its thread ends when this is dropped.
#[derive(Debug, Default)]
pub struct HostFaults(ArcSwap<Vec<HostFault>>);

/// What the reconciler's thread shares with the node.
#[derive(Debug)]
pub struct HostContext {
    pub link: TunInterfaceHandle,
    /// The ports for which the node has suppressed ICMP Port Unreachable.
    pub suppressed_ports: Vec<u16>,
    pub config: Arc<ArcSwap<Config>>,
    pub progress: Arc<ThreadProgressRegistry>,
    pub metrics: Arc<Metrics>,
    pub own_loss: Arc<OwnLoss>,
}

/// Tells the packet threads that the host has lost packets, so that they do not count probes against the lines.
#[derive(Debug, Default)]
pub struct OwnLoss {
    until_ms: AtomicU64,
}

impl OwnLoss {
    /// Long enough for a visit to every line, and for the routers to return.
    const DOUBT: Duration = Duration::from_secs(2);

    fn note(&self, now: Duration) {
        self.until_ms.store((now + Self::DOUBT).as_millis() as u64, Relaxed);
    }

    pub(crate) fn is_recent(&self, now: Duration) -> bool {
        (now.as_millis() as u64) < self.until_ms.load(Relaxed)
    }
}

impl HostFaults {
    /// Starts the reconciler.
    ///
    /// # Errors
    /// Its socket or its thread cannot be created.
    pub fn start(context: HostContext) -> io::Result<Arc<Self>> {
        let (faults, notifications) = (Arc::new(Self::default()), Netlink::watch_damage()?);
        let HostContext { link, suppressed_ports, config, progress, metrics, own_loss } = context;
        let mut reconciler = Reconciler {
            host: Host::new(link, suppressed_ports),
            history: BTreeMap::new(),
            metrics,
            own_loss,
        };
        let seen = Arc::downgrade(&faults);
        Task::essential("host").spawn_thread(move || {
            loop {
                reconciler.wait(&notifications);
                let Some(faults) = seen.upgrade() else { return };
                // The link of a node that hangs is down on purpose.
                if progress.fatal(clock::since_boot()).is_some() {
                    continue;
                }
                match reconciler.reconcile(&config.load()) {
                    Ok(found) => faults.publish(found),
                    Err(error) => throttled!(warn, "cannot read the host's network configuration: {error}"),
                }
            }
        })?;
        Ok(faults)
    }

    /// The faults of the last comparison.
    pub fn all(&self) -> Arc<Vec<HostFault>> {
        self.0.load_full()
    }

    /// Whether subscribers lose packets because of a fault.
    pub fn stop_traffic(&self) -> bool {
        self.0.load().iter().any(|fault| fault.stops_traffic)
    }

    fn publish(&self, found: Vec<HostFault>) {
        let before = self.all();
        found
            .iter()
            .filter(|fault| !before.contains(fault))
            .for_each(|fault| tracing::warn!("{}", fault.text));
        self.0.store(Arc::new(found));
    }
}

struct Reconciler {
    host: Host,
    history: BTreeMap<HostItem, RepairHistory>,
    own_loss: Arc<OwnLoss>,
    metrics: Arc<Metrics>,
}

impl Reconciler {
    /// Waits until the next comparison is due, and notes whether routes were lost.
    fn wait(&mut self, notifications: &Netlink) {
        let (index, resets) = (self.host.link.index(), self.host.link.link_resets());
        let (resets_before, mut changes) = (resets.load(Acquire), notifications.changes(PERIOD));
        if !changes.is_empty() {
            std::thread::sleep(SETTLING_TIME);
            changes.extend(notifications.changes(Duration::ZERO));
        }
        // The kernel does not report the IPv4 routes that go with a link.
        let is_loss = |change: &Change| match change {
            Change::Link(link) => link.index == index && !link.is_up,
            Change::Route(route) => route.interface == index,
            Change::Missed => true,
            Change::Other => false,
        };
        self.host.has_lost_routes |= changes.iter().any(is_loss);
        if self.host.has_lost_routes {
            self.own_loss.note(clock::since_boot());
        }
        // The heartbeat has restored everything.
        self.host.has_lost_routes &= resets.load(Acquire) == resets_before;
    }

    fn reconcile(&mut self, config: &Config) -> io::Result<Vec<HostFault>> {
        let (mut netlink, mut faults, now) = (Netlink::open()?, Vec::new(), clock::since_boot());
        for item in desired(self.host.link.config(), config) {
            let damage = self.reconcile_item(&mut netlink, config, item, now)?;
            let history = self.history.entry(item).or_default();
            let is_damaged = damage.is_some();
            let lasting = damage.filter(|_| history.damaged(now));
            let stops_traffic = lasting.is_some() && item.carries_traffic();
            let contest = history.is_contested(now).then(|| {
                let pace = if history.backs_off(now) { ", so it is restored only once a minute" } else { "" };
                format!(
                    "another program keeps changing what this node has set up ({item}){pace}; make network managers and \
                     scripts leave {} and its nftables tables alone",
                    config.tun.name
                )
            });
            let text = Vec::from_iter(lasting.into_iter().chain(contest)).join("; ");
            faults.extend((!text.is_empty()).then_some(HostFault { item, text, stops_traffic }));
            // Everything else depends on the link.
            if is_damaged && item == HostItem::Link {
                break;
            }
        }
        Ok(faults)
    }

    /// Restores the item if that is due, and returns the damage that is left.
    fn reconcile_item(
        &mut self,
        netlink: &mut Netlink,
        config: &Config,
        item: HostItem,
        now: Duration,
    ) -> io::Result<Option<String>> {
        let history = self.history.entry(item).or_default();
        let Some(damage) = self.host.damage(netlink, config, item)? else {
            history.intact(now);
            return Ok(None);
        };
        if item.is_ours() && item.carries_traffic() {
            self.own_loss.note(now);
        }
        if !item.is_ours() || !history.may_repair(now) {
            return Ok(Some(damage));
        }
        let restored = self.host.restore(item);
        let left = self.host.damage(netlink, config, item)?;
        if left.is_none() {
            history.repaired(now);
            self.metrics.count(Counter::HostRepairs);
            tracing::warn!(%item, "restored a setting of the host that another program had changed");
        } else {
            history.failed(now);
            _ = restored.inspect_err(
                |error| throttled!(warn, %item, "cannot restore a setting of the host: {error}"),
            );
        }
        Ok(left)
    }
}
