//! Tunnel switching in the session engine. This node runs no PPP for a switched session, and an outbound call
//! to another LNS carries its frames.
//!
//! The outbound call's row refers to the session, and the packet threads forward according to that row. The
//! engine searches for an LNS that accepts the session, and clears the LAC's call when the outbound call
//! ends.

use std::time::Duration;

use holdfast_cluster::records::{Caller, Grant, Identity, NextLnsRow, Reason, SessionRow, Why};
use holdfast_config::Config;
use holdfast_io::inbound::is_terminate_request;
use holdfast_lns::reason::{self, SessionEndCause};
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_lns::session::SEQUENCE_BLOCK;
use holdfast_lns::session_timeouts::Timeouts;
use holdfast_lns::subscriber_profile::SubscriberProfile;
use holdfast_lns::switching::next_lns_attempts::{self, LnsSelection};
use holdfast_lns::switching::relayed_avps::{self, SwitchedTraffic};
use holdfast_lns::tunnel::{CallRefusal, OutboundCall, SessionRequest};
use holdfast_lns::{rows, terminate_cause};
use holdfast_ppp::{AuthRequest, Cause};
use holdfast_protocol::SessionIds;
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::{call_result, error_code};
use holdfast_protocol::message::{Cdn, Proxy};
use holdfast_table::messages::{self, TunnelCommand};
use holdfast_table::online_log;
use holdfast_telemetry::logging::EscapedText;
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::throttled;

use super::next_lns_search::NextLnsSearch;
use super::{SessionEngine, send};
use crate::engine::dialler::TargetLns;
use crate::engine::lcp_terminate;
use crate::engine::trace_events::SessionEvent;

/// The name, settings and proxy AVPs of a switched session's subscriber.
#[derive(Debug, Default)]
pub(super) struct SwitchedSubscriber {
    user: Vec<u8>,
    /// The accounting attributes, time limits and quota, until the row has them.
    grant: Grant,
    /// For proxy LCP and proxy authentication.
    proxy: Option<Box<Proxy>>,
}

/// The state of a switched session.
#[derive(Debug)]
pub(super) struct SwitchedSession {
    /// The session's record, as last proposed to the session table.
    row: SessionRow,
    subscriber: SwitchedSubscriber,
    core: LnsSelection<TargetLns>,
    /// `None` once an LNS has accepted the session.
    search: Option<Box<NextLnsSearch>>,
    timeouts: Timeouts,
    /// The traffic counters at the last check of the idle timeout.
    last_traffic: SwitchedTraffic,
    /// The subscriber has sent an LCP Terminate-Request.
    has_hung_up: bool,
}

impl SwitchedSession {
    fn new(
        row: &SessionRow,
        subscriber: SwitchedSubscriber,
        core: LnsSelection<TargetLns>,
        search: Option<NextLnsSearch>,
    ) -> Box<Self> {
        Box::new(Self {
            row: row.clone(),
            subscriber,
            core,
            search: search.map(Box::new),
            timeouts: Timeouts::default(),
            last_traffic: SwitchedTraffic::default(),
            has_hung_up: false,
        })
    }

    /// The row, as last proposed.
    pub(super) fn row(&self) -> &SessionRow {
        &self.row
    }

    /// The user name. It is empty if the session is switched because of its LAC, and the LAC has sent no name.
    pub(super) fn user(&self) -> &[u8] {
        &self.subscriber.user
    }
}

impl SessionEngine {
    /// Starts, resumes or clears tunnel switching for a session that is being restored. Returns `false` if
    /// the session is not switched. `proxy` contains the user name, if the LAC sent one.
    pub(super) fn restore_switching(&mut self, row: &SessionRow, proxy: Option<&Proxy>) -> bool {
        let shared = self.shard.shared.clone();
        let call = shared.directory.other_leg((self.tunnel, self.id));
        let existing = call.and_then(|call| shared.directory.session(call.0, call.1));
        if let (Some(call), Some(facts)) = (call, existing) {
            let attempt = SessionKind::of(&facts.row).caller().map_or(0, |(_, attempt)| attempt);
            self.resume(row, call, attempt);
            return true;
        }
        if self.switched.as_ref().is_some_and(|passed| passed.search.is_some()) {
            // Only the tunnel's actor has restarted: the search goes on, and PPP must not begin here.
            self.run_switching(|_, _| {});
            return true;
        }
        if SessionKind::of(row).next_lns().is_some() || self.switched.is_some() {
            // The outbound call ended while no node was running this session.
            self.clear_switched(&reason::of(Why::OnwardCleared, ""), row.user().unwrap_or_default());
            return true;
        }
        let user = proxy.and_then(|proxy| proxy.authen_name.as_deref()).filter(|name| !name.is_empty());
        let Some((targets, grant)) = self.configured_targets(user) else {
            return false;
        };
        let subscriber = SwitchedSubscriber {
            user: user.unwrap_or_default().to_vec(),
            grant,
            proxy: proxy.map(|proxy| Box::new(proxy.clone())),
        };
        self.start_switching(targets, subscriber, row);
        true
    }

