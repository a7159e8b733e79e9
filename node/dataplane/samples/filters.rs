//! A sample filter, and packets to match against it.

use std::sync::Arc;

use holdfast_dataplane::filter::{DenyReply, Filter};

use super::builder::ip_packet;

/// Builds a filter named `garden`.
pub fn filter(rules: &[&str], answer: DenyReply) -> Arc<Filter> {
    let rules = rules.iter().map(|rule| rule.parse().expect("a rule")).collect();
    Arc::new(Filter::new("garden", rules, answer, Arc::default()))
}

pub fn udp(source: [u8; 4], destination: [u8; 4], port: u16) -> Vec<u8> {
    ip_packet(source, destination, 64).udp(4000, port, &[7; 20])
}
