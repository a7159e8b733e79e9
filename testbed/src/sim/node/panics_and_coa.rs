//! Injects actor panics, and CoA and Disconnect requests, into a simulated process.

use std::net::Ipv4Addr;
use std::sync::Arc;

use holdfast_cluster::records::SessionRow;
use holdfast_control::engine::session_commands;
use holdfast_dataplane::vrf::VrfId;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_lns::session_change::SessionSettingsChange;
use holdfast_members::remote_session_commands::{RemoteCommandOutcome, RemoteSessionCommand};
use holdfast_protocol::SessionIds;
use holdfast_table::messages::{SessionCommand, ShardInput, TunnelCommand};
use holdfast_telemetry::metrics::Counter;

use super::process::Process;
use crate::sim::facts::ObservedEvent;
use crate::sim::rng::SimRng;

/// Ticks after which an unfinished CoA or Disconnect request is sent again.
const REPEAT_TICKS: u64 = 25;

impl Process {
    /// Makes a random session's actor panic. Returns a description, or `None` if this process has no session.
    pub(crate) fn panic_a_session(&mut self, rng: &mut SimRng) -> Option<String> {
        let ids = rng.pick(&self.runtime.sessions().collect::<Vec<_>>())?;
        self.panic_session(ids);
        Some(format!("session {}/{} panics", ids.0, ids.1))
    }

    pub fn panic_session(&mut self, ids: holdfast_protocol::SessionIds) {
        self.runtime.shared.command_session(ids, SessionCommand::InjectPanic);
        self.drain();
    }

    pub fn panic_tunnel(&mut self, tunnel: holdfast_protocol::TunnelId) {
        self.runtime.shared.command_tunnel(tunnel, TunnelCommand::InjectPanic);
        self.drain();
    }

    /// Injects a random panic or request. Returns a description, or `None` if there is no session.
    pub(crate) fn inject_panic_or_coa(&mut self, rng: &mut SimRng) -> Option<String> {
        let shared = self.runtime.shared.clone();
        let own: Vec<_> = self.runtime.sessions().collect();
        self.mark_lines(rng, &own);
        let what = match rng.below(10) {
            0..3 => self.panic_a_session(rng)?,
            3..5 => {
                let (tunnel, _) = rng.pick(&own)?;
                shared.command_tunnel(tunnel, TunnelCommand::InjectPanic);
                format!("tunnel {tunnel} panics")
            }
            5 => {
                let (tunnel, _) = rng.pick(&own)?;
                shared.shard_of(tunnel).send(ShardInput::InjectPanic);
                format!("the shard of tunnel {tunnel} panics")
            }
            kind => self.inject_coa_request(rng, kind == 6)?,
        };
        self.drain();
        Some(what)
    }

    /// Marks each of this node's primary and backup lines at random as silent or as working.
    fn mark_lines(&self, rng: &mut SimRng, own: &[SessionIds]) {
        let shared = &self.runtime.shared;
        let lines = own.iter().filter(|ids| shared.directory.customer_lines().multi_line(**ids).is_some());
        for (tunnel, session) in lines {
            let silence = rng.happens(500).then_some(1);
            shared.command_tunnel(*tunnel, TunnelCommand::MarkLines(vec![*session], silence));
        }
    }

    /// The session to which the forwarding table sends the packets for an address.
    pub fn route(&self, vrf: VrfId, address: Ipv4Addr) -> Option<SessionIds> {
        self.runtime.route(vrf, address.into())
    }

    /// The session that gets the packets for an address, and whether the pools consider the address to be in use.
    pub(crate) fn use_of(&self, address: Ipv4Addr) -> (Option<SessionIds>, bool) {
        let pools = self.runtime.shared.subscribers.pools.lock().expect("not poisoned");
        (self.route(VrfId::DEFAULT, address), pools.default.claimant(address).is_some())
    }

    /// The number of CoA and Disconnect requests that this process has not answered.
    pub(crate) fn pending_coa_requests(&self) -> usize {
        self.commands.len()
    }

    /// Returns an open session that this node owns but runs no PPP state machine for, which is a bug.
    pub(crate) fn unattended_session(&self) -> Option<SessionIds> {
        let mut online = self.online().into_iter().map(|(ids, _)| ids);
        online.find(|ids| self.owns(ids.0.group()) && !self.runtime.has_core(*ids))
    }

    /// The open sessions whose PPP the cluster runs itself, sorted by ID.
    fn online(&self) -> Vec<(SessionIds, Arc<SessionRow>)> {
        let is_online =
            |row: &SessionRow| row.is_open() && matches!(SessionKind::of(row), SessionKind::Terminated);
        let mut online = self.runtime.shared.directory.select(usize::MAX, |_, facts| is_online(&facts.row));
        online.sort_by_key(|(ids, _)| *ids);
        online
    }

    /// Injects a CoA or Disconnect request for a random session of any node.
    fn inject_coa_request(&mut self, rng: &mut SimRng, disconnects: bool) -> Option<String> {
        let online = self.online();
        let (ids, row) = online.get(rng.index(online.len()))?;
        let change = SessionSettingsChange {
            rate_down: (!disconnects).then(|| 1_000_000 + rng.below(1_000_000)),
            ..SessionSettingsChange::default()
        };
        let order = RemoteSessionCommand::new(*ids, row, change, disconnects);
        if disconnects {
            self.fact(ObservedEvent::DisconnectRequested { serial: row.call_serial });
        }
        let what = format!("{} for session {ids:?}", if disconnects { "Disconnect-Request" } else { "CoA" });
        self.commands.push((self.runtime.table.replica_mut().begin_read(), order));
        Some(what)
    }

    /// Answers the requests that are done, and repeats the others.
    pub(super) fn retry_coa_requests(&mut self) {
        let (shared, is_due) = (&self.runtime.shared, self.ticks.is_multiple_of(REPEAT_TICKS));
        self.commands.retain_mut(|(read, order)| {
            if !self.runtime.table.replica().poll_read(read) {
                return true;
            }
            let outcome = session_commands::outcome(shared, order);
            match outcome {
                Some(RemoteCommandOutcome::Done) => shared.metrics.count(Counter::CoaDone),
                None if is_due => session_commands::send(shared, order),
                Some(RemoteCommandOutcome::Gone | RemoteCommandOutcome::Outdated) | None => {}
            }
            outcome.is_none()
        });
    }
}
