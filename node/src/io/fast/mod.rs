//! The fast path: packets of plain sessions go from interface to interface in the kernel, and this process sees them no more.
//!
//! Whoever tells the packet threads of a change of the table tells the kernel's maps first, in the same call ([`crate::dataplane::fast`]). So a
//! packet that arrives later finds the change made, whichever way it goes. A thread holds the lease under which the kernel forwards: it runs out
//! some time after this process hangs or is gone. Who has the [`Hook`]s then keeps the program at work ([`crate::keeper`]).
//!
//! ```text
//!   table updates --> dataplane::fast::Plan --> kernel: maps of sessions <-- upkeep: lease, counters
//!   links, routes, neighbours, filters --> follow --> cards (which) --> ports: maps of cards
//! ```

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use backlog::Backlog;
use callers::Callers;
use follow::Follower;
pub use follow::Standing;
pub use hook::Hook;
use ports::Ports;

use super::tap::Tap;
use super::{clock, host};
use crate::dataplane::fast::{Change, Plan};
use crate::dataplane::{SessionShared, TableUpdate};
use kernel::Kernel;
pub use kernel::{Counted, FastError, Maps, OUTCOMES, wait_for_packets};

mod backlog;
mod callers;
mod cards;
mod features;
mod follow;
mod hook;
mod kernel;
mod obstacles;
mod ports;
mod probe;
mod surroundings;
#[cfg(test)]
mod tests;
mod trial;
mod upkeep;

/// For how long the kernel goes on after this process was last seen to run, beyond [`Succession::linger`]: some renewals may come late.
const LEASE: Duration = Duration::from_secs(1);

/// Where packets come from and go to.
#[derive(Clone, Copy, Debug)]
pub struct Place<'a> {
    /// The interfaces between which the kernel forwards; none: those that its routes name, when they have been tried.
    pub interfaces: &'a [String],
    /// The TUN, by which subscribers' packets would come into the kernel's routing.
    pub tun: &'a str,
    /// Where the node listens for LACs.
    pub listen: &'a [SocketAddr],
}

/// How the fast path of one process follows that of another.
#[derive(Debug, Default)]
pub struct Succession {
    /// For how long the kernel may go on without this process.
    pub linger: Duration,
    /// Cards that have the program of the process before.
    pub hooks: Vec<Hook>,
    /// That program still forwards, and is left to it until [`FastPath::take_over`].
    pub is_at_work: bool,
}

/// A handle; cards lose the program when it is dropped, unless somebody else has their hooks.
pub struct FastPath {
    shared: Arc<Shared>,
    /// Nobody looks after the cards any more when it is dropped.
    _holds_cards: mpsc::Sender<()>,
}

struct Shared {
    /// Changes of the table, while the kernel takes the program.
    backlog: Backlog<TableUpdate>,
    /// Unset until then.
    state: OnceLock<Mutex<State>>,
    /// Unset until the maps have them all; `None`: they never will.
    follower: OnceLock<Option<Mutex<Follower>>>,
    standing: Mutex<Standing>,
    hooks: Mutex<Vec<Hook>>,
    /// See [`Succession::is_at_work`].
    holds_back: AtomicBool,
    /// See [`FastPath::suspend`].
    is_suspended: AtomicBool,
    forward_until_ms: Arc<AtomicU64>,
    linger: Duration,
    tap: Arc<Tap>,
}

struct State {
    kernel: Kernel,
    plan: Plan,
    /// Pairs of slots that are in use since the last round of [`upkeep`].
    written: upkeep::Watched,
    /// Pairs of slots that nothing names any more.
    retired: Vec<(u32, Arc<SessionShared>)>,
    /// The same of lists of rules.
    retired_lists: Vec<u32>,
    /// The kernel has refused a change: nobody goes this way any more.
    is_broken: bool,
}

impl std::fmt::Debug for FastPath {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FastPath")
            .field("sessions", &self.sessions())
            .finish_non_exhaustive()
    }
}

