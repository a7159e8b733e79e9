//! The search for an LNS that accepts a tunnel-switched session: which addresses are tried in which order,
//! and which get a second attempt.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use holdfast_cluster::records::{Reason, TunnelState, Why};
use holdfast_lns::reason;
use holdfast_lns::switching::next_lns_attempts::LnsSelection;
use holdfast_protocol::TunnelId;

use crate::engine::dialler::{self, DialOutcome, TargetLns};
use crate::engine::{ControlPlaneState, ShardContext};

const LOOP_DETAIL: &str = "switching loop: the next LNS is this LNS, or the LAC that the call came from";

/// The state of the search between attempts.
#[derive(Debug)]
pub(super) struct NextLnsSearch {
    /// The tunnel of the inbound call.
    from: TunnelId,
    /// Every address that was tried or is queued, as a target.
    listed: Vec<TargetLns>,
    /// DNS names that were queued a second time, to be resolved again.
    names_repeated: Vec<TargetLns>,
    /// Addresses that were queued a second time, for a new tunnel.
    addresses_repeated: Vec<TargetLns>,
    /// The tunnel of the current attempt, and whether it was already established when the attempt began.
    attempt: Option<(TunnelId, bool)>,
    /// Why the last attempt failed.
    failure: Option<Reason>,
}

impl NextLnsSearch {
    /// Returns the search, and its targets in order. Cached DNS names are replaced by their addresses; other names are
    /// resolved in their turn.
    pub(super) fn begin(
        shard: &ShardContext,
        from: TunnelId,
        targets: Vec<TargetLns>,
    ) -> (Self, VecDeque<TargetLns>) {
        let mut search = Self {
            from,
            listed: Vec::new(),
            names_repeated: Vec::new(),
            addresses_repeated: Vec::new(),
            attempt: None,
            failure: None,
        };
        let mut queue = Vec::new();
        for target in targets {
            let resolved = dialler::resolve(shard, &target.endpoint);
            match resolved.addresses.is_empty() && target.address.is_none() {
                true => queue.push(target),
                false => queue.extend(search.list(&shard.shared, &target, &resolved.addresses)),
            }
        }
        (search, in_order(shard, queue).into())
    }

    /// Returns a tunnel to the current target. If there is none, makes `core` wait or move to the next
    /// target.
    pub(super) fn find_tunnel(
        &mut self,
        shard: &ShardContext,
        core: &mut LnsSelection<TargetLns>,
    ) -> Option<TunnelId> {
        let (target, now) = (core.target()?.clone(), shard.now().monotonic);
        self.attempt = None;
        match dialler::dial(shard, &target) {
            DialOutcome::Tunnel(tunnel) => {
                self.attempt = Some((tunnel, is_established(&shard.shared, tunnel)));
                core.handle_tunnel(now, Some(tunnel));
                return Some(tunnel);
            }
            DialOutcome::Opening => core.handle_tunnel(now, None),
            DialOutcome::Refused(reason) => core.handle_unusable(reason),
            DialOutcome::Unresolved => self.resolve(shard, core, &target),
        }
        None
    }

    fn resolve(&mut self, shard: &ShardContext, core: &mut LnsSelection<TargetLns>, target: &TargetLns) {
        let resolved = dialler::resolve(shard, &target.endpoint);
        if resolved.is_pending {
            return core.handle_tunnel(shard.now().monotonic, None);
        }
        match resolved.error.filter(|_| resolved.addresses.is_empty()) {
            Some(error) => core.handle_unusable(reason::of(Why::OnwardSilent, error)),
            None => {
                let new = self.list(&shard.shared, target, &resolved.addresses);
                core.replace_target(in_order(shard, new));
            }
        }
    }

