//! The fast path: an XDP program forwards the packets of ordinary sessions between NICs inside the kernel,
//! bypassing this process.
//!
//! Each forwarding table update goes to the BPF maps first and then to the packet threads, in the same call
//! ([`holdfast_dataplane::xdp`]). A packet that arrives later therefore sees the change on either path. The
//! XDP program forwards only until a deadline, its lease. A thread keeps renewing the lease, so it expires
//! some time after this process hangs or exits. Until then, the keeper, a separate process that outlives the
//! daemon, holds the [`XdpAttachment`]s so that the program stays attached (`holdfast_keeper`).
//!
//! ```text
//!   table updates --> planner --> BPF maps of sessions <-- maintenance: lease, counters
//!   links, routes, neighbours, firewall --> NIC monitor --> which NICs, when to attach --> BPF maps of NICs
//! ```

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak, mpsc};
use std::time::Duration;

pub use bpf_link::XdpAttachment;
pub use configured_addresses::ConfiguredAddresses;
use link_resets::LinkResetPolicy;
pub use link_resets::LinksBeforeReset;
pub use map_cleanup::{dispose_of, maps_to_empty};
use nic_monitor::NicMonitor;
use parking_lot::{Mutex, MutexGuard};
pub(crate) use rings::{RING_PACKETS, RingBufferReader, RingPacket};
pub use status::FastPathStatus;
use transmit_queues::QueueWarnings;
pub(crate) use trunks::UsableTrunk;
use update_queue::UpdateQueue;

use holdfast_dataplane::ledger::CacheLine;
use holdfast_dataplane::rate::division::RateSamples;
use holdfast_dataplane::table::snapshot::TableSnapshot;
use holdfast_dataplane::xdp::{MapUpdate, XdpSessionCapacity, XdpUpdateTranslator, audit};
use holdfast_dataplane::{SharedSessionState, TableUpdate};

use super::clock;
use super::packet_capture::PacketCapture;
use super::process::host;
use program::XdpProgram;
pub(crate) use program::{FastPathError, SharedBpfMaps};
pub use program::{OUTCOMES, XdpPacketCounters, wait_for_packets};

mod active_addresses;
mod arp_probe;
mod bpf_link;
mod bypass_checks;
mod configured_addresses;
mod driver_advice;
pub(crate) mod driver_features;
pub(crate) mod ethtool;
mod firewall_watch;
mod host_network;
mod link_resets;
mod maintenance;
mod map_cleanup;
mod neighbours;
mod nic_attachment;
mod nic_health;
mod nic_monitor;
mod nic_selection;
mod nic_thread;
mod program;
mod rings;
mod route_watch;
mod status;
#[cfg(test)]
mod tests;
mod transmit_queues;
mod trunks;
mod update_queue;
mod vrf_maps;

/// How long the XDP program keeps forwarding after the last renewal, in addition to [`XdpRestartState::linger`].
/// It allows for late renewals.
const LEASE: Duration = Duration::from_secs(1);

/// The interfaces and addresses that the fast path works with.
#[derive(Clone, Copy, Debug)]
pub struct FastPathConfig<'a> {
    /// The interfaces to forward between. If empty, they are derived from the routes and tested before use.
    pub interfaces: &'a [String],
    /// The TUN device through which subscriber packets enter the kernel's routing on the slow path.
    pub tun: &'a str,
    /// Where the node listens for LACs.
    pub listen: &'a [SocketAddr],
    /// The configured addresses of LACs, routers and subscribers.
    pub expected: &'a ConfiguredAddresses,
    /// For tests: treat every driver as one that resets the link when a program is attached.
    pub simulates_resets: bool,
    /// Whether the node runs without a cluster.
    pub is_standalone: bool,
    /// The size of the maps.
    pub capacity: XdpSessionCapacity,
}

