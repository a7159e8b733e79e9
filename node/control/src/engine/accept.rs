//! Turns an SCCRQ into a tunnel: applies admission control and limits, detects retransmissions, and proposes the
//! tunnel's row to the session table.

mod backlog_limits;
mod half_open_eviction;
mod refusals;
mod tunnel_id_selection;
mod tunnel_settings;

use std::net::SocketAddr;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use holdfast_cluster::Generation;
use holdfast_cluster::commands::CreateTunnel;
use holdfast_cluster::records::{TunnelRow, TunnelState};
use holdfast_config::Config;
use holdfast_dataplane::ipsec::Mode;
use holdfast_io::InboundMessage;
use holdfast_lns::admission::sccrq_duplicates::{ExistingPeerTunnel, PeerAddressAndTunnelId, RepeatedSccrq};
use holdfast_lns::admission::sccrq_queue::PendingSccrq;
use holdfast_lns::admission::sccrq_validation::{self, CapacityRefusal, InitialMessage, ValidatedSccrq};
use holdfast_lns::admission::{AdmissionDecision, ExceededLimit, TunnelAdmission};
use holdfast_lns::rows::ipsec::store_mode;
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::stop_result;
use holdfast_protocol::{Tie, TunnelId, resolve_tie};
use holdfast_table::ProposalReplyTarget;
use holdfast_table::messages::{ShardInput, TunnelCommand};
use holdfast_telemetry::metrics::{Counter, Limit};

use super::{ControlPlaneState, ShardContext, ipsec_admission, l2tpv3_settings, owner_relay, trace_events};
use backlog_limits::exceeded_backlog_limit;
use refusals::{
    capacity_refusal, refuse_for_ipsec, refuse_unknown_source, reject, report_refused, send_refusal,
};
pub(super) use tunnel_id_selection::draw_tunnel_id;
use tunnel_settings::profile;

pub(crate) use backlog_limits::{CONTROL_WAITING_MAX, serve_waiting};
pub(crate) use half_open_eviction::evict_half_open;
pub(crate) use refusals::record_refusal;
pub(crate) use tunnel_settings::link_config;
pub(super) use tunnel_settings::protocol_secret;
pub(crate) use tunnel_settings::settings;

/// Handles a control message with tunnel ID 0. `relayed` means that another node passed it on, because that
/// node owns no tunnel groups (ranges of tunnel IDs) or has no free ID in them.
pub(crate) fn on_sccrq(
    shard: &ShardContext,
    from: SocketAddr,
    to: SocketAddr,
    datagram: &[u8],
    relayed: bool,
) {
    let shared = &shard.shared;
    shared.metrics.count(Counter::SccrqReceived);
    trace_events::trace_initial_message(shared, from, to, true, datagram);
    if !shared.config.load().may_be_lac(from.ip()) {
        return refuse_unknown_source(shard, from, to, datagram);
    }
    let request = PendingSccrq { from, to, datagram: datagram.to_vec(), relayed };
    let busy = exceeded_backlog_limit(shard);
    let limit = |over| busy.filter(|_| over == ExceededLimit::TableBusy).unwrap_or(limit(over));
    let decision = admission(shared).judge(shared.now().monotonic, &request, busy.is_some());
    match decision {
        AdmissionDecision::Admitted => on_admitted(shard, &request),
        AdmissionDecision::Waits(over) => {
            shared.metrics.count(Counter::SccrqWaited);
            shared.metrics.hit(limit(over));
        }
        AdmissionDecision::Dropped(over) => {
            shared.metrics.count(match over {
                ExceededLimit::SourceRate | ExceededLimit::TotalRate => Counter::SccrqRateDropped,
                ExceededLimit::SourceHalfOpen | ExceededLimit::TotalHalfOpen | ExceededLimit::TableBusy => {
                    Counter::SccrqHalfOpenDropped
                }
            });
            shared.metrics.hit(limit(over));
            shared.metrics.hit(Limit::SccrqWaiting);
        }
    }
}

/// Handles a message with tunnel ID 0 that has passed admission control.
fn on_admitted(shard: &ShardContext, request: &PendingSccrq) {
    if open_tunnel(shard, request) {
        let now = shard.now().monotonic;
        shard.starts.borrow_mut().note_tunnel(now, shard.commit_time.get());
    } else {
        admission(&shard.shared).half_open_ended(request.from.ip());
    }
}

