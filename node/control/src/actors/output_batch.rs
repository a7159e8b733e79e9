//! Collects what a shard's actors output for other threads: datagrams, RADIUS requests and proposals.
//!
//! Waking a thread costs more than most messages, and each wake-up of the table's thread costs a sync of the log. The
//! batch is passed on as soon as the actors have no more input, so a single call does not wait.

use std::time::Duration;

use super::send_order::{SendOrder, SendOrderInput};
use crate::engine::Output;

/// A busy thread passes the batch on at this many outputs, so that the other threads can work in parallel.
const OUTPUTS_MAX: usize = 512;
/// A busy thread passes the batch on after this long.
const DELAY_MAX: Duration = Duration::from_millis(8);

/// The outputs that have not been passed on yet.
#[derive(Debug, Default)]
pub(super) struct OutputBatch {
    /// Each with its group in `order`.
    outputs: Vec<(usize, Output)>,
    order: SendOrder,
    /// Proposals are in the table's queue already, which keeps them ahead of later queries.
    pub(super) proposals: usize,
    begun: Option<Duration>,
}

impl OutputBatch {
    pub(super) fn push(&mut self, output: Output) {
        let group = message_info(&output).map_or(0, |message| self.order.group_of(message));
        self.outputs.push((group, output));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.outputs.is_empty() && self.proposals == 0
    }

    pub(super) fn is_full(&self) -> bool {
        self.outputs.len() + self.proposals >= OUTPUTS_MAX
    }

    /// Whether the batch must not wait for further outputs. Its age counts from the first call.
    pub(super) fn is_due(&mut self, now: Duration) -> bool {
        self.is_full() || now >= *self.begun.get_or_insert(now) + DELAY_MAX
    }

    /// Empties the batch, and returns the outputs in the order of sending.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = Output> {
        (self.proposals, self.begun) = (0, None);
        self.order.clear();
        // This stable sort moves each of the large elements only once.
        self.outputs.sort_by_cached_key(|(group, _)| *group);
        self.outputs.drain(..).map(|(_, output)| output)
    }
}

fn message_info(output: &Output) -> Option<SendOrderInput> {
    match output {
        Output::Control { tunnel, peer, datagram, .. } => {
            Some(SendOrderInput { peer: *peer, tunnel: *tunnel, session: None, bytes: datagram.len() })
        }
        Output::Frame { route, frame, .. } => Some(SendOrderInput {
            peer: route.peer,
            tunnel: Some(route.tunnel),
            session: Some(route.session),
            bytes: frame.len(),
        }),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::TunnelId;

    use super::*;

    #[test]
    fn batch_is_due_when_it_is_old_or_full_and_leaves_in_groups() {
        let (mut batch, now) = (OutputBatch::default(), Duration::from_secs(1));
        for (tunnel, bytes) in [(1, 12), (2, 28), (3, 12)] {
            batch.push(Output::Control {
                tunnel: TunnelId::new(tunnel),
                local: None,
                peer: ([192, 0, 2, 1], 1701).into(),
                datagram: vec![0; bytes],
            });
        }
        assert!(!batch.is_due(now) && batch.is_due(now + DELAY_MAX));
        let tunnels = batch.drain().filter_map(|output| message_info(&output)?.tunnel);
        assert!(tunnels.map(TunnelId::get).eq([1, 3, 2]));
        assert!(batch.is_empty());
        batch.proposals = OUTPUTS_MAX - 1;
        assert!(!batch.is_empty() && !batch.is_due(now + DELAY_MAX));
        batch.proposals += 1;
        assert!(batch.is_due(now + DELAY_MAX));
    }
}
