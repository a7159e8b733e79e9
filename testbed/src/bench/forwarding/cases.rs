//! The list of forwarding benchmark cases, and their names, which `--only` matches.

use std::fmt;

use super::server::ServerKind;

/// `Up` is towards the core, `Down` is towards the subscribers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Up,
    Down,
}

impl fmt::Display for Direction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Up => "up",
            Self::Down => "down",
        })
    }
}

/// How the generator sends UDP load. A case uses only one mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum SendMode {
    /// Single datagrams, as a router sends them; each belongs to the next session
    Plain,
    /// Bursts sent with UDP_SEGMENT; each burst belongs to the next session
    Gso,
}

impl fmt::Display for SendMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Plain => "plain",
            Self::Gso => "gso",
        })
    }
}

/// Size of the inner IP packets, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PacketSize {
    Octets(u16),
    /// 64, 576 and 1400 bytes in the ratio 7:4:1.
    Mix,
}

impl PacketSize {
    /// Returns one cycle of packet sizes.
    pub(super) fn sequence(self) -> Vec<usize> {
        match self {
            Self::Octets(octets) => vec![usize::from(octets)],
            // The sizes are interleaved.
            Self::Mix => vec![64, 576, 64, 64, 576, 64, 1400, 64, 576, 64, 64, 576],
        }
    }
}

impl fmt::Display for PacketSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Octets(octets) => write!(f, "{octets}"),
            Self::Mix => f.write_str("mix"),
        }
    }
}

/// The background load during a latency measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BackgroundLoad {
    /// No load, only the 1,000 probes per second.
    Nothing,
    /// Load at half the rate that the same server reached in this direction.
    HalfPeak,
}

impl fmt::Display for BackgroundLoad {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Nothing => "1k",
            Self::HalfPeak => "half",
        })
    }
}

/// A case that loops single packets through the server, to reach rates that no generator can offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FrameLoopCase {
    pub direction: Direction,
    /// Size of an inner packet.
    pub octets: u16,
    /// Number of sessions over which the packets rotate.
    pub sessions: usize,
    /// Whether the inner packets are IPv6.
    pub ipv6: bool,
}

impl fmt::Display for FrameLoopCase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let version = if self.ipv6 { "-ipv6" } else { "" };
        let Self { direction, octets, sessions, .. } = self;
        write!(f, "wheel-{direction}-{octets}-s{sessions}{version}")
    }
}

/// One benchmark case, which is measured on each server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BenchCase {
    Udp {
        direction: Direction,
        send_mode: SendMode,
        size: PacketSize,
        sessions: usize,
    },
    Tcp {
        direction: Direction,
        flows: u32,
    },
    Latency {
        direction: Direction,
        background: BackgroundLoad,
    },
    FrameLoop(FrameLoopCase),
    /// Setup rate in sessions per second.
    Setup {
        tunnels: u32,
        /// Whether Holdfast uses RADIUS. l2tpns always does.
        radius: bool,
    },
    /// Rate limit accuracy: the throughput when the load exceeds the limit, with packets of [`RATE_PACKET_BYTES`]
    /// bytes.
    Rate {
        direction: Direction,
    },
    /// Bytes per session, from the memory growth between a tenth of the sessions and all of them.
    Memory,
}

impl fmt::Display for BenchCase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Udp { direction, send_mode, size, sessions } => {
                write!(f, "udp-{direction}-{send_mode}-{size}-s{sessions}")
            }
            Self::Tcp { direction, flows } => write!(f, "tcp-{direction}-f{flows}"),
            Self::Latency { direction, background } => write!(f, "latency-{direction}-{background}"),
            Self::FrameLoop(wheel) => wheel.fmt(f),
            Self::Setup { tunnels, radius } => {
                write!(f, "setup-{}t{tunnels}", if *radius { "radius-" } else { "" })
            }
            Self::Rate { direction } => write!(f, "rate-{direction}"),
            Self::Memory => f.write_str("memory"),
        }
    }
}

