//! The unit that members store and copy: an event, or one node's sample of the sessions and the traffic.

use holdfast_api::TimelineEvent;
use serde::{Deserialize, Serialize};

/// The time that a sample covers. It equals a bin of the line measurements, which supply the traffic.
pub(crate) const SAMPLE_S: u64 = 100;
pub(crate) const HOUR_MS: u64 = 3_600_000;
/// Entries that are further in the future come from a wrong clock, and are ignored. They are not deleted, because
/// the wrong clock may be this node's.
pub(crate) const CLOCK_AHEAD_MAX_MS: u64 = HOUR_MS;
/// Later updates of an event wait for the next periodic write, because the Raft log shares the disk.
const URGENT_REVISIONS: u32 = 10;
/// Longer texts are truncated, so that an entry always fits into a frame.
const TEXT_BYTES_MAX: usize = 1_024;

/// Identifies an entry in the whole cluster, and sorts by time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct EventId {
    /// Milliseconds since 1970.
    #[serde(rename = "ms")]
    pub at_ms: u64,
    /// The node that has created the entry.
    #[serde(rename = "by")]
    pub recorder: u64,
    /// Random for an event, and 0 for a sample.
    #[serde(rename = "n")]
    pub serial: u32,
}

/// Hours since 1970. The entries of one hour share a file and a digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Hour(pub u64);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    pub id: EventId,
    /// Of two copies, the one with the higher revision is kept.
    #[serde(rename = "rev")]
    pub revision: u32,
    #[serde(flatten)]
    pub content: Content,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Content {
    Event(Box<TimelineEvent>),
    Sample(Sample),
}

/// What one node has seen in [`SAMPLE_S`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sample {
    /// For how long the node has measured, in milliseconds.
    pub ms: u64,
    /// The lowest and the highest number of sessions in the whole cluster.
    pub sessions: [u64; 2],
    /// The bytes that this node has forwarded, downstream and upstream.
    pub bytes: [u64; 2],
    /// Whether the session table was out of date all the time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stale: bool,
}

impl EventId {
    pub(crate) const fn hour(self) -> Hour {
        Hour(self.at_ms / HOUR_MS)
    }
}

impl Content {
    pub(super) fn event(id: EventId, mut event: TimelineEvent) -> Self {
        event.at_unix_s = id.at_ms / 1_000;
        for text in
            [&mut event.text, &mut event.subject, &mut event.detail, &mut event.operator, &mut event.user]
        {
            text.truncate(truncated(text).len());
        }
        Self::Event(event.into())
    }
}

/// Returns as much of a text as an event keeps.
pub(super) fn truncated(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

impl Entry {
    pub(super) fn event(&self) -> Option<&TimelineEvent> {
        match &self.content {
            Content::Event(event) => Some(event),
            Content::Sample(_) => None,
        }
    }

    pub(super) fn sample(&self) -> Option<Sample> {
        match self.content {
            Content::Event(_) => None,
            Content::Sample(sample) => Some(sample),
        }
    }

    /// Erases the subscriber's name. The result supersedes every other copy.
    pub(crate) fn erase_user(&mut self) {
        if let Content::Event(event) = &mut self.content
            && !event.user.is_empty()
        {
            event.user.clear();
            self.revision = u32::MAX;
        }
    }

    /// Whether the entry must be written at once: a new event, one of its first updates, or an erasure.
    pub(crate) fn is_urgent(&self) -> bool {
        self.event().is_some() && !(URGENT_REVISIONS..u32::MAX).contains(&self.revision)
    }

    /// The entry's line in a file.
    pub(super) fn line(&self) -> String {
        serde_json::to_string(self).expect("an entry has only strings and numbers") + "\n"
    }

    /// Leaves out the content, to which a later release may add fields.
    pub(super) fn digest(&self) -> u32 {
        let EventId { at_ms, recorder, serial } = self.id;
        let numbers = [at_ms, recorder, serial.into(), self.revision.into()];
        crc32c::crc32c(numbers.map(u64::to_le_bytes).as_flattened())
    }
}

impl Sample {
    /// Combines two consecutive samples. A session count from a current table replaces one from a stale table.
    pub(super) fn then(self, other: Self) -> Self {
        let ([low, high], [other_low, other_high]) = (self.sessions, other.sessions);
        Self {
            ms: self.ms.saturating_add(other.ms),
            sessions: match (self.is_stale, other.is_stale) {
                (false, true) => self.sessions,
                (true, false) => other.sessions,
                _ => [low.min(other_low), high.max(other_high)],
            },
            bytes: [0, 1].map(|at| self.bytes[at].saturating_add(other.bytes[at])),
            is_stale: self.is_stale && other.is_stale,
        }
    }

    /// Combines two nodes' samples of the same time.
    pub(super) fn beside(self, other: Self) -> Self {
        Self { ms: self.ms.max(other.ms), ..self.then(other) }
    }
}
