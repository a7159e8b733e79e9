//! Tracks the health of the remote LNSs that this process dials: which are unresponsive or refuse tunnels,
//! which is next in the round robin, and which tunnels still accept calls.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::time::Duration;

use holdfast_cluster::records::Reason;
use holdfast_protocol::{Secret, TunnelId};

use crate::dialling::dns_cache::DnsCache;
use crate::subscriber_profile::LnsPriority;

/// How long an LNS that did not answer is tried last.
const UNRESPONSIVE_PENALTY: Duration = Duration::from_secs(30);
/// How long to wait for a new tunnel to appear in the session table before assuming that it was not stored.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// How long an LNS is not dialled after it has refused a tunnel.
const FIRST_HOLD_DOWN: Duration = Duration::from_secs(5);
/// The hold-down after each further refusal. It is short enough that calls succeed within 15 s once the LNS
/// accepts tunnels again.
const HOLD_DOWN: Duration = Duration::from_secs(10);
/// If an LNS closes a tunnel within this time and has answered no call, the tunnel is treated as refused. The
/// LNS can check our secret only in the SCCCN, when the tunnel is already established on this side.
const REFUSAL_WINDOW: Duration = Duration::from_secs(15);
/// Maximum entries in each map. The oldest entry is evicted.
const ENTRIES_MAX: usize = 4_096;

/// The secret shared with an LNS, and the host name that we send to it.
pub type TunnelCredentials = (Option<Secret>, Option<String>);

/// What sessions must have in common to share a tunnel.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TunnelDestination {
    name: String,
    address: SocketAddr,
    /// A hash of the [`TunnelCredentials`].
    credentials: u64,
}

impl TunnelDestination {
    /// `name` is that of a `[[forward]]` or `[[site]]`, or is made from a Tunnel-Assignment-ID.
    pub fn new(name: &str, address: SocketAddr, (secret, host_name): &TunnelCredentials) -> Self {
        let mut hasher = DefaultHasher::new();
        (secret.as_ref().map(Secret::expose), host_name).hash(&mut hasher);
        Self { name: name.to_owned(), address, credentials: hasher.finish() }
    }
}

/// The health of remote LNSs and their tunnels, shared by all shards.
#[derive(Debug, Default)]
pub struct EndpointHealth {
    /// The addresses of endpoints that are DNS names.
    pub names: DnsCache,
    /// When each LNS last failed to respond.
    silent: BTreeMap<SocketAddr, Duration>,
    /// For the round robin: the value of the counter `choices` when each LNS was last tried first.
    chosen: BTreeMap<SocketAddr, u64>,
    choices: u64,
    /// Destinations that refused a tunnel: when each may be dialled again, and why it refused.
    refused: BTreeMap<TunnelDestination, (Duration, Reason)>,
    /// The tunnel that was most recently proposed for each destination, and when.
    opening: BTreeMap<TunnelDestination, (Duration, TunnelId)>,
    /// Tunnels that this process has opened. The tunnel ID space bounds the map.
    opened: BTreeMap<TunnelId, OpenedTunnel>,
    /// When each tunnel stops getting new calls, unless its peer answers first.
    stalls_at: BTreeMap<TunnelId, Duration>,
}

#[derive(Debug)]
struct OpenedTunnel {
    destination: TunnelDestination,
    offer: TunnelCredentials,
    at: Duration,
    has_answered_a_call: bool,
}

impl EndpointHealth {
    /// Sorts LNSs into the order in which a session tries them: by priority, and round robin within a
    /// priority. Recently unresponsive LNSs come last, ordered by the time of their failure. `key_of` returns
    /// an LNS's priority and address, with no address for an unresolved name.
    pub fn sort<T>(
        &mut self,
        now: Duration,
        lnss: &mut [T],
        key_of: impl Fn(&T) -> (LnsPriority, Option<SocketAddr>),
    ) {
        lnss.sort_by_key(|lns| {
            let (priority, address) = key_of(lns);
            let silent = address.and_then(|address| self.silent.get(&address).copied());
            let chosen = address.and_then(|address| self.chosen.get(&address).copied());
            (silent.filter(|since| *since + UNRESPONSIVE_PENALTY > now), priority, chosen)
        });
        if let Some(first) = lnss.first().and_then(|lns| key_of(lns).1) {
            self.choices += 1;
            insert_bounded(&mut self.chosen, first, self.choices, |choice| *choice);
        }
    }

