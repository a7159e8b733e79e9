//! Turns an SCCRQ into a tunnel: applies admission control and limits, detects retransmissions, and proposes the
//! tunnel's row to the session table.

use std::net::SocketAddr;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use holdfast_cluster::Life;
use holdfast_cluster::commands::CreateTunnel;
use holdfast_cluster::records::{Reason, TunnelState, Why};
use holdfast_config::{Config, LacConfig, Version};
use holdfast_dataplane::header;
use holdfast_dataplane::ipsec::Mode;
use holdfast_io::InboundMessage;
use holdfast_lns::admission::acceptor::{
    self, CapacityRefusal, InitialMessage, LacProfile, SccrqRejection, ValidatedSccrq,
};
use holdfast_lns::admission::sccrq_duplicates::{ExistingPeerTunnel, PeerAddressAndTunnelId, RepeatedSccrq};
use holdfast_lns::admission::sccrq_queue::PendingSccrq;
use holdfast_lns::admission::{AdmissionDecision, ExceededLimit, TunnelAdmission};
use holdfast_lns::reason;
use holdfast_lns::rows::ipsec::store_mode;
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_ppp::{AuthMethod, LinkConfig};
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::{bearer, stop_result};
use holdfast_protocol::v3::Transport;
use holdfast_protocol::{Group, Refusal, Settings, Tie, TunnelId, resolve_tie};
use holdfast_runtime::messages::{ShardInput, TunnelCommand};
use holdfast_runtime::table::ProposalReplyTarget;
use holdfast_runtime::table::ended_calls::{HistoryEvent, RefusedTunnelOrCall};
use holdfast_runtime::table::indexes::directory::TunnelReservation;
use holdfast_telemetry::logging::EscapedText;
use holdfast_telemetry::metrics::{Counter, Limit};
use holdfast_telemetry::throttled;

use super::{ControlPlaneState, Output, ShardContext, ipsec, owner_relay, trace_events, v3};

const LOG_TARGET: &str = "holdfast::actors::accept";

/// How many random tunnel IDs are tried before a free one is searched for.
const TUNNEL_ID_DRAWS: u32 = 16;

/// How many queued SCCRQs one shard admits per 10 ms tick. The limit is needed because a new tunnel's calls
/// load the session table only later.
const SERVED_PER_TURN: usize = 16;

/// A LAC answers within one round trip. While other SCCRQs are queued, a half-open tunnel is evicted after this
/// timeout.
const HALF_OPEN_EVICTION_TIMEOUT: Duration = Duration::from_secs(2);

/// A control thread admits no new tunnel while more packets than this wait for it. A longer queue would delay the
/// HELLOs of established tunnels, and make admitted calls time out.
pub const CONTROL_WAITING_MAX: usize = 256;

