//! Gives a failed login an unverified session if its `[[lac]]` has a policy for that failure.

use std::time::Duration;

use holdfast_aaa::radius::{Code, Packet};
use holdfast_aaa::unverified;
use holdfast_api::support::disconnect_reasons::OUTAGE_SESSION_ENDED;
use holdfast_cluster::records::{Unverified, Why};
use holdfast_config::{Config, LacConfig};
use holdfast_lns::reason;
use holdfast_lns::session::{AuthorizedLogin, LoginDenial};
use holdfast_ppp::mppe::Mode;
use holdfast_ppp::{AuthRequest, Cause};
use holdfast_radius_client::RadiusOutcome;
use holdfast_table::indexes::directory::TunnelIndexEntry;

use super::SessionEngine;
use crate::engine::login::{authorization, mppe};
use crate::engine::trace_events::SessionEvent;

/// Logins still go to RADIUS during an outage, so that a server that ignores only the test account can end it. This is
/// longer than FreeRADIUS delays a Reject.
const OUTAGE_WAIT: Duration = Duration::from_millis(1_500);
/// How long a rejected login waits for the next test login, and how often it looks at the results.
const TEST_TIMEOUT: Duration = Duration::from_secs(4);
pub(super) const TEST_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A login that may get an unverified session.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub request: Box<AuthRequest>,
    began_at: Duration,
}

/// A login whose Access-Reject waits for the server's next test login.
#[derive(Debug)]
pub(super) struct HeldReject {
    candidate: Candidate,
    denial: LoginDenial,
    group: String,
    server: String,
    rejected_at: Duration,
}

impl SessionEngine {
    pub(super) fn candidate(&mut self, request: &AuthRequest) -> Option<Candidate> {
        let config = self.shard.shared.config.load();
        if let Some(obstacle) = self.obstacle(&config, self.lac_with_policy(&config)?, request) {
            self.trace(|| {
                SessionEvent::Words(format!("this login can get no unverified session: {obstacle}"))
            });
            return None;
        }
        Some(Candidate { request: Box::new(request.clone()), began_at: self.shard.now().monotonic })
    }

    /// Whether a login has waited long enough for servers that are down.
    pub(super) fn stops_waiting(&self, candidate: &Candidate) -> bool {
        self.shard.now().monotonic >= candidate.began_at + OUTAGE_WAIT && self.is_in_outage(candidate)
    }

    /// Returns `None` unless the answer is an Access-Reject for which the profile has a policy.
    pub(super) fn hold_reject(
        &self,
        candidate: &Candidate,
        denial: &LoginDenial,
        answer: &RadiusOutcome,
    ) -> Option<Box<HeldReject>> {
        let RadiusOutcome::Reply { group, server, octets } = answer else { return None };
        // A server that still counts the user's last session may well accept the next call.
        Packet::parse(octets)
            .ok()
            .filter(|reply| reply.code() == Code::ACCESS_REJECT && self.unbilled.is_none())?;
        self.lac_with_policy(&self.shard.shared.config.load())?.unverified.reject_policy.as_ref()?;
        // Other calls need the place in the setup window.
        self.shard.starts.borrow_mut().finish(self.ids());
        Some(Box::new(HeldReject {
            candidate: candidate.clone(),
            denial: denial.clone(),
            group: group.clone(),
            server: server.clone(),
            rejected_at: self.shard.now().monotonic,
        }))
    }

    /// Returns `None` while the test is pending.
    pub(super) fn decide_held_reject(
        &mut self,
        held: &HeldReject,
    ) -> Option<Result<AuthorizedLogin, LoginDenial>> {
        let HeldReject { candidate, denial, group, server, rejected_at } = held;
        let view = self.shard.shared.radius_availability.load();
        match view.confirms_reject(group, server, (candidate.began_at, *rejected_at)) {
            Some(true) => Some(self.admit(candidate, denial.clone())),
            None if self.shard.now().monotonic < *rejected_at + TEST_TIMEOUT => None,
            _ => Some(Err(without_session(
                denial.clone(),
                b"the server has not accepted its test account either",
            ))),
        }
    }