impl FastPath {
    /// Packets may be forwarded until `forward_until_ms` since boot. Whose packets `tap` copies goes the slow way.
    ///
    /// The kernel takes a part of a second for the program. Who names no interfaces does not wait for it, so that a node which starts again serves
    /// at once.
    ///
    /// # Errors
    /// Why there can be none.
    pub fn start(
        place: Place<'_>,
        forward_until_ms: Arc<AtomicU64>,
        tap: Arc<Tap>,
        succession: Succession,
    ) -> Result<Self, FastError> {
        check_privileges()?;
        let shared = Arc::new(Shared {
            backlog: Backlog::new(),
            state: OnceLock::new(),
            follower: OnceLock::new(),
            standing: Mutex::default(),
            hooks: Mutex::new(succession.hooks),
            holds_back: succession.is_at_work.into(),
            is_suspended: false.into(),
            forward_until_ms,
            linger: succession.linger,
            tap,
        });
        let seen = Arc::downgrade(&shared);
        let (holds_cards, dropped) = mpsc::channel();
        if place.interfaces.is_empty() {
            let (tun, listen) = (place.tun.to_owned(), place.listen.to_vec());
            spawn("fast-path-cards", move || {
                let place = Place {
                    interfaces: &[],
                    tun: &tun,
                    listen: &listen,
                };
                find_cards(place, &seen, &dropped);
            })?;
        } else {
            shared.begin(place)?;
            shared.look();
            spawn("fast-path-cards", move || follow(&seen, &dropped))?;
        }
        Ok(Self {
            shared,
            _holds_cards: holds_cards,
        })
    }

    /// To be told before the packet threads are.
    pub(super) fn update(&self, update: TableUpdate) {
        if let Some(update) = self.shared.backlog.keep(update) {
            self.shared.update(update);
        }
    }

    /// Returns when the maps have all that was told so far, or never will.
    pub fn wait_until_loaded(&self) {
        self.shared.follower.wait();
    }

    /// Once it is loaded: puts our program in the place of that of the process before. No packet is on its way by that one when this returns.
    pub fn take_over(&self) {
        self.shared.holds_back.store(false, Ordering::Relaxed);
        self.shared.look();
        wait_for_packets();
    }

    /// While it is so the kernel has no lease, and so none when this process ends.
    pub fn suspend(&self, is_so: bool) {
        self.shared.is_suspended.store(is_so, Ordering::Relaxed);
        self.renew();
    }

    /// For whoever has changed the time until which packets may be forwarded.
    pub(super) fn renew(&self) {
        self.shared.renew();
    }

    /// What holds a program to cards: ours, or still that of the process before.
    pub fn hooks(&self) -> Vec<Hook> {
        lock(&self.shared.hooks).clone()
    }

    /// `None` until the kernel has taken the program.
    pub fn maps(&self) -> Option<Maps> {
        self.shared.state().map(|state| state.kernel.maps.clone())
    }

    /// By which cards packets leave, and why not by others.
    pub fn standing(&self) -> Standing {
        lock(&self.shared.standing).clone()
    }

    /// How many sessions go this way.
    pub fn sessions(&self) -> usize {
        self.shared.state().map_or(0, |state| state.plan.taken())
    }

    /// Whether the kernel refused something, so that nobody goes this way any more.
    pub fn is_broken(&self) -> bool {
        self.shared.state().is_some_and(|state| state.is_broken)
    }

    /// What has become of packets.
    pub fn counted(&self) -> Counted {
        let state = self.shared.state();
        state.map_or_else(Counted::default, |state| state.kernel.counted())
    }
}

