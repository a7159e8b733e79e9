//! The `demo` command: subscribers dial in, a node is killed with -9, and no session is lost.
//!
//! As root, the demo runs three nodes behind an anycast address ([`cluster`]). Otherwise, or on request, it
//! runs one node ([`standalone`]). [`console`] shows the web console instead.

mod canvas;
mod cluster;
mod console;
mod screen;
mod standalone;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use holdfast_host::apt::install_missing;
use holdfast_host::daemon::{build, build_command};
use holdfast_host::toolchain::current_profile;
use holdfast_lab::cleanup;

use screen::TimestampedPrinter;

/// Run a demo: kill a node while simulated subscribers are online
///
/// As root, the demo shows a failover in a three-node cluster. Without root, it kills and restarts a
/// standalone node.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Use a standalone node instead of a three-node cluster; does not need root
    #[arg(long)]
    one: bool,
    /// Number of subscribers [default: 200 for the cluster, 20 for a standalone node]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    sessions: Option<u32>,
    /// How long to ping before the kill and after the restart, in seconds
    #[arg(long, default_value_t = 4)]
    seconds: u64,
    /// How long the killed node stays down, in seconds
    #[arg(long, default_value_t = 2)]
    dead: u64,
    /// How long two of the three nodes stay down at the end, in seconds; a LAC waits 31 seconds for a reply
    #[arg(long, default_value_t = 35, conflicts_with_all = ["one", "keep", "console"], value_parser = clap::value_parser!(u64).range(..=500))]
    outage: u64,
    /// Use a standalone node and leave it running, so that you can connect your own LAC
    #[arg(long)]
    keep: bool,
    /// Run three nodes with lively subscribers until Ctrl-C, to try the web console; does not need root
    #[arg(long, conflicts_with_all = ["one", "sessions", "keep", "dead", "seconds"])]
    console: bool,
    /// With --console, stop after this many seconds
    #[arg(long, value_name = "SECONDS", requires = "console")]
    stop_after: Option<u64>,
    /// Path of the `holdfast` binary [default: build it from this workspace]
    #[arg(long)]
    program: Option<PathBuf>,
}

/// Parameters of the standalone and cluster demos.
#[derive(Clone, Copy, Debug)]
struct DemoParams {
    sessions: Option<u32>,
    /// How long traffic is shown before the kill, and again after the restart.
    watched: Duration,
    dead: Duration,
    /// How long the cluster has no quorum.
    outage: Duration,
}

impl Options {
    /// Runs the demo. Exits with code 1 if a subscriber noticed more than a pause in traffic.
    ///
    /// `packages` selects the packages for the build of the daemon. It must give the features that the
    /// calling program was built with, or cargo compiles the dependencies again.
    pub fn run(self, packages: &[&str]) -> Result<ExitCode, Box<dyn std::error::Error>> {
        let screen = TimestampedPrinter::new();
        let setting = DemoParams {
            sessions: self.sessions,
            watched: Duration::from_secs(self.seconds),
            outage: Duration::from_secs(self.outage),
            dead: Duration::from_secs(self.dead),
        };
        let privileged = nix::unistd::Uid::effective().is_root();
        let standalone = self.one || self.keep || self.console || !privileged;
        if standalone {
            cleanup::install()?;
        } else {
            cleanup::install_for_namespaces()?;
            install_missing(holdfast_lab::cluster::CHAOS_PROGRAMS)?;
        }
        if !privileged && !self.console {
            screen.print_message(
                "using a standalone node; run as root to see a failover in a three-node cluster",
            );
        }
        let program = match &self.program {
            Some(program) => program.canonicalize()?,
            None => {
                screen.print_message("building holdfast");
                build(&mut build_command(&current_profile(), packages))?
            }
        };
        let unnoticed = if self.console {
            console::run_demo(&program, self.stop_after.map(Duration::from_secs), &screen)?
        } else if standalone {
            standalone::run_demo(&setting, &program, self.keep, screen)?
        } else {
            cluster::run_demo(&setting, &program, screen).map_err(|error| {
                format!("{error}\n(`demo --one` uses a standalone node and needs no network namespaces)")
            })?
        };
        Ok(if unnoticed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}
