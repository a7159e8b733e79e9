//! The `chaos` command: injects faults into real nodes behind real routers in network namespaces, and checks
//! what LACs and subscribers observe.
//!
//! ```text
//!   ChaosFixture ── Simulator   LACs and subscribers in their own namespace; their view decides the result
//!     └──────────── ChaosLab    routers, nodes, core
//!                    ├── Node   the `holdfast` process, its BIRD, its namespace
//!                    └── mesh   the network between the nodes, with loss, delay and partitions
//! ```
//!
//! A scenario injects one fault at a time, and the simulator measures from a mark that is set before each
//! fault. Scenarios share a lab and must leave it healthy. Times are reported but never asserted.
//!
//! Every tunnel must take a new call during each fault and at the end, unless the scenario names an excuse.

mod intruder;
mod new_lacs;
mod scenarios;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use holdfast_host::apt::install_missing;
use holdfast_lab::caller::v3::Transport;
use holdfast_lab::cluster::CHAOS_PROGRAMS;
use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::fixture::{ChaosFixture, FAST_INTERVAL_MS, ROUNDS, SOAK_SECONDS, ScenarioParams};
use holdfast_lab::cluster::router::{RouterSetup, RoutingDaemon};
use holdfast_lab::cluster::scenario_result::{self, ScenarioResult, Summary};
use holdfast_lab::cluster::topology::{ChaosLab, ChaosLabSettings};
use holdfast_lab::image::Image;
use holdfast_lab::{cleanup, node_program};

use scenarios::soak;

pub(crate) use scenarios::{LabRequirement, Scenario};

/// Programs and packages required to build the virtual machine image with xl2tpd and pppd.
const CLIENT_IMAGE_PROGRAMS: &[(&str, &str)] =
    &[("dpkg-deb", "dpkg"), ("tar", "tar"), ("chroot", "coreutils")];

/// Two serving nodes plus the witness, which only votes in Raft.
const NODES_WITH_WITNESS: u8 = 3;

/// Options of `chaos`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Scenarios to run; see `--list`
    #[arg(value_name = "SCENARIO", required_unless_present_any = ["list", "all"])]
    scenario: Vec<String>,
    /// List the scenarios and exit
    #[arg(long)]
    list: bool,
    /// Run all scenarios except `soak`
    #[arg(long, conflicts_with = "scenario")]
    all: bool,
    /// Random seed, to reproduce an earlier run [default: a new seed]
    #[arg(long)]
    seed: Option<u64>,
    /// Print the result as one JSON object on the last line
    #[arg(long)]
    json: bool,
    /// Number of sessions
    #[arg(long, default_value_t = 1000)]
    sessions: u32,
    /// Number of tunnels
    #[arg(long, default_value_t = 20)]
    tunnels: u32,
    /// Number of nodes; with 1, the standalone node is restarted right after each kill
    #[arg(long, default_value_t = 3)]
    nodes: u8,
    /// BFD interval in milliseconds; the detection multiplier is 3
    #[arg(long, default_value_t = 100)]
    bfd_ms: u32,
    /// Routing daemon on the two routers
    #[arg(long, value_enum, default_value_t)]
    routers: RoutingDaemon,
    /// Number of random failures in the `links` scenario
    #[arg(long, default_value_t = ROUNDS)]
    rounds: u32,
    /// Duration of the `soak` scenario
    #[arg(long, value_name = "SECONDS", default_value_t = SOAK_SECONDS)]
    duration: u64,
    /// Ping interval of the sessions that measure data gaps, in milliseconds; always 10 with RADIUS
    #[arg(long, default_value_t = FAST_INTERVAL_MS, value_parser = clap::value_parser!(u64).range(1..=1000))]
    ping_ms: u64,
    /// Check that the scenarios can fail: `power` also erases the disks, and the survivors of `kill-owner` refuse calls
    #[arg(long)]
    sabotage: bool,
    /// Make the LACs require sequence numbers in data messages
    #[arg(long)]
    sequencing: bool,
    /// Require MPPE in the scenarios that need no special configuration
    #[arg(long)]
    mppe: bool,
    /// Make the LACs and the sites use L2TPv3 in the scenarios that need no special configuration
    #[arg(long, value_name = "TRANSPORT", conflicts_with = "mppe")]
    l2tpv3: Option<Transport>,
    /// Do not start the real client (a virtual machine with xl2tpd and pppd)
    #[arg(long)]
    without_client: bool,
    /// Path of the `holdfast` binary [default: build it from this workspace]
    #[arg(long)]
    program: Option<PathBuf>,
    /// Path of the binary from which a scenario upgrades [default: build it from the Git history]
    #[arg(long)]
    previous: Option<PathBuf>,
}

