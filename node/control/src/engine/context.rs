//! The state that the engines of one shard share. They all run on one thread.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use holdfast_dataplane::routes::{BuildTrustedKeyHasher, TrustedKeyMap};
use holdfast_lns::Now;
use holdfast_lns::early_frames::EarlyFrames;
use holdfast_lns::entropy::SeededRng;
use holdfast_lns::timer_table::TimerTable;
use holdfast_ppp::Seed;
use holdfast_protocol::{Group, SessionId, SessionIds, TunnelId};

use super::late_requests::RecentlyOpened;
use super::login::failed_logins::AcceptedLogins;
use super::overload::restore_pacing::RestoreQueue;
use super::overload::setup_pacing::SetupPacer;
use super::pseudowires::PseudowireDialState;
use super::ride_through::QuorumLossState;
use super::sites::SiteDialState;
use super::{
    ActorMessage, ControlPlaneState, Output, SessionInput, ShardEngine, TunnelInput, owner_relay, session,
};

/// The capacity that the output queue keeps after a burst, such as a failover.
const OUTPUTS_KEPT: usize = 1_024;

/// The owner of a deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum TimerKey {
    /// A tunnel.
    Tunnel(TunnelId),
    /// A session.
    Session(TunnelId, SessionId),
}

/// A check whether a call's setup is stuck. Most checks are cancelled before they are due.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum StuckSetupCheck {
    /// The login with this number waits for RADIUS.
    Radius(u64),
    /// The subscriber is authenticated, but not online yet.
    Ncp,
}

/// The timers, queues and sets of actors that the engines of one shard share.
#[derive(Debug)]
pub struct ShardContext {
    /// The state of the whole node.
    pub shared: Arc<ControlPlaneState>,
    /// The number of this shard.
    pub index: usize,
    pub(super) timers: RefCell<TimerTable<TimerKey>>,
    pub(super) setup_checks: RefCell<TimerTable<(SessionIds, StuckSetupCheck)>>,
    /// The number of proposals for which the engines' caller has not yet woken the table's thread.
    pub(crate) proposals: Cell<usize>,
    /// The tunnels that have an actor.
    pub(super) tunnels: RefCell<BTreeSet<TunnelId>>,
    /// The stored state of the tunnels that are still waiting to be restored from the session table.
    pub(super) restores: RefCell<RestoreQueue>,
    /// The sessions that have an actor, or wait for one in `starts`.
    sessions: RefCell<TrustedKeyMap<TunnelId, HashSet<SessionId, BuildTrustedKeyHasher>>>,
    pub(super) starts: RefCell<SetupPacer>,
    pub(super) overload: RefCell<super::overload::OverloadState>,
    pub(super) opened: RefCell<RecentlyOpened>,
    /// Tunnels whose subscribers are being sent a Terminate-Request. Their replies are ignored.
    pub(super) closing: RefCell<BTreeSet<TunnelId>>,
    /// Tunnels that started half-open, oldest first, with the time since boot.
    pub(super) half_open: RefCell<VecDeque<(Duration, TunnelId)>>,
    /// Frames that arrived before their session had an actor.
    pub(super) early: RefCell<EarlyFrames>,
    /// When this process took over each tunnel group (a range of tunnel IDs) from another node.
    pub(super) taken_at: RefCell<HashMap<Group, Now>>,
    /// Packets that wait until a node owns their tunnel group.
    pub(super) held: owner_relay::HeldPackets,
    pub(super) early_control: RefCell<super::early_control::EarlyMessages>,
    /// How long the session table took to accept the latest change from a tunnel of this shard.
    pub(super) commit_time: Cell<Duration>,
    /// About this many packets of admitted tunnels wait for this shard.
    pub(super) backlog: Cell<usize>,
    /// Whether the next packet has been waiting since a stall of the thread.
    pub(super) has_stale_packets: Cell<bool>,
    pub(super) entropy: RefCell<SeededRng>,
    pub(super) sites: RefCell<SiteDialState>,
    /// The dialling state of Ethernet pseudowires.
    pub(super) pseudowires: RefCell<PseudowireDialState>,
    pub(super) ride_through: RefCell<QuorumLossState>,
    pub(super) accepted_logins: RefCell<AcceptedLogins>,
    /// When this node had a lease at a tick for the last time, as time since boot.
    leased_at: Cell<Duration>,
    outputs: RefCell<VecDeque<Output>>,
    /// The latest result of [`Self::now`], as time since boot.
    last_time: Cell<Duration>,
}

impl ShardContext {
    /// A shard without tunnels. Challenges and IDs are derived from `seed`, so it must be unpredictable.
    pub fn new(shared: Arc<ControlPlaneState>, index: usize, seed: Seed) -> Self {
        Self {
            leased_at: Cell::default(),
            shared,
            index,
            timers: RefCell::default(),
            setup_checks: RefCell::default(),
            proposals: Cell::default(),
            has_stale_packets: Cell::default(),
            tunnels: RefCell::default(),
            restores: RefCell::default(),
            sessions: RefCell::default(),
            starts: RefCell::default(),
            overload: RefCell::default(),
            opened: RefCell::default(),
            closing: RefCell::default(),
            half_open: RefCell::default(),
            early: RefCell::default(),
            taken_at: RefCell::default(),
            held: RefCell::default(),
            early_control: RefCell::default(),
            commit_time: Cell::default(),
            backlog: Cell::default(),
            entropy: RefCell::new(SeededRng::new(seed)),
            sites: RefCell::default(),
            pseudowires: RefCell::default(),
            ride_through: RefCell::default(),
            accepted_logins: RefCell::default(),
            outputs: RefCell::default(),
            last_time: Cell::default(),
        }
    }

