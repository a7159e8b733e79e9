//! `holdfast keeper`: see [`crate::keeper`].

use std::io;

use clap::Args;

use super::{CliError, output};
use crate::keeper::process;

/// What to do.
#[derive(Debug, Args)]
pub struct KeeperArgs {
    /// Have the keeper let go of a node that was stopped: forwarding ends, its port and routes are free at once
    #[arg(long)]
    end: bool,
    /// Given by a node that starts its own
    #[arg(long, hide = true, conflicts_with = "end")]
    spawned: bool,
}

/// Until a signal, or until the keeper has answered.
pub fn run(args: &KeeperArgs) -> Result<(), CliError> {
    if !args.end {
        return process::run(args.spawned).map_err(failure);
    }
    output::print(match process::end().map_err(failure)? {
        true => "forwarding has ended; the sessions are kept for the next start",
        false => "nothing is kept",
    })
}

fn failure(error: io::Error) -> CliError {
    CliError::Failure(match error.kind() {
        io::ErrorKind::AddrInUse => {
            "this network namespace has a keeper already, and one is enough; \"ss -xlp\" shows it".to_owned()
        }
        io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset | io::ErrorKind::UnexpectedEof => {
            "the keeper has hung up: it listens to root and to its own user alone".to_owned()
        }
        io::ErrorKind::PermissionDenied if error.raw_os_error().is_none() => {
            format!(
                "this user has no keeper: {error}. If that process is the keeper, run this command as its user"
            )
        }
        _ => format!("the keeper: {error}"),
    })
}