    /// Decides a login that has failed without an Access-Reject.
    pub(super) fn deny_or_admit(&mut self, serial: u32, candidate: &Candidate, denial: LoginDenial) {
        let decision = match denial.reason.why() {
            Why::WrongPassword | Why::UnknownUser => self.admit(candidate, denial),
            Why::RadiusSilent if self.is_in_outage(candidate) => self.admit(candidate, denial),
            Why::RadiusSilent => {
                let text = "no unverified session: that needs an outage_policy, and 20 to 35 s in which all members test the \
                            servers and none gets an Accept or a Reject";
                self.trace(|| SessionEvent::Words(text.to_owned()));
                Err(denial)
            }
            _ => Err(denial),
        };
        self.apply_decision(serial, decision);
    }

    pub(super) fn end_outage_session(&mut self) {
        if self.unverified().is_some_and(|mark| mark.is_outage()) {
            self.run(|core, now| {
                core.give_reason(reason::of(Why::SessionTimeout, OUTAGE_SESSION_ENDED));
                core.close(now, Cause::SessionTimeout);
            });
        }
    }

    pub(super) fn unverified(&self) -> Option<Unverified> {
        self.shard.shared.directory.granted(self.ids(), |grant| grant.unverified.as_deref().cloned())
    }

    fn lac_with_policy<'c>(&self, config: &'c Config) -> Option<&'c LacConfig> {
        let lac = self.shard.shared.directory.read_tunnel(self.tunnel, |tunnel| tunnel.lac(config))??;
        (lac.unverified.outage_policy.is_some() || lac.unverified.reject_policy.is_some()).then_some(lac)
    }

    fn obstacle(&self, config: &Config, lac: &LacConfig, request: &AuthRequest) -> Option<&'static str> {
        let shared = &self.shard.shared;
        let is_trusted = |it: &TunnelIndexEntry| it.is_authenticated && lac.matches_address(it.peer.ip());
        match () {
            () if self.earlier_login().is_some() => Some("its call has had a proper session"),
            // A tunnel keeps its profile through a reload.
            () if shared.directory.read_tunnel(self.tunnel, is_trusted) != Some(true) => Some(
                "its tunnel was opened without authentication, or from another address than the profile's",
            ),
            () if mppe::of_lac(shared, self.tunnel) != Mode::Off => Some("its LAC uses MPPE"),
            () => unverified::obstacle(config, &shared.subscribers.users.load(), lac, request),
        }
    }

    pub(super) fn is_in_outage(&self, candidate: &Candidate) -> bool {
        let (shared, config) = (&self.shard.shared, self.shard.shared.config.load());
        self.lac_with_policy(&config).filter(|lac| lac.unverified.outage_policy.is_some()).is_some_and(
            |lac| {
                let groups = config.radius_groups(&lac.name, &candidate.request.name);
                shared.radius_availability.load().is_down(self.shard.now().monotonic, groups)
            },
        )
    }

    fn admit(
        &mut self,
        Candidate { request, .. }: &Candidate,
        denial: LoginDenial,
    ) -> Result<AuthorizedLogin, LoginDenial> {
        let (shared, config) = (&self.shard.shared, self.shard.shared.config.load());
        let lac = self.lac_with_policy(&config).filter(|lac| self.obstacle(&config, lac, request).is_none());
        let mark = Unverified::new(&denial.reason);
        let Some(profile) = lac.and_then(|lac| unverified::profile(&config, lac, mark.clone())) else {
            return Err(denial);
        };
        // An earlier login of this call may have reserved its user's address without coming online.
        authorization::release(shared, self.ids());
        if let Err(limit) = shared.directory.unverified().reserve(self.ids(), &mark, &config) {
            shared.metrics.hit(limit);
            return Err(without_session(denial, format!("[login] {} is reached", limit.name()).as_bytes()));
        }
        let grant = authorization::grant(shared, self.ids(), &request.name, profile, || self.span());
        match grant {
            // Each open call of a line raises the line's burst of logins.
            Ok(_) => self.call = None,
            Err(_) => authorization::release(shared, self.ids()),
        }
        grant.map_err(|failure| without_session(denial, &failure.reason.detail))
    }
}

fn without_session(denial: LoginDenial, cause: &[u8]) -> LoginDenial {
    LoginDenial {
        reason: reason::with_text(denial.reason, &[b"no unverified session: ", cause].concat()),
        ..denial
    }
}
