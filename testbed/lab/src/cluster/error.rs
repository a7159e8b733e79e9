//! Why a scenario could not be played to its end.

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
    /// Something that had to happen did not.
    #[error("{0}")]
    Unmet(String),
    #[error("the operator's socket: {0}")]
    Api(#[from] holdfast_common::api::ClientError),
}

pub type Result<T> = std::result::Result<T, Error>;
