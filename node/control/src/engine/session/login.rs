//! The steps of a login, from the subscriber's credentials to the decision.
//!
//! ```text
//!   credentials --> line redials too often? wait --> earlier session on this line? probe it
//!               --> Stop pending? wait --> local users or RADIUS --> failed? unverified session --> decision
//! ```
//!
//! Each login has a random number. A timer or an answer with another number belongs to an earlier login or core, and is
//! ignored.

use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::radius::client::DiscardedReply;
use holdfast_api::support::disconnect_reasons::OVERLOAD_AT_RADIUS;
use holdfast_cluster::records::{Reason, SessionRow, Why};
use holdfast_lns::reason;
use holdfast_lns::rows::quota::Usage;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_lns::session::{AuthorizedLogin, CallSetupPhase, CallSetupProgress, LoginDenial, Session};
use holdfast_lns::tunnel::SessionRequest;
use holdfast_ppp::AuthRequest;
use holdfast_radius_client::{RadiusFailure, RadiusOutcome};
use holdfast_table::ended_calls::HistoryEvent;
use holdfast_table::messages::{AccessRequestResult, SessionCommand};
use holdfast_telemetry::logging::EscapedText;
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::throttled;

use super::unverified::{Candidate, HeldReject, TEST_POLL_INTERVAL};
use super::{SessionEngine, SessionInput};
use crate::engine::context::StuckSetupCheck;
use crate::engine::login::stale_session_and_stop_wait::{
    self, StaleSessionAction, StaleSessionCheck, StopQuery,
};
use crate::engine::login::{authentication, failed_logins, renegotiation};
use crate::engine::trace_events::SessionEvent;
use crate::engine::{ActorMessage, Output, sites};

/// How often an open RADIUS request is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A call that ends after waiting this long for RADIUS, or for IPCP, is recorded as having failed there.
const OVERDUE_AFTER: Duration = Duration::from_secs(2);
/// After this wait for RADIUS, a login counts towards an outage. Its call may last much longer.
const OUTAGE_AFTER: Duration = CHECK_INTERVAL.saturating_mul(6);
/// How often, and for how long, a login looks for the result of a DNS lookup.
const LOOKUP_INTERVAL: Duration = Duration::from_millis(50);
const LOOKUP_WAIT_MAX: Duration = Duration::from_secs(5);

/// A login that is not decided yet.
#[derive(Debug)]
pub(super) struct PendingLogin {
    number: u64,
    /// The number by which the session's state machine (the core) identifies its authentication request.
    serial: u32,
    state: LoginState,
}

#[derive(Debug)]
enum LoginState {
    /// The line redials too often.
    Delayed(Box<AuthRequest>),
    /// The subscriber's earlier session is being checked.
    Settling(Box<AuthRequest>, StaleSessionCheck),
    AtRadius {
        waited: Duration,
        /// The RADIUS client gives up the request once this is dropped.
        _wanted: Arc<()>,
        candidate: Option<Candidate>,
    },
    /// The reply names a tunnel endpoint whose addresses are not known yet.
    Resolving {
        answered: Box<AccessRequestResult>,
        candidate: Option<Candidate>,
        waited: Duration,
    },
    Rejected(Box<HeldReject>),
}

impl SessionEngine {
    /// Ends the pending login, if there is one, with this decision.
    pub fn decide(&mut self, decision: Result<AuthorizedLogin, LoginDenial>) {
        if let Some(login) = self.login.take() {
            self.apply_decision(login.serial, decision);
        }
    }

    /// Returns the call's setup status for support staff, or `None` while the actor restarts.
    pub(super) fn progress(&self) -> Option<CallSetupProgress> {
        if let Some(switching) = &self.switched {
            return Some(CallSetupProgress {
                phase: CallSetupPhase::Switching,
                user: switching.user().to_vec(),
                problem: None,
                ipv6: Default::default(),
                wants_multilink: false,
            });
        }
        let state = self.login.as_ref().map(|login| &login.state);
        Some(self.core()?.progress(matches!(
            state,
            Some(LoginState::AtRadius { .. } | LoginState::Resolving { .. } | LoginState::Rejected(_))
        )))
    }

    pub(super) fn authenticate(&mut self, serial: u32, request: Box<AuthRequest>) {
        match self.kind() {
            Some(SessionKind::Site(site)) => {
                let granted = sites::grant(&self.shard.shared, &site.name);
                return self.apply_decision(serial, granted);
            }
            Some(SessionKind::Terminated | SessionKind::Ethernet | SessionKind::Switched(_)) | None => {}
        }
        if let Err(denial) = self.check_repeated_login(&request) {
            self.login = None;
            return self.apply_decision(serial, Err(denial));
        }
        if self.switch_by_user_name(&request) {
            return;
        }
        self.login = None;
        let number = self.shard.entropy.borrow_mut().next_u64();
        match self.redial_delay(&request) {
            Duration::ZERO => self.check_earlier_session((number, serial), request),
            delay => self.wait((number, serial), LoginState::Delayed(request), delay),
        }
    }