/// Handles a control message with tunnel ID 0. `relayed` means that another node passed it on, because that
/// node owns no tunnel groups (ranges of tunnel IDs) or has no free ID in them.
pub fn on_sccrq(shard: &ShardContext, from: SocketAddr, to: SocketAddr, datagram: &[u8], relayed: bool) {
    let shared = &shard.shared;
    shared.metrics.count(Counter::SccrqReceived);
    trace_events::trace_initial_message(shared, from, to, true, datagram);
    if !shared.config.load().may_be_lac(from.ip()) {
        return refuse_unknown_source(shard, from, to, datagram);
    }
    let request = PendingSccrq {
        from,
        to,
        datagram: datagram.to_vec(),
        relayed,
    };
    let busy = exceeded_backlog_limit(shard);
    let limit = |over| {
        busy.filter(|_| over == ExceededLimit::TableBusy)
            .unwrap_or(limit(over))
    };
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

/// Refuses an SCCRQ from an address that no `[[lac]]` allows. It uses none of the admission budget, because these
/// refusals have their own rate limit.
fn refuse_unknown_source(shard: &ShardContext, from: SocketAddr, to: SocketAddr, datagram: &[u8]) {
    let shared = &shard.shared;
    if !admission(shared).may_be_answered(shared.now().monotonic) {
        shared.metrics.count(Counter::SccrqRateDropped);
        shared.metrics.hit(Limit::SccrqRate);
        return;
    }
    // This ID appears only in the refusal. No tunnel is opened with it.
    let named = TunnelId::new(shard.entropy.borrow_mut().next_u16() | 1).expect("an odd number is not zero");
    if let Err(rejection) = acceptor::parse_initial_message(datagram, named, |_| None) {
        reject(shard, from, to, rejection);
    }
}

/// Serves the SCCRQs that have waited and can be admitted now. Any shard may take them.
pub fn serve_waiting(shard: &ShardContext) {
    if exceeded_backlog_limit(shard).is_some() {
        return;
    }
    let now = shard.now().monotonic;
    let most = SERVED_PER_TURN.min(shard.starts.borrow().limits.new_tunnels);
    let taken = admission(&shard.shared).take_waiting(now, most);
    for request in taken {
        on_admitted(shard, &request);
    }
}

/// Evicts this shard's half-open tunnels whose LACs have not answered in time, if queued SCCRQs need their slots. A
/// forged SCCRQ is never followed by an answer.
pub fn evict_half_open(shard: &ShardContext) {
    let (shared, now) = (&shard.shared, shard.now().monotonic);
    let mut half_open = shard.half_open.borrow_mut();
    let source = |tunnel| {
        let facts = shared.directory.tunnel(tunnel)?;
        (facts.state == TunnelState::HalfOpen).then_some(facts.peer.ip())
    };
    while let Some((_, tunnel)) = half_open.front()
        && source(*tunnel).is_none()
    {
        half_open.pop_front();
    }
    // Do not evict on a busy node: the LAC's answer may still be queued here, and no new tunnel would be
    // admitted anyway.
    if admission(shared).waiting() == 0 || exceeded_backlog_limit(shard).is_some() {
        return;
    }
    half_open.retain(|(created, tunnel)| {
        if *created + HALF_OPEN_EVICTION_TIMEOUT > now {
            return true;
        }
        let Some(source) = source(*tunnel) else {
            return false;
        };
        let evict = admission(shared).needs_place_of(source);
        if evict {
            shared.metrics.count(Counter::HalfOpenGaveWay);
            let (tunnel, order) = (*tunnel, TunnelCommand::GiveWay);
            shared.order_tunnel(tunnel, order);
        }
        !evict
    });
}

/// The limit that the backlog of the session table or of this control thread exceeds, if any.
fn exceeded_backlog_limit(shard: &ShardContext) -> Option<Limit> {
    match () {
        () if shard.shared.table.waiting() > shard.starts.borrow().limits.table_waiting => {
            Some(Limit::TableWaiting)
        }
        () if shard.backlog.get() > CONTROL_WAITING_MAX => Some(Limit::ControlWaiting),
        () if shard.starts.borrow().delays_tunnels(shard.now().monotonic) => Some(Limit::Negotiations),
        () if !shard.starts.borrow().admits_tunnel(shard.now().monotonic) => Some(Limit::NewTunnels),
        () => None,
    }
}

/// Handles a message with tunnel ID 0 that has passed admission control.
fn on_admitted(shard: &ShardContext, request: &PendingSccrq) {
    if open_tunnel(shard, request) {
        let now = shard.now().monotonic;
        shard
            .starts
            .borrow_mut()
            .note_tunnel(now, shard.commit_time.get());
    } else {
        admission(&shard.shared).half_open_ended(request.from.ip());
    }
}

/// Parses the message, and opens a tunnel if it is an acceptable SCCRQ. Returns whether a tunnel was reserved
/// for it. If so, the caller must leave it in the half-open count, which the session table's thread
/// maintains.
fn open_tunnel(shard: &ShardContext, request: &PendingSccrq) -> bool {
    let PendingSccrq {
        from,
        to,
        ref datagram,
        relayed,
    } = *request;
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
    let find = |host_name: &[u8]| {
        config
            .lac(host_name, from.ip())
            .map(|lac| profile(shared, lac, from))
    };
    match acceptor::parse_initial_message(datagram, local, find) {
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
    shared
        .gate
        .admission
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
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
        Some(RepeatedSccrq::Duplicate(tunnel)) => {
            forward_to_tunnel(shard, tunnel, from, to, datagram);
            return false;
        }
        Some(RepeatedSccrq::Busy) => {
            shared.metrics.count(Counter::SccrqHalfOpenDropped);
            return false;
        }
        Some(RepeatedSccrq::Restarted) | None => {}
    }
    if !resolve_simultaneous_open(shard, (from, to), local, candidate) {
        return false;
    }
    if let Some((limit, why)) = capacity_refusal(shared, config, &candidate.profile.name) {
        shared.metrics.hit(limit);
        if let CapacityRefusal::Limit(why) = why {
            report_refused(shared, from, candidate, why);
        }
        send_refusal(shard, from, to, &acceptor::refuse(local, candidate, why));
        return false;
    }
    let mode = match ipsec::admit(shared, config, &candidate.profile.name, (from, to)) {
        Ok(mode) => mode,
        Err(why) => {
            refuse_for_ipsec(shard, (from, to), local, candidate, why);
            return false;
        }
    };
    let settings = settings(config, &candidate.profile.name, Some(shard.random_block()));
    let fresh = v3::new_local_params(shard, config);
    match acceptor::first_row(shared.now(), settings, (local, fresh), candidate, from, to) {
        Ok(mut row) => {
            store_mode(&mut row, mode);
            let claim = ExistingPeerTunnel::claimed(local, candidate.hash, row.created_ms);
            let claimed = shared.directory.claim(key, claim);
            if claimed {
                let epoch = shared.table.published().own_epoch(local.group());
                let proposed = epoch.is_some_and(|epoch| {
                    let generation = Life::first_of(epoch).get();
                    let create = CreateTunnel {
                        life: generation,
                        row: Some(row),
                    };
                    let reply = ProposalReplyTarget::Birth {
                        tunnel: local,
                        key: Some(key),
                    };
                    shared.table.propose(reply, create)
                });
                if !proposed {
                    shared.directory.claim_judged(&key, local, false);
                    admission(shared).half_open_ended(from.ip());
                }
            }
            claimed
        }
        Err(rejection) => {
            reject(shard, from, to, rejection);
            false
        }
    }
}

fn refuse_for_ipsec(
    shard: &ShardContext,
    (from, to): (SocketAddr, SocketAddr),
    local: TunnelId,
    candidate: &ValidatedSccrq,
    why: ipsec::IpsecRefusalReason,
) {
    shard.shared.metrics.count(Counter::IpsecRefused);
    report_refused(&shard.shared, from, candidate, why.text());
    let refusal = acceptor::refuse(local, candidate, CapacityRefusal::Limit(why.stop_ccn_text()));
    send_refusal(shard, from, to, &refusal);
}

fn report_refused(shared: &ControlPlaneState, from: SocketAddr, candidate: &ValidatedSccrq, why: &str) {
    throttled!(of Some(from.ip()) => warn, target: LOG_TARGET, %from, "LAC refused: {}", why);
    let reason = reason::of_refused_tunnel(Why::CallRefused, why);
    record_refusal(shared, from, &candidate.sccrq.host_name, Vec::new(), reason);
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
        let order = TunnelCommand::Cross(Box::new(candidate.sccrq.clone()));
        shared.order_tunnel(tunnel, order);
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
        shared
            .shard_of(tunnel)
            .send(ShardInput::Control { tunnel, datagram });
    } else {
        let packet = InboundMessage::Control {
            from,
            to,
            tunnel: tunnel.get(),
            datagram,
        };
        owner_relay::relay_to_owner(shard, tunnel, packet);
    }
}

