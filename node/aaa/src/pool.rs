//! Allocates IPv4 addresses to subscribers from the address pools.
//!
//! An allocation is tentative until the session table accepts it, because `apply` enforces that addresses are
//! unique in the cluster. This module only makes rejections rare. It prefers the user's last address, then an
//! address from the slices of the session's tunnel group ([`holdfast_config::pool_slices`]), then any other.
//! Within each of these it prefers an address that was never used, then the one released longest ago (see
//! `free_addresses` and [`super::free_list`]), and takes an address that ends in .0 or .255 last. Members
//! therefore seldom pick the same address, and each owner announces whole slices.
//!
//! A released address is in hold-down for 30 s before another user gets it, because packets for the previous
//! user may still be in flight. The same user can get it back at once. In a cluster, the hold-down continues
//! until every node that still forwards has applied the release ([`AllocationRequest::horizon`]), or until
//! any node that has not must have stopped forwarding.
//!
//! ```text
//!            reserve              confirm            release
//!    free ------------> reserved ---------> in use ----------> hold-down --30 s--> free
//!     ^                    |
//!     +---- cancel --------+   (or after RESERVATION_TIMEOUT, if its session has vanished)
//!                          +---- refused ---------------------> hold-down
//! ```

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::time::Duration;

use compact_str::CompactString;
use holdfast_api::PoolStatus;
use holdfast_config::{PoolConfig, UserConfig, ends_in_0_or_255, is_host};
use holdfast_dataplane::vrf::VrfId;
use holdfast_protocol::SessionIds;
use ipnet::Ipv4Net;

use self::free_addresses::FreeAddresses;
use super::address_conflict::{ConflictingSession, DisplacedSession, FixedAddressClaim, UserNameMatcher};
pub use super::free_list::AllocationRequest;
use super::free_list::HoldDown;
pub use super::hold_down::HOLD_DOWN_TIME;
use super::hold_down::HoldDownTracker;
use super::withheld::Withheld;

mod free_addresses;
mod hold_down_restore;

/// A reservation that is neither confirmed nor cancelled expires after this time, which exceeds the longest
/// session setup.
pub(crate) const RESERVATION_TIMEOUT: Duration = Duration::from_secs(11 * 60);

/// Added to the "pool exhausted" message if addresses are held down for longer than 30 s.
const EXTENDED_HOLD_DOWN_HINT: &str = " (up to isolation_limit while a member is down: start or remove that member, see \
    \"holdfast cluster status\"; also after a promotion)";

/// One VRF's IPv4 pools and address assignments. All `now` arguments are relative to the same arbitrary
/// origin.
#[derive(Debug, Default)]
pub struct Pools {
    pub(crate) vrf: VrfId,
    pools: Vec<Pool>,
    /// The addresses of servers and other hosts. [`Self::configure`] applies them.
    pub(crate) named: Vec<Ipv4Addr>,
    /// Those addresses and the pools' gateways.
    reserved: BTreeSet<Ipv4Addr>,
    withheld: Withheld<Ipv4Addr>,
    /// The static addresses of local users.
    fixed: BTreeMap<Ipv4Addr, String>,
    held: BTreeMap<Ipv4Addr, AddressOwner>,
    /// The addresses in `held` that are only reserved, oldest first.
    reservations: BTreeSet<(Duration, Ipv4Addr)>,
    released: BTreeMap<Ipv4Addr, ReleasedAddress>,
    /// Addresses in hold-down, which the session table assigns only to their previous user.
    pub(crate) hold_down: HoldDownTracker<Ipv4Addr>,
    /// The address that each user released last, while it is still in `released`; by [`UserNameMatcher::key`].
    last: HashMap<Vec<u8>, Ipv4Addr>,
    /// The networks of unverified sessions, which must not replace a user's entry in `last`.
    pub(crate) unverified: Vec<Ipv4Net>,
    users: UserNameMatcher,
    /// This long after its hold-down, an address may be reassigned even if some node has not applied its
    /// release.
    wait: Duration,
}