/// Cases that share one server configuration and run without a server restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CaseGroup {
    /// Prefix of the case names. Empty for the default configuration.
    pub name: &'static str,
    /// Number of CPU cores for the server, which is also Holdfast's number of shards.
    pub cores: usize,
    /// Number of sessions to set up, spread over `tunnels`.
    pub sessions: u32,
    pub tunnels: u32,
    /// Rate limit per session in Mbit/s. If set, only Holdfast is measured.
    pub rate: Option<u32>,
    /// Whether to compare Holdfast switching all sessions to a next LNS with Holdfast terminating them.
    pub forwards: bool,
    /// The servers to compare in a group that measures the fast path (XDP forwarding). Empty in other groups.
    pub fast: &'static [ServerKind],
    pub cells: Vec<BenchCase>,
}

impl CaseGroup {
    pub(crate) fn has_loop_cases(&self) -> bool {
        self.cells.iter().any(|cell| matches!(cell, BenchCase::FrameLoop(_)))
    }

    /// Whether any case uses inner IPv6 packets.
    pub(crate) fn has_ipv6(&self) -> bool {
        self.cells.iter().any(|cell| matches!(cell, BenchCase::FrameLoop(FrameLoopCase { ipv6: true, .. })))
    }

    /// Returns the full name of a case in this group.
    pub(crate) fn name_of(&self, cell: &BenchCase) -> String {
        self.prefixed(&cell.to_string())
    }

    /// Prepends the group's name to `name`.
    pub(crate) fn prefixed(&self, name: &str) -> String {
        if self.name.is_empty() { name.to_owned() } else { format!("{}/{name}", self.name) }
    }

    /// Keeps only the cases whose name contains one of the patterns.
    pub(crate) fn retain_matching(&mut self, patterns: &[String]) {
        let named = self.clone();
        self.cells.retain(|cell| {
            let name = named.name_of(cell);
            patterns.iter().any(|pattern| name.contains(pattern.as_str()))
        });
    }
}

const DEFAULT_GROUP: CaseGroup = CaseGroup {
    name: "",
    cores: 1,
    sessions: 1000,
    tunnels: 100,
    rate: None,
    forwards: false,
    fast: &[],
    cells: Vec::new(),
};

const BOTH_DIRECTIONS: [Direction; 2] = [Direction::Up, Direction::Down];

/// Returns the eight cases of `--quick`.
pub(crate) fn quick(sending: SendMode) -> Vec<CaseGroup> {
    let mut cells = udp_cases(&[sending], &[64, 1400], &[1]);
    cells.extend(tcp(1));
    let plain = CaseGroup { sessions: 1, tunnels: 1, cells, ..DEFAULT_GROUP };
    let fast = CaseGroup {
        name: "fast",
        sessions: 100,
        tunnels: 10,
        fast: &[ServerKind::Fast],
        cells: loop_cases(&[64], 100, false),
        ..plain.clone()
    };
    vec![plain, fast]
}

/// Returns the names of the `--quick` cases for the test suite: first those for both servers, then those for
/// the fast path.
pub(crate) fn quick_case_names() -> [Vec<String>; 2] {
    let stages = quick(SendMode::Plain);
    [false, true].map(|is_fast| {
        let selected = stages.iter().filter(|group| group.fast.is_empty() != is_fast);
        selected.flat_map(|group| group.cells.iter().map(|cell| group.name_of(cell))).collect()
    })
}

/// Returns all cases.
pub(crate) fn full() -> Vec<CaseGroup> {
    vec![
        one_core(),
        several_cores("2-shards", 2),
        several_cores("3-shards", 3),
        many_sessions(),
        shaped(),
        tunnel_switching(),
        fast(),
        version_3(),
        fast_many_sessions(),
        fast_latency(),
        at_rate("rate-1M", 1, 1),
        at_rate("rate-10M", 10, 1),
        at_rate("rate-100M", 100, 1),
        at_rate("rate-1G", 1_000, 1),
        at_rate("rate-1M-s1000", 1, 1_000),
        setup_rates(),
    ]
}

