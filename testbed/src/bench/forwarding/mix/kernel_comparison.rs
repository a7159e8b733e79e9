//! `bench --kernel-l2tp`: the cost of a forwarded packet in Holdfast, in Linux's `l2tp_ppp` and in plain IP forwarding.
//!
//! Every case gets the same packets at the same rate. The cost of a run that drops them at the ingress is subtracted.

use std::fmt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use holdfast_host::command::{current_executable, run};
use holdfast_lab::node_config::Settings;
use holdfast_lab::qemu_machine::{BootFiles, IN_MACHINE};
use serde::{Deserialize, Serialize};

use super::super::cores::{self, CpuCoreAssignment};
use super::super::cpu::CoreTicks;
use super::super::frame_loop::{LoopSubscriber, NapiThreads};
use super::super::server::{Server, ServerKind};
use super::super::sessions::{EstablishedSessions, SessionLayout};
use super::super::topology::{BenchTopology, FIRST_SUBSCRIBER, LACS, POOL, lac_address};
use super::super::{fast_path, packet};
use super::generator::{self, Generator};
use super::kernel_lns::{self, KernelLns};
use super::traffic::{DOWNLOAD_BYTES, MIXED_PER_DOWNLOAD, StreamFrames};
use super::{POLICY, RATE, Result, instruction_count};

/// Each costs the kernel's side a pppd.
const SESSIONS: u32 = 120;
/// With more, the kernel's shaper saturates the emulated CPU.
const DOWNLOADS: usize = 2;
/// Each download sends 5 % more than its limit.
const PACKETS_PER_SECOND: f64 =
    1.05 * DOWNLOADS as f64 * RATE / 8.0 / DOWNLOAD_BYTES as f64 * (1.0 + MIXED_PER_DOWNLOAD);
const SETTLE: Duration = Duration::from_millis(300);
const EMULATED_TIME: Duration = Duration::from_secs(1);
const REAL_TIME: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Limits {
    Unlimited,
    Policed,
    Shaped,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Case {
    Drop,
    PlainIp,
    Kernel(Limits),
    Holdfast(Limits),
}

const CASES: [Case; 8] = [
    Case::Drop,
    Case::PlainIp,
    Case::Kernel(Limits::Unlimited),
    Case::Holdfast(Limits::Unlimited),
    Case::Kernel(Limits::Policed),
    Case::Holdfast(Limits::Policed),
    Case::Kernel(Limits::Shaped),
    Case::Holdfast(Limits::Shaped),
];

/// The totals of one run.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Sample {
    case: Case,
    offered: f64,
    forwarded: f64,
    cost: f64,
}

/// One sample for each of [`CASES`].
#[derive(Debug, Serialize)]
pub(crate) struct KernelComparison {
    unit: &'static str,
    samples: Vec<Sample>,
}

impl fmt::Display for KernelComparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dropped = self.samples[0];
        let per_packet = |it: &Sample| (it.cost - dropped.cost) / it.forwarded;
        write!(
            f,
            "{} per forwarded packet, beyond the {:.0} of a dropped one",
            self.unit,
            dropped.cost / dropped.offered
        )?;
        for (before, it) in self.samples.iter().zip(&self.samples[1..]) {
            let (name, percent) = (format!("{:?}", it.case), 100.0 * it.forwarded / it.offered);
            write!(f, "\n  {name:<20} {:>6.0}   {percent:5.1} % forwarded", per_packet(it))?;
            if let Case::Holdfast(_) = it.case {
                write!(f, ", {:.2} times the kernel's cost", per_packet(it) / per_packet(before))?;
            }
        }
        Ok(())
    }
}

