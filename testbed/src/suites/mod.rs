//! Everything that is tested, in the order in which it runs.

pub mod bench;
pub mod cargo;
mod chart;
pub mod commands;
mod dependencies;
pub mod fuzz;
mod image;
mod install;
mod keeper;
mod kernel;
mod kubernetes;
pub mod lab;
mod monitoring;
pub mod nics;
mod package;
pub mod parallel;
pub mod protoc;
pub mod purity;
pub mod radius;
pub mod realclient;
pub mod rooms;
pub mod scenarios;
pub mod unit;

use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, OnceLock};
use std::thread::{self, JoinHandle};

use unit::TestRun;

use crate::kubernetes::Place;
use crate::{node_program, toolchain};

/// One kind of test.
#[derive(Debug)]
pub struct Suite {
    pub name: &'static str,
    pub about: &'static str,
    pub run: fn(&Context) -> Outcome,
}

/// The suite that needs a cluster: it runs where one is given.
pub const KUBERNETES: &str = "kubernetes";

/// All suites.
pub const ALL: &[Suite] = &[
    Suite {
        name: "fmt",
        about: "source code formatting (rustfmt)",
        run: cargo::fmt,
    },
    Suite {
        name: "purity",
        about: "architecture rules: no I/O in pure crates, unsafe code, module dependencies",
        run: purity::run,
    },
    Suite {
        name: "clippy",
        about: "lints (clippy)",
        run: cargo::clippy,
    },
    Suite {
        name: "dependencies",
        about: "dependency licences and duplicate crates",
        run: dependencies::run,
    },
    Suite {
        name: "unit",
        about: "unit and integration tests of all crates",
        run: unit::run,
    },
    Suite {
        name: "kernel",
        about: "the fast path on the Debian 12 kernel, in an emulated machine",
        run: kernel::run,
    },
    Suite {
        name: "scenarios",
        about: "testbed/scenarios.md matches the tests",
        run: scenarios::run,
    },
    Suite {
        name: "no-protoc",
        about: "the build works without protoc",
        run: protoc::run,
    },
    Suite {
        name: "lab",
        about: "self-test of the lab, with a known LNS in place of Holdfast",
        run: lab::run,
    },
    Suite {
        name: "realclient",
        about: "xl2tpd and pppd against Holdfast",
        run: realclient::run,
    },
    Suite {
        name: "radius",
        about: "RADIUS against FreeRADIUS and against a misbehaving server",
        run: radius::run,
    },
    Suite {
        name: "monitoring",
        about: "the alerts and the dashboard match the exported metrics",
        run: monitoring::run_all,
    },
    Suite {
        name: "install",
        about: "cargo install --git, without a checkout",
        run: install::run_all,
    },
    Suite {
        name: "package",
        about: "the Debian package on a fresh Debian 12 with systemd, from install to purge",
        run: package::run,
    },
    Suite {
        name: "image",
        about: "the container image under runc, with a read-only root and a non-root user",
        run: image::run,
    },
    Suite {
        name: "chart",
        about: "the Helm chart: rendered manifests and error messages for invalid values",
        run: chart::run,
    },
    Suite {
        name: KUBERNETES,
        about: "the Helm chart on a real Kubernetes cluster: upgrade and pod loss with 200 sessions",
        run: kubernetes::run,
    },
    Suite {
        name: "demo",
        about: "the demo, with a standalone node and with a cluster",
        run: commands::demo,
    },
    Suite {
        name: "sim",
        about: "cluster simulation with a few hundred new seeds",
        run: commands::sim,
    },
    Suite {
        name: "restart",
        about: "repeated kills and restarts with 1,000 simulated sessions",
        run: commands::restart,
    },
    Suite {
        name: "keeper",
        about: "kill and upgrade while the fast path forwards; checks every packet and byte count",
        run: keeper::run,
    },
    Suite {
        name: "nics",
        about: "attaching the XDP program resets no link of a serving node; with --long, on emulated igb",
        run: nics::run,
    },
    Suite {
        name: "faults",
        about: "panics, hostile peers, disk errors and startup errors",
        run: commands::faults,
    },
    Suite {
        name: "chaos",
        about: "three nodes behind real routers: kills, partitions and power loss",
        run: commands::chaos,
    },
    Suite {
        name: "bench",
        about: "forwarding benchmarks (against l2tpns, and the fast path), with no pass threshold",
        run: bench::run,
    },
    Suite {
        name: "fuzz",
        about: "fuzzing of all decoders",
        run: fuzz::run,
    },
];

