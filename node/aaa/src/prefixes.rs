//! Allocates IPv6 prefixes to subscribers: a /64 for the PPP link, and a prefix to delegate (RFC 8415 §6.3).
//!
//! Allocation works as for IPv4 addresses ([`super::pool`]). It is tentative until the session table accepts
//! it, and prefers the blocks of the pool (slices) that belong to the session's tunnel group. A released
//! prefix waits for a hold-down time before another user gets it, and a returning user gets the same prefix
//! back. The state is keyed by session, so the code that ends a session need not know what was reserved for
//! it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use compact_str::CompactString;
use holdfast_api::PrefixPoolStatus;
use holdfast_config::{PoolConfig, UserConfig};
use holdfast_dataplane::vrf::VrfId;
use holdfast_lns::rows::ipv6::{LINK_LENGTH, PrefixKind, is_address};
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::SessionIds;
use ipnet::Ipv6Net;

use self::free_prefixes::FreePrefixes;
use super::address_conflict::{ConflictingSession, DisplacedSession, FixedAddressClaim, UserNameMatcher};
use super::free_list::HoldDown;
use super::hold_down::HoldDownTracker;
use super::pool::{AllocationRequest, RESERVATION_TIMEOUT};
use super::withheld::Withheld;

mod free_prefixes;
mod hold_down_restore;
mod overlap_and_refusals;

/// One VRF's IPv6 prefix pools and prefix assignments.
#[derive(Debug, Default)]
pub struct PrefixAllocator {
    pub(crate) vrf: VrfId,
    pools: Vec<PrefixPool>,
    /// The addresses of servers and other hosts. [`Self::configure`] applies them.
    pub(crate) named: Vec<std::net::Ipv6Addr>,
    /// The prefixes that no pool assigns: the static ones of local users, and those with one of these addresses.
    fixed: BTreeMap<Ipv6Net, String>,
    withheld: Withheld<Ipv6Net>,
    held: BTreeMap<Ipv6Net, PrefixOwner>,
    /// The keys of `held`, by their holder.
    of_session: BTreeSet<(SessionIds, Ipv6Net)>,
    /// The prefixes in `held` that are only reserved, oldest first.
    reservations: BTreeSet<(Duration, Ipv6Net)>,
    released: BTreeMap<Ipv6Net, ReleasedPrefix>,
    /// Prefixes in hold-down, which the session table assigns only to their previous user.
    pub(crate) hold_down: HoldDownTracker<Ipv6Net>,
    /// The fixed prefixes that a session had reserved when the table rejected its row, listed once per
    /// rejection.
    refused: HashMap<SessionIds, Vec<Ipv6Net>>,
    /// The prefix of each kind that each user released last, by [`UserNameMatcher::key`].
    last: HashMap<(PrefixKind, Vec<u8>), Ipv6Net>,
    /// The networks of unverified sessions, which must not replace a user's entry in `last`.
    pub(crate) unverified: Vec<Ipv6Net>,
    users: UserNameMatcher,
    /// This long after its hold-down, a prefix may be reassigned even if some node has not applied its
    /// release.
    wait: Duration,
}

/// The link prefixes or the delegated prefixes of one configured pool.
#[derive(Debug)]
struct PrefixPool {
    pool: String,
    kind: PrefixKind,
    prefixes: Vec<Ipv6Net>,
    /// Length of the assigned prefixes.
    length: u8,
    free: FreePrefixes,
    /// Number of allocations that failed because the pool was exhausted.
    exhausted: u64,
    /// The prefixes of earlier configurations, including those that a reload has removed.
    former: Vec<Ipv6Net>,
}

#[derive(Debug)]
struct PrefixOwner {
    user: CompactString,
    session: SessionIds,
    purpose: PrefixKind,
    /// The time of the reservation, and the hold-down to resume if it is cancelled. `None` once the prefix is
    /// in use.
    reserved: Option<Box<(Duration, HoldDown)>>,
}

