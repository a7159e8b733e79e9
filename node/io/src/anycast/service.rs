//! Runs the anycast functions of a node: its heartbeats and its route announcements.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use holdfast_config::Config;
use holdfast_protocol::Group;
use ipnet::IpNet;

use super::announcer::{Announcement, Announcer, BirdTable, OutsideChanges, Standing};
use super::bird_config;
use super::heartbeat::Heartbeat;
use super::parent_process::Leash;
use crate::{Pulses, TunLink, clock};

const LOG_TARGET: &str = "holdfast::anycast::presence";

/// Interval for retrying failed route updates and checking for a restored link.
const RETRY: Duration = Duration::from_millis(100);
/// How long [`Presence::withdraw`] waits for the kernel.
const WITHDRAW_PATIENCE: Duration = Duration::from_secs(1);

/// Owns the heartbeat and announcer threads. Dropping it withdraws all routes and stops them.
#[derive(Debug)]
pub struct Presence {
    heart: Option<Heartbeat>,
    wishes: Arc<WishBox>,
    thread: Option<JoinHandle<()>>,
}

/// Passes the desired announcements to the announcer thread.
#[derive(Debug, Default)]
struct WishBox {
    wish: Mutex<Wish>,
    changed: Condvar,
}

/// The networks to announce in addition to the anycast addresses; see [`Announcement`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Networks {
    /// See [`Announcement::wholes`].
    pub wholes: BTreeSet<IpNet>,
    /// See [`Announcement::slices`].
    pub slices: BTreeSet<IpNet>,
    /// See [`Announcement::owned`].
    pub owned: BTreeSet<Group>,
    /// Changes to the networks outside the pools and blocks.
    pub outside: OutsideChanges,
}

#[derive(Debug, Default)]
struct Wish {
    announcement: Announcement,
    outside: OutsideChanges,
    /// Nothing is announced before the first [`Presence::set_networks`], because the kernel lacks the subscribers' routes.
    awaits_networks: bool,
    /// When the announcement level was last confirmed, as time since boot.
    confirmed: Duration,
    /// See [`Presence::hold_withdrawn`].
    is_held: bool,
    /// Incremented on every change. `done` is the last revision applied to the kernel.
    revision: u64,
    done: u64,
    over: bool,
}

