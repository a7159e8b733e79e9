//! Extends a subscriber trace to all members. The node on which the operator started the trace repeatedly
//! sends the request to the other members, and they send back their trace events.

use holdfast_api::support::{TraceEvent, Tracer};
use holdfast_cluster::NodeId;
use prost::Message;

use crate::peers::tags;

/// Encodes a request to trace the subscribers that match `query`.
pub fn encode_trace(number: u64, query: &str) -> Vec<u8> {
    [&[tags::TRACE_REQUEST], &number.to_be_bytes()[..], query.as_bytes()].concat()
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
    let [kind @ (tags::TRACE_REQUEST | tags::TRACE_EVENT | tags::TRACE_PACKETS), rest @ ..] = octets else {
        return false;
    };
    let Some((number, body)) = rest.split_first_chunk::<8>() else {
        return true;
    };
    let number = u64::from_be_bytes(*number);
    match *kind {
        tags::TRACE_REQUEST => {
            let query = std::str::from_utf8(body).ok().and_then(|query| query.parse().ok());
            query.into_iter().for_each(|query| tracer.begin_for(from, number, query));
        }
        tags::TRACE_PACKETS => tracer.add_packets(number),
        _ => TraceEvent::decode(body).into_iter().for_each(|line| tracer.deliver(number, line)),
    }
    true
}