/// Parses the message, and opens a tunnel if it is an acceptable SCCRQ. Returns whether a tunnel was reserved
/// for it. If so, the caller must leave it in the half-open count, which the session table's thread
/// maintains.
fn open_tunnel(shard: &ShardContext, request: &PendingSccrq) -> bool {
    let PendingSccrq { from, to, ref datagram, relayed } = *request;
    let shared = &shard.shared;
    let config = shared.config.load();
    let mut reservation = shared.directory.place();
    let mode = config.ipsec_mode(to.ip(), from.ip());
    let Some(local) = draw_tunnel_id(shard, &mut reservation, mode) else {
        // With IPsec transport mode, the SCCRQ cannot be relayed, because only this node has the client's
        // security association.
        if relayed || shared.cluster.is_none() || mode == Some(Mode::Transport) {
            shared.metrics.hit(Limit::Tunnels);
            shared.metrics.hit(Limit::TunnelIds);
        } else {
            owner_relay::relay_sccrq(shard, from, to, datagram);
        }
        return false;
    };
    let find = |host_name: &[u8]| config.lac(host_name, from.ip()).map(|lac| profile(shared, lac, from));
    match sccrq_validation::parse_initial_message(datagram, local, find) {
        Ok(InitialMessage::Request(candidate)) => {
            let claimed = on_candidate(shard, &config, local, &candidate, from, to, datagram);
            if claimed {
                reservation.keep();
            }
            return claimed;
        }
        Ok(InitialMessage::Stop(peer_tunnel)) => on_stop(shard, from, to, peer_tunnel, datagram),
        Err(rejection) => reject(shard, from, to, rejection),
    }
    false
}

/// Passes a StopCCN with tunnel ID 0 to the peer's half-open tunnel, or drops it if there is none.
fn on_stop(shard: &ShardContext, from: SocketAddr, to: SocketAddr, peer_tunnel: u32, datagram: &[u8]) {
    let shared = &shard.shared;
    let key: PeerAddressAndTunnelId = (from, peer_tunnel);
    match shared.directory.half_open(&key) {
        Some(tunnel) => forward_to_tunnel(shard, tunnel, from, to, datagram),
        None => shared.metrics.count(Counter::ControlUnknownTunnel),
    }
}

fn admission(shared: &ControlPlaneState) -> MutexGuard<'_, TunnelAdmission> {
    shared.gate.admission.lock().unwrap_or_else(PoisonError::into_inner)
}

const fn limit(over: ExceededLimit) -> Limit {
    match over {
        ExceededLimit::SourceRate | ExceededLimit::TotalRate => Limit::SccrqRate,
        ExceededLimit::SourceHalfOpen => Limit::HalfOpenPerSource,
        ExceededLimit::TotalHalfOpen => Limit::HalfOpen,
        ExceededLimit::TableBusy => Limit::TableWaiting,
    }
}

/// Checks a valid SCCRQ for retransmission, ties, limits and IPsec, and proposes its tunnel to the session
/// table. Returns whether a tunnel was reserved for it.
fn on_candidate(
    shard: &ShardContext,
    config: &Config,
    local: TunnelId,
    candidate: &ValidatedSccrq,
    from: SocketAddr,
    to: SocketAddr,
    datagram: &[u8],
) -> bool {
    let shared = &shard.shared;
    let key = (from, candidate.peer_id());
    match shared.directory.repeated(&key, candidate.hash) {
        Some(RepeatedSccrq::Duplicate(tunnel)) if tolerates_copy(shared, tunnel) => {
            forward_to_tunnel(shard, tunnel, from, to, datagram);
            return false;
        }
        Some(RepeatedSccrq::Busy) => {
            shared.metrics.count(Counter::SccrqHalfOpenDropped);
            return false;
        }
        Some(RepeatedSccrq::Duplicate(_) | RepeatedSccrq::Restarted) | None => {}
    }
    if !resolve_simultaneous_open(shard, (from, to), local, candidate) {
        return false;
    }
    if let Some((limit, why)) = capacity_refusal(shared, config, &candidate.profile.name) {
        shared.metrics.hit(limit);
        if let CapacityRefusal::Limit(why) = why {
            report_refused(shared, from, candidate, why);
        }
        send_refusal(shard, from, to, &sccrq_validation::refuse(local, candidate, why));
        return false;
    }
    let mode = match ipsec_admission::admit(shared, config, &candidate.profile.name, (from, to)) {
        Ok(mode) => mode,
        Err(why) => {
            refuse_for_ipsec(shard, (from, to), local, candidate, why);
            return false;
        }
    };
    let settings = settings(config, &candidate.profile.name, Some(shard.random_block()));
    let fresh = l2tpv3_settings::new_local_params(shard, config);
    match sccrq_validation::first_row(shared.now(), settings, (local, fresh), candidate, from, to) {
        Ok(mut row) => {
            store_mode(&mut row, mode);
            // The other members order two tunnels with one key by this time, but the table's clock moves in steps.
            if let Some(earlier_ms) = shared.directory.key_holder_created_ms(&key) {
                row.created_ms = row.created_ms.max(earlier_ms + 1);
            }
            let claim = ExistingPeerTunnel::claimed(local, candidate.hash, row.created_ms);
            let claimed = shared.directory.claim(key, claim);
            if claimed && !propose_tunnel(shared, local, row, Some(key)) {
                shared.directory.claim_judged(&key, local, false);
                admission(shared).half_open_ended(from.ip());
            }
            claimed
        }
        Err(rejection) => {
            reject(shard, from, to, rejection);
            false
        }
    }
}

