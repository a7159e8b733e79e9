//! The engine of a shard, which is one control thread's part of the node's tunnels. It routes packets and the
//! session table's results to tunnels and sessions, runs their timers, and starts and stops them.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::commands::Reclaim;
use holdfast_cluster::records::{Reason, TunnelState, Why};
use holdfast_cluster::{Initiator, Refusal, Table};
use holdfast_dataplane::probe;
use holdfast_io::InboundMessage;
use holdfast_io::inbound::is_terminate_request;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_members::relay_codec;
use holdfast_planted_bugs::{Bug, first_value, is_planted};
use holdfast_protocol::{Group, SessionId, SessionIds, TunnelId};
use holdfast_table::ProposalReplyTarget;
use holdfast_table::messages::{SessionCommand, ShardInput, TunnelCommand, TunnelSnapshot};
use holdfast_telemetry::metrics::Counter;

use super::context::StuckSetupCheck;
use super::overload::setup_packets_after_stall::StalePacketFilter;
use super::{
    ActorMessage, ControlPlaneState, Output, SessionInput, ShardContext, TimerKey, TunnelInput, accept,
    early_control, overload, owner_relay, pseudowires, ride_through, session, sites, tunnel,
};

/// Dispatches the inputs of one shard.
#[derive(Debug)]
pub struct ShardEngine {
    context: Rc<ShardContext>,
    stale: StalePacketFilter,
    /// One bit for each of the last 64 packets: set unless the packet was an SCCRQ.
    of_tunnels: u64,
    /// The configuration at the last turn.
    config: std::sync::Arc<holdfast_config::Config>,
    /// No input has arrived for a second.
    is_quiet: bool,
    last_input: Duration,
}

impl ShardEngine {
    /// How often [`Self::handle_timeout`] must be called.
    pub const TURN: Duration = Duration::from_millis(10);

    /// Replaces [`Self::TURN`] on an idle shard. It is well below the pause that counts as a stall.
    const IDLE_TURN: Duration = Duration::from_millis(50);

    /// A shard without tunnels. They come from [`restore_tunnels`].
    pub fn new(context: Rc<ShardContext>) -> Self {
        Self {
            config: context.shared.config.load_full(),
            last_input: context.shared.clock.since_boot(),
            context,
            stale: StalePacketFilter::default(),
            of_tunnels: 0,
            is_quiet: false,
        }
    }

    /// Must be called before the first input, with the number of queued packets. A starting process queues
    /// packets until the cluster confirms which tunnels it owns, which takes long without a quorum.
    pub fn note_start(&mut self, waiting: usize) {
        let shared = &self.context.shared;
        self.stale.note_start(shared.clock.since_boot(), shared.started, waiting);
        self.context.has_stale_packets.set(self.stale.has_old_packets());
        // Tunnels can be restored before the first turn, and must not send if the node rides through.
        ride_through::refresh_state(&self.context);
    }

    /// Handles a packet from the packet thread or from another node. `waiting` is the number of packets
    /// queued behind it.
    pub fn handle_packet(&mut self, packet: InboundMessage, waiting: usize) {
        self.note_backlog(&packet, waiting);
        let shared = &self.context.shared;
        let now = self.context.now().monotonic;
        self.last_input = now;
        self.context.starts.borrow_mut().window.note_packet(now, waiting);
        match self.stale.is_stale(now, &packet, waiting) {
            true => shared.metrics.count(Counter::SetupStale),
            false if ride_through::acknowledge_and_discard(&self.context, &packet) => {}
            false => self.route(packet),
        }
        self.context.has_stale_packets.set(self.stale.has_old_packets());
    }

    /// Returns the time until [`Self::handle_timeout`] must be called again. The first shard keeps short turns
    /// while it has inputs, so that queued SCCRQs wait no longer on a node without tunnels.
    pub(crate) fn next_turn(&self) -> Duration {
        match (self.context.index > 0 || self.is_quiet) && self.context.tunnels.borrow().is_empty() {
            true => Self::IDLE_TURN,
            false => Self::TURN,
        }
    }

