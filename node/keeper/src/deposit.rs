//! Gives copies of the daemon's file descriptors to the keeper, the process that holds them open during a
//! restart. While the fast path forwards on any NIC, this "deposit" has all descriptors that forwarding
//! needs. Otherwise it has only the XDP hooks whose closing would reset a NIC's link.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_cluster::limits::SESSIONS_MAX;
use holdfast_cluster::log::LOCK_FILE;
use holdfast_config::Config;
use holdfast_dataplane::ledger::{self, CounterMemoryLayout, SharedMemoryCounters};
use holdfast_io::shared_memory::{self, SharedMapping};
use holdfast_io::tasks::Task;
use holdfast_io::{Dataplane, SocketGroup, Tun, TunInterfaceHandle, clock};
use parking_lot::Mutex;

use super::claim::{self, InheritedResources};
use super::connection::{DONE, END, KEEP, KeeperConnection, NAME};
use super::descriptors::{
    BASE_COUNTERS, DescriptorSet, HOLD, LEASE, LEDGER, LOCK, LOOKUP, NETWORK_SETUP, SLOTS, SOCKET,
    TOTALS_FILE, TUN,
};
use super::network_setup::NetworkSetup;
use super::process;
use holdfast_members::traffic::counter_files::{FILE, KEEPER_FILE};

/// How often to check that the keeper is alive and holds the current descriptors.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The delay before a failed deposit is retried.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// The capacity of the ledger, the shared memory with the sessions' traffic counters. It exceeds the session
/// limit, because an ended session keeps its entry until its accounting Stop has the totals.
const ACCOUNTS_MAX: usize = 2 * SESSIONS_MAX;

/// What happens to forwarding if this process exits now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ForwardingAfterExit {
    /// The fast path is not forwarding.
    #[default]
    Idle,
    /// The fast path keeps forwarding for this long.
    GoesOn(Duration),
    /// The fast path stops, for this reason.
    Ends(String),
}

/// The descriptors that this process deposits, apart from those of its fast path.
#[derive(Debug)]
pub struct DaemonDescriptors {
    /// The shared memory that holds the sessions' traffic counters.
    pub ledger: Arc<SharedMemoryCounters>,
    /// A random ID that distinguishes this process's descriptors from those of earlier processes.
    id: u64,
    always: DescriptorSet,
    /// The marker [`HOLD`], which tells the keeper to keep the XDP hooks attached after forwarding ends.
    hold: DescriptorSet,
    /// A lease (forwarding deadline) that never expires, for deposits made while no NIC is forwarding. A
    /// keeper of an older release would close such a deposit when the real lease expires.
    endless_lease: DescriptorSet,
    tun: Arc<File>,
    tun_link: TunInterfaceHandle,
    dir: PathBuf,
    linger: Duration,
}

/// Keeps the keeper's copy of the descriptors up to date, from a background thread.
#[derive(Debug)]
pub struct KeeperDescriptorSync {
    dataplane: Arc<Dataplane>,
    /// `None` once the process ends.
    state: Mutex<Option<DescriptorSyncState>>,
    after_exit: ArcSwap<ForwardingAfterExit>,
}

#[derive(Debug)]
struct DescriptorSyncState {
    own: DaemonDescriptors,
    /// The counter files from before this process, and the ledgers and leases of earlier processes that are
    /// still forwarding.
    earlier: DescriptorSet,
    connection: Option<KeeperConnection>,
    /// The descriptors that the connected keeper currently holds.
    given: DescriptorSet,
    retry_at: Duration,
}

impl DaemonDescriptors {
    /// Creates the ledger and duplicates the descriptors. Call it before the sockets and the TUN are passed
    /// to the packet threads.
    ///
    /// # Errors
    /// The process is out of file descriptors or memory.
    pub fn new(config: &Config, sockets: &SocketGroup, tun: &Tun) -> io::Result<Self> {
        let (id, dir) = (rand::random(), config.node.data_dir.clone());
        let shape = CounterMemoryLayout {
            shards: holdfast_dataplane::counters::lines_per_session(sockets.shards()),
            pairs: holdfast_io::xdp::capacity(config).pairs() as usize,
        };
        let (file, lines) = (shared_memory::file(LEDGER)?, shape.lines(ACCOUNTS_MAX));
        file.set_len((lines * size_of::<ledger::CacheLine>()) as u64)?;
        let ledger = SharedMemoryCounters::new(SharedMapping::of(&file, lines)?.for_good(), shape);
        let mut always = DescriptorSet::default();
        always.add(format!("{LEDGER} {id}"), file);
        always.add(LOCK, File::open(dir.join(LOCK_FILE))?);
        always.add_text(NETWORK_SETUP, &serde_json::to_vec(&NetworkSetup::of(config))?)?;
        for socket in sockets.descriptors() {
            always.add(SOCKET, File::from(socket.try_clone_to_owned()?));
        }
        let (mut hold, mut endless_lease) = (DescriptorSet::default(), DescriptorSet::default());
        hold.add_text(HOLD, &[])?;
        endless_lease.add_endless_lease()?;
        Ok(Self {
            ledger,
            id,
            always,
            hold,
            endless_lease,
            tun: Arc::new(tun.descriptor().try_clone_to_owned()?.into()),
            tun_link: tun.link().clone(),
            dir,
            linger: config.tun.linger,
        })
    }

