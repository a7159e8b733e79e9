//! Decides whether a password may be checked. It limits guessing without letting the guesser lock others out.
//!
//! An attempt needs a token from three budgets: those of its name at its address, of its address, and of its name.
//! Others can empty the last two, so each has a slower reserve that is harder to reach. A browser that has logged in
//! to the account before has a budget that strangers cannot reach at all.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::time::Duration;

use crate::token_buckets::{Rate, Throttle};

/// The limit on failed logins for one account name from one address.
pub(super) const FAILED_LOGIN_RATE: Rate = rate(5, 60);
/// How many pairs of an account and an address with a successful login are remembered.
const KNOWN_ADDRESSES_MAX: usize = 4_096;

/// An attempt to log in.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt<'a> {
    pub name: &'a str,
    pub network: IpAddr,
    pub has_account: bool,
    pub is_known_browser: bool,
}

/// The tokens that an attempt has taken. It counts as a failure until it has succeeded, so that parallel attempts
/// cannot exceed a limit.
#[derive(Debug, Default)]
pub(super) struct Admission {
    taken: Vec<Budget>,
    /// If the address is over its limit, the time until it no longer is.
    pub address_wait: Option<Duration>,
}

/// The budgets of all names and addresses, in constant memory.
#[derive(Debug)]
pub(crate) struct FailedLogins {
    addresses: Throttle,
    accounts: Throttle,
    /// Separate, so that a flood of invented names cannot empty the accounts' buckets through hash collisions.
    unknown_names: Throttle,
    known_clients: Throttle,
    known_addresses: VecDeque<(String, IpAddr)>,
}

#[derive(Clone, Copy, Debug, Hash)]
enum Budget {
    NameAtAddress,
    Address,
    /// Replaces `Address`, separately for each name.
    AddressReserve,
    Name,
    /// Replaces `Name` for addresses without a recent failure.
    NameReserve,
    /// Replaces `Name` for addresses from which the account has logged in.
    KnownAddress,
    /// Replaces all others.
    KnownBrowser,
}

type BucketKey<'a> = (Budget, Option<&'a str>, Option<IpAddr>);

impl FailedLogins {
    pub(super) fn new(seed: u128) -> Self {
        Self {
            addresses: Throttle::new(seed),
            accounts: Throttle::new(seed),
            unknown_names: Throttle::new(seed),
            known_clients: Throttle::new(seed),
            known_addresses: VecDeque::new(),
        }
    }

    /// Admits an attempt, or returns how long it must wait.
    pub(super) fn admit(&self, now: Duration, attempt: Attempt<'_>) -> Result<Admission, Duration> {
        let mut admission = Admission::default();
        self.take_tokens(now, attempt, &mut admission).inspect_err(|_| self.refund(attempt, &admission))?;
        Ok(admission)
    }

    /// Records that the password was right.
    pub(super) fn succeed(&mut self, attempt: Attempt<'_>, admission: &Admission) {
        self.refund(attempt, admission);
        let known = (attempt.name.to_owned(), attempt.network);
        self.known_addresses.retain(|other| *other != known);
        self.known_addresses.push_front(known);
        self.known_addresses.truncate(KNOWN_ADDRESSES_MAX);
    }

    fn take_tokens(
        &self,
        now: Duration,
        attempt: Attempt<'_>,
        admission: &mut Admission,
    ) -> Result<(), Duration> {
        let is_first_failure = [Budget::Address, Budget::NameAtAddress].into_iter().all(|budget| {
            let (throttle, key, _) = self.bucket(budget, attempt);
            throttle.is_full(now, key)
        });
        let mut take = |budget| {
            let (throttle, key, rate) = self.bucket(budget, attempt);
            throttle.take(now, key, rate).map(|()| admission.taken.push(budget))
        };
        if attempt.is_known_browser && take(Budget::KnownBrowser).is_ok() {
            return Ok(());
        }
        take(Budget::NameAtAddress)?;
        if let Err(wait) = take(Budget::Address) {
            admission.address_wait = Some(wait);
            take(Budget::AddressReserve).map_err(|_| wait)?;
        }
        take(Budget::Name).or_else(|wait| {
            let is_known = self.known_addresses.contains(&(attempt.name.to_owned(), attempt.network));
            match (is_known, is_first_failure) {
                (true, _) => take(Budget::KnownAddress),
                (false, true) => take(Budget::NameReserve).map_err(|_| wait),
                (false, false) => Err(wait),
            }
        })
    }