    /// When the last packet or input has arrived.
    pub(crate) fn last_input(&self) -> Duration {
        self.last_input
    }

    /// Like [`Self::next_turn`], but also lengthens the turns of a first shard that gets no inputs.
    pub(crate) fn plan_next_turn(&mut self) -> Duration {
        self.is_quiet = self.context.shared.clock.since_boot() > self.last_input + Duration::from_secs(1);
        self.next_turn()
    }

    /// Does the periodic work, and wakes the tunnels and sessions whose deadlines have passed.
    pub fn handle_timeout(&mut self) {
        let (context, now) = (&self.context, self.context.now().monotonic);
        self.stale.note_running(now);
        context.note_lease();
        ride_through::refresh_state(context);
        tunnel::start_due(context);
        overload::start_calls(context, now, self.next_turn());
        owner_relay::expire(context);
        early_control::release(context, now).into_iter().for_each(|packet| self.route(packet));
        context.opened.borrow_mut().expire(now);
        accept::evict_half_open(context);
        accept::serve_waiting(context);
        accept::report_late_sccrqs(context, now);
        super::reloads::restart_keepalives(context, &mut self.config);
        sites::poll(context);
        pseudowires::poll(context);
        while let Some((ids, check)) = context.setup_checks.borrow_mut().pop_due(now) {
            match check {
                StuckSetupCheck::Radius(login) => {
                    context.send_to_session(ids, SessionInput::LoginTimer(login))
                }
                StuckSetupCheck::Ncp => context.send_to_session(ids, SessionInput::NcpOverdue),
            }
        }
        while let Some(key) = context.timers.borrow_mut().pop_due(now) {
            match key {
                TimerKey::Tunnel(tunnel) => context.send_to_tunnel(tunnel, TunnelInput::Wake),
                TimerKey::Session(tunnel, session) => {
                    context.send_to_session((tunnel, session), SessionInput::Wake)
                }
            }
        }
    }

    /// Handles an input from the table, from another shard or from an operator.
    pub fn handle_input(&mut self, input: ShardInput) {
        self.last_input = self.context.now().monotonic;
        self.stale.note_running(self.last_input);
        match input {
            ShardInput::ChangeResult { tunnel, generation, revision, refusal } => {
                let result = TunnelInput::Applied { generation, revision, refusal };
                self.context.send_to_tunnel(tunnel, result);
            }
            ShardInput::RemovalResult { tunnel, refusal } => {
                self.context.send_to_tunnel(tunnel, TunnelInput::Removed(refusal))
            }
            ShardInput::Birth { tunnel, image, refusal } => self.on_restore_result(tunnel, image, refusal),
            ShardInput::Reclaim { tunnel } => tunnel::start_with_new_generation(&self.context, tunnel),
            ShardInput::GroupTaken { group } => self.on_group_taken(group),
            ShardInput::Replay { group } => self.replay(group),
            ShardInput::SessionBirth { tunnel, session, row } => match row {
                Some(row) => self.context.send_to_session((tunnel, session), SessionInput::Recover(row)),
                None => session::stop(&self.context, tunnel, session),
            },
            ShardInput::Replaced { tunnel, session } => {
                self.context.send_to_tunnel(tunnel, TunnelCommand::ClearReplaced(session))
            }
            ShardInput::Control { tunnel, datagram } => {
                self.context.send_to_tunnel(tunnel, TunnelInput::Datagram(None, datagram))
            }
            ShardInput::Tunnel { tunnel, command } => self.on_tunnel_command(tunnel, command),
            ShardInput::Session { tunnel, session, command } => {
                self.dispatch_session_command((tunnel, session), command)
            }
            ShardInput::InjectPanic => panic!("injected into shard {}", self.context.index),
        }
    }