impl Options {
    /// Runs the scenarios in sequence. The exit code is 1 if a subscriber saw anything worse than a traffic
    /// gap.
    pub fn run(self) -> std::result::Result<ExitCode, Box<dyn std::error::Error>> {
        if self.list {
            for scenario in scenarios::ALL {
                println!("{:<18} {}", scenario.name, scenario.about);
            }
            return Ok(ExitCode::SUCCESS);
        }
        let chosen = self.chosen()?;
        prepare()?;
        let program = node_program::find_or_build(self.program.as_deref())?;
        let image = if self.without_client {
            None
        } else {
            install_missing(CLIENT_IMAGE_PROGRAMS)?;
            Some(Image::prepare()?)
        };
        let seed = self.seed.unwrap_or_else(rand::random);
        let setting = ScenarioParams {
            sessions: self.sessions,
            tunnels: self.tunnels,
            seed,
            sabotage: self.sabotage,
            sequencing: self.sequencing,
        };
        let mut verdicts = Vec::new();
        let kinds = chosen.iter().map(|scenario| scenario.needs.lab());
        for kind in std::collections::BTreeSet::from_iter(kinds) {
            let fit: Vec<_> =
                chosen.iter().filter(|scenario| scenario.needs.lab() == kind).copied().collect();
            let setting = match kind {
                LabRequirement::Radius | LabRequirement::RollbackTo(_) => setting.small(),
                _ => setting,
            };
            let (first, next) = self.programs(kind, &program)?;
            let bed = self.lab_settings(kind, seed, &first, next.as_deref());
            let routers =
                RouterSetup { program: self.routers, unlinked: kind == LabRequirement::SplitRouters };
            let mut fixture =
                ChaosFixture::open(ChaosLab::build_with_routers(&bed, routers)?, setting, image.clone())?;
            fixture.fast_ping_ms = self.ping_ms;
            fixture.rounds = self.rounds;
            fixture.duration = Duration::from_secs(self.duration);
            verdicts.extend(run_scenarios(&mut fixture, &fit)?);
        }
        if verdicts.len() > 1 {
            print!("{}", scenario_result::table(&verdicts));
        }
        if self.json {
            println!("{}", json(&verdicts)?);
        }
        let passed = verdicts.iter().all(ScenarioResult::passed);
        Ok(if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    /// Returns the binary with which the nodes start, and the one to which they are upgraded.
    fn programs(&self, kind: LabRequirement, current: &Path) -> std::io::Result<(PathBuf, Option<PathBuf>)> {
        let current = current.to_owned();
        Ok(match (kind, &self.previous) {
            (LabRequirement::RollbackTo(_) | LabRequirement::PreviousPair, Some(previous)) => {
                (previous.canonicalize()?, Some(current))
            }
            (LabRequirement::PreviousPair, None) => {
                (node_program::build_release(node_program::PREVIOUS_RELEASE)?, Some(current))
            }
            (LabRequirement::RollbackTo(commit), None) => {
                // The scenario needs this release too, and must not build it while its cluster runs.
                node_program::build_release(node_program::PREVIOUS_RELEASE)?;
                (node_program::build_release(commit)?, Some(current))
            }
            (LabRequirement::Upgrade, _) => {
                println!(
                    "building a simulated later release, with one more field and a higher session table version"
                );
                (current, Some(node_program::build_next()?))
            }
            _ => (current, None),
        })
    }

    fn lab_settings(
        &self,
        kind: LabRequirement,
        seed: u64,
        program: &Path,
        next_program: Option<&Path>,
    ) -> ChaosLabSettings {
        let witness = kind == LabRequirement::Witness;
        ChaosLabSettings {
            program: program.to_owned(),
            next_program: next_program.map(Path::to_owned),
            nodes: match kind {
                LabRequirement::Witness => NODES_WITH_WITNESS,
                LabRequirement::Pair | LabRequirement::PreviousPair => 2,
                _ => self.nodes,
            },
            witness,
            bfd_ms: self.bfd_ms,
            radius: matches!(kind, LabRequirement::Radius | LabRequirement::RollbackTo(_)),
            switched: kind == LabRequirement::NextLns,
            ipsec: kind == LabRequirement::Ipsec,
            mppe: kind == LabRequirement::Mppe || (self.mppe && kind == LabRequirement::Cluster),
            l2tpv3: match kind {
                LabRequirement::L2tpv3 | LabRequirement::RollbackTo(_) => self.l2tpv3.or(Some(Transport::Ip)),
                _ => self.l2tpv3.filter(|_| matches!(kind, LabRequirement::Cluster | LabRequirement::Radius)),
            },
            rate_limits: kind == LabRequirement::Cluster,
            sites: true,
            seed,
            ..ChaosLabSettings::default()
        }
    }

    fn chosen(&self) -> std::result::Result<Vec<Scenario>, String> {
        let fits = |scenario: &&Scenario| self.nodes > 1 || scenario.needs == LabRequirement::Anything;
        if self.all {
            return Ok(all_but_soak().filter(fits).copied().collect());
        }
        let find = |name: &String| {
            let known = scenarios::ALL.iter().find(|scenario| scenario.name == *name);
            let known = known.ok_or_else(|| format!("unknown scenario {name}; see --list"))?;
            let fitting = Some(*known).filter(|scenario| fits(&scenario));
            fitting.ok_or_else(|| format!("{name} needs more than one node"))
        };
        self.scenario.iter().map(find).collect()
    }
}

fn all_but_soak() -> impl Iterator<Item = &'static Scenario> {
    scenarios::ALL.iter().filter(|scenario| scenario.name != soak::NAME)
}

/// The names of all scenarios except the long-running soak test.
pub(crate) fn scenario_names() -> impl Iterator<Item = &'static str> {
    all_but_soak().map(|scenario| scenario.name)
}

