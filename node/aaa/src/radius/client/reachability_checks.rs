//! Measures whether this node reaches a server group at all, so that the members of a cluster can compare
//! their results.
//!
//! Unanswered requests prove little, because a proxy stays silent if the home server of one realm is dead.
//! All members therefore send the same *checks*: Status-Server (RFC 5997), and also an Access-Request for a
//! made-up user if that gets no reply. Checks are sent only on demand, and never make a server suspect or
//! dead.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::dead_server_detection::{Event, Health};
use super::endpoint::{Endpoint, EndpointId, OutstandingPacket, OutstandingPacketKind};
use super::identifiers::SocketAndIdentifier;
use super::{AuthOrAccounting, Client, EndpointSettings, Output, Random};
use crate::radius::request::RequestContent;

/// A request or a check is considered unanswered after this long.
pub const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// An unanswered request triggers checks for this long.
const SUSPECT_PERIOD: Duration = Duration::from_secs(60);
/// The interval between checks, which becomes longer after [`SLOW_AFTER`].
const INTERVAL: Duration = Duration::from_secs(1);
const SLOW_INTERVAL: Duration = Duration::from_secs(3);
const SLOW_AFTER: Duration = Duration::from_secs(30);
/// A longer gap between two checks, or between two replies, ends their series.
pub const GAP_MAX: Duration = Duration::from_secs(5);
/// If Status-Server gets no reply for this long, Access-Requests are sent as checks too.
const LOGIN_CHECK_DELAY: Duration = Duration::from_secs(3);
/// Checks per server whose replies are still accepted. A new check replaces the oldest.
const OPEN_CHECKS: usize = 16;

/// Authentication or accounting by one server group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ServerGroupService {
    pub group: String,
    pub purpose: AuthOrAccounting,
}

/// What a node has measured for one [`ServerGroupService`]. The durations are ages, because members share no clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceReachability {
    /// A recent request has timed out, and no reply of any kind has arrived since it was sent.
    pub is_suspect: bool,
    /// The service is suspect, and no server of the group is alive.
    pub is_failing: bool,
    /// Age of the first check sent since the last reply of any kind.
    pub silent_since: Option<Duration>,
    /// Ages of the first and the last reply in the latest series of answered checks.
    pub checks_answered: Option<(Duration, Duration)>,
    /// Age of the last reply to a real request.
    pub request_answered: Option<Duration>,
}

/// The timestamps from which a [`ServiceReachability`] is computed.
#[derive(Debug, Default)]
pub(super) struct ReachabilityTimestamps {
    /// When the first and the last request since the last reply were sent.
    unanswered: Option<(Duration, Duration)>,
    request_answered: Option<Duration>,
    series: Option<ConsecutiveChecks>,
}

/// Checks that were sent without a gap.
#[derive(Debug, Default)]
struct ConsecutiveChecks {
    first: Duration,
    last: Duration,
    silent_since: Option<Duration>,
    answered: Option<(Duration, Duration)>,
    has_status_server: bool,
}

impl ServerGroupService {
    fn of(settings: &EndpointSettings) -> Self {
        Self { group: settings.group.clone(), purpose: settings.purpose }
    }
}

impl ReachabilityTimestamps {
    pub(super) fn on_request(&mut self, now: Duration) {
        self.unanswered.get_or_insert((now, now)).1 = now;
    }

    pub(super) fn on_reply(&mut self, now: Duration) {
        self.request_answered = Some(now);
        self.clear_unanswered();
    }

    /// Clears the unanswered state after a reply. Returns when the first unanswered check was sent.
    fn clear_unanswered(&mut self) -> Option<Duration> {
        self.unanswered = None;
        self.series.as_mut()?.silent_since.take()
    }

    /// The checks to send now.
    fn due(&mut self, now: Duration, purpose: AuthOrAccounting) -> &'static [OutstandingPacketKind] {
        self.series.take_if(|series| now > series.last + GAP_MAX);
        let interval = |series: &ConsecutiveChecks| {
            if now < series.first + SLOW_AFTER { INTERVAL } else { SLOW_INTERVAL }
        };
        if self.series.as_ref().is_some_and(|series| now < series.last + interval(series)) {
            return &[];
        }
        let series =
            self.series.get_or_insert(ConsecutiveChecks { first: now, ..ConsecutiveChecks::default() });
        series.last = now;
        series.silent_since.get_or_insert(now);
        match purpose == AuthOrAccounting::Access
            && !series.has_status_server
            && now >= series.first + LOGIN_CHECK_DELAY
        {
            true => &[OutstandingPacketKind::StatusCheck, OutstandingPacketKind::LoginCheck],
            false => &[OutstandingPacketKind::StatusCheck],
        }
    }

    fn reachability(&self, now: Duration, has_alive_server: bool) -> ServiceReachability {
        let age = |at| now.saturating_sub(at);
        let is_suspect = self
            .unanswered
            .is_some_and(|(first, last)| age(first) >= REPLY_TIMEOUT && age(last) < SUSPECT_PERIOD);
        let series = self.series.as_ref().filter(|series| age(series.last) <= GAP_MAX);
        ServiceReachability {
            is_suspect,
            is_failing: is_suspect && !has_alive_server,
            silent_since: series.and_then(|series| series.silent_since).map(age),
            checks_answered: series
                .and_then(|series| series.answered)
                .map(|(first, last)| (age(first), age(last))),
            request_answered: self.request_answered.map(age),
        }
    }
}

