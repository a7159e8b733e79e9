//! What a node records: the call history, line measurements and the timeline. Also the HTTP server for health checks
//! and metrics.

pub mod background;
mod backup_lines;
pub mod disk_space;
pub mod history;
pub mod http;
pub mod quality;
pub mod timeline;