/// The size of the fast path for a configuration.
pub fn capacity(config: &holdfast_config::Config) -> XdpSessionCapacity {
    /// The lowest capacity, so that a reload can raise a low `max_sessions` up to its default without a
    /// restart.
    const MIN_SESSIONS: usize = 200_000;
    // Unverified sessions do not count towards `max_sessions`.
    let has_unverified = config.lacs.iter().any(|lac| lac.unverified.pool.is_some());
    let sessions = config.session_entries() + if has_unverified { config.login.max_unverified } else { 0 };
    XdpSessionCapacity::new(sessions.clamp(MIN_SESSIONS, holdfast_cluster::limits::SESSIONS_MAX) as u32)
}

impl FastPathConfig<'_> {
    /// The interfaces on which the program may forward Ethernet pseudowires.
    fn trunks(&self) -> &[String] {
        let count = self.interfaces.len().min(trunks::TRUNKS_MAX);
        &self.interfaces[..if self.is_standalone { count } else { 0 }]
    }
}

/// Settings and inherited state for keeping the fast path running across a daemon restart.
#[derive(Debug, Default)]
pub struct XdpRestartState {
    /// How long the XDP program may keep forwarding without this process.
    pub linger: Duration,
    /// The BPF links that attach the previous process's program to NICs.
    pub hooks: Vec<XdpAttachment>,
    /// Whether the previous program is still forwarding. If so, it stays in place until
    /// [`FastPath::take_over`].
    pub is_at_work: bool,
    /// Whether this process's program gets no lease until its maps have been offered to the keeper
    /// ([`FastPath::note_deposited`]). Otherwise it could outlive the process with a lease that the keeper
    /// cannot end and counters that it cannot save.
    pub awaits_deposit: bool,
}

/// Handle of the fast path. Dropping it detaches the XDP program, unless another process holds the BPF links.
pub struct FastPath {
    shared: Arc<FastPathInner>,
}

struct FastPathInner {
    capacity: XdpSessionCapacity,
    /// See [`FastPath::catch_up`].
    has_caught_up: AtomicBool,
    /// Makes the NIC monitor thread poll immediately. That thread ends when this sender is dropped.
    wake: mpsc::SyncSender<()>,
    /// Set while the last NIC poll found no tunnel, so that the first tunnel triggers a poll at once.
    /// `awaits_subscriber` does the same for subscribers.
    awaits_lac: AtomicBool,
    awaits_subscriber: AtomicBool,
    /// See [`FastPath::may_reset_at_start`].
    may_reset_at_start: bool,
    /// The link states from before the first poll, which can already reset a link by replacing or detaching
    /// an inherited program.
    carriers_at_start: Mutex<Option<LinksBeforeReset>>,
    /// See [`FastPath::needs_hooks_held`].
    needs_hooks_held: AtomicBool,
    /// See [`FastPath::request_retry`].
    is_retry_requested: AtomicBool,
    /// See [`FastPath::explain_pending`].
    pending_note: Mutex<String>,
    /// See [`FastPath::note_trunks`].
    usable_trunks: Mutex<Vec<UsableTrunk>>,
    /// Table updates that arrive while the XDP program is being loaded.
    backlog: UpdateQueue<TableUpdate>,
    /// Unset until the XDP program is loaded.
    state: OnceLock<Mutex<BpfMapState>>,
    /// The NIC monitor. Unset until the backlog has been applied to the maps, and `None` if loading failed.
    monitor: OnceLock<Option<Mutex<NicMonitor>>>,
    status: Mutex<FastPathStatus>,
    queue_warnings: Mutex<QueueWarnings>,
    buffer_advice: Mutex<driver_advice::BufferAdvice>,
    hooks: Mutex<Vec<XdpAttachment>>,
    /// See [`XdpRestartState::is_at_work`].
    is_deferred: AtomicBool,
    /// See [`XdpRestartState::awaits_deposit`].
    awaits_deposit: AtomicBool,
    /// See [`FastPath::suspend`].
    is_suspended: AtomicBool,
    /// See [`FastPath::note_ipsec_policies`]. `None` if the operator has listed the interfaces, and accepts the bypass.
    bypasses_ipsec: Option<AtomicBool>,
    /// See [`firewall_watch`].
    bypasses_firewall: AtomicBool,
    forward_until_ms: Arc<AtomicU64>,
    linger: Duration,
    capture: Arc<PacketCapture>,
}

