//! The daemon as a Linux process: its allocator, limits and supervisor, its auxiliary processes, and the
//! progress of its threads.

pub mod allocator;
pub mod auxiliary_process;
pub(super) mod crash_signal;
pub mod host;
pub mod service_manager;
pub(super) mod stall;
pub mod supervisor;
pub(super) mod thread_progress;
pub mod unix_socket;