#[derive(Debug)]
struct ReleasedPrefix {
    rest: HoldDown,
    user: CompactString,
}

/// Why a prefix could not be allocated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PrefixError {
    /// Every prefix is in use or in hold-down.
    #[error("the pool \"{pool}\" has no free prefix of length {length}; add a prefix to the pool and reload")]
    Exhausted {
        /// Name of the pool.
        pool: String,
        /// Length of the prefixes that the pool assigns.
        length: u8,
    },
    /// The named pool does not exist or has no prefixes of this kind.
    #[error("the pool \"{0}\" does not exist or has no prefixes of this kind")]
    NoPool(String),
    /// The fixed prefix overlaps a prefix that is in use.
    #[error(
        "the prefix {prefix}, or a part of it, is in use by \"{user}\"; correct one of the two assignments"
    )]
    Taken {
        /// The prefix.
        prefix: Ipv6Net,
        /// The user of the overlapping prefix.
        user: String,
    },
    /// The table has repeatedly rejected the fixed prefix for this session.
    #[error("the session table rejected the prefix {0}")]
    Refused(Ipv6Net),
    /// The fixed prefix overlaps a prefix in hold-down.
    #[error(
        "the prefix {prefix}, or a part of it, was just released by \"{user}\" and is in hold-down for up \
         to 30 s (up to isolation_limit after a promotion)"
    )]
    Resting {
        /// The prefix.
        prefix: Ipv6Net,
        /// The previous user of the overlapping prefix.
        user: String,
    },
}

impl PrefixAllocator {
    /// Creates pools without any assignments. Call [`Self::seed`] next to load the session table's state.
    pub fn new(pools: &[PoolConfig], users: &[UserConfig]) -> Self {
        let mut this = Self::default();
        this.configure(pools, users);
        this
    }

    /// Sets the user name matcher. [`Self::configure`] resets it to one without a default realm.
    pub(crate) fn set_user_matcher(&mut self, users: UserNameMatcher) {
        self.users = users;
    }

    /// Applies a new configuration. Sessions keep their prefixes.
    pub fn configure(&mut self, pools: &[PoolConfig], users: &[UserConfig]) {
        let fixed = |user: &UserConfig| {
            let prefixes = [user.ipv6.link_prefix, user.ipv6.delegated_prefix];
            let name = user.name.clone();
            prefixes.into_iter().flatten().map(move |prefix| (prefix, name.clone()))
        };
        self.fixed = users.iter().flat_map(fixed).collect();
        self.users = UserNameMatcher::new(users);
        let old = std::mem::take(&mut self.pools);
        let old: HashMap<_, _> = old.iter().map(|it| ((&it.pool, it.kind), it)).collect();
        for pool in pools {
            for (kind, prefixes, length) in [
                (PrefixKind::Link, &pool.ipv6.link, LINK_LENGTH),
                (PrefixKind::Delegated, &pool.ipv6.delegated, pool.ipv6.delegated_length),
            ] {
                if prefixes.is_empty() {
                    continue;
                }
                let named =
                    self.named.iter().filter(|address| prefixes.iter().any(|net| net.contains(*address)));
                self.fixed.extend(
                    named.map(|address| (Ipv6Net::new_assert(*address, length).trunc(), String::new())),
                );
                let earlier = old.get(&(&pool.name, kind));
                let former = earlier.into_iter().flat_map(|it| [&it.former, &it.prefixes]).flatten();
                self.pools.push(PrefixPool {
                    pool: pool.name.clone(),
                    kind,
                    prefixes: prefixes.clone(),
                    length,
                    free: self.build_free_list(prefixes, length),
                    exhausted: earlier.map_or(0, |it| it.exhausted),
                    former: Ipv6Net::aggregate(&former.copied().collect()),
                });
            }
        }
    }

