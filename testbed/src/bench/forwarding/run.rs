//! Main loop of the forwarding benchmarks. For each group of cases it builds the topology, validates the
//! generator and the counters, and measures the servers alternately in several rounds.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use holdfast_host::{Error, Result};
use holdfast_lab::node_config::Settings;

use super::cases::{BenchCase, CaseGroup, L2TPNS_MAX_SESSIONS, PacketSize, UNREACHABLE_RATE};
use super::cores::{self, CpuCoreAssignment};
use super::fixture::{PACKET_RATE, ServerFixture, reading, tcp_reading};
use super::frame_loop::NapiThreads;
use super::load_builder::{self, LoadProfile};
use super::results::{MeasuredValue, Results};
use super::server::{Server, ServerKind, policy, rules};
use super::sessions::{EstablishedSessions, SessionLayout};
use super::table::{format_si, label};
use super::topology::{BenchTopology, LACS};
use super::udp::{self, PhaseDurations};
use super::{fast_path, next_lns, setup_rate, tcp};

/// Tolerance for one or two ARP packets during a count.
const STRAY_BYTES: u64 = 200;
/// The first attempt may be disturbed by neighbour resolution.
const ATTEMPTS: u32 = 4;
/// Pool setting that gives the sessions IPv6.
pub(crate) const LINK_PREFIXES: &str = "link_prefixes = [\"2001:db8:100::/48\"]\n";
/// Filter rules per session in the cases with filters.
const RULES: u8 = 8;

/// Parameters of a benchmark run.
#[derive(Clone, Debug)]
pub(crate) struct BenchRunParams {
    pub program: PathBuf,
    /// Another `holdfast` binary for the setup cases.
    pub baseline: Option<PathBuf>,
    pub stages: Vec<CaseGroup>,
    /// Each round measures every server once.
    pub rounds: usize,
    pub times: PhaseDurations,
    /// Seconds of each TCP transfer.
    pub tcp_seconds: u64,
    /// Duration of a latency measurement.
    pub latency: Duration,
    /// Datagrams that the generator passes to its kernel at once, for load without GSO on the wire.
    pub train: usize,
    pub servers: Vec<ServerKind>,
    /// LACs over which the tunnels are spread.
    pub lacs: u16,
}

/// Runs all cases of the plan and prints each result immediately.
pub(super) fn run(plan: &BenchRunParams) -> Result<(Results, Vec<String>)> {
    let all = cores::allowed()?;
    let mut results = Results::default();
    let mut settings = Vec::new();
    for group in plan.stages.iter().filter(|group| !group.cells.is_empty()) {
        let cores = CpuCoreAssignment::divide(&all, group.cores);
        // Child threads and processes inherit this affinity, so only the server runs on the server's cores.
        cores::pin(&cores.others)?;
        let bed = BenchTopology::build(1)?;
        if settings.is_empty() {
            settings = bed.settings();
            settings.push(format!(
                "plain load: individual datagrams on the veth pairs, sent in batches of up to {} if they \
                 have the same size and destination",
                plan.train
            ));
            settings.iter().for_each(|line| println!("{line}"));
        }
        println!(
            "{}{cores}",
            if group.name.is_empty() { String::new() } else { format!("{}: ", group.name) }
        );
        ceilings(plan, group, &bed, &cores, &mut results)?;
        let threads = group.has_loop_cases().then(|| NapiThreads::pin(&bed, &cores));
        let threads = threads.transpose()?;
        if group.has_ipv6() {
            bed.enable_ipv6()?;
        }
        for round in 1..=plan.rounds {
            bare_tcp(plan, group, &bed, &cores, &mut results)?;
            for kind in server_order(plan, group, round) {
                println!("round {round} of {}: {kind}", plan.rounds);
                measure_server(plan, group, &bed, &cores, threads.as_ref(), kind, &mut results)?;
            }
        }
    }
    cores::pin(&all)?;
    Ok((results, settings))
}

