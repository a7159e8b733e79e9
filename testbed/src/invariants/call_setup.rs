//! Invariant: every call that meets no physical obstacle is online within five seconds. That allows for one PPP frame
//! that an actor's restart or a handover swallows. No CDN makes a LAC avoid the LNS unless the owner's disk is full.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::records::TunnelState;
use holdfast_lns::admission::redial_throttle::{LOGIN_BURST, LOGIN_INTERVAL};
use holdfast_lns::session::LIVENESS_TIMEOUT;

use super::Invariant;
use super::retransmissions::{ROUND_TRIP, Retransmissions};
use crate::sim::{CallNumber, Excuse, LossReason, ObservedEvent, Peer, Scope, World};

const SETUP_MAX: Duration = Duration::from_secs(5);
/// A call can wait this long behind a message that was lost earlier, which is the longest retransmission interval.
const BACKOFF_MAX: Duration = Duration::from_secs(17);
/// The cluster may take this long to replace a lost tunnel to the next LNS.
const NEXT_LNS_RECOVERY: Duration = Duration::from_secs(90);

#[derive(Debug, Default)]
pub(super) struct CallSetupInvariant {
    pending: BTreeMap<CallNumber, PendingCall>,
    /// The LACs that a CDN has made avoid the LNS. They are checked after the next survey.
    locked_out: Vec<usize>,
    copies: Retransmissions,
    /// When each user has its whole burst of logins again.
    rested_at: BTreeMap<u32, Duration>,
}

#[derive(Debug)]
struct PendingCall {
    lac: usize,
    user: u32,
    placed: Duration,
    /// The delay that the daemon must impose, because the line redials too often or has left a session behind.
    delay: Duration,
    /// [`SETUP_MAX`] for the longest failure timeout since the call was placed. A wait outlasts a timeout that falls.
    limit: Duration,
    /// The owner of the session that the line has left behind. The login waits for that node to end it.
    earlier_owner: Option<u64>,
    answered: Option<Duration>,
    /// A failed call is checked after the next survey.
    failure: Option<LossReason>,
}

impl Invariant for CallSetupInvariant {
    const NAME: &'static str = "call-setup";

    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        let now = world.now();
        self.copies.track(now, event);
        match event {
            &ObservedEvent::CallPlaced { lac, serial, user } => {
                let earlier_owner = owner_of_session(world, user);
                let delay = self.throttle(now, user) + LIVENESS_TIMEOUT * u32::from(earlier_owner.is_some());
                self.pending.insert(
                    serial,
                    PendingCall {
                        lac,
                        user,
                        placed: now,
                        delay,
                        limit: Duration::ZERO,
                        earlier_owner,
                        answered: None,
                        failure: None,
                    },
                );
            }
            ObservedEvent::CallAnswered { serial } => {
                _ = self.pending.entry(*serial).and_modify(|it| it.answered = Some(now))
            }
            ObservedEvent::CallCleared { serial, loss } => {
                self.pending.entry(*serial).and_modify(|call| call.failure = Some(loss.clone()));
            }
            ObservedEvent::ClientUp { serial, .. }
            | ObservedEvent::CallEnded { serial }
            | ObservedEvent::DisconnectRequested { serial } => {
                self.pending.retain(|other, call| other != serial || call.failure.is_some())
            }
            ObservedEvent::LockedOut { lac } => self.locked_out.push(*lac),
            ObservedEvent::Surveyed => {
                for lac in self.locked_out.drain(..) {
                    let excuse = world
                        .obstacles
                        .find(&[Scope::Admission(Peer::Lac(lac))], now.saturating_sub(2 * BACKOFF_MAX)..now);
                    world
                        .obstacles
                        .count(excuse.ok_or_else(|| format!("a CDN makes LAC {lac} avoid the LNS"))?);
                }
                let limit = world.scaled(SETUP_MAX);
                self.pending.values_mut().for_each(|call| call.limit = call.limit.max(limit));
                for (serial, call) in self
                    .pending
                    .extract_if(.., |_, it| it.failure.is_some() || it.placed + it.delay + it.limit < now)
                {
                    world.obstacles.count(
                        call.excuse(world)
                            .or_else(|| call.excuse_of_tunnel(world, &self.copies))
                            .ok_or_else(|| format!("call {serial} is not online: {call:.3?}"))?,
                    );
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl CallSetupInvariant {
    /// Counts a call against its line's limit, and returns the longest delay of its login.
    fn throttle(&mut self, now: Duration, user: u32) -> Duration {
        let (rested_at, limit) =
            (self.rested_at.entry(user).or_default(), now + LOGIN_INTERVAL * LOGIN_BURST);
        *rested_at = (*rested_at).clamp(now, limit) + LOGIN_INTERVAL;
        LOGIN_INTERVAL * u32::from(*rested_at > limit)
    }
}

impl PendingCall {
    /// Why the cluster has had to give up the call's tunnel, which the LAC has not noticed yet.
    fn excuse_of_tunnel(&self, world: &World, copies: &Retransmissions) -> Option<Excuse> {
        let tunnel = world.lacs()[self.lac].tunnel()?;
        let stored = world.furthest_table()?.tunnel(tunnel);
        let is_closed = stored.is_none_or(|it| it.row().state() == TunnelState::Closed);
        copies.excuse_of_node(world, Peer::Lac(self.lac), tunnel).filter(|_| is_closed)
    }

    fn excuse(&self, world: &World) -> Option<Excuse> {
        let find = |scopes: &[Scope], before| {
            world.obstacles.find(scopes, self.placed.saturating_sub(before)..world.now())
        };
        let lac = Peer::Lac(self.lac);
        let path = |peer| [Scope::Control(peer), Scope::Data(peer), Scope::Cluster, Scope::Speed];
        if self.failure.is_some() && self.answered.is_none() {
            return find(&[Scope::Admission(lac)], Duration::ZERO);
        }
        let has_queued = self.answered.is_none_or(|at| at > self.placed + ROUND_TRIP);
        find(&[Scope::User(self.user), Scope::Pool], Duration::ZERO)
            .or_else(|| find(&path(lac), Duration::ZERO))
            .or_else(|| find(&[Scope::Streams(self.earlier_owner?)], Duration::ZERO))
            .or_else(|| {
                find(&[Scope::Control(lac), Scope::Cluster, Scope::Gap(lac)], BACKOFF_MAX)
                    .filter(|_| has_queued)
            })
            .or_else(|| find(&path(Peer::Remote(world.next_lns(self.lac)?.line)), NEXT_LNS_RECOVERY))
    }
}

/// The owner of the user's earlier session, if that is still open. A login then waits for its echoes to time out.
fn owner_of_session(world: &World, user: u32) -> Option<u64> {
    let (table, name) = (world.furthest_table()?, user.to_string());
    let (id, _) = table.tunnels().find(|(_, tunnel)| {
        tunnel.sessions().any(|(_, row)| row.is_open() && row.user() == Some(name.as_bytes()))
    })?;
    Some(table.ownership(id.group()).owner.get())
}
