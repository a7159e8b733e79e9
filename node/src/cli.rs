//! The command line: the arguments of each subcommand, and the exit codes.
//!
//! Exit code 0 means success, 1 a failure, and 2 an error in the command line or the configuration.

mod address_history;
mod blackhole;
mod call;
mod cluster;
mod disconnect;
mod events;
mod export_and_forget;
mod intercept;
mod keeper;
mod kubernetes;
mod lacs;
mod output;
mod password_input;
mod pools;
mod problems;
mod pseudowires;
mod radius;
mod reload;
mod request;
mod run;
mod sessions;
mod setup;
mod shutdown;
mod sites;
mod socket_selection;
mod status;
mod support_bundle;
mod trace;
mod tunnels;
mod verify;
mod why;

use std::num::NonZeroU16;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use holdfast_api::ClientError;
use holdfast_api::frontend::human;
use holdfast_config::{Config, LoadError, STANDARD_FILE};
use holdfast_members::peers::credentials;
use holdfast_telemetry::names;

/// The exit codes for errors. See [`CliError::exit_code`].
const EXIT_FAILURE: u8 = 1;
const EXIT_USAGE: u8 = 2;

const GETTING_STARTED_HELP: &str = "\
Try Holdfast without a configuration file:
  holdfast run --dev

Create a configuration file, edit it, check it, and start the daemon:
  holdfast init /etc/holdfast/holdfast.toml
  holdfast check
  holdfast run

Set up a cluster:
  holdfast setup";