    /// Copies the counter files, which must not contain this process's traffic yet. An unreadable file is
    /// treated as empty, as in the checkpoint.
    fn snapshot_counter_files(&self) -> io::Result<DescriptorSet> {
        let mut kept = DescriptorSet::default();
        for name in [FILE, KEEPER_FILE] {
            kept.add_text(BASE_COUNTERS, &fs::read(self.dir.join(name)).unwrap_or_default())?;
        }
        let path = self.dir.join(KEEPER_FILE);
        match OpenOptions::new().write(true).create(true).truncate(false).open(&path) {
            Ok(file) => kept.add(TOTALS_FILE, file),
            Err(error) => tracing::warn!(
                path = %path.display(), %error,
                "cannot open the counters file for writing: traffic that the fast path forwards while the \
                 daemon is down will be missing from accounting"
            ),
        }
        Ok(kept)
    }
}

impl KeeperDescriptorSync {
    /// Starts the background thread. Call it after the table's sessions have their ledger entries, and before
    /// their counters are first written.
    ///
    /// # Errors
    /// The process is out of threads, file descriptors or memory.
    pub fn start(
        own: DaemonDescriptors,
        claim: InheritedResources,
        dataplane: Arc<Dataplane>,
    ) -> io::Result<Arc<Self>> {
        let state = DescriptorSyncState {
            earlier: match claim.earlier.is_empty() {
                true => own.snapshot_counter_files()?,
                false => claim.earlier,
            },
            own,
            connection: claim.connection,
            given: DescriptorSet::default(),
            retry_at: Duration::ZERO,
        };
        let keeper_sync =
            Arc::new(Self { dataplane, state: Mutex::new(Some(state)), after_exit: ArcSwap::default() });
        let seen = Arc::downgrade(&keeper_sync);
        Task::essential("deposit").spawn_thread(move || {
            while seen.upgrade().map(|keeper_sync| keeper_sync.sync_with_keeper()).is_some() {
                std::thread::sleep(POLL_INTERVAL);
            }
        })?;
        Ok(keeper_sync)
    }

    /// If the previous process's XDP program is still forwarding, replaces it with ours and saves its
    /// counters to the data directory. Call it when the table is fully loaded and still unchanged, so that
    /// both programs have the same sessions. Blocks.
    ///
    /// # Errors
    /// The process is out of file descriptors or memory.
    pub fn take_over(&self) -> io::Result<()> {
        if !self.state.lock().as_ref().is_some_and(DescriptorSyncState::is_taking_over) {
            return Ok(());
        }
        if let Some(fast) = self.dataplane.fast() {
            fast.wait_until_loaded();
            // Give the keeper our counters before they start counting.
            self.sync_with_keeper();
            fast.take_over();
        }
        if let Some(state) = &mut *self.state.lock() {
            claim::close(&state.earlier);
            state.earlier = state.own.snapshot_counter_files()?;
        }
        self.sync_with_keeper();
        tracing::info!("fast path: took over forwarding and counters from the previous process");
        Ok(())
    }

    /// Returns what would happen to forwarding if this process exited, as of the last poll.
    pub fn prospect(&self) -> ForwardingAfterExit {
        ForwardingAfterExit::clone(&self.after_exit.load())
    }

    /// Returns whether the node would keep forwarding without this process: it is standalone, and the keeper
    /// holds all descriptors.
    pub fn stands_in(&self) -> bool {
        matches!(self.prospect(), ForwardingAfterExit::GoesOn(_)) && self.dataplane.forwards_for_ever()
    }

    /// Ends forwarding and saves the counters. The keeper goes on holding the hooks whose closing would reset
    /// a link. Blocks.
    pub fn end(&self) {
        if let Some(fast) = self.dataplane.fast() {
            fast.suspend(true);
        }
        let Some(mut state) = self.state.lock().take() else {
            return;
        };
        let mut links = state.with_fast_path(&self.dataplane).links();
        // If the request is lost, the keeper still sees that the lease has ended.
        let _ =
            state.connection.as_mut().map(|connection| connection.request(END, &DescriptorSet::default()));
        if links.is_empty() {
            return;
        }
        // `END` has also ended the endless lease, if the keeper had it.
        if let Err(error) = links.add_endless_lease().and_then(|()| state.send_to_keeper(links)) {
            tracing::warn!("keeper: the XDP program is detached, which resets the links: {error}");
        }
    }