struct BpfMapState {
    kernel: XdpProgram,
    plan: XdpUpdateTranslator,
    /// The slot pairs (a session's two flow entries in the BPF array) written since the last round of
    /// [`maintenance`].
    written: Vec<(u32, maintenance::ActivityTracker)>,
    /// Slot pairs that no map key points to any more.
    retired: Vec<(u32, Arc<SharedSessionState>)>,
    /// Rule lists that no filter set uses any more.
    retired_lists: Vec<u32>,
    /// Set when the kernel has rejected a map update. The fast path then stays off.
    is_broken: bool,
}

impl std::fmt::Debug for FastPath {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FastPath").field("sessions", &self.sessions()).finish_non_exhaustive()
    }
}

impl FastPath {
    /// Starts the fast path. It forwards until `forward_until_ms` (time since boot). Sessions that `capture`
    /// traces use the slow path.
    ///
    /// Loading the XDP program takes a fraction of a second. If no interfaces are configured, it happens in
    /// the background, so that a restarting node serves immediately.
    ///
    /// # Errors
    /// The reason why the fast path is unavailable.
    pub fn start(
        config: FastPathConfig<'_>,
        forward_until_ms: Arc<AtomicU64>,
        capture: Arc<PacketCapture>,
        succession: XdpRestartState,
    ) -> Result<Self, FastPathError> {
        check_privileges()?;
        let (wake, woken) = mpsc::sync_channel(1);
        let may_reset_at_start =
            !succession.is_at_work && link_resets::are_due_at_start(config, &succession.hooks);
        let shared = Arc::new(FastPathInner {
            capacity: config.capacity,
            has_caught_up: false.into(),
            wake,
            awaits_lac: false.into(),
            awaits_subscriber: false.into(),
            may_reset_at_start,
            carriers_at_start: Mutex::new(may_reset_at_start.then(LinksBeforeReset::capture)),
            needs_hooks_held: link_resets::on_detach(config, &succession.hooks).into(),
            is_retry_requested: false.into(),
            pending_note: Mutex::default(),
            usable_trunks: Mutex::default(),
            backlog: UpdateQueue::new(),
            state: OnceLock::new(),
            monitor: OnceLock::new(),
            status: Mutex::default(),
            queue_warnings: Mutex::default(),
            buffer_advice: Mutex::default(),
            hooks: Mutex::new(succession.hooks),
            is_deferred: succession.is_at_work.into(),
            awaits_deposit: succession.awaits_deposit.into(),
            is_suspended: false.into(),
            bypasses_ipsec: config.interfaces.is_empty().then(AtomicBool::default),
            bypasses_firewall: false.into(),
            forward_until_ms,
            linger: succession.linger,
            capture,
        });
        shared.start_threads(config, woken)?;
        Ok(Self { shared })
    }

    /// Once the XDP program is loaded, sends each packet thread the ring buffer through which it gets packets
    /// for shaping. Does not block.
    pub(super) fn open_rings(
        &self,
        threads: Vec<crossbeam_channel::Sender<RingBufferReader>>,
        wake: impl FnOnce() + Send + 'static,
    ) {
        let warn = |why: FastPathError| {
            tracing::warn!(
                "fast path: downloads at their rate limit will use more CPU, because the kernel refused their ring buffers; \
                 check the memory limit, and restart the node: {why}"
            );
        };
        let shared = self.shared.clone();
        let open = move || {
            shared.monitor.wait();
            let maps = shared.state().and_then(|mut state| state.kernel.rings.take());
            drop(shared);
            match maps.map(|mut maps| maps.open(threads.len())) {
                Some(Ok(rings)) => threads.iter().zip(rings).for_each(|(thread, ring)| _ = thread.send(ring)),
                Some(Err(why)) => warn(why),
                None => {}
            }
            wake();
        };
        spawn("fast-path-rings", open).unwrap_or_else(warn);
    }