    /// Changes the prefixes that no new session may get from a pool.
    pub fn withhold(&mut self, change: impl FnOnce(&mut Withheld<Ipv6Net>)) {
        let changed = self.withheld.change(change);
        for at in 0..self.pools.len() {
            if changed.iter().any(|prefix| self.pools[at].can_assign(*prefix)) {
                self.pools[at].free = self.build_free_list(&self.pools[at].prefixes, self.pools[at].length);
            }
        }
    }

    /// Builds a pool's free list from the current assignments.
    fn build_free_list(&self, prefixes: &[Ipv6Net], length: u8) -> FreePrefixes {
        let mut free = FreePrefixes::new(prefixes, length);
        let fixed = entries_in_pools(&self.fixed, prefixes, length).map(|(prefix, _)| prefix);
        let held = entries_in_pools(&self.held, prefixes, length).map(|(prefix, _)| prefix);
        let withheld = self
            .withheld
            .iter()
            .filter(|net| net.prefix_len() == length && prefixes.iter().any(|it| it.contains(*net)));
        fixed.chain(held).chain(withheld).for_each(|prefix| free.take(*prefix));
        for (prefix, released) in entries_in_pools(&self.released, prefixes, length) {
            free.take(*prefix);
            if self.is_dynamic(*prefix) {
                free.add_released(released.rest, *prefix);
            }
        }
        free
    }

    /// Sets the time after which every cluster node has either applied a release or stopped forwarding.
    pub fn set_isolation_wait(&mut self, wait: Duration) {
        self.wait = wait;
    }

    /// Allocates a prefix from the named pool, or else from the first pool with prefixes of this kind. A
    /// session that already has one keeps it, unless its login has `assigned` that one already. A new prefix stays
    /// reserved until the table confirms it or [`Self::abandon`] is called.
    ///
    /// Returns `None` if no pool is named and no pool has such prefixes.
    pub fn reserve(
        &mut self,
        now: Duration,
        (session, user): (SessionIds, &str),
        (purpose, pool): (PrefixKind, Option<&str>),
        request: AllocationRequest<'_>,
        assigned: &[Ipv6Net],
    ) -> Result<Option<Ipv6Net>, PrefixError> {
        self.expire_reservations(now);
        let fits = |prefix_pool: &PrefixPool| {
            prefix_pool.kind == purpose && pool.is_none_or(|name| prefix_pool.pool == name)
        };
        let Some(at) = self.pools.iter().position(fits) else {
            return pool.map_or(Ok(None), |name| Err(PrefixError::NoPool(name.to_owned())));
        };
        let kept = self.current_prefixes(session, user, purpose).filter(|own| !assigned.contains(own));
        if let Some(own) = kept.min_by_key(|own| !self.pools[at].can_assign(*own)) {
            return Ok(Some(own));
        }
        let picked = self
            .previous_prefix(at, purpose, user)
            .filter(|last| self.blocking_network(now, *last).is_none())
            .or_else(|| {
                let blocked = |prefix| self.blocking_network(now, prefix);
                self.pools[at].free.pick(self.hold_down.expired_until(now), self.wait, request, blocked)
            });
        let Some(prefix) = picked else {
            let prefix_pool = &mut self.pools[at];
            prefix_pool.exhausted += 1;
            return Err(PrefixError::Exhausted {
                pool: prefix_pool.pool.clone(),
                length: prefix_pool.length,
            });
        };
        self.add_reservation(now, session, user, purpose, prefix);
        Ok(Some(prefix))
    }

    /// Returns the prefixes that the session already has for this user, except static prefixes and single addresses.
    fn current_prefixes(
        &self,
        session: SessionIds,
        user: &str,
        purpose: PrefixKind,
    ) -> impl Iterator<Item = Ipv6Net> {
        self.prefixes_of(session).filter(move |prefix| {
            let holder = &self.held[prefix];
            holder.purpose == purpose
                && self.users.matches(&holder.user, user)
                && !self.fixed.contains_key(prefix)
                && !is_address(prefix)
        })
    }

