//! A sample filter, and packets to match against it.

use std::sync::Arc;

use etherparse::PacketBuilder;
use holdfast_dataplane::filter::{DenyReply, Filter};

/// Builds a filter named `garden`.
pub fn filter(rules: &[&str], answer: DenyReply) -> Arc<Filter> {
    let rules = rules.iter().map(|rule| rule.parse().expect("a rule")).collect();
    Arc::new(Filter::new("garden", rules, answer, Arc::default()))
}

pub fn udp(source: [u8; 4], destination: [u8; 4], port: u16) -> Vec<u8> {
    let mut packet = Vec::new();
    PacketBuilder::ipv4(source, destination, 64)
        .udp(4000, port)
        .write(&mut packet, &[7; 20])
        .expect("write to a Vec");
    packet
}
