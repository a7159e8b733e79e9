//! After a pseudowire has moved to this node, announces the MAC addresses of its remote hosts on the trunk
//! (the local Ethernet interface).
//!
//! A killed daemon leaves its port up. Without an announcement, the switch would keep sending frames for an
//! idle host to that port for minutes.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_dataplane::ethernet::frame;
use holdfast_protocol::SessionIds;

use super::Worker;

/// Delays between the rounds of announcements. Several rounds are needed because a frame can be lost, and the
/// hosts that the former owner learned last can be reported late.
const PAUSES: [Duration; 3] =
    [Duration::from_millis(100), Duration::from_millis(400), Duration::from_secs(2)];

/// A thread sends at most [`PER_STEP`] announcements in this time.
const STEP: Duration = Duration::from_millis(1);
const PER_STEP: usize = 32;

/// How long an announcement waits while the trunk is unavailable, or this node has no ownership lease that
/// allows it to use the trunk.
const RETRY: Duration = Duration::from_millis(50);

/// The announcements that are not finished.
#[derive(Default)]
pub(super) struct PendingMacAnnouncements {
    due: BTreeSet<(Duration, AnnouncementCursor)>,
    next_step: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct AnnouncementCursor {
    ids: SessionIds,
    round: usize,
    /// Position in the pseudowire's MAC table.
    position: usize,
}

impl PendingMacAnnouncements {
    pub(super) fn begin(&mut self, ids: SessionIds) {
        let (round, position) = (0, 0);
        self.due.insert((Duration::ZERO, AnnouncementCursor { ids, round, position }));
    }

    /// How long the thread may sleep.
    pub(super) fn wait(&self, now: Duration) -> Duration {
        self.due.first().map_or(Duration::MAX, |(due, _)| due.saturating_sub(now).max(STEP))
    }

    fn pop_due(&mut self, now: Duration) -> Option<(Duration, AnnouncementCursor)> {
        self.due.first().filter(|(due, _)| *due <= now)?;
        self.due.pop_first()
    }
}

impl Worker {
    pub(super) fn announce(&mut self) {
        if self.now < self.ethernet.announcements.next_step {
            return;
        }
        for _ in 0..PER_STEP {
            let Some((due, progress)) = self.ethernet.announcements.pop_due(self.now) else {
                return;
            };
            self.ethernet.announcements.next_step = self.now + STEP;
            let next = self.announce_next(due, progress);
            self.ethernet.announcements.due.extend(next);
        }
    }

    /// Announces one host. Returns when and where to continue.
    fn announce_next(
        &mut self,
        due: Duration,
        progress: AnnouncementCursor,
    ) -> Option<(Duration, AnnouncementCursor)> {
        let circuit = self.table.circuits().get(progress.ids).filter(|circuit| circuit.is_attached())?;
        let vlan = circuit.entry.attachment.vlan;
        let Some((position, host)) = circuit.entry.stations.from(progress.position).next() else {
            let (round, position) = (progress.round + 1, 0);
            return Some((
                self.now + *PAUSES.get(progress.round)?,
                AnnouncementCursor { round, position, ..progress },
            ));
        };
        let Some(trunk) = self.usable_trunk(progress.ids) else {
            return Some((self.now + RETRY, progress));
        };
        self.queue_frame(trunk, |out| frame::announcement(host, vlan, out));
        self.shard.trunks.announced.fetch_add(1, Relaxed);
        Some((due, AnnouncementCursor { position, ..progress }))
    }
}