#[derive(Debug)]
struct Pool {
    config: PoolConfig,
    /// The addresses that can be allocated, which excludes held, fixed and reserved addresses.
    free: FreeAddresses,
    /// How many of its addresses are held. Counting them each second would stall logins.
    in_use: u64,
    /// Number of allocations that failed because the pool was exhausted.
    exhausted: u64,
    /// The pool's prefixes in earlier configurations, including those that a reload has removed.
    former: Vec<Ipv4Net>,
}

#[derive(Debug)]
struct AddressOwner {
    user: CompactString,
    hold: AssignmentState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct AddressReservation {
    since: Duration,
    /// The hold-down that continues if the reservation is cancelled.
    rest: HoldDown,
    /// The reserving session, if this is a fixed address.
    session: Option<SessionIds>,
}

#[derive(Debug, PartialEq, Eq)]
enum AssignmentState {
    /// Not in use yet. Boxed, because few addresses are in this state.
    Reserved(Box<AddressReservation>),
    /// In use by this session. The IDs ensure that the end of a replaced session does not free its
    /// successor's address.
    InUse(SessionIds),
}

#[derive(Debug)]
struct ReleasedAddress {
    rest: HoldDown,
    user: CompactString,
}

/// Why an address could not be allocated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AllocationError {
    /// Every address is in use or in hold-down.
    #[error(
        "the pool \"{pool}\" has no free address: all {size} are in use or in the 30 s hold-down{}; \
         add a prefix to the pool and reload",
        if *waiting { EXTENDED_HOLD_DOWN_HINT } else { "" }
    )]
    Exhausted {
        /// Name of the pool.
        pool: String,
        /// Number of assignable addresses in the pool.
        size: u64,
        /// Some addresses are held down for longer, because a member may still forward to their previous
        /// users.
        waiting: bool,
    },
    /// The pool is being drained and assigns no new addresses.
    #[error("the pool \"{0}\" is being drained (drain = true)")]
    Draining(String),
    /// The pool is not configured, for example because a reload has removed it.
    #[error("the pool \"{0}\" does not exist in the subscriber's VRF")]
    NoPool(String),
    /// The fixed address is used by a session that `address_conflict` does not allow to be replaced.
    #[error("the address {address} is in use by \"{user}\"")]
    Taken {
        /// The address.
        address: Ipv4Addr,
        /// The address's current user.
        user: String,
    },
    /// The fixed address is in hold-down, because a member may still forward to its previous user.
    #[error(
        "the address {address} was just released by \"{user}\" and is in hold-down for up to 30 s, until \
         every member has applied the release (up to isolation_limit after a promotion)"
    )]
    Resting {
        /// The address.
        address: Ipv4Addr,
        /// The address's previous user.
        user: String,
    },
}

impl Pools {
    /// Creates pools without any assignments. Call [`Pools::seed`] next to load the session table's state.
    pub fn new(pools: &[PoolConfig], users: &[UserConfig]) -> Self {
        let mut this = Self::default();
        this.configure(pools, users);
        this
    }

    /// Sets the user name matcher. [`Self::configure`] resets it to one without a default realm.
    pub(crate) fn set_user_matcher(&mut self, users: UserNameMatcher) {
        self.users = users;
    }

    /// Applies a new configuration. Sessions keep their addresses, even those that are no longer in any pool.
    pub fn configure(&mut self, pools: &[PoolConfig], users: &[UserConfig]) {
        let pools: Vec<_> = pools.iter().filter(|pool| !pool.prefixes.is_empty()).collect();
        self.reserved = pools.iter().map(|pool| pool.gateway).chain(self.named.iter().copied()).collect();
        let fixed = |user: &UserConfig| user.address.map(|address| (address, user.name.clone()));
        self.fixed = users.iter().filter_map(fixed).collect();
        self.users = UserNameMatcher::new(users);
        let old = std::mem::take(&mut self.pools);
        let old: HashMap<&str, &Pool> = old.iter().map(|pool| (pool.config.name.as_str(), pool)).collect();
        let earlier = |name: &str| old.get(name).copied();
        let pool = |config: &&PoolConfig| Pool {
            config: (*config).clone(),
            free: self.build_free_list(config),
            in_use: entries_in_pool(&self.held, config).count() as u64,
            exhausted: earlier(&config.name).map_or(0, |pool| pool.exhausted),
            former: earlier(&config.name).map_or_else(Vec::new, Pool::all_prefixes),
        };
        self.pools = pools.iter().map(pool).collect();
    }