    /// Continues with the outbound call that already carries the session.
    fn resume(&mut self, row: &SessionRow, call: SessionIds, attempt: u32) {
        let shared = self.shard.shared.clone();
        self.core = None;
        let remembered = self.switched.take().map(|passed| passed.subscriber);
        let next = shared.directory.tunnel(call.0);
        let recorded = SessionKind::of(row).next_lns();
        if remembered.is_none()
            && recorded.is_none()
            && next.is_some_and(|next| Config::is_requested_by_radius(&next.profile))
        {
            // The user name and the time limits from RADIUS were lost with the failed node. Clear the call,
            // so that the subscriber dials again.
            let reason = reason::of(Why::OnwardSilent, "a failover interrupted the setup");
            return self.clear_switched(&reason, b"");
        }
        let subscriber = remembered.unwrap_or_else(|| SwitchedSubscriber {
            user: row.user().unwrap_or_default().to_vec(),
            ..SwitchedSubscriber::default()
        });
        self.switched =
            Some(SwitchedSession::new(row, subscriber, LnsSelection::standing(call, attempt), None));
        match recorded {
            // The node that had this session died before it could store the next LNS in the row.
            None => self.store_next_lns(call),
            Some(_) => self.update_switched_timeouts(),
        }
        let own = shared.directory.session(self.tunnel, self.id);
        if let Some(own) = own.filter(|_| row.sequencing_required) {
            // A request for sequence numbers may have been lost before this restore.
            own.shared.sequence.ask_again();
            if own.shared.sequence.is_used_up() {
                self.reserve_switched_sequence();
            }
        }
    }

    /// Switches the session if the user name belongs to another LNS. That LNS then authenticates the subscriber.
    pub(super) fn switch_by_user_name(&mut self, request: &AuthRequest) -> bool {
        let Some((targets, grant)) = self.configured_targets(Some(&request.name)) else {
            return false;
        };
        self.switch_after_lcp(targets, request, grant);
        true
    }

    /// Switches the session to one of the LNSs that a RADIUS server has named.
    pub(super) fn switch_by_radius(&mut self, request: &AuthRequest, profile: SubscriberProfile) {
        let targets = profile.next.into_iter().map(TargetLns::from_radius).collect();
        self.switch_after_lcp(targets, request, profile.grant);
    }

    /// The LNSs of the matching `[[forward]]`, and how the session is accounted. `None` if no `[[forward]]`
    /// matches.
    fn configured_targets(&self, user: Option<&[u8]>) -> Option<(Vec<TargetLns>, Grant)> {
        let shared = &self.shard.shared;
        let config = shared.config.load();
        let tunnel = shared.directory.tunnel(self.tunnel);
        let lac = tunnel.as_ref().map_or("", |tunnel| tunnel.profile_in(&config));
        let forward = config.forward(lac, user)?;
        let grant = forward.is_accounted().then(|| default_grant(&config, lac, user.unwrap_or_default()));
        Some((TargetLns::for_forward(forward), grant.unwrap_or_default()))
    }

    /// Switches a session whose PPP negotiation has begun here.
    fn switch_after_lcp(&mut self, targets: Vec<TargetLns>, request: &AuthRequest, grant: Grant) {
        self.trace(|| {
            let endpoints: Vec<_> = targets.iter().map(ToString::to_string).collect();
            SessionEvent::Words(format!("switching the session to {}", endpoints.join(" or ")))
        });
        let Some(core) = &self.core else { return };
        let row = core.row().clone();
        let proxy = core.handed().and_then(|handed| relayed_avps::build_proxy_avps(request, handed));
        let subscriber = SwitchedSubscriber { user: request.name.clone(), grant, proxy: proxy.map(Box::new) };
        self.start_switching(targets, subscriber, &row);
    }