/// Sessions in the large-table groups. l2tpns supports at most [`L2TPNS_MAX_SESSIONS`].
const MANY_SESSIONS: u32 = 100_000;
pub(crate) const L2TPNS_MAX_SESSIONS: u32 = 60_000 - 1;

fn one_core() -> CaseGroup {
    let mut cells = udp_cases(&[SendMode::Plain, SendMode::Gso], &[64, 100, 512, 1400], &[1, 100, 1000]);
    cells.extend(udp(SendMode::Plain, PacketSize::Mix, 1000));
    cells.extend(tcp(1));
    cells.extend(tcp(8));
    for background in [BackgroundLoad::Nothing, BackgroundLoad::HalfPeak] {
        cells.extend(BOTH_DIRECTIONS.map(|direction| BenchCase::Latency { direction, background }));
    }
    CaseGroup { cells, ..DEFAULT_GROUP }
}

fn several_cores(name: &'static str, cores: usize) -> CaseGroup {
    let mut cells = udp_cases(&[SendMode::Plain, SendMode::Gso], &[64, 1400], &[1, 1000]);
    cells.extend(tcp(1));
    cells.extend(tcp(8));
    CaseGroup { name, cores, cells, ..DEFAULT_GROUP }
}

/// Cases with 1,000 active sessions among 100,000.
fn many_sessions() -> CaseGroup {
    let cells = udp_cases(&[SendMode::Plain], &[64, 1400], &[1000]);
    CaseGroup {
        name: "crowd",
        sessions: MANY_SESSIONS,
        tunnels: 200,
        cells: [vec![BenchCase::Memory], cells].concat(),
        ..DEFAULT_GROUP
    }
}

/// A rate limit in Mbit/s that no session reaches.
pub(crate) const UNREACHABLE_RATE: u32 = 10_000;
/// Packet size in the rate limit cases.
pub(crate) const RATE_PACKET_BYTES: u16 = 1400;

/// Cases for rate limit accuracy, with every session at its limit.
fn at_rate(name: &'static str, rate: u32, sessions: u32) -> CaseGroup {
    CaseGroup {
        name,
        sessions,
        tunnels: sessions.div_ceil(10),
        rate: Some(rate),
        cells: BOTH_DIRECTIONS.map(|direction| BenchCase::Rate { direction }).to_vec(),
        ..DEFAULT_GROUP
    }
}

/// Cases for the overhead of rate limiting: single-core UDP with and without a limit.
fn shaped() -> CaseGroup {
    let cells = udp_cases(&[SendMode::Plain, SendMode::Gso], &[64, 1400], &[1000]);
    CaseGroup { name: "shaped", rate: Some(UNREACHABLE_RATE), cells, ..DEFAULT_GROUP }
}

/// Cases for tunnel switching, towards the next LNS only. The return direction takes the same code path.
fn tunnel_switching() -> CaseGroup {
    let sizes = [(SendMode::Plain, 64), (SendMode::Plain, 1400), (SendMode::Gso, 1400)];
    CaseGroup {
        name: "forwarded",
        forwards: true,
        cells: sizes
            .map(|(sending, octets)| BenchCase::Udp {
                direction: Direction::Up,
                send_mode: sending,
                size: PacketSize::Octets(octets),
                sessions: 1000,
            })
            .to_vec(),
        ..DEFAULT_GROUP
    }
}

/// Cases that compare the fast path with the slow path, l2tpns and plain kernel routing.
fn fast() -> CaseGroup {
    CaseGroup {
        name: "fast",
        fast: &[
            ServerKind::Holdfast,
            ServerKind::Fast,
            ServerKind::Ruled,
            ServerKind::L2tpns,
            ServerKind::Kernel,
        ],
        cells: [false, true].map(|ipv6| loop_cases(&[64, 1400], 1000, ipv6)).concat(),
        ..DEFAULT_GROUP
    }
}

/// Cases that compare L2TPv3 with L2TPv2, on the fast path and the slow path.
fn version_3() -> CaseGroup {
    CaseGroup {
        name: "l2tpv3",
        fast: &[ServerKind::Holdfast, ServerKind::V3, ServerKind::Fast, ServerKind::FastV3],
        cells: loop_cases(&[64, 1400], 1000, false),
        ..fast()
    }
}

