//! Sends the LCP echo probes that measure each line's loss and latency, and times their replies. See
//! [`holdfast_dataplane::probe`].

use std::hash::BuildHasher;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_dataplane::DropReason;
use holdfast_dataplane::downlink::HEADROOM;
use holdfast_dataplane::probe::line_check::LineCheck;
use holdfast_dataplane::probe::{
    self, EchoReply, FRAME_BYTES, ProbeRounds, ProbeSchedule, ReplyAction, ScheduledLine,
};
use holdfast_dataplane::routes::BuildTrustedKeyHasher;
use holdfast_dataplane::uplink::ShardSettings;
use holdfast_protocol::{SessionIds, TunnelId};

use super::Worker;
use super::anchored_sessions::PROBE_REPLY;
use crate::batch::{BATCH, ReceiveBatch};
use crate::clock;

/// Maximum lines to check for a due probe per slot and loop iteration.
const VISITS_PER_ROUND: usize = BATCH;
/// Best effort, so that a probe waits in the same queues as the subscriber's packets.
const PROBE_TOS: u8 = 0;

/// Probe state for the subscriber lines of this thread.
pub(super) struct LineProbingState {
    pub(super) schedule: ProbeSchedule,
    rounds: ProbeRounds,
    /// Replies in the batch that is being handled.
    replies: u32,
    /// The end of the last batch whose replies were charged to the CPU budget.
    charged_until: Duration,
    /// Until this time, a missing reply may have been dropped by this thread's own socket.
    local_loss_until: Duration,
    /// Until this time, a missing reply may have been lost in inter-node forwarding.
    relay_loss_until: Duration,
    /// When a line was last checked for a due probe (visited) rather than skipped.
    active_at: Duration,
    /// When [`Worker::skip_probing_if_idle`] last checked the tunnels.
    checked_at: Duration,
}

/// A probe that must be sent now.
#[derive(Clone, Copy)]
struct DueProbe {
    ids: SessionIds,
    /// Index of the session in the forwarding table.
    index: u32,
    /// The LCP Identifier.
    id: u8,
    node: u32,
}

impl LineProbingState {
    pub(super) fn new(now: Duration, settings: &ShardSettings) -> Self {
        Self {
            schedule: ProbeSchedule::new(now),
            rounds: ProbeRounds { shard: settings.shard, shards: settings.shards },
            replies: 0,
            charged_until: now,
            local_loss_until: Duration::ZERO,
            relay_loss_until: Duration::ZERO,
            active_at: now,
            checked_at: now,
        }
    }

    /// How long the thread may sleep.
    pub(super) fn wait(&self, now: Duration) -> Duration {
        self.rounds.wait(&self.schedule, now)
    }

    /// Records the loss of a datagram from another member. This affects sequenced sessions, whose probe
    /// replies regularly use inter-node forwarding.
    pub(super) fn note_inter_node_loss(&mut self, now: Duration) {
        self.relay_loss_until = now + Duration::from_secs(1);
    }

    /// Records a socket overflow, so that the replies that it dropped are not counted as line loss. This
    /// holds for one second, which is enough to visit every line.
    pub(super) fn note_overflow(&mut self, now: Duration) {
        self.local_loss_until = now + Duration::from_secs(1);
    }
}

impl Worker {
    /// Sends the probes that are due.
    pub(super) fn send_probes(&mut self) {
        let (round, slots) = self.probing.rounds.current(&self.probing.schedule, self.now);
        if !self.probing.schedule.is_due(round) {
            return;
        }
        self.skip_probing_if_idle();
        let (began, mut has_sent) = (clock::since_boot(), false);
        for _ in 0..slots {
            for due in self.visit_lines(round, began).into_iter().flatten() {
                if self.send_probe(due).is_some() {
                    has_sent = true;
                } else if let Some(line) = self.probing.schedule.get_mut(due.index) {
                    line.prober.forget_probes();
                }
            }
            if !self.probing.schedule.is_due(round) {
                break;
            }
        }
        if has_sent {
            self.flush();
            self.shard.counters.count_probing(clock::since_boot() - began);
        }
    }

    /// While probing is off or paused, checks each tunnel once a second instead of visiting each line.
    fn skip_probing_if_idle(&mut self) {
        let (probing, second) = (&mut self.probing, Duration::from_secs(1));
        if self.now >= probing.active_at + 2 * second && self.now >= probing.checked_at + second {
            probing.checked_at = self.now;
            if self.table.tunnels().all(|tunnel| tunnel.shared.plan().interval_s == 0) {
                probing.schedule.skip_second(self.now);
            }
        }
    }