    pub(super) fn on_login_timer(&mut self, number: u64) {
        let Some(PendingLogin { serial, state, .. }) = self.take_login(number) else {
            return;
        };
        match state {
            LoginState::Delayed(request) => self.check_earlier_session((number, serial), request),
            LoginState::Settling(request, mut settling) => {
                let next = settling.poll();
                self.continue_earlier_check((number, serial), request, settling, next);
            }
            LoginState::Resolving { answered, candidate, waited } => {
                self.decide_by_answer(serial, &answered, candidate, waited + LOOKUP_INTERVAL)
            }
            LoginState::Rejected(held) => match self.decide_held_reject(&held) {
                Some(decision) => self.apply_decision(serial, decision),
                None => self.wait((number, serial), LoginState::Rejected(held), TEST_POLL_INTERVAL),
            },
            LoginState::AtRadius { candidate: Some(candidate), .. } if self.stops_waiting(&candidate) => {
                self.decide_in_outage((number, serial), candidate)
            }
            state @ LoginState::AtRadius { .. } => {
                self.store_login((number, serial), state);
                // A slow realm must not fill the window.
                self.shard.starts.borrow_mut().finish(self.ids());
                self.shard.emit(Output::InspectRadius(self.ids(), number));
            }
        }
    }

    pub(super) fn on_earlier_stop(&mut self, number: u64, pending: Option<Usage>) {
        if let Some(login) = self.take_login(number)
            && let LoginState::Settling(request, mut settling) = login.state
        {
            let next = settling.handle_stop(pending);
            self.continue_earlier_check((number, login.serial), request, settling, next);
        }
    }

    /// Prepares the reason that the call history records if the call ends before RADIUS answers.
    pub(super) fn on_radius_pending(&mut self, number: u64, discarded: Option<DiscardedReply>) {
        let Some(mut login) = self.take_login(number) else {
            return;
        };
        let LoginState::AtRadius { waited, .. } = &mut login.state else {
            return;
        };
        *waited += CHECK_INTERVAL;
        let overdue = match discarded {
            Some(discarded) => Some(reason::of(Why::RadiusSilent, discarded.to_string())),
            None => (*waited >= OVERDUE_AFTER).then(|| reason::of(Why::RadiusSilent, "")),
        };
        if let Some(reason) = overdue.as_ref().filter(|_| *waited == OUTAGE_AFTER) {
            self.report_overdue_login(reason);
        }
        self.wait_for_radius((number, login.serial), login.state);
        if overdue.is_some() {
            self.run(|core, _| core.set_radius_overdue(overdue));
        }
    }

    /// The time in the queue is no sign of an outage, nor is the time before the server's last reply.
    pub(super) fn on_radius_queued(&mut self, number: u64) {
        if let Some(mut login) = self.take_login(number) {
            if let LoginState::AtRadius { waited, .. } = &mut login.state {
                *waited = Duration::ZERO;
            }
            self.shard.overload.borrow_mut().queued_logins += 1;
            self.wait_for_radius((number, login.serial), login.state);
            self.run(|core, _| {
                core.set_radius_overdue(Some(reason::of(Why::RadiusSilent, OVERLOAD_AT_RADIUS)))
            });
        }
    }

    pub(super) fn on_radius_answer(&mut self, answered: &AccessRequestResult) {
        if let Some(login) = self.take_login(answered.question)
            && let LoginState::AtRadius { candidate, .. } = login.state
        {
            let is_shed = matches!(answered.answer, RadiusOutcome::None(RadiusFailure::Shed));
            match candidate {
                Some(candidate) if is_shed && self.is_in_outage(&candidate) => {
                    self.decide_in_outage((login.number, login.serial), candidate)
                }
                candidate => self.decide_by_answer(login.serial, answered, candidate, Duration::ZERO),
            }
        }
    }

    /// Treats a login as unanswered even if it was never sent, so that the local users come before the outage policy.
    fn decide_in_outage(&mut self, (number, serial): (u64, u32), candidate: Candidate) {
        let answer = RadiusOutcome::None(RadiusFailure::Silence);
        let answered = AccessRequestResult { question: number, request: candidate.request.clone(), answer };
        self.decide_by_answer(serial, &answered, Some(candidate), Duration::ZERO);
    }

