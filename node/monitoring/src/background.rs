//! Starts this crate's background tasks for a node that has become ready.

use std::sync::Arc;

use holdfast_control::actors::context::NodeHandles;
use holdfast_io::tasks::{Task, Tasks};

use crate::backup_lines;
use crate::history::{self, CallHistory};
use crate::quality::LineQualityHandle;

/// Starts the tasks that work with the call history and the timeline.
pub fn spawn_recorders(
    tasks: &mut Tasks,
    node: &Arc<NodeHandles>,
    calls: &CallHistory,
    quality: &Arc<LineQualityHandle>,
) {
    let lines = (node.clone(), calls.timeline().clone());
    tasks
        .spawn(Task::essential("backup-lines"), &lines, |(node, timeline)| backup_lines::run(node, timeline));
    let outages = (calls.outages().clone(), node.clone());
    tasks.spawn(Task::optional("outages"), &outages, |(monitor, node)| monitor.run(node));
    let samples = (calls.timeline().clone(), quality.clone());
    tasks.spawn(Task::optional("timeline-samples"), &samples, |(timeline, quality)| {
        timeline.keep_sampling(quality)
    });
    tasks.spawn(Task::optional("history-expiry"), &node.common, history::prune_periodically);
}
