//! Sends the downloads of a bond on its lines ([`holdfast_dataplane::bond`]).

use holdfast_dataplane::bond::BondMode;
use holdfast_dataplane::downlink::V2_DATA_HEADERS_LEN;
use holdfast_dataplane::ip::IpHeaderView;
use holdfast_dataplane::rate::{Direction, RateLimit};
use holdfast_dataplane::{DropReason, ForwardingTable};

use super::Worker;

/// The limits of the other lines that empty the queue of the line `first`. They are looked up only when they are read.
pub(super) fn other_limits(
    table: &ForwardingTable,
    first: u32,
    view: &IpHeaderView,
) -> impl Iterator<Item = RateLimit> {
    let destination = (table.session(first).bond == Some(BondMode::Packets)).then_some(view.destination);
    let others = destination.into_iter().flat_map(move |to| table.bond_lines(first, to).skip(1));
    others.filter_map(|line| Some(table.session(line).rate(Direction::Down)?.0))
}

impl Worker {
    /// Sends from the queue of the line `first` until no line may send its next packet.
    pub(super) fn drain_bond(&mut self, number: u32, first: u32) {
        loop {
            self.free_slot();
            let out = &mut self.send.slot()[V2_DATA_HEADERS_LEN..];
            let (popped, line) = self.shapers.down.pop_bonded(number, self.now, (&self.table, first), out);
            let Some(length) = self.count_popped(first, popped, DropReason::RateDown) else {
                return;
            };
            self.count_bonded(first, line, length);
            let packet = &self.send.slot()[V2_DATA_HEADERS_LEN..][..length];
            if self.tracer.is_on() {
                self.tracer.note_bonded(self.now, &self.table, [first, line], packet);
            }
            match IpHeaderView::parse(packet) {
                Ok(view) => self.send_charged(line, view),
                Err(reason) => self.shard.counters.count_drop(reason),
            }
        }
    }

    /// Tells the pacer, the division of rates and the aggregates about a packet that leaves on `line`.
    fn count_bonded(&mut self, first: u32, line: u32, length: usize) {
        self.shapers.pacer.count_packet();
        let session = self.table.session(line);
        let Some((limit, bucket)) = session.rate(Direction::Down) else {
            return;
        };
        // The packet has been sampled for the first line before it was queued.
        if line != first {
            self.shapers.pacer.note_limit(&limit);
            self.sample(line, Direction::Down, &limit, length);
        }
        if line == first || bucket.is_low(&limit, self.now) {
            session.shared.buckets.count_held(self.shard.settings.shard, Direction::Down, length);
        }
    }
}

#[cfg(test)]
mod tests;
