//! What a node checks and records: periodic health checks, the call history, line measurements, the timeline,
//! and the HTTP endpoints for health and metrics.

pub mod background;
mod backup_lines;
pub mod history;
pub mod http;
pub mod quality;
pub mod timeline;
pub mod watchers;
