//! `bench --bonding` and the suite `bonding`: TCP downloads and a call over two bonded lines, in a cluster of three.

mod customer;
mod lines;

use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use std::{fmt, thread};

use holdfast_host::wait;

use serde::Serialize;

use self::customer::{Customer, Downloads, address};
use super::anchored::topology::{ClusterOptions, ClusterTopology};
use super::cores;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The lines' rate limits, in Mbit/s.
const RATES: [f64; 2] = [40.0, 20.0];
const SUM: f64 = RATES[0] + RATES[1];
const WARM_UP: Duration = Duration::from_secs(4);
const MEASURED: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(60);
/// A line is out of use if it gets no packet for this long.
const IDLE_TIME: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
struct Case {
    group: &'static str,
    /// The further downstream delay of each line.
    delays_ms: [u64; 2],
    /// Whether LCP echoes skip that delay, so that the bond keeps spreading packets.
    hides_delay: bool,
    /// The line that logs in last.
    first: usize,
    /// The destination of each download.
    hosts: &'static [u8],
    congestion_control: &'static str,
    has_fast_path: bool,
    /// The line that falls silent after the measurement.
    cut: Option<usize>,
    /// The lowest accepted goodput, in Mbit/s.
    goodput_min: f64,
}

/// Result of one case of [`bonding`].
#[derive(Debug, Serialize)]
pub(crate) struct BondingResult {
    case: String,
    mode: &'static str,
    goodput_mbit_s: f64,
    voice_packets: usize,
    voice_reordered: usize,
    voice_lost: usize,
    /// From the cut of a line to the last packet that was sent to it.
    skipped_after_s: Option<f64>,
    /// Whether the goodput was in its accepted range, and voice arrived in order on one line.
    pub is_as_expected: bool,
}

/// Runs the cases whose name contains `filter`. Each has its own customer.
pub(crate) fn bonding(program: &Path, filter: &str) -> impl Iterator<Item = (String, Result<BondingResult>)> {
    let mut cluster = None;
    let mut run = move |number, case: &Case| {
        let bed = match cluster.take().filter(|(has_fast_path, _)| *has_fast_path == case.has_fast_path) {
            Some((_, bed)) => bed,
            None => start_cluster(program, case.has_fast_path)?,
        };
        let (_, bed) = cluster.insert((case.has_fast_path, bed));
        measure(&Customer::connect(bed, number, case)?, case)
    };
    let wanted = (1..).zip(cases()).filter(move |(_, case)| case.to_string().contains(filter));
    wanted.map(move |(number, case)| (case.to_string(), run(number, &case)))
}

#[rustfmt::skip]
fn cases() -> Vec<Case> {
    let base = Case {
        group: "similar", delays_ms: [0, 5], hides_delay: false, first: 0, hosts: &[2], congestion_control: "cubic",
        has_fast_path: true, cut: None, goodput_min: 0.9 * SUM,
    };
    // BBR pauses to measure the round-trip time.
    let bbr = Case { congestion_control: "bbr", goodput_min: 0.85 * SUM, ..base };
    let mut cases = Vec::new();
    for base in [base, bbr] {
        cases.extend([[0, 0], [0, 5], [5, 0]].map(|delays_ms| Case { delays_ms, ..base }));
        for delays_ms in [[0, 20], [20, 0], [0, 50], [50, 0]] {
            cases.push(Case { group: "unequal", delays_ms, first: 1, goodput_min: 0.75 * RATES[0], ..base });
            cases.push(Case { group: "no-fallback", delays_ms, hides_delay: true, goodput_min: 1.0, ..base });
        }
    }
    cases.extend([
        Case { group: "other/slower-line-first", first: 1, ..base },
        Case { group: "other/four-flows", delays_ms: [0, 20], hosts: &[2; 4], goodput_min: 0.85 * SUM, ..base },
        Case { group: "other/three-nodes", hosts: &[1, 2, 3, 1, 2, 3], ..base },
        Case { group: "other/first-line-silent", cut: Some(0), ..base },
        Case { group: "other/second-line-silent", cut: Some(1), ..base },
        Case { group: "other/slow-path", has_fast_path: false, ..base },
    ]);
    cases
}

fn start_cluster(program: &Path, has_fast_path: bool) -> Result<ClusterTopology> {
    // The topology turns keepalives off, which would also turn off the probes that measure the delays.
    let mut sections = "[quality]\nprobe_interval = '1s'\n".to_owned();
    for (at, rate) in RATES.iter().enumerate() {
        sections += &format!("[[policy]]\nname = 'line{at}'\nrate_down = '{rate}M'\nmulti_line = 'bond'\n");
        for number in 1..=cases().len() as u8 {
            let (user, own, routed) = (lines::user(number, at), address(number, 2), address(number, 0));
            sections += &format!(
                "[[user]]\nname = '{user}'\npassword = 'pw'\npolicy = 'line{at}'\nline_group = 'c{number}'\n\
                 address = '{own}'\nroutes = ['{routed}/24']\n"
            );
        }
    }
    let options = ClusterOptions { has_fast_path, ..ClusterOptions::default() };
    let cores = cores::CpuCoreAssignment::divide(&cores::allowed()?, 1);
    ClusterTopology::build(3, program, &cores, sections, options)
}

