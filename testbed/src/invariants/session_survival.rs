//! Invariant: an established session ends only on request, at its quota, or with its tunnel. A tunnel times out only if
//! every copy of a message has met a physical obstacle, and no message needs more than two copies that meet none.
//! A lost quorum is no obstacle while the LAC reaches a node that can ride through.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_cluster::records::{TunnelRow, TunnelState};
use holdfast_cluster::{Effect, Epoch};
use holdfast_protocol::{Group, SessionId, TunnelId};

use super::Invariant;
use super::quotas::QuotaUse;
use super::retransmissions::{ROUND_TRIP, Retransmissions, Unanswered};
use crate::sim::{CallNumber, Excuse, LossReason, ObservedEvent, Peer, Scope, World, remote_lns};

/// An actor's restart or a handover may swallow this many copies of a message.
const SWALLOWED_MAX: usize = 1;
/// A node begins to ride through within this time after a message's first copy.
const RIDE_THROUGH_DELAY: Duration = Duration::from_secs(6);

#[derive(Debug, Default)]
pub(super) struct SessionSurvivalInvariant {
    copies: Retransmissions,
    quotas: QuotaUse,
    /// The tunnels that the cluster has closed.
    closed: BTreeSet<TunnelId>,
    /// The dialled tunnels that were closed before their peer could answer.
    unreached: BTreeMap<TunnelId, Excuse>,
    /// When each group has changed its owner.
    moves: BTreeMap<Group, BTreeMap<Epoch, Duration>>,
    /// The sites whose link has been given up with an excuse, which the other end may notice later.
    lost_sites: BTreeMap<usize, Option<Duration>>,
    /// The sessions of sites that the table has stored as open.
    opened_sites: BTreeSet<(TunnelId, SessionId)>,
    /// The session in which each site has last sent a frame.
    site_sessions: BTreeMap<String, (TunnelId, SessionId)>,
    /// Calls that may end, because of a Disconnect-Request or the loss of their next LNS.
    may_end: BTreeSet<CallNumber>,
    /// The calls whose last Configure-Ack may have overtaken a Configure-Request, and when it arrived.
    opened_out_of_order: BTreeMap<CallNumber, Duration>,
}