/// Fast path cases with 4,000 active sessions among 100,000.
fn fast_many_sessions() -> CaseGroup {
    CaseGroup {
        name: "fast-crowd",
        sessions: MANY_SESSIONS,
        tunnels: 200,
        fast: &[ServerKind::Holdfast, ServerKind::Fast, ServerKind::L2tpns, ServerKind::Kernel],
        cells: loop_cases(&[64, 1400], 4000, false),
        ..DEFAULT_GROUP
    }
}

fn fast_latency() -> CaseGroup {
    let background = BackgroundLoad::Nothing;
    CaseGroup {
        name: "fast",
        sessions: 1,
        tunnels: 1,
        fast: &[ServerKind::Holdfast, ServerKind::Fast],
        cells: BOTH_DIRECTIONS.map(|direction| BenchCase::Latency { direction, background }).to_vec(),
        ..DEFAULT_GROUP
    }
}

fn loop_cases(sizes: &[u16], sessions: usize, ipv6: bool) -> Vec<BenchCase> {
    let cells = sizes.iter().flat_map(|&octets| {
        BOTH_DIRECTIONS
            .map(|direction| BenchCase::FrameLoop(FrameLoopCase { direction, octets, sessions, ipv6 }))
    });
    cells.collect()
}

fn setup_rates() -> CaseGroup {
    CaseGroup {
        sessions: 0,
        tunnels: 0,
        cells: [(1, false), (100, false), (1, true), (100, true)]
            .map(|(tunnels, radius)| BenchCase::Setup { tunnels, radius })
            .to_vec(),
        ..DEFAULT_GROUP
    }
}

/// Every combination, in both directions.
fn udp_cases(modes: &[SendMode], sizes: &[u16], sessions: &[usize]) -> Vec<BenchCase> {
    let mut cells = Vec::new();
    for &mode in modes {
        for &size in sizes {
            cells.extend(sessions.iter().flat_map(|&count| udp(mode, PacketSize::Octets(size), count)));
        }
    }
    cells
}

fn udp(sending: SendMode, size: PacketSize, sessions: usize) -> [BenchCase; 2] {
    BOTH_DIRECTIONS.map(|direction| BenchCase::Udp { direction, send_mode: sending, size, sessions })
}

fn tcp(flows: u32) -> [BenchCase; 2] {
    BOTH_DIRECTIONS.map(|direction| BenchCase::Tcp { direction, flows })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn case_names_are_unique_and_selected_by_pattern() {
        let stages = full();
        let names: Vec<String> =
            stages.iter().flat_map(|group| group.cells.iter().map(|cell| group.name_of(cell))).collect();
        let unique: BTreeSet<&String> = names.iter().collect();
        assert_eq!(unique.len(), names.len());
        let mut group = several_cores("2-shards", 2);
        group.retain_matching(&["2-shards/udp-up-gso-64".to_owned()]);
        let kept: Vec<String> = group.cells.iter().map(|cell| group.name_of(cell)).collect();
        assert_eq!(kept, ["2-shards/udp-up-gso-64-s1", "2-shards/udp-up-gso-64-s1000"]);
    }

    #[test]
    fn quick_run_has_eight_cases() {
        let both = [
            "udp-up-plain-64-s1",
            "udp-down-plain-64-s1",
            "udp-up-plain-1400-s1",
            "udp-down-plain-1400-s1",
            "tcp-up-f1",
            "tcp-down-f1",
        ];
        let fast = ["fast/wheel-up-64-s100", "fast/wheel-down-64-s100"];
        assert_eq!(quick_case_names(), [both.to_vec(), fast.to_vec()]);
    }

    #[test]
    fn packet_sizes_follow_the_imix_ratio_7_4_1() {
        let sequence = PacketSize::Mix.sequence();
        let count = |octets| sequence.iter().filter(|size| **size == octets).count();
        assert_eq!([count(64), count(576), count(1400)], [7, 4, 1]);
    }
}
