//! A compact snapshot of all sessions' traffic totals. A node keeps two or three snapshots, so the totals are
//! stored as varints.

use super::TrafficTotals;

/// The totals of one session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OwnAndShownTotals {
    /// The traffic that all processes of this node have forwarded. It is reported to the other members.
    pub own: TrafficTotals,
    /// The sum over all nodes, which operators see.
    pub shown: TrafficTotals,
}

/// The totals of all sessions at one moment, by Acct-Session-Id.
#[derive(Debug, Default)]
pub struct TotalsBySession {
    /// All accounting IDs, without separators.
    ids: String,
    numbers: Vec<u8>,
    /// Sorted by accounting ID.
    offsets: Vec<BufferOffsets>,
}

/// Offsets into `ids` and `numbers`.
#[derive(Debug)]
struct BufferOffsets {
    id: [u32; 2],
    numbers: u32,
}

impl TotalsBySession {
    /// Builds a snapshot from sessions that are sorted by ID.
    pub(super) fn of_sorted<'a>(sessions: impl Iterator<Item = (&'a str, OwnAndShownTotals)>) -> Self {
        let offset =
            |bytes: usize| u32::try_from(bytes).expect("the totals of a full table take less than 4 GiB");
        let mut sums = Self::default();
        sums.offsets.reserve_exact(sessions.size_hint().0);
        for (id, OwnAndShownTotals { own, shown }) in sessions {
            sums.offsets.push(BufferOffsets {
                id: [sums.ids.len(), sums.ids.len() + id.len()].map(offset),
                numbers: offset(sums.numbers.len()),
            });
            sums.ids.push_str(id);
            own.encode(&mut sums.numbers);
            shown.encode(&mut sums.numbers);
        }
        sums
    }

    /// Returns the totals of one session.
    pub fn get(&self, id: &str) -> Option<OwnAndShownTotals> {
        let at = self.offsets.binary_search_by(|offsets| self.id(offsets).cmp(id)).ok()?;
        Some(self.sum(&self.offsets[at]))
    }

    /// This node's own totals, of the sessions for which they differ from `before`.
    pub fn changed_since<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = (&'a str, TrafficTotals)> {
        let changed = self.paired_with(before).filter(|(_, sum, before)| sum.own != before.own);
        changed.map(|(id, sum, _)| (id, sum.own))
    }

    /// Each session with its totals here and in `before`.
    pub fn paired_with<'a>(
        &'a self,
        before: &'a Self,
    ) -> impl Iterator<Item = (&'a str, OwnAndShownTotals, OwnAndShownTotals)> {
        let mut before = before.iter().peekable();
        self.iter().map(move |(id, sum)| {
            while before.next_if(|(earlier, _)| *earlier < id).is_some() {}
            let earlier = before.next_if(|(earlier, _)| *earlier == id);
            (id, sum, earlier.map(|(_, sum)| sum).unwrap_or_default())
        })
    }

    /// All sessions, in the order of their IDs.
    pub fn iter(&self) -> impl Iterator<Item = (&str, OwnAndShownTotals)> {
        self.offsets.iter().map(|offsets| (self.id(offsets), self.sum(offsets)))
    }

    fn id(&self, offsets: &BufferOffsets) -> &str {
        &self.ids[offsets.id[0] as usize..offsets.id[1] as usize]
    }

    fn sum(&self, offsets: &BufferOffsets) -> OwnAndShownTotals {
        let mut bytes = &self.numbers[offsets.numbers as usize..];
        let mut next = || TrafficTotals::decode(&mut bytes).expect("`of_sorted` has encoded it");
        OwnAndShownTotals { own: next(), shown: next() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_totals_round_trip_over_their_full_range() {
        let totals = |first: u64| TrafficTotals {
            rx_packets: first,
            rx_octets: first + 1,
            tx_packets: first + 2,
            tx_octets: first + 3,
            drops: first + 4,
        };
        let sessions = [("a", 0), ("ab", u64::MAX - 9), ("b", 125)]
            .map(|(id, first)| (id, OwnAndShownTotals { own: totals(first), shown: totals(first + 5) }));
        let sums = TotalsBySession::of_sorted(sessions.into_iter());
        for (id, sum) in sessions {
            assert_eq!(sums.get(id), Some(sum));
        }
        assert_eq!(sums.get("aa"), None);
    }
}
