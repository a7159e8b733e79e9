//! The running daemon's side of the handover. While the fast path forwards on any NIC, the daemon gives the keeper all
//! file descriptors that forwarding needs. Otherwise it gives only the XDP hooks whose closing would reset a link.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_cluster::limits::SESSIONS_MAX;
use holdfast_cluster::log::LOCK_FILE;

use super::claim::{self, Claim};
use super::connection::{DONE, END, KEEP, KeeperConnection, NAME};
use super::kept::{BEFORE, HOLD, Kept, LEASE, LEDGER, LOCK, LOOKUP, PLACE, SLOTS, SOCKET, SUMS, TUN};
use super::network_setup::NetworkSetup;
use super::process;
use crate::config::Config;
use crate::dataplane::ledger::{self, Ledger, Shape};
use crate::io::memory::{self, Mapping};
use crate::io::{Dataplane, SocketGroup, Tun, clock};
use crate::traffic::figures::{FILE, KEPT_FILE};

const LOG_TARGET: &str = "holdfast::keeper::deposit";

/// How often is looked whether the keeper lives and has all.
const LOOK: Duration = Duration::from_millis(100);
/// How long after a failure it is tried again.
const RETRY: Duration = Duration::from_secs(2);
/// Sessions that have ended keep their accounts until their Stops have their traffic.
const ACCOUNTS_MAX: usize = 2 * SESSIONS_MAX;

/// What becomes of packets when this process ends now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Prospect {
    /// The kernel forwards none by itself.
    #[default]
    Idle,
    /// It goes on for so long.
    GoesOn(Duration),
    /// Why it does not.
    Ends(String),
}

/// What this process has to leave, besides its fast path.
#[derive(Debug)]
pub struct Own {
    /// Where sessions are to count.
    pub ledger: Arc<Ledger>,
    /// Tells this process from others.
    number: u64,
    always: Kept,
    /// The marker [`HOLD`].
    hold: Kept,
    /// For deposits made while no NIC is open, which an older keeper would release when the real lease expires.
    endless_lease: Kept,
    tun: Arc<File>,
    folder: PathBuf,
    linger: Duration,
}

/// See the module.
#[derive(Debug)]
pub struct Deposit {
    dataplane: Arc<Dataplane>,
    /// `None` once the process ends.
    state: Mutex<Option<State>>,
    prospect: ArcSwap<Prospect>,
}

#[derive(Debug)]
struct State {
    own: Own,
    /// What was counted before this process, and by whom while that goes on.
    earlier: Kept,
    connection: Option<KeeperConnection>,
    /// What the keeper at its other end has of us.
    given: Kept,
    retry_at: Duration,
}

impl Own {
    /// To be made before the packet threads get sockets and TUN.
    ///
    /// # Errors
    /// No descriptors or no memory.
    pub fn new(config: &Config, sockets: &SocketGroup, tun: &Tun) -> io::Result<Self> {
        let (number, folder) = (rand::random(), config.node.data_dir.clone());
        let shape = Shape {
            shards: sockets.shards(),
            pairs: crate::io::fast::capacity(config).pairs() as usize,
        };
        let (file, lines) = (memory::file(LEDGER)?, shape.lines(ACCOUNTS_MAX));
        file.set_len((lines * size_of::<ledger::CacheLine>()) as u64)?;
        let ledger = Ledger::new(Mapping::of(&file, lines)?.for_good(), shape);
        let mut always = Kept::default();
        always.add(format!("{LEDGER} {number}"), file);
        always.add(LOCK, File::open(folder.join(LOCK_FILE))?);
        always.add_text(PLACE, &serde_json::to_vec(&NetworkSetup::of(config))?)?;
        for socket in sockets.descriptors() {
            always.add(SOCKET, File::from(socket.try_clone_to_owned()?));
        }
        let (mut hold, mut endless_lease) = (Kept::default(), Kept::default());
        hold.add_text(HOLD, &[])?;
        endless_lease.add_endless_lease()?;
        Ok(Self {
            ledger,
            number,
            always,
            hold,
            endless_lease,
            tun: Arc::new(tun.descriptor().try_clone_to_owned()?.into()),
            folder,
            linger: config.tun.linger,
        })
    }

    /// The files of counters, while they have nothing of this process yet. One that cannot be read counts as empty, as for the checkpoint.
    fn counted_before(&self) -> io::Result<Kept> {
        let mut kept = Kept::default();
        for name in [FILE, KEPT_FILE] {
            kept.add_text(BEFORE, &fs::read(self.folder.join(name)).unwrap_or_default())?;
        }
        let path = self.folder.join(KEPT_FILE);
        match OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
        {
            Ok(file) => kept.add(SUMS, file),
            Err(error) => tracing::warn!(
                target: LOG_TARGET,
                path = %path.display(), %error,
                "cannot open the counters file for writing: traffic that the fast path forwards while the \
                 daemon is down will be missing from accounting"
            ),
        }
        Ok(kept)
    }
}

impl Deposit {
    /// Once the sessions of the table have their accounts, and before their counters are first written.
    ///
    /// # Errors
    /// No thread, no descriptors or no memory.
    pub fn start(own: Own, claim: Claim, dataplane: Arc<Dataplane>) -> io::Result<Arc<Self>> {
        let state = State {
            earlier: match claim.earlier.is_empty() {
                true => own.counted_before()?,
                false => claim.earlier,
            },
            own,
            connection: claim.connection,
            given: Kept::default(),
            retry_at: Duration::ZERO,
        };
        let deposit = Arc::new(Self {
            dataplane,
            state: Mutex::new(Some(state)),
            prospect: ArcSwap::default(),
        });
        let seen = Arc::downgrade(&deposit);
        std::thread::Builder::new()
            .name("deposit".into())
            .spawn(move || {
                while seen.upgrade().map(|deposit| deposit.look()).is_some() {
                    std::thread::sleep(LOOK);
                }
            })?;
        Ok(deposit)
    }

