//! `holdfast anycast`: generates BIRD's configuration, and runs the watch process, which withdraws the node's
//! routes if the daemon and its parent process both stop responding.

use std::fs::File;
use std::io::Write;
use std::num::NonZeroU16;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use holdfast_config::Config;
use holdfast_io::anycast::bird_config::{self, BirdConfigError};
use holdfast_io::anycast::watch_process;
use holdfast_io::process::host;

use crate::cli::{CliError, output};

/// Where BIRD logs.
#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
pub(crate) enum BirdLogTarget {
    /// Log to syslog
    #[default]
    Syslog,
    /// Log to standard error; use this in a container
    Stderr,
}

/// Prints BIRD's configuration for the node that runs with `file`, or writes it to `output`.
pub(crate) fn bird_config(
    file: &Path,
    log: BirdLogTarget,
    listen_port: Option<NonZeroU16>,
    output: Option<&Path>,
) -> Result<(), CliError> {
    let config = crate::cli::load_config(file)?;
    let log = match log {
        BirdLogTarget::Syslog => "syslog",
        BirdLogTarget::Stderr => "stderr",
    };
    let text = bird_config::configuration(&config, log, listen_port)
        .map_err(|error| unsuitable_config_error(file, &error))?;
    let Some(to) = output else {
        return output::print(text);
    };
    let of_vrfs = config.vrfs.iter().map(|vrf| &vrf.password);
    let has_password =
        config.anycast.iter().map(|anycast| &anycast.password).chain(of_vrfs).any(Option::is_some);
    let mode = if has_password { 0o640 } else { 0o666 };
    let created = File::options().write(true).create(true).truncate(true).mode(mode).open(to);
    created
        .and_then(|mut file| file.write_all(text.as_bytes()))
        .map_err(|error| CliError::Failure(format!("cannot write {}: {error}", to.display())))
}

/// Runs the watch process for the node that is configured in `file`, until a signal arrives.
///
/// Only `file` itself is read. The files that it refers to, such as keys, may not exist in BIRD's container.
pub(crate) fn watch(file: &Path) -> Result<(), CliError> {
    let config = Config::load_alone(file)?;
    if config.anycast.is_none() {
        return Err(unsuitable_config_error(file, &BirdConfigError::NoAnycast));
    }
    host::raise_capabilities();
    watch_process::run(&config.tun.name).map_err(|error| CliError::Failure(error.to_string()))
}

fn unsuitable_config_error(file: &Path, error: &BirdConfigError) -> CliError {
    CliError::Usage(format!("{}: {error}", file.display()))
}
