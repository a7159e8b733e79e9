//! Finds a node's control socket and connects to it.

use std::path::{Path, PathBuf};

use holdfast_api::Client;
use holdfast_config::{STANDARD_SOCKET, dev};

use super::{CliError, NodeArgs};

/// Connects to the node that the arguments name.
pub(super) fn connect(args: &NodeArgs) -> Result<Client, CliError> {
    Ok(Client::connect(&socket(args)?)?)
}

/// Returns the user's home directory, for `--dev`.
pub(super) fn home() -> Result<PathBuf, CliError> {
    std::env::var_os("HOME").map(PathBuf::from).filter(|home| home.is_absolute()).ok_or_else(|| {
        CliError::Usage("HOME is not set; specify the data directory with --data DIR".to_owned())
    })
}

/// Returns the path of the control socket that the arguments name.
pub(super) fn socket(args: &NodeArgs) -> Result<PathBuf, CliError> {
    if let Some(socket) = &args.socket {
        return Ok(socket.clone());
    }
    if let Some(file) = &args.config {
        return Ok(super::load_config(file)?.api.socket);
    }
    if let Some(data) = &args.data {
        return Ok(dev::socket(data));
    }
    if let Some(socket) = std::env::var_os("HOLDFAST_API__SOCKET").filter(|_| !args.dev) {
        return Ok(socket.into());
    }
    let standard = Path::new(STANDARD_SOCKET);
    if !args.dev && standard.exists() {
        return Ok(standard.to_owned());
    }
    match home() {
        // A user who is trying out Holdfast has only the `--dev` node, and should not have to select it.
        Ok(home) => {
            let dev = dev::socket(&dev::data_dir(&home));
            Ok(if args.dev || dev.exists() { dev } else { standard.to_owned() })
        }
        Err(error) if args.dev => Err(error),
        Err(_) => Ok(standard.to_owned()),
    }
}