    /// Starts the search for an LNS that accepts the session.
    fn start_switching(&mut self, targets: Vec<TargetLns>, subscriber: SwitchedSubscriber, row: &SessionRow) {
        let shared = self.shard.shared.clone();
        self.core = None;
        self.login = None;
        if row.ppp.is_some() && matches!(SessionKind::of(row), SessionKind::Terminated) {
            let denial = crate::engine::login::renegotiation::denial(
                &shared,
                "and is now to be switched to another LNS",
            );
            return self.clear_switched(&denial.reason, &subscriber.user);
        }
        if crate::engine::login::mppe::of_lac(&shared, self.tunnel) == holdfast_ppp::mppe::Mode::Required {
            let detail = holdfast_lns::rows::mppe::REJECT_SWITCHED;
            return self.clear_switched(&reason::of(Why::Misconfigured, detail), &subscriber.user);
        }
        if shared.directory.passes().is_loop(row) {
            let detail = "switching loop: the same call has come back from another LNS twice";
            return self.clear_switched(&reason::of(Why::OnwardSilent, detail), &subscriber.user);
        }
        // Start the attempt number from the replicated clock, so that it keeps rising after a failover.
        // That clock may not have ticked since the former owner's attempt.
        let clock = self.shard.now().table_ms as u32;
        let latest = shared.directory.latest_attempt((self.tunnel, self.id));
        let first = latest
            .filter(|it| it.wrapping_sub(clock).cast_signed() >= 0)
            .map_or(clock, |it| it.wrapping_add(1));
        let (search, targets) = NextLnsSearch::begin(&self.shard, self.tunnel, targets);
        self.switched =
            Some(SwitchedSession::new(row, subscriber, LnsSelection::begin(targets, first), Some(search)));
        self.run_switching(|_, _| {});
    }

    /// Runs `work` on the switching state machine, and carries out its commands.
    fn run_switching(&mut self, work: impl FnOnce(&mut LnsSelection<TargetLns>, Duration)) {
        let now = self.shard.now().monotonic;
        let Some(passed) = &mut self.switched else { return };
        work(&mut passed.core, now);
        while let Some(command) = self.switched.as_mut().and_then(|passed| passed.core.poll_output()) {
            self.execute_switching_command(command);
        }
        self.set_timer();
    }

    pub(super) fn set_timer(&self) {
        let deadlines = self.switched.iter();
        let deadlines = deadlines.flat_map(|passed| [passed.core.poll_timeout(), passed.timeouts.deadline()]);
        self.wake_at_or_expiry(deadlines.flatten().min());
    }

    fn execute_switching_command(&mut self, command: next_lns_attempts::Command<TargetLns>) {
        use next_lns_attempts::Command as C;
        let shared = self.shard.shared.clone();
        match command {
            C::FindTunnel => self.find_tunnel(),
            C::GiveUp(tunnel) => {
                let command = TunnelCommand::GiveUpBrought((self.tunnel, self.id));
                shared.command_tunnel(tunnel, command);
            }
            C::NotTaken { target, reason, is_silent } => self.on_next_lns_failed(&target, &reason, is_silent),
            C::Taken(call) => self.on_next_lns_accepted(call),
            C::SendFrame(call, frame) => send(&self.shard, call, frame),
            C::Over(reason) => {
                let Some(passed) = self.switched.take() else {
                    return;
                };
                if passed.has_hung_up
                    && relayed_avps::session_end(&reason).terminate_cause == terminate_cause::LOST_SERVICE
                {
                    let end = terminate_cause::USER_REQUEST.into();
                    return self.clear_call(relayed_avps::cdn_for_lac(&reason), end, passed.user());
                }
                let failure = passed.search.map(|search| search.into_failure());
                self.clear_switched(failure.as_ref().unwrap_or(&reason), &passed.subscriber.user);
            }
        }
    }

