//! What a session's actor tells support staff about a call that is not online yet.

use std::time::Duration;

use actix::{AsyncContext, Context};
use holdfast_cluster::records::Why;

use super::SessionActor;
use crate::actors::{judgement, tunnel};
use crate::lns::kind::SessionKind;
use crate::lns::reason;
use crate::lns::session::{Phase, Progress};
use crate::lns::tunnel::SessionRequest;

/// How often an open RADIUS request is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A call that ends after waiting this long for RADIUS, or for IPCP, is recorded as having failed there.
const OVERDUE: Duration = Duration::from_secs(2);

impl SessionActor {
    /// `None` while the actor restarts.
    pub(super) fn progress(&self) -> Option<Progress> {
        if let Some(switching) = &self.passed_on {
            return Some(Progress {
                phase: Phase::Switching,
                user: switching.user().to_vec(),
                problem: None,
            });
        }
        let is_at_radius = self.question.as_ref().is_some_and(|question| question.is_sent);
        Some(self.core.as_ref()?.progress(is_at_radius))
    }

    /// The row has no user name before the session is online. If an authenticated call gets stuck and the LAC clears it, the history
    /// must still have the name, so the tunnel is told in advance.
    pub(super) fn watch_ncp(ctx: &mut Context<Self>) {
        ctx.run_later(OVERDUE, |actor, _| {
            let is_there = actor
                .shard
                .sessions
                .borrow()
                .contains_key(&(actor.tunnel, actor.id));
            let core = actor
                .core
                .as_ref()
                .filter(|core| is_there && !core.row().is_open());
            let Some(core) = core.filter(|core| SessionKind::of(core.row()).has_subscriber()) else {
                return;
            };
            if core.progress(false).phase == Phase::Ncp {
                let stuck = reason::of(Why::NoAddressesAgreed, "the call ended during IPCP or IPV6CP");
                let request = SessionRequest::Refused(Some(reason::of_user(stuck, core.name())));
                actor.is_stuck_in_ncp = true;
                actor.tell_tunnel(tunnel::Ask(actor.id, request));
            }
        });
    }

    /// Watches the RADIUS request with this number until it is answered. It has been open for `waited`.
    pub(super) fn watch_radius(&mut self, ctx: &mut Context<Self>, number: u64, waited: Duration) {
        let Some(question) = self
            .question
            .as_mut()
            .filter(|question| question.number == number)
        else {
            return;
        };
        question.is_sent = true;
        if !waited.is_zero() {
            let radius = &self.shard.shared.subscribers.radius;
            let overdue = match radius.discarded(judgement::token((self.tunnel, self.id))) {
                Some(discarded) => Some(reason::of(Why::RadiusSilent, discarded.to_string())),
                None => (waited >= OVERDUE).then(|| reason::of(Why::RadiusSilent, "")),
            };
            self.run(ctx, |core, _| core.set_radius_overdue(overdue));
        }
        ctx.run_later(CHECK_INTERVAL, move |actor, ctx| {
            // A session that has ended must not set a timer again.
            if actor
                .shard
                .sessions
                .borrow()
                .contains_key(&(actor.tunnel, actor.id))
            {
                actor.watch_radius(ctx, number, waited + CHECK_INTERVAL);
            }
        });
    }
}
