//! The thread that plans the probes (LCP echoes), and collects each session's measurements into 100-second
//! bins for its line and its LAC.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use holdfast_cluster::Initiator;
use holdfast_cluster::records::{SessionRow, TunnelState};
use holdfast_dataplane::SharedSessionState;
use holdfast_io::clock;
use holdfast_lns::rows;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_protocol::TunnelId;
use holdfast_table::indexes::directory::{PrefetchedSession, TunnelIndexEntry, TunnelSessionIndex};
use holdfast_telemetry::metrics::Counter;

use super::memory::BinBuffer;
use super::probe_planner::ProbePlanner;
use super::writer::Event;
use super::{BinWidth, LineQualityHandle, MeasurementBin, SeriesKey};

/// The average number of sessions read per second. With more sessions, each is read less often, but at least
/// every [`SAMPLE_PERIOD_MAX_S`].
const SAMPLES_PER_SECOND: usize = 10_000;
const SAMPLE_PERIOD_MAX_S: u64 = 50;
/// A LAC or `[[lac]]` profile with fewer sessions gets no time series. With only one user, that series would
/// be personal data that is not stored under the user's key.
const LAC_SESSIONS_MIN: usize = 2;

/// The summed measurements of a set of lines.
#[derive(Clone, Copy, Debug, Default)]
pub struct LineQualityTotals {
    pub bin: MeasurementBin,
    /// Downstream and upstream.
    pub packets: [u64; 2],
    sessions: usize,
    /// The change in the numbers of measured lines and of lossy lines. See [`BinBuffer::add_line`].
    lines: [i64; 2],
}

pub(crate) type TotalsByLac = BTreeMap<Arc<str>, LineQualityTotals>;

impl LineQualityTotals {
    fn add(&mut self, other: &Self) {
        self.bin = self.bin.beside(other.bin);
        self.sessions += other.sessions;
        for at in [0, 1] {
            self.packets[at] += other.packets[at];
            self.lines[at] += other.lines[at];
        }
    }
}

/// Runs until `stop` is closed.
pub(super) fn run(quality: &LineQualityHandle, stop: &Receiver<()>) {
    let (directory, mut planner) = (&quality.common.directory, ProbePlanner::default());
    let (mut sampled_s, mut is_last) = (clock::unix().as_secs(), false);
    quality.store.memory().rotate(BinWidth::Fine.start(sampled_s));
    directory.ended().take();
    loop {
        let tunnels = established(directory);
        match is_last {
            true => tunnels.values().for_each(|facts| facts.shared.set_plan(Default::default())),
            false => planner.plan(quality, clock::since_boot(), &tunnels),
        }
        let now_s = clock::unix().as_secs();
        let ends_bin = is_last || BinWidth::Fine.start(now_s) != BinWidth::Fine.start(sampled_s);
        let min_s = planner.sample_period_min_s(clock::since_boot());
        let period_s =
            (directory.sessions().div_ceil(SAMPLES_PER_SECOND) as u64).clamp(min_s, SAMPLE_PERIOD_MAX_S);
        if ends_bin || now_s.abs_diff(sampled_s) >= period_s {
            sample(quality, tunnels, now_s.checked_sub(sampled_s));
            sampled_s = now_s;
        }
        if ends_bin {
            let dropped = quality.store.memory().rotate(BinWidth::Fine.start(now_s));
            quality.common.metrics.add(Counter::QualityDropped, dropped as u64);
            // If the queue is full, the writer is busy and finds the block without this event.
            let _ = quality.events.try_send(Event::Block);
        }
        if is_last {
            return;
        }
        let next_second = Duration::from_secs(1) - Duration::new(0, clock::unix().subsec_nanos());
        is_last = stop.recv_timeout(next_second) != Err(RecvTimeoutError::Timeout);
    }
}

/// The tunnels that can have sessions.
fn established(directory: &TunnelSessionIndex) -> BTreeMap<TunnelId, TunnelIndexEntry> {
    let ids = directory.tunnels_where(|facts| facts.state == TunnelState::Established);
    ids.into_iter().filter_map(|id| Some((id, directory.tunnel(id)?))).collect()
}