    fn refund(&self, attempt: Attempt<'_>, admission: &Admission) {
        for budget in &admission.taken {
            let (throttle, key, rate) = self.bucket(*budget, attempt);
            throttle.refund(key, rate);
        }
    }

    fn bucket<'a>(&self, budget: Budget, attempt: Attempt<'a>) -> (&Throttle, BucketKey<'a>, Rate) {
        let names = if attempt.has_account { &self.accounts } else { &self.unknown_names };
        let (name, network) = (Some(attempt.name), Some(attempt.network));
        match budget {
            Budget::NameAtAddress => (names, (budget, name, network), FAILED_LOGIN_RATE),
            Budget::Address => (&self.addresses, (budget, None, network), rate(30, 10)),
            Budget::AddressReserve => (names, (budget, name, network), rate(5, 900)),
            Budget::Name => (names, (budget, name, None), rate(30, 10)),
            Budget::NameReserve => (names, (budget, name, None), rate(30, 60)),
            Budget::KnownAddress => (&self.known_clients, (budget, name, None), rate(30, 10)),
            Budget::KnownBrowser => (&self.known_clients, (budget, name, None), FAILED_LOGIN_RATE),
        }
    }
}

const fn rate(burst: u32, interval_s: u64) -> Rate {
    Rate { interval: Duration::from_secs(interval_s), burst }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(1);

    fn attempt(name: &str, host: u8) -> Attempt<'_> {
        Attempt {
            name,
            network: [192, 0, 2, host].into(),
            has_account: !name.starts_with("invented"),
            is_known_browser: false,
        }
    }

    fn guesses(limit: &FailedLogins, now: Duration, attempt: Attempt<'_>) -> usize {
        (0..100).take_while(|_| limit.admit(now, attempt).is_ok()).count()
    }

    #[test]
    fn guesser_at_a_shared_address_is_limited_and_locks_out_no_colleague() {
        let (limit, mut total) = (FailedLogins::new(1), 0);
        for number in 0..5_000 {
            guesses(&limit, NOW, attempt(&format!("invented-{number}"), 1));
        }
        for minute in 0..60 {
            let now = NOW + Duration::from_secs(60 * minute);
            // Guesses at other accounts keep the address at its limit.
            for number in 0..6 {
                guesses(&limit, now, attempt(&format!("other-{number}"), 1));
            }
            total += guesses(&limit, now, attempt("ann", 1));
            assert!(limit.admit(now, attempt(&format!("colleague-{minute}"), 1)).is_ok());
        }
        assert_eq!(total, 5 + 3);
    }

    #[test]
    fn known_browser_has_a_budget_of_its_own() {
        let (limit, mut ann) = (FailedLogins::new(1), attempt("ann", 1));
        assert_eq!(guesses(&limit, NOW, ann), 5);
        ann.is_known_browser = true;
        assert_eq!(guesses(&limit, NOW, ann), 5);
    }

    #[test]
    fn guesses_from_many_addresses_are_limited_and_leave_the_usual_address_open() {
        let (mut limit, usual) = (FailedLogins::new(1), attempt("ann", 0));
        for _ in 0..100 {
            let admission = limit.admit(NOW, usual).unwrap();
            limit.succeed(usual, &admission);
        }
        let by_host = Vec::from_iter((1..=255).map(|host| guesses(&limit, NOW, attempt("ann", host))));
        assert_eq!(by_host[..8], [5, 5, 5, 5, 5, 5, 1, 1]);
        assert_eq!(by_host.iter().sum::<usize>(), 60);
        assert_eq!(guesses(&limit, NOW, usual), 5);
    }
}
