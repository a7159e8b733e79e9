//! Runs the anycast functions of a node: its heartbeats and its route announcements.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use holdfast_config::Config;
use holdfast_protocol::Group;
use ipnet::IpNet;
use parking_lot::{Condvar, Mutex};

use super::announcer::{
    Announcement, AnnouncementLevel, Announcer, BirdTableAnnouncer, MetricOffsets, SubscriberRouteChanges,
};
use super::bird_config;
use super::heartbeat::Heartbeat;
use super::parent_process::ParentConnection;
use crate::tasks::Task;
use crate::{ThreadProgressRegistry, TunInterfaceHandle, clock};

/// Interval for retrying failed route updates and checking for a restored link.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// How long [`AnycastService::withdraw`] waits for the kernel.
const WITHDRAW_TIMEOUT: Duration = Duration::from_secs(1);

/// Owns the heartbeat and announcer threads. Dropping it withdraws all routes and stops them.
#[derive(Debug)]
pub struct AnycastService {
    _heartbeat: Option<Heartbeat>,
    shared: Arc<SharedDesiredState>,
    thread: Option<JoinHandle<()>>,
}

/// Passes the desired announcements to the announcer thread.
#[derive(Debug, Default)]
struct SharedDesiredState {
    desired: Mutex<DesiredState>,
    changed: Condvar,
}

/// The networks to announce in addition to the anycast addresses; see [`Announcement`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworksToAnnounce {
    /// See [`Announcement::wholes`].
    pub wholes: BTreeSet<IpNet>,
    /// See [`Announcement::slices`].
    pub slices: BTreeSet<IpNet>,
    /// See [`Announcement::owned`].
    pub owned: BTreeSet<Group>,
    /// Changes to the subscriber networks that lie outside `wholes`, and so need routes of their own.
    pub outside: SubscriberRouteChanges,
}

#[derive(Debug, Default)]
struct DesiredState {
    announcement: Announcement,
    outside: SubscriberRouteChanges,
    offsets: MetricOffsets,
    /// Nothing is announced before the first [`AnycastService::set_tagged_networks`], because the kernel
    /// lacks the subscribers' routes.
    awaits_networks: bool,
    /// When the announcement level was last confirmed, as time since boot.
    confirmed: Duration,
    /// See [`AnycastService::hold_withdrawn`].
    is_held: bool,
    /// See [`AnycastService::level`].
    level: AnnouncementLevel,
    /// Incremented on every change. `done` is the last revision applied to the kernel.
    revision: u64,
    done: u64,
    over: bool,
}

impl AnycastService {
    /// Starts the threads, with nothing announced. If `parent` is set, heartbeats are sent to the parent
    /// process while the threads in `progress` make progress.
    ///
    /// # Errors
    /// A thread or the netlink socket cannot be created.
    pub fn start(
        config: &Config,
        link: &TunInterfaceHandle,
        parent: Option<ParentConnection>,
        progress: &Arc<ThreadProgressRegistry>,
    ) -> io::Result<Option<Self>> {
        let Some(anycast) = &config.anycast else {
            return Ok(None);
        };
        let heartbeat =
            parent.map(|parent| Heartbeat::start(parent, link.clone(), progress.clone())).transpose()?;
        let restored = link.link_resets().clone();
        let mut addresses = bird_config::addresses(config);
        // Only one node announces the IPsec addresses. It gets them through `NetworksToAnnounce::slices`
        // instead.
        addresses.retain(|address| !config.ipsec.addresses.contains(&address.addr()));
        let announcer = BirdTableAnnouncer::open(link.clone(), anycast.table, addresses)?;
        let shared = Arc::new(SharedDesiredState::default());
        shared.desired.lock().awaits_networks = true;
        let for_thread = shared.clone();
        // A restart would miss the changes that the thread had taken, and without the thread no route is withdrawn.
        let run = move || {
            Task::essential("announcer").run_or_stop_node(|| serve(&for_thread, announcer, &restored))
        };
        let thread = std::thread::Builder::new().name("announcer".into()).spawn(run)?;
        Ok(Some(Self { _heartbeat: heartbeat, shared, thread: Some(thread) }))
    }