impl Client {
    /// Returns the reachability of every configured service.
    pub fn reachability(&self, now: Duration) -> BTreeMap<ServerGroupService, ServiceReachability> {
        let alive = self.endpoints.values().filter(|endpoint| endpoint.health == Health::Alive);
        let alive: BTreeSet<_> = alive.map(|endpoint| ServerGroupService::of(&endpoint.settings)).collect();
        let all = self.measurements.iter();
        all.map(|(service, entry)| (service.clone(), entry.reachability(now, alive.contains(service))))
            .collect()
    }

    /// Sends the checks that are due for the `wanted` services, and stops checking all other services. Call
    /// it at least twice per second.
    pub fn check(&mut self, now: Duration, random: Random<'_>, wanted: &BTreeSet<ServerGroupService>) {
        let mut due = BTreeMap::new();
        for (service, measurement) in &mut self.measurements {
            if wanted.contains(service) {
                due.insert(service.clone(), measurement.due(now, service.purpose));
            } else if measurement.series.take().is_some() {
                let servers = self
                    .endpoints
                    .values_mut()
                    .filter(|entry| ServerGroupService::of(&entry.settings) == *service);
                servers.for_each(|endpoint| endpoint.trim_checks(0));
            }
        }
        let servers = self.endpoints.iter();
        let servers = servers
            .filter_map(|(id, entry)| Some((*id, *due.get(&ServerGroupService::of(&entry.settings))?)));
        for (id, checks) in Vec::from_iter(servers) {
            for check in checks {
                self.send_check(now, random, id, *check);
            }
        }
    }

    fn send_check(&mut self, now: Duration, random: Random<'_>, id: EndpointId, by: OutstandingPacketKind) {
        let Some(endpoint) = self.endpoints.get_mut(&id) else {
            return;
        };
        endpoint.trim_checks(OPEN_CHECKS - 1);
        let content = match by {
            OutstandingPacketKind::LoginCheck => RequestContent::login_check(&self.nas, random()),
            _ => RequestContent::status(&self.nas),
        };
        if let Some((endpoint, slot)) = self.send_once(now, random, id, by, &content) {
            endpoint.checks.push_back(slot);
        }
    }

    /// Sends a packet that bypasses the queue and the window, and is not retransmitted.
    pub(super) fn send_once(
        &mut self,
        now: Duration,
        random: Random<'_>,
        id: EndpointId,
        by: OutstandingPacketKind,
        content: &RequestContent,
    ) -> Option<(&mut Endpoint, SocketAndIdentifier)> {
        let endpoint = self.endpoints.get_mut(&id)?;
        let slot = endpoint.take_slot()?;
        let encoded = content.encode(slot.id, endpoint.settings.secret.expose(), random());
        let (octets, authenticator) = encoded.inspect_err(|_| endpoint.free_unused_slot(slot)).ok()?;
        endpoint.open.insert(slot, OutstandingPacket { by, authenticator, sent_at: now });
        endpoint.counts.probes += 1;
        self.outputs.push_back(Output::Send { endpoint: id, socket: slot.socket, octets: octets.into() });
        self.start_watchdog(now, id);
        Some((self.endpoints.get_mut(&id)?, slot))
    }

    pub(super) fn on_check_reply(&mut self, now: Duration, id: EndpointId, by: OutstandingPacketKind) {
        let Some(measurement) = self.measurement(id) else {
            return;
        };
        let silent_since = measurement.clear_unanswered();
        if let Some(series) = &mut measurement.series {
            series.has_status_server |= by == OutstandingPacketKind::StatusCheck;
            series.answered.take_if(|(_, last)| now > *last + GAP_MAX);
            series.answered.get_or_insert((now, now)).1 = now;
        }
        // A server with a hung database keeps answering checks. A check reply therefore marks a server alive
        // only after a period of unanswered checks.
        if silent_since.is_some_and(|since| now > since + GAP_MAX) {
            self.update_health(now, id, Event::Answered);
        }
    }

    pub(super) fn measurement(&mut self, id: EndpointId) -> Option<&mut ReachabilityTimestamps> {
        self.measurements.get_mut(&ServerGroupService::of(&self.endpoints.get(&id)?.settings))
    }

    /// Keeps exactly one measurement for each configured service.
    pub(super) fn configure_measurements(&mut self) {
        let services: BTreeSet<_> =
            self.endpoints.values().map(|entry| ServerGroupService::of(&entry.settings)).collect();
        self.measurements.retain(|service, _| services.contains(service));
        for service in services {
            self.measurements.entry(service).or_default();
        }
    }
}
