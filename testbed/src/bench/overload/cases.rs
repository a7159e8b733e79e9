//! The bottlenecks, and the loads that each is offered.

use std::fmt;
use std::time::Duration;

use super::slow_radius::ServerSpeed;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Load {
    /// A new call is placed whenever one is online. This measures the capacity.
    Paced,
    /// A multiple of the capacity.
    Times(u32),
    AtOnce,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Case {
    pub name: &'static str,
    pub loads: &'static [Load],
    pub lines: u32,
    pub tunnels: u32,
    /// Enough calls at a time to keep the bottleneck busy.
    pub paced_calls: u32,
    /// `None` stands for l2tpns.
    pub nodes: Option<u8>,
    /// `None` stands for FreeRADIUS, with the standing checks of the bills.
    pub radius: Option<ServerSpeed>,
    pub radius_stall: Duration,
    /// Each node's share of a core.
    pub cpu_percent: Option<u32>,
    pub has_slow_disks: bool,
    pub lac_window: u16,
    pub round_trip_ms: u64,
    pub proxy: bool,
    pub kills_leader: bool,
}

pub(crate) const ALL_LOADS: [Load; 4] = [Load::Paced, Load::Times(2), Load::Times(10), Load::AtOnce];
const ONE_RUN: &[Load] = &[Load::Paced, Load::AtOnce];

const fn server(threads: usize, login_ms: u64) -> Option<ServerSpeed> {
    Some(ServerSpeed { threads, per_login: Duration::from_millis(login_ms) })
}

pub(crate) const SLOW_RADIUS: Case = Case {
    name: "radius-slow",
    loads: &ALL_LOADS,
    lines: 3_000,
    tunnels: 27,
    paced_calls: 12,
    nodes: Some(3),
    radius: server(1, 25),
    radius_stall: Duration::ZERO,
    cpu_percent: None,
    has_slow_disks: false,
    lac_window: 32,
    round_trip_ms: 0,
    proxy: false,
    kills_leader: false,
};
pub(crate) const L2TPNS: Case = Case { name: "l2tpns", nodes: None, ..SLOW_RADIUS };
const LARGE: Case =
    Case { lines: 20_000, tunnels: 200, paced_calls: 200, radius: server(1, 0), ..SLOW_RADIUS };
const CPU: Case = Case { name: "cpu", cpu_percent: Some(15), ..LARGE };

pub(crate) const CASES: [Case; 11] = [
    SLOW_RADIUS,
    L2TPNS,
    Case {
        name: "radius-stall",
        lines: 6_000,
        radius: server(1, 10),
        radius_stall: Duration::from_secs(20),
        ..SLOW_RADIUS
    },
    Case {
        name: "radius-parallel",
        loads: ONE_RUN,
        paced_calls: 1_500,
        radius: server(2_000, 2_000),
        ..LARGE
    },
    Case { name: "freeradius", lines: 15_000, paced_calls: 200, radius: None, ..SLOW_RADIUS },
    CPU,
    Case { name: "disk", paced_calls: 1_500, has_slow_disks: true, ..LARGE },
    Case {
        name: "window",
        lines: 5_000,
        tunnels: 1,
        paced_calls: 50,
        lac_window: 4,
        round_trip_ms: 80,
        ..LARGE
    },
    Case { name: "standalone", loads: ONE_RUN, nodes: Some(1), ..CPU },
    Case { name: "proxy", loads: ONE_RUN, proxy: true, ..CPU },
    Case { name: "leader-kill", loads: ONE_RUN, lines: 10_000, radius: None, kills_leader: true, ..CPU },
];

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Paced => f.write_str("paced"),
            Self::Times(factor) => write!(f, "{factor}x"),
            Self::AtOnce => f.write_str("at-once"),
        }
    }
}