    /// Sets the announcement level. The caller must repeat this about every 100 ms, because a level that was
    /// set before the link was restored is ignored.
    pub fn set_standing(&self, level: AnnouncementLevel) {
        let mut desired = self.shared.desired.lock();
        desired.confirmed = clock::since_boot();
        if desired.announcement.standing != level {
            let name = match level {
                AnnouncementLevel::Withdrawn => "withdrawn",
                AnnouncementLevel::LastResort => "last resort",
                AnnouncementLevel::Ready => "ready",
            };
            tracing::info!(standing = name, "route announcement state changed");
            desired.announcement.standing = level;
            desired.revision += 1;
            self.shared.changed.notify_all();
        }
    }

    /// Withdraws all routes while `is_held` is set, regardless of [`Self::set_standing`].
    pub fn hold_withdrawn(&self, is_held: bool) {
        let mut desired = self.shared.desired.lock();
        desired.is_held = is_held;
        desired.revision += 1;
        self.shared.changed.notify_all();
    }

    /// Sets the networks that `holdfast_table::forwarding::route_sync` derives from the session table.
    /// A network is never announced before its offset applies.
    pub fn set_tagged_networks(&self, networks: NetworksToAnnounce, offsets: MetricOffsets) {
        let mut desired = self.shared.desired.lock();
        let announcement = Announcement {
            standing: desired.announcement.standing,
            wholes: networks.wholes,
            slices: networks.slices,
            owned: networks.owned,
        };
        desired.announcement = announcement;
        match desired.outside.is_empty() {
            true => desired.outside = networks.outside,
            false => desired.outside.extend(networks.outside),
        }
        desired.offsets.extend(offsets);
        desired.awaits_networks = false;
        desired.revision += 1;
        self.shared.changed.notify_all();
    }

    /// Stops the announcer and leaves the current routes in place for as long as the TUN device exists, even
    /// after `self` is dropped.
    pub fn leave_standing(&self) {
        self.shared.desired.lock().over = true;
        self.shared.changed.notify_all();
    }

    /// The level at which the routes of the default VRF are announced now.
    pub(crate) fn level(&self) -> AnnouncementLevel {
        self.shared.desired.lock().level
    }

    /// Withdraws all routes, and blocks until the kernel table is updated. The node keeps serving.
    pub fn withdraw(&self) {
        self.set_standing(AnnouncementLevel::Withdrawn);
        let mut desired = self.shared.desired.lock();
        let timeout = self.shared.changed.wait_while_for(
            &mut desired,
            |desired| desired.done < desired.revision,
            WITHDRAW_TIMEOUT,
        );
        drop(desired);
        if timeout.timed_out() {
            tracing::warn!(
                "timed out withdrawing routes; the remaining routes are withdrawn when the process exits"
            );
        }
    }
}

