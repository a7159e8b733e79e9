//! Index of assigned and released addresses. It detects conflicts and enforces the hold-down, during which a
//! released address is not given to another user.
//!
//! Addresses and prefixes of both families are ranges (spans) of 128-bit numbers, in which IPv4 has its
//! IPv4-mapped IPv6 form. Assigned and released ranges never overlap, so one ordered map holds both. The lines
//! of one customer can share a range, whose hold-down then begins when the last of them releases it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use holdfast_protocol::{SessionId, TunnelId};

use super::apply_result::AddressRefusal;
use crate::limits::{ADDRESS_REST_MS, RELEASES_MAX, TABLE_TIME_STEP_MS};
use crate::migrate::Rules;
use crate::records::Prefix;

/// The start of the IPv4-mapped range, ::ffff:0:0/96.
const MAPPED_FIRST: u128 = 0xffff_0000_0000;
const MAPPED_LAST: u128 = 0xffff_ffff_ffff;

/// A sequential scan visits about this many entries in the time of one lookup.
const SPANS_PER_LOOKUP: usize = 32;

/// An inclusive range of addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AddressRange {
    pub(crate) first: u128,
    pub(crate) last: u128,
}

impl AddressRange {
    /// Converts a prefix, ignoring its host bits. Returns `None` for an invalid prefix, and for an IPv6
    /// prefix that overlaps the IPv4-mapped range.
    pub(crate) fn of(prefix: &Prefix) -> Option<Self> {
        let (address, width) = match prefix.ip()? {
            IpAddr::V4(v4) => (MAPPED_FIRST | u128::from(u32::from(v4)), 32),
            IpAddr::V6(v6) => (u128::from(v6), 128),
        };
        let host_mask = host_mask(u32::checked_sub(width, prefix.length)?);
        let span = Self { first: address & !host_mask, last: address | host_mask };
        let reaches_mapped = span.first <= MAPPED_LAST && span.last >= MAPPED_FIRST;
        (width == 32 || !reaches_mapped).then_some(span)
    }

    pub(crate) fn of_address(address: IpAddr) -> Self {
        let first = match address {
            IpAddr::V4(v4) => MAPPED_FIRST | u128::from(u32::from(v4)),
            IpAddr::V6(v6) => u128::from(v6),
        };
        Self { first, last: first }
    }

    pub(crate) fn to_prefix(self) -> Prefix {
        let host_bits = (self.last - self.first).count_ones();
        if (MAPPED_FIRST..=MAPPED_LAST).contains(&self.first) {
            let v4 = Ipv4Addr::from((self.first & 0xffff_ffff) as u32);
            return Prefix { address: v4.octets().to_vec(), length: 32 - host_bits };
        }
        Prefix { address: Ipv6Addr::from(self.first).octets().to_vec(), length: 128 - host_bits }
    }
}

/// The session to which an address is assigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OwningSession {
    pub(crate) tunnel: TunnelId,
    pub(crate) session: SessionId,
}

impl OwningSession {
    /// The refusal for another session that wants this session's address.
    pub(crate) fn conflict(self) -> AddressRefusal {
        AddressRefusal::Taken { tunnel: self.tunnel, session: self.session }
    }
}

/// The state of an address range. The type is kept small, because each dual-stack session has three ranges.
#[derive(Clone, Debug)]
enum RangeState {
    Held {
        holder: OwningSession,
        host_bits: u8,
    },
    /// Two or more holders, sorted.
    Shared {
        holders: Arc<Vec<OwningSession>>,
        host_bits: u8,
    },
    Released(Arc<ReleasedRange>),
}

/// All assigned and released address ranges. Changes can be rolled back to the last `commit`.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddressIndex {
    /// The ID of the VRF whose addresses these are.
    pub(crate) vrf: u32,
    uses: BTreeMap<u128, RangeState>,
    /// The released ranges, oldest release first.
    released: BTreeSet<(u64, u128)>,
    /// Undo log: the previous value of each entry that was changed since the last `commit`.
    journal: Vec<(u128, Option<RangeState>)>,
    /// Disables the conflict check. The simulation must detect this planted bug.
    pub(crate) unchecked: bool,
}

/// A released address range, with its release time and last user.
#[derive(Clone, Debug)]
pub(crate) struct ReleasedRange {
    pub(crate) vrf: u32,
    pub(crate) span: AddressRange,
    pub(crate) since_ms: u64,
    /// Empty if the last user is not known.
    pub(crate) user: Arc<[u8]>,
}

impl ReleasedRange {
    /// Returns the remaining hold-down, during which only the last user can get the range.
    pub(crate) fn hold_down_left_ms(&self, now_ms: u64) -> u64 {
        (self.since_ms + ADDRESS_REST_MS + TABLE_TIME_STEP_MS).saturating_sub(now_ms)
    }
}