    /// Asks a tunnel to the current target to place the call, if such a tunnel exists.
    fn find_tunnel(&mut self) {
        let shared = self.shard.shared.clone();
        let ids = (self.tunnel, self.id);
        let (Some(passed), Some(facts)) = (&mut self.switched, shared.directory.session(ids.0, ids.1)) else {
            return;
        };
        let search = passed.search.as_mut();
        let tunnel = search.and_then(|search| search.find_tunnel(&self.shard, &mut passed.core));
        let Some((tunnel, target)) = tunnel.zip(passed.core.target()) else {
            return;
        };
        // A password is sent only to an LNS that has a tunnel secret, because AVP hiding needs the secret.
        let (secret, _) = &target.offer;
        let proxy = passed.subscriber.proxy.as_deref().filter(|_| secret.is_some());
        let dial =
            relayed_avps::build_outbound_call(&facts.row, target.told, proxy, self.shard.random_block());
        let caller = Caller {
            tunnel_id: ids.0.get().into(),
            session_id: ids.1.get().into(),
            attempt: passed.core.attempt(),
        };
        let command = TunnelCommand::Bring(Box::new(OutboundCall { caller, dial }));
        shared.command_tunnel(tunnel, command);
    }

    /// Handles a deadline of the search, or a time limit of the session.
    pub(super) fn on_switching_timeout(&mut self) {
        let reported_until = self.shard.shared.traffic_reported_until();
        let (now, moved) = (self.shard.now().monotonic, self.switched_traffic());
        let Some(passed) = &mut self.switched else { return };
        if moved.has_data_since(std::mem::replace(&mut passed.last_traffic, moved)) {
            passed.timeouts.note_traffic(now);
        }
        passed.timeouts.note_reports(reported_until);
        match passed.timeouts.expired(now) {
            Some(cause) => {
                self.on_ended(cause);
                self.terminate_switched(cause, reason::of_link(cause));
            }
            None => self.run_switching(LnsSelection::handle_timeout),
        }
    }

    /// The session's traffic, summed over all nodes as far as they have reported it.
    fn switched_traffic(&self) -> SwitchedTraffic {
        let shared = &self.shard.shared;
        let Some(facts) = shared.directory.session(self.tunnel, self.id) else {
            return SwitchedTraffic::default();
        };
        let here = facts.shared.totals();
        let remote = shared.traffic_elsewhere(&facts.row);
        SwitchedTraffic {
            frames: here.received_packets + here.sent_packets + remote.rx_packets + remote.tx_packets,
            bytes: here.received_octets + here.sent_octets + remote.rx_octets + remote.tx_octets,
        }
    }

    fn on_next_lns_failed(&mut self, target: &TargetLns, reason: &Reason, is_silent: bool) {
        let shared = &self.shard.shared;
        let Some(passed) = &mut self.switched else { return };
        if let Some(search) = &mut passed.search {
            search.record_failure(shared, &mut passed.core, target, (reason, is_silent));
        }
        throttled!(
            of shared.lac(self.tunnel) => warn,
            user = %EscapedText(passed.user()),
            forward = target.name,
            endpoint = %target,
            why = %EscapedText(&reason.detail),
            "an LNS did not accept a switched session; trying the next endpoint"
        );
    }

    /// Handles the outcome of an outbound call for this session.
    pub(super) fn on_outbound_call_result(&mut self, result: messages::OutboundCallResult) {
        self.run_switching(|core, now| core.handle_outcome(now, result.attempt, result.outcome));
    }

    /// Records that an LNS has accepted the session. From now on the packet threads forward all its frames.
    fn on_next_lns_accepted(&mut self, call: SessionIds) {
        let shared = self.shard.shared.clone();
        let Some(passed) = &mut self.switched else { return };
        passed.subscriber.proxy = None;
        if let Some((search, target)) = passed.search.take().zip(passed.core.target()) {
            search.note_answer(&shared, target, call.0);
        }
        shared.metrics.count(Counter::SessionsPassedOn);
        self.store_next_lns(call);
    }

    /// Records the next LNS in the row, for accounting and for operators.
    fn store_next_lns(&mut self, call: SessionIds) {
        let now = self.shard.now();
        let next = self.shard.shared.directory.tunnel(call.0);
        let (Some(passed), Some(next)) = (&mut self.switched, next) else {
            return;
        };
        tracing::info!(
            tunnel = %self.tunnel,
            session = %self.id,
            user = %EscapedText(&passed.subscriber.user),
            calling = %EscapedText(&passed.row.calling_number),
            forward = &*next.profile,
            endpoint = %next.peer,
            "subscriber switched to the next LNS"
        );
        let next_lns = NextLnsRow { name: next.profile.to_string(), endpoint: Some(next.peer.into()) };
        passed.row = relayed_avps::switched_row(
            &passed.row,
            next_lns,
            &passed.subscriber.user,
            passed.subscriber.grant.clone(),
            now,
        );
        let lac = self.shard.shared.directory.tunnel(self.tunnel);
        online_log::log_online(
            self.tunnel,
            lac.as_ref().map_or(&[][..], |lac| &lac.host_name),
            &passed.row,
            None,
        );
        self.put_row();
        self.update_switched_timeouts();
    }