/// Returns the servers in the order of this round. Fast path groups and those with a baseline rotate the
/// order, because the machine's speed may drift.
fn server_order(plan: &BenchRunParams, group: &CaseGroup, round: usize) -> Vec<ServerKind> {
    let mut kinds = servers_to_measure(plan, group);
    let has_baseline = plan.baseline.is_some() && group.sessions == 0;
    kinds.extend(has_baseline.then_some(ServerKind::Baseline));
    if has_baseline || !group.fast.is_empty() {
        let first = round % kinds.len().max(1);
        kinds.rotate_left(first);
    }
    kinds
}

/// Returns the servers to measure in a group. For rate limits and tunnel switching, Holdfast is compared only
/// with itself without the feature.
fn servers_to_measure(plan: &BenchRunParams, group: &CaseGroup) -> Vec<ServerKind> {
    let compared = group.cells.iter().any(|cell| matches!(cell, BenchCase::Udp { .. }));
    let ours = plan.servers.contains(&ServerKind::Holdfast);
    if !group.fast.is_empty() {
        let is_wanted = |kind: &ServerKind| match kind {
            ServerKind::L2tpns => plan.servers.contains(kind),
            _ => ours,
        };
        return group.fast.iter().copied().filter(is_wanted).collect();
    }
    if group.forwards {
        return if ours { vec![ServerKind::Holdfast, ServerKind::Forwarding] } else { Vec::new() };
    }
    match (group.rate, ours) {
        (None, _) => plan.servers.clone(),
        (Some(_), false) => Vec::new(),
        (Some(_), true) if compared => vec![ServerKind::Holdfast, ServerKind::Rated],
        (Some(_), true) => vec![ServerKind::Rated],
    }
}

/// Measures the limit of the generator, the veths and the counters, with kernel routing instead of a server.
fn ceilings(
    plan: &BenchRunParams,
    group: &CaseGroup,
    bed: &BenchTopology,
    cores: &CpuCoreAssignment,
    results: &mut Results,
) -> Result<()> {
    let mut done = Vec::new();
    let lacs = bed.lac.enter(|| super::steering::LacSockets::bind(super::topology::lac_address(0).into()))?;
    let lacs = [lacs.map_err(|source| Error::io("a LAC's sockets", source))?];
    bed.set_peer_gro(false)?;
    for cell in &group.cells {
        let BenchCase::Udp { direction, send_mode, size: PacketSize::Octets(octets), .. } = *cell else {
            continue;
        };
        let shape = LoadProfile {
            direction,
            sending: send_mode,
            size: PacketSize::Octets(octets),
            train: plan.train,
        };
        if done.contains(&shape) {
            continue;
        }
        done.push(shape);
        let path = load_builder::through_kernel(bed, &lacs, shape, &cores.others)?;
        expect_exact(&path)?;
        let found = path.search(plan.times)?;
        let name = format!("ceiling-{direction}-{send_mode}-{octets}");
        record(results, &group.prefixed(&name), ServerKind::Bare, vec![reading(PACKET_RATE, found.rate)]);
    }
    Ok(())
}

/// Measures TCP with a minimal TUN forwarder instead of a server, as a baseline.
fn bare_tcp(
    plan: &BenchRunParams,
    group: &CaseGroup,
    bed: &BenchTopology,
    cores: &CpuCoreAssignment,
    results: &mut Results,
) -> Result<()> {
    for cell in &group.cells {
        let BenchCase::Tcp { direction, flows } = *cell else {
            continue;
        };
        let transfer = tcp::through_bare_forwarder(bed, cores, direction, flows, plan.tcp_seconds)?;
        record(results, &group.name_of(cell), ServerKind::Bare, tcp_reading(transfer));
    }
    Ok(())
}

/// Checks the counter: at a low rate, it must count exactly the packets that were sent.
fn expect_exact(path: &udp::LoadWithRxCounter<'_>) -> Result<()> {
    let mut found = String::new();
    for _ in 0..ATTEMPTS {
        let before = path.arrivals.read()?;
        let (sent, _) = path.step(1000.0, Duration::from_millis(100))?;
        let counted = path.arrivals.read()?.since(before).payload();
        if (sent.payload..=sent.payload + STRAY_BYTES).contains(&counted) {
            return Ok(());
        }
        found = format!("sent {} bytes at a low rate, counted {counted}", sent.payload);
    }
    Err(Error::unmet(found))
}

