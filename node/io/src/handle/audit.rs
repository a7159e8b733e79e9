//! Compares every forwarding table of this node, and the XDP maps, with the table that they should equal.

use std::time::Duration;

use holdfast_dataplane::table::snapshot::TableSnapshot;

use super::{Dataplane, ShardHandle, thread_name};
use crate::xdp::FastPath;

/// How long a packet thread may take to copy its table.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// Describes each difference, and where it is. Blocks. An update that is on its way shows as a difference too.
pub fn differences(dataplane: &Dataplane, expected: &TableSnapshot) -> Vec<String> {
    dataplane.table().publish();
    let mut all = Vec::new();
    let mut add =
        |place: &str, found: Vec<String>| all.extend(found.iter().map(|it| format!("{place}: {it}")));
    for (shard, link) in dataplane.inner.links.iter().enumerate() {
        let found = snapshot(link).map(|table| table.differences(expected));
        add(&thread_name(shard), found.unwrap_or_else(|| vec!["the thread does not answer".to_owned()]));
    }
    if let Some((table, in_maps)) = dataplane.fast().and_then(FastPath::audit) {
        add("fast path", table.differences(expected));
        add("XDP maps", in_maps);
    }
    all
}

fn snapshot(link: &ShardHandle) -> Option<TableSnapshot> {
    let (reply, replied) = crossbeam_channel::bounded(1);
    link.remote.audits.send_timeout(reply, REPLY_TIMEOUT).ok()?;
    link.remote.wake.notify();
    replied.recv_timeout(REPLY_TIMEOUT).ok()
}