    /// Once the XDP program is loaded, moves its copies for intercepts to the queue. Does not block.
    pub(super) fn read_copies(&self, queue: Weak<crate::mirror::MirrorQueue>) {
        let shared = self.shared.clone();
        let read = move || {
            shared.monitor.wait();
            let copies = shared.state().and_then(|mut state| state.kernel.copies.take());
            drop(shared);
            if let Some(copies) = copies {
                copies.keep_reading(&queue);
            }
        };
        spawn("fast-path-copies", read)
            .unwrap_or_else(|why| tracing::warn!("fast path: cannot start a thread: {why}"));
    }

    /// Applies a table update to the BPF maps. Must be called before the packet threads get the update.
    pub(super) fn update(&self, update: TableUpdate) {
        if let Some(update) = self.shared.backlog.enqueue(update) {
            self.shared.update(update);
        }
    }

    /// Returns the fast path's forwarding table, and how the maps differ from it. Updates wait meanwhile.
    pub(super) fn audit(&self) -> Option<(TableSnapshot, Vec<String>)> {
        let state = self.shared.state()?;
        Some((TableSnapshot::of(state.plan.table()), audit::differences(&state.plan, &state.kernel)))
    }

    /// Whether a starting node must call [`Self::attach`] and wait for its links before it serves.
    pub fn may_reset_at_start(&self) -> bool {
        self.shared.may_reset_at_start
    }

    /// Attaches the program to all NICs that need it, even if that resets their links. Blocks until the
    /// program is loaded. Returns the links to wait for, or `None` if the node's links were left alone.
    pub fn attach(&self) -> Option<LinksBeforeReset> {
        let saved = self.shared.carriers_at_start.lock().take();
        let carriers = saved.unwrap_or_else(LinksBeforeReset::capture);
        self.wait_until_loaded();
        self.shared.poll_nics(LinkResetPolicy::Allowed);
        let mut follower = self.shared.monitor.get()?.as_ref()?.lock();
        Some(follower.take_reset())
            .filter(|names| !names.is_empty())
            .map(|names| carriers.after_reset_of(names))
    }

    /// Makes the next poll of the NICs happen at once.
    pub fn wake(&self) {
        self.shared.wake();
    }

    /// Sets the trunks (local interfaces of Ethernet pseudowires) that the XDP program may use: those on
    /// which the slow path can serve every pseudowire.
    pub(crate) fn note_trunks(&self, usable: Vec<UsableTrunk>) {
        *self.shared.usable_trunks.lock() = usable;
        self.wake();
    }

    /// Notes that an operator has reloaded the configuration. The task that schedules link resets then calls
    /// [`Self::retry`].
    pub fn request_retry(&self) {
        self.shared.is_retry_requested.store(true, Ordering::Relaxed);
    }

    /// Whether [`Self::request_retry`] was called since the last call of this function.
    pub fn take_retry_request(&self) -> bool {
        self.shared.is_retry_requested.swap(false, Ordering::Relaxed)
    }

    /// Polls the NICs with a new configuration, without resetting any link. Blocks.
    pub fn reconfigure(&self, expected: ConfiguredAddresses) {
        if let Some(follower) = self.shared.monitor.wait() {
            follower.lock().reconfigure(expected);
            self.shared.poll_nics(LinkResetPolicy::Forbidden);
        }
    }

    /// Like [`Self::reconfigure`], but also retries NICs that have rejected the XDP program.
    pub fn retry(&self, expected: ConfiguredAddresses) {
        if let Some(follower) = self.shared.monitor.wait() {
            follower.lock().forget_refusals();
        }
        self.reconfigure(expected);
    }

    /// Returns whether closing the BPF links would reset the link of any NIC.
    pub fn needs_hooks_held(&self) -> bool {
        self.shared.needs_hooks_held.load(Ordering::Relaxed)
    }

    /// Sets the text that tells the operator what the [pending](FastPathStatus::pending) NICs wait for.
    pub fn explain_pending(&self, note: String) {
        *self.shared.pending_note.lock() = note;
    }

