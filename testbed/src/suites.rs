//! The list of all suites that the test command runs.

pub(crate) mod attacks;
mod bench;
mod bonding;
pub(crate) mod cargo;
mod chart;
pub mod commands;
mod dependencies;
mod image;
mod install;
mod intercepts;
pub(crate) mod ipsec;
mod keeper;
mod kernel;
mod kubernetes;
mod l2tpv3;
pub(crate) mod lab;
mod monitoring;
pub(crate) mod nics;
mod package;
pub(crate) mod parallel;
pub(crate) mod protoc;
pub mod radius;
mod rates;
pub(crate) mod realclient;
pub mod scenarios;
mod sql;
pub(crate) mod unit;
pub(crate) mod vrf;

mod context;
mod outcome;

pub(crate) use context::TestRunContext;
pub(crate) use outcome::{FailedTest, SuiteOutcome};

/// A test suite and its scheduling constraints.
#[derive(Debug)]
pub(crate) struct Suite {
    pub name: &'static str,
    pub about: &'static str,
    pub load: MachineUsage,
    /// A suite whose results this one uses. If that suite does not run, this one produces them.
    pub after: Option<&'static str>,
    pub run: fn(&TestRunContext) -> SuiteOutcome,
}

/// How a suite uses the machine, which decides what may run beside it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MachineUsage {
    /// It needs CPU time, but not at any particular moment, so it runs at the lowest priority.
    Computes,
    /// It mostly waits for the timers of real processes.
    Waits,
    /// It saturates the machine at normal priority, so no suite that waits runs beside it.
    Measures,
}

/// The suites that run only with `--ci` or `--long`, or if `--only` names them.
pub(crate) const ONLY_IN_CI: &[&str] = &[
    "fmt",
    "clippy",
    "kernel",
    "no-protoc",
    "install",
    "chart",
    "scenarios",
    "package",
    "nics",
    "vrf",
    "lab",
    "monitoring",
    "image",
    "kubernetes",
];

/// The suites that run only with `--long`, or if `--only` names them.
pub(crate) const ONLY_IN_LONG: [&str; 3] = ["rates", "bonding", "bench"];

/// The suites that an ordinary user can run. `unit` and `faults` then list the tests that they leave out.
pub(crate) const WITHOUT_ROOT: &[&str] =
    &["fmt", "dependencies", "build", "clippy", "sim", "fuzz", "unit", "faults", "restart", "demo"];