    /// Where the program of the process before still forwards: puts ours in its place, and what it has counted into the data folder. For when the
    /// table is whole and nothing has changed it yet, so that both programs know the same sessions. Blocks.
    ///
    /// # Errors
    /// No descriptors or no memory.
    pub fn take_over(&self) -> io::Result<()> {
        if !self.state().as_ref().is_some_and(State::is_taking_over) {
            return Ok(());
        }
        if let Some(fast) = self.dataplane.fast() {
            fast.wait_until_loaded();
            // The keeper has our counters before they count.
            self.look();
            fast.take_over();
        }
        if let Some(state) = &mut *self.state() {
            claim::close(&state.earlier);
            state.earlier = state.own.counted_before()?;
        }
        self.look();
        tracing::info!(target: LOG_TARGET, "fast path: took over forwarding and counters from the previous process");
        Ok(())
    }

    /// As it was at the last look.
    pub fn prospect(&self) -> Prospect {
        Prospect::clone(&self.prospect.load())
    }

    /// Whether the node could go on serving without this process: it is alone, and the keeper has all.
    pub fn stands_in(&self) -> bool {
        matches!(self.prospect(), Prospect::GoesOn(_)) && self.dataplane.forwards_for_ever()
    }

    /// Ends forwarding and saves the counters. The keeper goes on holding the hooks whose closing would reset a link. Blocks.
    pub fn end(&self) {
        if let Some(fast) = self.dataplane.fast() {
            fast.suspend(true);
        }
        let Some(mut state) = self.state().take() else {
            return;
        };
        let mut links = state.with_hooks(&self.dataplane).links();
        // A keeper that misses the request finds the lease ended.
        let _ = state
            .connection
            .as_mut()
            .map(|connection| connection.ask(END, &Kept::default()));
        if links.is_empty() {
            return;
        }
        // `END` has also ended the endless lease, if the keeper had it.
        if let Err(error) = links.add_endless_lease().and_then(|()| state.give(links)) {
            tracing::warn!(target: LOG_TARGET, "keeper: the XDP program is detached, which resets the links: {error}");
        }
    }

    fn look(&self) {
        let mut state = self.state();
        let Some(state) = state
            .as_mut()
            .filter(|state| clock::since_boot() >= state.retry_at)
        else {
            return;
        };
        let loaded = self.dataplane.fast().filter(|fast| fast.maps().is_some());
        let wanted = state.wanted(&self.dataplane);
        let now = state.give(wanted).unwrap_or_else(|error| {
            state.retry_at = clock::since_boot() + RETRY;
            Prospect::Ends(error.to_string())
        });
        let Some(fast) = loaded else { return };
        fast.note_deposited();
        if *self.prospect.swap(Arc::new(now.clone())) != now && now != Prospect::Idle {
            tracing::info!(target: LOG_TARGET, "keeper: {now}");
        }
    }

    fn state(&self) -> MutexGuard<'_, Option<State>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn is_taking_over(&self) -> bool {
        self.earlier.one(LEDGER).is_some()
    }

    /// This process's permanent descriptors, those of earlier processes, and the hooks.
    fn with_hooks(&self, dataplane: &Dataplane) -> Kept {
        let mut kept = Kept([&self.own.always.0[..], &self.earlier.0].concat());
        if let Some(fast) = dataplane.fast() {
            fast.hooks().into_iter().for_each(|hook| kept.add_hook(hook));
            if fast.needs_hooks_held() {
                kept.0.extend_from_slice(&self.own.hold.0);
            }
        }
        kept
    }

    /// What the keeper must hold. If the kernel forwards nothing, the sockets and the TUN go with this process.
    fn wanted(&self, dataplane: &Dataplane) -> Kept {
        let Some(fast) = dataplane.fast() else {
            return Kept::default();
        };
        let mut kept = self.with_hooks(dataplane);
        if let Some(maps) = fast.maps() {
            kept.add(LEASE, maps.lease);
            kept.add(format!("{SLOTS} {}", self.own.number), maps.slots);
            maps.lookups.into_iter().for_each(|map| kept.add(LOOKUP, map));
        }
        if fast.is_broken() || !kept.hooks().iter().any(|hook| hook.is_open) {
            if kept.links().is_empty() {
                return Kept::default();
            }
            // The lease and the counters stay, because a NIC may open before the next deposit.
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

    fn give(&mut self, wanted: Kept) -> io::Result<Prospect> {
        let given = std::mem::take(&mut self.given);
        // A keeper says nothing unasked, so news is its end.
        let connection = self.connection.take().filter(|connection| !connection.has_news());
        if wanted.is_empty() {
            connection
                .map(|mut connection| connection.ask(KEEP, &wanted))
                .transpose()?;
            return Ok(Prospect::Idle);
        }
        let has_all = connection.is_some() && given.is(&wanted);
        let mut connection = connection.map_or_else(find_keeper, Ok)?;
        if !has_all && connection.ask(KEEP, &wanted)?.0 != DONE {
            return Err(io::Error::other(
                "the keeper in this network namespace is in use by another node",
            ));
        }
        (self.connection, self.given) = (Some(connection), wanted);
        Ok(match self.given.forwards() {
            true => Prospect::GoesOn(self.own.linger),
            false => Prospect::Idle,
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

impl std::fmt::Display for Prospect {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Idle => Ok(()),
            Self::GoesOn(time) => write!(
                f,
                "the fast path keeps forwarding for {} s if the daemon exits",
                time.as_secs()
            ),
            Self::Ends(why) => write!(f, "the fast path stops if the daemon exits: {why}"),
        }
    }
}
