//! Remembers the last source that has sent a tunnel's datagram, but is not its peer.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The halves of the address, and the time above the port. Only the tunnel's shard writes. A reader may mix two sources
/// that alternate, which is harmless in a diagnosis.
#[derive(Debug, Default)]
pub struct StraySource([AtomicU64; 3]);

impl StraySource {
    #[cold]
    pub(crate) fn note(&self, now_ms: u64, from: SocketAddr) {
        let bits = match from.ip() {
            IpAddr::V4(address) => address.to_ipv6_mapped().to_bits(),
            IpAddr::V6(address) => address.to_bits(),
        };
        let words = [(bits >> 64) as u64, bits as u64, now_ms << 16 | u64::from(from.port())];
        self.0.iter().zip(words).for_each(|(word, value)| word.store(value, Relaxed));
    }

    /// The source, and when it last sent, as time since boot.
    pub fn last(&self) -> Option<(SocketAddr, Duration)> {
        let [high, low, rest] = self.0.each_ref().map(|word| word.load(Relaxed));
        let address = Ipv6Addr::from_bits(u128::from(high) << 64 | u128::from(low)).to_canonical();
        (rest != 0).then(|| (SocketAddr::new(address, rest as u16), Duration::from_millis(rest >> 16)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_source_is_kept_with_its_time() {
        let stray = StraySource::default();
        assert_eq!(stray.last(), None);
        for source in ["192.0.2.1:61001", "[2001:db8::1]:1701"].map(|it| it.parse().expect("an address")) {
            stray.note(7_000, source);
            assert_eq!(stray.last(), Some((source, Duration::from_secs(7))));
        }
    }
}