    /// Blocks until the maps contain all updates so far, or loading has failed.
    pub fn wait_until_loaded(&self) {
        self.shared.monitor.wait();
    }

    /// Replaces the previous process's XDP program with this one, which must be loaded. On return, no packet
    /// is still in the old program.
    pub fn take_over(&self) {
        self.shared.is_deferred.store(false, Ordering::Relaxed);
        self.shared.poll_nics(LinkResetPolicy::Forbidden);
        wait_for_packets();
    }

    /// Records that the [maps](Self::maps) have been offered to the keeper, which allows the lease to start.
    pub fn note_deposited(&self) {
        if self.shared.awaits_deposit.swap(false, Ordering::Relaxed) {
            self.renew();
        }
    }

    /// Suspends or resumes forwarding. While suspended, the XDP program has no lease, so it does not forward
    /// after this process exits either.
    pub fn suspend(&self, paused: bool) {
        self.shared.is_suspended.store(paused, Ordering::Relaxed);
        self.renew();
    }

    /// Ends the lease at once while the host has IPsec policies that the program would bypass. The NIC
    /// monitor finds them too, but may be busy testing a NIC.
    pub(super) fn note_ipsec_policies(&self, are_bypassed: bool) {
        let bypasses = self.shared.bypasses_ipsec.as_ref();
        if bypasses.is_some_and(|flag| flag.swap(are_bypassed, Ordering::Relaxed) != are_bypassed) {
            self.renew();
            self.wake();
        }
    }

    /// Renews the lease immediately. Call this after changing the forwarding deadline.
    pub(super) fn renew(&self) {
        self.shared.renew();
    }

    /// Returns the BPF links of all NICs. They may still run the previous process's program.
    pub fn hooks(&self) -> Vec<XdpAttachment> {
        self.shared.hooks.lock().clone()
    }

    /// Returns the maps that other processes access, or `None` until the XDP program is loaded.
    pub fn maps(&self) -> Option<SharedBpfMaps> {
        self.shared.state().map(|state| state.kernel.maps.clone())
    }

    /// Returns the maps of the aggregate rate limits, or `None` until the XDP program is loaded.
    pub fn aggregates(&self) -> Option<holdfast_dataplane::rate::XdpAggregates> {
        self.shared.state().map(|state| state.kernel.aggregates)
    }

    /// Returns the XDP program's samples, or `None` on a standalone node and until the program is loaded.
    pub fn rate_samples(&self) -> Option<RateSamples<&'static [CacheLine]>> {
        self.shared.state()?.kernel.rate_samples
    }

    /// Which NICs the fast path uses, and why it does not use others.
    pub fn standing(&self) -> FastPathStatus {
        let status = self.shared.status.lock().clone();
        status.explained(&self.shared.pending_note.lock())
    }

    /// Returns the number of sessions on the fast path.
    pub fn sessions(&self) -> usize {
        self.shared.state().map_or(0, |state| state.plan.taken())
    }

    /// Returns the maximum number of sessions on the fast path.
    pub fn capacity(&self) -> XdpSessionCapacity {
        self.shared.capacity
    }

    /// Returns how often a session had to use the slow path because the maps were full.
    pub fn overflows(&self) -> u64 {
        self.shared.state().map_or(0, |state| state.plan.overflows())
    }

    /// Returns when the maps have all sessions and the NICs for them have been tested, whatever the result.
    pub fn catch_up(&self) {
        self.wait_until_loaded();
        self.shared.poll_nics(LinkResetPolicy::Forbidden);
        self.shared.has_caught_up.store(true, Ordering::Relaxed);
    }

    /// Whether [`Self::catch_up`] has returned.
    pub fn has_caught_up(&self) -> bool {
        self.shared.has_caught_up.load(Ordering::Relaxed)
    }

    /// Returns whether the fast path is off because the kernel rejected a map update.
    pub fn is_broken(&self) -> bool {
        self.shared.state().is_some_and(|state| state.is_broken)
    }

    /// Names each NIC whose lack of transmit queues sends packets to the slow path, with the remedy.
    pub fn queue_warnings(&self) -> Vec<String> {
        self.shared.queue_warnings.lock().texts.clone()
    }

    /// The forwarded frames that the kernel or the driver then dropped, if the kernel reports them.
    pub fn failed_redirects(&self) -> Option<u64> {
        self.shared.state()?.kernel.failed_redirects()
    }

    /// See [`holdfast_dataplane::xdp::AddressIndex::overflows`].
    pub fn index_overflows(&self) -> u64 {
        self.shared.state().map_or(0, |state| state.kernel.index.overflows())
    }

    /// Returns the XDP program's packet counters.
    pub fn counted(&self) -> XdpPacketCounters {
        let state = self.shared.state();
        state.map_or_else(XdpPacketCounters::default, |state| state.kernel.outcome_counts())
    }
}

