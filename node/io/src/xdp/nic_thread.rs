//! The thread that loads the XDP program, and then keeps polling the NICs.

use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Weak};
use std::time::Duration;

use holdfast_dataplane::xdp::XdpUpdateTranslator;
use parking_lot::Mutex;

use super::active_addresses::ActiveAddresses;
use super::link_resets::LinkResetPolicy;
use super::neighbours::NeighbourCache;
use super::nic_attachment::NicAttachments;
use super::nic_monitor::NicMonitor;
use super::program::XdpProgram;
use super::trunks::TrunkBpfMaps;
use super::{
    BpfMapState, FastPathConfig, FastPathError, FastPathInner, FastPathStatus, firewall_watch, maintenance,
    route_watch, spawn,
};
use crate::clock;
use crate::tasks::Task;

impl FastPathInner {
    /// With listed interfaces, the program is loaded before this returns.
    pub(super) fn start_threads(
        self: &Arc<Self>,
        config: FastPathConfig<'_>,
        woken: mpsc::Receiver<()>,
    ) -> Result<(), FastPathError> {
        let seen = Arc::downgrade(self);
        if config.interfaces.is_empty() {
            firewall_watch::start(seen.clone(), config.tun.to_owned())?;
            let (tun, listen) = (config.tun.to_owned(), config.listen.to_vec());
            let (expected, simulates_resets) = (config.expected.clone(), config.simulates_resets);
            spawn("fast-path-cards", move || {
                let config = FastPathConfig {
                    interfaces: &[],
                    tun: &tun,
                    listen: &listen,
                    expected: &expected,
                    simulates_resets,
                    is_standalone: config.is_standalone,
                    capacity: config.capacity,
                };
                load_and_monitor_nics(config, &seen, &woken);
            })?;
        } else {
            self.initialize(config)?;
            self.poll_nics(LinkResetPolicy::Forbidden);
            spawn("fast-path-cards", move || monitor_nics(&seen, &woken))?;
        }
        Ok(())
    }

    /// Loads the XDP program and applies the queued table updates. No NIC is enabled for forwarding yet.
    fn initialize(self: &Arc<Self>, config: FastPathConfig<'_>) -> Result<(), FastPathError> {
        let loaded = self.load(config);
        self.backlog.release(|update| self.update(update));
        let seen = Arc::downgrade(self);
        let started = loaded.and_then(|follower| {
            route_watch::start(self, seen.clone())?;
            spawn("fast-path", move || maintenance::run(&seen))?;
            self.monitor.get_or_init(|| Some(Mutex::new(follower)));
            Ok(())
        });
        started.inspect_err(|_| {
            self.hooks.lock().clear();
            self.monitor.get_or_init(|| None);
        })
    }

    fn load(&self, config: FastPathConfig<'_>) -> Result<NicMonitor, FastPathError> {
        let mut kernel = XdpProgram::load(config)?;
        let last_known = NeighbourCache::take(&mut kernel)?;
        let trunks = TrunkBpfMaps::take(&mut kernel, config.trunks())?;
        let ports = NicAttachments::take(&mut kernel, self.hooks.lock().clone())?;
        let follower = NicMonitor::new(config, ports, trunks, last_known)?;
        let state = BpfMapState {
            kernel,
            plan: XdpUpdateTranslator::new(config.listen, config.capacity).with_trunks(config.trunks()),
            written: Vec::new(),
            retired: Vec::new(),
            retired_lists: Vec::new(),
            is_broken: false,
        };
        let is_first = self.state.set(Mutex::new(state)).is_ok();
        debug_assert!(is_first, "the program is loaded only once");
        Ok(follower)
    }

    /// Polls the NICs. Returns the time until the next poll, or `None` if the program could not be loaded.
    pub(super) fn poll_nics(&self, resets: LinkResetPolicy) -> Option<Duration> {
        let mut follower = self.monitor.get()?.as_ref()?.lock();
        if !self.is_deferred.load(Ordering::Relaxed) {
            // Renew first, so that the program is never attached without a lease.
            self.renew();
            follower.note_trunks(self.usable_trunks.lock().clone());
            if let Some(status) = follower.poll(&self.active_addresses()?, resets) {
                self.needs_hooks_held.store(follower.resets_on_detach(), Ordering::Relaxed);
                *self.hooks.lock() = follower.bpf_links();
                let (counted, now) = (self.state()?.kernel.outcome_counts(), clock::since_boot());
                // Such a driver also fails the ARP test, which would blame the router.
                let advice = self.buffer_advice.lock().update(&counted, &follower.names(), now);
                self.publish(FastPathStatus { why: advice.or(status.why), ..status });
                self.queue_warnings.lock().update(follower.queue_advice(), counted.of("no_queue"), now);
            }
        }
        Some(follower.poll_interval())
    }

    /// Collects the active LAC and subscriber addresses. The `awaits_` flags are set under the lock that
    /// [`Self::update`] holds, so the first tunnel or subscriber is never missed.
    fn active_addresses(&self) -> Option<ActiveAddresses> {
        let state = self.state()?;
        let callers = ActiveAddresses::of(state.plan.table());
        self.awaits_lac.store(callers.lacs.is_empty(), Ordering::Relaxed);
        self.awaits_subscriber.store(callers.subscribers.is_empty(), Ordering::Relaxed);
        Some(callers)
    }

    /// Stores the status, and logs it if it has changed.
    fn publish(&self, now: FastPathStatus) {
        let before = std::mem::replace(&mut *self.status.lock(), now.clone());
        if before != now {
            tracing::info!("fast path: {now}");
        }
    }
}

/// Loads the XDP program and then monitors the NICs. This is the thread for automatic NIC selection.
fn load_and_monitor_nics(config: FastPathConfig<'_>, seen: &Weak<FastPathInner>, woken: &mpsc::Receiver<()>) {
    // The table's thread waits for the load.
    Task::essential("fast-path-load").run_or_stop_node(|| {
        if let Some(shared) = seen.upgrade()
            && let Err(why) = shared.initialize(config)
        {
            shared.publish(FastPathStatus::off(why.to_string()));
        }
    });
    monitor_nics(seen, woken);
}

/// Polls the NICs until the fast path is dropped.
fn monitor_nics(seen: &Weak<FastPathInner>, woken: &mpsc::Receiver<()>) {
    Task::essential("fast-path-cards").run(|| {
        while let Some(pause) = seen.upgrade().and_then(|shared| shared.poll_nics(LinkResetPolicy::Forbidden))
        {
            if woken.recv_timeout(pause) == Err(RecvTimeoutError::Disconnected) {
                return;
            }
        }
    });
}