/// Runs this same command in an emulated machine, and then on the host if its kernel has `l2tp_ppp`.
pub(crate) fn kernel_l2tp(program: &Path) -> Result<Vec<KernelComparison>> {
    if std::env::var_os(IN_MACHINE).is_some() {
        println!("{}", serde_json::to_string(&measure_all(program, true)?)?);
        return Ok(Vec::new());
    }
    crate::chaos::prepare().map_err(|error| error.to_string())?;
    let mut results = vec![KernelComparison { unit: "instructions", samples: emulate(program)? }];
    if Path::new("/proc/net/pppol2tp").exists() || run(Command::new("modprobe").arg("l2tp_ppp")).is_ok() {
        holdfast_host::apt::install_missing(&[
            ("xl2tpd", "xl2tpd"),
            ("ethtool", "ethtool"),
            ("chrt", "util-linux"),
        ])?;
        results.push(KernelComparison { unit: "nanoseconds", samples: measure_all(program, false)? });
    } else {
        eprintln!("the host's kernel has no l2tp_ppp, so there is no comparison in real time");
    }
    Ok(results)
}

fn emulate(program: &Path) -> Result<Vec<Sample>> {
    let dir = holdfast_lab::cleanup::temporary_dir("kernel-l2tp")?;
    let machine =
        BootFiles::with_full_kernel()?.with_packages(&["xl2tpd", "ppp", "util-linux", "bsdutils"])?;
    let machine =
        machine.with_modules(kernel_lns::MODULES).with_virtual_time().with_program("holdfast", program);
    let arguments = ["bench", "--kernel-l2tp", "--program", "/bin/holdfast"];
    let (output, counts) =
        instruction_count::run(machine.command(&current_executable(), &arguments, dir.path())?, dir.path())?;
    let samples: Option<Vec<Sample>> = output.lines().find_map(|line| serde_json::from_str(line).ok());
    let samples = samples.filter(|all| all.len() == counts.len()).ok_or(output)?;
    let counted = samples.into_iter().zip(counts).map(|(sample, count)| {
        // An instruction takes a nanosecond in the machine, so the two methods check each other.
        match (sample.cost - count as f64).abs() < 0.05 * EMULATED_TIME.as_nanos() as f64 {
            true => Ok(Sample { cost: count as f64, ..sample }),
            false => Err(format!("{count} instructions do not match the busy time of {sample:?}").into()),
        }
    });
    counted.collect()
}

fn measure_all(program: &Path, is_emulated: bool) -> Result<Vec<Sample>> {
    let cores = CpuCoreAssignment::divide(&cores::allowed()?, 1);
    cores::pin(&cores.others)?;
    let measure_case = |case| {
        let bed = BenchTopology::build(1)?;
        let (_server, members) = start_server(&bed, &cores, case, program)?;
        let generator = start_load(&bed, &cores, case, &members)?;
        measure(&bed, &cores, case, generator, is_emulated)
    };
    CASES
        .into_iter()
        .map(|case| measure_case(case).map_err(|error| format!("{case:?}: {error}").into()))
        .collect()
}

/// Returns what keeps the server running, and its subscribers.
fn start_server(
    bed: &BenchTopology,
    cores: &CpuCoreAssignment,
    case: Case,
    program: &Path,
) -> Result<(Box<dyn Send>, Vec<LoopSubscriber>)> {
    match case {
        Case::Drop | Case::PlainIp => {
            bed.server.ip(&format!("route add {POOL} via {}", lac_address(0).ip()))?;
            let member = |number| LoopSubscriber {
                address: packet::address(FIRST_SUBSCRIBER, number).into(),
                ids: None,
            };
            Ok((Box::new(()), (0..SESSIONS).map(member).collect()))
        }
        Case::Kernel(limits) => {
            let server = KernelLns::start(bed)?;
            let members = dial(bed).map_err(|error| format!("{error}\n{}", server.log()))?;
            server.set_limits(
                bed,
                SESSIONS,
                ["", kernel_lns::POLICED, kernel_lns::SHAPED][limits as usize],
            )?;
            Ok((Box::new(server), members))
        }
        Case::Holdfast(limits) => {
            let sections =
                ["", &format!("{POLICY}rate_mode = 'police'\n"), POLICY][limits as usize].to_owned();
            let settings = Settings { shards: 1, sections, ..Settings::default() };
            // XDP can transmit only to a veth that polls.
            bed.set_peer_gro(true)?;
            let server = Server::start(ServerKind::Fast, bed, cores, settings, program)?;
            let members = dial(bed)?;
            fast_path::fast_path_packets(&server)?;
            Ok((Box::new(server), members))
        }
    }
}