    fn prefixes_of(&self, session: SessionIds) -> impl Iterator<Item = Ipv6Net> {
        let from_first = self.of_session.range((session, Ipv6Net::default())..);
        from_first.take_while(move |(holder, _)| *holder == session).map(|(_, prefix)| *prefix)
    }

    /// Reserves a fixed prefix, and returns the session that the login displaces. `displaced` is the session
    /// that the login already displaces because of another address. The table replaces at most one session
    /// per login.
    pub fn reserve_fixed(
        &mut self,
        now: Duration,
        purpose: PrefixKind,
        prefix: Ipv6Net,
        claim: FixedAddressClaim<'_>,
        displaced: Option<DisplacedSession>,
    ) -> Result<Option<DisplacedSession>, PrefixError> {
        self.expire_reservations(now);
        if is_planted(Bug::PrefixConflictUnchecked) {
            return Ok(displaced);
        }
        if let Some(conflict) = self.find_conflict(now, prefix, claim, displaced) {
            return Err(conflict);
        }
        let holder = self.held.get(&prefix);
        let displaced = displaced.or_else(|| claim.displace(holder?.conflicting_session()));
        // Reserve the prefix only if it is free or merely reserved. An open session stays its holder for now,
        // so that it keeps the prefix if the new login fails.
        if holder.is_none_or(|holder| holder.reserved.is_some()) {
            if let Some(displaced) = displaced.filter(|displaced| displaced.is_pending) {
                self.abandon(displaced.session);
            }
            self.add_reservation(now, claim.session, claim.user, purpose, prefix);
        }
        Ok(displaced)
    }

    /// Returns the session that uses a prefix, or has reserved it.
    pub fn claimant(&self, prefix: Ipv6Net) -> Option<SessionIds> {
        Some(self.held.get(&prefix)?.session)
    }

    /// Returns the session that uses a prefix.
    pub fn user_of(&self, prefix: Ipv6Net) -> Option<SessionIds> {
        let holder = self.held.get(&prefix)?;
        holder.reserved.is_none().then_some(holder.session)
    }

    /// Applies a table change at log index `index`: the session's prefixes change from `had` to `has`.
    pub fn settle(
        &mut self,
        now: Duration,
        index: u64,
        session: SessionIds,
        user: &str,
        had: &[(PrefixKind, Ipv6Net)],
        has: &[(PrefixKind, Ipv6Net)],
    ) {
        let within_another =
            |prefix: &Ipv6Net| had.iter().any(|(_, other)| other != prefix && other.contains(prefix));
        for &(_, prefix) in had.iter().filter(|(_, old)| has.iter().all(|(_, new)| new != old)) {
            let ours = |holder: &&PrefixOwner| holder.session == session && holder.reserved.is_none();
            if let Some(holder) = self.held.get(&prefix).filter(ours) {
                let rest = self.hold_down.starting(now, index);
                // The table tracks only the larger of a session's nested prefixes.
                if !within_another(&prefix) {
                    self.hold_down.begin(now, prefix, &holder.user, rest);
                }
                self.free(prefix, rest);
            }
        }
        for &(purpose, prefix) in has {
            self.hold_down.end(prefix);
            self.hold(prefix, PrefixOwner { user: user.into(), session, purpose, reserved: None });
        }
    }

    /// Cancels the reservations from an earlier login of the session that its present login has not `assigned`.
    pub fn cancel_others(&mut self, session: SessionIds, assigned: &[Ipv6Net]) {
        for (prefix, rest) in
            self.reserved_for(session).into_iter().filter(|(prefix, _)| !assigned.contains(prefix))
        {
            self.free(prefix, rest);
        }
    }

    /// Cancels the reservations of a failed session, without starting a hold-down.
    pub fn abandon(&mut self, session: SessionIds) {
        self.refused.remove(&session);
        self.cancel_others(session, &[]);
    }

