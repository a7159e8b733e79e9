//! Allocates IPv4 addresses to subscribers from the address pools.
//!
//! An allocation is tentative until the session table accepts it, because `apply` enforces that addresses are unique in
//! the cluster. This module only makes rejections rare. It prefers the user's last address, then an address from the
//! slices of the session's tunnel group ([`crate::pool_slices`]), then any other. Within each of these it prefers an
//! address that was never used, then the one released longest ago (see `stock` and [`super::bins`]), and takes an
//! address that ends in .0 or .255 last. Members therefore seldom pick the same address, and each owner announces whole
//! slices.
//!
//! A released address is in hold-down for 30 s before another user gets it, because packets for the previous user may
//! still be in flight. The same user can get it back at once. In a cluster, the hold-down continues until every node
//! that still forwards has applied the release ([`Seat::horizon`]), or until any node that has not must have stopped
//! forwarding.
//!
//! ```text
//!            reserve              confirm            release
//!    free ------------> reserved ---------> in use ----------> hold-down --30 s--> free
//!     ^                    |
//!     +---- cancel --------+   (or after RESERVATION_LIFE, if its owner has vanished)
//!                          +---- refused ---------------------> hold-down
//! ```

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::time::Duration;

use compact_str::CompactString;
use holdfast_cluster::limits::{ADDRESS_REST_MS, TABLE_TIME_STEP_MS};
use holdfast_protocol::Group;
use holdfast_protocol::SessionIds;
use ipnet::Ipv4Net;

use self::stock::Stock;
use super::bins::Rest;
use super::conflict::{Claim, Displaced, Rival, SameUser};
use super::resting::{Last, Resting};
use crate::api::PoolStatus;
use crate::config::{PoolConfig, UserConfig, is_host, odd_end};

mod seed;
mod stock;

/// How long a released address waits before another user gets it: 30 s, and a little longer than the table asks for, whose
/// clock runs in steps.
pub const REST: Duration = Duration::from_millis(ADDRESS_REST_MS + 2 * TABLE_TIME_STEP_MS);
/// How long a reservation lasts that is neither confirmed nor cancelled: longer than any setup may take.
pub const RESERVATION_LIFE: Duration = Duration::from_secs(11 * 60);

/// Of addresses that have rested and that nobody gets yet.
const WAITING: &str = " (up to isolation_limit while a member is down: start or remove that member, see \
    \"holdfast cluster status\"; also after a promotion)";

/// All pools of the node and who has which address. Every `now` is a time since one arbitrary fixed origin.
#[derive(Debug, Default)]
pub struct Pools {
    pools: Vec<Pool>,
    /// Our own addresses.
    gateways: BTreeSet<Ipv4Addr>,
    /// Addresses kept for users who always have the same one.
    fixed: BTreeMap<Ipv4Addr, String>,
    held: BTreeMap<Ipv4Addr, Holder>,
    /// Those of `held` that are only reserved, oldest first.
    reservations: BTreeSet<(Duration, Ipv4Addr)>,
    released: BTreeMap<Ipv4Addr, Released>,
    /// What the session table gives to its last user alone.
    resting: Resting<Ipv4Addr>,
    /// The address that each user released last, while it is still in `released`; by [`SameUser::key`].
    last: HashMap<Vec<u8>, Ipv4Addr>,
    users: SameUser,
    /// So long after it has rested anybody may have an address whoever has applied its release.
    wait: Duration,
}

#[derive(Debug)]
struct Pool {
    config: PoolConfig,
    /// What may be picked: neither held nor fixed nor a gateway.
    stock: Stock,
    /// Picks that found nothing.
    exhausted: u64,
    /// Prefixes that a reload has taken from it.
    former: Vec<Ipv4Net>,
}

/// For which session an address is picked.
#[derive(Clone, Copy)]
pub struct Seat<'a> {
    /// The group of its tunnel.
    pub group: Group,
    /// Which groups are this node's. Of their slices nobody else picks, or seldom.
    pub is_own: &'a dyn Fn(Group) -> bool,
    /// The last log entry that every node has applied which may still forward for those who were released by it, or before. `u64::MAX`
    /// in a node alone.
    pub horizon: u64,
}

impl fmt::Debug for Seat<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Seat")
            .field("group", &self.group)
            .field("horizon", &self.horizon)
            .finish_non_exhaustive()
    }
}