    /// The next output of the engine that has just run.
    pub fn poll_output(&self) -> Option<Output> {
        let mut outputs = self.outputs.borrow_mut();
        if outputs.is_empty() {
            outputs.shrink_to(OUTPUTS_KEPT);
        }
        outputs.pop_front()
    }

    /// The earliest time at which a deadline of a tunnel or session can be due.
    pub fn poll_timeout(&self) -> Option<Duration> {
        let has_waiting = self.starts.borrow().has_waiting()
            || self.restores.borrow().has_waiting()
            || self.overload.borrow().scheduler.waiting() > 0;
        let turn = has_waiting.then(|| self.now().monotonic + ShardEngine::TURN);
        let (timer, check) = (self.timers.borrow().poll_timeout(), self.setup_checks.borrow().poll_timeout());
        [turn, timer, check].into_iter().flatten().min()
    }

    /// Queues an output. A message for a tunnel or session that is waiting to be restored triggers its
    /// restore first.
    pub(super) fn emit(&self, output: Output) {
        match &output {
            Output::Deliver(ActorMessage::Tunnel(tunnel, _))
            | Output::Offer(ActorMessage::Tunnel(tunnel, _)) => {
                let image = self.restores.borrow_mut().take(*tunnel);
                image.into_iter().for_each(|image| self.send_to_tunnel(*tunnel, TunnelInput::Restore(image)));
            }
            Output::Deliver(ActorMessage::Session(ids, _)) | Output::Offer(ActorMessage::Session(ids, _)) => {
                let waiting = self.starts.borrow_mut().take(*ids);
                waiting.into_iter().for_each(|start| session::start_actor(self, *ids, start));
            }
            _ => {}
        }
        self.outputs.borrow_mut().push_back(output);
    }

    pub(super) fn send_to_tunnel(&self, tunnel: TunnelId, input: impl Into<TunnelInput>) {
        self.emit(Output::Deliver(ActorMessage::Tunnel(tunnel, input.into())));
    }

    pub(super) fn send_to_session(&self, ids: SessionIds, input: impl Into<SessionInput>) {
        let message = match self.restores.borrow().is_waiting(ids.0) {
            true => ActorMessage::Tunnel(ids.0, TunnelInput::ForSession(ids.1, Box::new(input.into()))),
            false => ActorMessage::Session(ids, input.into()),
        };
        self.emit(Output::Deliver(message));
    }

    /// Whether this node may send frames that wait for no commit. A standalone node always may.
    pub(super) fn has_lease(&self) -> bool {
        self.shared
            .cluster
            .as_ref()
            .is_none_or(|cluster| self.shared.clock.since_boot() < cluster.fresh_until())
    }

    /// Must be called at each tick, because a change of the leader erases the end of the last lease.
    pub(super) fn note_lease(&self) {
        if self.has_lease() {
            self.leased_at.set(self.shared.clock.since_boot());
        }
    }

    pub(super) fn time_without_lease(&self) -> Duration {
        self.note_lease();
        self.shared.clock.since_boot().saturating_sub(self.leased_at.get())
    }

    pub(super) fn set_timer(&self, key: TimerKey, deadline: Option<Duration>) {
        self.timers.borrow_mut().set(key, deadline);
    }

    /// Schedules a check, or cancels it.
    pub(super) fn set_setup_check(&self, ids: SessionIds, check: StuckSetupCheck, delay: Option<Duration>) {
        let deadline = delay.map(|delay| self.shared.clock.since_boot() + delay);
        self.setup_checks.borrow_mut().set((ids, check), deadline);
    }

    pub(super) fn has_tunnel(&self, tunnel: TunnelId) -> bool {
        self.tunnels.borrow().contains(&tunnel)
    }

    pub(super) fn has_session(&self, ids: SessionIds) -> bool {
        let sessions = self.sessions.borrow();
        sessions.get(&ids.0).is_some_and(|of_tunnel| of_tunnel.contains(&ids.1))
    }

    /// Returns whether the session is new.
    pub(super) fn add_session(&self, (tunnel, session): SessionIds) -> bool {
        self.sessions.borrow_mut().entry(tunnel).or_default().insert(session)
    }

    pub(super) fn remove_session(&self, (tunnel, session): SessionIds) {
        let mut sessions = self.sessions.borrow_mut();
        if let Some(of_tunnel) = sessions.get_mut(&tunnel)
            && of_tunnel.remove(&session)
            && of_tunnel.is_empty()
        {
            sessions.remove(&tunnel);
        }
    }

    /// The sessions of a tunnel that have an actor, sorted by ID.
    pub(super) fn sessions_of(&self, tunnel: TunnelId) -> Vec<SessionIds> {
        let sessions = self.sessions.borrow();
        let of_tunnel = sessions.get(&tunnel).into_iter().flatten();
        let mut ids: Vec<_> = of_tunnel.map(|session| (tunnel, *session)).collect();
        ids.sort_unstable();
        ids
    }

    pub(super) fn now(&self) -> Now {
        let now = self.shared.now();
        self.last_time.set(now.monotonic);
        now
    }

    /// When an engine has last read the clock, which it does for nearly every input.
    pub(crate) fn last_time(&self) -> Duration {
        self.last_time.get()
    }

    /// A seed for a state machine.
    pub(super) fn seed(&self) -> Seed {
        self.entropy.borrow_mut().seed()
    }

    /// A challenge, or a random vector for hidden AVPs.
    pub(super) fn random_block(&self) -> [u8; 16] {
        self.entropy.borrow_mut().next_block()
    }
}