    /// Cancels a session's reservations after the table rejected them at log index `index`, and starts a full
    /// hold-down for them.
    pub fn refused(&mut self, now: Duration, index: u64, session: SessionIds) {
        for (prefix, _) in self.reserved_for(session) {
            if self.pool_of(prefix).is_none() {
                self.refused.entry(session).or_default().push(prefix);
            }
            let user = self.held.get(&prefix).map(|holder| holder.user.clone());
            self.free(prefix, self.hold_down.starting(now, index));
            self.forget_last(&user.unwrap_or_default(), prefix);
        }
    }

    fn reserved_for(&self, session: SessionIds) -> Vec<(Ipv6Net, HoldDown)> {
        let reserved = |prefix: Ipv6Net| Some((prefix, self.held.get(&prefix)?.reservation()?.1));
        self.prefixes_of(session).filter_map(reserved).collect()
    }

    /// Returns the usage of each prefix pool, for `holdfast status`.
    pub fn status(&self, now: Duration) -> Vec<PrefixPoolStatus> {
        let status = |pool: &PrefixPool| {
            let hold_down =
                |(_, released): &(&Ipv6Net, &ReleasedPrefix)| self.hold_down.is_active(now, released.rest);
            PrefixPoolStatus {
                pool: pool.pool.clone(),
                delegated: pool.kind == PrefixKind::Delegated,
                prefixes: pool.prefixes.iter().map(Ipv6Net::to_string).collect(),
                length: pool.length,
                size: pool.size(),
                in_use: entries_in_pools(&self.held, &pool.prefixes, pool.length).count() as u64,
                resting: entries_in_pools(&self.released, &pool.prefixes, pool.length)
                    .filter(hold_down)
                    .count() as u64,
                exhausted: pool.exhausted,
                leaving: entries_in_pools(&self.held, &pool.former, pool.length)
                    .filter(|(held, _)| {
                        !self.pools.iter().flat_map(|it| &it.prefixes).any(|net| net.contains(*held))
                    })
                    .count() as u64,
            }
        };
        self.pools.iter().map(status).collect()
    }

    fn previous_prefix(&self, at: usize, purpose: PrefixKind, user: &str) -> Option<Ipv6Net> {
        let prefix = *self.last.get(&(purpose, self.users.key(user)))?;
        // A reload may have changed which names belong to the same user.
        let is_own = self.users.matches(&self.released.get(&prefix)?.user, user);
        let free = is_own && self.is_dynamic(prefix);
        (free && self.pools[at].can_assign(prefix)).then_some(prefix)
    }

    /// Returns whether the prefix is neither fixed nor withheld.
    pub fn is_dynamic(&self, prefix: Ipv6Net) -> bool {
        !self.fixed.contains_key(&prefix) && !self.withheld.contains(&prefix)
    }

    fn add_reservation(
        &mut self,
        now: Duration,
        session: SessionIds,
        user: &str,
        purpose: PrefixKind,
        prefix: Ipv6Net,
    ) {
        let rest = self.released.get(&prefix).map_or_else(HoldDown::default, |released| released.rest);
        let holder =
            PrefixOwner { user: user.into(), session, purpose, reserved: Some(Box::new((now, rest))) };
        self.hold(prefix, holder);
        self.reservations.insert((now, prefix));
    }

    /// Assigns a prefix to `holder`, replacing any previous holder.
    fn hold(&mut self, prefix: Ipv6Net, holder: PrefixOwner) {
        let released = self.released.remove(&prefix);
        if let Some(pool) = self.pool_of(prefix) {
            match &released {
                Some(released) => pool.free.remove_released(released.rest, prefix),
                None => pool.free.take(prefix),
            }
        }
        if let Some(ReleasedPrefix { user, .. }) = released {
            self.forget_last(&user, prefix);
        }
        let session = holder.session;
        if let Some(before) = self.held.insert(prefix, holder) {
            self.forget_holder(&before, prefix);
        }
        self.of_session.insert((session, prefix));
    }

