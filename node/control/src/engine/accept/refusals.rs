//! Refuses an SCCRQ: checks the tunnel limits, sends the StopCCN, and logs and records the reason.

use std::net::SocketAddr;

use holdfast_cluster::records::{Reason, Why};
use holdfast_config::Config;
use holdfast_lns::admission::sccrq_validation::{self, CapacityRefusal, SccrqRejection, ValidatedSccrq};
use holdfast_lns::reason;
use holdfast_protocol::iana::stop_result;
use holdfast_protocol::{Refusal, TunnelId};
use holdfast_table::ended_calls::{HistoryEvent, RefusedTunnelOrCall};
use holdfast_telemetry::logging::EscapedText;
use holdfast_telemetry::metrics::{Counter, Limit};
use holdfast_telemetry::throttled;

use super::admission;
use crate::engine::{
    ControlPlaneState, Output, ShardContext, ipsec_admission, l2tpv3_settings, trace_events,
};

/// Refuses an SCCRQ from an address that no `[[lac]]` allows. It uses none of the admission budget, because these
/// refusals have their own rate limit.
pub(super) fn refuse_unknown_source(shard: &ShardContext, from: SocketAddr, to: SocketAddr, datagram: &[u8]) {
    let shared = &shard.shared;
    if !admission(shared).may_be_answered(shared.now().monotonic) {
        shared.metrics.count(Counter::SccrqRateDropped);
        shared.metrics.hit(Limit::SccrqRate);
        return;
    }
    // This ID appears only in the refusal. No tunnel is opened with it.
    let named = TunnelId::new(shard.entropy.borrow_mut().next_u16() | 1).expect("an odd number is not zero");
    if let Err(rejection) = sccrq_validation::parse_initial_message(datagram, named, |_| None) {
        reject(shard, from, to, rejection);
    }
}

pub(super) fn refuse_for_ipsec(
    shard: &ShardContext,
    (from, to): (SocketAddr, SocketAddr),
    local: TunnelId,
    candidate: &ValidatedSccrq,
    why: ipsec_admission::IpsecRefusalReason,
) {
    shard.shared.metrics.count(Counter::IpsecRefused);
    report_refused(&shard.shared, from, candidate, why.text());
    let refusal = sccrq_validation::refuse(local, candidate, CapacityRefusal::Limit(why.stop_ccn_text()));
    send_refusal(shard, from, to, &refusal);
}

pub(super) fn report_refused(
    shared: &ControlPlaneState,
    from: SocketAddr,
    candidate: &ValidatedSccrq,
    why: &str,
) {
    throttled!(of Some(from.ip()) => warn, %from, "LAC refused: {}", why);
    let reason = reason::of_refused_tunnel(Why::CallRefused, why);
    record_refusal(shared, from, &candidate.sccrq.host_name, Vec::new(), reason);
}

pub(super) fn capacity_refusal(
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
        Some((Limit::LacTunnels, CapacityRefusal::Limit("tunnel limit of this LAC reached")))
    } else {
        None
    }
}

pub(super) fn reject(shard: &ShardContext, from: SocketAddr, to: SocketAddr, rejection: SccrqRejection) {
    let metrics = &shard.shared.metrics;
    match rejection {
        SccrqRejection::Drop(why) => {
            metrics.count(Counter::ControlMalformed);
            throttled!(of Some(from.ip()) => warn, %from, why, "SCCRQ dropped");
        }
        SccrqRejection::NotAllowed { host_name, refusal } => {
            metrics.count(Counter::LacRefused);
            throttled!(
                of Some(from.ip()) => warn,
                %from,
                host_name = %EscapedText(&host_name),
                "unknown LAC refused: no [[lac]] section allows this host name and address; add a section \
                 and reload"
            );
            record_refusal(&shard.shared, from, &host_name, Vec::new(), reason::of(Why::LacUnknown, ""));
            send_refusal(shard, from, to, &refusal);
        }
        SccrqRejection::Unauthentic { host_name, error } => {
            l2tpv3_settings::report_digest(&shard.shared, from, error);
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
                stop_result::VERSION_UNSUPPORTED => ": check versions in its [[lac]]",
                _ => "",
            };
            throttled!(of Some(from.ip()) => warn, %from, result = holdfast_api::support::disconnect_reasons::describe_result_code(&refusal.result), "SCCRQ refused{remedy}");
            let reason =
                reason::of_refused_tunnel(Why::Protocol, [&refusal.result.text, remedy.as_bytes()].concat());
            record_refusal(&shard.shared, from, b"", Vec::new(), reason);
            send_refusal(shard, from, to, &refusal);
        }
    }
}

/// Records a refused LAC or call in the call history.
pub(crate) fn record_refusal(
    shared: &ControlPlaneState,
    lac: SocketAddr,
    host_name: &[u8],
    calling_number: Vec<u8>,
    reason: Reason,
) {
    let away = RefusedTunnelOrCall { lac, host_name: host_name.to_vec(), calling_number, reason };
    let published = shared.table.published();
    published.calls_over.note(&shared.metrics, HistoryEvent::TurnedAway(Box::new(away)));
}

pub(super) fn send_refusal(shard: &ShardContext, from: SocketAddr, to: SocketAddr, refusal: &Refusal) {
    trace_events::trace_initial_message(&shard.shared, from, to, false, &refusal.octets);
    // The refusal is sent once. A LAC that misses it retransmits its SCCRQ.
    shard.emit(Output::Control {
        tunnel: None,
        local: Some(to),
        peer: from,
        datagram: refusal.octets.clone(),
    });
}