    /// Passes a command to a session. Ethernet pseudowires and sessions with undecodable rows have no actor,
    /// so their tunnel ends them.
    fn dispatch_session_command(&self, ids: SessionIds, command: SessionCommand) {
        let is_served = || self.context.shared.directory.undecodable().serves(ids);
        let clear = |why| self.context.send_to_tunnel(ids.0, TunnelCommand::ClearUndecodable(ids.1, why));
        match command {
            SessionCommand::Close(why) if !is_served() => clear(why),
            // The subscriber is redialling, and must not be locked out by a session that does not work.
            SessionCommand::Probe if !is_served() => clear(Why::Replaced),
            SessionCommand::Close(why) if self.is_ethernet(ids) => {
                self.context.send_to_tunnel(ids.0, TunnelCommand::ClearCircuit(ids.1, why, ""))
            }
            command => self.context.send_to_session(ids, command),
        }
    }

    fn is_ethernet(&self, (tunnel, session): SessionIds) -> bool {
        let facts = self.context.shared.directory.session(tunnel, session);
        facts.is_some_and(|facts| facts.row.is_ethernet())
    }

    fn on_tunnel_command(&self, tunnel: TunnelId, command: TunnelCommand) {
        match command {
            // The table has the tunnel, but the input that starts its actor has not arrived yet.
            TunnelCommand::Bring(call) if !self.context.has_tunnel(tunnel) => {
                tunnel::report_call_not_placed(&self.context.shared, &call.caller, Reason::default());
            }
            command => self.context.send_to_tunnel(tunnel, command),
        }
    }

    /// Handles the packet here, relays it to its owner, or holds it for the next owner.
    fn route(&self, packet: InboundMessage) {
        match packet {
            InboundMessage::Relayed { epoch, message } => {
                if let Some(packet) = owner_relay::receive_relayed(&self.context, epoch, *message) {
                    self.deliver(packet, true);
                }
            }
            InboundMessage::EarlyControl { from, to, tunnel, datagram } => {
                early_control::hold(&self.context, (from, to), tunnel, datagram);
            }
            packet => match relay_codec::tunnel_of(&packet) {
                Some(tunnel) if !self.context.shared.table.published().owns(tunnel) => {
                    owner_relay::relay_to_owner(&self.context, tunnel, packet);
                }
                Some(tunnel) if owner_relay::is_for_next_owner(&self.context, tunnel, &packet) => {
                    owner_relay::hold_for_next_owner(&self.context, tunnel, packet);
                }
                _ => self.deliver(packet, false),
            },
        }
    }

    /// Handles a packet for a tunnel of this node.
    fn deliver(&self, packet: InboundMessage, relayed: bool) {
        match packet {
            InboundMessage::Relayed { .. } | InboundMessage::EarlyControl { .. } => {}
            InboundMessage::Disconnect { tunnel, session: Some(session) } => {
                self.dispatch_session_command((tunnel, session), SessionCommand::administrative_end())
            }
            InboundMessage::Disconnect { tunnel, session: None } => {
                self.context.send_to_tunnel(tunnel, TunnelCommand::administrative_end())
            }
            InboundMessage::Control { tunnel: 0, from, to, datagram } => {
                accept::on_sccrq(&self.context, from, to, &datagram, relayed);
            }
            InboundMessage::Control { tunnel, from, datagram, .. } => {
                let Some(tunnel) = TunnelId::new(tunnel) else {
                    return;
                };
                if !self.context.has_tunnel(tunnel) {
                    // The packet thread has the tunnel, so it is in the table, and the command to start its
                    // actor was lost.
                    return reclaim_tunnel(&self.context.shared, tunnel);
                }
                let path = [u8::from(relayed)];
                if is_planted(Bug::TunnelDroppedAtRehash)
                    && first_value(&tunnel.get().to_be_bytes(), &path) != path
                {
                    return self.context.send_to_tunnel(tunnel, TunnelCommand::Abandon);
                }
                let input = TunnelInput::Datagram(Some(from), datagram);
                self.context.emit(Output::Offer(ActorMessage::Tunnel(tunnel, input)));
            }
            InboundMessage::Ppp { tunnel, session, frame } => {
                if self.context.closing.borrow().contains(&tunnel) {
                    return;
                }
                let shared = &self.context.shared;
                if relayed
                    && self.context.opened.borrow().is_late(&shared.directory, (tunnel, session), &frame)
                {
                    return shared.metrics.count(Counter::SetupStale);
                }
                if !self.context.has_session((tunnel, session))
                    || self.context.starts.borrow().is_queued((tunnel, session))
                {
                    return self.buffer_early_frame(tunnel, session, frame);
                }
                let message = ActorMessage::Session((tunnel, session), SessionInput::Frame(frame));
                self.context.emit(Output::Offer(message));
            }
            InboundMessage::Mppe { tunnel, session, request } => {
                self.context.send_to_session((tunnel, session), SessionCommand::Checkpoint(request));
            }
            InboundMessage::SequenceLow { tunnel, session, reserved }
                if self.is_ethernet((tunnel, session)) =>
            {
                self.context.send_to_tunnel(tunnel, TunnelCommand::ReserveNumbers(session, reserved));
            }
            InboundMessage::SequenceLow { tunnel, session, .. } => {
                self.context.send_to_session((tunnel, session), SessionCommand::ReserveSequence);
            }
        }
    }

