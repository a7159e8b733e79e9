//! A seeded network with one planted cause. It decides only the fate of each probe and the traffic: the
//! daemon's prober, meter, bins, stored form and sampling turn these into evidence.

use std::ops::Range;
use std::time::Duration;

use holdfast_api::LineSymptom;
use holdfast_dataplane::SessionTotals;
use holdfast_dataplane::probe::{LineProber, LineQualityMeter, ProbeSchedule, ProbeSettings};
use holdfast_protocol::{SessionId, TunnelId};

use crate::quality::memory::BinsOfPeriod;
use crate::quality::verdict::sample::{self, LineSample};
use crate::quality::verdict::{BASELINE_S, BIN_S, Evidence, LineRecord, OtherLac};
use crate::quality::{BinWidth, MeasurementBin, SeriesKey, TimeSeries};

/// The lines that a planted cause affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    Nothing,
    Line,
    Carrier,
    All,
}

/// The verdict is about line 0 of LAC 0, which belongs to carrier 0.
#[derive(Clone, Debug)]
pub(super) struct Network {
    pub seed: u64,
    pub interval_s: u64,
    /// The carrier and the number of lines of each LAC.
    pub lacs: Vec<(u8, u32)>,
    /// Whether each carrier has its own `[[lac]]` section.
    pub has_profiles: bool,
    pub scope: Scope,
    /// The share of the lines in the scope that are affected.
    pub share: f64,
    pub symptom: LineSymptom,
    pub period: Range<u64>,
    pub loss: f64,
    pub delay_ms: f64,
    /// From when on there are 100-second bins, and whether there are 30 days of hourly ones.
    pub fine_since_s: u64,
    pub has_history: bool,
    pub now_s: u64,
}

/// SplitMix64, so that a seed means the same with every version of `rand`.
pub(crate) struct Dice(pub u64);

impl Dice {
    pub(super) fn unit(&mut self) -> f64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ mixed >> 31) >> 11) as f64 / (1u64 << 53) as f64
    }

    pub(super) fn chance(&mut self, probability: f64) -> bool {
        self.unit() < probability
    }

    /// A number whose logarithm is evenly distributed.
    pub(super) fn between(&mut self, low: f64, high: f64) -> f64 {
        low * (high / low).powf(self.unit())
    }

    pub(super) fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[(self.unit() * all.len() as f64) as usize]
    }
}

/// A line, with the habits of its subscriber and its faults apart from the planted one.
struct Line<'a> {
    network: &'a Network,
    seed: u64,
    is_subject: bool,
    /// The factor on the planted loss or delay; `None` if the line is spared.
    exposure: Option<f64>,
    base_ms: f64,
    jitter_ms: f64,
    queue_ms: f64,
    loss: f64,
    off_since_s: u64,
    speeds: [f64; 2],
    reports_speeds: bool,
}

impl Network {
    /// Collects the evidence in the same steps as a node.
    pub(super) fn evidence(&self) -> Evidence {
        let line = self.line(0, 0);
        let mut record = line.record(self.fine_since_s..self.now_s);
        record.hourly = stored(&record.fine, BinWidth::Hour);
        record.add(BinWidth::Hour, line.history(self.now_s - BASELINE_S..self.now_s));
        let mut evidence = Evidence {
            now_s: self.now_s,
            online_since_s: self.fine_since_s,
            line: record,
            ..Evidence::default()
        };
        let windows = evidence.windows();
        let read = |lac: usize, mut sample: LineSample| {
            (0..self.lacs[lac].1).for_each(|id| sample.offer(id, || (lac, id) != (0, 0)));
            let record = |id| {
                let (line, mut record) = (self.line(lac, id), LineRecord::default());
                for window in &windows {
                    let period = *window.starts.start()..self.now_s.min(window.starts.end() + BIN_S);
                    if window.width == BinWidth::Hour {
                        record.add(window.width, line.history(period));
                    } else {
                        let found = line.record(period.start.max(self.fine_since_s)..period.end);
                        (record.streak, record.speeds) = (found.streak, found.speeds);
                        record.add(window.width, found.fine);
                    }
                }
                record
            };
            Vec::from_iter(sample.into_ids().map(record))
        };
        let profile = |lac: usize| self.has_profiles.then_some(self.lacs[lac].0);
        let others =
            sample::other_lacs((1..self.lacs.len()).map(|at| (at, profile(at), self.lacs[at].1.into())));
        let other = |at: &usize| OtherLac {
            is_same_profile: profile(*at) == profile(0),
            lines: read(*at, LineSample::of_other_lac(others.len())),
        };
        evidence.other_lacs = others.iter().map(other).collect();
        evidence.neighbours = read(0, LineSample::of_own_lac());
        evidence
            .lac
            .0
            .extend(windows.first().map(|window| self.lac_bin(BinWidth::Fine.start(*window.starts.end()))));
        evidence
    }

