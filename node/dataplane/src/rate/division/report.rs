//! The reports in which members tell each other how much of each busy session's rate they use.
//!
//! A report is a series of messages, of which only the last is not full. A message has its index in one byte, followed
//! by entries in ascending order. Another format needs another topic.
//!
//! ```text
//!   | tunnel ID (2) | session ID (2) | direction (1) | usage in 255ths (1) |
//! ```

use std::sync::Arc;
use std::time::Duration;

use super::{BucketId, MEASURED_MAX, RatePart};

const ENTRY_BYTES: usize = 6;
/// The entries of a full message, which must fit into one frame between members.
pub(super) const MESSAGE_ENTRIES: usize = 8_192;
/// A report is used for this long after it has arrived.
const REPORT_MAX_AGE: Duration = Duration::from_secs(1);

/// What one member has used of the rates of its busy sessions, sorted by session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UsageReport(pub(super) Vec<(BucketId, RatePart)>);

impl UsageReport {
    /// Returns the messages of this report, at least one.
    pub fn encode(&self) -> Vec<Vec<u8>> {
        let message = |index: usize| {
            let mut message = vec![index as u8];
            for (bucket, used) in self.0[index * MESSAGE_ENTRIES..].iter().take(MESSAGE_ENTRIES) {
                let [_, _, _, id @ ..] = bucket.0.to_be_bytes();
                message.extend_from_slice(&id);
                message.push(used.0);
            }
            message
        };
        (0..=self.0.len() / MESSAGE_ENTRIES).map(message).collect()
    }

    pub(super) fn usage(&self, bucket: BucketId) -> Option<RatePart> {
        let at = self.0.binary_search_by_key(&bucket, |(bucket, _)| *bucket).ok()?;
        Some(self.0[at].1)
    }
}

/// Assembles the reports of one other member, and keeps the last complete one.
#[derive(Debug, Default)]
pub struct PeerUsage {
    incomplete: Vec<(BucketId, RatePart)>,
    last: Option<(Duration, Arc<UsageReport>)>,
}

impl PeerUsage {
    /// Takes a message. Returns `false` and discards its report if the message is malformed or out of sequence.
    pub fn handle_input(&mut self, now: Duration, message: &[u8]) -> bool {
        let mut all = std::mem::take(&mut self.incomplete);
        let parts = message.split_first();
        let Some((&index, (entries, []))) =
            parts.map(|(index, rest)| (index, rest.as_chunks::<ENTRY_BYTES>()))
        else {
            return false;
        };
        if index == 0 {
            all.clear();
        }
        if all.len() != usize::from(index) * MESSAGE_ENTRIES || all.len() + entries.len() > MEASURED_MAX {
            return false;
        }
        all.extend(entries.iter().map(|&[a, b, c, d, direction, used]| {
            (BucketId(u64::from_be_bytes([0, 0, 0, a, b, c, d, direction])), RatePart(used))
        }));
        match entries.len() {
            MESSAGE_ENTRIES => self.incomplete = all,
            _ if all.is_sorted() => self.last = Some((now, Arc::new(UsageReport(all)))),
            _ => return false,
        }
        true
    }

    /// Returns the last report, unless it is too old.
    pub fn current(&self, now: Duration) -> Option<Arc<UsageReport>> {
        let (arrived, report) = self.last.as_ref()?;
        (now < *arrived + REPORT_MAX_AGE).then(|| report.clone())
    }
}