    /// Keeps a frame for a session that has no actor yet. The table has a session before the LAC learns its ID, so a
    /// session that is not in the table has ended.
    fn buffer_early_frame(&self, tunnel: TunnelId, session: SessionId, frame: Vec<u8>) {
        let facts = self.context.shared.directory.session(tunnel, session);
        // Tunnel switching: the next LNS sent this frame before the packet threads had linked the outbound
        // call to the subscriber's call.
        if let Some((caller, _)) = facts.as_ref().and_then(|facts| SessionKind::of(&facts.row).caller()) {
            // A Terminate-Request is only a copy of a forwarded frame, and the subscriber must not get it twice.
            if !is_terminate_request(&frame) {
                session::send(&self.context, caller, frame);
            }
            return;
        }
        if self.context.restores.borrow().is_waiting(tunnel)
            && facts.as_ref().is_some_and(|facts| facts.row.is_open())
        {
            // Drop Echo-Replies. No actor awaits one yet, and replies to probes would trigger the restore of
            // all tunnels at once.
            if probe::EchoReply::parse(&frame).is_none() {
                self.context.send_to_session((tunnel, session), SessionInput::Frame(frame));
            }
            return;
        }
        let (now, is_known) = (self.context.now().monotonic, facts.is_some());
        let mut early = self.context.early.borrow_mut();
        let kept = is_known && early.keep(now, (tunnel, session), frame);
        self.context.shared.metrics.count(match kept {
            true => Counter::PppEarly,
            false => Counter::PppUnknownSession,
        });
    }

    /// Handles a change of owner of a tunnel group (a range of tunnel IDs). Stops the group's actors without
    /// a message to any peer, because the new owner continues from the session table.
    fn on_group_taken(&self, group: Group) {
        let published = self.context.shared.table.published();
        if published.own_groups().any(|own| own == group) {
            self.context.taken_at.borrow_mut().insert(group, self.context.now());
        } else if is_planted(Bug::EpochUnchecked) {
            return;
        } else {
            self.relay_early_frames(group);
        }
        let first = TunnelId::new((u16::from(group.get()) << 8).max(1)).expect("nonzero ID");
        let tunnels = self.context.tunnels.borrow();
        let of_group: Vec<_> = tunnels.range(first..).copied().take_while(|id| id.group() == group).collect();
        drop(tunnels);
        for tunnel in of_group {
            tunnel::stop(&self.context, tunnel);
        }
    }