#[derive(Debug)]
struct Holder {
    user: CompactString,
    hold: Hold,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Reservation {
    since: Duration,
    /// The hold-down that continues if the reservation is cancelled.
    rest: Rest,
    /// For which session, if the address was assigned by name.
    session: Option<SessionIds>,
}

#[derive(Debug, PartialEq, Eq)]
enum Hold {
    /// Not in use yet. Boxed, because few addresses are in this state.
    Reserved(Box<Reservation>),
    /// By which session, so that the end of a replaced one does not free what its successor has.
    InUse(SessionIds),
}

#[derive(Debug)]
struct Released {
    rest: Rest,
    user: CompactString,
}

/// Why there is no address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PickError {
    /// Every address is taken or rests.
    #[error(
        "the pool \"{pool}\" has no free address: all {size} are in use or in the 30 s hold-down{}; \
         add a prefix to the pool and reload",
        if *waiting { WAITING } else { "" }
    )]
    Exhausted {
        /// Name of the pool.
        pool: String,
        /// Addresses that subscribers may have.
        size: u64,
        /// Some have rested, but a member may still forward for their last users.
        waiting: bool,
    },
    /// Nobody gets a new address from it.
    #[error("the pool \"{0}\" is being drained (drain = true)")]
    Draining(String),
    /// A reload has removed it.
    #[error("the pool \"{0}\" does not exist")]
    NoPool(String),
    /// The fixed address is in a session that the policy does not replace.
    #[error("the address {address} is in use by \"{user}\"")]
    Taken {
        /// The address.
        address: Ipv4Addr,
        /// Who has it.
        user: String,
    },
    /// The fixed address was somebody else's, for whom a member may still forward.
    #[error(
        "the address {address} was just released by \"{user}\" and is in hold-down for up to 30 s, until \
         every member has applied the release (up to isolation_limit after a promotion)"
    )]
    Resting {
        /// The address.
        address: Ipv4Addr,
        /// Who had it.
        user: String,
    },
}

impl Pools {
    /// Empty pools. Then hand in the session table by [`Pools::seed`].
    pub fn new(pools: &[PoolConfig], users: &[UserConfig]) -> Self {
        let mut this = Self::default();
        this.configure(pools, users);
        this
    }

    /// Sets which names mean one user. [`Self::configure`] resets this, and knows no default realm.
    pub fn set_same_user(&mut self, users: SameUser) {
        self.users = users;
    }

    /// Goes over to another configuration. Nobody loses an address, even one that lies in no pool any more.
    pub fn configure(&mut self, pools: &[PoolConfig], users: &[UserConfig]) {
        let pools: Vec<_> = pools.iter().filter(|pool| !pool.prefixes.is_empty()).collect();
        self.gateways = pools.iter().map(|pool| pool.gateway).collect();
        let fixed = |user: &UserConfig| user.address.map(|address| (address, user.name.clone()));
        self.fixed = users.iter().filter_map(fixed).collect();
        self.users = SameUser::new(users);
        let old = std::mem::take(&mut self.pools);
        let old: HashMap<&str, &Pool> = old.iter().map(|pool| (pool.config.name.as_str(), pool)).collect();
        let earlier = |name: &str| old.get(name).copied();
        let pool = |config: &&PoolConfig| Pool {
            config: (*config).clone(),
            stock: self.stock(config),
            exhausted: earlier(&config.name).map_or(0, |pool| pool.exhausted),
            former: earlier(&config.name).map_or_else(Vec::new, Pool::all_prefixes),
        };
        self.pools = pools.iter().map(pool).collect();
    }

    /// What may be picked from a pool as things are.
    fn stock(&self, config: &PoolConfig) -> Stock {
        let mut stock = Stock::new(config);
        let kept = self
            .gateways_in(config)
            .chain(within(&self.fixed, config).map(|(address, _)| address));
        let kept = kept.chain(within(&self.held, config).map(|(address, _)| address));
        kept.for_each(|address| stock.take(*address));
        for (address, released) in within(&self.released, config) {
            stock.take(*address);
            if self.is_for_anybody(*address) {
                stock.put(released.rest, *address);
            }
        }
        stock
    }

    /// How long after a release every node has applied it or forwards no more; in a cluster.
    pub fn set_isolation_wait(&mut self, wait: Duration) {
        self.wait = wait;
    }