impl WishBox {
    fn wish(&self) -> MutexGuard<'_, Wish> {
        self.wish.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Presence {
    /// Starts the threads, with nothing announced. If `leash` is set, heartbeats are sent to the parent
    /// process while the threads in `pulses` make progress.
    ///
    /// # Errors
    /// A thread or the netlink socket cannot be created.
    pub fn start(
        config: &Config,
        link: &TunLink,
        leash: Option<Leash>,
        pulses: &Arc<Pulses>,
    ) -> io::Result<Option<Self>> {
        let Some(anycast) = &config.anycast else {
            return Ok(None);
        };
        let heart = leash
            .map(|leash| Heartbeat::start(leash, link.clone(), pulses.clone()))
            .transpose()?;
        let restored = heart.as_ref().map_or_else(Default::default, Heartbeat::restored);
        let mut addresses = bird_config::addresses(config);
        // IPsec addresses are announced by only one node, together with its slices.
        addresses.retain(|address| !config.ipsec.addresses.contains(&address.addr()));
        let announcer = BirdTable::open(link.clone(), anycast.table, addresses, restored.clone())?;
        let wishes = Arc::new(WishBox::default());
        wishes.wish().awaits_networks = true;
        let at_desk = wishes.clone();
        let thread = std::thread::Builder::new()
            .name("announcer".into())
            .spawn(move || serve(&at_desk, announcer, &restored))?;
        Ok(Some(Self {
            heart,
            wishes,
            thread: Some(thread),
        }))
    }

    /// Sets the announcement level. The caller must repeat this about every 100 ms, because a level that was
    /// set before the link was restored is ignored.
    pub fn set_standing(&self, standing: Standing) {
        let mut wish = self.wishes.wish();
        wish.confirmed = clock::since_boot();
        if wish.announcement.standing != standing {
            let name = match standing {
                Standing::Withdrawn => "withdrawn",
                Standing::LastResort => "last resort",
                Standing::Ready => "ready",
            };
            tracing::info!(target: LOG_TARGET, standing = name, "route announcement state changed");
            wish.announcement.standing = standing;
            wish.revision += 1;
            self.wishes.changed.notify_all();
        }
    }

    /// Withdraws all routes while `is_held` is set, regardless of [`Self::set_standing`].
    pub fn hold_withdrawn(&self, is_held: bool) {
        let mut wish = self.wishes.wish();
        wish.is_held = is_held;
        wish.revision += 1;
        self.wishes.changed.notify_all();
    }

    /// Sets the networks that `holdfast_runtime::table::forwarding::route_sync` derives from the session table.
    pub fn set_networks(&self, networks: Networks) {
        let mut wish = self.wishes.wish();
        let announcement = Announcement {
            standing: wish.announcement.standing,
            wholes: networks.wholes,
            slices: networks.slices,
            owned: networks.owned,
        };
        wish.announcement = announcement;
        match wish.outside.is_empty() {
            true => wish.outside = networks.outside,
            false => wish.outside.extend(networks.outside),
        }
        wish.awaits_networks = false;
        wish.revision += 1;
        self.wishes.changed.notify_all();
    }

    /// Returns a counter of how often the link was set up again. The link has lost its routes each time.
    pub fn restored(&self) -> Arc<AtomicU64> {
        self.heart
            .as_ref()
            .map_or_else(Default::default, Heartbeat::restored)
    }

    /// Stops the announcer and leaves the current routes in place for as long as the TUN device exists, even
    /// after `self` is dropped.
    pub fn leave_standing(&self) {
        self.wishes.wish().over = true;
        self.wishes.changed.notify_all();
    }

    /// Withdraws all routes, and blocks until the kernel table is updated. The node keeps serving.
    pub fn withdraw(&self) {
        self.set_standing(Standing::Withdrawn);
        let wish = self.wishes.wish();
        let (wish, timeout) = self
            .wishes
            .changed
            .wait_timeout_while(wish, WITHDRAW_PATIENCE, |wish| wish.done < wish.revision)
            .unwrap_or_else(PoisonError::into_inner);
        drop(wish);
        if timeout.timed_out() {
            tracing::warn!(
                target: LOG_TARGET,
                "timed out withdrawing routes; the remaining routes are withdrawn when the process exits"
            );
        }
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        if !self.wishes.wish().over {
            self.withdraw();
            self.leave_standing();
        }
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// The main loop of the announcer thread.
fn serve(wishes: &WishBox, mut announcer: impl Announcer, restored: &AtomicU64) {
    let mut seen = restored.load(Ordering::Acquire);
    let mut restored_at = Duration::ZERO;
    let mut failing = false;
    let mut wish = wishes.wish();
    while !wish.over {
        let now_restored = restored.load(Ordering::Acquire);
        if now_restored != seen {
            seen = now_restored;
            restored_at = clock::since_boot();
        }
        let mut announcement = wish.announcement.clone();
        if wish.is_held || wish.awaits_networks || wish.confirmed < restored_at {
            announcement.standing = Standing::Withdrawn;
        }
        let (revision, outside) = (wish.revision, std::mem::take(&mut wish.outside));
        drop(wish);
        let outcome = announcer.announce(&announcement, outside);
        wish = wishes.wish();
        match &outcome {
            Ok(false) => continue,
            Ok(true) => {
                wish.done = revision;
                wishes.changed.notify_all();
            }
            // Log only the first failure: while the link is down, this fails ten times per second.
            Err(error) if !failing => tracing::warn!(target: LOG_TARGET, "{error}; retrying"),
            Err(_) => {}
        }
        failing = outcome.is_err();
        if !wish.over && (wish.revision == revision || failing) {
            wish = wishes
                .changed
                .wait_timeout(wish, RETRY)
                .unwrap_or_else(PoisonError::into_inner)
                .0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::announcer::AnnounceError;
    use super::*;

    /// A mock that records the last announcement, after failing a configurable number of times.
    #[derive(Clone, Default)]
    struct Notes {
        last: Arc<Mutex<Option<Announcement>>>,
        failures: Arc<AtomicU64>,
    }

    impl Announcer for Notes {
        fn announce(&mut self, wanted: &Announcement, _: OutsideChanges) -> Result<bool, AnnounceError> {
            let fails = |left: u64| left.checked_sub(1);
            if self
                .failures
                .fetch_update(Ordering::Relaxed, Ordering::Relaxed, fails)
                .is_ok()
            {
                return Err(AnnounceError::Route {
                    to: "192.0.2.1/32".parse().expect("a prefix"),
                    table: 1701,
                    failed: 1,
                    source: io::ErrorKind::NetworkDown.into(),
                });
            }
            *self.last.lock().expect("no panic") = Some(wanted.clone());
            Ok(true)
        }
    }

    struct Bench {
        presence: Presence,
        notes: Notes,
        restored: Arc<AtomicU64>,
    }

    impl Bench {
        fn new() -> Self {
            let (notes, restored) = (Notes::default(), Arc::new(AtomicU64::new(0)));
            let wishes = Arc::new(WishBox::default());
            let (at_desk, announcer, count) = (wishes.clone(), notes.clone(), restored.clone());
            let thread = std::thread::spawn(move || serve(&at_desk, announcer, &count));
            let presence = Presence {
                heart: None,
                wishes,
                thread: Some(thread),
            };
            Self {
                presence,
                notes,
                restored,
            }
        }

        #[track_caller]
        fn wait_for(&self, standing: Standing, slices: usize) {
            for _ in 0..1000 {
                let last = self.notes.last.lock().expect("no panic").clone();
                if last.is_some_and(|last| last.standing == standing && last.slices.len() == slices) {
                    return;
                }
                std::thread::sleep(Duration::from_millis(10));
            }
            panic!("{standing:?} with {slices} slices was waited for in vain");
        }
    }

    #[test]
    fn what_is_wished_is_announced_and_tried_again() {
        let bench = Bench::new();
        bench.wait_for(Standing::Withdrawn, 0);
        bench.notes.failures.store(3, Ordering::Relaxed);
        bench.presence.set_standing(Standing::Ready);
        bench.presence.set_networks(Networks {
            slices: ["100.64.1.0/24".parse().expect("a prefix")].into(),
            ..Networks::default()
        });
        bench.wait_for(Standing::Ready, 1);
        bench.presence.withdraw();
        bench.wait_for(Standing::Withdrawn, 1);
    }

    #[test]
    fn what_was_said_before_the_link_was_restored_does_not_count() {
        let bench = Bench::new();
        bench.presence.set_standing(Standing::Ready);
        bench.wait_for(Standing::Ready, 0);
        bench.restored.fetch_add(1, Ordering::Release);
        bench.wait_for(Standing::Withdrawn, 0);
        bench.presence.set_standing(Standing::Ready);
        bench.wait_for(Standing::Ready, 0);
    }

    #[test]
    fn a_hold_outranks_the_standing_until_it_is_released() {
        let bench = Bench::new();
        bench.presence.set_standing(Standing::Ready);
        bench.wait_for(Standing::Ready, 0);
        bench.presence.hold_withdrawn(true);
        bench.presence.set_standing(Standing::LastResort);
        bench.wait_for(Standing::Withdrawn, 0);
        bench.presence.hold_withdrawn(false);
        bench.wait_for(Standing::LastResort, 0);
    }

    #[test]
    fn an_end_withdraws() {
        let Bench { presence, notes, .. } = Bench::new();
        presence.set_standing(Standing::Ready);
        drop(presence);
        let last = notes.last.lock().expect("no panic").clone();
        assert_eq!(last.expect("announced").standing, Standing::Withdrawn);
    }
}