    fn sync_with_keeper(&self) {
        let mut state = self.state.lock();
        let Some(state) = state.as_mut().filter(|state| clock::since_boot() >= state.retry_at) else {
            return;
        };
        let loaded = self.dataplane.fast().filter(|fast| fast.maps().is_some());
        let wanted = state.descriptors_to_deposit(&self.dataplane);
        let now = state.send_to_keeper(wanted).unwrap_or_else(|error| {
            state.retry_at = clock::since_boot() + RETRY_DELAY;
            ForwardingAfterExit::Ends(error.to_string())
        });
        let Some(fast) = loaded else { return };
        fast.note_deposited();
        if *self.after_exit.swap(Arc::new(now.clone())) != now && now != ForwardingAfterExit::Idle {
            tracing::info!("keeper: {now}");
        }
    }
}

impl DescriptorSyncState {
    fn is_taking_over(&self) -> bool {
        self.earlier.one(LEDGER).is_some()
    }

    /// This process's permanent descriptors, those of earlier processes, the hooks and the maps.
    fn with_fast_path(&self, dataplane: &Dataplane) -> DescriptorSet {
        let mut kept = DescriptorSet([&self.own.always.0[..], &self.earlier.0].concat());
        if let Some(fast) = dataplane.fast() {
            fast.hooks().into_iter().for_each(|hook| kept.add_bpf_link(hook));
            if fast.needs_hooks_held() {
                kept.0.extend_from_slice(&self.own.hold.0);
            }
            if let Some(maps) = fast.maps() {
                kept.add(LEASE, maps.lease);
                kept.add(format!("{SLOTS} {}", self.own.id), maps.slots);
                maps.lookups.into_iter().for_each(|map| kept.add(LOOKUP, map));
            }
        }
        for map in holdfast_io::xdp::maps_to_empty() {
            kept.add(LOOKUP, map);
        }
        kept
    }

    /// Returns the descriptors that the keeper must hold. If the fast path is not forwarding, the sockets and
    /// the TUN are omitted, so they close with this process.
    fn descriptors_to_deposit(&self, dataplane: &Dataplane) -> DescriptorSet {
        let Some(fast) = dataplane.fast() else {
            return DescriptorSet::default();
        };
        let mut kept = self.with_fast_path(dataplane);
        if fast.is_broken() || !kept.bpf_links().iter().any(|hook| hook.is_open) {
            if kept.links().is_empty() {
                return DescriptorSet::default();
            }
            // Keep the lease and the counters, because a NIC may start forwarding before the next deposit.
            kept.0.retain(|(label, _)| label != SOCKET);
            kept.0.extend_from_slice(&self.own.endless_lease.0);
            return kept;
        }
        // A member's TUN must disappear with the process, because that withdraws its routes.
        if self.is_taking_over() || dataplane.forwards_for_ever() {
            kept.add(TUN, self.own.tun.clone());
        }
        kept
    }

    fn send_to_keeper(&mut self, wanted: DescriptorSet) -> io::Result<ForwardingAfterExit> {
        let given = std::mem::take(&mut self.given);
        // The keeper never sends unsolicited messages, so a readable socket means that it has exited.
        let connection = self.connection.take().filter(|connection| !connection.is_readable());
        if wanted.is_empty() {
            connection.map(|mut connection| connection.request(KEEP, &wanted)).transpose()?;
            self.own.tun_link.set_kept(false);
            return Ok(ForwardingAfterExit::Idle);
        }
        let has_all = connection.is_some() && given.is_same_as(&wanted);
        let link = &self.own.tun_link;
        let mut connection = connection.map_or_else(find_keeper, Ok).inspect_err(|_| link.set_kept(false))?;
        // Set this first, so that a crash cannot take down a link that the keeper has just received.
        link.set_kept(wanted.one(TUN).is_some());
        if !has_all && connection.request(KEEP, &wanted)?.0 != DONE {
            link.set_kept(false);
            return Err(io::Error::other("the keeper in this network namespace is in use by another node"));
        }
        (self.connection, self.given) = (Some(connection), wanted);
        Ok(match self.given.forwards() {
            true => ForwardingAfterExit::GoesOn(self.own.linger),
            false => ForwardingAfterExit::Idle,
        })
    }
}

fn find_keeper() -> io::Result<KeeperConnection> {
    KeeperConnection::connect(NAME).or_else(|missing| {
        process::spawn().map_err(|error| match missing.kind() {
            io::ErrorKind::PermissionDenied => io::Error::other(format!(
                "{error} ({missing}; the keeper must run as the same user as the daemon)"
            )),
            _ => error,
        })?;
        KeeperConnection::connect(NAME)
    })
}

impl std::fmt::Display for ForwardingAfterExit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Idle => Ok(()),
            Self::GoesOn(time) => {
                write!(f, "the fast path keeps forwarding for {} s if the daemon exits", time.as_secs())
            }
            Self::Ends(why) => write!(f, "the fast path stops if the daemon exits: {why}"),
        }
    }
}