fn capacity_refusal(
    shared: &ControlPlaneState,
    config: &Config,
    profile: &str,
) -> Option<(Limit, CapacityRefusal)> {
    let lac = config.lac_named(profile);
    let profile_limit = lac.and_then(|lac| lac.max_tunnels);
    if shared.is_closing() {
        Some((Limit::Tunnels, CapacityRefusal::Draining))
    } else if shared.table.published().reserve_in_use() {
        Some((Limit::Tunnels, CapacityRefusal::Limit("disk full")))
    } else if shared.directory.tunnels() >= config.l2tp.max_tunnels {
        Some((Limit::Tunnels, CapacityRefusal::Limit("tunnel limit reached")))
    } else if profile_limit.is_some_and(|limit| shared.directory.tunnels_of_profile(profile) >= limit) {
        Some((
            Limit::LacTunnels,
            CapacityRefusal::Limit("tunnel limit of this LAC reached"),
        ))
    } else {
        None
    }
}

/// Picks an unpredictable free tunnel ID that maps to the shard of `reservation`, and to a tunnel group that this
/// node owns. If few IDs are free, it takes the first one after a random ID.
pub(super) fn draw_tunnel_id(
    shard: &ShardContext,
    reservation: &mut TunnelReservation<'_>,
    ipsec: Option<Mode>,
) -> Option<TunnelId> {
    // Skip the tunnel groups that are about to move to another node.
    let groups = shard.shared.table.published().own_groups();
    let groups: Vec<Group> = groups
        .filter(|group| !shard.shared.gate.departures.is_going(*group))
        .collect();
    let tiers = ipsec::preferred_groups(&shard.shared, ipsec, groups);
    tiers
        .iter()
        .find_map(|groups| draw_from(shard, reservation, groups))
}