/// Proposes a new tunnel's row. Returns `false` if this node has lost the group, or the table takes no request.
pub(super) fn propose_tunnel(
    shared: &ControlPlaneState,
    tunnel: TunnelId,
    row: TunnelRow,
    key: Option<PeerAddressAndTunnelId>,
) -> bool {
    let Some(epoch) = shared.table.published().own_epoch(tunnel.group()) else { return false };
    let create = CreateTunnel { generation: Generation::first_of(epoch).get(), row: Some(row) };
    shared.table.propose(ProposalReplyTarget::Birth { tunnel, key }, create)
}

/// Counts a copy of this tunnel's SCCRQ, and returns whether it can be a duplicate. Otherwise the LAC has restarted.
fn tolerates_copy(shared: &ControlPlaneState, tunnel: TunnelId) -> bool {
    shared.directory.tunnel(tunnel).is_none_or(|facts| {
        facts.state != TunnelState::Established
            || shared.table.published().late_sccrqs.note(tunnel, facts.created_ms, shared.now().table_ms)
    })
}

/// Tells the other members which tunnels have had their one late duplicate.
pub(super) fn report_late_sccrqs(shard: &ShardContext, now: Duration) {
    let published = shard.shared.table.published();
    if shard.index == 0 {
        for message in published.late_sccrqs.report(now, published.table_ms()) {
            shard.shared.cluster.iter().for_each(|members| members.broadcast(&message));
        }
    }
}

/// Whether the peer may open a tunnel while this node is opening one to the same peer. If both ends want a single
/// tunnel, both send a tie breaker (RFC 2661 §4.4.3). A peer that sends none may be opening a tunnel for another
/// purpose.
fn resolve_simultaneous_open(
    shard: &ShardContext,
    (from, to): (SocketAddr, SocketAddr),
    local: TunnelId,
    candidate: &ValidatedSccrq,
) -> bool {
    let (shared, theirs) = (&shard.shared, candidate.sccrq.tie_breaker);
    let crossing = theirs.and_then(|_| shared.directory.being_opened(from.ip()));
    // A tunnel that another node is opening is ignored here. If both tunnels come up, `sites` closes the surplus one.
    let ours = crossing.filter(|(tunnel, _)| shared.table.published().owns(*tunnel));
    let Some((tunnel, ours)) = ours else { return true };
    let tie = resolve_tie(Some(ours), theirs);
    if matches!(tie, Tie::Lost | Tie::BothLost) {
        let command = TunnelCommand::Cross(Box::new(candidate.sccrq.clone()));
        shared.command_tunnel(tunnel, command);
    }
    // In L2TPv2 the loser discards its own tunnel silently. In L2TPv3 the winner refuses it (RFC 3931 §5.4.3).
    if tie == Tie::Won && candidate.v3.is_some() {
        send_refusal(
            shard,
            from,
            to,
            &candidate.refusal(local, ResultCode::new(stop_result::ALREADY_EXISTS)),
        );
    }
    matches!(tie, Tie::Lost | Tie::Independent)
}

/// Passes a datagram to its tunnel, which may be on another shard or another node.
fn forward_to_tunnel(
    shard: &ShardContext,
    tunnel: TunnelId,
    from: SocketAddr,
    to: SocketAddr,
    datagram: &[u8],
) {
    let shared = &shard.shared;
    let datagram = datagram.to_vec();
    if shared.table.published().owns(tunnel) {
        shared.shard_of(tunnel).send(ShardInput::Control { tunnel, datagram });
    } else {
        let packet = InboundMessage::Control { from, to, tunnel: tunnel.get(), datagram };
        owner_relay::relay_to_owner(shard, tunnel, packet);
    }
}

/// Counts and logs a newly established tunnel.
pub(crate) fn on_established(shard: &ShardContext, tunnel: TunnelId) {
    let shared = &shard.shared;
    shared.metrics.count(Counter::TunnelsOpened);
    if let Some(facts) = shared.directory.tunnel(tunnel) {
        tracing::info!(profile = %facts.profile, "tunnel established");
    }
}