/// Builds the index from a snapshot. Sorting the ranges once is several times faster than inserting each, and
/// gives a more compact map.
#[derive(Debug, Default)]
pub(crate) struct AddressIndexBuilder(Vec<(u128, RangeState)>);

impl AddressIndexBuilder {
    pub(crate) fn hold(&mut self, span: AddressRange, holder: OwningSession) {
        self.0.push((span.first, RangeState::held(span, holder)));
    }

    pub(crate) fn release(&mut self, release: ReleasedRange) {
        self.0.push((release.span.first, RangeState::Released(release.into())));
    }

    /// Builds the index. Fails if two ranges overlap, unless they are equal and `may_share` allows it.
    pub(crate) fn sort(
        mut self,
        may_share: impl Fn(AddressRange, [OwningSession; 2]) -> bool,
    ) -> Result<AddressIndex, &'static str> {
        self.0.sort_unstable_by_key(|(first, _)| *first);
        self.0.dedup_by(|(next, other), (first, one)| {
            let span = AddressRange { first: *first, last: one.last(*first) };
            let is_shared = (*next, other.last(*next)) == (span.first, span.last)
                && one.holder().zip(other.holder()).is_some_and(|pair| may_share(span, pair.into()));
            if is_shared {
                *one = RangeState::held_by(span, [one.holders(), other.holders()].concat());
            }
            is_shared
        });
        for [(first, one), (next, other)] in self.0.array_windows() {
            if one.last(*first) >= *next {
                return Err(match one.holder().and(other.holder()) {
                    Some(_) => "an address is assigned twice",
                    None => "a released address is in use",
                });
            }
        }
        let released = self.0.iter().filter_map(|(first, found)| Some((found.release()?.since_ms, *first)));
        Ok(AddressIndex {
            released: released.collect(),
            uses: self.0.into_iter().collect(),
            ..AddressIndex::default()
        })
    }
}

impl RangeState {
    fn held(span: AddressRange, holder: OwningSession) -> Self {
        let host_bits = (span.last - span.first).count_ones() as u8;
        Self::Held { holder, host_bits }
    }

    /// `holders` must not be empty.
    fn held_by(span: AddressRange, mut holders: Vec<OwningSession>) -> Self {
        if let [only] = holders[..] {
            return Self::held(span, only);
        }
        holders.sort_unstable();
        Self::Shared { holders: holders.into(), host_bits: (span.last - span.first).count_ones() as u8 }
    }

    fn last(&self, first: u128) -> u128 {
        match self {
            Self::Held { host_bits, .. } | Self::Shared { host_bits, .. } => {
                first | host_mask((*host_bits).into())
            }
            Self::Released(release) => release.span.last,
        }
    }

    fn holder(&self) -> Option<OwningSession> {
        self.holders().first().copied()
    }

    fn holders(&self) -> &[OwningSession] {
        match self {
            Self::Held { holder, .. } => std::slice::from_ref(holder),
            Self::Shared { holders, .. } => holders,
            Self::Released(_) => &[],
        }
    }

    fn release(&self) -> Option<&Arc<ReleasedRange>> {
        match self {
            Self::Held { .. } | Self::Shared { .. } => None,
            Self::Released(release) => Some(release),
        }
    }
}

impl AddressIndex {
    /// Assigns `span` to `holder`, unless it is in use or in hold-down for another user.
    pub(crate) fn take(
        &mut self,
        span: AddressRange,
        holder: OwningSession,
        user: Option<&[u8]>,
        now_ms: u64,
        rules: Rules,
    ) -> Result<(), AddressRefusal> {
        let mut freed = Vec::new();
        for (&first, found) in self.overlapping(span) {
            match found {
                RangeState::Held { .. } if self.unchecked => freed.push(first),
                RangeState::Held { .. } | RangeState::Shared { .. } => {
                    return Err(found.holders()[0].conflict());
                }
                RangeState::Released(release) => {
                    let same_user = release.span == span && user == Some(&release.user);
                    if !same_user && !hold_down_expired(release.since_ms, now_ms) && !self.unchecked {
                        return Err(AddressRefusal::Resting);
                    }
                    freed.push(first);
                }
            }
        }
        // Reusing a released range frees its place in the bounded list of released ranges, so nothing has to
        // be evicted.
        let needs_space = freed.is_empty() || !rules.fits_mass_redial;
        for first in freed {
            self.set(first, None);
        }
        if needs_space {
            self.evict_oldest_release_if_full(now_ms)?;
        }
        self.set(span.first, Some(RangeState::held(span, holder)));
        Ok(())
    }