/// Reads the measurements of all sessions. `seconds` is the time since the last pass.
fn sample(quality: &LineQualityHandle, tunnels: BTreeMap<TunnelId, TunnelIndexEntry>, seconds: Option<u64>) {
    let (directory, published) = (&quality.common.directory, quality.common.table.published());
    let (ids, mut tunnels): (Vec<_>, Vec<_>) = tunnels.into_iter().unzip();
    // After a suspension or a clock step, the results cannot be assigned to bins.
    let is_kept = quality.retention().seconds(None) > 0;
    let seconds = seconds.filter(|seconds| is_kept && *seconds <= BinWidth::Fine.seconds());
    quality.store.memory().open.seconds += seconds.unwrap_or(0);
    let mut by_tunnel = vec![LineQualityTotals::default(); tunnels.len()];
    directory.walk(|batch| {
        rows::prefetch(batch.iter().map(|session| &session.row));
        batch.iter().for_each(|session| session.shared.fetch_for_probe());
        let mut memory = quality.store.memory();
        for PrefetchedSession { ids: (tunnel, _), row, shared } in batch {
            if let Ok(at) = ids.binary_search(tunnel) {
                by_tunnel[at].add(&read(row, shared, published.owns(*tunnel), seconds, &mut memory));
            }
        }
    });
    let ended = directory.ended().take();
    quality.common.metrics.add(Counter::QualityDropped, ended.dropped);
    for (tunnel, facts) in ended.sessions {
        by_tunnel.push(read(&facts.row, &facts.shared, false, seconds, &mut quality.store.memory()));
        tunnels.push(tunnel);
    }
    add_groups(quality, &tunnels, &by_tunnel, seconds);
}

/// Adds the sums of the tunnels to their LACs and profiles.
fn add_groups(
    quality: &LineQualityHandle,
    tunnels: &[TunnelIndexEntry],
    by_tunnel: &[LineQualityTotals],
    seconds: Option<u64>,
) {
    let (mut lacs, mut profiles) = (BTreeMap::<_, LineQualityTotals>::new(), TotalsByLac::new());
    for (facts, totals) in
        tunnels.iter().zip(by_tunnel).filter(|(facts, _)| facts.initiator == Initiator::Peer)
    {
        lacs.entry((facts.peer.ip().to_canonical(), &*facts.host_name)).or_default().add(totals);
        profiles.entry(facts.profile.clone()).or_default().add(totals);
    }
    let mut all = quality.totals.lock();
    profiles.iter().for_each(|(name, totals)| all.entry(name.clone()).or_default().add(totals));
    drop(all);
    let lacs = lacs
        .into_iter()
        .map(|((address, host_name), totals)| (SeriesKey::of_lac(address, host_name), totals));
    let profiles = profiles.into_iter().map(|(name, totals)| (SeriesKey::of_profile(&name), totals));
    let mut memory = quality.store.memory();
    memory.end_pass();
    let Some(seconds) = seconds else { return };
    for (key, totals) in lacs.chain(profiles).filter(|(_, totals)| totals.sessions >= LAC_SESSIONS_MIN) {
        // Every node observes a LAC, and none owns it.
        let bin = MeasurementBin { seconds, foreign_seconds: seconds, ..totals.bin };
        memory.open.add_group(key, bin, totals.lines);
    }
}

/// Collects the measurements of a session, and adds them to the current 100-second period unless `seconds` is
/// `None`. The session's owner records that the line was online even if it was idle.
fn read(
    row: &SessionRow,
    shared: &SharedSessionState,
    is_own: bool,
    seconds: Option<u64>,
    memory: &mut BinBuffer,
) -> LineQualityTotals {
    let kind = SessionKind::of(row);
    if !kind.is_listed() {
        return LineQualityTotals::default();
    }
    let reading = shared.meter.take(&shared.totals());
    shared.meter.remember(&reading, seconds.unwrap_or(1));
    let is_online = row.is_open() || kind.next_lns().is_some();
    let seconds = seconds.filter(|_| reading != Default::default() || (is_online && is_own));
    let bin = MeasurementBin::from_reading(&reading, seconds.unwrap_or(0), is_own);
    LineQualityTotals {
        lines: seconds.map(|_| memory.add_line(SeriesKey::of_session(row), bin)).unwrap_or_default(),
        bin: MeasurementBin {
            seconds: 0,
            foreign_seconds: 0,
            ignores_echoes: false,
            limits_echoes: false,
            ..bin
        },
        packets: reading.packets,
        sessions: is_online.into(),
    }
}
