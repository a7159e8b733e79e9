//! Errors that abort a chaos scenario.

use crate::{daemon, load_generator};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Lab(#[from] holdfast_host::Error),
    #[error(transparent)]
    Daemon(#[from] daemon::Error),
    #[error(transparent)]
    Simulator(#[from] load_generator::Error),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// An expectation failed.
    #[error("{0}")]
    Unmet(String),
    #[error("the control socket: {0}")]
    Api(#[from] holdfast_api::ClientError),
}

pub type Result<T> = std::result::Result<T, Error>;