impl Shared {
    fn state(&self) -> Option<MutexGuard<'_, State>> {
        self.state.get().map(lock)
    }

    /// Has the kernel take the program, and tells it of the table. Nothing leaves by any card yet.
    fn begin(self: &Arc<Self>, place: Place<'_>) -> Result<(), FastError> {
        let loaded = self.load(place);
        self.backlog.release(|update| self.update(update));
        let seen = Arc::downgrade(self);
        let begun = loaded.and_then(|follower| {
            spawn("fast-path", move || upkeep::run(&seen))?;
            self.follower.get_or_init(|| Some(Mutex::new(follower)));
            Ok(())
        });
        begun.inspect_err(|_| {
            lock(&self.hooks).clear();
            self.follower.get_or_init(|| None);
        })
    }

    fn load(&self, place: Place<'_>) -> Result<Follower, FastError> {
        let mut kernel = Kernel::load(place)?;
        let ports = Ports::take(&mut kernel, lock(&self.hooks).clone())?;
        let follower = Follower::new(place.interfaces, place.tun, ports)?;
        let state = State {
            kernel,
            plan: Plan::new(place.listen),
            written: upkeep::Watched::new(),
            retired: Vec::new(),
            retired_lists: Vec::new(),
            is_broken: false,
        };
        let is_first = self.state.set(Mutex::new(state)).is_ok();
        debug_assert!(is_first, "it is loaded once");
        Ok(follower)
    }

    fn update(&self, update: TableUpdate) {
        if let Some(mut state) = self.state() {
            let changes = state.plan.apply(update);
            state.carry_out(changes);
        }
    }

    /// The kernel never forwards for longer than this node may.
    fn renew(&self) {
        // Read with the lock held, so that an older time never replaces a newer one.
        let Some(mut state) = self.state() else { return };
        let own = Duration::from_millis(self.forward_until_ms.load(Ordering::Relaxed));
        let rests = self.is_suspended.load(Ordering::Relaxed) || self.holds_back.load(Ordering::Relaxed);
        let until = match state.is_broken || rests {
            true => Duration::ZERO,
            false => own.min(clock::since_boot() + self.linger + LEASE),
        };
        // An array takes whatever is within its bounds.
        let _ = state.kernel.set_lease(until.as_nanos() as u64);
    }

    /// Looks at the cards; how long the next look can wait. `None`: there is no program for them.
    fn look(&self) -> Option<Duration> {
        let mut follower = lock(self.follower.get()?.as_ref()?);
        if !self.holds_back.load(Ordering::Relaxed) {
            // No card gets a program without its lease.
            self.renew();
            let callers = Callers::of(self.state()?.plan.table());
            if let Some(standing) = follower.look(&callers) {
                *lock(&self.hooks) = follower.hooks();
                self.publish(standing);
            }
        }
        Some(follower.pause())
    }

    /// The log says it once.
    fn publish(&self, now: Standing) {
        let before = std::mem::replace(&mut *lock(&self.standing), now.clone());
        if before != now {
            tracing::info!("fast path: {now}");
        }
    }
}

fn lock<T>(state: &Mutex<T>) -> MutexGuard<'_, T> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

fn check_privileges() -> Result<(), FastError> {
    let lacks = host::lacks_for_fast_path();
    match lacks[..] {
        [] => Ok(()),
        [one] => Err(FastError::Privileges(format!("{one} is"))),
        _ => Err(FastError::Privileges(format!("{} are", lacks.join(" and ")))),
    }
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<(), FastError> {
    let thread = std::thread::Builder::new().name(name.to_owned());
    let started = thread.spawn(work);
    started
        .map(drop)
        .map_err(|error| FastError::Load(error.to_string()))
}

/// The work of a fast path that has to find its cards.
fn find_cards(place: Place<'_>, seen: &Weak<Shared>, dropped: &mpsc::Receiver<()>) {
    if let Some(shared) = seen.upgrade()
        && let Err(why) = shared.begin(place)
    {
        shared.publish(Standing {
            cards: Vec::new(),
            why: Some(why.to_string()),
        });
    }
    follow(seen, dropped);
}

/// Looks again and again, until the sender of `dropped` is.
fn follow(seen: &Weak<Shared>, dropped: &mpsc::Receiver<()>) {
    while let Some(pause) = seen.upgrade().and_then(|shared| shared.look()) {
        if dropped.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
            return;
        }
    }
}

impl State {
    fn carry_out(&mut self, changes: Vec<Change>) {
        for change in changes {
            if self.is_broken {
                return;
            }
            if let Err(error) = self.kernel.carry_out(&change) {
                tracing::error!(%error, "the fast path is off: the kernel rejected an eBPF map update");
                self.is_broken = true;
                let _ = self.kernel.set_lease(0);
                return;
            }
            match change {
                // Its slots begin at zero now, and nothing names them yet.
                Change::Write(ways, shared) => {
                    shared.begin_fast(ways.pair(), self.kernel.slots(ways.pair()));
                    self.written.insert(ways.pair(), (ways.tunnel(), shared));
                }
                Change::Retire(pair, shared) => self.retired.push((pair, shared)),
                Change::RetireList(list) => self.retired_lists.push(list),
                _ => {}
            }
        }
    }
}