    /// An address that is in use by a row of the session table.
    pub fn restore(&mut self, address: Ipv4Addr, user: &str, session: SessionIds) {
        self.resting.end(address);
        self.hold(
            address,
            Holder {
                user: user.into(),
                hold: Hold::InUse(session),
            },
        );
    }

    /// An address that the session table remembers as released, at log index `index` at the latest: from `free_at` on anybody may have
    /// it, until then only `user`.
    pub fn restore_released(&mut self, address: Ipv4Addr, user: &str, free_at: Duration, index: u64) {
        if !self.held.contains_key(&address) {
            let user = user.into();
            let rest = Rest { free_at, index };
            let hold = Hold::Reserved(Box::new(Reservation {
                since: Duration::ZERO,
                rest,
                session: None,
            }));
            self.hold(address, Holder { user, hold });
            self.free(address, rest);
        }
    }

    /// Picks an address from the pool of this name, or from the first, and keeps it apart until `confirm` or
    /// `cancel`.
    pub fn reserve(
        &mut self,
        now: Duration,
        pool: Option<&str>,
        user: &str,
        seat: Seat<'_>,
    ) -> Result<Ipv4Addr, PickError> {
        self.expire_reservations(now);
        let position = self.position(pool)?;
        let successor = |at: &usize| self.position(Some(self.pools[*at].config.next.as_deref()?)).ok();
        // The chain of `next` keys may be a ring.
        let chain: Vec<usize> = std::iter::successors(Some(position), successor)
            .take(self.pools.len())
            .collect();
        let picked = chain.into_iter().find_map(|at| {
            let last = self.last_address(at, user);
            // A user whose last address ended in .0 or .255 gets a better one if there is any.
            last.filter(|last| !odd_end(*last))
                .or_else(|| self.pools[at].stock.pick(now, self.wait, seat))
                .or(last)
        });
        let Some(address) = picked else {
            self.pools[position].exhausted += 1;
            let waiting = self.pools[position].stock.has_rested(now) || now < self.resting.not_before;
            let config = &self.pools[position].config;
            return Err(PickError::Exhausted {
                pool: config.name.clone(),
                size: self.size(config),
                waiting,
            });
        };
        self.keep_apart(now, address, user, None);
        Ok(address)
    }

    /// The pool of this name, or the first default pool that is not being drained.
    fn position(&self, name: Option<&str>) -> Result<usize, PickError> {
        let Some(name) = name else {
            let first = self
                .pools
                .iter()
                .position(|pool| pool.config.default && !pool.config.drain);
            let all = || {
                PickError::Draining(
                    self.pools
                        .iter()
                        .find(|pool| pool.config.default)
                        .map_or_else(String::new, |pool| pool.config.name.clone()),
                )
            };
            return first.ok_or_else(all);
        };
        match self.pools.iter().position(|pool| pool.config.name == name) {
            None => Err(PickError::NoPool(name.to_owned())),
            Some(position) if self.pools[position].config.drain => Err(PickError::Draining(name.to_owned())),
            Some(position) => Ok(position),
        }
    }

    /// Reserves a user's fixed address. Returns the session that loses it, if the policy replaces one.
    pub fn reserve_fixed(
        &mut self,
        now: Duration,
        address: Ipv4Addr,
        claim: Claim<'_>,
    ) -> Result<Option<Displaced>, PickError> {
        self.expire_reservations(now);
        if let Some(last) = self.last_user(now, address, claim.user)
            && !self.users.matches(&last.user, claim.user)
            && !last.may_be_succeeded(self.resting.horizon(now, claim.horizon))
        {
            let user = last.user.clone();
            return Err(PickError::Resting { address, user });
        }
        let holder = self.held.get(&address);
        let rival = holder.and_then(Holder::rival);
        if let Some(Holder { user, .. }) = holder
            && rival.is_none_or(|rival| rival.session != claim.session)
            && !claim.may_replace(&self.users, user)
        {
            let user = user.to_string();
            return Err(PickError::Taken { address, user });
        }
        let displaced = rival.and_then(|rival| claim.displace(rival));
        // An address in use stays in use: if the new login fails, the old session still has it.
        if rival.is_none_or(|rival| rival.is_pending) {
            self.cancel(address);
            self.keep_apart(now, address, claim.user, Some(claim.session));
        }
        Ok(displaced)
    }