    /// One bin of the sum of all lines of LAC 0. More would take most of the test's time.
    fn lac_bin(&self, start: u64) -> (u64, MeasurementBin) {
        let (mut block, lac) = (BinsOfPeriod::default(), SeriesKey(u128::MAX));
        for id in 0..self.lacs[0].1 {
            let bin = self.line(0, id).record(start..self.now_s.min(start + BIN_S)).fine.sum(..);
            let lines = block.add_line(SeriesKey(id.into()), bin);
            block.add_group(lac, bin, lines);
        }
        (start, block.bins[&lac].bin())
    }

    fn line(&self, lac: usize, id: u32) -> Line<'_> {
        let mut dice = Dice(self.seed << 24 | (lac as u64) << 16 | u64::from(id));
        let is_subject = (lac, id) == (0, 0);
        let is_in_scope = match self.scope {
            Scope::Nothing => false,
            Scope::Line => is_subject,
            Scope::Carrier => self.lacs[lac].0 == 0,
            Scope::All => true,
        };
        let (oddity, down) = (if is_subject { 1.0 } else { dice.unit() }, dice.between(8e6, 300e6));
        Line {
            network: self,
            seed: dice.unit().to_bits(),
            is_subject,
            exposure: (is_in_scope && (is_subject || dice.chance(self.share)))
                .then(|| dice.between(0.8, 1.25)),
            base_ms: dice.between(4.0, 40.0),
            jitter_ms: dice.between(0.3, 10.0),
            queue_ms: dice.between(60.0, 1_200.0),
            loss: if oddity < 0.03 { dice.between(0.01, 0.3) } else { dice.between(0.000_02, 0.001) },
            off_since_s: match oddity {
                0.03..0.04 => self.now_s - dice.between(10.0, 180.0) as u64,
                // This CPE ignores echoes.
                0.04..0.06 => 0,
                _ => u64::MAX,
            },
            speeds: [down, down / dice.between(3.0, 12.0)],
            reports_speeds: dice.chance(0.7),
        }
    }
}