/// The simulated LACs stop afterwards, because their work would be counted too.
fn dial(bed: &BenchTopology) -> Result<Vec<LoopSubscriber>> {
    let layout =
        SessionLayout { lacs: LACS, tunnels: LACS.into(), sessions: SESSIONS, ipv6: false, is_v3: false };
    let mut sessions = EstablishedSessions::prepare(bed, layout)?;
    sessions.open_tunnels()?;
    sessions.dial(SESSIONS)?;
    sessions.expect_forwarding()?;
    discard_at_ends(bed)?;
    Ok(fast_path::loop_sessions(&sessions.subscribers))
}

fn discard_at_ends(bed: &BenchTopology) -> Result<()> {
    const DISCARD: &str =
        "tc qdisc add dev eth0 ingress && tc filter add dev eth0 ingress protocol ip matchall action drop";
    Ok([&bed.lac, &bed.core]
        .iter()
        .try_for_each(|end| run(end.command("sh").args(["-c", DISCARD])).map(drop))?)
}

/// Each server gets the receiver that is cheapest for it. An XDP receiver would make veth copy the kernel's packets.
fn start_load(
    bed: &BenchTopology,
    cores: &CpuCoreAssignment,
    case: Case,
    members: &[LoopSubscriber],
) -> Result<Generator> {
    let near = [(&bed.server, "access"), (&bed.server, "core")];
    let in_xdp = match case {
        Case::Drop => near.to_vec(),
        Case::PlainIp => discard_at_ends(bed).map(|()| Vec::new())?,
        Case::Kernel(_) => Vec::new(),
        Case::Holdfast(_) => vec![(&bed.lac, "eth0"), (&bed.core, "eth0")],
    };
    // This is a NIC's default, and lets the interfaces count single packets.
    near.iter().try_for_each(|(server, name)| server.offload(name, "rx-udp-gro-forwarding off"))?;
    NapiThreads::of(&near, &[], cores)?.preempt_processes()?;
    generator::add_loop(bed)?;
    Generator::load(bed, &StreamFrames::of(bed, members)?.without_windows(DOWNLOADS), &in_xdp, false)
}

fn measure(
    bed: &BenchTopology,
    cores: &CpuCoreAssignment,
    case: Case,
    mut generator: Generator,
    is_emulated: bool,
) -> Result<Sample> {
    let time = if is_emulated { EMULATED_TIME } else { REAL_TIME };
    generator.start(PACKETS_PER_SECOND, 0, 0.0, 2 * (SETTLE + time))?;
    let read = || -> Result<_> {
        let [load, _] = generator.counters()?;
        let at_ends = (bed.at_lac.read()?.packets + bed.at_core.read()?.packets) as f64;
        let received = if matches!(case, Case::Drop | Case::Holdfast(_)) { load.received } else { at_ends };
        is_emulated.then(instruction_count::mark).transpose()?;
        Ok((load.sent, received, CoreTicks::now(&cores.server)?, Instant::now()))
    };
    generator.pace(PACKETS_PER_SECOND, SETTLE)?;
    let (sent_before, received_before, ticks_before, start) = read()?;
    generator.pace(PACKETS_PER_SECOND, time)?;
    let (sent, received, ticks, end) = read()?;
    let cost = (end - start).saturating_sub(ticks.idle_since(ticks_before)).as_nanos() as f64;
    let sample = Sample { case, offered: sent - sent_before, forwarded: received - received_before, cost };
    // The limits hold back about 2 % of the packets.
    let expected = match case {
        Case::Kernel(limits) | Case::Holdfast(limits) if limits != Limits::Unlimited => 0.95..0.99,
        _ => 0.99..1.01,
    };
    let has_full_load = (sample.offered / time.as_secs_f64() / PACKETS_PER_SECOND - 1.0).abs() < 0.03;
    match has_full_load && expected.contains(&(sample.forwarded / sample.offered)) {
        true => Ok(sample),
        false => Err(format!("the load or its limits did not hold; is the machine busy? {sample:?}").into()),
    }
}