impl Drop for AnycastService {
    fn drop(&mut self) {
        if !self.shared.desired.lock().over {
            self.withdraw();
            self.leave_standing();
        }
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// The main loop of the announcer thread.
fn serve(shared: &SharedDesiredState, mut announcer: impl Announcer, restored: &AtomicU64) {
    let mut seen = restored.load(Ordering::Acquire);
    let mut restored_at = Duration::ZERO;
    let mut failing = false;
    let mut desired = shared.desired.lock();
    while !desired.over {
        let now_restored = restored.load(Ordering::Acquire);
        if now_restored != seen {
            seen = now_restored;
            restored_at = clock::since_boot();
        }
        let mut announcement = desired.announcement.clone();
        if desired.is_held || desired.awaits_networks || desired.confirmed < restored_at {
            announcement.standing = AnnouncementLevel::Withdrawn;
        }
        desired.level = announcement.standing;
        let (revision, outside) = (desired.revision, std::mem::take(&mut desired.outside));
        let offsets = std::mem::take(&mut desired.offsets);
        drop(desired);
        announcer.set_offsets(offsets);
        let outcome = announcer.announce(&announcement, outside);
        desired = shared.desired.lock();
        match &outcome {
            Ok(false) => continue,
            Ok(true) => {
                desired.done = revision;
                shared.changed.notify_all();
            }
            // Log only the first failure: while the link is down, this fails ten times per second.
            Err(error) if !failing => tracing::warn!("{error}; retrying"),
            Err(_) => {}
        }
        failing = outcome.is_err();
        if !desired.over && (desired.revision == revision || failing) {
            shared.changed.wait_for(&mut desired, RETRY_INTERVAL);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::announcer::AnnounceError;
    use super::*;

    /// A mock that records the last announcement, after failing a configurable number of times.
    #[derive(Clone, Default)]
    struct MockAnnouncer {
        last: Arc<Mutex<Option<Announcement>>>,
        failures: Arc<AtomicU64>,
    }

    impl Announcer for MockAnnouncer {
        fn announce(
            &mut self,
            wanted: &Announcement,
            _: SubscriberRouteChanges,
        ) -> Result<bool, AnnounceError> {
            let fails = |left: u64| left.checked_sub(1);
            if self.failures.try_update(Ordering::Relaxed, Ordering::Relaxed, fails).is_ok() {
                return Err(AnnounceError::Route {
                    to: "192.0.2.1/32".parse().expect("a prefix"),
                    table: 1701,
                    failed: 1,
                    source: io::ErrorKind::NetworkDown.into(),
                });
            }
            *self.last.lock() = Some(wanted.clone());
            Ok(true)
        }
    }

    struct AnycastFixture {
        presence: AnycastService,
        notes: MockAnnouncer,
        restored: Arc<AtomicU64>,
    }

    impl AnycastFixture {
        fn new() -> Self {
            let (notes, restored) = (MockAnnouncer::default(), Arc::new(AtomicU64::new(0)));
            let shared = Arc::new(SharedDesiredState::default());
            let (for_thread, announcer, count) = (shared.clone(), notes.clone(), restored.clone());
            let thread = std::thread::spawn(move || serve(&for_thread, announcer, &count));
            let presence = AnycastService { _heartbeat: None, shared, thread: Some(thread) };
            Self { presence, notes, restored }
        }

        #[track_caller]
        fn wait_for(&self, level: AnnouncementLevel, slices: usize) {
            for _ in 0..1000 {
                let last = self.notes.last.lock().clone();
                if last.is_some_and(|last| last.standing == level && last.slices.len() == slices) {
                    return;
                }
                std::thread::sleep(Duration::from_millis(10));
            }
            panic!("timed out waiting for {level:?} with {slices} slices");
        }
    }

    #[test]
    fn failed_announcement_is_retried() {
        let bench = AnycastFixture::new();
        bench.wait_for(AnnouncementLevel::Withdrawn, 0);
        bench.notes.failures.store(3, Ordering::Relaxed);
        bench.presence.set_standing(AnnouncementLevel::Ready);
        let slices = ["100.64.1.0/24".parse().expect("a prefix")].into();
        let networks = NetworksToAnnounce { slices, ..NetworksToAnnounce::default() };
        bench.presence.set_tagged_networks(networks, MetricOffsets::new());
        bench.wait_for(AnnouncementLevel::Ready, 1);
        bench.presence.withdraw();
        bench.wait_for(AnnouncementLevel::Withdrawn, 1);
    }

    #[test]
    fn routes_stay_withdrawn_after_link_recovery_until_announced_again() {
        let bench = AnycastFixture::new();
        bench.presence.set_standing(AnnouncementLevel::Ready);
        bench.wait_for(AnnouncementLevel::Ready, 0);
        bench.restored.fetch_add(1, Ordering::Release);
        bench.wait_for(AnnouncementLevel::Withdrawn, 0);
        bench.presence.set_standing(AnnouncementLevel::Ready);
        bench.wait_for(AnnouncementLevel::Ready, 0);
    }

    #[test]
    fn hold_withdrawn_overrides_the_announcement_level_until_released() {
        let bench = AnycastFixture::new();
        bench.presence.set_standing(AnnouncementLevel::Ready);
        bench.wait_for(AnnouncementLevel::Ready, 0);
        bench.presence.hold_withdrawn(true);
        bench.presence.set_standing(AnnouncementLevel::LastResort);
        bench.wait_for(AnnouncementLevel::Withdrawn, 0);
        bench.presence.hold_withdrawn(false);
        bench.wait_for(AnnouncementLevel::LastResort, 0);
    }

    #[test]
    fn dropping_the_service_withdraws_all_routes() {
        let AnycastFixture { presence, notes, .. } = AnycastFixture::new();
        presence.set_standing(AnnouncementLevel::Ready);
        drop(presence);
        let last = notes.last.lock().clone();
        assert_eq!(last.expect("announced").standing, AnnouncementLevel::Withdrawn);
    }
}