    /// Changes the addresses that no new session may get from a pool.
    pub fn withhold(&mut self, change: impl FnOnce(&mut Withheld<Ipv4Addr>)) {
        let changed = self.withheld.change(change);
        for at in 0..self.pools.len() {
            if changed.iter().any(|address| contains(&self.pools[at].config, *address)) {
                self.pools[at].free = self.build_free_list(&self.pools[at].config);
            }
        }
    }

    /// Builds a pool's free list from the current assignments.
    fn build_free_list(&self, config: &PoolConfig) -> FreeAddresses {
        let mut free = FreeAddresses::new(config);
        let kept =
            self.reserved_in(config).chain(entries_in_pool(&self.fixed, config).map(|(address, _)| address));
        let kept = kept.chain(entries_in_pool(&self.held, config).map(|(address, _)| address));
        let withheld = self.withheld.iter().filter(|address| contains(config, **address));
        kept.chain(withheld).for_each(|address| free.take(*address));
        for (address, released) in entries_in_pool(&self.released, config) {
            free.take(*address);
            if self.is_dynamic(*address) {
                free.add_released(released.rest, *address);
            }
        }
        free
    }

    /// Sets the time after which every cluster node has either applied a release or stopped forwarding.
    pub fn set_isolation_wait(&mut self, wait: Duration) {
        self.wait = wait;
    }

    pub(crate) fn isolation_wait(&self) -> Duration {
        self.wait
    }

    /// Restores a hold-down from the session table. The address was released at or before log index `index`,
    /// and only `user` may get it until `free_at`.
    pub(crate) fn restore_released(&mut self, address: Ipv4Addr, user: &str, free_at: Duration, index: u64) {
        if !self.held.contains_key(&address) {
            let rest = HoldDown { free_at, index };
            let reservation = Box::new(AddressReservation { since: Duration::ZERO, rest, session: None });
            let hold = AssignmentState::Reserved(reservation);
            self.hold(address, AddressOwner { user: user.into(), hold });
            self.free(address, rest);
        }
    }

    /// Allocates an address from the named pool, or else from the first default pool. The address stays
    /// reserved until `confirm` or `cancel` is called.
    pub fn reserve(
        &mut self,
        now: Duration,
        pool: Option<&str>,
        user: &str,
        request: AllocationRequest<'_>,
    ) -> Result<Ipv4Addr, AllocationError> {
        self.expire_reservations(now);
        let position = self.position(pool)?;
        let successor = |at: &usize| self.position(Some(self.pools[*at].config.next.as_deref()?)).ok();
        // Limit the length, because the pools' `next` settings may form a cycle.
        let chain: Vec<usize> =
            std::iter::successors(Some(position), successor).take(self.pools.len()).collect();
        let expired_until = self.hold_down.expired_until(now);
        let picked = chain.into_iter().find_map(|at| {
            let last = self.last_address(at, user);
            // A user whose last address ended in .0 or .255 gets a better one if there is any.
            last.filter(|last| !ends_in_0_or_255(*last))
                .or_else(|| self.pools[at].free.pick(expired_until, self.wait, request))
                .or(last)
        });
        let Some(address) = picked else {
            self.pools[position].exhausted += 1;
            let waiting = self.pools[position].free.has_expired_hold_down(expired_until)
                || now < self.hold_down.not_before;
            let config = &self.pools[position].config;
            return Err(AllocationError::Exhausted {
                pool: config.name.clone(),
                size: self.size(config),
                waiting,
            });
        };
        self.add_reservation(now, address, user, None);
        Ok(address)
    }

    /// Returns the index of the named pool, or else of the first default pool that is not being drained.
    fn position(&self, name: Option<&str>) -> Result<usize, AllocationError> {
        let Some(name) = name else {
            let first = self.pools.iter().position(|pool| pool.config.default && !pool.config.drain);
            return first.ok_or_else(|| {
                let draining = self.pools.iter().find(|pool| pool.config.default);
                AllocationError::Draining(draining.map_or_else(String::new, |pool| pool.config.name.clone()))
            });
        };
        match self.pools.iter().position(|pool| pool.config.name == name) {
            None => Err(AllocationError::NoPool(name.to_owned())),
            Some(position) if self.pools[position].config.drain => {
                Err(AllocationError::Draining(name.to_owned()))
            }
            Some(position) => Ok(position),
        }
    }