    /// Whether this user has the address, reserved or in use.
    pub fn is_held_by(&self, address: Ipv4Addr, user: &str) -> bool {
        self.holder(address)
            .is_some_and(|holder| self.users.matches(holder, user))
    }

    /// The last user of a resting address, unless the table has it under exactly the name `user`.
    fn last_user(&self, now: Duration, address: Ipv4Addr, user: &str) -> Option<&Last> {
        let last = self.resting.all().get(&address)?;
        (last.still_rests(now) && last.user != user).then_some(last)
    }

    /// The other name under which an address that is reserved for `user` still rests in the table, if any.
    pub fn inherited_from(&self, now: Duration, address: Ipv4Addr, user: &str) -> Option<&str> {
        self.last_user(now, address, user).map(|last| last.user.as_str())
    }

    /// The session table accepted the session with this address.
    pub fn confirm(&mut self, address: Ipv4Addr, user: &str, session: SessionIds) {
        self.restore(address, user, session);
    }

    /// The proposal came to nothing and the subscriber never had the address: it is free at once. In use, it stays.
    pub fn cancel(&mut self, address: Ipv4Addr) {
        if let Some(Holder {
            hold: Hold::Reserved(reservation),
            ..
        }) = self.held.get(&address)
        {
            self.free(address, reservation.rest);
        }
    }

    /// The session table, which has applied `index`, knows better: it is in use, or rests. Nobody gets it before it could have rested.
    pub fn refused(&mut self, now: Duration, index: u64, address: Ipv4Addr) {
        if let Some(Holder {
            hold: Hold::Reserved(_),
            user,
        }) = self.held.get(&address)
        {
            let user = user.clone();
            let free_at = (now + REST).max(self.resting.not_before);
            self.free(address, Rest { free_at, index });
            self.last.remove(&self.users.key(&user));
        }
    }

    /// The session with this address is gone from the session table, which has applied `index`. Nothing happens if another has taken
    /// it over.
    pub fn release(&mut self, now: Duration, index: u64, address: Ipv4Addr, session: SessionIds) {
        let ours = |holder: &&Holder| holder.hold == Hold::InUse(session);
        if let Some(holder) = self.held.get(&address).filter(ours) {
            let free_at = (now + REST).max(self.resting.not_before);
            let rest = Rest { free_at, index };
            self.resting.begin(now, address, &holder.user, rest);
            self.free(address, rest);
        }
    }

    /// Takes an address that is in use for free: a mistake, to show what the session table makes of it.
    pub fn forget(&mut self, address: Ipv4Addr) {
        self.free(address, Rest::default());
    }

    /// Who has an address, whether reserved or in use.
    pub fn holder(&self, address: Ipv4Addr) -> Option<&str> {
        self.held.get(&address).map(|holder| holder.user.as_str())
    }

    /// For `holdfast status`.
    pub fn status(&self, now: Duration) -> Vec<PoolStatus> {
        self.pools
            .iter()
            .map(|pool| self.pool_status(pool, now))
            .collect()
    }

    /// What the user had last, if he may have it again.
    fn last_address(&self, position: usize, user: &str) -> Option<Ipv4Addr> {
        let address = *self.last.get(&self.users.key(user))?;
        let config = &self.pools[position].config;
        // A reload may have changed who counts as the same user.
        let is_own = self.users.matches(&self.released.get(&address)?.user, user);
        let free = is_own && self.is_for_anybody(address);
        (contains(config, address) && !config.skips(address) && free).then_some(address)
    }

    /// Whether the address is neither one of ours nor fixed.
    fn is_for_anybody(&self, address: Ipv4Addr) -> bool {
        !self.fixed.contains_key(&address) && !self.gateways.contains(&address)
    }

    fn keep_apart(&mut self, now: Duration, address: Ipv4Addr, user: &str, session: Option<SessionIds>) {
        let released = self.released.get(&address);
        let rest = released.map_or_else(Rest::default, |released| released.rest);
        self.hold(
            address,
            Holder {
                user: user.into(),
                hold: Hold::Reserved(Box::new(Reservation {
                    since: now,
                    rest,
                    session,
                })),
            },
        );
        self.reservations.insert((now, address));
    }