    /// Visits the next lines of the round that began at `round`, and returns the probes that they need.
    fn visit_lines(&mut self, round: Duration, began: Duration) -> [Option<DueProbe>; VISITS_PER_ROUND] {
        let has_own_loss =
            self.now < self.probing.local_loss_until || self.shard.own_loss.is_recent(self.now);
        let (table, is_uncertain) = (&self.table, !self.forwards || has_own_loss);
        let schedule = &mut self.probing.schedule;
        let lac_of = |id: TunnelId| {
            table.tunnel(id.get()).map_or(0, |it| BuildTrustedKeyHasher::default().hash_one(it.peer) as u32)
        };
        let lines = schedule.next_due::<VISITS_PER_ROUND>(round, lac_of).map(|index| {
            let ScheduledLine { ids, prober, .. } = schedule.get_mut(index?)?;
            (!prober.skip_visit(table.tunnel(ids.0.get())?.shared.plan())).then_some((index?, *ids))
        });
        // Prefetch the sessions, which drop out of the CPU cache within a second. The cache misses overlap in
        // these loops, but would be serialized between atomic updates.
        let indexes = lines
            .map(|it| it.and_then(|(index, ids)| table.find_session_at(index, ids.0.get(), ids.1.get())));
        for index in indexes.into_iter().flatten() {
            table.session(index).shared.fetch_for_probe();
            self.probing.active_at = self.now;
        }
        indexes.map(|index| {
            let (index, &mut ScheduledLine { ids, prober: ref mut line, .. }) =
                (index?, schedule.get_mut(index?)?);
            let session = table.session(index);
            let (shared, plan) = (&session.shared, table.tunnel_of(session).shared.plan());
            if is_uncertain {
                line.forget_probes();
            }
            let ignore_loss = !table.tunnel_of(session).shared.counts_loss(self.now)
                || (session.sequencing && self.now < self.probing.relay_loss_until);
            if ignore_loss {
                line.exclude_probes_from_loss();
            }
            let is_ours = if session.sequencing { shared.sequence.is_here() } else { plan.is_prober };
            let is_due =
                line.visit(plan, &shared.meter) && self.forwards && is_ours && shared.other_leg().is_none();
            let (id, node) = (is_due.then(|| line.send(began))?, plan.node);
            if ignore_loss {
                line.exclude_probes_from_loss();
            }
            Some(DueProbe { ids, index, id, node })
        })
    }

    /// Sends one probe. Returns `None` if this node cannot reach the line, which is a gap in the measurement
    /// and not a loss.
    fn send_probe(&mut self, DueProbe { ids, index, id, node }: DueProbe) -> Option<()> {
        let session = self.table.session(index);
        let encapsulation = Some(self.table.encapsulation(session)).filter(|it| it.is_active())?;
        let destination = self.destination_of(self.table.tunnel_of(session), PROBE_TOS).ok()?;
        let mut ns = None;
        if session.sequencing {
            let drawn = session.shared.sequence.draw();
            self.request_sequence_numbers(ids.0, ids.1, &session.shared, drawn.ask);
            ns = Some(drawn.ns?);
        }
        let frame = probe::request(id, session.magics.local, node);
        let slot = self.free_slot();
        slot[HEADROOM..][..FRAME_BYTES].copy_from_slice(&frame);
        let start = encapsulation.write(slot, HEADROOM, ns);
        self.send.push(&destination, start..HEADROOM + FRAME_BYTES, ns.is_some());
        self.shard.counters.count_probe();
        Some(())
    }

    /// Prepares for the probe replies among the `count` messages of a batch.
    pub(super) fn prefetch_probe_replies(&mut self, receive: &ReceiveBatch, count: usize) {
        if count > 1 && self.socket_pause.has_many_replies() {
            let datagrams = (0..count).filter_map(|at| receive.get(at)).flat_map(|message| {
                message.segments.map(move |range| (message.from, receive.datagram(range)))
            });
            probe::prefetch_replies::<BATCH>(&self.table, &mut self.probing.schedule, datagrams.take(BATCH));
        }
    }

