//! Members of different releases exchange these messages, so their bytes must never change.

use holdfast_api::ClusterOperation;
use holdfast_api::support::TraceEvent;
use holdfast_cluster::NodeId;
use holdfast_protocol::{Group, SessionId, TunnelId};

use super::diagnostic_queries::{DiagnosticQuery, DiagnosticReply};
use super::joining::JoinRequest;
use super::leader_messages::{LeaderCommandOutcome, LeaderMessage, LeaderReply, LeaderRequest};
use super::pending_handovers::{HandoverMessage, HandoverRequest};
use super::remote_session_commands::{EchoReplyNotice, RemoteSessionCommand};
use super::topics::Topic::*;
use super::{call_history_messages, host_addresses, relay_codec, trace_messages, trunk_reports};

/// One message of each kind, also for the tests of the code that receives them.
pub fn messages() -> Vec<Vec<u8>> {
    let ids = TunnelId::new(0x102).zip(SessionId::new(0x304)).expect("not 0");
    let operation = ClusterOperation::Add { node: NodeId::new(4) };
    let answer = Ok(LeaderCommandOutcome::Done { groups_moved: 3 });
    let handover = HandoverRequest { groups: vec![Group::new(9)], to: NodeId::new(2), lead: true };
    let faults = trunk_reports::TrunkFaults([("eth1".into(), [(7, "down".into())].into())].into());
    let mut all = vec![
        relay_codec::encode_disconnect(ids.0, Some(ids.1)),
        LeaderMessage::Ask(LeaderRequest { token: 1, operation, remaining_ms: 5 }).encode(),
        LeaderMessage::Answered(LeaderReply { token: 1, answer }).encode(),
        LeaderMessage::NoMember.encode(),
        HandoverMessage::HandOver(handover).encode(),
        HandoverMessage::Stopping.encode(),
        HandoverMessage::Drained.encode(),
        RemoteSessionCommand::probe(ids, &Default::default()).encode(),
        EchoReplyNotice(ids).encode(),
        host_addresses::encode(&["192.0.2.0/24".parse().expect("a prefix")]),
        JoinRequest { boot: 6, has_lost: true }.encode(),
        call_history_messages::encode(b"record"),
        call_history_messages::encode_forget(b"ada"),
        trace_messages::encode_trace(7, &holdfast_api::support::TraceTarget::containing("ada")),
        trace_messages::encode_event(7, &TraceEvent::default()),
        trace_messages::encode_packets(7),
        DiagnosticQuery { who: "ada".into(), ..Default::default() }.encode_as(8),
        DiagnosticReply::default().encode_as(8),
        trunk_reports::encode(&faults, Vec::new()).concat(),
    ];
    let topics = [
        &[Quality, LinesHeard, BondDelays, Management, Keyring, Fitness, Settings, Records, Aggregates][..],
        &[RateUsage, LastHeard, HoldDown, Frozen, Counters, Outages, Timeline, Vrfs, Discarded, MassRedial],
        &[SilentRadius, LateSccrq],
    ];
    all.extend(topics.concat().iter().map(|topic| topic.encode(b"x")));
    all
}

#[test]
fn messages_have_the_bytes_of_earlier_releases() {
    let encoded = Vec::from_iter(messages().iter().map(|message| message.escape_ascii().to_string()));
    assert_eq!(encoded, Vec::from_iter(include_str!("recorded_messages.txt").lines()));
}
