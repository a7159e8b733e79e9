//! The packet and byte totals of one session.

use holdfast_cluster::records::Traffic;
use holdfast_dataplane::SessionTotals;
use prost::encoding::{decode_varint, encode_varint};

/// Octets and packets of one session since it began, over all processes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TrafficTotals {
    /// Packets from the subscriber.
    pub rx_packets: u64,
    /// Bytes of IP packets from the subscriber.
    pub rx_octets: u64,
    /// Packets to the subscriber.
    pub tx_packets: u64,
    /// Bytes of IP packets to the subscriber.
    pub tx_octets: u64,
    /// Packets dropped in either direction, by the current process only.
    pub drops: u64,
}

impl From<TrafficTotals> for Traffic {
    fn from(totals: TrafficTotals) -> Self {
        Self {
            input_octets: totals.rx_octets,
            output_octets: totals.tx_octets,
            input_packets: totals.rx_packets,
            output_packets: totals.tx_packets,
        }
    }
}

impl From<&SessionTotals> for TrafficTotals {
    fn from(counted: &SessionTotals) -> Self {
        Self {
            rx_packets: counted.received_packets,
            rx_octets: counted.received_octets,
            tx_packets: counted.sent_packets,
            tx_octets: counted.sent_octets,
            drops: counted.drops.iter().sum(),
        }
    }
}

impl TrafficTotals {
    /// The sum, field by field.
    pub fn plus(self, other: Self) -> Self {
        self.zip_with(other, u64::saturating_add)
    }

    /// Returns the maximum of each field.
    pub fn highest(self, other: Self) -> Self {
        self.zip_with(other, u64::max)
    }

    /// Returns the saturating difference of each field.
    pub(crate) fn minus(self, other: Self) -> Self {
        self.zip_with(other, u64::saturating_sub)
    }

    pub(super) fn without_drops(self) -> Self {
        Self { drops: 0, ..self }
    }

    /// Appends five varints.
    pub(super) fn encode(self, bytes: &mut Vec<u8>) {
        for number in [self.rx_packets, self.rx_octets, self.tx_packets, self.tx_octets, self.drops] {
            encode_varint(number, bytes);
        }
    }

    pub(super) fn decode(bytes: &mut &[u8]) -> Option<Self> {
        let mut next = || decode_varint(bytes).ok();
        Some(Self {
            rx_packets: next()?,
            rx_octets: next()?,
            tx_packets: next()?,
            tx_octets: next()?,
            drops: next()?,
        })
    }

    fn zip_with(self, other: Self, of: fn(u64, u64) -> u64) -> Self {
        Self {
            rx_packets: of(self.rx_packets, other.rx_packets),
            rx_octets: of(self.rx_octets, other.rx_octets),
            tx_packets: of(self.tx_packets, other.tx_packets),
            tx_octets: of(self.tx_octets, other.tx_octets),
            drops: of(self.drops, other.drops),
        }
    }
}