/// All suites, in the order in which they start. Of those that wait, the longest come first, so that all end
/// at about the same time.
pub(crate) const ALL: &[Suite] = &[
    Suite {
        name: "fmt",
        about: "source code formatting (rustfmt)",
        load: MachineUsage::Computes,
        after: None,
        run: cargo::fmt,
    },
    Suite {
        name: "dependencies",
        about: "dependency licences and duplicate crates",
        load: MachineUsage::Computes,
        after: None,
        run: dependencies::run,
    },
    Suite {
        name: "build",
        about: "the tests of all crates build, and the examples in their documentation run",
        load: MachineUsage::Computes,
        after: None,
        run: unit::build_suite,
    },
    Suite {
        name: "clippy",
        about: "lints (clippy)",
        load: MachineUsage::Computes,
        after: None,
        run: cargo::clippy,
    },
    Suite {
        name: "kernel",
        about: "the fast path on the Debian 12 kernel, in an emulated machine",
        load: MachineUsage::Computes,
        after: Some("build"),
        run: kernel::run,
    },
    Suite {
        name: "no-protoc",
        about: "the build works without protoc",
        load: MachineUsage::Computes,
        after: None,
        run: protoc::run,
    },
    Suite {
        name: "install",
        about: "the repository has all that a build needs; with --long, cargo install --git",
        load: MachineUsage::Computes,
        after: None,
        run: install::run_all,
    },
    Suite {
        name: "sim",
        about: "cluster simulation in virtual time; with --long, new seeds",
        load: MachineUsage::Computes,
        after: None,
        run: commands::sim,
    },
    Suite {
        name: "fuzz",
        about: "fuzzing of all decoders; with --long, also with libFuzzer",
        load: MachineUsage::Computes,
        after: None,
        run: crate::fuzz::run,
    },
    Suite {
        name: "chart",
        about: "the Helm chart: rendered manifests and error messages for invalid values",
        load: MachineUsage::Computes,
        after: None,
        run: chart::run,
    },
    Suite {
        name: "scenarios",
        about: "testbed/scenarios.md matches the tests",
        load: MachineUsage::Computes,
        after: Some("unit"),
        run: scenarios::run,
    },
    Suite {
        name: "unit",
        about: "unit and integration tests of all crates",
        load: MachineUsage::Waits,
        after: Some("build"),
        run: unit::run,
    },
    Suite {
        name: "radius",
        about: "RADIUS against FreeRADIUS and against a misbehaving server",
        load: MachineUsage::Waits,
        after: None,
        run: radius::run,
    },
    Suite {
        name: "chaos",
        about: "three nodes behind real routers: a kill, a partition and power loss; more with --ci",
        load: MachineUsage::Waits,
        after: None,
        run: commands::chaos,
    },
    Suite {
        name: "realclient",
        about: "xl2tpd and pppd against Holdfast",
        load: MachineUsage::Waits,
        after: None,
        run: realclient::run,
    },
    Suite {
        name: "ipsec",
        about: "L2TP/IPsec with strongSwan and Libreswan",
        load: MachineUsage::Waits,
        after: None,
        run: ipsec::run,
    },
    Suite {
        name: "faults",
        about: "panics, hostile peers, disk errors and startup errors",
        load: MachineUsage::Waits,
        after: None,
        run: commands::faults,
    },
    Suite {
        name: "keeper",
        about: "kill and upgrade while the fast path forwards; checks every packet and byte count",
        load: MachineUsage::Waits,
        after: None,
        run: keeper::run,
    },
    Suite {
        name: "package",
        about: "the contents of the Debian package; with --long, from install to purge on a fresh Debian",
        load: MachineUsage::Waits,
        after: None,
        run: package::run,
    },
    Suite {
        name: "restart",
        about: "repeated kills and restarts with 1,000 simulated sessions",
        load: MachineUsage::Waits,
        after: None,
        run: commands::restart,
    },
    Suite {
        name: "l2tpv3",
        about: "L2TPv3 between two nodes, against QEMU and SoftEther, and with tshark to verify the digests",
        load: MachineUsage::Waits,
        after: None,
        run: l2tpv3::run,
    },
    Suite {
        name: "nics",
        about: "attaching the XDP program resets no link of a serving node; with --long, on emulated igb",
        load: MachineUsage::Waits,
        after: None,
        run: nics::run,
    },
    Suite {
        name: "attacks",
        about: "a flood is reported, and BIRD and FRR discard a blackholed address with the files of setup",
        load: MachineUsage::Waits,
        after: None,
        run: attacks::run,
    },
    Suite {
        name: "intercepts",
        about: "orders from FreeRADIUS and operators copy exactly the target's packets, on both paths",
        load: MachineUsage::Waits,
        after: None,
        run: intercepts::run,
    },
    Suite {
        name: "vrf",
        about: "VRFs with equal addresses stay apart, with BIRD in an emulated machine; with --long, through faults",
        load: MachineUsage::Waits,
        after: None,
        run: vrf::run,
    },
    Suite {
        name: "sql",
        about: "the bills that stock FreeRADIUS stores in MariaDB; with --long, also through database outages",
        load: MachineUsage::Waits,
        after: None,
        run: sql::run,
    },
    Suite {
        name: "demo",
        about: "the demo, with a standalone node and with a cluster",
        load: MachineUsage::Waits,
        after: None,
        run: commands::demo,
    },
    Suite {
        name: "lab",
        about: "self-test of the lab, with a known LNS in place of Holdfast",
        load: MachineUsage::Waits,
        after: None,
        run: lab::run,
    },
    Suite {
        name: "monitoring",
        about: "the alerts and the dashboard match the exported metrics",
        load: MachineUsage::Waits,
        after: None,
        run: monitoring::run_all,
    },
    Suite {
        name: "image",
        about: "the container image under runc, with a read-only root and a non-root user",
        load: MachineUsage::Waits,
        after: None,
        run: image::run,
    },
    Suite {
        name: "rates",
        about: "with --long: three nodes hold TCP downloads to one rate limit, also during failures",
        load: MachineUsage::Measures,
        after: None,
        run: rates::run,
    },
    Suite {
        name: "bonding",
        about: "with --long: TCP downloads and a call over two bonded lines with different delays",
        load: MachineUsage::Measures,
        after: None,
        run: bonding::run,
    },
    Suite {
        name: "bench",
        about: "with --long: forwarding benchmarks (against l2tpns, and the fast path), with no pass threshold",
        load: MachineUsage::Measures,
        after: None,
        run: bench::run,
    },
    Suite {
        name: "kubernetes",
        about: "the Helm chart on a real Kubernetes cluster: upgrade and pod loss with 200 sessions",
        load: MachineUsage::Measures,
        after: None,
        run: kubernetes::run,
    },
];