/// Runs all cases of a group once on one server.
fn measure_server(
    plan: &BenchRunParams,
    group: &CaseGroup,
    bed: &BenchTopology,
    cores: &CpuCoreAssignment,
    threads: Option<&NapiThreads>,
    kind: ServerKind,
    results: &mut Results,
) -> Result<()> {
    if let (ServerKind::Kernel, Some(threads)) = (kind, threads) {
        for cell in &group.cells {
            if let BenchCase::FrameLoop(wheel) = cell {
                let readings = fast_path::measure_kernel_routing(plan, bed, threads, wheel)?;
                record(results, &group.name_of(cell), kind, readings);
            }
        }
        return Ok(());
    }
    if group.sessions == 0 {
        for cell in &group.cells {
            if let Some(readings) = setup_rate::setup(plan, bed, cores, kind, cell)? {
                record(results, &group.name_of(cell), kind, readings);
            }
        }
        return Ok(());
    }
    let started = Instant::now();
    let next = (kind == ServerKind::Forwarding).then(|| next_lns::start(bed, &plan.program));
    let next = next.transpose()?;
    // XDP can redirect to a veth only if its peer has GRO on.
    bed.set_peer_gro(!group.fast.is_empty())?;
    let server = Server::start(kind, bed, cores, settings(group, kind), &plan.program)?;
    let sessions =
        if kind == ServerKind::L2tpns { group.sessions.min(L2TPNS_MAX_SESSIONS) } else { group.sessions };
    let layout = SessionLayout {
        lacs: plan.lacs.min(group.tunnels as u16).clamp(1, LACS),
        tunnels: group.tunnels,
        sessions,
        ipv6: group.has_ipv6(),
        is_v3: kind.is_v3(),
    };
    let mut fixture = ServerFixture {
        bed,
        cores,
        plan,
        kind,
        threads,
        server,
        next,
        sessions: EstablishedSessions::prepare(bed, layout)?,
        overhead: 0,
        memory: None,
        rate: group.rate,
    };
    let few = group.cells.contains(&BenchCase::Memory).then_some(sessions / 10);
    let prepared = fixture.prepare(sessions, few);
    prepared.map_err(|error| fixture.with_server_log(error))?;
    println!("  {sessions} sessions up in {:.1} s", started.elapsed().as_secs_f32());
    for cell in &group.cells {
        let readings = fixture.measure(cell).map_err(|error| fixture.with_server_log(error))?;
        record(results, &group.name_of(cell), kind, readings);
    }
    let lost = fixture.sessions.lost()?;
    if lost > 0 {
        println!("  {kind} lost {lost} sessions under load");
    }
    Ok(())
}

/// Returns Holdfast's settings for a group.
fn settings(group: &CaseGroup, kind: ServerKind) -> Settings {
    let sections = match (group.rate, kind) {
        (Some(rate), ServerKind::Rated) => policy(rate),
        (_, ServerKind::Forwarding) => next_lns::sections(),
        (_, ServerKind::Ruled) => rules(UNREACHABLE_RATE, RULES),
        _ => String::new(),
    };
    let pool = if group.has_ipv6() { LINK_PREFIXES } else { "" };
    Settings {
        shards: group.cores,
        pool_lines: pool.to_owned(),
        sections,
        lac: if kind.is_v3() { "host_name = \"*\"\nversions = [3]" } else { Settings::default().lac },
        ..Settings::default()
    }
}

/// Prints readings and adds them to `results`.
fn record(results: &mut Results, cell: &str, kind: ServerKind, readings: Vec<MeasuredValue>) {
    for MeasuredValue { metric, value, note } in &readings {
        let name = [cell, metric.name].join(" ");
        let note = note.as_ref().map_or(String::new(), |note| format!(" ({note})"));
        println!("  {} {kind}: {} {}{note}", name.trim_end(), format_si(*value), label(metric.unit));
    }
    results.add(cell, kind, readings);
}