impl Line<'_> {
    fn planted(&self, symptom: LineSymptom, second: u64) -> Option<f64> {
        self.exposure.filter(|_| self.network.symptom == symptom && self.network.period.contains(&second))
    }

    /// The load in both directions: idle, streaming, or a transfer that fills the line.
    fn load(&self, second: u64) -> [f64; 2] {
        let spell = (second + self.seed % 430) / 430;
        let mut dice = Dice(self.seed ^ spell << 32);
        // A transfer now would be a second cause.
        let may_fill = !self.is_subject || (spell + 4) * 430 < self.network.now_s;
        let full = if self.seed & 8 == 0 { [0.92, 0.1] } else { [0.02, 0.92] };
        match dice.unit() {
            _ if self.planted(LineSymptom::Load, second).is_some() => full,
            ..0.05 if may_fill => full,
            ..0.4 => [0.5 * dice.unit(), 0.03],
            _ => [0.001; 2],
        }
    }

    fn round_trip(&self, second: u64) -> Option<Duration> {
        let mut dice = Dice(self.seed.wrapping_add(second));
        let full = f64::from(self.load(second).iter().any(|load| *load > 0.9));
        // Congestion rises and falls, on all affected lines together.
        let tide = 1.0 + 0.25 * (second as f64 / 150.0).sin();
        let planted = |symptom| tide * self.planted(symptom, second).unwrap_or(0.0);
        let is_lost = second >= self.off_since_s
            || planted(LineSymptom::Silence) > 0.0
            || dice.chance(self.loss + 0.01 * full + self.network.loss * planted(LineSymptom::Loss));
        let queues = full * self.queue_ms + self.network.delay_ms * planted(LineSymptom::Latency);
        let busy_cpe = if dice.chance(0.002) { dice.between(50.0, 2_000.0) } else { 0.0 };
        let ms = self.base_ms - self.jitter_ms * (1.0 - dice.unit()).ln()
            + queues * (0.7 + 0.6 * dice.unit())
            + busy_cpe;
        (!is_lost).then(|| Duration::from_secs_f64(ms / 1e3))
    }

    /// A prober that has passed the start of a session.
    fn prober(&self, meter: &LineQualityMeter) -> LineProber {
        let ids = (TunnelId::new(1).unwrap(), SessionId::new((self.seed >> 8) as u16 | 1).unwrap());
        let mut schedule = ProbeSchedule::new(Duration::ZERO);
        schedule.add(0, ids);
        let mut prober = schedule.get_mut(0).unwrap().prober;
        for _ in 0..24 {
            if prober.visit(plan(1), meter) && self.off_since_s > 0 {
                let id = prober.send(Duration::ZERO);
                prober.measure(Duration::ZERO, id, meter);
            }
        }
        prober.forget_probes();
        meter.take(&SessionTotals::default());
        prober
    }

    fn record(&self, period: Range<u64>) -> LineRecord {
        self.probe(period, plan(self.network.interval_s))
    }

    fn probe(&self, period: Range<u64>, plan: ProbeSettings) -> LineRecord {
        let (meter, mut totals, mut fine) =
            (LineQualityMeter::default(), SessionTotals::default(), TimeSeries::default());
        let mut prober = self.prober(&meter);
        for start in period.clone().step_by(20) {
            let seconds = (period.end - start).min(20);
            for second in start..start + seconds {
                if prober.visit(plan, &meter) {
                    let now = Duration::from_secs(second);
                    let id = prober.send(now);
                    if let Some(round_trip) = self.round_trip(second) {
                        prober.measure(now + round_trip, id, &meter);
                    }
                }
            }
            let bytes = |at: usize| (self.load(start)[at] * self.speeds[at]) as u64 * seconds / 8;
            totals.sent_octets += bytes(0);
            totals.received_octets += bytes(1);
            let bin = MeasurementBin::from_reading(&meter.take(&totals), seconds, true);
            fine.add(BinWidth::Fine.start(start), bin, MeasurementBin::then);
        }
        LineRecord {
            fine: stored(&fine, BinWidth::Fine),
            hourly: TimeSeries::default(),
            streak: Some(meter.streak()),
            speeds: self.speeds.map(|speed| if self.reports_speeds { speed as u64 } else { 0 }),
        }
    }

    /// The hourly bins before the 100-second ones. To save time, every third hour has a minute of probes.
    fn history(&self, period: Range<u64>) -> TimeSeries {
        let end = period.end.min(BinWidth::Hour.start(self.network.fine_since_s));
        let hours =
            (period.start.next_multiple_of(10_800)..end).step_by(10_800).filter(|_| self.network.has_history);
        TimeSeries(hours.flat_map(|hour| self.probe(hour..hour + 60, plan(1)).fine.0).collect())
    }
}

fn plan(interval_s: u64) -> ProbeSettings {
    ProbeSettings { interval_s: interval_s as u16, is_prober: true, ..ProbeSettings::default() }
}

fn stored(series: &TimeSeries, width: BinWidth) -> TimeSeries {
    let (mut bytes, mut read) = (Vec::new(), TimeSeries::default());
    series.encode(0, &mut bytes);
    read.read(0, &bytes, width).unwrap();
    read
}
