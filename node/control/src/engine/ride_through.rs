//! A shard's part of [ride-through](holdfast_lns::ride_through), which keeps tunnels alive while the node has
//! no quorum. The shard acknowledges and discards control messages of any tunnel without the session table's
//! thread, and pauses its own tunnels meanwhile.

use std::collections::HashMap;
use std::time::Duration;

use holdfast_cluster::Initiator;
use holdfast_cluster::records::{AuditDue, TunnelState};
use holdfast_io::InboundMessage;
use holdfast_lns::ride_through::decision::{RideThroughDecision, RideThroughMode};
use holdfast_lns::ride_through::peer_habits::PeerHabits;
use holdfast_lns::ride_through::responder::{DiscardedRange, NoAckReason, OutageAckResponder};
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::{Acknowledger, TunnelId};
use holdfast_table::indexes::directory::TunnelIndexEntry;
use holdfast_telemetry::metrics::{Counter, Limit};

use super::{ControlPlaneState, Output, ShardContext, TimerKey, l2tpv3_settings, trace_events};

/// Messages of one tunnel that are acknowledged per second. The peer retransmits the others.
pub(crate) const REPLIES_PER_SECOND_MAX: u16 = 1_000;

/// After an outage the tunnels wake up this far apart, so that their changes do not crowd out new calls.
const WAKE_SPACING: Duration = Duration::from_micros(200);

/// How often discarded messages are reported, and their tunnels woken, until they are skipped.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The shard's copy of the node's ride-through state, and the rate limit on its acknowledgements.
#[derive(Debug, Default)]
pub(super) struct QuorumLossState {
    pub(super) decision: RideThroughDecision,
    /// Set after a recent cluster outage. Each tunnel must then check that its subscribers are still there,
    /// because a CDN may have been discarded.
    pub(super) outage: Option<AuditDue>,
    /// The second since boot in which `replies` were counted.
    second: u64,
    replies: HashMap<TunnelId, u16>,
    responders: HashMap<TunnelId, (OutageAckResponder, PeerHabits)>,
    /// Whether any tunnel has yet to skip discarded messages. This copy saves a lock for each message.
    has_discarded: bool,
    report_at: Duration,
}

impl ShardContext {
    /// Whether the tunnels must neither send nor run their timers.
    pub(super) fn is_paused(&self) -> bool {
        self.ride_through.borrow().decision.mode.pauses_tunnels() && !is_planted(Bug::TunnelsNotPaused)
    }

    /// The discarded messages that a tunnel has yet to skip.
    pub(super) fn discarded(&self, tunnel: TunnelId) -> Option<DiscardedRange> {
        let discarded = &self.shared.table.published().ride_through.discarded;
        self.ride_through.borrow().has_discarded.then(|| discarded.of(&self.shared.directory, tunnel))?
    }
}

/// Updates the shard's copy, and wakes the tunnels when a pause or an outage has ended.
pub(super) fn refresh_state(shard: &ShardContext) {
    let (node, now) = (&shard.shared.table.published().ride_through, shard.now());
    let (decision, outage) = (node.decision(), node.recent_outage(now.elapsed_ms));
    let mut state = shard.ride_through.borrow_mut();
    let resumes = state.decision.mode.pauses_tunnels() && !decision.mode.pauses_tunnels();
    if resumes || (outage.is_some() && outage != state.outage) {
        wake_tunnels(shard, |_| true);
    }
    if resumes {
        state.responders = HashMap::new();
    }
    (state.decision, state.outage) = (decision, outage);
    if state.second != now.monotonic.as_secs() {
        (state.second, state.replies) = (now.monotonic.as_secs(), HashMap::new());
    }
    state.has_discarded = !node.discarded.is_empty();
    // With a lease, this node's table is current enough to tell which skips are still missing.
    if state.has_discarded && state.report_at <= now.monotonic && shard.has_lease() {
        // Quiet tunnels skip in the second round. By then the table shows when the outage began, which dates the Stops.
        let is_repeated = now.monotonic < state.report_at + REPORT_INTERVAL;
        state.report_at = now.monotonic + REPORT_INTERVAL;
        drop(state);
        wake_tunnels(shard, |tunnel| is_repeated && shard.discarded(tunnel).is_some());
        if let Some(cluster) = shard.shared.cluster.as_ref().filter(|_| shard.index == 0) {
            node.discarded
                .report(&shard.shared.directory)
                .iter()
                .for_each(|message| cluster.broadcast(message));
        }
    }
}