    fn decide_by_answer(
        &mut self,
        serial: u32,
        answered: &AccessRequestResult,
        candidate: Option<Candidate>,
        waited: Duration,
    ) {
        self.shard.set_setup_check(self.ids(), StuckSetupCheck::Radius(answered.question), None);
        if self.core().is_some_and(Session::is_radius_overdue) {
            self.run(|core, _| core.set_radius_overdue(None));
        }
        let may_wait = waited < LOOKUP_WAIT_MAX;
        let Some(mut decision) =
            authentication::finish(&self.shard, self.ids(), answered, may_wait, || self.span())
        else {
            // Other calls need the place in the setup window.
            self.shard.starts.borrow_mut().finish(self.ids());
            let state = LoginState::Resolving { answered: Box::new(answered.clone()), candidate, waited };
            return self.wait((answered.question, serial), state, LOOKUP_INTERVAL);
        };
        if let Ok(grant) = &mut decision {
            self.set_quota_base(&mut grant.profile);
            decision = self.deduct_unbilled(&mut grant.profile).and(decision);
        }
        match decision {
            Ok(grant) if !grant.profile.next.is_empty() => {
                self.switch_by_radius(&answered.request, grant.profile)
            }
            decision => {
                if let Some(core) = self.core().filter(|core| core.latest().ppp.is_none()) {
                    failed_logins::note_answer(&self.shard, self.ids(), core.row(), answered);
                }
                match (decision, candidate) {
                    (Err(denial), Some(candidate)) => {
                        match self.hold_reject(&candidate, &denial, &answered.answer) {
                            Some(held) => self.wait(
                                (answered.question, serial),
                                LoginState::Rejected(held),
                                TEST_POLL_INTERVAL,
                            ),
                            None => self.deny_or_admit(serial, &candidate, denial),
                        }
                    }
                    (decision, _) => self.apply_decision(serial, decision),
                }
            }
        }
    }

    /// Gives the tunnel a reason in advance for an authenticated call that is stuck in IPCP or IPV6CP. The
    /// row has no user name yet, and the history needs the name if the LAC clears the call.
    pub(super) fn on_ncp_overdue(&mut self) {
        let Some(core) = self.core().filter(|_| self.shard.has_session(self.ids())) else {
            return;
        };
        let row = core.row();
        if !row.is_open()
            && SessionKind::of(row).has_subscriber()
            && core.progress(false).phase == CallSetupPhase::Ncp
        {
            let stuck = reason::of(Why::NoAddressesAgreed, "the call ended during IPCP or IPV6CP");
            self.request(SessionRequest::Refused(Some(reason::with_user(stuck, core.name()))));
            self.is_stuck_in_ncp = true;
        }
    }

    fn report_overdue_login(&self, reason: &Reason) {
        let (shared, (tunnel, session)) = (&self.shard.shared, self.ids());
        if let Some((core, entry)) = self.core().zip(shared.directory.session(tunnel, session)) {
            let reason = reason::with_user(reason.clone(), core.name());
            let event = HistoryEvent::LoginOverdue(tunnel, entry.row, reason.into());
            shared.table.published().calls_over.note(&shared.metrics, event);
        }
    }

    /// Takes the pending login if it has this number. `None` also if the subscriber has hung up, because nothing would
    /// free an address that is reserved afterwards.
    fn take_login(&mut self, number: u64) -> Option<PendingLogin> {
        let login = self.login.take_if(|login| login.number == number)?;
        self.shard.has_session(self.ids()).then_some(*login)
    }

    fn store_login(&mut self, (number, serial): (u64, u32), state: LoginState) {
        self.login = Some(Box::new(PendingLogin { number, serial, state }));
    }

    fn wait(&mut self, (number, serial): (u64, u32), state: LoginState, delay: Duration) {
        self.store_login((number, serial), state);
        let message = ActorMessage::Session(self.ids(), SessionInput::LoginTimer(number));
        self.shard.emit(Output::Later(delay, message));
    }

    fn wait_for_radius(&mut self, (number, serial): (u64, u32), state: LoginState) {
        self.store_login((number, serial), state);
        self.shard.set_setup_check(self.ids(), StuckSetupCheck::Radius(number), Some(CHECK_INTERVAL));
    }

    /// The delay before authentication: zero unless the line redials too often. The core itself slows down repeated
    /// logins within one call.
    fn redial_delay(&mut self, request: &AuthRequest) -> Duration {
        let Some(core) = self.core.as_ref().filter(|_| self.call.is_none()) else {
            return Duration::ZERO;
        };
        let (call, delay) = stale_session_and_stop_wait::throttle_login(
            &self.shard.shared,
            self.tunnel,
            core.row(),
            &request.name,
        );
        self.call = Some(call);
        if delay.is_zero() {
            return delay;
        }
        let _span = self.span();
        let seconds = delay.as_secs_f32();
        self.shard.shared.metrics.count(Counter::RedialsHeld);
        throttled!(
            of self.shard.shared.lac(self.tunnel) => warn,
            user = %EscapedText(&request.name),
            calling = %EscapedText(&core.row().calling_number),
            "this subscriber line redials too often: authentication is delayed by {:.1} s; check the CPE, \
             and why its earlier calls failed",
            seconds
        );
        self.trace(|| {
            let text = "too many consecutive login attempts from this line";
            SessionEvent::Words(format!("{text}: authentication is delayed by {seconds:.1} s"))
        });
        delay
    }

