//! DNS cache for the names of remote LNSs. The caller runs the lookups and reports their results.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::dialling::endpoint::is_unicast;

/// How long addresses are used before the name is resolved again. The system resolver does not report the
/// TTL.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// How long addresses are still used while their name cannot be resolved.
const MAX_STALE_AGE: Duration = Duration::from_secs(600);
/// The shortest time between two lookups of one name.
const MIN_LOOKUP_INTERVAL: Duration = Duration::from_secs(2);
/// How long callers wait for a lookup.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The shorter timeout after a failed lookup, so that a DNS outage does not delay every call.
const LOOKUP_TIMEOUT_AFTER_FAILURE: Duration = Duration::from_secs(1);
/// Maximum concurrent lookups. Further lookups are deferred.
pub(crate) const LOOKUPS_MAX: usize = 32;
/// Maximum cached names. The least recently resolved name is evicted.
const NAMES_MAX: usize = 4_096;
/// Maximum addresses stored per name.
const ADDRESSES_MAX: usize = 16;

/// The cached result for a DNS name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CachedAddresses {
    /// The sorted addresses from the last successful lookup.
    pub addresses: Vec<IpAddr>,
    /// Whether a lookup is pending and has not timed out.
    pub is_pending: bool,
    /// Why the last lookup failed.
    pub error: Option<String>,
}

/// Whether the caller has to resolve the name now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DnsLookupDecision {
    /// The cache is fresh, or a lookup is running.
    NotNeeded,
    /// The caller must resolve the name and call [`DnsCache::handle_result`].
    Start,
    /// [`LOOKUPS_MAX`] lookups are running: ask again later.
    Deferred,
}

/// Caches the addresses of DNS names, and limits concurrent lookups.
#[derive(Debug, Default)]
pub struct DnsCache {
    entries: BTreeMap<Arc<str>, DnsCacheEntry>,
    running: usize,
}

#[derive(Debug, Default)]
struct DnsCacheEntry {
    addresses: Vec<IpAddr>,
    error: Option<String>,
    is_running: bool,
    started: Duration,
    fresh_until: Duration,
    usable_until: Duration,
}

impl DnsCache {
    /// Starts a lookup if the name is unknown or its addresses are old.
    pub fn refresh(&mut self, now: Duration, host: &Arc<str>) -> DnsLookupDecision {
        let known = self.entries.get(host);
        if known.is_some_and(|entry| entry.is_running || now < entry.fresh_until) {
            return DnsLookupDecision::NotNeeded;
        }
        if self.running >= LOOKUPS_MAX {
            return DnsLookupDecision::Deferred;
        }
        if known.is_none() && self.entries.len() >= NAMES_MAX {
            self.evict();
        }
        let entry = self.entries.entry(host.clone()).or_default();
        (entry.is_running, entry.started) = (true, now);
        self.running += 1;
        DnsLookupDecision::Start
    }

    /// Returns the cached result for `host`.
    pub fn answer(&self, now: Duration, host: &str) -> CachedAddresses {
        let Some(entry) = self.entries.get(host) else {
            return CachedAddresses { is_pending: true, ..CachedAddresses::default() };
        };
        let wait = entry.error.as_ref().map_or(LOOKUP_TIMEOUT, |_| LOOKUP_TIMEOUT_AFTER_FAILURE);
        let is_pending = entry.is_running && now < entry.started + wait;
        let timeout =
            || (entry.is_running && !is_pending).then(|| "the DNS server does not answer".to_owned());
        CachedAddresses {
            addresses: match now < entry.usable_until {
                true => entry.addresses.clone(),
                false => Vec::new(),
            },
            is_pending,
            error: entry.error.clone().or_else(timeout),
        }
    }

    /// Stores the result of a lookup that [`Self::refresh`] requested.
    pub fn handle_result(&mut self, now: Duration, host: &str, result: Result<Vec<IpAddr>, String>) {
        let Some(entry) = self.entries.get_mut(host).filter(|entry| entry.is_running) else {
            return;
        };
        entry.is_running = false;
        self.running -= 1;
        match result {
            Ok(mut addresses) => {
                addresses.retain(|address| is_unicast(*address));
                addresses.sort();
                addresses.dedup();
                addresses.truncate(ADDRESSES_MAX);
                (entry.addresses, entry.error) = (addresses, None);
                (entry.fresh_until, entry.usable_until) = (now + REFRESH_INTERVAL, now + MAX_STALE_AGE);
            }
            Err(error) => (entry.error, entry.fresh_until) = (Some(error), now + MIN_LOOKUP_INTERVAL),
        }
    }

    /// Marks a name for a new lookup because one of its addresses failed. The DNS record may have changed.
    pub fn expire(&mut self, host: &str) {
        if let Some(entry) = self.entries.get_mut(host) {
            entry.fresh_until = entry.fresh_until.min(entry.started + MIN_LOOKUP_INTERVAL);
        }
    }

    fn evict(&mut self) {
        let idle = self.entries.iter().filter(|(_, entry)| !entry.is_running);
        let oldest = idle.min_by_key(|(_, entry)| entry.started);
        if let Some(host) = oldest.map(|(host, _)| host.clone()) {
            self.entries.remove(&host);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn hostname_is_resolved_again_only_after_expiry_or_failure() {
        let (mut names, host) = (DnsCache::default(), Arc::from("lns.example"));
        assert_eq!(names.refresh(at(0), &host), DnsLookupDecision::Start);
        assert_eq!(names.refresh(at(0), &host), DnsLookupDecision::NotNeeded);
        assert!(names.answer(at(0), &host).is_pending);
        names.handle_result(at(0), &host, Ok(vec![A, A, [0, 0, 0, 0].into()]));
        assert_eq!(names.answer(at(0), &host).addresses, [A]);
        assert_eq!(names.refresh(at(59), &host), DnsLookupDecision::NotNeeded);
        assert_eq!(names.refresh(at(60), &host), DnsLookupDecision::Start);
        names.handle_result(at(60), &host, Ok(vec![A]));
        names.expire(&host);
        assert_eq!(names.refresh(at(61), &host), DnsLookupDecision::NotNeeded);
        assert_eq!(names.refresh(at(62), &host), DnsLookupDecision::Start);
    }

    #[test]
    fn old_addresses_bridge_a_dns_outage_for_a_limited_time() {
        let (mut names, host) = (DnsCache::default(), Arc::from("lns.example"));
        names.refresh(at(0), &host);
        names.handle_result(at(0), &host, Ok(vec![A]));
        names.refresh(at(100), &host);
        let overdue = names.answer(at(105), &host);
        assert!(!overdue.is_pending && overdue.error.is_some());
        names.handle_result(at(110), &host, Err("no answer".to_owned()));
        assert_eq!(names.answer(at(599), &host).addresses, [A]);
        assert!(names.answer(at(600), &host).addresses.is_empty());
    }

    #[test]
    fn dns_lookups_and_cached_hostnames_are_bounded() {
        let mut names = DnsCache::default();
        let host = |number: usize| Arc::from(format!("lns{number}.example"));
        for number in 0..LOOKUPS_MAX {
            assert_eq!(names.refresh(at(0), &host(number)), DnsLookupDecision::Start);
        }
        assert_eq!(names.refresh(at(0), &host(LOOKUPS_MAX)), DnsLookupDecision::Deferred);
        for number in 0..NAMES_MAX + 10 {
            names.refresh(at(1), &host(number));
            names.handle_result(at(1), &host(number), Ok(vec![A]));
        }
        assert_eq!((names.entries.len(), names.running), (NAMES_MAX, 0));
    }
}