    /// Reserves a user's fixed address. Returns the session that loses it, if the policy replaces one.
    pub fn reserve_fixed(
        &mut self,
        now: Duration,
        address: Ipv4Addr,
        claim: FixedAddressClaim<'_>,
    ) -> Result<Option<DisplacedSession>, AllocationError> {
        self.expire_reservations(now);
        if let Some(last) = self.hold_down.other_user(now, address, claim.user)
            && !self.users.matches(&last.user, claim.user)
            && !last.can_be_reassigned(self.hold_down.horizon(now, claim.horizon))
        {
            let user = last.user.clone();
            return Err(AllocationError::Resting { address, user });
        }
        let holder = self.held.get(&address);
        let conflict = holder.and_then(AddressOwner::conflicting_session);
        if let Some(AddressOwner { user, .. }) = holder
            && conflict.is_none_or(|conflict| conflict.session != claim.session)
            && !claim.may_replace(&self.users, user)
        {
            let user = user.to_string();
            return Err(AllocationError::Taken { address, user });
        }
        let displaced = conflict.and_then(|conflict| claim.displace(conflict));
        // An address in use stays in use: if the new login fails, the old session still has it.
        if conflict.is_none_or(|conflict| conflict.is_pending) {
            self.cancel(address);
            self.add_reservation(now, address, claim.user, Some(claim.session));
        }
        Ok(displaced)
    }

    /// Returns the session that uses an address, or has reserved it as its fixed address.
    pub fn claimant(&self, address: Ipv4Addr) -> Option<SessionIds> {
        Some(self.held.get(&address)?.conflicting_session()?.session)
    }

    /// Whether this user has the address, reserved or in use.
    pub fn is_held_by(&self, address: Ipv4Addr, user: &str) -> bool {
        self.holder(address).is_some_and(|holder| self.users.matches(holder, user))
    }

    /// Returns the previous user of an address that is reserved for `user`, if the session table still holds
    /// the address down under that other name.
    pub fn inherited_from(&self, now: Duration, address: Ipv4Addr, user: &str) -> Option<&str> {
        self.hold_down.other_user(now, address, user).map(|last| last.user.as_str())
    }

    /// Marks an address, reserved or not, as used by a session that the session table has accepted.
    pub fn confirm(&mut self, address: Ipv4Addr, user: &str, session: SessionIds) {
        self.hold_down.end(address);
        self.hold(address, AddressOwner { user: user.into(), hold: AssignmentState::InUse(session) });
    }

    /// Cancels a reservation without starting a hold-down, because the subscriber never had the address. Does
    /// nothing if the address is in use.
    pub fn cancel(&mut self, address: Ipv4Addr) {
        if let Some(AddressOwner { hold: AssignmentState::Reserved(reservation), .. }) =
            self.held.get(&address)
        {
            self.free(address, reservation.rest);
        }
    }

    /// Cancels a reservation that the table rejected at log index `index`, because the address is in use or
    /// in hold-down there. Starts a full hold-down.
    pub fn refused(&mut self, now: Duration, index: u64, address: Ipv4Addr) {
        if let Some(AddressOwner { hold: AssignmentState::Reserved(_), user }) = self.held.get(&address) {
            let user = user.clone();
            self.free(address, self.hold_down.starting(now, index));
            self.last.remove(&self.users.key(&user));
        }
    }

    /// Starts the hold-down of an address whose session the table removed by log index `index`. Does nothing
    /// if another session has taken over the address.
    pub fn release(&mut self, now: Duration, index: u64, address: Ipv4Addr, session: SessionIds) {
        let ours = |holder: &&AddressOwner| holder.hold == AssignmentState::InUse(session);
        if let Some(holder) = self.held.get(&address).filter(ours) {
            let rest = self.hold_down.starting(now, index);
            self.hold_down.begin(now, address, &holder.user, rest);
            self.free(address, rest);
        }
    }

