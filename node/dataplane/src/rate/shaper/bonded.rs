//! The queue of a [bond](crate::bond) that spreads packets. It belongs to the first line, and a packet gets its line
//! when it leaves the queue.

use std::time::Duration;

use super::{DequeueResult, QueueBypassReason, Shaper, WAIT_MAX, WAITS_PER_PACKET_MAX};
use crate::ForwardingTable;
use crate::ip::{IpHeaderView, TCP};
use crate::rate::{Direction, codel};

/// CoDel's target for a bond. TCP takes some reordered packets for lost. The longer queue keeps the lines busy when it
/// then slows down, and delays no other flow.
const BOND_TARGET: Duration = Duration::from_millis(20);
/// A flow with a longer backlog is no call. This is below [`BOND_TARGET`], so that such a flow is spread before it
/// loses packets.
const BULK_BACKLOG: Duration = Duration::from_millis(15);

impl Shaper {
    /// Like [`Self::pop`], for the queue of the line `first`. Also returns the line that has been charged.
    pub fn pop_bonded(
        &mut self,
        number: u32,
        now: Duration,
        (table, first): (&ForwardingTable, u32),
        out: &mut [u8],
    ) -> (DequeueResult, u32) {
        let (Some(waiting), Some(arena)) = (self.waiting.get_mut(number as usize), &mut self.arena) else {
            return (DequeueResult::default(), first);
        };
        let rate = |line| table.session(line).rate(Direction::Down);
        let target = codel::target(rate(first).map(|(limit, _)| limit).as_ref()).max(BOND_TARGET);
        let credit = if waiting.waits < WAITS_PER_PACKET_MAX { Duration::ZERO } else { WAIT_MAX };
        let (mut wait, mut line) = (Duration::ZERO, first);
        let popped = waiting.queue.pop_if(arena, now, target, out, |packet, backlog| {
            (wait, line) = earliest_line(now, (table, first), packet, backlog);
            wait <= credit
        });
        waiting.waits = if wait <= credit || wait > WAIT_MAX { 0 } else { waiting.waits + 1 };
        match (popped.length, rate(line)) {
            (Some(length), Some((limit, bucket))) => bucket.charge(&limit, now, length),
            (Some(_), None) => {}
            (None, _) if wait > credit => self.wait(number, now + wait.min(WAIT_MAX)),
            (None, _) => self.retire(number),
        }
        (popped, line)
    }
}

/// Returns the time until a line can send the packet, and that line. The first line is preferred: its bucket must stay
/// empty while packets wait, or the fast path would overtake them.
fn earliest_line(
    now: Duration,
    (table, first): (&ForwardingTable, u32),
    packet: &[u8],
    backlog: Duration,
) -> (Duration, u32) {
    let wait_for = |line| {
        let (limit, bucket) = table.session(line).rate(Direction::Down)?;
        Some((bucket.wait(&limit, now), line))
    };
    let on_first = wait_for(first).unwrap_or((Duration::ZERO, first));
    // Outside TCP, a flow that builds no queue is probably a call, even if its packets are large and unmarked.
    // Small packets that do build one must use all lines, or the whole bond would wait for the first line.
    let is_bulk = |view: &IpHeaderView| match QueueBypassReason::of(view) {
        Some(QueueBypassReason::Voice) => false,
        None if view.protocol == TCP => true,
        Some(QueueBypassReason::Small) | None => backlog > BULK_BACKLOG,
    };
    match IpHeaderView::parse(packet) {
        Ok(view) if !on_first.0.is_zero() && is_bulk(&view) => {
            let lines = table.permitted_lines(first, packet, &view).filter_map(wait_for);
            lines.min_by_key(|(wait, _)| *wait).unwrap_or(on_first)
        }
        _ => on_first,
    }
}
