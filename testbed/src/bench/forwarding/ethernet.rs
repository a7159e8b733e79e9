//! `bench --ethernet`: frames per second and core of one static Ethernet pseudowire, for QEMU, a single node
//! and a cluster.
//!
//! A fixed number of frames circulates between the server and a second Holdfast that forwards in XDP on
//! another core. The rate per core divides the frames by all CPU time of the server, including the NAPI
//! threads of its interfaces.

mod topology;

use std::fmt;
use std::path::Path;

use serde::Serialize;

use self::topology::{FrameRateMeasurement, PseudowireImplementation, PseudowireTopology};
use super::cores;
use super::results::MinMedianMax;
use super::table::format_si;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Bytes of the frames, without the FCS.
const SIZES: [usize; 2] = [60, 1_514];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
struct EthernetBenchCase {
    server: PseudowireImplementation,
    to_trunk: bool,
    /// Whether the peer's packets arrive at the member that does not own the pseudowire.
    passed: bool,
    bytes: usize,
}

#[derive(Debug, Serialize)]
struct CaseResult {
    #[serde(flatten)]
    case: EthernetBenchCase,
    frames_per_second: MinMedianMax,
    frames_per_cpu_second: MinMedianMax,
    /// `frames_per_cpu_second` relative to QEMU in the same round, direction and size.
    ratio: MinMedianMax,
}

/// Result of [`ethernet`].
#[derive(Debug, Serialize)]
pub(crate) struct EthernetBenchResult {
    rows: Vec<CaseResult>,
}

/// Measures every case `rounds` times, alternately.
pub(crate) fn ethernet(program: &Path, rounds: usize) -> Result<EthernetBenchResult> {
    holdfast_host::apt::install_missing(&[("qemu-system-x86_64", "qemu-system-x86")])?;
    let cores = cores::CpuCoreAssignment::divide(&cores::allowed()?, 1);
    let _buffers = super::topology::raise_buffers()?;
    let beds = PseudowireImplementation::ALL
        .into_iter()
        .map(|server| PseudowireTopology::build(program, server, &cores));
    let (beds, cases) = (beds.collect::<Result<Vec<_>>>()?, cases());
    cores::pin(&cores.others)?;
    let mut readings = vec![Vec::new(); cases.len()];
    for _ in 0..rounds {
        for (case, readings) in cases.iter().zip(&mut readings) {
            let reading = beds[case.server as usize].measure(*case);
            readings.push(reading.map_err(|error| format!("{case:?}: {error}"))?);
        }
    }
    let mut qemu = &readings[0];
    let rows = cases.iter().zip(&readings).map(|(case, readings)| {
        if case.server == PseudowireImplementation::Qemu {
            qemu = readings;
        }
        CaseResult::new(*case, readings, qemu)
    });
    Ok(EthernetBenchResult { rows: rows.collect() })
}

/// Lists the cases, with QEMU first in each direction and size. Frames from the trunk (the local Ethernet
/// port) always arrive at the node that owns the pseudowire, so only the other direction has a case via the
/// other node.
fn cases() -> Vec<EthernetBenchCase> {
    let mut cases = Vec::new();
    for (bytes, to_trunk) in SIZES.into_iter().flat_map(|bytes| [(bytes, true), (bytes, false)]) {
        let direct = PseudowireImplementation::ALL.map(|server| (server, false));
        let all = direct.into_iter().chain(to_trunk.then_some((PseudowireImplementation::Cluster, true)));
        cases.extend(all.map(|(server, passed)| EthernetBenchCase { server, to_trunk, passed, bytes }));
    }
    cases
}

impl CaseResult {
    fn new(
        case: EthernetBenchCase,
        readings: &[FrameRateMeasurement],
        qemu: &[FrameRateMeasurement],
    ) -> Self {
        let range = |value: fn(&FrameRateMeasurement, &FrameRateMeasurement) -> f64| {
            let values = readings.iter().zip(qemu).map(|(own, qemu)| value(own, qemu));
            MinMedianMax::of(&values.collect::<Vec<_>>()).unwrap_or_default()
        };
        Self {
            case,
            frames_per_second: range(|own, _| own.rate),
            frames_per_cpu_second: range(|own, _| own.per_core),
            ratio: range(|own, qemu| own.per_core / qemu.per_core),
        }
    }
}

impl fmt::Display for EthernetBenchResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "one static pseudowire over UDP on a whole port; the members of the cluster share one core"
        )?;
        writeln!(f, "direction   bytes  server                    frames/s  per core  ratio to QEMU")?;
        for CaseResult { case, frames_per_second, frames_per_cpu_second, ratio } in &self.rows {
            let server = match case.server {
                PseudowireImplementation::Qemu => "QEMU",
                PseudowireImplementation::Fast => "single node, fast path",
                PseudowireImplementation::Slow => "single node, slow path",
                PseudowireImplementation::Cluster if case.passed => "cluster, via other node",
                PseudowireImplementation::Cluster => "cluster, at the owner",
            };
            writeln!(
                f,
                "{:<11} {:>5}  {server:<24} {:>9} {:>9}  {:.2} ({:.2} to {:.2})",
                if case.to_trunk { "to trunk" } else { "from trunk" },
                case.bytes,
                format_si(frames_per_second.median),
                format_si(frames_per_cpu_second.median),
                ratio.median,
                ratio.minimum,
                ratio.maximum,
            )?;
        }
        Ok(())
    }
}
