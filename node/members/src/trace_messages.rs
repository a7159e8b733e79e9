//! Extends a subscriber trace to all members. The node on which the operator started the trace repeatedly
//! sends the request to the other members, and they send back their trace events.

use holdfast_api::support::{TraceEvent, TraceTarget, Tracer};
use holdfast_cluster::NodeId;
use prost::Message;

use crate::peers::tags;

/// Encodes a request for a trace.
pub fn encode_trace(number: u64, target: &TraceTarget) -> Vec<u8> {
    let (tag, body) = match &target.text {
        Some((text, _)) if *target == TraceTarget::containing(text) => (tags::TRACE_REQUEST, text.clone()),
        _ => (tags::TRACE_TARGET, serde_json::json!(target).to_string()),
    };
    [&[tag], &number.to_be_bytes()[..], body.as_bytes()].concat()
}

/// Encodes a request to include packets in the trace `number`. Older releases ignore it.
pub fn encode_packets(number: u64) -> Vec<u8> {
    [&[tags::TRACE_PACKETS], &number.to_be_bytes()[..]].concat()
}

/// Encodes one event of the trace `number`.
pub fn encode_event(number: u64, line: &TraceEvent) -> Vec<u8> {
    [&[tags::TRACE_EVENT], &number.to_be_bytes()[..], &line.encode_to_vec()].concat()
}

/// Handles a trace request or event. Returns `false` for other messages.
pub fn handle_message(tracer: &Tracer, from: NodeId, octets: &[u8]) -> bool {
    let [
        kind @ (tags::TRACE_REQUEST | tags::TRACE_TARGET | tags::TRACE_EVENT | tags::TRACE_PACKETS),
        rest @ ..,
    ] = octets
    else {
        return false;
    };
    let Some((number, body)) = rest.split_first_chunk::<8>() else {
        return true;
    };
    let number = u64::from_be_bytes(*number);
    match *kind {
        tags::TRACE_REQUEST => {
            tracer.begin_for(from, number, &TraceTarget::containing(&String::from_utf8_lossy(body)))
        }
        tags::TRACE_TARGET => {
            serde_json::from_slice(body).iter().for_each(|it| tracer.begin_for(from, number, it))
        }
        tags::TRACE_PACKETS => tracer.add_packets(number),
        _ => TraceEvent::decode(body).into_iter().for_each(|line| tracer.deliver(number, line)),
    }
    true
}
