//! Invariant: an established session is lost only if its LAC timed out or a disconnect was requested, and a
//! LAC times out only during a fault. Quorum loss does not justify a timeout while the LAC reaches a node
//! that can keep acknowledging without a quorum (ride-through).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use holdfast_cluster::Effect;
use holdfast_cluster::records::{TunnelRow, TunnelState};
use holdfast_io::inbound::SETUP_MESSAGE_MAX_AGE;
use holdfast_protocol::TunnelId;

use super::Invariant;
use crate::sim::{CallNumber, LossReason, ObservedEvent, World, remote_lns};

/// How long a LAC retransmits before it gives up: 1, 2, 4, 8, 8 and 8 s.
const RETRANSMIT_CYCLE: Duration = Duration::from_secs(31);
/// A LAC retransmits at least every 8 s, so it must get a reply during a fault-free period of this length.
const FAULT_FREE_TIME: Duration = Duration::from_secs(10);
/// The required fault-free period on a lossy network.
const FAULT_FREE_TIME_LOSSY: Duration = Duration::from_secs(26);
/// The longest HELLO interval of any node, LAC or remote LNS.
const LONGEST_HELLO: Duration = Duration::from_secs(20);
/// Maximum round-trip time of an echo.
const ROUND_TRIP: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct SessionSurvivalInvariant {
    /// For each peer, when one side last gave up a tunnel or link legitimately. The other side detects that
    /// later.
    given_up: BTreeMap<usize, Duration>,
    /// Calls for which a Disconnect request was sent.
    disconnected: BTreeSet<CallNumber>,
    /// When a node without a quorum last acknowledged and discarded a control message.
    discarded_at: Option<Duration>,
    /// The peers that wait for a skip of discarded messages, and when a panic last made the tunnel's actor forget the
    /// copies that it had counted.
    skip_interrupted_at: BTreeMap<usize, Duration>,
    delayed_requests: DelayedRequests,
}

/// After a short pause, a node still delivers its queued PPP setup frames. If the call has opened through another
/// node meanwhile, such an LCP Configure-Request starts a renegotiation (RFC 1661 §4.1).
#[derive(Debug, Default)]
struct DelayedRequests {
    opened_at: BTreeMap<CallNumber, Duration>,
    /// The calls that opened during a short pause, and when that pause ended.
    released_at: BTreeMap<CallNumber, Duration>,
}

impl DelayedRequests {
    fn track(&mut self, now: Duration, event: &ObservedEvent) {
        match event {
            ObservedEvent::ClientUp { serial, .. } => _ = self.opened_at.insert(*serial, now),
            ObservedEvent::Resumed { paused_at } if now < *paused_at + SETUP_MESSAGE_MAX_AGE => {
                let opened = self.opened_at.iter().filter(|(_, at)| *at >= paused_at);
                self.released_at.extend(opened.map(|(call, _)| (*call, now)));
            }
            _ => {}
        }
    }

    fn may_reach(&self, now: Duration, call: CallNumber) -> bool {
        self.released_at.get(&call).is_some_and(|at| now < *at + ROUND_TRIP)
    }
}

impl SessionSurvivalInvariant {
    fn may_give_up(&self, world: &World) -> bool {
        // A node skips the Ns gap of discarded messages only after three copies of the next message, and a
        // fault may have left the peer fewer retransmissions.
        let needs_skip =
            self.discarded_at.is_some_and(|at| world.now() < at + LONGEST_HELLO + 2 * RETRANSMIT_CYCLE);
        let enough = match () {
            () if needs_skip => RETRANSMIT_CYCLE,
            () if world.is_lossy() => FAULT_FREE_TIME_LOSSY,
            () => FAULT_FREE_TIME,
        };
        world.longest_calm(RETRANSMIT_CYCLE) < enough
    }

    /// A skip needs three of the peer's six copies of a message, and a restarted actor may get fewer.
    fn was_skip_interrupted(&self, world: &World, peer: usize) -> bool {
        let interrupted_at = self.skip_interrupted_at.get(&peer);
        interrupted_at.is_some_and(|at| world.now() < *at + RETRANSMIT_CYCLE)
    }

    fn note_given_up(&mut self, peer: usize, at: Duration) {
        let latest = self.given_up.entry(peer).or_default();
        *latest = at.max(*latest);
    }
}

