//! Limits the number of HTTP connections. A new connection is never refused, because it may be a health
//! probe. An old connection is evicted instead.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_telemetry::metrics::{Limit, Metrics};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

/// The maximum number of open connections, over all listeners.
pub(super) const MAX_CONNECTIONS: usize = 256;
/// With more connections than this, each is closed after one response.
pub(super) const MAX_KEEP_ALIVE: usize = 32;
/// A connection is not evicted before it is this old, so that a probe has time for its TLS handshake and
/// request. Newer connections wait in the kernel's backlog, which therefore drains at no less than 1,280
/// connections per second.
const EVICTION_GRACE: Duration = Duration::from_millis(100);

/// The connection slots of one server. Each open connection holds one.
#[derive(Debug)]
pub struct ConnectionSlots {
    free: Arc<Semaphore>,
    open: Mutex<OpenConnections>,
    metrics: Arc<Metrics>,
    limit: Limit,
}

/// One connection's slot; dropping it frees the slot.
#[derive(Debug)]
pub struct ConnectionSlot {
    slots: Arc<ConnectionSlots>,
    number: u64,
    eviction: Arc<Notify>,
    _permit: OwnedSemaphorePermit,
}

#[derive(Debug, Default)]
struct OpenConnections {
    /// Keyed by sequence number, so the oldest is first.
    connections: BTreeMap<u64, Connection>,
    next_number: u64,
}

#[derive(Debug)]
struct Connection {
    client: IpAddr,
    accepted: Instant,
    /// See [`ConnectionSlot::protecting`].
    is_protected: bool,
    eviction: Arc<Notify>,
}

impl ConnectionSlots {
    /// Creates the slots, all free. Their usage is reported in the metric `limit`.
    pub fn new(metrics: Arc<Metrics>, limit: Limit) -> Arc<Self> {
        metrics.set_limit(limit, MAX_CONNECTIONS as u64);
        Arc::new(Self {
            free: Arc::new(Semaphore::new(MAX_CONNECTIONS)),
            open: Mutex::default(),
            metrics,
            limit,
        })
    }

    /// Returns a slot for a connection from `client`, if necessary after another connection has been closed.
    pub(super) async fn take(self: &Arc<Self>, client: IpAddr) -> ConnectionSlot {
        let permit = loop {
            if let Ok(permit) = self.free.clone().try_acquire_owned() {
                break permit;
            }
            let retry_at = self.evict(Instant::now());
            if let Ok(Ok(permit)) = timeout_at(retry_at, self.free.clone().acquire_owned()).await {
                break permit;
            }
        };
        let (mut open, eviction) = (self.open.lock(), Arc::new(Notify::new()));
        let connection =
            Connection { client, accepted: Instant::now(), is_protected: false, eviction: eviction.clone() };
        let number = open.next_number;
        open.next_number += 1;
        open.connections.insert(number, connection);
        self.publish(&open);
        ConnectionSlot { slots: self.clone(), number, eviction, _permit: permit }
    }

    /// Signals one connection to close, unless all candidates are in their grace period. Returns when to try
    /// again if no slot has become free.
    fn evict(&self, now: Instant) -> Instant {
        let mut open = self.open.lock();
        match open.victim(now) {
            Ok(number) => {
                if let Some(victim) = open.connections.remove(&number) {
                    victim.eviction.notify_one();
                }
                self.metrics.hit(self.limit);
                now + EVICTION_GRACE
            }
            Err(retry_at) => retry_at,
        }
    }

    fn publish(&self, open: &OpenConnections) {
        let count = open.connections.len() as u64;
        self.metrics.set_current(self.limit, count);
    }
}

impl OpenConnections {
    /// Selects the connection to evict: the oldest unprotected one, or else the oldest. If one client holds
    /// more than half of the slots, only its connections are candidates. `Err` holds the time at which the
    /// first candidate's grace period ends.
    fn victim(&self, now: Instant) -> Result<u64, Instant> {
        let greedy = self.greedy_client();
        let all = self.connections.iter();
        let candidates = all.filter(|(_, one)| greedy.is_none_or(|client| one.client == client));
        let oldest = candidates.clone().next().map_or(now, |(_, one)| one.accepted);
        let old_enough = candidates.take_while(|(_, one)| one.accepted + EVICTION_GRACE <= now);
        let victim = old_enough.min_by_key(|(_, one)| one.is_protected);
        victim.map(|(number, _)| *number).ok_or(oldest + EVICTION_GRACE)
    }

    fn greedy_client(&self) -> Option<IpAddr> {
        let mut counts = HashMap::<IpAddr, usize>::new();
        self.connections.values().map(|one| one.client).find(|client| {
            let count = counts.entry(*client).or_default();
            *count += 1;
            *count > MAX_CONNECTIONS / 2
        })
    }
}

impl ConnectionSlot {
    /// Completes when the connection has to be closed for a new one.
    pub(super) async fn evicted(&self) {
        self.eviction.notified().await;
    }

    /// Awaits the response to a health probe or to an authenticated request. During the wait, other
    /// connections are evicted before this one.
    pub async fn protecting<T>(&self, answer: impl Future<Output = T>) -> T {
        let set = |is_protected| {
            if let Some(connection) = self.slots.open.lock().connections.get_mut(&self.number) {
                connection.is_protected = is_protected;
            }
        };
        set(true);
        let answer = answer.await;
        set(false);
        answer
    }

    /// Whether the connection may stay open for another request.
    pub(super) fn may_keep_alive(&self) -> bool {
        self.slots.open.lock().connections.len() <= MAX_KEEP_ALIVE
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut open = self.slots.open.lock();
        open.connections.remove(&self.number);
        self.slots.publish(&open);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a full set of connections, all accepted at `accepted`. `client(number)` is the last byte of
    /// each client's address.
    fn full(accepted: Instant, client: impl Fn(u64) -> u8) -> OpenConnections {
        let connection = |number| Connection {
            client: IpAddr::from([192, 0, 2, client(number)]),
            accepted,
            is_protected: false,
            eviction: Arc::default(),
        };
        let numbers = 0..MAX_CONNECTIONS as u64;
        OpenConnections {
            connections: numbers.map(|number| (number, connection(number))).collect(),
            ..OpenConnections::default()
        }
    }

    #[test]
    fn eviction_takes_oldest_connection_after_grace_and_health_probes_last() {
        let start = Instant::now();
        let mut open = full(start, |number| number as u8);
        assert_eq!(open.victim(start), Err(start + EVICTION_GRACE));
        assert_eq!(open.victim(start + EVICTION_GRACE), Ok(0));
        open.connections.get_mut(&0).unwrap().is_protected = true;
        assert_eq!(open.victim(start + EVICTION_GRACE), Ok(1));
        open.connections.values_mut().for_each(|one| one.is_protected = true);
        assert_eq!(open.victim(start + EVICTION_GRACE), Ok(0));
    }

    #[test]
    fn client_with_the_most_connections_is_evicted_first() {
        let start = Instant::now();
        let open = full(start, |number| u8::from(number >= 10));
        assert_eq!(open.victim(start + EVICTION_GRACE), Ok(10));
    }
}