    /// Targets for those addresses that are new to this search and lead to no loop.
    fn list(
        &mut self,
        shared: &ControlPlaneState,
        target: &TargetLns,
        addresses: &[SocketAddr],
    ) -> Vec<TargetLns> {
        let first = self.listed.len();
        for address in addresses {
            if self.is_loop(shared, *address) {
                self.failure.get_or_insert_with(|| reason::of(Why::OnwardSilent, LOOP_DETAIL));
            } else {
                target.list_at(*address, &mut self.listed);
            }
        }
        self.listed[first..].to_vec()
    }

    fn is_loop(&self, shared: &ControlPlaneState, address: SocketAddr) -> bool {
        let lac = shared.directory.tunnel(self.from);
        lac.is_some_and(|lac| lac.peer.ip() == address.ip() || lac.local == Some(address))
            || dialler::own_addresses(&shared.config.load()).any(|own| own == address.ip())
    }

    /// Records that the target has accepted or refused the call, which proves that its tunnel works.
    pub(super) fn note_answer(&self, shared: &ControlPlaneState, target: &TargetLns, tunnel: TunnelId) {
        if let Some(destination) = target.destination() {
            dialler::endpoints(shared).note_answer(tunnel, &destination);
        }
    }

    /// Records that `target` has not accepted the call, and queues a second attempt after the other targets where one
    /// may help.
    pub(super) fn record_failure(
        &mut self,
        shared: &ControlPlaneState,
        core: &mut LnsSelection<TargetLns>,
        target: &TargetLns,
        (reason, is_silent): (&Reason, bool),
    ) {
        let (now, attempt) = (shared.now().monotonic, self.attempt.take());
        self.failure = Some(failure(target, reason));
        let Some(address) = target.address else { return };
        if let Some((tunnel, _)) = attempt.filter(|_| !reason.cdn.is_empty()) {
            // The LNS works, and has refused this one call.
            return self.note_answer(shared, target, tunnel);
        }
        if is_silent {
            dialler::endpoints(shared).note_silent(now, address);
        }
        if let Some(host) = target.endpoint.host() {
            dialler::endpoints(shared).names.expire(host);
            repeat_once(&mut self.names_repeated, core, target.with_address(None));
        }
        // An LNS that has restarted has forgotten its tunnels, and accepts a new one.
        if attempt.is_some_and(|(tunnel, was_established)| was_established && is_lost(shared, now, tunnel)) {
            repeat_once(&mut self.addresses_repeated, core, target.clone());
        }
    }

    /// Why no LNS has accepted the session.
    pub(super) fn into_failure(self) -> Reason {
        self.failure.unwrap_or_else(|| reason::of(Why::OnwardSilent, ""))
    }
}

fn in_order(shard: &ShardContext, mut targets: Vec<TargetLns>) -> Vec<TargetLns> {
    let key = |target: &TargetLns| (target.priority, target.address);
    dialler::endpoints(&shard.shared).sort(shard.now().monotonic, &mut targets, key);
    targets
}

fn repeat_once(repeated: &mut Vec<TargetLns>, core: &mut LnsSelection<TargetLns>, target: TargetLns) {
    if !repeated.iter().any(|known| known.is_same_tunnel(&target)) {
        repeated.push(target.clone());
        core.add_target(target);
    }
}

fn is_established(shared: &ControlPlaneState, tunnel: TunnelId) -> bool {
    let facts = shared.directory.tunnel(tunnel);
    facts.is_some_and(|facts| facts.state == TunnelState::Established)
}

fn is_lost(shared: &ControlPlaneState, now: Duration, tunnel: TunnelId) -> bool {
    !is_established(shared, tunnel) || dialler::endpoints(shared).is_stalled(now, tunnel)
}

/// Builds a failure reason that names the LNS and includes its CDN for the LAC.
fn failure(target: &TargetLns, reason: &Reason) -> Reason {
    let refused = if reason.cdn.is_empty() { "" } else { "the LNS refused the call: " };
    let detail = [format!("{target}: {refused}").as_bytes(), &reason.detail].concat();
    Reason { cdn: reason.cdn.clone(), ..reason::of(Why::OnwardSilent, detail) }
}