/// What suites share.
#[derive(Debug)]
pub struct Context {
    /// The folder of the workspace's `Cargo.toml`.
    pub workspace: PathBuf,
    /// What the name of a laboratory test has to contain.
    pub filter: String,
    /// All scenarios and more seeds, instead of one scenario of each kind.
    pub long: bool,
    /// Where the chart may be installed.
    pub kubernetes: Place,
    test_run: OnceLock<TestRun>,
    node: OnceLock<Result<PathBuf, String>>,
    fuzz_targets: OnceLock<Result<PathBuf, String>>,
    /// Builds them beside other suites.
    builder: Mutex<Option<JoinHandle<Result<PathBuf, String>>>>,
}

impl Context {
    pub fn new(filter: String, long: bool, kubernetes: Place) -> Self {
        Self {
            workspace: toolchain::workspace().to_path_buf(),
            filter,
            long,
            kubernetes,
            test_run: OnceLock::new(),
            node: OnceLock::new(),
            fuzz_targets: OnceLock::new(),
            builder: Mutex::new(None),
        }
    }

    /// Begins to build the fuzz targets, which takes minutes, while other suites mostly wait for clocks.
    pub fn begin_fuzz_targets(&self) {
        let workspace = self.workspace.clone();
        *self.lock_builder() = Some(thread::spawn(move || fuzz::build(&workspace)));
    }

    /// The folder of the fuzz targets, once they are built.
    pub fn fuzz_targets(&self) -> &Result<PathBuf, String> {
        self.fuzz_targets.get_or_init(|| {
            let builder = self.lock_builder().take();
            builder.map_or_else(
                || fuzz::build(&self.workspace),
                |builder| {
                    builder
                        .join()
                        .unwrap_or_else(|_| Err("the build panicked".to_owned()))
                },
            )
        })
    }

    /// Waits until nothing is built beside a suite any more: for one that measures.
    pub fn until_quiet(&self) {
        let is_building = self.lock_builder().is_some();
        if is_building {
            let _ = self.fuzz_targets(); // What became of it is told by the suite that needs them.
        }
    }

    fn lock_builder(&self) -> MutexGuard<'_, Option<JoinHandle<Result<PathBuf, String>>>> {
        self.builder.lock().expect("no panic while the builder is locked")
    }

    /// The result of `cargo test`, which runs once for all who ask.
    pub fn test_run(&self) -> &TestRun {
        self.test_run.get_or_init(|| unit::run_tests(&self.workspace))
    }

    /// Runs a suite with the `holdfast` program, which is built once for all and before any time limit begins.
    pub fn with_node(&self, suite: impl FnOnce(&Path) -> Outcome) -> Outcome {
        let built = self
            .node
            .get_or_init(|| node_program::find_or_build(None).map_err(|error| error.to_string()));
        match built {
            Ok(program) => suite(program),
            Err(error) => Outcome::single("build of holdfast", Err(error.clone())),
        }
    }
}

/// What a suite found.
#[derive(Debug, Default)]
pub struct Outcome {
    pub passed: usize,
    pub failures: Vec<Failure>,
}

/// A test that failed, with all that helps to see why.
#[derive(Debug)]
pub struct Failure {
    pub name: String,
    pub output: String,
}

impl Outcome {
    /// The outcome of a suite that is one test.
    pub fn single(name: &str, result: Result<(), String>) -> Self {
        let mut outcome = Self::default();
        outcome.add(name, result);
        outcome
    }

    /// Adds what another part of the suite found.
    pub fn merge(&mut self, other: Outcome) {
        self.passed += other.passed;
        self.failures.extend(other.failures);
    }

    /// Counts one more test.
    pub fn add(&mut self, name: &str, result: Result<(), String>) {
        match result {
            Ok(()) => self.passed += 1,
            Err(output) => self.failures.push(Failure {
                name: name.to_owned(),
                output,
            }),
        }
    }
}