    /// Returns the reason for the LNS's last refusal, if the destination is still in hold-down.
    pub fn refusal(&self, now: Duration, destination: &TunnelDestination) -> Option<&Reason> {
        let (until, reason) = self.refused.get(destination)?;
        (now < *until).then_some(reason)
    }

    /// The tunnel that was just proposed for this destination. Sessions wait for it instead of opening one each.
    pub fn opening(&self, now: Duration, destination: &TunnelDestination) -> Option<TunnelId> {
        let (since, tunnel) = self.opening.get(destination)?;
        (now < *since + PROPOSAL_TIMEOUT).then_some(*tunnel)
    }

    /// Records that a tunnel is being proposed.
    pub fn note_opening(
        &mut self,
        now: Duration,
        tunnel: TunnelId,
        destination: TunnelDestination,
        offer: TunnelCredentials,
    ) {
        self.opening.retain(|_, (since, _)| now < *since + PROPOSAL_TIMEOUT);
        self.opening.insert(destination.clone(), (now, tunnel));
        self.stalls_at.remove(&tunnel);
        let opened = OpenedTunnel { destination, offer, at: now, has_answered_a_call: false };
        self.opened.insert(tunnel, opened);
    }

    /// The credentials with which this process opened a tunnel of this name. The session table holds no secrets.
    pub fn offer_of(&self, tunnel: TunnelId, name: &str) -> Option<TunnelCredentials> {
        let opened = self.opened.get(&tunnel)?;
        (opened.destination.name == name).then(|| opened.offer.clone())
    }

    /// Whether this process opened the tunnel for exactly this destination.
    pub fn was_opened_for(&self, tunnel: TunnelId, destination: &TunnelDestination) -> bool {
        let opened = self.opened.get(&tunnel);
        opened.is_some_and(|opened| opened.destination == *destination)
    }

    /// Sets when the tunnel stops getting new calls unless its peer answers first. See
    /// [`crate::tunnel::Tunnel::stalls_at`].
    pub fn set_stalls_at(&mut self, tunnel: TunnelId, at: Option<Duration>) {
        match at {
            Some(at) => self.stalls_at.insert(tunnel, at),
            None => self.stalls_at.remove(&tunnel),
        };
    }

    /// Whether the peer seems to have forgotten the tunnel.
    pub fn is_stalled(&self, now: Duration, tunnel: TunnelId) -> bool {
        self.stalls_at.get(&tunnel).is_some_and(|at| *at <= now)
    }

    /// Records that the LNS at this address is unresponsive.
    pub fn note_silent(&mut self, now: Duration, address: SocketAddr) {
        insert_bounded(&mut self.silent, address, now, |since| *since);
    }

    /// Records that the LNS has accepted or refused a call in this tunnel, which proves that the tunnel
    /// works.
    pub fn note_answer(&mut self, tunnel: TunnelId, destination: &TunnelDestination) {
        self.silent.remove(&destination.address);
        self.refused.remove(destination);
        if let Some(opened) = self.opened.get_mut(&tunnel) {
            opened.has_answered_a_call = true;
        }
    }

    /// Records that a tunnel is down. `refusal` is the reason, if the LNS closed the tunnel or failed
    /// authentication.
    pub fn note_closed(&mut self, now: Duration, tunnel: TunnelId, refusal: Option<Reason>) {
        self.stalls_at.remove(&tunnel);
        let opened = self.opened.remove(&tunnel);
        let unused = opened.filter(|opened| !opened.has_answered_a_call && now <= opened.at + REFUSAL_WINDOW);
        if let Some((OpenedTunnel { destination, .. }, reason)) = unused.zip(refusal) {
            let hold = match self.refused.contains_key(&destination) {
                true => HOLD_DOWN,
                false => FIRST_HOLD_DOWN,
            };
            insert_bounded(&mut self.refused, destination, (now + hold, reason), |held| held.0);
        }
    }
}

