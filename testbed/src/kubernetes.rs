//! The `kubernetes` command: tests that operations on the Helm chart in a real cluster do not disturb
//! subscribers.
//!
//! ```text
//!   IspNetwork ──────── a router that peers with the members over BGP, with LACs and a core behind it
//!   HelmRelease ─────── the chart, installed, upgraded and rolled back only through Helm
//!   HelmChartFixture ── both, plus measurements of what subscribers see during an operation
//! ```
//!
//! The command destroys Kubernetes nodes. It therefore starts a cluster of its own unless it is given a context, and
//! uses only nodes with a special label.

mod fixture;
mod isp_network;
mod local_cluster;
mod release;
mod scenarios;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use holdfast_host::apt::install_missing;
use holdfast_host::{Error, Result};
use holdfast_lab::{cleanup, node_program};

use fixture::{HelmChartFixture, OperationResult};
use local_cluster::LocalCluster;
use release::HelmRelease;

/// Only nodes with this label are used.
pub(crate) const LABEL: &str = "holdfast.test/destroy=yes";

/// Options that select the Kubernetes cluster and supply the commands that depend on its environment.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct KubernetesAccessOptions {
    /// Context in the kubeconfig; nodes labelled holdfast.test/destroy=yes are drained and destroyed [default: start
    /// a cluster on this host]
    #[arg(long, value_name = "NAME")]
    pub context: Option<String>,
    /// Prefix that runs a command as root on a router between the nodes; empty if this host is the router
    #[arg(long, value_name = "COMMAND", default_value = "", requires = "context")]
    pub router: String,
    /// Command that loads an image archive on all nodes; the file name is appended
    #[arg(long, value_name = "COMMAND", default_value = "kind load image-archive", requires = "context")]
    pub load: String,
    /// Storage class of the members' volumes; empty for the default storage class
    #[arg(long, value_name = "NAME", default_value = "", requires = "context")]
    pub storage_class: String,
    /// Command that permanently destroys a node; the node name is appended
    ///
    /// Without this option, no node is destroyed.
    #[arg(long, value_name = "COMMAND", requires = "context")]
    pub destroy: Option<String>,
    /// Prefix for Helm and kubectl.
    #[arg(skip)]
    client: String,
}

/// Options of `kubernetes`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Scenarios to run; see `--list` [default: all]
    #[arg(value_name = "SCENARIO")]
    scenario: Vec<String>,
    /// List the scenarios and exit
    #[arg(long)]
    list: bool,
    #[command(flatten)]
    place: KubernetesAccessOptions,
    /// Number of sessions
    #[arg(long, default_value_t = 200)]
    sessions: u32,
    /// Path of the `holdfast` binary [default: build it from this workspace]
    #[arg(long)]
    program: Option<PathBuf>,
    /// Binary of the previous release; install that release first, and test the upgrade and its rollback
    #[arg(long, value_name = "PROGRAM")]
    previous: Option<PathBuf>,
}

impl Options {
    /// Runs the scenarios in sequence. The exit code is 1 if a session was lost or renegotiated.
    pub fn run(self) -> std::result::Result<ExitCode, Box<dyn std::error::Error>> {
        if self.list {
            for scenario in scenarios::ALL {
                println!("{:<14} {}", scenario.name, scenario.about);
            }
            return Ok(ExitCode::SUCCESS);
        }
        cleanup::install_for_namespaces()?;
        let program = node_program::find_or_build(self.program.as_deref())?;
        let seen =
            run_scenarios(&self.place, &program, self.previous.as_deref(), self.sessions, &self.scenario)?;
        print!("{}", table(&seen));
        Ok(match seen.iter().all(OperationResult::is_undisturbed) {
            true => ExitCode::SUCCESS,
            false => ExitCode::FAILURE,
        })
    }
}

/// Installs the chart and runs the named scenarios, or all of them if `names` is empty.
pub(crate) fn run_scenarios(
    access: &KubernetesAccessOptions,
    program: &Path,
    previous: Option<&Path>,
    sessions: u32,
    names: &[String],
) -> Result<Vec<OperationResult>> {
    let chosen = scenarios::named(names).map_err(Error::unmet)?;
    let nodes = chosen.iter().map(|scenario| scenario.nodes).max().unwrap_or(3);
    let local = access.context.is_none().then(|| LocalCluster::start(nodes)).transpose()?;
    let access = local.as_ref().map_or(access, |(_, access)| access);
    install_missing(&[("bird", "bird2"), ("ip", "iproute2")])?;
    let release = HelmRelease::prepare(access, program, previous)?;
    release.expect_nodes(nodes.into())?;
    let mut fixture = HelmChartFixture::open(release, access, sessions)?;
    if previous.is_some() {
        scenarios::upgrade_from_previous_release(&mut fixture)?;
    }
    for scenario in chosen {
        println!("{}: {}", scenario.name, scenario.about);
        (scenario.play)(&mut fixture)?;
    }
    Ok(fixture.close())
}

/// Formats the results as the Markdown table in the manual.
pub fn table(seen: &[OperationResult]) -> String {
    let mut text =
        "| Operation | Sessions lost | Renegotiated | Longest gap | Duration |\n|---|---|---|---|---|\n"
            .to_owned();
    for one in seen {
        text += &format!(
            "| {} | {} | {} | {:.0} ms | {:.0} s |\n",
            one.what, one.lost, one.renegotiated, one.longest_gap_ms, one.seconds
        );
    }
    text
}
