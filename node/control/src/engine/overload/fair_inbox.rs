//! Serves the LACs in turn while packets queue up for a control thread. A call passes that queue six times, so in order
//! of arrival one LAC's mass redial would delay the calls of all others. Each LAC's packets keep their order.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;

use holdfast_io::InboundMessage;
use holdfast_members::relay_codec;

use crate::engine::ShardContext;

/// A shorter queue takes about 10 ms, and is served in order of arrival. That keeps each tunnel's packets together,
/// which saves about 4 % of a call's CPU time.
const SORT_FROM_PACKETS: usize = 512;
/// Further packets stay in the channel from the packet thread, which counts its overflow as `inbound_full`.
const SORTED_PACKETS_MAX: usize = 8_192;
/// The sorting pauses at so many packets without a tunnel. They share one turn, so more SCCRQs would grow old here, and
/// inflate the backlog that delays the admission of tunnels.
const WITHOUT_TUNNEL_MAX: usize = 64;

/// `None` for packets without a known tunnel, so that forged source addresses get no turns of their own.
type Lac = Option<IpAddr>;

/// The packets that have been taken from a shard's channel, and are not handled yet.
#[derive(Debug, Default)]
pub struct FairInbox {
    queues: BTreeMap<Lac, VecDeque<InboundMessage>>,
    turns: VecDeque<Lac>,
    waiting: usize,
}

impl FairInbox {
    pub fn waiting(&self) -> usize {
        self.waiting
    }

    /// Sorts a long queue of `arrived` packets, which `receive` takes from the channel.
    pub fn fill(
        &mut self,
        shard: &ShardContext,
        arrived: usize,
        receive: impl FnMut() -> Option<InboundMessage>,
    ) {
        // The packets from the time of a stall are known only by their number, so no later one may overtake them.
        if !shard.has_stale_packets.get() {
            self.sort(arrived, receive, |packet| shard.shared.lac(relay_codec::tunnel_of(packet)?));
        }
    }

    /// Returns `None` if the next packet is the channel's first.
    pub fn pop(&mut self) -> Option<InboundMessage> {
        let lac = self.turns.pop_front()?;
        let queue = self.queues.get_mut(&lac)?;
        let packet = queue.pop_front();
        match queue.is_empty() {
            true => _ = self.queues.remove(&lac),
            false => self.turns.push_back(lac),
        }
        self.waiting -= 1;
        packet
    }

    fn sort(
        &mut self,
        arrived: usize,
        mut receive: impl FnMut() -> Option<InboundMessage>,
        lac_of: impl Fn(&InboundMessage) -> Lac,
    ) {
        if self.waiting + arrived < SORT_FROM_PACKETS {
            return;
        }
        let most = SORTED_PACKETS_MAX.min(self.waiting + arrived);
        while self.waiting < most
            && self.queues.get(&None).is_none_or(|queue| queue.len() < WITHOUT_TUNNEL_MAX)
            && let Some(packet) = receive()
        {
            let lac = lac_of(&packet);
            let queue = self.queues.entry(lac).or_default();
            self.turns.extend(queue.is_empty().then_some(lac));
            queue.push_back(packet);
            self.waiting += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::{SessionId, TunnelId};

    use super::*;

    fn packet(lac: u16, number: u16) -> InboundMessage {
        InboundMessage::Disconnect {
            tunnel: TunnelId::new(lac).expect("not 0"),
            session: SessionId::new(number),
        }
    }

    /// Returns how many packets stay in the channel.
    fn offer(inbox: &mut FairInbox, lac: u16, count: u16) -> usize {
        let mut channel = (0..count).map(|number| packet(lac, number));
        inbox.sort(count.into(), || channel.next(), |_| Some([lac; 8].into()));
        channel.count()
    }

    #[test]
    fn quiet_lac_overtakes_a_burst_and_each_lac_keeps_its_order() {
        let mut inbox = FairInbox::default();
        assert_eq!([offer(&mut inbox, 1, 1_000), offer(&mut inbox, 2, 2)], [0, 0]);
        let first = [packet(1, 0), packet(2, 0), packet(1, 1), packet(2, 1)];
        let expected = first.into_iter().chain((2..1_000).map(|number| packet(1, number)));
        assert!(std::iter::from_fn(|| inbox.pop()).eq(expected));
        assert_eq!((inbox.waiting(), inbox.queues.len()), (0, 0));
    }

    #[test]
    fn flood_without_tunnels_stays_in_the_channel() {
        let mut inbox = FairInbox::default();
        inbox.sort(2_000, || Some(packet(1, 0)), |_| None);
        assert_eq!(inbox.waiting(), WITHOUT_TUNNEL_MAX);
    }

    #[test]
    fn short_queue_and_the_excess_of_a_long_one_stay_in_the_channel() {
        let mut inbox = FairInbox::default();
        assert_eq!((offer(&mut inbox, 1, 10), inbox.pop()), (10, None));
        assert_eq!(offer(&mut inbox, 1, 10_000), 10_000 - SORTED_PACKETS_MAX);
        inbox.pop();
        assert_eq!(offer(&mut inbox, 2, 3), 2);
    }
}