    /// Takes the time limits from the row.
    fn update_switched_timeouts(&mut self) {
        if let Some(passed) = &mut self.switched {
            passed.timeouts.follow(self.shard.now(), &passed.row);
        }
        self.set_timer();
    }

    /// Applies new limits or accounting attributes from a CoA-Request or a Disconnect-Request.
    pub(super) fn change_switched(&mut self, row: SessionRow) {
        let Some(passed) = &mut self.switched else { return };
        passed.row = row;
        self.put_row();
        self.update_switched_timeouts();
    }

    /// Reserves another block of sequence numbers. The LAC requires them, and half of the reserved ones are used.
    pub(super) fn reserve_switched_sequence(&mut self) {
        if let Some(passed) = &mut self.switched {
            passed.row.sequence_reserved += SEQUENCE_BLOCK;
            self.put_row();
        }
    }

    fn put_row(&self) {
        let Some(passed) = &self.switched else { return };
        let put = SessionRequest::Put {
            serial: 0,
            row: passed.row.clone().into_shared(),
            replaces: None,
            inherits: Vec::new(),
        };
        self.request(put);
    }

    /// Ends the session at the request of an operator or a RADIUS server.
    pub(super) fn disconnect_switched(&mut self, why: Why) {
        self.terminate_switched(Cause::Administrative, reason::of(why, ""));
    }

    /// Ends the session as a local one would end: LCP Terminate-Request, then a CDN with the cause.
    pub(super) fn terminate_switched(&mut self, cause: Cause, reason: Reason) {
        let Some(passed) = self.switched.take() else {
            return;
        };
        lcp_terminate::send_terminate_request(&self.shard, (self.tunnel, self.id));
        let (cdn, terminate_cause) = rows::cdn(cause);
        self.clear_call(cdn, SessionEndCause { terminate_cause, reason }, passed.user());
    }

    /// Clears the LAC's call, with the result code of the next LNS if that LNS has sent one.
    fn clear_switched(&mut self, reason: &Reason, user: &[u8]) {
        self.clear_call(relayed_avps::cdn_for_lac(reason), relayed_avps::session_end(reason), user);
    }

    /// Clears a call that this node cannot serve without a TUN device, and accepted only because it might have been
    /// switched.
    pub(super) fn clear_without_tun(&mut self) {
        let Some(core) = self.core.take() else { return };
        let text = CallRefusal::NoTun.text();
        let result = ResultCode::with_error(call_result::GENERAL_ERROR, error_code::TRY_ANOTHER, text);
        let end = SessionEndCause {
            terminate_cause: terminate_cause::SERVICE_UNAVAILABLE,
            reason: reason::of(Why::CallRefused, text),
        };
        self.shard.shared.metrics.count(Counter::CallsRefused);
        self.clear_call(Cdn::new(result), end, core.name());
    }

    fn clear_call(&mut self, cdn: Cdn, mut end: SessionEndCause, user: &[u8]) {
        self.wake_at(None);
        self.switched = None;
        end.reason = reason::with_user(end.reason, user);
        self.request(SessionRequest::End { cdn, end });
    }

    /// Handles a frame that the packet thread could not forward, or its copy of a Terminate-Request.
    pub(super) fn on_switched_frame(&mut self, frame: Vec<u8>) {
        match &mut self.switched {
            Some(passed) if passed.search.is_none() && is_terminate_request(&frame) => {
                passed.has_hung_up = true;
                let ending = SessionRequest::Ending(terminate_cause::USER_REQUEST.into());
                self.request(ending);
            }
            _ => self.run_switching(|core, _| core.handle_frame(frame)),
        }
    }
}

/// Returns the grant of a session that a `[[forward]]` switches. No RADIUS server has accepted it, so its
/// accounting goes to the servers that would have been asked.
fn default_grant(config: &Config, lac: &str, user: &[u8]) -> Grant {
    let group = config.radius_groups(lac, user).first();
    let identity = Identity { server_group: group.cloned().unwrap_or_default(), ..Identity::default() };
    Grant { identity, ..Grant::default() }
}