    fn check_earlier_session(&mut self, login: (u64, u32), request: Box<AuthRequest>) {
        let Some(core) = self.core() else { return };
        let mut settling =
            StaleSessionCheck::begin(&self.shard.shared, self.ids(), core.row(), &request.name);
        let next = settling.poll();
        if !matches!(next, StaleSessionAction::Settled) {
            self.trace(|| {
                SessionEvent::Words("checking the user's earlier session and its Stop record".to_owned())
            });
        }
        self.continue_earlier_check(login, request, settling, next);
    }

    fn continue_earlier_check(
        &mut self,
        login: (u64, u32),
        request: Box<AuthRequest>,
        settling: StaleSessionCheck,
        next: StaleSessionAction,
    ) {
        match next {
            StaleSessionAction::Wait(delay) => {
                self.wait(login, LoginState::Settling(request, settling), delay)
            }
            StaleSessionAction::CheckStops(query) => match self.query_stop(login.0, query) {
                true => self.store_login(login, LoginState::Settling(request, settling)),
                false => self.check_credentials(login, request, Some(Usage::UNKNOWN)),
            },
            StaleSessionAction::Settled => self.check_credentials(login, request, settling.unbilled()),
        }
    }

    /// Asks the table whether a Stop record is still pending. Returns `false` if the table's queue is full.
    fn query_stop(&self, login: u64, query: StopQuery) -> bool {
        let (shared, ids) = (self.shard.shared.clone(), self.ids());
        self.shard.shared.table.query(move |table| {
            shared.command_session(ids, SessionCommand::EarlierStop { login, pending: query(table) });
        })
    }

    fn check_credentials(
        &mut self,
        (number, serial): (u64, u32),
        request: Box<AuthRequest>,
        unbilled: Option<Usage>,
    ) {
        self.unbilled = unbilled.map(Box::new);
        let candidate = self.candidate(&request);
        let Some(core) = self.core().filter(|_| self.shard.has_session(self.ids())) else {
            return;
        };
        let wanted = Arc::new(());
        let login = (number, Arc::downgrade(&wanted));
        match authentication::begin(&self.shard, self.ids(), login, core.row(), request, || self.span()) {
            Some(Err(denial)) if let Some(candidate) = &candidate => {
                self.deny_or_admit(serial, candidate, denial)
            }
            Some(decision) => self.apply_decision(serial, decision),
            None => {
                self.trace(|| SessionEvent::Words("waiting for RADIUS".to_owned()));
                let state = LoginState::AtRadius { waited: Duration::ZERO, _wanted: wanted, candidate };
                self.wait_for_radius((number, serial), state);
            }
        }
    }

    /// An unverified call gets no second login, which would be a faster way to guess passwords.
    fn check_repeated_login(&self, request: &AuthRequest) -> Result<(), LoginDenial> {
        let shared = &self.shard.shared;
        if shared.directory.unverified().contains(self.ids()) {
            return Err(renegotiation::denial(shared, "after an unverified login"));
        }
        self.earlier_login().map_or(Ok(()), |before| renegotiation::check_user(shared, before, &request.name))
    }

    /// The state of the call's last login, if the call has been online.
    pub(super) fn earlier_login(&self) -> Option<&SessionRow> {
        Some(self.core()?.latest()).filter(|row| row.ppp.is_some())
    }

    pub(super) fn apply_decision(&mut self, serial: u32, mut decision: Result<AuthorizedLogin, LoginDenial>) {
        if let (Ok(grant), Some(before)) = (&mut decision, self.earlier_login()) {
            decision =
                renegotiation::keep_identity(&self.shard.shared, &before.grant, &mut grant.profile.grant)
                    .and(decision);
        }
        if decision.is_ok()
            && !self.shard.shared.gate.carries
            && self.kind().is_none_or(SessionKind::has_subscriber)
        {
            return self.clear_without_tun();
        }
        self.trace(|| SessionEvent::decided(&decision));
        if decision.is_ok() {
            self.shard.set_setup_check(self.ids(), StuckSetupCheck::Ncp, Some(OVERDUE_AFTER));
        }
        self.run(|core, now| match decision {
            Ok(grant) => core.handle_grant(now, serial, grant),
            Err(denial) => core.handle_refusal(now, serial, denial),
        });
    }
}
