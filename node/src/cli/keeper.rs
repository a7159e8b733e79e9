//! `holdfast keeper`: runs or controls the process that keeps the fast path forwarding while the daemon
//! restarts; see [`holdfast_keeper`].

use std::io;

use clap::Args;
use holdfast_keeper::process;

use super::{CliError, output};

/// The arguments of `holdfast keeper`.
#[derive(Debug, Args)]
pub(crate) struct KeeperArgs {
    /// Tell the running keeper to stop forwarding for a stopped node
    ///
    /// The node's UDP port and routes are released immediately. Its sessions are kept for the next start.
    /// The XDP program is detached, which resets the link on most physical NICs.
    #[arg(long)]
    end: bool,
    /// Internal: set by a node that starts its own keeper
    #[arg(long, hide = true, conflicts_with = "end")]
    spawned: bool,
}

/// Runs the keeper until a signal arrives. With `--end`, asks the running keeper to stop forwarding instead.
pub(super) fn run(args: &KeeperArgs) -> Result<(), CliError> {
    if !args.end {
        return process::run(args.spawned).map_err(failure);
    }
    output::print(match process::end().map_err(failure)? {
        true => "forwarding has stopped; the sessions are kept for the next start",
        false => "nothing to stop: no keeper is forwarding for a stopped node",
    })
}

fn failure(error: io::Error) -> CliError {
    CliError::Failure(match error.kind() {
        io::ErrorKind::AddrInUse => {
            "a keeper is already running in this network namespace; \"ss -xlp\" shows its process".to_owned()
        }
        io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset | io::ErrorKind::UnexpectedEof => {
            "the keeper closed the connection; it accepts commands only from root and from its own user"
                .to_owned()
        }
        io::ErrorKind::PermissionDenied if error.raw_os_error().is_none() => {
            format!(
                "no keeper is running as this user: {error}; if that process is the keeper, run this \
                 command as its user"
            )
        }
        _ => format!("keeper: {error}"),
    })
}
