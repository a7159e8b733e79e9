//! Orders a batch of outgoing messages so that those of one size for one LAC are adjacent. The packet thread sends
//! each such group as one UDP GSO message, which passes through the kernel's network stack only once.
//!
//! The frames of one session keep their order. A control message keeps its position among all messages of its tunnel,
//! so that, for example, a CDN does not overtake the LCP Terminate-Request.

use std::net::SocketAddr;

use holdfast_dataplane::routes::TrustedKeyMap;
use holdfast_protocol::{SessionId, TunnelId};

/// What determines the position of a message.
#[derive(Clone, Copy, Debug)]
pub(super) struct SendOrderInput {
    pub(super) peer: SocketAddr,
    pub(super) tunnel: Option<TunnelId>,
    /// `None` for a control message.
    pub(super) session: Option<SessionId>,
    pub(super) bytes: usize,
}

/// Assigns the messages of one batch to numbered groups. Colliding keys cost little, because a batch is small.
#[derive(Debug, Default)]
pub(super) struct SendOrder {
    groups: usize,
    /// The newest group by peer, size, and whether it has PPP frames, whose L2TP header is still to be added.
    newest: TrustedKeyMap<(SocketAddr, usize, bool), usize>,
    tunnels: TrustedKeyMap<Option<TunnelId>, LastGroups>,
    sessions: TrustedKeyMap<(Option<TunnelId>, SessionId), usize>,
}

/// The highest groups that have messages of one tunnel.
#[derive(Debug, Default)]
struct LastGroups {
    control: usize,
    any: usize,
}

impl SendOrder {
    /// Returns the group of the next message. The batch must be sorted by group with a stable sort.
    pub(super) fn group_of(&mut self, message: SendOrderInput) -> usize {
        let tunnel = self.tunnels.entry(message.tunnel).or_default();
        let (earliest, last) = match message.session {
            Some(session) => {
                let last = self.sessions.entry((message.tunnel, session)).or_default();
                (tunnel.control.max(*last), last)
            }
            None => (tunnel.any, &mut tunnel.control),
        };
        let key = (message.peer, message.bytes, message.session.is_some());
        let group = self.newest.entry(key).or_default();
        if *group < earliest.max(1) {
            self.groups += 1;
            *group = self.groups;
        }
        *last = *group;
        tunnel.any = tunnel.any.max(*group);
        *group
    }

    /// Begins the next batch.
    pub(super) fn clear(&mut self) {
        self.groups = 0;
        self.newest.clear();
        self.tunnels.clear();
        self.sessions.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the groups of messages with this tunnel, session and size. Session 0 is a control message.
    fn groups<const N: usize>(messages: [(u16, u16, usize); N]) -> [usize; N] {
        let mut order = SendOrder::default();
        messages.map(|(tunnel, session, bytes)| {
            order.group_of(SendOrderInput {
                peer: ([192, 0, 2, (tunnel / 10) as u8], 1701).into(),
                tunnel: TunnelId::new(tunnel),
                session: SessionId::new(session),
                bytes,
            })
        })
    }

    #[test]
    fn messages_of_one_size_for_one_lac_share_a_group() {
        let frames = [(1, 1, 14), (1, 1, 30), (11, 1, 14), (1, 2, 14), (2, 1, 30)];
        assert_eq!(groups(frames), [1, 2, 3, 1, 2]);
        assert_eq!(groups([(1, 0, 12), (2, 0, 28), (3, 0, 12)]), [1, 2, 1]);
    }

    #[test]
    fn only_independent_messages_overtake_each_other() {
        for number in 0..12_u16.pow(4) {
            let digits = [0, 1, 2, 3].map(|at| number / 12_u16.pow(at) % 12);
            let messages = digits.map(|digit| (1 + digit / 6, digit % 3, usize::from(digit % 2)));
            let groups = groups(messages);
            for (first, second) in [(0, 1), (0, 2), (0, 3), (1, 2), (1, 3), (2, 3)] {
                let (a, b) = (messages[first], messages[second]);
                let is_independent = a.0 != b.0 || (a.1 != b.1 && a.1 != 0 && b.1 != 0);
                assert!(is_independent || groups[first] <= groups[second], "{messages:?}");
            }
        }
    }
}
