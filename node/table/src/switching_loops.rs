//! Detects tunnel switching loops over several LNSs: a switched call comes back with the same serial number and calling
//! number.
//!
//! One repetition can be a coincidence, if a LAC has restarted its serial numbers while its earlier calls still exist.
//! The call is therefore switched a second time, and refused the third time.

use std::hash::{DefaultHasher, Hash, Hasher};

use dashmap::DashMap;
use holdfast_cluster::records::SessionRow;
use holdfast_protocol::SessionIds;

/// How many times the same call may be switched concurrently. One more is treated as a loop.
const SWITCH_COUNT_MAX: usize = 2;

/// The outbound calls of switched sessions, by a hash of serial number and calling number.
#[derive(Debug, Default)]
pub struct SwitchingLoopDetector(DashMap<u64, Vec<SessionIds>>);

impl SwitchingLoopDetector {
    /// Adds an outbound call, unless it is already known.
    pub fn put(&self, call: SessionIds, row: &SessionRow) {
        let Some(mark) = call_hash(row) else { return };
        let mut known = self.0.entry(mark).or_default();
        if !known.contains(&call) {
            known.push(call);
        }
    }

    /// Removes an outbound call that has ended.
    pub fn remove(&self, call: SessionIds, row: &SessionRow) {
        let Some(mark) = call_hash(row) else { return };
        if let Some(mut known) = self.0.get_mut(&mark) {
            known.retain(|known| *known != call);
        }
        self.0.remove_if(&mark, |_, known| known.is_empty());
    }

    /// Removes the calls that no longer exist.
    pub fn retain(&self, exists: impl Fn(SessionIds) -> bool) {
        self.0.retain(|_, known| {
            known.retain(|call| exists(*call));
            !known.is_empty()
        });
    }

    /// Returns whether the call with this row has already been switched too many times.
    pub fn is_loop(&self, row: &SessionRow) -> bool {
        let known = call_hash(row).and_then(|mark| self.0.get(&mark));
        known.is_some_and(|known| known.len() >= SWITCH_COUNT_MAX)
    }
}

/// Hashes the serial number and the calling number. Returns `None` without a calling number, because lines
/// then cannot be distinguished.
fn call_hash(row: &SessionRow) -> Option<u64> {
    let mut hasher = DefaultHasher::new();
    (row.call_serial, &row.calling_number).hash(&mut hasher);
    (!row.calling_number.is_empty()).then(|| hasher.finish())
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::{SessionId, TunnelId};

    use super::*;

    #[test]
    fn s_217_call_that_returns_twice_is_detected_as_a_loop() {
        let ids = |number| (TunnelId::new(1).expect("not zero"), SessionId::new(number).expect("not zero"));
        let row = |calling: &[u8]| SessionRow {
            call_serial: 7,
            calling_number: calling.to_vec(),
            ..SessionRow::default()
        };
        let (passes, line) = (SwitchingLoopDetector::default(), row(b"0301"));
        for _ in 0..3 {
            passes.put(ids(1), &line);
        }
        passes.put(ids(2), &row(b"0302"));
        assert!(!passes.is_loop(&line));
        passes.put(ids(3), &line);
        assert!(passes.is_loop(&line) && !passes.is_loop(&row(b"0302")));
        passes.remove(ids(1), &line);
        assert!(!passes.is_loop(&line));
        passes.retain(|call| call != ids(3));
        assert_eq!(passes.0.len(), 1, "the entry was removed");
        (1..9).for_each(|id| passes.put(ids(id), &row(b"")));
        assert!(!passes.is_loop(&row(b"")));
    }
}