    /// Deliberately marks an address in use as free, so that tests can check how the session table handles a
    /// duplicate.
    pub fn forget(&mut self, address: Ipv4Addr) {
        self.free(address, HoldDown::default());
    }

    /// Returns the user for whom an address is reserved or in use.
    pub fn holder(&self, address: Ipv4Addr) -> Option<&str> {
        self.held.get(&address).map(|holder| holder.user.as_str())
    }

    /// Returns the usage of each pool, for `holdfast status`.
    pub fn status(&self, now: Duration) -> Vec<PoolStatus> {
        self.pools.iter().map(|pool| self.pool_status(pool, now)).collect()
    }

    /// Whether all addresses of a pool that is not being drained are in use.
    pub fn has_full_pool(&self) -> bool {
        self.pools
            .iter()
            .any(|pool| !pool.config.drain && (1..=pool.in_use).contains(&self.size(&pool.config)))
    }

    /// Returns the user's previous address, if it is in this pool and still available.
    fn last_address(&self, position: usize, user: &str) -> Option<Ipv4Addr> {
        let address = *self.last.get(&self.users.key(user))?;
        let config = &self.pools[position].config;
        // A reload may have changed which names belong to the same user.
        let is_own = self.users.matches(&self.released.get(&address)?.user, user);
        let free = is_own && self.is_dynamic(address);
        (contains(config, address) && !config.skips(address) && free).then_some(address)
    }

    /// Returns whether the address is neither reserved, fixed nor withheld.
    pub fn is_dynamic(&self, address: Ipv4Addr) -> bool {
        !self.fixed.contains_key(&address)
            && !self.reserved.contains(&address)
            && !self.withheld.contains(&address)
    }

    fn add_reservation(&mut self, now: Duration, address: Ipv4Addr, user: &str, session: Option<SessionIds>) {
        let released = self.released.get(&address);
        let rest = released.map_or_else(HoldDown::default, |released| released.rest);
        let hold = AssignmentState::Reserved(Box::new(AddressReservation { since: now, rest, session }));
        self.hold(address, AddressOwner { user: user.into(), hold });
        self.reservations.insert((now, address));
    }

    /// Assigns an address to `holder`, replacing any previous holder.
    fn hold(&mut self, address: Ipv4Addr, holder: AddressOwner) {
        let (released, before) = (self.released.remove(&address), self.held.insert(address, holder));
        if let Some(pool) = self.pool_of(address) {
            pool.in_use += u64::from(before.is_none());
            match &released {
                Some(released) => pool.free.remove_released(released.rest, address),
                None => pool.free.take(address),
            }
        }
        if let Some(user) = released.map(|released| self.users.key(released.user))
            && self.last.get(&user) == Some(&address)
        {
            self.last.remove(&user);
        }
        if let Some(AddressOwner { hold: AssignmentState::Reserved(reservation), .. }) = before {
            self.reservations.remove(&(reservation.since, address));
        }
    }

    /// Removes an address's assignment, and returns the address to the free list with this hold-down.
    fn free(&mut self, address: Ipv4Addr, rest: HoldDown) {
        let Some(AddressOwner { user, hold }) = self.held.remove(&address) else {
            return;
        };
        if let AssignmentState::Reserved(reservation) = hold {
            self.reservations.remove(&(reservation.since, address));
        }
        if !self.unverified.iter().any(|net| net.contains(&address)) {
            self.last.insert(self.users.key(&user), address);
        }
        self.released.insert(address, ReleasedAddress { rest, user });
        let is_dynamic = self.is_dynamic(address);
        if let Some(pool) = self.pool_of(address) {
            pool.in_use -= 1;
            if is_dynamic {
                pool.free.add_released(rest, address);
            }
        }
    }

    fn pool_of(&mut self, address: Ipv4Addr) -> Option<&mut Pool> {
        self.pools.iter_mut().find(|pool| contains(&pool.config, address))
    }

    fn expire_reservations(&mut self, now: Duration) {
        while let Some((since, address)) = self.reservations.first().copied() {
            if now.saturating_sub(since) < RESERVATION_TIMEOUT {
                return;
            }
            self.reservations.pop_first();
            self.cancel(address);
        }
    }

