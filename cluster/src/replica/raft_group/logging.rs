//! Forwards the log output of the `raft` crate to `tracing`.

use slog::{Drain, Logger, OwnedKVList, Record, o};

/// A `slog` drain that writes to `tracing`. Raft's info level becomes debug, because it is too detailed for
/// operators.
struct TracingDrain;

impl Drain for TracingDrain {
    type Ok = ();
    type Err = slog::Never;

    fn log(&self, record: &Record<'_>, _values: &OwnedKVList) -> Result<(), slog::Never> {
        match record.level() {
            slog::Level::Critical | slog::Level::Error => {
                tracing::error!("raft: {}", record.msg())
            }
            slog::Level::Warning => tracing::warn!("raft: {}", record.msg()),
            slog::Level::Info | slog::Level::Debug => {
                tracing::debug!("raft: {}", record.msg())
            }
            slog::Level::Trace => tracing::trace!("raft: {}", record.msg()),
        }
        Ok(())
    }
}

pub(super) fn logger() -> Logger {
    Logger::root(TracingDrain, o!())
}