    /// The sessions to which exactly this range is assigned.
    pub(crate) fn holders(&self, span: AddressRange) -> &[OwningSession] {
        let found = self.uses.get(&span.first);
        found.filter(|found| found.last(span.first) == span.last).map_or(&[], RangeState::holders)
    }

    /// Adds `holder` to the [holders](Self::holders) of an assigned range.
    pub(crate) fn share(&mut self, span: AddressRange, holder: OwningSession) {
        let holders = [self.holders(span), &[holder]].concat();
        self.set(span.first, Some(RangeState::held_by(span, holders)));
    }

    /// Takes `span` from `holder`, and starts its hold-down unless another session shares it. Does nothing unless
    /// it is assigned to `holder`.
    pub(crate) fn release(
        &mut self,
        span: AddressRange,
        holder: OwningSession,
        user: Option<&[u8]>,
        now_ms: u64,
    ) {
        let holders = self.holders(span);
        if holders.len() > 1 {
            let others = holders.iter().copied().filter(|other| *other != holder).collect();
            self.set(span.first, Some(RangeState::held_by(span, others)));
        } else if holders == [holder] {
            let release = ReleasedRange {
                vrf: self.vrf,
                span,
                since_ms: now_ms,
                user: user.unwrap_or_default().into(),
            };
            self.set(span.first, Some(RangeState::Released(release.into())));
        }
    }

    /// Makes the changes since the last `commit` final.
    pub(crate) fn commit(&mut self) {
        self.journal.clear();
    }

    /// Undoes the changes since the last `commit`.
    pub(crate) fn rollback(&mut self) {
        while let Some((first, before)) = self.journal.pop() {
            self.put(first, before);
        }
    }

    /// The session that holds an address.
    pub(crate) fn holder(&self, address: IpAddr) -> Option<OwningSession> {
        self.overlapping(AddressRange::of_address(address)).next()?.1.holder()
    }

    /// Returns all released ranges, oldest release first.
    pub(crate) fn releases(&self) -> impl Iterator<Item = &Arc<ReleasedRange>> {
        self.released.iter().filter_map(|(_, first)| self.uses.get(first)?.release())
    }

    /// Returns all released ranges, sorted by address. If there are many, one scan of the whole index is much
    /// faster than a lookup for each.
    pub(crate) fn releases_by_address(&self) -> Vec<&Arc<ReleasedRange>> {
        if self.released.len() < self.uses.len() / SPANS_PER_LOOKUP {
            let mut releases: Vec<_> = self.releases().collect();
            releases.sort_unstable_by_key(|release| release.span);
            return releases;
        }
        let mut releases = Vec::with_capacity(self.released.len());
        releases.extend(self.uses.values().filter_map(RangeState::release));
        releases
    }

    /// Erases the user name from released ranges whose hold-down has expired and for which
    /// `erases(name, age in milliseconds)` is true. Such names do not affect address assignment, so no
    /// command's result changes.
    pub(crate) fn erase_users(&mut self, now_ms: u64, erases: impl Fn(&[u8], u64) -> bool) {
        for found in self.uses.values_mut() {
            if let RangeState::Released(release) = found
                && !release.user.is_empty()
                && hold_down_expired(release.since_ms, now_ms)
                && erases(&release.user, now_ms - release.since_ms)
            {
                Arc::make_mut(release).user = Arc::default();
            }
        }
    }

    /// Makes room for one more entry in the list of released ranges, so that releasing never fails.
    fn evict_oldest_release_if_full(&mut self, now_ms: u64) -> Result<(), AddressRefusal> {
        if self.released.len() < RELEASES_MAX {
            return Ok(());
        }
        match self.released.first() {
            Some(&(since, first)) if hold_down_expired(since, now_ms) => {
                self.set(first, None);
                Ok(())
            }
            _ => Err(AddressRefusal::Full),
        }
    }

    /// Returns the entries that overlap `span`. Entries are disjoint, so at most one of them starts before
    /// `span`.
    fn overlapping(&self, span: AddressRange) -> impl Iterator<Item = (&u128, &RangeState)> {
        let before = self
            .uses
            .range(..span.first)
            .next_back()
            .filter(move |(first, found)| found.last(**first) >= span.first);
        before.into_iter().chain(self.uses.range(span.first..=span.last))
    }

    fn set(&mut self, first: u128, now: Option<RangeState>) {
        let before = self.put(first, now);
        self.journal.push((first, before));
    }

    fn put(&mut self, first: u128, now: Option<RangeState>) -> Option<RangeState> {
        let key = |found: &Option<RangeState>| Some((found.as_ref()?.release()?.since_ms, first));
        let new_key = key(&now);
        let before = match now {
            Some(now) => self.uses.insert(first, now),
            None => self.uses.remove(&first),
        };
        if let Some(key) = key(&before) {
            self.released.remove(&key);
        }
        self.released.extend(new_key);
        before
    }
}