    fn size(&self, pool: &PoolConfig) -> u64 {
        pool.hosts() - self.reserved_in(pool).filter(|address| !pool.skips(**address)).count() as u64
    }

    /// Returns the reserved addresses that lie within a pool.
    fn reserved_in<'a>(&'a self, pool: &'a PoolConfig) -> impl Iterator<Item = &'a Ipv4Addr> {
        pool.prefixes.iter().flat_map(|prefix| self.reserved.range(hosts(*prefix)))
    }

    /// Counts the assigned addresses that are in no pool: fixed addresses, and those of removed prefixes.
    pub fn outside(&self) -> u64 {
        (self.held.len() as u64).saturating_sub(self.pools.iter().map(|pool| pool.in_use).sum())
    }

    /// Counts the assigned addresses in prefixes that were removed from the pool.
    fn count_in_removed_prefixes(&self, pool: &Pool) -> u64 {
        let current: BTreeSet<&Ipv4Net> = pool.config.prefixes.iter().collect();
        let removed = pool.former.iter().filter(|prefix| !current.contains(prefix));
        let held = removed.flat_map(|prefix| self.held.range(hosts(*prefix)));
        // Former prefixes may overlap each other.
        let held: BTreeSet<Ipv4Addr> = held.map(|(address, _)| *address).collect();
        held.into_iter().filter(|address| self.is_outside(*address)).count() as u64
    }

    fn is_outside(&self, address: Ipv4Addr) -> bool {
        !self.pools.iter().any(|pool| contains(&pool.config, address))
    }

    fn pool_status(&self, pool: &Pool, now: Duration) -> PoolStatus {
        PoolStatus {
            name: pool.config.name.clone(),
            prefixes: pool.config.prefixes.iter().map(Ipv4Net::to_string).collect(),
            gateway: pool.config.gateway.to_string(),
            size: self.size(&pool.config),
            in_use: pool.in_use,
            leaving: self.count_in_removed_prefixes(pool),
            draining: pool.config.drain,
            resting: entries_in_pool(&self.released, &pool.config)
                .filter(|(_, released)| self.hold_down.is_active(now, released.rest))
                .count() as u64,
            fixed: entries_in_pool(&self.fixed, &pool.config).count() as u64,
            exhausted: pool.exhausted,
        }
    }
}

impl Pool {
    /// Returns the pool's current and former prefixes.
    fn all_prefixes(&self) -> Vec<Ipv4Net> {
        let mut all = self.former.clone();
        all.extend(&self.config.prefixes);
        all.sort_unstable();
        all.dedup();
        all
    }
}

impl AddressOwner {
    /// Returns the session that conflicts with a claim. Returns `None` for a dynamic address that is only
    /// reserved; the table then resolves the conflict.
    fn conflicting_session(&self) -> Option<ConflictingSession<'_>> {
        let (session, is_pending) = match &self.hold {
            AssignmentState::Reserved(reservation) => (reservation.session?, true),
            AssignmentState::InUse(session) => (*session, false),
        };
        Some(ConflictingSession { user: &self.user, session, is_pending })
    }
}

/// Returns the map entries for a pool's addresses, without scanning the other entries.
fn entries_in_pool<'a, V>(
    map: &'a BTreeMap<Ipv4Addr, V>,
    pool: &'a PoolConfig,
) -> impl Iterator<Item = (&'a Ipv4Addr, &'a V)> {
    pool.prefixes.iter().flat_map(|prefix| map.range(hosts(*prefix)))
}

/// The addresses for which [`is_host`] is true.
fn hosts(prefix: Ipv4Net) -> RangeInclusive<Ipv4Addr> {
    let ends = u32::from(!is_host(prefix, prefix.network()));
    (u32::from(prefix.network()) + ends).into()..=(u32::from(prefix.broadcast()) - ends).into()
}

/// Whether the address is one that the pool hands out.
fn contains(pool: &PoolConfig, address: Ipv4Addr) -> bool {
    pool.prefixes.iter().any(|prefix| is_host(*prefix, address))
}

#[cfg(test)]
mod tests;