fn draw_from(
    shard: &ShardContext,
    reservation: &mut TunnelReservation<'_>,
    groups: &[Group],
) -> Option<TunnelId> {
    let wanted = reservation.shard();
    let shards = shard.shared.shards.len();
    let now_ms = shard.now().table_ms;
    let mut entropy = shard.entropy.borrow_mut();
    let drawn = (0..TUNNEL_ID_DRAWS)
        .filter_map(|_| {
            // The ID's low byte selects the shard, so adjust it to get the wanted shard.
            let random = entropy.next_u16();
            let group = groups.get(usize::from(random >> 8) * groups.len() / 256)?.index();
            let index = (usize::from(random & 0xff) / shards * shards
                + (wanted + shards - group % shards) % shards)
                & 0xff;
            TunnelId::new((group as u16) << 8 | index as u16)
        })
        .find(|id| id.shard(shards) == wanted && reservation.draw(*id, now_ms));
    drawn.or_else(|| {
        let ids = shard.shared.directory.ids();
        let random = entropy.next_u16();
        // Another shard may take the ID first. The search then continues.
        std::iter::from_fn(|| ids.find(groups, random, now_ms, |id| id.shard(shards) == wanted))
            .find(|id| reservation.draw(*id, now_ms))
    })
}

fn reject(shard: &ShardContext, from: SocketAddr, to: SocketAddr, rejection: SccrqRejection) {
    let metrics = &shard.shared.metrics;
    match rejection {
        SccrqRejection::Drop(why) => {
            metrics.count(Counter::ControlMalformed);
            throttled!(of Some(from.ip()) => warn, target: LOG_TARGET, %from, why, "SCCRQ dropped");
        }
        SccrqRejection::NotAllowed { host_name, refusal } => {
            metrics.count(Counter::LacRefused);
            throttled!(
                of Some(from.ip()) => warn,
                target: LOG_TARGET,
                %from,
                host_name = %EscapedText(&host_name),
                "unknown LAC refused: no [[lac]] section allows this host name and address; add a section \
                 and reload"
            );
            record_refusal(
                &shard.shared,
                from,
                &host_name,
                Vec::new(),
                reason::of(Why::LacUnknown, ""),
            );
            send_refusal(shard, from, to, &refusal);
        }
        SccrqRejection::Unauthentic { host_name, error } => {
            v3::report_digest(&shard.shared, from, error);
            record_refusal(
                &shard.shared,
                from,
                &host_name,
                Vec::new(),
                reason::of(Why::LacSecret, error.to_string()),
            );
        }
        SccrqRejection::Refused(refusal) => {
            metrics.count(Counter::LacRefused);
            let remedy = match refusal.result.result {
                stop_result::VERSION_UNSUPPORTED => {
                    ": check versions in its [[lac]]; L2TPv3 also needs session table version 10"
                }
                _ => "",
            };
            throttled!(of Some(from.ip()) => warn, target: LOG_TARGET, %from, result = holdfast_management::support::disconnect_reasons::describe_result_code(&refusal.result), "SCCRQ refused{remedy}");
            let reason =
                reason::of_refused_tunnel(Why::Protocol, [&refusal.result.text, remedy.as_bytes()].concat());
            record_refusal(&shard.shared, from, b"", Vec::new(), reason);
            send_refusal(shard, from, to, &refusal);
        }
    }
}

/// Records a refused LAC or call in the call history.
pub fn record_refusal(
    shared: &ControlPlaneState,
    lac: SocketAddr,
    host_name: &[u8],
    calling_number: Vec<u8>,
    reason: Reason,
) {
    let away = RefusedTunnelOrCall {
        lac,
        host_name: host_name.to_vec(),
        calling_number,
        reason,
    };
    let published = shared.table.published();
    published
        .calls_over
        .note(&shared.metrics, HistoryEvent::TurnedAway(Box::new(away)));
}

