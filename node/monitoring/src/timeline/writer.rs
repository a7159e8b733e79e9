//! The thread that reads and writes the timeline's files, so that no other thread waits for the disk.

use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{Receiver, Sender};
use std::time::{Duration, Instant};

use holdfast_api::TimelineEvent;
use holdfast_io::tasks::Task;
use holdfast_telemetry::metrics::{Counter, Limit};
use holdfast_telemetry::throttled;

use super::Timeline;
use super::entry::Hour;
use super::files::Files;
use super::restarts::ProcessRecord;

/// How often samples and expiry reach the disk.
const SAVE_INTERVAL: Duration = Duration::from_secs(30);
/// How often the settings are checked. It is also the shortest time between writes, because
/// the Raft log shares the disk.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(super) enum Command {
    Save,
    Forget(Vec<u8>, Sender<io::Result<()>>),
    Stop { is_clean: bool, done: Sender<()> },
}

struct Writer<'a> {
    timeline: &'a Timeline,
    files: Files,
    process: ProcessRecord,
    is_process_saved: bool,
    /// A file that could not be read must not be overwritten, and may have a name that is to be erased.
    unread: Option<Vec<Hour>>,
}

pub(super) fn run(timeline: &Timeline, started_ms: u64, is_upgrade: bool, commands: &Receiver<Command>) {
    // The writer outlives a restart, which must not be recorded as a start of the node.
    let mut writer = None;
    Task::optional("timeline").run(|| {
        let writer = writer.get_or_insert_with(|| Writer::start(timeline, started_ms, is_upgrade));
        // Each save tries again, and reports the error.
        let _ = writer.load();
        timeline.is_loaded.send_replace(true);
        serve(timeline, writer, commands);
    });
}

fn serve(timeline: &Timeline, writer: &mut Writer<'_>, commands: &Receiver<Command>) {
    let (mut saved, mut was_stored, mut is_due) = (None::<Instant>, false, false);
    loop {
        match commands.recv_timeout(POLL_INTERVAL) {
            Ok(Command::Save) => is_due = true,
            Ok(Command::Forget(user, done)) => {
                let loaded = writer.load();
                timeline.store().erase_users(timeline.names_user(&user));
                let _ = done.send(loaded.and(writer.save()));
            }
            Ok(Command::Stop { is_clean, done }) => {
                writer.process.has_stopped_cleanly = is_clean;
                writer.is_process_saved = false;
                writer.save_or_warn();
                let _ = done.send(());
                return;
            }
            Err(_) => {}
        }
        let is_stored = timeline.is_enabled();
        let pause = if is_due { POLL_INTERVAL } else { SAVE_INTERVAL };
        if is_stored != was_stored || saved.is_none_or(|at| at.elapsed() >= pause) {
            writer.save_or_warn();
            (saved, was_stored, is_due) = (Some(Instant::now()), is_stored, false);
        }
    }
}

impl<'a> Writer<'a> {
    fn start(timeline: &'a Timeline, started_ms: u64, is_upgrade: bool) -> Self {
        let writer = Self {
            timeline,
            files: Files::in_data_dir(&timeline.common.config.load().node.data_dir),
            process: ProcessRecord::running(),
            is_process_saved: false,
            unread: None,
        };
        let events = writer.process.start_events(writer.files.read_process().as_ref(), is_upgrade);
        for (at_ms, event) in (started_ms..).zip(events) {
            timeline.record_as(timeline.id_at(at_ms), TimelineEvent { node: timeline.me(), ..event });
        }
        writer
    }

    /// Reads the files that have not been read yet.
    fn load(&mut self) -> io::Result<()> {
        let unread = match &mut self.unread {
            Some(hours) => hours,
            None => self.unread.insert(self.files.remove_temp_files().and(self.files.hours())?),
        };
        let mut outcome = Ok(());
        unread.retain(|hour| {
            let has_expired = self.timeline.store().has_expired(*hour);
            let read = match has_expired {
                true => self.files.write(*hour, &[]),
                false => self.files.read(*hour).map(|file| self.timeline.store().load(*hour, file)),
            };
            read.map_err(|error| outcome = Err(error)).is_err()
        });
        outcome
    }

    fn save_or_warn(&mut self) {
        let (timeline, outcome) = (self.timeline, self.load().and(self.save()));
        let metrics = &timeline.common.metrics;
        timeline.has_disk_error.store(outcome.is_err(), Relaxed);
        if let Err(error) = outcome {
            metrics.count(Counter::TimelineDiskErrors);
            throttled!(warn, directory = %self.files.dir.display(), %error, "cannot read or write the timeline, so a restart may lose events; check the disk");
        }
        let mut store = timeline.store();
        metrics.set_limit(Limit::Timeline, timeline.common.config.load().history.timeline_megabytes);
        metrics.set_current(Limit::Timeline, (store.bytes() >> 20) as u64);
        if let dropped @ 1.. = store.take_dropped() {
            metrics.add(Counter::TimelineDropped, dropped);
            metrics.hit(Limit::Timeline);
        }
    }

    fn save(&mut self) -> io::Result<()> {
        if !self.timeline.is_enabled() {
            self.is_process_saved = false;
            return self.files.remove_all();
        }
        let Some(unread) = self.unread.as_ref() else {
            return Ok(());
        };
        let (hours, mut outcome) = (self.timeline.store().unsaved().clone(), Ok(()));
        for hour in hours.into_iter().rev().filter(|hour| !unread.contains(hour)) {
            outcome = outcome.and(self.save_hour(hour));
        }
        if !self.is_process_saved {
            self.files.write_process(&self.process)?;
            self.is_process_saved = true;
        }
        outcome
    }

    fn save_hour(&self, hour: Hour) -> io::Result<()> {
        let mut store = self.timeline.store();
        store.unsaved().remove(&hour);
        let entries = Vec::from_iter(store.of_hour(hour, None).map(|(entry, _)| entry.clone()));
        drop(store);
        self.files.write(hour, &entries).inspect_err(|_| _ = self.timeline.store().unsaved().insert(hour))
    }
}