fn host_mask(host_bits: u32) -> u128 {
    1u128.checked_shl(host_bits).map_or(u128::MAX, |size| size - 1)
}

fn hold_down_expired(since_ms: u64, now_ms: u64) -> bool {
    now_ms.saturating_sub(since_ms) >= ADDRESS_REST_MS + TABLE_TIME_STEP_MS
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn prefix(text: &str, length: u32) -> Prefix {
        Prefix { length, ..Prefix::host(text.parse().expect("valid address")) }
    }

    #[test]
    fn prefix_round_trips_through_address_range() {
        for (address, length) in [("192.0.2.0", 24), ("192.0.2.7", 32), ("2001:db8::", 56), ("::1", 128)] {
            let prefix = prefix(address, length);
            assert_eq!(AddressRange::of(&prefix).expect("a span").to_prefix(), prefix);
        }
    }

    #[test]
    fn invalid_prefix_has_no_address_range() {
        assert_eq!(AddressRange::of(&prefix("192.0.2.1", 33)), None);
        assert_eq!(AddressRange::of(&prefix("::", 0)), None, "overlaps IPv4");
        assert_eq!(AddressRange::of(&Prefix { address: vec![1, 2, 3], length: 24 }), None);
    }

    #[test]
    fn subscriber_regains_its_address_when_the_hold_down_list_is_full() {
        let holder = OwningSession {
            tunnel: TunnelId::new(1).expect("nonzero ID"),
            session: SessionId::new(1).expect("nonzero ID"),
        };
        let (mut spans, user) = (AddressIndex::default(), Arc::<[u8]>::from(&b"ada"[..]));
        for first in 1..=RELEASES_MAX as u128 + 2 {
            spans.put(
                first,
                Some(RangeState::Released(Arc::new(ReleasedRange {
                    vrf: 0,
                    span: AddressRange { first, last: first },
                    since_ms: 0,
                    user: user.clone(),
                }))),
            );
        }
        let mut take = |first, version| {
            spans.rollback();
            spans.take(AddressRange { first, last: first }, holder, Some(&user), 0, Rules::of(version))
        };
        assert_eq!(take(7, 10), Err(AddressRefusal::Full));
        assert_eq!(take(7, 11), Ok(()));
        assert_eq!(take(0, 11), Err(AddressRefusal::Full));
    }

    #[test]
    fn snapshot_with_overlapping_addresses_is_refused() {
        let holder = OwningSession {
            tunnel: TunnelId::new(1).expect("nonzero ID"),
            session: SessionId::new(1).expect("nonzero ID"),
        };
        let span = |address, length| AddressRange::of(&prefix(address, length)).expect("a span");
        let sorted = |held, released| {
            let mut spans = AddressIndexBuilder::default();
            spans.hold(span(held, 128), holder);
            spans.release(ReleasedRange {
                vrf: 0,
                span: span(released, 64),
                since_ms: 5,
                user: Arc::default(),
            });
            spans.hold(span("2001:db8::", 56), holder);
            spans.sort(|_, _| false).map(|spans| spans.releases().count())
        };
        assert_eq!(sorted("2001:db8:0:100::", "2001:db8:1::"), Ok(1));
        assert_eq!(
            sorted("2001:db8:0:ff:ffff:ffff:ffff:ffff", "2001:db8:1::"),
            Err("an address is assigned twice")
        );
        assert_eq!(sorted("2001:db8:0:100::", "2001:db8::"), Err("a released address is in use"));
    }

    #[test]
    fn a_prefix_and_an_address_within_it_collide() {
        let holder = |n| OwningSession {
            tunnel: TunnelId::new(n).expect("nonzero ID"),
            session: SessionId::new(1).expect("nonzero ID"),
        };
        let mut spans = AddressIndex::default();
        let wide = AddressRange::of(&prefix("2001:db8::", 56)).expect("a span");
        let narrow = AddressRange::of(&prefix("2001:db8:0:1::", 64)).expect("a span");
        spans.take(wide, holder(1), None, 0, Rules::of(1)).expect("free");
        assert_matches!(
            spans.take(narrow, holder(2), None, 0, Rules::of(1)),
            Err(AddressRefusal::Taken { .. })
        );
        spans.rollback();
        spans.take(narrow, holder(2), None, 0, Rules::of(1)).expect("rolled back");
        assert_matches!(
            spans.take(wide, holder(1), None, 0, Rules::of(1)),
            Err(AddressRefusal::Taken { .. })
        );
    }
}