    /// Gives an address to a holder, whoever had it before.
    fn hold(&mut self, address: Ipv4Addr, holder: Holder) {
        let released = self.released.remove(&address);
        if let Some(pool) = self.pool_of(address) {
            match &released {
                Some(released) => pool.stock.take_back(released.rest, address),
                None => pool.stock.take(address),
            }
        }
        if let Some(user) = released.map(|released| self.users.key(released.user))
            && self.last.get(&user) == Some(&address)
        {
            self.last.remove(&user);
        }
        if let Some(Holder {
            hold: Hold::Reserved(reservation),
            ..
        }) = self.held.insert(address, holder)
        {
            self.reservations.remove(&(reservation.since, address));
        }
    }

    /// Takes an address from its holder.
    fn free(&mut self, address: Ipv4Addr, rest: Rest) {
        let Some(Holder { user, hold }) = self.held.remove(&address) else {
            return;
        };
        if let Hold::Reserved(reservation) = hold {
            self.reservations.remove(&(reservation.since, address));
        }
        self.last.insert(self.users.key(&user), address);
        self.released.insert(address, Released { rest, user });
        let anybody = self.is_for_anybody(address);
        if let Some(pool) = self.pool_of(address).filter(|_| anybody) {
            pool.stock.put(rest, address);
        }
    }

    fn pool_of(&mut self, address: Ipv4Addr) -> Option<&mut Pool> {
        self.pools.iter_mut().find(|pool| contains(&pool.config, address))
    }

    fn expire_reservations(&mut self, now: Duration) {
        while let Some((since, address)) = self.reservations.first().copied() {
            if now.saturating_sub(since) < RESERVATION_LIFE {
                return;
            }
            self.reservations.pop_first();
            self.cancel(address);
        }
    }

    fn size(&self, pool: &PoolConfig) -> u64 {
        pool.hosts()
            - self
                .gateways_in(pool)
                .filter(|gateway| !pool.skips(**gateway))
                .count() as u64
    }

    /// Our own addresses among those that a pool hands out.
    fn gateways_in<'a>(&'a self, pool: &'a PoolConfig) -> impl Iterator<Item = &'a Ipv4Addr> {
        pool.prefixes
            .iter()
            .flat_map(|prefix| self.gateways.range(hosts(*prefix)))
    }

    /// Addresses in use that lie in no pool: fixed for their users, or of a prefix that was removed.
    pub fn outside(&self) -> u64 {
        let inside = self
            .pools
            .iter()
            .map(|pool| within(&self.held, &pool.config).count());
        self.held.len().saturating_sub(inside.sum()) as u64
    }

    /// Those in use of prefixes that were taken from the pool.
    fn leaving(&self, pool: &Pool) -> u64 {
        let current: BTreeSet<&Ipv4Net> = pool.config.prefixes.iter().collect();
        let removed = pool.former.iter().filter(|prefix| !current.contains(prefix));
        let held = removed.flat_map(|prefix| self.held.range(hosts(*prefix)));
        // Former prefixes may overlap each other.
        let held: BTreeSet<Ipv4Addr> = held.map(|(address, _)| *address).collect();
        held.into_iter()
            .filter(|address| self.is_outside(*address))
            .count() as u64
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
            in_use: within(&self.held, &pool.config).count() as u64,
            leaving: self.leaving(pool),
            draining: pool.config.drain,
            resting: within(&self.released, &pool.config)
                .filter(|(_, released)| released.rest.free_at > now)
                .count() as u64,
            fixed: within(&self.fixed, &pool.config).count() as u64,
            exhausted: pool.exhausted,
        }
    }
}

impl Pool {
    /// What it hands out, and what it did earlier.
    fn all_prefixes(&self) -> Vec<Ipv4Net> {
        let mut all = self.former.clone();
        all.extend(&self.config.prefixes);
        all.sort_unstable();
        all.dedup();
        all
    }
}

impl Holder {
    /// `None` while it is an address of a pool that is only reserved: the table decides between that session and a claim.
    fn rival(&self) -> Option<Rival<'_>> {
        let (session, is_pending) = match &self.hold {
            Hold::Reserved(reservation) => (reservation.session?, true),
            Hold::InUse(session) => (*session, false),
        };
        Some(Rival {
            user: &self.user,
            session,
            is_pending,
        })
    }
}

/// The entries for addresses that the pool hands out, without a look at those of other pools.
fn within<'a, V>(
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