    /// Removes a prefix's assignment. A dynamic prefix returns to its pool with this hold-down.
    fn free(&mut self, prefix: Ipv6Net, rest: HoldDown) {
        let Some(holder) = self.held.remove(&prefix) else {
            return;
        };
        self.forget_holder(&holder, prefix);
        let PrefixOwner { user, purpose, .. } = holder;
        let (fixed, is_dynamic) = (self.fixed.contains_key(&prefix), self.is_dynamic(prefix));
        if let Some(pool) = self.pool_of(prefix).filter(|_| !fixed) {
            if is_dynamic {
                pool.free.add_released(rest, prefix);
            }
            self.remember_last(purpose, &user, prefix);
            self.released.insert(prefix, ReleasedPrefix { rest, user });
        }
    }

    fn forget_holder(&mut self, holder: &PrefixOwner, prefix: Ipv6Net) {
        if let Some((since, _)) = holder.reservation() {
            self.reservations.remove(&(since, prefix));
        }
        self.of_session.remove(&(holder.session, prefix));
    }

    fn remember_last(&mut self, purpose: PrefixKind, user: &str, prefix: Ipv6Net) {
        if !self.unverified.iter().any(|net| net.contains(&prefix)) {
            self.last.insert((purpose, self.users.key(user)), prefix);
        }
    }

    /// Stops preferring this prefix at the user's next login.
    fn forget_last(&mut self, user: &str, prefix: Ipv6Net) {
        for purpose in [PrefixKind::Link, PrefixKind::Delegated] {
            let key = (purpose, self.users.key(user));
            if self.last.get(&key) == Some(&prefix) {
                self.last.remove(&key);
            }
        }
    }

    fn pool_of(&mut self, prefix: Ipv6Net) -> Option<&mut PrefixPool> {
        self.pools.iter_mut().find(|pool| pool.can_assign(prefix))
    }

    fn expire_reservations(&mut self, now: Duration) {
        while let Some((since, prefix)) = self.reservations.first().copied() {
            if now.saturating_sub(since) < RESERVATION_TIMEOUT {
                return;
            }
            self.reservations.pop_first();
            let rest = self.held.get(&prefix).and_then(PrefixOwner::reservation);
            if let Some((_, rest)) = rest {
                self.free(prefix, rest);
            }
        }
    }
}

/// Returns the map entries for prefixes of `length` within `pools`, without scanning the entries of other
/// pools.
fn entries_in_pools<'a, V>(
    map: &'a BTreeMap<Ipv6Net, V>,
    pools: &'a [Ipv6Net],
    length: u8,
) -> impl Iterator<Item = (&'a Ipv6Net, &'a V)> {
    let inside = pools.iter().flat_map(|pool| map.range(pool.trunc()..=Ipv6Net::from(pool.broadcast())));
    inside.filter(move |(prefix, _)| prefix.prefix_len() == length)
}

impl PrefixOwner {
    fn reservation(&self) -> Option<(Duration, HoldDown)> {
        self.reserved.as_deref().copied()
    }

    fn conflicting_session(&self) -> ConflictingSession<'_> {
        ConflictingSession { user: &self.user, session: self.session, is_pending: self.reserved.is_some() }
    }
}

impl PrefixPool {
    fn can_assign(&self, prefix: Ipv6Net) -> bool {
        let within = |pool: &Ipv6Net| pool.contains(&prefix);
        prefix.prefix_len() == self.length && self.prefixes.iter().any(within)
    }

    fn size(&self) -> u64 {
        let of = |prefix: &Ipv6Net| 1_u64.checked_shl(u32::from(self.length - prefix.prefix_len()));
        let sizes = self.prefixes.iter().map(|prefix| of(prefix).unwrap_or(u64::MAX));
        sizes.fold(0, u64::saturating_add)
    }
}

#[cfg(test)]
mod tests;
