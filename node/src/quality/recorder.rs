//! The thread that plans the probes, and moves the sessions' results into the bins of their lines and LACs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use holdfast_cluster::Initiator;
use holdfast_cluster::records::SessionRow;
use holdfast_protocol::TunnelId;

use super::memory::Memory;
use super::planner::Planner;
use super::writer::Event;
use super::{Bin, Key, Quality, Width, lock};
use crate::dataplane::SessionShared;
use crate::io::clock;
use crate::lns::kind::SessionKind;
use crate::metrics::Counter;
use crate::table::directory::TunnelFacts;

/// Sessions that are read per second, on average. More sessions are read less often, down to [`SAMPLE_PERIOD_MAX_S`].
const SAMPLES_PER_SECOND: usize = 10_000;
const SAMPLE_PERIOD_MAX_S: u64 = 50;
/// Sessions that are added while a query may have to wait.
const SESSIONS_PER_LOCK: usize = 1_024;
/// A LAC or a profile with fewer sessions gets no series. That of a single remote user would be personal data under another key.
const LAC_SESSIONS_MIN: usize = 2;

/// The sums for some lines.
#[derive(Clone, Copy, Debug, Default)]
pub struct Totals {
    pub bin: Bin,
    /// Downstream and upstream.
    pub packets: [u64; 2],
    sessions: usize,
    /// See [`Memory::add_line`].
    lines: [i64; 2],
}

pub type TotalsByLac = BTreeMap<Arc<str>, Totals>;

/// A session that is to be read.
struct Sample {
    /// The position of its tunnel among those of the pass.
    tunnel: usize,
    row: Arc<SessionRow>,
    shared: Arc<SessionShared>,
    /// The owner records that a line was online even if nothing has happened on it.
    is_own: bool,
}

