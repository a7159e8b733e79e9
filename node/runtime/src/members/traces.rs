//! Extends a trace to all members. The node that an operator has asked repeatedly tells the other members what to
//! trace, and they send back the trace lines.

use holdfast_cluster::NodeId;
use prost::Message;

use crate::support::{TraceEvent, Tracer};

const TRACE: u8 = 0xd9;
const TRACED: u8 = 0xda;
const PACKETS: u8 = 0xdb;

/// Asks for the lines about somebody.
pub fn encode_trace(number: u64, who: &str) -> Vec<u8> {
    [&[TRACE], &number.to_be_bytes()[..], who.as_bytes()].concat()
}

/// Asks for the packets of whoever the trace of this number is about, too; older members pass it over.
pub fn encode_packets(number: u64) -> Vec<u8> {
    [&[PACKETS], &number.to_be_bytes()[..]].concat()
}

/// One of them.
pub fn encode_line(number: u64, line: &TraceEvent) -> Vec<u8> {
    [&[TRACED], &number.to_be_bytes()[..], &line.encode_to_vec()].concat()
}

/// Takes either in; `false`: it is something else.
pub fn take(tracer: &Tracer, from: NodeId, octets: &[u8]) -> bool {
    let [kind @ (TRACE | TRACED | PACKETS), rest @ ..] = octets else {
        return false;
    };
    let Some((number, body)) = rest.split_first_chunk::<8>() else {
        return true;
    };
    let number = u64::from_be_bytes(*number);
    match *kind {
        TRACE => {
            let who = std::str::from_utf8(body).ok().and_then(|who| who.parse().ok());
            who.into_iter()
                .for_each(|who| tracer.begin_for(from, number, who));
        }
        PACKETS => tracer.add_packets(number),
        _ => TraceEvent::decode(body)
            .into_iter()
            .for_each(|line| tracer.deliver(number, line)),
    }
    true
}