fn measure(customer: &Customer<'_>, case: &Case) -> Result<BondingResult> {
    let is_unequal = !case.hides_delay && case.delays_ms.iter().any(|ms| *ms >= 20);
    let mode = if is_unequal { "by flow" } else { "by packet" };
    let state = format!("is active: it is bonded {mode}");
    wait_for_lines(customer, &state, 2)?;
    customer.check_uploads()?;
    let downloads = customer.download(case.hosts, case.congestion_control)?;
    thread::sleep(WARM_UP);
    let (goodput_mbit_s, voice) = downloads.goodput_during(|| customer.call(MEASURED));
    let voice = voice?;
    let voice_lines = customer.lines.has_voice.iter().filter(|has| has.load(Relaxed)).count();
    let sent = *voice.iter().max().ok_or("no voice packet arrived")? as usize + 1;
    let voice_reordered = voice.windows(2).filter(|pair| pair[0] > pair[1]).count();
    wait_for_lines(customer, &state, 2)?;
    let skipped_after_s = case.cut.map(|line| cut_and_repair(customer, &downloads, line)).transpose()?;
    // The resets of the downloads still need the lines.
    drop(downloads);
    thread::sleep(IDLE_TIME / 2);
    Ok(BondingResult {
        case: case.to_string(),
        mode,
        goodput_mbit_s,
        voice_packets: voice.len(),
        voice_reordered,
        voice_lost: sent.saturating_sub(voice.len()),
        skipped_after_s,
        is_as_expected: (case.goodput_min..1.05 * SUM).contains(&goodput_mbit_s)
            && voice_lines == 1
            && voice_reordered == 0,
    })
}

/// Returns the seconds until the line was skipped. The download must survive, and use both lines again.
fn cut_and_repair(customer: &Customer<'_>, downloads: &Downloads, line: usize) -> Result<f64> {
    let (lines, start) = (&customer.lines, Instant::now());
    lines.uplink.store(1 - line, Relaxed);
    lines.is_cut[line].store(true, Relaxed);
    // TCP backs off, so only a stream above the faster line's rate shows when the line is skipped.
    let (socket, to) =
        (customer.bed.bind(super::anchored::topology::CORE)?, (address(customer.number, 2), 9));
    let (mut bytes, mut last_used) = (0, start);
    wait_for("the silent line is skipped", || {
        (0..100).try_for_each(|_| socket.send_to(&[0; 1_200], to).map(drop))?;
        if std::mem::replace(&mut bytes, lines.bytes[line].load(Relaxed)) < bytes {
            last_used = Instant::now();
        }
        Ok(last_used.elapsed() > IDLE_TIME)
    })?;
    wait_for_lines(customer, "is active: no other line of the bond works", 1)?;
    let exceeds = |rate| Ok(downloads.goodput_during(|| thread::sleep(IDLE_TIME)).0 > rate);
    wait_for("the download fills the other line", || exceeds(0.8 * RATES[1 - line]))?;
    lines.is_cut[line].store(false, Relaxed);
    wait_for("the download uses both lines again", || exceeds(0.8 * SUM))?;
    wait_for("the timeline has both switches", || {
        let events = customer.bed.members[1].node.ask(&["events", "--json"])?;
        let users = [0, 1].map(|at| format!("\"{}\"", lines::user(customer.number, at)));
        Ok(users.iter().all(|user| events.contains(user)))
    })?;
    Ok((last_used - start).as_secs_f64())
}

/// Waits until `holdfast session` says this about so many lines.
fn wait_for_lines(customer: &Customer<'_>, state: &str, lines: usize) -> Result<()> {
    let (user, mut text) = (lines::user(customer.number, 0).to_string(), String::new());
    let waited = wait_for(state, || {
        text = customer.bed.members[1].node.ask(&["session", &user])?;
        Ok(text.matches(state).count() == lines)
    });
    waited.map_err(|error| format!("{error}\n{text}").into())
}

fn wait_for(what: &str, is_done: impl FnMut() -> Result<bool>) -> Result<()> {
    wait::wait_until(what, TIMEOUT, is_done)
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [faster, slower] = self.delays_ms;
        write!(f, "{}/{}/{faster}+{slower}ms", self.group, self.congestion_control)
    }
}

impl fmt::Display for BondingResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (goodput, percent) = (self.goodput_mbit_s, 100.0 * self.goodput_mbit_s / SUM);
        write!(f, "{:<38} {:<9} {goodput:>5.1} Mbit/s {percent:>3.0} %", self.case, self.mode)?;
        write!(
            f,
            "  voice: {} packets, {} reordered, {} lost",
            self.voice_packets, self.voice_reordered, self.voice_lost
        )?;
        if let Some(seconds) = self.skipped_after_s {
            write!(f, "  skipped after {seconds:.1} s")?;
        }
        f.write_str(if self.is_as_expected { "" } else { "  out of range" })
    }
}