impl Totals {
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
pub fn run(quality: &Quality, stop: &Receiver<()>) {
    let (directory, mut planner) = (&quality.common.directory, Planner::default());
    let (mut sampled_s, mut is_last) = (clock::unix().as_secs(), false);
    quality.store.memory().rotate(Width::Fine.start(sampled_s));
    directory.ended().take();
    loop {
        let mut tunnels = BTreeMap::new();
        directory.for_each_tunnel(|id, facts| _ = tunnels.insert(id, facts.clone()));
        match is_last {
            true => tunnels
                .values()
                .for_each(|facts| facts.shared.set_plan(Default::default())),
            false => planner.plan(quality, clock::since_boot(), &tunnels),
        }
        let now_s = clock::unix().as_secs();
        let ends_bin = is_last || Width::Fine.start(now_s) != Width::Fine.start(sampled_s);
        let period_s =
            (directory.sessions().div_ceil(SAMPLES_PER_SECOND) as u64).clamp(1, SAMPLE_PERIOD_MAX_S);
        if ends_bin || now_s.abs_diff(sampled_s) >= period_s {
            sample(quality, tunnels, now_s.checked_sub(sampled_s));
            sampled_s = now_s;
        }
        if ends_bin {
            let dropped = quality.store.memory().rotate(Width::Fine.start(now_s));
            quality
                .common
                .metrics
                .add(Counter::QualityDropped, dropped as u64);
            // A writer that is busy finds the block anyway.
            let _ = quality.events.try_send(Event::Block);
        }
        if is_last {
            return drop(quality.events.send(Event::Stop));
        }
        let next_second = Duration::from_secs(1) - Duration::new(0, clock::unix().subsec_nanos());
        is_last = stop.recv_timeout(next_second) != Err(RecvTimeoutError::Timeout);
    }
}

/// Reads all sessions. `seconds` have passed since the last pass.
fn sample(quality: &Quality, tunnels: BTreeMap<TunnelId, TunnelFacts>, seconds: Option<u64>) {
    let (tunnels, samples) = collect(quality, tunnels);
    // After a suspension or a step of the clock it is not known to which bins the results belong.
    let is_kept = quality.retention().seconds(None) > 0;
    let seconds = seconds.filter(|seconds| is_kept && *seconds <= Width::Fine.seconds());
    quality.store.memory().open.seconds += seconds.unwrap_or(0);
    let mut by_tunnel = vec![Totals::default(); tunnels.len()];
    for samples in samples.chunks(SESSIONS_PER_LOCK) {
        let mut memory = quality.store.memory();
        for sample in samples {
            by_tunnel[sample.tunnel].add(&read(sample, seconds, &mut memory));
        }
    }
    add_groups(quality, &tunnels, &by_tunnel, seconds);
}

/// Adds the sums of the tunnels to their LACs and profiles.
fn add_groups(quality: &Quality, tunnels: &[TunnelFacts], by_tunnel: &[Totals], seconds: Option<u64>) {
    let (mut lacs, mut profiles) = (BTreeMap::<Key, Totals>::new(), TotalsByLac::new());
    for (facts, totals) in tunnels
        .iter()
        .zip(by_tunnel)
        .filter(|(facts, _)| facts.initiator == Initiator::Peer)
    {
        lacs.entry(Key::of_lac(facts.peer.ip(), &facts.host_name))
            .or_default()
            .add(totals);
        profiles.entry(facts.profile.clone()).or_default().add(totals);
    }
    let mut all = lock(&quality.totals);
    profiles
        .iter()
        .for_each(|(name, totals)| all.entry(name.clone()).or_default().add(totals));
    drop(all);
    let profiles = profiles
        .into_iter()
        .map(|(name, totals)| (Key::of_profile(&name), totals));
    let mut memory = quality.store.memory();
    memory.end_pass();
    let Some(seconds) = seconds else { return };
    for (key, totals) in lacs
        .into_iter()
        .chain(profiles)
        .filter(|(_, totals)| totals.sessions >= LAC_SESSIONS_MIN)
    {
        // Every node observes a LAC, and none owns it.
        let bin = Bin {
            seconds,
            foreign_seconds: seconds,
            ..totals.bin
        };
        memory.open.add_group(key, bin, totals.lines);
    }
}

/// The sessions that exist or have just ended, and their tunnels. The table thread waits only for this copying.
fn collect(quality: &Quality, tunnels: BTreeMap<TunnelId, TunnelFacts>) -> (Vec<TunnelFacts>, Vec<Sample>) {
    let (directory, published) = (&quality.common.directory, quality.common.table.published());
    let (ids, mut tunnels): (Vec<_>, Vec<_>) = tunnels.into_iter().unzip();
    let mut samples = Vec::with_capacity(directory.sessions());
    directory.for_each_session(|(id, _), facts| {
        samples.extend(ids.binary_search(&id).ok().map(|tunnel| Sample {
            tunnel,
            row: facts.row.clone(),
            shared: facts.shared.clone(),
            is_own: published.owns(id),
        }));
    });
    let ended = directory.ended().take();
    quality.common.metrics.add(Counter::QualityDropped, ended.dropped);
    for (tunnel, facts) in ended.sessions {
        samples.push(Sample {
            tunnel: tunnels.len(),
            row: facts.row,
            shared: facts.shared,
            is_own: false,
        });
        tunnels.push(tunnel);
    }
    (tunnels, samples)
}

/// Takes the results of a session. They go into the open block unless `seconds` is `None`.
fn read(sample: &Sample, seconds: Option<u64>, memory: &mut Memory) -> Totals {
    let kind = SessionKind::of(&sample.row);
    if !kind.is_listed() {
        return Totals::default();
    }
    let reading = sample.shared.meter.take(&sample.shared.totals());
    sample.shared.meter.remember(&reading, seconds.unwrap_or(1));
    let is_online = sample.row.is_open() || kind.next_lns().is_some();
    let seconds = seconds.filter(|_| reading != Default::default() || (is_online && sample.is_own));
    let bin = Bin::of(&reading, seconds.unwrap_or(0), sample.is_own);
    Totals {
        lines: seconds
            .map(|_| memory.add_line(Key::of_session(&sample.row), bin))
            .unwrap_or_default(),
        bin: Bin {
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