impl FastPathInner {
    fn state(&self) -> Option<MutexGuard<'_, BpfMapState>> {
        self.state.get().map(Mutex::lock)
    }

    fn update(&self, update: TableUpdate) {
        let awaited = match &update {
            TableUpdate::Tunnel(_) => Some(&self.awaits_lac),
            TableUpdate::Session(entry) if entry.address.is_some() && entry.vrf.is_default() => {
                Some(&self.awaits_subscriber)
            }
            _ => None,
        };
        if let Some(mut state) = self.state() {
            let changes = state.plan.follow(update);
            state.apply_map_updates(changes);
            if awaited.is_some_and(|awaited| awaited.swap(false, Ordering::Relaxed)) {
                self.wake();
            }
        }
    }

    fn wake(&self) {
        // If the channel is full, a poll is already due.
        let _ = self.wake.try_send(());
    }

    /// Renews the XDP program's lease, but never beyond this node's own forwarding deadline.
    fn renew(&self) {
        // Read with the lock held, so that an older time never replaces a newer one.
        let Some(mut state) = self.state() else { return };
        let own = Duration::from_millis(self.forward_until_ms.load(Ordering::Relaxed));
        let pauses = [&self.is_suspended, &self.is_deferred, &self.awaits_deposit, &self.bypasses_firewall];
        let mut pauses = pauses.into_iter().chain(&self.bypasses_ipsec);
        let pauses = pauses.any(|paused| paused.load(Ordering::Relaxed));
        let until = match state.is_broken || pauses {
            true => Duration::ZERO,
            false => own.min(clock::since_boot() + self.linger + LEASE),
        };
        // An in-bounds write to an array map cannot fail.
        let _ = state.kernel.set_lease(until.as_nanos() as u64);
    }
}

fn check_privileges() -> Result<(), FastPathError> {
    let missing = host::missing_fast_path_capabilities();
    match missing[..] {
        [] => Ok(()),
        [one] => Err(FastPathError::Privileges(format!("{one} is"))),
        _ => Err(FastPathError::Privileges(format!("{} are", missing.join(" and ")))),
    }
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<(), FastPathError> {
    let thread = std::thread::Builder::new().name(name.to_owned());
    let started = thread.spawn(work);
    started.map(drop).map_err(|error| FastPathError::Load(error.to_string()))
}

impl BpfMapState {
    fn apply_map_updates(&mut self, changes: Vec<MapUpdate>) {
        for change in changes {
            if self.is_broken {
                return;
            }
            if let Err(error) = self.kernel.apply(&change) {
                tracing::error!(%error, "the fast path is off: the kernel rejected an eBPF map update");
                self.is_broken = true;
                let _ = self.kernel.set_lease(0);
                return;
            }
            match change {
                // The slots' counters are zero, and no map key points to them yet.
                MapUpdate::Write(flows, shared) => {
                    let slots = self.kernel.slots(flows.pair());
                    shared.begin_fast(flows.pair(), slots);
                    self.written
                        .push((flows.pair(), maintenance::ActivityTracker::new(flows.tunnel, shared, slots)));
                }
                MapUpdate::Retire(pair, shared) => self.retired.push((pair, shared)),
                MapUpdate::RetireList(list) => self.retired_lists.push(list),
                _ => {}
            }
        }
    }
}