fn send_refusal(shard: &ShardContext, from: SocketAddr, to: SocketAddr, refusal: &Refusal) {
    trace_events::trace_initial_message(&shard.shared, from, to, false, &refusal.octets);
    // The refusal is sent once. A LAC that misses it retransmits its SCCRQ.
    shard.emit(Output::Control {
        tunnel: None,
        local: Some(to),
        peer: from,
        datagram: refusal.octets.clone(),
    });
}

fn profile(shared: &ControlPlaneState, lac: &LacConfig, from: SocketAddr) -> LacProfile {
    // Check `over_ip` here too: even if it is off, the sockets for IP protocol 115 may be open for a
    // `[[site]]`.
    let has_transport = header::transport(&from) == Transport::Udp || shared.config.load().l2tp.over_ip;
    LacProfile {
        allows_v2: lac.versions.contains(&Version::V2),
        allows_v3: lac.versions.contains(&Version::V3) && has_transport && v3::is_supported(shared),
        requires_digest: lac.require_digest,
        previous_secret: lac.previous_secret.as_ref().map(protocol_secret),
        name: lac.name.clone(),
        allowed: lac.allowed,
        secret: lac.secret.as_ref().map(protocol_secret),
        permissive: lac.permissive,
    }
}

pub(super) fn protocol_secret(secret: &holdfast_config::Secret) -> holdfast_protocol::Secret {
    holdfast_protocol::Secret::new(secret.expose())
}

/// The settings of a tunnel of this profile. A restored tunnel takes its challenge from its row.
pub fn settings(config: &Config, profile: &str, challenge: Option<[u8; 16]>) -> Settings {
    let lac = config.lac_named(profile);
    Settings {
        host_name: config.node.host_name.clone().into_bytes(),
        receive_window: config.l2tp.window,
        secret: lac.and_then(|lac| lac.secret.as_ref()).map(protocol_secret),
        challenge: challenge.filter(|_| lac.is_some_and(|lac| lac.require_challenge)),
        hello_interval: match is_planted(Bug::NeverAsks) {
            true => Duration::ZERO,
            false => config.l2tp.hello_interval,
        },
        first_retransmit: config.l2tp.first_retransmit,
        retransmit_cap: config.l2tp.retransmit_cap,
        max_retransmits: config.l2tp.max_retransmits,
        setup_timeout: config.l2tp.setup_timeout,
        connect_timeout: config.l2tp.connect_timeout,
        permissive: lac.is_some_and(|lac| lac.permissive),
        bearer: match lac.is_none_or(|lac| lac.outgoing_calls) {
            true => bearer::DIGITAL | bearer::ANALOG,
            false => 0,
        },
        ..Settings::default()
    }
}

/// The settings of a PPP link in a tunnel of this profile.
pub fn link_config(config: &Config, profile: &str) -> Arc<LinkConfig> {
    let lac = config.lac_named(profile);
    let auth = lac.and_then(|lac| lac.auth.as_ref()).unwrap_or(&config.ppp.auth);
    let link = LinkConfig {
        mru: config.ppp.mru,
        auth: auth.iter().map(|method| auth_method(*method)).collect(),
        local_name: config.node.host_name.clone().into_bytes(),
        echo_interval: config.ppp.echo_interval,
        echo_failures: config.ppp.echo_failures,
        setup_timeout: config.ppp.setup_timeout,
        accept_proxy: lac
            .and_then(|lac| lac.accept_proxy)
            .unwrap_or(config.ppp.accept_proxy),
        ..LinkConfig::default()
    };
    let for_mppe = lac.filter(|lac| lac.mppe != holdfast_config::Mppe::Off);
    Arc::new(
        for_mppe
            .and_then(|_| holdfast_lns::session::preferring_ms_chap(&link))
            .unwrap_or(link),
    )
}

const fn auth_method(method: holdfast_config::AuthMethod) -> AuthMethod {
    match method {
        holdfast_config::AuthMethod::Pap => AuthMethod::Pap,
        holdfast_config::AuthMethod::ChapMd5 => AuthMethod::ChapMd5,
        holdfast_config::AuthMethod::MsChapV2 => AuthMethod::MsChapV2,
    }
}

/// Counts and logs a newly established tunnel.
pub fn on_established(shard: &ShardContext, tunnel: TunnelId) {
    let shared = &shard.shared;
    shared.metrics.count(Counter::TunnelsOpened);
    if let Some(facts) = shared.directory.tunnel(tunnel) {
        tracing::info!(target: LOG_TARGET, profile = %facts.profile, "tunnel established");
    }
}