    /// Relays the first frames of sessions that the next owner will start.
    fn relay_early_frames(&self, group: Group) {
        let now = self.context.now().monotonic;
        let early = self.context.early.borrow_mut().take_group(now, group);
        for ((tunnel, session), frame) in early {
            let packet = InboundMessage::Ppp { tunnel, session, frame };
            owner_relay::relay_to_owner(&self.context, tunnel, packet);
        }
    }

    /// Handles the packets that were held until the group's tunnels were restored.
    fn replay(&self, group: Group) {
        for packet in owner_relay::on_group_taken(&self.context, group) {
            self.deliver(packet, true);
        }
    }

    fn on_restore_result(
        &self,
        tunnel: TunnelId,
        image: Option<Box<TunnelSnapshot>>,
        refusal: Option<Refusal>,
    ) {
        match image {
            Some(image) => {
                if image.row.state() == TunnelState::HalfOpen && image.row.initiator() == Initiator::Peer {
                    let created = (self.context.now().monotonic, tunnel);
                    self.context.half_open.borrow_mut().push_back(created);
                }
                tunnel::start(&self.context, image);
            }
            None => match refusal {
                // The tunnel that was to be restored has left the table.
                None | Some(Refusal::NoTunnel(_)) => tunnel::stop(&self.context, tunnel),
                // Another tunnel has meanwhile taken the new tunnel's ID, or its peer address and peer tunnel
                // ID. Or the proposed generation (fencing token) is outdated.
                Some(refusal) => {
                    self.context.shared.metrics.count(Counter::TunnelsNotRestored);
                    tracing::debug!(%tunnel, %refusal, "the session table rejected the new tunnel");
                }
            },
        }
    }

    /// Estimates how many packets of admitted tunnels are queued. SCCRQs are excluded, because a flood of
    /// them would otherwise block the admission of all LACs.
    fn note_backlog(&mut self, taken: &InboundMessage, waiting: usize) {
        let is_of_tunnel = relay_codec::tunnel_of(taken).is_some();
        self.of_tunnels = self.of_tunnels << 1 | u64::from(is_of_tunnel);
        let share = self.of_tunnels.count_ones() as usize;
        self.context.backlog.set(waiting * share / u64::BITS as usize);
    }
}

/// Why a shard restores its tunnels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreReason {
    /// The process has just taken ownership of its tunnels, so no actor has used their current generations
    /// (fencing tokens) yet.
    AtStart,
    /// The shard's actors have died. Each tunnel needs a new generation, which fences off their proposals.
    AfterCrash,
}

/// Restores the tunnels of a shard from the table. This must be done before the shard's engine runs, or a tunnel that
/// it accepts meanwhile would start twice.
pub fn restore_tunnels(
    shared: &Arc<ControlPlaneState>,
    index: usize,
    why: RestoreReason,
) -> impl FnOnce(&Table) + use<> {
    let shared = shared.clone();
    move |table| {
        let is_ours = |tunnel: &TunnelId| {
            tunnel.shard(shared.shards.len()) == index && shared.table.published().owns(*tunnel)
        };
        for tunnel in table.tunnels().map(|(tunnel, _)| tunnel).filter(is_ours) {
            match why {
                RestoreReason::AfterCrash => shared.shards[index].send(ShardInput::Reclaim { tunnel }),
                RestoreReason::AtStart => shared.shards[index].send(ShardInput::Birth {
                    tunnel,
                    image: TunnelSnapshot::of(table, tunnel).map(Box::new),
                    refusal: None,
                }),
            }
        }
    }
}

/// Proposes a new generation (a fencing token) for a tunnel. The shard restores the tunnel once the table has
/// accepted it.
pub(super) fn reclaim_tunnel(shared: &ControlPlaneState, tunnel: TunnelId) {
    let Some(generation) = shared.new_generation(tunnel) else {
        return;
    };
    let command = Reclaim { tunnel_id: u32::from(tunnel.get()), generation: generation.get() };
    shared.table.propose(ProposalReplyTarget::Birth { tunnel, key: None }, command);
}