fn wake_tunnels(shard: &ShardContext, is_due: impl Fn(TunnelId) -> bool) {
    let (now, tunnels, restores) = (shard.now().monotonic, shard.tunnels.borrow(), shard.restores.borrow());
    let due = tunnels.iter().filter(|tunnel| !restores.is_waiting(**tunnel) && is_due(**tunnel));
    for (index, tunnel) in (0..).zip(due) {
        shard.set_timer(TimerKey::Tunnel(*tunnel), Some(now + WAKE_SPACING * index));
    }
}

/// Acknowledges a control message if this node rides through. Returns whether the message must be discarded. The packet
/// thread has already checked its source address, port and IPsec mode.
pub(super) fn acknowledge_and_discard(shard: &ShardContext, packet: &InboundMessage) -> bool {
    match packet {
        InboundMessage::Relayed { message, .. } => acknowledge_and_discard(shard, message),
        InboundMessage::Control { tunnel, datagram, .. } if is_riding(shard) => {
            TunnelId::new(*tunnel).is_some_and(|tunnel| acknowledge(shard, tunnel, datagram))
        }
        _ => false,
    }
}

/// Whether ride-through is active now. The shard's copy is a turn old, and only saves a lock in normal operation.
/// A node attracts the majority's calls again right after the decision that ends ride-through.
fn is_riding(shard: &ShardContext) -> bool {
    let now = || shard.shared.clock.since_boot();
    let is_active = |mode| matches!(mode, RideThroughMode::Riding { until } if now() < until);
    is_active(shard.ride_through.borrow().decision.mode)
        && is_active(shard.shared.table.published().ride_through.decision().mode)
        && !shard.has_lease()
}

fn acknowledge(shard: &ShardContext, tunnel: TunnelId, datagram: &[u8]) -> bool {
    let shared = &shard.shared;
    let Some(facts) =
        shared.directory.tunnel(tunnel).filter(|facts| should_keep_alive(shared, tunnel, facts))
    else {
        return false;
    };
    let mut state = shard.ride_through.borrow_mut();
    let new = || (OutageAckResponder::default(), PeerHabits::new(facts.shared.needs_exact_ns()));
    let responder = state.responders.entry(tunnel).or_insert_with(new);
    let replies = match replies(shared, responder, tunnel, &facts, datagram) {
        Ok(replies) => replies,
        Err(why) => {
            shared.metrics.add(Counter::RideThroughOutOfRange, u64::from(why == NoAckReason::OutOfRange));
            return false;
        }
    };
    let discarded = responder.0.discarded(facts.progress).filter(|_| !is_planted(Bug::DiscardsNotReported));
    let sent = state.replies.entry(tunnel).or_default();
    if *sent >= REPLIES_PER_SECOND_MAX {
        shared.metrics.hit(Limit::RideThroughReplies);
        return true;
    }
    *sent += 1;
    if let Some(range) = discarded {
        shared.table.published().ride_through.discarded.note(tunnel, facts.created_ms, range);
    }
    shared.metrics.count(Counter::RideThroughDiscarded);
    trace_events::trace_discarded(shared, tunnel, datagram);
    for datagram in replies {
        let (local, peer) = (facts.local, facts.peer);
        shard.emit(Output::Control { tunnel: Some(tunnel), local, peer, datagram });
    }
    true
}

/// Returns whether ride-through keeps this tunnel alive. A LAC's tunnel without subscribers is left to time
/// out, so that the LAC tries another LNS.
fn should_keep_alive(shared: &ControlPlaneState, tunnel: TunnelId, facts: &TunnelIndexEntry) -> bool {
    facts.state == TunnelState::Established
        && shared.directory.undecodable().of_tunnel(tunnel).is_none()
        && (facts.initiator == Initiator::Local || shared.directory.census().has_online(tunnel))
}

fn replies(
    shared: &ControlPlaneState,
    (responder, habits): &mut (OutageAckResponder, PeerHabits),
    tunnel: TunnelId,
    facts: &TunnelIndexEntry,
    datagram: &[u8],
) -> Result<Vec<Vec<u8>>, NoAckReason> {
    let mut respond = |tunnel: Acknowledger<'_>| {
        let replies = responder.respond(tunnel, facts.progress, datagram)?;
        Ok(habits.adapt(shared.clock.since_boot(), tunnel, facts.progress, datagram, replies))
    };
    match (&facts.control, TunnelId::new(facts.peer_tunnel as u16)) {
        (Some(control), _) => {
            let settings = l2tpv3_settings::settings(shared, tunnel, facts.initiator, &facts.profile)
                .unwrap_or_default();
            respond(Acknowledger::v3(tunnel, control, &settings.secrets))
        }
        (None, Some(peer)) if !facts.is_v3 => respond(Acknowledger::v2(tunnel, peer)),
        (None, _) => Err(NoAckReason::NotEligible),
    }
}
