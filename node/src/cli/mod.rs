//! The command line: what each subcommand takes, and which code the process ends with.
//!
//! Code 0 is success, 1 a failure, 2 a mistake in the command line or in the configuration.

mod anycast;
mod call;
mod certificate;
mod check;
mod cluster;
mod cluster_orders;
mod connect;
mod csv;
mod disconnect;
mod human;
mod import;
mod in_turn;
mod init;
mod keeper;
mod kubernetes;
mod list;
mod output;
mod owner;
mod password;
mod pools;
mod query;
mod radius;
mod recover;
mod run;
mod sessions;
mod status;
mod story;
mod table;
mod trace;
mod ways;
mod why;

use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{Args, CommandFactory, Parser, Subcommand};

use crate::api::{ClientError, Target};
use crate::config::{Config, LoadError, STANDARD_FILE};
use crate::names;
use crate::peers::credentials;

/// What an error is worth, see [`CliError::exit_code`].
const FAILURE: u8 = 1;
const MISTAKE: u8 = 2;

const NO_COMMAND: &str = "\
To see it at work without any set-up:   holdfast run --dev
To run it for real:                     holdfast init /etc/holdfast/holdfast.toml, holdfast check, holdfast run";

/// An L2TP Network Server whose sessions outlive its processes.
#[derive(Debug, Parser)]
#[command(name = "holdfast", version, after_help = NO_COMMAND)]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Serve LACs until a signal or `holdfast shutdown`
    Run(RunArgs),
    /// Write a commented configuration file with random secrets
    Init {
        /// File to write; it must not exist
        #[arg(default_value = "holdfast.toml")]
        file: PathBuf,
    },
    /// Write a configuration made from that of another LNS, and list what it has nothing of
    #[command(subcommand)]
    Import(import::ImportCommand),
    /// Name every mistake in a configuration file, with its line
    Check {
        /// The file to check
        #[arg(long, value_name = "FILE", default_value = STANDARD_FILE)]
        config: PathBuf,
        /// The node is to run on another host: pass over what this one lacks, but for the files of secrets
        #[arg(long)]
        elsewhere: bool,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Dial one test call into an LNS, as a LAC with a subscriber behind it, and say whether it works
    Call(call::CallArgs),
    /// Test the RADIUS servers of the configuration
    Radius(radius::RadiusArgs),
    /// Prepare a cluster, show it, or move groups of tunnels between its nodes
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Serve behind an address that several nodes share
    #[command(subcommand)]
    Anycast(AnycastCommand),
    /// Keep the fast path at work while the node's process is gone
    ///
    /// The package has a service for it, and a node that runs by hand starts its own. Beside a container run it in another one, with the same
    /// network and user.
    Keeper(keeper::KeeperArgs),
    /// Show how the node is
    Status {
        /// Show every counter and limit too
        #[arg(long)]
        counters: bool,
        #[command(flatten)]
        node: NodeArgs,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// List tunnels
    Tunnels {
        #[command(flatten)]
        node: NodeArgs,
        #[command(flatten)]
        format: list::Format,
    },
    /// List lines of our own to other sites
    Sites {
        #[command(flatten)]
        node: NodeArgs,
        #[command(flatten)]
        format: list::Format,
    },
    /// List the pools of addresses and prefixes, and how full they are
    Pools {
        #[command(flatten)]
        node: NodeArgs,
        #[command(flatten)]
        format: list::Format,
    },
    /// List sessions
    Sessions {
        #[command(flatten)]
        which: sessions::Which,
        #[command(flatten)]
        node: NodeArgs,
        #[command(flatten)]
        format: list::Format,
    },
    /// Show all details of one session
    Session {
        /// TUNNEL/SESSION, as listed by `sessions`, or anything that `sessions --find` takes and that matches one session
        #[arg(value_parser = name_argument())]
        who: String,
        #[command(flatten)]
        node: NodeArgs,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Explain why a subscriber is offline, or what is wrong with the session
    Why {
        /// A user name or part of one, a calling number, a circuit ID, a remote ID, a current or past address, a LAC or a site
        #[arg(value_parser = name_argument())]
        who: String,
        #[command(flatten)]
        node: NodeArgs,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Show somebody's negotiation as it happens, in words, at whichever node
    Trace(trace::TraceArgs),
    /// Print all that is kept of a user, as JSON
    Export {
        /// His whole name
        #[arg(value_parser = name_argument())]
        user: String,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Delete what is kept of a user's calls, at all members
    Forget {
        /// His whole name
        #[arg(value_parser = name_argument())]
        user: String,
        /// Do not ask whether it is meant
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        node: NodeArgs,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// End a session, a tunnel with all its sessions, those of a user, or those of a LAC one by one
    #[command(group = clap::ArgGroup::new("what").args(["id", "lac", "user"]).required(true))]
    Disconnect {
        /// TUNNEL/SESSION or TUNNEL, as listed by `sessions` and `tunnels`
        id: Option<Target>,
        /// All sessions of a LAC, then its tunnels; by host name, address, or the name of a [[lac]]
        #[arg(long, value_name = "NAME", value_parser = name_argument())]
        lac: Option<String>,
        /// All sessions of this user
        #[arg(long, value_name = "NAME", value_parser = name_argument())]
        user: Option<String>,
        /// How many sessions of the LAC end in which time, such as 20/s or 600/min
        #[arg(long, value_name = "PACE", default_value = "20/s", requires = "lac")]
        rate: disconnect::Rate,
        #[command(flatten)]
        node: NodeArgs,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Read the configuration file again, as SIGHUP does
    Reload {
        #[command(flatten)]
        node: NodeArgs,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Stop the node and wait for its end; sessions are kept for the next start
    Shutdown {
        /// End all sessions and tunnels properly first
        #[arg(long)]
        disconnect: bool,
        /// Wait until the other members can do without the node; it serves on meanwhile
        #[arg(long, conflicts_with = "disconnect")]
        in_turn: bool,
        #[command(flatten)]
        patience: in_turn::Patience,
        #[command(flatten)]
        node: NodeArgs,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
}

/// What to run.
#[derive(Debug, Args)]
struct RunArgs {
    /// The configuration file; `holdfast init` writes one to start from
    #[arg(long, value_name = "FILE", default_value = STANDARD_FILE, conflicts_with = "dev")]
    config: PathBuf,
    /// Embedded defaults, for trying out: 127.0.0.1:1701, user demo, password demo
    #[arg(long)]
    dev: bool,
    /// Listen there, with a random password instead of demo's
    #[arg(long, value_name = "ADDRESS[:PORT]", requires = "dev", conflicts_with = "config", value_parser = run::parse_listen)]
    listen: Option<std::net::SocketAddr>,
    /// Another port on 127.0.0.1
    #[arg(long, value_name = "PORT", requires = "dev", conflicts_with_all = ["config", "listen"],
          value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// Keep data there instead of in ~/.local/share/holdfast-dev
    #[arg(long, value_name = "DIR", requires = "dev", conflicts_with = "config")]
    data: Option<PathBuf>,
    /// The operator's socket, instead of holdfast.sock in the data folder
    #[arg(long, value_name = "PATH", requires = "dev", conflicts_with = "config")]
    socket: Option<PathBuf>,
    /// Given by the parent process to the one that serves
    #[arg(long, hide = true, value_name = "PID")]
    child_of: Option<i32>,
}

#[derive(Debug, Subcommand)]
enum AnycastCommand {
    /// Print the configuration for BIRD 2 beside the node
    BirdConfig {
        /// The node's configuration file
        #[arg(long, value_name = "FILE", default_value = STANDARD_FILE)]
        config: PathBuf,
        /// Where BIRD is to log: in a container nobody hears syslog
        #[arg(long, value_name = "PLACE", value_enum, default_value_t)]
        log: anycast::BirdLog,
        /// Write it to this file instead
        #[arg(long, value_name = "FILE")]
        output: Option<PathBuf>,
    },
    /// Watch beside BIRD over the server, and withdraw its routes while it is frozen
    ///
    /// Run it where BIRD runs, in the server's network namespace and as its user, with CAP_NET_ADMIN.
    Watch {
        /// The node's configuration file
        #[arg(long, value_name = "FILE", default_value = STANDARD_FILE)]
        config: PathBuf,
    },
}

/// Which node to talk to: by default the one that `HOLDFAST_API__SOCKET` names, or at the standard path, or the
/// `--dev` one.
#[derive(Debug, Args)]
struct NodeArgs {
    /// The node's socket [default: /run/holdfast/holdfast.sock, else that of --dev]
    #[arg(long, value_name = "PATH", conflicts_with_all = ["config", "dev", "data"])]
    socket: Option<PathBuf>,
    /// The node that runs with this file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["dev", "data"])]
    config: Option<PathBuf>,
    /// The node that runs with --dev
    #[arg(long)]
    dev: bool,
    /// The node that runs with --dev and --data DIR
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
}

/// Why a subcommand ended early.
#[derive(Debug, thiserror::Error)]
enum CliError {
    /// Whoever read our output has seen enough.
    #[error("the output was closed")]
    OutputClosed,
    /// It could not be written.
    #[error("cannot write: {0}")]
    Output(std::io::Error),
    /// By the operator, in a file or in the environment.
    #[error("{0}")]
    Configuration(#[from] LoadError),
    /// By the operator, on the command line.
    #[error("{0}")]
    Usage(String),
    /// Of the conversation with the node.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// Of anything else.
    #[error("{0}")]
    Failure(String),
}

impl CliError {
    fn exit_code(&self) -> ExitCode {
        match self {
            Self::OutputClosed => ExitCode::SUCCESS,
            Self::Configuration(_) | Self::Usage(_) => MISTAKE.into(),
            Self::Output(_) | Self::Client(_) | Self::Failure(_) => FAILURE.into(),
        }
    }
}

/// What the command line takes: for the manual's tests.
pub fn command() -> clap::Command {
    Cli::command()
}

/// The whole program.
pub fn main() -> ExitCode {
    let result = match Cli::parse().command {
        None => output::print(Cli::command().render_help()),
        Some(Command::Run(args)) => return run::run(args),
        Some(Command::Init { file }) => init::init(&file),
        Some(Command::Import(command)) => import::run(command),
        Some(Command::Check {
            config,
            elsewhere,
            json,
        }) => check::check(&config, elsewhere, json),
        Some(Command::Anycast(AnycastCommand::BirdConfig { config, log, output })) => {
            anycast::bird_config(&config, log, output.as_deref())
        }
        Some(Command::Keeper(args)) => keeper::run(&args),
        Some(Command::Radius(args)) => radius::run(&args),
        Some(Command::Call(args)) => call::run(args),
        Some(Command::Anycast(AnycastCommand::Watch { config })) => anycast::watch(&config),
        Some(Command::Status { counters, node, json }) => status::status(&node, counters, json),
        Some(Command::Tunnels { node, format }) => query::tunnels(&node, format),
        Some(Command::Sites { node, format }) => query::sites(&node, format),
        Some(Command::Pools { node, format }) => pools::pools(&node, format),
        Some(Command::Sessions { which, node, format }) => sessions::sessions(&node, which, format),
        Some(Command::Session { who, node, json }) => sessions::show(&node, &who, json),
        Some(Command::Why { who, node, json }) => why::why(&node, who, json),
        Some(Command::Trace(args)) => trace::trace(args),
        Some(Command::Export { user, node }) => why::export(&node, user),
        Some(Command::Forget {
            user,
            yes,
            node,
            json,
        }) => why::forget(&node, user, yes, json),
        Some(Command::Disconnect {
            lac: Some(name),
            rate,
            node,
            json,
            ..
        }) => disconnect::lac(&node, &name, rate, json),
        Some(Command::Disconnect {
            user: Some(user),
            node,
            json,
            ..
        }) => sessions::disconnect_user(&node, user, json),
        Some(Command::Disconnect { id, node, json, .. }) => {
            query::disconnect(&node, id.expect("clap wants it without a LAC"), json)
        }
        Some(Command::Cluster(command)) => cluster::run(command),
        Some(Command::Reload { node, json }) => query::reload(&node, json),
        Some(Command::Shutdown {
            disconnect,
            in_turn,
            patience,
            node,
            json,
        }) => {
            let turn = match in_turn {
                true => in_turn::wait(&node, patience),
                false => Ok(()),
            };
            turn.and_then(|()| query::shutdown(&node, disconnect, json))
        }
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => report(&error),
    }
}

/// For arguments that name a subscriber or a LAC, whose names need not be UTF-8.
fn name_argument() -> impl TypedValueParser<Value = String> {
    OsStringValueParser::new().map(|name| {
        name.into_string()
            .unwrap_or_else(|name| names::text(name.as_bytes()))
    })
}

/// Reads a configuration file and those that it names.
fn load(file: &Path) -> Result<Config, LoadError> {
    Config::load(file, credentials::examine)
}

/// Says on standard error what went wrong; the code to end with.
fn report(error: &CliError) -> ExitCode {
    match error {
        CliError::OutputClosed => {}
        CliError::Configuration(LoadError::Mistakes(mistakes)) => {
            output::complain(error);
            let count = human::count(mistakes.len() as u64, "mistake");
            output::complain(format_args!("holdfast: {count} in the configuration"));
        }
        error => output::complain(format_args!("holdfast: {error}")),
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
