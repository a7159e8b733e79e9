//! Restores a session's state machine (its core) from its row in the session table: when it is new, after a
//! panic or a rejected change, after a restart, and after a failover.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::Refusal;
use holdfast_cluster::limits::MEMBERS_MAX;
use holdfast_cluster::records::SessionRow;
use holdfast_lns::reason::SessionEndCause;
use holdfast_lns::rows::session_kind::{self, SessionKind};
use holdfast_lns::session::Session;
use holdfast_lns::terminate_cause;
use holdfast_lns::tunnel::{RefusedSessionChange, SessionRequest};
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::message::Proxy;
use holdfast_table::messages::TunnelCommand;

use super::SessionEngine;
use crate::engine::login::authorization;
use crate::engine::panic_recovery::catch_panic;
use crate::engine::sites;

/// A session without a core repeats its request to the tunnel after this long.
const RETRY: Duration = Duration::from_secs(1);

/// How many consecutive rejections by the table a session that is not open may get before it is cleared.
/// Each call for the last addresses of a pool can lose once to every other member, and more often by chance.
const REFUSALS_MAX: u32 = 2 * MEMBERS_MAX as u32;

impl SessionEngine {
    pub(super) fn on_restarted(&mut self) {
        (self.core, self.login, self.switched) = (None, None, None);
        match is_planted(Bug::PanicNotRecovered) {
            true => self.wake_at(None),
            false => self.ask_for_row(),
        }
    }

    /// Asks the tunnel for the row. The tunnel ignores the request until the table has accepted or rejected all earlier
    /// changes of this session. A session that keeps panicking is cleared instead.
    pub(super) fn ask_for_row(&self) {
        self.ask_tunnel(match self.given_up {
            true => TunnelCommand::GiveUpSession(self.id),
            false => TunnelCommand::BearSession(self.id),
        });
    }

    /// Sends a command to the tunnel and sets a retry timer. The command can be lost if the table's queue is
    /// full or the tunnel is being restored.
    fn ask_tunnel(&self, command: TunnelCommand) {
        self.wake_at(Some(self.shard.now().monotonic + RETRY));
        self.send_to_tunnel(command);
    }

    /// Restarts the session after the table has rejected a change. An open session continues without the
    /// change. Any other session renegotiates, and may get another address.
    pub(super) fn on_refused(&mut self, refused: RefusedSessionChange) {
        // Without a row, the call is being cleared.
        let Some(row) = refused.row else { return };
        if matches!(refused.refusal, Refusal::Address { .. }) {
            authorization::address_refused(&self.shard.shared, self.ids());
        }
        self.refusals += u32::from(!row.is_open());
        self.restarting = true;
        self.restore(row, None, false);
    }

    pub(super) fn restore(&mut self, row: Arc<SessionRow>, proxy: Option<&Proxy>, is_new: bool) {
        self.has_expired = false;
        self.login = None;
        if row.ppp.is_none() && self.shard.shared.directory.unverified().contains(self.ids()) {
            // The call logs in again through no fault of the CPE.
            authorization::release(&self.shard.shared, self.ids());
        }
        self.shard.accepted_logins.borrow_mut().follow(self.ids(), &row);
        if self.refusals >= REFUSALS_MAX {
            let user = self.core.take().map(|core| core.name().to_vec());
            return self.ask_tunnel(TunnelCommand::ClearRefused(self.id, user.unwrap_or_default()));
        }
        let shared = self.shard.shared.clone();
        let (Some(tunnel), Some(session)) =
            (shared.directory.tunnel(self.tunnel), shared.directory.session(self.tunnel, self.id))
        else {
            // The session has left the table, and this actor is about to be stopped.
            return;
        };
        // A session that this actor has begun to switch sends no PPP frames, and its timer would not ask for the row.
        if let Some(from) = self.waits_for_former_owner(&row).filter(|_| !is_new && self.switched.is_none()) {
            // Without a core, the timer asks for the row again.
            self.core = None;
            return self.wake_at(Some(from));
        }
        if std::mem::take(&mut self.restarting) {
            self.request(SessionRequest::BegunAnew);
        }
        // A peer that chooses the CHAP challenge can replay a recorded login, here or at the next LNS.
        let proxy = proxy.filter(|_| tunnel.is_identified(&self.shard.shared.config.load()));
        if session_kind::may_be_switched(&row) && self.restore_switching(&row, proxy) {
            return;
        }
        // A request for sequence numbers may have been lost with an earlier core.
        session.shared.sequence.ask_again();
        // Data sequence numbers are reserved in blocks, and a failover skips the rest of the previous node's
        // block. Reserve the next block before a packet needs it.
        let needs_numbers = session.shared.sequence.is_used_up() && row.sequencing_required;
        self.shared = Some(session.shared);
        let overhead = session.encapsulation.overhead(&tunnel.peer, row.sequencing_required);
        self.path = Some((tunnel.shared, overhead));
        self.start_core(row, proxy, needs_numbers);
    }

    pub(super) fn link_config(&self, row: &SessionRow) -> Arc<holdfast_ppp::LinkConfig> {
        let (shared, config) = (&self.shard.shared, self.shard.shared.config.load());
        match SessionKind::of(row) {
            SessionKind::Site(site) => Arc::new(sites::link_config(&config, &site.name)),
            SessionKind::Terminated | SessionKind::Switched(_) | SessionKind::Ethernet => {
                let lac = shared.directory.read_tunnel(self.tunnel, |facts| facts.lac(&config)).flatten();
                shared.link_config(lac.map_or("", |lac| &lac.name))
            }
        }
    }

    fn start_core(&mut self, row: Arc<SessionRow>, proxy: Option<&Proxy>, needs_numbers: bool) {
        let shared = &self.shard.shared;
        self.config.update(shared);
        let config = self.link_config(&row);
        let ending = self.interrupted_quota_reason(&row);
        if let Some(reason) = ending.clone() {
            // The tunnel keeps the first reason, and the new core announces a plain session timeout.
            self.request(SessionRequest::Ending(SessionEndCause {
                terminate_cause: terminate_cause::SESSION_TIMEOUT,
                reason,
            }));
        }
        let (now, seed) = (self.shard.now(), self.shard.seed());
        let Some(mut core) = catch_panic(|| Box::new(Session::restore(now, config, row, proxy, seed))) else {
            return self.on_panic();
        };
        ending.into_iter().for_each(|reason| core.give_reason(reason));
        core.serve_as(shared.subscribers.duid);
        self.core = Some(core);
        self.run(|core, now| {
            if needs_numbers {
                core.reserve_sequence(now);
            }
        });
    }

    /// Returns the time until which a PPP negotiation that a failover interrupted must not restart. Until
    /// then, the former owner may still send frames that would disturb it.
    fn waits_for_former_owner(&self, row: &SessionRow) -> Option<Duration> {
        let taken = *self.shard.taken_at.borrow().get(&self.tunnel.group())?;
        let timers = self.shard.shared.cluster.as_ref().map(|cluster| cluster.timers());
        let from = taken.monotonic + timers.unwrap_or_default().former_owner();
        let waits = session_kind::is_connecting(row)
            && row.created_ms <= taken.table_ms
            && self.shard.now().monotonic < from;
        waits.then_some(from)
    }
}