/// Holdfast is a high-availability L2TP Network Server (LNS): sessions survive restarts and node failures
#[derive(Debug, Parser)]
#[command(name = "holdfast", version, after_help = GETTING_STARTED_HELP)]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the LNS daemon in the foreground
    ///
    /// The daemon logs to standard error. It runs until it receives SIGTERM, SIGINT or `holdfast shutdown`.
    Run(RunArgs),
    /// Create all files for a new cluster, and the settings for its routers and RADIUS servers
    ///
    /// In a terminal, the command asks for what the flags leave open. It needs no privileges, and changes no host.
    Setup(Box<setup::new_cluster::SetupArgs>),
    /// Make this host a member: install an archive of `holdfast setup`, configure BIRD and start the service
    ///
    /// The command needs root, and the packages holdfast and bird2. It overwrites no configuration, secret or data.
    Install {
        /// This member's archive, or - for standard input
        archive: PathBuf,
    },
    /// Test the BGP, BFD, MTU, RADIUS servers, cluster port and clock of every member
    ///
    /// Each RADIUS server gets a login that it should reject. The exit code is 1 if a check fails.
    Verify(verify::VerifyArgs),
    /// Create a commented configuration file with random secrets
    Init {
        /// File to create; an existing file is never overwritten
        #[arg(default_value = "holdfast.toml")]
        file: PathBuf,
    },
    /// Convert an l2tpns or accel-ppp configuration and list unsupported settings
    #[command(subcommand)]
    Import(setup::import::ImportCommand),
    /// Check a configuration file and report every error with its line number
    ///
    /// Beside a running node, the command also warns about what the file would do to its tunnels and sessions.
    Check {
        /// Configuration file to check
        #[arg(long, value_name = "FILE", default_value = STANDARD_FILE)]
        config: PathBuf,
        /// Check a file that is meant for another host
        ///
        /// Skips the checks that depend on this host, such as certificate files, the socket's group and the
        /// MTU. Files that contain secrets must still be readable.
        #[arg(long)]
        elsewhere: bool,
        /// List the settings that the previous release rejects
        ///
        /// Without this option, they are listed only on a node whose upgrade is not finalized.
        #[arg(long)]
        rollback: bool,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Place a test call to an LNS and report whether it works
    ///
    /// The command acts as a LAC with one subscriber. It opens a tunnel and a session, authenticates, obtains
    /// an IPv4 address, sends pings and hangs up. It needs no privileges and no running node.
    Call(call::CallArgs),
    /// Test the configured RADIUS servers
    Radius(radius::RadiusArgs),
    /// Set up, inspect and manage a cluster
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Generate BIRD's configuration for the anycast address, or watch for a frozen daemon
    #[command(subcommand)]
    Anycast(AnycastCommand),
    /// Generate strongSwan's configuration for L2TP/IPsec
    #[command(subcommand)]
    Ipsec(setup::swanctl_config::IpsecCommand),
    /// Create an account for the console or a token for the HTTP API
    #[command(subcommand)]
    Account(setup::account::AccountCommand),
    /// Keep the fast path (XDP) forwarding while the daemon is down (normally started for you)
    ///
    /// The package runs the keeper as holdfast-keeper.service, and a node that you start manually starts its
    /// own keeper. If the node runs in a container, run the keeper in a second container with the same
    /// network namespace and user.
    Keeper(keeper::KeeperArgs),
    /// Show the node's state, address pools, RADIUS servers and warnings
    Status {
        /// Also show all counters and limits
        #[arg(long)]
        counters: bool,
        #[command(flatten)]
        node: NodeArgs,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// List the outages and other problems of the whole cluster
    Problems {
        #[command(flatten)]
        node: NodeArgs,
        #[command(flatten)]
        format: output::list::ListFormat,
    },
    /// List past problems, failovers, restarts, reloads, upgrades, operators' actions and mass disconnects
    ///
    /// Any node answers for the whole cluster, also without a quorum. Times are local. Problems that began
    /// earlier and lasted into the period are included.
    Events(events::EventsArgs),
    /// Dismiss a problem that will not end, such as the outage of a retired LAC
    ///
    /// The command applies to all members. New failures raise the problem again.
    Dismiss {
        /// Subject as listed by `holdfast problems`, or the host name or address of a LAC
        #[arg(value_parser = name_argument())]
        subject: String,
        /// Dismiss only the problem with this code
        #[arg(long)]
        code: Option<String>,
        #[command(flatten)]
        node: NodeArgs,
        #[command(flatten)]
        format: output::list::ListFormat,
    },
    /// Drop the downloads of a flooded address for a while, or list such addresses
    ///
    /// All nodes drop the packets, and announce a route that tells the routers to discard them.
    Blackhole(blackhole::BlackholeArgs),
    /// Copy a subscriber's packets to a mediation device, for a lawful intercept order
    #[command(subcommand)]
    Intercept(intercept::InterceptCommand),
    /// List L2TP tunnels
    Tunnels {
        #[command(flatten)]
        node: NodeArgs,
        #[command(flatten)]
        format: output::list::ListFormat,
    },
    /// List connected LACs with the recent loss, latency and throughput of their lines
    Lacs {
        #[command(flatten)]
        node: NodeArgs,
        #[command(flatten)]
        format: output::list::ListFormat,
    },
    /// Draw the loss, latency and throughput of all lines of a LAC
    Lac {
        /// Name of a [[lac]] section, or the host name or address of a LAC, or HOST@ADDRESS
        #[arg(value_parser = name_argument())]
        name: String,
        #[command(flatten)]
        period: output::graph::GraphPeriod,
        #[command(flatten)]
        node: NodeArgs,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// List site-to-site tunnels and their state
    Sites {
        #[command(flatten)]
        node: NodeArgs,
        #[command(flatten)]
        format: output::list::ListFormat,
    },
    /// List Ethernet pseudowires, and why any of them is down
    Pseudowires {
        #[command(flatten)]
        node: NodeArgs,
        #[command(flatten)]
        format: output::list::ListFormat,
    },
    /// List address and prefix pools and their usage
    Pools {
        #[command(flatten)]
        node: NodeArgs,
        #[command(flatten)]
        format: output::list::ListFormat,
    },
    /// List, search and sort sessions
    Sessions {
        #[command(flatten)]
        which: sessions::SessionListArgs,
        #[command(flatten)]
        node: NodeArgs,
        #[command(flatten)]
        format: output::list::ListFormat,
    },
    /// Show all details of one session, and the graph of its line
    Session {
        /// TUNNEL/SESSION as listed by `holdfast sessions`, or a search text that matches one session
        ///
        /// The search text is the same as for `holdfast sessions --find`.
        #[arg(value_parser = name_argument())]
        who: String,
        #[command(flatten)]
        period: output::graph::GraphPeriod,
        #[command(flatten)]
        node: NodeArgs,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Explain why a subscriber is offline, or what is wrong with the session
    Why {
        /// User name or part of it, calling number, circuit ID, remote ID, current or past address, LAC or
        /// site
        #[arg(value_parser = name_argument())]
        who: String,
        /// Show which subscriber had the address WHO at this time
        ///
        /// TIME is local unless it has an offset: 19:00, "2026-12-24 19:00:05", 2026-12-24T18:00:05Z, or @ and the
        /// seconds since 1970.
        #[arg(long, value_name = "TIME", value_parser = address_history::parse_time)]
        at: Option<u64>,
        #[command(flatten)]
        node: NodeArgs,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Show a subscriber's L2TP and PPP negotiation live, on all nodes
    Trace(trace::TraceArgs),
    /// Write an archive for a bug report, without secrets
    ///
    /// The archive has the versions, configuration, status, problems, counters and timeline, and facts about the
    /// kernel, NICs and BIRD, of all members that answer. The command needs no quorum, and collects what it can if
    /// the daemon is down.
    SupportBundle(support_bundle::SupportBundleArgs),
    /// Print the personal data stored about a user, as JSON
    Export {
        /// Full user name
        #[arg(value_parser = name_argument())]
        user: String,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Delete a user's call history and graphs on all nodes
    Forget {
        /// Full user name
        #[arg(value_parser = name_argument())]
        user: String,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        node: NodeArgs,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Disconnect a session, a tunnel, all sessions of a user or a LAC, or selected sessions
    Disconnect(disconnect::DisconnectArgs),
    /// Reload the configuration file (same as SIGHUP)
    Reload(reload::ReloadArgs),
    /// Stop the node; its sessions move to other nodes, or resume after a prompt restart
    ///
    /// A standalone node restores its sessions at the next start. A cluster member first hands its sessions
    /// over to the other members. The command returns when the daemon has exited.
    Shutdown {
        /// Disconnect all sessions and close all tunnels of this node first
        #[arg(long)]
        disconnect: bool,
        /// Wait until the cluster can run without this node, for a rolling restart
        ///
        /// Members stop one at a time. The node keeps serving subscribers while it waits.
        #[arg(long, conflicts_with = "disconnect")]
        in_turn: bool,
        /// Stop even while the node rides through the loss of its quorum, which can lose all sessions
        #[arg(long, conflicts_with = "in_turn")]
        force: bool,
        #[command(flatten)]
        lock_timeout: cluster::wait_for_turn::LockTimeoutArgs,
        #[command(flatten)]
        node: NodeArgs,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
}

/// The arguments of `holdfast run`.
#[derive(Debug, Args)]
struct RunArgs {
    /// Configuration file; create one with `holdfast init`
    #[arg(long, value_name = "FILE", default_value = STANDARD_FILE, conflicts_with = "dev")]
    config: PathBuf,
    /// Run with built-in settings for a trial: 127.0.0.1:1701, user demo, password demo
    #[arg(long)]
    dev: bool,
    /// With --dev, listen on this address; the user demo then gets a random password
    #[arg(long, value_name = "ADDRESS[:PORT]", requires = "dev", conflicts_with = "config", value_parser = run::parse_listen)]
    listen: Option<std::net::SocketAddr>,
    /// With --dev, listen on this UDP port of 127.0.0.1
    #[arg(long, value_name = "PORT", requires = "dev", conflicts_with_all = ["config", "listen"],
          value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// With --dev, use this data directory [default: ~/.local/share/holdfast-dev]
    #[arg(long, value_name = "DIR", requires = "dev", conflicts_with = "config")]
    data: Option<PathBuf>,
    /// With --dev, create the control socket at this path [default: holdfast.sock in the data directory]
    #[arg(long, value_name = "PATH", requires = "dev", conflicts_with = "config")]
    socket: Option<PathBuf>,
    /// Internal: the parent process passes its PID to the daemon
    #[arg(long, hide = true, value_name = "PID")]
    child_of: Option<i32>,
}

#[derive(Debug, Subcommand)]
enum AnycastCommand {
    /// Generate the BIRD 2 configuration for this node
    BirdConfig {
        /// Configuration file of the node
        #[arg(long, value_name = "FILE", default_value = STANDARD_FILE)]
        config: PathBuf,
        /// Log destination for BIRD
        #[arg(long, value_name = "DESTINATION", value_enum, default_value_t)]
        log: setup::anycast::BirdLogTarget,
        /// Let BIRD listen on this TCP port, if another BGP speaker on the host has port 179
        #[arg(long, value_name = "PORT")]
        listen_port: Option<NonZeroU16>,
        /// Write to this file instead of standard output
        #[arg(long, value_name = "FILE")]
        output: Option<PathBuf>,
    },
    /// Monitor the daemon and make BIRD withdraw the node's routes while the daemon is frozen
    ///
    /// Run this command where BIRD runs, in the daemon's network namespace, as the daemon's user, and with
    /// CAP_NET_ADMIN. Run it as root only if the daemon runs as root.
    Watch {
        /// Configuration file of the node
        #[arg(long, value_name = "FILE", default_value = STANDARD_FILE)]
        config: PathBuf,
    },
    /// Wait until the daemon has exited, without stopping it
    ///
    /// Run this command before BIRD stops, so that the routes stay until the node has handed over its tunnels.
    WaitForExit(NodeArgs),
}

/// Selects the node to connect to. The default is the socket in `HOLDFAST_API__SOCKET`, the standard socket,
/// or the socket of the `--dev` node.
#[derive(Debug, Default, Args)]
struct NodeArgs {
    /// Connect to this control socket [default: /run/holdfast/holdfast.sock, else the socket of `run --dev`]
    #[arg(long, value_name = "PATH", conflicts_with_all = ["config", "dev", "data"])]
    socket: Option<PathBuf>,
    /// Connect to the node that uses this configuration file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["dev", "data"])]
    config: Option<PathBuf>,
    /// Connect to the node that was started with `run --dev`
    #[arg(long)]
    dev: bool,
    /// Connect to the node that was started with `run --dev --data DIR`
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
}

/// Why a subcommand ended early.
#[derive(Debug, thiserror::Error)]
enum CliError {
    /// The reader closed our standard output, as `head` does.
    #[error("the output was closed")]
    OutputClosed,
    /// Writing to standard output failed.
    #[error("cannot write to standard output: {0}")]
    Output(std::io::Error),
    /// The configuration file or an environment variable is invalid.
    #[error("{0}")]
    Configuration(#[from] LoadError),
    /// The command line is invalid.
    #[error("{0}")]
    Usage(String),
    /// The request to the node failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// Any other error.
    #[error("{0}")]
    Failure(String),
}

impl CliError {
    fn exit_code(&self) -> ExitCode {
        match self {
            Self::OutputClosed => ExitCode::SUCCESS,
            Self::Configuration(_) | Self::Usage(_) => EXIT_USAGE.into(),
            Self::Output(_) | Self::Client(_) | Self::Failure(_) => EXIT_FAILURE.into(),
        }
    }
}

/// Returns the definition of the command line, for the tests that check the manual.
pub fn command() -> clap::Command {
    Cli::command()
}

/// Parses the command line, or exits with help, the version or a usage error.
fn parse(commit: &str) -> Cli {
    let version = format!("{} (commit {commit})", env!("CARGO_PKG_VERSION"));
    let matches = command().version(&*version.leak()).get_matches();
    Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
}

/// Runs the `holdfast` program. `--version` prints `commit`.
pub fn main(commit: &str) -> ExitCode {
    let _flush = holdfast_telemetry::logging::stderr::FlushOnExit;
    holdfast_daemon::support_facts::COMMIT.get_or_init(|| commit.to_owned());
    let result = match parse(commit).command {
        None => output::print(Cli::command().render_help()),
        Some(Command::Run(args)) => return run::run(args),
        Some(Command::Setup(args)) => setup::new_cluster::run(*args),
        Some(Command::Install { archive }) => setup::install::run(&archive),
        Some(Command::Verify(args)) => verify::run(&args),
        Some(Command::Init { file }) => setup::init::init(&file),
        Some(Command::Import(command)) => setup::import::run(command),
        Some(Command::Check { config, elsewhere, rollback, json }) => {
            setup::check::check(&config, elsewhere, rollback, json)
        }
        Some(Command::Anycast(AnycastCommand::BirdConfig { config, log, listen_port, output })) => {
            setup::anycast::bird_config(&config, log, listen_port, output.as_deref())
        }
        Some(Command::Ipsec(command)) => setup::swanctl_config::run(&command),
        Some(Command::Account(command)) => setup::account::run(command),
        Some(Command::Keeper(args)) => keeper::run(&args),
        Some(Command::Radius(args)) => radius::run(&args),
        Some(Command::Call(args)) => call::run(args),
        Some(Command::Anycast(AnycastCommand::Watch { config })) => setup::anycast::watch(&config),
        Some(Command::Anycast(AnycastCommand::WaitForExit(node))) => {
            shutdown::wait_for_exit(&node, std::time::Duration::MAX)
        }
        Some(Command::Status { counters, node, json }) => status::status(&node, counters, json),
        Some(Command::Tunnels { node, format }) => tunnels::tunnels(&node, format),
        Some(Command::Pseudowires { node, format }) => pseudowires::list(&node, format),
        Some(Command::Sites { node, format }) => sites::sites(&node, format),
        Some(Command::Pools { node, format }) => pools::pools(&node, format),
        Some(Command::Sessions { which, node, format }) => sessions::sessions(&node, which, format),
        Some(Command::Session { who, period, node, json }) => sessions::show(&node, &who, period, json),
        Some(Command::Lacs { node, format }) => lacs::list(&node, format),
        Some(Command::Lac { name, period, node, json }) => lacs::show(&node, name, period, json),
        Some(Command::Why { who, at, node, json }) => match at {
            Some(at) => address_history::show(&node, &who, at, json),
            None => why::why(&node, who, json),
        },
        Some(Command::Problems { node, format }) => problems::list(&node, format),
        Some(Command::Dismiss { subject, code, node, format }) => {
            problems::dismiss(&node, subject, code, format)
        }
        Some(Command::Blackhole(args)) => blackhole::run(&args),
        Some(Command::Intercept(command)) => intercept::run(command),
        Some(Command::Events(args)) => events::list(args),
        Some(Command::Trace(args)) => trace::trace(args),
        Some(Command::SupportBundle(args)) => support_bundle::run(args),
        Some(Command::Export { user, node }) => export_and_forget::export(&node, user),
        Some(Command::Forget { user, yes, node, json }) => export_and_forget::forget(&node, user, yes, json),
        Some(Command::Disconnect(args)) => disconnect::run(args),
        Some(Command::Cluster(command)) => cluster::run(command),
        Some(Command::Reload(args)) => reload::reload(&args),
        Some(Command::Shutdown { in_turn: true, lock_timeout, node, json, .. }) => {
            shutdown::in_turn(&node, lock_timeout, json)
        }
        Some(Command::Shutdown { disconnect, force, node, json, .. }) => {
            shutdown::shutdown(&node, disconnect, force, json)
        }
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => report_error(&error),
    }
}

/// Returns the parser for arguments that name a subscriber or a LAC. Such names need not be UTF-8.
fn name_argument() -> impl TypedValueParser<Value = String> {
    OsStringValueParser::new()
        .map(|name| name.into_string().unwrap_or_else(|name| names::text(name.as_bytes())))
}

/// Loads a configuration file and the files that it refers to.
fn load_config(file: &Path) -> Result<Config, LoadError> {
    Config::load(file, credentials::validate)
}

/// Prints the error to standard error, and returns the exit code.
fn report_error(error: &CliError) -> ExitCode {
    match error {
        CliError::OutputClosed => {}
        CliError::Configuration(LoadError::Mistakes(errors)) => {
            output::print_stderr(error);
            let count = human::count(errors.len() as u64, "error");
            output::print_stderr(format_args!("holdfast: {count} in the configuration"));
        }
        error => output::print_stderr(format_args!("holdfast: {error}")),
    }
    error.exit_code()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
    }
}