impl Invariant for SessionSurvivalInvariant {
    const NAME: &'static str = "session-survival";

    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        self.delayed_requests.track(world.now(), event);
        let is_excused = |lac: &usize| {
            let given_up = self.given_up.get(lac);
            given_up.is_some_and(|at| may_be_unnoticed(*at, world))
        };
        match event {
            ObservedEvent::TunnelPanicked { tunnel } => {
                let peer = peer_awaiting_skip(world, *tunnel);
                self.skip_interrupted_at.extend(peer.map(|peer| (peer, world.now())));
                Ok(())
            }
            ObservedEvent::TunnelLost { lac, loss, .. } | ObservedEvent::ClientDown { lac, loss, .. }
                if *loss == LossReason::TimedOut && self.was_skip_interrupted(world, *lac) =>
            {
                Ok(())
            }
            ObservedEvent::Effect { effect: Effect::TunnelChanged { row, .. }, .. }
                if row.state() != TunnelState::Established && self.may_give_up(world) =>
            {
                lac_of(row).into_iter().for_each(|lac| self.note_given_up(lac, world.now()));
                Ok(())
            }
            ObservedEvent::EchoesLost { line } if each_echo_met_a_fault(world) => {
                self.note_given_up(remote_lns_index(*line), world.now());
                Ok(())
            }
            // The remote LNS keeps acknowledging for a while, so the cluster detects the loss that much
            // later.
            ObservedEvent::RemoteTimedOut { line }
                if self.may_give_up(world) || self.was_skip_interrupted(world, remote_lns_index(*line)) =>
            {
                self.note_given_up(remote_lns_index(*line), world.now() + remote_lns::CLOSED_TUNNEL_LINGER);
                Ok(())
            }
            ObservedEvent::TunnelLost { lac, loss: LossReason::TimedOut, .. }
                if world.lacs()[*lac].tunnel().is_some_and(|tunnel| world.protects(tunnel)) =>
            {
                Err(format!("LAC {lac} gave up a tunnel that ride-through must keep alive"))
            }
            ObservedEvent::RideThroughReply { .. } => {
                self.discarded_at = Some(world.now());
                // A partitioned minority keeps answering for a tunnel that the majority has given up.
                for at in self.given_up.values_mut().filter(|at| may_be_unnoticed(**at, world)) {
                    *at = world.now().max(*at);
                }
                Ok(())
            }
            ObservedEvent::DisconnectRequested { serial } => {
                self.disconnected.insert(*serial);
                Ok(())
            }
            ObservedEvent::ClientDown { lac, serial, loss } => match loss {
                LossReason::Terminated | LossReason::Cleared(_) if self.disconnected.contains(serial) => {
                    Ok(())
                }
                LossReason::Intended => Ok(()),
                LossReason::Renegotiated if self.delayed_requests.may_reach(world.now(), *serial) => Ok(()),
                LossReason::TimedOut if self.may_give_up(world) || is_excused(lac) => Ok(()),
                // A switched session ends when its call to the next LNS is lost.
                LossReason::Cleared(_)
                    if world.next_lns(*lac).is_some_and(|next| {
                        self.may_give_up(world) || is_excused(&remote_lns_index(next.line))
                    }) =>
                {
                    Ok(())
                }
                _ => Err(format!("call {serial} of LAC {lac} is lost: {loss:?}")),
            },
            // Either end may have given up first.
            ObservedEvent::SiteDown { line, loss }
                if !self.may_give_up(world) && !is_excused(&remote_lns_index(*line)) =>
            {
                Err(format!("site-to-site tunnel {line} is lost: {loss:?}"))
            }
            ObservedEvent::TunnelLost { lac, loss: LossReason::TimedOut, .. }
                if !self.may_give_up(world) && !is_excused(lac) =>
            {
                Err(format!("LAC {lac} got no answer for {RETRANSMIT_CYCLE:?}, although no fault was active"))
            }
            _ => Ok(()),
        }
    }
}

/// Returns the peer that is retransmitting into a tunnel that has had messages discarded, while the cluster is working.
fn peer_awaiting_skip(world: &World, tunnel: TunnelId) -> Option<usize> {
    if !world.discarded().contains(&tunnel) || !world.is_calm() {
        return None;
    }
    let is_overdue = |since| since + ROUND_TRIP < world.now();
    let mut lacs = world.lacs().iter();
    let lac =
        lacs.position(|lac| lac.tunnel() == Some(tunnel) && lac.waiting_since().is_some_and(is_overdue));
    let remote = world.remote_lnss().iter().find(|lns| lns.is_waiting_in(tunnel));
    lac.or(remote.map(|lns| remote_lns_index(lns.line)))
}

/// An idle peer notices that its tunnel was given up only when its next HELLO gets no answer.
fn may_be_unnoticed(given_up_at: Duration, world: &World) -> bool {
    given_up_at + LONGEST_HELLO + RETRANSMIT_CYCLE + ROUND_TRIP > world.now()
}

/// Returns the index of a tunnel's LAC, which is the last octet of its address.
fn lac_of(row: &TunnelRow) -> Option<usize> {
    match row.peer.as_ref()?.to_std()?.ip() {
        IpAddr::V4(address) => Some(address.octets()[3].into()),
        IpAddr::V6(_) => None,
    }
}

/// Returns the peer index of a site's remote LNS. As for LACs, it is the last octet of the address.
fn remote_lns_index(line: usize) -> usize {
    match remote_lns::address(line).ip() {
        IpAddr::V4(address) => address.octets()[3].into(),
        IpAddr::V6(_) => line,
    }
}

/// Whether each recent echo coincided with a fault. Echoes are not retransmitted, so short faults are enough
/// to lose them all.
fn each_echo_met_a_fault(world: &World) -> bool {
    let mut sent = (1..=remote_lns::ECHO_FAILURES)
        .map(|ago| world.now().saturating_sub(remote_lns::ECHO_INTERVAL * ago));
    sent.all(|at| !world.was_calm(at, at + ROUND_TRIP))
}