/// Prepares the host for a [`ChaosLab`].
///
/// # Errors
/// The process is not root, or a package cannot be installed.
pub fn prepare() -> std::result::Result<(), Box<dyn std::error::Error>> {
    if !nix::unistd::Uid::effective().is_root() {
        return Err("the lab uses network namespaces; run this command as root".into());
    }
    cleanup::install_for_namespaces()?;
    install_missing(CHAOS_PROGRAMS)?;
    Ok(())
}

/// Runs scenarios on one fixture and prints a result line for each.
pub(crate) fn run_scenarios(fixture: &mut ChaosFixture, chosen: &[Scenario]) -> Result<Vec<ScenarioResult>> {
    let mut verdicts = Vec::new();
    for scenario in chosen {
        fixture.begin()?;
        let outcome = (scenario.play)(fixture).and_then(|()| {
            let summary = fixture.check_forwarding();
            fixture.note(summary);
            fixture.end_excuse()?;
            fixture.finish_calls()
        });
        let broken = outcome.is_err();
        let mut verdict = fixture.finish(scenario.name, outcome)?;
        // After an error, try to restore the lab for the next scenario.
        let restore_error = broken.then(|| fixture.restore().err()).flatten();
        if let Some(error) = &restore_error {
            verdict.broken.push(format!("cannot restore the lab, so the run stops: {error}"));
        }
        println!("{verdict}");
        verdicts.push(verdict);
        if restore_error.is_some() {
            break;
        }
    }
    Ok(verdicts)
}

/// Serializes a single result as it is, and several results as a summary.
fn json(verdicts: &[ScenarioResult]) -> serde_json::Result<String> {
    match verdicts {
        [verdict] => serde_json::to_string(verdict),
        several => serde_json::to_string(&Summary::of(several)),
    }
}