    /// Handles a PPP frame if it answers a probe. Returns whether the session's actor needs the frame.
    pub(super) fn handle_probe_reply(&mut self, ids: SessionIds, frame: &[u8]) -> bool {
        if LineCheck::is_reply(frame) {
            return false;
        }
        let Some(reply) = EchoReply::parse(frame) else {
            return true;
        };
        let index = self.table.find_session_again(ids.0.get(), ids.1.get());
        let line = index.and_then(|index| self.probing.schedule.get_mut(index));
        let Some((index, ScheduledLine { prober: line, .. })) = index.zip(line) else {
            return true;
        };
        let session = self.table.session(index);
        let plan = self.table.tunnel_of(session).shared.plan();
        // A reply may carry any data (RFC 1661 §5.8), so accept the sender field only if it is the ID of a
        // member.
        let is_member = |node: u32| {
            self.inter_node
                .as_ref()
                .is_some_and(|it| it.sender.round_trip(NodeId::new(node.into())).is_some())
        };
        let sender = reply.sender.filter(|node| *node == plan.node || is_member(*node));
        let reply = EchoReply { sender, ..reply };
        let verdict = line.receive(clock::since_boot(), reply, plan, &session.shared.meter);
        let is_keepalive = line.take_keepalive();
        // Charge only measured and forwarded replies to the CPU budget. A subscriber can send any number of
        // other replies, which must not slow down the probing of all lines.
        let is_charged = matches!(verdict, ReplyAction::Measured | ReplyAction::Pass(_));
        self.probing.replies += u32::from(is_charged);
        let is_for_actor = match verdict {
            ReplyAction::Measured => false,
            ReplyAction::Keepalive => true,
            ReplyAction::Pass(node) => !self.forward_probe_reply(NodeId::new(node.into()), ids, reply.id),
            ReplyAction::Stray => {
                self.shard.counters.count_drop(DropReason::StrayProbeReply);
                false
            }
        };
        if is_charged && !is_keepalive && !is_for_actor {
            self.socket_pause.note_reply();
        }
        is_keepalive || is_for_actor
    }

    /// Charges the probe replies' share of the batch's processing time to the probing CPU budget.
    pub(super) fn finish_probe_replies(&mut self, datagrams: usize) {
        if let replies @ 1.. = std::mem::take(&mut self.probing.replies) {
            let end = clock::since_boot();
            let time =
                end.saturating_sub(std::mem::replace(&mut self.probing.charged_until, end).max(self.now));
            self.shard.counters.count_probing(time * replies / replies.max(datagrams as u32));
        }
    }

    /// Forwards a reply to the node that sent the probe. Returns false if that node is not a live member. The
    /// record holds the kind, the Identifier, the local IDs, and the forwarding delay in microseconds.
    fn forward_probe_reply(&mut self, node: NodeId, (tunnel, session): SessionIds, id: u8) -> bool {
        let Some(members) = &mut self.inter_node else {
            return false;
        };
        let Some(round_trip) = members.sender.round_trip(node) else {
            return false;
        };
        let ([a, b], [c, d]) = (tunnel.get().to_be_bytes(), session.get().to_be_bytes());
        let [e, f, g, h] = ((round_trip / 2).as_micros() as u32).to_be_bytes();
        let record = [PROBE_REPLY << 4, id, a, b, c, d, e, f, g, h];
        if members.sender.send_to(self.now, node, tunnel, &record).is_err() {
            self.shard.counters.count_drop(DropReason::PassFull);
        }
        true
    }

    /// Handles a record that another node sent with [`Self::forward_probe_reply`].
    pub(super) fn handle_forwarded_probe_reply(&mut self, record: &[u8]) -> Result<(), DropReason> {
        let &[_, id, a, b, c, d, e, f, g, h] = record.first_chunk().ok_or(DropReason::Runt)?;
        let (tunnel, session) = (u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d]));
        let index = self.table.find_session_again(tunnel, session);
        let line = index.and_then(|index| self.probing.schedule.get_mut(index));
        let (index, line) = index.zip(line).ok_or(DropReason::UnknownSession)?;
        let relay_delay = Duration::from_micros(u32::from_be_bytes([e, f, g, h]).into());
        let arrived = clock::since_boot().saturating_sub(relay_delay);
        let is_measured = line.prober.measure(arrived, id, &self.table.session(index).shared.meter);
        is_measured.ok_or(DropReason::StrayProbeReply)
    }
}