/// Inserts an entry. If the map is full, first evicts the entry with the lowest `age`.
fn insert_bounded<K: Ord + Clone, V, A: Ord>(table: &mut BTreeMap<K, V>, key: K, value: V, age: fn(&V) -> A) {
    if table.len() >= ENTRIES_MAX && !table.contains_key(&key) {
        let oldest = table.iter().min_by_key(|(_, value)| age(value));
        if let Some(oldest) = oldest.map(|(key, _)| key.clone()) {
            table.remove(&oldest);
        }
    }
    table.insert(key, value);
}

#[cfg(test)]
mod tests {
    use super::*;

    const TUNNEL: TunnelId = TunnelId::new(7).expect("not zero");

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn address(last: u8) -> SocketAddr {
        ([192, 0, 2, last], 1701).into()
    }

    fn destination(last: u8, secret: &str) -> TunnelDestination {
        TunnelDestination::new("shop", address(last), &(Some(Secret::new(secret)), None))
    }

    /// `lnss` are pairs of a preference and the last byte of an address.
    fn order(endpoints: &mut EndpointHealth, seconds: u64, lnss: &[(u32, u8)]) -> Vec<u8> {
        let mut lnss = lnss.to_vec();
        endpoints.sort(at(seconds), &mut lnss, |&(preference, last)| {
            (LnsPriority { preference, group: 0 }, Some(address(last)))
        });
        lnss.into_iter().map(|(_, last)| last).collect()
    }

    #[test]
    fn unresponsive_lns_is_tried_last_for_30_seconds() {
        let (mut endpoints, lnss) = (EndpointHealth::default(), [(1, 1), (2, 2), (3, 3)]);
        assert_eq!(order(&mut endpoints, 0, &lnss), [1, 2, 3]);
        endpoints.note_silent(at(10), address(2));
        endpoints.note_silent(at(20), address(1));
        assert_eq!(order(&mut endpoints, 21, &lnss), [3, 2, 1]);
        assert_eq!(order(&mut endpoints, 41, &lnss), [2, 3, 1]);
        endpoints.note_answer(TUNNEL, &destination(1, "s"));
        assert_eq!(order(&mut endpoints, 21, &lnss), [1, 3, 2]);
    }

    #[test]
    fn round_robin_within_a_priority_is_independent_of_other_realms() {
        let mut endpoints = EndpointHealth::default();
        let mut first = || {
            order(&mut endpoints, 0, &[(1, 8), (1, 9)]);
            order(&mut endpoints, 0, &[(5, 1), (5, 2), (6, 3)])[0]
        };
        assert_eq!([first(), first(), first(), first()], [1, 2, 1, 2]);
    }

    #[test]
    fn refused_tunnel_backs_off_redialling_only_for_the_same_credentials() {
        let (mut endpoints, wrong) = (EndpointHealth::default(), destination(1, "wrong"));
        for (now, until) in [(0, 5), (5, 15), (15, 25)] {
            endpoints.note_opening(at(now), TUNNEL, wrong.clone(), TunnelCredentials::default());
            endpoints.note_closed(at(now), TUNNEL, Some(Reason::default()));
            assert!(endpoints.refusal(at(until - 1), &wrong).is_some());
            assert!(endpoints.refusal(at(until), &wrong).is_none());
            assert!(endpoints.refusal(at(now), &destination(1, "right")).is_none());
        }
    }

    #[test]
    fn close_of_a_used_or_long_lived_tunnel_causes_no_redial_backoff() {
        let (mut endpoints, lns) = (EndpointHealth::default(), destination(1, "s"));
        endpoints.note_opening(at(0), TUNNEL, lns.clone(), TunnelCredentials::default());
        endpoints.note_answer(TUNNEL, &lns);
        endpoints.note_closed(at(1), TUNNEL, Some(Reason::default()));
        assert!(endpoints.refusal(at(1), &lns).is_none());
        endpoints.note_opening(at(1), TUNNEL, lns.clone(), TunnelCredentials::default());
        endpoints.note_closed(at(60), TUNNEL, Some(Reason::default()));
        assert!(endpoints.refusal(at(60), &lns).is_none());
    }

    #[test]
    fn endpoint_health_tables_are_bounded() {
        let mut endpoints = EndpointHealth::default();
        for port in 1..=ENTRIES_MAX as u16 + 10 {
            endpoints.note_silent(Duration::from_millis(port.into()), ([192, 0, 2, 1], port).into());
        }
        assert_eq!(endpoints.silent.len(), ENTRIES_MAX);
    }
}