impl Invariant for SessionSurvivalInvariant {
    const NAME: &'static str = "session-survival";

    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        self.copies.track(world.now(), event);
        self.quotas.check(world, event)?;
        self.track_sites(event);
        match event {
            ObservedEvent::PeerSent { peer, local, .. } => {
                let moved = self.copies_at_moves(world, *peer, *local);
                self.check_copies(world, *peer, *local, SWALLOWED_MAX.max(moved))?;
                if moved > SWALLOWED_MAX {
                    world.obstacles.count(Excuse::OwnerChanged);
                }
            }
            ObservedEvent::PeerTimedOut { peer, local } => {
                let has_met_move = self.copies_at_moves(world, *peer, *local) > 0;
                self.check_copies(world, *peer, *local, usize::from(has_met_move))?;
                if has_met_move {
                    world.obstacles.count(Excuse::OwnerChanged);
                }
                self.check_ride_through(world, *peer, *local)?;
                self.accept_loss(world, *peer);
            }
            ObservedEvent::Effect { effect: Effect::TunnelChanged { tunnel, row }, .. } => {
                self.track_row(world, *tunnel, row)
            }
            ObservedEvent::Effect { effect: Effect::GroupTaken { group, epoch, .. }, .. } => {
                self.moves.entry(*group).or_default().entry(*epoch).or_insert(world.now());
            }
            ObservedEvent::EchoesLost { line } => {
                if let Some(excuse) = excuse_of_echoes(world, *line) {
                    world.obstacles.count(excuse);
                    self.accept_loss(world, Peer::Remote(*line));
                }
            }
            ObservedEvent::DisconnectRequested { serial } => _ = self.may_end.insert(*serial),
            ObservedEvent::ClientUp { lac, serial, .. } if is_reordering(world, Peer::Lac(*lac)) => {
                self.opened_out_of_order.insert(*serial, world.now());
            }
            // RFC 1661 §4.1 makes the client renegotiate when the overtaken request arrives.
            ObservedEvent::ClientDown { serial, loss: LossReason::Renegotiated, .. }
                if self
                    .opened_out_of_order
                    .get(serial)
                    .is_some_and(|at| world.now() <= *at + longest_trip(world)) =>
            {
                world.obstacles.count(Excuse::Reordered)
            }
            ObservedEvent::ClientDown { lac, serial, loss } if !self.is_allowed(*serial, loss) => {
                return Err(format!("call {serial} of LAC {lac} is lost: {loss:?}"));
            }
            ObservedEvent::SiteDown { line, loss: LossReason::Renegotiated } if self.is_opening(*line) => {}
            ObservedEvent::SiteDown { line, loss } => {
                // One loss can be reported for several layers at once.
                let noticed = self.lost_sites.get_mut(line).map(|at| *at.get_or_insert(world.now()));
                if noticed != Some(world.now()) {
                    return Err(format!("site-to-site tunnel {line} is lost: {loss:?}"));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl SessionSurvivalInvariant {
    fn is_allowed(&self, call: CallNumber, loss: &LossReason) -> bool {
        match loss {
            // A timeout has been checked with its tunnel.
            LossReason::Intended | LossReason::TimedOut => true,
            LossReason::Terminated | LossReason::Cleared(_) => {
                self.may_end.contains(&call) || self.quotas.is_used_up(call)
            }
            LossReason::Renegotiated | LossReason::Closed(_) => false,
        }
    }

    fn track_sites(&mut self, event: &ObservedEvent) {
        match event {
            ObservedEvent::Frame { tunnel, session, row, .. } => {
                self.site_sessions
                    .extend(row.site.as_ref().map(|site| (site.name.clone(), (*tunnel, *session))));
            }
            ObservedEvent::Effect {
                effect: Effect::SessionChanged { tunnel, session, row, after_open: true, .. },
                ..
            } if row.site.is_some() => _ = self.opened_sites.insert((*tunnel, *session)),
            _ => {}
        }
    }

    /// Whether a site's link has not yet opened at this end. The peer's end opens first, for example while its last
    /// Configure-Ack is lost, but the link carries no traffic until both are open.
    fn is_opening(&self, line: usize) -> bool {
        self.site_sessions.get(&format!("line{line}")).is_some_and(|call| !self.opened_sites.contains(call))
    }

    fn track_row(&mut self, world: &World, tunnel: TunnelId, row: &TunnelRow) {
        if matches!(row.state(), TunnelState::Closing | TunnelState::Closed)
            && self.closed.insert(tunnel)
            && let Some(peer) = row.peer.as_ref().and_then(|peer| world.peer_at(peer.to_std()?))
        {
            self.unreached
                .extend(self.copies.excuse_of_dial(world, peer, tunnel).map(|excuse| (tunnel, excuse)));
            if let Some(excuse) = self.copies.excuse_of_node(world, peer, tunnel) {
                world.obstacles.count(excuse);
                self.accept_loss(world, peer);
            }
        }
    }

    fn accept_loss(&mut self, world: &World, peer: Peer) {
        match peer {
            Peer::Remote(line) if world.remote_lnss()[line].is_site_peer() => {
                _ = self.lost_sites.insert(line, None)
            }
            Peer::Remote(_) => self.may_end.extend(world.lacs()[0].calls()),
            Peer::Lac(_) => {}
        }
    }

    /// Fails if more than `allowed` copies of the peer's message have gone unanswered without an excuse.
    fn check_copies(&self, world: &World, peer: Peer, local: TunnelId, allowed: usize) -> Result<(), String> {
        let Some(message @ Unanswered { tunnel, ns, sent }) = self.copies.of_peer(peer, local) else {
            return Ok(());
        };
        let given_up = tunnel
            .filter(|id| self.closed.contains(id))
            .and_then(|id| self.copies.excuse_of_node(world, peer, id).or(self.unreached.get(&id).copied()));
        let excuses =
            Vec::from_iter(message.excuses(world, peer).into_iter().map(|excuse| excuse.or(given_up)));
        if excuses.iter().filter(|excuse| excuse.is_none()).count() > allowed {
            return Err(format!(
                "{peer:?} gets no answer to Ns {ns} in tunnel {tunnel:?}; the copies at {sent:.3?} have met {excuses:?}"
            ));
        }
        excuses.last().copied().flatten().into_iter().for_each(|excuse| world.obstacles.count(excuse));
        Ok(())
    }

    /// Counts the copies that met no other obstacle, but that an owner was handling when the tunnel moved. The daemon's
    /// graceful handover would pass such a copy on, but the simulation forces every move.
    fn copies_at_moves(&self, world: &World, peer: Peer, local: TunnelId) -> usize {
        let Some(message) = self.copies.of_peer(peer, local) else { return 0 };
        let Some(moves) = message.tunnel.and_then(|id| self.moves.get(&id.group())) else { return 0 };
        let excuses = message.excuses(world, peer);
        // The copies before a skip have arrived too.
        if excuses.contains(&Some(Excuse::SurvivorGone)) {
            return 0;
        }
        let round_trip = world.scaled(ROUND_TRIP);
        let meets_move = |sent: Duration| moves.values().any(|at| (sent..sent + round_trip).contains(at));
        message
            .sent
            .iter()
            .zip(excuses)
            .filter(|(sent, excuse)| excuse.is_none() && meets_move(**sent))
            .count()
    }

    fn check_ride_through(&self, world: &World, peer: Peer, local: TunnelId) -> Result<(), String> {
        let is_protected =
            |message: &&Unanswered| message.tunnel.is_some_and(|tunnel| world.protects(tunnel));
        let Some(Unanswered { sent, .. }) = self.copies.of_peer(peer, local).filter(is_protected) else {
            return Ok(());
        };
        let since = sent[0] + RIDE_THROUGH_DELAY;
        match world.obstacles.find(&[Scope::Control(peer)], since..world.now()) {
            Some(Excuse::NoPath) => Ok(()),
            _ => Err(format!(
                "{peer:?} gave up a tunnel that ride-through must keep alive; it sent copies at {sent:.3?}"
            )),
        }
    }
}

/// Whether the path has swapped two frames that may still be on their way.
fn is_reordering(world: &World, peer: Peer) -> bool {
    let period = world.now().saturating_sub(longest_trip(world))..world.now();
    world.obstacles.has(Scope::Data(peer), Excuse::Reordered, period)
}

/// The longest time from a node to a LAC, which is that of a reordered packet.
fn longest_trip(world: &World) -> Duration {
    world.setup.outside.most * 2
}

/// Echoes are not retransmitted, so short obstacles are enough to lose them all.
fn excuse_of_echoes(world: &World, line: usize) -> Option<Excuse> {
    let mut path = vec![Scope::Data(Peer::Remote(line)), Scope::Cluster];
    path.extend((!world.remote_lnss()[line].is_site_peer()).then_some(Scope::Data(Peer::Lac(0))));
    let sent = (1..=remote_lns::ECHO_FAILURES)
        .map(|ago| world.now().saturating_sub(remote_lns::ECHO_INTERVAL * ago));
    sent.map(|at| world.obstacles.find(&path, at..at + ROUND_TRIP)).min()?
}
